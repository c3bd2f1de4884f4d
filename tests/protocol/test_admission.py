"""Calls beyond a node's capacity wait and are then shed, without an effect and without harm to other calls."""

import asyncio
import json
from unittest import mock

import boto3
import pytest
from botocore.config import Config

from cqs.api.admission import CALLS_BYTES, PEEK_BYTES, Admission
from cqs.errors import OutcomeUnknown, StoreBehind, StoreUnavailable
from cqs.model.limits import MESSAGE_SIZE_MAX
from cqs.service.topics import fan_out
from cqs.util.fair_semaphore import FairSemaphore
from tests.protocol.stalling import occupy, stall
from tests.protocol.wire import wire
from tests.protocol.world import FIFO, STANDARD, json_request, make_world, read_answer, until_waiting
from tests.support.engine import make_bench
from tests.support.waiting import eventually
from tests.unit.service.topics.publishing import create_topic, listen

LARGE = "." * 1_000_000
RECEIVE_TEN = wire(json_request("ReceiveMessage", b'{"QueueUrl":"/000000000000/orders","MaxNumberOfMessages":10}'))


@pytest.fixture
async def world(monkeypatch):
    """Sheds only when a test says so."""
    monkeypatch.setattr(FairSemaphore, "_keep_ticking", lambda _: None)
    admission = Admission(requests_bytes_max=20_000_000, burst_s=0)
    yield await make_world(waits=True, admission=admission)
    assert (admission.calls.free, admission.answers.free) == (CALLS_BYTES, admission.answers.capacity)


def start(world, count, action, **members):
    return asyncio.gather(*(world.json(action, **{"QueueUrl": STANDARD} | members) for _ in range(count)))


def count_messages(replies):
    return sum(len(json.loads(reply.body).get("Messages", [])) for reply in replies)


async def test_flood_of_sends_is_bounded_in_bytes_and_stops_no_other_call(world):
    admission, handle = world.dispatcher.admission, await world.handle()
    await world.bench.create("other")
    opened, appends = stall(world.bench.store, "append", lambda queue: queue.name == "orders")
    flood = start(world, 40, "SendMessage", MessageBody=LARGE)
    await eventually(lambda: len(appends) + admission.waiting_count + admission.shed_count == 40)

    assert (len(appends), admission.waiting_count, admission.shed_count) == (23, 14, 3)
    assert {len(messages) for _, messages in appends} == {1}
    assert (await world.json("SendMessage", QueueUrl="other", MessageBody=LARGE)).status == 200
    assert (await world.json("ReceiveMessage", QueueUrl=STANDARD)).status == 200
    assert (await world.json("GetQueueAttributes", QueueUrl=STANDARD)).status == 200
    assert (await world.json("DeleteMessage", QueueUrl=STANDARD, ReceiptHandle=handle)).status == 200
    opened.set()
    assert [reply.status for reply in await flood] == [200] * 37 + [429] * 3
    assert [one.body == LARGE for one in await world.bench.stored(world.standard)] == [True] * 37


@pytest.mark.parametrize(
    ("error", "action", "members", "status"),
    [
        (StoreBehind, "ReceiveMessage", {"QueueUrl": STANDARD}, 200),
        (StoreBehind, "PopMessages", {"QueueUrl": STANDARD}, 200),
        (StoreBehind, "ReceiveMessage", {"QueueUrl": FIFO}, 200),
        (StoreBehind, "ReceiveMessage", {"QueueUrl": FIFO, "ReceiveRequestAttemptId": "a"}, 503),
        (StoreUnavailable, "ReceiveMessage", {"QueueUrl": STANDARD}, 503),
    ],
)
async def test_receive_is_shed_without_effect_while_the_store_is_behind(error, action, members, status):
    world, url = await make_world(bench=await make_bench(body_budget_bytes=0)), members["QueueUrl"]
    ordered = {"MessageGroupId": "g", "MessageDeduplicationId": "d"} if url == FIFO else {}
    await world.json("SendMessage", QueueUrl=url, MessageBody="tea", **ordered)

    with mock.patch.object(world.bench.store, "read", side_effect=error):
        refused = await world.json(action, **members)

    assert (refused.status, world.dispatcher.admission.shed_count) == (status, status == 200)
    assert count_messages([refused]) == 0
    (message,) = json.loads((await world.json(action, MessageSystemAttributeNames=["All"], **members)).body)["Messages"]
    assert message["Attributes"]["ApproximateReceiveCount"] == "1"


@pytest.mark.parametrize(("error", "status"), [(StoreBehind, 429), (StoreUnavailable, 503)])
@pytest.mark.parametrize("action", ["SendMessage", "SendMessageBatch", "DeleteMessage", "DeleteMessageBatch"])
async def test_write_is_shed_without_effect_while_the_store_is_behind(action, error, status):
    world, is_send = await make_world(), action.startswith("Send")
    handle = await world.handle()
    entry = {"MessageBody": "tea"} if is_send else {"ReceiptHandle": handle}
    members = {"Entries": [{"Id": "a"} | entry]} if action.endswith("Batch") else entry
    world.bench.store.fail("append" if is_send else "delete", error("behind"))

    refused = await world.json(action, QueueUrl=STANDARD, **members)

    assert (refused.status, world.dispatcher.admission.shed_count) == (status, status == 429)
    assert [one.body for one in await world.bench.stored(world.standard)] == ["held"]
    assert (await world.json(action, QueueUrl=STANDARD, **members)).status == 200


async def test_fifo_send_that_may_be_stored_is_not_shed():
    world = await make_world()
    store, append = world.bench.store, world.bench.store.append

    async def append_without_answer(*arguments):
        await append(*arguments)
        raise OutcomeUnknown("no answer")

    store.append = append_without_answer
    store.fail("read", StoreBehind("behind"))

    reply = await world.json(
        "SendMessage", QueueUrl=world.fifo.name, MessageBody="tea", MessageGroupId="g", MessageDeduplicationId="d"
    )

    assert (reply.status, len(await world.bench.stored(world.fifo))) == (503, 1)


async def test_change_of_visibility_that_has_reached_the_cache_is_not_shed():
    world = await make_world()
    handle = await world.handle()
    world.bench.store.fail("lease", StoreBehind("behind"))

    reply = await world.json("ChangeMessageVisibility", QueueUrl=STANDARD, ReceiptHandle=handle, VisibilityTimeout=900)

    assert reply.status == 503


@pytest.mark.parametrize("is_split", [False, True], ids=["one portion", "a portion for each"])
@pytest.mark.parametrize(("stored", "status"), [(0, 429), (1, 503)])
async def test_publish_is_shed_only_if_no_copy_was_stored(stored, status, is_split, monkeypatch):
    world = await make_world(bench=await make_bench())
    topic = await create_topic(world.bench)
    queues = [await listen(world.bench, topic, name) for name in "ab"]
    if is_split:
        monkeypatch.setattr(fan_out, "_split", lambda parts: [([part], 1) for part in parts])
    world.bench.store.fail("append", StoreBehind("behind"), times=2, after=stored)

    reply = await world.query("Publish", Version="2010-03-31", TopicArn=topic.arn, Message="tea")

    assert reply.status == status
    assert sum([len(await world.bench.stored(queue)) for queue in queues]) == stored


async def test_messages_are_settled_on_a_node_without_any_room(world):
    admission, members = world.dispatcher.admission, {"QueueUrl": STANDARD, "ReceiptHandle": await world.handle()}
    permits = occupy(admission.calls), occupy(admission.answers)

    assert (await world.json("ChangeMessageVisibility", VisibilityTimeout=9, **members)).status == 200
    assert (await world.json("DeleteMessage", **members)).status == 200
    for permit in permits:
        permit.resize(0)


@pytest.mark.parametrize("action", ["ReceiveMessage", "PopMessages"])
@pytest.mark.parametrize("wait_s", [0, 20])
async def test_receives_without_room_take_nothing(world, action, wait_s, monkeypatch):
    monkeypatch.setattr(world.bench.clock, "sleep", lambda _: asyncio.sleep(0))  # The pauses would add up.
    answers = world.dispatcher.admission.answers
    await world.bench.send(world.standard, *map(str, range(450)))
    opened, takes = stall(world.bench.cache, "take")
    crowd = start(world, 45, action, MaxNumberOfMessages=10, WaitTimeSeconds=wait_s)
    await eventually(lambda: sum(take.count_max for _, take in takes) + 10 * answers.waiting_count == 450)

    assert sum(take.count_max for _, take in takes) * MESSAGE_SIZE_MAX <= answers.capacity / 2
    answers.tick()
    opened.set()

    served = 45 if wait_s else 12  # A long poll tries again.
    assert [reply.status for reply in await crowd] == [200] * 45
    assert (count_messages(await crowd), world.dispatcher.admission.shed_count) == (10 * served, 45 - served)
    left = await world.bench.receive(world.standard, 450)
    assert [one.received.receive_count for one in left] == [1] * (450 - 10 * served)


async def test_burst_of_receives_is_served_in_full(world):
    await world.bench.send(world.standard, *map(str, range(450)))
    world.bench.slow()

    assert count_messages(await start(world, 45, "ReceiveMessage", MaxNumberOfMessages=10)) == 450


async def test_fifo_receives_of_small_messages_all_share_a_commit(world):
    for group in range(45):
        await world.bench.send(world.fifo, *(f"{group}-{number}" for number in range(10)), group=str(group))
    opened, leases = stall(world.bench.store, "lease")
    crowd = start(world, 45, "ReceiveMessage", QueueUrl=FIFO, MaxNumberOfMessages=10)

    await eventually(lambda: sum(len(own) for _, own in leases) == 450)
    opened.set()
    assert count_messages(await crowd) == 450


async def test_long_poll_sleeps_without_room_and_passes_its_wakeup_on_when_shed(world):
    admission = world.dispatcher.admission
    polls = start(world, 2, "ReceiveMessage", WaitTimeSeconds=20)
    await until_waiting(world, 2)
    assert admission.answers.free == admission.answers.capacity
    permit = occupy(admission.answers)
    await world.bench.send(world.standard, "one")
    await eventually(lambda: admission.waiting_count == 1)

    admission.answers.tick()
    await eventually(lambda: admission.waiting_count == 2)  # The first tries again, behind the second.
    permit.resize(0)
    await until_waiting(world, 1)
    world.bench.engine.waiters.end_all()

    assert [count_messages([reply]) for reply in await polls] == [0, 1]
    assert admission.shed_count == 1


async def test_peeks_need_room_too(world):
    answers = world.dispatcher.admission.answers
    await world.bench.send(world.standard, "one")
    opened, peeks = stall(world.bench.cache, "peek")
    crowd = start(world, 20, "PeekMessages")
    await eventually(lambda: len(peeks) + answers.waiting_count == 20)

    assert len(peeks) == answers.capacity // 2 // PEEK_BYTES
    opened.set()
    assert count_messages(await crowd) == 20


async def test_peek_at_kept_copies_waits_for_room(world):
    admission = world.dispatcher.admission
    permit = occupy(admission.answers)
    peek = asyncio.ensure_future(world.json("PeekKeptCopies", SubscriptionArn="unknown"))
    await eventually(lambda: admission.waiting_count or peek.done())

    assert admission.answers.waiting_count == 1
    permit.resize(0)
    await peek


async def test_receive_whose_client_left_while_it_waited_takes_nothing(world):
    admission = world.dispatcher.admission
    await world.bench.send(world.standard, "one")
    permit, before = occupy(admission.answers), world.state()
    async with world.listening() as door:
        _, writer = await door.connect()
        writer.write(RECEIVE_TEN)
        await eventually(lambda: admission.waiting_count == 1)
        writer.close()
        await eventually(lambda: not any(one.is_client_there() for one in door.app.connections))
        permit.resize(0)
        await eventually(lambda: admission.answers.free == admission.answers.capacity)

    assert world.state() == before


async def test_clients_that_do_not_read_lose_their_room_and_their_messages_to_one_that_waits(world):
    await world.bench.send(world.standard, *[LARGE] * 130)
    async with world.listening() as door:
        connections, clients = door.app.connections, [await door.connect() for _ in range(13)]
        for _, writer in clients[:12]:
            writer.write(RECEIVE_TEN)
        await eventually(lambda: len(connections.unread._left) == 12)
        clients[12][1].write(RECEIVE_TEN)
        await eventually(lambda: world.dispatcher.admission.waiting_count == 1)

        for later_s in (5, 10):
            connections.unread.sweep(asyncio.get_running_loop().time() + later_s)

        assert count_messages([await read_answer(clients[12][0])]) == 10
        for _, writer in clients:
            writer.transport.abort()
        await eventually(lambda: sum(one[0] == "given_back" for one in world.bench.listener.heard) == 12)
    assert [one.message.body == LARGE for one in await world.bench.receive(world.standard, 130)] == [True] * 120


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["legacy", "standard"])
@pytest.mark.parametrize("service", ["sqs", "sns"])
async def test_boto3_repeats_a_call_that_was_shed(service, mode):
    admission = Admission(burst_s=0)
    world = await make_world(admission=admission)
    async with world.listening() as door:
        client = boto3.client(service, "us-east-1", endpoint_url=f"http://127.0.0.1:{door.port}", aws_access_key_id="a",
                              aws_secret_access_key="b", config=Config(retries={"mode": mode}))  # fmt: skip
        if service == "sqs":
            call = asyncio.to_thread(client.send_message, QueueUrl=STANDARD, MessageBody="one")
        else:
            topic = await asyncio.to_thread(client.create_topic, Name="news")
            call = asyncio.to_thread(client.publish, TopicArn=topic["TopicArn"], Message="one")
        permit, calling = occupy(admission.calls), asyncio.create_task(call)
        await eventually(lambda: admission.shed_count == 1)
        permit.resize(0)

        assert (await calling)["ResponseMetadata"]["RetryAttempts"] == 1
        client.close()
