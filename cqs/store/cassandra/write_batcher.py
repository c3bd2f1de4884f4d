"""Group commit by partition. Writes wait in their partition's lane until its last batch is answered and the scheduler
gives it a turn, and then go as one batch. So the slower Cassandra is, the larger and fewer the batches are.

    append ─┐                                 ┌─ answer to all of them
    append ─┼─► lane (partition)  ── turn ────┤
    append ─┘    one unlogged batch           │    meanwhile: append, append ──► the next batch
                 = one mutation               └─────────────────────────────────────┘

There is no timer. As in Nagle's algorithm, a write that finds its lane idle is sent at once, and a full batch does not
wait for the answer to the one before it, since it can't grow. Claimed FIFO messages wait for the end of the event
loop's iteration, since one conditional write grants the claims of many callers. Timestamps rather than order decide
which write wins, so lanes need keep no order.

In a batch of 64, a statement costs the client a twelfth of a single one. A batch has one partition key, so Cassandra's
thresholds for a batch's size and partitions do not apply to it.

Each of the scheduler's lines has its own lanes, so a delete waits neither for sends nor for large messages.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Hashable, Iterable, Sequence
from functools import partial
from operator import attrgetter

import msgspec

from cqs.errors import OutcomeUnknown, StoreBehind, StoreUnavailable
from cqs.store.cassandra.driver.congestion import CongestionWindow
from cqs.store.cassandra.driver.scheduler import UNIT_BYTES, Line, Scheduler, Turn, weigh_bytes
from cqs.store.cassandra.driver.session import Done
from cqs.store.cassandra.statements import Write

BATCH_STATEMENTS_MAX = 128
BATCH_WEIGHT_MAX = 1 << 20
"""The maximum size of a batch, in approximate bytes. Cassandra refuses a mutation above half a commit log segment (16
MiB)."""
SMALL_WEIGHT_MAX = 16 << 10
PENDING_WEIGHT_MAX = 128 << 20
"""The bytes of unanswered writes above which new ones are refused. A queue's own writes count twice, so it leaves half
of this to the others."""
SMALL_RESERVE = 16 << 20
"""Small writes may exceed PENDING_WEIGHT_MAX by this much."""
WAIT_S_MAX = 5.0
"""A write that has waited this long for the batches before it is given up: scans rely on this bound of how late a write
can be (late_arrivals.py), and its caller has most likely gone."""
STATEMENT_WEIGHT = 128
TOO_SLOW = "Cassandra is too slow. Nothing was written."
_WEIGHT = attrgetter("weight")


class _Entry(msgspec.Struct):
    """Holds the statements of one caller, sent together."""

    writes: Sequence[Write]
    weight: int
    future: asyncio.Future[None]
    entered_s: float


class _Lane(msgspec.Struct, eq=False):
    """Holds the writes of one line that wait for one partition, oldest first."""

    line: Line
    partition: tuple[Hashable, ...]
    entries: list[_Entry]
    statement_count: int = 0
    weight: int = 0
    unanswered_count: int = 0
    asking: asyncio.Task[None] | None = None
    """Waits for the lane's turn."""

    def pop_batch(self, weight_max: int) -> list[_Entry]:
        """Removes and returns the first entries that fit into a batch, and at least one."""
        batch: list[_Entry] = []
        count = weight = 0
        for entry in self.entries:
            if batch and (count + len(entry.writes) > BATCH_STATEMENTS_MAX or weight + entry.weight > weight_max):
                break
            batch.append(entry)
            count, weight = count + len(entry.writes), weight + entry.weight
        del self.entries[: len(batch)]
        self.statement_count -= count
        self.weight -= weight
        return batch

    def weigh_batch(self, window: CongestionWindow) -> int:
        """Returns how much of the scheduler's window its next batch takes."""
        count = min(self.statement_count, BATCH_STATEMENTS_MAX)
        size = min(max(self.weight * count // self.statement_count, self.entries[0].weight), BATCH_WEIGHT_MAX)
        return max(weigh_bytes(size), window.weigh_sends(count) if self.line is Line.SENDS else 0)


class WriteBatcher:
    """Combines concurrent writes to a partition into batches. Belongs to one event loop."""

    def __init__(
        self,
        start_write: Callable[[Sequence[Write], float, Done], None],
        scheduler: Scheduler,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """`start_write` has the contract of `Session.start_write`, by the clock `now_s`."""
        self.batches = self.statements = 0
        """How many were sent so far."""
        self._start_write, self._scheduler, self._now_s = start_write, scheduler, now_s
        self._lanes: dict[tuple[Line, tuple[Hashable, ...]], _Lane] = {}
        self._resting: list[asyncio.Event] = []
        self._pending_weight = 0
        self._pending_by_queue: dict[Hashable, int] = {}

    def write(self, line: Line, partition: tuple[Hashable, ...], writes: Sequence[Write]) -> Awaitable[None]:
        """Adds the statements to the partition's next batch. The result is ready once they are durable. Awaiting it
        raises StoreUnavailable when none was written (StoreBehind if too much is waiting already, or it was not begun
        within WAIT_S_MAX); OutcomeUnknown when some may have been written. `partition` begins with the queue's storage
        id. Deletes, leases and claimed messages are not refused early: that would only add work."""
        weight, queue = STATEMENT_WEIGHT * len(writes) + sum(map(_WEIGHT, writes)), partition[0]
        if weight > SMALL_WEIGHT_MAX and max(map(_WEIGHT, writes)) > SMALL_WEIGHT_MAX:
            line = Line.LARGE
        pending = self._pending_by_queue.get(queue, 0)
        if self._pending_weight + pending > PENDING_WEIGHT_MAX + (0 if line is Line.LARGE else SMALL_RESERVE):
            return _refuse(StoreBehind("Too many writes are waiting for Cassandra. Nothing was written."))
        if self._scheduler.waiting_count and line not in (Line.DELETES, Line.CLAIMED):
            try:
                self._scheduler.check(line, queue)
            except StoreBehind as error:
                return _refuse(error)
        self._pending_weight, self._pending_by_queue[queue] = self._pending_weight + weight, pending + weight
        if (lane := self._lanes.get((line, partition))) is None:
            lane = self._lanes[line, partition] = _Lane(line, partition, [])
        lane.statement_count += len(writes)
        lane.weight += weight
        is_whole = len(writes) <= BATCH_STATEMENTS_MAX and weight <= BATCH_WEIGHT_MAX
        loop, now_s, futures = asyncio.get_running_loop(), self._now_s(), []
        for part, part_weight in [(writes, weight)] if is_whole else _split(writes):
            futures.append(future := loop.create_future())
            lane.entries.append(_Entry(part, part_weight, future, now_s))
        self._advance(lane)
        return futures[0] if is_whole else together(futures)

    async def rest(self) -> None:
        """Waits until every accepted write has an answer."""
        if self._lanes:
            self._resting.append(is_idle := asyncio.Event())
            await is_idle.wait()

    def _advance(self, lane: _Lane) -> None:
        """Sends the lane's batches that are due, or has it wait for their turn. Forgets it if it is idle."""
        while lane.entries and lane.asking is None:
            if lane.unanswered_count and lane.statement_count < BATCH_STATEMENTS_MAX and lane.weight < BATCH_WEIGHT_MAX:
                return
            weigh = partial(lane.weigh_batch, self._scheduler.window)
            if lane.line is not Line.CLAIMED and (
                turn := self._scheduler.take_turn(lane.line, lane.partition[0], weigh)
            ):
                self._send(lane, turn)
            else:
                lane.asking = asyncio.create_task(self._send_later(lane, weigh))
        if not (lane.entries or lane.unanswered_count):
            del self._lanes[lane.line, lane.partition]
            while self._resting and not self._lanes:
                self._resting.pop().set()

    async def _send_later(self, lane: _Lane, weigh: Callable[[], int]) -> None:
        since_s, turn = lane.entries[0].entered_s, None
        try:
            turn = await self._scheduler.wait_for_turn(lane.line, lane.partition[0], since_s, WAIT_S_MAX, weigh)
        except StoreBehind as error:
            self._settle(lane, lane.pop_batch(0), error)
        self._send(lane, turn)
        lane.asking = None
        self._advance(lane)

    def _send(self, lane: _Lane, turn: Turn | None) -> None:
        """Gives up the writes that have waited too long, as after a pause, and sends one batch if there is a turn."""
        while lane.entries and self._now_s() - lane.entries[0].entered_s >= WAIT_S_MAX:
            self._settle(lane, lane.pop_batch(0), StoreBehind(TOO_SLOW))
        if turn is None:
            return
        if batch := lane.pop_batch(min(turn.weight * UNIT_BYTES, BATCH_WEIGHT_MAX)):
            writes = [write for entry in batch for write in entry.writes]
            self.batches += 1
            self.statements += len(writes)
            try:
                self._start_write(writes, batch[0].entered_s, partial(self._finish, lane, batch, turn))
            except Exception as error:  # Even a bug concerns only the calls that wait, not those that come later.
                self._settle(lane, batch, error)
            else:
                lane.unanswered_count += 1
                return
        self._scheduler.release(turn)

    def _finish(self, lane: _Lane, batch: Sequence[_Entry], turn: Turn, error: BaseException | None) -> None:
        lane.unanswered_count -= 1
        self._settle(lane, batch, error)
        self._scheduler.release(turn)
        self._advance(lane)

    def _settle(self, lane: _Lane, entries: Sequence[_Entry], error: BaseException | None) -> None:
        weight, queue = sum(map(_WEIGHT, entries)), lane.partition[0]
        self._pending_weight -= weight
        if pending := self._pending_by_queue.pop(queue) - weight:
            self._pending_by_queue[queue] = pending
        for entry in entries:
            if entry.future.done():
                continue
            if error is None:
                entry.future.set_result(None)
            else:
                entry.future.set_exception(error)


async def together(writes: Iterable[Awaitable[None]]) -> None:
    """Runs the writes concurrently and waits for all. Raises StoreUnavailable only when each of them did."""
    writes = list(writes)
    if len(writes) == 1:
        await writes.pop()  # Its error would hold this frame, and so itself.
        return
    results = await asyncio.gather(*writes, return_exceptions=True)
    errors = [result for result in results if isinstance(result, BaseException)]
    if not errors:
        return
    for error in errors:
        if not isinstance(error, StoreUnavailable):
            raise error
    if len(errors) < len(results):
        raise OutcomeUnknown(f"Only some of the writes of this call reached Cassandra. {errors[0]}") from errors[0]
    raise errors[0]


def _refuse(error: StoreBehind) -> asyncio.Future[None]:
    future = asyncio.get_running_loop().create_future()
    future.set_exception(error)
    return future


def _split(writes: Sequence[Write]) -> list[tuple[Sequence[Write], int]]:
    """Splits the writes so that each part fits into a batch, and returns the parts with their weights."""
    parts: list[tuple[Sequence[Write], int]] = []
    start = weight = 0
    for place, write in enumerate(writes):
        one = STATEMENT_WEIGHT + write.weight
        if place > start and (place - start == BATCH_STATEMENTS_MAX or weight + one > BATCH_WEIGHT_MAX):
            parts.append((writes[start:place], weight))
            start, weight = place, 0
        weight += one
    parts.append((writes[start:], weight))
    return parts
