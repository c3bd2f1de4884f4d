"""The rules for repeated receives and deletes, which hold on every cache."""

import pytest

from cqs.model.sharding.shard import shard_of
from tests.protocol.executor_site import Site
from tests.support.waiting import eventually

KINDS = {"plain": {}, "q.fifo": {}, "fair": {}, "pool": {"cqs:pool": "true"}, "sharded": {"cqs:shards": "4"}}


def attempt(number, call="call"):
    return (b"amz-sdk-invocation-id", call.encode()), (b"amz-sdk-request", b"attempt=%d; max=3" % number)


async def answered(call):
    await eventually(lambda: call.reply)
    assert not call.code
    return call


class Consumer:
    """Makes first attempts through one node, and retries through the other."""

    async def open(self, a, b, name, tags=None):
        self.a, self.b, self.sites = a, b, (Site().serve(b), Site().serve(a))
        self.queue = await a.create(name, tags or KINDS[name], known_to=[b])
        return self

    async def send(self, *bodies):
        for body in bodies:
            await self.a.send(self.queue, body, group=None if self.queue.name in ("plain", "sharded") else body[0])

    def offer(self, action, number, call="call", **members):
        return self.sites[number % 2].offer(action, self.queue.name, *attempt(number, call), **members)

    def receive(self, number, call="call", **members):
        return self.offer("ReceiveMessage", number, call, AttributeNames=["ApproximateReceiveCount"], **members)

    async def finish(self, call):
        """Deletes the one message of a receive, which must be its first delivery, and returns its body."""
        (message,) = (await answered(call)).output["Messages"]
        assert message["Attributes"] == {"ApproximateReceiveCount": "1"}
        await answered(self.offer("DeleteMessage", 1, ReceiptHandle=message["ReceiptHandle"]))
        return message["Body"]


class RepeatRules:
    @pytest.fixture(params=KINDS)
    async def consumer(self, nodes, request):
        return await Consumer().open(*nodes, request.param)

    @pytest.mark.parametrize("wait_s", [0, 20])
    async def test_retries_get_the_messages_of_their_own_lost_attempts(self, consumer, wait_s):
        await consumer.send("a", "b", "c")
        calls = [consumer.receive(1, call, WaitTimeSeconds=wait_s) for call in "xyz"]
        lost = [await answered(one) for one in calls]

        for call, first in zip("xyz", lost, strict=True):
            second = await answered(consumer.receive(2, call, WaitTimeSeconds=wait_s))
            assert second.bodies == (first.bodies or second.bodies)
            assert [await consumer.finish(consumer.receive(3, call, WaitTimeSeconds=wait_s))] == second.bodies
        assert await consumer.a.stored(consumer.queue) == []

    @pytest.mark.parametrize("is_late", [False, True])
    async def test_an_attempt_that_gives_back_takes_nothing_from_its_retry(self, consumer, is_late):
        await consumer.send("a")
        first = await answered(consumer.receive(1))
        if not is_late:
            await first.reply.undelivered()
        retry = await answered(consumer.receive(2))
        if is_late:
            await first.reply.undelivered()

        assert await consumer.a.bodies(consumer.queue) == []
        assert await consumer.finish(retry) == "a"

    async def test_a_long_poll_takes_nothing_once_its_retry_has_come(self, consumer):
        first = consumer.receive(1, WaitTimeSeconds=20)
        await eventually(lambda: len(consumer.a.engine.waiters))
        retry = consumer.receive(2, WaitTimeSeconds=20)
        await eventually(lambda: len(consumer.b.engine.waiters) == 1 + (consumer.a is consumer.b))
        await consumer.send("a")
        assert await consumer.finish(retry) == "a"
        await consumer.send("b")

        assert (await answered(first)).bodies == []
        assert await consumer.finish(consumer.receive(1, "next")) == "b"

    async def test_an_attempt_that_comes_after_its_retry_gets_nothing_of_a_shared_take(self, consumer):
        await answered(consumer.receive(2))
        await consumer.send("a", "b")
        late, other = consumer.receive(1), consumer.receive(1, "other")

        assert (await answered(late)).bodies == []
        held = (await answered(other)).bodies
        assert sorted(held + await consumer.a.drain(consumer.queue)) == ["a", "b"]
        assert (await answered(consumer.receive(2, "other"))).bodies == held

    @pytest.mark.parametrize("is_batch", [False, True])
    async def test_repeated_changes_and_deletes_succeed_and_leave_the_next_holder_alone(self, consumer, is_batch):
        async def call(action, number, **members):
            if is_batch:
                action, members = f"{action}Batch", {"Entries": [{"Id": "1", **members}]}
            done = await answered(consumer.offer(action, number, **members))
            assert not (is_batch and done.output.get("Failed"))

        await consumer.send("a")
        (first,) = await consumer.a.receive(consumer.queue)
        for number, timeout_s in (1, 60), (2, 60), (1, 0), (2, 0):
            await call("ChangeMessageVisibility", number, ReceiptHandle=first.handle, VisibilityTimeout=timeout_s)
        (second,) = await consumer.a.receive(consumer.queue)
        await call("ChangeMessageVisibility", 3, ReceiptHandle=first.handle, VisibilityTimeout=0)

        assert await consumer.a.bodies(consumer.queue) == []
        for number in (1, 2):
            await call("DeleteMessage", number, ReceiptHandle=second.handle)
        assert await consumer.a.stored(consumer.queue) == []

    async def test_a_repeated_delete_finishes_one_that_reached_only_the_store(self, consumer):
        await consumer.send("a")
        (one,) = await consumer.a.receive(consumer.queue)
        shard = consumer.queue.with_shard(one.shard)
        await consumer.a.store.delete(shard, [one.message.address])

        await answered(consumer.offer("DeleteMessage", 2, ReceiptHandle=one.handle))

        assert await consumer.b.cache.lookup(shard_of(shard), [one.message.address]) == [None]
