"""A Deny in the policy of a queue or topic holds wherever keys are checked, and an administrator can repair it."""

import pytest

from cqs.api.auth.authenticator import Proxies
from cqs.auth.topics import SERVICE, may_deliver
from cqs.model.action_table import SNS, SQS
from cqs.model.identity import Mode
from cqs.model.topic import TopicName
from cqs.service.engine import Tuning
from tests.protocol.executor_site import list_codes, submit
from tests.support.waiting import yield_until
from tests.unit.api.restricted_shop import ARN, RECEIVE, SEND, TOPIC, Shop, allow, both_modes, deny, write
from tests.unit.api.signed_world import DEAD_ARN, URL, make_signed_world, members, request_of, said
from tests.unit.auth.auth_node import OURS, THEIRS

DENIED = "with an explicit deny in a resource-based policy"
HERE = {"IpAddress": {"aws:SourceIp": "127.0.0.1"}}
"""It holds only if the request's circumstances were read."""


async def shut(shop):
    """Denies everything to everybody, on both queues and the topic."""
    policy = write(deny("*", Principal="*", Condition=HERE))
    for url in (URL, URL.replace("orders", "dead")):
        members(await shop.world.call("alice", "SetQueueAttributes", QueueUrl=url, Attributes={"Policy": policy}))
    await set_topic_policy(shop, "alice", policy)


async def set_topic_policy(shop, user, policy):
    given = {"TopicArn": TOPIC, "AttributeName": "Policy", "AttributeValue": policy}
    assert "Error" not in await shop.call_sns(user, "SetTopicAttributes", **given)


@pytest.mark.parametrize(
    ("service", "action"),
    [
        (service, name)
        for service, rows in (("sqs", SQS), ("sns", SNS))
        for name, row in rows.items()
        if row.resource in ("queue", "topic", "subscription")
    ],
)
async def test_a_signed_server_applies_a_deny_to_every_action(service, action):
    shop = await Shop.make(Mode.SIGNED)
    given = await shop.build_call(service, action)
    await shut(shop)

    assert DENIED in await shop.refusal(action, service, **given)


@both_modes
async def test_only_an_administrator_can_repair_a_policy_and_is_bound_by_it_until_then(mode):
    shop = await Shop.make(mode)
    await shut(shop)

    async def can(user, action):
        question = {"UserName": user, "Action": action, "Resource": "orders", "SourceIp": "127.0.0.1"}
        return members(await shop.world.call("root", "CheckAccess", **question))["Allowed"]

    assert (await can("root", RECEIVE), await can("shop", "SetQueueAttributes")) == (False, False)
    assert await can("root", "SetQueueAttributes")
    assert DENIED in await shop.refusal("ReceiveMessage", user="root", QueueUrl=URL)
    assert DENIED in await shop.refusal("Publish", "sns", "root", TopicArn=TOPIC, Message="x")

    members(await shop.world.call("root", "GetQueueUrl", QueueName="orders"))
    members(await shop.world.call("root", "GetQueueAttributes", QueueUrl=URL, AttributeNames=["Policy"]))
    members(await shop.world.call("root", "SetQueueAttributes", QueueUrl=URL, Attributes={"Policy": ""}))
    await set_topic_policy(shop, "root", write(allow("sns:Publish", Principal={"AWS": OURS})))

    members(await shop.world.call("shop", "SendMessage", QueueUrl=URL, MessageBody="x"))
    assert "MessageId" in await shop.call_sns("shop", "Publish", TopicArn=TOPIC, Message="x")


async def test_an_allow_admits_no_other_account_to_a_signed_server():
    shop = await Shop.make(Mode.SIGNED)
    await shop.set_queue_policy(allow(SEND, Principal={"AWS": THEIRS}))
    await set_topic_policy(shop, "alice", write(allow("sns:Publish", Principal={"AWS": THEIRS})))

    assert said(await shop.world.call("bob", "SendMessage", QueueUrl=URL, MessageBody="x"))[1] == "QueueDoesNotExist"
    assert await shop.refusal("Publish", "sns", "bob", TopicArn=TOPIC, Message="x")


@pytest.mark.parametrize(("denied", "is_delivered"), [({"Service": SERVICE}, False), ({"AWS": THEIRS}, True)])
async def test_a_signed_server_delivers_a_topics_copy_unless_the_queue_denies_it(denied, is_delivered):
    shop = await Shop.make(Mode.SIGNED)
    await shop.set_queue_policy(deny(SEND, Principal=denied))
    engine = shop.world.bench.engine
    topic = (await engine.topics.find(TopicName(OURS, "events"))).topic

    assert may_deliver(Mode.SIGNED, topic, engine.registry.of_arn(ARN), engine.clock.now_ms()) is is_delivered


async def test_a_move_task_returns_nothing_to_a_former_source_that_denies_its_starter():
    shop = await Shop.make(Mode.SIGNED)
    policy = {"Policy": write(deny(SEND, Principal="*", Condition=HERE))}
    members(await shop.world.call("alice", "CreateQueue", QueueName="former", Attributes=policy))

    members(await shop.world.call("shop", "StartMessageMoveTask", SourceArn=DEAD_ARN))

    assert [one.allowed_arns for one in await shop.world.bench.store.move_tasks()] == [{ARN}]


async def make_site():
    """Returns a signed world, and a function that submits Alice's call from an address."""
    world = await make_signed_world(Mode.SIGNED, Tuning(is_local=True))
    await world.bench.activate(world.bench.engine.registry.of_arn(ARN))

    def offer(peer, action, **given):
        return submit(world.dispatcher, request_of(world.signed("alice", action, QueueUrl=URL, **given), peer))

    return world, offer


async def deny_here(world, action):
    policy = {"Policy": write(deny(action, Principal="*", Condition=HERE))}
    members(await world.call("alice", "SetQueueAttributes", QueueUrl=URL, Attributes=policy))


async def test_a_group_tells_apart_the_addresses_of_one_key():
    world, offer = await make_site()
    await deny_here(world, SEND)

    assert await list_codes([offer("192.0.2.1", "SendMessage", MessageBody="x") for _ in range(2)]) == ["", ""]
    mixed = [offer(peer, "SendMessage", MessageBody="x") for peer in ("192.0.2.1", "127.0.0.1")]
    assert await list_codes(mixed) == ["", "AccessDenied"]


async def test_a_new_deny_ends_a_receive_that_waits():
    world, offer = await make_site()
    waiting = offer("127.0.0.1", "ReceiveMessage", WaitTimeSeconds=20)
    await yield_until(lambda: len(world.bench.engine.waiters) == 1)

    await deny_here(world, RECEIVE)
    members(await world.call("alice", "SendMessage", QueueUrl=URL, MessageBody="secret"))

    assert await list_codes([waiting]) == ["AccessDenied"]


async def test_a_call_on_a_queue_without_a_policy_reads_no_circumstances(monkeypatch):
    world, offer = await make_site()
    monkeypatch.delattr(Proxies, "read_circumstances")

    assert await list_codes([offer("127.0.0.1", "SendMessage", MessageBody="x")]) == [""]
    assert members(await world.call("alice", "ReceiveMessage", QueueUrl=URL))["Messages"]


@both_modes
async def test_a_repeated_create_does_not_change_the_encryption_of_a_queue_that_denies_changes(mode):
    shop = await Shop.make(mode)
    await shut(shop)

    asking = {"QueueName": "orders", "Attributes": {"SqsManagedSseEnabled": "true"}}
    assert DENIED in await shop.refusal("CreateQueue", **asking)
    assert not shop.world.bench.engine.registry.of_arn(ARN).settings.asks_for_encryption

    members(await shop.world.call("root", "CreateQueue", **asking))
    members(await shop.world.call("shop", "CreateQueue", **asking))
