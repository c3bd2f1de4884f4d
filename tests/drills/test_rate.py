"""A drill of `cqs:rate`: long-polling consumers work on a backlog while first an API node and then Redis is killed.

Two API nodes use one Redis server and one Cassandra node. `-s` shows the rate of each phase.
"""

import asyncio
import random
import time
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress

import pytest

from benchmarks.retrying_client import TIMEOUT_S, GaveUp, RetryingClient
from deploy.cluster.cluster import Cluster, Share
from tests.drills.delivery import check_safety, on_uvloop
from tests.support.needs import needs

pytestmark = [pytest.mark.extended, needs("redis-server", "java", "mvn")]

RATE, HEALTHY_SHARE_MIN = 20, 0.9
BACKLOG, BATCH = 2_000, 10
CONSUMERS = 48
"""Enough for the rate while half of all calls go to a dead node, and pause before their retry."""
PHASE_S, OUTAGE_S, RECOVERY_S, DRAIN_S_MAX = 6, 10, 8, 40
FIRST_RECEIVE = "ApproximateFirstReceiveTimestamp"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster({"dc1": Share(cassandra=1, redis=1, api=2)}) as cluster:
        yield cluster


class Backlog:
    """The messages of one queue with a rate, and when they were delivered, in seconds since the epoch."""

    def __init__(self, client: RetryingClient, url: str) -> None:
        self._client, self._url = client, url
        self.first_received_s: dict[str, float] = {}
        """By body, on the servers' clock."""
        self.arrived_s: list[float] = []
        """Of every delivery, on the consumers' clock."""
        self.all_received = asyncio.Event()

    async def call(self, action: str, **members: object) -> dict:
        return await self._client.call(action, QueueUrl=self._url, **members)

    async def send(self) -> None:
        for first in range(0, BACKLOG, BATCH):
            entries = [{"Id": str(number), "MessageBody": str(number)} for number in range(first, first + BATCH)]
            assert not (await self.call("SendMessageBatch", Entries=entries)).get("Failed")

    async def consume(self) -> None:
        while True:
            with suppress(GaveUp):
                answer = await self.call(
                    "ReceiveMessage", MaxNumberOfMessages=BATCH, WaitTimeSeconds=5, AttributeNames=[FIRST_RECEIVE]
                )
                messages = answer.get("Messages", ())
                self.arrived_s += [time.time()] * len(messages)
                for one in messages:
                    self.first_received_s.setdefault(one["Body"], int(one["Attributes"][FIRST_RECEIVE]) / 1_000)
                if len(self.first_received_s) == BACKLOG:
                    self.all_received.set()
                for one in messages:
                    await self.call("DeleteMessage", ReceiptHandle=one["ReceiptHandle"])

    async def measure_rate(self, title: str, seconds: float) -> float:
        """Prints and returns the deliveries a second during the next seconds."""
        before, began_s = len(self.arrived_s), time.monotonic()
        await asyncio.sleep(seconds)
        rate = (len(self.arrived_s) - before) / (time.monotonic() - began_s)
        print(f"{title}: {rate:.1f} a second")
        return rate


def count_peak(times_s: Iterable[float]) -> int:
    """Returns the most of these times that lie within one second."""
    times_ms = sorted(round(one * 1_000) for one in times_s)
    return max(bisect_left(times_ms, ms + 1_000) - place for place, ms in enumerate(times_ms))


@on_uvloop
async def test_two_nodes_hold_a_rate_through_the_kill_of_a_node_and_of_redis(cluster, seed):
    node, (redis,) = cluster.apis[0], cluster.redises
    client = RetryingClient([one.endpoint for one in cluster.apis], random.Random(seed), lambda _: None, TIMEOUT_S)
    with closing(client):
        created = await client.call(
            "CreateQueue", QueueName="paced", Attributes={"VisibilityTimeout": "10"}, tags={"cqs:rate": str(RATE)}
        )
        backlog = Backlog(client, created["QueueUrl"])
        await backlog.send()
        async with asyncio.TaskGroup() as group:
            consumers = [group.create_task(backlog.consume()) for _ in range(CONSUMERS)]
            healthy = [await backlog.measure_rate("\nwith both nodes", PHASE_S)]
            node.kill()
            healthy.append(await backlog.measure_rate("after the kill of a node", PHASE_S))
            await asyncio.to_thread(node.start)
            redis.kill()
            await backlog.measure_rate("at the kill of Redis", 1)
            without_redis = await backlog.measure_rate("without Redis", OUTAGE_S)
            await asyncio.to_thread(redis.start)
            await backlog.measure_rate("while Redis returns", RECOVERY_S)
            healthy.append(await backlog.measure_rate("afterwards", PHASE_S))

            limited_s, arrived_s = list(backlog.first_received_s.values()), list(backlog.arrived_s)
            await backlog.call("UntagQueue", TagKeys=["cqs:rate"])
            with suppress(TimeoutError):
                await asyncio.wait_for(backlog.all_received.wait(), DRAIN_S_MAX)
            for consumer in consumers:
                consumer.cancel()

    print(f"most in a second: {count_peak(limited_s)} by the servers, {count_peak(arrived_s)} by the consumers")
    print(f"{len(backlog.first_received_s)} of {BACKLOG} messages in {len(backlog.arrived_s)} deliveries")
    check_safety(cluster.apis)
    assert len(limited_s) < BACKLOG, "the backlog ran out: raise BACKLOG"
    assert count_peak(limited_s) <= RATE + 1
    assert min(healthy) >= HEALTHY_SHARE_MIN * RATE
    assert 0 < without_redis <= RATE / 2 + 1
    assert backlog.first_received_s.keys() == set(map(str, range(BACKLOG)))
