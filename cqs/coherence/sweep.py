"""The sweep finds messages that are in the store but in no cache, for whatever reason, and puts them back.

    a pass      page of the store ──► not in the cache: seen once         a crash between append and put, a message
    PASS_MS                                                               that another data centre replicated late
    later       page of the store ──► still not: put it back ──► read the store again: gone? removed

It takes two passes, because between append and put every message is briefly in the store only. The second read prevents
the return of a message deleted after the page was read (a removal also leaves a tombstone).

A node that dies between append and put leaves a message that its sender does not know about. So when a node is gone, a
pass begins at once, and what it saw is checked again after SOON_MS: what has not been put by then never will be.

    killed ──► the others know ──► one maintains ──► a pass ──────────────────────────► what it saw again
               NODE_TTL_MS, or     at once, or       QUEUE_PAUSE_MS and a scan a queue,  after SOON_MS
               a heartbeat when    LEASE_MS when it  PAGE_PAUSE_MS each PAGE messages
               it is back sooner   was the dead one

The sweep runs on the node that maintains the caches of its data centre, page by page with pauses, and only over shards
that are ready, since a fill finds the same messages. A shard with ready messages that are missing from its ready queue,
so that nobody receives them, is refilled. The sweep should find nothing, so its finds are counted; with two data
centres they include messages that one had acknowledged but not replicated when it died. A standalone node does not
sweep: it refills everything at startup.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

import structlog

from cqs.cache.interface import QueueCache, Residency
from cqs.clock import Clock
from cqs.cluster.cluster import Cluster
from cqs.coherence.dirty_set import DirtySet
from cqs.coherence.fill import Filler
from cqs.coherence.registry import Registry
from cqs.coherence.repair import Repair
from cqs.errors import CacheUnavailable, CqsError
from cqs.metrics.declarations import SWEEP_FOUND
from cqs.metrics.node import NodeMetrics
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import Store, Stored

PASS_MS, MISSING_MS, SOON_MS = 60_000, 50_000, 2_000
"""Passes begin PASS_MS apart. A message is put back after MISSING_MS, which is less because a pass may come to a queue
sooner than the one before did."""
PAGE_PAUSE_MS, QUEUE_PAUSE_MS, POLL_MS = 50, 200, 1_000
PAGE = 1_000
"""Messages checked between two pauses. A row with few messages is a page of its own, without a pause."""
RECHECK_BATCH = 500
"""Messages checked again per step; they are read with their bodies."""
SEEN_MAX = 100_000
"""Messages seen once that are remembered; the rest are found again by the next pass."""
_log = structlog.get_logger("cqs.sweep")


@dataclass(eq=False, kw_only=True)
class Sweep:
    """Remembers what was seen once, and counts what was put back."""

    clock: Clock
    store: Store
    cache: QueueCache
    cluster: Cluster
    registry: Registry
    metrics: NodeMetrics
    dirty: DirtySet
    filler: Filler
    repair: Repair

    def __post_init__(self) -> None:
        self.found = 0
        self.skipped = ""
        """Why the last pass skipped queues; "" = it did not."""
        self.is_urgent = False
        """A node is gone, and no pass has looked yet for what it left behind."""
        self._seen: dict[int, int] = {}
        self._incarnations: set[str] = set()

    async def run(self) -> None:
        """Runs for ever; returns at once on a standalone node. A failed pass is abandoned, and the next one begins
        later. Failed or incomplete passes are logged once, until a complete one. The first pass is urgent: a starting
        node can't know which nodes died before."""
        self.metrics.watch(SWEEP_FOUND, lambda: self.found)
        began_ms, self.is_urgent, is_logged = 0, True, False
        while not self.cluster.is_standalone:
            self.check_members()
            now_ms = self.clock.now_ms()
            is_due = (self.is_urgent and not self.skipped) or not 0 <= now_ms - began_ms < PASS_MS
            if is_due and self.cluster.maintenance.is_held:
                began_ms = now_ms
                try:
                    await self.run_pass()
                    reason = self.skipped
                except CqsError as error:
                    reason = str(error)
                if reason and not is_logged:
                    _log.warning("sweep_given_up", reason=reason)
                is_logged = bool(reason)
                await self.clock.sleep(SOON_MS / 1_000)
            else:
                await self.clock.sleep(POLL_MS / 1_000)

    def check_members(self) -> None:
        """Makes the next pass urgent if a node has gone or restarted since the last call."""
        incarnations = {node.incarnation for node in self.cluster.membership.nodes}
        if self._incarnations - incarnations:
            self.is_urgent = True
        self._incarnations = incarnations

    async def run_pass(self) -> None:
        """One pass over all queues, while this node maintains the caches. Queues whose cache server does not respond
        are skipped. Raises StoreUnavailable."""
        before, self._seen, self.skipped = self._seen, {}, ""
        seen: list[tuple[Queue, list[int]]] = []
        for queue in self.registry:
            if not self.cluster.maintenance.is_held:
                return
            with self._skipping_unreachable():
                if await self._is_ready(queue) and not await self._refill_if_stranded(queue):
                    seen.append((queue, await self._sweep_queue(queue, before)))
            await self.clock.sleep(QUEUE_PAUSE_MS / 1_000)
        if self.is_urgent:
            await self.clock.sleep(SOON_MS / 1_000)
            for queue, addresses in seen:
                with self._skipping_unreachable():
                    await self._recheck(queue, addresses)
            self.is_urgent = bool(self.skipped)

    @contextmanager
    def _skipping_unreachable(self) -> Iterator[None]:
        try:
            yield
        except CacheUnavailable as error:
            self.skipped = str(error)

    async def _sweep_queue(self, queue: Queue, before: dict[int, int]) -> list[int]:
        """Returns the addresses that were seen for the first time, or too recently to be put back."""
        missing_ms = SOON_MS if self.is_urgent else MISSING_MS
        seen: list[int] = []
        count = 0
        async for page in self.cluster.deep_scan(queue):
            missing = await self._find_missing(queue, page)
            now_ms = self.clock.now_ms()
            due = [address for address in missing if now_ms - before.get(address, now_ms) >= missing_ms]
            if due:
                await self._put_back(queue, due)
            remembered = missing[: SEEN_MAX - len(self._seen)]
            self._seen |= {address: before.get(address, now_ms) for address in remembered}
            seen += sorted(set(remembered) - set(due))
            count += len(page)
            if count >= PAGE:
                await self.clock.sleep(PAGE_PAUSE_MS / 1_000)
                count = 0
        return seen

    async def _recheck(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Puts back what is still in the store and still missing in the cache."""
        for start in range(0, len(addresses), RECHECK_BATCH):
            batch = addresses[start : start + RECHECK_BATCH]
            if not await self._is_ready(queue):
                return
            missing = await self._filter_uncached(queue, batch)
            due = [message.address for message in await self.store.read(queue, missing)]
            if due:
                await self._put_back(queue, due)

    async def _put_back(self, queue: Queue, addresses: Sequence[int]) -> None:
        await self.repair.reconcile(queue, addresses)
        stored = {message.address for message in await self.store.read(queue, addresses)}
        gone = [address for address in addresses if address not in stored]
        if gone:
            await self.cache.remove(shard_of(queue), gone)
        self.found += len(addresses)
        _log.warning("messages_found_by_sweep", queue=queue.name, count=len(addresses))

    async def _find_missing(self, queue: Queue, page: Sequence[Stored]) -> list[int]:
        oldest_ms = self.clock.now_ms() - queue.settings.retention_ms
        return await self._filter_uncached(queue, [stored.address for stored in page if stored.sent_ms > oldest_ms])

    async def _filter_uncached(self, queue: Queue, addresses: Sequence[int]) -> list[int]:
        cached = await self.cache.lookup(shard_of(queue), addresses)
        return [address for address, entry in zip(addresses, cached, strict=True) if entry is None]

    async def _is_ready(self, queue: Queue) -> bool:
        shard = shard_of(queue)
        return shard not in self.dirty and (await self.cache.state(shard)).residency is Residency.READY

    async def _refill_if_stranded(self, queue: Queue) -> bool:
        """Returns whether the shard was dropped. No cause of stranded messages is known, but nothing else would find
        them."""
        (snapshot,) = await self.cache.survey([shard_of(queue)])
        if snapshot is None or not snapshot.stranded:
            return False
        reason = f"missing from its ready queue: {snapshot.stranded}"
        _log.warning("shard_dropped_to_be_filled", queue=queue.name, reason=reason)
        await self.cache.drop(shard_of(queue))
        self.filler.start(queue)
        return True
