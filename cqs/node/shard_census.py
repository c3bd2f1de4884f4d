"""Counts one shard's stored messages for the journal (`cqs.telemetry.audit.census`). A pass reads the addresses that
were made before it began. It takes one turn, or several if the shard is large.

A turn's steps are in an order that rules out a false alarm:

    read the clock ──► read the addresses ──► read the queue ──► record
    what is reported                          a purge removes rows
    later is not covered                      only after it is stored

A backlog at rest is read again but not recorded again, unless a repeat is asked for. So that a change alters few
records, they end at whole hours or minutes where they can.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from cqs.cluster.membership import SKEW_MS_MAX
from cqs.coherence.evidence.settling import find_generation
from cqs.model import ids
from cqs.model.queue import Queue, QueueName
from cqs.service.engine import Engine
from cqs.telemetry.audit.census import MESSAGES_MAX, MINUTE_MS, build_census, encode_census, find_minute_ms
from cqs.telemetry.journal.journal import Journal

TURN_MESSAGES, TURN_S = 20_000, 2.0
"""A turn ends after this many messages, or after this time."""
FEW = 100
"""A record of at most this many messages always lists their addresses."""
LIST_EVERY = 16
"""One repeat in this many lists all addresses, for a reader that lacks an earlier file."""
SETTLED_MS = 60_000
"""Nearly all messages are stored within this time after that in their address. Until then, an unchanged digest may hide
a message that came and was lost between two reads."""
_HOUR_MS = 3_600_000
_RECORD_BYTES, _MINUTE_BYTES, _ADDRESS_BYTES = 300, 40, 16


@dataclass(slots=True)
class _Pass:
    """Holds the progress of a pass over the addresses below `end`, and what the journal has of them."""

    began_ms: int = 0
    end: int = 0
    position: int = 0
    messages: int = 0
    repeat_bytes: int = 0
    records: set[tuple[str, ...]] = field(default_factory=set)
    listed: set[str] = field(default_factory=set)
    """The digests of the settled minutes."""
    is_whole: bool = True


class ShardCensus:
    """Records what the store holds of one shard in one generation, pass after pass."""

    def __init__(self, engine: Engine, journal: Journal) -> None:
        self._engine, self._journal = engine, journal
        self._last, self._pass = _Pass(), _Pass()
        self._repeats = 0
        self._shard: Queue | None = None
        self.counted_ms = 0
        """Every message that left the shard before this time is shown gone."""
        self.sent_ms = 0
        """The shard may have been sent to until this time."""
        self.repeated_round = 0

    @property
    def key(self) -> QueueName | None:
        """The name of its queue, once it has had a turn."""
        return self._shard.key if self._shard else None

    @property
    def is_in_pass(self) -> bool:
        return self._pass.position > 0

    @property
    def is_large(self) -> bool:
        return self.is_in_pass or self._last.messages > MESSAGES_MAX

    @property
    def is_idle(self) -> bool:
        """Whether the journal shows it empty, and nothing was sent since."""
        return not (self._last.messages or self.is_in_pass) and self._last.is_whole and self.sent_ms < self.counted_ms

    @property
    def repeat_bytes(self) -> int:
        """About how many bytes a repeat adds to the journal."""
        return self._last.repeat_bytes

    def repeat(self, round_number: int) -> None:
        """Makes the next pass record also what has not changed."""
        self.repeated_round, self._repeats = round_number, self._repeats + 1
        self._last.records.clear()
        if self._repeats % LIST_EVERY == 0:
            self._last.listed.clear()

    def forget_records(self, *, are_dropped: bool) -> None:
        """Has all addresses listed again. A pass goes on where it is, or frequent gaps would keep it from its end."""
        for one in (self._last, self._pass):
            one.records.clear()
            one.listed.clear()
        if are_dropped:
            self.counted_ms, self._pass.is_whole = 0, not self.is_in_pass

    async def take_turn(self, shard: Queue) -> int:
        """Reads and records the next part of the shard, and returns how many messages it read. Raises StoreUnavailable
        or OutcomeUnknown, and has then recorded nothing."""
        engine, now, self._shard = self._engine, self._pass, shard
        read_ms = await read_earliest_ms(engine)
        engine.addresses.raise_above(ids.first_at(read_ms))  # No later send is covered if the clock is set back.
        if not self.is_in_pass:
            now.began_ms, now.end = read_ms, _find_end(engine, read_ms)
        addresses, read_to = await self._read(shard, now.position, end := now.end)
        if await find_generation(engine.store, shard) is None:
            await self.check_queue()
            return len(addresses)
        parts = list(split_range(now.position, read_to, addresses))
        if read_to < end and len(parts) > 1:
            parts.pop()  # The next turn reads it whole.
        for start, stop, part in parts:
            self._record(shard, read_ms, start, stop, part)
            now.position, now.messages = stop, now.messages + len(part)
            await engine.clock.sleep(0)
        if now.position == end:
            self._last, self._pass = now, _Pass()
            self.counted_ms = now.began_ms if now.is_whole else 0
        return len(addresses)

    async def check_queue(self) -> None:
        """Records that the queue holds nothing if the store no longer has it. Unlike a census, that record leaves open
        whether it was deleted. Raises StoreUnavailable."""
        if shard := self._shard:
            read_ms = await read_earliest_ms(self._engine)
            present = await self._engine.store.find(shard.key)
            if present is None or present.uid != shard.uid:
                self._journal.oldest(shard, read_ms)

    async def _read(self, shard: Queue, start: int, end: int) -> tuple[list[int], int]:
        """Returns a turn's addresses, and the address below which there are no others. A FIFO message whose send had an
        unknown outcome counts only once it can't be taken back."""
        engine, addresses = self._engine, list[int]()
        scan, began_s = engine.scans.scan_acknowledged, engine.clock.monotonic_s()
        async for page in scan(shard, start, end) if scan else engine.store.scan(shard, start, end, has_leases=False):
            found = [one.address for one in page]
            addresses += sorted(await engine.scans.filter_confirmed(shard, found)) if shard.settings.is_fifo else found
            if found and (len(addresses) >= TURN_MESSAGES or engine.clock.monotonic_s() - began_s >= TURN_S):
                return addresses, found[-1] + 1
        return addresses, end

    def _record(self, shard: Queue, read_ms: int, start: int, end: int, addresses: Sequence[int]) -> None:
        """Records a range, unless the last pass found the same and nothing can have been sent into it since."""
        last, now = self._last, self._pass
        is_few = len(addresses) <= FEW
        census = build_census(read_ms, start, end, addresses, () if is_few else last.listed)
        is_final = end == now.end
        key = (census.start, "" if is_final else census.end, *(minute.digest for minute in census.minutes))
        is_sent_to = self.sent_ms >= last.began_ms and ids.ms_of(end) > last.began_ms - SETTLED_MS
        if is_sent_to or key not in last.records:
            self._journal.record_census(shard, encode_census(census))
        now.records.add(key)
        now.repeat_bytes += (
            _RECORD_BYTES + _MINUTE_BYTES * len(census.minutes) + _ADDRESS_BYTES * len(addresses) * is_few
        )
        if not is_few:
            now.listed.update(one.digest for one in census.minutes if one.from_ms + MINUTE_MS + SETTLED_MS <= read_ms)


def _find_end(engine: Engine, read_ms: int) -> int:
    """Returns an address above those that were made before that time. They are ahead of a clock that was set back."""
    newest = engine.addresses.next()
    return newest if ids.ms_of(newest) > engine.clock.now_ms() else ids.first_at(read_ms)


def find_skew_ms(engine: Engine) -> int:
    """Returns how far the clock of another server, also one that takes over later, may differ from this one's."""
    return engine.cluster.skew_ms if engine.cluster.election is None else SKEW_MS_MAX


async def read_earliest_ms(engine: Engine) -> int:
    """Returns a time that every server's clock has reached. Raises StoreUnavailable."""
    return await engine.coherence.expiry.read_earlier_clock_ms() - find_skew_ms(engine)


def split_range(start: int, end: int, addresses: Sequence[int]) -> Iterator[tuple[int, int, Sequence[int]]]:
    """Divides a range and its ascending addresses into those of records: each has at most MESSAGES_MAX, of one hour."""
    first = 0
    while addresses:
        stop = ids.first_at((ids.ms_of(addresses[first]) // _HOUR_MS + 1) * _HOUR_MS)
        if first + MESSAGES_MAX < len(addresses):
            excess = addresses[first + MESSAGES_MAX]
            minute = ids.first_at(find_minute_ms(excess))
            stop = min(stop, minute if minute > addresses[first] else excess)
        following = bisect_left(addresses, stop, first)
        if following == len(addresses):
            break
        yield start, stop, addresses[first:following]
        start, first = stop, following
    yield start, end, addresses[first:]
