"""The memory cache, which is the specification, and the Redis cache go through the same random histories and agree."""

import asyncio
import random
from collections.abc import Iterator
from copy import copy
from math import inf
from typing import ClassVar

import msgspec
import pytest
import redis
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from msgspec.structs import replace

from cqs.cache.interface import (
    TOMBSTONE_MS,
    BackoffRule,
    Entry,
    KeyClaim,
    Outcome,
    QueueCache,
    Received,
    State,
    Taken,
    TakeRequest,
    Ticket,
)
from cqs.cache.memory.cache import MemoryCache
from cqs.cache.overflow import Overflow
from cqs.cache.pace import compute_interval_us
from cqs.cache.redis.cache import RedisCache
from cqs.model import ids
from cqs.model.flow import Backoff
from cqs.model.pool import Pool, Selection, TenantLimits, pack_sequence
from cqs.model.sharding.shard import Shard
from cqs.testing.clock import ManualClock
from tests.contract.redis import keys as redis_keys
from tests.property.cache_twins import Twins
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess, server_at

pytestmark = needs("redis-server")

TIMES = st.sampled_from([0, 1, 15, 500, 1_000, 1_001, 5_000, 30_000])
REQUESTS = st.builds(
    TakeRequest,
    count_max=st.integers(1, 5),
    visibility_ms=TIMES,
    retention_ms=st.just(0),
    receive_count_max=st.sampled_from([0, 0, 2]),
    in_flight_max=st.sampled_from([120_000, 120_000, 3]),
    request_id=st.sampled_from(["", "a", "b"]),
)
GROUPS = st.sampled_from([0, 0, 0, 1, 2])


@pytest.fixture(scope="module", autouse=True)
def own_redis() -> Iterator[None]:
    """A Redis that is empty after each example."""
    with RedisProcess() as TwinMachine.process:
        yield


class TwinMachine(RuleBasedStateMachine):
    """Both, side by side. `handed`: all tickets ever given out, valid or not."""

    is_fifo = False
    tenants = 0
    """Message groups on a standard shard; 0 = none."""
    scale = 1
    """Multiplies the number of messages in each step."""
    retention_ms = 60_000
    window = 0
    pool: Pool | None = None
    interval_us = 0
    backoff: BackoffRule | None = None
    process: ClassVar[RedisProcess]

    def __init__(self) -> None:
        super().__init__()
        self.loop = asyncio.new_event_loop()
        self.clock = ManualClock()
        memory = MemoryCache(self.clock, random.Random(1), 0)
        server = server_at(self.process, timeout_s=10)
        self.redis = RedisCache(server, random.Random(1), now_ms=self.clock.now_ms)
        self.loop.run_until_complete(self.redis.server.start())
        self.twins = Twins(self.loop, memory, self.redis, Shard(1, self.is_fifo))
        self.handed: list[Ticket] = []
        self.last: list[Received] = []
        self.addresses: list[int] = []
        self.removed: list[tuple[int, int]] = []

    @property
    def shard(self) -> Shard:
        return self.twins.shard

    def teardown(self) -> None:
        self.loop.run_until_complete(self.redis.server.close())
        self.loop.close()
        with redis.Redis(unix_socket_path=self.process.path) as admin:
            redis_keys.check(admin)
            admin.flushall()

    def entry(self, delay_ms: int, age_ms: int, group: int) -> Entry:
        self.addresses.append(address := len(self.addresses) + 1)
        now_ms = self.clock.now_ms()
        is_late = address % 3 == 0 and not self.window  # It stands before the two messages that came last.
        sequence = 10 * address - 25 * is_late if self.is_fifo else 0
        entry = Entry(address=address, sent_ms=now_ms - age_ms, sequence=sequence)
        entry.group = f"g{group}" if self.is_fifo or group < self.tenants else None
        entry.visible_ms = now_ms + delay_ms if delay_ms else 0
        return entry

    def leased(self, delay_ms: int, group: int) -> Entry:
        entry = self.entry(delay_ms, 0, group)
        entry.state, entry.receive_count, entry.first_receive_ms = State.IN_FLIGHT, 2, entry.sent_ms
        return entry

    @initialize(
        kinds=st.lists(st.tuples(st.sampled_from(["fill", "lease", "put", "remove"]), TIMES, GROUPS), max_size=9)
    )
    def open(self, kinds: list[tuple[str, int, int]]) -> None:
        epochs = self.twins.ask(
            lambda cache: cache.begin_fill(self.shard, self.retention_ms, self.pool, self.window > 0)
        )
        for kind, delay_ms, group in kinds:
            if kind == "remove" and self.addresses:
                self.drop_out([self.addresses[0]])
            elif kind == "put":
                self.put(1, delay_ms, 0, group)
            else:
                entry = self.leased(delay_ms, group) if kind == "lease" else self.entry(delay_ms, 0, group)
                assert self.fill(epochs, [entry], is_last=False)
        assert self.fill(epochs, [], is_last=True)

    def fill(self, epochs: tuple[int | None, ...], entries: list[Entry], *, is_last: bool, rest=None) -> bool:
        async def fill(cache: QueueCache) -> bool:
            epoch = epochs[self.twins.caches.index(cache)]
            assert epoch is not None
            return await cache.fill(self.shard, epoch, list(map(copy, entries)), is_last=is_last, rest=rest)

        return self.twins.call(fill)

    @rule(count=st.integers(1, 4), delay_ms=TIMES, age_ms=TIMES, group=GROUPS)
    def put(self, count: int, delay_ms: int, age_ms: int, group: int) -> None:
        ages_ms = 0 if self.tenants else age_ms
        entries = [self.entry(delay_ms, ages_ms, group) for _ in range(count * self.scale)]
        if self.is_fifo:
            entries.reverse()
        self.twins.call(lambda cache: cache.put(self.shard, list(map(copy, entries)), None, self.window))

    @precondition(lambda self: self.addresses)
    @rule(data=st.data())
    def put_again(self, data: st.DataObject) -> None:
        address = data.draw(st.sampled_from(self.addresses))
        (known,) = self.twins.known([address])
        if known is not None or any(removed == address for _, removed in self.removed):
            self.twins.call(lambda cache: cache.put(self.shard, [Entry(address=address, sent_ms=0, group="g0")]))

    @rule(request=REQUESTS)
    def take(self, request: TakeRequest) -> None:
        request = replace(request, count_max=request.count_max * self.scale, retention_ms=self.retention_ms)
        request = replace(request, pool_version=self.pool.version if self.pool else 0)
        request = replace(request, interval_us=self.interval_us, backoff=self.backoff)
        ledger = self.twins.caches[0]._shards[self.shard].ledger
        self.had_windows = self.pool is not None and len(ledger.zones.pointers.rate_windows) > 0
        found = self.twins.call(lambda cache: cache.find_ready([self.shard], request))

        async def take(cache: QueueCache) -> Taken:
            taken = await cache.take(self.shard, request)
            is_empty = taken == Taken(received=[])
            assert bool(found) != is_empty or taken == Taken(received=[], is_low=True) or self.is_timed(taken)
            return taken

        self.last = self.twins.take(take)
        is_replay = any(received.ticket in self.handed for received in self.last)
        assert is_replay == found.get(self.shard, False)
        self.handed += [received.ticket for received in self.last]

    def is_timed(self, taken: Taken) -> bool:
        """Whether `find_ready` can't foresee this empty take: it knows neither the queue's rate nor what is left when a
        FIFO shard's ended leases have backed off, or a pool's rate windows have closed."""
        is_unforeseen = (self.interval_us and taken.wait_ms) or (self.is_fifo and self.backoff) or self.had_windows
        return bool(is_unforeseen) and not (taken.received or taken.dead or taken.expired)

    @precondition(lambda self: self.handed)
    @rule(data=st.data(), for_ms=TIMES, may_shorten=st.booleans())
    def hide(self, data: st.DataObject, for_ms: int, may_shorten: bool) -> None:
        ticket = data.draw(st.sampled_from(self.handed[-8:]))
        until_ms = self.clock.now_ms() + for_ms
        words = until_ms, may_shorten, self.backoff
        self.twins.tell(lambda cache, tickets: cache.hide(self.shard, tickets[0], *words), ticket)

    @precondition(lambda self: self.handed and self.addresses)
    @rule(data=st.data(), for_ms=TIMES, is_given_back=st.booleans())
    def adopt(self, data: st.DataObject, for_ms: int, is_given_back: bool) -> None:
        address, now_ms = data.draw(st.sampled_from(self.addresses)), self.clock.now_ms()
        ticket = Ticket(address, max(one.receive_number for one in self.handed) + 1_000)

        async def adopt(cache, tickets):
            (entry,) = await cache.lookup(self.shard, [address])
            lease = Entry(address=address, sent_ms=0, visible_ms=now_ms + for_ms, first_receive_ms=now_ms)
            lease.receive_count, lease.receive_number = 1, tickets[0].receive_number
            assert await cache.adopt(self.shard, lease, 1) is not Outcome.DONE
            outcome = await cache.adopt(self.shard, lease, entry.receive_number if entry else 0)
            return outcome, is_given_back and await cache.give_back(self.shard, tickets)

        if self.twins.tell(adopt, ticket)[0] is Outcome.DONE:
            self.handed.append(ticket)

    @precondition(lambda self: self.addresses)
    @rule(data=st.data(), is_given_back=st.booleans())
    def take_chosen(self, data: st.DataObject, is_given_back: bool) -> None:
        addresses = data.draw(st.lists(st.sampled_from(self.addresses), min_size=1, max_size=3, unique=True))

        async def take(cache, _):
            numbers = await cache.take_chosen(self.shard, addresses, 1_000) or []
            tickets = [Ticket(*pair) for pair in zip(addresses, numbers, strict=False) if pair[1]]
            returned = bool(tickets) and is_given_back and await cache.give_back(self.shard, tickets)
            return [number and True for number in numbers], returned

        self.twins.tell(take)

    @precondition(lambda self: self.handed)
    @rule(data=st.data(), hold_ms=TIMES)
    def fence(self, data: st.DataObject, hold_ms: int) -> None:
        tickets = data.draw(st.lists(st.sampled_from(self.handed[-8:]), max_size=3, unique=True))
        self.twins.tell(lambda cache, tickets: cache.fence(self.shard, tickets, hold_ms), *tickets)

    @precondition(lambda self: self.last)
    @rule(data=st.data())
    def give_back(self, data: st.DataObject) -> None:
        count = data.draw(st.integers(1, len(self.last)))
        tickets = [received.ticket for received in self.last[:count]]
        self.twins.tell(lambda cache, tickets: cache.give_back(self.shard, tickets), *tickets)

    @precondition(lambda self: self.addresses)
    @rule(data=st.data())
    def remove(self, data: st.DataObject) -> None:
        addresses = data.draw(st.lists(st.sampled_from(self.addresses), max_size=3))
        self.drop_out(addresses)

    @precondition(lambda self: self.last)
    @rule()
    def finish(self) -> None:
        self.drop_out([received.address for received in self.last])

    def drop_out(self, addresses: list[int]) -> None:
        self.twins.call(lambda cache: cache.remove(self.shard, addresses))
        self.removed += [(self.clock.now_ms(), address) for address in addresses]

    @rule(by_ms=TIMES)
    def advance(self, by_ms: int) -> None:
        self.clock.advance_ms(by_ms)
        self.removed = [(at_ms, one) for at_ms, one in self.removed if self.clock.now_ms() < at_ms + 60_000]

    @rule(limit=st.sampled_from([1, 2, 1_000]))
    def reveal(self, limit: int) -> None:
        one, two = self.twins.ask(lambda cache: cache.reveal(self.shard, self.retention_ms, limit, self.backoff))
        assert (one.visible, one.expired, one.unblocked) == (two.visible, two.expired, two.unblocked)
        assert (one.next_ms, one.backed_off) == (two.next_ms, two.backed_off)
        self.same_work()

    @precondition(lambda self: self.is_fifo)
    @rule(delay_ms=TIMES)
    def redelay(self, delay_ms: int) -> None:
        """Groups of messages that were due before would take turns in another order, so these are revealed first."""
        self.reveal(1_000)
        self.twins.call(lambda cache: cache.redelay(self.shard, delay_ms))

    @rule()
    def vest(self) -> None:
        self.twins.call(lambda cache: cache.vesting(10))
        self.same_work()

    @invariant()
    def same_messages(self) -> None:
        self.twins.known(self.addresses)

    @invariant()
    def same_numbers(self) -> None:
        summaries = [summary for (summary,) in self.twins.ask(lambda cache: cache.survey([self.shard])) if summary]
        (one, none), (two, also_none) = [(summary.counts, summary.stranded) for summary in summaries]
        if not summaries[0].is_age_exact:  # Each has its own sample, which includes the head.
            assert all(each.head_ms is None or (each.oldest_ms or inf) <= each.head_ms for each in (one, two))
            one = msgspec.structs.replace(one, oldest_ms=two.oldest_ms)
        assert (one, none, also_none) == (two, 0, 0)
        assert summaries[0].paced_us == summaries[1].paced_us

    def same_work(self) -> None:
        one, two = self.twins.ask(lambda cache: cache.next_vesting_ms())
        assert one == two

    @rule(state=st.sampled_from(list(State)), after=st.integers(0, 20), limit=st.integers(1, 5))
    def peek(self, state: State, after: int, limit: int) -> None:
        self.twins.page(state, after or None, limit)

    @rule(state=st.sampled_from(list(State)), limit=st.integers(1, 5))
    def browse(self, state: State, limit: int) -> None:
        self.twins.browse(state, limit)


class FifoTwins(TwinMachine):
    is_fifo = True


class TenantTwins(TwinMachine):
    tenants = 2
    scale = 12
    retention_ms = 10_000_000


ZONES = [None, "a", "a/1", "a/2", "a-b", "b/1", "b/1/x", "c"]
TENANTS = st.sampled_from(["", "a", "a-b", "b"])
LIMITS = st.integers(0, 2)
OWN_LIMITS = st.builds(
    TenantLimits,
    weight=st.none() | st.integers(1, 3),
    concurrency=st.none() | LIMITS,
    rate=st.sampled_from([None, 0, 1, 2, 150]),
    is_paused=st.sampled_from([None, None, True]),
)
POOLS = st.builds(
    Pool,
    dequeue_max=st.integers(1, 3),
    zone_concurrency=LIMITS,
    tenant_concurrency=st.sampled_from([0, 0, 3]),
    tenant_rate=st.sampled_from([0, 0, 2]),
    tenants=st.dictionaries(TENANTS, OWN_LIMITS, max_size=2),
)
KEYS = st.sampled_from([None, None, "k", "l"])
SELECTIONS = st.builds(
    Selection,
    tenant=st.none() | TENANTS,
    zone=st.sampled_from([None, None, "a", "a/1"]),
    prefix=st.sampled_from(["", "", "a", "a/"]),
)


class PoolTwins(TwinMachine):
    pool = Pool()
    scale = 2

    def entry(self, delay_ms: int, age_ms: int, group: int) -> Entry:
        entry = super().entry(delay_ms, age_ms, group)
        entry.group = ZONES[(entry.address * (group + 1)) % len(ZONES)]
        return entry

    @rule(
        zone=st.sampled_from(ZONES), priority=st.sampled_from([0, 5, 9]), key=KEYS, delay_ms=TIMES, is_put=st.booleans()
    )
    def send(self, zone: str | None, priority: int, key: str | None, delay_ms: int, is_put: bool) -> None:
        entry = self.entry(delay_ms, 0, 0)
        entry.group, entry.sequence = zone, pack_sequence(priority, key)
        if key:
            self.twins.call(
                lambda cache: cache.reserve_keys(self.shard, [KeyClaim(zone, entry.sequence, entry.address)])
            )
        if is_put or not key:
            self.twins.call(lambda cache: cache.put(self.shard, [copy(entry)]))

    @precondition(lambda self: self.addresses)
    @rule(data=st.data(), zone=st.sampled_from(ZONES))
    def release_key(self, data: st.DataObject, zone: str | None) -> None:
        claim = KeyClaim(zone, pack_sequence(5, "k"), replaced=data.draw(st.sampled_from(self.addresses)))
        self.twins.call(lambda cache: cache.reserve_keys(self.shard, [claim]))

    @rule(pool=POOLS)
    def configure(self, pool: Pool) -> None:
        self.pool = replace(pool, version=self.pool.version + 1)
        assert self.twins.call(lambda cache: cache.configure(self.shard, self.pool))

    @precondition(lambda self: self.handed)
    @rule(data=st.data(), for_ms=TIMES, is_counted=st.booleans())
    def requeue(self, data: st.DataObject, for_ms: int, is_counted: bool) -> None:
        ticket, until_ms = data.draw(st.sampled_from(self.handed[-8:])), self.clock.now_ms() + for_ms
        self.twins.tell(lambda cache, tickets: cache.postpone(self.shard, tickets[0], until_ms, is_counted), ticket)

    @precondition(lambda self: self.addresses)
    @rule(data=st.data(), for_ms=TIMES)
    def withhold(self, data: st.DataObject, for_ms: int) -> None:
        ticket = Ticket(data.draw(st.sampled_from(self.addresses)), 0)
        self.twins.call(lambda cache: cache.postpone(self.shard, ticket, self.clock.now_ms() + for_ms))

    @rule(selection=SELECTIONS, after=st.none() | TENANTS, limit=st.integers(1, 4), is_zone=st.booleans())
    def list_some(self, selection: Selection, after: str | None, limit: int, is_zone: bool) -> None:
        self.twins.call(lambda cache: cache.list_backlogs(self.shard, selection, after, limit, True))
        self.twins.call(lambda cache: cache.list_backlogs(self.shard, Selection(), after, limit, is_zone))
        one, two = self.twins.ask(lambda cache: cache.scan_zones(self.shard, selection, list(State), b"", limit))
        assert [item[-16:] for item in one] == [item[-16:] for item in two]

    @invariant()
    def same_tenants_and_keys(self) -> None:
        self.twins.call(lambda cache: cache.list_backlogs(self.shard, Selection(), None, 100, False))
        claims = [KeyClaim(zone, pack_sequence(5, key)) for zone in ZONES for key in "kl"]
        self.twins.call(lambda cache: cache.reserve_keys(self.shard, claims))


class WindowTwins(TwinMachine):
    """Puts overflow, and top-ups load new messages."""

    window = 3
    tokens = (1, 1)
    ever_removed: frozenset[int] = frozenset()

    def drop_out(self, addresses: list[int]) -> None:
        """Repeats no remove after TOMBSTONE_MS. A cache may have kept the tombstone or not, and one that has not takes
        the message off its estimate of the overflow."""
        forgotten = self.ever_removed - {address for _, address in self.removed}
        super().drop_out([address for address in addresses if address not in forgotten])
        self.ever_removed |= set(addresses)

    @rule()
    def begin_top_up(self) -> None:
        one, two = self.twins.ask(lambda cache: cache.begin_top_up(self.shard))
        assert (one and one[1]) == (two and two[1])
        if one:
            self.tokens = one[0], two[0]

    @rule(delay_ms=TIMES, group=GROUPS)
    def load(self, delay_ms: int, group: int) -> None:
        self.fill(self.tokens, [self.entry(delay_ms, 0, group)], is_last=False)

    @rule(start=st.sampled_from([None, None, 5, ids.END]))
    def end_top_up(self, start: int | None) -> None:
        self.fill(self.tokens, [], is_last=True, rest=start and Overflow(start=start, count=4))

    @invariant()
    def same_overflow(self) -> None:
        (one,), (two,) = self.twins.ask(lambda cache: cache.survey([self.shard]))
        assert (one.window and one.window.overflow.start) == (two.window and two.window.overflow.start)


class FifoWindowTwins(WindowTwins):
    is_fifo = True


class FlowTwins(TwinMachine):
    """The queue's rate and back-off change at any time. The requests bring a concurrency."""

    interval_us = compute_interval_us(150)
    backoff = BackoffRule(Backoff(1_000, 6_000))

    @rule(rate=st.sampled_from([0, 0.1, 2, 150, 5_000]))
    def set_rate(self, rate: float) -> None:
        self.interval_us = rate and compute_interval_us(rate)

    @rule(max_ms=st.sampled_from([0, 1_000, 6_000, 60_000]), receives_max=st.sampled_from([0, 2]))
    def set_backoff(self, max_ms: int, receives_max: int) -> None:
        self.backoff = BackoffRule(Backoff(1_000, max_ms), receives_max) if max_ms else None

    @rule(delay_ms=TIMES, group=GROUPS)
    def put_backing_off(self, delay_ms: int, group: int) -> None:
        entry = self.leased(delay_ms, group)
        entry.state = State.DELAYED
        self.twins.call(lambda cache: cache.put(self.shard, [copy(entry)]))

    @rule(token=st.integers(1, 2), hold_ms=st.sampled_from([0, 30_000]))
    def lock(self, token: int, hold_ms: int) -> None:
        self.twins.call(lambda cache: cache.lock(self.shard, token, hold_ms))


class FifoFlowTwins(FlowTwins):
    is_fifo = True


class TenantFlowTwins(FlowTwins, TenantTwins):
    pass


class PoolFlowTwins(FlowTwins, PoolTwins):
    pass


def test_remove_repeated_after_its_tombstone_changes_only_the_estimate_of_the_overflow():
    machine = WindowTwins()
    try:
        machine.open(kinds=[("fill", 0, 0)] * 5)
        machine.put(count=2, delay_ms=0, age_ms=0, group=0)
        machine.drop_out([1])
        machine.same_numbers()
        machine.advance(by_ms=TOMBSTONE_MS)
        machine.same_numbers()

        assert machine.twins.call(lambda cache: cache.remove(machine.shard, [1])) == 0

        machine.same_messages()
        machine.same_overflow()
        (one,), (two,) = machine.twins.ask(lambda cache: cache.survey([machine.shard]))
        assert one.window.cached == two.window.cached
        assert {one.window.overflow.count, two.window.overflow.count} <= {1, 2}
    finally:
        machine.teardown()


_SETTINGS = settings(max_examples=30, stateful_step_count=40, deadline=None, suppress_health_check=list(HealthCheck))
TestStandardShard = TwinMachine.TestCase
TestStandardShard.settings = _SETTINGS
TestFifoShard = FifoTwins.TestCase
TestFifoShard.settings = _SETTINGS
TestShardWithTenants = TenantTwins.TestCase
TestShardWithTenants.settings = settings(_SETTINGS, max_examples=15)
TestPool = PoolTwins.TestCase
TestPool.settings = settings(_SETTINGS, max_examples=60, stateful_step_count=60)
TestWindow, TestFifoWindow = WindowTwins.TestCase, FifoWindowTwins.TestCase
TestWindow.settings = TestFifoWindow.settings = _SETTINGS
TestFlow, TestFifoFlow = FlowTwins.TestCase, FifoFlowTwins.TestCase
TestFlow.settings = TestFifoFlow.settings = _SETTINGS
TestTenantFlow, TestPoolFlow = TenantFlowTwins.TestCase, PoolFlowTwins.TestCase
TestTenantFlow.settings = settings(_SETTINGS, max_examples=5)
TestPoolFlow.settings = _SETTINGS
