"""`cqs migrate` between two servers in this process. tests/integration has it with moto and ElasticMQ."""

import asyncio
import json
import os
import sys

import pytest

from cqs.cli.commands.transfer.lockout import warn_of_lockout
from cqs.cli.commands.transfer.source_client import build_source_client
from cqs.cli.transfer import migration
from cqs.cli.transfer.export_format import QueueLine
from cqs.client import CallFailed, Client
from cqs.errors import ConfigError
from cqs.model import limits
from cqs.model.sharding.shard import shard_of
from cqs.service.engine import Tuning
from cqs.service.revisibility import reveal
from tests.integration.process import serving
from tests.protocol.measured import measured
from tests.support.shell import Shell
from tests.unit.cli.commands.exports import bodies

ARN = "arn:aws:sqs:us-east-1:000000000000:"
NO_VPC = {"StringNotEquals": {"aws:SourceVpce": "vpce-1"}}


@pytest.fixture(autouse=True)
def _isolate(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    monkeypatch.setattr(migration, "IDLE_POLL_S", 0)


@pytest.fixture
async def old():
    async with measured() as node:
        yield Shell(node)


@pytest.fixture
async def new():
    async with measured() as node:
        yield Shell(node)


def url_of(shell):
    return f"http://127.0.0.1:{shell.node.door.port}"


async def migrate(old, new, *arguments):
    return await new.run("migrate", "--from", url_of(old), *arguments)


async def store(shell, queue, *entries):
    with Client(url_of(shell), environ={}) as client:
        url = f"{url_of(shell)}/000000000000/{queue}"
        assert "Failed" not in await asyncio.to_thread(client.call, "ImportMessages", QueueUrl=url, Entries=entries)


def intercept(monkeypatch, before):
    """`before(action, members)` may raise, change the members, or return the answer."""
    call = Client.call

    def intercepted(client, action, **members):
        return before(action, members) or call(client, action, **members)

    monkeypatch.setattr(Client, "call", intercepted)


def refuse_cancels(action, _):
    if action == "CancelMessages":
        raise CallFailed("no pool", "UnsupportedOperation", 400)


@pytest.fixture
def _received(monkeypatch):
    """The source can only deliver its messages, like any server other than today's CQS."""
    intercept(monkeypatch, refuse_cancels)


@pytest.fixture(params=["listed", "received"])
def way(request):
    if request.param == "received":
        request.getfixturevalue("_received")
    return request.param


def deny(condition, **statement):
    denial = {"Effect": "Deny", "Principal": "*", "Action": "sqs:*", "Resource": "*", "Condition": condition}
    return json.dumps({"Statement": [denial | statement]})


async def test_large_messages_arrive_with_their_attributes_and_past(old, new, way):
    large = [letter * limits.MESSAGE_SIZE_MAX for letter in "ab"]
    attributes = {"blob": {"DataType": "Binary", "BinaryValue": "AP8="}}
    for body in large:
        await store(old, "orders", {"MessageBody": body})
    await store(old, "orders", {"MessageBody": "c", "MessageAttributes": attributes, "ReceiveCount": 2})

    result = await migrate(old, new)

    assert result.exit_code == 0, result.output
    arrived = await new.json("peek", "orders")
    assert [one["Body"] for one in arrived] == [*large, "c"]
    assert (arrived[2]["MessageAttributes"], arrived[2]["Attributes"]["ApproximateReceiveCount"]) == (attributes, "2")
    assert await bodies(old, "orders") == []


async def test_fifo_messages_keep_their_order_and_none_is_deduplicated(old, new, way):
    texts = [str(number // 2) for number in range(25)]
    same = {"MessageGroupId": "g", "MessageDeduplicationId": "same"}
    await store(old, "orders.fifo", *({"MessageBody": text, **same} for text in texts))

    assert (await migrate(old, new)).exit_code == 0
    assert await bodies(new, "orders.fifo") == texts


@pytest.mark.usefixtures("_received")
async def test_a_message_that_the_receive_dead_letters_arrives_in_the_dead_letter_queue(old, new):
    await old.text("create", "dead")
    redrive = json.dumps({"deadLetterTargetArn": f"{ARN}dead", "maxReceiveCount": 1})
    await old.text("create", "jobs", "-a", f"RedrivePolicy={redrive}", "-a", "VisibilityTimeout=0")
    await old.text("send", "jobs", "spent")
    await old.text("receive", "jobs")
    await old.text("send", "orders", "stays")

    result = await migrate(old, new, "jobs")

    assert result.exit_code == 0 and "jobs allows one receive" in result.stderr
    (letter,) = await new.json("peek", "dead")
    assert (letter["Body"], letter["Attributes"]["DeadLetterQueueSourceArn"]) == ("spent", f"{ARN}jobs")
    assert await bodies(old, "orders") == ["stays"]


async def test_a_dry_run_counts_and_warns_but_receives_and_creates_nothing(old, new):
    await old.text("create", "jobs", "-a", f"Policy={deny(NO_VPC)}")
    await old.text("send", "jobs", "a")

    result = await migrate(old, new, "jobs", "--dry-run", "-o", "json")

    counts = {"Name": "jobs", "Moved": 0, "Visible": 1, "InFlight": 0, "Delayed": 0}
    assert json.loads(result.stdout) == {"Queues": [counts], "Topics": []}
    assert "aws:SourceVpce" in result.stderr and "jobs" not in await new.text("ls")
    assert (await old.json("peek", "jobs"))[0]["Attributes"]["ApproximateReceiveCount"] == "0"
    assert "denies everybody" in (await new.run("import", given=await old.text("export"))).stderr


def misdescribe(monkeypatch, old, changes):
    """The source tells these attributes of its queues, as a server with other rules can."""
    call = Client.call

    def changed(client, action, **members):
        answer = call(client, action, **members)
        if action == "GetQueueAttributes" and client.endpoint == url_of(old):
            answer["Attributes"] |= changes.get(members["QueueUrl"].rpartition("/")[2], {})
        return answer

    monkeypatch.setattr(Client, "call", changed)


def redrive_to(name):
    return {"RedrivePolicy": json.dumps({"deadLetterTargetArn": ARN + name, "maxReceiveCount": 3})}


async def test_refused_queues_are_predicted_and_the_others_move(old, new, monkeypatch):
    for name in ("brief", "its-source", "vans.fifo", "lonely"):
        await old.text("create", name)
    for name in ("brief", "orders"):
        await old.text("send", name, "a")
    changes = {"its-source": redrive_to("brief"), "vans.fifo": redrive_to("orders"), "lonely": redrive_to("gone")}
    misdescribe(monkeypatch, old, changes | {"brief": {"MessageRetentionPeriod": "30"}})

    dry, real = await migrate(old, new, "--dry-run"), await migrate(old, new)

    assert (dry.exit_code, real.exit_code) == (0, 1)
    assert sorted(dry.stderr.splitlines()) == sorted(one for one in real.stderr.splitlines() if one[0] != "[")
    assert "MessageRetentionPeriod" in dry.stderr and "lonely gets no RedrivePolicy" in dry.stderr
    assert str(real.exception).startswith("left out: queue brief, queue vans.fifo, queue its-source;")
    assert await bodies(new, "orders") == await bodies(old, "brief") == ["a"]

    for name in ("brief", "vans.fifo"):
        await new.text("create", name)
    assert "brief exists and keeps its settings" in (await migrate(old, new, "--dry-run")).stderr
    assert (await migrate(old, new)).exit_code == 0
    assert await bodies(new, "brief") == ["a"]


async def test_a_queue_that_only_the_target_refuses_does_not_stop_the_others(old, new, monkeypatch):
    await old.text("create", "odd")
    await old.text("send", "orders", "a")
    misdescribe(monkeypatch, old, {"odd": {"Colour": "red"}})

    assert "queue odd is refused for Colour" in (await migrate(old, new, "--dry-run")).stderr
    assert str((await migrate(old, new)).exception).startswith("left out: queue odd;")
    assert await bodies(new, "orders") == ["a"]


@pytest.mark.parametrize("flags", [("--dry-run",), ()])
async def test_topics_and_subscriptions_that_are_left_out_are_named(old, new, monkeypatch, flags):
    others = {"lambda": "arn:aws:lambda:us-east-1:000000000000:function:f", "sms": "+15550100", "sqs": f"{ARN}a.fifo"}
    call = Client.call_sns

    def changed(client, action, **members):
        answer = call(client, action, **members)
        if client.endpoint == url_of(old) and action == "ListSubscriptionsByTopic":
            listed = [{"Protocol": key, "Endpoint": one, "SubscriptionArn": "Pending"} for key, one in others.items()]
            answer["Subscriptions"] = listed
        if action == "GetTopicAttributes" and members["TopicArn"].endswith("odd"):
            answer["Attributes"]["SignatureVersion"] = "3"
        return answer

    for name in ("events", "odd"):
        await old.text("topic", "create", name)
    monkeypatch.setattr(Client, "call_sns", changed)

    result = await migrate(old, new, *flags)

    assert all(f"topic events: the subscription of {one} is left out" in result.stderr for one in others.values())
    assert "topic odd is refused" in result.stderr and "topics: events\n" in result.stdout
    assert result.exit_code == (0 if flags else 1)


async def test_undelivered_copies_that_stay_are_named(old, new):
    def publish():
        with Client(url_of(old), environ={}) as client:
            arn, raw = client.call_sns("CreateTopic", Name="events")["TopicArn"], {"RawMessageDelivery": "true"}
            client.call_sns("Subscribe", TopicArn=arn, Protocol="sqs", Endpoint=f"{ARN}small", Attributes=raw)
            client.call_sns("Publish", TopicArn=arn, Message="\0")

    await old.text("create", "small")
    await asyncio.to_thread(publish)

    assert f"undelivered copies for {ARN}small stay" in (await migrate(old, new, "--dry-run")).stderr


async def test_a_dry_run_tells_that_the_target_takes_no_messages(old, new, monkeypatch):
    def fail(action, _):
        if action == "ImportMessages":
            raise CallFailed("no", "UnknownOperationException", 400)

    assert (await migrate(old, new, "--dry-run")).stderr == ""
    intercept(monkeypatch, fail)
    assert "without --strict" in (await migrate(old, new, "--dry-run")).stderr


async def test_delayed_and_in_flight_messages_that_stay_are_a_failure(old, new, way):
    await old.text("send", "orders", "taken")
    await old.text("receive", "orders")
    await old.text("send", "orders", "later", "--delay", "600")
    await old.text("send", "orders", "now")

    result = await migrate(old, new, "orders", "--wait", "0")

    assert "still has messages in orders" in str(result.exception)
    assert result.stdout.split()[-5:] == ["orders", *{"listed": "2010", "received": "1011"}[way]]


@pytest.mark.parametrize(("queue", "arrived"), [("orders", ["a", "c"]), ("orders.fifo", ["a"])])
async def test_a_refused_message_stays_at_the_source_and_is_not_overtaken(old, new, monkeypatch, way, queue, arrived):
    def spoil(action, members):
        if action == "ContinueImport":
            members["Entries"] = [
                {"MessageBody": ""} if one["MessageBody"] == "b" else one for one in members["Entries"]
            ]

    await store(old, queue, *({"MessageBody": body, "MessageGroupId": "g"} for body in "abc"))
    intercept(monkeypatch, spoil)

    result = await migrate(old, new, queue)

    assert result.exit_code == 1 and "the target refuses message" in result.stderr
    left = str(3 - len(arrived))
    assert await bodies(new, queue) == arrived
    assert result.stdout.split()[-4:] == [str(len(arrived)), *((left, "0") if way == "listed" else ("0", left)), "0"]


@pytest.mark.parametrize(("code", "receives"), [("UnknownOperationException", "0"), ("InternalError", "1")])
@pytest.mark.usefixtures("_received")
async def test_a_target_that_fails_loses_nothing(old, new, monkeypatch, code, receives):
    def fail(action, members):
        if action == "ContinueImport" and (members["Entries"] or receives == "0"):
            raise CallFailed("no", code, 500 if members["Entries"] else 400)

    message_id = (await old.text("send", "orders", "a")).strip()
    intercept(monkeypatch, fail)

    error = str((await migrate(old, new, "orders")).exception)

    assert error.startswith("orders: the target: no" if receives == "1" else "messages need a CQS without --strict")
    (kept,) = await old.json("peek", "orders", "--id", message_id)
    assert kept["Attributes"]["ApproximateReceiveCount"] == receives


@pytest.mark.usefixtures("_received")
async def test_a_source_that_does_not_delete_is_a_failure(old, new, monkeypatch):
    await old.text("send", "orders", "a")
    intercept(monkeypatch, lambda action, _: action == "DeleteMessageBatch" and {"Failed": [{"Id": "0", "Code": "No"}]})

    result = await migrate(old, new, "orders")

    assert result.exit_code == 1 and "the source keeps 1 copied message: No" in result.stderr


async def test_following_moves_what_is_sent_after_the_source_was_empty(old, new, monkeypatch, way):
    counts, count = [], Client.get_queue_attributes

    def produce(client, url, *names):
        counts.append(url)
        if len(counts) == 5:
            client.send_message(url, "late")
        if len(counts) == 10:
            raise KeyboardInterrupt
        return count(client, url, *names)

    monkeypatch.setattr(Client, "get_queue_attributes", produce)

    assert (await migrate(old, new, "orders", "--follow")).exit_code == 130
    assert await bodies(new, "orders") == ["late"]


@pytest.mark.parametrize("is_other_address", [False, True])
async def test_the_target_is_refused_as_source(new, monkeypatch, is_other_address):
    await new.text("send", "orders", "a")
    if is_other_address:
        monkeypatch.setattr(Client, "find_queue", lambda _, name: f"{url_of(new)}/queue/{name}")

    result = await migrate(new, new, "orders")

    assert result.exit_code == 2 and "both the source and the target" in result.stderr
    assert (await new.json("set", "orders"))["Tags"] == {}


@pytest.mark.parametrize(
    ("policy", "is_lockout"),
    [
        (deny(NO_VPC), True),
        (deny(NO_VPC | {"Bool": {"aws:ViaAWSService": "false"}}), True),
        (deny({"Bool": {"aws:SecureTransport": "false"}}), True),
        (deny({"StringEquals": {"aws:SourceVpce": "vpce-1"}}), False),
        (deny({"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}), False),
        (deny(NO_VPC, Principal={"AWS": "111122223333"}), False),
        (deny(NO_VPC, Resource=f"{ARN}other"), False),
        (deny(NO_VPC, Effect="Allow"), False),
        ("", False),
    ],
)
def test_only_a_policy_that_denies_everybody_is_a_lockout(policy, is_lockout):
    warnings = []
    warn_of_lockout(QueueLine("jobs", f"{ARN}jobs", {"Policy": policy}), "http://127.0.0.1:1", warnings.append)
    assert len(warnings) == is_lockout


def test_a_profile_gives_the_keys_the_token_and_the_region(tmp_path, monkeypatch):
    (tmp_path / "config").write_text("[profile old]\nregion=eu-west-1\n")
    (tmp_path / "credentials").write_text("[old]\naws_access_key_id=a\naws_secret_access_key=b\naws_session_token=c\n")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "other")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "other")

    settings = build_source_client("http://127.0.0.1:1", "old", None)._settings

    assert (settings.keys.key_id, settings.keys.token, settings.region) == ("a", "c", "eu-west-1")
    with pytest.raises(ConfigError, match="typo"):
        build_source_client("http://127.0.0.1:1", "typo", None)
    monkeypatch.setitem(sys.modules, "botocore.session", None)
    with pytest.raises(ConfigError, match=r"pip install .*'botocore>="):
        build_source_client("http://127.0.0.1:1", "old", None)
    assert build_source_client("http://127.0.0.1:1", None, None)._settings.keys.key_id == "other"


async def test_a_repeat_does_not_warn_of_a_policy_that_is_only_laid_out_differently(new):
    redrive = json.dumps({"maxReceiveCount": "5", "deadLetterTargetArn": f"{ARN}orders"}, indent=1)
    queue = {"Type": "Queue", "Name": "jobs", "Arn": f"{ARN}jobs", "Attributes": {"RedrivePolicy": redrive}}
    lines = [{"Type": "Export", "Version": 1}, queue, {"Type": "End", "Queues": 1, "Messages": 0}]
    await new.text("import", given=(export := "\n".join(map(json.dumps, lines))))

    assert (await new.run("import", given=export)).stderr == ""


@pytest.mark.parametrize(("tag", "is_paused"), [("true", True), ("2001-01-01T00:00:00Z", False)])
@pytest.mark.usefixtures("_received")
async def test_a_pause_is_named_at_the_source_and_at_the_target(old, new, tag, is_paused):
    await old.text("create", "held", "-t", f"cqs:paused={tag}")
    await old.text("send", "held", "one")

    result = await migrate(old, new, "--wait", "0")

    assert result.exit_code == is_paused, result.output
    assert ("held is paused at the source" in result.stderr) == is_paused
    assert ("held is created paused" in result.stderr) == is_paused


async def test_a_server_in_memory_gets_messages_only_with_yes(old):
    await old.text("create", "more")
    await old.text("send", "orders", "one")
    async with measured(tuning=Tuning(is_in_memory=True)) as node:
        refused, tried = await migrate(old, Shell(node)), await migrate(old, Shell(node), "--dry-run")

        assert (refused.exit_code, tried.exit_code) == (2, 0)
        assert all("runs in memory" in one.stderr and "--yes" in one.stderr for one in (refused, tried))
        assert (await bodies(old, "orders"), "more" in await Shell(node).text("ls")) == (["one"], False)
        assert (await migrate(old, Shell(node), "--yes")).exit_code == 0
        assert await bodies(Shell(node), "orders") == ["one"]


async def test_a_target_that_does_not_tell_whether_it_runs_in_memory_needs_yes(old, new, monkeypatch):
    intercept(monkeypatch, lambda action, _: {"Status": "ok"} if action == "HealthCheck" else None)

    result = await migrate(old, new)

    assert (result.exit_code, "does not tell" in result.stderr) == (2, True)


async def test_a_tenant_moves_to_another_server_in_memory_only_with_yes(old):
    async with measured(tuning=Tuning(is_in_memory=True)) as node:
        new = Shell(node)
        node.bench.clock.advance_ms(1_000)  # or both servers would give their first message the same id
        for shell, name in ((old, "jobs"), (new, "moved"), (new, "beside")):
            await shell.text("create", name, "-t", "cqs:pool=true")
        await old.text("send", "jobs", "one", "--group", "acme")
        moving = "move-tenant", "jobs", "acme", "--to", f"{url_of(new)}/000000000000/moved"

        refused = await old.run(*moving)

        assert (refused.exit_code, "runs in memory" in refused.stderr) == (2, True)
        assert (await old.json(*moving, "--yes"))["Messages"] == 1
        assert (await new.json("move-tenant", "moved", "acme", "--to", "beside"))["Messages"] == 1


@pytest.mark.slow
def test_a_real_server_tells_whether_it_runs_in_memory(tmp_path):
    for flags, is_in_memory in ((["--in-memory"], True), (["--data-dir", str(tmp_path / "data")], False)):
        with serving(*flags) as server:
            assert server.call("HealthCheck")["InMemory"] is is_in_memory


@pytest.mark.parametrize("tag", ["cqs:delivery=single", "cqs:archive=done"])
async def test_a_queue_whose_receives_or_deletes_do_more_moves_only_unreceived(old, new, way, tag):
    await old.text("create", "done")
    await old.text("set", "orders", "--tag", tag)
    await old.text("send", "orders", "--lines", given="a\nb")

    result = await migrate(old, new)

    if way == "received":
        assert (result.exit_code, f"remove its tag {tag.partition('=')[0]}" in str(result.exception)) == (1, True)
        assert await bodies(old, "orders") == ["a", "b"]
    else:
        assert result.exit_code == 0, result.output
        assert await bodies(new, "orders") == ["a", "b"]
        assert await bodies(old, "orders") == await bodies(old, "done") == await bodies(new, "done") == []


@pytest.mark.parametrize("tag", ["cqs:rate=0.01", "cqs:paused=true"])
async def test_messages_that_the_source_holds_back_are_moved_or_fail_the_command(old, new, way, tag):
    await old.text("set", "orders", "--tag", tag)
    await old.text("send", "orders", "--lines", given="a\nb\nc")

    result = await migrate(old, new, "--wait", "0")

    assert result.exit_code == (way == "received"), result.output
    assert await bodies(new, "orders") + await bodies(old, "orders") == ["a", "b", "c"]
    assert bool(await bodies(old, "orders")) == (way == "received")


async def test_a_message_in_flight_holds_back_the_rest_of_its_group(old, new):
    await store(old, "orders.fifo", *({"MessageBody": body, "MessageGroupId": body[0]} for body in ("a0", "a1", "b0")))
    await old.node.bench.receive(old.node.world.fifo, count_max=1, visibility_ms=1_000)

    assert (await migrate(old, new, "--wait", "0")).exit_code == 1
    assert await bodies(new, "orders.fifo") == ["b0"]

    old.node.bench.clock.advance_ms(1_000)
    await reveal(old.node.bench.engine, shard_of(old.node.world.fifo))
    assert (await migrate(old, new)).exit_code == 0
    assert await bodies(new, "orders.fifo") == ["b0", "a0", "a1"]


async def test_a_received_batch_that_was_stored_and_not_deleted_is_not_stored_again(old, new, monkeypatch):
    def fail(action, _):
        if action == "DeleteMessageBatch":
            raise CallFailed("no", "AccessDenied", 403)

    await old.text("send", "orders", "--lines", given="a\nb")
    intercept(monkeypatch, refuse_cancels)
    with monkeypatch.context() as patch:
        intercept(patch, fail)
        assert (await migrate(old, new, "orders", "--visibility-timeout", "1")).exit_code == 1
    old.node.bench.clock.advance_ms(1_000)
    await reveal(old.node.bench.engine, shard_of(old.node.world.standard))

    assert (await migrate(old, new, "orders")).exit_code == 0
    assert (await bodies(old, "orders"), await bodies(new, "orders")) == ([], ["a", "b"])


async def test_a_message_that_a_consumer_takes_during_its_move_is_stored_once(old, new, monkeypatch):
    def consume(action, members):
        if action == "ContinueImport" and members["Entries"]:
            with Client(url_of(old), environ={}) as client:
                client.call("ReceiveMessage", QueueUrl=client.queue_url("orders"))

    await old.text("send", "orders", "a")
    intercept(monkeypatch, consume)

    result = await migrate(old, new, "orders", "--wait", "0")
    assert (result.exit_code, "stop the consumers" in result.stderr) == (1, True)

    old.node.bench.clock.advance_ms(60_000)
    await reveal(old.node.bench.engine, shard_of(old.node.world.standard))
    assert (await migrate(old, new, "orders")).exit_code == 0
    assert (await bodies(old, "orders"), await bodies(new, "orders")) == ([], ["a"])


@pytest.mark.parametrize("name", ["jobs", "jobs.fifo"])
async def test_what_a_consumer_has_processed_since_the_listing_is_not_moved(old, new, monkeypatch, name):
    def consume(action, members):
        if action == "ContinueImport" and members["Entries"] and members["Entries"][0]["MessageBody"] == "a":
            with Client(url_of(old), environ={}) as client:
                url = client.queue_url(name)
                for one in client.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=5)["Messages"]:
                    client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=one["ReceiptHandle"])

    await old.text("create", name)
    await store(old, name, *({"MessageBody": body, "MessageGroupId": "g"} for body in "abcdefg"))
    monkeypatch.setattr(limits, "IMPORT_ENTRIES_MAX", 2)
    intercept(monkeypatch, consume)

    result = await migrate(old, new, name, "--wait", "0")

    assert (result.exit_code, "stop the consumers" in result.stderr) == (0, True)
    assert (await bodies(old, name), await bodies(new, name)) == ([], list("abfg"))


async def test_a_target_that_would_lose_times_and_encryption_gets_no_message(old, new, monkeypatch):
    await old.text("send", "orders", "a")
    intercept(monkeypatch, lambda action, _: action == "ContinueImport" and {"Checkpoint": ""})

    assert "upgrade it" in str((await migrate(old, new)).exception)
    assert await bodies(old, "orders") == ["a"]
