"""Message attributes: converts the wire's three value fields to one `cqs.model.message.Attribute` and back, filtered.

requested     All  *  .*     all attributes
              prefix.*       all names that start with `prefix`
              name           that one
"""

import re
from collections.abc import Mapping, Sequence

from cqs.api.request import Head
from cqs.errors import InvalidParameterValue, UnsupportedOperation
from cqs.model import digests, limits
from cqs.model.message import Attribute, Message, format_sequence
from cqs.service.message_rules import SYSTEM, USER, check_attribute, refuse_type
from cqs.shapes.messages import MessageAttributeValue, ReceiveMessageRequest

TRACE_HEADER = "AWSTraceHeader"
TRACE_ID = b"x-amzn-trace-id"
_ROOT = re.compile(r"(?:^|;) *Root=[^; ]")
"""Finds the field that makes a text an X-Ray header."""
_ALL = frozenset({"All", "*", ".*"})
SYSTEM_ATTRIBUTES = frozenset(
    {
        "SenderId",
        "SentTimestamp",
        "ApproximateReceiveCount",
        "ApproximateFirstReceiveTimestamp",
        "SequenceNumber",
        "MessageDeduplicationId",
        "MessageGroupId",
        "AWSTraceHeader",
        "DeadLetterQueueSourceArn",
    }
)


def parse_attributes(
    values: Mapping[str, MessageAttributeValue], action: str, kind: str = USER
) -> tuple[Attribute, ...]:
    """Converts attributes from their wire form. Raises UnsupportedOperation for a list, and InvalidParameterValue when
    a value is not in the field of its type; the service checks all other rules."""
    for value in values.values():
        if value.string_list_values or value.binary_list_values:
            raise UnsupportedOperation(f"Message attribute list values in {action} operation are not supported.")
    return tuple(
        parse_value(name, one.data_type, one.string_value, one.binary_value, kind) for name, one in values.items()
    )


def parse_trace_header(values: Mapping[str, MessageAttributeValue], action: str) -> str | None:
    """Returns the trace header among a send's system attributes, which must not be empty. AWSTraceHeader is the only
    one that can be sent. As on SQS, a valid attribute that is not a String with an X-Ray header is dropped."""
    attributes = parse_attributes(values, action, SYSTEM)
    for name in values:
        if name != TRACE_HEADER:
            raise InvalidParameterValue(f"Message system attribute name '{name}' is invalid.")
    (header,) = attributes
    check_attribute(header, SYSTEM)
    text = header.value.decode() if header.data_type == "String" else ""
    return text if _ROOT.search(text) else None


def digest_as_sent(values: Mapping[str, MessageAttributeValue], of_stored: str = "") -> str:
    """Returns the digest of valid attributes as they were sent, which is what SDKs verify. `of_stored` is the digest of
    the stored ones, which differs only if a number was normalized."""
    for value in values.values():
        if not of_stored or value.data_type.startswith("Number"):
            return digests.of_attributes(parse_attributes(values, ""))
    return of_stored


def find_trace_header(head: Head) -> str | None:
    """Returns the request's X-Amzn-Trace-Id. Proxies and agents add it unasked, so a bad one is ignored and fails no
    send."""
    value = head.get(TRACE_ID)
    if not value or len(value) > limits.TRACE_HEADER_MAX or not value.isascii():
        return None
    text = value.decode().strip()
    return text if text and text.isprintable() else None


class AttributeFilter:
    """Selects the message attributes that a receive requests."""

    __slots__ = ("_is_all", "_names", "_prefixes")

    def __init__(self, asked: Sequence[str]) -> None:
        self._is_all = not _ALL.isdisjoint(asked)
        self._names = frozenset(asked)
        self._prefixes = frozenset(name[:-2] for name in asked if name.endswith(".*"))

    def select(self, attributes: Sequence[Attribute]) -> tuple[Attribute, ...]:
        if self._is_all:
            return tuple(attributes)
        return tuple(
            attribute
            for attribute in attributes
            if attribute.name in self._names or self._has_prefix_of(attribute.name)
        )

    def _has_prefix_of(self, name: str) -> bool:
        """Returns whether the name begins with a requested prefix. Costs the length of the name, not the number of
        prefixes: a request may contain a million of them."""
        return bool(self._prefixes) and any(name[:length] in self._prefixes for length in range(len(name) + 1))


def name_system_attributes(request: ReceiveMessageRequest) -> frozenset[str]:
    """Returns the names in AttributeNames and MessageSystemAttributeNames, combined. Unknown names select nothing."""
    names = frozenset((*(request.attribute_names or ()), *(request.message_system_attribute_names or ())))
    return SYSTEM_ATTRIBUTES if "All" in names or "ALL" in names else names


def system_attributes(message: Message, receive_count: int, first_receive_ms: int) -> dict[str, str]:
    """Returns all system attributes that the message has. `receive_count` and `first_receive_ms` are those in its
    queue; the reported values also include the queues that received it before it became a dead letter."""
    receive_count += message.earlier_receives
    known = {
        "SenderId": message.sender_id,
        "SentTimestamp": str(message.sent_ms),
        "ApproximateReceiveCount": str(receive_count),
        "ApproximateFirstReceiveTimestamp": str(message.earlier_first_ms or first_receive_ms) if receive_count else "",
        "SequenceNumber": format_sequence(message.sequence) if message.dedup_id else "",  # only FIFO messages have both
        "MessageDeduplicationId": message.dedup_id or "",
        "MessageGroupId": message.group or "",
        "AWSTraceHeader": message.trace_header or "",
        "DeadLetterQueueSourceArn": message.source_arn or "",
    }
    return {name: value for name, value in known.items() if value}


def to_wire(attributes: Sequence[Attribute]) -> dict[str, MessageAttributeValue]:
    """Converts message attributes to their wire form, by name."""
    return {
        attribute.name: MessageAttributeValue(data_type=attribute.data_type, binary_value=attribute.value)
        if attribute.is_binary
        else MessageAttributeValue(data_type=attribute.data_type, string_value=attribute.value.decode())
        for attribute in attributes
    }


def parse_value(name: str, data_type: str, text: str | None, data: bytes | None, kind: str = "") -> Attribute:
    """Converts one attribute from its wire form. Raises InvalidParameterValue as `parse_attributes` does: with SQS's
    text for a USER or SYSTEM attribute, and without a kind with SNS's."""
    base = data_type.partition(".")[0]
    field, misplaced = ("Binary", text) if base == "Binary" else ("String", data)
    if not misplaced:
        return Attribute(name, data_type, text.encode() if text else data or b"")
    subject = f"Message {kind} attribute '{name}'" if kind else f"The message attribute '{name}'"
    if text and data:
        raise InvalidParameterValue(f"{subject} must have a single value.")
    if kind and not limits.ATTRIBUTE_TYPE.fullmatch(data_type):
        raise refuse_type(name, data_type, kind)
    raise InvalidParameterValue(f"{subject} with type '{base}' must use field '{field}'.")
