"""The life of a connection: pages between calls, pipelining, deadlines, backpressure and closing."""

import asyncio
from unittest.mock import Mock

import pytest

from cqs.api.http.limits import HttpLimits
from cqs.errors import MissingAuthenticationToken
from tests.protocol.wire import POLL, PROBE, answer, wire
from tests.protocol.world import ANSWER_S_MAX, json_request, make_world, read_answer, until_waiting


async def test_pipelined_requests_are_answered_in_order() -> None:
    world = await make_world()
    async with world.listening() as door:
        reader, writer = await door.connect()
        for number in range(5):
            body = b'{"QueueUrl":"/000000000000/orders","MessageBody":"%d"}' % number
            writer.write(wire(json_request("SendMessage", body)))
        answers = [await answer(reader) for _ in range(5)]
        writer.close()

        assert all(b"MD5OfMessageBody" in one for one in answers)
        assert [m.message.body for m in await world.bench.receive(world.standard, count_max=10)] == list("01234")


async def test_a_long_row_of_requests_that_are_answered_at_once_is_served() -> None:
    refused = wire(json_request("SendMessage", b'{"QueueUrl":"q","MessageBody":"x"}'))
    world = await make_world()
    world.dispatcher.access.authenticate = Mock(side_effect=MissingAuthenticationToken)
    async with world.listening() as door:
        reader, writer = await door.connect()
        writer.write(refused * 500)

        assert {(await read_answer(reader)).code for _ in range(500)} == {"MissingAuthenticationToken"}
        writer.close()


async def test_calls_of_every_form_need_no_aiohttp() -> None:
    chunked = PROBE.replace(b"Content-Length: 2\r\n\r\n{}", b"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n")
    get = b"GET /000000000000/orders?Action=GetQueueAttributes HTTP/1.1\r\nHost: localhost\r\n\r\n"
    async with (await make_world()).listening(is_lazy=True) as door:
        reader, writer = await door.connect()
        for request in (PROBE, chunked, get, PROBE.replace(b"HTTP/1.1", b"HTTP/1.0")):
            writer.write(request)
            assert (await read_answer(reader)).status == 200

        assert door.app.router is None
        writer.close()


async def test_a_connection_serves_pages_and_calls_in_turn() -> None:
    async with (await make_world()).listening() as door:
        reader, writer = await door.connect()
        for _ in range(2):
            writer.write(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
            assert b'"ok"' in await answer(reader)
            writer.write(PROBE)
            assert b"200 OK" in await answer(reader)

        assert len(door.app.connections) == 1
        writer.close()


@pytest.mark.parametrize(
    ("start", "option", "is_kept"),
    [
        (b"HTTP/1.1", None, True),
        (b"HTTP/1.1\r\nConnection: TE, Close", "close", False),
        (b"HTTP/1.1\r\nProxy-Connection: close", "close", False),
        (b"HTTP/1.0", "close", False),
        (b"HTTP/1.0\r\nConnection: Keep-Alive", "keep-alive", True),
    ],
)
async def test_a_connection_is_kept_as_its_client_asks(start, option, is_kept) -> None:
    async with (await make_world()).listening() as door:
        reader, writer = await door.connect()
        writer.write(PROBE.replace(b"HTTP/1.1", start) + PROBE)

        assert (await read_answer(reader)).headers.get("connection") == option
        assert bool(await answer(reader)) == is_kept
        writer.close()


async def test_the_answer_to_a_preflight_has_no_length() -> None:
    async with (await make_world()).listening() as door:
        preflight = await door.exchange(b"OPTIONS * HTTP/1.1\r\nHost: localhost\r\n\r\n")

    assert (preflight.status, "content-length" in preflight.headers) == (204, False)


@pytest.mark.usefixtures("looks_often")
async def test_an_unfinished_request_times_out() -> None:
    world = await make_world()
    async with world.listening(HttpLimits(body_grace_s=0.2)) as door:
        reader, writer = await door.connect()
        writer.write(PROBE[:-1])

        assert b" 408 " in (await answer(reader)).splitlines()[0]
        writer.close()


async def test_a_silent_and_an_idle_connection_are_closed() -> None:
    world = await make_world()
    async with world.listening(HttpLimits(header_s_max=0.2, idle_s_max=0.2)) as door:
        silent, silent_writer = await door.connect()
        idle, writer = await door.connect()
        writer.write(PROBE)
        await answer(idle)

        async with asyncio.timeout(ANSWER_S_MAX):
            assert await silent.read() == b""
            assert await idle.read() == b""
        silent_writer.close()
        writer.close()


async def test_a_client_that_does_not_read_is_not_read_from_either() -> None:
    world = await make_world()
    await world.bench.send(world.standard, "." * 1_000_000)
    async with world.listening() as door:
        reader, writer = await door.connect()
        peek, count = b'{"QueueUrl":"/000000000000/orders","VisibilityTimeout":0}', 16
        for _ in range(count):
            writer.write(wire(json_request("ReceiveMessage", peek)))
        bodies = [await answer(reader) for _ in range(count)]
        writer.close()

        assert [len(body) > 1_000_000 for body in bodies] == [True] * count


@pytest.mark.usefixtures("looks_often")
async def test_stopping_answers_what_was_accepted_and_closes_what_is_idle() -> None:
    world = await make_world(waits=True)
    async with world.listening() as door:
        idle, idle_writer = await door.connect()
        poller, writer = await door.connect()
        writer.write(POLL)
        await until_waiting(world)

        world.bench.engine.waiters.end_all()
        await door.app.stop()

        assert b"200 OK" in await answer(poller)
        assert await idle.read() == b""
        writer.close()
        idle_writer.close()
