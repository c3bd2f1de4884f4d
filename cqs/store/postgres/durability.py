"""Finds out whether PostgreSQL could lose a commit that it has confirmed, in a crash or in a failover."""

from typing import NamedTuple

from cqs.store.postgres.connection import Connection, Pool
from cqs.store.postgres.replication import OR_DISK_REPLICATED, VIEWS, Replication, read_replication
from cqs.store.risks import Risk

_READ = """SELECT current_setting('fsync')::boolean, quote_ident(current_user),
    ARRAY(SELECT name FROM unnest($1::text[]) AS name WHERE NOT has_table_privilege(name, 'SELECT'))"""
_NO_FSYNC = Risk("PostgreSQL has fsync = off, so a crash of its machine loses acknowledged messages", "set fsync = on")


class Durability(NamedTuple):
    """Holds a primary's risks, and its replication unless the user may not read that."""

    risks: list[Risk]
    replication: Replication | None


async def read_durability(primary: Connection | Pool, *, is_disk_replicated: bool) -> Durability:
    """Reads and judges the primary's present state. Raises StoreUnavailable."""
    ((has_fsync, user, denied),) = await primary.query(_READ, VIEWS)
    replication = None if denied else await read_replication(primary)
    risks = [] if has_fsync else [_NO_FSYNC]
    failover = replication.find_risk() if replication else _describe_denial(", ".join(denied), user)
    if failover and not is_disk_replicated:
        risks.append(failover)
    return Durability(risks, replication)


def _describe_denial(views: str, user: str) -> Risk:
    return Risk(
        f"CQS may not read {views} of PostgreSQL, so it can't tell whether a failover loses acknowledged messages",
        f"GRANT SELECT ON {views} TO {user}; {OR_DISK_REPLICATED}",
    )
