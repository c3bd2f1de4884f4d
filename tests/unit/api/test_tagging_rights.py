"""Tags take the same permission when a queue or topic is created as later."""

import pytest

from cqs.auth.policy.identity import compose
from tests.unit.api.restricted_shop import Shop, allow, both_modes, deny
from tests.unit.api.signed_world import URL, members

NEW_URL = URL.replace("orders", "new")


@both_modes
@pytest.mark.parametrize("name", ["new", "orders"])
async def test_creating_a_queue_with_tags_takes_tag_queue(mode, name):
    shop = await Shop.make(mode)
    await shop.restrict(allow("*"), deny("sqs:TagQueue"))

    assert "sqs:tagqueue" in await shop.refusal("CreateQueue", QueueName=name, tags={"cqs:delivery": "single"})
    members(await shop.world.call("shop", "CreateQueue", QueueName=name))
    assert not members(await shop.world.call("shop", "ListQueueTags", QueueUrl=URL.replace("orders", name)))


async def test_creating_a_topic_with_tags_takes_tag_resource():
    shop, given = await Shop.make(), {"Name": "new", "Tags": [{"Key": "team", "Value": "shop"}]}

    await shop.restrict(allow("sns:CreateTopic"))
    assert "SNS:TagResource" in await shop.refusal("CreateTopic", "sns", **given)
    await shop.restrict(allow(["sns:CreateTopic", "sns:TagResource"]))
    assert "TopicArn" in await shop.call_sns("shop", "CreateTopic", **given)


@pytest.mark.parametrize("form", ["create", "work"])
async def test_who_may_create_a_queue_may_repeat_its_tags_but_not_change_its_settings(form):
    """As Dramatiq does at each start."""
    shop, tags = await Shop.make(), {"team": "shop", "cqs:rate": "5"}
    await shop.world.auth.accounts.set_policy("shop", compose([], {form: ["new"]}))

    members(await shop.world.call("shop", "CreateQueue", QueueName="new", tags=tags))
    members(await shop.world.call("shop", "TagQueue", QueueUrl=NEW_URL, Tags=tags | {"team": "other"}))

    assert "sqs:setqueueattributes" in await shop.refusal("TagQueue", QueueUrl=NEW_URL, Tags={"cqs:rate": "6"})
    assert await shop.refusal("TagQueue", QueueUrl=URL, Tags={"team": "shop"})
    stored = members(await shop.world.call("shop", "ListQueueTags", QueueUrl=NEW_URL))["Tags"]
    assert stored == {"team": "other", "cqs:rate": "5"}


async def test_the_name_of_a_statement_alone_grants_no_tagging():
    shop = await Shop.make()
    await shop.restrict(allow(["sqs:CreateQueue"], Sid="Create"))

    assert await shop.refusal("TagQueue", QueueUrl=URL, Tags={"team": "shop"})
