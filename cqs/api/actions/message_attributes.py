"""Message attributes: converts the wire's three value fields to one `cqs.model.message.Attribute` and back, filtered.

requested     All  *  .*     all attributes
              prefix.*       all names that start with `prefix`
              name           that one
"""

from collections.abc import Mapping, Sequence

from cqs.api.request import Head
from cqs.errors import InvalidParameterValue
from cqs.model import limits
from cqs.model.message import Attribute, Message, format_sequence
from cqs.shapes.messages import MessageAttributeValue, ReceiveMessageRequest

TRACE_HEADER = "AWSTraceHeader"
TRACE_ID = b"x-amzn-trace-id"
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


def parse_attributes(values: Mapping[str, MessageAttributeValue]) -> tuple[Attribute, ...]:
    """Converts message attributes from their wire form. Raises InvalidParameterValue when a value is not in the field
    of its type; the service checks all other rules."""
    return tuple(_parse(name, value) for name, value in values.items())


def parse_trace_header(values: Mapping[str, MessageAttributeValue]) -> str:
    """Returns the trace header among a send's system attributes, which must not be empty. AWSTraceHeader is the only
    system attribute that can be sent."""
    for name in values:
        if name != TRACE_HEADER:
            raise InvalidParameterValue.of(name, "MessageSystemAttributeName", f"Only {TRACE_HEADER} can be sent.")
    value = values[TRACE_HEADER]
    if value.data_type != "String" or not value.string_value:
        raise InvalidParameterValue(
            f"Message (system) attribute '{TRACE_HEADER}' must contain a non-empty value of type 'String'."
        )
    return value.string_value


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


def _parse(name: str, value: MessageAttributeValue) -> Attribute:
    if value.string_list_values or value.binary_list_values:
        raise InvalidParameterValue(f"Message attribute list values are not supported: '{name}'.")
    return parse_value(name, value.data_type, value.string_value, value.binary_value)


def parse_value(name: str, data_type: str, text: str | None, data: bytes | None) -> Attribute:
    """Converts one attribute from its wire form. Raises as `parse_attributes` does."""
    kind = data_type.partition(".")[0]
    if text and data:
        raise InvalidParameterValue(f"Message (user) attribute '{name}' has multiple values.")
    if kind == "Binary":
        if text:
            raise _wrong_field(name, kind, "Binary")
        return Attribute(name, data_type, data or b"")
    if data:
        raise _wrong_field(name, kind, "String")
    return Attribute(name, data_type, text.encode() if text else b"")


def _wrong_field(name: str, kind: str, field: str) -> InvalidParameterValue:
    return InvalidParameterValue(f"The message attribute '{name}' with type '{kind}' must use field '{field}'.")
