"""The API refuses the tags, policies and attributes that SNS refuses, but not those that are in use already."""

import asyncio
import json
from contextlib import closing

import pytest

from cqs.client import CallFailed, Client
from cqs.service.engine import Tuning
from cqs.service.topics import topics
from cqs.topic import TopicName
from tests.engine import ACCOUNT
from tests.protocol.measured import measured
from tests.unit.commands.test_server_commands import Shell
from tests.unit.commands.test_topic import SNS

ARN = f"{SNS}:t"
COMMA = [{"Key": "owners", "Value": "a, b"}]


def write_policy(*changes):
    plain = {"Effect": "Allow", "Principal": "*", "Action": "SNS:Publish", "Resource": ARN}
    return json.dumps({"Statement": [{k: v for k, v in (plain | one).items() if v is not None} for one in changes]})


WILDCARD = write_policy({"Action": "sns:*"})


@pytest.fixture
async def node():
    async with measured() as running:
        yield running


async def call(node, action, **members):
    def run():
        with closing(Client(f"http://127.0.0.1:{node.door.port}")) as client:
            return client.call_sns(action, **members)

    return await asyncio.to_thread(run)


async def set_policy(node, policy):
    await call(node, "SetTopicAttributes", TopicArn=ARN, AttributeName="Policy", AttributeValue=policy)


@pytest.mark.parametrize(
    ("statements", "reason"),
    [
        ([{"Action": "sns:*"}], "out of service scope"),
        ([{"Action": ["sns:Publish", "sns:Unsubscribe"], "Effect": "Deny"}], "out of service scope"),
        ([{"Action": "kms:Decrypt"}], "out of service scope"),
        ([{"Resource": [ARN, f"{ARN}2"]}], "single resource"),
        ([{"Resource": None}], "single resource"),
        ([{}, {"Action": "sns:Subscribe"}], "unique ID"),
        ([{"Principal": None}], "1 to 200 principals"),
        ([{"Principal": {"AWS": [f"{number:012}" for number in range(201)]}}], "1 to 200 principals"),
        ([{"Sid": str(number)} for number in range(101)], "100 statements"),
    ],
)
async def test_policy_is_refused(node, statements, reason):
    with pytest.raises(CallFailed, match=f"Attributes Reason: .*{reason}"):
        await call(node, "CreateTopic", Name="t", Attributes={"Policy": write_policy(*statements)})
    await call(node, "CreateTopic", Name="t")
    with pytest.raises(CallFailed, match=f"{reason}.*lenient_attributes"):
        await set_policy(node, write_policy(*statements))


async def test_tags_and_raw_email_are_refused(node):
    await call(node, "CreateTopic", Name="t")
    email = {"TopicArn": ARN, "Protocol": "email", "Endpoint": "ops@example.org", "ReturnSubscriptionArn": "true"}
    own = await call(node, "Subscribe", **email, Attributes={"RawMessageDelivery": "false"})
    for action, members, reason in [
        ("CreateTopic", {"Name": "u", "Tags": COMMA}, "contain invalid characters"),
        ("TagResource", {"ResourceArn": ARN, "Tags": [{"Key": "a#", "Value": ""}]}, "contain invalid characters"),
        ("UntagResource", {"ResourceArn": ARN, "TagKeys": ["k" * 129]}, "1 to 128"),
        ("Subscribe", email | {"Attributes": {"RawMessageDelivery": "true"}}, "not support raw"),
        ("SetSubscriptionAttributes", own | {"AttributeName": "RawMessageDelivery", "AttributeValue": "TRUE"}, "raw"),
    ]:
        with pytest.raises(CallFailed, match=reason):
            await call(node, action, **members)


async def test_what_sns_is_not_known_to_refuse_is_accepted(node):
    policy = write_policy({"Action": ["sns:receive", "sns:PutDataProtectionPolicy"]}, {"Sid": "a", "Resource": "*"})
    tags = [{"Key": "Größe _.:/=+-@", "Value": "हिन्दी 1"}]

    assert await call(node, "CreateTopic", Name="t", Attributes={"Policy": policy}, Tags=tags) == {"TopicArn": ARN}


async def test_lenient_server_accepts_it():
    async with measured(tuning=Tuning(is_lenient_attributes=True)) as node:
        created = await call(node, "CreateTopic", Name="t", Attributes={"Policy": WILDCARD}, Tags=COMMA)

    assert created == {"TopicArn": ARN}


async def test_stored_topic_is_created_again_extended_exported_and_imported(node):
    engine, other = node.bench.engine, "111122223333"
    await topics.create(engine, TopicName(ACCOUNT, "t"), {"Policy": WILDCARD}, {"owners": "a, b"})
    extended = write_policy({"Action": "sns:*"}, {"Sid": "more"})

    await call(node, "CreateTopic", Name="t", Attributes={"Policy": WILDCARD}, Tags=COMMA)
    await call(node, "TagResource", ResourceArn=ARN, Tags=[*COMMA, {"Key": "a", "Value": "b"}])
    await set_policy(node, extended)
    await Shell(node, other).text("import", given=await Shell(node).text("export"))

    copy = await topics.find(engine, TopicName(other, "t"))
    assert (copy.attributes["Policy"], copy.tags) == (extended.replace(ACCOUNT, other), {"owners": "a, b", "a": "b"})


async def test_the_usual_policies_of_stacks_pass(node):
    await call(node, "CreateTopic", Name="t", Tags=[{"Key": "kubernetes.io/cluster:a b", "Value": "a+b@c_d=é"}])
    await call(node, "AddPermission", TopicArn=ARN, Label="a", AWSAccountId=["1" * 12], ActionName=["Receive"])
    with_default = (await call(node, "GetTopicAttributes", TopicArn=ARN))["Attributes"]["Policy"]
    service = {"Principal": {"Service": "events.amazonaws.com"}}
    only_tls = {"Sid": "Tls", "Effect": "Deny", "Condition": {"Bool": {"aws:SecureTransport": "false"}}}

    for policy in write_policy(service | {"Sid": "0"}, only_tls), write_policy({"Resource": ["*"]}), with_default:
        await set_policy(node, policy)
        stored = (await call(node, "GetTopicAttributes", TopicArn=ARN))["Attributes"]["Policy"]
        assert json.loads(stored) == json.loads(policy)
