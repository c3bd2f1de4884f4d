"""Refusals for a tag or a subscriber, the log of all refusals, and when a key was last used."""

from unittest.mock import AsyncMock, Mock

import pytest

from cqs.api.auth import refusal_log
from cqs.auth.policy.identity import compose
from cqs.auth.topics import attach_subscriber
from cqs.errors import StoreUnavailable
from cqs.model.identity import Caller
from tests.unit.api.restricted_shop import ARN, TOPIC, Shop, allow, both_modes, deny, write
from tests.unit.api.signed_world import DEAD_ARN, URL, members
from tests.unit.auth.auth_node import OURS

SINGLE = {"cqs:delivery": "single"}


@pytest.fixture
def lines(monkeypatch):
    logged = []
    monkeypatch.setattr(refusal_log, "_log", Mock(warning=lambda event, **fields: logged.append(fields)))
    return logged


async def purge(world, user, **key):
    headers = {"X-Amz-Target": "AmazonSQS.PurgeQueue", "Content-Type": "application/x-amz-json-1.0"}
    await world.send(world.sign(user, headers=headers, body=b'{"QueueUrl": "%b"}' % URL.encode(), **key), "192.0.2.7")


@both_modes
async def test_a_creator_chooses_the_first_tags_but_changes_none(mode):
    shop = await Shop.make(mode)
    await shop.restrict(allow(["sqs:CreateQueue", "sqs:TagQueue", "sqs:ListQueueTags"]))
    new = members(await shop.world.call("shop", "CreateQueue", QueueName="new", tags=SINGLE))["QueueUrl"]
    refusal = await shop.world.call("shop", "CreateQueue", QueueName=URL.rpartition("/")[2], tags=SINGLE)

    assert b"QueueNameExists" in refusal.body
    for url, tags in ((new, SINGLE), (URL, {})):
        assert members(await shop.world.call("shop", "ListQueueTags", QueueUrl=url)).get("Tags", {}) == tags


@both_modes
async def test_a_tag_that_is_a_setting_needs_the_right_to_set_attributes(mode):
    shop = await Shop.make(mode)
    calls = {
        "TagQueue": {"QueueUrl": URL, "Tags": {"cqs:expired": "dead-letter"}},
        "UntagQueue": {"QueueUrl": URL, "TagKeys": ["cqs:expired"]},
    }
    for action, given in calls.items():
        await shop.restrict(allow([f"sqs:{action}", "sqs:TagQueue"]))
        assert "sqs:setqueueattributes" in await shop.refusal(action, **given)
        members(await shop.world.call("shop", "TagQueue", QueueUrl=URL, Tags={"team": "a"}))
        await shop.restrict(allow([f"sqs:{action}", "sqs:SetQueueAttributes"]))
        members(await shop.world.call("shop", action, **given))

    await shop.world.auth.accounts.set_policy("shop", compose([], {"work": ["jobs"]}))
    members(await shop.world.call("shop", "CreateQueue", QueueName="jobs", tags={"cqs:pool": "true"}))


@pytest.mark.parametrize("condition", [{"sns:Protocol": "sqs"}, {"sns:Endpoint": DEAD_ARN}])
async def test_a_topic_denies_a_subscriber(condition):
    shop = await Shop.make()
    policy = write(deny("sns:Subscribe", TOPIC, Principal="*", Condition={"StringEquals": condition}))
    await shop.call_sns("alice", "SetTopicAttributes", TopicArn=TOPIC, AttributeName="Policy", AttributeValue=policy)

    for arn in (DEAD_ARN, DEAD_ARN.replace("us-east-1", "eu-west-1")):
        assert "explicit deny" in await shop.refusal("Subscribe", "sns", TopicArn=TOPIC, Protocol="sqs", Endpoint=arn)
    assert not await shop.refusal("Subscribe", "sns", TopicArn=TOPIC, Protocol="email", Endpoint="a@example.com")


@both_modes
async def test_a_user_is_allowed_one_subscriber(mode):
    shop = await Shop.make(mode)
    await shop.restrict(allow("sqs:*"), allow("sns:Subscribe", Condition={"ArnEquals": {"sns:Endpoint": ARN}}))

    assert await shop.refusal("Subscribe", "sns", TopicArn=TOPIC, Protocol="sqs", Endpoint=DEAD_ARN)
    assert not await shop.refusal("Subscribe", "sns", TopicArn=TOPIC, Protocol="sqs", Endpoint=ARN)
    members(await shop.world.call("shop", "PeekKeptCopies", SubscriptionArn=shop.subscription))


def test_a_login_does_not_disguise_a_host():
    caller = attach_subscriber(Caller(account=OURS), "https", "https://a.example:x@y@b.example/c@d")
    assert caller.circumstances.endpoint == "https://b.example/c@d"


@pytest.mark.parametrize(
    ("user", "key", "expected"),
    [
        ("probe", {}, ["AccessDenied", "AKIAPROBE", "probe"]),
        ("bob", {}, ["AccessDenied", "AKIABOB", "bob"]),
        ("alice", {"secret": "wrong"}, ["SignatureDoesNotMatch", "AKIAALICE", "alice"]),
        ("nobody", {}, ["InvalidClientTokenId", "AKIANOBODY", ""]),
        ("alice", {"key_id": "0a1b" * 10}, ["InvalidClientTokenId", "0a1b...", ""]),
    ],
)
async def test_a_refusal_is_logged(lines, user, key, expected):
    await purge((await Shop.make()).world, user, **key)

    fields = ("error", "key_id", "user", "action", "resource", "address")
    assert [[line[one] for one in fields] for line in lines] == [
        [*expected, "PurgeQueue", f"/{OURS}/orders", "192.0.2.7"]
    ]


async def test_a_flood_is_bounded_and_hides_no_other_key(lines):
    shop = await Shop.make()
    for number in range(refusal_log.KEY_LINES_AT_ONCE + 30):
        await purge(shop.world, f"stranger{number}")
    await shop.call_sns("probe", "Publish", TopicArn=TOPIC, Message="x")

    (last,) = lines[refusal_log.KEY_LINES_AT_ONCE :]
    assert (last["user"], last["resource"], last["untold"]) == ("probe", TOPIC, 30)


async def test_only_a_right_signature_is_a_use_and_it_outlasts_a_failed_save(monkeypatch):
    world = (await Shop.make()).world
    store, usage, now_ms = world.auth.store, world.auth.credentials.usage, world.auth.clock.now_ms()
    await store.save_key_usage({"AKIAGONE": 1, "AKIABOB": now_ms + 1, "AKIAPROBE": 1})
    await purge(world, "shop", secret="wrong")
    with monkeypatch.context() as patch:
        patch.setattr(store, "save_key_usage", AsyncMock(side_effect=StoreUnavailable("down")))
        await usage.save()
    await usage.save()

    assert await store.read_key_usage() == {"AKIAALICE": now_ms, "AKIABOB": now_ms + 1, "AKIAPROBE": 1}
    users = members(await world.call("root", "ListUsers"))["Users"]
    shown = {user["UserName"]: user["Keys"][0].get("LastUsedAt") for user in users}
    assert shown == {"alice": now_ms, "bob": now_ms + 1, "probe": None, "root": now_ms, "shop": None}
