"""Provides a topic's default policy, and implements AddPermission and RemovePermission, which edit a policy's
statements. Whether a policy allows a call is not decided here."""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from cqs.auth.topics import TOPIC_GRANTS
from cqs.errors import InvalidParameter
from cqs.model import limits
from cqs.model.identity import ACCOUNT_ID
from cqs.model.topic import Topic
from cqs.service.engine import Engine
from cqs.service.permissions import one_or_list
from cqs.service.topics import rules, topics

_Statements = list[dict[str, Any]]
_IN_DEFAULT_POLICY = (
    *("GetTopicAttributes", "SetTopicAttributes", "AddPermission", "RemovePermission", "DeleteTopic", "Subscribe"),
    *("ListSubscriptionsByTopic", "Publish"),
)
"""The actions that SNS's default policy names, in its order."""


def read_policy(topic: Topic) -> str:
    """Returns the topic's policy: the one that was set, or SNS's default, which lets in no other account."""
    statement = {
        "Sid": "__default_statement_ID",
        "Effect": "Allow",
        "Principal": {"AWS": "*"},
        "Action": [f"SNS:{action}" for action in _IN_DEFAULT_POLICY],
        "Resource": topic.arn,
        "Condition": {"StringEquals": {"AWS:SourceOwner": topic.account}},
    }
    default = {"Version": "2008-10-17", "Id": "__default_policy_ID", "Statement": [statement]}
    return topic.attributes.get("Policy") or msgspec.json.encode(default).decode()


async def add(engine: Engine, topic: Topic, label: str, accounts: Sequence[str], actions: Sequence[str]) -> None:
    """Allows the accounts these actions, under the label. Idempotent. Raises as `topics.set_attributes`."""
    if not limits.PERMISSION_LABEL.fullmatch(label):
        raise InvalidParameter("Label")
    if not accounts or not all(map(ACCOUNT_ID.fullmatch, accounts)):
        raise InvalidParameter("A provided account ID is not valid")
    if not actions or not {*TOPIC_GRANTS, "Receive"}.issuperset(actions):
        raise InvalidParameter("Policy statement action out of service scope!")
    statement = {
        "Sid": label,
        "Effect": "Allow",
        "Principal": {"AWS": one_or_list([f"arn:aws:iam::{account}:root" for account in accounts])},
        "Action": one_or_list([f"SNS:{action}" for action in actions]),
        "Resource": topic.arn,
    }

    def change(statements: _Statements) -> _Statements:
        if statement in statements:
            return statements
        if any(one.get("Sid") == label for one in statements):
            raise InvalidParameter("Statement already exists")
        return [*statements, statement]

    await _edit(engine, topic, change)


async def remove(engine: Engine, topic: Topic, label: str) -> None:
    """Removes the statement with this label, if there is one; without statements the policy is the default again.
    Raises as `add`."""
    await _edit(engine, topic, lambda statements: [one for one in statements if one.get("Sid") != label])


async def _edit(engine: Engine, topic: Topic, change: Callable[[_Statements], _Statements]) -> None:
    def change_policy(current: Topic) -> Topic:
        policy = msgspec.json.decode(read_policy(current))
        before = policy["Statement"] if isinstance(policy["Statement"], list) else [policy["Statement"]]
        if (statements := change(before)) == before:
            return current
        text = msgspec.json.encode({**policy, "Statement": statements}).decode() if statements else ""
        return rules.change_topic(current, {"Policy": text})

    await topics.edit(engine, topic, change_policy)
