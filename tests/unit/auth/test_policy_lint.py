"""Statements without an effect: those about other services, and a Deny that can never match."""

import pytest

from cqs.auth.policy.identity import _is_stored_pruned, compose
from cqs.auth.policy.lint import check_resource_policy, check_user_policy
from cqs.auth.restrictions import is_allowed
from cqs.errors import IdentityError
from cqs.model.identity import Caller
from tests.unit.api.restricted_shop import ARN, SEND, TOPIC, allow, deny, write
from tests.unit.auth.auth_node import OURS, THEIRS

KMS = allow("kms:Decrypt", Condition={"StringEquals": {"kms:ViaService": "sqs"}})
MANY = [f"ec2:Describe{number}" for number in range(1_000)]


def may(policy, action="SendMessage", arn=ARN):
    return is_allowed(Caller(account=OURS, user="shop", policy=policy), action, arn)


def equal(key, value="x"):
    return {"Condition": {"StringEquals": {key: value}}}


@pytest.mark.parametrize(
    "other",
    [
        KMS,
        allow(MANY),
        allow("sns:Check*"),
        deny("*", "arn:aws:s3:::${aws:username}"),
        allow("s3:*", **equal("aws:CalledVia")),
    ],
)
def test_other_services_have_no_effect_and_need_no_newer_server(other):
    policy = compose([write(other, allow(SEND, ARN))], {})

    assert may(policy) and not may(policy, "PurgeQueue") and not may(policy, arn=ARN + "2")
    assert not _is_stored_pruned(policy) and compose([policy], {}) == policy
    assert not may(compose([write(other)], {}))


def test_a_deny_of_all_but_other_services_holds():
    all_but = {"Effect": "Deny", "NotAction": MANY, "NotResource": "arn:aws:s3:::a"}
    assert not may(compose([write(allow("*"), all_but)], {}))


@pytest.mark.parametrize("resource", ["arn:*:us-east-1:*", f"arn:*:{OURS}:*", f"arn:*:us-east-1:{OURS}:*"])
def test_a_region_or_account_after_a_wildcard_is_not_taken_for_another_service(resource):
    assert not may(compose([write(KMS, allow("*"), deny("*", resource))], {}))
    assert not may(compose([write(KMS, {"Effect": "Allow", "Action": "*", "NotResource": resource})], {}))
    assert may(compose([write(KMS, allow(SEND, resource))], {}))


def test_a_mistake_has_its_number_in_the_document():
    with pytest.raises(IdentityError, match="statement 2"):
        compose([write(KMS, allow("sqs:Snd"))], {})


@pytest.mark.parametrize(("operator", "is_own"), [("StringEquals", True), ("StringNotEqualsIfExists", False)])
def test_the_accounts_of_caller_and_resource_are_compared(operator, is_own):
    policy = compose([write(allow(SEND, Condition={operator: {"aws:ResourceAccount": "${aws:PrincipalAccount}"}}))], {})

    assert (may(policy), may(policy, arn=ARN.replace(OURS, THEIRS))) == (is_own, not is_own)
    assert _is_stored_pruned(policy)


@pytest.mark.parametrize(
    ("statement", "told"),
    [
        (deny(SEND, [ARN, ARN.replace(OURS, THEIRS)]), f"{THEIRS}, which this server does not have"),
        (deny(SEND, TOPIC), "not performed on"),
        (deny(SEND, ARN.replace("sqs", "sqz")), "not performed on"),
        (deny("sqs:ListQueues", ARN), "not performed on"),
        (deny("sqz:SendMessage", ARN), "no action"),
        (deny("sns:ConfirmSubscription"), "no action"),
        (deny(SEND, **equal("aws:SourceArn")), "aws:SourceArn"),
        (deny("sns:Publish", **equal("sns:Protocol")), "sns:Protocol"),
        (deny("sns:*", **equal("sns:Protocol")), ""),
        (deny(SEND, ARN.replace("us-east-1", "eu-west-1")), ""),
        (deny("s3:*"), ""),
    ],
)
@pytest.mark.parametrize("beside", [allow("*"), KMS])
def test_deny_of_a_user(statement, told, beside):
    warnings = check_user_policy(compose([write(beside, statement)], {}), OURS, [OURS])
    assert [told in one for one in warnings] == [True] * bool(told)


@pytest.mark.parametrize(
    ("statement", "told"),
    [
        (deny(SEND, ARN.replace("us-east-1", "eu-west-1")), "do not include"),
        (deny([SEND, "sqs:Purge"]), "'sqs:purge'"),
        (deny(SEND + "Batch"), "counts as sqs:sendmessage"),
        (deny(SEND, Principal={"AWS": f"arn:aws:iam::{OURS}:role/path/a"}), "role/path/a"),
        (deny(SEND, Principal={"AWS": f"arn:aws:iam::{OURS}:role/a"}), ""),
        (deny(SEND, **equal("aws:SourceVpce")), "aws:SourceVpce"),
        (deny([SEND, SEND + "Batch"], **equal("aws:SourceArn")), ""),
        (deny(SEND, Condition={"StringNotEquals": {"aws:SourceVpce": "x"}}), ""),
    ],
)
def test_deny_of_a_queue(statement, told):
    warnings = check_resource_policy(write({"Principal": "*"} | statement), ARN)
    assert [told in one for one in warnings] == [True] * bool(told)
