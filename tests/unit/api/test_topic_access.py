"""Who may use a topic, and which queues take its messages, where signatures and policies are checked."""

import json

import pytest

from cqs.api import operations
from cqs.model.identity import Mode
from tests.protocol.world import FORM
from tests.support.moves import finish_awaited_tasks
from tests.unit.api.topic_accounts import (
    BOBS_TOPIC,
    DENIED,
    GUARDED,
    SNS,
    TOPIC,
    arn_of,
    make_accounts,
    state,
)
from tests.unit.auth.auth_node import OURS, THEIRS

ON_NO_TOPIC = {"CreateTopic", "ListTopics", "ListSubscriptions"}
both_modes = pytest.mark.parametrize("mode", [Mode.SIGNED, Mode.ENFORCED])


def redrive_to(queue):
    return json.dumps({"deadLetterTargetArn": arn_of(queue)})


@both_modes
@pytest.mark.parametrize(
    ("user", "allowed"),
    [("bob", ON_NO_TOPIC), ("probe", {name for name in operations.SNS_BY_NAME if name.startswith(("Get", "List"))})],
)
async def test_another_account_and_a_read_only_user_change_and_deliver_nothing(mode, user, allowed):
    accounts = await make_accounts(mode)
    await accounts.set_queue_policy("orders", state(SNS))
    subscription = await accounts.subscribe("orders")
    before = await accounts.read_topics()

    assert await accounts.list_allowed(user, subscription) == allowed
    assert await accounts.read_topics() == before
    assert await accounts.list_reached() == []
    assert await accounts.list_allowed("alice", subscription) == GUARDED


@both_modes
async def test_another_account_does_not_learn_which_topics_exist(mode):
    accounts = await make_accounts(mode)
    await accounts.subscribe("orders")

    there, missing = [await accounts.call("bob", "GetTopicAttributes", TopicArn=TOPIC + end) for end in ("", "2")]

    assert there["Error"]["Message"] == missing["Error"]["Message"].replace("events2", "events")
    assert (await accounts.call("bob", "ListTopics"))["Topics"] == []
    assert (await accounts.call("bob", "ListSubscriptions"))["Subscriptions"] == []


@both_modes
async def test_policy_that_allows_everything_counts_only_if_enforced_and_not_for_tags_or_subscriptions(mode):
    accounts = await make_accounts(mode)
    subscription = await accounts.subscribe("orders")
    await accounts.set_topic_policy(state("*", action="*"))
    never = {"TagResource", "UntagResource", "Unsubscribe", "GetSubscriptionAttributes", "SetSubscriptionAttributes"}

    assert await accounts.code("probe", "Publish", TopicArn=TOPIC, Message="x") == DENIED
    allowed = await accounts.list_allowed("bob", subscription)
    assert allowed == (GUARDED - never if mode is Mode.ENFORCED else ON_NO_TOPIC)


async def test_added_permission_allows_its_action_until_it_is_removed():
    accounts = await make_accounts()
    subscription = await accounts.subscribe("orders")

    await accounts.call(
        "alice", "AddPermission", TopicArn=TOPIC, Label="b", AWSAccountId=[THEIRS], ActionName=["Publish"]
    )
    assert await accounts.list_allowed("bob", subscription) == ON_NO_TOPIC | {"Publish", "PublishBatch"}
    await accounts.call("alice", "RemovePermission", TopicArn=TOPIC, Label="b")
    assert await accounts.list_allowed("bob", subscription) == ON_NO_TOPIC


async def test_deny_binds_the_owner_however_the_topic_is_named():
    accounts = await make_accounts()
    await accounts.set_topic_policy(state("*", "Deny", "sns:Publish") | {"Resource": TOPIC})

    for name in ({"TopicArn": TOPIC}, {"TargetArn": TOPIC}, {"TopicArn": TOPIC.replace("us-east", "eu-west")}):
        assert await accounts.code("alice", "Publish", Message="x", **name) == DENIED
    entries = [{"Id": "a", "Message": "x"}]
    assert await accounts.code("alice", "PublishBatch", TopicArn=TOPIC, PublishBatchRequestEntries=entries) == DENIED


async def test_queue_takes_a_message_only_if_its_present_policy_allows_the_topic():
    accounts = await make_accounts()
    await accounts.set_queue_policy("dead", state(SNS))
    await accounts.subscribe("orders", RedrivePolicy=redrive_to("dead"))
    cases = [
        ("dead", []),
        ("orders", [state(SNS)]),
        ("dead", [state({"Service": "s3.amazonaws.com"})]),
        ("dead", [state({"AWS": OURS})]),
        ("dead", [state(SNS, action="sqs:ReceiveMessage")]),
        ("orders", [state(SNS, ArnEquals={"aws:SourceArn": TOPIC})]),
        ("orders", [state("*", ArnLike={"aws:SourceArn": f"arn:aws:sns:*:{OURS}:*"})]),
        ("dead", [state(SNS, ArnEquals={"aws:SourceArn": BOBS_TOPIC})]),
        ("orders", [state(SNS, StringEquals={"aws:SourceAccount": OURS})]),
        ("dead", [state(SNS, StringEquals={"aws:SourceAccount": THEIRS})]),
        ("dead", [state("*", IpAddress={"aws:SourceIp": "127.0.0.1"})]),
        ("dead", [state(SNS), state("*", "Deny")]),
        ("dead", [state(SNS), state("*", "Deny", ArnNotEquals={"aws:SourceArn": BOBS_TOPIC})]),
    ]
    for reached, statements in cases:
        await accounts.set_queue_policy("orders", *statements)
        assert await accounts.publish() == [reached], statements

    await accounts.set_queue_policy("dead")
    assert await accounts.publish() == []


async def test_policy_for_a_topic_lets_in_no_user():
    accounts = await make_accounts()
    await accounts.set_queue_policy("orders", state(SNS), state("*", ArnEquals={"aws:SourceArn": TOPIC}))

    assert (await accounts.world.call("bob", "SendMessage", QueueUrl=f"/{OURS}/orders", MessageBody="x")).status == 403


@both_modes
async def test_queue_of_another_account_can_be_neither_endpoint_nor_dead_letter_queue(mode):
    accounts = await make_accounts(mode)
    await accounts.set_queue_policy("orders", state(SNS))
    await accounts.call("bob", "CreateTopic", Name="events")
    to_bobs, redrive = {"TopicArn": BOBS_TOPIC, "Protocol": "sqs"}, redrive_to("orders")

    assert await accounts.code("bob", "Subscribe", **to_bobs, Endpoint=arn_of("orders")) == DENIED
    given = {"Endpoint": arn_of("bobs"), "Attributes": {"RedrivePolicy": redrive}}
    assert await accounts.code("bob", "Subscribe", **to_bobs, **given) == DENIED
    given = {"SubscriptionArn": await accounts.subscribe("bobs", BOBS_TOPIC), "AttributeValue": redrive}
    assert await accounts.code("bob", "SetSubscriptionAttributes", AttributeName="RedrivePolicy", **given) == DENIED
    assert await accounts.publish("bob", BOBS_TOPIC) == (["bobs"] if mode is Mode.SIGNED else [])


async def test_subscription_to_the_topic_of_another_account_belongs_to_the_subscriber():
    accounts = await make_accounts()
    await accounts.set_topic_policy(state({"AWS": THEIRS}, action="sns:Subscribe"))
    await accounts.set_queue_policy("bobs", state(SNS, ArnEquals={"aws:SourceArn": TOPIC}))
    own = {"SubscriptionArn": await accounts.subscribe("bobs")}
    change = own | {"AttributeName": "RawMessageDelivery", "AttributeValue": "true"}

    assert await accounts.publish() == ["bobs"]
    assert (await accounts.call("alice", "GetSubscriptionAttributes", **own))["Attributes"]["Owner"] == THEIRS
    assert await accounts.code("alice", "SetSubscriptionAttributes", **change) == DENIED
    assert await accounts.code("bob", "SetSubscriptionAttributes", **change) == ""
    assert [await accounts.code("bob", "Unsubscribe", **own) for _ in range(2)] == ["", ""]
    assert await accounts.code("bob", "GetSubscriptionAttributes", **own) == "NotFound"
    assert await accounts.publish() == []


@both_modes
async def test_subscription_made_in_open_mode_does_not_reach_another_account_later(mode):
    accounts = await make_accounts(mode)
    accounts.world.access.mode = Mode.OPEN
    await accounts.call("bob", "CreateTopic", Name="events")
    await accounts.subscribe("orders", BOBS_TOPIC, RedrivePolicy=redrive_to("dead"))
    assert await accounts.publish("bob", BOBS_TOPIC) == ["orders"]

    accounts.world.access.mode = mode

    assert await accounts.publish("bob", BOBS_TOPIC) == []


@both_modes
async def test_call_must_be_signed_for_its_own_service(mode):
    accounts = await make_accounts(mode)
    world, form = accounts.world, {"Content-Type": FORM.decode()}
    await accounts.subscribe("orders")
    send = f"Action=SendMessage&QueueUrl=/{OURS}/orders&MessageBody=x".encode()
    unsigned = world.sign("alice", headers=form, body=b"Action=ListTopics")._replace(headers=[(b"Content-Type", FORM)])

    assert (
        await accounts.code("alice", "Publish", service="sqs", TopicArn=TOPIC, Message="x") == "SignatureDoesNotMatch"
    )
    for body, code in ((send, b"SignatureDoesNotMatch"), (send + b"&Version=2010-03-31", b"InvalidAction")):
        assert code in (await world.send(world.sign("alice", headers=form, body=body, service="sns"))).body
    assert b"MissingAuthenticationToken" in (await world.send(unsigned)).body
    assert await accounts.list_reached() == []


async def list_recoveries(accounts, user, subscription, **more):
    """Tries the actions on refused copies, and returns the first words of those that are allowed."""
    allowed = []
    for word, rest in (("Peek", "KeptCopies"), ("Redrive", "Subscription"), ("Purge", "KeptCopies")):
        reply = await accounts.world.call(user, word + rest, SubscriptionArn=subscription, **more)
        assert reply.status in (200, 403), reply.body
        allowed += [word] * (reply.status == 200)
    return allowed


async def test_kept_copies_are_for_the_account_of_their_queue_and_its_policy_guards_them(monkeypatch):
    finish_awaited_tasks(monkeypatch)
    accounts = await make_accounts()
    world, subscription = accounts.world, await accounts.subscribe("orders")
    await accounts.set_topic_policy(state("*", action="*"))
    assert await accounts.publish() == []
    assert (
        b"refuses this topic" in (await world.call("alice", "RedriveSubscription", SubscriptionArn=subscription)).body
    )
    (hidden,) = world.bench.engine.registry.of_account("kept")
    for user in ("alice", "bob"):
        assert b"InvalidAddress" in (await world.call(user, "ReceiveMessage", QueueUrl=f"/kept/{hidden.name}")).body
        assert (
            await world.call(user, "GetQueueUrl", QueueName=hidden.name, QueueOwnerAWSAccountId="kept")
        ).status == 400

    denied = ["sqs:ReceiveMessage", "sqs:SendMessage", "sqs:PurgeQueue"]
    await accounts.set_queue_policy("orders", state(SNS), state({"AWS": OURS}, "Deny", denied))
    assert await list_recoveries(accounts, "alice", subscription) == []
    await accounts.set_queue_policy("orders", state("*", action="*"))
    assert await list_recoveries(accounts, "bob", subscription) == []
    assert await list_recoveries(accounts, "probe", subscription) == ["Peek"]
    assert await accounts.list_reached() == []
    assert await list_recoveries(accounts, "alice", subscription) == ["Peek", "Redrive", "Purge"]
    assert await accounts.list_reached() == ["orders"]


async def test_another_accounts_subscriber_has_its_kept_copies_only_while_it_may_subscribe():
    accounts = await make_accounts()
    await accounts.set_topic_policy(state({"AWS": THEIRS}, action="sns:Subscribe"))
    await accounts.set_queue_policy("bobs", state(SNS))
    subscription = await accounts.subscribe("bobs")

    assert await list_recoveries(accounts, "alice", subscription) == []
    assert await list_recoveries(accounts, "bob", subscription) == ["Peek", "Redrive", "Purge"]
    await accounts.set_topic_policy(state({"AWS": THEIRS}, action="sns:Publish"))
    assert await list_recoveries(accounts, "bob", subscription) == []


@pytest.mark.parametrize("denied", ["sqs:ReceiveMessage", "sqs:DeleteMessage"])
async def test_sending_dead_letters_again_takes_the_right_to_take_them(denied):
    accounts = await make_accounts()
    subscription = await accounts.subscribe("orders", RedrivePolicy=redrive_to("dead"))
    await accounts.set_queue_policy("orders", state(SNS))
    await accounts.set_queue_policy("dead", state("*", "Deny", denied))

    assert await list_recoveries(accounts, "alice", subscription, DeadLetters=True) == ["Peek", "Purge"]


async def test_an_arn_of_no_account_is_refused_as_on_sns():
    accounts, arn = await make_accounts(), "arn:aws:sns:us-east-1:999999999999:events"

    assert await accounts.code("alice", "GetTopicAttributes", TopicArn=arn) == "InvalidClientTokenId"


async def test_in_signed_mode_nobody_learns_which_accounts_exist():
    accounts = await make_accounts(Mode.SIGNED)

    for arn in (TOPIC, TOPIC.replace(OURS, "999999999999")):
        assert await accounts.code("bob", "GetTopicAttributes", TopicArn=arn) == DENIED
        assert await accounts.code("bob", "Publish", TopicArn=arn, Message="x") == DENIED


async def test_a_denied_protocol_is_denied_in_capitals_too():
    accounts = await make_accounts()
    deny = {"Effect": "Deny", "Principal": "*", "Action": "sns:Subscribe", "Resource": TOPIC}
    await accounts.set_topic_policy(deny | {"Condition": {"StringEquals": {"sns:Protocol": "sqs"}}})

    given = {"TopicArn": TOPIC, "Protocol": "SQS", "Endpoint": arn_of("orders")}
    assert await accounts.code("alice", "Subscribe", **given) == DENIED
