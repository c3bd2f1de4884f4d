"""Remembers which messages are dirty: the cache did not confirm their last change to this node, so it may be wrong
about them. Messages are kept by shard and address.

    store: appended ══ the client has its success ══► cache.put …  no response   ┐
    store: deleted  ══ the client has its success ══► cache.remove … no response ┴─► dirty ──► `repair`

While a shard is dirty, this node serves its queue from the store: the cache may still hold deleted messages or lack
sent ones, although a Redis that was unreachable but not restarted reports "ready" all the while. Repair reads exactly
these addresses from the store and corrects the cache. Beyond ADDRESSES_MAX the whole shard counts as dirty and is
refilled; what is added after that is kept by address again.

Additions get sequence numbers, since an address may become dirty again while it is being repaired:

    repair                              a consumer
    ──────                              ──────────
    store: m is there
    cache.put(m) ══ done
                                        deletes m: store.delete ══ done, cache.remove … no response: added again
    m is clean                          without the numbers, m would be delivered for ever
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import islice
from typing import NamedTuple

from cqs.model.sharding.shard import Shard

ADDRESSES_MAX = 100_000


class _Dirty(NamedTuple):
    sequence: int
    """The sequence number of the address's last addition. Nothing that was read before it cleans the address."""
    is_deleted: bool = False
    """This node has tried to remove it from the cache."""
    handoff: int = 0
    """The number of the handoff that named it to other nodes; 0 = none."""
    handed_off_s: float = 0.0

    def is_due(self, now_s: float, repeat_s: float) -> bool:
        return not self.handoff or now_s - self.handed_off_s >= repeat_s


class DirtySet:
    """Remembers the addresses whose last change the cache did not confirm, until they are repaired. It is kept in
    memory only: a restarted node fills its shards from the store."""

    def __init__(self) -> None:
        self.by_shard: dict[Shard, dict[int, _Dirty]] = {}
        self.warn: Callable[[Shard, Sequence[int]], Awaitable[None]] | None = None
        """Tells a cluster's other nodes of unconfirmed changes (`dirty_marks`), and never raises."""
        self._whole: dict[Shard, _Dirty] = {}
        """Shards that are dirty as a whole, with the addition that made them so."""
        self._handoffs = 0
        self.sequence = 0
        """The number of the last addition. A repair reads this before it starts; later additions stay dirty."""

    def __len__(self) -> int:
        """Returns how many shards are dirty."""
        return len(self.by_shard)

    def __contains__(self, shard: Shard) -> bool:
        return shard in self.by_shard

    def is_whole(self, shard: Shard) -> bool:
        """Returns whether the shard has too many dirty addresses to be repaired one by one."""
        return shard in self._whole

    def has_any(self, shard: Shard, addresses: Iterable[int]) -> bool:
        """Returns whether the cache may be wrong about one of these addresses."""
        held = self.by_shard.get(shard, {})
        return shard in self._whole or any(address in held for address in addresses)

    def add(self, shard: Shard, addresses: Iterable[int], *, is_deleted: bool = False) -> None:
        """Records that the cache did not confirm a change of these messages. `is_deleted` says that the change was
        their removal."""
        self.sequence += 1
        held = self.by_shard.setdefault(shard, {})
        for address in addresses:
            held[address] = _Dirty(self.sequence, is_deleted or (address in held and held[address].is_deleted))
        if len(held) > ADDRESSES_MAX:
            self._whole[shard] = _Dirty(self.sequence)
            held.clear()

    async def record_unconfirmed(self, shard: Shard, addresses: Sequence[int], *, is_deleted: bool = False) -> None:
        """Adds these addresses, and warns the other nodes if there are any. Never raises."""
        self.add(shard, addresses, is_deleted=is_deleted)
        if self.warn is not None:
            await self.warn(shard, addresses)

    def list_shards(self) -> list[Shard]:
        return list(self.by_shard)

    def list_addresses(self, shard: Shard, limit: int) -> list[int]:
        """Returns up to `limit` of the shard's dirty addresses."""
        return list(islice(self.by_shard.get(shard, ()), limit))

    def filter_deleted(self, shard: Shard, addresses: Iterable[int]) -> set[int]:
        """Returns the addresses whose removal the cache did not confirm."""
        held = self.by_shard.get(shard, {})
        return {address for address in addresses if address in held and held[address].is_deleted}

    def hand_off(self, shard: Shard, limit: int, now_s: float, repeat_s: float) -> tuple[int, list[int]]:
        """Begins a handoff, which asks another node for a repair. Returns its number, and up to `limit` dirty addresses
        that were not handed off in the last `repeat_s`."""
        held = self.by_shard.get(shard, {})
        due = [address for address, dirty in held.items() if dirty.is_due(now_s, repeat_s)][:limit]
        self._handoffs += 1
        held.update({address: held[address]._replace(handoff=self._handoffs, handed_off_s=now_s) for address in due})
        return self._handoffs, due

    def hand_off_whole(self, shard: Shard, now_s: float, repeat_s: float) -> int:
        """Returns the `sequence` as of which the whole shard is now handed off, or 0 if that was done within
        `repeat_s`."""
        whole = self._whole[shard]
        if not whole.is_due(now_s, repeat_s):
            return 0
        self._whole[shard] = whole._replace(handoff=self.sequence, handed_off_s=now_s)
        return self.sequence

    def confirm_handoff(self, shard: Shard, number: int) -> None:
        """Records that the addresses of this handoff are correct in the cache, except those that became dirty again
        since."""
        held = self.by_shard.get(shard, {})
        self.clean(shard, [address for address, dirty in held.items() if dirty.handoff == number], self.sequence)

    def clean(self, shard: Shard, addresses: Sequence[int], sequence: int) -> None:
        """Records that these addresses are correct in the cache as of `sequence`; later additions stay dirty. The shard
        is clean when its last address is."""
        held = self.by_shard.get(shard)
        if held is None:
            return
        for address in addresses:
            if address in held and held[address].sequence <= sequence:
                del held[address]
        if not held and shard not in self._whole:
            del self.by_shard[shard]

    def clean_shard(self, shard: Shard, sequence: int) -> None:
        """Records that the shard was absent from the cache as of `sequence`, so its next fill reads the store. Later
        additions stay dirty."""
        if shard in self._whole and self._whole[shard].sequence <= sequence:
            del self._whole[shard]
        self.clean(shard, list(self.by_shard.get(shard, ())), sequence)
