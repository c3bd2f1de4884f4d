"""Which faults a node records."""

import pytest

from cqs.cache.interface import TakeRequest
from cqs.errors import OutcomeUnknown
from cqs.model.sharding.server_list import ServerState
from cqs.model.sharding.shard import shard_of
from cqs.node import bootstrap
from cqs.telemetry.audit import faults
from cqs.telemetry.audit.faults import Redelivery, merge_faults
from tests.support.cluster import PLACE, Town, two_datacenters, two_nodes
from tests.support.engine import make_bench


def record(bench):
    """Returns a function that reads the faults from now on."""
    told, recorder = [], bench.engine.coherence.faults
    recorder.attach("node", told.extend)

    def read():
        recorder.flush()
        return merge_faults(told)

    return read


async def test_a_restart_with_messages_is_one_fault_and_a_first_start_is_none():
    first = await make_bench(is_started=False)
    read = record(first)
    await bootstrap.start(first.engine)
    await first.send(await first.create("orders"), "m")
    assert read() == []

    second = await make_bench(store=first.store, clock=first.clock, is_started=False)
    read = record(second)
    await bootstrap.start(second.engine)
    assert [one.describe() for one in read()] == ["the restart of node"]


async def test_the_first_fill_of_an_idle_queue_is_no_fault_but_the_next_is():
    _, a, _, queue = await two_nodes()
    read = record(a)
    for expected in ([], [(faults.CACHE_LOST, (queue.uid,))]):
        await a.cache.drop(shard_of(queue))
        await a.send(queue, "m")
        await a.engine.background.drain()
        assert [(one.kind, one.shards) for one in read()] == expected


async def test_a_node_that_has_only_received_from_a_new_queue_records_the_loss_of_its_cache():
    _, a, b, queue = await two_nodes()
    read = record(b)
    await a.send(queue, "held", "free")
    await b.receive(queue, 1)
    assert read() == []

    await a.cache.drop(shard_of(queue))
    await b.engine.coherence.filler.fill(queue)

    assert [(one.kind, one.shards) for one in read()] == [(faults.CACHE_LOST, (queue.uid,))]


async def test_a_cache_that_fails_while_a_new_queue_is_served_from_the_store_is_recorded(monkeypatch):
    town, a, b, queue = await two_nodes()
    await a.send(queue, "m")
    read, fallback, lease = record(b), b.engine.coherence.fallback, b.store.lease

    async def lease_and_cut(*arguments):
        await lease(*arguments)
        town.cut(PLACE)

    monkeypatch.setattr(b.store, "lease", lease_and_cut)
    request = TakeRequest(count_max=1, visibility_ms=30_000, retention_ms=3_600_000)
    assert len(await fallback.take(queue, request, may_give_up=False)) == 1

    assert [(one.kind, one.shards) for one in read()] == [(faults.CACHE_LOST, (queue.uid,))]


async def test_a_failover_names_the_server_that_failed():
    town = Town("x", "y")
    a = await town.node("a")
    read, queue = record(a), await town.create_on("x", a)
    await a.send(queue, "m")
    town.cut("x", "a")
    await town.pass_ms(20_000)
    assert a.router.list.listed["x"].state is ServerState.OUT
    assert await a.bodies(queue) == ["m"]
    assert [(one.describe(), one.shards) for one in read()] == [("the loss of x", (queue.uid,))]


async def test_calls_away_from_home_and_the_move_of_the_home_are_recorded():
    town, a, b, queue = await two_datacenters()
    read = record(b)
    await a.send(queue, "held", "free")
    await a.receive(queue, 1)
    await town.move_to(b, queue)
    assert [one.kind for one in read()] == [faults.AWAY, faults.HOME_MOVED]


async def test_a_change_of_visibility_in_doubt_allows_an_early_delivery():
    bench = await make_bench()
    read, queue, now_ms = record(bench), await bench.create("orders"), bench.clock.now_ms()
    await bench.send(queue, "m")
    (held,) = await bench.receive(queue)
    bench.cache.cut()
    bench.store.fail("leases", OutcomeUnknown("no answer"))
    with pytest.raises(OutcomeUnknown):
        await bench.engine.coherence.lease_path.hide(queue, held.received.ticket, now_ms)
    (fault,) = read()
    assert fault.allows(Redelivery(queue.uid, 0, False, now_ms + 1, now_ms, "received"))


async def test_a_clock_that_is_set_back_allows_the_leases_of_the_old_time(monkeypatch):
    bench = await make_bench()
    read, old_ms, old_s = record(bench), bench.clock.now_ms(), bench.clock.monotonic_s()
    monkeypatch.setattr(bench.clock, "now_ms", lambda: old_ms - 600_000)
    monkeypatch.setattr(bench.clock, "monotonic_s", lambda: old_s)
    bench.engine.coherence.clock_guard.look()
    (fault,) = read()
    assert fault.allows(Redelivery(1, 0, True, old_ms - 570_000, old_ms, "received"))
    assert not fault.allows(Redelivery(1, 0, True, old_ms + 2, old_ms + 1, "received"))
