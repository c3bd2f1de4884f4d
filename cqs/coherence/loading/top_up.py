"""Loads more of a deep shard from the store as receives empty the cache. Each such load is a top-up.

The cache holds only the shard's first messages, its window. The rest, its overflow, is only in the store
(`cqs.cache.overflow`). A shard with an overflow is partial; any other is whole.

    a take finds the window low ──┐                           ┌─► the store has more: the overflow starts further on
                                  ├─► room? ──► one node loads ┤
    each second, through `reveal` ┘                           └─► it has no more: the shard is whole

Top-ups make one pass along the store. A pass may defer (leave out) messages that can't be delivered yet. Another pass
then starts from the first of them, once one is due and all messages sent before that time are loaded. Passes are
further apart the more they defer.

The cache counts what joins and leaves the overflow. A fill does not know how much it leaves there, so one node then
counts the store.
"""

from contextlib import suppress

import structlog
from cachetools import TTLCache
from msgspec.structs import replace

from cqs.cache.interface import Window
from cqs.cache.overflow import CAPACITY_MIN, LOW_WATER, Overflow
from cqs.coherence.loading.loader import Load, Loader
from cqs.coherence.retention.expiry import Expiry
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.windows import Windows, is_blocked
from cqs.errors import CacheUnavailable, CqsError
from cqs.model import ids
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.util.failures import Work, report_progress, report_success
from cqs.util.tasks import TURNS_WAITING_MAX

STEP, STEPS_MAX = 20_000, 6
"""The messages of one top-up, and how many top-ups follow each other before other work has its turn."""
PASS_MS_MIN, PASS_MS_MAX, PASS_MS_PER_MESSAGE = 1_000, 300_000, 0.2
PAUSE_S = 0.01
FAILURES_MAX, RETRY_S = 3, 1.0
"""After FAILURES_MAX failures in quick succession, the top-ups of a shard pause for RETRY_S."""
COUNT_MS = 30_000
"""For this long, a count is left to the node that began it."""
COUNTS_AT_ONCE = 2
AMENDS_MAX = 500
_log = structlog.get_logger("cqs.fill")
_WORK = Work("top up", "Some deep queues deliver only what is already cached.", is_urgent=True)


class TopUps(Mechanism):
    """Loads more of a deep shard into the cache as receives empty its window. Unless stated otherwise, coroutines raise
    CacheUnavailable, StoreUnavailable, OutcomeUnknown."""

    expiry: Expiry
    windows: Windows
    loader: Loader
    _counting: int = 0

    def __post_init__(self) -> None:
        super().__post_init__()
        self._failures: TTLCache[int, int] = TTLCache(TURNS_WAITING_MAX, RETRY_S, self.clock.monotonic_s)

    def start(self, queue: Queue) -> None:
        """Runs `run` in the background, unless that is under way or keeps failing."""
        if self._failures.get(queue.storage_id, 0) < FAILURES_MAX:
            self.background.start_in_turn(_WORK, _name_task(queue), lambda: self.run(queue))

    async def wait(self, queue: Queue) -> bool:
        """Starts a top-up and pauses briefly if more can be expected, after a take found nothing in a partial shard.
        Returns whether it did. Never raises."""
        with suppress(CacheUnavailable):
            window = await self.windows.read(queue)
            if window is None or self._is_wanted(queue, window) or _has_deliverable(queue, window):
                self.start(queue)
                await self.clock.sleep(PAUSE_S)
                return True
        return False

    async def run(self, queue: Queue) -> None:
        """Tops the shard up, drops it or has its overflow counted, as it needs, unless another node is doing that."""
        for _ in range(STEPS_MAX):
            window = await self.windows.read(queue)
            if window is None:
                return
            if _is_crowded(window):
                _log.warning(
                    "shard_dropped_to_be_filled", queue=queue.name, reason="its delayed messages fill the cache"
                )
                await self.cache.drop(shard_of(queue), keeps_pops=True)
                return
            if not self._is_wanted(queue, window) or self.expiry.is_behind(queue):
                break
            if not await self._top_up(self.registry.of_storage(queue.storage_id) or queue, window):
                return
            report_success(_name_task(queue))
        if window is not None and self._is_count_due(window.overflow):
            self.background.start_in_turn(_WORK, f"count {queue.storage_id}", lambda: self.count(queue))

    def _is_wanted(self, queue: Queue, window: Window) -> bool:
        if not (self._has_room(queue, window) or is_blocked(queue, window)):
            return False
        return window.overflow.start < ids.END or self._is_pass_due(queue, window)

    def _has_room(self, queue: Queue, window: Window) -> bool:
        """Returns whether enough fits to be worth a scan."""
        room, size = self.windows.measure_room(queue, window, window.overflow.notes.has_groups)
        return room >= min(STEP, size / 2)

    def _is_pass_due(self, queue: Queue, window: Window) -> bool:
        start, deferred = window.overflow.start, window.overflow.notes.deferred
        if deferred is None:
            return False
        if deferred.blocked and start == ids.END and self._has_room(queue, window):
            return True
        distance_ms = max(PASS_MS_MIN, PASS_MS_PER_MESSAGE * (deferred.hidden + deferred.blocked))
        due_ms = max(deferred.began_ms + distance_ms, min(deferred.due_ms, deferred.began_ms + PASS_MS_MAX))
        return due_ms <= min(self.clock.now_ms(), ids.ms_of(start))

    async def _top_up(self, queue: Queue, window: Window) -> bool:
        """Loads up to STEP more ready messages. Returns False if another top-up has the shard, or it is no longer
        partial."""
        begun = await self.cache.begin_top_up(shard_of(queue))
        if begun is None:
            return False
        token, overflow = begun
        if self._is_pass_due(queue, replace(window, overflow=overflow)):
            overflow = replace(overflow, start=overflow.lowest, notes=replace(overflow.notes, deferred=None))
        try:
            return await self.loader.run(Load(queue=queue, token=token, overflow=overflow, wanted=STEP, is_top_up=True))
        except CqsError:
            with suppress(CacheUnavailable):
                await self.cache.fill(shard_of(queue), token, [], is_last=True, rest=overflow)
            self._failures[queue.storage_id] = self._failures.get(queue.storage_id, 0) + 1
            raise

    def _is_count_due(self, overflow: Overflow) -> bool:
        after_ms = overflow.notes.count_after_ms
        return after_ms is not None and not 0 < after_ms - self.clock.now_ms() <= 2 * COUNT_MS

    async def count(self, queue: Queue) -> None:
        """Counts the overflow if that is due. The scan is faster than the consumers behind it, so it finds about what
        there was when it began."""
        (summary,) = await self.cache.survey([shard_of(queue)])
        window = summary and summary.window
        if not (summary and window and self._is_count_due(window.overflow)) or self._counting >= COUNTS_AT_ONCE:
            return
        cached, end = window.cached, self.shared.addresses.next()
        missing = -(cached.ready + cached.in_flight + cached.delayed + window.overflow.count)
        self._counting += 1
        try:
            await self._amend(queue, summary.state.epoch, 0, self.clock.now_ms() + COUNT_MS, tries=1)
            oldest_ms = self.clock.now_ms() - queue.settings.retention_ms
            async for page in self.store.scan(queue, 0, end, has_leases=False):
                report_progress()
                missing += sum(one.sent_ms > oldest_ms or one.address >= window.overflow.start for one in page)
            await self._amend(queue, summary.state.epoch, missing, None, tries=AMENDS_MAX)
        finally:
            self._counting -= 1

    async def _amend(self, queue: Queue, epoch: int, missing: int, after_ms: int | None, *, tries: int) -> None:
        """Changes an overflow that is still uncounted, between two top-ups."""
        shard = shard_of(queue)
        for _ in range(tries):
            if begun := await self.cache.begin_top_up(shard):
                token, rest = begun
                if not rest.is_counted and (await self.cache.state(shard)).epoch == epoch:
                    rest = replace(rest, count=rest.count + missing, notes=replace(rest.notes, count_after_ms=after_ms))
                await self.cache.fill(shard, token, [], is_last=True, rest=rest)
                return
            if await self.windows.read(queue) is None:
                return
            await self.clock.sleep(PAUSE_S)


def _is_crowded(window: Window) -> bool:
    """Returns whether the shard must be dropped and filled again. Requeued messages stay in the window, however many
    they become. A fill defers them."""
    return window.capacity == CAPACITY_MIN and window.cached.delayed > LOW_WATER


def _has_deliverable(queue: Queue, window: Window) -> bool:
    """Returns whether a take would surely find a message now."""
    cached = window.cached
    return cached.ready > 0 and not cached.groups_in_flight and not is_blocked(queue, window)


def _name_task(queue: Queue) -> str:
    return f"top up {queue.storage_id}"
