"""Expired messages are deleted for good, so no clock that jumped may decide it. A failed delete is repeated."""

import random
from collections.abc import Sequence

import msgspec
import pytest
from structlog.testing import capture_logs

from cqs.cluster.membership import SKEW_MS_MAX
from cqs.coherence.retention.expiry import DELETED_AT_ONCE, NAMED_MAX
from cqs.errors import CqsError, OutcomeUnknown, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.service import revisibility
from cqs.testing.clock import ManualClock
from tests.support.cluster import Town
from tests.support.engine import BODY_BUDGET_BYTES, Bench, FailingCache, make_bench

MINUTE_MS, HOUR_MS = 60_000, 3_600_000


class ExpiryCase:
    """A node with the clock `here` and one message, just sent, in a queue with a retention of one minute. Its cache has
    another clock."""

    def __init__(self, town: Town, node: Bench, queue: Queue, cache_clock: ManualClock) -> None:
        self.node = node
        self.queue = queue
        self.cache_clock = cache_clock
        self.here = town.clock

    def put_store(self, ahead_ms: int) -> None:
        """Sets the store's clock; the node is ahead of it by that."""

        async def store_ms() -> int:
            return self.here.now_ms() - ahead_ms

        self.node.engine.cluster.coordination.now_ms = store_ms  # type: ignore[method-assign]

    async def stored(self) -> list[str]:
        await self.node.engine.background.drain()
        return [message.body for message in await self.node.stored(self.queue)]


async def world() -> ExpiryCase:
    town, cache_clock = Town(), ManualClock()
    town.cache = FailingCache(cache_clock, random.Random(0), BODY_BUDGET_BYTES)
    node = await town.node("a")
    queue = await node.create("orders", retention_ms=MINUTE_MS)
    await node.send(queue, "one")
    return ExpiryCase(town, node, queue, cache_clock)


async def test_what_could_not_be_deleted_is_not_told_to_have_expired() -> None:
    bench = await make_bench()
    queue = await bench.create("orders", retention_ms=MINUTE_MS)
    await bench.send(queue, "one")
    (message,) = await bench.stored(queue)
    bench.store.fail("delete", StoreUnavailable("the disk is full"))

    with pytest.raises(StoreUnavailable):
        await bench.engine.coherence.expiry.delete(queue, [message.address])

    assert bench.listener.of("expired") == []


async def test_expiry_is_logged_once_a_minute_in_a_bounded_number_of_lines() -> None:
    bench = await make_bench()
    expiry = bench.engine.coherence.expiry

    async def expire(name: str, count: int) -> list[tuple[object, ...]]:
        queue = await bench.create(name)
        await bench.send(queue, *"m" * count)
        with capture_logs() as logs:
            await expiry.delete(queue, [message.address for message in await bench.stored(queue)])
            await expiry.check()
        return [(line["event"], line.get("queue") or line["other_queues"], line["messages"]) for line in logs]

    assert await expire("cqs-workers", 1) == []
    assert await expire("orders", 3) == [("messages_expired", "orders", 3)]
    for number in range(NAMED_MAX + 4):
        assert await expire(f"queue-{number}", 2) == []
    bench.clock.advance_ms(MINUTE_MS)
    lines = await expire("orders", 5)

    assert len(lines) == NAMED_MAX + 1
    assert (lines[0], lines[-1]) == (("messages_expired", "orders", 5), ("messages_expired", 5, 10))


async def test_a_fill_by_a_node_whose_clock_jumped_deletes_nothing() -> None:
    one = await world()
    one.here.advance_ms(HOUR_MS)
    one.put_store(HOUR_MS)
    await one.node.cache.drop(shard_of(one.queue))

    await one.node.engine.coherence.filler.fill(one.queue)

    assert await one.stored() == ["one"]
    assert (await one.node.counts(one.queue)).ready == 1


@pytest.mark.parametrize("is_received", [False, True], ids=["at a receive", "by itself"])
async def test_what_a_cache_whose_clock_jumped_drops_stays_and_comes_back(is_received: bool) -> None:
    one = await world()
    if is_received:
        assert await one.node.receive(one.queue, visibility_ms=1_000)
    one.cache_clock.advance_ms(HOUR_MS)

    await revisibility.step(one.node.engine)
    assert await one.node.bodies(one.queue) == []

    assert await one.stored() == ["one"]
    assert one.node.listener.of("expired") == []
    one.cache_clock.advance_ms(-HOUR_MS)
    await one.node.engine.coherence.repair.step()
    for clock in (one.here, one.cache_clock):
        clock.advance_ms(1_000)
    await revisibility.step(one.node.engine)
    assert await one.node.bodies(one.queue) == ["one"]


@pytest.mark.parametrize(("cache_ms", "here_ms"), [(HOUR_MS, HOUR_MS), (0, HOUR_MS)])
async def test_what_is_over_by_the_node_and_not_by_the_store_is_left_where_it_is(cache_ms: int, here_ms: int) -> None:
    one = await world()
    one.here.advance_ms(here_ms)
    one.put_store(here_ms)
    one.cache_clock.advance_ms(cache_ms)

    await one.node.bodies(one.queue)

    assert await one.stored() == ["one"]
    assert not len(one.node.engine.coherence.dirty)


async def test_clocks_that_differ_a_little_make_nothing_dirty() -> None:
    one = await world()
    one.here.advance_ms(MINUTE_MS - SKEW_MS_MAX)
    one.cache_clock.advance_ms(MINUTE_MS)

    assert await one.node.bodies(one.queue) == []

    assert await one.stored() == []
    assert not len(one.node.engine.coherence.dirty)


async def test_what_is_old_by_all_clocks_is_deleted() -> None:
    one = await world()
    one.here.advance_ms(HOUR_MS)
    one.cache_clock.advance_ms(HOUR_MS)

    assert await one.node.bodies(one.queue) == []

    assert await one.stored() == []
    assert one.node.listener.of("expired")


async def test_a_moved_message_is_as_old_as_when_it_was_sent() -> None:
    bench = await make_bench()
    queue = await bench.create("orders", retention_ms=MINUTE_MS)
    await bench.send(queue, "moved")
    (message,) = await bench.stored(queue)
    bench.clock.advance_ms(MINUTE_MS)
    moved = msgspec.structs.replace(message, address=bench.engine.addresses.next())
    await bench.store.delete(queue, [message.address])
    await bench.store.append(queue, [moved])
    bench = await bench.restart()

    assert await bench.bodies(queue) == []
    await bench.engine.background.drain()
    assert await bench.stored(queue) == []


@pytest.mark.parametrize("is_filled", [False, True], ids=["dropped by the cache", "found by a fill"])
async def test_many_that_expire_at_once_are_deleted_a_few_at_a_time(is_filled: bool) -> None:
    bench = await make_bench()
    queue = await bench.create("orders", retention_ms=MINUTE_MS)
    await bench.send(queue, *[f"{number}" for number in range(3 * DELETED_AT_ONCE)])
    bench.clock.advance_ms(MINUTE_MS)
    bench.store.slow("delete")
    delete, deleting, most = bench.store.delete, 0, 0

    async def watched(queue: Queue, addresses: Sequence[int]) -> None:
        nonlocal deleting, most
        deleting += len(addresses)
        most = max(most, deleting)
        await delete(queue, addresses)
        deleting -= len(addresses)

    bench.store.delete = watched  # type: ignore[method-assign]
    if is_filled:
        await bench.cache.drop(shard_of(queue))
        await bench.engine.coherence.filler.fill(queue)
    while await revisibility.step(bench.engine):
        pass
    await bench.engine.background.drain()

    assert most == DELETED_AT_ONCE
    assert await bench.stored(queue) == []


async def stored_after(bench: Bench, queue: Queue, wait_ms: int) -> list[str]:
    bench.clock.advance_ms(wait_ms)
    await revisibility.step(bench.engine)
    await bench.engine.background.drain()
    return [message.body for message in await bench.stored(queue)]


@pytest.mark.parametrize("error", [StoreUnavailable("the disk is full"), OutcomeUnknown("no answer")])
async def test_a_failed_delete_is_repeated_after_a_pause_until_it_succeeds(error: CqsError) -> None:
    bench = await make_bench()
    queue = await bench.create("orders", retention_ms=MINUTE_MS)
    await bench.send(queue, "one")
    bench.store.fail("delete", error, times=2)

    for wait_ms in (MINUTE_MS, MINUTE_MS, 1):
        assert await stored_after(bench, queue, wait_ms) == ["one"]

    assert await stored_after(bench, queue, MINUTE_MS) == []
    assert len(bench.listener.of("expired")) == 1


async def test_a_queue_whose_deletes_always_fail_holds_up_no_other() -> None:
    bench = await make_bench()
    broken = await bench.create("broken", retention_ms=MINUTE_MS)
    orders = await bench.create("orders", retention_ms=2 * MINUTE_MS)
    await bench.send(broken, *map(str, range(600)))
    await bench.send(orders, "one")
    delete = bench.store.delete

    async def failing(queue: Queue, addresses: Sequence[int]) -> None:
        if queue.uid == broken.uid:
            raise StoreUnavailable("no quorum")
        await delete(queue, addresses)

    bench.store.delete = failing  # type: ignore[method-assign]
    for _ in range(2):
        await stored_after(bench, orders, MINUTE_MS)

    assert await stored_after(bench, orders, MINUTE_MS) == []


async def test_what_each_fill_finds_again_while_deletes_fail_waits_once() -> None:
    bench = await make_bench()
    queue = await bench.create("orders", retention_ms=MINUTE_MS)
    await bench.send(queue, "one")
    bench.store.fail("delete", StoreUnavailable("no quorum"), times=3)
    await stored_after(bench, queue, MINUTE_MS)
    for _ in range(2):
        await bench.cache.drop(shard_of(queue))
        await bench.engine.coherence.filler.fill(queue)
        await bench.engine.background.drain()

    pending = [(one, list(addresses)) for one, addresses in bench.engine.coherence.expiry.pending.values()]
    assert pending == [(queue, [message.address for message in await bench.stored(queue)])]
