"""Builds the mechanisms of this package and connects them. Each mechanism depends only on those built before it, apart
from a few callbacks."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence

from cqs.audit.intent import IntentLog
from cqs.cache.interface import QueueCache
from cqs.cache.long_poll import Waiters
from cqs.cache.wakeups import Wakeups
from cqs.clock import Clock, SystemClock
from cqs.cluster.cluster import Cluster
from cqs.coherence.activity import Activity
from cqs.coherence.cache_updates import CacheUpdates
from cqs.coherence.clock_guard import ClockGuard
from cqs.coherence.damaged import DamagedMessages
from cqs.coherence.datacenters.cross_dc import CrossDatacenter
from cqs.coherence.deadlines import Deadlines
from cqs.coherence.entries import Entries
from cqs.coherence.expiry import Expiry
from cqs.coherence.fault_recorder import FaultRecorder
from cqs.coherence.idle import IdleQueues
from cqs.coherence.intents import Intents
from cqs.coherence.loading.epochs import Epochs
from cqs.coherence.loading.fill import Filler
from cqs.coherence.loading.loader import Loader
from cqs.coherence.loading.top_up import TopUps
from cqs.coherence.loading.windows import Windows
from cqs.coherence.missing import MissingMessages
from cqs.coherence.paths.dead_letters import DeadLetters
from cqs.coherence.paths.fifo_path import FifoPath
from cqs.coherence.paths.lease_path import LeasePath
from cqs.coherence.paths.pools import Pools
from cqs.coherence.paths.pop_path import PopPath
from cqs.coherence.paths.read_path import ReadPath
from cqs.coherence.paths.shard_router import ShardRouter
from cqs.coherence.paths.transfer import Transfer
from cqs.coherence.paths.write_path import WritePath
from cqs.coherence.recovery.dirty_marks import DirtyMarks
from cqs.coherence.recovery.dirty_set import DirtySet
from cqs.coherence.recovery.fallback import Fallback
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.coherence.recovery.handoff import Handoff
from cqs.coherence.recovery.lease_copies import LeaseCopies
from cqs.coherence.recovery.lease_expiry import LeaseExpiry
from cqs.coherence.recovery.lost_leases import LostLeases
from cqs.coherence.recovery.originals import Originals
from cqs.coherence.recovery.repair import Repair
from cqs.coherence.recovery.replaced_copies import ReplacedCopies
from cqs.coherence.recovery.row_heads import RowHeads
from cqs.coherence.recovery.suspect_cache import SuspectCache
from cqs.coherence.recovery.sweep import Sweep
from cqs.coherence.recovery.without_cache import WithoutCache
from cqs.coherence.registry import Registry
from cqs.coherence.registry_sync import RegistrySync
from cqs.coherence.releases import Releases
from cqs.coherence.repeated_sends import RepeatedSends
from cqs.event_listener import EventListener
from cqs.ids import Addresses
from cqs.message import Attribute
from cqs.metrics.node import NodeMetrics
from cqs.store.interface import Store
from cqs.store.scans import StoreScans
from cqs.util.loops import Loop
from cqs.util.tasks import Background


class Coherence:
    """Builds and holds one node's mechanisms that keep the cache consistent with the store."""

    def __init__(
        self,
        *,
        clock: Clock,
        rng: random.Random,
        addresses: Addresses,
        store: Store,
        raw_store: Store,
        cache: QueueCache,
        cluster: Cluster,
        scans: StoreScans,
        registry: Registry,
        waiters: Waiters,
        wakeups: Wakeups,
        listener: EventListener,
        intent_log: IntentLog | None,
        metrics: NodeMetrics,
        background: Background,
        on_queue_gone: Callable[[], None],
        read_pool_sequence: Callable[[Sequence[Attribute]], int],
        is_leases_on: bool,
        is_strict: bool,
        is_local: bool,
        is_retry_dedup_on: bool,
        window_size: int,
    ) -> None:
        self.activity = Activity(clock=clock, cluster=cluster, registry=registry)
        self.faults = FaultRecorder(clock=clock, cluster=cluster, activity=self.activity, is_leases_on=is_leases_on)
        self.intents = Intents(intent_log, clock, store, scans, is_local=is_local)
        missing = MissingMessages(log=intent_log, store=store, background=background)
        self.dirty = DirtySet()
        self.fallback_leases = FallbackLeases()
        self.registry_sync = RegistrySync(
            clock=clock,
            store=store,
            cache=cache,
            cluster=cluster,
            registry=registry,
            waiters=waiters,
            on_queue_gone=on_queue_gone,
            on_dropped=lambda shard: self.idle.forget(shard),
        )
        self.entries = Entries(clock=clock, store=store, registry=registry)
        self.windows = Windows(clock=clock, cache=cache, cluster=cluster, size=window_size)
        self.epochs = Epochs(clock=clock, cache=cache, entries=self.entries, windows=self.windows, faults=self.faults)
        self.idle = IdleQueues(
            clock=clock, cache=cache, registry=registry, activity=self.activity, epochs=self.epochs, dirty=self.dirty
        )
        self.marks = DirtyMarks(
            clock=clock,
            waiters=waiters,
            cache=cache,
            cluster=cluster,
            registry=registry,
            dirty=self.dirty,
            fallback_leases=self.fallback_leases,
        )
        self.clock_guard = ClockGuard(clock, store, None if cluster.election is None else SystemClock())
        self.clock_guard.on_step = self.faults.note_clock_step
        self.expiry = Expiry(
            clock=clock,
            store=store,
            cluster=cluster,
            scans=scans,
            registry=registry,
            listener=listener,
            background=background,
            marks=self.marks,
            registry_sync=self.registry_sync,
            entries=self.entries,
            guard=self.clock_guard,
            is_tag_on=not is_strict,
            move=lambda queue, target, reasons: self.dead_letters.move_stored(queue, target, reasons),
            reload=lambda queue: self.filler.reload(queue),
            intents=self.intents,
            missing=missing,
        )
        self.damaged = DamagedMessages(clock=clock, store=store, registry=registry, expiry=self.expiry, idle=self.idle)
        loader = Loader(
            faults=self.faults,
            store=store,
            cache=cache,
            scans=scans,
            registry=registry,
            waiters=waiters,
            activity=self.activity,
            expiry=self.expiry,
            windows=self.windows,
        )
        self.top_ups = TopUps(
            clock=clock,
            addresses=addresses,
            store=store,
            cache=cache,
            registry=registry,
            background=background,
            expiry=self.expiry,
            windows=self.windows,
            loader=loader,
        )
        self.filler: Filler = Filler(
            faults=self.faults,
            clock=clock,
            store=store,
            cache=cache,
            cluster=cluster,
            registry=registry,
            metrics=metrics,
            background=background,
            activity=self.activity,
            registry_sync=self.registry_sync,
            epochs=self.epochs,
            windows=self.windows,
            scans=scans,
            loader=loader,
            top_ups=self.top_ups,
            idle=self.idle,
        )
        self.deadlines = Deadlines(
            clock=clock,
            store=store,
            cluster=cluster,
            registry=registry,
            guard=self.clock_guard,
            idle=self.idle,
            filler=self.filler,
            fallback_leases=self.fallback_leases,
        )
        self.lease_copies = LeaseCopies(
            clock=clock,
            store=store,
            cache=cache,
            waiters=waiters,
            entries=self.entries,
            epochs=self.epochs,
            fallback_leases=self.fallback_leases,
        )
        self.fallback = Fallback(
            copies=self.lease_copies,
            faults=self.faults,
            clock=clock,
            rng=rng,
            store=store,
            cache=cache,
            cluster=cluster,
            epochs=self.epochs,
            marks=self.marks,
            leases=self.fallback_leases,
            row_heads=RowHeads(clock=clock, store=store, registry=registry, leases=self.fallback_leases),
            is_hint_on=not is_strict,
        )
        self.repair = Repair(
            copies=self.lease_copies,
            clock=clock,
            cache=cache,
            cluster=cluster,
            scans=scans,
            registry=registry,
            waiters=waiters,
            entries=self.entries,
            epochs=self.epochs,
            windows=self.windows,
            dirty=self.dirty,
            missing=missing,
        )
        self.lease_expiry = LeaseExpiry(
            clock=clock,
            cache=cache,
            cluster=cluster,
            entries=self.entries,
            copies=self.lease_copies,
            registry=registry,
            marks=self.marks,
            leases=self.fallback_leases,
            repair=self.repair,
        )
        self.handoff = Handoff(
            clock=clock,
            cache=cache,
            cluster=cluster,
            registry=registry,
            dirty=self.dirty,
            marks=self.marks,
            filler=self.filler,
            repair=self.repair,
        )
        self.sweep = Sweep(
            clock=clock,
            rng=rng,
            store=store,
            cache=cache,
            cluster=cluster,
            scans=scans,
            registry=registry,
            metrics=metrics,
            activity=self.activity,
            entries=self.entries,
            dirty=self.dirty,
            expiry=self.expiry,
            filler=self.filler,
            repair=self.repair,
        )
        self.cross_dc = CrossDatacenter(
            clock=clock,
            cache=cache,
            cluster=cluster,
            registry=registry,
            waiters=waiters,
            entries=self.entries,
            epochs=self.epochs,
            windows=self.windows,
            filler=self.filler,
        )
        self.router = ShardRouter(
            clock=clock,
            cache=cache,
            waiters=waiters,
            registry_sync=self.registry_sync,
            dirty=self.dirty,
            marks=self.marks,
            idle=self.idle,
        )
        self.updates = CacheUpdates(
            cache=cache,
            waiters=waiters,
            epochs=self.epochs,
            marks=self.marks,
            filler=self.filler,
            fallback_leases=self.fallback_leases,
            idle=self.idle,
            missing=missing,
        )
        self.repeats = RepeatedSends(
            cluster=cluster,
            clock=clock,
            store=store,
            cache=cache,
            listener=listener,
            intents=self.intents,
            registry_sync=self.registry_sync,
            updates=self.updates,
            is_on=is_retry_dedup_on and not cluster.is_standalone,
        )
        self.replaced_copies = ReplacedCopies(
            clock=clock, store=store, cache=cache, registry=registry, repeats=self.repeats
        )
        self.releases = Releases(
            store=store,
            cache=cache,
            waiters=waiters,
            listener=listener,
            fallback_leases=self.fallback_leases,
            is_leases_on=is_leases_on,
        )
        self.originals = Originals(
            store=raw_store,  # A message that is stored again must keep its bytes, encrypted or not.
            cache=cache,
            cluster=cluster,
            scans=scans,
            activity=self.activity,
            registry_sync=self.registry_sync,
            entries=self.entries,
            epochs=self.epochs,
            marks=self.marks,
            updates=self.updates,
        )
        self.lost_leases = LostLeases(
            clock=clock,
            store=store,
            cache=cache,
            cluster=cluster,
            waiters=waiters,
            listener=listener,
            filler=self.filler,
            background=background,
            releases=self.releases,
        )
        self.suspect = SuspectCache(
            copies=self.lease_copies,
            clock=clock,
            store=store,
            cache=cache,
            cluster=cluster,
            registry_sync=self.registry_sync,
            marks=self.marks,
            fallback_leases=self.fallback_leases,
            updates=self.updates,
            releases=self.releases,
            lost_leases=self.lost_leases,
        )
        self.without_cache = WithoutCache(
            repeats=self.repeats,
            cluster=cluster,
            registry_sync=self.registry_sync,
            marks=self.marks,
            filler=self.filler,
            fallback=self.fallback,
        )
        self.write_path = WritePath(
            repeats=self.repeats,
            clock=clock,
            store=store,
            cluster=cluster,
            listener=listener,
            addresses=addresses,
            activity=self.activity,
            registry_sync=self.registry_sync,
            entries=self.entries,
            epochs=self.epochs,
            dirty=self.dirty,
            marks=self.marks,
            idle=self.idle,
            updates=self.updates,
            intents=self.intents,
        )
        self.fifo_path = FifoPath(
            clock=clock,
            store=store,
            cluster=cluster,
            scans=scans,
            listener=listener,
            entries=self.entries,
            epochs=self.epochs,
            dirty=self.dirty,
            marks=self.marks,
            cross_dc=self.cross_dc,
            write_path=self.write_path,
            originals=self.originals,
        )
        self.lease_path = LeasePath(
            intents=self.intents,
            faults=self.faults,
            clock=clock,
            store=store,
            cache=cache,
            registry_sync=self.registry_sync,
            epochs=self.epochs,
            marks=self.marks,
            fallback=self.fallback,
            fallback_leases=self.fallback_leases,
            deadlines=self.deadlines,
            updates=self.updates,
        )
        self.read_path = ReadPath(
            repeats=self.repeats,
            clock=clock,
            store=store,
            cache=cache,
            cluster=cluster,
            waiters=waiters,
            listener=listener,
            dirty=self.dirty,
            marks=self.marks,
            filler=self.filler,
            idle=self.idle,
            deadlines=self.deadlines,
            wakeups=wakeups,
            metrics=metrics,
            expiry=self.expiry,
            top_ups=self.top_ups,
            updates=self.updates,
            releases=self.releases,
            lost_leases=self.lost_leases,
            suspect=self.suspect,
            without_cache=self.without_cache,
            is_leases_on=is_leases_on,
        )
        self.pop_path = PopPath(
            clock=clock,
            store=store,
            cache=cache,
            cluster=cluster,
            listener=listener,
            read_path=self.read_path,
            suspect=self.suspect,
            releases=self.releases,
            updates=self.updates,
            intents=self.intents,
        )
        self.pools = Pools(
            clock=clock,
            store=store,
            cache=cache,
            waiters=waiters,
            listener=listener,
            filler=self.filler,
            fallback=self.fallback,
            fallback_leases=self.fallback_leases,
            write_path=self.write_path,
            originals=self.originals,
            idle=self.idle,
        )
        self.transfer = Transfer(
            clock=clock,
            store=store,
            cache=cache,
            waiters=waiters,
            listener=listener,
            activity=self.activity,
            registry_sync=self.registry_sync,
            entries=self.entries,
            epochs=self.epochs,
            expiry=self.expiry,
            filler=self.filler,
            updates=self.updates,
            idle=self.idle,
            intents=self.intents,
            missing=missing,
        )
        self.dead_letters: DeadLetters = DeadLetters(
            clock=clock,
            addresses=addresses,
            store=store,
            entries=self.entries,
            expiry=self.expiry,
            transfer=self.transfer,
            read_pool_sequence=read_pool_sequence,
        )

    def build_loops(self) -> list[Loop]:
        """Returns the background work that every engine runs."""
        parts = self.activity, self.repair, self.lease_expiry, self.expiry, self.damaged
        loops = [part.build_loop() for part in parts]
        if self.sweep.cluster.is_standalone:
            return [*loops, self.idle.build_loop(), self.deadlines.build_loop()]
        searches = [self.replaced_copies.build_loop()] if self.repeats.is_on else []
        return [self.marks.build_loop(), *loops, *self.sweep.build_loops(), *searches]
