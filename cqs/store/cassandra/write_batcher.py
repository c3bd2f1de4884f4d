"""Group commit by partition: writes that arrive for a partition while its last batch is under way go into the next one.

    append ─┐                       ┌─ answer to all of them
    delete ─┼─► lane (queue, row) ──┤
    append ─┘    one unlogged batch │    meanwhile: append, append, delete ──► the next batch
                 = one mutation     └─────────────────────────────────────────────┘

There is no timer: a lone write is sent at the end of the event loop iteration in which it arrived, with any others of
that iteration. In a batch of 64, a statement costs the client a twelfth of a single one. Timestamps rather than order
decide which write wins, so batches may mix inserts and deletes, and lanes need keep no order beyond one batch at a
time.

A batch has one partition key, so Cassandra's thresholds for a batch's size and partitions do not apply to it.

Batches wait for a budget of bytes in flight. Writes with a large message have their own lanes, and wait for the
congestion window instead, so small messages, deletes and leases never wait for them here.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable, Sequence

import msgspec

from cqs.errors import OutcomeUnknown, StoreBehind, StoreUnavailable
from cqs.store.cassandra.driver.budget import ByteBudget
from cqs.store.cassandra.statements import Write

BATCH_STATEMENTS_MAX = 128
BATCH_WEIGHT_MAX = 1 << 20
"""The maximum size of a batch, in approximate bytes. Cassandra refuses a mutation above half a commit log segment (16
MiB)."""
SMALL_WEIGHT_MAX = 16 << 10
SMALL_IN_FLIGHT_MAX = 3 << 20
PENDING_WEIGHT_MAX = 128 << 20
"""The bytes of unanswered writes above which new ones are refused. A queue's own writes count twice, so it leaves half
of this to the others."""
SMALL_RESERVE = 16 << 20
"""Small writes may exceed PENDING_WEIGHT_MAX by this much."""
WAIT_S_MAX = 5.0
"""A write that has waited this long for the batches before it is given up: scans rely on this bound of how late a write
can be (low_water.py), and its caller has most likely gone."""
STATEMENT_WEIGHT = 128
_TOO_SLOW = "Cassandra is too slow. Nothing was written."


class _Key(msgspec.Struct, frozen=True, gc=False):
    """Identifies a lane: the line of small, or of large, writes that wait for one partition."""

    partition: tuple[Hashable, ...]
    is_large: bool


class _Entry(msgspec.Struct):
    """Holds the statements of one caller, sent together."""

    writes: Sequence[Write]
    weight: int
    future: asyncio.Future[None]
    entered_s: float


class WriteBatcher:
    """Combines concurrent writes to a partition into batches, and sends one at a time for each lane. Belongs to one
    event loop."""

    def __init__(
        self,
        write: Callable[[Sequence[Write], float], Awaitable[None]],
        now_s: Callable[[], float] = time.monotonic,
        large_budget: ByteBudget | None = None,
    ) -> None:
        """`write` is given a batch, and when the first of its writes was accepted, by the clock `now_s`.
        `large_budget`: by default, large writes are sent one at a time."""
        self.batches = 0
        self.statements = 0
        """Number of statements sent so far."""
        self._write = write
        self._now_s = now_s
        self._lanes: dict[_Key, list[_Entry]] = {}
        self._tasks: dict[_Key, asyncio.Task[None]] = {}
        self._pending_weight = 0
        self._pending_by_queue: dict[Hashable, int] = {}
        self._budgets = {False: ByteBudget(SMALL_IN_FLIGHT_MAX, now_s), True: large_budget or ByteBudget(0, now_s)}

    async def write(
        self, partition: tuple[Hashable, ...], writes: Sequence[Write], weights: Sequence[int] = ()
    ) -> None:
        """Writes the statements with the partition's next batch, and returns once that is durable. `weights`: bytes of
        each write beyond the usual. Raises StoreUnavailable when none was written (StoreBehind if too much is waiting
        already, or it was not begun within WAIT_S_MAX); OutcomeUnknown when some may have been written. `partition`
        begins with the queue's storage id."""
        total = STATEMENT_WEIGHT * len(writes) + sum(weights)
        is_large = total > SMALL_WEIGHT_MAX and max(weights, default=0) > SMALL_WEIGHT_MAX
        queue, key = partition[0], _Key(partition, is_large)
        self._budgets[key.is_large].check(queue)
        pending_max = PENDING_WEIGHT_MAX if key.is_large else PENDING_WEIGHT_MAX + SMALL_RESERVE
        if self._pending_weight + self._pending_by_queue.get(queue, 0) > pending_max:
            raise StoreBehind("Too many writes are waiting for Cassandra. Nothing was written.")
        if len(writes) == 1 or (len(writes) <= BATCH_STATEMENTS_MAX and total <= BATCH_WEIGHT_MAX):
            await self._enter(key, writes, total).future
        else:
            entries = [self._enter(key, part, weight) for part, weight in _parts(writes, weights)]
            await together(_result(entry.future) for entry in entries)

    async def rest(self) -> None:
        """Waits until every accepted write has an answer."""
        while self._lanes:
            await asyncio.gather(
                *[entry.future for lane in self._lanes.values() for entry in lane], return_exceptions=True
            )
            await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    def _enter(self, key: _Key, writes: Sequence[Write], weight: int) -> _Entry:
        loop = asyncio.get_running_loop()
        entry = _Entry(writes, weight, loop.create_future(), self._now_s())
        self._add_pending(key, weight)
        lane = self._lanes.get(key)
        if lane is None:
            self._lanes[key] = [entry]
            loop.call_soon(self._start, loop, key)
        else:
            lane.append(entry)
        return entry

    def _start(self, loop: asyncio.AbstractEventLoop, key: _Key) -> None:
        self._tasks[key] = loop.create_task(self._run(key))

    async def _run(self, key: _Key) -> None:
        lane = self._lanes[key]
        while lane:
            if self._now_s() - lane[0].entered_s >= WAIT_S_MAX:
                self._settle(key, _late(lane, self._now_s()), StoreBehind(_TOO_SLOW))
                continue
            batch, writes, weight = _take_batch(lane)
            error: Exception | None = None
            try:
                await self._send(key, writes, weight or STATEMENT_WEIGHT, batch[0].entered_s)
            except Exception as failure:  # Even a bug concerns only the calls that wait, not those that come later.
                error = failure
            self._settle(key, batch, error)
        del self._lanes[key], self._tasks[key]

    async def _send(self, key: _Key, writes: Sequence[Write], weight: int, since_s: float) -> None:
        budget, queue = self._budgets[key.is_large], key.partition[0]
        await budget.acquire(queue, lambda: weight, since_s, since_s + WAIT_S_MAX - self._now_s())
        try:
            if self._now_s() - since_s >= WAIT_S_MAX:  # This process may have been paused.
                raise StoreBehind(_TOO_SLOW)
            self.batches += 1
            self.statements += len(writes)
            await self._write(writes, since_s)
        finally:
            budget.release(queue, weight)

    def _add_pending(self, key: _Key, weight: int) -> None:
        self._pending_weight += weight
        if pending := self._pending_by_queue.pop(key.partition[0], 0) + weight:
            self._pending_by_queue[key.partition[0]] = pending

    def _settle(self, key: _Key, entries: Sequence[_Entry], error: Exception | None) -> None:
        for entry in entries:
            self._add_pending(key, -entry.weight)
            if entry.future.done():
                continue
            if error is None:
                entry.future.set_result(None)
            else:
                entry.future.set_exception(error)


async def together(writes: Iterable[Coroutine[object, object, None]]) -> None:
    """Runs the writes concurrently and waits for all. Raises StoreUnavailable only when each of them did."""
    writes = list(writes)
    if len(writes) == 1:
        await writes[0]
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


async def _result(future: asyncio.Future[None]) -> None:
    await future


def _parts(writes: Sequence[Write], weights: Sequence[int]) -> list[tuple[Sequence[Write], int]]:
    """Splits the writes so that each part fits into a batch."""
    parts: list[tuple[Sequence[Write], int]] = []
    start = weight = 0
    for place in range(len(writes)):
        one = STATEMENT_WEIGHT + (weights[place] if weights else 0)
        if place > start and (place - start == BATCH_STATEMENTS_MAX or weight + one > BATCH_WEIGHT_MAX):
            parts.append((writes[start:place], weight))
            start, weight = place, 0
        weight += one
    parts.append((writes[start:], weight))
    return parts


def _late(lane: list[_Entry], now_s: float) -> list[_Entry]:
    """Removes and returns the entries that have waited too long; they are at the front."""
    count = sum(now_s - entry.entered_s >= WAIT_S_MAX for entry in lane)
    late = lane[:count]
    del lane[:count]
    return late


def _take_batch(lane: list[_Entry]) -> tuple[list[_Entry], list[Write], int]:
    """Removes the first entries that fit into a batch. Returns them, their writes and their weight."""
    writes: list[Write] = []
    weight = taken = 0
    for entry in lane:
        if taken and (
            len(writes) + len(entry.writes) > BATCH_STATEMENTS_MAX or weight + entry.weight > BATCH_WEIGHT_MAX
        ):
            break
        writes += entry.writes
        weight += entry.weight
        taken += 1
    batch = lane[:taken]
    del lane[:taken]
    return batch, writes, weight
