"""ImportMessages stores messages with their past, in order, and never as duplicates."""

import json
from unittest.mock import AsyncMock

import msgspec
import pytest

from cqs.auth.authorize import authorize_queue
from cqs.cluster.cluster import Cluster
from cqs.errors import AccessDenied, StoreUnavailable
from cqs.model.identity import Caller
from cqs.model.limits import IMPORT_ENTRIES_MAX
from cqs.model.message_filter import Filter
from tests.protocol.extension_world import peeked, refused, told
from tests.protocol.world import BASE, FIFO, STANDARD, make_world


async def test_message_is_durable_keeps_its_past_and_is_heard_as_a_send() -> None:
    world = await make_world()
    entry = {"MessageBody": "old", "ReceiveCount": 3, "FirstReceiveTimestamp": 1_000, "TraceHeader": "Root=1"}

    answer = await told(world, "ImportMessages", Entries=[entry])

    (stored,) = await world.bench.stored(world.standard)
    assert answer == {"MessageIds": [stored.message_id]}
    assert world.bench.listener.of("sent") == [("orders", (stored.address,))]
    restarted = await make_world(bench=await world.bench.restart())
    (message,) = (await told(restarted, "ReceiveMessage", AttributeNames=["All"]))["Messages"]
    past = {"ApproximateReceiveCount": "4", "ApproximateFirstReceiveTimestamp": "1000", "AWSTraceHeader": "Root=1"}
    assert past.items() <= message["Attributes"].items()


async def test_fifo_messages_with_one_deduplication_id_all_arrive_in_order() -> None:
    world = await make_world()
    ids = {"QueueUrl": FIFO, "MessageGroupId": "g", "MessageDeduplicationId": "same"}
    await told(world, "SendMessage", MessageBody="a", **ids)

    await told(world, "ImportMessages", QueueUrl=FIFO, Entries=[ids | {"MessageBody": body} for body in "bcd"])

    received = await world.bench.receive(world.fifo)
    assert [(one.message.body, one.message.dedup_id) for one in received] == [(body, "same") for body in "abcd"]


@pytest.mark.parametrize(("name", "longest_ms"), [("slow", 345_599_999), ("slow.fifo", 60_000)])
async def test_the_rest_of_a_delay_remains_and_one_that_the_queue_cannot_keep_is_refused(
    name: str, longest_ms: int
) -> None:
    world = await make_world()
    await world.bench.create(name, delay_ms=60_000)
    url, now_ms = f"{BASE}/{name}", world.bench.clock.now_ms()
    times = {"none": 0, "over": now_ms - 5, "rest": now_ms + 7_000, "far": now_ms + longest_ms}
    times["too-far"] = now_ms + 2 * longest_ms
    entries = [{"MessageBody": body, "MessageGroupId": body, "VisibleAt": at} for body, at in times.items()]

    failed = (await told(world, "ImportMessages", QueueUrl=url, Entries=entries))["Failed"]

    assert failed["Id"] == "4" and ("DelaySeconds" if "fifo" in name else "MessageRetentionPeriod") in failed["Message"]
    received = (await told(world, "ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10))["Messages"]
    delayed = (await told(world, "PeekMessages", QueueUrl=url, State="delayed"))["Messages"]
    assert sorted(one["Body"] for one in received) == ["none", "over"]
    assert {one["Body"]: one["VisibleAt"] - now_ms for one in delayed} == {"rest": 7_000, "far": longest_ms}


async def test_message_from_before_the_queue_got_a_smaller_limit_is_taken() -> None:
    world = await make_world()
    set_limit = await world.json("SetQueueAttributes", QueueUrl=STANDARD, Attributes={"MaximumMessageSize": "1024"})
    assert set_limit.status == 200

    await told(world, "ImportMessages", Entries=[{"MessageBody": "x" * 2_000}])

    assert await peeked(world) == ["x" * 2_000]


@pytest.mark.parametrize(
    ("bad", "code"),
    [
        ({"MessageBody": "\x00"}, "InvalidMessageContents"),
        ({"MessageAttributes": {"a": {"DataType": "Binary", "StringValue": "x"}}}, "InvalidParameterValue"),
        ({"DeadLetterQueueSourceArn": "arn:aws:sqs:us-east-1:111122223333:theirs"}, "InvalidParameterValue"),
        ({"DeadLetterQueueSourceArn": "arn:aws:sqs:\x00:000000000000:orders"}, "InvalidParameterValue"),
    ],
)
async def test_nothing_overtakes_an_invalid_entry(bad: dict[str, object], code: str) -> None:
    world = await make_world()

    answer = await told(
        world, "ImportMessages", Entries=[{"MessageBody": "a"}, {"MessageBody": "b"} | bad, {"MessageBody": "c"}]
    )

    assert (len(answer["MessageIds"]), answer["Failed"]["Id"], answer["Failed"]["Code"]) == (1, "1", code)
    assert await peeked(world) == ["a"]


@pytest.mark.parametrize(("count", "size"), [(0, 1), (IMPORT_ENTRIES_MAX + 1, 1), (2, 600_000)])
async def test_empty_or_oversized_batch_is_refused_whole(count: int, size: int) -> None:
    world = await make_world()

    await refused(world, "ImportMessages", Entries=[{"MessageBody": "x" * size}] * count)

    assert await peeked(world) == []


async def test_failed_write_is_not_acknowledged() -> None:
    world = await make_world()
    world.bench.store.fail("append", StoreUnavailable("full"))

    assert (await refused(world, "ImportMessages", Entries=[{"MessageBody": "x"}]))[0] == "ServiceUnavailable"


async def test_no_policy_opens_it_to_another_account() -> None:
    queue = (await make_world()).standard
    policy = json.dumps({"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": queue.arn}]})
    queue = msgspec.structs.replace(queue, settings=msgspec.structs.replace(queue.settings, policy=policy))
    stranger = Caller(account="111122223333", user_id="AIDASTRANGER")

    authorize_queue(stranger, "SendMessage", queue)
    with pytest.raises(AccessDenied):
        authorize_queue(stranger, "ImportMessages", queue)


async def test_a_time_of_arrival_waits_until_no_older_server_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    world = await make_world()
    monkeypatch.setattr(Cluster, "require", AsyncMock(side_effect=lambda feature: feature.refuse(["old"])))

    await refused(world, "ImportMessages", Entries=[{"MessageBody": "a", "ArrivedAt": 1}])
    await told(world, "ImportMessages", Entries=[{"MessageBody": "b"}])

    assert await peeked(world) == ["b"]


async def test_an_imported_message_is_found_by_its_address_whenever_it_arrived() -> None:
    world = await make_world()
    (text,) = (await told(world, "ImportMessages", Entries=[{"MessageBody": "a", "ArrivedAt": 1}]))["MessageIds"]
    (message,), now_ms = await world.bench.stored(world.standard), world.bench.clock.now_ms()

    assert Filter(any_id=frozenset([text]), since_ms=now_ms, until_ms=now_ms + 1).matches(message)
    assert (await told(world, "PeekMessages", Until=2))["Messages"][0]["ArrivedAt"] == 1


async def test_any_queue_cancels_by_address_what_is_not_in_flight() -> None:
    world = await make_world()
    sent = await told(world, "ImportMessages", Entries=[{"MessageBody": body} for body in "abc"])
    await world.bench.receive(world.standard, count_max=1)
    entries = [{"Id": str(at), "MessageId": one} for at, one in enumerate([*sent["MessageIds"][:2], "none"])]

    answer = await told(world, "CancelMessages", Entries=entries)

    assert [one["Outcome"] for one in answer["Successful"]] == ["in_flight", "cancelled", "not_found"]
    assert [one.body for one in await world.bench.stored(world.standard)] == ["a", "c"]
