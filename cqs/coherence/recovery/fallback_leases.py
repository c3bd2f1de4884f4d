"""The leases that this node gave directly from the store while the cache could not serve (`fallback`). A lease is one
receive's hold on a message, and is identified by its receive number."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from cqs.receipt import first_receive_number
from cqs.sharding.shard import Shard
from cqs.store.interface import Lease

_RANDOM_BITS = 20
"""The random bits of a receive number. They span the numbers of a quarter of a second (`cqs.receipt`)."""
_GAP_MAX = 1_024


class FallbackLeases:
    """Remembers, by shard and address, the leases that this node gave from the store (see `lease_expiry`)."""

    def __init__(self) -> None:
        self._by_shard: dict[Shard, dict[int, Lease]] = {}
        self._first_end_ms: dict[Shard, int] = {}
        """For each shard, a time before which none of its leases ends."""
        self._writers: dict[Shard, int] = {}
        self._number = 0

    def next_number(self, now_ms: int, rng: random.Random, last: int = 0) -> int:
        """Returns a receive number above those of earlier fills, and unlikely to equal another node's. It is above the
        message's `last` one whatever the clocks say, since the store keeps the lease with the highest. The numbers have
        random gaps: a cache that learns one counts on from it, and would give the next to the same message, whose two
        leases would then pass for one."""
        chance = rng.getrandbits(_RANDOM_BITS)
        self._number = max(self._number + 1 + chance % _GAP_MAX, first_receive_number(now_ms) + chance)
        return self._number if self._number > last else last + 1 + rng.getrandbits(_RANDOM_BITS // 2)

    def get_active(self, shard: Shard, now_ms: int) -> dict[int, Lease]:
        """Returns the unexpired leases; expired ones are dropped."""
        held = self._by_shard.get(shard)
        if held is None:
            return {}
        if self._first_end_ms[shard] <= now_ms:
            for address in [address for address, lease in held.items() if lease.hidden_until_ms <= now_ms]:
                del held[address]
            self._first_end_ms[shard] = min((lease.hidden_until_ms for lease in held.values()), default=0)
        if not held:
            del self._by_shard[shard], self._first_end_ms[shard]
        return held

    @contextmanager
    def writing(self, shard: Shard) -> Iterator[None]:
        """Surrounds a call that adds leases here before the store has them."""
        self._writers[shard] = self._writers.get(shard, 0) + 1
        try:
            yield
        finally:
            self._writers[shard] -= 1
            if not self._writers[shard]:
                del self._writers[shard]

    def list_stored(self, shard: Shard, now_ms: int) -> list[Lease]:
        """Returns the unexpired leases, or none while a call is `writing`."""
        return [] if shard in self._writers else list(self.get_active(shard, now_ms).values())

    def expire(self, now_ms: int) -> None:
        """Drops the expired leases of all shards, also of those that are deleted or never read again."""
        for shard in list(self._by_shard):
            self.get_active(shard, now_ms)

    def add(self, shard: Shard, lease: Lease) -> None:
        self._by_shard.setdefault(shard, {})[lease.address] = lease
        self._first_end_ms[shard] = min(self._first_end_ms.get(shard, 0), lease.hidden_until_ms)

    def discard(self, shard: Shard, addresses: Sequence[int]) -> None:
        held = self._by_shard.get(shard)
        if held is not None:
            for address in addresses:
                held.pop(address, None)
