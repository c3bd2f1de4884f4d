"""A server forgets deleted queues, topics, tenants and users: none of its collections grows with their number."""

import asyncio
import gc
import sqlite3
from collections import Counter, deque
from contextlib import asynccontextmanager, suppress
from types import BuiltinFunctionType, FunctionType, ModuleType

import aiohttp
import pytest

from cqs.config import load
from cqs.model.identity import Role
from cqs.server.main import serve
from cqs.server.runtime.signals import Shutdown
from cqs.server.runtime.sockets import open_sockets
from cqs.telemetry.metrics.histogram import Histogram
from cqs.util.clock import SystemClock

pytestmark = pytest.mark.slow

FEW, MANY = 2, 12
SKIPS_MAX = 100
BOUNDED = {
    *("ChangeLog._recent", "Receipts._written", "Registry._discarded", "QueueTable._by_name", "TopicTable._by_name"),
    *("RecentEvents._ring", "RecentEvents._receivers", "Tombstones._young", "WorkloadRecorder._counted"),
    *("RecentEvents._copies", "RecentEvents._moves", "RecentEvents._ends", "RecentEvents._deleted"),
    *("QueueTable._plain", "QueueTable._spare_plain", "Operation.decode_short"),
}
"""These have limits of their own, which the test does not reach."""
FIXED = {"IntervalHistogram._seen"}
"""This has one item for each bucket. It seems to come and go, since it can be reached only during a sample."""
EXPIRING = {
    *("Claims._confirmed", "Claims._oldest", "MemoryStore._dropped", "MemoryCache._tombstones", "Journal._arrivals"),
    "WorkloadRecorder._versions",
}
"""These remember for minutes, or an hour. All others forget within seconds."""
KINDS = {
    "plain": {},
    "ordered.fifo": {"Attributes": {"FifoQueue": "true", "ContentBasedDeduplication": "true"}},
    "pool": {"tags": {"cqs:pool": "true"}},
    "sharded": {"tags": {"cqs:shards": "2"}},
}
_OPAQUE = (type, ModuleType, FunctionType, BuiltinFunctionType, asyncio.AbstractEventLoop, sqlite3.Connection)
_OPAQUE += (Histogram,)  # Its pending values come and go, and `test_instruments.py` checks their limit.


class SkippingClock(SystemClock):
    """The machine's clock, which can skip ahead and then wakes whoever has slept long enough."""

    def __init__(self):
        self._shift_s, self._skipped = 0, asyncio.Event()

    def now_ms(self):
        return super().now_ms() + self._shift_s * 1_000

    def monotonic_s(self):
        return super().monotonic_s() + self._shift_s

    async def sleep(self, duration_s):
        until_s = self.monotonic_s() + duration_s
        await asyncio.sleep(0)
        while (left_s := until_s - self.monotonic_s()) > 0:
            with suppress(TimeoutError):
                async with asyncio.timeout(left_s):
                    await self._skipped.wait()

    def skip(self, seconds):
        self._shift_s += seconds
        self._skipped.set()
        self._skipped = asyncio.Event()


def count_items(*roots) -> Counter[str]:
    """The lengths of all collections that can be reached, added up by the attribute of a class that leads to them."""
    counts, seen, left = Counter(), set(), deque((root, "") for root in roots)
    while left:
        one, place = left.popleft()
        if id(one) in seen or isinstance(one, _OPAQUE):
            continue
        seen.add(id(one))
        if isinstance(one, dict | set | list | deque):
            counts[place] += len(one)
        if type(one).__module__.startswith("cqs.") and hasattr(one, "__dict__"):
            left += ((value, f"{type(one).__name__}.{name}") for name, value in vars(one).items())
        else:
            left += ((value, place) for value in gc.get_referents(one))
    return counts


@asynccontextmanager
async def run_server(clock, **settings):
    loaded, stop, started = load({"port": 0} | settings, {}), Shutdown(), asyncio.Future()
    sockets = open_sockets(loaded.config.listening, is_checked=False)
    serving = asyncio.create_task(serve(loaded, sockets, None, clock, stop, lambda *parts: started.set_result(parts)))
    try:
        await asyncio.wait([serving, started], return_when=asyncio.FIRST_COMPLETED)
        engine, banner = started.result()
        async with aiohttp.ClientSession(banner.endpoint) as session:
            (await session.get("/ready?loaded")).close()
            yield engine, session
    finally:
        stop.requested.set()
        await serving


async def churn(engine, session, number):
    async def sqs(action, **members):
        async with session.post("/", json=members, headers={"X-Amz-Target": f"AmazonSQS.{action}"}) as answer:
            assert answer.status == 200, await answer.text()
            return await answer.json(content_type=None)

    async def sns(action, **members):
        async with session.post("/", data={"Action": action, "Version": "2010-03-31"} | members) as answer:
            assert answer.status == 200, await answer.text()

    prefix = "arn:aws:{}:us-east-1:000000000000:"
    topic, urls = prefix.format("sns") + f"t{number}", []
    for kind, members in KINDS.items():
        url = (await sqs("CreateQueue", QueueName=f"{number}-{kind}", **members))["QueueUrl"]
        group = {} if kind in ("plain", "sharded") else {"MessageGroupId": f"g{number}"}
        for body in "abc":
            await sqs("SendMessage", QueueUrl=url, MessageBody=body, **group)
        (message,) = (await sqs("ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20))["Messages"]
        await sqs("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        await sqs("ReceiveMessage", QueueUrl=url)
        await sqs("PurgeQueue", QueueUrl=url)
        await sqs("ReceiveMessage", QueueUrl=url)
        await sqs("SendMessage", QueueUrl=url, MessageBody="d", **group)
        await sqs("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])
        urls.append(url)
    await sns("CreateTopic", Name=f"t{number}")
    await sns("Subscribe", TopicArn=topic, Protocol="sqs", Endpoint=prefix.format("sqs") + f"{number}-plain")
    await sns("Publish", TopicArn=topic, Message="e")
    await sns("DeleteTopic", TopicArn=topic)
    for url in urls:
        await sqs("DeleteQueue", QueueUrl=url)

    pool = (await sqs("CreateQueue", QueueName="lasting", **KINDS["pool"]))["QueueUrl"]
    await sqs("SetTenant", QueueUrl=pool, Tenant=f"g{number}", Rate=5)
    await sqs("SendMessage", QueueUrl=pool, MessageBody="f", MessageGroupId=f"g{number}")
    (message,) = (await sqs("ReceiveMessage", QueueUrl=pool, WaitTimeSeconds=20))["Messages"]
    await sqs("DeleteMessage", QueueUrl=pool, ReceiptHandle=message["ReceiptHandle"])
    await sqs("SetTenant", QueueUrl=pool, Tenant=f"g{number}", Reset=True)

    await engine.accounts.add_user(f"u{number}", "000000000000", Role.OPERATOR)
    await engine.accounts.add_key(f"u{number}")
    await engine.accounts.drop_user(f"u{number}")


async def find_growth(engine, before, allowed, skip_s) -> dict[str, int]:
    """The collections that still have an item for each of MANY rounds, after at most SKIPS_MAX skips of the clock."""
    for _ in range(SKIPS_MAX):
        engine.clock.skip(skip_s)
        await asyncio.sleep(0.1)
        added = count_items(engine) - before
        grown = {place: count for place, count in added.items() if count >= MANY and place not in allowed | FIXED}
        if not grown:
            break
    return grown


@pytest.mark.parametrize("store", ["memory", pytest.param("sqlite", marks=pytest.mark.extended)])
async def test_no_collection_grows_with_what_was_deleted(tmp_path, store):
    clock = SkippingClock()
    settings = {"data_dir": str(tmp_path), "journal": "full"} if store == "sqlite" else {"in_memory": True}
    async with run_server(clock, **settings) as (engine, session):
        for number in range(FEW):
            await churn(engine, session, number)
        before = count_items(engine)
        for number in range(FEW, FEW + MANY):
            await churn(engine, session, number)
        assert (count_items(engine) - before)["Registry._discarded"] == MANY * len(KINDS)
        assert await find_growth(engine, before, BOUNDED | EXPIRING, skip_s=2) == {}

        clock.skip(2 * 3_600)
        await churn(engine, session, FEW + MANY)  # Only a send forgets deduplication ids.
        assert await find_growth(engine, before, BOUNDED, skip_s=60) == {}
