"""The tags, policies and attributes that SNS refuses, and 0.6.0 took, cause a warning. A strict server refuses them,
unless they are declared, imported or in use already. Any server refuses the firm faults, except to a command."""

import asyncio
import json
from contextlib import closing, nullcontext

import pytest
from structlog.testing import capture_logs

from cqs.auth.topics import authorize
from cqs.client import CallFailed, Client
from cqs.config import load
from cqs.errors import AccessDenied
from cqs.model.identity import Caller, Mode
from cqs.model.topic import TopicName
from cqs.server.runtime import declared_topics
from cqs.service.engine import Tuning
from cqs.service.topics import topics
from tests.protocol.measured import measured
from tests.support.engine import ACCOUNT, make_bench
from tests.support.shell import Shell
from tests.unit.cli.commands.topics import SNS

ARN = f"{SNS}:t"
COMMA = [{"Key": "owners", "Value": "a, b"}]


def write_policy(*changes):
    plain = {"Effect": "Allow", "Principal": "*", "Action": "SNS:Publish", "Resource": ARN}
    return json.dumps({"Statement": [{k: v for k, v in (plain | one).items() if v is not None} for one in changes]})


WILDCARD = write_policy({"Action": "sns:*"})


@pytest.fixture
async def node():
    async with measured(tuning=Tuning(is_strict=True)) as running:
        yield running


@pytest.fixture
async def usual():
    async with measured() as running:
        yield running


async def call(node, action, *, is_command=True, **members):
    def run():
        with closing(Client(f"http://127.0.0.1:{node.door.port}", auto_create=not is_command)) as client:
            return client.call_sns(action, **members)

    return await asyncio.to_thread(run)


async def set_policy(node, policy):
    await call(node, "SetTopicAttributes", TopicArn=ARN, AttributeName="Policy", AttributeValue=policy)


def list_hints(logs):
    return [one["hint"] for one in logs if one["event"] == "sns_would_refuse"]


each_policy = pytest.mark.parametrize(
    ("statements", "reason"),
    [
        ([{"Action": "sns:*"}], "out of service scope"),
        ([{"Action": ["sns:Publish", "sns:Unsubscribe"], "Effect": "Deny"}], "out of service scope"),
        ([{"Action": "kms:Decrypt"}], "out of service scope"),
        ([{"Resource": [ARN, f"{ARN}2"]}], "single resource"),
        ([{"Resource": None}], "single resource"),
        ([{}, {"Action": "sns:Subscribe"}], "unique ID"),
        ([{"Principal": None}], "no principal"),
        ([{"Principal": {"AWS": [f"{number:012}" for number in range(201)]}}], "too many principals"),
        ([{"Sid": str(number)} for number in range(101)], "too many statements"),
    ],
)


@each_policy
async def test_policy_is_taken_with_a_warning(usual, statements, reason):
    policy = write_policy(*statements)
    with capture_logs() as logs:
        await call(usual, "CreateTopic", Name="u", Attributes={"Policy": policy})
        await call(usual, "CreateTopic", Name="t")
        await set_policy(usual, policy)

    assert [one.attributes["Policy"] for one in await topics.list_all(usual.bench.engine)] == [policy, policy]
    assert [reason in hint for hint in list_hints(logs)] == [True, True]


@each_policy
async def test_strict_server_refuses_the_policy(node, statements, reason):
    with pytest.raises(CallFailed, match=f"Attributes Reason: .*{reason}"):
        await call(node, "CreateTopic", Name="t", Attributes={"Policy": write_policy(*statements)})
    await call(node, "CreateTopic", Name="t")
    with pytest.raises(CallFailed, match=f"{reason}.*lenient_attributes"):
        await set_policy(node, write_policy(*statements))


async def list_odd_calls(node):
    await call(node, "CreateTopic", Name="t")
    email = {"TopicArn": ARN, "Protocol": "email", "Endpoint": "ops@example.org", "ReturnSubscriptionArn": "true"}
    own = await call(node, "Subscribe", **email)
    return [
        ("CreateTopic", {"Name": "u", "Tags": COMMA}, "contain invalid characters"),
        ("TagResource", {"ResourceArn": ARN, "Tags": [{"Key": "a#", "Value": ""}]}, "contain invalid characters"),
        ("Subscribe", email | {"Attributes": {"RawMessageDelivery": "true"}}, "not support raw"),
        ("SetSubscriptionAttributes", own | {"AttributeName": "RawMessageDelivery", "AttributeValue": "TRUE"}, "raw"),
    ]


async def test_strict_server_refuses_tags_and_raw_email(node):
    for action, members, reason in await list_odd_calls(node):
        with pytest.raises(CallFailed, match=reason):
            await call(node, action, **members)


async def test_tags_and_raw_email_are_taken_with_a_warning(usual):
    for action, members, reason in await list_odd_calls(usual):
        with capture_logs() as logs:
            await call(usual, action, **members | ({"Endpoint": "b@example.org"} if action == "Subscribe" else {}))
        assert [reason in hint for hint in list_hints(logs)] == [True]


SLOW = {"minDelayTarget": 1_801, "maxDelayTarget": 1_801, "numRetries": 2}
SLOW_TOPIC = json.dumps({"http": {"defaultHealthyRetryPolicy": SLOW}})
SLOW_OWN = json.dumps({"healthyRetryPolicy": SLOW})
QUEUE = f"arn:aws:sqs:us-east-1:{ACCOUNT}:q"


async def list_firm_calls(node):
    await call(node, "CreateTopic", Name="t")
    scope = {"FifoTopic": "true", "FifoThroughputScope": "MessageGroup"}
    topic, fifo = {"TopicArn": ARN}, await call(node, "CreateTopic", Name="t.fifo", Attributes=scope)
    email = topic | {"Protocol": "email", "Endpoint": "ops@example.org", "ReturnSubscriptionArn": "true"}
    pending = await call(node, "Subscribe", **email)
    own = await call(node, "Subscribe", **topic, Protocol="sqs", Endpoint=QUEUE)
    html = '{"http": {"defaultRequestPolicy": {"headerContentType": "text/html"}}}'
    changes = [
        (topic, "Policy", write_policy({}, {}), "must have a unique ID"),
        (topic, "Policy", write_policy(*({"Sid": str(number)} for number in range(101))), "too many statements"),
        (topic, "DeliveryPolicy", SLOW_TOPIC, "http.defaultHealthyRetryPolicy: Total policy retry time"),
        (topic, "DeliveryPolicy", html, "can only be application/json or text/plain"),
        (topic, "MaximumMessageSize", "262145", r"following protocol: \[email\]"),
        (fifo, "FifoThroughputScope", "Topic", "from MessageGroup to Topic"),
        (own, "DeliveryPolicy", SLOW_OWN, " healthyRetryPolicy: Total policy retry time"),
        (own, "FilterPolicy", '{"a": [{"cidr": "10.0.0.1/32"}]}', "FilterPolicy"),
        (own, "RedrivePolicy", "", "missing required value"),
        (own, "RedrivePolicy", "{}", "Missing deadLetterTargetArn"),
    ]
    return [
        *(
            (
                f"Set{'Subscription' if of is own else 'Topic'}Attributes",
                of | {"AttributeName": n, "AttributeValue": v},
                why,
            )
            for of, n, v, why in changes
        ),
        ("CreateTopic", {"Name": "u", "Attributes": {"DeliveryPolicy": SLOW_TOPIC}}, "Attributes Reason: Delivery"),
        ("Subscribe", email | {"Attributes": {"RawMessageDelivery": "false"}}, "not support raw"),
        ("Unsubscribe", pending, "pending confirmation"),
    ]


async def test_firm_faults_are_refused_except_to_commands(usual):
    for action, members, reason in await list_firm_calls(usual):
        before = await topics.list_all(usual.bench.engine)
        with pytest.raises(CallFailed, match=reason):
            await call(usual, action, is_command=False, **members)
        assert await topics.list_all(usual.bench.engine) == before
        await call(usual, action, **members)


async def test_lenient_server_accepts_firm_faults():
    async with measured(tuning=Tuning(is_lenient_attributes=True)) as node:
        for action, members, _ in await list_firm_calls(node):
            await call(node, action, is_command=False, **members)

        assert len(await topics.list_all(node.bench.engine)) == 3


async def test_long_retries_are_set_again_exported_and_imported(node):
    other, created = "111122223333", {"Name": "t", "Attributes": {"DeliveryPolicy": SLOW_TOPIC}}
    own = {"TopicArn": ARN, "Protocol": "sqs", "Endpoint": QUEUE, "Attributes": {"DeliveryPolicy": SLOW_OWN}}
    for is_command in (True, False):
        await call(node, "CreateTopic", is_command=is_command, **created)
        await call(node, "Subscribe", is_command=is_command, **own)
    await Shell(node, other).text("import", given=await Shell(node).text("export"))

    copy = await topics.find(node.bench.engine, TopicName(other, "t"))
    assert ["1801" in one.attributes["DeliveryPolicy"] for one in (copy, *copy.subscriptions)] == [True, True]


async def test_fifty_tags_are_no_exception(node):
    tags = [{"Key": str(number), "Value": ""} for number in range(50)]
    with pytest.raises(CallFailed, match="out of service scope"):
        await call(node, "CreateTopic", Name="t", Attributes={"Policy": WILDCARD}, Tags=tags)


@pytest.mark.parametrize(
    ("statements", "is_let_in"),
    [
        ([{"Action": "sns:*"}], True),
        ([{"Principal": None}], False),
        ([{"Resource": None}], False),
        ([{"Resource": ["t", "u"]}], False),
        ([{"Action": "kms:Decrypt"}], False),
        ([{"Action": "sns:${aws:username}"}], False),
        ([{}, {"Effect": "Deny", "Principal": None}], False),
        ([{}, {"Effect": "Deny", "Resource": None}], False),
    ],
)
async def test_what_cannot_be_understood_lets_nobody_in(usual, statements, is_let_in):
    await call(usual, "CreateTopic", Name="t", Attributes={"Policy": write_policy(*statements)})
    topic = await topics.find(usual.bench.engine, TopicName(ACCOUNT, "t"))

    with nullcontext() if is_let_in else pytest.raises(AccessDenied, match="resource-based policy"):
        authorize(Mode.ENFORCED, Caller(account="111122223333"), "Publish", ARN, topic)


async def test_command_warns_and_does_not_drop_tags(usual):
    created = await Shell(usual).run("topic", "create", "t", "-t", "owners=a, b")
    again = await Shell(usual).run("topic", "create", "t", "-t", "team=a")

    assert created.exit_code == 0 and "Remove ',' from the tag 'owners'" in created.stderr
    assert again.exit_code == 1 and "different tags" in str(again.exception)


FILES = {
    "cqs.toml": f"""[[topic]]
name = "t"
tags = {{ owners = "a, b" }}
attributes = {{ Policy = '{WILDCARD}' }}
""",
    "template.yaml": f"""Resources:
  T: {{ Type: AWS::SNS::Topic, Properties: {{ TopicName: t, Tags: {json.dumps(COMMA)} }} }}
  P: {{ Type: AWS::SNS::TopicPolicy, Properties: {{ Topics: [!Ref T], PolicyDocument: {WILDCARD} }} }}
""",
}


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("is_strict", [False, True])
async def test_declared_topic_is_taken_with_warnings(tmp_path, name, is_strict):
    (tmp_path / name).write_text(FILES[name])
    declared = load({}, {}, str(tmp_path / name)).topics
    engine = (await make_bench(tuning=Tuning(is_strict=is_strict))).engine

    tag, policy = await declared_topics.declare(engine, declared)

    assert "Remove ','" in tag and "Replace 'sns:*'" in policy
    (stored,) = await topics.list_all(engine)
    assert (stored.tags, "sns:*" in stored.attributes["Policy"]) == ({"owners": "a, b"}, True)


async def test_merging_the_policies_of_a_template_adds_no_fault(tmp_path):
    document = write_policy({"Sid": "same"})
    policy = f"{{ Type: AWS::SNS::TopicPolicy, Properties: {{ Topics: [!Ref T], PolicyDocument: {document} }} }}"
    (path := tmp_path / "template.yaml").write_text(
        "Resources:\n  T: { Type: AWS::SNS::Topic }\n" + "".join(f"  {name}: {policy}\n" for name in "ABC")
    )
    engine = (await make_bench(tuning=Tuning(is_strict=True))).engine

    assert await declared_topics.declare(engine, load({}, {}, str(path)).topics) == []


async def test_what_sns_is_not_known_to_refuse_is_accepted(node):
    policy = write_policy({"Action": ["sns:receive", "sns:PutDataProtectionPolicy"]}, {"Sid": "a", "Resource": "*"})
    tags = [{"Key": "Größe _.:/=+-@", "Value": "हिन्दी 1"}]

    assert await call(node, "CreateTopic", Name="t", Attributes={"Policy": policy}, Tags=tags) == {"TopicArn": ARN}


async def test_lenient_server_accepts_it():
    async with measured(tuning=Tuning(is_strict=True, is_lenient_attributes=True)) as node:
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
