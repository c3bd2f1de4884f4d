"""A new subscriber of a FIFO topic catches up with its history under live publishes, while the node that replays it and
Redis are killed with SIGKILL. The queue is read only afterwards, so it has no excuse for a duplicate."""

import asyncio
import json
import random
import time
from contextlib import closing
from datetime import UTC, datetime

import pytest
import redis

from tests.drills.checking import TIMEOUT_S
from tests.drills.client import Client
from tests.drills.history import BATCH, History, Outcome
from tests.drills.node_reports import is_leader, read_bugs
from tests.drills.pair import PairPlace
from tests.drills.place import Kind, Place
from tests.drills.redis_faults import REDIS_DOWN_S
from tests.support.needs import needs

pytestmark = [pytest.mark.extended, pytest.mark.timeout(TIMEOUT_S)]
GROUPS = 4
OLDER, MISSED, LATER = 5, 100, 10
"""The messages of each group before the starting point, from then until the subscription, and after the replay."""
RATE, LIVE_PAUSE_S = 50, 0.25
"""The replay's messages a second, and the pause of each group's publisher while it runs."""
PATIENCE_S = 90


class ReplayRun:
    """`counts`: the acknowledged messages of each group, which are numbered from 0."""

    def __init__(self, place, rng):
        self.history, self.counts = History(), [0] * GROUPS
        self._place, self._rng, self._ids = place, rng, {}
        self._topic = self._subscription = self._url = ""

    async def create(self):
        attributes = {"FifoTopic": "true", "ArchivePolicy": '{"MessageRetentionPeriod": 1}'}
        self._topic = (await self._call("CreateTopic", Name="events.fifo", Attributes=attributes))["TopicArn"]

    async def publish(self, count, pause_s=0.0):
        """Publishes as many more messages to each group, and repeats each until it is acknowledged."""

        async def publish_group(group):
            for _ in range(count):
                text = f"{group}-{self.counts[group]}"
                members = {"Message": text, "MessageGroupId": str(group), "MessageDeduplicationId": text}
                self._ids[text] = (await self._call("Publish", TopicArn=self._topic, **members))["MessageId"]
                self.counts[group] += 1
                await asyncio.sleep(pause_s)

        await asyncio.gather(*map(publish_group, range(GROUPS)))

    async def subscribe(self, since):
        attributes = {"FifoQueue": "true", "VisibilityTimeout": "60"}
        self._url = (await self._call("CreateQueue", QueueName="late.fifo", Attributes=attributes))["QueueUrl"]
        arn = f"{self._topic.replace(':sns:', ':sqs:').rpartition(':')[0]}:late.fifo"
        policy = {"PointType": "Timestamp", "StartingPoint": since.isoformat(), "MaxNumberOfMessagesPerSecond": RATE}
        members = {"Protocol": "sqs", "Endpoint": arn, "Attributes": {"ReplayPolicy": json.dumps(policy)}}
        self._subscription = (await self._call("Subscribe", TopicArn=self._topic, **members))["SubscriptionArn"]

    async def read_status(self):
        return (await self._call("GetSubscriptionAttributes", SubscriptionArn=self._subscription))["ReplayStatus"]

    async def count_queued(self):
        answer = await self._call("GetQueueAttributes", QueueUrl=self._url, AttributeNames=["All"])
        return int(answer["Attributes"]["ApproximateNumberOfMessages"])

    async def wait_for_copies(self, count):
        async with asyncio.timeout(PATIENCE_S):
            while await self.count_queued() < count:  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    async def check(self):
        """Empties the queue, which must have each message since the starting point once, in order, with its id."""
        received, give_up_s = [], time.monotonic() + PATIENCE_S
        expected = [[f"{group}-{number}" for number in range(OLDER, count)] for group, count in enumerate(self.counts)]
        while True:
            answer = await self._call(
                "ReceiveMessage", QueueUrl=self._url, MaxNumberOfMessages=BATCH, WaitTimeSeconds=2
            )
            if messages := answer.get("Messages"):
                received += [json.loads(one["Body"]) for one in messages]
                entries = [{"Id": str(at), "ReceiptHandle": one["ReceiptHandle"]} for at, one in enumerate(messages)]
                assert not (await self._call("DeleteMessageBatch", QueueUrl=self._url, Entries=entries)).get("Failed")
            elif len(received) >= sum(map(len, expected)) or time.monotonic() > give_up_s:
                break
        groups = [[one for one in received if one["Message"].startswith(f"{group}-")] for group in range(GROUPS)]
        assert [[one["Message"] for one in own] for own in groups] == expected
        assert [one for one in received if one["MessageId"] != self._ids[one["Message"]]] == []
        assert all(one.get("Replayed") for own in groups for one in own[:MISSED])
        assert not any(one.get("Replayed") for own in groups for one in own[-LATER:])
        repeats = sum(call.action == "Publish" and not call.is_done for call in self.history.calls)
        print(f"received {len(received)} replayed {sum('Replayed' in one for one in received)} repeats {repeats}")
        assert repeats, "no fault met a publish"

    async def _call(self, action, **members):
        with closing(Client(self._place.ports, self.history, self._rng, tries=64)) as client:
            answer = await client.call(action, **members)
        assert answer.outcome is Outcome.DONE, f"{action}: {answer.content}"
        return answer.content


def count_cached_shards(place):
    with redis.Redis(unix_socket_path=place.redis.path) as client:
        return len({key.split(b":")[1] for key in client.scan_iter("cqs:{*")})


async def find_leader(place):
    if place.kind is Kind.PAIR:
        return place.active
    async with asyncio.timeout(PATIENCE_S):
        while not (leaders := [node for node in place.nodes if await asyncio.to_thread(is_leader, node)]):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    return leaders[0]


async def kill(place, run, leader):
    """If there is a second node, that one has to take the replay over."""
    await asyncio.to_thread(leader.kill)
    if place.redis:
        await asyncio.to_thread(place.redis.stop)
        await asyncio.sleep(REDIS_DOWN_S)
        await asyncio.to_thread(place.redis.start)
    if len(place.nodes) > 1:
        await run.wait_for_copies(GROUPS * MISSED)
    await asyncio.to_thread(leader.launch)
    await asyncio.to_thread(leader.wait, path="/health")


async def pause(place, run, leader):
    """The old leader wakes up while the new one replays."""
    leader.pause()
    try:
        await run.wait_for_copies(GROUPS * MISSED // 2)
    finally:
        leader.resume()


async def disturb_replay(place, run, fault):
    """Returns when the replay has ended."""
    await run.wait_for_copies(GROUPS * MISSED // 4)
    leader = await find_leader(place)
    assert await run.read_status() == "In progress"
    await fault(place, run, leader)
    async with asyncio.timeout(PATIENCE_S):
        while await run.read_status() == "In progress":  # noqa: ASYNC110
            await asyncio.sleep(0.2)


async def perform(place, rng, fault=kill):
    async with place:
        run = ReplayRun(place, rng)
        await run.create()
        await run.publish(OLDER, pause_s=0.01)
        since = datetime.now(UTC)
        await asyncio.sleep(0.01)
        await run.publish(MISSED)
        assert not place.redis or count_cached_shards(place) == 0

        async def publish_live():
            while not faults.done():
                await run.publish(1, LIVE_PAUSE_S)

        async def subscribe_and_disturb():
            await run.subscribe(since)
            await disturb_replay(place, run, fault)

        async with asyncio.TaskGroup() as tasks:
            faults = tasks.create_task(subscribe_and_disturb())
            tasks.create_task(publish_live())
        assert await run.read_status() == "Completed"
        await run.publish(LATER)
        assert not place.redis or count_cached_shards(place) == 1, "only the subscribed queue"
        await run.check()
        await place.stop_nodes()
        assert read_bugs(node.log for node in place.nodes) == []


async def test_a_new_subscriber_catches_up_though_the_embedded_server_is_killed(seed):
    rng = random.Random(seed)

    await perform(Place(Kind.EMBEDDED, rng), rng)


@needs("pg_ctlcluster")
async def test_a_new_subscriber_catches_up_though_the_active_server_is_killed(seed):
    rng = random.Random(seed)

    await perform(PairPlace(rng), rng)


@needs("redis-server", "java", "mvn")
async def test_a_new_subscriber_catches_up_though_the_leader_and_redis_are_killed(seed, cassandra_ring):
    rng = random.Random(seed)

    await perform(Place(Kind.REDIS_CASSANDRA, rng, nodes=2, ring=cassandra_ring), rng)


@needs("redis-server", "java", "mvn")
async def test_a_new_subscriber_catches_up_though_the_leader_is_paused(seed, cassandra_ring):
    rng = random.Random(seed)

    await perform(Place(Kind.REDIS_CASSANDRA, rng, nodes=2, ring=cassandra_ring), rng, pause)
