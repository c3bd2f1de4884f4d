"""A receive whose write gets no turn in time, from an SDK over HTTP down to a real keyspace."""

import asyncio
import random
import time
from contextlib import closing
from unittest.mock import DEFAULT, AsyncMock

import boto3
import pytest

from cqs.errors import StoreBehind
from cqs.store.cassandra import CassandraStore, write_batcher
from cqs.store.cassandra.driver.congestion import WINDOW_MAX
from cqs.store.cassandra.driver.scheduler import Line
from tests.contract.cassandra.home import OnCassandra
from tests.protocol.world import make_world
from tests.support.engine import make_bench
from tests.support.needs import needs

pytestmark = [needs("java", "mvn"), pytest.mark.slow]


class TestShedding(OnCassandra):
    @pytest.fixture
    async def bench(self, home, clock):
        bench = await make_bench(store=CassandraStore(home.options, clock), clock=clock, seed=random.getrandbits(62))
        yield bench
        await bench.store.close()
        await home.close()

    async def test_a_claimed_message_that_gets_no_turn_waits_again_and_keeps_its_claim(self, bench, monkeypatch):
        world = await make_world(bench=bench)
        append = AsyncMock(side_effect=[StoreBehind("no turn"), DEFAULT], wraps=bench.store.messages.append)
        monkeypatch.setattr(bench.store.messages, "append", append)
        ordered = {"MessageGroupId": "g", "MessageDeduplicationId": "d"}

        await world.json("SendMessage", QueueUrl=world.fifo.name, MessageBody="tea", **ordered)

        first, second = append.await_args_list
        assert first == second
        assert [one.address async for page in bench.store.scan(world.fifo) for one in page] == [
            first.args[1][0].address
        ]

    @pytest.mark.parametrize("is_pop", [False, True], ids=["lease of a FIFO receive", "delete of a pop"])
    async def test_a_refused_write_is_an_empty_answer_without_effect(self, bench, is_pop, monkeypatch):
        world = await make_world(bench=bench)
        queue = await bench.create("once", {"cqs:delivery": "single"}) if is_pop else world.fifo
        ordered = {} if is_pop else {"MessageGroupId": "g", "MessageDeduplicationId": "d"}
        await world.json("SendMessage", QueueUrl=queue.name, MessageBody="tea", **ordered)
        scheduler = bench.store.session.scheduler
        held = await scheduler.wait_for_turn(Line.DELETES, "other", time.monotonic(), 600, lambda: WINDOW_MAX)
        monkeypatch.setattr(write_batcher, "WAIT_S_MAX", 0)

        async with world.listening() as door:
            keys = {"aws_access_key_id": "a", "aws_secret_access_key": "b"}
            with closing(boto3.client("sqs", "us-east-1", endpoint_url=f"http://127.0.0.1:{door.port}", **keys)) as sqs:
                members = {"QueueUrl": queue.name, "MessageSystemAttributeNames": ["All"]}
                empty = await asyncio.to_thread(sqs.receive_message, **members)
                monkeypatch.undo()
                scheduler.release(held)
                answer = await asyncio.to_thread(sqs.receive_message, **members)

        ((body, attributes),) = [(one["Body"], one["Attributes"]) for one in answer["Messages"]]
        assert (body, attributes["ApproximateReceiveCount"]) == ("tea", "1")
        assert not empty.get("Messages") and not empty["ResponseMetadata"]["RetryAttempts"]
        assert world.dispatcher.admission.shed_count == 1
