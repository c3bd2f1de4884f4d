"""Nodes that share no cache never serve at the same time. A node is paused while the test sends no heartbeat for it."""

import asyncio

import msgspec
import pytest

from cqs.api.auth.access import OpenAccess
from cqs.api.auth.cors import Origins
from cqs.api.dispatch import Dispatcher
from cqs.api.request import RequestIds
from cqs.api.urls import BaseUrls
from cqs.cluster.membership import NODE_TTL_MS
from cqs.errors import CannotStart, ServiceUnavailable, StoreUnavailable
from cqs.model.features import NAMES
from cqs.node import heartbeat
from cqs.service.receive import ReceiveRequest, receive
from cqs.store.coordination import MemoryCoordination, Node
from tests.protocol.world import json_request
from tests.support.cluster import Town, configure
from tests.support.engine import _slowly
from tests.support.waiting import yield_until

KINDS = {
    "memory": {"has_redis": False},
    "redis": {"configured": configure(1, "shared")},
    "spawn": {"configured": configure(1, "socket 1"), "private_cache": "socket 1"},
    "other spawn": {"configured": configure(1, "socket 2"), "private_cache": "socket 2"},
}
pairs = pytest.mark.parametrize(
    ("first", "second"),
    [
        ("memory", "memory"),
        ("memory", "redis"),
        ("redis", "memory"),
        ("spawn", "redis"),
        ("redis", "spawn"),
        ("spawn", "memory"),
        ("spawn", "other spawn"),
    ],
)


@pytest.fixture
def town():
    return Town("shared", "socket 1", "socket 2")


def pause(town, name):
    node = town.nodes.pop(name)
    town.clock.advance_ms(NODE_TTL_MS)
    return node


async def wake(town, node):
    town.nodes[node.engine.cluster.name] = node
    await town.pass_ms(5_000)


async def stop(town, name):
    await heartbeat.leave(town.nodes.pop(name).engine)


async def drain(town, node, queue):
    """A node first reads the dirty marks, and then its first receive starts the fill."""
    bodies = []
    for _ in range(3):
        bodies += await town.wait_for(node.drain(queue))
        await town.pass_ms(2_000)
    return bodies


async def call_api(node):
    engine = node.engine
    dispatcher = Dispatcher(engine, OpenAccess(), RequestIds(engine.rng), origins=Origins(), base_urls=BaseUrls())
    return (await dispatcher.dispatch(json_request("ListQueues", b"{}"))).status


@pairs
async def test_a_newcomer_does_not_start_and_does_not_disturb(town, first, second):
    a = await town.node("a", **KINDS[first])
    queue = await a.create("orders.fifo")
    await a.send(queue, "one")
    servers = town.stored

    with pytest.raises(CannotStart, match="node a serves"):
        await town.node("b", **KINDS[second])

    assert (town.stored, await a.bodies(queue)) == (servers, ["one"])


async def test_a_newcomer_of_the_same_name_is_another_node(town):
    await town.node("a", has_redis=False)
    town.clock.advance_ms(1)

    with pytest.raises(CannotStart):
        await town.node("a", has_redis=False)


async def test_the_workers_of_a_server_share_its_private_redis(town):
    a, b = await town.node("a-1", **KINDS["spawn"]), await town.node("a-2", **KINDS["spawn"])
    queue = await a.create("orders.fifo", known_to=[b])
    await a.send(queue, "one")
    await town.beat()

    assert await b.bodies(queue) == ["one"]


@pairs
@pytest.mark.parametrize("head_start", range(4))
async def test_of_two_that_start_together_one_serves(monkeypatch, first, second, head_start):
    town = Town()
    for call in ("beat", "nodes", "lead"):
        monkeypatch.setattr(MemoryCoordination, call, _slowly(getattr(MemoryCoordination, call)))

    async def sleep(duration_s):
        end_s = town.clock.monotonic_s() + duration_s
        while town.clock.monotonic_s() < end_s:
            town.clock.advance_ms(10)
            await asyncio.sleep(0)

    town.clock.sleep = sleep

    async def start(name, kind, turns):
        for _ in range(turns):
            await asyncio.sleep(0)
        node = await town.node(name, **{key: value for key, value in KINDS[kind].items() if key != "configured"})
        beating.append(heartbeat.build_loops(node.engine)[0].start())
        return node

    beating = []
    ends = await asyncio.gather(start("a", first, 0), start("b", second, head_start), return_exceptions=True)
    for task in beating:
        task.cancel()

    assert [type(one) for one in ends].count(CannotStart) == 1
    assert [await call_api(node) for node in town.nodes.values()] == [200]


@pairs
@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
@pytest.mark.parametrize("do_they_meet", [True, False])
async def test_a_node_that_wakes_waits_for_its_successor_and_forgets_its_cache(town, first, second, name, do_they_meet):
    a = await town.node("a", **KINDS[first])
    queue = await a.create(name)
    await a.send(queue, "deleted")
    pause(town, "a")
    b = await town.node("b", **KINDS[second])
    assert await drain(town, b, queue) == ["deleted"]
    await b.send(queue, "new")

    if do_they_meet:
        await wake(town, a)
        with pytest.raises(ServiceUnavailable, match="Node b serves"):
            await a.receive(queue)
        assert (await call_api(a), await call_api(b)) == (503, 200)
        await town.pass_ms(20_000)
        assert (a.engine.cluster.leadership.is_held, b.engine.cluster.leadership.is_held) == (False, True)
    await stop(town, "b")
    await wake(town, a)

    assert await drain(town, a, queue) == ["new"]
    assert await call_api(a) == 200


@pytest.mark.parametrize("kind", ["memory", "spawn"])
@pytest.mark.parametrize("is_suspended", [False, True], ids=["process paused", "machine suspended"])
async def test_a_node_that_wakes_serves_nothing_before_its_next_heartbeat(town, kind, is_suspended):
    a = await town.node("a", **KINDS[kind])
    queue = await a.create("orders")
    await a.send(queue, "one")

    if is_suspended:
        town.clock.set_ms(town.clock.now_ms() + NODE_TTL_MS)
    else:
        town.clock.advance_ms(NODE_TTL_MS)

    assert await call_api(a) == 503
    for call in (a.receive(queue), a.send(queue, "two")):
        with pytest.raises(ServiceUnavailable):
            await call
    await town.pass_ms(5_000)
    assert await drain(town, a, queue) == ["one"]


async def test_a_waiting_receive_ends_when_heartbeats_fail(town):
    a = await town.node("a", has_redis=False)
    queue = await a.create("orders")
    poll = asyncio.create_task(receive(a.engine, queue, ReceiveRequest(1, wait_ms=20_000), lambda: True))
    await yield_until(lambda: len(a.engine.waiters) == 1)

    async def refuse(*_):
        raise StoreUnavailable("cut off")

    a.engine.cluster.coordination.now_ms = refuse
    town.clock.advance_ms(NODE_TTL_MS)
    with pytest.raises(StoreUnavailable):
        await town.beat()

    await yield_until(poll.done)
    assert isinstance(poll.exception(), ServiceUnavailable)


@pytest.mark.parametrize(("name", "call"), [("orders", "read"), ("orders.fifo", "lease")])
async def test_a_receive_that_was_under_way_delivers_nothing(town, name, call):
    queue = await (await town.node("a", has_redis=False)).create(name)
    await town.nodes["a"].send(queue, "one")
    await stop(town, "a")
    a = await town.node("a2", has_redis=False)
    await a.engine.coherence.filler.fill(queue)
    await town.beat()
    original = getattr(town.store, call)

    async def call_and_pause(*arguments):
        setattr(town.store, call, original)
        result = await original(*arguments)
        pause(town, "a2")
        b = await town.node("b", has_redis=False)
        await town.pass_ms(queue.settings.visibility_ms)
        assert await drain(town, b, queue) == ["one"]
        return result

    setattr(town.store, call, call_and_pause)
    with pytest.raises(ServiceUnavailable):
        await a.receive(queue)


async def test_a_send_that_was_under_way_is_not_overtaken_at_the_successor(town):
    a = await town.node("a", has_redis=False)
    queue = await a.create("orders.fifo")
    append = town.store.append

    async def pause_and_append(*arguments):
        town.store.append = append
        pause(town, "a")
        assert await drain(town, await town.node("b", has_redis=False), queue) == []
        await append(*arguments)

    town.store.append = pause_and_append
    await a.send(queue, "one")
    await town.nodes["b"].send(queue, "two")
    await wake(town, a)

    assert await drain(town, town.nodes["b"], queue) == ["one", "two"]


async def test_a_node_that_stands_by_deletes_no_expired_message(town):
    a = await town.node("a", has_redis=False)
    queue = await a.create("orders", retention_ms=60_000)
    await a.send(queue, "one")
    (message,) = await a.stored(queue)
    town.clock.advance_ms(60_000)

    a.engine.coherence.expiry.schedule(queue, [message.address])
    await a.engine.background.drain()

    assert await a.stored(queue) == [message]


@pytest.mark.parametrize("kind", ["memory", "redis"])
async def test_a_node_stands_by_while_an_outdated_one_that_started_later_serves(town, kind):
    a = await town.node("a", **KINDS[kind])
    queue = await a.create("orders.fifo")
    await a.send(queue, "deleted")
    old = msgspec.structs.replace(a.engine.cluster.membership.me, name="old", features=NAMES[:23])

    await MemoryCoordination(town.shared).beat(old, NODE_TTL_MS)
    await town.beat()
    assert await call_api(a) == 503
    assert "older than CQS 0.10.0: old. Upgrade" in a.engine.cluster.membership.exclusion.refusal
    await town.store.delete(queue, [one.address for one in await a.stored(queue)])
    await MemoryCoordination(town.shared).beat(msgspec.structs.replace(old, is_open=False), 1)
    await town.pass_ms(5_000)

    await a.send(queue, "new")
    assert await drain(town, a, queue) == ["new"]


async def test_nodes_that_share_redis_keep_their_cache_through_an_outage_of_the_store(town):
    a = await town.node("a", **KINDS["redis"])
    queue = await a.create("orders.fifo")
    await a.send(queue, "one")

    town.clock.advance_ms(10 * NODE_TTL_MS)
    assert await call_api(a) == 200
    await town.beat()

    assert await a.bodies(queue) == ["one"]


async def test_a_node_does_not_join_an_outdated_one_that_started_at_the_same_time(town):
    old = Node(name="old", started_ms=1, beat_ms=1, is_open=True, features=NAMES[:23])
    await MemoryCoordination(town.shared).beat(old, 60_000)

    with pytest.raises(CannotStart, match=r"older than CQS 0\.10\.0: old\. Upgrade"):
        await town.node("a", **KINDS["redis"])
