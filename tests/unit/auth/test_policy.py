"""Queue policies: a table of verdicts and refusals, and the laws that hold for all policies."""

import json
import random
import re
import tomllib

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from cqs.auth.policy.conditions import KEYS, OPERATORS, Glob
from cqs.auth.policy.model import Verdict
from cqs.auth.policy.parser import read, read_stored
from cqs.errors import InvalidAttributeValue, OverLimit
from cqs.model import limits
from cqs.model.action_table import SQS
from cqs.model.identity import Caller
from tests.unit.auth.policy_callers import OWNER, QUEUE_ARN, caller_of
from tests.unit.sources import ROOT

pytestmark = pytest.mark.slow


class Said(msgspec.Struct):
    """A policy and what it says in each case: caller, action, circumstances, verdict."""

    name: str
    text: str
    cases: list[tuple[str, str, str, str]]


class Refused(msgspec.Struct):
    name: str
    text: str
    reason: str


class Table(msgspec.Struct):
    policy: list[Said]
    refused: list[Refused]


TABLE = msgspec.convert(tomllib.loads((ROOT / "tests/data/policy_cases.toml").read_text(encoding="utf-8")), Table)
CASES = [(said, *case) for said in TABLE.policy for case in said.cases]


@pytest.mark.parametrize(
    ("said", "caller", "action", "circumstances", "verdict"),
    CASES,
    ids=[f"{said.name}-{n}" for said in TABLE.policy for n, _ in enumerate(said.cases)],
)
def test_policy_says(said: Said, caller: str, action: str, circumstances: str, verdict: str) -> None:
    permission = SQS[action].permission if action in SQS else action

    assert read(said.text).verdict(caller_of(caller, circumstances), permission, QUEUE_ARN) is Verdict(verdict)


@pytest.mark.parametrize("refused", TABLE.refused, ids=lambda refused: refused.name)
def test_policy_is_refused_with_the_reason(refused: Refused) -> None:
    with pytest.raises(InvalidAttributeValue, match=re.escape(refused.reason)) as error:
        read(refused.text)

    assert str(error.value).startswith("Invalid value for the parameter Policy. Reason: ")
    assert read_stored(refused.text) is None


def test_table_is_large_and_uses_every_operator_and_key() -> None:
    texts = " ".join(said.text for said in TABLE.policy)

    assert len(CASES) + len(TABLE.refused) >= 200
    assert [name for name in OPERATORS if not re.search(rf'[":]{name}(IfExists)?"', texts)] == []
    assert [key.name for key in KEYS.values() if f'"{key.name}"' not in texts] == ["aws:userid"]


def test_policy_of_8192_bytes_is_read_and_of_8193_refused() -> None:
    policy = '{"Statement":{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}}'
    padded = policy + " " * (limits.POLICY_SIZE_MAX - len(policy))

    assert read(padded).statements == read(policy).statements
    with pytest.raises(OverLimit, match=r"over max allowed size\. A policy has at most 8192 bytes"):
        read(padded + " ")


@pytest.mark.parametrize(
    "text", ["[" * 8_000, '{"Statement":' * 600, '{"Version":"\\ud800"}', '{"Version":' + "9" * 5_000 + "}"]
)
def test_hostile_policy_text_is_refused_and_nothing_worse(text: str) -> None:
    with pytest.raises(InvalidAttributeValue):
        read(text)


BOB = caller_of("bob@222233334444", "ip=10.0.0.1 ua=boto")


def policy_with(effect, members):
    """A statement about everybody and everything, with these members instead; None leaves one out."""
    statement = {"Effect": effect, "Principal": "*", "Action": "sqs:*", "Resource": "*"} | members
    kept = {name: value for name, value in statement.items() if value is not None}
    return read(json.dumps({"Version": "2012-10-17", "Statement": kept}))


def verdicts_of(members):
    """What the statement says to Bob as an Allow, and as a Deny."""
    return [policy_with(effect, members).verdict(BOB, "SendMessage", QUEUE_ARN) for effect in ("Allow", "Deny")]


def when(operator, key, value):
    return {"Condition": {operator: {key: value}}}


@pytest.mark.parametrize(
    "members",
    [
        *({name: None} for name in ("Principal", "Action", "Resource")),
        {"Action": []},
        {"Resource": []},
        {"Principal": {}},
        {"Principal": {"AWS": []}},
        {"Principal": {"AWS": "AROAEXAMPLEEXAMPLE123"}},
        {"Principal": {"CanonicalUser": "79a59df900b949e5"}},
        {"Principal": None, "NotPrincipal": {"AWS": OWNER}},
        {"Principal": None, "NotPrincipal": {"CanonicalUser": "79a59df900b949e5"}},
        {"Action": None, "NotAction": []},
        {"Resource": ""},
        {"Resource": "orders"},
        {"Resource": "arn:aws:sqs:*:*:${aws:username}"},
        {"Resource": None, "NotResource": "orders"},
        when("StringNotEquals", "aws:UserAgent", "${aws:username}"),
        when("StringNotEquals", "aws:UserAgent", []),
        when("NotIpAddress", "aws:UserAgent", "10.0.0.1"),
        when("NotIpAddress", "aws:SourceIp", "10.0.0.0/33"),
        when("DateLessThan", "aws:CurrentTime", "tomorrow"),
        when("NumericNotEquals", "aws:EpochTime", "NaN"),
        when("Bool", "aws:SecureTransport", "yes"),
        when("ArnNotLike", "aws:PrincipalArn", "arn:aws:iam:*:user/bob"),
        when("ArnNotLike", "aws:SourceArn", "topic"),
        when("Null", "aws:SourceVpce", "perhaps"),
        when("ForAllValues:Null", "aws:SourceVpce", "true"),
    ],
    ids=json.dumps,
)
def test_what_can_not_be_evaluated_never_grants(members):
    assert verdicts_of(members) == [Verdict.SILENT, Verdict.DENIED]


def test_other_parts_of_such_a_statement_still_count():
    assert verdicts_of({"Resource": "orders", "Action": "sqs:PurgeQueue"}) == [Verdict.SILENT, Verdict.SILENT]
    assert verdicts_of({"Resource": ["orders", QUEUE_ARN]}) == [Verdict.ALLOWED, Verdict.DENIED]
    assert not policy_with("Allow", {"Resource": None}).allows_something_to(BOB)


@pytest.mark.parametrize(
    ("members", "applies"),
    [
        (when("StringEquals", "aws:SourceVpce", "vpce-1"), False),
        (when("StringNotEquals", "aws:SourceVpce", "vpce-1"), True),
        (when("StringEqualsIfExists", "aws:SourceVpce", "vpce-1"), True),
        (when("NotIpAddress", "aws:VpcSourceIp", "10.0.0.0/8"), True),
        (when("NumericLessThan", "aws:MultiFactorAuthAge", 3600), False),
        (when("Null", "aws:SourceVpce", True), True),
        (when("Null", "aws:SourceVpce", "false"), False),
        (when("ForAllValues:StringEquals", "aws:TagKeys", ["a", ""]), True),
        (when("ForAnyValue:StringEquals", "aws:TagKeys", "a"), False),
        (when("ForAnyValue:StringNotEquals", "aws:TagKeys", "a"), False),
        (when("ArnLike", "aws:PrincipalArn", "*"), True),
        (when("ArnLike", "aws:SourceArn", "*"), False),
        ({"Principal": {"AWS": "2222-3333-4444"}}, True),
        ({"Principal": {"AWS": "arn:aws:iam::cloudfront:user/CloudFront Origin Access Identity E1"}}, False),
        ({"Principal": {"Federated": "cognito-identity.amazonaws.com"}}, False),
        ({"Principal": {"Service": ["pods.eks.aws.internal", "*", BOB.arn]}}, False),
        ({"Action": ["sns:*", "sqs:SendMessageBatch", "sqs:SendMesage"]}, False),
        ({"Action": ["kms:Decrypt", "sqs:SendMessage"]}, True),
        ({"Resource": "arn:" + "*a" * 3_000}, False),
    ],
    ids=lambda value: json.dumps(value)[:80],
)
def test_keys_principals_and_actions_of_the_rest_of_aws_mean_what_they_mean_in_iam(members, applies):
    assert verdicts_of(members) == ([Verdict.ALLOWED, Verdict.DENIED] if applies else [Verdict.SILENT] * 2)


def test_stored_policy_beyond_a_quota_stays_in_effect():
    accounts = [f"{number:012}" for number in range(50)] + [BOB.account]
    text = json.dumps({"Statement": {"Effect": "Deny", "Principal": {"AWS": accounts}, "Action": "*", "Resource": "*"}})
    policy = read_stored(text)

    assert policy is not None and policy.verdict(BOB, "SendMessage", QUEUE_ARN) is Verdict.DENIED


STATEMENTS = st.fixed_dictionaries(
    {
        "Effect": st.sampled_from(["Allow", "Deny"]),
        "Principal": st.sampled_from(["*", {"AWS": "222233334444"}, {"AWS": ["arn:aws:iam::222233334444:user/bob"]}]),
        "Action": st.sampled_from(["*", "sqs:SendMessage", ["sqs:Get*", "sqs:*Message"], "SQS:PURGE*"]),
        "Resource": st.sampled_from(["*", QUEUE_ARN, "arn:aws:sqs:*:*:other"]),
    },
    optional={
        "Condition": st.sampled_from(
            [
                {"Bool": {"aws:SecureTransport": "true"}},
                {"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}},
                {"StringLike": {"aws:UserAgent": "b*"}},
                {"Null": {"aws:SourceIp": "true"}},
            ]
        )
    },
)
POLICIES = st.lists(STATEMENTS, min_size=1, max_size=5)
CALLERS = st.builds(
    caller_of,
    st.sampled_from(["bob@222233334444", "222233334444", "eve@999988887777", f"alice@{OWNER}"]),
    st.sampled_from(["", "tls", "ip=10.0.0.1", "ip=11.0.0.1 ua=boto", "tls ip=10.9.9.9 ua=curl"]),
)
ACTIONS = st.sampled_from(sorted({permission for one in SQS.values() for permission in one.permissions}))


def verdict(statements: list[dict[str, object]], caller: Caller, action: str) -> Verdict:
    return read(json.dumps({"Statement": statements})).verdict(caller, action, QUEUE_ARN)


@settings(max_examples=400, deadline=None)
@given(POLICIES, STATEMENTS, CALLERS, ACTIONS, st.integers(0, 5))
def test_adding_a_deny_never_grants(
    statements: list[dict[str, object]], added: dict[str, object], caller: Caller, action: str, at: int
) -> None:
    before = verdict(statements, caller, action)
    after = verdict([*statements[:at], {**added, "Effect": "Deny"}, *statements[at:]], caller, action)

    assert after in (before, Verdict.DENIED)


@settings(max_examples=400, deadline=None)
@given(POLICIES, STATEMENTS, CALLERS, ACTIONS)
def test_adding_an_allow_never_denies_and_never_lifts_a_deny(
    statements: list[dict[str, object]], added: dict[str, object], caller: Caller, action: str
) -> None:
    before = verdict(statements, caller, action)
    after = verdict([*statements, {**added, "Effect": "Allow"}], caller, action)

    assert after is before or (before, after) == (Verdict.SILENT, Verdict.ALLOWED)


@settings(max_examples=300, deadline=None)
@given(POLICIES, CALLERS, ACTIONS, st.randoms(use_true_random=False))
def test_order_of_statements_is_irrelevant(
    statements: list[dict[str, object]], caller: Caller, action: str, rng: random.Random
) -> None:
    shuffled = list(statements)
    rng.shuffle(shuffled)

    assert verdict(shuffled, caller, action) is verdict(statements, caller, action)


@settings(max_examples=500, deadline=None)
@given(st.text("ab*?.", max_size=8), st.text("ab.\n", max_size=10))
@example("ab*ba", "aba")
@example("a*a", "a")
def test_glob_means_what_the_plain_regular_expression_means(pattern: str, text: str) -> None:
    plain = "".join({"*": ".*", "?": "."}.get(one, re.escape(one)) for one in pattern)

    assert Glob(pattern).matches(text) is (re.fullmatch(plain, text, re.DOTALL) is not None)


def test_glob_never_tries_a_piece_twice() -> None:
    pattern, text = "*a" * 500 + "*b", "a" * 16_000

    assert not Glob(pattern).matches(text)  # with backtracking this line would never end
