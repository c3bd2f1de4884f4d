"""Builds the mechanisms of this package, connects them, and is their face to the rest of the node. Each mechanism
depends only on those built before it, apart from a few callbacks."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import MISSING, fields, replace
from typing import cast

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
from cqs.coherence.paths.abandoned_moves import AbandonedMoves
from cqs.coherence.paths.archive import Archive
from cqs.coherence.paths.cluster_write_path import ClusterWritePath
from cqs.coherence.paths.dead_letters import DeadLetters
from cqs.coherence.paths.fifo_path import FifoPath
from cqs.coherence.paths.lease_changes import LeaseChanges
from cqs.coherence.paths.lease_path import LeasePath
from cqs.coherence.paths.poll_path import PollPath
from cqs.coherence.paths.pools import Pools
from cqs.coherence.paths.pop_path import PopPath
from cqs.coherence.paths.read_ahead import ReadAhead
from cqs.coherence.paths.read_path import ReadPath
from cqs.coherence.paths.shard_router import ShardRouter
from cqs.coherence.paths.shared_limits import SharedLimits
from cqs.coherence.paths.transfer import Transfer
from cqs.coherence.paths.write_path import WritePath
from cqs.coherence.queues.activity import Activity
from cqs.coherence.queues.cluster_activity import ClusterActivity
from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.queues.registry_sync import RegistrySync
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
from cqs.coherence.retries.originals import Originals
from cqs.coherence.retries.replaced_copies import ReplacedCopies
from cqs.coherence.shared import Mechanism, Shared
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import Epochs
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.coherence.state.idle import IdleQueues
from cqs.coherence.state.releases import Releases
from cqs.coherence.state.windows import Windows
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.message import Attribute
from cqs.model.queue import Queue
from cqs.model.receipt import Receipts
from cqs.model.sharding.shard import Shard
from cqs.store.coordination import Announcement
from cqs.store.interface import Store
from cqs.telemetry.audit.intent import IntentLog
from cqs.util.clock import SystemClock
from cqs.util.loops import Loop


class Coherence:
    """Holds one node's mechanisms that keep the cache consistent with the store. Other packages use only its methods,
    the verbs of `_bind_verbs`, and the attributes that are declared here (`tests/unit/test_layers.py`)."""

    # The paths of messages, for pools, moves and the other work beside the verbs.
    write_path: WritePath
    fifo_path: FifoPath
    pop_path: PopPath
    lease_path: LeasePath
    pools: Pools
    transfer: Transfer
    dead_letters: DeadLetters
    archive: Archive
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
    # What only a cluster's node has.
    peers: ClusterRegistrySync | None
    abandoned_moves: AbandonedMoves | None

    def __init__(
        self,
        shared: Shared,
        *,
        raw_store: Store,
        intent_log: IntentLog | None,
        on_queue_gone: Callable[[], None],
        read_pool_sequence: Callable[[Sequence[Attribute]], int],
        receipts: Receipts,
        in_flight_max: int,
        is_strict: bool,
        is_local: bool,
        is_retry_dedup_on: bool,
        window_size: int,
    ) -> None:
        self.shared, build = shared, self._build
        clock, store, cluster = shared.clock, shared.store, shared.cluster
        is_cluster = not cluster.is_standalone
        self.activity = (ClusterActivity if is_cluster else Activity)(shared)
        self.faults = build(FaultRecorder)
        settler = None
        if intent_log is not None:
            settler = Settler(log=intent_log, clock=clock, store=store, scans=shared.scans, is_local=is_local)
        self.intents = Intents(shared, log=intent_log, settler=settler)
        self.missing = MissingMessages(shared, log=intent_log)
        self.registry_sync = (ClusterRegistrySync if is_cluster else RegistrySync)(
            shared, on_queue_gone=on_queue_gone, on_dropped=lambda shard: self.idle.forget(shard)
        )
        self.peers = self.registry_sync if isinstance(self.registry_sync, ClusterRegistrySync) else None
        self.entries = Entries(shared)
        self.windows = Windows(shared, size=window_size)
        self.epochs = build(Epochs)
        self.dirty = DirtySet()
        self.fallback_leases = leases = build(FallbackLeases)
        self.marks = build(DirtyMarks) if is_cluster else None
        self.idle = build(IdleQueues)
        self.clock_guard = ClockGuard(clock=clock, store=store, second=SystemClock() if cluster.election else None)
        self.clock_guard.on_step = self.faults.note_clock_step
        self.expiry = build(
            Expiry,
            guard=self.clock_guard,
            is_tag_on=not is_strict,
            move=lambda queue, target, reasons: self.dead_letters.move_stored(queue, target, reasons),
            # In a cluster, the mark has the sweep's next pass look at the shard.
            reload=self.activity.mark if is_cluster else lambda queue: self.filler.reload(queue),
        )
        self.damaged = build(DamagedMessages)

        self.loader = build(Loader)
        self.top_ups = build(TopUps)
        self.filler = build(Filler)
        self.deadlines = build(Deadlines, guard=self.clock_guard)
        self.cross_dc = build(CrossDatacenter) if is_cluster else None
        self.updates = build(CacheUpdates)
        self.retries = Retries(shared)
        self.replaced_copies: ReplacedCopies | None = None
        if is_retry_dedup_on and is_cluster:
            self.retries = build(ClusterRetries)
            self.replaced_copies = build(ReplacedCopies)
        elif is_retry_dedup_on and store.recent_sends:
            self.retries = LocalRetries(shared, recent=store.recent_sends)
        # A message that is stored again must keep its bytes, encrypted or not.
        self.originals = build(Originals, shared=replace(shared, store=raw_store)) if is_cluster else None
        self.releases = build(Releases)

        self.pages = build(Pages, leases=leases)
        self.fallback = build(Fallback, leases=leases, is_hint_on=not is_strict)
        self.repair = build(Repair, leases=leases)
        self.handoff = build(Handoff) if is_cluster else None
        self.sweep = build(Sweep) if is_cluster else None
        self.lost_leases = build(LostLeases)
        self.suspect = build(SuspectCache)
        self.without_cache = build(WithoutCache, searches=build(Searches), shares=build(RateShares))

        self.router = build(ShardRouter)
        self.write_path = build(ClusterWritePath if is_cluster else WritePath)
        self.fifo_path = build(FifoPath)
        self.lease_path = build(LeasePath)
        self.read_path = build(
            ReadPath, limits=build(SharedLimits), late=build(LateReceives), read_ahead=build(ReadAhead)
        )
        self.pop_path = build(PopPath)
        self.pools = build(Pools)
        self.transfer = build(Transfer, read_pool_sequence=read_pool_sequence)
        self.abandoned_moves = build(AbandonedMoves) if is_cluster else None
        self.archive = build(Archive)
        self.dead_letters = build(DeadLetters)
        self.poll_path = build(PollPath, receipts=receipts, in_flight_max=in_flight_max, is_local=is_local)
        self.lease_changes = build(LeaseChanges, is_local=is_local)
        self._bind_verbs()

    def _bind_verbs(self) -> None:
        """Names what sends, receives, deletes and changes of visibility ask for. As bound methods they cost no call."""
        self.route, self.locate = self.router.route, self.router.locate
        self.allocate = self.write_path.allocate_addresses
        self.append, self.append_in_order = self.write_path.append_all, self.fifo_path.append_all
        self.poll, self.release = self.poll_path.poll, self.releases.release
        self.fence, self.change_leases = self.lease_path.fence, self.lease_changes.change_all
        self.delete, self.delete_to_archive = self.write_path.delete_all, self.archive.delete_all
        # For a long poll that sleeps.
        self.gets_wakeups, self.forward_wakeup = self.read_path.gets_wakeups, self.updates.wake_anywhere
        self.compute_pause_s = self.without_cache.searches.compute_pause_s

    def _build[M: Mechanism](self, kind: Callable[..., M], **given: object) -> M:
        """Builds a mechanism. Each field that is not `given` and has no default gets the attribute of its name."""
        needed = [one.name for one in fields(cast(type[M], kind)) if one.default is one.default_factory is MISSING]
        return kind(**{name: getattr(self, name) for name in needed if name not in given}, **given)

    def build_loops(self) -> list[Loop]:
        """Returns the background work that every engine runs."""
        parts = self.activity, self.repair, self.expiry, self.damaged
        loops = [*(part.build_loop() for part in parts), self.repair.build_lease_loop()]
        if not (self.marks and self.sweep):
            return [*loops, self.idle.build_loop(), self.deadlines.build_loop()]
        searches = [self.replaced_copies.build_loop()] if self.replaced_copies else []
        return [self.marks.build_loop(), *loops, *self.sweep.build_loops(), *searches]

    async def start_standalone(self) -> None:
        """Fills the cache of a node without peers, and corrects its deadlines. Raises StoreUnavailable,
        OutcomeUnknown."""
        await self.clock_guard.start()
        is_waiting = self.shared.cluster.election is None
        await self.filler.refill_all(is_waiting=is_waiting, last_run_ms=self.clock_guard.last_run_ms)
        with suppress(StoreUnavailable, OutcomeUnknown):  # A full disk keeps no server from starting.
            await self.deadlines.check()

    def record_cold_start(self, queues: Sequence[Queue]) -> None:
        """Has all these queues swept soon, since nobody knows which hold messages."""
        if self.sweep:
            self.sweep.unseen = queues

    def record_heartbeat(self, began_s: float) -> None:
        if self.marks and self.peers:
            self.marks.heartbeat_s = began_s
            self.peers.record_heartbeat(began_s)

    async def send_handoffs(self) -> None:
        """Asks other nodes for the repairs that this one can't make. Like the next three, it raises StoreUnavailable,
        OutcomeUnknown."""
        if self.handoff:
            await self.handoff.send()

    async def apply_announcements(self, inbox: Sequence[Announcement], began_ms: int) -> None:
        """Brings the caches up to date with what other nodes and data centres have announced."""
        if self.handoff and self.cross_dc:
            await self.handoff.apply(inbox)
            await self.cross_dc.step(inbox, began_ms)

    async def update_marks(self) -> None:
        """Brings this node's dirty marks up to date, and cleans up after dead nodes."""
        if self.marks:
            await self.marks.step()

    async def stop(self) -> None:
        """Repairs what the caches did not confirm, as far as they respond, and removes the marks that it can. A
        standalone node need not, since its start refills the cache."""
        if self.marks:
            await self.repair.step()
            await self.marks.remove_unneeded(is_stopping=True)

    def is_dirty(self, shard: Shard) -> bool:
        """Returns whether the shard's cache has missed a change by this node."""
        return shard in self.dirty

    def is_outdated(self, shard: Shard) -> bool:
        """Returns whether the shard's cache is known to have missed a change by any node."""
        return shard in self.dirty or shard in (self.marks or ())

    def count_dirty(self) -> int:
        return len(self.dirty)

    def count_marked(self) -> int:
        return self.marks.count_shards() if self.marks else 0
