"""The vesting index, which schedules each shard's next timed work, such as the end of a delay or a visibility timeout.
It is one heap over all shards of a cache, so idle shards cost nothing.

Each shard is in it once, under `vesting_ms`, which is never later than its next work. Earlier work moves the shard
ahead; cancelled work is noticed only when its time comes. Taking a shard moves it VESTING_LEASE_MS ahead, until
`reveal` reports when it really has work again.
"""

from heapq import heapify, heappop, heappush
from typing import Protocol

from cqs.cache.interface import VESTING_LEASE_MS
from cqs.model.sharding.shard import Shard

NEVER_MS = 1 << 62
_SLACK = 1_024


class Vesting(Protocol):
    """Describes what `VestingIndex` needs to know of a shard."""

    shard: Shard
    vesting_ms: int
    """The shard's time in the index; NEVER_MS = not in it. Only the index writes it."""

    def next_ms(self) -> int | None:
        """Returns when the shard has work next; None means never, as far as is known."""


class VestingIndex:
    """Orders shards by the time of their next work, such as the end of a delay or a lease."""

    __slots__ = ("_heap", "_heap_max", "_tie")

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, Vesting]] = []
        self._heap_max = _SLACK
        self._tie = 0

    def expect(self, shard: Vesting, at_ms: int) -> None:
        """Records that the shard has work at this time; an earlier time already recorded stays."""
        if at_ms < shard.vesting_ms:
            self.settle(shard, at_ms)

    def settle(self, shard: Vesting, at_ms: int | None) -> None:
        """Records that the shard's next work is at exactly this time; None = never."""
        shard.vesting_ms = NEVER_MS if at_ms is None else at_ms
        if at_ms is not None:
            self._tie += 1
            heappush(self._heap, (at_ms, self._tie, shard))
            if len(self._heap) > self._heap_max:
                self._sweep()

    def remove(self, shard: Vesting) -> None:
        """Takes a dropped shard out of the index. The sweep that frees it comes sooner, as there may be no new work to
        cause one."""
        shard.vesting_ms = NEVER_MS
        self._heap_max -= 2
        if len(self._heap) > self._heap_max:
            self._sweep()

    def take(self, now_ms: int, limit: int) -> list[Shard]:
        """Leases up to `limit` shards that have work now."""
        taken: list[Shard] = []
        while len(taken) < limit:
            shard = self._first()
            if shard is None or shard.vesting_ms > now_ms:
                break
            next_ms = shard.next_ms()
            if next_ms is not None and next_ms <= now_ms:
                taken.append(shard.shard)
                next_ms = now_ms + VESTING_LEASE_MS
            self.settle(shard, next_ms)
        return taken

    def get_earliest_ms(self) -> int | None:
        """Returns a time before which no shard has work; None means never. Unlike `next_ms`, it asks no shard."""
        return None if (shard := self._first()) is None else shard.vesting_ms

    def next_ms(self) -> int | None:
        """Returns when the first shard has work; None means never."""
        while (shard := self._first()) is not None:
            next_ms = shard.next_ms()
            if next_ms is not None and next_ms <= shard.vesting_ms:
                return shard.vesting_ms
            self.settle(shard, next_ms)
        return None

    def _first(self) -> Vesting | None:
        heap = self._heap
        while heap:
            at_ms, _, shard = heap[0]
            if shard.vesting_ms == at_ms:
                return shard
            heappop(heap)
        return None

    def _sweep(self) -> None:
        places = {id(shard): (at_ms, tie, shard) for at_ms, tie, shard in self._heap if shard.vesting_ms == at_ms}
        self._heap = list(places.values())
        heapify(self._heap)
        self._heap_max = 2 * len(self._heap) + _SLACK
