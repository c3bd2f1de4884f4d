"""The first attempt of a write: what counts as written, and what the driver is left to do."""

import asyncio
from collections.abc import Callable, Iterable
from types import SimpleNamespace
from typing import Any, cast

import pytest
from cassandra import ConsistencyLevel
from cassandra.connection import ConnectionShutdown
from cassandra.cqltypes import LongType
from cassandra.protocol import (
    OverloadedErrorMessage,
    PreparedQueryNotFound,
    ServerError,
    UnavailableErrorMessage,
    WriteTimeoutErrorMessage,
)

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.queue import Queue
from cqs.store.cassandra import CassandraStore, Options
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.driver.direct_write import BYTES_MAX, Attempt, DirectWriter, PendingWrite, classify_failure
from cqs.store.cassandra.driver.hedging import HEDGE_S, MARGIN, SAMPLES, Hedging
from cqs.store.cassandra.driver.reactor import build_connection_class
from cqs.store.cassandra.driver.refusals import Refusals
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.driver.streams import SMALL_REQUEST_BYTES, UNANSWERED_BYTES_MAX
from cqs.store.cassandra.statements import Write
from tests.contract.cassandra.home import SECONDS_MAX, OnCassandra
from tests.contract.store.home import Maker, held, lease_of
from tests.support.cassandra_driver import NO_ANSWER, REQUEST_S, Nodes, session_of, write_directly
from tests.support.needs import needs

QUORUM = {"consistency": ConsistencyLevel.LOCAL_QUORUM}
WRITES = [Write(cql.DELETE_MESSAGE, (1, 2))]


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (UnavailableErrorMessage(0x1000, "", QUORUM), Attempt.UNSENT),
        (OverloadedErrorMessage(0x1001, "", None), Attempt.UNSENT),
        (PreparedQueryNotFound(0x2500, "", b"id"), Attempt.UNSENT),
        (WriteTimeoutErrorMessage(0x1100, "", QUORUM | {"write_type": 0}), Attempt.SENT),
        (ServerError(0, "", None), Attempt.SENT),
        (ConnectionShutdown("closed"), Attempt.SENT),
    ],
    ids=lambda value: type(value).__name__,
)
def test_only_a_refusal_proves_that_nothing_was_written(answer: object, expected: Attempt) -> None:
    assert classify_failure(answer) is expected


class Replica:
    """A host, its pool and its connection, which never answers by itself."""

    def __init__(self, datacenter: str = "dc1", *, is_up: bool = True, is_shutdown: bool = False) -> None:
        self.datacenter, self.is_up, self.is_shutdown = datacenter, is_up, is_shutdown
        self.host, self.in_flight = self, 0
        self.answers: list[Callable[[object], None]] = []

    def get_connections(self) -> list[Replica]:
        return [self]

    def borrow_connection(self, timeout: float) -> tuple[Replica, int]:
        self.in_flight += 1
        return self, 1

    def return_connection(self, _: object) -> None:
        self.in_flight -= 1

    def send_msg(self, _: object, __: int, answer: Callable[[object], None]) -> None:
        self.answers.append(answer)


def direct_writer_of(*replicas: Replica, suspects: Iterable[Replica] = (), request_ms: int = 6) -> DirectWriter:
    column = SimpleNamespace(type=LongType)
    prepared = SimpleNamespace(query_id=b"id", column_metadata=[column] * 2, routing_key_indexes=[0, 1])
    cluster = SimpleNamespace(
        metadata=SimpleNamespace(get_replicas=lambda *_: replicas, all_hosts=lambda: replicas),
        profile_manager=SimpleNamespace(profiles={"": SimpleNamespace(consistency_level=1)}),
    )
    session = SimpleNamespace(cluster=cluster, _pools={one: one for one in replicas if one.is_up})
    reactor = build_connection_class(asyncio.get_running_loop())
    known = dict.fromkeys(cql.FREQUENT, prepared)
    options = Options(datacenter="dc1", request_ms=request_ms)
    return DirectWriter(session, reactor, known, options, set(suspects), set(), Refusals(lambda: 0.0), Hedging())


def attempt(writer: DirectWriter, waited_s: float = 0.0) -> asyncio.Future[Attempt]:
    outcome: asyncio.Future[Attempt] = asyncio.get_running_loop().create_future()
    if not writer.send(PendingWrite(WRITES, "", waited_s, 0.0), outcome.set_result):
        outcome.set_result(Attempt.UNSENT)
    return outcome


async def test_a_live_replica_of_this_data_centre_is_asked() -> None:
    replicas = [Replica(), Replica(), Replica(is_up=False), Replica(is_shutdown=True), Replica("dc2")]

    await attempt(direct_writer_of(*replicas))

    assert [len(one.answers) for one in replicas] == [0, 1, 0, 0, 0]
    assert await attempt(direct_writer_of(*replicas[2:])) is Attempt.UNSENT


async def test_a_replica_that_is_suspected_to_hang_is_not_asked() -> None:
    replicas = [Replica(), Replica(), Replica()]

    await attempt(direct_writer_of(*replicas, suspects=replicas[2:]))

    assert [len(one.answers) for one in replicas] == [0, 1, 0]


async def test_the_replica_with_the_fewest_unanswered_requests_is_asked() -> None:
    replicas = [Replica(), Replica(), Replica()]
    replicas[0].in_flight, replicas[2].in_flight = 2, 9
    writer = direct_writer_of(*replicas)

    for _ in range(6):
        await attempt(writer)

    assert [len(one.answers) for one in replicas] == [2, 4, 0]


@pytest.mark.parametrize(("others", "is_given_up"), [([], False), ([True], True), ([False], True)])
async def test_only_the_one_host_of_a_ring_gets_more_time_than_the_hedge(others: list[bool], is_given_up: bool) -> None:
    writer = direct_writer_of(*[Replica(is_up=is_up) for is_up in others], replica := Replica(), request_ms=60_000)
    writer._hedge_s = 0.001

    outcome = attempt(writer)
    await asyncio.sleep(0.02)

    assert outcome.done() is is_given_up
    replica.answers[0](ConnectionShutdown("closed"))
    assert await outcome is Attempt.SENT


@pytest.mark.parametrize("factor", [1, 3])
async def test_each_attempt_gets_the_whole_delay_of_a_hedge(factor: int) -> None:
    writer, loop = direct_writer_of(Replica(), Replica(), request_ms=120), asyncio.get_running_loop()
    writer._hedging.latencies_s.extend([factor * HEDGE_S / MARGIN] * SAMPLES)

    async def measure(after_s: float) -> float:
        await asyncio.sleep(after_s)
        began_s = loop.time()
        assert await attempt(writer) is Attempt.SENT
        return loop.time() - began_s

    assert min(await asyncio.gather(*map(measure, (0, 0.01, 0.015)))) >= factor * 0.02 - 0.001


@pytest.mark.parametrize(("is_up", "expected"), [(False, Attempt.UNSENT), (True, Attempt.SENT)])
async def test_a_write_that_has_waited_makes_no_attempt_while_half_of_the_nodes_are_down(is_up, expected) -> None:
    assert await attempt(direct_writer_of(Replica(), Replica(is_up=is_up)), HEDGE_S / 2) is expected


async def test_an_attempt_that_was_given_up_holds_its_stream_until_the_answer_comes() -> None:
    replica = Replica()
    writer = direct_writer_of(replica)

    assert await attempt(writer) is Attempt.SENT
    assert (replica.in_flight, writer.attempts) == (1, {})

    await asyncio.to_thread(replica.answers[0], ConnectionShutdown("closed"))
    assert replica.in_flight == 0


def with_direct_writer(nodes: Nodes, first: Callable[[], object]) -> Session:
    """Its direct attempts call `first`, and end without an answer."""

    def send(write: PendingWrite, ended: Callable[[Attempt], None]) -> bool:
        first()
        write.host = "asked"
        asyncio.get_running_loop().call_soon(ended, Attempt.SENT)
        return True

    session = session_of(nodes)
    session._direct_writer = cast(DirectWriter, SimpleNamespace(send=send, attempts={}))
    return session


async def test_the_time_of_the_direct_attempt_is_taken_from_the_drivers_first() -> None:
    nodes = Nodes((9.0, NO_ANSWER), is_half_down=False)
    session = with_direct_writer(nodes, lambda: setattr(nodes, "now_s", nodes.now_s + HEDGE_S))

    with pytest.raises(OutcomeUnknown):
        await write_directly(session, WRITES)

    assert [timeout for query, timeout in nodes.asked if query != cql.PROBE.cql] == [REQUEST_S - HEDGE_S, REQUEST_S]
    await session.close()


async def test_a_direct_attempt_that_had_a_whole_timeout_is_repeated_only_once() -> None:
    nodes = Nodes((9.0, NO_ANSWER), is_half_down=False)
    session = with_direct_writer(nodes, lambda: setattr(nodes, "now_s", nodes.now_s + REQUEST_S))

    with pytest.raises(OutcomeUnknown):
        await write_directly(session, WRITES)

    assert [timeout for query, timeout in nodes.asked if query != cql.PROBE.cql] == [REQUEST_S]
    await session.close()


async def test_the_driver_is_told_which_host_the_direct_attempt_has_asked() -> None:
    nodes = Nodes((0.1, []))

    await write_directly(with_direct_writer(nodes, lambda: None), WRITES)

    assert [query.tried_host for query, _ in nodes.asked] == ["asked"]


async def test_a_write_that_was_sent_when_the_session_closed_may_have_happened() -> None:
    session = with_direct_writer(Nodes((0.1, [])), lambda: setattr(session, "_session", None))

    with pytest.raises(OutcomeUnknown):
        await write_directly(session, WRITES)


@needs("java", "mvn")
@pytest.mark.slow
class TestOnARealNode(OnCassandra):
    @pytest.fixture
    def attempts(self, store: CassandraStore, queue: Queue, monkeypatch: pytest.MonkeyPatch) -> list[Attempt]:
        """The outcomes of first attempts, which wait as long as it takes, for messages and leases."""
        session, found = store.session, list[Attempt]()
        end = session._end_attempt

        def noted(write: PendingWrite, done: Any, attempt: Attempt) -> None:
            if write.writes[0].statement in cql.FREQUENT:
                found.append(attempt)
            end(write, done, attempt)

        monkeypatch.setattr(session._direct_writer, "_hedge_s", SECONDS_MAX)
        monkeypatch.setattr(session, "_end_attempt", noted)
        return found

    async def test_sends_leases_and_deletes_need_no_second_attempt(
        self, store: CassandraStore, queue: Queue, make: Maker, attempts: list[Attempt]
    ) -> None:
        messages = [make.message() for _ in range(3)]

        await store.append(queue, messages)
        await store.lease(queue, [lease_of(messages[1])])
        await store.delete(queue, [messages[0].address])

        assert attempts == [Attempt.DONE] * 3
        assert await store.read(queue, [one.address for one in messages]) == messages[1:]

    async def test_a_large_message_is_left_to_the_driver(
        self, store: CassandraStore, queue: Queue, make: Maker, attempts: list[Attempt]
    ) -> None:
        message = make.message(body="x" * BYTES_MAX)

        await store.append(queue, [message])

        assert attempts == [Attempt.UNSENT]
        assert await held(store, queue) == [message.address]

    @pytest.mark.parametrize("size", [SMALL_REQUEST_BYTES + 1, BYTES_MAX])
    async def test_a_node_with_too_many_unanswered_bytes_is_sent_only_small_writes(
        self, store: CassandraStore, queue: Queue, make: Maker, size: int
    ) -> None:
        (pool,), small = store.session._list_pools().values(), make.message()
        pool.get_connections()[0].unanswered_bytes += UNANSWERED_BYTES_MAX

        with pytest.raises(StoreUnavailable, match="Nothing was written"):
            await store.append(queue, [make.message(body="x" * size)])
        await store.append(queue, [small])

        assert await held(store, queue) == [small.address]

    async def test_a_statement_that_the_node_does_not_know_is_left_to_the_driver(
        self, store: CassandraStore, queue: Queue, make: Maker, attempts: list[Attempt]
    ) -> None:
        assert store.session._direct_writer is not None
        packer = store.session._direct_writer._packers[cql.INSERT_MESSAGE]
        packer.id = packer.id[:2] + bytes(len(packer.id) - 2)
        message = make.message()

        await store.append(queue, [message])

        assert attempts == [Attempt.UNSENT]
        assert await held(store, queue) == [message.address]

    @pytest.mark.parametrize(("first", "told"), [(Attempt.UNSENT, StoreUnavailable), (Attempt.SENT, OutcomeUnknown)])
    async def test_a_refusal_after_an_attempt_that_may_arrive_is_an_unknown_outcome(
        self, store: CassandraStore, monkeypatch: pytest.MonkeyPatch, first: Attempt, told: type[Exception]
    ) -> None:
        def send(_: PendingWrite, ended: Callable[[Attempt], None]) -> object:
            return asyncio.get_running_loop().call_soon(ended, first)

        monkeypatch.setattr(store.session._direct_writer, "send", send)

        with pytest.raises(told):
            await write_directly(store.session, [Write(cql.DELETE_MESSAGE, (1, 1, 1, [1], None))])
