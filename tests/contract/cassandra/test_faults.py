"""What the Cassandra store does when Cassandra is missing, not ready, or does not answer."""

import asyncio
import logging
import random
import socket
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import replace
from typing import Any

import pytest
from cassandra.cluster import _clusters_for_shutdown

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.ids import INCARNATION_BITS
from cqs.model.queue import Queue
from cqs.store.cassandra import CassandraStore, Options
from cqs.testing.clock import ManualClock
from tests.contract.cassandra.home import SECONDS_MAX, CassandraHome, OnCassandra, why_not
from tests.contract.store.home import Maker, held, lease_of
from tests.support.cassandra_server import Node, Ring, free_ports
from tests.support.needs import needs
from tests.support.patching import replace_in
from tests.support.processes import is_stopped
from tests.support.proxy import End, Proxy

REQUEST_MS = 3_000


@contextmanager
def paused(node: Node) -> Iterator[None]:
    """Pauses the node in the middle of its work."""
    node.pause()
    while not is_stopped(node.pid):
        pass
    try:
        yield
    finally:
        node.resume()


async def answered(store: CassandraStore, queue: Queue) -> None:
    """Waits until calls are no longer refused because the node did not answer."""
    async with asyncio.timeout(SECONDS_MAX):
        while True:
            try:
                await store.find(queue.key)
                return
            except StoreUnavailable:
                await asyncio.sleep(0)


async def test_a_port_that_nobody_listens_on_is_told(caplog: pytest.LogCaptureFixture) -> None:
    (port,) = free_ports(["127.0.0.1"], 1)

    text = await why_not(Options(port=port))

    assert f"127.0.0.1:{port}" in text
    assert "no node answers" in text
    assert [record for record in caplog.records if record.name.startswith("cassandra")] == []
    logging.getLogger("cassandra.cluster").warning("it logs again")
    assert "it logs again" in caplog.messages


async def test_a_host_that_never_answers_is_given_up() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]

        text = await why_not(Options(port=port, connect_ms=500))

    assert f"127.0.0.1:{port}" in text


async def test_a_host_that_does_not_exist_is_told() -> None:
    text = await why_not(Options(hosts=("no-such-host..invalid",)))  # An empty label needs no name server.

    assert text == "Cassandra at no-such-host..invalid:9042: there is no such host; correct its name."


async def test_a_start_that_is_cancelled_leaves_no_driver_behind() -> None:
    before = set(_clusters_for_shutdown)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        store = CassandraStore(Options(port=silent.getsockname()[1], connect_ms=500), ManualClock())
        opening = asyncio.ensure_future(store.open())
        accepted, _ = await asyncio.to_thread(silent.accept)
        with accepted:
            opening.cancel()
            with pytest.raises(asyncio.CancelledError):
                await opening

    assert _clusters_for_shutdown == before


@needs("java", "mvn")
@pytest.mark.slow
class TestChangedAddresses(OnCassandra):
    async def test_the_names_are_resolved_again_when_no_address_answers(
        self, keyspace: Options, clock: ManualClock, make: Maker, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        addresses, resolve = ["127.0.0.2", "127.0.0.3"], socket.getaddrinfo
        (port,), far = free_ports(addresses, 1), End(host=keyspace.hosts[0], port=keyspace.port)
        old, new = [Proxy(End(host=address, port=port), far, random.Random(0)) for address in addresses]

        def resolve_ours(host: str, *rest: Any, **more: Any) -> Any:
            return resolve(addresses[0] if host == "cassandra.test" else host, *rest, **more)

        replace_in(monkeypatch, "cqs.util.resolver", "socket.getaddrinfo", resolve_ours)
        home = CassandraHome(replace(keyspace, hosts=("cassandra.test",), port=port), clock)
        async with AsyncExitStack() as stack:
            for link in (old, new):
                await link.start()
                stack.push_async_callback(link.stop)
            stack.push_async_callback(home.close)
            store, message = await home.open(), make.message()
            queue = await store.create(make.queue())

            del addresses[0]
            await old.stop()
            await answered(store, queue)

            await store.append(queue, [message])
            assert await held(store, queue) == [message.address]
            assert [(host.address, host.is_up) for host in store.session.hosts()] == [("127.0.0.3", True)]
            assert store.session._direct_writer is not None
            assert store.session._direct_writer._session is store.session._session


@needs("java", "mvn")
@pytest.mark.slow
class TestPausedNode(OnCassandra):
    """`brief` soon gives up on a node; `store` is as patient as everywhere else, for what must succeed."""

    @pytest.fixture
    async def brief(self, keyspace: Options, clock: ManualClock) -> AsyncIterator[CassandraStore]:
        home = CassandraHome(replace(keyspace, request_ms=REQUEST_MS), clock)
        yield await home.open()
        await home.close()

    async def test_what_is_written_to_a_node_that_does_not_answer_has_an_unknown_outcome(
        self, store: CassandraStore, brief: CassandraStore, queue: Queue, make: Maker, cassandra_ring: Ring
    ) -> None:
        message = make.message()
        writes = (
            brief.append(queue, [message]),
            brief.delete(queue, [make.address() | 1 << INCARNATION_BITS]),  # Not in the lease's lane.
            brief.lease(queue, [lease_of(message)]),
            brief.create(make.queue("another")),
        )

        started = time.monotonic()
        with paused(cassandra_ring.nodes[0]):
            outcomes = await asyncio.gather(*writes, return_exceptions=True)
        took_s = time.monotonic() - started

        assert [type(outcome) for outcome in outcomes] == [OutcomeUnknown] * len(writes)
        assert took_s < SECONDS_MAX
        await answered(brief, queue)
        await store.append(queue, [message])
        assert await held(store, queue) == [message.address]

    async def test_what_is_read_from_a_node_that_does_not_answer_is_unavailable(
        self, store: CassandraStore, brief: CassandraStore, queue: Queue, make: Maker, cassandra_ring: Ring
    ) -> None:
        reads = (
            brief.read(queue, [make.address()]),
            held(brief, queue),
            brief.find(queue.key),
            brief.queues(),
            brief.leases(queue, [make.address()]),
        )

        with paused(cassandra_ring.nodes[0]):
            outcomes = await asyncio.wait_for(asyncio.gather(*reads, return_exceptions=True), SECONDS_MAX)

        assert all(isinstance(outcome, StoreUnavailable) for outcome in outcomes), outcomes
        await answered(brief, queue)
        assert await store.find(queue.key) == queue

    async def test_a_host_whose_connection_broke_is_down_before_the_driver_finds_the_time_to_say_so(
        self, brief: CassandraStore, queue: Queue
    ) -> None:
        session, is_over = brief.session, threading.Event()
        cluster, driver = session._cluster, session._session
        assert cluster is not None
        assert driver is not None
        (host,), (pool,) = cluster.metadata.all_hosts(), driver.get_pools()
        for _ in range(cluster.executor._max_workers):
            cluster.executor.submit(is_over.wait)
        try:
            assert not session.is_half_down
            pool._connection.close()
            with pytest.raises(StoreUnavailable):
                await session.ask("SELECT key FROM system.local")

            assert host.is_up
            assert session.is_half_down
            assert [one.is_up for one in session.hosts()] == [False]
        finally:
            is_over.set()
        await answered(brief, queue)

    async def test_closing_ends_whoever_waits(
        self, brief: CassandraStore, queue: Queue, make: Maker, cassandra_ring: Ring
    ) -> None:
        with paused(cassandra_ring.nodes[0]):
            waiting = asyncio.ensure_future(brief.append(queue, [make.message()]))
            await asyncio.sleep(0)
            await asyncio.wait_for(brief.close(), SECONDS_MAX)
            outcome = (await asyncio.gather(waiting, return_exceptions=True))[0]

        assert isinstance(outcome, OutcomeUnknown | StoreUnavailable)
