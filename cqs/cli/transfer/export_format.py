"""The file that `cqs export` writes and `cqs import` reads. A stored format: members may be added, never renamed.

    {"Type":"Export","Version":1}                                      2 with topics, 3 with a Protocol, 4 with copies
    {"Type":"Queue","Name":…,"Arn":…,"Attributes":{…},"Tags":{…}}      every queue, before the first message; a pool
                                                                       also has "Tenants":{NAME:{"Weight":…},…}; with
                                                                       an untagged "Pause", the version is 5
    {"Type":"Topic",…as a queue…,"Subscriptions":[{"Endpoint":…,"Attributes":{…}}]}   also before the first message;
                                                                       "Protocol" too, unless it is sqs; with a history
                                                                       or a ReplayPolicy, the version is 6
    {"Type":"Message","Queue":…,"Message":{…}}                         as ExportMessages shows it
    {"Type":"Copy","Topic":…,"Endpoint":…,"Message":{…}}               one that a subscription has not delivered
    {"Type":"Entry","Topic":…,"Message":{…}}                           one of a topic's history
    {"Type":"End","Queues":2,"Messages":5,"Topics":1,"Copies":1}       missing if the export was interrupted; its
                                                                       "Digest" covers the messages and their order,
                                                                       and its "Checksum" all lines before it

Older readers refuse a newer version.

It is written in ASCII, which no shell's redirection damages and which holds no control codes for a terminal.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from hashlib import sha256

import msgspec
from msgspec import UNSET, UnsetType

from cqs.cli.transfer.pool_calls import OwnLimits
from cqs.client.pauses import find_end_ms, list_tagged_pauses
from cqs.errors import CqsError
from cqs.model.history import BEGINNING, REPLAY_POLICY
from cqs.model.topic import SQS
from cqs.shapes.extensions import PeekedMessage
from cqs.shapes.pause import QueuePause
from cqs.util.clock import SystemClock
from cqs.util.nesting import describe_error
from cqs.util.plural import counted

VERSION, VERSION_WITH_TOPICS, VERSION_WITH_PROTOCOLS, VERSION_WITH_COPIES, VERSION_WITH_PAUSES = 1, 2, 3, 4, 5
VERSION_WITH_HISTORIES = 6


class BadLine(CqsError):
    """Raised for a line of an export that can't be imported."""

    def __init__(self, number: int, reason: str) -> None:
        super().__init__(f"line {number}: {reason}")
        self.number, self.reason = number, reason


class _Line(msgspec.Struct, frozen=True, rename="pascal", tag_field="Type"):
    pass


class Header(_Line, frozen=True, tag="Export"):
    """Begins an export, and gives the version of its format."""

    version: int


class QueueLine(_Line, frozen=True, tag="Queue"):
    """Defines one queue of an export. `attributes` are those that can be set, `tenants` the own limits of a pool's
    tenants."""

    name: str
    arn: str
    attributes: dict[str, str] = {}
    tags: dict[str, str] = {}
    tenants: dict[str, OwnLimits] | UnsetType = UNSET
    pause: QueuePause | UnsetType = UNSET
    """Its untagged pause."""

    @property
    def is_pool(self) -> bool:
        return self.tags.get("cqs:pool") == "true"

    @property
    def is_encrypted(self) -> bool:
        return self.attributes.get("SqsManagedSseEnabled") == "true" or bool(self.attributes.get("KmsMasterKeyId"))

    @property
    def untagged_left_ms(self) -> int:
        """How much longer its untagged pause lasts, or 0."""
        return max(0, find_end_ms([self.pause]) - SystemClock().now_ms()) if self.pause else 0

    @property
    def is_paused(self) -> bool:
        """Whether it has a pause that is not over yet."""
        return bool(self.untagged_left_ms or list_tagged_pauses(self.tags))


class SubscriptionEntry(msgspec.Struct, frozen=True, rename="pascal"):
    """Defines one subscription of an exported topic. `endpoint` is a queue's ARN, unless it has a `protocol`. SNS does
    not tell the attributes of a pending one."""

    endpoint: str
    attributes: dict[str, str] = {}
    protocol: str | UnsetType = UNSET
    pending_confirmation: bool | UnsetType = UNSET

    @property
    def is_queue(self) -> bool:
        return self.protocol in (UNSET, SQS)


class TopicLine(_Line, frozen=True, tag="Topic"):
    """Defines one topic of an export, with its subscriptions. `attributes`, also a subscription's, are those that can
    be set, and BeginningArchiveTime and ReplayStatus. `has_entries` means that the export holds its history."""

    name: str
    arn: str
    attributes: dict[str, str] = {}
    tags: dict[str, str] = {}
    subscriptions: list[SubscriptionEntry] = []
    has_entries: bool | UnsetType = UNSET

    @property
    def settable(self) -> dict[str, str]:
        return {name: text for name, text in self.attributes.items() if name != BEGINNING}


class MessageLine(_Line, frozen=True, tag="Message"):
    """Holds one exported message, and the name of its queue."""

    queue: str
    message: PeekedMessage


class CopyLine(_Line, frozen=True, tag="Copy"):
    """Holds a copy of a published message that a subscription has not delivered. `endpoint` is that of one of the
    topic's subscriptions, without a password."""

    topic: str
    endpoint: str
    message: PeekedMessage


class EntryLine(_Line, frozen=True, tag="Entry"):
    """Holds one published message of a topic's history."""

    topic: str
    message: PeekedMessage


class End(_Line, frozen=True, tag="End", omit_defaults=True):
    """Ends an export, with the counts and checksums that show whether it is whole."""

    queues: int
    messages: int
    topics: int = 0
    copies: int = 0
    entries: int = 0
    digest: str = ""
    checksum: str = ""

    def describe(self) -> str:
        topics = f", {counted(self.topics, 'topic')}" if self.topics else ""
        copies = f", {counted(self.copies, 'undelivered copy', 'undelivered copies')}" if self.copies else ""
        entries = f", {counted(self.entries, 'history entry', 'history entries')}" if self.entries else ""
        return f"{counted(self.queues, 'queue')}{topics}{copies}{entries} and {counted(self.messages, 'message')}"

    def to_counts(self) -> dict[str, int]:
        return {
            name: count
            for name, count in msgspec.to_builtins(self).items()
            if name not in ("Type", "Digest", "Checksum")
        }


ContentLine = MessageLine | CopyLine | EntryLine
Line = Header | QueueLine | TopicLine | ContentLine | End
_decode = msgspec.json.Decoder(Line).decode
_encode_compact = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode
_encode_canonical = json.JSONEncoder(sort_keys=True, check_circular=False).encode


def choose_version(topics: Sequence[TopicLine], *, has_copies: bool, has_pauses: bool) -> int:
    """Returns the oldest version of the format that can hold these topics, copies and untagged pauses."""
    if any(BEGINNING in one.attributes for one in topics) or any(
        REPLAY_POLICY in one.attributes for topic in topics for one in topic.subscriptions
    ):
        return VERSION_WITH_HISTORIES
    if has_pauses:
        return VERSION_WITH_PAUSES
    if has_copies:
        return VERSION_WITH_COPIES
    if any(not one.is_queue for topic in topics for one in topic.subscriptions):
        return VERSION_WITH_PROTOCOLS
    return VERSION_WITH_TOPICS if topics else VERSION


def identify(message: PeekedMessage) -> bytes:
    """Returns the bytes that a message adds to the export's digest: its id in the store and its body's MD5."""
    return f"{message.address} {message.md5_of_body}\n".encode()


def encode_line(line: Line) -> bytes:
    return _encode_compact(msgspec.to_builtins(line)).encode() + b"\n"


def normalize(text: str | bytes) -> bytes:
    """Returns a line's JSON in a canonical form for the checksum, so that spacing, order and escapes do not matter."""
    return _encode_canonical(msgspec.json.decode(text)).encode()


def decode_lines(texts: Iterable[str], on_change: Callable[[], None] | None = None) -> Iterator[tuple[int, Line]]:
    """Yields the lines after the header with their numbers. Raises BadLine at the first that is invalid or out of
    place, and at the end of an incomplete export. `on_change` is called at the end if the checksum is wrong."""
    checksum = sha256()
    previous: Line | None = None
    number = 0
    for number, text in enumerate(texts, 1):
        if not text.strip():
            continue
        try:
            line: Line = _decode(text)
            if on_change and not isinstance(line, End):
                checksum.update(normalize(text))
        except (ValueError, RecursionError) as error:
            what = "not the start of an export" if previous is None else "damaged or cut off"
            raise BadLine(number, f"{what} ({describe_error(error)})") from error
        if fault := _find_fault(previous, line):
            raise BadLine(number, fault)
        if not isinstance(line, Header):
            yield number, line
        previous = line
    if previous is None:
        raise BadLine(1, "it is empty")
    if not isinstance(previous, End):
        raise BadLine(number, "the export stops here, without its End line: it was interrupted or cut off")
    if on_change and previous.checksum not in ("", checksum.hexdigest()):
        on_change()


def _find_fault(previous: Line | None, line: Line) -> str:
    match previous, line:
        case None, Header(version=version):
            if not VERSION <= version <= VERSION_WITH_HISTORIES:
                return f"the format has version {version}, and this cqs reads {VERSION} to {VERSION_WITH_HISTORIES}"
        case None, _:
            return "not the start of an export"
        case (End(), _) | (_, Header()):
            return "a file holds one export, and this line is not part of it"
        case MessageLine() | CopyLine() | EntryLine(), QueueLine():
            return "queues must come before messages"
        case MessageLine() | CopyLine() | EntryLine(), TopicLine():
            return "topics must come before messages"
    return ""
