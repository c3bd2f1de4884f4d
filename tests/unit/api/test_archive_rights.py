"""Whoever gives a queue an archive must be allowed to receive its messages, and to send them there."""

import pytest

from tests.unit.api.restricted_shop import ARN, RECEIVE, SEND, Shop, allow, both_modes, deny
from tests.unit.api.signed_world import DEAD_ARN, URL

TAGS = {"cqs:archive": "dead"}


@both_modes
@pytest.mark.parametrize(
    ("action", "given", "arn"),
    [
        ("TagQueue", {"QueueUrl": URL, "Tags": TAGS}, ARN),
        ("CreateQueue", {"QueueName": "orders-new", "tags": TAGS}, ARN + "-new"),
    ],
)
async def test_the_tag_takes_both_rights(mode, action, given, arn):
    shop = await Shop.make(mode)
    for permission, resource in ((SEND, DEAD_ARN), (RECEIVE, arn)):
        await shop.restrict(allow("*"), deny(permission, resource))
        assert f"{permission.lower()} on resource: {resource} " in await shop.refusal(action, **given)
    assert not any(queue.flow for queue in shop.world.bench.engine.registry)

    await shop.restrict(allow("*", arn), allow(SEND, DEAD_ARN))
    assert await shop.refusal(action, **given) == ""
    assert shop.world.bench.engine.registry.of_arn(arn).flow.archive == "dead"
