"""What a subscribed queue refuses is kept, shown and sent again; an import leaves no silent subscription."""

import json

import pytest

from cqs.errors import NO_DEAD_LETTER_QUEUE
from cqs.service import peek
from tests.protocol.measured import measured
from tests.support.moves import finish, step
from tests.support.shell import Shell
from tests.unit.cli.commands.topics import NEW, OLD, THIRD, refuse, topic


@pytest.fixture
async def shell():
    async with measured() as node:
        shell = Shell(node)
        await topic(shell, "create", "t")
        yield shell


async def test_a_refused_copy_is_kept_shown_with_its_reason_and_sent_again(shell, monkeypatch):
    monkeypatch.setattr(peek, "COUNT_MAX", 2)
    await refuse(shell)

    assert (await shell.text("ls")).split() == ["orders.fifo"]
    (row,) = await shell.json("topic", "kept", "t")
    assert (row["Kept"], row["Problem"]) == (3, "does not exist")
    assert (await topic(shell, "kept", "t", "orders", "-n", "2")).count("queue does not exist") == 2
    assert "does not exist" in str((await shell.run("topic", "redrive", "t", "orders")).exception)
    await shell.text("create", "orders")
    assert await shell.json("topic", "redrive", "t", "orders") == {"Sent": 3, "Refused": 0}
    arrived = await shell.json("peek", "orders", "-n", "2")
    assert [(one["Body"], *one["MessageAttributes"]) for one in arrived] == [("a", "colour"), ("b", "colour")]
    assert await shell.json("topic", "kept", "t") == []


async def test_dead_letters_are_sent_again(shell):
    await refuse(shell, "--dead-letter", "dead")
    await shell.text("send", "dead", "of somebody else")
    await shell.text("create", "orders")

    assert await shell.json("topic", "redrive", "t", "orders", "--dead-letters") == {"Sent": 3, "Refused": 0}
    assert [one["Body"] for one in await shell.json("peek", "orders")] == ["a", "b", "c"]
    assert [one["Body"] for one in await shell.json("peek", "dead")] == ["of somebody else"]


async def test_a_copy_that_is_refused_again_stays_until_it_is_purged(shell):
    await topic(shell, "subscribe", "t", "orders", "--raw")
    await topic(shell, "publish", "t", "\x01")

    assert "1 refused again" in str((await shell.run("topic", "redrive", "t", "orders")).exception)
    unconfirmed = await shell.run("topic", "purge", "t", "orders")
    assert (unconfirmed.exit_code, "(1 now)" in unconfirmed.stderr) == (2, True)
    assert [one["Body"] for one in await shell.json("topic", "kept", "t", "orders")] == ["\x01"]
    await topic(shell, "purge", "t", "orders", "--yes")
    assert await shell.json("topic", "kept", "t", "orders") == []


@pytest.mark.parametrize("key", ["aws:SourceAccount", "AWS:SourceOwner"])
@pytest.mark.parametrize(("old", "new"), [(OLD, NEW), ([THIRD, OLD], [THIRD, NEW])])
async def test_an_import_into_another_account_adapts_the_source_account(shell, key, old, new):
    def write_policy(accounts):
        allow = {"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Resource": "*", "Sid": OLD}
        return json.dumps({"Statement": [allow | {"Condition": {"StringEquals": {key: accounts}}}]})

    await shell.text("create", "jobs", "-a", f"Policy={write_policy(old)}")
    other = Shell(shell.node, NEW)

    await other.text("import", given=await shell.text("export"))

    assert (await other.json("set", "jobs"))["Attributes"]["Policy"] == write_policy(new)
    alone = await Shell(shell.node, THIRD).run("import", given=await shell.text("export", "jobs"))
    assert f"the policy of jobs still names topics of the account {OLD}" in alone.stderr


async def test_an_import_names_each_subscription_that_cannot_deliver(shell):
    await refuse(shell)

    result = await Shell(shell.node, NEW).run("import", given=await shell.text("export"))

    assert f"topic t can't deliver: arn:aws:sqs:us-east-1:{NEW}:orders does not exist" in result.stderr


@pytest.mark.parametrize("options", [[], ["--contains", "b"]])
async def test_cqs_redrive_returns_the_dead_letters_of_a_subscription(shell, options):
    await refuse(shell, "--dead-letter", "dead")
    assert "orders does not exist" in str((await shell.run("redrive", "dead", *options)).exception)
    await shell.text("create", "orders")

    task = await finish(shell.node.bench.engine, (await shell.text("redrive", "dead", *options)).strip())

    moved = [one["Body"] for one in await shell.json("peek", "orders")]
    assert (task.status, moved) == ("COMPLETED", ["b"] if options else ["a", "b", "c"])


async def test_an_sdk_is_told_as_on_aws_that_a_subscriptions_queue_is_no_dead_letter_queue(shell):
    await refuse(shell, "--dead-letter", "dead")
    await shell.text("create", "orders")

    reply = await shell.node.world.json("StartMessageMoveTask", SourceArn="arn:aws:sqs:us-east-1:000000000000:dead")

    assert (reply.status, NO_DEAD_LETTER_QUEUE.encode() in reply.body) == (400, True)


async def test_a_redrive_that_outlasts_a_call_is_followed_to_its_end(shell, monkeypatch):
    async def take_one_step(engine, handle, _):
        await step(engine, handle)
        return engine.moves.get(handle)

    monkeypatch.setattr("cqs.service.moves.tasks.wait", take_one_step)
    monkeypatch.setattr("cqs.service.moves.runner.BATCH_MAX", 2)
    await refuse(shell)
    await shell.text("create", "orders")

    assert await shell.json("topic", "redrive", "t", "orders") == {"Sent": 3, "Refused": 0}
