"""A queue that CQS creates for the messages of another one is guarded like that one."""

import json

import pytest

from cqs.auth.authorize import check_not_denied
from cqs.auth.policy.model import Verdict
from cqs.auth.policy.parser import read
from cqs.errors import AccessDenied
from cqs.model.identity import Caller
from cqs.model.queue import QueueName
from cqs.model.topic import KEPT_ACCOUNT
from cqs.service import queues
from cqs.service.inheritance import inherit_policy
from cqs.service.pools.leases import provide_dead_letter_queue
from tests.support.engine import ACCOUNT, make_bench
from tests.support.shell import shell as shell
from tests.unit.service.topics.publishing import arn_of, create_topic, publish, subscribe

READER = Caller(account=ACCOUNT, user="reader")
ENCRYPTIONS = ["SqsManagedSseEnabled=true", "KmsMasterKeyId=key"]


def write_deny(resource, member="Resource"):
    deny = {"Effect": "Deny", "Principal": {"AWS": READER.arn}, "Action": "sqs:ReceiveMessage", member: resource}
    return json.dumps({"Statement": deny})


def find(bench, name):
    return bench.engine.registry.find(QueueName(ACCOUNT, name))


def check_guarded(queue):
    assert queue.settings.asks_for_encryption
    with pytest.raises(AccessDenied):
        check_not_denied(READER, "ReceiveMessage", queue)


@pytest.mark.parametrize("member", ["Resource", "NotResource"])
@pytest.mark.parametrize(
    "resource",
    [
        *map(arn_of, ("payroll", "pay*", "*roll", "payrol?", "*", "other")),
        *("*", "arn:aws:sqs:*:*:payroll", "arn:*:payroll", "arn:aws:sqs:*payroll", "arn:aws:sqs:us-*roll"),
        *("arn:aws:sqs:eu-west-1:*:payroll", "arn:aws:sqs:eu-*", [arn_of("other"), arn_of("payroll")]),
    ],
)
def test_the_heir_gets_the_verdict_of_its_source(member, resource):
    policy = write_deny(resource, member)

    inherited = read(inherit_policy(policy, "payroll", "failed")).verdict(READER, "ReceiveMessage", arn_of("failed"))

    assert inherited == read(policy).verdict(READER, "ReceiveMessage", arn_of("payroll"))
    assert inherited in (Verdict.DENIED, Verdict.SILENT)


@pytest.mark.parametrize("suffix", ["", ".fifo"])
@pytest.mark.parametrize("encryption", ENCRYPTIONS)
async def test_the_dead_letter_queue_of_cqs_create_inherits(shell, encryption, suffix):
    policy = write_deny(arn_of("payroll" + suffix))

    for _ in range(2):
        options = "--dead-letter", "failed" + suffix, "-a", f"Policy={policy}", "-a", encryption
        await shell.text("create", "payroll" + suffix, *options)

    check_guarded(find(shell.node.bench, "failed" + suffix))


async def test_it_also_inherits_from_a_queue_that_exists_and_an_existing_one_keeps_its_attributes(shell):
    bench = shell.node.bench
    await bench.create("payroll", policy=write_deny(arn_of("payroll")), kms_key_id="key")
    shared = await bench.create("shared", retention_ms=14 * 86_400_000)

    await shell.run("create", "payroll", "--dead-letter", "failed")
    await shell.text("create", "other", "--dead-letter", "shared", "-a", ENCRYPTIONS[0])

    check_guarded(find(bench, "failed"))
    assert find(bench, "shared") == shared


async def test_the_dead_letter_queue_of_a_subscription_inherits_from_the_queue_and_the_topic(shell):
    bench = shell.node.bench
    await bench.create("payroll", policy=write_deny(arn_of("payroll")))
    await create_topic(bench, KmsMasterKeyId="key")

    await shell.text("topic", "subscribe", "news", "payroll", "--dead-letter", "failed")

    check_guarded(find(bench, "failed"))
    assert find(bench, "failed").settings.kms_key_id == "key"


async def test_the_dead_letter_queue_of_a_pool_inherits_a_deny_by_a_pattern():
    bench = await make_bench()
    pool = await bench.create("payroll", {"cqs:pool": "true"}, policy=write_deny(arn_of("*roll")), is_sse_managed=True)

    await provide_dead_letter_queue(bench.engine, pool)

    check_guarded(find(bench, "payroll-dead"))


async def test_the_copies_that_are_kept_for_an_encrypted_queue_are_encrypted_also_once_it_is_gone():
    bench = await make_bench()
    topic = await create_topic(bench)
    queue = await bench.create("payroll", is_sse_managed=True)
    await subscribe(bench, topic, "payroll")

    await publish(bench, topic, "\0")
    await queues.delete(bench.engine, queue)
    await publish(bench, topic, "later")

    (holder,) = bench.engine.registry.of_account(KEPT_ACCOUNT)
    assert holder.settings.asks_for_encryption and len(await bench.stored(holder)) == 2
