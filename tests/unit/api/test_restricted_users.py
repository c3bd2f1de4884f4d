"""A user's policy holds on every action of the table, and on every other way to a message."""

import asyncio
import json

import msgspec
import pytest

from cqs.api import operations
from cqs.auth.policy.identity import compose
from cqs.model import action_table
from cqs.model.action_table import AWS_ACTIONS, UNRESTRICTED, list_needed
from cqs.model.identity import Mode
from cqs.model.topic import Subscription, TopicName
from cqs.service.topics import rules, topics
from cqs.shapes.shape import Shape
from tests.unit.api.restricted_shop import ARN, DELETE, RECEIVE, SEND, TOPIC, Shop, allow, both_modes, deny, write
from tests.unit.api.signed_world import DEAD_ARN, URL, members, said
from tests.unit.auth.auth_node import OURS, THEIRS

DEAD_URL, SHOP = URL.replace("orders", "dead"), f"arn:aws:iam::{OURS}:user/shop"
ROWS = [(service, name) for service in ("sqs", "sns") for name in getattr(action_table, service.upper())]
FURTHER = {
    "ResendMessage": [SEND],
    "ChangeMessages": [DELETE],
    "ChangeLeases": [DELETE],
    "StartMessageMoveTask": [RECEIVE, DELETE, SEND],
    "RedriveMessages": [RECEIVE, DELETE, SEND],
    "Subscribe": [SEND],
    "SetSubscriptionAttributes": [SEND],
    "PeekKeptCopies": [RECEIVE, "sqs:GetQueueAttributes"],
    "RedriveSubscription": [SEND],
    "ReplayHistory": [SEND],
    "PurgeKeptCopies": ["sqs:PurgeQueue"],
}
"""What the calls below need beyond their row."""


@both_modes
@pytest.mark.parametrize(("service", "action"), [row for row in ROWS if row[1] not in UNRESTRICTED])
async def test_an_action_takes_exactly_its_permissions_on_its_own_resource(mode, service, action):
    shop = await Shop.make(mode)
    given, row = await shop.build_call(service, action), getattr(action_table, service.upper())[action]
    main = list_needed(action, "sns" if row.resource == "subscription" else service)
    if not main:
        assert row.resource in ("user", "server"), "Say in cqs/model/action_table.py which actions of AWS it counts as."
        await shop.restrict(allow("*"))
        assert await shop.refusal(action, service, **given)
        return
    needed = [*main, *FURTHER.get(action, [])]

    await shop.restrict(allow("*", [ARN + "-other", TOPIC + "-other"]))
    assert "because no identity-based policy allows" in await shop.refusal(action, service, **given)
    for missing in needed:
        await shop.restrict({"Effect": "Allow", "NotAction": missing, "Resource": "*"})
        assert f"perform: {missing.lower()} on resource: arn:" in (await shop.refusal(action, service, **given)).lower()
        await shop.restrict(allow("*"), deny(missing))
        assert "explicit deny in an identity-based policy" in await shop.refusal(action, service, **given)
    await shop.restrict(allow(needed))
    assert await shop.refusal(action, service, **given) == ""


@pytest.mark.parametrize("action", ["HealthCheck", "DescribeCluster"])
async def test_what_a_client_needs_to_find_its_server_takes_no_permission(action):
    shop = await Shop.make()
    await shop.restrict(deny("*"))

    members(await shop.world.call("shop", action))
    assert await shop.refusal("GetNodeStatistics")


class Odd(Shape, frozen=True, kw_only=True, gc=False):
    other_url: str = ""


class Plain(Shape, frozen=True, kw_only=True, gc=False):
    queue_url: str


@pytest.mark.parametrize(
    ("shape", "resource", "is_run"), [(Odd, "*", False), (Plain, DEAD_ARN, False), (Plain, ARN, True)]
)
async def test_an_action_that_forgets_its_check_gives_nothing_away(monkeypatch, shape, resource, is_run):
    shop, runs = await Shop.make(), []

    async def forget(context, request):
        runs.append(request)

    target = b"AmazonSQS.PurgeQueue"
    careless = msgspec.structs.replace(operations.EXTENDED[target], act=forget, input=shape)
    monkeypatch.setitem(operations.EXTENDED, target, careless)
    await shop.restrict(allow("*", resource))

    assert bool(await shop.refusal("PurgeQueue", QueueUrl=URL)) is not is_run
    assert bool(runs) is is_run


@both_modes
async def test_no_second_queue_is_reached_through_an_allowed_one(mode):
    shop = await Shop.make(mode)
    await shop.restrict(allow("sqs:*", [DEAD_ARN, ARN + "-new"]), allow("sns:*"))
    redrive = json.dumps({"deadLetterTargetArn": ARN, "maxReceiveCount": 1})
    forged = [{"MessageBody": "x", "DeadLetterQueueSourceArn": ARN + "-later"}]
    on_copies = {"SubscriptionArn": shop.subscription}

    for action, given in [
        ("ResendMessage", {"QueueUrl": DEAD_URL, "MessageId": "x", "DestinationQueueUrl": URL}),
        ("StartMessageMoveTask", {"SourceArn": DEAD_ARN}),
        ("StartMessageMoveTask", {"SourceArn": DEAD_ARN, "DestinationArn": ARN}),
        ("SetQueueAttributes", {"QueueUrl": DEAD_URL, "Attributes": {"RedrivePolicy": redrive}}),
        ("CreateQueue", {"QueueName": "orders-new", "Attributes": {"RedrivePolicy": redrive}}),
        ("ExportMessages", on_copies),
        ("ContinueImport", on_copies | {"ImportId": "i"}),
    ]:
        assert f"on resource: {ARN} " in await shop.refusal(action, **given), action
    imported = members(await shop.world.call("shop", "ImportMessages", QueueUrl=DEAD_URL, Entries=forged))
    assert "orders-later" in imported["Failed"]["Message"]
    to_dead = {"TopicArn": TOPIC, "Protocol": "sqs", "Endpoint": DEAD_ARN}
    dead_letters = {"RedrivePolicy": json.dumps({"deadLetterTargetArn": ARN})}
    assert ARN in await shop.refusal("Subscribe", "sns", **to_dead, Attributes=dead_letters)
    members(await shop.world.call("alice", "DeleteQueue", QueueUrl=URL))
    assert ARN in await shop.refusal("PeekKeptCopies", **on_copies)


@pytest.mark.parametrize(("user", "allowed"), [("shop", {ARN}), ("alice", None)])
async def test_a_move_task_of_a_restricted_user_keeps_the_queues_that_were_checked(user, allowed):
    shop = await Shop.make()
    await shop.restrict(allow("sqs:*", [DEAD_ARN, ARN]))

    members(await shop.world.call(user, "StartMessageMoveTask", SourceArn=DEAD_ARN))

    assert [one.allowed_arns for one in await shop.world.bench.store.move_tasks()] == [allowed]


async def test_a_redrive_policy_does_not_lead_messages_to_where_the_user_may_read_them():
    shop = await Shop.make()
    await shop.restrict(allow("sqs:SetQueueAttributes", ARN), allow("sqs:*", DEAD_ARN))

    def redrive(count):
        return {"RedrivePolicy": json.dumps({"deadLetterTargetArn": DEAD_ARN, "maxReceiveCount": count})}

    assert "sqs:receivemessage" in await shop.refusal("SetQueueAttributes", QueueUrl=URL, Attributes=redrive(1))
    members(await shop.world.call("shop", "SetQueueAttributes", QueueUrl=URL, Attributes=redrive(3)))


@both_modes
async def test_the_routes_of_other_servers_show_only_what_is_allowed(mode):
    shop = await Shop.make(mode)
    await shop.restrict(allow("sqs:*", DEAD_ARN), allow("sqs:ListQueues"))

    async def get(path):
        return await shop.world.send(shop.world.sign("shop", "GET", path))

    for path in ("/statistics/queues/{}", f"/_aws/sqs/messages/us-east-1/{OURS}/{{}}"):
        assert [(await get(path.format(name))).status for name in ("orders", "dead")] == [403, 200]
    assert [one["name"] for one in json.loads((await get("/statistics/queues")).body)] == ["dead"]


@both_modes
async def test_a_user_allows_in_a_resources_policy_only_what_it_may_do_itself(mode):
    shop = await Shop.make(mode)
    managing = [
        "sqs:SetQueueAttributes",
        "sqs:CreateQueue",
        "sqs:*Permission",
        "sns:CreateTopic",
        "sns:Set*",
        "sns:Add*",
    ]
    here = {"IpAddress": {"aws:SourceIp": "127.0.0.1"}}
    await shop.restrict(allow([*managing, SEND]), allow(DELETE, Condition=here))
    guard = deny(SEND, Principal="*", Sid="guard", Condition={"StringEquals": {"aws:SourceVpce": "v"}})
    await shop.set_queue_policy(guard)

    async def set_policy(*statements):
        return await shop.refusal("SetQueueAttributes", QueueUrl=URL, Attributes={"Policy": write(*statements)})

    assert "sqs:receivemessage" in await set_policy(guard, allow(RECEIVE, Principal={"AWS": SHOP}))
    assert await set_policy(guard, {"Effect": "Allow", "Principal": "*", "NotAction": SEND, "Resource": "*"})
    assert "without a condition" in await set_policy(guard, allow(DELETE, Principal="*"))
    assert "remove a Deny" in await set_policy(allow(SEND, Principal="*"))
    assert "remove a Deny" in await shop.refusal("RemovePermission", QueueUrl=URL, Label="guard")
    assert await shop.refusal("AddPermission", QueueUrl=URL, Label="l", AWSAccountIds=[THEIRS], Actions=["*"])
    everything = write(allow("*", Principal="*"))
    assert await shop.refusal("CreateQueue", QueueName="new", Attributes={"Policy": everything})
    assert await shop.refusal("CreateTopic", "sns", Name="new", Attributes={"Policy": everything})
    on_topic = {"service": "sns", "TopicArn": TOPIC}
    assert await shop.refusal("SetTopicAttributes", **on_topic, AttributeName="Policy", AttributeValue=everything)
    assert await shop.refusal("AddPermission", **on_topic, Label="l", AWSAccountId=[THEIRS], ActionName=["Publish"])
    assert await set_policy(guard, allow(SEND, Principal={"Service": "sns.amazonaws.com"})) == ""


@pytest.mark.parametrize(
    ("mode", "own", "of_queue", "is_allowed"),
    [
        (Mode.ENFORCED, allow(DELETE), allow(SEND, Principal={"AWS": SHOP}), True),
        (Mode.ENFORCED, allow(DELETE), allow(SEND, Principal="*"), True),
        (Mode.ENFORCED, allow(DELETE), allow(SEND, Principal={"AWS": OURS}), False),
        (Mode.ENFORCED, deny(SEND), allow(SEND, Principal={"AWS": SHOP}), False),
        (Mode.ENFORCED, allow(SEND), deny(SEND, Principal="*"), False),
        (Mode.SIGNED, allow(DELETE), allow(SEND, Principal={"AWS": SHOP}), False),
        (Mode.SIGNED, allow(SEND), deny(SEND, Principal="*"), False),
    ],
)
async def test_both_policies_combine_by_iams_rules_and_the_explanation_agrees(mode, own, of_queue, is_allowed):
    shop = await Shop.make(mode)
    await shop.restrict(own)
    await shop.set_queue_policy(of_queue)

    refusal = await shop.refusal("SendMessage", QueueUrl=URL, MessageBody="x")
    answer = members(await shop.world.call("root", "CheckAccess", UserName="shop", Action=SEND, Resource="orders"))

    assert (not refusal, answer["Allowed"]) == (is_allowed, is_allowed)
    assert refusal in answer["Reason"] and ARN in answer["Reason"]


async def test_the_explanation_agrees_with_the_policy_for_every_action_of_aws():
    shop = await Shop.make()
    for service, rows in AWS_ACTIONS.items():
        for name in rows.keys() - UNRESTRICTED:
            question = {"UserName": "shop", "Action": f"{service}:{name}", "Resource": "events"}
            for statement, is_allowed in ((allow("s3:*"), False), (allow(list(list_needed(name, service))), True)):
                await shop.restrict(statement)
                assert members(await shop.world.call("root", "CheckAccess", **question))["Allowed"] is is_allowed, name


async def test_another_account_needs_both_policies_and_a_role_stays_a_ceiling():
    shop, send = await Shop.make(), {"QueueUrl": URL, "MessageBody": "x"}
    await shop.restrict(allow("*"), user="bob")
    await shop.restrict(allow("*"), user="probe")
    assert said(await shop.world.call("bob", "SendMessage", **send))[1] == "QueueDoesNotExist"
    assert "role read_only" in await shop.refusal("SendMessage", user="probe", **send)

    await shop.set_queue_policy(allow(SEND, Principal="*"))
    members(await shop.world.call("bob", "SendMessage", **send))
    await shop.restrict(allow(RECEIVE), user="bob")
    assert await shop.refusal("SendMessage", user="bob", **send)


@both_modes
async def test_conditions_see_the_request_and_a_deny_holds_in_any_region(mode):
    shop = await Shop.make(mode)
    elsewhere = TOPIC.replace("us-east-1", "eu-west-1")
    await shop.restrict(allow("*", Condition={"IpAddress": {"aws:SourceIp": "127.0.0.1"}}), deny("sns:*", elsewhere))
    raw = shop.world.signed("shop", "SendMessage", QueueUrl=URL, MessageBody="x")

    assert [(await shop.world.send(raw, peer)).status for peer in ("127.0.0.1", "127.0.0.2")] == [200, 403]
    assert await shop.refusal("Publish", "sns", TargetArn=TOPIC, Message="x")


@both_modes
async def test_a_receive_that_waits_gets_nothing_once_its_user_is_restricted(mode):
    shop = await Shop.make(mode)
    waiting = asyncio.create_task(shop.refusal("ReceiveMessage", QueueUrl=URL, WaitTimeSeconds=20))
    for _ in range(100):
        await asyncio.sleep(0)
    assert len(shop.world.bench.engine.waiters) == 1

    await shop.restrict(allow("*"), deny(RECEIVE, Condition={"IpAddress": {"aws:SourceIp": "127.0.0.1"}}))
    members(await shop.world.call("alice", "SendMessage", QueueUrl=URL, MessageBody="x"))

    assert "explicit deny" in await waiting


async def test_a_repeated_call_is_decided_once(monkeypatch):
    shop, decided = await Shop.make(Mode.SIGNED), []
    await shop.world.auth.accounts.set_policy("shop", compose([], {"send": ["ord*"]}))
    monkeypatch.setattr(
        "cqs.api.auth.authenticator.authorize_own_queue", lambda caller, *_: decided.append(caller.user)
    )

    for user in ("shop", "alice") * 3:
        members(await shop.world.call(user, "SendMessage", QueueUrl=URL, MessageBody="x"))

    assert decided == ["shop"]


async def test_webhooks_are_listed_only_for_those_who_could_subscribe_them():
    shop = await Shop.make()
    engine = shop.world.bench.engine
    hooks = tuple(
        Subscription(id=owner, owner=owner, principal="", endpoint=f"http://{owner}.test/", protocol="http")
        for owner in sorted((OURS, THEIRS))
    )
    await engine.topics.edit(TopicName(OURS, "events"), lambda now: msgspec.structs.replace(now, subscriptions=hooks))
    await shop.restrict(allow("sns:ListSubscriptionsByTopic"))

    for user, seen in (("alice", [f"http://{OURS}.test/"]), ("shop", [])):
        listed = members(await shop.world.call(user, "ListWebhooks", TopicArn=TOPIC))["Webhooks"]
        assert [one["Endpoint"] for one in listed] == seen


@pytest.mark.parametrize(
    ("action", "given"),
    [
        ("PauseQueue", {}),
        ("ResumeQueue", {}),
        ("TagQueue", {"Tags": {"cqs:paused": "true"}}),
        ("UntagQueue", {"TagKeys": ["cqs:paused"]}),
    ],
)
async def test_a_pause_is_only_for_those_who_may_change_the_queue(action, given):
    shop = await Shop.make()
    await shop.set_queue_policy(allow("sqs:*", Principal="*"))
    members(await shop.world.call("bob", "SendMessage", QueueUrl=URL, MessageBody="x"))
    assert await shop.refusal(action, user="bob", QueueUrl=URL, **given)

    await shop.restrict(allow("sqs:*"), deny("sqs:SetQueueAttributes"))
    assert await shop.refusal(action, QueueUrl=URL, **given)
    await shop.restrict(allow("sqs:*"))
    members(await shop.world.call("shop", action, QueueUrl=URL, **given))
    await shop.set_queue_policy(deny("sqs:SetQueueAttributes", Principal={"AWS": SHOP}))
    another = {"Tags": {"cqs:paused": "false"}} if action == "TagQueue" else given
    assert await shop.refusal(action, QueueUrl=URL, **another)


@both_modes
@pytest.mark.parametrize(
    ("action", "given", "needed"),
    [
        ("ExportMessages", {}, ["sns:Subscribe"]),
        ("ContinueImport", {"ImportId": "i"}, ["sns:SetTopicAttributes", "sns:Publish"]),
    ],
)
async def test_a_history_is_exported_and_imported_only_with_its_topics_permissions(mode, action, given, needed):
    shop = await Shop.make(mode)
    engine = shop.world.bench.engine
    await topics.tag(engine, await topics.find(engine, rules.parse_arn(TOPIC)), {"cqs:history": "1d"})

    for lacking in needed:
        await shop.restrict(allow("*"), deny(lacking))
        assert TOPIC in await shop.refusal(action, TopicArn=TOPIC, **given)
    await shop.restrict(allow(needed, TOPIC))
    members(await shop.world.call("shop", action, TopicArn=TOPIC, **given))
