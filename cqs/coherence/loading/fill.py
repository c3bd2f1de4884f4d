"""Fills a shard of the cache, which means loading its messages from the store. The shard's residency says how far that
has got (the CQS paper's Q.STATE):

    absent ──begin_fill──► Initializing ──last page──► ready
       ▲                                                 │
       └────────── drop (purged, deleted), or lost ◄─────┘

A shard is filled at its first use, and unasked only if its queue is active (`cqs.coherence.queues.activity`). Redis
forgets a shard that has not been used for an hour, so the shard of an idle, empty queue is normally absent.

A fill reads ids, times and leases, but no bodies: those are read when a message is received, or shortly before
(`cqs.coherence.paths.read_ahead`). Leases keep messages in flight hidden until their own time, with their receive
counts. A deep queue is ready as soon as its first messages, its head, are loaded. Top-ups load the rest later
(`cqs.coherence.loading.top_up`). A pool is loaded for as long as it fits, since its turns and keys need it all. After a
pair's standby has taken over, a pool too is ready with its head, once its limits know all messages that are in flight.

The loss of a Redis server may leave thousands of shards to fill, most of them empty, and proving that takes a read of
every partition. So while fills wait for their turn, a shard that was empty a moment ago gets a provisional fill, which
reads only where a quiet queue's new messages go. The sweep then compares it with the whole store, and puts back what
is missing (`cqs.coherence.recovery.sweep`). FIFO queues, pools and sharded queues never get one.

Where several data centres share the store, a fill makes its own data centre the queue's home, the one that serves it
(`cqs.cluster.homes`). It misses messages that the other data centre acknowledged but had not replicated when it died.
They reappear when that data centre returns, and then the sweep finds them.
"""

import contextlib
from collections.abc import Sequence
from dataclasses import field
from functools import partial
from time import perf_counter_ns

import msgspec
import structlog

from cqs.cache.interface import Residency, Taken, TakeRequest
from cqs.cache.overflow import Notes, Overflow
from cqs.coherence.entries import to_entry
from cqs.coherence.evidence.fault_recorder import FaultRecorder
from cqs.coherence.loading.loader import Load, Loader
from cqs.coherence.loading.top_up import TopUps
from cqs.coherence.queues.activity import Activity
from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.shared import LOAD_POLL_S, Mechanism
from cqs.coherence.state.epochs import Epochs
from cqs.coherence.state.idle import IdleQueues, create_empty_shard
from cqs.coherence.state.windows import UNLIMITED, Windows
from cqs.errors import CacheUnavailable, CqsError, OutcomeUnknown, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.util.failures import Work, report_failure, report_success

HEAD = 2_000
"""This many ready messages are loaded before a shard serves."""
REFILL_S_MAX = 4.0
"""How long one call of `fill_lost` keeps starting fills. A stopping server waits for it."""
FAILURES_MAX = 3
_log = structlog.get_logger("cqs.fill")
_WORK = Work("fill", "Some queues are not loaded into the cache, and may deliver nothing.", is_urgent=True)


class Filler(Mechanism):
    """Loads absent shards from the store into the cache: at their first use, at a start, and after a loss."""

    activity: Activity
    registry_sync: RegistrySync
    peers: ClusterRegistrySync | None
    epochs: Epochs
    windows: Windows
    loader: Loader
    top_ups: TopUps
    idle: IdleQueues
    faults: FaultRecorder
    provisional: dict[int, int] = field(default_factory=dict)
    """The epochs of the provisional fills that the sweep has not checked yet, by storage id."""

    def start(self, queue: Queue, *, may_be_empty: bool = False) -> None:
        """Fills the queue's shard in the background, unless that is under way; the store serves receives meanwhile.
        Only a few fills run at a time: after a Redis server has lost hundreds of shards, parallel fills would be too
        slow to renew their holds, and all would start over repeatedly. A shard that `may_be_empty` lets others pass."""
        fill = partial(self.fill, queue, may_be_provisional=True)
        self.background.start_in_turn(_WORK, _name_task(queue), fill, is_patient=may_be_empty)

    def hurry(self, queue: Queue) -> bool:
        """Lets the shard's fill pass those of shards that may be empty. Returns False if none waits for its turn."""
        if is_waiting := self.background.is_waiting(_name_task(queue)):
            self.start(queue)
        return is_waiting

    def start_top_up(self, queue: Queue) -> None:
        """Loads more of a shard whose window is running low, in the background."""
        self.top_ups.start(queue)

    def record_epoch(self, shard: Shard, epoch: int) -> None:
        """Records which fill of the shard the cache has just reported."""
        self.epochs.record(shard, epoch)

    async def fill(self, queue: Queue, head: int = HEAD, *, may_be_provisional: bool = False) -> None:
        """Fills the queue's shard if it is absent; does nothing if another fill is running or done. Raises
        CacheUnavailable, StoreUnavailable; the shard is absent then, and the next access starts over."""
        shard = shard_of(queue)
        if shard in self.idle:
            await self.idle.activate(queue)
        overflow = Overflow(notes=Notes(count_after_ms=0))
        epoch = await self.cache.begin_fill(shard, queue.settings.retention_ms, queue.pool, is_partial=True)
        if epoch is None:
            return
        self.epochs.record(shard, epoch)
        is_whole = queue.pool is not None and self.scans.scan_in_flight is None
        load = Load(queue=queue, token=epoch, overflow=overflow, wanted=UNLIMITED if is_whole else head)
        try:
            await self._copy(load, may_be_provisional)
        except Exception:
            with contextlib.suppress(CacheUnavailable):
                if (await self.cache.state(shard)).epoch == epoch:
                    await self.cache.drop(shard, keeps_pops=True)
            raise
        report_success(_name_task(queue))

    async def try_fill_provisionally(self, queue: Queue) -> bool:
        """Fills the shard out of turn, if a provisional fill will do. Returns False if not, or if the cache can't be
        reached. Raises StoreUnavailable."""
        with contextlib.suppress(CacheUnavailable):
            if self._find_provisional_start_ms(queue):
                await self.fill(queue, may_be_provisional=True)
                return True
        return False

    async def fill_now(self, queue: Queue, wait_s: float) -> None:
        """Fills the shard out of turn, and returns when it is ready, or after `wait_s`. Raises CacheUnavailable."""
        until_s, shard = self.clock.monotonic_s() + wait_s, shard_of(queue)
        if (await self.cache.state(shard)).residency is Residency.ABSENT:
            await self.background.wait_for(_WORK, _name_task(queue), self.fill(queue), wait_s)
        while (
            await self.cache.state(shard)
        ).residency is Residency.INITIALIZING and self.clock.monotonic_s() < until_s:
            await self.clock.sleep(LOAD_POLL_S)

    async def reload(self, queue: Queue) -> None:
        """Brings back stored messages that a shard lacks, by refilling it. Only for a standalone node. Raises
        CacheUnavailable, StoreUnavailable."""
        await self.activity.mark(queue)
        await self.idle.activate(queue)
        await self.cache.drop(shard_of(queue), keeps_pops=True)
        await self.fill(queue)

    async def fill_for_peek(self, queue: Queue) -> None:
        """Fills the shard, unless that would take its home from a data centre with live nodes, whose senders and
        receivers would be refused for a while."""
        homes = self.cluster.homes
        if homes is not None and not homes.is_known_here(shard_of(queue)):
            home = await homes.read(shard_of(queue))
            datacenter = home.datacenter if home is not None else homes.datacenter
            if datacenter != homes.datacenter and await self.cluster.coordination.nodes(datacenter):
                return
        await self.fill(queue)

    async def reconfigure(self, queue: Queue) -> Queue:
        """Gives the shard its pool's newest settings. If the queue has become a pool or ceased to be one, the shard is
        dropped, to be filled as what it is now. Returns the queue as it is now. Raises CacheUnavailable,
        StoreUnavailable, QueueDoesNotExist."""
        queue = await self.registry_sync.reread(queue)
        if not await self.cache.configure(shard_of(queue), queue.pool):
            await self.cache.drop(shard_of(queue), keeps_pops=True)
        return queue

    async def reconfigure_and_take(self, queue: Queue, request: TakeRequest) -> Taken:
        """Updates the shard's pool settings, and repeats a take that found them outdated. If they still are, the shard
        counts as being filled. Raises as `reconfigure`."""
        version = (await self.reconfigure(queue)).pool_version
        request = msgspec.structs.replace(request, pool_version=version)
        taken = await self.metrics.cache.of("take").measure(self.cache.take(shard_of(queue), request))
        return Taken(received=[], residency=Residency.INITIALIZING) if taken.is_outdated else taken

    async def create_empty(self, queue: Queue) -> None:
        """Creates the queue's shards empty and ready; only for a generation that has never been used. A cache that
        fails now is filled later, and an idle queue gets its shard at the first write."""
        for shard in queue.list_readable():
            if shard_of(shard) not in self.idle:
                with contextlib.suppress(CacheUnavailable):
                    await create_empty_shard(self.cache, self.epochs, shard)
                    self.faults.note_cached(shard_of(shard))

    async def refill_all(self, *, is_waiting: bool = True, last_run_ms: int = 0) -> None:
        """Drops every shard at the start of a standalone node, and fills those of queues that hold messages, or whose
        rate may not allow a delivery yet (`cqs.cache.pace`); the others are idle. One whose cache is unreachable is
        filled later. Unless `is_waiting`, the cache is new, and all are filled in the background. `last_run_ms` is when
        the previous server last ran, or 0. Raises StoreUnavailable, OutcomeUnknown."""
        storage_ids, problem = await self.store.list_nonempty(), ""
        found = self.registry.list_shards() if storage_ids is None else map(self.registry.of_storage, storage_ids)
        nonempty = [queue for queue in found if queue is not None]
        slow = [shard for one in self.registry if one.flow and one.flow.is_slow for shard in one.list_readable()]
        active = {queue.storage_id: queue for queue in (*nonempty, *slow)}.values()
        self.idle.begin(active)
        self.faults.note_restart(nonempty, last_run_ms)
        for queue in active:
            if not is_waiting:
                self.activity.add(queue)
                self.start(queue)
                continue
            try:
                await self.cache.drop(shard_of(queue))
                await self.fill(queue, UNLIMITED)
            except CacheUnavailable as error:
                problem = str(error)
                self.activity.add(queue)
            except CqsError:
                raise
            except Exception as error:
                report_failure(error, queue.name)
                self.activity.add(queue)
        has_cache_server = self.cluster.router is not None
        if has_cache_server:
            try:
                await self.idle.drop_leftovers()
            except CacheUnavailable as error:
                problem = str(error)
        if problem:
            _log.warning("cache_unreachable_at_start", reason=problem, served="from the store until it is reached")

    def is_lost(self, queue: Queue, residency: Residency) -> bool:
        """Returns whether the cache should have the queue but has not, so that its counts mean nothing. Of several data
        centres, only the home should: a fill elsewhere would move the home."""
        return residency is Residency.ABSENT and self._is_at_home(queue) and queue in self.activity

    def is_idle(self, queue: Queue, residency: Residency) -> bool:
        """Returns whether the shard is absent and not lost: the queue is taken for empty."""
        return residency is Residency.ABSENT and self._is_at_home(queue) and queue not in self.activity

    def _is_at_home(self, queue: Queue) -> bool:
        return self.cluster.homes is None or self.cluster.homes.is_known_here(shard_of(queue))

    def has_room(self, queue: Queue) -> bool:
        """Returns whether the queue may be filled to be counted. A cache server that is low on memory is reserved for
        queues in use."""
        return self.cluster.locate(shard_of(queue)) not in self.cluster.low_on_memory()

    def start_lost(self, lost: Sequence[Queue]) -> None:
        """Runs `fill_lost` in the background for the queues whose cache server has room, unless it is running."""
        if wanted := list(filter(self.has_room, lost)):
            fill = partial(self.fill_lost, wanted, may_be_provisional=True)
            self.background.start_in_turn(_WORK, "fill what the cache has lost", fill)

    async def fill_lost(self, lost: Sequence[Queue], *, may_be_provisional: bool = False) -> None:
        """Fills the queues one after another, for REFILL_S_MAX. After FAILURES_MAX failed fills it raises the last
        error and leaves the rest to the next call."""
        begun_s, failures = self.clock.monotonic_s(), 0
        for queue in lost:
            if self.clock.monotonic_s() - begun_s >= REFILL_S_MAX:
                return
            try:
                await self.fill(queue, may_be_provisional=may_be_provisional)
            except (CacheUnavailable, StoreUnavailable, OutcomeUnknown) as error:
                report_failure(error, _name_task(queue))
                failures += 1
                if failures == FAILURES_MAX:
                    raise
            except Exception as error:
                report_failure(error, queue.name)

    async def _copy(self, load: Load, may_be_provisional: bool) -> None:
        """Runs the load of a fill that has begun. The queue is read again while the shard is Initializing: a later
        purge or deletion drops the shard, and an earlier one is seen here. A provisional fill relies on the
        registry's lease instead, since this node drops the shard when it hears of either."""
        is_provisional = may_be_provisional and bool(self._find_provisional_start_ms(load.queue))
        is_known = is_provisional and self.peers and not self.peers.may_be_retired(load.queue)
        if not (is_known or await self.registry_sync.is_current(load.queue)):
            await self.cache.drop(shard_of(load.queue))
            return
        load.queue = self.registry.of_storage(load.queue.storage_id) or load.queue
        started_ns = perf_counter_ns()
        await self._load_in_flight(load)
        if is_provisional and (empty_ms := self._find_provisional_start_ms(load.queue)):
            load.empty_ms, self.provisional[load.queue.storage_id] = empty_ms, load.token
        if await self.loader.run(load):
            self.faults.note_cached(shard_of(load.queue))
            self.metrics.fill_duration.observe(perf_counter_ns() - started_ns)
            if load.rest is not None:
                self.top_ups.start(load.queue)

    def _find_provisional_start_ms(self, queue: Queue) -> int:
        """Returns the time from which a provisional fill reads, or 0 if a fill that begins now must be exact."""
        return self._find_empty_ms(queue) if self.background.count_waiting() else 0

    def _find_empty_ms(self, queue: Queue) -> int:
        """Returns when the shard was empty, or 0 if no fill may rely on that. Another data centre may have served the
        queue since, and one of several shards that looks empty may be retired."""
        is_simple = not (queue.settings.is_fifo or queue.pool or queue.layout) and self.cluster.homes is None
        return self.activity.get_empty_ms(queue) if is_simple else 0

    async def _load_in_flight(self, load: Load) -> None:
        """Loads the messages in flight first, if a limit counts them and the store finds them quickly."""
        queue, now_ms = load.queue, self.clock.now_ms()
        is_counted = (queue.pool and queue.pool.may_block) or (queue.flow and queue.flow.concurrency)
        if is_counted and not queue.settings.is_fifo and self.scans.scan_in_flight is not None:
            async for page in self.scans.scan_in_flight(queue, now_ms):
                entries = [to_entry(queue, stored, now_ms) for stored in page]
                await self.cache.fill(shard_of(queue), load.token, entries, is_last=False)


def _name_task(queue: Queue) -> str:
    return f"fill {queue.storage_id}"
