"""The memory cache's operations on a pool, a queue whose tenants take turns."""

from msgspec.structs import replace

from cqs.cache.interface import REVEALED_MAX, BackoffRule, Counts, Revealed, Taken, TakeRequest
from cqs.cache.memory.ledger import BodyBudget
from cqs.cache.memory.pool_ledger import PoolLedger
from cqs.cache.memory.shard import MemoryShard
from cqs.cache.memory.vesting import VestingIndex
from cqs.model.pool import Pool
from cqs.model.sharding.shard import Shard


class PoolShard(MemoryShard):
    """Extends `MemoryShard` with a pool's settings and limits. Operations that only pools have are on `ledger`."""

    __slots__ = ()

    def __init__(
        self,
        shard: Shard,
        epoch: int,
        number: int,
        retention_ms: int,
        bodies: BodyBudget,
        vesting: VestingIndex,
        pool: Pool,
    ) -> None:
        super().__init__(shard, epoch, number, retention_ms, bodies, vesting)
        self.ledger: PoolLedger = PoolLedger(shard, number, retention_ms, bodies, vesting, pool)
        self.pool_version = pool.version

    def configure(self, pool: Pool) -> None:
        """Applies the pool's settings if they are newer than the shard's."""
        if pool.version > self.pool_version:
            self.pool_version = pool.version
            self.ledger.zones.pointers.configure(pool)

    def take(self, request: TakeRequest, now_ms: int) -> Taken:
        """Ends the tenants' rate windows that are over before it takes, since `reveal` would come too late for them."""
        pointers = self.ledger.zones.pointers
        if pointers.rate_windows and not self._is_outdated(request):
            pointers.close_windows(now_ms, REVEALED_MAX)
        taken = super().take(request, now_ms)
        self.ledger.expect_deadlines()
        if taken.received or taken.is_over_limit or taken.is_outdated or (next_ms := self._find_window_ms()) is None:
            return taken
        return replace(taken, wait_ms=max(0, next_ms - now_ms))

    def is_empty_for(self, request: TakeRequest, now_ms: int) -> bool:
        return super().is_empty_for(request, now_ms) and self._find_window_ms() is None

    def _find_window_ms(self) -> int | None:
        """Returns when the next rate window ends, if ready messages may be waiting for that."""
        return self.ledger.zones.pointers.rate_windows.next_ms if self.ledger.ready else None

    def reveal(self, retention_ms: int, limit: int, now_ms: int, backoff: BackoffRule | None) -> Revealed:
        unblocked = self.ledger.end_deadlines(limit, now_ms)
        return replace(super().reveal(retention_ms, limit, now_ms, backoff), unblocked=unblocked)

    def counts(self, now_ms: int) -> Counts:
        pointers = self.ledger.zones.pointers
        return replace(super().counts(now_ms), ready_tenants=len(pointers.tenants), ready_zones=len(pointers.zones))
