"""Which nodes are suspected to hang, and which conditional writes are given up."""

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from cassandra.connection import ConnectionShutdown

from cqs.errors import OutcomeUnknown
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.driver import failure_detector
from cqs.store.cassandra.driver.failure_detector import LOST_S, FailureDetector, GivenUp, SuspectsLast
from cqs.store.cassandra.driver.reactor import build_connection_class
from cqs.store.cassandra.statements import Write
from tests.support.cassandra_driver import Nodes, session_of


class Pool:
    """With its connection. Answers at once, unless it hangs."""

    def __init__(self) -> None:
        self.is_hanging = False
        self.pings: list[Callable[[object], None]] = []

    def get_connections(self) -> list[Pool]:
        return [self]

    def borrow_connection(self, timeout: float) -> tuple[Pool, int]:
        return self, 1

    def return_connection(self, _: object) -> None:
        pass

    def send_msg(self, _: object, __: int, answer: Callable[[object], None]) -> None:
        self.pings.append(answer)
        if not self.is_hanging:
            answer("supported")


class Ring:
    """The hosts a, b and c."""

    def __init__(self) -> None:
        self.pools: dict[str, Any] = {host: Pool() for host in "abc"}
        self.suspects: set[str] = set()
        self.now_s, self.waiting = 0.0, 1
        reactor = build_connection_class(asyncio.get_running_loop())
        self.detector = FailureDetector(
            reactor, lambda: self.pools, lambda: self.waiting, self.suspects, lambda: self.now_s
        )

    def decide(self, coordinator: str, *, is_local: bool = True) -> asyncio.Future[None]:
        """A conditional write that gets no answer."""
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        response = SimpleNamespace(attempted_hosts=[coordinator], query=SimpleNamespace(routing_key=b"partition"))
        self.detector.guard(waiter, response, is_local=is_local)
        return waiter

    async def check(self, *, after_s: float = 0.0, hanging: str = "") -> None:
        self.now_s += after_s
        for host in hanging:
            self.pools[host].is_hanging = True
        await self.detector.check()


@pytest.fixture
async def ring(monkeypatch: pytest.MonkeyPatch) -> Ring:
    monkeypatch.setattr(failure_detector, "PING_S", 0)
    monkeypatch.setattr(failure_detector, "ANSWER_S", 0)
    return Ring()


def is_given_up(waiter: asyncio.Future[None]) -> bool:
    return waiter.done() and isinstance(waiter.exception(), GivenUp)


@pytest.mark.parametrize("answer", ["supported", ConnectionShutdown("closed")], ids=["answer", "closed"])
async def test_a_silent_node_is_a_suspect_until_its_one_ping_ends(ring: Ring, answer: object) -> None:
    await ring.check(hanging="c")
    await ring.check()
    assert ring.suspects == {"c"}

    (ping,) = ring.pools["c"].pings
    ping(answer)
    await asyncio.sleep(0)

    assert not ring.suspects


async def test_a_busy_node_that_sends_other_answers_is_no_suspect(ring: Ring) -> None:
    waiter = ring.decide("c")
    asyncio.get_running_loop().call_soon(lambda: ring.pools["c"].heard.set_result(True))

    await ring.check(after_s=1, hanging="c")

    assert not ring.suspects
    assert not waiter.done()


@pytest.mark.parametrize("hanging", ["bc", "abc"])
async def test_without_a_majority_that_answers_everything_is_waited_for(ring: Ring, hanging: str) -> None:
    waiter = ring.decide("c")

    await ring.check(after_s=1, hanging=hanging)

    assert not ring.suspects
    assert not waiter.done()


async def test_a_conditional_write_is_given_up_with_its_coordinator(ring: Ring) -> None:
    waiters = [ring.decide("c"), ring.decide("c", is_local=False), ring.decide("a")]

    await ring.check(hanging="c")

    assert [is_given_up(waiter) for waiter in waiters] == [True, True, False]


async def test_a_slow_conditional_write_is_given_up_only_just_after_a_loss(ring: Ring) -> None:
    first, far = ring.decide("a"), ring.decide("a", is_local=False)
    await ring.check(after_s=1)
    assert not first.done()

    ring.pools["c"] = None
    await ring.check()
    assert is_given_up(first)

    late = ring.decide("a")
    await ring.check(after_s=LOST_S)
    assert not far.done()
    assert not late.done()


async def test_the_second_slow_write_in_a_row_gets_more_time_and_the_third_is_waited_for(ring: Ring) -> None:
    ring.pools["c"], checks = None, []

    for _ in range(4):
        waiter, count = ring.decide("a"), 0
        while not is_given_up(waiter) and count < 9:
            await ring.check(after_s=0.5)
            count += 1
        checks.append(count)

    assert checks == [1, 2, 9, 1]


async def test_nodes_are_not_pinged_while_no_request_waits(ring: Ring) -> None:
    ring.waiting = 0

    ring.detector.watch()
    assert ring.detector.watching is not None
    await ring.detector.watching

    assert not ring.pools["a"].pings


async def test_a_conditional_write_that_is_given_up_has_an_unknown_outcome_and_was_sent_once(ring: Ring) -> None:
    sent = Mock(return_value=Mock(attempted_hosts=["c"]))
    session = session_of(Nodes(is_half_down=False))
    session._session, session._detector = SimpleNamespace(execute_async=sent), ring.detector
    ring.pools["c"].is_hanging = True

    with pytest.raises(OutcomeUnknown):
        await asyncio.wait_for(session.decide([Write(cql.RENEW_LEAD, ())]), 60)

    assert sent.call_count == 1
    await session.close()


def test_suspects_are_asked_last() -> None:
    hosts = [Mock(datacenter="dc1", is_up=True) for _ in range(3)]
    suspects: set[object] = set()
    policy = SuspectsLast("dc1", suspects)
    policy.populate(Mock(metadata=Mock(get_replicas=lambda *_: hosts)), hosts)
    assert list(policy.make_query_plan("cqs", Mock())) == hosts

    suspects.add(hosts[0])

    assert list(policy.make_query_plan("cqs", Mock())) == [*hosts[1:], hosts[0]]


def test_the_host_of_an_earlier_attempt_is_asked_after_the_others_but_before_suspects() -> None:
    hosts = [Mock(datacenter="dc1", is_up=True) for _ in range(3)]
    policy = SuspectsLast("dc1", {hosts[1]})
    policy.populate(Mock(metadata=Mock(get_replicas=lambda *_: hosts)), hosts)

    assert list(policy.make_query_plan("cqs", Mock(tried_host=hosts[0]))) == [hosts[2], hosts[0], hosts[1]]
