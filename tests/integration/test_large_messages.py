"""A crowd of consumers asks a real server for large messages at once: each is delivered once, none is hidden without
being delivered, and the server stays within its memory."""

import asyncio
import secrets
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
import pytest

from benchmarks.proc import Process
from deploy.cluster.redis_process import RedisProcess
from tests.integration.certificates import make_certificate, tls_flags
from tests.integration.process import serving
from tests.support.cassandra_server import to_flags
from tests.support.needs import needs

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
MESSAGES, CONSUMERS = 450, 45
ATTEMPTS_MAX = 50
CONSTANT_MB = 150
"""What docs/guides/operations.md allows a node for the work in progress, besides its budgets."""


class Client:
    """Calls one queue, and repeats calls that were shed. Any other error fails the test."""

    def __init__(self, session: aiohttp.ClientSession, url: str) -> None:
        self._session, self._url = session, url
        self.queue = f"large-{secrets.token_hex(4)}"

    async def call(self, action: str, pause_s: float = 0, **members: object) -> Any:
        """`pause_s`: before it reads the answer."""
        headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
        body = msgspec.json.encode({"QueueUrl": self.queue} | members)
        for _ in range(ATTEMPTS_MAX):
            async with self._session.post(self._url, data=body, headers=headers) as response:
                await asyncio.sleep(pause_s)
                answer = await response.read()
            if response.status == 429:
                await asyncio.sleep(int(response.headers["Retry-After"]))
            elif "behind" not in response.headers.get("X-CQS-Hint", ""):
                break
        assert response.status == 200, answer
        return msgspec.json.decode(answer or b"{}")

    async def fill(self, size: int) -> None:
        await self.call("CreateQueue", QueueName=self.queue, Attributes={"VisibilityTimeout": "3600"})
        await self.call("ReceiveMessage", WaitTimeSeconds=1)
        for start in range(0, MESSAGES, 10):
            bodies = (str(number).ljust(size) for number in range(start, start + 10))
            await asyncio.gather(*(self.call("SendMessage", MessageBody=body) for body in bodies))

    async def receive(self, pause_s: float = 0) -> list[tuple[int, int, str]]:
        """The number, size and receive count of each message."""
        answer = await self.call("ReceiveMessage", pause_s, MaxNumberOfMessages=10, AttributeNames=["All"])
        return [
            (int(one["Body"][:9]), len(one["Body"]), one["Attributes"]["ApproximateReceiveCount"])
            for one in answer.get("Messages", [])
        ]

    async def check_one_round_delivers_all(self, size: int, consumers: int, pause_s: float = 0) -> None:
        await self.fill(size)
        answers = await asyncio.gather(*(self.receive(pause_s) for _ in range(consumers)))
        delivered = sorted(one for answer in answers for one in answer)
        counts = (await self.call("GetQueueAttributes", AttributeNames=["All"]))["Attributes"]
        assert (len(delivered), int(counts["ApproximateNumberOfMessagesNotVisible"])) == (MESSAGES, MESSAGES)
        assert delivered == [(number, size, "1") for number in range(MESSAGES)]
        await self.call("DeleteQueue")


@asynccontextmanager
async def serve_within(budget_mb: int, *flags: str, query: str = "", tls: Path | None = None) -> AsyncIterator[Client]:
    """Afterwards checks the server's peak memory and its log."""
    with serving(*flags, *(tls_flags(tls) if tls else ()), fresh=True) as served:
        process = Process(served.process.pid, "cqs", 0)
        before_mb = process.peak_mb()
        trust = ssl.create_default_context(cafile=tls / "cert.pem") if tls else True
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0, ssl=trust)) as session:
            yield Client(session, f"{served.endpoint}/{query}")
        grown_mb = process.peak_mb() - before_mb
        code, log = served.stop()
    print(f"the server grew from {before_mb:.0f} MB by {grown_mb:.0f} MB")
    assert 0 < grown_mb < budget_mb + CONSTANT_MB
    assert (code, "redis_in_trouble" in log, "Traceback" in log) == (0, False, False), log


@pytest.fixture(params=["sqlite", pytest.param("cassandra", marks=needs("java", "mvn"))])
def store_flags(request: pytest.FixtureRequest, tmp_path: Path) -> list[str]:
    cassandra = to_flags(request.getfixturevalue("keyspace")) if request.param == "cassandra" else []
    return ["--data-dir", str(tmp_path), *cassandra]


@needs("redis-server")
@pytest.mark.parametrize(("size", "consumers"), [(1_000_000, CONSUMERS), (250_000, CONSUMERS), (1_000_000, 1_000)])
async def test_crowd_gets_all_messages_in_one_round(store_flags: list[str], size: int, consumers: int) -> None:
    with RedisProcess() as redis:
        async with serve_within(256, "--redis", redis.url, *store_flags) as client:
            await client.check_one_round_delivers_all(size, consumers)


@pytest.mark.parametrize("query", ["", "?a=b"], ids=["simple head", "other head"])
async def test_answer_memory_holds_over_tls_with_slow_clients_that_stay_connected(tmp_path: Path, query: str) -> None:
    make_certificate(tmp_path)
    flags = "--data-dir", str(tmp_path), "--body-memory", "0", "--answer-memory", "64MB"
    async with serve_within(64, *flags, query=query, tls=tmp_path) as client:
        await client.check_one_round_delivers_all(1_000_000, CONSUMERS, pause_s=0.2)


async def test_request_memory_holds_when_a_crowd_sends_at_once(tmp_path: Path) -> None:
    async with serve_within(256, "--data-dir", str(tmp_path), "--body-memory", "0") as client:
        await client.call("CreateQueue", QueueName=client.queue)
        body = "." * 1_000_000
        await asyncio.gather(*(client.call("SendMessage", MessageBody=body) for _ in range(250)))

        counts = (await client.call("GetQueueAttributes", AttributeNames=["All"]))["Attributes"]
        assert counts["ApproximateNumberOfMessages"] == "250"
