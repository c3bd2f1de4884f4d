"""Brings the cache up to date after a write to the store. If the cache does not confirm a change, the message is
recorded as dirty, and repaired later."""

from collections.abc import Sequence
from time import perf_counter_ns

from cqs.cache.interface import Entry, Received, Residency, State
from cqs.cache.sends import SentEntry
from cqs.coherence.entries import Entries
from cqs.coherence.evidence.missing import MissingMessages
from cqs.coherence.loading.fill import Filler
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import STALE_S, UNKNOWN, Epochs, ObservedEpoch
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.coherence.state.idle import IdleQueues
from cqs.coherence.state.windows import Windows
from cqs.errors import CacheUnavailable, OutcomeUnknown, StoreUnavailable
from cqs.model.message import Message
from cqs.model.queue import Queue

_ABSENT, _READY = Residency.ABSENT, Residency.READY


class CacheUpdates(Mechanism):
    """Applies stored sends and deletes to the cache, and wakes the receives that wait for them."""

    entries: Entries
    epochs: Epochs
    windows: Windows
    dirty: DirtySet
    filler: Filler
    fallback_leases: FallbackLeases
    idle: IdleQueues
    missing: MissingMessages

    def __post_init__(self) -> None:
        super().__post_init__()
        self._puts, self._removes = self.metrics.cache.of("put"), self.metrics.cache.of("remove")

    def build_entries(self, queue: Queue, messages: Sequence[Message], *, is_send: bool = False) -> list[Entry]:
        """Builds the entries of messages that were stored a moment ago and have not been received yet. With `is_send`,
        their put records their invocations (`cqs.cache.sends`)."""
        entries, kind, is_fifo = [], SentEntry if is_send else Entry, queue.settings.is_fifo
        for one in messages:
            entry = kind(one.address, one.sent_ms, one.group, one.sequence, one)
            if is_send and type(entry) is SentEntry:
                entry.invocation = one.invocation
            if is_fifo or one.visible_ms:
                self.entries.delay(queue, entry, one)
            entries.append(entry)
        return entries

    async def put(
        self, queue: Queue, entries: Sequence[Entry], observed: ObservedEpoch, *, is_repeat: bool = False
    ) -> bool:
        """Adds stored messages to their shard, or starts loading an absent shard. `observed` is the shard's epoch from
        before the store was written or read. `is_repeat` says that they have probably been put before. Never raises.
        Returns False if the shard was not ready or did not confirm, so another node may have purged or deleted the
        queue."""
        if not entries:
            return True
        shard, residency = queue.cache_shard, _ABSENT
        window = 0 if is_repeat else self.windows.size
        if window and (queue.pool is not None or entries[0].group):
            window = self.windows.choose_size(queue, bool(entries[0].group))
        try:
            if observed.epoch != UNKNOWN:
                epoch = observed.epoch if self.clock.monotonic_s() - observed.at_s < STALE_S else UNKNOWN
                started_ns = perf_counter_ns()
                try:
                    residency = await self.cache.put(shard, entries, epoch, window)
                except Exception as error:
                    self._puts.count_failure(error)
                    raise
                self._puts.duration.observe(perf_counter_ns() - started_ns)
            if residency is _ABSENT:
                residency = await self.epochs.put_again(queue, entries, observed, window)
        except CacheUnavailable, StoreUnavailable, OutcomeUnknown:
            self.idle.mark_written(shard)
            await self.dirty.record_unconfirmed(shard, [entry.address for entry in entries])
            return False
        finally:
            if queue.layout is not None:
                self.waiters.ready_shards.add(queue)
            self.waiters.wake(queue.uid, len(entries), queue.shard)
        if residency is _ABSENT or (self.idle.active is not None and shard not in self.idle.written):
            self.idle.mark_written(shard)
        if residency is _ABSENT:
            self.filler.start(queue)
        return residency is _READY

    async def remove(self, queue: Queue, addresses: Sequence[int]) -> int | None:
        """Removes messages that the store no longer has from their shard. Never raises. Returns how many the shard had,
        or None if it did not confirm."""
        if not addresses:
            return 0
        shard, started_ns, removed = queue.cache_shard, perf_counter_ns(), None
        try:
            removed = await self.cache.remove(shard, addresses)
            self._removes.duration.observe(perf_counter_ns() - started_ns)
        except Exception as error:
            self._removes.count_failure(error)
            if not isinstance(error, CacheUnavailable):
                raise
            await self.dirty.record_unconfirmed(shard, addresses, is_deleted=True)
        finally:
            if queue.flow is not None and queue.flow.concurrency:
                self.wake_anywhere(queue, len(addresses))
            elif queue.settings.is_fifo or (queue.pool is not None and queue.pool.may_block):
                self.waiters.wake(queue.uid, len(addresses), queue.shard)
        if shard in self.fallback_leases.by_shard:
            self.fallback_leases.discard(shard, addresses)
        return removed

    def wake_anywhere(self, queue: Queue, count: int = 1) -> None:
        """Wakes this many receives that wait for the shard, here or else on other nodes."""
        if left := count - self.waiters.wake_spare(queue.uid, count, queue.shard):
            self.shared.wakeups.forward(queue.cache_shard, left)

    async def remove_taken(self, queue: Queue, gone: Sequence[Received]) -> None:
        """Removes messages that the caller has taken, and then not found in the store. Never raises. A message that is
        in flight under another lease is left to its holder. That may be a pop (a receive that deletes first), which
        delivers a message only if it removes it from the cache itself:

            this receive                 cache                      a pop                   without the lookup
            ────────────                 ─────                      ─────                   ──────────────────
            takes m: lease 5 ──────────► dropped, filled ─────────► takes m: lease 6
            the store has no m                                      store.delete(m) ══ done
            m has lease 6: left                                     removes m: delivers it  m is lost
        """
        numbers = {one.address: one.receive_number for one in gone}
        self.missing.report(queue, list(numbers))
        cached = await self.look_up(queue, list(numbers)) if gone else ()
        held = {one.address: one.receive_number for one in cached if one and one.state is State.IN_FLIGHT}
        await self.remove(queue, [address for address, own in numbers.items() if held.get(address, own) == own])

    async def look_up(self, queue: Queue, addresses: Sequence[int]) -> Sequence[Entry | None]:
        """Returns the cache's entry of each message, or None for one that it lacks. An unreachable cache knows none of
        them."""
        try:
            return await self.cache.lookup(queue.cache_shard, addresses)
        except CacheUnavailable:
            return [None] * len(addresses)
