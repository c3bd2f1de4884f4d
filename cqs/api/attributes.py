"""Queue attributes: names and texts on the wire, fields of `cqs.queue.Settings` internally.

    "DelaySeconds": "5"     ── parse ──►  changes {"delay_ms": 5000}  ──► service.queues.create / change_settings
    "DelaySeconds": "5"     ◄── write ──  Settings(delay_ms=5000)

This module checks only the form and range of each value; `cqs.service.queue_rules` checks how settings fit together and
fit the queue's type and other queues. On the wire all values are strings, including numbers and booleans.
The values of RedrivePolicy and RedriveAllowPolicy are JSON texts; "" removes either.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import StrEnum
from typing import NamedTuple, TypeVar

import msgspec

from cqs import limits
from cqs.auth.policy import parser
from cqs.cache.interface import Counts
from cqs.errors import InvalidAttributeName, InvalidAttributeValue, InvalidParameterValue
from cqs.queue import (
    DedupScope,
    Queue,
    Redrive,
    RedriveAllow,
    RedrivePermission,
    Settings,
    ThroughputLimit,
    name_of_arn,
)

_TARGET, _COUNT = "deadLetterTargetArn", "maxReceiveCount"
_PERMISSION, _SOURCES = "redrivePermission", "sourceQueueArns"
_ARN_LENGTH_MAX = 256
_BAD_ALLOW = "Amazon SQS can't create the redrive allow policy, as it's in an unsupported format."


def parse_redrive(name: str, text: str) -> Redrive | None:
    """None for "". Raises InvalidParameterValue. Whether the target exists and fits is checked by the service."""
    if not text:
        return None
    policy = _json_object(text)
    if policy is None:
        raise InvalidParameterValue.of(text, name, "Redrive policy is not a valid JSON map.")
    if _TARGET not in policy:
        reason = f"Redrive policy does not contain mandatory attribute: {_TARGET}."
        raise InvalidParameterValue.of(text, name, reason)
    if not policy.keys() <= {_TARGET, _COUNT}:
        reason = f"Only following attributes are supported: [{_TARGET}, {_COUNT}]."
        raise InvalidParameterValue.of(text, name, reason)
    target = policy[_TARGET]
    if not isinstance(target, str) or name_of_arn(target) is None:
        raise InvalidParameterValue.of(text, name, f"Invalid value for {_TARGET}.")
    return Redrive(target, _receive_count(name, text, policy.get(_COUNT, limits.REDRIVE_COUNT_DEFAULT)))


def write_redrive(redrive: Redrive | None) -> str:
    if redrive is None:
        return ""
    return msgspec.json.encode({_TARGET: redrive.target_arn, _COUNT: redrive.receive_count_max}).decode()


def parse_redrive_allow(name: str, text: str) -> RedriveAllow | None:
    """None for "". Raises InvalidParameterValue."""
    if not text:
        return None
    policy = _json_object(text)
    if policy is None or _PERMISSION not in policy or not policy.keys() <= {_PERMISSION, _SOURCES}:
        raise InvalidParameterValue.of(text, name, _BAD_ALLOW)
    try:
        permission = msgspec.convert(policy[_PERMISSION], RedrivePermission)
        sources = msgspec.convert(policy.get(_SOURCES), tuple[str, ...] | None) or ()
    except ValueError as error:
        raise InvalidParameterValue.of(text, name, _BAD_ALLOW) from error
    if (permission is RedrivePermission.BY_QUEUE) != bool(sources):
        reason = f"{_SOURCES} must be given with byQueue, and only with it."
        raise InvalidParameterValue.of(text, name, reason)
    if len(sources) > limits.REDRIVE_SOURCES_MAX:
        reason = f"{_SOURCES} can name at most {limits.REDRIVE_SOURCES_MAX} queues."
        raise InvalidParameterValue.of(text, name, reason)
    if not all(map(_is_queue, sources)):
        raise InvalidParameterValue.of(text, name, f"{_SOURCES} must be ARNs of queues.")
    return RedriveAllow(permission, sources)


def write_redrive_allow(allow: RedriveAllow | None) -> str:
    if allow is None:
        return ""
    policy: dict[str, object] = {_PERMISSION: allow.permission.value}
    if allow.source_arns:
        policy[_SOURCES] = allow.source_arns
    return msgspec.json.encode(policy).decode()


def _receive_count(name: str, text: str, count: object) -> int:
    """As on AWS, the number may also be a string."""
    is_text = isinstance(count, str) and count.isascii() and count.isdigit() and len(count) <= 5
    number = int(count) if is_text and isinstance(count, str) else count
    if isinstance(count, float) and count.is_integer():
        number = int(count)
    if (
        not isinstance(number, int)
        or isinstance(number, bool)
        or not limits.REDRIVE_COUNT_MIN <= number <= limits.REDRIVE_COUNT_MAX
    ):
        reason = (
            f"Invalid value for {_COUNT}: {count}, valid values are from {limits.REDRIVE_COUNT_MIN} to "
            f"{limits.REDRIVE_COUNT_MAX} both inclusive."
        )
        raise InvalidParameterValue.of(text, name, reason)
    return number


def _is_queue(arn: str) -> bool:
    queue = name_of_arn(arn) if len(arn) <= _ARN_LENGTH_MAX else None
    return queue is not None and limits.QUEUE_NAME.fullmatch(queue.name) is not None


def _json_object(text: str) -> dict[str, object] | None:
    try:
        value = msgspec.json.decode(text)
    except (ValueError, RecursionError):
        return None
    return value if isinstance(value, dict) else None


_ALL = "All"
_DIGITS_MAX = 10
C = TypeVar("C", bound=StrEnum)


class _Setting(NamedTuple):
    """A settable attribute. `write` returns "" when GetQueueAttributes should leave it out."""

    field: str
    parse: Callable[[str, str], object]
    """Wire name and text → value; raises InvalidAttributeValue or InvalidParameterValue."""
    write: Callable[[Settings], str]


def _seconds(field: str, low: int, high: int) -> _Setting:
    return _Setting(
        field,
        lambda name, text: _integer(name, text, low, high) * 1000,
        lambda settings: str(getattr(settings, field) // 1000),
    )


def _integer(name: str, text: str, low: int, high: int) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX and low <= int(text) <= high):
        raise InvalidAttributeValue.of(name, f"Must be between {low} and {high}.")
    return int(text)


def _boolean(name: str, text: str) -> bool:
    if text.lower() not in ("true", "false"):
        raise InvalidAttributeValue.of(name, "Must be true or false.")
    return text.lower() == "true"


def _write_boolean(is_so: bool) -> str:
    return "true" if is_so else "false"


def _choice(choices: type[C]) -> Callable[[str, str], C]:
    """One of the enumeration's values."""

    def parse(name: str, text: str) -> C:
        try:
            return choices(text)
        except ValueError as error:
            raise InvalidAttributeValue.of(name, f"Must be {' or '.join(choices)}.") from error

    return parse


def _policy(name: str, text: str) -> str:
    if text:
        parser.read(text)
    return text


def _kms_key(name: str, text: str) -> str:
    if len(text) > _KMS_KEY_MAX or limits.BAD_CHARACTER.search(text):
        raise InvalidAttributeValue.of(name, f"Must have at most {_KMS_KEY_MAX} characters, all of XML 1.0.")
    return text


_KMS_KEY_MAX = 2_048


def _write_kms_reuse(settings: Settings) -> str:
    """Reported when it was set or is in effect."""
    is_told = settings.kms_key_id or settings.kms_reuse_s != Settings().kms_reuse_s
    return str(settings.kms_reuse_s) if is_told else ""


SETTINGS: Mapping[str, _Setting] = {
    "VisibilityTimeout": _seconds("visibility_ms", 0, limits.VISIBILITY_S_MAX),
    "MaximumMessageSize": _Setting(
        "message_size_max",
        lambda name, text: _integer(name, text, limits.MESSAGE_SIZE_SETTING_MIN, limits.MESSAGE_SIZE_MAX),
        lambda settings: str(settings.message_size_max),
    ),
    "MessageRetentionPeriod": _seconds("retention_ms", limits.RETENTION_S_MIN, limits.RETENTION_S_MAX),
    "DelaySeconds": _seconds("delay_ms", 0, limits.DELAY_S_MAX),
    "ReceiveMessageWaitTimeSeconds": _seconds("receive_wait_ms", 0, limits.WAIT_S_MAX),
    "Policy": _Setting("policy", _policy, lambda settings: settings.policy),
    "RedrivePolicy": _Setting("redrive", parse_redrive, lambda settings: write_redrive(settings.redrive)),
    "RedriveAllowPolicy": _Setting(
        "redrive_allow", parse_redrive_allow, lambda settings: write_redrive_allow(settings.redrive_allow)
    ),
    "KmsMasterKeyId": _Setting("kms_key_id", _kms_key, lambda settings: settings.kms_key_id),
    "KmsDataKeyReusePeriodSeconds": _Setting(
        "kms_reuse_s",
        lambda name, text: _integer(name, text, limits.KMS_REUSE_S_MIN, limits.KMS_REUSE_S_MAX),
        _write_kms_reuse,
    ),
    "SqsManagedSseEnabled": _Setting(
        "is_sse_managed", _boolean, lambda settings: _write_boolean(settings.is_sse_managed)
    ),
    "FifoQueue": _Setting("is_fifo", _boolean, lambda settings: "true" if settings.is_fifo else ""),
    "ContentBasedDeduplication": _Setting(
        "is_content_dedup",
        _boolean,
        lambda settings: _write_boolean(settings.is_content_dedup) if settings.is_fifo else "",
    ),
    "DeduplicationScope": _Setting(
        "dedup_scope", _choice(DedupScope), lambda settings: settings.dedup_scope.value if settings.is_fifo else ""
    ),
    "FifoThroughputLimit": _Setting(
        "throughput_limit",
        _choice(ThroughputLimit),
        lambda settings: settings.throughput_limit.value if settings.is_fifo else "",
    ),
}

FACTS: Mapping[str, Callable[[Queue], str]] = {
    "CreatedTimestamp": lambda queue: str(queue.created_ms // 1000),
    "LastModifiedTimestamp": lambda queue: str(queue.modified_ms // 1000),
    "QueueArn": lambda queue: queue.arn,
}
COUNTS: Mapping[str, Callable[[Counts], str]] = {
    "ApproximateNumberOfMessages": lambda counts: str(counts.ready),
    "ApproximateNumberOfMessagesNotVisible": lambda counts: str(counts.in_flight),
    "ApproximateNumberOfMessagesDelayed": lambda counts: str(counts.delayed),
}
NAMES = frozenset({_ALL, *SETTINGS, *FACTS, *COUNTS})


def parse_changes(attributes: Mapping[str, str]) -> dict[str, object]:
    """The fields of Settings that the attributes set. Raises InvalidAttributeName for one that does not exist or can
    only be read, InvalidAttributeValue or InvalidParameterValue for a value out of its form or range."""
    changes: dict[str, object] = {}
    for name, text in attributes.items():
        setting = SETTINGS.get(name)
        if setting is None:
            raise InvalidAttributeName.unknown(name)
        changes[setting.field] = setting.parse(name, text)
    return changes


def expand_names(asked: Iterable[str]) -> frozenset[str]:
    """The attributes asked for, with All expanded. Raises InvalidAttributeName for one that does not exist."""
    names = frozenset(asked)
    for name in names - NAMES:
        raise InvalidAttributeName.unknown(name)
    return NAMES if _ALL in names else names


def needs_counts(names: frozenset[str]) -> bool:
    return not names.isdisjoint(COUNTS)


def read(queue: Queue, names: frozenset[str], counts: Counts) -> dict[str, str]:
    """The texts of the named attributes; what is not set, or does not apply to the queue's type, is left out."""
    texts = {name: setting.write(queue.settings) for name, setting in SETTINGS.items() if name in names}
    texts.update((name, fact(queue)) for name, fact in FACTS.items() if name in names)
    texts.update((name, count(counts)) for name, count in COUNTS.items() if name in names)
    return {name: text for name, text in texts.items() if text}
