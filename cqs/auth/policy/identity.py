"""Builds and parses the policy that restricts a user. It is given as IAM's identity-based documents, or in short forms
such as `send = ["orders"]`, which expand to statements.

It has the grammar of a queue's policy, without principals. Unlike a queue's policy, it is refused if any part can't be
evaluated or would have no effect. Parts about other services, such as S3, match no call. They are left out if the
policy would otherwise be refused, or has certain conditions. Any other policy is stored as given. This rule can't
change, since all versions must make the same text of a users file, or they would take it for edited.

A queue's or topic's name is unique in all regions, and its ARN keeps the region that it was created with. So a
resource that takes rights away (Resource in a Deny, NotResource in an Allow) counts in every region.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache

from cqs.auth.policy import parser
from cqs.auth.policy.conditions import KEYS, SUBSCRIBE_KEYS, Glob, condition
from cqs.auth.policy.model import Policy, Statement
from cqs.auth.policy.other_services import MISSING_SNS_ACTION, prune
from cqs.errors import IdentityError
from cqs.model.action_table import ACTIONS, AWS_ACTIONS, EXTENSIONS, list_needed
from cqs.model.jobs import worker_report

SIZE_MAX = 10_240
"""The most characters of a policy, without white space. After each change of any user, every server reads all
policies."""
SHORT_FORMS = {
    "send": "Send to these queues.",
    "receive": "Receive and delete messages of these queues.",
    "create": "Create and tag these queues.",
    "publish": "Publish to these topics.",
    "work": "Run `cqs work` on these pools.",
}
_NAME = re.compile(r"[A-Za-z0-9_.*?-]{1,256}")
_ACTION = re.compile(r"\*|[a-z0-9*?-]+:[a-z0-9*?]+")
_RESOURCE = re.compile(r"arn:aws:(sqs|sns):[a-z0-9*?-]+:([0-9]{12}|[0-9?]*\*[0-9*?]*):[A-Za-z0-9_.*?-]+")
_CALLED_VIA = frozenset({"aws:calledvia", "aws:calledviafirst", "aws:calledvialast"})
"""As on AWS, a call that a user makes itself lacks these keys."""
_BOTH_ACCOUNTS = (
    ["aws:resourceaccount", "${aws:principalaccount}"],
    ["aws:principalaccount", "${aws:resourceaccount}"],
)
_ALLOWING_NOTHING: parser.Json = {"Sid": "OnlyOtherServices", "Effect": "Allow", "NotAction": "*", "Resource": "*"}
NO_ACCESS = '{"Version":"2012-10-17","Statement":[{"Sid":"NoAccess","Effect":"Allow","NotAction":"*","Resource":"*"}]}'
"""The policy of a user whose last permission was taken away. Without any policy, it could do all that its role may."""
UNREADABLE = Policy((Statement(False, (parser.EVERYBODY,), (Glob("*"),), (Glob("*"),)),))
"""Stands in for a stored policy that can't be parsed, and denies everything."""


def compose(documents: Sequence[str], names: Mapping[str, Sequence[str]]) -> str:
    """Builds one policy, as it is stored, of these documents and of the names or patterns for each of the SHORT_FORMS;
    "" if there is neither. Raises IdentityError."""
    try:
        statements = [one for text in documents for one in parser.decode(text)[1]] + _expand(names)
        if not statements:
            return ""
        with suppress(ValueError):
            if not _is_stored_pruned(text := _write(statements)):
                return text
        return _write(list(_convert_each(prune, statements)))
    except json.JSONDecodeError as error:
        raise IdentityError(f"The policy is not valid JSON: {error}.") from error
    except ValueError as error:
        raise IdentityError(f"The policy can't be used: {error}.") from error


def extend(document: str, names: Mapping[str, Sequence[str]]) -> str:
    """Builds a policy as `compose` does, of a document that may be empty. Where the document has a statement that a
    short form made earlier, the names are added to that one. So the same names a second time change nothing."""
    policy, addition = compose([document] if document else [], {}), compose([], names)
    if not addition or policy in ("", NO_ACCESS):
        return addition or policy
    statements = list(parser.decode(policy)[1])
    for new in parser.decode(addition)[1]:
        if not any(_merge_into(old, new) for old in statements):
            statements.append(new)
    return compose([json.dumps({"Statement": statements})], {})


def _merge_into(old: parser.Json, new: parser.Json) -> bool:
    """Adds the resources or the actions of `new` to `old`, if the two differ in nothing else. Returns whether it
    did."""
    for member in ("Resource", "Action"):
        present, added = old.get(member), new[member]
        if isinstance(present, list) and isinstance(added, list) and {**old, member: added} == new:
            old[member] = list(dict.fromkeys(present + added))
            return True
    return False


def _is_stored_pruned(text: str) -> bool:
    """Returns whether the policy has one of the conditions with which its parts about other services are left out."""
    return any(
        one.is_own_account is not None
        or any(each.key.name.lower() in SUBSCRIBE_KEYS | _CALLED_VIA for each in one.conditions)
        for one in read_stored(text).statements
    )


@lru_cache(maxsize=4_096)
def read_stored(text: str) -> Policy:
    """Returns a user's stored policy, parsed and cached. One that can't be parsed denies everything."""
    try:
        return _parse(text)
    except ValueError:
        return UNREADABLE


def _expand(names: Mapping[str, Sequence[str]]) -> list[parser.Json]:
    """Returns the statements that the short forms stand for. Libraries look for a queue or topic in the list of all, so
    listing is allowed too."""
    for form, given in names.items():
        for name in given:
            if not _NAME.fullmatch(name):
                raise ValueError(f"{form} takes a name, in which * and ? are wildcards, not {name[:100]!r}")
    pools = names.get("work", ())
    worked = [*pools, worker_report.QUEUE] if pools else []
    dead = [f"{pool[:75]}-dead" for pool in pools]
    implied = {"send": worked + dead, "receive": worked, "create": worked + dead, "publish": []}
    statements: list[parser.Json] = []
    listing = set()
    for form in implied:
        service = "sns" if form == "publish" else "sqs"
        actions = _list_actions(service, form) + _list_actions(service, "find")
        if arns := [f"arn:aws:{service}:*:*:{name}" for name in dict.fromkeys([*names.get(form, ()), *implied[form]])]:
            statements.append({"Sid": form.capitalize(), "Effect": "Allow", "Action": actions, "Resource": arns})
            listing.update(_list_actions(service, "list"))
    if listing:
        statements.append({"Sid": "List", "Effect": "Allow", "Action": sorted(listing), "Resource": "*"})
    return statements


def _list_actions(service: str, short_form: str) -> list[str]:
    return [f"{service}:{name}" for name, row in AWS_ACTIONS[service].items() if row.short_form == short_form]


def _write(given: Sequence[parser.Json | None]) -> str:
    """Returns the text to store. None holds the place of a statement that is left out. Raises ValueError."""
    statements = [one for one in given if one is not None] or [_ALLOWING_NOTHING]
    text = json.dumps({"Version": parser.VERSIONS[0], "Statement": statements}, separators=(",", ":"))
    if len(text) > SIZE_MAX:
        raise ValueError(f"its length without white space and other services is {len(text):,}, and may be {SIZE_MAX:,}")
    list(_convert_each(_parse_statement, given))
    return text


def _parse(text: str) -> Policy:
    return Policy(tuple(_convert_each(_parse_statement, parser.decode(text)[1])))


def _convert_each[T](convert: Callable[[parser.Json], T], statements: Sequence[parser.Json | None]) -> Iterator[T]:
    """Converts each statement, and adds its number to any ValueError."""
    for number, raw in enumerate(statements, 1):
        try:
            if raw is not None:
                yield convert(raw)
        except ValueError as error:
            raise ValueError(f"statement {number}: {error}") from error


def _split_account_condition(raw: parser.Json) -> tuple[parser.Json, bool | None]:
    """Returns the statement without its comparison of the caller's account with the resource's, and
    `is_own_account`."""
    others: dict[str, dict[str, list[str]]] = {}
    is_own = None
    for operator, key, values in parser.list_conditions(raw):
        is_equal = {"StringEquals": True, "StringNotEquals": False}.get(operator.removesuffix("IfExists"))
        if is_own is None and is_equal is not None and [one.lower() for one in (key, *values)] in _BOTH_ACCOUNTS:
            is_own = is_equal
        else:
            others.setdefault(operator, {})[key] = values
    return (raw if is_own is None else {**raw, "Condition": others}), is_own


def _add_tagging(raw: parser.Json) -> parser.Json:
    """Adds TagQueue to the statement that the short form `create` makes. It is not in the stored text, on which all
    versions must agree."""
    actions = _list_actions("sqs", "create") + _list_actions("sqs", "find") if raw.get("Sid") == "Create" else []
    is_short_form = actions and raw.get("Effect") == "Allow" and raw.get("Action") == actions
    return {**raw, "Action": [*actions, "sqs:TagQueue"]} if is_short_form else raw


def _parse_statement(raw: parser.Json) -> Statement:
    if "Principal" in raw or "NotPrincipal" in raw:
        raise ValueError("a user's policy has no Principal")
    raw, is_own_account = _split_account_condition(_add_tagging(raw))
    if "${" in json.dumps(raw):
        raise ValueError("policy variables are not supported; write the value itself")
    actions, resources = (parser.list_texts(parser.get_member(raw, name), name) for name in ("Action", "Resource"))
    if not actions or not resources:
        raise ValueError(f"it has no {'Resource' if actions else 'Action'}")
    for action in actions:
        _check_action(action, actions)
    for resource in resources:
        _check_resource(resource)
    for operator, key, values in parser.list_conditions(raw):
        if key.lower() not in KEYS.keys() | _CALLED_VIA:
            known = ", ".join(one.name for one in KEYS.values())
            raise ValueError(f"the condition key {key!r} is not supported; supported are {known}")
        if condition(operator, key, values) is None:
            raise ValueError(f"{operator} does not fit the key {key} or its values")
    narrowing = "NotResource" if raw.get("Effect") == "Allow" else "Resource"
    widened = {narrowing: [_in_any_region(one) for one in resources]} if narrowing in raw else {}
    statement = parser.parse_statement({**raw, **widened, "Principal": "*"}, is_with_variables=False)
    return replace(statement, is_own_account=is_own_account)


def _check_action(text: str, beside: Sequence[str]) -> None:
    action = text.lower()
    if not _ACTION.fullmatch(action):
        raise ValueError(f"action {text!r} is not of the form sqs:SendMessage")
    service, pattern = action.partition(":")[0], Glob(action)
    if service not in AWS_ACTIONS or MISSING_SNS_ACTION.fullmatch(action):
        return
    matched = [name for name in AWS_ACTIONS[service] if pattern.matches(f"{service}:{name.lower()}")]
    if not matched:
        own = next((name for name in EXTENSIONS if action == f"sqs:{name.lower()}"), "")
        needed = " and ".join(list_needed(own)) if own else ""
        raise ValueError(f"{text!r} is no action of AWS" + (f"; {own} counts as {needed}" if needed else ""))
    for permission in (f"{service}:{ACTIONS[name].permission}" for name in matched):
        if not any(Glob(one.lower()).matches(permission.lower()) for one in beside):
            raise ValueError(f"{text!r} has no effect, as on AWS: a batch counts as {permission}")


def _check_resource(text: str) -> None:
    parts = text.split(":")
    if text != "*" and not (re.fullmatch(r"arn:[!-~]+", text) and (len(parts) >= 6 or text.endswith("*"))):
        raise ValueError(f"resource {text!r} is neither * nor an ARN")
    if len(parts) >= 6 and parts[2] in AWS_ACTIONS and not _RESOURCE.fullmatch(":".join(["arn:aws", *parts[2:]])):
        raise ValueError(f"resource {text!r} is not of the form arn:aws:{parts[2]}:REGION:ACCOUNT:NAME")
    if len(parts) > 2 and parts[2] in AWS_ACTIONS and not Glob(parts[1]).matches("aws"):
        raise ValueError(f"resource {text!r} can match nothing, since ARNs here begin with arn:aws:")


def _in_any_region(resource: str) -> str:
    parts = resource.split(":")
    return ":".join([*parts[:3], "*", *parts[4:]]) if len(parts) > 4 else resource
