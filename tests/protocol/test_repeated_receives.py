"""A consumer's call that an SDK repeats takes effect once, also through another node."""

from unittest import mock

import pytest

from cqs.service.engine import Tuning
from cqs.sharding.shard import shard_of
from tests.protocol.test_pipeline import Site
from tests.support.cluster import two_nodes
from tests.support.engine import make_bench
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

        assert consumer.queue.layout or not any(one.task for one in lost)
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


class TestOneServer(RepeatRules):
    @pytest.fixture
    async def nodes(self):
        return [await make_bench(tuning=Tuning(is_local=True))] * 2


async def open_alone(tags=None, **tuning):
    bench = await make_bench(tuning=Tuning(is_local=True, **tuning))
    return await Consumer().open(bench, bench, "plain", tags)


@pytest.mark.parametrize(
    ("action", "options"),
    [
        ("PopMessages", {}),
        ("ReceiveMessage", {"tags": {"cqs:delivery": "single"}}),
        ("ReceiveMessage", {"is_retry_dedup_on": False}),
    ],
)
async def test_nothing_is_replayed_for_a_pop_or_with_the_setting_off(action, options):
    consumer = await open_alone(**options)
    await consumer.send("a", "b")

    assert [(await answered(consumer.offer(action, number))).bodies for number in (1, 2)] == [["a"], ["b"]]


async def test_a_deep_queue_replays_every_receive():
    consumer = await open_alone(window_size=2)
    await consumer.send(*"abcdefgh")
    assert (await consumer.a.cache.survey([shard_of(consumer.queue)]))[0].window
    for body in "abcdefgh":
        await answered(consumer.receive(1, body))
        assert await consumer.finish(consumer.receive(2, body)) == body


async def test_a_retry_needs_the_same_id_and_parameters():
    consumer, long = await open_alone(), "x" * 100
    await consumer.send("a")
    await answered(consumer.receive(1, long))

    assert (await answered(consumer.receive(2, long + "y"))).bodies == []
    assert (await answered(consumer.receive(2, long, VisibilityTimeout=9))).bodies == []
    assert await consumer.finish(consumer.receive(2, long)) == "a"


@pytest.mark.parametrize("shares", [{"x": ["b"]}, {"x": ["c"], "y": ["b"]}])
async def test_a_receive_that_met_a_deleted_message_is_replayed_with_what_it_delivered(shares):
    consumer = await open_alone()
    await consumer.send("a", "b", "c")
    address = (await consumer.a.stored(consumer.queue))[0].address
    (await consumer.a.cache.lookup(shard_of(consumer.queue), [address]))[0].message = None
    await consumer.a.store.delete(consumer.queue, [address])

    for number in (1, 2):
        calls = [consumer.receive(number, call) for call in shares]
        assert [(await answered(one)).bodies for one in calls] == list(shares.values())


@pytest.mark.parametrize("name", KINDS)
async def test_a_retry_gets_what_a_killed_node_has_taken(name):
    town, a, b, _ = await two_nodes()
    consumer = await Consumer().open(a, b, name)
    await consumer.send("a")
    await answered(consumer.receive(1))
    await town.kill("a")

    assert (await answered(consumer.receive(2))).bodies == ["a"]
    assert [one[0] for one in b.listener.heard if one[0].startswith("receive")] == ["receive_replayed"]


async def test_the_stored_lease_of_its_first_attempt_does_not_stop_a_retry_while_the_cache_is_suspect():
    town, a, b, _ = await two_nodes()
    consumer = await Consumer().open(a, b, "plain")
    await consumer.send("a")
    await town.make_known(consumer.queue, "a")

    assert (await answered(consumer.receive(1))).bodies == ["a"]
    assert await consumer.finish(consumer.receive(2)) == "a"


async def test_a_fifo_attempt_that_its_retry_overtakes_delivers_nothing():
    town, a, b, _ = await two_nodes()
    consumer, retries = await Consumer().open(a, b, "q.fifo"), []
    await consumer.send("a1", "a2", "b1")
    lease = town.store.lease

    async def retry_first(*args):
        if not retries:
            retries.append(consumer.receive(2))
            await answered(retries[0])
        await lease(*args)

    with mock.patch.object(town.store, "lease", retry_first):
        assert (await answered(consumer.receive(1))).bodies == []

    assert await consumer.finish(retries[0]) == "a1"
    assert sorted(await b.drain(consumer.queue)) == ["a2", "b1"]
