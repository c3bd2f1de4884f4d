"""Who may read and replay a topic's history, and who may end it."""

import json

import pytest

from cqs.model.identity import Mode
from tests.unit.api.restricted_shop import ARN, Shop, allow, deny
from tests.unit.api.restricted_shop import TOPIC as SHOPS_TOPIC
from tests.unit.api.signed_world import members
from tests.unit.api.topic_accounts import DENIED, SNS, TOPIC, make_accounts, state
from tests.unit.auth.auth_node import THEIRS

WEEK = [{"Key": "cqs:history", "Value": "7d"}]
POLICY = {"PointType": "Timestamp", "StartingPoint": "2000-01-01T00:00:00Z"}
REPLAY = {"AttributeName": "ReplayPolicy", "AttributeValue": json.dumps(POLICY)}


@pytest.fixture
async def accounts():
    """Bob's queue is subscribed to Alice's topic, which has a history."""
    accounts = await make_accounts()
    assert await accounts.code("alice", "TagResource", ResourceArn=TOPIC, Tags=WEEK) == ""
    await accounts.set_topic_policy(state({"AWS": THEIRS}, action="sns:Subscribe"))
    await accounts.set_queue_policy("bobs", state(SNS))
    accounts.own = {"SubscriptionArn": await accounts.subscribe("bobs")}
    return accounts


async def list_allowed(accounts, action, **given):
    replies = {user: await accounts.world.call(user, action, **given) for user in ("alice", "probe", "bob")}
    assert {one.status for one in replies.values()} <= {200, 403}, replies
    return [user for user, reply in replies.items() if reply.status == 200]


async def test_history_is_for_those_who_may_subscribe_today(accounts):
    dry_run = accounts.own | {"Since": 0, "DryRun": True}
    assert await list_allowed(accounts, "PeekHistory", TopicArn=TOPIC) == ["alice", "bob"]
    assert await list_allowed(accounts, "ReplayHistory", **dry_run) == ["bob"]
    assert await accounts.code("bob", "SetSubscriptionAttributes", **accounts.own, **REPLAY) == ""

    await accounts.set_topic_policy(state({"AWS": THEIRS}, action="sns:Publish"))

    assert await list_allowed(accounts, "PeekHistory", TopicArn=TOPIC) == ["alice"]
    assert await list_allowed(accounts, "ReplayHistory", **dry_run) == []
    assert await accounts.code("bob", "SetSubscriptionAttributes", **accounts.own, **REPLAY) == DENIED
    removal = REPLAY | {"AttributeValue": "{}"}
    assert await accounts.code("bob", "SetSubscriptionAttributes", **accounts.own, **removal) == ""


async def test_replay_is_listed_and_cancelled_only_by_the_account_of_its_subscriber(accounts):
    handle = members(await accounts.world.call("bob", "ReplayHistory", **accounts.own, Since=0))
    await accounts.set_topic_policy(state({"AWS": THEIRS}, action="sns:Publish"))

    source = {"SourceArn": accounts.own["SubscriptionArn"]}
    assert await list_allowed(accounts, "ListMessageMoveTasks", **source) == ["bob"]
    assert await list_allowed(accounts, "CancelMessageMoveTask", **handle) == ["bob"]
    assert [one.status.value for one in await accounts.world.bench.store.move_tasks()] == ["CANCELLING"]


async def test_restricted_user_needs_more_than_the_right_to_set_attributes_or_tags():
    shop = await Shop.make(Mode.SIGNED)
    await shop.restrict(allow("*"))
    assert await shop.refusal("TagResource", "sns", ResourceArn=SHOPS_TOPIC, Tags=WEEK) == ""
    own = {"SubscriptionArn": shop.subscription}
    handle = members(await shop.world.call("shop", "ReplayHistory", **own, Since=0))

    await shop.restrict(allow("*", [ARN, SHOPS_TOPIC]), deny("sns:Subscribe"), deny("sns:SetTopicAttributes"))

    assert "SNS:Subscribe" in await shop.refusal("SetSubscriptionAttributes", "sns", **own, **REPLAY)
    assert "SNS:Subscribe" in await shop.refusal("CancelMessageMoveTask", **handle)
    assert "SNS:Subscribe" in await shop.refusal("ListMessageMoveTasks", SourceArn=shop.subscription)
    assert await shop.refusal("TagResource", "sns", ResourceArn=SHOPS_TOPIC, Tags=WEEK) == ""
    for action, given in (
        ("TagResource", {"Tags": [WEEK[0] | {"Value": "1m"}]}),
        ("UntagResource", {"TagKeys": ["cqs:history"]}),
    ):
        assert "SNS:SetTopicAttributes" in await shop.refusal(action, "sns", ResourceArn=SHOPS_TOPIC, **given)


async def test_ended_subscription_is_counted_as_deleted_for_a_while(accounts, monkeypatch):
    monkeypatch.setattr("cqs.model.topic.DELETED_S", 1)

    async def count():
        answer = await accounts.call("alice", "GetTopicAttributes", TopicArn=TOPIC)
        return answer["Attributes"]["SubscriptionsDeleted"]

    for _ in range(2):
        assert await accounts.code("bob", "Unsubscribe", **accounts.own) == ""

    assert await count() == "1"
    accounts.world.bench.clock.advance_ms(1_000)
    assert await count() == "0"
