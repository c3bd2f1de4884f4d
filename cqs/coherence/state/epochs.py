"""Keeps a late write to the cache (a put) from bringing back a deleted message.

Each fill of a shard from the store has a random id, its epoch. A put carries the epoch that its node knew before it
used the store. This is the fence: the cache rejects the put if the shard was filled again since.

    node A                        cache                    node B                       without the fence
    ──────                        ─────                    ──────
    store.append(m) ══ done       absent
                                                           receives m from the store
                                                           deletes m: store.delete ══ done
                                  absent: no tombstone ◄── cache.remove(m) … acknowledged
                                  begin_fill, epoch 2
    cache.put(m) ───────────────► m is ready, with its content                          m is delivered again
       with epoch 1: rejected
    reads the store: m is gone

Only the shard itself remembers what was removed from it. So a put is safe only if the shard was present, in the same
epoch, before the message was read from or written to the store. A node that knows no epoch, or is rejected for an old
one, asks for the current one and reads the store again: once per fill, node and shard. The same happens to a node
that was suspended in between for so long that the shard may have dropped its tombstones. A page of a fill needs no
fence: it carries no content, and whoever needs that reads it from the store.
"""

from collections.abc import Awaitable, Sequence

import msgspec

from cqs.cache.interface import TOMBSTONE_MS, Entry, Residency
from cqs.coherence.entries import Entries
from cqs.coherence.evidence.fault_recorder import FaultRecorder
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.windows import Windows
from cqs.errors import CacheUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of

UNKNOWN = 0
"""Stands for an epoch that is not known. No shard has it."""
STALE_S = TOMBSTONE_MS / 2_000
"""An epoch observed longer ago proves nothing: a shard keeps tombstones of removed messages for TOMBSTONE_MS."""
_SHARDS_MAX = 100_000
_TRIES = 10


class ObservedEpoch(msgspec.Struct, frozen=True, gc=False):
    """Holds an epoch, and when it was observed, by the monotonic clock."""

    epoch: int
    at_s: float


class Epochs(Mechanism):
    """Remembers each shard's last epoch, and fences puts with it so that no deleted message returns after a refill."""

    entries: Entries
    windows: Windows
    faults: FaultRecorder

    def __post_init__(self) -> None:
        super().__post_init__()
        self.by_shard: dict[Shard, int] = {}

    def __contains__(self, shard: Shard) -> bool:
        """Returns whether this node has seen the shard in its cache."""
        return shard in self.by_shard

    def observe(self, shard: Shard) -> ObservedEpoch:
        """Returns the shard's last known epoch, for a later `put_fenced`. Call this before reading or writing the
        store."""
        return ObservedEpoch(self.by_shard.get(shard, UNKNOWN), self.clock.monotonic_s())

    def record(self, shard: Shard, epoch: int) -> ObservedEpoch:
        """Records an epoch that the cache has just reported."""
        if len(self.by_shard) >= _SHARDS_MAX and shard not in self.by_shard:
            self.by_shard.clear()
        self.by_shard[shard] = epoch
        return self.observe(shard)

    def forget(self, shard: Shard) -> None:
        self.by_shard.pop(shard, None)

    def validate(self, observed: ObservedEpoch) -> int:
        """Returns the epoch, or UNKNOWN if it was observed too long ago: this process may have been suspended."""
        return observed.epoch if self.clock.monotonic_s() - observed.at_s < STALE_S else UNKNOWN

    async def put_fenced(self, queue: Queue, entries: Sequence[Entry], observed: ObservedEpoch) -> Residency:
        """Puts messages that were read from or written to the store after `observed`, or else goes on as `put_again`.
        Idempotent. Raises CacheUnavailable, StoreUnavailable."""
        window, is_known = self.windows.choose_size(queue, bool(entries[0].group)), observed.epoch != UNKNOWN
        if is_known and (residency := await self._put(queue, entries, observed, window)) is not Residency.ABSENT:
            return residency
        return await self.put_again(queue, entries, observed, window)

    async def put_again(
        self, queue: Queue, entries: Sequence[Entry], observed: ObservedEpoch, window: int
    ) -> Residency:
        """Goes on with a put that the shard has rejected, or that was left out for want of an epoch. It puts what the
        store has of the messages now, with their current leases. Raises as `put_fenced`."""
        shard = shard_of(queue)
        for tries in range(_TRIES):
            state = await self.cache.state(shard)
            if state.residency is not Residency.ABSENT:
                if state.residency is Residency.READY:
                    self.faults.note_cached(shard)
                observed = self.record(shard, state.epoch)
                entries = await self.entries.load(queue, [one.address for one in entries])
                if not entries:
                    return state.residency
            elif tries or observed.epoch != UNKNOWN:  # An absent shard gets one put, which a home elsewhere hears of.
                return Residency.ABSENT
            if (residency := await self._put(queue, entries, observed, window)) is not Residency.ABSENT:
                return residency
        raise CacheUnavailable(f"The cache of {queue.name} was emptied again and again during this call. Try again.")

    def _put(
        self, queue: Queue, entries: Sequence[Entry], observed: ObservedEpoch, window: int
    ) -> Awaitable[Residency]:
        put = self.cache.put(shard_of(queue), entries, self.validate(observed), window)
        return self.metrics.cache.of("put").measure(put)
