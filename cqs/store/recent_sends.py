"""Remembers which call stored each recent message, so that one server can answer an SDK's retry
(`cqs.model.invocation`).

The records form a log. A durable store writes those of one append as one row, in the commit of their messages. A row's
position is the number of bytes that the log had taken with it, so the newest BYTES_MAX are a range of positions.

    record    key (16) │ queue uid and generation (8) │ shard (2) │ attempt (1) │ n (1) │ address (16) │ origin (n)

A record is found by its first two fields. They leave out the shard, since a retry may be routed to another.

In memory the records stay packed, at a quarter of the size of a dictionary. The log is cut into segments, which are
dropped whole. All other work is left to the next retry, and done once: it sorts new records into buckets by the key's
first byte, and reads the rows of earlier runs and of appends with an unknown outcome.
"""

import asyncio
import struct
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

import structlog
from msgspec.structs import replace

from cqs.errors import CqsError, StoreUnavailable
from cqs.model import ids
from cqs.model.invocation import WINDOW_MS, Invocation, SendRow, limit_window_ms
from cqs.model.message import Message
from cqs.model.queue import GENERATION_BITS, Queue
from cqs.util.clock import Clock

BYTES_MAX = 64 << 20
SEGMENT_BYTES = 2 << 20
PAGE_BYTES = 1 << 20
"""How much of the log is read or sorted in one step, which takes milliseconds. On a busy server each step also waits
for its turn, so a retry must not need hundreds."""
MATCHES_MAX = 16
"""A key with more records than this is not that of one call."""
REREAD_S = 1.0
_RECORD = struct.Struct(">16sQHBB16s")
_pack = _RECORD.pack
_PREFIX = struct.Struct(">16sQ")
_ORIGIN_SIZE_AT, _ADDRESS_BYTES = 27, 16
_FAILED = 0
"""Stands for the attempt's number in the record of a first attempt that failed. Such records are only in memory."""
_log = structlog.get_logger("cqs.store")

Parts = Sequence[tuple[Queue, Sequence[Message]]]
ReadRows = Callable[[int, int, bool], Awaitable[Sequence[bytes]]]


class StoredSend(NamedTuple):
    """Describes the message that an attempt stored."""

    shard: int
    attempt: int
    address: int
    origin: int


@dataclass(slots=True)
class _Segment:
    written_ms: int = 0
    buckets: defaultdict[int, bytearray] = field(default_factory=lambda: defaultdict(bytearray))
    unsorted: list[bytearray] = field(default_factory=list)
    """The records that are in no bucket yet, in pages."""

    def sort(self, records: bytes) -> None:
        """Adds the records to their buckets."""
        buckets, start, size = self.buckets, 0, _RECORD.size
        last = len(records) - size
        while start <= last:
            end = start + size + records[start + _ORIGIN_SIZE_AT]
            buckets[records[start]] += records[start:end]
            start = end


class RecentSends:
    """Holds the log of one store. Belongs to the event loop."""

    def __init__(self, clock: Clock, read_rows: ReadRows | None = None) -> None:
        """`read_rows(start, end, is_in_doubt)` returns the records of the rows with start < position ≤ end. If they are
        in doubt, it first waits for the accepted writes: the append of a caller who has left may be under way."""
        self._clock, self._read_rows = clock, read_rows
        self._segments: dict[int, _Segment] = {}
        self._end = self._resumed_at = 0
        self._unread: list[tuple[int, int]] = []
        self._reading = asyncio.Lock()
        self._reread_s = float("-inf")

    @property
    def start(self) -> int:
        """The position up to which rows are beyond BYTES_MAX."""
        return self._end - BYTES_MAX

    @property
    def size_bytes(self) -> int:
        """The size of the records in memory."""
        return sum(len(part) for one in self._segments.values() for part in (*one.buckets.values(), *one.unsorted))

    def resume(self, first: int | None, last: int | None) -> None:
        """Continues a stored log, given its lowest and highest position, or None if it is empty."""
        if first is not None and last is not None:
            self._end = self._resumed_at = last
            self._unread = [(first - 1, last)]

    def begin(self, parts: Parts) -> SendRow | None:
        """Returns the row to commit with these messages, if they need one. Pass it to `confirm` or `fail` later."""
        packed = []
        for queue, messages in parts:
            scope = queue.uid << GENERATION_BITS | queue.generation
            for message in messages:
                if (call := message.invocation) is not None:
                    address, size = message.address.to_bytes(_ADDRESS_BYTES), _ADDRESS_BYTES if call.origin else 0
                    packed.append(_pack(call.key, scope, queue.shard, call.attempt, size, address))
                    if size:
                        packed.append(call.origin.to_bytes(size))
        if not packed:
            return None
        records = b"".join(packed)
        self._end += len(records)
        return self._end, self._clock.now_ms(), records

    def confirm(self, row: SendRow | None) -> None:
        """Adds the records of a row that is durable."""
        if row is None:
            return
        position, at_ms, records = row
        segment = self._segments.get(position // SEGMENT_BYTES) or self._add_segment(position)
        segment.written_ms, pages = at_ms, segment.unsorted
        if pages and len(pages[-1]) < PAGE_BYTES:
            pages[-1] += records
        else:
            pages.append(bytearray(records))

    def _add_segment(self, position: int) -> _Segment:
        self.forget_old()
        return self._segments.setdefault(position // SEGMENT_BYTES, _Segment())

    def fail(self, row: SendRow | None, error: BaseException) -> None:
        """Has the row looked for in the store, unless the error says that it is not there."""
        if row is not None and not isinstance(error, StoreUnavailable):
            position, _, records = row
            self._unread.append((position - len(records), position))

    def add_failed(self, parts: Parts) -> None:
        """Notes the first attempts among these messages, whose send failed. If another call has the same key, their
        retries must not be answered with its message."""
        self.confirm(self.begin([(queue, list(_mark_failed(messages))) for queue, messages in parts]))

    def forget_old(self) -> None:
        """Drops the segments that are older than the window, or begin beyond BYTES_MAX."""
        now_ms = self._clock.now_ms()
        for number, segment in list(self._segments.items()):
            if number * SEGMENT_BYTES < self.start or now_ms - segment.written_ms > WINDOW_MS:
                del self._segments[number]
        self._unread = [one for one in self._unread if one[1] > self.start]

    async def catch_up(self) -> None:
        """Prepares for `find` in small steps: sorts new records, and reads the rows that memory lacks. If a read fails,
        retries are stored again until a later call succeeds."""
        if any(len(segment.unsorted) > 1 for segment in self._segments.values()):
            async with self._reading:
                for segment in list(self._segments.values()):
                    for _ in range(len(segment.unsorted)):
                        await asyncio.sleep(0)
                        if segment.unsorted:
                            segment.sort(bytes(segment.unsorted.pop()))
        if self._read_rows is None or not self._unread:
            return
        async with self._reading:
            while self._unread and self._clock.monotonic_s() >= self._reread_s:
                start, end = wanted = self._unread[-1]
                page_start = max(start, end - PAGE_BYTES)
                try:
                    found = await self._read_rows(page_start, end, end > self._resumed_at)
                except CqsError as error:
                    _log.warning("retrying", step="read the recent sends", reason=str(error), after_ms=REREAD_S * 1_000)
                    self._reread_s = self._clock.monotonic_s() + REREAD_S
                    return
                if wanted in self._unread:
                    self._unread.remove(wanted)
                    if page_start > max(start, self.start):
                        self._unread.append((start, page_start))
                    segment = self._segments.get(end // SEGMENT_BYTES) or self._add_segment(end)
                    segment.written_ms = self._clock.now_ms()
                    segment.sort(b"".join(found))

    def find(self, queue: Queue, invocation: Invocation) -> StoredSend | None:
        """Returns the message that another attempt at this call stored in the queue, since its last purge and within
        the window. Two attempts with one key and one number are two calls: then nothing tells which is meant, and the
        result is None."""
        prefix = _PREFIX.pack(invocation.key, queue.uid << GENERATION_BITS | queue.generation)
        matches = list(islice(self._search(prefix), MATCHES_MAX + 1))
        addresses = {invocation.attempt: 0}
        for one in matches:
            if addresses.setdefault(max(one.attempt, 1), one.address) != one.address:
                return None
        oldest = ids.first_at(self._clock.now_ms() - limit_window_ms(queue.settings.retention_ms))
        stored = (one for one in matches if one.attempt != _FAILED and one.address >= oldest)
        return next(stored, None) if len(matches) <= MATCHES_MAX else None

    def _search(self, prefix: bytes) -> Iterator[StoredSend]:
        for segment in self._segments.values():
            while segment.unsorted:
                segment.sort(bytes(segment.unsorted.pop()))
            bucket, end = segment.buckets.get(prefix[0], b""), 0
            while 0 <= (start := bucket.find(prefix, end)) <= len(bucket) - _RECORD.size:
                _, _, shard, attempt, origin_size, address = _RECORD.unpack_from(bucket, start)
                end = start + _RECORD.size
                origin = int.from_bytes(bucket[end : end + origin_size])
                yield StoredSend(shard, attempt, int.from_bytes(address), origin)


def _mark_failed(messages: Iterable[Message]) -> Iterator[Message]:
    for message in messages:
        if (call := message.invocation) and not call.is_repeat:
            yield replace(message, invocation=replace(call, attempt=_FAILED))
