"""The memory backend: the readable specification of QueueCache, and the hot path of a server without Redis.

    MemoryCache ── shards ──► MemoryShard ──► Ledger ──► entries, due index
         │                                      └──────► StandardReadyQueue, FifoReadyQueue or PoolReadyQueue
         └── for all shards: body budget, vesting index, the age of tombstones

It belongs to one event loop and does not await within a step, so each call is atomic. A message takes its Entry, two
numbers, a slot in the dict of entries and one in its ready queue: about 230 bytes without its body.
"""

import asyncio
import random
from collections.abc import Sequence

from msgspec.structs import replace

from cqs.cache import paths
from cqs.cache.interface import (
    TOMBSTONE_MS,
    Backlog,
    BackoffRule,
    Counts,
    Entry,
    KeyClaim,
    Outcome,
    Page,
    Residency,
    Revealed,
    ShardState,
    ShardSummary,
    State,
    Taken,
    TakeRequest,
    Ticket,
)
from cqs.cache.memory.attempts import Attempts
from cqs.cache.memory.ledger import BodyBudget
from cqs.cache.memory.overflow import Skips
from cqs.cache.memory.pool_shard import PoolShard
from cqs.cache.memory.pops import KeptPops
from cqs.cache.memory.sends import SendRecords
from cqs.cache.memory.shard import MemoryShard
from cqs.cache.memory.vesting import VestingIndex
from cqs.cache.overflow import LOW_WATER, Overflow
from cqs.cache.sends import BUDGET_BYTES_MIN, KEY_BYTES, SentEntry
from cqs.model.invocation import Invocation
from cqs.model.message import Message
from cqs.model.pool import Pool, Selection
from cqs.model.receipt import first_receive_number
from cqs.model.sharding.shard import Shard
from cqs.util.clock import Clock

TOMBSTONES_MAX = 100_000
"""After this many removals tombstones age early, so that at most twice as many are kept (some 90 bytes each)."""
_ABSENT = ShardState(Residency.ABSENT, 0)
_READY = Residency.READY
_EPOCH_BITS = 53
_FREE_BATCH = 10_000


class MemoryCache:
    """Implements `QueueCache` in this process's memory. `body_budget_bytes` limits the message contents kept, across
    all shards."""

    def __init__(self, clock: Clock, rng: random.Random, body_budget_bytes: int) -> None:
        self._clock = clock
        self._rng = rng
        self._shards: dict[Shard, MemoryShard] = {}
        self._bodies = BodyBudget(body_budget_bytes)
        self._aging_ms, self._removals = clock.now_ms() + TOMBSTONE_MS, 0
        """When the tombstones age next, and how many have been added since they last did."""
        self._vesting = VestingIndex()
        self._kept_pops = KeptPops(clock)
        self._attempts = Attempts()
        self._sends = SendRecords(max(BUDGET_BYTES_MIN, body_budget_bytes))
        self._number_min = 0
        self._locks: dict[Shard, tuple[int, int]] = {}
        """The token that has each lock, and until when."""
        self.capacity: int | None = None
        """How many ready messages, and how many hidden ones, a shard should hold; None for no limit. Setting it
        imitates a Redis server that is short of memory."""

    async def state(self, shard: Shard) -> ShardState:
        held = self._shards.get(shard)
        return _ABSENT if held is None else ShardState(held.residency, held.epoch)

    async def begin_fill(
        self, shard: Shard, retention_ms: int, pool: Pool | None = None, is_partial: bool = False
    ) -> int | None:
        if shard in self._shards:
            return None
        epoch = self._rng.getrandbits(_EPOCH_BITS) or 1
        number = max(first_receive_number(self._clock.now_ms()), self._number_min)
        parts = shard, epoch, number, retention_ms, self._bodies, self._vesting
        self._shards[shard] = MemoryShard(*parts) if pool is None else PoolShard(*parts, pool)
        if is_partial:
            self._shards[shard].skips = Skips(Overflow(), epoch)
        self._shards[shard].restore_pops(self._kept_pops.remove_all(shard), self._clock.now_ms())
        return epoch

    async def begin_top_up(self, shard: Shard) -> tuple[int, Overflow] | None:
        held, token = self._shards.get(shard), self._rng.getrandbits(_EPOCH_BITS) or 1
        overflow = held and held.begin_top_up(token, self._clock.now_ms())
        return (token, overflow) if overflow else None

    async def fill(
        self, shard: Shard, epoch: int, entries: Sequence[Entry], *, is_last: bool, rest: Overflow | None = None
    ) -> bool:
        held = self._shards.get(shard)
        if held is None or epoch != (held.skips.token if held.skips else held.epoch):
            return False
        now_ms = self._clock.now_ms()
        if now_ms >= self._aging_ms:
            self._age_tombstones(now_ms)
        held.fill(entries, now_ms)
        if is_last:
            if skipped := held.end_top_up(rest, now_ms):
                held.fill(skipped, now_ms)
            held.end_fill()
        return True

    async def put(self, shard: Shard, entries: Sequence[Entry], epoch: int | None = None, window: int = 0) -> Residency:
        held, now_ms = self._shards.get(shard), self._clock.now_ms()
        if entries and type(entries[0]) is SentEntry:
            self._sends.add_entries(shard, entries, now_ms)
        if held is None or (epoch is not None and epoch != held.epoch):
            return Residency.ABSENT
        if now_ms >= self._aging_ms:
            self._age_tombstones(now_ms)
        held.put(entries, now_ms, window, self.capacity)
        return held.residency

    async def find_bodiless(self, shard: Shard, start: int, count: int) -> tuple[int, list[int]]:
        held = self._shards.get(shard)
        if held is None or held.residency is not _READY:
            return 0, []
        return held.epoch, held.ledger.find_bodiless(start, count)

    async def add_contents(self, shard: Shard, epoch: int, messages: Sequence[Message]) -> int:
        held = self._shards.get(shard)
        return held.ledger.add_contents(messages) if held is not None and held.epoch == epoch else 0

    async def take(self, shard: Shard, request: TakeRequest) -> Taken:
        held, now_ms = self._shards.get(shard), self._clock.now_ms()
        first = request.invocations[0] if request.invocations else None
        if retry := first if first and first.attempt > 1 else None:
            self._attempts.announce(retry, now_ms)
        if held is None:
            return Taken(received=[], residency=Residency.ABSENT)
        taken = (retry and held.take_over(retry, request, self._attempts, now_ms)) or held.take(request, now_ms)
        is_kept = request.invocations and taken.received
        if is_kept and (superseded := self._attempts.keep(request, taken.received, held.ledger, now_ms)):
            taken = replace(taken, superseded=tuple(superseded))
        is_low = held.skips and not taken.is_outdated and (held.ledger.ready < LOW_WATER or not taken.received)
        return replace(taken, is_low=True) if is_low else taken

    async def lock(self, shard: Shard, token: int, hold_ms: int) -> bool:
        now_ms = self._clock.now_ms()
        holder, until_ms = self._locks.get(shard, (0, 0))
        if holder != token and (not hold_ms or now_ms < until_ms <= now_ms + hold_ms):
            return False
        self._locks[shard] = token, now_ms + hold_ms
        if not hold_ms:
            del self._locks[shard]
        return True

    async def forget_takes(self, shard: Shard, invocations: Sequence[Invocation]) -> None:
        for invocation in invocations:
            self._attempts.forget_take(invocation)

    async def find_ready(self, shards: Sequence[Shard], request: TakeRequest) -> dict[Shard, bool]:
        found, now_ms = {}, self._clock.now_ms()
        if retry := request.retry:
            self._attempts.announce(retry, now_ms)
        for shard in shards:
            held = self._shards.get(shard)
            is_replay = held is not None and held.would_replay(request, now_ms)
            if held is not None and retry:
                is_replay = bool(held.find_held(retry, self._attempts, now_ms))
            if held is None or is_replay or not held.is_empty_for(request, now_ms):
                found[shard] = is_replay
        return found

    async def hide(
        self, shard: Shard, ticket: Ticket, until_ms: int, may_shorten: bool = True, backoff: BackoffRule | None = None
    ) -> Outcome:
        held = self._shards.get(shard)
        return Outcome.GONE if held is None else held.hide(ticket, until_ms, self._clock.now_ms(), may_shorten, backoff)

    async def take_chosen(self, shard: Shard, addresses: Sequence[int], hold_ms: int) -> list[int | None] | None:
        held, now_ms = self._shards.get(shard), self._clock.now_ms()
        if held is None or held.residency is not Residency.READY:
            return None
        return [held.ledger.lease_chosen(address, now_ms + hold_ms, now_ms) for address in addresses]

    async def adopt(self, shard: Shard, leased: Entry, number: int) -> Outcome:
        held = self._shards.get(shard)
        return Outcome.GONE if held is None else held.adopt(leased, number, self._clock.now_ms())

    async def fence(self, shard: Shard, tickets: Sequence[Ticket], hold_ms: int) -> list[Outcome]:
        held = self._shards.get(shard)
        if held is None:
            return [Outcome.GONE] * len(tickets)
        now_ms = self._clock.now_ms()
        return [held.fence(ticket, hold_ms, now_ms) for ticket in tickets]

    async def give_back(self, shard: Shard, tickets: Sequence[Ticket]) -> int:
        held = self._shards.get(shard)
        if held is None:
            self._kept_pops.give_back(shard, tickets)
            return 0
        return held.give_back(tickets, self._clock.now_ms())

    async def register_pop(self, shard: Shard, tickets: Sequence[Ticket]) -> bool:
        held = self._shards.get(shard)
        return held is not None and held.register_pop(tickets, self._clock.now_ms())

    async def remove(self, shard: Shard, addresses: Sequence[int]) -> int:
        held = self._shards.get(shard)
        if held is None:
            return self._kept_pops.remove(shard, addresses)
        now_ms = self._clock.now_ms()
        if now_ms >= self._aging_ms or self._removals >= TOMBSTONES_MAX:
            self._age_tombstones(now_ms)
        self._removals += len(addresses)
        return held.remove(addresses, now_ms)

    async def filter_removed(self, shard: Shard, addresses: Sequence[int]) -> list[int]:
        held, now_ms = self._shards.get(shard), self._clock.now_ms()
        if now_ms >= self._aging_ms:
            self._age_tombstones(now_ms)
        return [] if held is None else list(filter(held.is_removed, addresses))

    def _age_tombstones(self, now_ms: int) -> None:
        """Begins a new generation of tombstones in all shards, idle ones included. A tombstone thus lives between one
        and two times TOMBSTONE_MS."""
        for held in self._shards.values():
            held.age_tombstones(now_ms >= self._aging_ms + TOMBSTONE_MS)
        self._aging_ms, self._removals = now_ms + TOMBSTONE_MS, 0

    async def reveal(self, shard: Shard, retention_ms: int, limit: int, backoff: BackoffRule | None = None) -> Revealed:
        held = self._shards.get(shard)
        if held is None:
            return Revealed(0, [], None)
        return held.reveal(retention_ms, limit, self._clock.now_ms(), backoff)

    async def redelay(self, shard: Shard, delay_ms: int) -> None:
        held = self._shards.get(shard)
        if held is not None:
            held.redelay(delay_ms, self._clock.now_ms())

    async def peek(self, shard: Shard, state: State, after: int | None, limit: int) -> Page:
        held = self._shards.get(shard)
        return Page([], None) if held is None else await held.peek(state, after, limit)

    async def browse(self, shard: Shard, state: State, after: int | None, limit: int) -> Page:
        """Lists in address order, like `peek`: scanning memory is fast, and one look at everything beats several."""
        return await self.peek(shard, state, after, limit)

    async def lookup(self, shard: Shard, addresses: Sequence[int]) -> list[Entry | None]:
        held = self._shards.get(shard)
        return (
            self._kept_pops.lookup(shard, addresses) if held is None else list(map(held.ledger.entries.get, addresses))
        )

    async def counts(self, shard: Shard) -> Counts:
        return self._look_at(shard).counts

    async def survey(self, shards: Sequence[Shard]) -> list[ShardSummary | None]:
        return list(map(self._look_at, shards))

    def _look_at(self, shard: Shard) -> ShardSummary:
        held = self._shards.get(shard)
        if held is None:
            return ShardSummary(_ABSENT, Counts())
        state, counts = ShardState(held.residency, held.epoch), held.counts(self._clock.now_ms())
        summary = ShardSummary(state, counts, paced_us=held.paced_us)
        return (
            summary.with_overflow(held.skips.overflow, self.capacity, held.count_grouped()) if held.skips else summary
        )

    async def drop(self, shard: Shard, *, keeps_pops: bool = False) -> None:
        held = self._shards.pop(shard, None)
        if not keeps_pops:
            self._kept_pops.remove_all(shard)
        elif held is not None:
            self._kept_pops.keep(shard, held.copy_pops(self._clock.now_ms()))
        if held is not None:
            self._number_min = max(self._number_min, held.ledger.number)
            await _free(held.ledger.close())

    async def vesting(self, limit: int) -> list[Shard]:
        return self._vesting.take(self._clock.now_ms(), limit)

    async def vesting_wait_ms(self) -> int | None:
        next_ms = self._vesting.get_earliest_ms()
        return None if next_ms is None else max(0, next_ms - self._clock.now_ms())

    async def next_vesting_ms(self) -> int | None:
        return self._vesting.next_ms()

    async def configure(self, shard: Shard, pool: Pool | None) -> bool:
        held = self._shards.get(shard)
        if pool is not None and isinstance(held, PoolShard):
            held.configure(pool)
        return held is None or isinstance(held, PoolShard) == (pool is not None)

    async def reserve_keys(self, shard: Shard, claims: Sequence[KeyClaim]) -> list[int] | None:
        held = self._shards.get(shard)
        if not isinstance(held, PoolShard) or held.residency is not Residency.READY or held.skips:
            return None
        return [held.ledger.reserve_key(claim, self._clock.now_ms()) for claim in claims]

    async def record_sends(
        self, shard: Shard, keyed: Sequence[bytes], is_write: bool, is_everywhere: bool = False
    ) -> list[bytes]:
        now_ms = self._clock.now_ms()
        if is_write:
            self._sends.add(keyed, now_ms)
        return [self._sends.read(one[:KEY_BYTES], now_ms) for one in keyed]

    async def postpone(self, shard: Shard, ticket: Ticket, until_ms: int, is_counted: bool = True) -> Outcome:
        held = self._shards.get(shard)
        if not isinstance(held, PoolShard):
            return Outcome.GONE
        return held.ledger.postpone(ticket, until_ms, is_counted, self._clock.now_ms())

    async def list_backlogs(
        self, shard: Shard, selection: Selection, after: str | None, limit: int, is_zone: bool
    ) -> list[Backlog]:
        held = self._shards.get(shard)
        if not isinstance(held, PoolShard):
            return []
        start = paths.encode_after(after, is_zone=is_zone)
        return held.ledger.zones.list_backlogs(paths.encode_selection(selection), start, limit, is_zone=is_zone)

    async def scan_zones(
        self, shard: Shard, selection: Selection, states: Sequence[State], after: bytes, limit: int
    ) -> list[bytes]:
        held = self._shards.get(shard)
        if not isinstance(held, PoolShard):
            return []
        sets, prefix = held.ledger.zones.sets, paths.encode_selection(selection)
        return [item for state in states for item in sets[state].page(prefix, after, limit)][:limit]


async def _free(entries: dict[int, Entry]) -> None:
    """Frees a million messages without blocking the event loop. Nothing else refers to them."""
    while len(entries) > _FREE_BATCH:
        for _ in range(_FREE_BATCH):
            entries.popitem()
        await asyncio.sleep(0)
