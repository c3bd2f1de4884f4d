"""A pool without a RedrivePolicy keeps its failed jobs."""

import asyncio
import json

import pytest

from tests.protocol.extension_calls import HOUR_MS, Jobs
from tests.protocol.world import make_world

DAY_MS = 24 * HOUR_MS
MISSING = "AWS.SimpleQueueService.NonExistentQueue"


@pytest.fixture
async def jobs():
    made = Jobs(await make_world(waits=True))
    await made.call("CreateQueue", QueueName="jobs", tags={"cqs:pool": "true"})
    return made


async def fail(jobs):
    return await jobs.change((await jobs.receive(1))[0], "dead-letter", Reason="KeyError")


async def list_dead(jobs, queue="jobs-dead"):
    return [one["Body"] for one in await jobs.receive(QueueUrl=queue, VisibilityTimeout=0)]


async def read_attributes(jobs, queue):
    return (await jobs.call("GetQueueAttributes", QueueUrl=queue, AttributeNames=["All"]))["Attributes"]


async def test_a_job_that_fails_late_is_kept_for_14_days_also_after_a_restart(jobs):
    await jobs.send("late")
    await jobs.advance(3 * DAY_MS)

    assert await fail(jobs) == {"Id": "a"}

    jobs = await jobs.restart()
    await jobs.advance(14 * DAY_MS - HOUR_MS)
    assert (await jobs.bodies(), await list_dead(jobs)) == ([], ["late"])
    assert len((await jobs.call("ListDeadLetterSourceQueues", QueueUrl="jobs-dead"))["queueUrls"]) == 1


async def test_jobs_that_fail_at_once_share_one_dead_letter_queue(jobs):
    for body in "abc":
        await jobs.send(body)

    await asyncio.gather(*(jobs.change(one, "dead-letter") for one in await jobs.receive()))

    assert sorted(await list_dead(jobs)) == ["a", "b", "c"]


async def test_the_new_queue_has_the_pools_encryption_and_policy(jobs):
    def deny(arn):
        other = "arn:aws:iam::111111111111:root"
        statement = {"Effect": "Deny", "Principal": {"AWS": other}, "Action": "sqs:*", "Resource": arn}
        return {"Version": "2012-10-17", "Statement": [statement]}

    await jobs.call(
        "SetQueueAttributes", Attributes={"Policy": json.dumps(deny(jobs.queue.arn)), "KmsMasterKeyId": "k"}
    )
    await jobs.send("secret")

    await fail(jobs)

    dead = await read_attributes(jobs, "jobs-dead")
    assert (json.loads(dead["Policy"]), dead["KmsMasterKeyId"]) == (deny(dead["QueueArn"]), "k")


async def test_an_existing_queue_of_that_name_is_used_as_it_is(jobs):
    await jobs.call("CreateQueue", QueueName="jobs-dead", Attributes={"MessageRetentionPeriod": "86400"})
    await jobs.send("older than that")
    await jobs.advance(2 * DAY_MS)

    await fail(jobs)

    assert await list_dead(jobs) == ["older than that"]
    assert (await read_attributes(jobs, "jobs-dead"))["MessageRetentionPeriod"] == "86400"


async def test_a_job_that_no_queue_takes_stays_even_beyond_the_retention(jobs):
    refusal = {"RedriveAllowPolicy": json.dumps({"redrivePermission": "denyAll"})}
    await jobs.call("CreateQueue", QueueName="jobs-dead", Attributes=refusal)
    await jobs.send("job")

    assert await fail(jobs) == MISSING

    await jobs.advance(5 * DAY_MS)
    await jobs.bench.engine.background.drain()
    assert [one.body for one in await jobs.bench.stored(jobs.queue)] == ["job"]


async def test_a_stale_lease_creates_no_queue(jobs):
    await jobs.send("job")
    (older,) = await jobs.receive(VisibilityTimeout=0)
    await jobs.receive()

    assert await jobs.change(older, "dead-letter") == "ReceiptHandleIsInvalid"
    assert len((await jobs.call("ListQueues", QueueNamePrefix="jobs"))["QueueUrls"]) == 1
