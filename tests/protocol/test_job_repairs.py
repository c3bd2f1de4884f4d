"""A dead job says why it died, and what an operator does to a job drops neither its key nor an edit."""

import asyncio
import json

import msgspec
import pytest

from cqs.cli.transfer.copying import to_import_entry
from cqs.model.limits import MESSAGE_SIZE_MAX
from cqs.service.pools import cancel as cancelling
from cqs.shapes.extensions import PeekedMessage
from tests.protocol.extension_calls import HOUR_MS, Jobs, to_wire
from tests.protocol.stalling import stall
from tests.protocol.world import make_world
from tests.support.moves import step
from tests.support.waiting import eventually


@pytest.fixture
async def jobs():
    made = Jobs(await make_world(waits=True))
    policy = json.dumps({"deadLetterTargetArn": (await made.bench.create("dead")).arn, "maxReceiveCount": 1000})
    for name in ("jobs", "other"):
        await made.call("CreateQueue", QueueName=name, tags={"cqs:pool": "true"}, Attributes={"RedrivePolicy": policy})
    return made


async def peek(jobs, queue="jobs", state="ready"):
    return (await jobs.call("PeekMessages", QueueUrl=queue, State=state))["Messages"]


def read_attributes(message):
    return {name: one["StringValue"] for name, one in message.get("MessageAttributes", {}).items()}


async def fail(jobs, traceback="line 1"):
    (job,) = await jobs.receive()
    assert await jobs.change(job, "dead-letter", Reason="KeyError", Attempt=3, Traceback=traceback) == {"Id": "a"}


async def resend(jobs, target="jobs"):
    (dead,) = await peek(jobs, "dead")
    members = {"MessageId": dead["MessageId"], "DestinationQueueUrl": target, "DeleteOriginal": True}
    return await jobs.call("ResendMessage", QueueUrl="dead", **members)


async def move(jobs, target="jobs"):
    source, destination = (jobs.queue.arn.replace("jobs", name) for name in ("dead", target))
    task = await jobs.call("StartMessageMoveTask", SourceArn=source, DestinationArn=destination)
    jobs.bench.clock.advance_ms(1_000)
    for _ in ("moves", "ends"):
        await step(jobs.bench.engine, task["TaskHandle"])


async def copy(jobs, messages, target):
    entries = [to_import_entry(msgspec.convert(one, PeekedMessage)) for one in messages]
    assert "Failed" not in await jobs.call("ImportMessages", QueueUrl=target, Entries=msgspec.to_builtins(entries))


@pytest.mark.parametrize("retry", [resend, move])
async def test_fullest_job_gets_its_failure_keeps_it_in_an_import_and_sheds_it_in_a_retry(jobs, retry):
    await jobs.send("x" * (MESSAGE_SIZE_MAX - 10 * len("cqs.aStringv")), **dict.fromkeys("abcdefghij", "v"))
    own = read_attributes(*await peek(jobs))
    await jobs.bench.create("copy")

    await fail(jobs, "\U0001f600" * 9_000 + "\x1bend")
    await copy(jobs, await peek(jobs, "dead"), "copy")
    await retry(jobs)

    added = {"cqs.reason": "KeyError", "cqs.attempt": "3", "cqs.traceback": "\U0001f600" * 7_996 + "\ufffdend"}
    assert read_attributes(*await peek(jobs, "copy")) == own | added
    assert read_attributes(*await peek(jobs)) == own


@pytest.mark.parametrize("send_on", [resend, move])
async def test_dead_job_that_is_put_aside_keeps_its_failure(jobs, send_on):
    await jobs.bench.create("aside")
    await jobs.send("x")
    await fail(jobs)

    await send_on(jobs, "aside")

    assert read_attributes(*await peek(jobs, "aside"))["cqs.traceback"] == "line 1"


@pytest.mark.parametrize("retry", [resend, move])
@pytest.mark.parametrize("is_key_taken", [False, True])
async def test_retried_job_is_stored_with_its_key_however_late(jobs, retry, is_key_taken):
    await jobs.send("old", "a", key="k", send_before=jobs.bench.clock.now_ms() + 1)
    await fail(jobs)
    await jobs.advance(HOUR_MS)
    if is_key_taken:
        await jobs.send("new", "a", key="k")

    await retry(jobs)
    await jobs.send("duplicate", "a", key="k")

    keys = {one["Body"]: read_attributes(one)["cqs.key"] for one in await peek(jobs)}
    assert keys == dict.fromkeys(["new", "old"] if is_key_taken else ["old"], "k")
    assert await peek(jobs, "dead") == []


@pytest.mark.parametrize("edits", [{}, {"MessageAttributes": to_wire({"key": "k"})}])
async def test_edited_job_takes_over_the_key(jobs, edits):
    old = await jobs.send("old", "a", key="k")

    new = await jobs.call("ResendMessage", MessageId=old, MessageBody="new", DeleteOriginal=True, **edits)

    assert await jobs.send("duplicate", "a", key="k") == new["MessageId"]
    assert await jobs.bodies() == ["new"]


async def test_edit_of_a_running_job_leaves_the_key_with_its_successor(jobs):
    running = await jobs.send("running", key="k", key_until="received")
    await jobs.receive()
    successor = await jobs.send("successor", key="k", key_until="received")

    await jobs.call("ResendMessage", MessageId=running, MessageBody="edited", DeleteOriginal=True)

    assert await jobs.send("duplicate", key="k") == successor
    assert sorted(await jobs.bodies()) == ["edited", "successor"]


async def test_hastened_tick_keeps_its_key(jobs):
    now_ms = jobs.bench.clock.now_ms()
    tick = await jobs.send("tick", key="k", deliver_at=now_ms + HOUR_MS, send_before=now_ms + 1)
    await jobs.advance(1_000)

    await jobs.call("ChangeMessages", MessageIds=[tick], Change="hasten")

    await jobs.send("duplicate", key="k")
    assert await jobs.bodies() == ["tick"]


@pytest.mark.parametrize("second", ["first", "second"])
async def test_import_keeps_both_messages_of_a_key_and_leaves_out_a_repeat(jobs, second):
    options = {"key": "k", "key_until": "received", "send_before": jobs.bench.clock.now_ms() + 1}
    await jobs.send("first", **options)
    await jobs.receive()
    await jobs.send(second, **options)
    await jobs.advance(1_000)
    messages = await peek(jobs, state="in_flight") + await peek(jobs)

    await copy(jobs, messages, "other")
    await copy(jobs, messages[:1], "other")

    assert [one["Body"] for one in await peek(jobs, "other")] == ["first", second]


@pytest.mark.parametrize("left_ms", [0, HOUR_MS])
async def test_resend_removes_only_an_expiry_that_has_passed(jobs, left_ms):
    start = '{"task":"t","args":{"n": 1.10}'
    await jobs.send(body := f'{start},"cqs.expires":{jobs.bench.clock.now_ms() + left_ms}}}')
    await fail(jobs)

    assert (await resend(jobs)).get("ExpiryRemoved", False) == (not left_ms)
    assert await jobs.bodies() == [body if left_ms else start + "}"]


JOB = '{"task":"note","args":{"text":"%s"}}'


@pytest.mark.parametrize("retry", [resend, move])
async def test_fullest_job_keeps_its_id_in_retries_and_an_import(jobs, retry):
    body = JOB % ("x" * (MESSAGE_SIZE_MAX - len(JOB % "") - 10 * len("cqs.aStringv")))
    job_id = await jobs.send(body, **dict.fromkeys("abcdefghij", "v"))
    own = read_attributes(*await peek(jobs))

    for _ in range(2):
        await fail(jobs)
        await retry(jobs)
    await copy(jobs, await peek(jobs), "other")

    assert [(one["Body"], read_attributes(one)) for one in await peek(jobs, "other")] == [
        (body, own | {"cqs.id": job_id})
    ]


async def test_message_of_a_plain_queue_gets_no_job_id(jobs):
    await jobs.bench.create("plain")
    await jobs.call("SendMessage", QueueUrl="dead", MessageBody=JOB)

    await move(jobs, "plain")

    assert read_attributes(*await peek(jobs, "plain")) == {}


async def test_search_for_jobs_passes_an_older_backlog_and_is_bounded(jobs, monkeypatch):
    monkeypatch.setattr("cqs.service.peek.SCAN_MAX", 3)
    for _ in range(5):
        await jobs.send("older", "a")
    await jobs.advance(1_000)
    sent = [await jobs.send(JOB, zone) for zone in "aaab"]
    for one in sent:
        await jobs.call("ResendMessage", MessageId=one, DeleteOriginal=True)

    async def cancel(*job_ids, **members):
        entries = [{"Id": str(at), "MessageId": one, "Search": True, **members} for at, one in enumerate(job_ids)]
        return [one["Outcome"] for one in (await jobs.call("CancelMessages", Entries=entries))["Successful"]]

    assert await cancel(sent[3]) == ["unknown"]
    assert await cancel(sent[3], MessageGroupId="b") == ["cancelled"]
    assert await cancel(*sent) == ["cancelled"] * 3 + ["unknown"]
    assert await cancel(sent[3], MessageGroupId="b") == ["not_found"]
    assert await jobs.bodies() == ["older"] * 5


async def cancel_job(jobs, job_id, **members):
    entry = {"Id": "0", "MessageId": job_id, "Search": True, **members}
    return (await jobs.call("CancelMessages", Entries=[entry]))["Successful"][0]["Outcome"]


async def test_a_search_in_a_deep_zone_passes_its_older_backlog_too(jobs, monkeypatch):
    monkeypatch.setattr("cqs.service.peek.SCAN_MAX", 3)
    for zone in "aaaaabbbbb":
        await jobs.send("older", zone)
    await jobs.advance(1_000)
    job_id = await jobs.send(JOB, "a")
    await jobs.call("ResendMessage", MessageId=job_id, DeleteOriginal=True)

    assert await cancel_job(jobs, job_id, MessageGroupId="b") == "unknown"
    assert await cancel_job(jobs, job_id, MessageGroupId="a") == "cancelled"


async def test_a_search_that_has_read_each_message_once_is_sure(jobs, monkeypatch):
    monkeypatch.setattr("cqs.service.peek.SCAN_MAX", 5)
    await jobs.send("older", "a")
    await jobs.advance(1_000)
    job_id = await jobs.send(JOB, "a")
    for _ in range(3):
        await jobs.send("newer", "a")

    assert [await cancel_job(jobs, job_id) for _ in range(2)] == ["cancelled", "not_found"]


async def test_searches_of_an_account_hold_one_page_of_bodies_at_a_time(jobs, monkeypatch):
    job_id = await jobs.send(JOB, "a")
    await jobs.call("ResendMessage", MessageId=job_id, DeleteOriginal=True)
    monkeypatch.setattr(cancelling, "search", cancelling.search)
    opened, searches = stall(cancelling, "search")
    entries = [{"Id": "0", "MessageId": job_id, "Search": True}]
    calls = asyncio.gather(*(jobs.call("CancelMessages", Entries=entries) for _ in range(5)))
    await eventually(lambda: searches)
    await jobs.advance(1)

    assert len(searches) == 1
    opened.set()
    assert sorted(one["Successful"][0]["Outcome"] for one in await calls) == ["cancelled"] + ["not_found"] * 4
