"""A message and its life cycle.

              append (durable)            take                       remove + delete
    sent ───────────────► ready ────────────────────► in flight ───────────────────────► gone
               │            ▲  ▲                          │
        delay  ▼            │  └──────── reveal ◄─────────┤ timeout expires, or visibility set to 0
            delayed ────────┘  (due)                      └─► dead-letter queue after too many receives

On a queue with a back-off, a message whose timeout ends is delayed before it is ready again.

A message is in exactly one of the states ready, delayed and in flight. Each transition is one atomic operation of the
cache; the store knows only "present" and "gone". The garbage collector does not track these structs (`gc=False`): they
contain no cycles, and it must not scan a million of them.
"""

import msgspec

from cqs.model import ids
from cqs.model.invocation import Invocation

SEALED_BODY = "\x01"
"""Stands for the body of an encrypted message (`cqs.coherence.sealing`)."""


class Attribute(msgspec.Struct, frozen=True, gc=False):
    """Holds one message attribute. `value` is the UTF-8 text or the bytes; the first word of the data type says
    which."""

    name: str
    data_type: str
    value: bytes

    @property
    def is_binary(self) -> bool:
        return self.data_type == "Binary" or self.data_type.startswith("Binary.")

    @property
    def size(self) -> int:
        """Counts the bytes that count towards the message size limit (SQS: name + type + value)."""
        return len(self.name.encode()) + len(self.data_type.encode()) + len(self.value)


class Message(msgspec.Struct, frozen=True, gc=False):
    """Holds a message as sent. Immutable: receiving and hiding do not change it, and a move writes a new message."""

    address: int
    """The message's time-ordered key in the store, which is also its id unless it was moved (`cqs.model.ids`)."""
    body: str
    sent_ms: int
    """When it was first enqueued: retention counts from here, also in a standard dead-letter queue."""
    visible_ms: int = 0
    """Delayed until this time; 0 = no delay."""
    sender_id: str = ""
    attributes: tuple[Attribute, ...] = ()
    trace_header: str | None = None
    """AWSTraceHeader, the one system attribute that can be sent."""
    group: str | None = None
    """MessageGroupId: the FIFO group, or the tenant of a fair queue."""
    dedup_id: str | None = None
    sequence: int = 0
    """Order in a FIFO queue; 0 on a standard one."""
    moved_id: str | None = None
    """The message id, kept after a move to a dead-letter queue; None = the address is the id."""
    md5: bytes = b""
    """Digest of the body, if it was known when the message was created; see `cqs.model.digests.of_body`."""
    source_arn: str | None = None
    """DeadLetterQueueSourceArn: the queue that it came from."""
    earlier_receives: int = 0
    """How often it was received before it went to the dead-letter queue: SQS counts across queues."""
    earlier_first_ms: int = 0
    """When the first of those earlier receives happened."""
    arrived_ms: int = 0
    """Of an imported message, its `arrival_ms` in the queue that it came from; otherwise 0."""
    invocation: Invocation | None = None
    """The call that sent it, by which a retry is recognized."""
    is_encrypted: bool = False
    """Whether it is to be stored encrypted in any queue, also in one that does not ask for that. Copies inherit it."""

    @property
    def message_id(self) -> str:
        return self.moved_id or ids.text_of(self.address)

    @property
    def arrival_ms(self) -> int:
        """When it was sent or moved to its queue. An import keeps this time."""
        return self.arrived_ms or ids.ms_of(self.address)

    @property
    def size(self) -> int:
        """Counts the bytes that count towards the message size limit."""
        return len(self.body.encode()) + sum(attribute.size for attribute in self.attributes)

    @property
    def weight(self) -> int:
        """Estimates the message's bytes in a store without encoding anything. It is close to `size`, but less for text
        beyond ASCII."""
        weight = len(self.body)
        for attribute in self.attributes:
            weight += len(attribute.value)
        return weight


def is_backing_off(sent_ms: int, visible_ms: int) -> bool:
    """Returns whether a FIFO message with these times was imported during a back-off, which ends at `visible_ms`. Every
    other FIFO message has its queue's delay, which is a whole number of seconds."""
    return visible_ms > 0 and (visible_ms - sent_ms) % 1_000 > 0


def format_sequence(sequence: int) -> str:
    """Returns a FIFO sequence number in 20 digits, so that texts sort like numbers; "" for no number."""
    return f"{sequence:020d}" if sequence else ""
