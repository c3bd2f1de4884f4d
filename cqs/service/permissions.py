"""AddPermission and RemovePermission: they edit statements of the queue's policy, in SQS's format.

    {"Version": "2008-10-17", "Id": "<queue ARN>/SQSDefaultPolicy", "Statement": [
      {"Sid": <label>, "Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::<account>:root"},
       "Action": "SQS:<name>", "Resource": "<queue ARN>"}]}

Several accounts or actions are written as a list instead of a string. A policy set by SetQueueAttributes keeps its
statements. Whether the policy allows a call is not decided here.
"""

import re
from collections.abc import Sequence

import msgspec

from cqs.auth.policy import parser
from cqs.auth.topics import SERVICE
from cqs.errors import InvalidAttributeValue, InvalidParameterValue, MissingParameter, OverLimit
from cqs.model import limits
from cqs.model.action_table import EXTENSIONS, SQS
from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.service.queue_update import edit

POLICY_VERSION = "2008-10-17"
GRANTABLE = {"*", *(one.permission for one in SQS.values() if one.is_grantable)} - EXTENSIONS.keys()
"""What AddPermission takes."""
_OWNER_ONLY = {one.permission for one in SQS.values() if not one.is_grantable}
_ACCOUNT = re.compile(r"[0-9]{12}")


async def add(engine: Engine, queue: Queue, label: str, accounts: Sequence[str], actions: Sequence[str]) -> None:
    """Allows the accounts these actions, under the label. Raises InvalidParameterValue (label in use or malformed,
    unknown action or account), MissingParameter, OverLimit (more than 7 actions, or a policy beyond SQS's limits),
    QueueDoesNotExist, StoreUnavailable, OutcomeUnknown."""
    _check_label(label)
    _check_actions(actions)
    _check_accounts(accounts)
    statement = {
        "Sid": label,
        "Effect": "Allow",
        "Principal": {"AWS": one_or_list([f"arn:aws:iam::{account}:root" for account in accounts])},
        "Action": one_or_list([f"SQS:{action}" for action in actions]),
        "Resource": queue.arn,
    }

    def change(current: Queue) -> Queue:
        policy = _policy_of(current)
        statements = _statements_of(policy)
        if any(_label_of(one) == label for one in statements):
            raise InvalidParameterValue.of(label, "Label", "Already exists.")
        _check_count(len(statements) + 1, "Statements", limits.POLICY_STATEMENTS_MAX)
        header: dict[str, object] = {"Version": POLICY_VERSION, "Id": ""} | policy
        if b"${" not in msgspec.json.encode(policy):  # The older version has no variables: a Deny would cease to apply.
            header["Version"] = POLICY_VERSION
        changed = _with_statements(current, header, [*statements, statement])
        parser.read(changed.settings.policy)
        return changed

    await edit(engine, queue, change)


async def remove(engine: Engine, queue: Queue, label: str) -> None:
    """Removes the statement with this label, and the policy along with its last statement. Raises InvalidParameterValue
    if there is none, MissingParameter, QueueDoesNotExist, StoreUnavailable, OutcomeUnknown."""
    if not label:
        raise MissingParameter.named("Label")

    def change(current: Queue) -> Queue:
        policy = _policy_of(current)
        statements = _statements_of(policy)
        kept = [one for one in statements if _label_of(one) != label]
        if len(kept) == len(statements):
            raise InvalidParameterValue.of(label, "Label", "can't find label on existing policy.")
        return _with_statements(current, policy, kept)

    await edit(engine, queue, change)


async def allow_topic(engine: Engine, queue: Queue, topic_arn: str) -> None:
    """Lets the topic send to the queue. Idempotent. Raises as `add`."""

    def change(current: Queue) -> Queue:
        text = add_topic_statement(current.settings.policy, current.arn, topic_arn)
        return msgspec.structs.replace(current, settings=msgspec.structs.replace(current.settings, policy=text))

    await edit(engine, queue, change)


def add_topic_statement(text: str, queue_arn: str, topic_arn: str) -> str:
    """Returns the policy, which may be "", with a statement that lets this topic send, unless it has that one. Raises
    InvalidAttributeValue, OverLimit."""
    statement = {
        "Effect": "Allow",
        "Principal": {"Service": SERVICE},
        "Action": "SQS:SendMessage",
        "Resource": queue_arn,
        "Condition": {"ArnEquals": {"aws:SourceArn": topic_arn}},
    }
    policy = _read_policy(text, queue_arn)
    if statement in _statements_of(policy):
        return text
    changed = msgspec.json.encode({**policy, "Statement": [*_statements_of(policy), statement]}).decode()
    parser.read(changed)
    return changed


def _check_label(label: str) -> None:
    if not label:
        raise MissingParameter.named("Label")
    if limits.BAD_CHARACTER.search(label):
        raise InvalidParameterValue("One or more parameters are invalid. Reason: Invalid characters in the label.")


def _check_count(count: int, what: str, count_max: int) -> None:
    if count > count_max:
        raise OverLimit(f"{count} {what} were found, maximum allowed is {count_max}. ")


def _check_actions(actions: Sequence[str]) -> None:
    if not actions:
        raise MissingParameter.named("Actions")
    _check_count(len(actions), "Actions", limits.PERMISSION_ACTIONS_MAX)
    for action in actions:
        if action in _OWNER_ONLY:
            reason = "Only the queue owner is allowed to invoke this action."
            raise InvalidParameterValue.of(f"SQS:{action}", "ActionName", reason)
        if action not in GRANTABLE:
            reason = "Please refer to the appropriate WSDL for a list of valid actions."
            raise InvalidParameterValue.of(f"SQS:{action}", "ActionName", reason)


def _check_accounts(accounts: Sequence[str]) -> None:
    if not accounts or not all(_ACCOUNT.fullmatch(account) for account in accounts):
        raise InvalidParameterValue.of(f"[{', '.join(accounts)}]", "PrincipalId", "Unable to verify.")


def one_or_list(values: Sequence[str]) -> str | list[str]:
    distinct = list(dict.fromkeys(values))
    return distinct[0] if len(distinct) == 1 else distinct


def _policy_of(queue: Queue) -> dict[str, object]:
    return _read_policy(queue.settings.policy, queue.arn)


def _read_policy(text: str, queue_arn: str) -> dict[str, object]:
    """Returns the queue's policy, or a new one without statements. Raises InvalidAttributeValue if it is not an
    object."""
    if not text:
        return {"Version": POLICY_VERSION, "Id": f"{queue_arn}/SQSDefaultPolicy", "Statement": []}
    try:
        return msgspec.json.decode(text, type=dict[str, object])
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidAttributeValue.of("Policy", "It is not a JSON object.") from error


def _statements_of(policy: dict[str, object]) -> list[object]:
    statements = policy.get("Statement", [])
    return list(statements) if isinstance(statements, list) else [statements]


def _label_of(statement: object) -> object:
    return statement.get("Sid") if isinstance(statement, dict) else None


def _with_statements(queue: Queue, policy: dict[str, object], statements: list[object]) -> Queue:
    text = msgspec.json.encode({**policy, "Statement": statements}).decode() if statements else ""
    return msgspec.structs.replace(queue, settings=msgspec.structs.replace(queue.settings, policy=text))
