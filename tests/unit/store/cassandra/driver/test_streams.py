"""Answers that belong to no request, or to another one, over a connection to a fake node."""

import asyncio
import struct
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from cassandra import ConsistencyLevel
from cassandra.connection import ConnectionShutdown, DefaultEndPoint
from cassandra.cqltypes import Int32Type
from cassandra.policies import SimpleConvictionPolicy
from cassandra.protocol import ExecuteMessage, OptionsMessage, OverloadedErrorMessage, PrepareMessage, QueryMessage

from cqs.errors import OutcomeUnknown
from cqs.store.cassandra.driver import streams
from cqs.store.cassandra.driver.errors import translate_error
from cqs.store.cassandra.driver.reactor import LoopConnection, build_connection_class
from cqs.store.cassandra.driver.streams import Request
from cqs.store.cassandra.statements import Kind
from tests.unit.store.cassandra.driver.fake_node import FakeNode

Frame = tuple[int, bytes]
"""An opcode and a body."""


def rows_of(table: str, column: str) -> Frame:
    """One row of one integer."""
    names = b"".join(struct.pack("!H", len(name)) + name.encode() for name in ("cqs", table, column))
    return 0x08, struct.pack("!iii", 2, 1, 1) + names + struct.pack("!Hiii", 9, 1, 4, 7)


OVERLOADED = (0x00, b"\0\0\x10\x01\0\0")
ANSWERS = {
    "write": (0x08, b"\0\0\0\1"),
    "read": rows_of("messages", "at"),
    "decide": rows_of("claims", "[applied]"),
    "other rows": rows_of("leases", "at"),
    "cut off": (0x08, b"\0\0\0\2\0"),
}
REQUESTS = {
    "write": Request(0x0D, b"batch"),
    "read": ExecuteMessage(b"id", [], ConsistencyLevel.ONE),
    "decide": ExecuteMessage(b"id", [], ConsistencyLevel.ONE, ConsistencyLevel.SERIAL),
    "ping": OptionsMessage(),
    "prepare": PrepareMessage("text"),
}


class Wire:
    """A connection whose node is stuck at the request `first`, so that the test answers in its place."""

    def __init__(self, node: FakeNode, connection: LoopConnection) -> None:
        self._node, self.connection = node, connection
        node.is_reading.clear()
        _, self.first = self.ask(QueryMessage("1", ConsistencyLevel.ONE))

    def ask(self, request: Any = REQUESTS["write"]) -> tuple[int, asyncio.Future[Any]]:
        stream, answered = self.connection.get_request_id(), self.connection.loop.create_future()
        columns = [("cqs", "messages", "at", Int32Type)] if request is REQUESTS["read"] else None
        self.connection.send_msg(request, stream, answered.set_result, result_metadata=columns)
        return stream, answered

    def answer(self, stream: int, frame: Frame) -> None:
        self._node.writers[0].write(struct.pack("!BBhBi", 0x84, 0, stream, frame[0], len(frame[1])) + frame[1])

    async def exchange(self, request: Any = REQUESTS["write"], frame: Frame = ANSWERS["write"]) -> Any:
        stream, answered = self.ask(request)
        self.answer(stream, frame)
        return await answered

    async def check_replaced(self) -> None:
        """What waited has an unknown outcome, and the driver would not mark the host down."""
        assert isinstance(translate_error(await self.first, Kind.WRITE, "here"), OutcomeUnknown)
        assert self.connection.is_closed
        assert not SimpleConvictionPolicy(None).add_failure(self.connection.last_error)


@pytest.fixture
async def wire(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Wire]:
    monkeypatch.setattr(streams, "REPLACE_S", 3_600)
    node, reactor = FakeNode(None), build_connection_class(asyncio.get_running_loop())
    await node.start()
    endpoint = DefaultEndPoint("127.0.0.1", node.port)
    connection = await asyncio.to_thread(reactor.factory, endpoint, 60, protocol_version=4, compression=False)
    yield Wire(node, connection)
    connection.close()
    await node.stop()


async def test_errors_on_stream_0_free_no_id_and_other_answers_still_arrive(wire: Wire) -> None:
    wire.answer(0, OVERLOADED)
    wire.answer(0, OVERLOADED)
    assert not isinstance(await wire.exchange(), Exception)

    used = {wire.ask()[0] for _ in range(1_000)}

    assert len(used - {0}) == 1_000


async def test_a_connection_with_a_dropped_request_is_replaced(wire: Wire, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(streams, "REPLACE_S", 0)

    wire.answer(0, OVERLOADED)

    await wire.check_replaced()


async def test_a_connection_that_runs_out_of_streams_is_replaced(wire: Wire) -> None:
    for _ in range(streams.STREAMS_MAX):
        wire.ask()

    await wire.check_replaced()


async def test_an_error_on_the_requests_own_stream_is_its_answer(wire: Wire) -> None:
    assert isinstance(await wire.exchange(frame=OVERLOADED), OverloadedErrorMessage)
    assert not wire.connection.is_closed


@pytest.mark.parametrize("stray", [None, 0, 200], ids=["repeated", "stream 0", "unused stream"])
async def test_after_an_answer_to_no_request_no_other_is_believed(wire: Wire, stray: int | None) -> None:
    (earlier, _), (later, answered) = wire.ask(), wire.ask()

    for stream in (earlier, earlier if stray is None else stray, later):
        wire.answer(stream, ANSWERS["write"])

    assert isinstance(await answered, ConnectionShutdown)
    await wire.check_replaced()


@pytest.mark.parametrize("answered", ANSWERS)
@pytest.mark.parametrize("asked", REQUESTS)
async def test_an_answer_of_the_wrong_form_closes_the_connection(wire: Wire, asked: str, answered: str) -> None:
    answer = await wire.exchange(REQUESTS[asked], ANSWERS[answered])

    assert isinstance(answer, ConnectionShutdown) == wire.connection.is_closed == (asked != answered)
    if asked != answered:
        await wire.check_replaced()


async def test_a_request_that_timed_out_holds_its_id_and_its_bytes_until_the_late_answer(wire: Wire) -> None:
    pool = SimpleNamespace(get_connections=lambda: [wire.connection])
    stream, _ = wire.ask(Request(0x0D, bytes(streams.UNANSWERED_BYTES_MAX)))
    del wire.connection._requests[stream]  # As the driver does at a timeout.
    assert (wire.connection.request_ids.count(stream), streams.has_room(pool)) == (0, False)

    wire.answer(stream, ANSWERS["write"])
    await wire.exchange()

    assert (wire.connection.request_ids.count(stream), streams.has_room(pool)) == (1, True)
    assert not wire.connection.is_closed


async def test_a_request_that_cannot_be_encoded_frees_its_id(wire: Wire) -> None:
    free = sorted(wire.connection.request_ids)

    with pytest.raises(OverflowError):
        wire.ask(Mock(custom_payload=None, send_body=Mock(side_effect=OverflowError)))

    assert sorted(wire.connection.request_ids) == free


async def test_an_error_on_stream_0_is_a_sign_of_life(wire: Wire) -> None:
    wire.connection.heard = wire.connection.loop.create_future()
    wire.connection.reset_idle()

    wire.answer(0, OVERLOADED)

    assert await wire.connection.heard
    assert not wire.connection.is_idle
