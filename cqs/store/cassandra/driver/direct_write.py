"""The first attempt to write messages or leases to Cassandra. The request is encoded here, and sent over one of the
driver's connections.

Nearly all requests are such writes, and nearly all succeed at once. For each, the driver would build a bound statement,
a query plan, a timer and a future with locks. Only success is handled:

    write ──► a live replica ──► written                                      DONE
                │    ├─────────► refused before it wrote (no quorum …)        UNSENT ─┐
                │    └─────────► any other error, or no answer in time        SENT ───┼─► the driver tries, as it does
                └── none, or the write is large or does not fit its columns   UNSENT ─┘   for every other statement

These writes are idempotent by their timestamps, so an attempt that was given up may still arrive. It goes to the
replica with the fewest unanswered requests, so a slow one gets few. The driver's attempt goes to another, and is the
speculative one. Where there is no other, a repeat would only queue behind the first, which therefore gets more time.
One timer watches the deadlines of all attempts.

Requests are packed in Cassandra's native protocol, version 4.

    EXECUTE   id ║ consistency ║ flags ║ values
    BATCH     unlogged ║ count ║ (prepared ║ id ║ values) … ║ consistency ║ flags
    values    count ║ (length ║ bytes) …                       length -1: null, -2: unset

The driver makes the same bytes at a higher cost. Only the column types of messages and leases are known here.
"""

import asyncio
import struct
from collections.abc import Callable, Mapping, Sequence, Set
from enum import Enum
from functools import partial
from typing import Any

import msgspec
from cassandra.protocol import ErrorMessage, PreparedQueryNotFound, ResultMessage

from cqs.store.cassandra import statements
from cqs.store.cassandra.driver.connect import is_half_down
from cqs.store.cassandra.driver.errors import was_never_sent
from cqs.store.cassandra.driver.hedging import HEDGE_S, Hedging
from cqs.store.cassandra.driver.reactor import LoopConnection, get_pools, send_over
from cqs.store.cassandra.driver.refusals import Refusals, is_refusal
from cqs.store.cassandra.driver.streams import SMALL_REQUEST_BYTES, Request, count_unanswered, has_room
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.statements import UNSET, Statement, Write

BYTES_MAX = 256 << 10
"""The largest request that is sent this way. Beyond this the bytes cost more than the driver, and sending them twice to
a slow node would slow it further."""
Unpackable = (struct.error, TypeError, ValueError, AttributeError, KeyError)
"""What is raised for a statement without a packer, and for values that do not fit their columns."""

_EXECUTE, _BATCH = 0x0A, 0x0D
_UNLOGGED = _PREPARED = b"\x01"
_HAS_VALUES = 0x01
_short, _int, _options = struct.Struct(">H").pack, struct.Struct(">i").pack, struct.Struct(">HB").pack
_bigint = partial(struct.Struct(">iq").pack, 8)
_NULL, _UNSET = _int(-1), _int(-2)
_INTEGERS = {"smallint": "h", "int": "i", "bigint": "q"}
_PACKS: dict[str, Callable[[Any], bytes] | None] = {
    "smallint": partial(struct.Struct(">ih").pack, 2),
    "int": partial(struct.Struct(">ii").pack, 4),
    "bigint": _bigint,
    "list<bigint>": lambda keys: b"".join([_int(4 + 12 * len(keys)), _int(len(keys)), *map(_bigint, keys)]),
    "varchar": lambda text: _int(len(data := text.encode())) + data,
    "blob": None,
}
"""Encodes a value of each type, with its length. A blob is sent as it is."""


class Packer:
    """Encodes the values of one prepared statement. Its methods raise one of `Unpackable`."""

    def __init__(self, prepared: Any) -> None:
        """`prepared`: the driver's PreparedStatement, with a partition key of two integers."""
        self.id: bytes = _short(len(prepared.query_id)) + prepared.query_id
        types = [column.type.cql_parameterized_type() for column in prepared.column_metadata]
        self._packs, self._count = [_PACKS[name] for name in types], _short(len(types))
        codes = [_INTEGERS.get(name, "") for name in types]
        self._pack_integers = struct.Struct(">i" + "i".join(codes)).pack if all(codes) else None
        self._words: list[object] = [word for code in codes for word in (struct.calcsize(">" + code), None)]
        self._key_places = first, second = prepared.routing_key_indexes
        self._pack_key = struct.Struct(f">H{codes[first]}xH{codes[second]}x").pack

    def pack(self, values: Sequence[Any], parts: list[bytes]) -> None:
        """Appends the bound values to `parts`. Integers alone, as of leases, are packed at once."""
        parts.append(self._count)
        if self._pack_integers is not None:
            self._words[1::2] = values
            try:
                parts.append(self._pack_integers(*self._words))
                return
            except struct.error:
                pass  # One may be null or unset.
        for pack, value in zip(self._packs, values, strict=True):
            if value is UNSET:
                parts.append(_UNSET)
            elif value is None:
                parts.append(_NULL)
            elif pack is None:
                parts += _int(len(value)), value
            else:
                parts.append(pack(value))

    def pack_key(self, values: Sequence[object]) -> bytes:
        """Returns the partition key as Cassandra hashes it: each column as its length, its value, and a zero."""
        first, second = self._key_places
        return self._pack_key(self._words[2 * first], values[first], self._words[2 * second], values[second])


def build_request(writes: Sequence[Write], packers: Mapping[Statement, Packer], consistency: int) -> Request:
    """Encodes one write alone, and several as an unlogged batch."""
    if len(writes) == 1:
        packer = packers[writes[0].statement]
        packer.pack(writes[0].values, parts := [packer.id, _options(consistency, _HAS_VALUES)])
        return Request(_EXECUTE, b"".join(parts))
    parts = [_UNLOGGED, _short(len(writes))]
    for write in writes:
        packer = packers[write.statement]
        parts += _PREPARED, packer.id
        packer.pack(write.values, parts)
    parts.append(_options(consistency, 0))
    return Request(_BATCH, b"".join(parts))


class Attempt(Enum):
    """Says what became of an attempt. SENT: it may or may not take effect."""

    DONE = "done"
    SENT = "sent"
    UNSENT = "unsent"


class PendingWrite(msgspec.Struct, eq=False):
    """Holds writes to one partition from their admission to their answer. Times are by the session's clock."""

    writes: Sequence[Write]
    profile: str
    began_s: float
    since_s: float
    """When the first of their callers began to wait."""
    size: int = 0
    """The bytes of the direct attempt, which was sent to `host`."""
    host: Any = None


class _Open(msgspec.Struct):
    sent_s: float
    ended: Callable[[Attempt], None]


class DirectWriter:
    """Sends a write's first attempt straight to a replica. Belongs to the event loop of `reactor`."""

    def __init__(
        self,
        session: Any,
        reactor: type[LoopConnection],
        prepared: Mapping[Statement, Any],
        options: Options,
        suspects: Set[Any],
        excluded: Set[Any],
        refusals: Refusals,
        hedging: Hedging,
    ) -> None:
        """`session`: the driver's, connected. The hosts of the options' data centre are asked, except for those in
        `suspects` and `excluded`."""
        self._session, self._pools, self._reactor = session, get_pools(session), reactor
        self._packers = {statement: Packer(prepared[statement]) for statement in statements.FREQUENT}
        self._levels = {name: one.consistency_level for name, one in session.cluster.profile_manager.profiles.items()}
        self._keyspace, self._here = options.keyspace, options.datacenter
        self._suspects, self._excluded, self._refusals, self._hedging = suspects, excluded, refusals, hedging
        self._request_s = options.request_ms / 1_000
        self._hedge_s = min(HEDGE_S, self._request_s / 6)
        self._timer: asyncio.TimerHandle | None = None
        self.attempts: dict[PendingWrite, _Open] = {}
        """Those in progress, oldest first."""

    def send(self, write: PendingWrite, ended: Callable[[Attempt], None]) -> bool:
        """Begins an attempt, and calls `ended` later, in the loop. Returns False instead if nothing was sent. That is
        so for a write that has already waited while half of the nodes are down, since it has little time left."""
        if write.began_s - write.since_s >= self._hedge_s / 2 and is_half_down(self._session, self._here):
            return False
        try:
            request, first = build_request(write.writes, self._packers, self._levels[write.profile]), write.writes[0]
            partition_key = self._packers[first.statement].pack_key(first.values)
        except Unpackable:
            return False
        pool, size, loop = self._choose_pool(partition_key), len(request.body), self._reactor.loop
        if pool is None or size > BYTES_MAX or (size > SMALL_REQUEST_BYTES and not has_room(pool)):
            return False
        if not send_over(pool, request, partial(self._take_answer, write)):
            return False
        write.size, write.host = size, pool.host
        self.attempts[write] = _Open(loop.time(), ended)
        if self._timer is None:
            self._timer = loop.call_later(self._hedge_s, self._sweep)
        return True

    def _choose_pool(self, partition_key: bytes) -> Any:
        """Returns the driver's pool of the partition's least busy live replica here; None if there is none."""
        pools, has_avoided = [], bool(self._suspects or self._excluded)
        for host in reversed(self._session.cluster.metadata.get_replicas(self._keyspace, partition_key)):
            pool = self._pools.get(host)
            is_live = pool is not None and not pool.is_shutdown and host.is_up and host.datacenter == self._here
            if is_live and not (has_avoided and (host in self._suspects or host in self._excluded)):
                pools.append(pool)
        return pools[0] if len(pools) == 1 else min(pools, key=count_unanswered, default=None)

    def _take_answer(self, write: PendingWrite, answer: object) -> None:
        """Ends an attempt. A node's answer arrives in the loop, and a connection's error in any thread."""
        if isinstance(answer, ResultMessage):
            if self._refusals.found:
                self._refusals.record_success(write.host.address, write.writes[0].statement)
            if known := self.attempts.pop(write, None):
                known.ended(Attempt.DONE)
            return
        if isinstance(answer, ErrorMessage) and is_refusal(error := answer.to_exception()):
            self._refusals.record(write.host.address, write.writes[0].statement, error)
        self._reactor.soon(self._give_up, write, classify_failure(answer))

    def _sweep(self) -> None:
        """Gives up the attempts that have had their time. It repeats while there are others, at their deadline or
        before that of any attempt that has yet to begin."""
        loop, self._timer = self._reactor.loop, None
        is_alone = len(self._pools) == 1 and not is_half_down(self._session, self._here)
        wait_s = self._request_s if is_alone else min(self._hedge_s * self._hedging.factor, self._request_s)
        for write, known in list(self.attempts.items()):
            if (left_s := known.sent_s + wait_s - loop.time()) > 0:
                self._timer = loop.call_later(min(left_s, self._hedge_s), self._sweep)
                return
            self._give_up(write, Attempt.SENT)

    def _give_up(self, write: PendingWrite, attempt: Attempt) -> None:
        if known := self.attempts.pop(write, None):
            known.ended(attempt)


def classify_failure(answer: object) -> Attempt:
    """Returns what an error of a node, or of its connection, says about a write."""
    is_refused = isinstance(answer, PreparedQueryNotFound) or (
        isinstance(answer, ErrorMessage) and was_never_sent(answer.to_exception())
    )
    return Attempt.UNSENT if is_refused else Attempt.SENT
