"""Reads the JSON envelope in which a topic delivers a message, to show and search what was published."""

from typing import Literal

import msgspec


class Envelope(msgspec.Struct, frozen=True, rename="pascal"):
    """Holds the topic and the message of an SNS notification. Any sender can write one, so it proves nothing about a
    message's origin."""

    type: Literal["Notification"]
    topic_arn: str
    message: str
    message_id: object = None
    """The id that the publisher got."""

    @property
    def topic(self) -> str:
        return self.topic_arn.rpartition(":")[2]


def read_envelope(body: str) -> Envelope | None:
    """Returns the envelope, or None if the body is anything else."""
    if '"Notification"' not in body:
        return None
    try:
        return msgspec.json.decode(body, type=Envelope)
    except ValueError, RecursionError:
        return None


def unwrap(body: str) -> str:
    """Returns the published message if the body is an envelope, or else the body."""
    envelope = read_envelope(body)
    return body if envelope is None else envelope.message
