"""Lists the fields and enum values of all that is stored whole, in a store or in Redis. Run with a release's code, it
prints `stored_fields.txt`. Heartbeats are left out: only their own server writes them."""

from collections.abc import Iterator

import msgspec
from msgspec import inspect

from cqs.cache.redis.codec import _Content
from cqs.coherence.sealing import _Secret
from cqs.model.identity import Identities
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.sharding.server_list import ServerList
from cqs.model.topic import Topic
from cqs.service.import_checkpoints import _Record
from cqs.store.cassandra.declarations import DeclarationRow
from cqs.store.cassandra.survivors import Survivors
from cqs.store.cassandra.user_edits import TrustsEdit, UserEdit, UserRow
from cqs.store.global_store import QueueChange
from cqs.store.interface import Lease, MoveTask
from cqs.store.rows import _Meta

ROOTS = (
    Queue, Topic, Identities, Message, _Meta, _Content, _Secret, Lease, MoveTask, QueueChange, ServerList, _Record,
    Survivors, UserEdit, UserRow, TrustsEdit, DeclarationRow,
)  # fmt: skip


def list_fields(*roots: type) -> set[str]:
    """As "Type.name", with those of all types inside."""
    return set(_walk(inspect.multi_type_info(roots)))


def _walk(part: object) -> Iterator[str]:
    if isinstance(part, inspect.EnumType):
        yield from (f"{part.cls.__name__}.{member.value}" for member in part.cls)
    elif hasattr(part, "fields"):
        yield from (f"{part.cls.__name__}.{field.encode_name}" for field in part.fields)
        yield from _walk(tuple(field.type for field in part.fields))
    elif isinstance(part, inspect.Type):
        yield from _walk(msgspec.structs.astuple(part))
    elif isinstance(part, tuple):
        for one in part:
            yield from _walk(one)


if __name__ == "__main__":
    print("\n".join(sorted(list_fields(*ROOTS))))
