"""Bytes that are not HTTP are answered with an error, and not kept."""

import pytest

from cqs.api.errors import HttpError
from cqs.api.http.framing import HeadReader
from tests.protocol.wire import POLL, answer
from tests.protocol.world import make_world, until_waiting
from tests.support.collector import collector_off, lives
from tests.support.waiting import eventually

PIECE = bytes(100_000)


@pytest.mark.parametrize("head", [b"", b"GET * HTTP/1.1\r\nHost: a\r\n\r\n"], ids=["no HTTP", "a bad target"])
async def test_error_that_was_answered_is_let_go_of_without_garbage_collection(head: bytes) -> None:
    world = await make_world()
    async with world.listening() as door:
        reader, writer = await door.connect()
        with collector_off():
            writer.write(head + PIECE)
            assert b" 400 " in (await answer(reader)).splitlines()[0]
            writer.close()
            await eventually(lambda: len(door.app.connections) == 0)

            await eventually(lambda: not lives(HttpError) and not lives(HeadReader))


async def test_what_is_not_http_behind_a_request_counts_until_it_is_answered_in_its_turn() -> None:
    world = await make_world(waits=True)
    async with world.listening() as door:
        reader, writer = await door.connect()
        writer.write(POLL)
        await until_waiting(world)
        (connection,) = door.app.connections
        writer.write(PIECE * 20)
        await eventually(lambda: not connection._transport.is_reading())

        assert 0 < door.app.budget.held < 10 * len(PIECE)
        world.bench.engine.waiters.end_all()
        assert b" 200 " in (await answer(reader)).splitlines()[0]
        assert b" 400 " in (await answer(reader)).splitlines()[0]
        assert door.app.budget.held == 0
        writer.transport.abort()
