"""Parses a queue's policy. Like SQS, it rejects what breaks IAM's grammar or exceeds a quota, and accepts the rest.

Some of the rest can't be evaluated: a missing Principal, Action or Resource, a Resource that is no ARN, a policy
variable, a value that does not fit its operator. Such a part never grants. In an Allow it is taken not to apply, and in
a Deny to apply; the statement's other parts count as usual.
"""

import json
import re
from functools import lru_cache
from typing import NoReturn

from cqs.auth.policy.conditions import Condition, Glob, condition
from cqs.auth.policy.model import Policy, Principal, Statement
from cqs.errors import InvalidAttributeValue, OverLimit
from cqs.model import limits
from cqs.util.nesting import TOO_DEEP
from cqs.util.plural import counted

VERSIONS = ("2012-10-17", "2008-10-17")

_POLICY_MEMBERS = {"Version", "Id", "Statement"}
_NEGATABLE = ("Principal", "Action", "Resource")
_STATEMENT_MEMBERS = {"Sid", "Effect", "Condition", *_NEGATABLE, *(f"Not{name}" for name in _NEGATABLE)}
_PRINCIPAL_KINDS = {"AWS", "Service", "Federated", "CanonicalUser"}
_ACCOUNT = re.compile(r"[0-9]{12}|[0-9]{4}-[0-9]{4}-[0-9]{4}")
_ARN = re.compile(r"arn:aws[a-z-]*:(iam|sts)::([0-9a-z]+):(root|(user|role|assumed-role|federated-user)/[^*?]+)")
_OF_USER = re.compile(r"arn:aws:(?:iam::(\w+):(?:user|role)/([^/]+)|sts::(\w+):assumed-role/([^/]+)/[^/]+)")
_UNIQUE_ID = re.compile(r"A[A-Z0-9]{15,127}")
_RESOURCE = re.compile(r"\*|arn:[!-~]+")
EVERYBODY, _EVERYTHING = Principal(is_everybody=True), Glob("*")

Json = dict[str, object]


def read(text: str) -> Policy:
    """Parses a policy that is being set. Raises OverLimit, or InvalidAttributeValue with the reason."""
    if len(text.encode("utf-8", "surrogatepass")) > limits.POLICY_SIZE_MAX:
        hint = f"A policy has at most {limits.POLICY_SIZE_MAX} bytes."
        raise OverLimit("Submitted policy is over max allowed size.").hinted(hint)
    try:
        version, statements = decode(text)
        _check_quotas(statements)
        return _policy(version, statements)
    except ValueError as error:
        raise InvalidAttributeValue.of("Policy", f"{error}.") from error


def check_grammar(text: str) -> None:
    """Checks a policy as `read` does, without SQS's quotas. Raises ValueError with the reason."""
    _policy(*decode(text))


@lru_cache(maxsize=1_024)
def read_stored(text: str) -> Policy | None:
    """Returns the policy of an existing queue, cached, whatever the quotas; None if it can't be parsed."""
    try:
        return _policy(*decode(text))
    except ValueError:
        return None


def decode(text: str) -> tuple[object, list[Json]]:
    """Returns the version and the raw statements of a policy's JSON. Raises ValueError."""
    try:
        value: object = json.loads(text, object_pairs_hook=_without_repeats, parse_constant=_refuse_constant)
    except RecursionError as error:
        raise ValueError(TOO_DEEP) from error
    policy = _object(value, "the policy", _POLICY_MEMBERS)
    version = policy.get("Version", VERSIONS[-1])
    if version not in VERSIONS:
        raise ValueError(f"unknown Version {version!r}; known are {', '.join(VERSIONS)}")
    if not isinstance(policy.get("Id", ""), str):
        raise ValueError("Id is not a string")
    statements = _as_list(policy.get("Statement"))
    if not statements:
        raise ValueError("there is no Statement")
    return version, [_object(one, "a statement", _STATEMENT_MEMBERS) for one in statements]


def _check_quotas(statements: list[Json]) -> None:
    def check(count: int, what: str, count_max: int, where: str = "a statement from the submitted policy") -> None:
        if count > count_max:
            found = counted(count, f"{what} was", f"{what}s were")
            text = f"{found} found in {where}, max allowed is {count_max}"
            raise InvalidAttributeValue.of(text, "Name fewer.") if what == "principal" else OverLimit(text)

    check(len(statements), "statement", limits.POLICY_STATEMENTS_MAX, "the submitted policy")
    for raw in statements:
        check(len(set(list_principals(raw))), "principal", limits.POLICY_PRINCIPALS_MAX)
        check(len(list_texts(get_member(raw, "Action"), "Action")), "action", limits.PERMISSION_ACTIONS_MAX)
        check(len(list_conditions(raw)), "condition", limits.POLICY_CONDITIONS_MAX)


def _policy(version: object, raw: list[Json]) -> Policy:
    statements = [parse_statement(one, is_with_variables=version == VERSIONS[0]) for one in raw]
    sids = [one.sid for one in statements if one.sid]
    if len(sids) != len(set(sids)):
        raise ValueError("two statements have the same Sid")
    return Policy(tuple(statements))


def parse_statement(raw: Json, *, is_with_variables: bool) -> Statement:
    sid, effect = raw.get("Sid", ""), raw.get("Effect")
    if not isinstance(sid, str):
        raise ValueError("Sid is not a string")
    if effect not in ("Allow", "Deny"):
        raise ValueError(f"Effect must be Allow or Deny, not {effect!r}")
    is_allow = effect == "Allow"

    def resolve[T](name: str, listed: list[T | None], everything: T) -> tuple[T, ...]:
        """Replaces or drops each None in the list. None, which can't be evaluated, matches everything or nothing:
        whichever grants less."""
        is_wide = is_allow is (f"Not{name}" in raw)
        return tuple([one or everything for one in listed or [None] if one or is_wide])

    principals = resolve("Principal", [_principal(*named) for named in list_principals(raw)], EVERYBODY)
    actions = resolve(
        "Action", [_action(text) for text in list_texts(get_member(raw, "Action"), "Action")], _EVERYTHING
    )
    texts = list_texts(get_member(raw, "Resource"), "Resource")
    resources = resolve("Resource", [_resource(text, is_with_variables) for text in texts], _EVERYTHING)
    conditions = [_condition(*one, is_with_variables) for one in list_conditions(raw)]
    # IAM supports NotPrincipal only in a Deny: an Allow would let in everybody else.
    if is_allow and ("NotPrincipal" in raw or None in conditions or not actions or not resources):
        return Statement(is_allow=True, principals=(), actions=(), resources=(), sid=sid)
    return Statement(
        is_allow=is_allow,
        principals=principals,
        actions=actions,
        resources=resources,
        conditions=tuple([one for one in conditions if one is not None]),
        is_not_principal="NotPrincipal" in raw,
        is_not_action="NotAction" in raw,
        is_not_resource="NotResource" in raw,
        sid=sid,
    )


def get_member(raw: Json, name: str) -> object:
    """Returns the member of that name or its negation; None if there is neither."""
    if name in raw and f"Not{name}" in raw:
        raise ValueError(f"a statement can't have both {name} and Not{name}")
    return raw.get(name, raw.get(f"Not{name}"))


def list_principals(raw: Json) -> list[tuple[str, str]]:
    """Returns the kind and name of each principal of a statement."""
    value = get_member(raw, "Principal")
    if value is None:
        return []
    kinds = _object({"AWS": "*"} if value == "*" else value, "Principal", _PRINCIPAL_KINDS)
    return [(kind, text) for kind, texts in kinds.items() for text in list_texts(texts, f"Principal {kind}")]


def list_users(text: str, account: str) -> set[str]:
    """Returns the ARNs of the account's users and roles that a policy names, or none if it can't be read."""
    try:
        arns = [_ARN.fullmatch(name) for raw in decode(text)[1] for _, name in list_principals(raw)]
    except ValueError:
        return set()
    return {arn[0] for arn in arns if arn and arn[2] == account and arn[3] != "root"}


def find_user_arn(arn: str) -> str:
    """Returns the ARN of the user behind the ARN of a user, a role or a session, or "" if no user can have it."""
    user = _OF_USER.fullmatch(arn)
    return "" if user is None else "arn:aws:iam::{}:user/{}".format(*filter(None, user.groups()))


def _principal(kind: str, text: str) -> Principal | None:
    if kind in ("Service", "Federated"):
        return Principal(service=text) if kind == "Service" else Principal()
    if kind == "CanonicalUser" or _UNIQUE_ID.fullmatch(text):
        return None
    if text == "*":
        return EVERYBODY
    if _ACCOUNT.fullmatch(text):
        return Principal(account=text.replace("-", ""))
    arn = _ARN.fullmatch(text)
    if arn is None:
        raise ValueError(
            f"principal {text!r} is neither *, an account id, nor the ARN of an account's root, user or role"
        )
    return Principal(account=arn[2]) if arn[3] == "root" else Principal(arn=text)


def _action(text: str) -> Glob | None:
    if text != "*" and ":" not in text:
        raise ValueError(f"action {text!r} is not of the form sqs:<name>")
    return None if "${" in text else Glob(text.lower())


def _resource(text: str, is_with_variables: bool) -> Glob | None:
    return Glob(text) if _RESOURCE.fullmatch(text) and not (is_with_variables and "${" in text) else None


def list_conditions(raw: Json) -> list[tuple[str, str, list[str]]]:
    """Returns the operator, key and values of each condition of a statement."""
    value = raw.get("Condition")
    return [
        (operator, key, list_texts(values, f"{operator} on {key}"))
        for operator, pairs in _object({} if value is None else value, "Condition", None).items()
        for key, values in _object(pairs, operator, None).items()
    ]


def _condition(operator: str, key: str, values: list[str], is_with_variables: bool) -> Condition | None:
    parsed = condition(operator, key, values)
    return None if is_with_variables and any("${" in text for text in (key, *values)) else parsed


def _object(value: object, what: str, members: set[str] | None) -> Json:
    """Returns the value, if it is an object with no members other than these."""
    if not isinstance(value, dict):
        raise ValueError(f"{what} is not an object")
    unknown = [] if members is None else sorted(value.keys() - members)
    if unknown:
        raise ValueError(f"unknown member {unknown[0]!r} in {what}")
    return value


def _as_list(value: object) -> list[object]:
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def list_texts(value: object, what: str) -> list[str]:
    """Returns a string or a list of strings as a list. Numbers and booleans are converted."""
    listed = _as_list(value)
    if not all(isinstance(one, str | int | float) for one in listed):
        raise ValueError(f"{what} must be a string or a list of strings")
    return [str(one).lower() if isinstance(one, bool) else str(one) for one in listed]


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


def _without_repeats(pairs: list[tuple[str, object]]) -> Json:
    members = dict(pairs)
    if len(members) != len(pairs):
        raise ValueError("a member is given twice")
    return members
