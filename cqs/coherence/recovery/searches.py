"""Limits what a node spends on searching the store for messages while their cache can't serve, so that fills go first.

A message from the store costs many times as much as one from the cache. So the receives of a backlog can saturate the
store, and then prolong the fill that would relieve it. While the store is saturated, a shard that is being filled
therefore delivers nothing.

A shard is quiet if its page has had no messages lately (`cqs.coherence.recovery.pages`). A search may cost as much as
a fill, and each long poll asks for one every second. A thousand idle polls would leave no room for the fills that make
their searches needless. So on a crowded node a receive from a quiet shard gets nothing, and the shard joins a line:

    a receive ──► the shard is busy, or few shards are searched or wait for a fill ──► takes from the store
                   │ otherwise
                   ▼
                  the line ──► a few at a time, with pauses ──► the cache is ready: nothing to do
                                                            ├─► a provisional fill will do, and costs less: it is made
                                                            └─► the page is read; messages wake the shard's receives

A shard that only waits in the line needs no dirty mark. The shard that was asked for most often goes first, so one that
is sent to passes the idle ones, whose polls still move them up. The longer the line is, the less often they poll: the
search or the fill wakes them.

A pair has no line. After a takeover only the shards that hold messages wait for a fill, so none is searched in vain.
"""

import asyncio
import heapq
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from cqs.cache.interface import Residency
from cqs.coherence.loading.fill import Filler
from cqs.coherence.queues.activity import Activity
from cqs.coherence.recovery.fallback import Fallback
from cqs.coherence.recovery.pages import Pages
from cqs.coherence.shared import Mechanism
from cqs.errors import CacheUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.util.failures import Work, isolate

SATURATED = 0.25
"""The store is saturated if requests have lately waited for it for this share of the time."""
CROWD = 16
"""A node is crowded when this many quiet shards are searched, wait in the line or wait for a fill."""
AT_ONCE = 2
"""How many shards of the line a crowded node searches at once. Short polls, which can't wait, may search as many."""
PAUSE_S = 1.0
"""The pause of a crowded node after its searches while fills wait. Otherwise it pauses for as long as they took."""
ACTIVE_WEIGHT = 10
"""A receive from a queue that may hold messages counts as this many receives."""
POLLS_A_SECOND, POLL_S_MAX = 50, 10.0
"""How often the long polls of all shards in the line poll together, and the longest time between two polls of one."""
_WORK = Work("search", "Quiet queues deliver nothing until the cache is back.", is_urgent=True)


class Searches(Mechanism):
    """Decides which receives may search the store, and searches for the others in the background."""

    activity: Activity
    filler: Filler
    pages: Pages
    fallback: Fallback

    def __post_init__(self) -> None:
        super().__post_init__()
        self._line: Counter[int] = Counter()
        """How often each waiting shard was asked for, by storage id."""
        self._searching: set[int] = set()
        """The storage ids of the quiet shards that receives are searching."""
        self._worker: asyncio.Task[None] | None = None

    async def must_wait_for_fill(self, queue: Queue) -> bool:
        """Returns whether the shard's receives must leave the store to its fill. A pool's need not, since its fill
        reads the whole backlog. Never raises."""
        measure = self.scans.measure_saturation
        if measure is None or measure() < SATURATED or queue.pool is not None:
            return False
        if self.pages.is_busy(queue) and self.filler.hurry(queue):
            return True
        with suppress(CacheUnavailable):
            return (await self.cache.state(shard_of(queue))).residency is Residency.INITIALIZING
        return False

    @contextmanager
    def admit(self, queue: Queue, *, is_waiting: bool) -> Iterator[bool]:
        """Surrounds a take from the store. Yields False if it must not be made; the shard is in the line then.
        `is_waiting` says that the receive is a long poll."""
        storage_id = queue.storage_id
        is_exempt = queue.settings.is_fifo or self.cluster.election is not None
        if is_exempt or storage_id in self._searching or self.pages.is_busy(queue):
            yield True
        elif self._is_crowded() and (is_waiting or len(self._searching) >= AT_ONCE):
            self.enqueue(queue)
            yield False
        else:
            self._searching.add(storage_id)
            try:
                yield True
            finally:
                self._searching.discard(storage_id)

    def enqueue(self, queue: Queue) -> None:
        """Has the shard's page read in the background, unless the shard is busy."""
        if self.pages.is_busy(queue):
            return
        self._line[queue.storage_id] += ACTIVE_WEIGHT if queue in self.activity else 1
        if self._worker is None or self._worker.done():
            self._worker = self.background.start(_WORK, "search", self._serve_line())

    def compute_pause_s(self, queue: Queue) -> float:
        """Returns how long the shard's long polls may sleep unless they are woken; 0 if it is not in the line."""
        return min(len(self._line) / POLLS_A_SECOND, POLL_S_MAX) if queue.storage_id in self._line else 0.0

    def _is_crowded(self) -> bool:
        return len(self._searching) + len(self._line) + self.background.count_waiting() >= CROWD

    async def _serve_line(self) -> None:
        while self._line:
            began_s, is_crowded = self.clock.monotonic_s(), self._is_crowded()
            first = heapq.nlargest(AT_ONCE if is_crowded else CROWD, self._line, key=self._line.__getitem__)
            if any(await asyncio.gather(*map(self._search, first))) and is_crowded:
                took_s = self.clock.monotonic_s() - began_s
                await self.clock.sleep(PAUSE_S if self.background.count_waiting() else min(took_s, PAUSE_S))

    async def _search(self, storage_id: int) -> bool:
        """Takes a shard out of the line. Returns whether the store was asked for its messages."""
        queue, is_needed = self.registry.of_storage(storage_id), False
        with isolate(storage_id, "search_postponed"):
            is_needed = queue is not None and not await self.fallback.is_cache_ready(shard_of(queue))
            if queue is not None and is_needed and not await self.filler.try_fill_provisionally(queue):
                page = await self.pages.fill(queue, 1)
                self.waiters.wake(queue.uid, len(page.free), queue.shard)
        del self._line[storage_id]
        return is_needed
