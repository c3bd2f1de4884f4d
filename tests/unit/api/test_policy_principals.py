"""An enforced policy names only users that exist, but a stored one stays usable."""

import json

import pytest

from cqs.model.identity import Mode
from tests.unit.api.restricted_shop import Shop
from tests.unit.api.signed_world import URL, members, said
from tests.unit.auth.auth_node import OURS, THEIRS


def write_policy(account: str, name: str, action: str = "sqs:SendMessage") -> dict[str, str]:
    principal = {"AWS": f"arn:aws:iam::{account}:{name}"}
    statement = {"Effect": "Allow", "Principal": principal, "Action": action, "Resource": "*"}
    return {"Policy": json.dumps({"Statement": [statement]})}


@pytest.mark.parametrize(
    ("mode", "account", "name", "status"),
    [
        (Mode.ENFORCED, OURS, "user/shop", 200),
        (Mode.ENFORCED, OURS, "user/nobody", 400),
        (Mode.ENFORCED, OURS, "role/shop", 400),
        (Mode.ENFORCED, THEIRS, "user/nobody", 200),
        (Mode.SIGNED, OURS, "user/nobody", 200),
    ],
)
async def test_a_new_principal_of_the_own_account_must_exist(mode, account, name, status):
    world, policy = (await Shop.make(mode)).world, write_policy(account, name)

    assert (await world.call("alice", "SetQueueAttributes", QueueUrl=URL, Attributes=policy)).status == status
    assert (await world.call("alice", "CreateQueue", QueueName="new", Attributes=policy)).status == status


async def test_a_policy_that_names_a_deleted_user_can_be_changed():
    world, policy = (await Shop.make()).world, write_policy(OURS, "user/shop")
    members(await world.call("alice", "SetQueueAttributes", QueueUrl=URL, Attributes=policy))
    await world.auth.accounts.drop_user("shop")

    wider = write_policy(OURS, "user/shop", "sqs:*")
    members(await world.call("alice", "SetQueueAttributes", QueueUrl=URL, Attributes=wider))
    refusal = said(await world.call("alice", "CreateQueue", QueueName="new", Attributes=wider))
    assert refusal[2] == "Invalid value for the parameter Policy."
