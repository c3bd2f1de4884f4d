"""No two pops return the same message, whatever happens between their steps."""

import asyncio
from contextlib import suppress

import msgspec
import pytest

from cqs.cache.interface import Entry
from cqs.cache.router import POSTPONED_S_MAX
from cqs.coherence.paths.pop_path import LEASE_MS
from cqs.errors import AccessDenied, CacheUnavailable, OutcomeUnknown, StoreUnavailable, UnsupportedOperation
from cqs.model.queue import Redrive
from cqs.model.sharding.server_list import ServerState
from cqs.model.sharding.shard import shard_of
from cqs.service import delete, receive, tags
from cqs.store.memory import MemoryStore
from tests.support.cluster import PLACE, Town, two_datacenters, two_nodes
from tests.support.engine import make_bench, no_pause, sleeping
from tests.support.waiting import yield_until

SINGLE = {"cqs:delivery": "single"}
POP = receive.ReceiveRequest(10, wait_ms=0, is_pop=True)
both_kinds = pytest.mark.parametrize("name", ["orders", "orders.fifo"])


async def pop(bench, queue, count_max=10, is_wanted=lambda: True):
    request = msgspec.structs.replace(POP, count_max=count_max)
    return [one.message.body for one in await receive.receive(bench.engine, queue, request, is_wanted)]


async def start_pop(bench, queue, backend, call, count_max=10):
    """Runs a pop up to its next such call. Returns a function that lets it finish."""
    original, reached, gate = getattr(backend, call), [], asyncio.Event()

    async def held(*args):
        setattr(backend, call, original)
        reached.append(call)
        await gate.wait()
        return await original(*args)

    setattr(backend, call, held)
    task = asyncio.create_task(pop(bench, queue, count_max))
    await yield_until(lambda: bool(reached))

    async def finish():
        gate.set()
        return await task

    return finish


async def refill(town, bench, queue):
    await town.cache.drop(shard_of(queue))
    await bench.engine.coherence.filler.fill_for_peek(queue)


@both_kinds
@pytest.mark.parametrize("first", [0, 1])
async def test_of_two_pops_around_a_flush_exactly_one_delivers(name, first):
    town, a, b, queue = await two_nodes(name)
    await a.send(queue, "m")
    pops = [await start_pop(a, queue, town.store, "delete")]
    await refill(town, b, queue)
    pops.append(await start_pop(b, queue, town.store, "delete"))

    assert [await pops[first](), await pops[1 - first]()] == [["m"], []]
    assert await a.stored(queue) == []


async def abandon_mark(town, bench, queue):
    """The node dies with a message that the cache lacks, and node b becomes the leader."""
    town.cache.fail("put", CacheUnavailable("no response"))
    await bench.send(queue, "uncached")
    town.shared.leaders.clear()
    await town.kill("a")
    await town.beat("b")
    assert town.nodes["b"].engine.cluster.maintenance.is_held


@both_kinds
async def test_the_refill_after_a_nodes_death_costs_a_slow_pop_no_message(name):
    town, a, b, queue = await two_nodes(name)
    await b.send(queue, "m", "n")
    finish = await start_pop(b, queue, town.store, "delete", 1)
    await abandon_mark(town, a, queue)
    for _ in range(5):
        town.clock.advance_ms(1_000)
        await town.beat("b")
    assert not town.shared.marks

    assert await finish() == ["m"]

    await town.beat("b")
    await b.engine.coherence.filler.fill_for_peek(queue)
    assert sorted(await pop(b, queue)) == ["n", "uncached"]


async def test_a_leader_that_cannot_drop_the_shard_stops_no_pops():
    town, a, b, queue = await two_nodes()
    await b.send(queue, "m")
    town.cache.fail("drop", CacheUnavailable("refused"), times=100)

    await abandon_mark(town, a, queue)

    assert town.shared.marks
    assert await pop(b, queue) == ["m"]


@both_kinds
@pytest.mark.parametrize("step", ["store.filter_stored", "store.delete", "cache.remove"])
@pytest.mark.parametrize("events", ["drop", "drop repair", "drop fill", "drop fill repair", "drop fill pop drop"])
async def test_message_is_popped_once_whenever_its_shard_is_dropped(name, step, events):
    town, a, b, queue = await two_nodes(name)
    await a.send(queue, "m")
    (message,) = await a.stored(queue)
    backend, call = step.split(".")
    finish, popped = await start_pop(a, queue, getattr(town, backend), call), []

    for event in events.split():
        if event == "drop":
            await town.cache.drop(shard_of(queue), keeps_pops=True)
        elif event == "fill":
            await b.engine.coherence.filler.fill(queue)
        elif event == "repair":
            await b.engine.coherence.repair.reconcile(queue, [message.address])
        else:
            popped += await pop(b, queue)
    popped += await finish()
    await b.engine.coherence.filler.fill(queue)

    assert popped + await pop(b, queue) == ["m"]


@both_kinds
@pytest.mark.parametrize("is_suspect", [False, True])
async def test_pop_from_before_a_drop_leaves_the_message_to_the_pop_that_deleted_it(name, is_suspect, monkeypatch):
    town, a, b, queue = await two_nodes(name)
    await a.send(queue, "m")
    monkeypatch.setattr(
        a.engine.coherence.marks, "is_suspect", lambda _, taken_s=None: is_suspect and taken_s is not None
    )
    earlier = await start_pop(a, queue, town.store, "filter_stored")
    await refill(town, b, queue)
    later = await start_pop(b, queue, town.cache, "remove")

    assert [await earlier(), await later()] == [[], ["m"]]


async def test_pop_that_cannot_register_deletes_nothing():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "m")
    town.cache.fail("register_pop", CacheUnavailable("no response"), is_done=True)

    assert [await pop(a, queue), await pop(b, queue)] == [[], ["m"]]


async def test_pop_that_loses_one_message_delivers_the_others():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "m", "n", "o")
    finish = await start_pop(a, queue, town.store, "delete")
    await refill(town, b, queue)

    taken = await pop(b, queue, 1)

    assert len(taken) == 1
    assert sorted(taken + await finish()) == ["m", "n", "o"]


@both_kinds
@pytest.mark.parametrize("step", ["filter_stored", "delete"])
async def test_pop_that_is_paused_past_its_lease_delivers_nothing(name, step):
    town, a, b, queue = await two_nodes(name)
    await a.send(queue, "m")
    (message,) = await a.stored(queue)
    finish = await start_pop(a, queue, town.store, step)
    await town.pass_ms(LEASE_MS, is_working=False)
    await town.cache.reveal(shard_of(queue), queue.settings.retention_ms, 10)
    assert await pop(b, queue) == ["m"]
    await put_back(town, queue, message)

    assert await finish() == []


async def put_back(town, queue, message):
    """As a late put, an old page of a fill or a server with old data would, where no tombstone is left."""
    shard = shard_of(queue)
    await town.cache.drop(shard)
    epoch = await town.cache.begin_fill(shard, queue.settings.retention_ms)
    entry = Entry(
        address=message.address,
        sent_ms=message.sent_ms,
        group=message.group,
        sequence=message.sequence,
        message=message,
    )
    assert await town.cache.fill(shard, epoch, [entry], is_last=True)


@both_kinds
async def test_popped_message_that_returns_to_the_cache_is_removed_not_delivered(name):
    town, a, b, queue = await two_nodes(name)
    await a.send(queue, "m")
    (message,) = await a.stored(queue)
    assert await pop(a, queue) == ["m"]
    await put_back(town, queue, message)
    await a.send(queue, "n")

    assert await pop(b, queue, 1) == ["n"]
    assert await town.cache.lookup(shard_of(queue), [message.address]) == [None]


@pytest.mark.parametrize("is_done", [False, True])
async def test_message_whose_remove_is_not_confirmed_is_lost_and_reported(is_done):
    town, a, b, queue = await two_nodes()
    await a.send(queue, "m")
    town.cache.fail("remove", CacheUnavailable("no response"), is_done=is_done)

    assert await pop(a, queue) == []

    assert a.listener.names() == ["sent", "given_back", "deleted", "received_nothing"]
    await town.pass_ms(LEASE_MS, is_working=False)
    await town.cache.reveal(shard_of(queue), queue.settings.retention_ms, 10)
    assert await pop(b, queue) == []


async def send_unconfirmed(town, bench, queue, body):
    """The cache has the message, but the node has it as dirty."""
    town.cache.fail("put", CacheUnavailable("no response"), is_done=True)
    await bench.send(queue, body)
    assert shard_of(queue) in bench.engine.coherence.dirty


async def test_repair_leaves_a_deleted_message_to_the_pop_that_holds_it():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "first")
    assert await pop(a, queue) == ["first"]
    await send_unconfirmed(town, a, queue, "m")
    finish = await start_pop(b, queue, town.cache, "remove")

    await a.engine.coherence.repair.step()

    assert shard_of(queue) not in a.engine.coherence.dirty
    assert await finish() == ["m"]
    assert (await a.counts(queue)).in_flight == 0


async def test_handoff_removes_what_its_sender_deleted_and_leaves_the_rest_to_a_pop():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "deleted")
    (held,) = await a.receive(queue)
    await send_unconfirmed(town, a, queue, "m")
    finish = await start_pop(b, queue, town.cache, "remove")
    town.cut(PLACE, "a")

    await town.wait_for(delete.delete(a.engine, queue, held.handle), is_working=False)
    await town.pass_ms(3_000, is_working=False)

    assert shard_of(queue) not in a.engine.coherence.dirty
    assert await finish() == ["m"]
    assert (await b.counts(queue)).in_flight == 0


async def test_repair_removes_a_deleted_message_that_nobody_holds():
    town, a, _, queue = await two_nodes()
    await a.send(queue, "first")
    assert await pop(a, queue) == ["first"]
    await send_unconfirmed(town, a, queue, "m")
    await town.store.delete(queue, [one.address for one in await a.stored(queue)])

    await a.engine.coherence.repair.step()

    assert (await a.counts(queue)).ready == 0


async def test_sweep_leaves_what_it_has_put_back_to_a_pop_that_is_quicker(monkeypatch):
    town, a, b, queue = await two_nodes()
    await a.send(queue, "first")
    assert await pop(a, queue) == ["first"]
    town.cache.fail("put", CacheUnavailable("no response"))
    await b.send(queue, "m")
    b.engine.coherence.dirty.clean_shard(shard_of(queue), b.engine.coherence.dirty.sequence)
    repair, pops = a.engine.coherence.repair, []
    reconcile = repair.reconcile

    async def then_popped(*args):
        await reconcile(*args)
        pops.append(await start_pop(b, queue, town.cache, "remove"))

    monkeypatch.setattr(repair, "reconcile", then_popped)
    await sleeping(a.engine, no_pause, a.engine.coherence.sweep.run_pass())

    assert [await finish() for finish in pops] == [["m"]]


@both_kinds
@pytest.mark.parametrize("delay_ms", [0, 2_000, LEASE_MS - 1_000])
async def test_move_task_that_begins_lets_a_pop_finish(name, delay_ms):
    town, a, b, queue = await two_nodes(name)
    await a.send(queue, "m")
    finish = await start_pop(b, queue, town.cache, "remove")
    due_ms, popped = town.clock.now_ms() + delay_ms, []

    async def pause(ms):
        town.clock.advance_ms(ms)
        if town.clock.now_ms() >= due_ms:
            popped.extend(await finish())

    await sleeping(a.engine, pause, a.engine.coherence.abandoned_moves.remove_moved(queue))

    assert popped == ["m"]


async def test_move_task_that_begins_spares_a_pop_of_what_it_saw_under_an_earlier_lease(monkeypatch):
    town, a, b, queue = await two_nodes()
    await a.send(queue, "m")
    held, pops, popped = await a.receive(queue), [], []

    async def filter_after_a_pop(*args):
        monkeypatch.undo()
        await receive.release(a.engine, queue, held)
        pops.append(await start_pop(b, queue, town.cache, "remove"))
        return await town.store.filter_stored(*args)

    async def pause(_):
        popped.extend(await pops.pop()())

    monkeypatch.setattr(town.store, "filter_stored", filter_after_a_pop)
    await sleeping(a.engine, pause, a.engine.coherence.abandoned_moves.remove_moved(queue))

    assert popped == ["m"]


@both_kinds
@pytest.mark.parametrize("left_ms", [0, 1])
async def test_moved_message_stays_hidden_while_a_move_task_waits_for_pops(name, left_ms):
    town, a, _, queue = await two_nodes(name)
    await a.send(queue, "m")
    (held,) = await a.receive(queue, visibility_ms=1_000)
    await town.store.delete(queue, [held.message.address])
    town.clock.advance_ms(1_000 - left_ms)

    async def pause(ms):
        town.clock.advance_ms(ms)
        assert (await town.cache.reveal(shard_of(queue), queue.settings.retention_ms, 10)).visible == 0

    await sleeping(a.engine, pause, a.engine.coherence.abandoned_moves.remove_moved(queue))

    assert await town.cache.lookup(shard_of(queue), [held.message.address]) == [None]


@pytest.mark.parametrize(("stall_s", "bodies"), [(0, ["m"]), (3, ["m"]), (POSTPONED_S_MAX + 1, [])])
async def test_shard_moves_to_another_server_only_after_its_pop_unless_that_stalls_too_long(stall_s, bodies):
    town = Town("x", "y")
    a = await town.node("a")
    queue = await town.create_on("x", a)
    await a.send(queue, "m")
    finish = await start_pop(a, queue, town.store, "delete")
    await town.set_state("x", ServerState.REMOVED)
    await town.beat()

    await town.pass_ms(int(stall_s * 1_000), is_working=False)

    assert await finish() == bodies
    await town.beat()
    assert a.router.locate(shard_of(queue)).name == "y"


async def test_node_without_its_lease_does_not_trust_a_place_that_still_answers():
    town = Town("x", "y")
    a = await town.node("a")
    queue = await a.create("orders")
    await town.beat()
    await a.send(queue, "m", "n")
    finish = await start_pop(a, queue, town.store, "delete", 1)
    town.clock.advance_ms(5_000)
    a.engine.cluster.router.is_store_failing = True

    assert await finish() == []
    assert await pop(a, queue) == []
    await town.beat()
    assert await pop(a, queue) == ["n"]


@both_kinds
@pytest.mark.parametrize("is_renewed", [True, False])
async def test_pop_waits_for_a_heartbeat_that_is_as_slow_as_its_delete(name, is_renewed, monkeypatch):
    town = Town("x", "y")
    a = await town.node("a")
    queue = await a.create(name)
    await town.beat()
    await a.send(queue, "m")
    finish = await start_pop(a, queue, town.store, "delete")
    town.clock.advance_ms(4_500)
    if is_renewed:
        monkeypatch.setattr(a.engine.clock, "sleep", lambda _: town.beat())

    assert await finish() == ["m"] * is_renewed


async def test_node_that_failed_to_renew_its_lease_begins_no_pop():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "m", "n")
    a.engine.cluster.router.is_store_failing = True

    assert await pop(a, queue) == []
    assert await pop(b, queue, 1) == ["m"]
    await town.beat()
    assert await pop(a, queue) == ["n"]


@pytest.mark.parametrize("fault", ["absent", "dirty", "unreachable"])
async def test_store_never_serves_a_pop(fault):
    town, a, _, queue = await two_nodes()
    await a.send(queue, "m")
    if fault == "absent":
        await town.cache.drop(shard_of(queue))
    elif fault == "dirty":
        a.engine.coherence.dirty.add(shard_of(queue), [1])
        await town.make_known(queue, "a")
    else:
        await town.lose_cache(queue)

    assert await pop(a, queue) == []
    assert [one.body for one in await a.stored(queue)] == ["m"]


@both_kinds
@pytest.mark.parametrize(
    ("call", "error"), [("filter_stored", StoreUnavailable), ("delete", StoreUnavailable), ("delete", OutcomeUnknown)]
)
async def test_pop_that_fails_before_its_delete_gives_the_message_back(name, call, error):
    town, a, b, queue = await two_nodes(name)
    await a.send(queue, "m")
    town.store.fail(call, error("down"))

    with pytest.raises(error):
        await pop(a, queue)

    assert await pop(b, queue) == ["m"]


async def test_client_that_is_gone_or_no_longer_allowed_pops_nothing():
    _, a, b, queue = await two_nodes()
    await a.send(queue, "m")

    def deny():
        raise AccessDenied("no longer")

    assert await pop(a, queue, is_wanted=lambda: False) == []
    with pytest.raises(AccessDenied):
        await pop(a, queue, is_wanted=deny)
    assert await pop(b, queue) == ["m"]


@both_kinds
@pytest.mark.parametrize(
    ("call", "error", "is_lost"),
    [
        ("client", AccessDenied, False),
        ("delete", StoreUnavailable, False),
        ("delete", OutcomeUnknown, False),
        ("remove", CacheUnavailable, True),
    ],
)
async def test_only_a_deleted_message_is_reported_as_lost_to_its_pop(name, call, error, is_lost, monkeypatch):
    """The audit excuses the loss of a message that was given back with `is_pop`."""
    town, a, _, queue = await two_nodes(name)
    await a.send(queue, "m")
    given_back = []
    monkeypatch.setattr(a.listener, "given_back", lambda _, received: given_back.extend(received))
    if call != "client":
        (town.store if call == "delete" else town.cache).fail(call, error("down"))

    with suppress(error):
        assert await pop(a, queue, is_wanted=lambda: call != "client") == []

    assert [one.is_pop for one in given_back] == [is_lost]
    assert len(await a.stored(queue)) == (0 if is_lost else 1)


async def test_release_does_not_bring_a_popped_message_back():
    bench = await make_bench()
    queue = await bench.create("orders", SINGLE)
    await bench.send(queue, "m")

    await receive.release(bench.engine, queue, await bench.receive(queue))

    assert bench.listener.names() == ["sent", "received", "deleted", "given_back"]
    assert await bench.bodies(queue) == await (await bench.restart()).bodies(queue) == []


@pytest.mark.parametrize(
    ("name", "more"), [("q", {}), ("q.fifo", {}), ("q", {"cqs:pool": "true"}), ("q", {"cqs:shards": "4"})]
)
async def test_deleting_what_was_popped_does_nothing(name, more):
    bench = await make_bench()
    queue = await bench.create(name, SINGLE | more)
    for number in range(8):
        await bench.send(queue, str(number), producer=str(number))
    deliveries = [one for _ in range(8) for one in await bench.receive(queue, visibility_ms=0)]
    heard = list(bench.listener.heard)
    bench.store.fail("delete", AssertionError("no write is needed"))

    assert await delete.delete_batch(bench.engine, queue, [one.handle for one in deliveries]) == [None] * 8

    assert sorted(one.message.body for one in deliveries) == list("01234567")
    assert (bench.listener.heard, await bench.stored(queue)) == (heard, [])


async def test_pop_delivers_a_message_that_a_receive_would_move_to_the_dead_letter_queue():
    bench = await make_bench()
    dead = await bench.create("dead")
    queue = await bench.create("orders", redrive=Redrive(dead.arn, 1))
    await bench.send(queue, "m")
    await bench.receive(queue, visibility_ms=0)

    assert (await pop(bench, queue), await bench.stored(dead)) == (["m"], [])


async def test_all_nodes_know_the_tag_when_it_is_set_and_older_handles_still_delete():
    town, a, b, queue = await two_nodes()
    await a.send(queue, "m", "n")
    (held,) = await a.receive(queue, 1)

    await town.wait_for(tags.tag(a.engine, queue, SINGLE), is_working=False)

    queue = b.engine.registry.get(queue.key)
    assert await b.bodies(queue) == ["n"]
    await delete.delete(b.engine, queue, held.handle)
    assert await b.stored(queue) == []
    await sleeping(b.engine, no_pause, tags.untag(b.engine, queue, list(SINGLE)))
    assert not b.engine.registry.get(queue.key).is_single_delivery


async def test_a_feature_of_queues_is_refused_while_a_node_lacks_it():
    town, a, b, queue = await two_nodes()
    b.engine.cluster.membership.me = msgspec.structs.replace(b.engine.cluster.membership.me, features=())
    await town.beat()

    with pytest.raises(UnsupportedOperation, match="these nodes: b"):
        await tags.tag(a.engine, queue, SINGLE)


async def test_two_data_centres_are_refused_unless_deletes_reach_both():
    _, one, _, queue = await two_datacenters()

    for refused in (pop(one, queue), tags.tag(one.engine, queue, SINGLE), one.create("new", SINGLE)):
        with pytest.raises(UnsupportedOperation, match='cassandra_writes = "each"'):
            await refused


async def test_former_home_that_has_not_heard_of_the_move_delivers_nothing(monkeypatch):
    monkeypatch.setattr(MemoryStore, "reads_confirm", False)
    town, one, two, queue = await two_datacenters()
    await one.send(queue, "m", "n")
    assert await pop(two, queue) == []
    assert await pop(one, queue, 1) == ["m"]
    finish = await start_pop(one, queue, town.store, "delete")

    assert await two.engine.cluster.homes.take(shard_of(queue))

    assert await finish() == []
