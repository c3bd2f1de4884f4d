"""Builds the reads and conditional writes of the table `claims`, and plans one batch for several callers.

A claim reserves a deduplication id for one FIFO message during the deduplication window, and has its sequence number.
The columns `at` and `tail` hold that message's address. A queue's claims share one partition, so one batch can take
several:

UPDATE claims SET last_sequence = 1042 WHERE queue_uid = ? IF last_sequence < 1041      ┐ all
INSERT INTO claims … dedup 'a', sequence 1041 … IF NOT EXISTS                           │ or
UPDATE claims SET … dedup 'b', sequence 1042 … IF at = … AND tail = …  (its window ended)┘ none
"""

import asyncio
from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple

import msgspec

from cqs.model import ids
from cqs.model.queue import Queue
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.statements import Named, Write, whole
from cqs.store.dedup import SEQUENCE_MS_SHIFT
from cqs.store.interface import Claim, Wanted

TTL_MARGIN_MS = 300_000
"""How much longer a row is kept than its window, to allow for clock skew."""
TTL_MS_MIN = 600_000
"""The shortest TTL of a row. A notice, the row by which a node announces that it will take over another node's
claim, has just this TTL."""

Id = tuple[str, str]
"""Identifies a claim within its queue by scope ("" or a message group) and deduplication id."""


class Found(NamedTuple):
    """Holds a claim as it was read from its row."""

    address: int
    sequence: int
    claimed_ms: int
    expires_ms: int


class Take(msgspec.Struct, frozen=True, gc=False):
    """Describes a claim that is about to be written. `old` is the claim that it replaces."""

    request: Wanted
    sequence: int
    expires_ms: int
    old: Found | None


def take_sequences(queue: Queue, known: int | None, first: int, last: int) -> Write:
    """Returns the write that takes the sequence numbers from `first` to `last`, if they are above all earlier ones.
    `known` is the last number seen, if any."""
    if known is None:
        return Write(cql.FIRST_SEQUENCE, (last, queue.shard_uid))
    return Write(cql.RAISE_SEQUENCE, (last, queue.shard_uid, first))


def take(queue: Queue, one: Take, now_ms: int) -> Write:
    """Returns the write that inserts the claim, or replaces the claim `one.old`.

    Cassandra keeps a row's key for the TTL of its INSERT. A replacement lasts at least as long, since a key that has
    outlived its cells would refuse all claims."""
    request = one.request
    address = (ids.key_of(request.address), ids.tail_of(request.address))
    key = (queue.shard_uid, queue.generation, request.scope, request.dedup_id)
    ttl_s = max(TTL_MS_MIN, one.expires_ms - now_ms + TTL_MARGIN_MS) // 1_000
    if one.old is None:
        return Write(cql.TAKE_CLAIM, (*key, *address, one.sequence, now_ms, one.expires_ms, ttl_s))
    old = (ids.key_of(one.old.address), ids.tail_of(one.old.address))
    return Write(cql.TAKE_OVER_CLAIM, (ttl_s, *address, one.sequence, now_ms, one.expires_ms, *key, *old))


def give_up(queue: Queue, key: Id, address: int) -> Write:
    """Returns the write that deletes the claim, if this address still holds it."""
    return Write(
        cql.GIVE_UP_CLAIM, (queue.shard_uid, queue.generation, *key, ids.key_of(address), ids.tail_of(address))
    )


def last_sequence(rows: Sequence[Named], known: int | None) -> int | None:
    """Returns the last sequence according to the rows of a refused batch; `known` if they do not contain it."""
    for row in rows:
        if row.get("last_sequence") is not None:
            return int(row["last_sequence"])
    return known


async def keys_in(session: Session, queue: Queue, scope: str) -> list[Id]:
    """Returns the ids with a claim in this scope."""
    pages = session.pages(cql.CLAIMS_IN_SCOPE, (queue.shard_uid, queue.generation, scope))
    return [(scope, dedup_id) async for page in pages for (dedup_id,) in page]


async def read(session: Session, queue: Queue, keys: Sequence[Id]) -> dict[Id, Found]:
    """Returns the claims that exist."""
    rows: list[cql.Row] = []
    for asked in cql.split_keys(keys):
        rows += await session.read(cql.READ_CLAIMS, (queue.shard_uid, queue.generation, asked))
    return {
        (scope, dedup_id): Found(ids.pack(at, tail), sequence, claimed_ms, expires_ms)
        for scope, dedup_id, at, tail, sequence, claimed_ms, expires_ms in whole(rows)
    }


class Refused(Enum):
    """Says who holds a deduplication id for which a call has to wait."""

    BY_THIS_PROCESS = 1
    BY_ANOTHER_NODE = 2


class Call:
    """Holds the claims one caller requests. `has_waited`: another node held one of them when it last asked.
    `is_in_doubt`: a write of them had no answer, so other nodes may see them even if the call is refused.
    `planned_ms`: the time in the rows of the first write that was planned for the call, or None before that."""

    __slots__ = ("answer", "entered_s", "has_waited", "is_in_doubt", "planned_ms", "queue", "wanted", "window_ms")

    def __init__(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int, *, has_waited: bool = False) -> None:
        self.has_waited = has_waited
        self.is_in_doubt = False
        self.planned_ms: int | None = None
        self.queue = queue
        self.wanted = wanted
        self.window_ms = window_ms
        self.entered_s: float
        self.answer: asyncio.Future[list[Claim] | Refused]


class Plan:
    """Builds the conditional batch that would grant the requests of all calls, and their answers if it is applied."""

    def __init__(
        self,
        queue: Queue,
        taken: dict[Id, Found],
        confirmed: set[int],
        old: dict[Id, Found],
        now_ms: int,
        last: int | None,
    ) -> None:
        """`taken` has the stored claims that still hold, and `old` those that may be replaced. `confirmed` has the
        addresses of messages that are known to be stored, and `last` is the queue's last sequence number."""
        self.writes: list[Write] = []
        self.takes: dict[Id, Take] = {}
        self.answers: dict[int, list[Claim]] = {}
        self.first_sequence = max((last or 0) + 1, now_ms << SEQUENCE_MS_SHIFT)
        self.sequence = last or 0
        self._queue = queue
        self._taken = taken
        self._confirmed = confirmed
        self._old = old
        self._now_ms = now_ms

    def add(self, call: Call) -> None:
        """Adds a call's claims to the batch. Leaves the call out if another call claims one of its ids in this batch,
        or did in a write whose outcome was unknown: the other call's message is not stored yet, and may never be."""
        if call.planned_ms is None:
            call.planned_ms = self._now_ms
        own = {request.address for request in call.wanted}
        for request in call.wanted:
            key = (request.scope, request.dedup_id)
            known = self._taken.get(key)
            if key in self.takes or (known and known.address not in own and known.address not in self._confirmed):
                return
        self.answers[id(call)] = [self._claim(call, request) for request in call.wanted]

    def _claim(self, call: Call, request: Wanted) -> Claim:
        key = (request.scope, request.dedup_id)
        if not request.dedup_id:
            return Claim(request.address, self._next(request), True)
        known = self._taken.get(key)
        if known is not None:
            is_new = known.address == request.address and known.address not in self._confirmed
            return Claim(known.address, known.sequence, is_new)
        mine = self.takes.get(key)
        if mine is not None:
            return Claim(mine.request.address, mine.sequence, mine.request.address == request.address)
        one = Take(request, self._next(request), self._now_ms + call.window_ms, self._old.get(key))
        self.takes[key] = one
        self.writes.append(take(self._queue, one, self._now_ms))
        return Claim(request.address, one.sequence, True)

    def _next(self, request: Wanted) -> int:
        self.sequence = max(self.sequence + 1, self.first_sequence, ids.ms_of(request.address) << SEQUENCE_MS_SHIFT)
        return self.sequence
