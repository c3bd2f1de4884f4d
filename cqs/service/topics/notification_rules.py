"""Rules for messages to be published: pure checks against their topic, with SNS's error texts."""

import re
from collections.abc import Sequence
from hashlib import sha256

import msgspec
from msgspec.structs import replace

from cqs.errors import BatchRequestTooLong, InvalidParameter, InvalidParameterValue
from cqs.model import limits
from cqs.model.filters import documents
from cqs.model.message import Attribute
from cqs.model.numbers import Fault, find_fault
from cqs.model.topic import SQS, WEBHOOK_PROTOCOLS, Notification, Topic
from cqs.service import message_rules

SUBJECT = re.compile(rf"(?![ \t]*\Z)[^\x00-\x08\x0a-\x1f\x7f-\x9f]{{1,{limits.SUBJECT_MAX}}}")
SUBJECT_RULE = (
    f"A subject has up to {limits.SUBJECT_MAX} characters, is not blank, and has no control character but tabs."
)
QUEUED_SIZE_MAX = 2_000_000
"""The largest copy that a queue takes from a topic, whatever its MaximumMessageSize. Every envelope of a topic of the
default size fits, and that of any message without a mass of escapes. It is bounded since a receive reserves memory for
messages of SQS's size, and Cassandra need not allow values above 2 MiB."""
_NOT_IN_NAME = re.compile(r"[^\w.-]")
_BEYOND_BMP = re.compile(rb"[\xf0-\xf4]")
"""Matches the first byte of a character above U+FFFF."""
_NUMBER_FAULTS = {
    Fault.NOT_A_NUMBER: "Could not cast message attribute '{name}' value to number.",
    Fault.PRECISION: "Message attribute '{name}' number value [{text}] must have less than 38 precision digits.",
    Fault.RANGE: "Message attribute '{name}' number value [{text}] scale must be 10^-128 and 10^126.",
}


def check_all(topic: Topic, notifications: Sequence[Notification]) -> list[Notification]:
    """Checks messages against their topic, and returns them as they are delivered: with the text for each protocol, and
    on a FIFO topic with a deduplication id. Raises InvalidParameter; InvalidParameterValue for an attribute."""
    if sum(map(measure, notifications)) > topic.message_size_max:
        raise InvalidParameter("Message too long")
    _check_attributes(notifications)
    return [_check(topic, one) for one in notifications]


def check_batch(topic: Topic, entries: Sequence[Notification]) -> list[Notification | InvalidParameter]:
    """Checks the entries of a batch as `check_all` does, and returns the error of an entry that fails alone in its
    place. Raises what fails the whole batch: BatchRequestTooLong, a fault of an attribute, and on a FIFO topic any
    fault, since a later entry must not overtake the refused one."""
    if (size := sum(map(measure, entries))) > topic.message_size_max:
        raise BatchRequestTooLong(size, topic.message_size_max)
    _check_attributes(entries)
    checked: list[Notification | InvalidParameter] = []
    for one in entries:
        try:
            checked.append(_check(topic, one))
        except InvalidParameter as error:
            if topic.is_fifo:
                raise
            checked.append(error.with_traceback(None))
    return checked


def measure(notification: Notification) -> int:
    """Returns the bytes that count towards a topic's limit."""
    if notification.message.isascii() and not notification.attributes:
        return len(notification.message)
    return message_rules.size_of(message_rules.MessageInput(notification.message, notification.attributes))


def _check(topic: Topic, given: Notification) -> Notification:
    if not given.message:
        raise InvalidParameter("Empty message")
    if given.subject is not None and not SUBJECT.fullmatch(given.subject):
        raise InvalidParameter("Subject", SUBJECT_RULE)
    for name, value in (("MessageGroupId", given.group), ("MessageDeduplicationId", given.dedup_id)):
        if value is not None and not limits.GROUP_OR_DEDUP_ID.fullmatch(value):
            raise InvalidParameter(f"The {name} parameter {message_rules.ID_RULE.removesuffix('.')}")
    if topic.is_fifo:
        given = replace(given, dedup_id=_choose_dedup_id(topic, given))
    elif given.dedup_id is not None:
        raise InvalidParameter(
            "MessageDeduplicationId Reason: The request includes MessageDeduplicationId parameter that is not valid "
            "for this topic type"
        )
    return given if given.structure is None else _choose_texts(given)


def _choose_dedup_id(topic: Topic, given: Notification) -> str:
    if given.group is None:
        raise InvalidParameter("The MessageGroupId parameter is required for FIFO topics")
    if given.dedup_id is None and topic.attributes.get("ContentBasedDeduplication") != "true":
        raise InvalidParameter(
            "The topic should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided "
            "explicitly"
        )
    return given.dedup_id or sha256(given.message.encode()).hexdigest()


def _choose_texts(given: Notification) -> Notification:
    """Returns the message with the text for each protocol. As on SNS, only the structure "json" chooses texts, but the
    message is checked for "JSON" too. Any other structure is ignored."""
    if (given.structure or "").lower() != "json":
        return replace(given, structure=None)
    try:
        members = documents.decode(given.message)
    except ValueError as error:
        raise InvalidParameter("Message Structure - JSON message body failed to parse") from error
    if not isinstance(members, dict) or isinstance(members.get("default", {}), dict | list):
        raise InvalidParameter("Message Structure - No default entry in JSON message body")
    if given.structure != "json":
        return replace(given, structure=None)
    chosen = {}
    for name in (SQS, *WEBHOOK_PROTOCOLS):
        value = members[name if isinstance(members.get(name), str | int | float) else "default"]
        chosen[name] = value if isinstance(value, str) else msgspec.json.encode(value).decode()
    others = {name: text for name, text in chosen.items() if text != chosen[SQS]}
    return replace(given, message=chosen[SQS], texts=others, structure=None)


def _check_attributes(notifications: Sequence[Notification]) -> None:
    for one in notifications:
        for attribute in one.attributes:
            _check_attribute(attribute)


def _check_attribute(attribute: Attribute) -> None:
    """Checks an attribute of a published message. The rules are those of SQS; most texts differ."""
    name, kind = attribute.name, attribute.data_type
    _check_name(name)
    if not limits.ATTRIBUTE_TYPE.fullmatch(kind):
        raise InvalidParameterValue(
            f"The message attribute '{name}' has an invalid message attribute type, the set of supported type prefixes "
            "is Binary, Number, and String."
        )
    if not attribute.value:
        raise InvalidParameterValue(
            f"The message attribute '{name}' must contain non-empty message attribute value for message attribute type "
            f"'{kind}'."
        )
    if kind.startswith("Number") and (fault := find_fault(text := attribute.value.decode())):
        raise InvalidParameterValue(_NUMBER_FAULTS[fault].format(name=name, text=text))
    if not attribute.is_binary and _BEYOND_BMP.search(attribute.value):
        hint = (
            "As on SNS, the text of an attribute has no character above U+FFFF, such as an emoji. Use the type Binary."
        )
        raise InvalidParameter(f"Invalid attribute value was passed in for message attribute {name}", hint)
    message_rules.check_attribute(attribute)


def _check_name(name: str) -> None:
    if name.lower().startswith(("aws.", "amazon.")):
        raise InvalidParameterValue(
            "Message attribute names starting with 'AWS.' or 'Amazon.' are reserved for use by Amazon."
        )
    if len(name) > limits.ATTRIBUTE_NAME_MAX:
        raise InvalidParameterValue(
            f"Length of message attribute name must be less than {limits.ATTRIBUTE_NAME_MAX} bytes."
        )
    if found := _NOT_IN_NAME.search(name):
        raise InvalidParameterValue(
            f"Invalid non-alphanumeric character '#x{ord(found[0]):X}' was found in the message attribute name. Can "
            "only include alphanumeric characters, hyphens, underscores, or dots."
        )
    if "." in (name[:1], name[-1:]):
        place = "starting" if name[0] == "." else "ending"
        raise InvalidParameterValue(f"Invalid message attribute name {place} with character '.' was found.")
    if ".." in name:
        raise InvalidParameterValue("Message attribute name can not have successive '.' character.")
