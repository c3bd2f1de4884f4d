"""Pools through the API, on the memory cache and store."""

import asyncio
import json

import pytest

from cqs.errors import StoreUnavailable
from cqs.model.sharding.shard import shard_of
from cqs.service.engine import Tuning
from cqs.service.pools import rules as pool_rules
from cqs.service.receive import ReceiveRequest, receive
from tests.protocol.extension_calls import HOUR_MS, Jobs, to_wire
from tests.protocol.world import make_world
from tests.support.engine import make_bench
from tests.support.waiting import yield_until


@pytest.fixture
async def jobs():
    made = Jobs(await make_world(waits=True))
    await made.call("CreateQueue", QueueName="jobs", tags={"cqs:pool": "true"})
    return made


async def test_queue_that_becomes_a_pool_keeps_its_messages_and_the_small_tenant_overtakes(jobs):
    await jobs.call("UntagQueue", TagKeys=["cqs:pool"])
    for number in range(5):
        await jobs.send(f"big {number}", f"big/{number}")
    await jobs.send("small", "small")
    assert await jobs.bodies(2) == ["big 0", "big 1"]

    await jobs.call("TagQueue", Tags={"cqs:pool": "true"})

    assert await jobs.bodies() == ["big 2", "small", "big 3", "big 4"]


async def test_receive_corrects_a_cache_that_missed_a_change(jobs):
    await jobs.send("a", "a")
    jobs.bench.cache.cut()
    await jobs.call("SetTenant", Tenant="a", Paused=True)
    jobs.bench.cache.mend()
    assert await jobs.bodies() == []

    jobs.bench.cache.cut()
    await jobs.call("TagQueue", Tags={"cqs:pool": "false"})
    jobs.bench.cache.mend()
    assert await jobs.bodies() == ["a"]


async def test_priority_time_key_requeue_and_limits_survive_the_loss_of_the_cache(jobs):
    await jobs.call("SetTenant", Tenant="a", Concurrency=1)
    await jobs.send("requeued", "a")
    await jobs.change((await jobs.receive())[0], "requeue", Milliseconds=HOUR_MS, CountAttempt=False)
    await jobs.send("far", "b", deliver_at=jobs.bench.clock.now_ms() + 48 * HOUR_MS)
    first = await jobs.send("low", "a", priority=9, key="k")
    await jobs.send("high", "a", priority=0)

    jobs = await jobs.restart()

    assert await jobs.send("again", "a", key="k") == first
    for body in "high", "low":
        (message,) = await jobs.receive()
        assert (message["Body"], "SequenceNumber" in message["Attributes"]) == (body, False)
        await jobs.change(message, "complete")
    await jobs.advance(HOUR_MS)
    (message,) = await jobs.receive(VisibilityTimeout=43_200)
    assert (message["Body"], message["Attributes"]["ApproximateReceiveCount"]) == ("requeued", "1")
    await jobs.change(message, "complete")
    await jobs.advance(47 * HOUR_MS - 1)
    assert await jobs.bodies() == []
    await jobs.advance(1)
    assert await jobs.bodies() == ["far"]


async def test_emptied_zones_leave_nothing_behind(jobs):
    await jobs.call("TagQueue", Tags={"cqs:tenant-rate": "5", "cqs:zone-concurrency": "1"})
    for number in range(8):
        await jobs.send("x", f"t{number % 3}/{number}", key="k", deliver_at=jobs.bench.clock.now_ms() + number)
    await jobs.advance(10)
    while messages := await jobs.receive():
        for message in messages:
            await jobs.change(message, "complete")
        await jobs.advance(200)
    await jobs.advance(1_000)

    zones = jobs.bench.cache._shards[shard_of(jobs.queue)].ledger.zones
    parts = [*vars(zones).values(), *vars(zones.pointers).values(), *zones.sets.values()]
    sized = [part for part in parts if hasattr(part, "__len__") and part not in (zones.sets, zones._zone)]
    assert len(sized) > 12 and not any(map(len, sized))


async def test_repeat_gets_the_first_id_and_its_own_digest_and_stores_nothing(jobs):
    entries = [{"Id": body, "MessageBody": body, "MessageAttributes": to_wire({"key": "k"})} for body in "ab"]

    one, two = (await jobs.call("SendMessageBatch", Entries=entries))["Successful"]

    assert one["MessageId"] == two["MessageId"] and one["MD5OfMessageBody"] != two["MD5OfMessageBody"]
    assert await jobs.send("other zone", "z", key="k") != one["MessageId"]
    assert len(await jobs.bench.stored(jobs.queue)) == 2


@pytest.mark.parametrize("fails", [False, True])
async def test_repeat_waits_until_the_first_is_durable_and_takes_over_if_that_fails(jobs, monkeypatch, fails):
    append, may_finish = jobs.bench.store.append, asyncio.Event()

    async def slow_append(queue, messages):
        if messages[0].body == "first":
            await may_finish.wait()
            if fails:
                raise StoreUnavailable("The disk is full.")
        await append(queue, messages)

    monkeypatch.setattr(jobs.bench.store, "append", slow_append)
    first = asyncio.create_task(jobs.send("first", status=503 if fails else 200, key="k"))
    second = asyncio.create_task(jobs.send("second", key="k"))
    for _ in range(10):
        await asyncio.sleep(0)
    assert not second.done()

    may_finish.set()

    assert (await first == await second) is not fails
    assert await jobs.bodies() == ["second" if fails else "first"]


async def test_keys_with_one_digest_lose_nothing(jobs, monkeypatch):
    monkeypatch.setattr(pool_rules, "pack_sequence", lambda priority, key: 10)
    assert await jobs.send("one", key="1") != await jobs.send("two", key="2")
    assert await jobs.bodies() == ["one", "two"]


async def test_without_a_cache_keys_are_refused_and_the_rest_is_served_in_its_time(jobs):
    await jobs.call("SetTenant", Tenant="paused", Paused=True)
    jobs.bench.cache.cut()
    await jobs.send("keyed", status=503, key="k")
    await jobs.send("paused", "paused")
    await jobs.send("far", deliver_at=jobs.bench.clock.now_ms() + HOUR_MS)
    await jobs.send("now")

    (message,) = await jobs.receive()
    assert await jobs.change(message, "requeue", Milliseconds=HOUR_MS) == {"Id": "a"}

    (tenant, _) = (await (await jobs.restart()).call("ListTenants"))["Tenants"]
    assert (message["Body"], tenant["Delayed"], tenant["InFlight"]) == ("now", 2, 0)


@pytest.mark.parametrize("change", ["extend", "complete", "requeue", "dead-letter"])
async def test_lease_counts_until_the_message_is_received_again(jobs, change):
    await jobs.send("x")
    (older,) = await jobs.receive(VisibilityTimeout=0)
    (newer,) = await jobs.receive(VisibilityTimeout=0)

    assert await jobs.change(older, change, Milliseconds=HOUR_MS) == "ReceiptHandleIsInvalid"
    assert await jobs.change(newer, change, Milliseconds=HOUR_MS) == {"Id": "a"}
    assert await jobs.bodies() == []


async def test_dead_letter_has_its_reason_and_its_past(jobs):
    await jobs.call("CreateQueue", QueueName="dead")
    policy = {"deadLetterTargetArn": jobs.queue.arn.replace("jobs", "dead"), "maxReceiveCount": 9}
    await jobs.call("SetQueueAttributes", Attributes={"RedrivePolicy": json.dumps(policy)})
    sent = await jobs.send("x", "a", priority=1)

    assert await jobs.change((await jobs.receive())[0], "dead-letter", Reason="no job\0") == {"Id": "a"}

    (dead,) = await jobs.receive(QueueUrl="dead")
    assert (dead["MessageId"], dead["Attributes"]["ApproximateReceiveCount"]) == (sent, "2")
    assert dead["MessageAttributes"]["cqs.reason"]["StringValue"] == "no job\ufffd"
    assert await jobs.bench.stored(jobs.queue) == []


async def test_cancel_by_key_or_id_spares_what_is_in_flight(jobs):
    await jobs.send("held", "a", key="held")
    await jobs.receive()
    await jobs.send("far", "a", key="far", deliver_at=jobs.bench.clock.now_ms() + HOUR_MS)
    wanted = [{"Key": key, "MessageGroupId": "a"} for key in ("held", "far", "none")]
    wanted += [{"MessageId": await jobs.send("ready")}, {"MessageId": "nonsense"}, {}]

    answer = await jobs.call("CancelMessages", Entries=[{"Id": str(at), **one} for at, one in enumerate(wanted)])

    outcomes = ["in_flight", "cancelled", "not_found", "cancelled", "not_found"]
    assert [one["Outcome"] for one in answer["Successful"]] == outcomes
    assert [one["Code"] for one in answer["Failed"]] == ["InvalidParameterValue"]
    assert [one.body for one in await jobs.bench.stored(jobs.queue)] == ["held"]


async def test_tenants_zones_and_messages_are_paged_and_purged(jobs):
    for zone in "a/1", "a/2", "a/2", "a", "a-b", None:
        await jobs.send(zone or "local", zone)
    await jobs.call("SetTenant", Tenant="absent", Weight=2)

    async def read_all(action, member, name, **members):
        found, token = [], {}
        while True:
            page = await jobs.call(action, MaxResults=1, **members, **token)
            found += [one[name] for one in page.get(member, [])]
            if "NextToken" not in page:
                return found
            token = {"NextToken": page["NextToken"]}

    assert await read_all("ListTenants", "Tenants", "Tenant") == ["", "a", "a-b", "absent"]
    assert await read_all("ListZones", "Zones", "Zone", Tenant="a") == ["a", "a/1", "a/2"]
    assert await read_all("ListZones", "Zones", "Zone", Prefix="a/") == ["a/1", "a/2"]
    assert await read_all("ListZones", "Zones", "Zone", LimitsOnly=True) == []
    await jobs.call("SetTenant", Tenant="a-b", Weight=2)
    assert await read_all("ListZones", "Zones", "Zone", LimitsOnly=True) == ["a-b"]
    await jobs.call("SetTenant", Tenant="a-b", Reset=True)
    assert await read_all("PeekMessages", "Messages", "Body", Tenant="a") == ["a", "a/1", "a/2", "a/2"]
    assert await jobs.call("PurgeZone", Zone="a") == {"Purged": 1, "HasMore": False}
    assert await jobs.call("PurgeZone", Tenant="a") == {"Purged": 3, "HasMore": False}
    assert sorted(one.body for one in await jobs.bench.stored(jobs.queue)) == ["a-b", "local"]


@pytest.mark.parametrize(
    ("attributes", "allowed"),
    [
        ({"priority": 10}, "0 (first) to 9"),
        ({"priority": 1.5}, "0 (first) to 9"),
        ({"priority": "1"}, "whole Number"),
        ({"deliver_at": -1}, "Unix time"),
        ({"deliver_at": 2**47}, "retention less an hour"),
        ({"key": 1}, "String of 1 to 256"),
        ({"key": "k" * 257}, "String of 1 to 256"),
    ],
)
async def test_wrong_attribute_fails_only_its_entry_and_means_nothing_elsewhere(jobs, attributes, allowed):
    entries = [
        {"Id": "bad", "MessageBody": "x", "MessageAttributes": to_wire(attributes)},
        {"Id": "ok", "MessageBody": "y"},
    ]

    (failure,) = (await jobs.call("SendMessageBatch", Entries=entries))["Failed"]

    assert (failure["Id"], failure["Code"]) == ("bad", "InvalidParameterValue") and allowed in failure["Message"]
    assert await jobs.bodies() == ["y"]
    assert "Failed" not in await jobs.call("SendMessageBatch", QueueUrl="orders", Entries=entries)


@pytest.mark.parametrize(
    ("action", "members", "text"),
    [
        ("TagQueue", {"Tags": {"cqs:pool": "yes"}}, "true or false"),
        ("TagQueue", {"Tags": {"cqs:dequeue-max": "0"}}, "from 1 to 10"),
        ("TagQueue", {"Tags": {"cqs:tenant-rate": "²"}}, "whole number"),
        (
            "CreateQueue",
            {"QueueName": "f.fifo", "Attributes": {"FifoQueue": "true"}, "tags": {"cqs:pool": "true"}},
            "FIFO",
        ),
        ("SetTenant", {"Tenant": "a/b"}, "before the first /"),
        ("SetTenant", {"Tenant": "a", "Weight": 0}, "between 1 and 100"),
        ("ListZones", {"Prefix": "a\0"}, "ASCII"),
        ("ListTenants", {"NextToken": "x"}, "Must be the NextToken of an earlier response"),
        ("ListTenants", {"QueueUrl": "orders"}, "not a pool"),
        ("PurgeZone", {}, "either Zone or Tenant"),
        ("ChangeLeases", {"Entries": []}, "1 to 100"),
    ],
)
async def test_wrong_call_is_told_what_is_allowed(jobs, action, members, text):
    before = jobs.queue
    assert text in (await jobs.call(action, 400, **members))["message"]
    assert jobs.queue == before


async def test_tags_of_pools_mean_nothing_to_a_strict_server():
    jobs = Jobs(await make_world(bench=await make_bench(tuning=Tuning(is_strict=True))))
    await jobs.call("CreateQueue", QueueName="jobs", tags={"cqs:pool": "true", "cqs:dequeue-max": "many"})
    assert jobs.queue.pool is None


@pytest.mark.parametrize("freed_by", ["complete", "requeue", "resume", "rate"])
async def test_waiting_receive_is_woken_when_a_limit_no_longer_holds(jobs, freed_by):
    await jobs.send("first", "a")
    await jobs.send("second", "a")
    await jobs.call("SetTenant", Tenant="a", **({"Rate": 1} if freed_by == "rate" else {"Concurrency": 1}))
    (first,) = await jobs.receive()
    waiting = asyncio.create_task(receive(jobs.bench.engine, jobs.queue, ReceiveRequest(wait_ms=20_000), lambda: True))
    await yield_until(lambda: jobs.bench.engine.waiters.asleep(jobs.queue.uid))

    if freed_by == "rate":
        await jobs.advance(1_000)
    elif freed_by == "resume":
        await jobs.call("SetTenant", Tenant="a", Reset=True)
    else:
        await jobs.change(first, freed_by, Milliseconds=HOUR_MS)

    await yield_until(waiting.done)
    assert [one.message.body for one in waiting.result()] == ["second"]


@pytest.mark.parametrize("is_lost", [False, True])
async def test_message_that_is_requeued_without_the_cache_holds_no_slot_afterwards(jobs, is_lost):
    await jobs.call("TagQueue", Tags={"cqs:zone-concurrency": "1"})
    await jobs.send("requeued", "a", priority=0)
    await jobs.send("next", "a")
    (message,) = await jobs.receive()
    await jobs.change(message, "extend", Milliseconds=1_000)
    coherence = jobs.bench.engine.coherence
    jobs.bench.cache.cut()
    assert await jobs.change(message, "requeue", Milliseconds=HOUR_MS) == {"Id": "a"}
    jobs.bench.cache.mend()
    if is_lost:
        await jobs.bench.cache.drop(shard_of(jobs.queue))
        await coherence.filler.fill(jobs.queue)
    await coherence.repair.step()

    await jobs.advance(1_000)

    assert await jobs.bodies() == ["next"]
    assert (await jobs.bench.counts(jobs.queue)).delayed == 1
