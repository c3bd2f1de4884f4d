"""Every action either reaches the change log, or is known to be a read or traffic."""

import asyncio
from unittest.mock import AsyncMock
from urllib.parse import quote

import msgspec

from cqs.api import operations
from cqs.auth.encryption import Cipher
from cqs.auth.policy.identity import compose
from cqs.cluster import server_changes
from cqs.errors import OutcomeUnknown
from cqs.model.action_table import ACTIONS
from cqs.model.identity import Mode, Role
from cqs.model.topic import TopicName
from cqs.service.engine import Tuning
from cqs.service.topics import kept, topics
from cqs.telemetry.changes.log import ChangeQuery
from cqs.util.allowed_hosts import AllowedHosts
from tests.support.moves import finish_awaited_tasks, step
from tests.unit.api.signed_world import DEAD_ARN, URL, make_signed_world, members
from tests.unit.api.sns_wire import build_form, parse_reply
from tests.unit.auth.auth_node import MASTER_KEY, OURS, THEIRS

ARN, TOPIC = (f"arn:aws:{service}:us-east-1:{OURS}:{name}" for service, name in (("sqs", "orders"), ("sns", "news")))
POOL = URL.replace("orders", "pool")
HOOK = "https://shop:hush-password@hooks.example.com/hush-path"


class Caller:
    """An administrator who remembers which actions have left a line."""

    def __init__(self, world):
        self.world, self.recorded = world, set()

    async def read(self):
        return (await self.world.bench.engine.change_log.find(ChangeQuery(), 1_000))[0]

    async def call(self, service, action, detail, **given):
        """`detail`: a part of the one new line; None = there is none."""
        count = len(await self.read())
        if service == "sns":
            form = {"Content-Type": "application/x-www-form-urlencoded"}
            body = "&".join(f"{name}={quote(str(value))}" for name, value in build_form(action, **given).items())
            reply = await self.world.send(self.world.sign("root", headers=form, body=body.encode(), service="sns"))
            assert reply.status == 200, reply.body
            result = parse_reply(action, reply)
        else:
            result = members(await self.world.call("root", action, **given))
        lines = await self.read()
        assert len(lines) - count == (detail is not None), action
        if detail is not None:
            assert (lines[0].action, lines[0].who, lines[0].key_id) == (action, "root", "AKIAROOT")
            assert detail in f"{lines[0].target} {lines[0].detail}"
            self.recorded.add((service, action))
        return result

    async def sqs(self, action, detail, **given):
        return await self.call("sqs", action, detail, **given)

    async def sns(self, action, detail, **given):
        return await self.call("sns", action, detail, **given)

    async def twice(self, service, action, detail, **given):
        """The second call changes nothing."""
        await self.call(service, action, detail, **given)
        return await self.call(service, action, None, **given)


async def make_caller(**tuning):
    tuning = Tuning(webhook_hosts=AllowedHosts(["hooks.example.com"]), **tuning)
    world = await make_signed_world(Mode.SIGNED, tuning, default_account=OURS)
    world.auth.accounts.home = OURS
    await world.auth.accounts.add_user("root", OURS, Role.ADMINISTRATOR)
    await world.auth.accounts.add_key("root", "AKIAROOT", "secret of root")
    return Caller(world)


async def change_queues(root):
    pool = {"QueueName": "pool", "tags": {"cqs:pool": "true"}, "Attributes": {"DelaySeconds": "0"}}
    await root.twice("sqs", "CreateQueue", ":pool created, tag cqs:pool=true", **pool)
    shorter = {"MessageRetentionPeriod": "60", "DelaySeconds": "0"}
    told = f"{ARN} MessageRetentionPeriod=60 (was 345600)"
    await root.twice("sqs", "SetQueueAttributes", told, QueueUrl=URL, Attributes=shorter)
    await root.twice("sqs", "TagQueue", "tag team=a", QueueUrl=URL, Tags={"team": "a"})
    await root.twice("sqs", "UntagQueue", "-tag team (was a)", QueueUrl=URL, TagKeys=["team"])
    await root.twice("sqs", "PauseQueue", "paused=true", QueueUrl=URL)
    await root.twice("sqs", "ResumeQueue", "-paused (was true)", QueueUrl=URL)
    await root.sqs("AddPermission", THEIRS, QueueUrl=URL, Label="x", AWSAccountIds=[THEIRS], Actions=["SendMessage"])
    await root.sqs("RemovePermission", "Policy= (was {", QueueUrl=URL, Label="x")
    await root.twice("sqs", "SetTenant", "tenant acme: rate=5", QueueUrl=POOL, Tenant="acme", Rate=5)
    await root.sqs("SendMessage", None, QueueUrl=POOL, MessageBody="hush", MessageGroupId="acme")
    await root.twice("sqs", "PurgeZone", "tenant acme: 1 message deleted", QueueUrl=POOL, Tenant="acme")
    sent = [(await root.sqs("SendMessage", None, QueueUrl=URL, MessageBody="hush"))["MessageId"]]
    await root.twice("sqs", "ChangeMessages", sent[0], QueueUrl=URL, MessageIds=sent, Change="delete")
    task = await root.sqs("StartMessageMoveTask", f"{DEAD_ARN} all to their sources", SourceArn=DEAD_ARN)
    await root.sqs("CancelMessageMoveTask", f"{DEAD_ARN} cancelled", **task)
    await step(root.world.bench.engine, task["TaskHandle"])
    await root.sqs("RedriveMessages", f"{DEAD_ARN} a selection to their sources", SourceArn=DEAD_ARN, ContainsText="x")
    await root.sqs("PurgeQueue", f"{ARN} purged", QueueUrl=URL)
    await root.sqs("DeleteQueue", ":pool deleted", QueueUrl=POOL)


async def change_topics(root, monkeypatch):
    await root.twice("sns", "CreateTopic", f"{TOPIC} created", Name="news")
    name = {"AttributeName": "DisplayName", "AttributeValue": "News"}
    await root.twice("sns", "SetTopicAttributes", "DisplayName=News", TopicArn=TOPIC, **name)
    await root.twice("sns", "TagResource", "tag a=b", ResourceArn=TOPIC, Tags=[{"Key": "a", "Value": "b"}])
    await root.twice("sns", "UntagResource", "-tag a", ResourceArn=TOPIC, TagKeys=["a"])
    await root.sns("AddPermission", THEIRS, TopicArn=TOPIC, Label="x", AWSAccountId=[THEIRS], ActionName=["Publish"])
    await root.sns("RemovePermission", "Policy", TopicArn=TOPIC, Label="x")
    one = await root.twice("sns", "Subscribe", f"{ARN}: subscribed", TopicArn=TOPIC, Protocol="sqs", Endpoint=ARN)
    one = {"SubscriptionArn": one["SubscriptionArn"]}
    raw = {"AttributeName": "RawMessageDelivery", "AttributeValue": "true"}
    await root.twice("sns", "SetSubscriptionAttributes", f"{ARN}: RawMessageDelivery=true", **one, **raw)
    await root.sqs("RedriveSubscription", None, **one)
    engine = root.world.bench.engine
    topic = await topics.find(engine, TopicName(OURS, "news"))
    await kept.find_or_create(engine, topic, topic.subscriptions[0])
    finish_awaited_tasks(monkeypatch)
    await root.sqs("RedriveSubscription", f"{ARN}: kept copies", **one)
    await root.sqs("PurgeKeptCopies", "kept copies purged", **one)
    await root.sns("TagResource", "cqs:history", ResourceArn=TOPIC, Tags=[{"Key": "cqs:history", "Value": "1h"}])
    await root.sqs("ReplayHistory", None, **one, Since=0, DryRun=True)
    await root.sqs("ReplayHistory", f"{ARN}: replay since 1970-01-01T00:00:00.000Z", **one, Since=0)
    await root.sns("UntagResource", "cqs:history", ResourceArn=TOPIC, TagKeys=["cqs:history"])
    await root.twice("sns", "Unsubscribe", f"{ARN}: unsubscribed", **one)
    await root.twice("sns", "Subscribe", f"{TOPIC} https ", TopicArn=TOPIC, Protocol="https", Endpoint=HOOK)
    (hook,) = (await topics.find(root.world.bench.engine, TopicName(OURS, "news"))).subscriptions
    await root.twice("sns", "ConfirmSubscription", f"{hook.id}: confirmed", TopicArn=TOPIC, Token=hook.token)
    await root.twice("sns", "DeleteTopic", f"{TOPIC} deleted", TopicArn=TOPIC)
    assert hook.token not in str(await root.read())


async def change_users(root):
    await root.sqs(
        "AddUser",
        f"ann created, account={OURS}, role=operator",
        UserName="ann",
        Role="operator",
        Password="hush-password",
    )
    await root.sqs("SetPassword", "ann new password", UserName="ann", Password="hush-password-2")
    await root.twice("sqs", "SetRole", "role=read_only (was operator)", UserName="ann", Role="read_only")
    await root.sqs("AddRestrictedUser", "sqs:SendMessage", UserName="shop", Policy=compose([], {"send": ["orders"]}))
    await root.twice("sqs", "SetUserPolicy", "shop no policy", UserName="shop", FullAccess=True)
    await root.twice("sqs", "SetUserEnabled", "ann disabled", UserName="ann", Enabled=False)
    await root.sqs("AddKey", "ann key AKIAANN: created", UserName="ann", KeyId="AKIAANN", Secret="hush")
    await root.twice("sqs", "SetKeyEnabled", "key AKIAANN: disabled", KeyId="AKIAANN", Enabled=False)
    trust = {"UserName": "ann", "Issuer": "kubernetes", "Audience": "cqs", "Subjects": ["a"]}
    await root.twice("sqs", "AddTrust", "ann trusts a of kubernetes for cqs", **trust)
    await root.sqs("DropTrust", "ann no longer trusts a of kubernetes for cqs", **trust)
    await root.sqs("DropKey", "key AKIAANN: deleted", KeyId="AKIAANN")
    accounts = root.world.auth.accounts
    accounts.cipher = Cipher([b"n" * 32])
    await accounts.add_key("ann", "AKIAOLD")
    accounts.cipher = Cipher([MASTER_KEY, b"n" * 32])
    await root.twice("sqs", "ResealKeys", "key AKIAOLD: resealed")
    await root.sqs("DropUser", "ann deleted", UserName="ann")


async def change_server(root, monkeypatch):
    for name in ("add_server", "remove_server"):
        monkeypatch.setattr(server_changes, name, AsyncMock())
    await root.sqs("AddRedisServer", "redis://a added", Address="redis://a")
    await root.sqs("RemoveRedisServer", "@a removed", Address="redis://:hush@a")
    await root.twice("sqs", "DrainNode", "draining", Draining=True)


async def test_every_action_that_changes_something_leaves_one_line_without_secrets(monkeypatch):
    """If this fails for a new action, call it above; or change its effect in `cqs.model.action_table`."""
    root = await make_caller()

    await change_queues(root)
    await change_topics(root, monkeypatch)
    await change_users(root)
    await change_server(root, monkeypatch)

    served = {("sqs", one.name) for one in operations.EXTENDED.values()} | {("sns", one.name) for one in operations.SNS}
    exempt = {one for one in served if ACTIONS[one[1]].effect != "logged"}
    assert root.recorded == served - exempt
    assert b"hush" not in msgspec.json.encode(await root.read())


def test_traffic_is_not_wrapped():
    acts = {one.name: one.act for one in (*operations.EXTENDED.values(), *operations.SNS)}
    traffic = [name for name, one in ACTIONS.items() if one.effect in ("atomic", "partial")]

    assert [name for name in traffic if hasattr(acts[name], "__wrapped__")] == []


async def test_queue_that_a_send_creates_is_recorded():
    root = await make_caller(is_auto_create_on=True)

    members(await root.world.call("root", "SendMessage", QueueUrl=POOL, MessageBody="x"))

    line = (await root.read())[0]
    assert (line.action, line.who, line.detail) == ("CreateQueue", "root", "created")


async def test_concurrent_changes_are_each_their_callers():
    root = await make_caller()

    await asyncio.gather(*(root.world.call(user, "CreateQueue", QueueName=user) for user in ("alice", "bob", "root")))

    assert sorted((line.who, line.target.rpartition(":")[2]) for line in (await root.read())[:3]) == [
        (user, user) for user in ("alice", "bob", "root")
    ]


async def test_change_in_doubt_is_recorded_and_a_refused_one_is_not():
    root = await make_caller()
    before = await root.read()
    assert (await root.world.call("probe", "DeleteQueue", QueueUrl=URL)).status == 403
    assert await root.read() == before

    root.world.bench.store.fail("drop", OutcomeUnknown("no answer"))
    assert (await root.world.call("root", "DeleteQueue", QueueUrl=URL)).status == 503

    line = (await root.read())[0]
    assert (line.detail, "may or may not" in line.error) == ("deleted", True)
