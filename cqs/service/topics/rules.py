"""Rules for the names, ARNs, attributes and tags of topics and subscriptions: pure checks, with SNS's error texts. They
raise InvalidParameter unless stated otherwise."""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import lru_cache

from msgspec.structs import replace

from cqs.auth.policy import parser as policy_parser
from cqs.errors import InvalidParameter, InvalidSnsAttributeName, InvalidTopicName, TagLimitExceeded
from cqs.model import limits
from cqs.model.filters import documents
from cqs.model.filters import parser as filter_parser
from cqs.model.history import ARCHIVE_POLICY, REPLAY_POLICY
from cqs.model.topic import Subscription, Topic, TopicName
from cqs.service.history import rules as history_rules
from cqs.service.queue_rules import FIFO_SUFFIX
from cqs.service.webhooks import policy as delivery_policy

TEXT_MAX = 2_048
"""The most characters of an attribute that is stored but has no effect."""
FIFO_RULE = "FifoTopic can only be set when a topic is created"
NOT_RAW = "Delivery protocol [{}] does not support raw message delivery."
BAD_TAG = "Tags Reason: The given tag(s) contain invalid characters"
NO_TARGET = "Missing deadLetterTargetArn attribute"
_NO_JSON = "Policy Error: null"
"""SNS's text for an access policy that is no JSON, which even CreateTopic does not blame on its attributes."""
DISPLAY_NAME_MAX = 100
_Check = Callable[[str, str], str]
"""Takes an attribute's name and value. Returns the value to keep, "" for none; raises ValueError with the reason,
or InvalidParameter with SNS's whole text."""

_SNS_ARN = re.compile(r"arn:[a-z-]{1,20}:sns:[A-Za-z0-9_-]{1,64}:([0-9]{12}):(.*)", re.DOTALL)
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@lru_cache(maxsize=10_000)
def parse_arn(arn: str, parameter: str = "TopicArn") -> TopicName:
    """Returns the account and name in a topic's ARN. The region is ignored: a server has one topic of a name in each
    account."""
    found = _SNS_ARN.fullmatch(arn)
    if found is None:
        count = arn.count(":") + 1
        reason = f" Reason: An ARN must have at least 6 elements, not {count}" if count < 6 else ""
        raise InvalidParameter(parameter + reason)
    account, name = found.groups()
    if limits.TOPIC_NAME.fullmatch(name):
        return TopicName(account, name)
    if parameter == "TargetArn" and name.startswith("endpoint/"):
        raise InvalidParameter("TargetArn Reason: No endpoint found for the target arn specified")
    if parameter == "ResourceArn" and _UUID.fullmatch(name.partition(":")[2]):
        raise InvalidParameter("The given ARN is not supported by tagging operations", "Only topics have tags.")
    raise InvalidTopicName if parameter == "TopicArn" else InvalidParameter(parameter)


def parse_subscription_arn(arn: str) -> tuple[str, str]:
    """Returns the topic's ARN, and the subscription's id."""
    topic_arn, _, subscription_id = arn.rpartition(":")
    if not _UUID.fullmatch(subscription_id):
        parse_arn(arn if arn.count(":") < 6 else topic_arn, "SubscriptionArn")
        raise InvalidParameter("SubscriptionId")
    parse_arn(topic_arn, "SubscriptionArn")
    return topic_arn, subscription_id


def read_is_fifo(attributes: Mapping[str, str]) -> bool:
    """Returns whether the attributes of a new topic make it a FIFO topic."""
    return bool(_merge({}, {"FifoTopic": attributes.get("FifoTopic", "")}, _TOPIC))


def check_name(name: str, *, is_fifo: bool) -> None:
    if name.endswith(FIFO_SUFFIX) != is_fifo or not limits.TOPIC_NAME.fullmatch(name):
        raise InvalidTopicName


def check_tags(tags: Mapping[str, str]) -> None:
    """Checks the number, lengths and characters of a topic's tags. Also raises TagLimitExceeded."""
    if len(tags) > limits.TAGS_MAX:
        raise TagLimitExceeded
    for key, value in tags.items():
        if not 1 <= len(key) <= limits.TAG_KEY_MAX or len(value) > limits.TAG_VALUE_MAX:
            raise InvalidParameter(
                f"Tags Reason: A key has 1 to {limits.TAG_KEY_MAX} characters, a value at most {limits.TAG_VALUE_MAX}"
            )
        if key.lower().startswith("aws:"):
            reason = "Tags Reason: Caller is an end user and not allowed to mutate system tags"
            raise InvalidParameter(reason, "The prefix aws: is reserved.")
        if limits.BAD_CHARACTER.search(key + value):
            raise InvalidParameter(BAD_TAG)


def check_endpoint(topic: Topic, arn: str) -> None:
    if not limits.QUEUE_ARN.fullmatch(arn):
        raise InvalidParameter("SQS endpoint ARN")
    if arn.endswith(FIFO_SUFFIX) and not topic.is_fifo:
        raise InvalidParameter(
            "Invalid parameter: Endpoint Reason: FIFO SQS Queues can not be subscribed to standard SNS topics"
        )


def get_subscriptions_max(topic: Topic) -> int:
    is_large = topic.message_size_max > limits.TOPIC_MESSAGE_SIZE_DEFAULT
    return limits.FEW_SUBSCRIPTIONS_MAX if topic.is_fifo or is_large else limits.SUBSCRIPTIONS_MAX


def change_topic(topic: Topic, changes: Mapping[str, str]) -> Topic:
    """Returns the topic with these attributes. An empty value removes one."""
    checks = _FIFO_TOPIC if topic.is_fifo else _TOPIC
    changed = replace(topic, attributes=_merge(topic.attributes, changes, checks))
    if changed.is_fifo != topic.is_fifo:
        raise InvalidSnsAttributeName("FifoTopic", FIFO_RULE)
    if len(changed.subscriptions) > get_subscriptions_max(changed):
        raise InvalidParameter(
            f"MaximumMessageSize Reason: Above {limits.TOPIC_MESSAGE_SIZE_DEFAULT} bytes, a topic can have at most "
            f"{limits.FEW_SUBSCRIPTIONS_MAX} subscriptions"
        )
    return changed


def change_subscription(topic: Topic, subscription: Subscription, changes: Mapping[str, str]) -> Subscription:
    """Returns the subscription with these attributes. An empty value removes any attribute but RawMessageDelivery, and
    `{}` also removes a filter. A filter's scope is removed with it, but may be set before it: Terraform relies on
    both."""
    if changes.get("FilterPolicy") == "":
        changes = {"FilterPolicyScope": "", **changes}
    changed = replace(subscription, attributes=_merge(subscription.attributes, changes, _SUBSCRIPTION))
    if changed.filter_policy and filter_parser.parse(changed.filter_policy, changed.is_body_filtered) is None:
        return change_subscription(topic, subscription, {**changes, "FilterPolicy": ""})
    if REPLAY_POLICY in changes and REPLAY_POLICY in changed.attributes:
        history_rules.check_replay(topic, history_rules.read_span(changed))
    if changes.keys() & {"FilterPolicy", "FilterPolicyScope"}:
        changed = replace(changed, is_scope_early=changed.is_body_filtered and not changed.filter_policy)
    if changed.dead_letter_arn.endswith(FIFO_SUFFIX) and not topic.is_fifo:
        raise InvalidParameter("RedrivePolicy: a FIFO queue can not be the dead-letter queue of a standard topic")
    is_fifo = changed.is_queue and changed.endpoint.endswith(FIFO_SUFFIX)
    if is_fifo and not (changed.dead_letter_arn or FIFO_SUFFIX).endswith(FIFO_SUFFIX):
        raise InvalidParameter("RedrivePolicy: must use a FIFO queue as DLQ for a FIFO Subscription to a FIFO Topic.")
    return changed


@contextmanager
def blame_attributes() -> Iterator[None]:
    """Words an error as CreateTopic and Subscribe do, which take attributes in a map."""
    try:
        yield
    except InvalidParameter as error:
        if error.reason == _NO_JSON:
            raise
        reason = f"Unknown attribute {error.name}" if isinstance(error, InvalidSnsAttributeName) else error.reason
        raise InvalidParameter(f"Attributes Reason: {reason}", "" if error.hint == reason else error.hint) from error


def is_same(one: Mapping[str, str], other: Mapping[str, str]) -> bool:
    """Returns whether two sets of attributes mean the same, however their JSON is written."""

    def read(name: str, text: str) -> object:
        if name == delivery_policy.ATTRIBUTE:
            return delivery_policy.normalize(text)
        return documents.decode(text) if name.endswith("Policy") else text

    def normalize(attributes: Mapping[str, str]) -> dict[str, object]:
        return {name: read(name, text) for name, text in attributes.items() if text != _DEFAULTS.get(name)}

    return normalize(one) == normalize(other)


def _merge(old: Mapping[str, str], changes: Mapping[str, str], checks: Mapping[str, _Check]) -> dict[str, str]:
    merged = dict(old)
    for name, value in changes.items():
        if name not in checks:
            raise InvalidSnsAttributeName(name[:100], f"Unknown attribute {name[:100]}")
        try:
            if limits.BAD_CHARACTER.search(value):
                raise ValueError("Invalid characters")
            merged[name] = checks[name](name, value) if value or name == "RawMessageDelivery" else ""
        except ValueError as error:
            raise InvalidParameter(f"{'Policy Error' if name == 'Policy' else name}: {error}") from error
    return {name: value for name, value in merged.items() if value}


def _check_text(name: str, value: str) -> str:
    if name == "DisplayName" and len(value) > DISPLAY_NAME_MAX:
        raise InvalidParameter(name, f"Its length can be at most {DISPLAY_NAME_MAX}.")
    if len(value) > TEXT_MAX:
        raise ValueError(f"Its length can be at most {TEXT_MAX}")
    return value


def _check_boolean(_: str, value: str) -> str:
    if value.lower() not in ("true", "false"):
        raise ValueError(f"Invalid value [{value[:100]}]. Must be true or false.")
    return value.lower()


def _check_fifo(name: str, value: str) -> str:
    return "true" if _check_boolean(name, value) == "true" else ""


def _check_off(name: str, value: str) -> str:
    if _check_boolean(name, value) == "true":
        raise InvalidSnsAttributeName(name, f"{name} can only be set for FIFO topics")
    return ""


def _choose(*allowed: str, reason: str) -> _Check:
    """Builds a check that takes only the allowed values. `reason` has a place for the wrong value."""

    def check(_: str, value: str) -> str:
        if value not in allowed:
            raise InvalidParameter(reason.format(value[:100]))
        return value

    return check


def _bound(low: int, high: int, *, reason: str) -> _Check:
    """Builds a check that takes the integers from `low` to `high`. `reason` has places for the wrong value and the two
    bounds."""

    def check(_: str, value: str) -> str:
        if not re.fullmatch(r"[0-9]{1,9}", value) or not low <= int(value) <= high:
            raise ValueError(reason.format(value[:100], low, high))
        return str(int(value))

    return check


def _read_object(value: str) -> dict[str, object]:
    if len(value.encode()) > limits.TOPIC_POLICY_SIZE_MAX:
        raise ValueError(f"Must have at most {limits.TOPIC_POLICY_SIZE_MAX} bytes")
    members = documents.decode(value)
    if not isinstance(members, dict):
        raise ValueError("Must be a JSON object")
    return members


def _check_document(check: Callable[[str], None]) -> _Check:
    def check_object(_: str, value: str) -> str:
        _read_object(value)
        check(value)
        return value

    return check_object


def _check_policy(_: str, value: str) -> str:
    if len(value.encode()) > limits.TOPIC_POLICY_SIZE_MAX:
        raise InvalidParameter("Policy is too large", f"It can have at most {limits.TOPIC_POLICY_SIZE_MAX} bytes.")
    try:
        _read_object(value)
    except ValueError as error:
        raise InvalidParameter(_NO_JSON, str(error)) from error
    policy_parser.check_grammar(value)
    return value


def _check_redrive(_: str, value: str) -> str:
    members = _read_object(value)
    arn = members.get("deadLetterTargetArn")
    if members and arn is None:
        raise ValueError(NO_TARGET)
    if members and not (isinstance(arn, str) and limits.QUEUE_ARN.fullmatch(arn)):
        is_other_service = isinstance(arn, str) and re.match(r"arn:[^:]*:(?!sqs:)([^:]*:){3}", arn)
        raise ValueError(f"deadLetterTargetArn {'must be a SQS queue' if is_other_service else 'is an invalid arn'}")
    for name in members.keys() - {"deadLetterTargetArn"}:
        raise ValueError(f"unknown member {name[:100]}; a subscription's has only deadLetterTargetArn")
    return value if members else ""


def _refuse(_: str, value: str) -> str:
    if _read_object(value):
        raise ValueError("This server does not support it")
    return ""


_FEEDBACK = ("HTTP", "Firehose", "Lambda", "Application", "SQS")
_check_rate = _bound(0, 100, reason="{} value provided is not an integer between {}-{}")
_TOPIC: Mapping[str, _Check] = {
    "DisplayName": _check_text,
    "Policy": _check_policy,
    "DeliveryPolicy": _check_document(delivery_policy.check_topic_policy),
    "MaximumMessageSize": _bound(
        limits.MESSAGE_SIZE_SETTING_MIN, limits.MESSAGE_SIZE_MAX, reason="{} is not an integer between {} and {} bytes"
    ),
    "SignatureVersion": _choose("1", "2", reason="SignatureVersion: Invalid value '[{}]'. Must be 1 or 2."),
    "TracingConfig": _choose("PassThrough", "Active", reason="Invalid tracing config value: {}"),
    "KmsMasterKeyId": _check_text,
    "FifoTopic": _check_fifo,
    "ContentBasedDeduplication": _check_off,
    "DataProtectionPolicy": _refuse,
    **{f"{kind}{result}FeedbackRoleArn": _check_text for kind in _FEEDBACK for result in ("Success", "Failure")},
    **{f"{kind}SuccessFeedbackSampleRate": _check_rate for kind in _FEEDBACK},
}
_FIFO_TOPIC: Mapping[str, _Check] = {
    **_TOPIC,
    "ContentBasedDeduplication": _check_boolean,
    "FifoThroughputScope": _choose("Topic", "MessageGroup", reason="Invalid FifoThroughputScope: {}"),
    ARCHIVE_POLICY: lambda _, value: value if history_rules.read_archive_policy(value) else "",
}
_SUBSCRIPTION: Mapping[str, _Check] = {
    "RawMessageDelivery": _check_boolean,
    "FilterPolicy": lambda _, value: value,
    "FilterPolicyScope": _choose(
        "MessageBody",
        "MessageAttributes",
        reason="FilterPolicyScope: Invalid value [{}]. Please use either MessageBody or MessageAttributes",
    ),
    "RedrivePolicy": _check_redrive,
    "DeliveryPolicy": _check_document(delivery_policy.check_subscription_policy),
    REPLAY_POLICY: lambda _, value: value if history_rules.read_replay_policy(value) else "",
}
_DEFAULTS = {
    "ContentBasedDeduplication": "false",
    "FifoThroughputScope": "Topic",
    "FilterPolicyScope": "MessageAttributes",
    "MaximumMessageSize": str(limits.TOPIC_MESSAGE_SIZE_DEFAULT),
    "RawMessageDelivery": "false",
    "SignatureVersion": "1",
    "TracingConfig": "PassThrough",
}
