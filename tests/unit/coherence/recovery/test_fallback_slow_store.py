"""A receive that has turned to a slow store goes back to the cache once that is ready."""

import asyncio
from unittest import mock

import pytest

from cqs.cache.interface import Residency
from cqs.cache.router import RENEWAL_S_MAX
from cqs.coherence.recovery.fallback import CACHE_POLL_S
from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.model.sharding.shard import shard_of
from cqs.service.delete import delete
from tests.support.cluster import Town, two_nodes
from tests.support.engine import PATIENCE_S, before_scans, make_bench
from tests.support.waiting import yield_a_while, yield_until

BODIES = ["one", "two", "three"]


async def receive_until(step):
    """Node a receives while the cache lacks the queue, up to this call of the store, which waits for the event."""
    town, a, b, queue = await two_nodes()
    await a.send(queue, *BODIES)
    await town.cache.drop(shard_of(queue))
    a.engine.coherence.filler.start = lambda queue, **_: None
    call, has_begun, may_end = getattr(town.store, step), asyncio.Event(), asyncio.Event()

    async def hang_once():
        setattr(town.store, step, call)
        has_begun.set()
        await may_end.wait()

    async def call_late(*arguments):
        await hang_once()
        return await call(*arguments)

    if step == "scan":
        before_scans(town.store, hang_once)
    else:
        setattr(town.store, step, call_late)
    receiving = asyncio.create_task(a.receive(queue))
    await yield_until(has_begun.is_set)
    return a, b, queue, receiving, may_end


async def test_a_scan_that_never_ends_does_not_hold_up_what_the_cache_has():
    _, b, queue, receiving, _ = await receive_until("scan")

    await b.engine.coherence.filler.fill(queue)

    deliveries = await asyncio.wait_for(receiving, PATIENCE_S)
    assert [(one.message.body, one.received.receive_count) for one in deliveries] == [(body, 1) for body in BODIES]


@pytest.mark.parametrize("step", ["leases", "lease"])
async def test_a_receive_that_loses_its_messages_to_the_fill_takes_them_from_the_cache(step):
    _, b, queue, receiving, may_end = await receive_until(step)
    await b.engine.coherence.filler.fill(queue)

    may_end.set()

    assert [one.message.body for one in await receiving] == BODIES


async def test_a_fill_during_the_read_of_contents_leaves_the_leased_messages_to_the_receive():
    _, b, queue, receiving, may_end = await receive_until("read")
    await b.engine.coherence.filler.fill(queue)
    assert await b.bodies(queue) == []

    may_end.set()

    assert [(one.message.body, one.received.receive_count) for one in await receiving] == [(body, 1) for body in BODIES]


async def test_a_receive_that_fails_before_it_has_leased_anything_releases_nobody_elses_lease():
    a, b, queue, receiving, may_end = await receive_until("scan")
    a.store.fail("leases", StoreUnavailable("behind"))

    may_end.set()

    with pytest.raises(StoreUnavailable):
        await receiving
    assert await a.store.leases(queue, [one.address for one in await a.stored(queue)]) == [None] * 3
    assert sorted(await b.bodies(queue)) == sorted(BODIES)


async def test_a_receive_returns_to_a_cache_that_was_out_of_reach_once_it_is_repaired():
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, BODIES[0])
    bench.cache.cut()
    await bench.send(queue, *BODIES[1:])
    has_begun = asyncio.Event()

    async def hang(*_):
        has_begun.set()
        await asyncio.Event().wait()

    before_scans(bench.store, hang)
    receiving = asyncio.create_task(bench.bodies(queue))
    await yield_until(has_begun.is_set)
    bench.cache.mend()
    await bench.engine.coherence.repair.step()

    assert sorted(await asyncio.wait_for(receiving, PATIENCE_S)) == sorted(BODIES)


async def test_a_slow_store_serves_while_a_cache_that_looks_ready_refuses_every_take():
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, *BODIES)
    for call in ("take", "put"):
        bench.cache.fail(call, CacheUnavailable("refused"), times=1_000)
    before_scans(bench.store, lambda: asyncio.sleep(2 * CACHE_POLL_S))

    assert sorted(await bench.bodies(queue)) == sorted(BODIES)


async def test_a_slow_scan_uses_up_none_of_the_visibility_timeout():
    bench = await make_bench()
    queue = await bench.create("orders")
    bench.cache.cut()
    await bench.send(queue, *BODIES)
    before_scans(bench.store, lambda: bench.clock.sleep(60))

    received = await bench.receive(queue, 10, 1_000)

    assert [one.received.hidden_until_ms - bench.clock.now_ms() for one in received] == [1_000] * 3


async def test_concurrent_receives_from_the_store_share_one_scan():
    bench = await make_bench()
    queue = await bench.create("orders")
    bench.cache.cut()
    await bench.send(queue, *BODIES)
    looks = before_scans(bench.store, lambda: asyncio.sleep(0))

    received = await asyncio.gather(
        *(bench.receive(queue, 1, visibility_ms) for visibility_ms in (1_000, 2_000, 3_000))
    )

    assert sorted(one.message.body for (one,) in received) == sorted(BODIES)
    assert len(looks) == 1


@pytest.mark.parametrize("visibility_ms", [None, 1_000], ids=["next take", "concurrent take"])
async def test_a_receive_that_is_cancelled_leaves_the_shared_scan_to_another(visibility_ms):
    a, _, queue, first, _ = await receive_until("scan")
    second = asyncio.create_task(a.receive(queue, 10, visibility_ms))
    await yield_a_while()
    assert not second.done()

    first.cancel()

    assert sorted(one.message.body for one in await asyncio.wait_for(second, PATIENCE_S)) == sorted(BODIES)


async def test_receives_that_arrive_during_a_take_from_the_store_share_the_next():
    a, _, queue, first, may_end = await receive_until("lease")
    await a.send(queue, *"abcde")
    fallback = a.engine.coherence.read_path.without_cache.fallback

    with mock.patch.object(fallback, "take", wraps=fallback.take) as take:
        later = asyncio.gather(*(a.receive(queue, count) for count in (1, 3, 2, 1)))
        await yield_a_while()
        assert not take.called
        may_end.set()
        received = [await first, *await later]

    assert (take.call_count, list(map(len, received))) == (1, [3, 1, 3, 1, 0])
    assert sorted(one.message.body for some in received for one in some) == sorted([*BODIES, *"abcde"])


async def test_receives_that_hide_nothing_all_get_the_message_of_their_shared_take():
    a, _, queue, first, may_end = await receive_until("lease")
    await a.send(queue, "a")
    later = asyncio.gather(*(a.receive(queue, 1, 0) for _ in range(4)))
    await yield_a_while()

    may_end.set()

    await first
    assert [one.message.body for (one,) in await later] == ["a"] * 4


async def test_a_receive_shares_no_take_with_another_visibility_timeout():
    a, _, queue, first, may_end = await receive_until("lease")
    await a.send(queue, "a", "b")
    later = asyncio.gather(*(a.receive(queue, 1, visibility_ms) for visibility_ms in (1_000, 2_000)))
    await yield_a_while()

    may_end.set()

    await first
    assert [one.received.hidden_until_ms - a.clock.now_ms() for (one,) in await later] == [1_000, 2_000]


async def test_a_crowd_of_receives_makes_one_take_from_the_store_and_leaves_room_for_the_fill():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "one")
    await town.cache.drop(shard_of(queue))
    a.engine.coherence.filler.start = lambda queue, **_: None
    scan, hang = town.store.scan, mock.AsyncMock(wraps=asyncio.Event().wait)
    before_scans(town.store, hang)
    crowd = asyncio.gather(*(a.bodies(queue) for _ in range(30)))
    await yield_until(lambda: hang.called)
    await yield_a_while()
    assert hang.call_count == 1

    town.store.scan = scan
    await b.engine.coherence.filler.fill(queue)

    assert sorted(await asyncio.wait_for(crowd, PATIENCE_S)) == [[]] * 29 + [["one"]]


async def test_a_fill_keeps_what_it_has_read_while_it_waits_for_a_heartbeat_that_is_as_slow(monkeypatch):
    town = Town("x", "y")
    a = await town.node("a")
    queue = await a.create("orders")
    await town.beat()
    await a.send(queue, *BODIES)
    await a.engine.cache.drop(shard_of(queue))
    scan = town.store.scan

    def scan_slowly(*arguments, **options):
        town.clock.advance_ms(4_500)
        return scan(*arguments, **options)

    monkeypatch.setattr(town.store, "scan", scan_slowly)
    monkeypatch.setattr(a.engine.clock, "sleep", lambda _: town.beat())

    await a.engine.coherence.filler.fill(queue)

    assert a.engine.cluster.router.is_leased
    assert (await a.engine.cache.state(shard_of(queue))).residency is Residency.READY


@pytest.mark.parametrize("step", ["append", "delete"])
async def test_a_late_heartbeat_delays_calls_and_leaves_the_cache_trusted(step, monkeypatch):
    town = Town("x", "y")
    a = await town.node("a")
    queue = await a.create("orders")
    await town.beat()
    write = getattr(town.store, step)

    def write_slowly(*arguments, **options):
        town.clock.advance_ms(4_500)
        return write(*arguments, **options)

    monkeypatch.setattr(town.store, step, write_slowly)
    monkeypatch.setattr(a.engine.clock, "sleep", lambda _: town.beat())

    await a.send(queue, "one")
    town.clock.advance_ms(4_500)
    (delivery,) = await a.receive(queue)
    await delete(a.engine, queue, delivery.handle)

    assert (a.engine.coherence.count_dirty(), a.engine.coherence.count_marked()) == (0, 0)


async def test_calls_wait_only_once_for_a_heartbeat_that_does_not_come():
    town = Town("x", "y")
    a = await town.node("a")
    shard = shard_of(await a.create("orders"))

    for _ in range(2):
        await town.beat()
        town.clock.advance_ms(4_500)
        began_s = town.clock.monotonic_s()
        for _ in range(3):
            with pytest.raises(CacheUnavailable):
                await a.engine.cache.state(shard)

        assert town.clock.monotonic_s() - began_s == pytest.approx(RENEWAL_S_MAX, abs=0.1)
