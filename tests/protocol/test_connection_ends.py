"""How connections begin and end, on both event loops, with and without TLS, and also through a standby."""

import asyncio
import functools
import hashlib
import http.client
import json
import random
import socket
import ssl
import struct
import time
from contextlib import AsyncExitStack, suppress
from types import SimpleNamespace

import pytest
import uvloop

from cqs.api.actions import parameters
from cqs.api.auth.access import OpenAccess
from cqs.api.auth.cors import Origins
from cqs.api.dispatch import Dispatcher
from cqs.api.forwarding.handshake import Host
from cqs.api.forwarding.link import Link
from cqs.api.forwarding.relay import Relay
from cqs.api.http.limits import DEFAULT_LIMITS
from cqs.api.http.server import HttpServer
from cqs.api.http.site import Site
from cqs.api.request import RequestIds
from cqs.api.urls import BaseUrls
from cqs.errors import NotServing, ServiceUnavailable
from cqs.util.clock import SystemClock
from tests.protocol.wire import POLL, PROBE, wire
from tests.protocol.world import ANSWER_S_MAX, STANDARD, json_request, make_world, until_waiting
from tests.support.tls import certificate
from tests.support.waiting import eventually

SEND = wire(json_request("SendMessage", json.dumps({"QueueUrl": STANDARD, "MessageBody": "x"}).encode()))
RECEIVE = wire(json_request("ReceiveMessage", json.dumps({"QueueUrl": STANDARD}).encode()))
LARGE = "." * 1_000_000
BUFFER = 16_384
KEY = b"key"
ALWAYS = ("uvloop", "direct", True), ("uvloop", "standby", True), ("uvloop", "unheld", False)


class Scene:
    """A server, or a standby in front of one. Its sockets have small buffers, and its clients block."""

    def __init__(self, lane, is_secure):
        self.lane, self.tls = lane, certificate("server") if is_secure else None
        self.stack = AsyncExitStack()
        self.may_answer, self.has_acted = asyncio.Event(), asyncio.Event()
        self.may_answer.set()
        self.before_answer = lambda: None
        self.why_not_ready, self.is_shedding = "", False

    async def start(self):
        self.world = await make_world(waits=True)
        self.engine, self.admission = self.world.dispatcher.engine, self.world.dispatcher.admission
        self.reject = self.world.dispatcher.reject
        fingerprint = hashlib.sha256(self.tls.client.get_ca_certs(True)[0]).digest() if self.tls else b""
        host = Host(KEY, lambda: fingerprint, lambda: True)
        dispatcher = self.world.dispatcher if self.lane == "unheld" else self
        site = Site(dispatcher, lambda: self.why_not_ready, is_shedding=lambda: self.is_shedding)
        await self.listen(HttpServer(site, host=host))
        if self.lane == "standby":
            await self.listen(HttpServer(Site(await self.build_standby())))

    async def listen(self, server):
        listener = socket.create_server(("127.0.0.1", 0))
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER)
        self.server, self.port = server, listener.getsockname()[1]
        await server.start([listener], tls=self.tls and self.tls.server, stop_s_max=ANSWER_S_MAX)
        self.stack.push_async_callback(server.stop)

    async def build_standby(self):
        active = SimpleNamespace(addresses=[f"http{'s' * bool(self.tls)}://127.0.0.1:{self.port}"], peer_key=KEY)
        link = Link(active, SystemClock(), bool(self.tls), 60)
        self.stack.callback(link.close)
        await link.probe()
        peers = SimpleNamespace(find_serving=lambda: link, search=bool, explain_cut_off=str)
        relay = Relay(peers, SystemClock(), lambda: None, 10, DEFAULT_LIMITS)
        successor = SimpleNamespace(
            explain_refusal=lambda _: "It stands by.",
            pass_on=lambda request, _, *more, **named: relay.pass_on(request, *more, **named),
        )
        parts = {"origins": Origins(), "base_urls": BaseUrls(), "successor": successor}
        return Dispatcher(self.engine, OpenAccess(), RequestIds(random.Random(2)), **parts)

    def submit(self, request):
        request.client.run = asyncio.ensure_future(self.serve(request))

    async def serve(self, request):
        reply = await self.world.dispatcher.dispatch(request)
        self.has_acted.set()
        await self.may_answer.wait()
        self.before_answer()
        request.client.answer(reply)

    async def connect(self, data):
        client = socket.socket()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.settimeout(ANSWER_S_MAX)
        client.connect(("127.0.0.1", self.port))
        if self.tls:
            client = await asyncio.to_thread(self.tls.client.wrap_socket, client, server_hostname="127.0.0.1")
        self.stack.enter_context(client).sendall(data)
        return client

    async def settle(self):
        """Returns when the server has read what was sent before."""
        await read_all(await self.connect(b"GET /health HTTP/1.0\r\n\r\n"))

    async def until_given_back(self):
        await eventually(lambda: "given_back" in self.world.bench.listener.names())


@pytest.fixture
def play(request, tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("cqs.api.http.tls.SHUTDOWN_S", 0.001)
    monkeypatch.setattr(
        parameters, "read_receive", lambda count, _, wait_s: (count or 1, None, 3_600_000 if wait_s else 0)
    )
    run, lane, is_secure = request.param

    async def play(test):
        scene = Scene(lane, is_secure)
        async with scene.stack:
            await scene.start()
            await test(scene)

    yield lambda test: run(play(test))
    assert not [one for one in caplog.get_records("call") if one.levelname in ("WARNING", "ERROR")]


def on_lanes(*lanes):
    """Turns a coroutine function of a scene into a test."""
    ways = [
        pytest.param(
            (run, lane, is_secure),
            id=f"{name}-{lane}-{'tls' if is_secure else 'plain'}",
            marks=() if (name, lane, is_secure) in ALWAYS else pytest.mark.extended,
        )
        for name, run in (("asyncio", asyncio.run), ("uvloop", uvloop.run))
        for lane in lanes
        for is_secure in (False, True)
    ]

    def decorate(test):
        def run(play):
            play(test)

        run.__doc__ = test.__doc__
        return pytest.mark.parametrize("play", ways, indirect=True)(run)

    return decorate


everywhere = on_lanes("direct", "standby")


async def read_all(client, pause_s=0.0):
    def read():
        parts = []
        while part := client.recv(BUFFER):
            parts.append(part)
            time.sleep(pause_s)
        return b"".join(parts)

    return await asyncio.to_thread(read)


async def read_response(client):
    with http.client.HTTPResponse(client) as response:
        await asyncio.to_thread(response.begin)
        return response.status, await asyncio.to_thread(response.read)


async def read_status(client):
    return (await read_response(client))[0]


def read_body(answer):
    return json.loads(answer.partition(b"\r\n\r\n")[2])


def shut_down(client):
    """OpenSSL answers an end without close_notify with an alert, which this client can no longer send. Python then
    raises the error of that write."""
    socket.socket.shutdown(client, socket.SHUT_WR)
    if isinstance(client, ssl.SSLSocket):
        client.recv = functools.partial(_receive_until, BrokenPipeError, client.recv)


def notify_close(client):
    """With TLS, sends only close_notify."""
    if not isinstance(client, ssl.SSLSocket):
        shut_down(client)
        return
    client.setblocking(False)
    with suppress(ssl.SSLWantReadError):
        client.unwrap()
    client.settimeout(ANSWER_S_MAX)
    client.recv = functools.partial(_receive_until, ssl.SSLZeroReturnError, client.recv)


def _receive_until(end, receive, size):
    with suppress(end):
        return receive(size)


def reset(client):
    if client.fileno() >= 0:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()


@everywhere
async def test_a_slow_reader_gets_all_of_the_last_answer_of_a_connection(scene):
    """Without a Host, a standby's connection to the active server ends with the answer too."""
    for start in (b"HTTP/1.1\r\nHost: a\r\nConnection: close", b"HTTP/1.0"):
        await scene.world.bench.send(scene.world.standard, LARGE)
        client = await scene.connect(RECEIVE.replace(b"HTTP/1.1\r\nHost: localhost:9324", start))
        assert read_body(await read_all(client, 0.001))["Messages"][0]["Body"] == LARGE


@everywhere
async def test_a_server_that_stops_waits_for_a_slow_reader(scene):
    await scene.world.bench.send(scene.world.standard, LARGE[:200_000])
    client = await scene.connect(RECEIVE)
    await scene.has_acted.wait()
    reading = asyncio.create_task(read_all(client, 0.005))

    await scene.server.stop()

    assert not any(one.unread() for one in scene.server.connections)
    assert read_body(await reading)["Messages"][0]["Body"] == LARGE[:200_000]


@on_lanes("direct", "standby")
async def test_a_client_that_never_reads_the_end_of_its_last_answer_is_cut_off(scene):
    await scene.world.bench.send(scene.world.standard, LARGE[:90_000])
    await scene.connect(RECEIVE.replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
    connections = scene.server.connections
    await eventually(lambda: any(one.unread() and not one.is_busy for one in connections))

    connections.sweep(asyncio.get_running_loop().time() + DEFAULT_LIMITS.unread_s_max + 1)

    await eventually(lambda: not len(connections))
    assert connections.unread.aborted_count == 1


@on_lanes("direct")
async def test_an_answer_whose_write_fails_is_not_delivered(scene):
    await scene.world.bench.send(scene.world.standard, "hello")
    scene.before_answer = functools.partial(reset, await scene.connect(RECEIVE))

    await scene.until_given_back()


@everywhere
async def test_a_large_answer_that_its_client_aborts_is_not_delivered(scene):

    for _ in range(10):
        await scene.world.bench.send(scene.world.standard, LARGE)
    options = {"QueueUrl": STANDARD, "MaxNumberOfMessages": 10}
    client = await scene.connect(wire(json_request("ReceiveMessage", json.dumps(options).encode())))
    assert await asyncio.to_thread(client.recv, 1) == b"H"

    reset(client)

    await scene.until_given_back()


@everywhere
async def test_sends_are_answered_after_a_half_close(scene):
    for half_close in (shut_down, notify_close):
        for first, later in ((SEND, b""), (SEND, SEND), (SEND * 2, b""), (SEND, SEND[:20]), (SEND, SEND[:-1])):
            scene.may_answer.clear()
            scene.has_acted.clear()
            client = await scene.connect(first)
            await scene.has_acted.wait()
            client.sendall(later)
            half_close(client)
            await scene.settle()
            scene.may_answer.set()

            assert (await read_all(client)).count(b"HTTP/1.1 200") == (first + later).count(SEND)


@everywhere
async def test_a_send_is_answered_if_the_half_close_arrives_with_it(scene):
    for half_close in (shut_down, notify_close):
        client = await scene.connect(SEND)
        half_close(client)

        assert read_body(await read_all(client))["MessageId"]


@everywhere
async def test_a_client_that_has_closed_does_not_keep_its_connection_while_the_store_hangs(scene):
    scene.may_answer.clear()
    client = await scene.connect(SEND)
    await scene.has_acted.wait()
    shut_down(client)
    await scene.settle()

    scene.server.connections.sweep(asyncio.get_running_loop().time() + DEFAULT_LIMITS.half_closed_s_max + 1)

    assert await read_all(client) == b""
    scene.may_answer.set()


@everywhere
async def test_a_half_close_ends_a_connection_that_has_no_whole_request(scene):
    for data in (b"", SEND[:20], SEND[:-1]):
        client = await scene.connect(data)
        shut_down(client)

        assert await read_all(client) == b""
    assert not scene.has_acted.is_set()


@everywhere
async def test_a_half_close_ends_a_long_poll_since_it_looks_like_a_close(scene):
    client = await scene.connect(POLL)
    await until_waiting(scene.world)

    shut_down(client)

    await until_waiting(scene.world, 0)
    assert b"Messages" not in await read_all(client)


@everywhere
async def test_messages_that_go_back_after_a_half_close_are_not_also_sent(scene):
    await scene.world.bench.send(scene.world.standard, "hello")
    scene.may_answer.clear()
    client = await scene.connect(RECEIVE)
    await scene.has_acted.wait()
    shut_down(client)
    await scene.settle()
    await scene.settle()
    scene.may_answer.set()

    await scene.until_given_back()
    assert b"hello" not in await read_all(client)


@on_lanes("unheld", "direct", "standby")
async def test_receivers_that_closed_during_a_stall_take_nothing(scene):
    """The server stalls while this coroutine does not yield."""

    def build(action, **members):
        return json_request(action, json.dumps(members).encode())

    dispatch = scene.world.dispatcher.dispatch
    pool = await dispatch(build("CreateQueue", QueueName="pool", tags={"cqs:pool": "true"}))
    for url in (STANDARD, json.loads(pool.body)["QueueUrl"]):
        for action in ("ReceiveMessage", "PopMessages"):
            for body in "abc":
                await dispatch(build("SendMessage", QueueUrl=url, MessageBody=body))
            *leaving, staying = [await scene.connect(b"") for _ in range(4)]
            await scene.settle()

            for client in leaving:
                client.sendall(wire(build(action, QueueUrl=url)))
                shut_down(client)
            staying.sendall(wire(build("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, AttributeNames=["All"])))

            messages = json.loads((await read_response(staying))[1]).get("Messages", [])
            assert [one["Attributes"]["ApproximateReceiveCount"] for one in messages] == ["1"] * 3
            for client in leaving:
                assert b"Messages" not in await read_all(client)


@on_lanes("direct")
async def test_messages_go_back_if_their_client_closed_during_a_stall_after_the_take(scene):
    await scene.world.bench.send(scene.world.standard, "hello")
    scene.before_answer = functools.partial(shut_down, await scene.connect(RECEIVE))

    await scene.until_given_back()


@everywhere
async def test_an_empty_line_between_requests_does_not_begin_a_request(scene):
    for with_it, during, after in ((b"\r\n", b"", b""), (b"", b"\r\n", b""), (b"", b"", b"\r\n")):
        scene.may_answer.clear()
        client = await scene.connect(b"\r\n" + PROBE + with_it)
        await scene.settle()
        client.sendall(during)
        await scene.settle()
        scene.may_answer.set()
        assert await read_status(client) == 200
        client.sendall(after)
        await scene.settle()

        for _ in range(2):
            scene.server.connections.sweep(asyncio.get_running_loop().time() + DEFAULT_LIMITS.header_s_max + 1)
        client.sendall(PROBE)

        assert await read_status(client) == 200


@on_lanes("direct")
async def test_bytes_that_are_neither_http_nor_tls_end_the_connection(scene):
    client = await scene.connect(PROBE)
    assert await read_status(client) == 200

    socket.socket.sendall(client, b"\x17\x03\x03\x00\x20" + b"?" * 28 + b"\r\n\r\n")

    with suppress(ssl.SSLError):
        assert b" 200 " not in await read_all(client)
    client.close()
    await eventually(lambda: not len(scene.server.connections))


@everywhere
async def test_http_10_gets_no_interim_response(scene):
    client = await scene.connect(SEND.replace(b"HTTP/1.1", b"HTTP/1.0\r\nExpect: 100-continue"))

    assert (await read_all(client)).split()[1] == b"200"


@on_lanes("direct")
async def test_only_a_server_that_cannot_serve_closes_after_a_503(scene):
    errors = [ServiceUnavailable(), NotServing("It stands by."), ServiceUnavailable()]

    def refuse(*_):
        raise errors.pop(0)

    scene.world.dispatcher.access.authenticate = refuse
    scene.world.dispatcher.replies.errors.log_failure = lambda *_: None
    client = await scene.connect(SEND)
    assert await read_status(client) == 503

    client.sendall(SEND)
    answers = [await read_all(client)]
    scene.why_not_ready = "The store is unreachable."
    answers.append(await read_all(await scene.connect(SEND)))

    assert [(one[:12], one.count(b"Connection: close")) for one in answers] == [(b"HTTP/1.1 503", 1)] * 2


@on_lanes("direct")
async def test_a_node_that_sheds_its_clients_serves_a_call_and_then_closes(scene):
    scene.is_shedding = True

    answer = await read_all(await scene.connect(SEND))

    assert (answer[:12], answer.count(b"Connection: close")) == (b"HTTP/1.1 200", 1)
