"""Who consumes a queue, and which consumers are gone or never delete: in the API, the metrics and the console."""

import json
from ipaddress import ip_network

import pytest
from msgspec.structs import replace

from cqs.api.auth.authenticator import Proxies
from cqs.api.verbs import receive
from cqs.model.identity import Role
from cqs.model.queue import Redrive
from cqs.node.consumer_watch import CHECK_S, ConsumerWatch
from cqs.node.statistics import Sampler, snapshot
from cqs.service import revisibility
from cqs.service.delete import delete
from cqs.telemetry.metrics import consumers, declarations
from tests.console.desk import make_desk
from tests.protocol.measured import measured_bench
from tests.protocol.world import json_request, make_world
from tests.support.cluster import Town

STEP_MS = int(1_000 * CHECK_S)


class Node:
    """A node with its API and its watch."""

    def __init__(self, world):
        self.world, self.bench, self.engine = world, world.bench, world.bench.engine
        self.watch, self.found = ConsumerWatch(self.engine), self.engine.metrics.consumers

    async def call(self, action, queue, host="10.0.0.1", agent="Boto3/1.40 app/shop", more=(), **members):
        body = json.dumps({"QueueUrl": queue.name, **members}).encode()
        request = replace(json_request(action, body, (b"User-Agent", agent.encode()), *more), peer=host)
        reply = await self.world.dispatcher.dispatch(request)
        return json.loads(reply.body or b"{}")

    async def take(self, queue, **options):
        """Sends a message, and returns the receipt handle of a receive."""
        await self.bench.send(queue, "job")
        return (await self.call("ReceiveMessage", queue, **options))["Messages"][0]["ReceiptHandle"]

    async def list(self, queue, *names):
        return [tuple(map(one.get, names)) for one in (await self.call("ListConsumers", queue))["Consumers"]]

    async def check(self):
        await revisibility.step(self.engine)
        await Sampler(self.engine).sample()
        await self.watch.step()

    async def pass_s(self, span_s):
        for _ in range(1_000 * span_s // STEP_MS):
            self.bench.clock.advance_ms(STEP_MS)
            await self.check()


@pytest.fixture
async def node():
    return Node(await make_world(bench=await measured_bench()))


@pytest.fixture
async def desk(node):
    made = await make_desk(bench=node.bench)
    yield made
    await made.client.close()


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        (b"Boto3/1.40.0 md/Botocore#1.40.0 ua/2.1 m/Z,b app/shop-2 Botocore/1.40.0", ("Boto3/1.40.0", "shop-2")),
        (b"my-prefix aws-sdk-java/2.31.0 md/io#sync app/shop", ("aws-sdk-java/2.31.0", "shop")),
        (b"curl/8.5", ("curl/8.5", "")),
        (b"\x1b[2J\xff" + b"x" * 9_000, ("?[2J?" + "x" * 59, "")),
        (b"", ("", "")),
    ],
    ids=range(5),
)
def test_a_user_agent_gives_the_sdk_and_the_application(header, expected):
    assert consumers.read_agent(header) == expected


async def test_the_list_counts_what_each_consumer_receives_deletes_and_holds(node):
    queue = node.world.standard
    first, second, _ = [await node.take(queue) for _ in range(3)]
    await node.take(queue, host="10.0.0.7", VisibilityTimeout=5)
    await node.call("DeleteMessage", queue, ReceiptHandle=first)
    await node.call("DeleteMessage", queue, ReceiptHandle="wrong")
    entries = [{"Id": "a", "ReceiptHandle": "wrong"}, {"Id": "b", "ReceiptHandle": second}]
    await node.call("DeleteMessageBatch", queue, Entries=entries)
    await node.bench.send(queue, "job")
    await node.call("PopMessages", queue, host="10.0.0.8")
    names = "Address", "ReceivesPerMinute", "DeletesPerMinute", "Held"

    assert await node.list(queue, *names) == [("10.0.0.1", 3, 2, 1), ("10.0.0.7", 1, 0, 1), ("10.0.0.8", 1, 1, 0)]
    await node.pass_s(90)
    assert {row[1:] for row in await node.list(queue, *names)} == {(0, 0, 0)}


@pytest.mark.parametrize("held", [1, 3, 9])
async def test_messages_that_were_deleted_elsewhere_are_not_held(node, monkeypatch, held):
    monkeypatch.setattr("cqs.node.consumers.BROWSED_MAX", 2)
    queue = node.world.standard
    for handle in [await node.take(queue) for _ in range(9)][held:]:
        await delete(node.engine, queue, handle)

    assert await node.list(queue, "Held") == [(held,)]


async def test_only_a_trusted_proxy_names_the_address(node):
    node.world.dispatcher._proxies = Proxies([ip_network("10.9.0.0/16")])
    for host, client in (("10.9.0.1", b"10.0.0.2"), ("10.9.0.1", b"10.0.0.3"), ("10.0.0.4", b"10.0.0.5")):
        await node.call("ReceiveMessage", node.world.standard, host, more=[(b"X-Forwarded-For", client)])

    assert await node.list(node.world.standard, "Address") == [("10.0.0.2",), ("10.0.0.3",), ("10.0.0.4",)]


async def test_every_table_is_bounded_and_empties(node, monkeypatch):
    for module, name in ((consumers, "SOURCES_MAX"), (consumers, "HANDLES_MAX"), (receive, "HANDLES_MAX")):
        monkeypatch.setattr(module, name, 8)
    monkeypatch.setattr(consumers, "PER_QUEUE_MAX", 20)
    queue = node.world.standard
    for number in range(40):
        await node.take(queue, agent=f"x/{number}", VisibilityTimeout=9_000)
    assert len(await node.list(queue)) == consumers.PER_HOST_MAX + 1
    for number in range(40):
        await node.call("ReceiveMessage", queue, f"10.1.0.{number}")

    assert len(await node.list(queue)) == 21
    assert max(len(node.found.by_source), len(node.found.by_handle)) <= 8
    await node.check()
    node.bench.clock.advance_ms(3_600_000)
    await node.check()
    assert (node.found.by_uid, node.found.by_source, node.found.by_handle) == ({}, {}, {})


async def test_a_dead_letter_names_its_last_consumer_as_text(node, desk):
    dead = await node.bench.create("dead")
    queue = await node.bench.create("work", redrive=Redrive(dead.arn, 2))
    await node.take(queue, VisibilityTimeout=0)
    node.bench.clock.advance_ms(5)
    (message,) = (await node.call("ReceiveMessage", queue, "10.0.0.7", "x app/<b>", VisibilityTimeout=0))["Messages"]
    await node.call("ReceiveMessage", queue)

    last = (await node.call("ListConsumers", dead, MessageId=message["MessageId"]))["LastReceive"]
    assert (last["Address"], last["Application"]) == ("10.0.0.7", "<b>")
    page = await desk.get(f"/q/{dead.account}/dead/messages/{message['MessageId']}")
    assert "Last received by a client at 10.0.0.7 (<b>, x)" in page.words
    await desk.add_user("reader", Role.READ_ONLY)
    await desk.log_in("reader")
    words = (await desk.get(f"/q/{dead.account}/work/consumers")).words
    assert "<b>" in words
    assert "10.0.0.7" not in words


async def test_nobody_polls_is_reported_only_where_a_consumer_is_missed(node, desk):
    create = node.bench.create
    gone, busy, dead, archive, unused = [await create(name) for name in ("gone", "busy", "dead", "archive", "unused")]
    paused = await create("paused", {"cqs:paused": "true"})
    await create("source", {"cqs:archive": "archive"}, redrive=Redrive(dead.arn, 2))
    await node.take(busy, VisibilityTimeout=400)
    for queue in (gone, dead, archive, paused):
        await node.call("ReceiveMessage", queue)
    await node.pass_s(60)
    for queue in (gone, busy, dead, archive, paused, unused):
        await node.bench.send(queue, "job")

    await node.pass_s(165)
    assert not node.found.unpolled
    await node.pass_s(45)
    assert (await snapshot(node.engine)).gauges[declarations.QUEUE_UNPOLLED].keys() == {(gone.account, "gone")}
    assert "gone: 1 message waits, and nobody has polled for at least 3 min" in (await desk.get("/")).words
    await node.pass_s(180)
    assert node.found.unpolled.keys() == {gone.uid, busy.uid}
    await node.call("ReceiveMessage", gone, VisibilityTimeout=0)
    await node.check()
    assert node.found.unpolled.keys() == {busy.uid}


async def test_a_restart_gives_consumers_time_and_hides_no_dead_one(node):
    queue = node.world.standard
    await node.call("ReceiveMessage", queue)
    await node.bench.send(queue, "job")
    await node.pass_s(150)
    node.engine.metrics.consumers = consumers.Consumers()
    restarted = Node(node.world)

    await restarted.pass_s(180)
    assert not restarted.found.unpolled
    await restarted.pass_s(30)
    assert restarted.found.unpolled.keys() == {queue.uid}


async def test_a_consumer_that_never_deletes_is_named_among_healthy_and_slow_ones(node, desk):
    queue = node.world.standard
    for _ in range(14):
        await node.take(queue, host="10.0.0.7", agent="Boto3/1.40 app/shop-2")
        await node.take(queue, host="10.0.0.2", VisibilityTimeout=3_600)
        await node.call("DeleteMessage", queue, ReceiptHandle=await node.take(queue))
        await node.pass_s(15)

    assert await node.list(queue, "Address", "NeverDeletes") == [
        ("10.0.0.7", True),
        ("10.0.0.1", False),
        ("10.0.0.2", False),
    ]
    assert (
        "orders: a client at 10.0.0.7 (shop-2, Boto3/1.40) receives messages and never" in (await desk.get("/")).words
    )
    handle = await node.take(queue, host="10.0.0.7", agent="Boto3/1.40 app/shop-2")
    await node.call("DeleteMessage", queue, ReceiptHandle=handle)
    await node.pass_s(15)
    assert not node.found.not_deleting


@pytest.mark.slow
async def test_all_nodes_agree_wherever_consumers_call():
    town = Town()
    world = await make_world(bench=await town.node("a"))
    a, queue, moved = Node(world), world.standard, await world.bench.create("moved")
    b = Node(await make_world(bench=await town.node("b")))
    await town.beat()

    async def pass_round():
        await town.pass_ms(STEP_MS)
        for one in (a, b):
            await town.wait_for(one.check())

    await a.call("ReceiveMessage", moved)
    await a.bench.send_batch(moved, *"m" * 10)
    for _ in range(15):
        await b.call("DeleteMessage", queue, ReceiptHandle=await a.take(queue))
        await a.take(queue, host="10.0.0.7")
        await b.call("ReceiveMessage", moved, VisibilityTimeout=0)
        await pass_round()
        assert not a.found.unpolled

    for one in (a, b):
        rows = await town.wait_for(one.list(queue, "Address", "NeverDeletes", "DeletesPerMinute", "Held"))
        assert [(*row[:2], row[2] > 0, row[3] > 0) for row in rows] == [
            ("10.0.0.7", True, False, True),
            ("10.0.0.1", False, True, False),
        ]
    for _ in range(15):
        await pass_round()
    assert moved.uid in a.found.unpolled.keys() & b.found.unpolled.keys()
    assert (await town.wait_for(a.call("ListConsumers", queue), "a"))["SilentNodes"] == 1
