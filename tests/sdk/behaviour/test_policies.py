"""The attribute Policy: what is stored, and SQS's quotas."""

import json

import pytest

from tests.sdk.behaviour.talk import attributes, refused, set_attributes

pytestmark = pytest.mark.slow

ALLOW = {"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Resource": "*"}
ACCOUNTS = [f"{number:012}" for number in range(51)]
ROOTS = [f"arn:aws:iam::{account}:root" for account in ACCOUNTS]


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def conditions(count):
    return {"Condition": {"StringEquals": {f"aws:PrincipalTag/t{number}": "x" for number in range(count)}}}


@pytest.mark.parametrize(
    "statement",
    [
        ALLOW | {"Effect": "Deny", "Condition": {"StringNotEquals": {"aws:SourceVpce": "vpce-1a2b3c4d"}}},
        ALLOW | {"Resource": "orders"},
        {"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage"},
        ALLOW | {"Sid": "", "Principal": {"Service": "sns.amazonaws.com", "Federated": "accounts.google.com"}},
        ALLOW | {"Action": ["sqs:SendMessageBatch", "kms:Decrypt"], "Resource": "arn:aws:sqs:*:*:${aws:username}"},
        ALLOW | {"Condition": {"ArnLike": {"aws:SourceArn": "*"}, "NumericLessThan": {"aws:MultiFactorAuthAge": "9"}}},
        {"Effect": "Allow", "NotPrincipal": {"AWS": ROOTS[0]}, "NotAction": "sqs:Purge*", "NotResource": ["x"]},
    ],
)
def test_policy_is_stored_and_returned(sqs, new_queue, statement):
    assert attributes(sqs, new_queue(Policy=policy(statement)), "Policy") == {"Policy": policy(statement)}


@pytest.mark.parametrize(
    "statements",
    [
        [ALLOW | conditions(1)] * 20,
        [ALLOW | conditions(10)] * 2,
        [ALLOW | {"Principal": {"AWS": ROOTS[:50]}}] * 2,
    ],
    ids=["statements", "conditions", "principals"],
)
def test_policy_at_a_quota_is_accepted(sqs, new_queue, statements):
    assert attributes(sqs, new_queue(Policy=policy(*statements)), "Policy") == {"Policy": policy(*statements)}


@pytest.mark.parametrize(
    ("text", "statements"),
    [
        ("21 statements were found", [ALLOW] * 21),
        ("11 conditions were found", [ALLOW | conditions(11)]),
        ("8 actions were found", [ALLOW | {"Action": [f"sqs:{letter}*" for letter in "ACDGLPRS"]}]),
        ("over max allowed size", [ALLOW | {"Sid": "x" * 8_192}]),
    ],
)
def test_policy_beyond_a_quota_is_over_the_limit(sqs, new_queue, text, statements):
    url = new_queue(Policy=policy(ALLOW))
    with refused("OverLimit", text, status=403):
        set_attributes(sqs, url, Policy=policy(*statements))
    with refused("InvalidParameterValue", text):
        new_queue(Policy=policy(*statements))
    assert attributes(sqs, url, "Policy") == {"Policy": policy(ALLOW)}


def test_principals_are_counted_once_and_at_most_fifty(sqs, new_queue):
    new_queue(Policy=policy(ALLOW | {"Principal": {"AWS": ACCOUNTS[:50] * 2}}))
    with refused("InvalidAttributeValue", "51 principals were found"):
        new_queue(Policy=policy(ALLOW | {"Principal": {"AWS": ACCOUNTS}}))
    with refused("InvalidAttributeValue", "51 principals were found"):
        sqs.add_permission(QueueUrl=new_queue(), Label="all", AWSAccountIds=ACCOUNTS, Actions=["SendMessage"])


@pytest.mark.parametrize(
    ("given", "kept"), [(ACCOUNTS[1], ROOTS[1]), ([ACCOUNTS[1], ROOTS[1]], ROOTS[1]), (ACCOUNTS[:2], ROOTS[:2])]
)
def test_accounts_are_kept_as_arns_and_a_sid_makes_no_other_queue(sqs, unique, given, kept):
    name, statement = unique("orders"), ALLOW | {"Principal": {"AWS": given}}
    url = sqs.create_queue(QueueName=name, Attributes={"Policy": policy(statement)})["QueueUrl"]

    assert sqs.create_queue(QueueName=name, Attributes={"Policy": policy(statement | {"Sid": "x"})})["QueueUrl"] == url
    assert json.loads(attributes(sqs, url)["Policy"])["Statement"] == [ALLOW | {"Principal": {"AWS": kept}}]


def test_statement_with_any_sid_can_be_removed(sqs, new_queue):
    sid = "topic-subscription-arn:aws:sns:us-east-1:000000000000:news"
    url = new_queue(Policy=policy(ALLOW | {"Sid": sid}))
    sqs.remove_permission(QueueUrl=url, Label=sid)
    assert attributes(sqs, url, "Policy") == {}


def test_creating_again_compares_the_policy_as_json(sqs, unique):
    name = unique("orders")
    url = sqs.create_queue(QueueName=name, Attributes={"Policy": policy(ALLOW)})["QueueUrl"]
    indented = json.dumps(json.loads(policy(ALLOW)), indent=2, sort_keys=True)

    assert sqs.create_queue(QueueName=name, Attributes={"Policy": indented})["QueueUrl"] == url
    for other in (policy(ALLOW, ALLOW), ""):
        with refused("QueueAlreadyExists", "Policy"):
            sqs.create_queue(QueueName=name, Attributes={"Policy": other})
