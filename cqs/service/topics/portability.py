"""Refuses input that would work here but not on Amazon SNS, so that a program tested here also runs there. The rules
come from SNS's developer guide and from its errors.

Earlier releases accepted such input, so unlike `rules`, these checks apply only to what an API call newly brings. What
is stored, declared in a file or being imported passes. The checks raise InvalidParameter.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from cqs import limits
from cqs.auth.policy import parser
from cqs.auth.topics import TOPIC_GRANTS
from cqs.errors import InvalidParameter
from cqs.topic import EMAIL_PROTOCOLS, Subscription

STATEMENTS_MAX, PRINCIPALS_MAX = 100, 200
_OTHER_ACTIONS = (
    *("Receive", "GetDataProtectionPolicy", "PutDataProtectionPolicy"),
    *("ListTagsForResource", "TagResource", "UntagResource"),
)
_ACTIONS = {"*", *(f"sns:{name}".lower() for name in (*TOPIC_GRANTS, *_OTHER_ACTIONS))}
"""The actions that a topic's policy may name. They include those that SNS neither documents nor is known to refuse."""
_BAD_IN_TAG = re.compile(r"[^\w\s.:/=+@\x80-\U0010ffff-]")
"""Matches a character that SNS refuses in a tag. It matches only ASCII, since which other characters SNS refuses is not
known."""


class _Fault(NamedTuple):
    reason: str
    advice: str


def check_tags(tags: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Checks the characters of the tags that differ from the stored ones."""
    for key, value in tags.items():
        if stored.get(key) != value and (bad := _BAD_IN_TAG.search(key + value)):
            advice = f"Remove {bad[0]!r} from the tag {key[: limits.TAG_KEY_MAX]!r}"
            raise _refuse("Tags Reason: The given tag(s) contain invalid characters", advice)


def check_tag_keys(keys: Iterable[str]) -> None:
    """Checks the keys of UntagResource."""
    if not all(1 <= len(key) <= limits.TAG_KEY_MAX for key in keys):
        raise _refuse(f"TagKeys Reason: A key has 1 to {limits.TAG_KEY_MAX} characters", "Leave out the others")


def check_policy(text: str, stored: str) -> None:
    """Refuses a fault that the stored policy does not have. Grammar and size are left to `rules`."""
    known = set(_list_faults(stored))
    for fault in _list_faults(text):
        if fault not in known:
            raise _refuse(*fault)


def check_subscription(new: Subscription, stored: Subscription | None) -> None:
    """Checks that the attributes suit the protocol."""
    if new.protocol in EMAIL_PROTOCOLS and new.is_raw and not (stored and stored.is_raw):
        reason = f"Delivery protocol [{new.protocol}] does not support raw message delivery."
        raise _refuse(reason, "Leave out RawMessageDelivery")


def _list_faults(text: str) -> Iterator[_Fault]:
    if len(text) > limits.TOPIC_POLICY_SIZE_MAX or parser.read_stored(text) is None:
        return
    _, statements = parser.decode(text)
    if len(statements) > STATEMENTS_MAX:
        yield _Fault(f"Policy Error: A policy has at most {STATEMENTS_MAX} statements", "Merge some")
    if sum("Sid" not in one for one in statements) > 1:
        yield _Fault("Every policy statement must have a unique ID", "Give each statement a Sid")
    for one in statements:
        for action in parser.list_texts(one.get("Action"), "Action"):
            if action.lower() not in _ACTIONS:
                advice = f"Replace {action[:100]!r} by actions on a topic, such as sns:Publish"
                yield _Fault("Policy statement action out of service scope!", advice)
        if len(set(parser.list_texts(parser.get_member(one, "Resource"), "Resource"))) != 1:
            yield _Fault("Policy statement must apply to a single resource!", "Give the topic's ARN as the Resource")
        if not 1 <= len(set(parser.list_principals(one))) <= PRINCIPALS_MAX:
            yield _Fault(f"Policy Error: A statement has 1 to {PRINCIPALS_MAX} principals", "Correct the Principal")


def _refuse(reason: str, advice: str) -> InvalidParameter:
    return InvalidParameter(reason, f"{advice}, or give the server the setting lenient_attributes = true.")
