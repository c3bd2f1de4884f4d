"""Warns of a policy's Deny statements that can never match, wholly or in part. AWS and CQS accept such a statement, but
its author believes in a protection that is not there. The warnings are safe to print."""

from collections.abc import Collection, Iterator

from cqs.auth.policy import identity, parser
from cqs.auth.policy.conditions import KEYS, SERVICE_KEYS, SUBSCRIBE_KEYS, Glob
from cqs.auth.policy.model import Principal, Statement
from cqs.auth.policy.other_services import is_foreign, names_own_service
from cqs.auth.topics import SERVICE
from cqs.model.action_table import ACTIONS, AWS_ACTIONS, SNS, SQS, UNRESTRICTED
from cqs.model.identity import Caller

_ASKED_OF_USER = {
    f"{service}:{row.permission}".lower(): row
    for service, rows in AWS_ACTIONS.items()
    for row in rows.values()
    if row.name not in UNRESTRICTED
}
_ASKED_OF_RESOURCE = {
    service: {
        f"{service}:{name}".lower(): {f"{service}:{one}".lower() for one in ACTIONS[row.permission].permissions}
        for name, row in rows.items()
        if row.resource in kinds
    }
    for service, rows, kinds in (("sqs", SQS, ("queue",)), ("sns", SNS, ("topic", "subscription")))
}
"""The permissions about which each action asks the policy of its queue or topic."""
_ARN_FIELDS = ("arn", "partition", "service", "region", "account", "name")
_NOBODY, _TOPICS = Caller(account=""), Caller(account="", service=SERVICE)


def check_user_policy(text: str, own_account: str, accounts: Collection[str] | None) -> list[str]:
    """Returns the warnings about a user's policy. `accounts` has the ids of all accounts, or is None if the reader may
    not learn which exist."""
    if not text:
        return []
    policy = identity.read_stored(text)
    if policy is identity.UNREADABLE:
        return ["the policy can't be read, so it denies everything"]
    return [
        f"the Deny of statement {number} {reason}"
        for number, (one, raw) in enumerate(zip(policy.statements, parser.decode(text)[1], strict=True), 1)
        if not one.is_allow
        for reason in (*_check_accounts(one, own_account, accounts), *_check_user_deny(one, raw))
    ]


def check_resource_policy(text: str, arn: str, principals: Collection[str] | None = None) -> list[str]:
    """Returns the warnings about the policy of the queue or topic with this ARN. `principals`: the ids of all accounts
    and ARNs of all users, if known."""
    if not text:
        return []
    policy = parser.read_stored(text)
    if policy is None:
        return ["the policy can't be read, so it denies nothing"]
    return [
        f"the Deny of statement {number} {reason}"
        for number, one in enumerate(policy.statements, 1)
        if not one.is_allow
        for reason in _check_resource_deny(one, arn, principals)
    ]


def _split_arn(pattern: Glob) -> dict[str, str]:
    """Returns the ARN's fields by name. A pattern may lack the last ones, since a `*` also matches colons."""
    return dict(zip(_ARN_FIELDS, pattern.text.split(":"), strict=False))


def _check_accounts(deny: Statement, own: str, accounts: Collection[str] | None) -> Iterator[str]:
    if deny.is_not_resource:
        return
    arns = [_split_arn(one) for one in deny.resources if not is_foreign("Resource", one.text)]
    for account in sorted({arn["account"] for arn in arns if "account" in arn}):
        if not any(map(Glob(account).matches, (own, *(accounts or ())))):
            lack = "is not the user's" if accounts is None else "this server does not have"
            yield f"names the account {account}, which {lack}, so that ARN matches nothing in {own}"


def _check_user_deny(deny: Statement, raw: parser.Json) -> Iterator[str]:
    named = {one for one in _ASKED_OF_USER if deny.names_action(one)}
    denied = {one for one in named if deny.is_not_resource or any(_suits(each, one) for each in deny.resources)}
    if denied:
        yield from _check_conditions(deny, denied, is_for_topics=False)
    elif names_own_service(raw):
        why = "its actions are not performed on its resources" if named else "it names no action that a policy governs"
        yield f"can never match, since {why}"


def _suits(resource: Glob, permission: str) -> bool:
    """Returns whether the pattern may match an ARN on which this permission is checked. A listing is checked on an ARN
    with the name `*`."""
    arn, service = _split_arn(resource), permission.partition(":")[0]
    is_short = "name" not in arn
    if "service" in arn and not Glob(arn["service"]).matches(service):
        return is_short and "*" in arn["partition"] + arn["service"]  # That `*` may cover the real service.
    is_listing = _ASKED_OF_USER[permission].resource == "account"
    return is_short or not is_listing or Glob(arn["name"]).matches("*")


def _check_resource_deny(deny: Statement, arn: str, principals: Collection[str] | None) -> Iterator[str]:
    if any(one.matches(arn) for one in deny.resources) is deny.is_not_resource:
        yield f"can never match, since its resources do not include {arn!r}"
    asked = _ASKED_OF_RESOURCE[arn.split(":")[2]]
    denied = {action for action, permissions in asked.items() if any(map(deny.names_action, permissions))}
    if deny.is_not_action and not denied:
        yield "can never match, since it excepts every action"
    for pattern in () if deny.is_not_action else deny.actions:
        if not any(map(pattern.matches, denied)) and not (denied and is_foreign("Action", pattern.text)):
            counted = " and ".join(sorted(asked.get(pattern.text, ())))
            why = f"counts as {counted}" if counted else "is no action that this policy governs"
            yield f"can never match {pattern.text!r}, which {why}"
    if deny.is_not_principal and parser.EVERYBODY in deny.principals:
        yield "can never match, since it excepts everybody"
    for one in () if deny.is_not_principal else deny.principals:
        if not _can_call(one, principals):
            name = one.account or one.arn or one.service or "Federated"
            yield f"can never match the principal {name!r}, which this server does not have"
    yield from _check_conditions(deny, denied, is_for_topics="sqs:sendmessage" in denied and deny.names(_TOPICS))


def _can_call(principal: Principal, known: Collection[str] | None) -> bool:
    if principal.covers(_TOPICS):
        return True
    name = principal.account or parser.find_user_arn(principal.arn)
    return bool(name) and (known is None or name in known)


def _check_conditions(deny: Statement, denied: Collection[str], *, is_for_topics: bool) -> Iterator[str]:
    """Yields a warning for each condition that fails because no such request has its key. `is_for_topics` means that
    the Deny covers what topics deliver."""
    present = set(KEYS).difference(
        () if is_for_topics else SERVICE_KEYS, () if "sns:subscribe" in denied else SUBSCRIBE_KEYS
    )
    for one in deny.conditions:
        if one.key.name.lower() not in present and not one.holds(_NOBODY):
            yield f"can never match, since no such request here has the key {one.key.name!r}"
