"""Builds the two forms in which a published message reaches subscribers: raw, or in SNS's JSON envelope.

Both are encoded once. Envelopes differ only in the subscription's id, and all that precedes it is hashed once.
"""

from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from functools import lru_cache

import msgspec
from msgspec.structs import replace

from cqs.model import digests, limits, numbers
from cqs.model.invocation import Invocation
from cqs.model.message import Attribute, format_sequence
from cqs.model.topic import Copy, Notification
from cqs.service.message_rules import MessageInput
from cqs.service.topics import notification_rules
from cqs.service.topics.recipient import Recipient

REPLAYED = Attribute("Replayed", "String", b"true")


class Envelope(msgspec.Struct, eq=False):
    """A published message on its way to its recipients. It builds the copy for each, and collects what became of them.
    `base_url` is the server's URL, and `producer` chooses the shard in each queue."""

    notification: Notification
    recipients: Sequence[Recipient] = ()
    base_url: str = ""
    producer: str = ""
    invocation: Invocation | None = None
    errors: list[Exception] = []
    """Why copies could not be stored. The messages of one call share this list, since they fail together."""
    raw_size: int = 0
    wrapped_size: int = 0
    message_id: str = ""
    sent_ms: int = 0
    sequence: int = 0
    is_replayed: bool = False
    is_duplicate: bool = False
    copies: list[Copy] = []
    _raw: tuple[tuple[Attribute, ...], bytes] | None = None
    _start: tuple[str, Callable[[str], bytes]] | None = None
    _end: str = '"\n}'

    def with_text(self, text: str) -> Envelope:
        """Returns the envelope for a protocol that has a text of its own. It shares `copies` and `errors`."""
        notification = replace(self.notification, message=text)
        return replace(self, notification=notification, raw_size=notification_rules.measure(notification))

    def list_members(self, topic_arn: str) -> dict[str, str]:
        """Returns the members of the JSON envelope that come before the signature."""
        members = {
            "Type": "Notification",
            "MessageId": self.message_id,
            "SequenceNumber": format_sequence(self.sequence) or None,
            "TopicArn": topic_arn,
            "Subject": self.notification.subject,
            "Message": self.notification.message,
            "Timestamp": format_time(self.sent_ms),
            "Replayed": "true" if self.is_replayed else None,
        }
        return {name: value for name, value in members.items() if value is not None}

    def wrap(self, members: Mapping[str, object]) -> None:
        """Encodes the JSON envelope, given those of `list_members` and of the signature, if it has one."""
        if self.notification.attributes:
            self._end = f'",\n  "MessageAttributes" : {{\n{_write_attributes(self.notification)}\n  }}\n}}'
        url = f"{self.base_url}/?Action=Unsubscribe&SubscriptionArn={members['TopicArn']}:"
        start = f'{write_members(members)}  "UnsubscribeURL" : {msgspec.json.encode(url)[:-1].decode()}'
        self._start, self.wrapped_size = (start, digests.begin(start)), len(start.encode()) + len(self._end.encode())

    def build_input(self, recipient: Recipient, dedup_id: str | None = None) -> MessageInput:
        """Returns the message for this recipient's queue. Unless the recipient is raw, call `wrap` first. Numbers are
        normalized in a raw copy, as by a send, but keep their spelling in an envelope."""
        given = self.notification
        if recipient.is_raw:
            if self._raw is None:
                attributes = given.attributes and numbers.normalize_attributes(given.attributes)
                if self.is_replayed:
                    attributes = _mark_replayed(attributes)
                self._raw = attributes, digests.raw_of_body(given.message)
            body, (attributes, md5) = given.message, self._raw
        else:
            assert self._start is not None
            (start, hash_with), rest = self._start, recipient.subscription.id + self._end
            body, attributes, md5 = start + rest, (), hash_with(rest)
        invocation = recipient.identify_copy(self.invocation) if self.invocation and dedup_id is None else None
        return MessageInput(body, attributes, None, given.trace_header, given.group, dedup_id, md5, invocation)


def _mark_replayed(attributes: tuple[Attribute, ...]) -> tuple[Attribute, ...]:
    """Returns a raw copy's attributes with REPLAYED, unless they have that name already, or no room."""
    has_room = len(attributes) < limits.ATTRIBUTES_MAX and all(one.name != REPLAYED.name for one in attributes)
    return (*attributes, REPLAYED) if has_room else attributes


def write_members(members: Mapping[str, object]) -> str:
    """Returns the start of an object, laid out as by SNS. Characters that a queue would refuse are escaped."""
    lines = [f'  "{name}" : {msgspec.json.encode(value).decode()},\n' for name, value in members.items()]
    start = "{\n" + "".join(lines)
    return start if start.isascii() else limits.BAD_CHARACTER.sub(lambda found: f"\\u{ord(found[0]):04x}", start)


@lru_cache(maxsize=16)
def format_time(at_ms: int) -> str:
    return f"{datetime.fromtimestamp(at_ms // 1_000, UTC):%Y-%m-%dT%H:%M:%S}.{at_ms % 1_000:03d}Z"


def measure(notification: Notification) -> int:
    """Returns the bytes of the message and its attributes in an envelope, where escapes make them up to six times as
    many."""
    return len(msgspec.json.encode(notification.message)) + len(_write_attributes(notification).encode())


def _write_attributes(notification: Notification) -> str:
    """Returns a line for each attribute, laid out as by SNS."""
    lines = []
    for one in notification.attributes:
        value = {"Type": one.data_type, "Value": (b64encode(one.value) if one.is_binary else one.value).decode()}
        lines.append(f'    "{one.name}" : {msgspec.json.encode(value).decode()}')
    return ",\n".join(lines)
