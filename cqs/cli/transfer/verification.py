"""Checks that the lines of an export fit together, and are as they were written. It calls no server."""

from collections import Counter
from collections.abc import Iterable, Iterator
from hashlib import sha256

from cqs.cli.transfer import Notify
from cqs.cli.transfer.copying import digest_attributes, to_import_entry
from cqs.cli.transfer.export_format import (
    BadLine,
    ContentLine,
    CopyLine,
    End,
    EntryLine,
    Line,
    MessageLine,
    QueueLine,
    TopicLine,
    identify,
)
from cqs.model import digests
from cqs.model.limits import QUEUE_NAME
from cqs.shapes.extensions import PeekedMessage

_IF_EDITED = "If it was edited on purpose, say --no-verify"


def check_lines(lines: Iterable[tuple[int, Line]], *, warn: Notify | None = None) -> Iterator[tuple[int, Line]]:
    """Yields each line that it has checked, and raises BadLine at the first that is wrong. With `warn` the export may
    have been edited: checksums are ignored, and counts that differ only cause a warning."""
    queues: set[str] = set()
    histories: set[str] = set()
    counts: Counter[type] = Counter()
    digest = sha256()
    for number, line in lines:
        counts[type(line)] += 1
        if isinstance(line, QueueLine):
            if not QUEUE_NAME.fullmatch(line.name):
                raise BadLine(number, f"{line.name[:100]!r} is not a valid name of a queue")
            if line.name in queues:
                raise BadLine(number, f"a second queue named {line.name}")
            queues.add(line.name)
        elif isinstance(line, MessageLine) and line.queue not in queues:
            raise BadLine(number, f"the export has no queue {line.queue}")
        elif isinstance(line, TopicLine) and line.has_entries:
            histories.add(line.name)
        elif isinstance(line, EntryLine) and line.topic not in histories:
            raise BadLine(number, f"the export has no topic {line.topic} with a history")
        elif isinstance(line, ContentLine):
            digest.update(identify(line.message))
            try:
                to_import_entry(line.message)
            except ValueError as error:
                raise BadLine(number, str(error)) from error
            if warn is None and (part := _find_change(line.message)):
                raise BadLine(number, f"the checksum of the message's {part} is wrong. {_IF_EDITED}")
        elif isinstance(line, End):
            found = End(counts[QueueLine], counts[MessageLine], counts[TopicLine], counts[CopyLine], counts[EntryLine])
            if found.to_counts() != line.to_counts():
                difference = f"the export had {line.describe()}, but this file has {found.describe()}"
                if warn is None:
                    raise BadLine(number, f"{difference}. {_IF_EDITED}")
                warn(difference)
            elif warn is None and line.digest not in ("", digest.hexdigest()):
                raise BadLine(number, f"the export had other messages, or another order. {_IF_EDITED}")
        yield number, line


def _find_change(message: PeekedMessage) -> str:
    """Returns the part of the message whose checksum is wrong, or an empty string. Exports of CQS 0.3.0 have no
    checksum of attributes."""
    if digests.raw_of_body(message.body).hex() != message.md5_of_body:
        return "body"
    is_same = not message.md5_of_message_attributes or message.md5_of_message_attributes == digest_attributes(message)
    return "" if is_same else "attributes"
