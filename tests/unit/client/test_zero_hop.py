"""Both twins against nodes that listen on loopback: who gets which call."""

import asyncio
import inspect
import json
import sys
import threading
from collections import Counter
from contextlib import AsyncExitStack, suppress
from itertools import count, islice

import msgspec
import pytest
from click.testing import CliRunner

from cqs.api.auth.access import OpenAccess
from cqs.api.auth.cors import Origins
from cqs.api.dispatch import Dispatcher
from cqs.api.request import Reply, RequestIds, index_headers
from cqs.api.urls import BaseUrls
from cqs.cli import cli
from cqs.cli.commands.endpoint import client_of
from cqs.cli.commands.pools import work
from cqs.client import AsyncClient, CallFailed, Client, caller, routing
from cqs.client.options import Settings
from cqs.consumer import App
from cqs.errors import ConfigError
from cqs.node import drain
from tests.protocol.world import ApiHarness, headers_of, json_request, make_world
from tests.support.cluster import Town
from tests.support.patching import replace_in
from tests.support.waiting import eventually
from tests.unit.client.scripted import ScriptedServer, hang_up

URL = "http://q/000000000000/orders"
FIFO_URL = f"{URL}.fifo"
FIFO_MEMBERS = {"MessageGroupId": "g", "MessageDeduplicationId": "d"}
SEND, DESCRIBE = "SendMessageBatch", "DescribeCluster"


class Listener(Dispatcher):
    """A port of an engine that counts its calls. `answers` replace those to an action."""

    def __init__(self, bench, public_url=""):
        ids = RequestIds(caller.random.Random(1))
        super().__init__(bench.engine, OpenAccess(), ids, origins=Origins(), base_urls=BaseUrls(public_url))
        self.bench, self.calls, self.heads, self.answers = bench, Counter(), [], {}
        self.running = AsyncExitStack()

    async def listen(self):
        world = ApiHarness(self.bench, self, None, None)
        self.url = f"http://127.0.0.1:{(await self.running.enter_async_context(world.listening(stop_s_max=0.1))).port}"
        return self

    def advertise(self, url):
        membership = self.bench.engine.cluster.membership
        membership.me = msgspec.structs.replace(membership.me, url=url, is_open=True)

    def submit(self, request):
        self.heads.append(request.head or index_headers(request.headers))
        action = self.heads[-1][b"x-amz-target"].decode().partition(".")[2]
        self.calls[action] += 1
        if action in self.answers:
            request.client.answer(self.answers[action])
        else:
            super().submit(request)


class Site:
    """Three nodes, and a second port of the first in the place of a load balancer."""

    def __init__(self, twin):
        self.town, self.twin, self.now_s = Town(), twin, 1_000.0
        self.listeners, self.clients, self.sending = [], [], threading.Lock()

    async def listen(self, bench):
        self.listeners.append(await Listener(bench).listen())
        return self.listeners[-1]

    async def add_node(self, name):
        node = await self.listen(await self.town.node(name))
        node.advertise(node.url)
        await self.beat()
        return node

    async def beat(self):
        await self.town.beat()
        await self.town.beat()

    def connect(self, url=None, **options):
        self.clients.append(self.twin(url or self.balancer.url, **{"environ": {}, "producer": "p"} | options))
        return self.clients[-1]

    async def send(self, client):
        """Returns who got the message, once the refresh that it may have started is over."""
        before = [one.calls[SEND] for one in self.listeners]
        with self.sending:
            await run(client.send_message, URL, "a")
        await eventually(lambda: not is_refreshing(client))
        [got] = [one for one, count in zip(self.listeners, before, strict=True) if one.calls[SEND] > count]
        return got

    async def settle(self, client):
        """One call brings the version, the next starts the refresh, and the third shows its result."""
        self.now_s += routing.REFRESH_S_MIN
        return [await self.send(client) for _ in range(3)][-1]

    def rank(self, key=b"orders p"):
        by_url = {node.url: node for node in self.nodes}
        return [by_url[url] for url in routing.Ring(dict.fromkeys(by_url, 1)).rank(key)]


async def run(method, *args, **members):
    if inspect.iscoroutinefunction(method) and isinstance(method.__self__, AsyncClient):
        return await method(*args, **members)
    return await asyncio.to_thread(method, *args, **members)


def is_refreshing(client):
    if isinstance(client, Client):
        return client._actions._refreshing.locked()
    return client._refreshing is not None and not client._refreshing.done()


def refuse(status, code):
    return Reply(status, b'{"message": "No."}', more=((b"x-amzn-query-error", f"{code};Sender".encode()),))


@pytest.fixture(params=[AsyncClient, Client])
async def site(request, monkeypatch):
    site, refresh = Site(request.param), routing.Routes.refresh

    async def refresh_after_the_send(*arguments):
        """Or its thread could finish before the send that started it has picked a node."""
        with site.sending:
            pass
        await refresh(*arguments)

    if site.twin is Client:
        monkeypatch.setattr(routing.Routes, "refresh", refresh_after_the_send)
    monkeypatch.setattr(routing, "monotonic", lambda: site.now_s)
    replace_in(monkeypatch, caller, "random.uniform", lambda *_: 0)
    monkeypatch.setattr(caller, "_DESCRIBE_S", 60)
    monkeypatch.setattr("cqs.client.options._NODE_CONNECT_S", 60)
    site.nodes = [await site.add_node(name) for name in "abc"]
    site.balancer = await site.listen(site.nodes[0].bench)
    await site.nodes[0].bench.create("orders")
    await site.beat()
    yield site
    for client in site.clients:
        await run(client.close)
    for listener in site.listeners:
        await listener.running.aclose()


async def test_messages_go_straight_to_one_node_and_other_calls_to_the_endpoint(site):
    client, first = site.connect(), site.rank()[0]
    assert await site.settle(client) is first
    assert [one.calls[DESCRIBE] for one in site.listeners] == [1, 1, 1, 1]
    for one in site.listeners:
        one.calls.clear()

    site.now_s += 10
    await site.send(client)
    [message] = await run(client.receive_message, URL)
    await run(client.delete_message, URL, message.receipt_handle)

    assert (await run(client.get_queue_url, "orders")).startswith(site.balancer.url)
    assert first.calls == {SEND: 1, "ReceiveMessage": 1, "DeleteMessageBatch": 1}
    assert sum(one.calls.total() for one in site.listeners) == 4
    assert first.heads[-1][b"x-cqs-producer"] == b"p"


def test_the_producers_of_one_queue_spread_over_the_nodes():
    urls = ("http://a", "http://b", "http://c")
    shares = Counter(routing._rank(urls, "orders", f"host {pid}")[0] for pid in range(300))

    assert min(shares[url] for url in urls) > 75


async def connect_to_fifo(site):
    """Six clients, of which two have each node as the first in their producer's rank."""
    await site.nodes[0].bench.create("orders.fifo")
    await site.beat()
    for node in site.nodes:
        names = (name for name in map(str, count()) if site.rank(f"orders.fifo {name}".encode())[0] is node)
        for name in islice(names, 2):
            site.connect(producer=name, attempts=1)


async def count_fifo_sends(site):
    """Each client reads the view, and then sends once alone and once in a batch. Returns who got how many calls."""
    for client in site.clients:
        await site.settle(client)
    for one in site.listeners:
        one.calls.clear()
    for client in site.clients:
        await run(client.call, "SendMessage", QueueUrl=FIFO_URL, MessageBody="a", **FIFO_MEMBERS)
        await run(client.call, SEND, QueueUrl=FIFO_URL, Entries=[{"Id": "0", "MessageBody": "a", **FIFO_MEMBERS}])
    return {one: sends for one in site.listeners if (sends := one.calls["SendMessage"] + one.calls[SEND])}


async def test_all_clients_send_to_a_fifo_queue_at_one_node_and_move_on_together(site):
    await connect_to_fifo(site)
    first, second, third = site.rank(b"orders.fifo ")
    assert await count_fifo_sends(site) == {first: 12}

    await drain.drain(first.bench.engine)
    await site.beat()
    assert await count_fifo_sends(site) == {second: 12}

    await second.running.aclose()
    assert await count_fifo_sends(site) == {third: 12}

    await drain.resume(first.bench.engine)
    await site.beat()
    assert await count_fifo_sends(site) == {first: 12}


async def test_the_receives_of_a_fifo_queue_stay_spread_over_the_nodes(site):
    await connect_to_fifo(site)
    for client in site.clients:
        await site.settle(client)
        await run(client.receive_message, FIFO_URL)

    assert [node.calls["ReceiveMessage"] for node in site.nodes] == [2, 2, 2]


async def test_a_dead_node_is_replaced_by_the_next_in_rank_and_the_last_by_the_endpoint(site):
    client = site.connect(attempts=1)
    await site.settle(client)

    for dead, heir in zip(site.rank(), [*site.rank()[1:], site.balancer], strict=True):
        await dead.running.aclose()
        assert await site.send(client) is heir


async def test_a_client_outlives_the_node_that_is_its_endpoint(site):
    first, second, third = site.rank()
    client = site.connect(first.url, attempts=1)
    await site.settle(client)

    await first.running.aclose()
    await site.town.kill(first.bench.engine.cluster.name)
    await site.beat()
    assert await site.settle(client) is second
    await drain.drain(second.bench.engine)
    await site.beat()
    assert await site.settle(client) is third


async def test_a_draining_node_is_left_and_taken_back(site):
    client, (first, second, _) = site.connect(), site.rank()
    await site.settle(client)

    await drain.drain(first.bench.engine)
    await site.beat()
    assert await site.settle(client) is second
    await drain.resume(first.bench.engine)
    await site.beat()
    assert await site.settle(client) is first


@pytest.mark.parametrize(("action", "repeats"), [("SendMessage", 0), ("PopMessages", 0), ("ReceiveMessage", 1)])
@pytest.mark.parametrize("is_lost", [False, True])
async def test_a_call_in_doubt_goes_to_the_next_node_only_if_it_may_be_repeated(site, action, repeats, is_lost):
    first, second, _ = site.rank()

    def describe(_):
        return 200, "", {"ViewVersion": "", "WorkerId": worker_id, "Ready": True}

    with ScriptedServer(describe, hang_up if is_lost else lambda _: (503, "ServiceUnavailable", {})) as failing:
        worker_id = json.loads((await first.dispatch(json_request(DESCRIBE, b"{}"))).body)["WorkerId"]
        first.advertise(failing.url)
        first.url = failing.url
        await site.beat()
        producer = next(
            name for name in map(str, range(999))
            if routing._rank(tuple(node.url for node in site.nodes), "orders", name)[:2] == [first.url, second.url]
        )  # fmt: skip
        client = site.connect(producer=producer)
        await site.send(client)
        await site.send(client)
        if repeats:
            await run(client.call, action, QueueUrl=URL)
        else:
            with pytest.raises(CallFailed) as failed:
                await run(client.call, action, QueueUrl=URL, MessageBody="a")
            assert failed.value.is_in_doubt

        assert len(failing.calls) == 2
        assert sum(one.calls[action] for one in site.listeners) == second.calls[action] == repeats
        assert await site.send(client) is second


async def test_unreachable_nodes_leave_the_client_at_the_endpoint(site):
    for node in site.nodes:
        await node.running.aclose()
    client = site.connect(attempts=1)

    assert [await site.settle(client) for _ in range(3)] == [site.balancer] * 3
    assert site.balancer.calls == {SEND: 9, DESCRIBE: 1}


async def test_another_server_at_a_nodes_address_gets_no_message(site):
    stranger = await site.listen((await make_world()).bench)
    for node in site.nodes:
        node.advertise(stranger.url)
    await site.beat()

    assert await site.settle(site.connect()) is site.balancer
    assert stranger.calls == {DESCRIBE: 1}


async def test_a_node_that_is_not_ready_is_tried_again_later(site):
    client, (first, second, _) = site.connect(), site.rank()
    membership = first.bench.engine.cluster.membership
    membership.is_cut_off = True
    assert await site.settle(client) is second

    membership.is_cut_off = False
    assert await site.settle(client) is second
    site.now_s += routing.RETRY_S
    assert await site.settle(client) is first


async def test_a_client_that_may_not_describe_the_cluster_stops_asking(site):
    site.balancer.answers[DESCRIBE] = refuse(403, "AccessDenied")
    client = site.connect()

    assert [await site.settle(client) for _ in range(3)] == [site.balancer] * 3
    assert site.balancer.calls[DESCRIBE] == 1


async def test_a_forged_version_costs_one_refresh_a_second(site):
    client, first = site.connect(), site.rank()[0]
    await site.settle(client)
    first.answers[SEND] = Reply(
        200, b'{"Successful": [{"Id": "0", "MessageId": "", "MD5OfMessageBody": ""}]}', more=((b"X-CQS-View", b"\xff"),)
    )

    assert await site.settle(client) is first
    assert [await site.send(client) for _ in range(5)] == [first] * 5
    assert site.balancer.calls[DESCRIBE] == 2


async def test_after_a_long_pause_the_endpoint_confirms_the_view_first(site):
    client = site.connect()
    await site.settle(client)
    site.now_s += routing.VIEW_S_MAX

    assert [await site.send(client) for _ in range(2)] == [site.balancer, site.rank()[0]]


async def test_an_embedded_server_gets_no_extra_call(site):
    alone = await site.listen((await make_world()).bench)

    assert await site.settle(site.connect(alone.url)) is alone
    assert alone.calls == {SEND: 3}


async def test_it_can_be_turned_off_and_is_off_for_commands(site):
    site.clients.append(client_of(site.balancer.url, {}))
    site.connect(zero_hop=False)
    site.connect(environ={"CQS_ZERO_HOP": "false"})

    assert [await site.settle(client) for client in site.clients] == [site.balancer] * 3
    assert site.balancer.calls == {SEND: 9}


def test_the_flag_of_a_worker_turns_it_off_for_all_its_clients(monkeypatch):
    monkeypatch.setenv("CQS_ZERO_HOP", "true")
    monkeypatch.setattr(work, "load_app", lambda *_: sys.exit(2))
    CliRunner().invoke(cli, ["work", "no such module", "--no-zero-hop"])

    assert not Settings("http://127.0.0.1", {}).is_zero_hop


@pytest.mark.parametrize("site", [AsyncClient], indirect=True)
async def test_jobs_are_enqueued_and_run_at_one_node(site):
    await site.nodes[0].bench.create("jobs", {"cqs:pool": "true"})
    await site.beat()
    app = App(endpoint=site.balancer.url)

    @app.task
    async def greet():
        pass

    for _ in range(50):
        await asyncio.gather(*(greet.enqueue() for _ in range(10)))
    assert await app.run_until_idle(concurrency=1) == {"completed": 500}

    actions = (SEND, "ReceiveMessage", "ChangeLeases")
    [busiest] = {max(site.listeners, key=lambda one: one.calls[action]) for action in actions}
    assert busiest in site.nodes
    for pool in list(app._producer._pools.values()):
        await pool.lifetime.aclose()


@pytest.mark.parametrize("site", [AsyncClient], indirect=True)
async def test_a_node_on_which_a_call_was_given_up_is_avoided(site):
    client, (first, second, _) = site.connect(), site.rank()
    await site.settle(client)
    call = asyncio.create_task(client.call("ReceiveMessage", QueueUrl=URL, WaitTimeSeconds=20))
    await asyncio.sleep(0)
    call.cancel()
    with suppress(asyncio.CancelledError):
        await call

    assert await site.send(client) is second
    assert await site.settle(client) is first


@pytest.mark.parametrize("site", [AsyncClient], indirect=True)
async def test_the_view_has_one_entry_for_the_workers_of_a_node_and_none_for_the_public_url(site):
    a, b, c = site.nodes
    b.advertise(a.url)
    await drain.drain(b.bench.engine)
    await site.beat()
    behind = Listener(a.bench, public_url=c.url)

    asked = await behind.dispatch(json_request(DESCRIBE, b"{}", (b"X-CQS-View", b"any")))
    view = json.loads(asked.body)

    assert [(node["Url"], len(node["WorkerIds"]), node["Draining"]) for node in view["Nodes"]] == [(a.url, 2, True)]
    assert headers_of(asked)["x-cqs-view"] == view["ViewVersion"]
    assert "x-cqs-view" not in headers_of(await behind.dispatch(json_request(DESCRIBE, b"{}")))


@pytest.mark.parametrize(
    ("given", "named", "is_admitted"),
    [
        ("http://sqs.example", "http://10.0.0.1:9324", True),
        ("http://sqs.example", "https://node.example", True),
        ("https://sqs.example", "https://node.example", True),
        ("http://localhost:1", "http://127.0.0.1:2", True),
        ("https://sqs.example", "http://node.example", False),
        *[
            ("http://sqs.example", f"http://{host}:9324", False)
            for host in ("127.0.0.1", "127.1", "LocalHost.", "a.localhost", "[::1]", "0.0.0.0", "[fe80::1]", "a b")
        ],
        ("http://sqs.example", "ftp://node.example", False),
    ],
)
def test_which_nodes_may_get_credentials(given, named, is_admitted):
    """Connects to nothing."""
    assert (routing.admit(Settings(given, {"environ": {}}), named) is not None) is is_admitted


@pytest.mark.parametrize("options", [{"producer": "a b"}, {"producer": "a" * 129}, {"environ": {"CQS_ZERO_HOP": "?"}}])
def test_a_wrong_option_is_refused_by_its_name(options):
    with pytest.raises(ConfigError, match=r"^(producer|CQS_ZERO_HOP): "):
        Client(**options)
