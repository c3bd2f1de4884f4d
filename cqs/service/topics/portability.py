"""Finds input that works here but not on Amazon SNS, so that a program tested here also runs there. The rules come from
SNS's developer guide and from its errors.

A server accepts such input with a warning, except that it refuses a firm fault in a call that is not from a `cqs`
command. A strict one refuses any fault in an API call, unless it is stored already or being imported, and one with
`lenient_attributes` does neither. What a policy grants does not depend on these checks (`cqs.auth.policy.parser`).

Some firm faults are features of CQS, such as retries over many hours. Commands, the console and configuration files
offer those on any server, without a warning.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

import structlog

from cqs.auth.policy import parser
from cqs.auth.topics import TOPIC_GRANTS
from cqs.errors import InvalidParameter
from cqs.model import limits
from cqs.model.filters import documents
from cqs.model.filters import parser as filter_parser
from cqs.model.history import REPLAY_POLICY
from cqs.model.topic import EMAIL_PROTOCOLS, Subscription, Topic
from cqs.service.engine import Tuning
from cqs.service.history import rules as history_rules
from cqs.service.topics import rules
from cqs.service.webhooks import policy

STATEMENTS_MAX, PRINCIPALS_MAX = 100, 200
_OTHER_ACTIONS = (
    *("Receive", "GetDataProtectionPolicy", "PutDataProtectionPolicy"),
    *("ListTagsForResource", "TagResource", "UntagResource"),
)
_ACTIONS = {"*", *(f"sns:{name}".lower() for name in (*TOPIC_GRANTS, *_OTHER_ACTIONS))}
"""The actions that a topic's policy may name. They include those that SNS neither documents nor is known to refuse."""
_BAD_IN_TAG = re.compile(r"(?![\w\s.:/=+@-])[\x00-\x7f]")
"""Matches a character that SNS refuses in a tag. It matches only ASCII, since which other characters SNS refuses is not
known."""
WARNINGS_MAX = 10
_BY_FILE = "Set it in the configuration file"
_BY_COMMAND = f"{_BY_FILE} or with a `cqs topic` command"
_log = structlog.get_logger("cqs.topics")


class Fault(NamedTuple):
    """Holds the text with which SNS refuses something, and what to do about it."""

    reason: str
    advice: str
    is_firm: bool = False


PENDING = Fault(
    "SubscriptionArn Reason: Cannot unsubscribe a subscription that is pending confirmation",
    "Use `cqs topic unsubscribe` or the console",
    is_firm=True,
)


def check(tuning: Tuning, topic_name: str, faults: Iterable[Fault], *, is_command: bool) -> None:
    """Raises InvalidParameter for the first fault of an API call that the server refuses. Otherwise logs the faults."""
    if tuning.is_lenient_attributes or not (found := list(faults)):
        return
    for reason, advice, is_firm in found:
        if tuning.is_strict or (is_firm and not is_command):
            raise InvalidParameter(reason, f"{advice}, or give the server the setting lenient_attributes = true.")
    _log.warning("sns_would_refuse", topic=topic_name[:256], hint=" ".join(describe(found)))


def describe(faults: Iterable[Fault]) -> list[str]:
    """Returns a warning, safe to print, for each of the first different faults."""
    first = list(dict.fromkeys(faults))[:WARNINGS_MAX]
    return [f'SNS would answer "{reason}". {advice}.' for reason, advice, _ in first]


def list_topic_faults(attributes: Mapping[str, str], tags: Mapping[str, str]) -> list[Fault]:
    """Returns the faults of these tags and of the policy among the attributes."""
    return [*list_tag_faults(tags, {}), *list_policy_faults(attributes.get("Policy", ""), "")]


def list_tag_faults(tags: Mapping[str, str], stored: Mapping[str, str]) -> Iterator[Fault]:
    """Yields a fault for each tag that differs from the stored one and has a character that SNS refuses."""
    for key, value in tags.items():
        if stored.get(key) != value and (bad := _BAD_IN_TAG.search(key + value)):
            advice = f"Remove {bad[0]!r} from the tag {key[: limits.TAG_KEY_MAX]!r}"
            yield Fault(rules.BAD_TAG, advice)


def list_policy_faults(text: str, stored: str) -> list[Fault]:
    """Returns the faults that the stored policy does not have. Grammar and size are left to `rules`."""
    known = set(_list_faults(stored))
    return [fault for fault in _list_faults(text) if fault not in known]


def list_subscription_faults(protocol: str, changes: Mapping[str, str], stored: Subscription | None) -> Iterator[Fault]:
    """Yields a fault if the changed attributes do not suit the protocol."""
    raw = changes.get("RawMessageDelivery", "").lower()
    if raw and protocol in EMAIL_PROTOCOLS and not (stored and stored.attributes.get("RawMessageDelivery") == raw):
        yield Fault(rules.NOT_RAW.format(protocol), "Leave out RawMessageDelivery", is_firm=True)


def list_topic_features(changes: Mapping[str, str], stored: Topic | None) -> Iterator[Fault]:
    """Yields a fault for each feature of CQS that these changes of a topic's attributes newly ask for."""
    old = stored.attributes if stored else {}
    yield from _list_excesses(changes, old, is_of_topic=True)
    if old.get("FifoThroughputScope") == "MessageGroup" and changes.get("FifoThroughputScope") == "Topic":
        reason = "Modifying FifoThroughputScope from MessageGroup to Topic is not supported"
        yield Fault(reason, _BY_FILE, is_firm=True)
    if stored and "MaximumMessageSize" in changes:
        size = limits.TOPIC_MESSAGE_SIZE_DEFAULT
        is_raised = stored.message_size_max <= size < rules.change_topic(stored, changes).message_size_max
        if is_raised and (
            others := ", ".join(sorted({one.protocol for one in stored.subscriptions if not one.is_queue}))
        ):
            reason = f"MaximumMessageSize greater than {size} bytes is not supported for the following protocol: "
            yield Fault(f"{reason}[{others}]", _BY_FILE, is_firm=True)


def list_subscription_features(changes: Mapping[str, str], stored: Subscription | None) -> Iterator[Fault]:
    """Yields the faults of `list_topic_features` for a subscription, whose changes `rules` has checked."""
    yield from _list_excesses(changes, stored.attributes if stored else {}, is_of_topic=False)
    if (text := changes.get("FilterPolicy")) and text != (stored and stored.filter_policy):
        try:
            filter_parser.check_new(text)
        except InvalidParameter as error:
            yield Fault(error.reason, _BY_COMMAND, is_firm=True)
    text = changes.get(REPLAY_POLICY)
    is_new = text != (stored and stored.attributes.get(REPLAY_POLICY))
    if text and is_new and (span := history_rules.read_replay_policy(text)) and span.rate:
        advice = f"Leave out {history_rules.RATE}, or use `cqs topic subscribe --rate`"
        yield Fault(f"{REPLAY_POLICY}: {history_rules.INVALID_FIELD}", advice, is_firm=True)
    text = changes.get("RedrivePolicy")
    if text is not None and not (text and documents.decode(text)):
        reason = f"RedrivePolicy: {rules.NO_TARGET if text else 'missing required value'}"
        yield Fault(reason, "To remove the policy, call SetSubscriptionAttributes without AttributeValue", is_firm=True)


def _list_excesses(changes: Mapping[str, str], stored: Mapping[str, str], *, is_of_topic: bool) -> Iterator[Fault]:
    text = changes.get(policy.ATTRIBUTE, "")
    if text and policy.normalize(text) != policy.normalize(stored.get(policy.ATTRIBUTE, "")):
        for reason in policy.list_excesses(text, is_of_topic=is_of_topic):
            yield Fault(f"{policy.ATTRIBUTE}: {reason}", _BY_COMMAND, is_firm=True)


def _list_faults(text: str) -> Iterator[Fault]:
    statements: list[parser.Json] = []
    if len(text) <= limits.TOPIC_POLICY_SIZE_MAX:
        with suppress(ValueError):
            _, statements = parser.decode(text)
    if len(statements) > STATEMENTS_MAX:
        yield Fault("Policy contains too many statements!", f"Use at most {STATEMENTS_MAX} statements", is_firm=True)
    if len({repr(one.get("Sid")) for one in statements}) < len(statements):
        yield Fault("Every policy statement must have a unique ID", "Give each statement its own Sid", is_firm=True)
    if not statements or parser.read_stored(text) is None:
        return
    for one in statements:
        for action in parser.list_texts(one.get("Action"), "Action"):
            if action.lower() not in _ACTIONS:
                advice = f"Replace {action[:100]!r} by actions on a topic, such as sns:Publish"
                yield Fault("Policy statement action out of service scope!", advice)
        if len(set(parser.list_texts(parser.get_member(one, "Resource"), "Resource"))) != 1:
            yield Fault("Policy statement must apply to a single resource!", "Give the topic's ARN as the Resource")
        count, advice = len(set(parser.list_principals(one))), f"Give a statement 1 to {PRINCIPALS_MAX} principals"
        if count > PRINCIPALS_MAX:
            yield Fault("Policy statement with too many principals!", advice, is_firm=True)
        elif not count:
            yield Fault("Policy Error: A statement has no principal", advice)
