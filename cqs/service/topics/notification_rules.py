"""Rules for messages to be published: pure checks against their topic, with SNS's error texts."""

import re
from collections.abc import Sequence
from hashlib import sha256

from msgspec.structs import replace

from cqs.errors import BatchRequestTooLong, InvalidParameter, InvalidParameterValue
from cqs.model import limits
from cqs.model.filters import documents
from cqs.model.message import Attribute
from cqs.model.topic import SQS, WEBHOOK_PROTOCOLS, Notification, Topic
from cqs.service import message_rules

SUBJECT = re.compile(rf"[^\x00-\x1f\x7f-\x9f]{{1,{limits.SUBJECT_MAX}}}")
_NOT_IN_NAME = re.compile(r"[^\w.-]")


def check_all(topic: Topic, notifications: Sequence[Notification]) -> list[Notification]:
    """Checks messages against their topic, and returns them as they are delivered: with the text for each protocol, and
    on a FIFO topic with a deduplication id. Raises InvalidParameter; InvalidParameterValue for an attribute;
    BatchRequestTooLong."""
    size = sum(map(measure, notifications))
    if size > topic.message_size_max:
        if len(notifications) > 1:
            raise BatchRequestTooLong(size, topic.message_size_max)
        raise InvalidParameter("Message too long")
    return [_check(topic, one) for one in notifications]


def measure(notification: Notification) -> int:
    """Returns the bytes that count towards a topic's limit."""
    if notification.message.isascii() and not notification.attributes:
        return len(notification.message)
    return message_rules.size_of(message_rules.MessageInput(notification.message, notification.attributes))


def _check(topic: Topic, given: Notification) -> Notification:
    if not given.message:
        raise InvalidParameter("Empty message")
    if given.subject is not None and not SUBJECT.fullmatch(given.subject):
        raise InvalidParameter("Subject")
    for attribute in given.attributes:
        _check_attribute(attribute)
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
    if given.structure != "json":
        raise InvalidParameter("MessageStructure")
    try:
        texts = documents.decode(given.message)
    except ValueError as error:
        raise InvalidParameter("Message Structure - JSON message body failed to parse") from error
    if not isinstance(texts, dict) or not isinstance(texts.get("default"), str):
        raise InvalidParameter("Message Structure - No default entry in JSON message body")
    chosen = {
        name: texts[name if isinstance(texts.get(name), str) else "default"] for name in (SQS, *WEBHOOK_PROTOCOLS)
    }
    others = {name: text for name, text in chosen.items() if text != chosen[SQS]}
    return replace(given, message=chosen[SQS], texts=others, structure=None)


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
    if kind.startswith("Number") and not message_rules.NUMBER.fullmatch(attribute.value.decode()):
        raise InvalidParameterValue(f"Could not cast message attribute '{name}' value to number.")
    message_rules.check_attribute(attribute)


def _check_name(name: str) -> None:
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
