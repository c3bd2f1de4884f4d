"""The sweep finds messages that are in the store but in no cache, for whatever reason, and puts them back. A pass scans
a set of queues once. A queue is marked if a node has lately recorded a send to it.

    page of the store ──► not in the cache                                a crash between append and put, a message
    MISSING_MS later  ──► still not: put it back ──► read the store       that another data centre replicated late
                                                     again: gone? removed

It looks twice, because between append and put every message is briefly in the store only. The last read prevents the
return of a message deleted meanwhile (a removal also leaves a tombstone).

    a pass           the marked queues (`cqs.coherence.queues.cluster_activity`), every PASS_MS
    a full pass      the other queues, slowly, for what no mark tells of
    the cold pass    all queues, quickly, by the node that made a cold start: nobody knows which hold messages
    a refill pass    the provisional fills (`cqs.coherence.loading.fill`), quickly, by the node that made them

A node that dies between append and put leaves a message that its sender does not know about. So when a node is gone, a
pass begins at once and does not pause between queues:

    killed ──► the others know ──► one maintains ──► a pass ──────────────────────────► what was missing
               NODE_TTL_MS, or     at once, or       a scan a marked queue,             after MISSING_MS
               a heartbeat when    LEASE_MS when it  PAGE_PAUSE_MS each PAGE messages
               it is back sooner   was the dead one

A backlog that nobody consumes is compared with the cache once in BACKLOG_TRUSTED_S. In between, an incremental scan
looks only for what is new in the store. Any sign that the cache may have lost a message has all of it compared again: a
refill, a lower count, another oldest message, a change in what is in flight or in the nodes, or a missing message.

Passes run on the node that maintains the caches of its data centre. An absent shard is filled only if the store has
messages for it. A shard with ready messages that are missing from its ready queue, so that nobody receives them, is
refilled. The sweep should put nothing back, so its finds are counted. They include what a provisional fill has missed,
and with two data centres the messages that one had acknowledged but not replicated when it died. A standalone node does
not sweep: it reads everything at startup.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Any

import structlog
from cachetools import TTLCache

from cqs.cache.interface import Residency, ShardSummary
from cqs.coherence.entries import Entries
from cqs.coherence.loading.fill import Filler
from cqs.coherence.queues.activity import Activity
from cqs.coherence.recovery.repair import Repair
from cqs.coherence.retention.expiry import Expiry
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_set import DirtySet
from cqs.model import ids
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.scans import DeepScan
from cqs.telemetry.metrics.declarations import SWEEP_FOUND
from cqs.util.failures import Subject, Work, find_failures, isolate, report_failure, report_progress
from cqs.util.loops import DONE, Loop, Sleep

PASS_MS, MISSING_MS, POLL_MS = 60_000, 5_000, 1_000
QUEUE_PAUSE_MS, FULL_PAUSE_MS, COLD_PAUSE_MS = 200, 2_000, 10
"""The pause after each queue: in a pass, in a full pass, and in a cold or refill pass."""
PAGE, PAGE_PAUSE_MS = 1_000, 50
"""Messages checked between two pauses, and the pause."""
RECHECK_BATCH = 500
"""Messages checked again per step."""
MISSING_MAX = 100_000
"""Missing messages of a queue that are remembered; the rest are found by the next pass."""
RETRY_S = 900.0
"""A failure is reported for this long, unless its queue is swept before."""
PAGE_S_MAX = 300.0
"""How long a scan may take for one page, which may lie behind many deleted messages."""
BACKLOG_MIN = 100
"""Fewer messages are compared with the cache in every pass."""
BACKLOG_TRUSTED_S, BACKLOGS_MAX = 1_800.0, 20_000
_log = structlog.get_logger("cqs.sweep")


@dataclass(slots=True)
class _Backlog:
    """A shard whose messages were all found in the cache: its latest snapshot, and the nodes that were alive."""

    snapshot: ShardSummary
    incarnations: set[str]

    def is_untouched(self, snapshot: ShardSummary, incarnations: set[str]) -> bool:
        """Returns whether messages have at most been added since, as far as a snapshot can tell."""
        old, new = self.snapshot.counts, snapshot.counts
        return (
            (self.snapshot.state, self.incarnations) == (snapshot.state, incarnations)
            and (old.head_ms, old.in_flight) == (new.head_ms, new.in_flight)
            and old.ready + old.delayed <= new.ready + new.delayed
        )


class Sweep(Mechanism):
    """Scans the store for messages that the cache lacks, puts them back, and counts them. A queue whose cache or rows
    can't be read is skipped."""

    activity: Activity
    entries: Entries
    dirty: DirtySet
    expiry: Expiry
    filler: Filler
    repair: Repair

    def __post_init__(self) -> None:
        super().__post_init__()
        self.found = 0
        self.problem = ""
        """Why something was skipped since the last pass began; "" = nothing was."""
        self.is_urgent = False
        """Whether a node has gone, and no pass has begun since."""
        self.unseen: Sequence[Queue] = ()
        """The queues that nobody has looked at since this node made a cold start."""
        self._in_pass: set[int] = set()
        """The storage ids of the queues that the last ordinary pass has chosen."""
        self._incarnations: set[str] = set()
        self._backlogs: TTLCache[int, _Backlog] = TTLCache(BACKLOGS_MAX, BACKLOG_TRUSTED_S, self.clock.monotonic_s)
        self._began_ms, self._is_logged = 0, False
        self._works: list[Work] = []
        self.metrics.watch(SWEEP_FOUND, lambda: self.found)

    def build_loops(self) -> list[Loop]:
        """Returns a loop for each kind of pass. The first pass is urgent: a starting node can't know which nodes died
        before."""
        lost = "Messages that the cache has lost are not delivered."
        unseen = "Messages from before the cluster's start may wait until their queue is used."
        options: dict[str, Any] = {"clock": self.clock, "step_s_max": PAGE_S_MAX}
        loops = [
            Loop("sweep", lost, self._run_pass_if_due, POLL_MS / 1_000, first_s=0, **options),
            Loop("full sweep", lost, self._run_full_pass, PASS_MS / 1_000, **options),
            Loop("cold sweep", unseen, self._run_cold_pass, MISSING_MS / 1_000, first_s=0, **options),
        ]
        if self.scans.recent_scan is not None:
            loops.append(Loop("refill sweep", lost, self._run_refill_pass, POLL_MS / 1_000, **options))
        self.is_urgent, self._works = True, [Work(loop.name, loop.effect) for loop in loops]
        return loops

    async def _run_pass_if_due(self) -> None:
        """Sweeps the marked queues every PASS_MS, and at once when a node has gone. Incomplete passes are logged once,
        until a complete one."""
        self.check_members()
        now_ms = self.clock.now_ms()
        if (self.is_urgent or not 0 <= now_ms - self._began_ms < PASS_MS) and self.cluster.maintenance.is_held:
            self._began_ms = 0  # A pass that raises is still due.
            await self.run_pass()
            if self.problem and not self._is_logged:
                _log.warning("sweep_given_up", reason=self.problem)
            self._began_ms, self._is_logged = now_ms, bool(self.problem)

    async def _run_full_pass(self) -> None:
        """Sweeps the queues that the last ordinary pass has left out, slowly. The order is random, so that frequent
        changes of the maintaining node starve no queue."""
        if self.cluster.maintenance.is_held:
            shards = self.registry.list_shards()
            queues = (one for one in self.shared.rng.sample(shards, len(shards)) if one.storage_id not in self._in_pass)
            await self._sweep(queues, FULL_PAUSE_MS, lambda: self.cluster.maintenance.is_held)

    async def _run_cold_pass(self) -> Sleep | None:
        """Sweeps the queues that are unseen since a cold start, until none is left."""
        if not self.unseen:
            return DONE
        self.unseen = await self._sweep(self.unseen, COLD_PAUSE_MS, lambda: True)
        return None

    async def _run_refill_pass(self) -> None:
        """Sweeps the shards that this node has filled provisionally; only a few while fills wait for their turn."""
        provisional = self.filler.provisional
        for storage_id in [one for one in provisional if self.registry.of_storage(one) is None]:
            del provisional[storage_id]
        due = list(provisional)[: POLL_MS // QUEUE_PAUSE_MS if self.background.count_waiting() else None]
        for storage_id in due:  # One that can't be checked now goes to the end.
            provisional[storage_id] = provisional.pop(storage_id)
        await self._sweep(filter(None, map(self.registry.of_storage, due)), COLD_PAUSE_MS, lambda: True)

    def check_members(self) -> None:
        """Makes the next pass urgent if a node has gone or restarted since the last call."""
        incarnations = {node.incarnation for node in self.cluster.membership.nodes}
        if self._incarnations - incarnations:
            self.is_urgent = True
        self._incarnations = incarnations

    async def run_pass(self) -> None:
        """Sweeps the marked queues once, while this node maintains the caches. A pass that is not urgent makes way for
        an urgent one."""
        is_urgent, self.is_urgent, self.problem = self.is_urgent, False, ""

        def is_wanted() -> bool:
            self.check_members()
            return self.cluster.maintenance.is_held and (is_urgent or not self.is_urgent)

        with isolate("marks", retry_s=RETRY_S):
            await self.activity.read()
        queues = self.activity.list_marked()
        self._in_pass = {queue.storage_id for queue in queues}
        await self._sweep(queues, 0 if is_urgent else QUEUE_PAUSE_MS, is_wanted)

    async def _sweep(self, queues: Iterable[Queue], pause_ms: int, is_wanted: Callable[[], bool]) -> list[Queue]:
        """Sweeps these queues while `is_wanted`, and returns those that were skipped for an error."""
        skipped = []
        async with asyncio.TaskGroup() as rechecks:
            for listed in takewhile(lambda _: is_wanted(), queues):
                queue = self.registry.of_storage(listed.storage_id)
                try:
                    if queue is not None and (missing := await self._check(queue)):
                        rechecks.create_task(self._recheck(queue, missing))
                    self._report_success(listed.storage_id)
                except Exception as error:
                    self.problem = report_failure(error, listed.storage_id, retry_s=RETRY_S)
                    skipped.append(listed)
                await self.clock.sleep(pause_ms / 1_000)
        return skipped

    def _report_success(self, subject: Subject) -> None:
        """Ends a queue's trouble in all kinds of passes, since the one that failed may not come back to it."""
        report_progress()
        for work in self._works:
            find_failures().clear(work, subject)

    async def _check(self, queue: Queue) -> list[int]:
        """Returns the addresses that are missing from the queue's shard, if that is ready."""
        shard, homes = shard_of(queue), self.cluster.homes
        if shard in self.dirty or (homes and not (await homes.read(shard) and homes.is_known_here(shard))):
            return []
        provisional, missing = self.filler.provisional, list[int]()
        epoch = provisional.get(queue.storage_id)
        (snapshot,) = await self.cache.survey([shard])
        if snapshot is None or snapshot.state.residency is Residency.INITIALIZING:
            return []
        if snapshot.stranded:  # No cause is known, but nothing else would find them.
            reason = f"missing from its ready queue: {snapshot.stranded}"
            _log.warning("shard_dropped_to_be_filled", queue=queue.name, reason=reason)
            await self.cache.drop(shard, keeps_pops=True)
            self.filler.start(queue)
        elif snapshot.state.residency is Residency.ABSENT:
            await self._check_absent(queue)
        else:
            missing = await self._check_ready(queue, snapshot)
        if provisional.get(queue.storage_id) == epoch:
            provisional.pop(queue.storage_id, None)
        return missing

    async def _check_absent(self, queue: Queue) -> None:
        """Has the shard filled if the store has messages for it, or else deletes those past their retention. The
        mark has the next passes find what a fill misses, before Redis forgets the shard again."""
        async for page in self.scans.deep_scan(queue):
            report_progress()
            oldest_ms = await self.expiry.read_earlier_clock_ms() - queue.settings.retention_ms
            if any(stored.sent_ms > oldest_ms for stored in page):
                await self.activity.mark(queue)
                self.filler.start_lost([queue])
                return
            self.expiry.schedule(queue, [stored.address for stored in page])
            if self.expiry.is_behind(queue):
                return
            await self.clock.sleep(PAGE_PAUSE_MS * len(page) / PAGE / 1_000)

    async def _check_ready(self, queue: Queue, snapshot: ShardSummary) -> list[int]:
        """Returns the addresses that are missing from the shard."""
        storage_id, incarnations, counts = queue.storage_id, self._incarnations, snapshot.counts
        backlog = self._backlogs.get(storage_id)
        if self.scans.incremental_scan and backlog and backlog.is_untouched(snapshot, incarnations):
            backlog.snapshot = snapshot
            missing = await self._find_missing(queue, self.scans.incremental_scan, _find_end(snapshot))
        else:
            self._backlogs.pop(storage_id, None)
            missing = await self._find_missing(queue, self.scans.deep_scan, _find_end(snapshot))
            if counts.ready + counts.delayed + counts.in_flight >= BACKLOG_MIN:
                self._backlogs[storage_id] = _Backlog(snapshot, incarnations)
        if len(missing) >= MISSING_MAX or self.expiry.is_behind(queue):
            self._backlogs.pop(storage_id, None)
        return missing

    async def _find_missing(self, queue: Queue, scan: DeepScan, end: int) -> list[int]:
        missing: list[int] = []
        count = 0
        async for page in scan(queue, end=end):
            report_progress()
            oldest_ms = self.clock.now_ms() - queue.settings.retention_ms
            missing += await self._filter_uncached(queue, [one.address for one in page if one.sent_ms > oldest_ms])
            expired = [one.address for one in page if one.sent_ms <= oldest_ms]
            if expired and not self.expiry.is_behind(queue):
                self.expiry.schedule(queue, await self._filter_uncached(queue, expired))
            if len(missing) >= MISSING_MAX:
                break
            count += len(page)
            if count >= PAGE:
                await self.clock.sleep(PAGE_PAUSE_MS / 1_000)
                count = 0
        return missing

    async def _recheck(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Puts back what is still in the store and still missing in the cache after MISSING_MS."""
        await self.clock.sleep(MISSING_MS / 1_000)
        shard = shard_of(queue)
        try:
            for start in range(0, len(addresses), RECHECK_BATCH):
                report_progress()
                (snapshot,) = await self.cache.survey([shard])
                if shard in self.dirty or snapshot is None or snapshot.state.residency is not Residency.READY:
                    self._backlogs.pop(queue.storage_id, None)
                    return
                batch = [one for one in addresses[start : start + RECHECK_BATCH] if one < _find_end(snapshot)]
                missing = await self._filter_uncached(queue, batch)
                if missing:
                    self._backlogs.pop(queue.storage_id, None)
                due = await self.entries.filter_intact(queue, missing)
                if due:
                    await self._put_back(queue, due)
            self._report_success(queue.name)
        except Exception as error:
            self._backlogs.pop(queue.storage_id, None)
            self.problem = report_failure(error, queue.name, retry_s=RETRY_S)

    async def _put_back(self, queue: Queue, addresses: Sequence[int]) -> None:
        await self.repair.reconcile(queue, addresses)
        stored = await self.store.filter_stored(queue, addresses)
        await self.repair.remove_gone(shard_of(queue), [address for address in addresses if address not in stored])
        self.found += len(addresses)
        _log.warning("messages_found_by_sweep", queue=queue.name, count=len(addresses))

    async def _filter_uncached(self, queue: Queue, addresses: Sequence[int]) -> list[int]:
        cached = await self.cache.lookup(shard_of(queue), addresses)
        return [address for address, entry in zip(addresses, cached, strict=True) if entry is None]


def _find_end(snapshot: ShardSummary) -> int:
    """Returns the address up to which a shard is swept. Top-ups will read the rest, so only the cached part of a deep
    queue is scanned."""
    return ids.END if snapshot.window is None else snapshot.window.overflow.lowest
