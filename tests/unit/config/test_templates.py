"""A CloudFormation template declares queues and topics. The JSON files in `templates` are what the real tools wrote;
tests/sdk/clients/test_templates.py runs those tools."""

import json

import pytest

from cqs.config import load
from cqs.config.cloudformation.mappings import read_mappings
from cqs.config.cloudformation.template import Stack
from cqs.errors import ConfigError
from cqs.model.queue import QueueName
from cqs.server.runtime import declared_queues, declared_topics
from tests.support.engine import make_bench
from tests.support.flow import FLOW, TAGS
from tests.unit.config.sample_templates import TEMPLATES, summarize

HEAD = """\
Parameters:
  Stage: { Type: String, Default: dev, AllowedValues: [dev, prod] }
  Zones: { Type: CommaDelimitedList, Default: "a, b" }
  Owner: { Type: String }
  Stored: { Type: "AWS::SSM::Parameter::Value<String>", Default: /shop/name }
Mappings:
  Sizes: { dev: { 1: small } }
Conditions:
  IsDev: !Equals [!Ref Stage, dev]
  IsProd: !And [!Not [!Condition IsDev], !Or [!Equals [1, "1"], !Equals [!Ref Owner, x]]]
  Loop: !Not [!Condition Loop]
Resources:
  Bucket: { Type: AWS::S3::Bucket, Properties: { BucketName: !ImportValue unknown } }
  Absent: { Type: AWS::SQS::Queue, Condition: IsProd, Properties: { QueueName: absent } }
  Events: { Type: AWS::SNS::Topic }
"""


@pytest.fixture
def read(tmp_path):
    def read(resources, **flags):
        (tmp_path / "template.yaml").write_text(HEAD + resources)
        return load(flags, {}, str(tmp_path / "template.yaml"))

    return read


def queue(properties, name="Q"):
    return f"  {name}:\n    Type: AWS::SQS::Queue\n    Properties:\n      {properties}\n"


def tagged(value, key="k"):
    return queue(f"Tags:\n        - Key: {key}\n          Value: {value}")


def policy(*statements, name="P"):
    document = f"{{ Version: 2012-10-17, Statement: [{', '.join(statements)}] }}"
    return (
        f"  {name}: {{ Type: AWS::SQS::QueuePolicy, Properties: {{ Queues: [!Ref Q], PolicyDocument: {document} }} }}\n"
    )


@pytest.mark.parametrize("name", ["sam.yaml", "sam-translated.json", "cdk.json", "serverless.json"])
async def test_what_the_tools_write_is_created_at_each_start(name):
    loaded, bench = load({"region": "eu-west-1"}, {}, str(TEMPLATES / name)), await make_bench()
    for _ in range(2):
        await declared_queues.declare(bench.engine, loaded.queues)
        assert await declared_topics.declare(bench.engine, loaded.topics) == []

    assert bench.engine.registry.find(QueueName("000000000000", "orders-dev")).settings.visibility_ms == 45_000
    assert {topic.name for topic in await bench.store.list_topics()} & {"events", "events-dev"}
    assert loaded.origins["port"] == "default"


async def test_a_template_sets_the_flow_controls(read):
    listed = "".join(f"\n        - {{ Key: '{name}', Value: {value} }}" for name, value in TAGS.items())
    resources = queue(f"QueueName: q\n      Tags:{listed}") + queue("QueueName: kept", "Kept")
    bench = await make_bench()

    await declared_queues.declare(bench.engine, read(resources).queues)

    assert bench.engine.registry.find(QueueName("000000000000", "q")).flow == FLOW
    with pytest.raises(ConfigError, match=r"cqs:rate.*from 0\.001"):
        await declared_queues.declare(bench.engine, read(resources.replace("0.5", "fast")).queues)


@pytest.mark.parametrize("stage", ["dev", "prod"])
def test_sams_implied_resources_are_those_of_its_translator(stage):
    flags = {"template_parameters": f"Stage={stage}"}
    queues, topics = summarize(load(flags, {}, str(TEMPLATES / "sam.yaml")))

    assert (queues, topics) == summarize(load(flags, {}, str(TEMPLATES / "sam-translated.json")))
    assert ("Audit" in queues) == ("DelaySeconds" in queues[f"orders-{stage}"][0]) == (stage == "prod")
    assert queues[f"orders-{stage}"][1:] == ({"version": "1.10"}, "Dead", 4)
    large = topics[f"events-{stage}"][1]["WorkLargeQueue"]
    assert json.loads(large.attributes["FilterPolicy"]) == {"total": [{"numeric": [">=", 99.5]}]}
    assert list(topics["Payments.fifo"][1]) == ["WorkPaidQueue.fifo"]


def test_cdks_subscription_is_whole_and_the_rest_is_listed_as_ignored():
    loaded = load({}, {}, str(TEMPLATES / "cdk.json"))
    queues, topics = summarize(loaded)

    subscription = topics["events"][1]["orders-dev"]
    assert (subscription.attributes["RawMessageDelivery"], subscription.dead_letter) == ("true", "UndeliveredF3CF66A9")
    assert [one["Effect"] for one in queues["orders-dev"][0]["Policy"]["Statement"]] == ["Deny", "Allow"]
    (warning,) = loaded.warnings
    for ignored in ("AWS::KMS::Key (Key961B73FD)", "Statement[2] (it refers to"):
        assert ignored in warning
    assert "alias/aws/sqs" in [attributes.get("KmsMasterKeyId") for attributes, *_ in queues.values()]


@pytest.mark.parametrize(
    ("value", "given", "expected"),
    [
        ("1.10", "", "1.10"),
        ("000011112222", "", "000011112222"),
        ("2024-01-02", "", "2024-01-02"),
        ("!Sub ${AWS::StackName}-${Stage}-${!Stage}-${Events.TopicName}", "", "local-dev-${Stage}-Events"),
        ("!Sub ['${a}${AWS::StackName}', { a: !Ref Stage }]", "Stage=prod,AWS::StackName=shop", "prodshop"),
        ("!Ref Events", "", "arn:aws:sns:eu-west-1:111122223333:Events"),
        ("!GetAtt [Q, Arn]", "", "arn:aws:sqs:eu-west-1:111122223333:Q"),
        ("!Join ['+', !Ref Zones]", "", "a+b"),
        ("!Join ['+', !Ref Zones]", "Zones=x,y,z,Stage=dev", "x+y+z"),
        ("!Join ['+', [a, !Ref AWS::NoValue, b]]", "", "a+b"),
        ("!Select [1, !Split [/, a/b]]", "", "b"),
        ("!Select [0, [a, !Ref Owner]]", "", "a"),
        ("!FindInMap [Sizes, !Ref Stage, 1]", "", "small"),
        ("!FindInMap [Sizes, prod, 1, { DefaultValue: any }]", "", "any"),
        ("!If [IsProd, !ImportValue x, no-import]", "", "no-import"),
        ("!ImportValue x", "import:x=a=b", "a=b"),
        ("!GetAtt Bucket.Arn", "Bucket.Arn=arn", "arn"),
        ("!Sub '{{resolve:ssm:/${Stage}}}'", "resolve:ssm:/dev=kept", "kept"),
    ],
)
def test_values_are_resolved(read, value, given, expected):
    loaded = read(tagged(value), template_parameters=given, region="eu-west-1", account="111122223333")
    assert loaded.queues[-1].tags == {"k": expected}


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("!Ref Owner", "give it as the template parameter Owner=VALUE"),
        ("!Ref Stored", "the value of Stored is not known"),
        ("!ImportValue x", "import:x=VALUE"),
        ("!Sub ${Bucket.Arn}", "Bucket.Arn=VALUE"),
        ("'{{resolve:ssm:/a}}'", "resolve:ssm:/a=VALUE"),
        ("!Ref Typo", "there is no parameter or resource Typo"),
        ("!Ref Absent", "its condition is false"),
        ("!GetAtt Events.Url", "Events has no attribute Url"),
        ("!FindInMap [Sizes, prod, 1]", "there is no Mappings.Sizes.prod.1"),
        ("!If [Typo, a, b]", "there is no condition Typo"),
        ("!If [IsDev, a]", "must be a list of 3 values"),
        ("!Select [2, [a]]", "the list has no element 2"),
        ("!GetAZs ''", "Fn::GetAZs is not supported"),
        ("[a]", "must be a single value"),
    ],
)
def test_value_that_cannot_be_resolved_is_an_error_with_its_place(read, value, reason):
    with pytest.raises(ConfigError, match=r"Resources\.Q\.Properties\.Tags\[0\]\.Value") as raised:
        read(tagged(value, "cqs:pool"))
    assert reason in str(raised.value)


@pytest.mark.parametrize(
    ("resources", "given", "error"),
    [
        (tagged("!If [Loop, a, b]"), "", "Conditions.Loop depends on itself"),
        (queue("QueueName: !GetAtt Q.QueueName"), "", "Q depends on itself"),
        (queue("QueueName: a b"), "", "Resources.Q.Properties.QueueName: 'a b' is not a valid name"),
        (queue("QueueName: a") * 2, "", "Q is written twice"),
        (queue("QueueName: a") + queue("QueueName: a", "R"), "", "another queue is named a"),
        (queue("RedrivePolicy: { maxReceiveCount: 3 }"), "", "RedrivePolicy.deadLetterTargetArn: is required"),
        (queue("QueueName: [a"), "", "line 19"),
        (
            "  Fn::ForEach::Queues: [Name, [a], { Q: { Type: AWS::SQS::Queue } }]",
            "",
            "Fn::ForEach::Queues: is not supported",
        ),
        ("", "Stage=test", "Parameters.Stage: must be one of dev, prod"),
        ("", "Stgae=dev", "it has no parameter Stgae; it has Stage, Zones"),
        ("", "dev", "expected a parameter as NAME=VALUE"),
    ],
)
def test_mistakes_are_named(read, resources, given, error):
    with pytest.raises(ConfigError, match="read as a CloudFormation template") as raised:
        read(resources, template_parameters=given)
    assert error in str(raised.value)


def test_deny_is_never_left_out_alone(read):
    deny = "{ Effect: Deny, Principal: '*', Action: '*', Resource: !GetAtt Bucket.Arn }"
    allow = "{ Effect: Allow, Principal: '*', Action: '*', Resource: '*' }"
    resources = queue("{}") + policy(allow, deny) + policy(allow, name="R")
    with pytest.raises(ConfigError, match=r"Statement\[1\]\.Resource: the value of Bucket\.Arn"):
        read(resources, auth="enforced")

    loaded = read(resources)

    assert loaded.queues[0].attributes == {"Policy": ""} and "Bucket.Arn=VALUE" in loaded.warnings[0]


def test_a_server_that_checks_keys_leaves_out_no_deny(read):
    statement = "{ Effect: Allow, Principal: '*', Action: '*', Resource: !ImportValue other }"

    assert read(queue("{}") + policy(statement), auth="signed").warnings
    with pytest.raises(ConfigError, match="other"):
        read(queue("{}") + policy(statement.replace("Allow", "Deny")), auth="signed")


def test_policy_names_queues_by_their_arns_on_this_server(read):
    arns = ["arn:aws:sqs:eu-west-1:111122223333:Q", "arn:aws:sqs:*:*:R"]
    deny = f"{{ Effect: Deny, Principal: '*', Action: '*', Resource: {arns} }}"

    [statement] = json.loads(read(queue("{}") + policy(deny)).queues[0].attributes["Policy"])["Statement"]

    assert statement["Resource"] == ["arn:aws:sqs:us-east-1:000000000000:Q", "arn:aws:sqs:*:*:R"]


async def test_policy_of_which_nothing_applies_here_replaces_a_wider_one(read):
    engine, allow = (await make_bench()).engine, "{ Effect: Allow, Principal: '*', Action: '*', Resource: %s }"
    topic = "  T:\n    Type: AWS::SNS::TopicPolicy\n    Properties:\n      Topics: [!Ref Events]\n"
    topic += f"      PolicyDocument: {{ Statement: [{allow}] }}\n"
    for resource in ("'*'", "!GetAtt Bucket.Arn"):
        loaded = read(queue("{}") + policy(allow % resource) + topic % resource)
        await declared_queues.declare(engine, loaded.queues)
        await declared_topics.declare(engine, loaded.topics)

        stored = await engine.store.queues() + await engine.store.list_topics()
        assert [repr(one).count("Allow") for one in stored] == [resource == "'*'"] * 2


async def test_several_policies_of_a_queue_are_merged_with_a_warning(read):
    allow = "{ Sid: same, Effect: Allow, Principal: { AWS: 000011112222 }, Action: 'sqs:%s', Resource: '*' }"
    loaded = read(queue("{}") + policy(allow % "SendMessage") + policy(allow % "PurgeQueue", name="R"))

    await declared_queues.declare((await make_bench()).engine, loaded.queues)

    statements = json.loads(loaded.queues[0].attributes["Policy"])["Statement"]
    assert [one["Action"] for one in statements] == ["sqs:SendMessage", "sqs:PurgeQueue"]
    assert "AWS keeps only one" in loaded.warnings[-1]


async def test_topic_of_another_stack_is_created_and_a_refused_webhook_is_a_warning(read):
    loaded = read(
        """\
  Own:
    Type: AWS::SNS::Topic
    Properties:
      Subscription:
        - { Protocol: https, Endpoint: "https://hooks.invalid/a" }
        - { Protocol: email, Endpoint: !Ref Owner }
  Q: { Type: AWS::SQS::Queue, Properties: { Typo: 1 } }
  S:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: arn:aws:sns:eu-west-1:111122223333:shared
      Protocol: sqs
      Endpoint: !GetAtt Q.Arn
      FilterPolicyScope: MessageBody
      FilterPolicy: { a: [null, { numeric: [=, 1] }] }
"""
    )
    bench = await make_bench()
    await declared_queues.declare(bench.engine, loaded.queues)
    (refused,) = await declared_topics.declare(bench.engine, loaded.topics)

    assert "hooks.invalid" in refused
    (made,) = next(one for one in await bench.store.list_topics() if one.name == "shared").subscriptions
    assert made.is_body_filtered
    assert json.loads(made.filter_policy) == {"a": [None, {"numeric": ["=", 1]}]}
    assert "Subscription[1] (a subscription by email), Resources.Q.Properties.Typo" in loaded.warnings[0]
    assert "the topic shared is not declared, and is created" in loaded.warnings[1]


UNKNOWN = "Conditions:\n  Owned: !Equals [!Ref Owner, x]\n  Never: !And [!Condition Owned, !Equals [1, 2]]\n"
ALLOW = "{ Effect: Allow, Principal: { AWS: !Ref Owner }, Action: '*', Resource: '*' }"
FUNCTION = "  F: { Type: AWS::Serverless::Function, Properties: %s }\n"
SUBSCRIPTION = "  S: { Type: AWS::SNS::Subscription, Condition: Owned, Properties: { Protocol: %s } }\n"


@pytest.fixture
def read_alone(tmp_path):
    def read(text, **flags):
        (tmp_path / "alone.yaml").write_text(text)
        return load(flags, {}, str(tmp_path / "alone.yaml"))

    return read


@pytest.mark.parametrize(
    ("resources", "warning"),
    [
        (tagged("!Ref Owner"), "Tags[0] (Value: the value of Owner"),
        (tagged("a", "!Ref Owner"), "Tags[0] (Key: the value of Owner"),
        (queue("Tags: !If [Owned, [], []]"), "Tags (Conditions.Owned"),
        (queue("KmsDataKeyReusePeriodSeconds: !Ref Owner"), "Seconds (the value of Owner"),
        (queue("{}") + policy(ALLOW), "Statement[0] (Principal.AWS: the value of Owner"),
        (queue("{}") + policy(ALLOW).replace("!Ref Q", "!ImportValue q"), "import:q=VALUE"),
        (queue("{}") + policy().replace("Properties", "Condition: Owned, Properties"), "Owner=VALUE"),
        (queue("{}") + SUBSCRIPTION % "email", "Owner=VALUE"),
        (queue("{}") + FUNCTION % "{ EventInvokeConfig: !If [Owned, {}, {}] }", "Function (F)"),
        (queue("{}") + FUNCTION % "{ Events: { E: { Type: Api, Properties: !If [Owned, {}, {}] } } }", "Function (F)"),
        (queue("{}") + FUNCTION % "{ Environment: { Variables: { A: 1, A: 2 } } }", "A is written twice"),
        (queue("{}") + "  R: { Type: AWS::SQS::Queue, Condition: Never }\n", ""),
        (queue("{ FifoQueue: false, ContentBasedDeduplication: false }"), ""),
    ],
)
async def test_value_that_changes_nothing_does_not_block_a_start(read_alone, resources, warning):
    loaded = read_alone(f"Parameters: {{ Owner: {{ Type: String }} }}\n{UNKNOWN}Resources:\n{resources}")

    await declared_queues.declare((await make_bench()).engine, loaded.queues)

    assert [(one.name, one.tags, any(one.attributes.values())) for one in loaded.queues] == [("Q", {}, False)]
    assert warning in " ".join(loaded.warnings)


@pytest.mark.parametrize("resources", [queue("{}") + policy(ALLOW), SUBSCRIPTION % "sqs"])
def test_value_that_has_an_effect_is_needed(read_alone, resources):
    with pytest.raises(ConfigError, match="Owner=VALUE"):
        read_alone(f"Parameters: {{ Owner: {{ Type: String }} }}\n{UNKNOWN}Resources:\n{resources}", auth="enforced")


def test_one_error_names_all_values_that_are_needed(read_alone):
    text = (
        f"Parameters: {{ {', '.join(f'{name}: {{}}' for name in 'ABCDEFGHIJ')} }}\n"
        + """\
Conditions: { Both: !Equals [!Ref A, !Ref B] }
Resources:
  P: { Type: AWS::SQS::Queue, Condition: Both }
  Q:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${C}-${D}
      DelaySeconds: !Join ["", [!Ref E, !Ref F]]
      RedrivePolicy: { deadLetterTargetArn: !Ref G, maxReceiveCount: !Ref H }
      Tags: [{ Key: k, Value: !Ref J }]
  S: { Type: AWS::SNS::Subscription, Properties: { Protocol: sqs, TopicArn: !Ref I, Endpoint: !GetAtt Q.Arn } }
"""
    )
    with pytest.raises(ConfigError, match=f"parameters {','.join(f'{name}=VALUE' for name in 'ABCDEFGHI')}$"):
        read_alone(text)


@pytest.mark.parametrize("properties", ["{ DelaySeconds: 1, DelaySeconds: 2 }", "{ QueueName: { Ref: a, Ref: b } }"])
def test_key_that_is_written_twice_and_read_is_an_error(read, properties):
    with pytest.raises(ConfigError, match=r"Resources\.Q\.Properties\.\w+: line 19: \w+ is written twice"):
        read(queue(properties))


def test_merged_keys_yield_to_own_and_earlier_ones(read):
    loaded = read(queue("{ <<: [{ DelaySeconds: 1, QueueName: a }, { DelaySeconds: 2 }], QueueName: b }"))
    assert [(one.name, one.attributes) for one in loaded.queues] == [("b", {"DelaySeconds": "1"})]


def repeat(first, level, resources):
    """`level` names the one before it by `*a`. So does `resources`, with the last."""
    levels = [f"  a{at + 1}: &a{at + 1} {level.replace('*a', f'*a{at}')}\n" for at in range(40)]
    return f"Metadata:\n  a0: &a0 {first}\n{''.join(levels)}Resources:\n{resources.replace('*a', '*a40')}"


def chain(name):
    """Each queue's name is made of that of the one before it, `Q`."""
    queues = [queue(f"QueueName: {name.replace('{Q.', f'{{Q{at}.')}", f"Q{at + 1}") for at in range(30)]
    return "Resources:\n" + "".join(reversed(queues)) + queue("{}", "Q0")


@pytest.mark.parametrize(
    "text",
    [
        repeat("x", "[*a, *a]", queue("QueueName: *a")),
        repeat("x", "[*a, *a]", queue("Tags: *a")),
        repeat("x", "[*a, *a]", queue("{}") + "  Fn::ForEach::Many: *a"),
        repeat("x", "!Join ['', [*a, *a]]", queue("QueueName: *a")),
        repeat("x", "!Sub ['${v}${v}', { v: *a }]", queue("QueueName: *a")),
        repeat("x", "!ToJsonString [*a]", queue("QueueName: *a")),
        repeat("{}", "{ b: *a, c: *a }", FUNCTION % "*a" + "Globals: { Function: *a }"),
        chain("!Sub ${Q.QueueName}${Q.QueueName}"),
        "Resources:\n" + queue(f"QueueName: !Join [{'x' * 50_000}, !Split [y, {'y' * 50_000}]]"),
    ],
    ids=["list", "tags", "macro", "join", "sub", "json", "globals", "names", "separator"],
)
def test_template_that_grows_beyond_its_size_is_refused(read_alone, text):
    with pytest.raises(ConfigError, match="make the template too large"):
        read_alone(text)


@pytest.mark.parametrize(
    "text",
    [
        "Resources:\n" + queue("QueueName: " + "!Join ['', [" * 40 + "Q" + "]]" * 40),
        repeat("{ QueueName: Q }", "{ <<: [*a, *a] }", queue("*a")),
        repeat("x", "[*a, *a]", queue("{}") + "Transform: *a"),
    ],
    ids=["joins", "merges", "unread"],
)
def test_deep_template_with_a_small_result_is_read(read_alone, text):
    assert [one.name for one in read_alone(text).queues] == ["Q"]


def test_large_ordinary_template_is_within_its_budget(read_alone, tmp_path):
    event = "{ Events: { E: { Type: SNS, Properties: { Topic: !Ref T, SqsSubscription: true } } } }"
    variables = ", ".join(f"V{at}: !Sub '${{T.TopicName}}-{at}'" for at in range(30))
    head = f"Globals: {{ Function: {{ Environment: {{ Variables: {{ {variables} }} }} }} }}\n"
    functions = "".join((FUNCTION % event).replace("F:", f"Function{at}:") for at in range(100))

    assert len(read_alone(f"{head}Resources:\n  T: {{ Type: AWS::SNS::Topic }}\n{functions}").queues) == 100
    assert len(read_mappings(tmp_path / "alone.yaml", Stack())) == 100


@pytest.mark.parametrize(("given", "made"), [("A=on", True), ("A=on,B=on", False), ("", False)])
def test_sams_destination_is_made_while_its_function_exists_and_names_none(given, made):
    queues, _ = summarize(load({"template_parameters": given}, {}, str(TEMPLATES / "sam-conditions.yaml")))
    assert ("SortEventInvokeConfigOnFailureQueue" in queues) == made


def test_macros_that_declare_no_queue_are_ignored(read):
    (warning,) = read("  Fn::ForEach::Buckets: [Name, [a], {}]\nTransform: [AWS::LanguageExtensions, Own]").warnings
    assert warning.endswith("macro (Fn::ForEach::Buckets), Transform[1]")


def test_long_logical_ids_give_distinct_valid_names(read):
    loaded = read("".join(queue("FifoQueue: true", "Q" * 90 + end) for end in "12"))
    assert [one.name for one in loaded.queues] == ["Q" * 74 + "1.fifo", "Q" * 74 + "2.fifo"]


def test_serverless_yml_is_refused_with_the_command_to_run():
    with pytest.raises(ConfigError, match="run `serverless package`"):
        load({}, {}, str(TEMPLATES.parents[2] / "sdk/clients/templates/serverless.yml"))


def test_parameters_without_a_template_are_reported():
    (warning,) = load({"template_parameters": "Stage=dev"}, {}).warnings
    assert warning.startswith("template_parameters: ignored")
