"""Collects the faults that this node sees (`cqs.telemetry.audit.faults`), and hands them to the journal once a second.

However a cache is lost, its messages come back in one of two ways: a fill loads them, or a receive takes them from the
store. Both report here, and the cause is read from the shard's home (the data centre that serves it) and the list of
Redis servers. The same happens, without a fault, when an idle queue of a cluster gets its first messages: those are
new, and nobody has seen its shard.
"""

from collections.abc import Callable, Iterable, Sequence

from cachetools import TTLCache
from msgspec.structs import replace

from cqs.coherence.queues.activity import Activity
from cqs.coherence.shared import Mechanism
from cqs.model.queue import GENERATION_BITS, Queue
from cqs.model.sharding.server_list import ServerState
from cqs.model.sharding.shard import Shard, shard_of
from cqs.telemetry.audit import faults
from cqs.telemetry.audit.faults import Fault
from cqs.util.loops import Loop

STEP_S = 1.0
NEW_MS = 5_000
"""The first fill of an idle queue begins this soon after its first send."""
CACHED_S = 600
"""A shard that was in the cache this recently has not expired there."""
MOVE_MS = 60_000
"""For this long, a move counts as the reason why a shard is absent."""
_CACHED_MAX = 10_000


class FaultRecorder(Mechanism):
    """Records outages, lost caches and restarts in the journal, so that the audit can explain their effects. Does
    nothing before `attach`, and never raises."""

    activity: Activity

    def __post_init__(self) -> None:
        super().__post_init__()
        self.tell: Callable[[Sequence[Fault]], None] | None = None
        self._node = ""
        self._pending: list[Fault] = []
        self._cached: TTLCache[Shard, bool] = TTLCache(_CACHED_MAX, CACHED_S, self.clock.monotonic_s)
        self._restarted: set[Shard] = set()
        """Shards that have not been filled since this standalone node started."""

    def attach(self, node: str, tell: Callable[[Sequence[Fault]], None]) -> None:
        """Begins to record, under this name of the node."""
        self._node, self.tell = node, tell
        if self.cluster.homes is not None:
            self.cluster.homes.on_away = self._note_away
            self.cluster.homes.on_rival = self._note_rival

    def build_loop(self, is_store_failing: Callable[[], bool] = lambda: False) -> Loop:
        """Returns the loop that checks for outages and pauses, and writes them to the journal."""
        ended_s: float | None = None

        def step() -> None:
            nonlocal ended_s
            if ended_s is not None:
                if (took_ms := round(1_000 * (self.clock.monotonic_s() - ended_s))) > faults.WRITE_MS:
                    self.note(faults.PAUSE, self._node, self.clock.now_ms() - took_ms)
                ended_s = None
            self.look(is_store_failing())
            self.flush()
            ended_s = self.clock.monotonic_s()

        effect = "Outages are not recorded, so an audit can't explain duplicates."
        return Loop("fault records", effect, step, STEP_S, self.clock, first_s=0, on_stop=self.flush)

    def look(self, is_store_failing: bool = False) -> None:
        """Notes the servers that this node can't use now."""
        now_ms, router = self.clock.now_ms(), self.cluster.router
        if is_store_failing or self.cluster.membership.store_problem:
            self.note(faults.STORE_OUTAGE, "", now_ms - faults.WRITE_MS)
        if router is not None:
            for name in router.list.select(ServerState.IN).keys() & router.list_lost():
                self.note(faults.CACHE_LOST, name, now_ms)

    def flush(self) -> None:
        """Hands the noted faults to the journal."""
        if self.tell is not None and self._pending:
            pending, self._pending = self._pending, []
            self.tell(faults.merge_faults(pending))

    def note(self, kind: str, subject: str, from_ms: int, shard: Shard | None = None) -> None:
        """Notes a fault that has lasted until now."""
        if self.tell is not None:
            self._pending.append(self._build(kind, subject, from_ms, shard))

    def note_restart(self, nonempty: Iterable[Queue], last_ms: int) -> None:
        """Notes that this standalone node has to fill these queues. `last_ms` is when the previous server last ran."""
        if self.tell is None:
            return
        self._restarted, now_ms = set(map(shard_of, nonempty)), self.clock.now_ms()
        if self._restarted:
            fault = self._build(faults.TAKEOVER if self.cluster.election else faults.RESTART, self._node, now_ms)
            self._pending.append(replace(fault, shards=None, unstored=((min(last_ms or now_ms, now_ms), now_ms),)))

    def note_clock_step(self, step_ms: int) -> None:
        """Notes that the clock has just been set; < 0 = back."""
        if self.tell is not None:
            fault = self._build(faults.CLOCK_JUMP, self._node, self.clock.now_ms())
            self._pending.append(replace(fault, shards=None, until_ms=fault.until_ms + max(0, -step_ms)))

    def note_cached(self, shard: Shard) -> None:
        """Notes that the shard is ready in its cache, so that its absence would be a loss."""
        if self.tell is not None:
            self._cached[shard] = True
            self._restarted.discard(shard)

    def note_taken(self, queue: Queue) -> None:
        """Notes that the queue's cache has given this node messages. That is news only if it was idle until lately."""
        if not self.activity.was_active(queue):
            self.note_cached(shard_of(queue))

    def has_seen(self, queue: Queue) -> bool:
        """Returns whether this node knows that the queue has had a shard lately."""
        return shard_of(queue) in self._cached or self.activity.was_active(queue)

    def note_uncached(self, queue: Queue, began_ms: int, sent_ms: int, is_lost: bool) -> None:
        """Notes that since `began_ms` messages have been read from the store for want of a cache, one of them sent at
        `sent_ms`. `is_lost` says that the shard is known to have been cached before."""
        if self.tell is None or (shard := shard_of(queue)) in self._restarted:
            return
        if cause := self._find_move(shard):
            self.note(*cause, began_ms, shard)
        elif is_lost or began_ms - sent_ms > NEW_MS:
            self.note(faults.CACHE_LOST, self.cluster.locate(shard) or f"the cache of {self._node}", began_ms, shard)

    def _find_move(self, shard: Shard) -> tuple[str, str] | None:
        """Returns the kind and subject of the fault, if the shard's home is elsewhere or it has just changed its
        place."""
        homes, router, since_ms = self.cluster.homes, self.cluster.router, self.clock.now_ms() - MOVE_MS
        if homes is not None and (home := homes.get_known(shard)) is not None:
            if home.datacenter != homes.datacenter:
                return faults.AWAY, homes.datacenter
            if home.epoch > 1 and home.taken_ms >= since_ms:
                return faults.HOME_MOVED, homes.datacenter
        if router is not None and (place := router.locate(shard)).shard.term and place.server.is_reached:
            for server in router.list.servers:
                if server.term == place.shard.term and server.since_ms >= since_ms:
                    return faults.CACHE_LOST if server.state is ServerState.OUT else faults.CACHE_MOVED, server.name
        return None

    def _note_away(self, shard: Shard) -> None:
        self.note(faults.AWAY, self.cluster.datacenter, self.clock.now_ms(), shard)

    def _note_rival(self, shard: Shard, datacenter: str, since_ms: int) -> None:
        fault = self._build(faults.HOME_MOVED, datacenter, since_ms, shard)
        self._pending.append(replace(fault, parted=((fault.from_ms, fault.until_ms),)))

    def _build(self, kind: str, subject: str, from_ms: int, shard: Shard | None = None) -> Fault:
        now_ms = self.clock.now_ms()
        return Fault(
            kind=kind,
            subject=subject,
            from_ms=min(from_ms, now_ms),
            until_ms=now_ms,
            shards=() if shard is None else (shard.storage_id >> GENERATION_BITS,),
            is_leases_on=self.shared.is_leases_on,
        )
