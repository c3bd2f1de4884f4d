"""Builds the mechanisms of this package, connects them, and is their face to the rest of the node. Each mechanism
depends only on those built before it, apart from a few callbacks."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from cqs.coherence.datacenters.cross_dc import CrossDatacenter
from cqs.coherence.entries import Entries
from cqs.coherence.evidence.fault_recorder import FaultRecorder
from cqs.coherence.evidence.intents import Intents
from cqs.coherence.evidence.missing import MissingMessages
from cqs.coherence.evidence.settling import Settler
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.loading.deadlines import Deadlines
from cqs.coherence.loading.fill import Filler
from cqs.coherence.loading.loader import Loader
from cqs.coherence.loading.top_up import TopUps
from cqs.coherence.paths.archive import Archive
from cqs.coherence.paths.dead_letters import DeadLetters
from cqs.coherence.paths.fifo_path import FifoPath
from cqs.coherence.paths.lease_path import LeasePath
from cqs.coherence.paths.pools import Pools
from cqs.coherence.paths.pop_path import PopPath
from cqs.coherence.paths.read_ahead import ReadAhead
from cqs.coherence.paths.read_path import ReadPath
from cqs.coherence.paths.shard_router import ShardRouter
from cqs.coherence.paths.shared_limits import SharedLimits
from cqs.coherence.paths.transfer import StandaloneTransfer, Transfer
from cqs.coherence.paths.write_path import StandaloneWritePath, WritePath
from cqs.coherence.queues.activity import Activity, StandaloneActivity
from cqs.coherence.queues.registry_sync import RegistrySync, StandaloneRegistrySync
from cqs.coherence.recovery.fallback import Fallback
from cqs.coherence.recovery.handoff import Handoff
from cqs.coherence.recovery.late_receives import LateReceives
from cqs.coherence.recovery.lost_leases import LostLeases
from cqs.coherence.recovery.pages import Pages
from cqs.coherence.recovery.rate_shares import RateShares
from cqs.coherence.recovery.repair import Repair
from cqs.coherence.recovery.searches import Searches
from cqs.coherence.recovery.suspect_cache import SuspectCache
from cqs.coherence.recovery.sweep import Sweep
from cqs.coherence.recovery.without_cache import WithoutCache
from cqs.coherence.retention.clock_guard import ClockGuard
from cqs.coherence.retention.damaged import DamagedMessages
from cqs.coherence.retention.expiry import Expiry
from cqs.coherence.retries.cluster import ClusterRetries
from cqs.coherence.retries.interface import Retries
from cqs.coherence.retries.local import LocalRetries
from cqs.coherence.retries.originals import Originals, StandaloneOriginals
from cqs.coherence.retries.replaced_copies import ReplacedCopies
from cqs.coherence.shared import Shared
from cqs.coherence.state.dirty_marks import DirtyMarks, StandaloneMarks
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import Epochs
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.coherence.state.idle import IdleQueues
from cqs.coherence.state.releases import Releases
from cqs.coherence.state.windows import Windows
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.message import Attribute
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard
from cqs.store.coordination import Announcement
from cqs.store.interface import Store
from cqs.telemetry.audit.intent import IntentLog
from cqs.util.clock import SystemClock
from cqs.util.loops import Loop


class Coherence:
    """Holds one node's mechanisms that keep the cache consistent with the store. Other packages use only its methods
    and the attributes that are declared here (`tests/unit/test_layers.py`)."""

    # The paths of messages.
    write_path: WritePath
    fifo_path: FifoPath
    read_path: ReadPath
    pop_path: PopPath
    lease_path: LeasePath
    pools: Pools
    transfer: Transfer
    dead_letters: DeadLetters
    archive: Archive
    router: ShardRouter
    retries: Retries
    # The queues, and what the cache and the store have of them.
    registry_sync: RegistrySync
    activity: Activity
    idle: IdleQueues
    filler: Filler
    entries: Entries
    expiry: Expiry
    damaged: DamagedMessages
    # What the journal is told.
    faults: FaultRecorder
    intents: Intents

    def __init__(
        self,
        shared: Shared,
        *,
        raw_store: Store,
        intent_log: IntentLog | None,
        on_queue_gone: Callable[[], None],
        read_pool_sequence: Callable[[Sequence[Attribute]], int],
        is_strict: bool,
        is_local: bool,
        is_retry_dedup_on: bool,
        window_size: int,
    ) -> None:
        clock, store, cluster = shared.clock, shared.store, shared.cluster
        self._cluster, is_standalone = cluster, cluster.is_standalone
        activity = self.activity = (StandaloneActivity if is_standalone else Activity)(shared)
        faults = self.faults = FaultRecorder(shared, activity=activity)
        settler = None
        if intent_log is not None:
            settler = Settler(log=intent_log, clock=clock, store=store, scans=shared.scans, is_local=is_local)
        intents = self.intents = Intents(shared, log=intent_log, settler=settler)
        missing = MissingMessages(shared, log=intent_log)
        build_sync = StandaloneRegistrySync if is_standalone else RegistrySync
        registry_sync = self.registry_sync = build_sync(
            shared, on_queue_gone=on_queue_gone, on_dropped=lambda shard: self.idle.forget(shard)
        )
        entries = self.entries = Entries(shared)
        windows = self.windows = Windows(shared, size=window_size)
        epochs = self.epochs = Epochs(shared, entries=entries, windows=windows, faults=faults)
        dirty = self.dirty = DirtySet()
        leases = self.fallback_leases = FallbackLeases(shared, entries=entries, epochs=epochs)
        marks = self.marks = (StandaloneMarks if is_standalone else DirtyMarks)(
            shared, dirty=dirty, fallback_leases=leases
        )
        idle = self.idle = IdleQueues(shared, activity=activity, epochs=epochs, dirty=dirty)
        guard = self.clock_guard = ClockGuard(
            clock=clock, store=store, second=None if cluster.election is None else SystemClock()
        )
        guard.on_step = faults.note_clock_step
        expiry = self.expiry = Expiry(
            shared,
            intents=intents,
            missing=missing,
            marks=marks,
            registry_sync=registry_sync,
            entries=entries,
            guard=guard,
            is_tag_on=not is_strict,
            move=lambda queue, target, reasons: self.dead_letters.move_stored(queue, target, reasons),
            # In a cluster, the mark has the sweep's next pass look at the shard.
            reload=(lambda queue: self.filler.reload(queue)) if is_standalone else activity.mark,
        )
        self.damaged = DamagedMessages(shared, expiry=expiry, idle=idle)

        loader = Loader(shared, activity=activity, expiry=expiry, windows=windows, faults=faults)
        top_ups = self.top_ups = TopUps(shared, expiry=expiry, windows=windows, loader=loader)
        filler = self.filler = Filler(
            shared,
            activity=activity,
            registry_sync=registry_sync,
            epochs=epochs,
            windows=windows,
            loader=loader,
            top_ups=top_ups,
            idle=idle,
            faults=faults,
        )
        deadlines = self.deadlines = Deadlines(shared, guard=guard, idle=idle, filler=filler, fallback_leases=leases)
        cross_dc = self.cross_dc = CrossDatacenter(
            shared, entries=entries, epochs=epochs, windows=windows, filler=filler
        )
        updates = self.updates = CacheUpdates(
            shared, epochs=epochs, marks=marks, filler=filler, fallback_leases=leases, idle=idle, missing=missing
        )
        retries = Retries(shared)
        self.replaced_copies: ReplacedCopies | None = None
        if is_retry_dedup_on and not is_standalone:
            retries = ClusterRetries(shared, intents=intents, registry_sync=registry_sync, updates=updates)
            self.replaced_copies = ReplacedCopies(shared, retries=retries)
        elif is_retry_dedup_on and store.recent_sends:
            retries = LocalRetries(shared, recent=store.recent_sends)
        self.retries = retries
        releases = Releases(shared, fallback_leases=leases)

        pages = Pages(shared, leases=leases)
        fallback = self.fallback = Fallback(
            shared, epochs=epochs, marks=marks, leases=leases, pages=pages, faults=faults, is_hint_on=not is_strict
        )
        repair = self.repair = Repair(
            shared,
            entries=entries,
            filler=filler,
            missing=missing,
            epochs=epochs,
            windows=windows,
            dirty=dirty,
            marks=marks,
            leases=leases,
        )
        self.handoff = Handoff(shared, dirty=dirty, marks=marks, filler=filler, repair=repair)
        self.sweep = Sweep(
            shared, activity=activity, entries=entries, dirty=dirty, expiry=expiry, filler=filler, repair=repair
        )
        build_originals = StandaloneOriginals if is_standalone else Originals
        # A message that is stored again must keep its bytes, encrypted or not.
        originals = build_originals(
            replace(shared, store=raw_store),
            activity=activity,
            registry_sync=registry_sync,
            entries=entries,
            epochs=epochs,
            marks=marks,
            updates=updates,
        )
        lost, late = LostLeases(shared, filler=filler, releases=releases), LateReceives(shared, releases=releases)
        suspect = self.suspect = SuspectCache(
            shared,
            registry_sync=registry_sync,
            marks=marks,
            fallback_leases=leases,
            updates=updates,
            releases=releases,
            lost_leases=lost,
        )
        uncached = WithoutCache(
            shared,
            registry_sync=registry_sync,
            marks=marks,
            filler=filler,
            fallback=fallback,
            searches=Searches(shared, activity=activity, filler=filler, pages=pages, fallback=fallback),
            shares=RateShares(shared),
            retries=retries,
        )

        self.router = ShardRouter(shared, registry_sync=registry_sync, dirty=dirty, marks=marks, idle=idle)
        self.write_path = (StandaloneWritePath if is_standalone else WritePath)(
            shared,
            intents=intents,
            activity=activity,
            registry_sync=registry_sync,
            entries=entries,
            epochs=epochs,
            dirty=dirty,
            marks=marks,
            idle=idle,
            updates=updates,
            retries=retries,
        )
        self.fifo_path = FifoPath(
            shared,
            entries=entries,
            epochs=epochs,
            dirty=dirty,
            marks=marks,
            idle=idle,
            cross_dc=cross_dc,
            write_path=self.write_path,
            originals=originals,
        )
        self.lease_path = LeasePath(
            shared,
            registry_sync=registry_sync,
            epochs=epochs,
            marks=marks,
            fallback=fallback,
            fallback_leases=leases,
            deadlines=deadlines,
            updates=updates,
            faults=faults,
            intents=intents,
        )
        self.read_path = ReadPath(
            shared,
            marks=marks,
            filler=filler,
            idle=idle,
            deadlines=deadlines,
            expiry=expiry,
            top_ups=top_ups,
            updates=updates,
            retries=retries,
            releases=releases,
            lost_leases=lost,
            suspect=suspect,
            without_cache=uncached,
            limits=SharedLimits(shared, filler=filler, idle=idle, releases=releases),
            late=late,
            read_ahead=ReadAhead(shared, epochs=epochs, retries=retries),
            faults=faults,
        )
        self.pop_path = PopPath(
            shared, intents=intents, read_path=self.read_path, suspect=suspect, releases=releases, updates=updates
        )
        self.pools = Pools(
            shared,
            filler=filler,
            fallback=fallback,
            fallback_leases=leases,
            write_path=self.write_path,
            retries=retries,
            originals=originals,
            idle=idle,
        )
        self.transfer = (StandaloneTransfer if is_standalone else Transfer)(
            shared,
            intents=intents,
            missing=missing,
            activity=activity,
            registry_sync=registry_sync,
            entries=entries,
            epochs=epochs,
            filler=filler,
            updates=updates,
            idle=idle,
            read_pool_sequence=read_pool_sequence,
        )
        self.archive = Archive(
            shared,
            entries=entries,
            registry_sync=registry_sync,
            transfer=self.transfer,
            updates=updates,
            write_path=self.write_path,
        )
        self.dead_letters = DeadLetters(shared, entries=entries, expiry=expiry, transfer=self.transfer, retries=retries)

    def build_loops(self) -> list[Loop]:
        """Returns the background work that every engine runs."""
        parts = self.activity, self.repair, self.expiry, self.damaged
        loops = [*(part.build_loop() for part in parts), self.repair.build_lease_loop()]
        if self._cluster.is_standalone:
            return [*loops, self.idle.build_loop(), self.deadlines.build_loop()]
        searches = [self.replaced_copies.build_loop()] if self.replaced_copies else []
        return [self.marks.build_loop(), *loops, *self.sweep.build_loops(), *searches]

    async def start_standalone(self) -> None:
        """Fills the cache of a node without peers, and corrects its deadlines. Raises StoreUnavailable,
        OutcomeUnknown."""
        await self.clock_guard.start()
        is_waiting = self._cluster.election is None
        await self.filler.refill_all(is_waiting=is_waiting, last_run_ms=self.clock_guard.last_run_ms)
        with suppress(StoreUnavailable, OutcomeUnknown):  # A full disk keeps no server from starting.
            await self.deadlines.check()

    def record_cold_start(self, queues: Sequence[Queue]) -> None:
        """Has all these queues swept soon, since nobody knows which hold messages."""
        self.sweep.unseen = queues

    def record_heartbeat(self, began_s: float) -> None:
        self.marks.heartbeat_s = began_s
        self.registry_sync.record_heartbeat(began_s)

    async def send_handoffs(self) -> None:
        """Asks other nodes for the repairs that this one can't make. Like the next three, it raises StoreUnavailable,
        OutcomeUnknown."""
        await self.handoff.send()

    async def apply_announcements(self, inbox: Sequence[Announcement], began_ms: int) -> None:
        """Brings the caches up to date with what other nodes and data centres have announced."""
        await self.handoff.apply(inbox)
        await self.cross_dc.step(inbox, began_ms)

    async def update_marks(self) -> None:
        """Brings this node's dirty marks up to date, and cleans up after dead nodes."""
        await self.marks.step()

    async def stop(self) -> None:
        """Repairs what the caches did not confirm, as far as they respond, and removes the marks that it can. A
        standalone node need not, since its start refills the cache."""
        if not self._cluster.is_standalone:
            await self.repair.step()
            await self.marks.remove_unneeded(is_stopping=True)

    def is_dirty(self, shard: Shard) -> bool:
        """Returns whether the shard's cache has missed a change by this node."""
        return shard in self.dirty

    def is_outdated(self, shard: Shard) -> bool:
        """Returns whether the shard's cache is known to have missed a change by any node."""
        return shard in self.dirty or shard in self.marks

    def count_dirty(self) -> int:
        return len(self.dirty)

    def count_marked(self) -> int:
        return self.marks.count_shards()
