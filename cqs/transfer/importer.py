"""Creates the queues and topics of an export and stores its messages."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

import msgspec

from cqs import limits
from cqs.client import CallFailed, Client
from cqs.errors import UnreadableText
from cqs.shapes.extensions import ImportEntry
from cqs.transfer import Notify
from cqs.transfer.copying import BATCH_BYTES, to_import_entry
from cqs.transfer.export_format import BadLine, End, Line, MessageLine, QueueLine, TopicLine
from cqs.transfer.import_queues import Target, create_queues, translate_arns
from cqs.transfer.import_topics import create_topics, subscribe_queues, translate_queue, warn_of_refusals
from cqs.util.plural import counted


@dataclass(eq=False)
class Importer:
    """Imports lines in their order, so that what is stored is always the first messages of the file."""

    client: Client
    show: Notify
    warn: Notify
    skip: int
    targets: Mapping[str, Target] = field(default_factory=dict)
    topic_count: int = 0
    imported: int = 0
    _seen: int = 0
    _in_doubt: int = 0
    _url: str = ""
    _batch: dict[int, ImportEntry] = field(default_factory=dict)
    """Messages for `_url` that are not sent yet, by line number."""
    _batch_bytes: int = 0

    def run(self, lines: Iterable[tuple[int, Line]]) -> None:
        """Raises BadLine or UnreadableText, once the messages before that line are stored."""
        queues: dict[int, QueueLine] = {}
        topics: dict[int, TopicLine] = {}
        try:
            for number, line in lines:
                if isinstance(line, QueueLine):
                    queues[number] = line
                    continue
                if isinstance(line, TopicLine):
                    topics[number] = line
                    continue
                if not self._seen:
                    self._create(queues, topics)
                if isinstance(line, MessageLine):
                    self._add(number, line)
                elif isinstance(line, End) and line != End(len(queues), self._seen, len(topics)):
                    has = f"{len(queues)}, {len(topics)}" if line.topics else len(queues)
                    self.warn(f"the export had {line.describe()}; this file has {has} and {self._seen}")
        except (BadLine, UnreadableText):
            self._flush()
            raise
        self._flush()
        if self.skip > self._seen:
            self.warn(
                f"--skip is {self.skip}, but the file has {counted(self._seen, 'message')}; is it the right file?"
            )

    def describe_state(self) -> str:
        doubt = f", and perhaps the next {self._in_doubt}" if self._in_doubt else ""
        resume = f"; --skip {self.skip + self.imported} continues from there" if self.skip + self.imported else ""
        repeat = ", and may repeat those" if doubt and resume else ""
        return f"{counted(self.imported, 'message')} imported{doubt}{resume}{repeat}."

    def _create(self, queues: Mapping[int, QueueLine], topics: Mapping[int, TopicLine]) -> None:
        created = create_topics(self.client, topics, self.warn)
        self.topic_count = len(created)
        translated = {number: translate_queue(queue, created) for number, queue in queues.items()}
        self.targets = create_queues(self.client, translated, self.warn)
        subscribe_queues(self.client, created, self.targets, self.warn)
        warn_of_refusals(self.client, created, self.targets, self.warn)

    def _add(self, number: int, line: MessageLine) -> None:
        self._seen += 1
        if self._seen <= self.skip:
            return
        target = self.targets.get(line.queue)
        if target is None:
            raise BadLine(number, f"the export has no queue {line.queue}")
        try:
            entry = to_import_entry(line.message)
        except ValueError as error:
            raise BadLine(number, str(error)) from error
        if source := entry.dead_letter_queue_source_arn:
            source = translate_arns(source, target, self.targets)
            entry = msgspec.structs.replace(entry, dead_letter_queue_source_arn=source)
        size = len(msgspec.json.encode(entry))
        is_full = len(self._batch) == limits.IMPORT_ENTRIES_MAX or self._batch_bytes + size > BATCH_BYTES
        if is_full or target.url != self._url:
            self._flush()
        self._url, self._batch[number] = target.url, entry
        self._batch_bytes += size

    def _flush(self) -> None:
        if not self._batch:
            return
        numbers, entries = list(self._batch), msgspec.to_builtins(list(self._batch.values()))
        self._batch, self._batch_bytes, self._in_doubt = {}, 0, len(numbers)
        try:
            answer = self.client.call("ImportMessages", QueueUrl=self._url, Entries=entries)
        except CallFailed as error:
            if 400 <= error.status < 500:
                self._in_doubt = 0
            reason = "messages need a CQS without --strict" if error.is_unknown_action else str(error)
            raise BadLine(numbers[0], reason) from error
        stored = len(answer["MessageIds"])
        self.imported, self._in_doubt = self.imported + stored, 0
        if "Failed" in answer:
            raise BadLine(numbers[stored], answer["Failed"]["Message"])
        self.show(f"importing: {counted(self.imported, 'message')}")
