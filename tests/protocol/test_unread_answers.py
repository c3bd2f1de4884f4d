"""Clients that do not read their responses, over real sockets: buffered data are bounded."""

import asyncio
import socket
import struct
import weakref

import pytest

from cqs.api.http.limits import HttpLimits
from cqs.api.http.memory_budget import UNCOUNTED_BYTES
from tests.protocol.wire import POLL, PROBE, answer, wire
from tests.protocol.world import ANSWER_S_MAX, ApiHarness, Door, json_request, make_world, until_waiting
from tests.support.collector import collector_off
from tests.support.waiting import eventually

BODY_SIZE = 1_000_000
BUFFER = 4_096
TRANSPORT_HOLDS = 65_536
RECEIVE = wire(json_request("ReceiveMessage", b'{"QueueUrl":"/000000000000/orders","VisibilityTimeout":0}'))
REQUESTS = 8
"""So many that their responses exceed the kernel's buffers of a connection."""


async def large() -> ApiHarness:
    world = await make_world()
    await world.bench.send(world.standard, "." * BODY_SIZE)
    return world


async def deaf_client(door: Door) -> socket.socket:
    """A client that requests more than the kernel buffers, and does not read."""
    client = socket.socket()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
    client.setblocking(False)
    loop = asyncio.get_running_loop()
    await loop.sock_connect(client, ("127.0.0.1", door.port))
    for _ in range(REQUESTS):
        await loop.sock_sendall(client, RECEIVE)
    return client


def is_stuck(door: Door, count: int) -> bool:
    """Whether that many connections have more buffered than the high-water mark of their transports."""
    return sum(guest.unread() > TRANSPORT_HOLDS for guest in door.app.connections) == count


async def test_deaf_clients_are_cut_off_when_too_much_lies_there() -> None:
    world = await large()
    async with world.listening(HttpLimits(responses_bytes_max=0, header_s_max=60.0)) as door:
        clients = [await deaf_client(door) for _ in range(3)]
        await eventually(lambda: is_stuck(door, 3))

        door.app.connections.sweep(asyncio.get_running_loop().time() + 2)
        await eventually(lambda: len(door.app.connections) == 0)

        assert door.app.connections.unread.aborted_count == 3
        for client in clients:
            client.close()


async def test_client_that_reads_slowly_outlasts_the_deadline_of_idle_connections() -> None:
    world = await large()
    async with world.listening(HttpLimits(idle_s_max=75.0, unread_s_max=100.0)) as door:
        client = await deaf_client(door)
        await eventually(lambda: is_stuck(door, 1))

        door.app.connections.sweep(asyncio.get_running_loop().time() + 90)
        reader, writer = await asyncio.open_connection(sock=client)
        bodies = [await answer(reader) for _ in range(REQUESTS)]
        writer.close()

        assert [len(body) > BODY_SIZE for body in bodies] == [True] * REQUESTS


async def test_deaf_clients_do_not_hold_up_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    world = await large()
    async with world.listening(stop_s_max=0.1) as door:
        client = await deaf_client(door)
        await eventually(lambda: is_stuck(door, 1))
        stop_handlers = door.app.router.stop
        monkeypatch.setattr(door.app.router, "stop", lambda _: stop_handlers(3_600.0))

        async with asyncio.timeout(ANSWER_S_MAX):
            await door.app.stop()

        assert len(door.app.connections) == 0
        client.close()


async def test_answer_to_a_client_that_reset_its_connection_is_let_go_of_without_garbage_collection() -> None:
    world = await large()
    async with world.listening() as door:
        client = await deaf_client(door)
        await eventually(lambda: is_stuck(door, 1))
        (connection,) = map(weakref.ref, door.app.connections)
        with collector_off():
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.close()
            await eventually(lambda: len(door.app.connections) == 0)

            await eventually(lambda: connection() is None)  # The frames that hold the answer refer to it.


async def test_requests_that_wait_behind_another_take_room() -> None:
    world = await make_world(waits=True)
    behind = wire(json_request("ListQueues", b'{"Pad":"%b"}' % (b"." * 60_000)))
    async with world.listening() as door:
        reader, writer = await door.connect()
        writer.write(POLL)
        await until_waiting(world)
        writer.write(behind * 5)

        await eventually(lambda: door.app.budget.held > 5 * 60_000)
        world.bench.engine.waiters.end_all()
        answers = [await answer(reader) for _ in range(6)]
        writer.close()
        await eventually(lambda: len(door.app.connections) == 0)

    assert [b"200 OK" in one for one in answers] == [True] * 6
    assert door.app.budget.held == 0


async def test_client_whose_waiting_requests_have_no_room_is_cut_off() -> None:
    world = await make_world(waits=True)
    async with world.listening(HttpLimits(requests_bytes_max=0)) as door:
        reader, writer = await door.connect()
        writer.write(POLL)
        await until_waiting(world)
        writer.write(wire(json_request("ListQueues", b'{"Pad":"%b"}' % (b"." * 2 * UNCOUNTED_BYTES))))

        async with asyncio.timeout(ANSWER_S_MAX):
            assert await answer(reader) == b""
        writer.close()
        await eventually(lambda: len(door.app.connections) == 0)
        world.bench.engine.waiters.end_all()

    assert door.app.budget.held == 0


async def test_small_pipelined_requests_are_served_when_there_is_no_room() -> None:
    world = await make_world()
    async with world.listening(HttpLimits(requests_bytes_max=0)) as door:
        reader, writer = await door.connect()
        writer.write(PROBE * 40)
        answers = [await answer(reader) for _ in range(40)]

        assert all(b"200 OK" in one for one in answers)
        writer.close()


async def test_requests_behind_a_poll_are_let_go_of_when_their_client_leaves() -> None:
    world = await make_world(waits=True)
    async with world.listening() as door:
        _, writer = await door.connect()
        writer.write(POLL)
        await until_waiting(world)
        (connection,) = door.app.connections
        writer.write(PROBE * 5)
        await eventually(lambda: len(connection._received) == 5 * len(PROBE))

        writer.transport.abort()
        await eventually(lambda: len(door.app.connections) == 0)

        assert not connection._received
        world.bench.engine.waiters.end_all()
