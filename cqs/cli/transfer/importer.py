"""Creates the queues and topics of an export and stores its messages.

Each batch is stored with a checkpoint, from which an interrupted import continues. A copy is a published message that a
subscription had not delivered when it was exported.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from hashlib import sha256
from typing import NamedTuple

from msgspec.structs import replace

from cqs.cli.transfer import Notify
from cqs.cli.transfer.copying import to_import_entry
from cqs.cli.transfer.destination import Batch, Destination
from cqs.cli.transfer.export_format import (
    BadLine,
    ContentLine,
    End,
    EntryLine,
    Line,
    MessageLine,
    QueueLine,
    TopicLine,
    identify,
)
from cqs.cli.transfer.import_histories import begin_histories, restart_replays
from cqs.cli.transfer.import_queues import Target, blaming, build_entry, create_queues
from cqs.cli.transfer.import_topics import (
    TopicTarget,
    create_topics,
    find_subscription,
    subscribe_queues,
    translate_queue,
    warn_of_refusals,
)
from cqs.client import CallFailed, Client
from cqs.errors import CqsError, UnreadableText
from cqs.model.topic import redact_url
from cqs.shapes.extensions import PeekedMessage
from cqs.util.plural import counted

FINISHED = "finished"


def create_definitions(
    client: Client, queues: Mapping[int, QueueLine], topics: Mapping[int, TopicLine], warn: Notify
) -> tuple[dict[str, Target], dict[str, TopicTarget]]:
    """Creates the queues, topics and subscriptions that the server lacks. Takes them by their line numbers, and returns
    them by name. Raises BadLine."""
    topic_targets = create_topics(client, topics, warn)
    begin_histories(client, topic_targets, warn)
    translated = {number: translate_queue(queue, topic_targets) for number, queue in queues.items()}
    targets = create_queues(client, translated, warn)
    subscribe_queues(client, topic_targets, targets, warn)
    warn_of_refusals(client, topic_targets, targets, warn)
    return targets, topic_targets


class _Waiting(NamedTuple):
    """Describes a message that is not sent yet by its line's number and the checkpoint after it."""

    number: int
    checkpoint: str


@dataclass(eq=False)
class Importer:
    """Imports lines in their order, so that the stored messages are always the first ones of the file. It leaves out
    the first `skip` messages. Unless `is_restart` is set, it also leaves out the messages that an interrupted import
    has stored."""

    client: Client
    show: Notify
    warn: Notify
    skip: int
    is_restart: bool = False
    _targets: Mapping[str, Target] = field(default_factory=dict)
    _topics: Mapping[str, TopicTarget] = field(default_factory=dict)
    _progresses: dict[tuple[str, ...], Progress] = field(default_factory=dict)
    _seen: int = 0
    _earlier: int = 0
    _imported: int = 0
    _copies: int = 0
    _entries: int = 0
    _in_doubt: int = 0
    _batch: Batch[_Waiting] = field(default_factory=Batch)
    _batch_of: Progress | None = None

    def __post_init__(self) -> None:
        self._warn = cache(self.warn)
        """Gives each warning once."""

    def run(self, lines: Iterable[tuple[int, Line]]) -> End:
        """Takes lines that `check_lines` has passed, and returns what it has imported. Raises BadLine or
        UnreadableText, once the messages before that line are stored."""
        queues: dict[int, QueueLine] = {}
        topics: dict[int, TopicLine] = {}
        number = 0
        try:
            for number, line in lines:
                if isinstance(line, QueueLine):
                    queues[number] = line
                    continue
                if isinstance(line, TopicLine):
                    topics[number] = line
                    continue
                if not self._seen:
                    self._targets, self._topics = create_definitions(self.client, queues, topics, self.warn)
                if isinstance(line, ContentLine):
                    with blaming(number):
                        self._add(number, line)
        except BadLine, UnreadableText:
            self._flush()
            raise
        self._flush()
        restart_replays(self.client, self._topics, self._targets, self.warn)
        with blaming(number):
            finish_import(list(self._progresses.values()))
        if self._earlier:
            self.warn(f"an interrupted import had stored or skipped {counted(self._earlier, 'message')} already")
        if self.skip > self._seen:
            self.warn(
                f"--skip is {self.skip}, but the file has {counted(self._seen, 'message')}; is it the right file?"
            )
        messages = self._imported - self._copies - self._entries
        return End(len(self._targets), messages, len(self._topics), self._copies, self._entries)

    def describe_state(self) -> str:
        """Returns a sentence that says how far a failed import has come, and how to continue it."""
        doubt = f", and perhaps the next {self._in_doubt}" if self._in_doubt else ""
        done = self.skip + self._earlier + self._imported
        resume = f"; a repeat continues from there, as does --skip {done}" if done else ""
        return f"{counted(self._imported, 'message')} imported{doubt}{resume}."

    def _add(self, number: int, line: ContentLine) -> None:
        self._seen += 1
        progress = self._find_progress(line)
        first = next(iter(self._progresses.values()), None)
        was_stored = progress is not None and progress.add(line.message)
        if self._seen <= self.skip or progress is None or first is None:
            return
        if was_stored or first.earlier.startswith(FINISHED):
            self._earlier += 1
            return
        progress.destination.check_encryption(line.message)
        if isinstance(line, MessageLine):
            entry = build_entry(line.message, self._targets[line.queue], self._targets)
        else:
            entry = to_import_entry(line.message)
        if isinstance(line, EntryLine):
            sequence = line.message.attributes.get("SequenceNumber", "")
            entry = replace(entry, published_id=line.message.message_id, published_sequence=sequence)
        waiting = _Waiting(number, progress.checkpoint)
        if progress is not self._batch_of or not self._batch.add(entry, waiting):
            self._flush()
            self._batch_of = progress
            self._batch.add(entry, waiting)

    def _find_progress(self, line: ContentLine) -> Progress | None:
        """Returns the progress of the line's queue, subscription or history, or None for a skipped copy whose
        subscription does not exist."""
        key = (line.queue,) if isinstance(line, MessageLine) else (line.topic, getattr(line, "endpoint", ""))
        if key in self._progresses:
            return self._progresses[key]
        if isinstance(line, MessageLine):
            members = {"QueueUrl": self._targets[line.queue].url}
        elif isinstance(line, EntryLine):
            if line.topic not in self._topics:
                raise CqsError(f"the server has no topic {line.topic} for this entry of its history")
            members = {"TopicArn": self._topics[line.topic].arn}
        elif (topic := self._topics.get(line.topic)) and (
            arn := find_subscription(self.client, topic, line.endpoint, self._targets)
        ):
            members = {"SubscriptionArn": arn}
            self.warn(
                f"topic {line.topic} keeps copies for {redact_url(line.endpoint)} until `cqs topic redrive` sends them"
            )
        elif self._seen <= self.skip:
            return None
        else:
            raise CqsError(
                f"topic {line.topic} has no subscription of {redact_url(line.endpoint)} for this copy: subscribe it"
            )
        destination = Destination(self.client, members, " ".join(key), self._warn)
        self._progresses[key] = Progress(destination, is_restart=self.is_restart)
        return self._progresses[key]

    def _flush(self) -> None:
        batch, progress, self._batch = self._batch, self._batch_of, Batch()
        if not batch.items or progress is None:
            return
        self._in_doubt = len(batch.items)
        with blaming(batch.items[0].number):
            try:
                stored, refusal = progress.destination.store(
                    batch.entries, lambda count: batch.items[count - 1].checkpoint
                )
            except CallFailed as error:
                if 400 <= error.status < 500:
                    self._in_doubt = 0
                raise
        self._imported, self._in_doubt = self._imported + stored, 0
        self._copies += stored if "SubscriptionArn" in progress.destination.members else 0
        self._entries += stored if "TopicArn" in progress.destination.members else 0
        if refusal:
            raise BadLine(batch.items[stored].number, refusal)
        self.show(f"importing: {counted(self._imported, 'message')}")


class OtherInput(CqsError):
    """Raised when the server's checkpoint was not made from these messages."""

    def __init__(self) -> None:
        super().__init__(
            "an interrupted import from the same queue had other messages. Finish that one, or say "
            "--restart, which stores the messages that both have twice"
        )


class Progress:
    """Follows an import into one destination. The constructor raises CqsError.

    The server stores a checkpoint for each queue, so that an interrupted import can continue from any machine.

    An import is known by the name of its source queue. A checkpoint has the number of messages that are stored, and a
    digest of them. A repeated import skips that many messages, but only if they have the same digest. The checkpoints
    are removed at the end, so that importing a file again adds its messages again. The first queue's checkpoint is
    removed last, and says FINISHED until then.
    """

    def __init__(self, destination: Destination, *, is_restart: bool) -> None:
        self.destination = destination
        self._count, self._digest = 0, sha256()
        if is_restart:
            destination.save("")
        self.earlier = destination.checkpoint
        """The checkpoint that an earlier run has left, until the input has reached it."""

    @property
    def checkpoint(self) -> str:
        """The count and the digest of the messages that were added so far."""
        return f"{self._count} {self._digest.hexdigest()}"

    def add(self, message: PeekedMessage) -> bool:
        """Takes the next message of the input. Returns whether an earlier run has stored it. Raises OtherInput."""
        self._count += 1
        self._digest.update(identify(message))
        was_stored = bool(self.earlier)
        if self.earlier.partition(" ")[0] == str(self._count):
            if self.earlier != self.checkpoint:
                raise OtherInput
            self.earlier = ""
        return was_stored


def finish_import(progresses: Sequence[Progress]) -> None:
    """Removes the checkpoints of an import whose input has ended. Raises OtherInput, CallFailed, or CqsError if a queue
    was purged or another import is running."""
    if not progresses:
        return
    mark = f"{FINISHED} {sha256(' '.join(one.checkpoint for one in progresses).encode()).hexdigest()}"
    if any(one.earlier not in ("", mark) for one in progresses):
        raise OtherInput
    progresses[0].destination.save(mark)
    for one in reversed(progresses):
        one.destination.save("")
