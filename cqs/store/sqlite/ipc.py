"""Serializes write jobs and their results, between the server and the writer, the child process that commits to SQLite.

    to the writer      marshal of [job, …]
    back               marshal of (wal pages, is the reserve spent, why it fails, None or pickle of [result, …])

                       job = (APPEND, [(storage id, [fields of a message, …]), …], [claim, …], recent sends)
                             (DELETE, [address, …])   (LEASES, [fields of a lease, …])   (OTHER, pickle)

Both ends are the same program on the same Python, one the child of the other, so nothing here is versioned or checked.
The three jobs of the hot path are flat tuples for `marshal`, at 0.7 µs a message (1 KiB) where pickle takes 4.6; the
others are rare. None for the results means that every job succeeded without a result, as in nearly every commit.
"""

import marshal
import pickle
from collections.abc import Sequence
from typing import Any

from msgspec import Struct
from msgspec.structs import astuple, replace

from cqs.model.message import Attribute, Message
from cqs.store.interface import Held, Lease
from cqs.store.sqlite.jobs import Append, Delete, Job, Leases

_APPEND, _DELETE, _LEASES, _OTHER = range(4)
_ATTRIBUTES = Message.__struct_fields__.index("attributes")
_INVOCATION = Message.__struct_fields__.index("invocation")
"""The fields from here on are not in a message's row."""


class Reply(Struct, frozen=True, gc=False):
    """Carries the results of a batch, and the writer's state after it."""

    wal_pages: int
    is_reserve_spent: bool
    failing: str
    results: Sequence[object] | None
    """The result or error of each job, or None if every result is None."""
    is_delete_refused: bool = False


def pack_jobs(jobs: Sequence[Job]) -> bytes:
    """Serializes a batch for the writer process. Raises pickle.PicklingError for work that is not a module-level
    function."""
    return marshal.dumps([_flat(job) for job in jobs])


def unpack_jobs(data: bytes) -> list[Job]:
    """Restores the batch that `pack_jobs` serialized."""
    return [_job(flat) for flat in marshal.loads(data)]


def pack_reply(reply: Reply) -> bytes:
    """Serializes a reply for the server. Packs None for the results when all of them are None."""
    results = reply.results or ()
    packed = pickle.dumps(list(results)) if results.count(None) < len(results) else None
    return marshal.dumps((reply.wal_pages, reply.is_reserve_spent, reply.failing, packed, reply.is_delete_refused))


def unpack_reply(data: bytes) -> Reply:
    """Restores the reply that `pack_reply` serialized."""
    wal_pages, is_reserve_spent, failing, packed, is_delete_refused = marshal.loads(data)
    results = None if packed is None else pickle.loads(packed)
    return Reply(wal_pages, is_reserve_spent, failing, results, is_delete_refused)


def _flat(job: Job) -> tuple[Any, ...]:
    if isinstance(job, Append):
        claims = [(key, astuple(held)) for key, held in job.claims]
        parts = [
            (storage_id, [_fields(one) if one.attributes else astuple(one)[:_INVOCATION] for one in messages])
            for storage_id, messages in job.parts
        ]
        return _APPEND, parts, claims, job.sends
    if isinstance(job, Delete):
        return _DELETE, list(job.addresses)
    if isinstance(job, Leases):
        return _LEASES, [astuple(lease) for lease in job.leases]
    return _OTHER, pickle.dumps(job)


def _fields(message: Message) -> tuple[Any, ...]:
    fields = astuple(message)
    attributes = tuple(astuple(attribute) for attribute in message.attributes)
    return *fields[:_ATTRIBUTES], attributes, *fields[_ATTRIBUTES + 1 : _INVOCATION]


def _job(flat: tuple[Any, ...]) -> Job:
    kind = flat[0]
    if kind == _APPEND:
        parts = [(storage_id, list(map(_message, messages))) for storage_id, messages in flat[1]]
        return Append(parts, [(key, Held(*held)) for key, held in flat[2]], flat[3])
    if kind == _DELETE:
        return Delete(flat[1])
    if kind == _LEASES:
        return Leases([Lease(*fields) for fields in flat[1]])
    job: Job = pickle.loads(flat[1])
    return job


def _message(fields: tuple[Any, ...]) -> Message:
    if not fields[_ATTRIBUTES]:
        return Message(*fields)
    return replace(Message(*fields), attributes=tuple(Attribute(*attribute) for attribute in fields[_ATTRIBUTES]))
