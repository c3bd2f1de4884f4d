"""The server is killed with SIGKILL at random times under load and restarted on the same data. Every message is
accounted for: acknowledged messages are eventually received with the right checksum, deleted ones never reappear, and
receive counts, FIFO order and deduplication windows hold. Of a pair, both servers get calls and are killed."""

from __future__ import annotations

import asyncio
import random
import sqlite3
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import cycle, islice
from pathlib import Path

import pytest

from cqs.store.sqlite.schema import FILE_NAME
from tests.crash.ledger import REPEAT_S_MAX, Ledger
from tests.crash.load import Load
from tests.crash.raw_client import RawClient
from tests.needs import needs
from tests.postgres_server import run_postgres
from tests.sdk.server_process import ServerProcess
from tests.waiting import wait_until

pytestmark = pytest.mark.slow

ROUNDS = 7
ROUND_S_MIN, ROUND_S_MAX = 0.3, 4.0
DRAIN_S_MAX = 120.0
STORES = ["sqlite", pytest.param("postgres", marks=[pytest.mark.extended, needs("pg_ctlcluster")])]


@pytest.fixture
def servers(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[list[ServerProcess]]:
    """The active server, and on PostgreSQL a standby."""
    with ExitStack() as stack:
        flags, names = [], ["data"]
        if getattr(request, "param", "") == "postgres":
            flags = ["--postgres", f"postgresql://postgres@/postgres?host={stack.enter_context(run_postgres())}"]
            names.append("standby")
        servers = [ServerProcess(tmp_path / name, *flags) for name in names]
        for server in servers:
            stack.callback(lambda server=server: server.is_running and server.kill())
        start(servers)
        yield servers


@pytest.fixture
def server(servers: list[ServerProcess]) -> ServerProcess:
    return servers[0]


def start(servers: list[ServerProcess]) -> None:
    servers[0].start()
    for standby in servers[1:]:
        standby.start(until="/accepting")


async def create(port: int, name: str, **attributes: str) -> str:
    async with RawClient(port) as client:
        return str((await client.call("CreateQueue", QueueName=name, Attributes=attributes))["QueueUrl"])


async def load_until_killed(servers: list[ServerProcess], loads: list[Load], after_s: float) -> None:
    """Runs the load, kills the servers, and waits until every client has lost its connection."""
    fifo_groups = [["a", "b", "c"], ["d", "e", "f"]]
    for load in loads:
        load.is_killed = False
    async with asyncio.TaskGroup() as tasks:
        for load in loads:
            for groups, server in zip(fifo_groups, cycle(servers)):
                tasks.create_task(load.send(server.port, groups))
            for server in islice(cycle(servers), 3):
                tasks.create_task(load.receive(server.port))
        await asyncio.sleep(after_s)
        for server in reversed(servers):  # A standby that outlived the other would answer its calls with 503.
            server.shoot()
        for load in loads:
            load.ledger.kills_s.append(time.monotonic())
            load.is_killed = True
        for server in servers:
            await asyncio.to_thread(server.kill)


@pytest.mark.timeout(400)
@pytest.mark.parametrize("servers", STORES, indirect=True)
async def test_nothing_acknowledged_is_lost_and_nothing_deleted_returns(
    servers: list[ServerProcess], seed: int
) -> None:
    print(f"seed {seed}")
    rng, server = random.Random(seed), servers[-1]
    standard = Load(Ledger("standard", False), await create(server.port, "standard"), rng)
    fifo = Load(Ledger("fifo", True), await create(server.port, "fifo.fifo", FifoQueue="true"), rng)
    loads = [standard, fifo]
    for _ in range(ROUNDS):
        await load_until_killed(servers, loads, rng.uniform(ROUND_S_MIN, ROUND_S_MAX))
        await asyncio.to_thread(start, servers)
        await fifo.repeat_sends(server.port)
    await asyncio.gather(*(load.drain(server.port, DRAIN_S_MAX) for load in loads for _ in range(3)))
    for load in loads:
        print(summary(load.ledger))
    for load in loads:
        assert load.ledger.violations == []
        assert load.ledger.lost() == []
        assert sum(entry.is_acknowledged for entry in load.ledger.entries.values()) > 100
        assert sum(entry.deleted_s is not None for entry in load.ledger.entries.values()) > 100


def summary(ledger: Ledger) -> str:
    entries = ledger.entries.values()
    in_time = sum(before_s <= REPEAT_S_MAX for before_s in ledger.repeats_s)
    return (
        f"{ledger.name}: kills {len(ledger.kills_s)} acknowledged {sum(e.is_acknowledged for e in entries)} "
        f"deleted {sum(e.deleted_s is not None for e in entries)} lost {len(ledger.lost())} "
        f"violations {len(ledger.violations)} repeated {len(ledger.repeats_s)} "
        f"({in_time} received within {REPEAT_S_MAX * 1000:.0f} ms before a kill, "
        f"earliest {max(ledger.repeats_s, default=0) * 1000:.0f} ms)"
    )


def leases_in(file: Path) -> int:
    """Returns of how many received messages the database knows; a standard receive does not wait for that."""
    with closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as database:
        return int(database.execute("SELECT count(*) FROM leases").fetchone()[0])


@pytest.mark.parametrize("name", ["standard", "fifo.fifo"])
async def test_messages_in_flight_stay_hidden_until_their_own_time(
    server: ServerProcess, tmp_path: Path, name: str
) -> None:
    is_fifo = name.endswith(".fifo")
    url = await create(server.port, name, **({"FifoQueue": "true"} if is_fifo else {}))
    hidden_s, ids, started_s = (600, 6), [], time.monotonic()
    async with RawClient(server.port) as client:
        for seconds in hidden_s:
            fifo = {"MessageGroupId": f"g{seconds}", "MessageDeduplicationId": f"d{seconds}"} if is_fifo else {}
            ids.append((await client.call("SendMessage", QueueUrl=url, MessageBody="held", **fifo))["MessageId"])
            received = await client.call("ReceiveMessage", QueueUrl=url, VisibilityTimeout=seconds)
            assert [message["MessageId"] for message in received["Messages"]] == ids[-1:]
        await asyncio.to_thread(wait_until, lambda: leases_in(tmp_path / "data" / FILE_NAME) == len(ids))
    await asyncio.to_thread(server.kill)
    await asyncio.to_thread(server.start)
    async with RawClient(server.port) as client:
        again = await client.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20,
                                  AttributeNames=["ApproximateReceiveCount"])  # fmt: skip
    assert time.monotonic() - started_s >= hidden_s[1] - 0.05
    (message,) = again["Messages"]
    assert (message["MessageId"], message["Attributes"]["ApproximateReceiveCount"]) == (ids[1], "2")


async def test_changed_visibility_and_delays_hold_over_a_kill(server: ServerProcess) -> None:
    url = await create(server.port, "queue")
    async with RawClient(server.port) as client:
        await client.call("SendMessage", QueueUrl=url, MessageBody="extended")
        received = await client.call("ReceiveMessage", QueueUrl=url, VisibilityTimeout=1)
        handle = received["Messages"][0]["ReceiptHandle"]
        await client.call("ChangeMessageVisibility", QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=600)
        await client.call("SendMessage", QueueUrl=url, MessageBody="delayed", DelaySeconds=600)
    await asyncio.to_thread(server.kill)
    await asyncio.to_thread(server.start)
    async with RawClient(server.port) as client:
        assert not (await client.call("ReceiveMessage", QueueUrl=url, WaitTimeSeconds=2)).get("Messages")
        told = await client.call("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])
        assert told["Attributes"]["ApproximateNumberOfMessagesNotVisible"] == "1"
        assert told["Attributes"]["ApproximateNumberOfMessagesDelayed"] == "1"
        await client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=handle)
        told = await client.call("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])
        assert told["Attributes"]["ApproximateNumberOfMessagesNotVisible"] == "0"
