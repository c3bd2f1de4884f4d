"""Stores checkpoints, the short named texts that record the progress of long work, in Cassandra's table `meta`."""

from __future__ import annotations

from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.driver.lwt import decide
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.statements import Write, whole


async def read(session: Session, name: str) -> str:
    """Returns the checkpoint's text, or "" if there is none."""
    rows = whole(await session.read(cql.READ_META, (f"checkpoint {name}",)))
    return str(rows[0][0]) if rows else ""


async def replace(session: Session, name: str, old: str, new: str) -> bool:
    """Creates (`old` is ""), changes or deletes (`new` is "") a checkpoint by a conditional write. Returns False if its
    text is not `old`."""
    key = f"checkpoint {name}"
    if not old:
        write = Write(cql.FIRST_META, (key, new))
    else:
        write = Write(cql.REPLACE_META, (new, key, old)) if new else Write(cql.DROP_META, (key, old))

    async def is_ours() -> bool:
        return await read(session, name) == new

    return (await decide(session, [write], is_ours))[0]
