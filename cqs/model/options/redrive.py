"""Parses and writes the JSON of the queue attributes RedrivePolicy and RedriveAllowPolicy. An empty text removes the
policy."""

import msgspec

from cqs.errors import InvalidAttributeValue, InvalidParameterValue
from cqs.model import limits
from cqs.model.queue import Redrive, RedriveAllow, RedrivePermission, name_of_arn

_TARGET, _COUNT = "deadLetterTargetArn", "maxReceiveCount"
_PERMISSION, _SOURCES = "redrivePermission", "sourceQueueArns"
_ARN_LENGTH_MAX = 256
_NO_ALLOW = "Amazon SQS can't create the redrive allow policy"
_BAD_ALLOW = f"{_NO_ALLOW}, as it\N{RIGHT SINGLE QUOTATION MARK}s in an unsupported format."


def parse_redrive(name: str, text: str, *, needs_count: bool = False) -> Redrive | None:
    """Parses a RedrivePolicy, or returns None for "". A call needs the count, while a file may leave it out. Raises
    InvalidAttributeValue, InvalidParameterValue. Whether the target exists and fits is checked by the service."""
    if not text:
        return None
    policy = _read_object(name, text)
    if policy is None:
        raise InvalidAttributeValue.with_reason(name, "Redrive policy is not a valid JSON map.")
    for member in (_TARGET, _COUNT) if needs_count else (_TARGET,):
        if member not in policy:
            reason = f"Redrive policy does not contain mandatory attribute: {member}."
            raise InvalidParameterValue.of(text, name, reason)
    if not policy.keys() <= {_TARGET, _COUNT}:
        reason = f"Only following attributes are supported: [{_COUNT}, {_TARGET}]."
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
    """Parses a RedriveAllowPolicy, or returns None for "". Raises InvalidAttributeValue, InvalidParameterValue."""
    if not text:
        return None
    policy = _read_object(name, text)
    if policy is None or _PERMISSION not in policy or not policy.keys() <= {_PERMISSION, _SOURCES}:
        raise InvalidAttributeValue.with_reason(name, _BAD_ALLOW)
    try:
        permission = msgspec.convert(policy[_PERMISSION], RedrivePermission)
        sources = msgspec.convert(policy.get(_SOURCES), tuple[str, ...] | None) or ()
    except ValueError as error:
        raise InvalidAttributeValue.with_reason(name, _BAD_ALLOW) from error
    if permission is RedrivePermission.BY_QUEUE and not sources:
        reason = f"When you specify the byQueue permission type, you must also specify one or more {_SOURCES} values."
    elif permission is not RedrivePermission.BY_QUEUE and sources:
        reason = f"To specify one or more source queue ARNs, you must set {_PERMISSION} to byQueue."
    elif len(sources) > limits.REDRIVE_SOURCES_MAX:
        reason = f"The maximum number of source queue ARNs you can specify is {limits.REDRIVE_SOURCES_MAX}."
    elif not all(map(_is_queue, sources)):
        reason = f"{_SOURCES} must be ARNs of queues."
    else:
        return RedriveAllow(permission, sources)
    raise InvalidParameterValue.of(text, name, f"{_NO_ALLOW}. {reason}")


def write_redrive_allow(allow: RedriveAllow | None) -> str:
    if allow is None:
        return ""
    policy: dict[str, object] = {_PERMISSION: allow.permission.value}
    if allow.source_arns:
        policy[_SOURCES] = allow.source_arns
    return msgspec.json.encode(policy).decode()


def _receive_count(name: str, text: str, count: object) -> int:
    """Returns the checked maxReceiveCount. As on AWS, the number may also be a string."""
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


def _read_object(name: str, text: str) -> dict[str, object] | None:
    """Returns the JSON object, or None if the text is none. Raises InvalidParameterValue if it is too long."""
    if len(text) > limits.POLICY_SIZE_MAX:
        raise InvalidParameterValue.of(text, name, f"Must have at most {limits.POLICY_SIZE_MAX} characters.")
    try:
        value = msgspec.json.decode(text)
    except ValueError, RecursionError:
        return None
    return value if isinstance(value, dict) else None
