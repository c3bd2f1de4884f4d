"""Stores and reads the entries of a topic's history. An entry is a published message, under the address of its publish.

Entries are the messages of an internal queue (`Topic.as_history`), which only the store knows. No registry, cache or
journal has it, so a history is never filled, counted or received from. Its storage id is the topic's, so on a FIFO
topic the write of an entry is also the confirmation of its claim: the history has each message that counts, once.

Functions raise StoreUnavailable, and those that write also OutcomeUnknown.
"""

from collections.abc import AsyncIterator, Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cqs.coherence.sequence_order import Batch, sort_by_sequence
from cqs.model import ids
from cqs.model.message import Attribute, Message
from cqs.model.queue import Queue
from cqs.model.topic import Notification, Topic
from cqs.service.engine import Engine
from cqs.service.topics.envelope import Envelope
from cqs.service.topics.registry import CompiledTopic
from cqs.store.dedup import SEQUENCE_MS_SHIFT
from cqs.store.interface import Stored

DETAILS = "AWS.cqs.publish"
"""The name of an entry's last attribute, which holds its `Details`. No publisher may use a name with this prefix."""
IN_USE = "histories"
"""The name of a checkpoint that exists once the store has had a history."""
SETTLED_MS = 30_000
"""How long after the time in its address an entry is taken to be stored, whichever node's clock gave that time."""
READ_COUNT_MAX, READ_BYTES_MAX = 100, 4 << 20
"""The limits of the entries that are read together."""


class Details(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds the parts of a publish for which a message has no field."""

    subject: str | None = None
    texts: dict[str, str] = {}
    base_url: str = ""
    joined_ms: int = 0
    """`Topic.last_joined_ms` as the publish knew it. It made no copy for a subscription that joined later."""


class Place(NamedTuple):
    """Tells where an entry is, and about how many bytes it has. Places sort in the order of publishing: by `sequence`,
    which is the entry's sequence number, or one made from its time if that is higher, as on a standard topic."""

    sequence: int
    address: int
    size: int = 0


_decode_details = msgspec.json.Decoder(Details).decode


def build(topic: Topic, envelope: Envelope, address: int, joined_ms: int) -> Message:
    """Returns the entry of a message. An entry has no delay, so the field of the delay holds its size, which a scan
    then tells without reading its body."""
    given = envelope.notification
    details = msgspec.json.encode(Details(given.subject, given.texts, envelope.base_url, joined_ms))
    return Message(
        address,
        given.message,
        ids.ms_of(address),
        envelope.raw_size + len(details),
        topic.account,
        (*given.attributes, Attribute(DETAILS, "Binary", details)),
        given.trace_header,
        given.group,
        given.dedup_id,
        envelope.sequence,
    )


def split_details(entry: Message) -> tuple[Message, Details]:
    """Returns the entry with only the attributes that were published, and its details."""
    return replace(entry, attributes=entry.attributes[:-1]), _decode_details(entry.attributes[-1].value)


def restore(entry: Message) -> Envelope:
    """Returns the message as it was published, without recipients."""
    message, details = split_details(entry)
    notification = Notification(
        message=message.body,
        subject=details.subject,
        attributes=message.attributes,
        group=message.group,
        dedup_id=message.dedup_id,
        trace_header=message.trace_header,
        texts=details.texts,
    )
    return Envelope(
        notification,
        base_url=details.base_url,
        raw_size=entry.visible_ms,
        message_id=entry.message_id,
        sent_ms=entry.sent_ms,
        sequence=entry.sequence,
    )


async def create_queue(engine: Engine, compiled: CompiledTopic) -> None:
    """Makes sure that the catalogue has the history's queue, without which the store would take the entries for
    garbage. Await this before a write."""
    if not compiled.has_history_queue:
        async with engine.topics.locks[compiled.topic.uid]:
            if not compiled.has_history_queue:
                queue = compiled.topic.as_history()
                if await engine.store.find(queue.key) is None:
                    await engine.store.replace_checkpoint(IN_USE, "", "in use")
                    await engine.store.create(queue)
                compiled.has_history_queue = True


async def append(engine: Engine, history: Queue, new: Sequence[Message], *, is_retry: bool = False) -> None:
    """Stores entries durably. A retry leaves alone those that are there: its bytes may differ, and Cassandra would
    merge the checksum of one attempt with the contents of the other."""
    if is_retry:
        stored = await engine.store.filter_stored(history, [one.address for one in new])
        if not (new := [one for one in new if one.address not in stored]):
            return
    await engine.metrics.store.of("append").measure(engine.store.append(history, new))


def find_start(engine: Engine, topic: Topic, since_ms: int = 0) -> int:
    """Returns the lowest address of the entries that were published since this time, and are still kept. The first
    entries may come from a node whose clock is behind that of the node which began the history."""
    assert topic.history is not None
    first_ms = since_ms if since_ms > topic.history.since_ms else topic.history.since_ms - engine.cluster.skew_ms
    return ids.first_at(max(0, first_ms, engine.clock.now_ms() - topic.history.retention_ms))


def locate(stored: Stored) -> Place:
    sequence = max(stored.sequence, ids.ms_of(stored.address) << SEQUENCE_MS_SHIFT)
    return Place(sequence, stored.address, stored.visible_ms)


async def scan(engine: Engine, topic: Topic, start: int, end: int) -> AsyncIterator[list[Place]]:
    """Yields the places with start ≤ address < end, in pages and in address order. It reads nothing before `start`."""
    queue, exhaustive_scan = topic.as_history(), engine.scans.exhaustive_scan
    if start < (end := min(end, ids.END)):
        async for page in (exhaustive_scan or engine.store.scan)(queue, start, end):
            yield list(map(locate, page))


async def scan_in_order(
    engine: Engine, topic: Topic, start: int, end: int, last: Place, *, is_final: bool
) -> AsyncIterator[Batch[Place]]:
    """Yields the places of `scan` that come after `last`, in the order of publishing. Unless `is_final`, it leaves out
    those that an entry with a later address may precede."""

    async def list_rest(start: int, last: Place) -> AsyncIterator[Batch[Place]]:
        async for page in scan(engine, topic, start, end):
            yield Batch([one for one in page if one[:2] > last[:2]], page[-1].address + 1 if page else start)
        yield Batch([], ids.END if is_final else max(start, end))

    while start < ids.END:
        async for batch in sort_by_sequence(list_rest(start, last)):
            start, last = batch.next, batch.messages[-1] if batch.messages else last
            yield batch
        if not is_final:
            return


def count_readable(places: Sequence[Place], count_max: int = READ_COUNT_MAX) -> int:
    """Returns how many of the first places may be read together, which is at least one if there is any."""
    size = 0
    for count, one in enumerate(places[:count_max]):
        if (size := size + one.size) > READ_BYTES_MAX and count:
            return count
    return min(len(places), count_max)


async def read(engine: Engine, topic: Topic, addresses: Sequence[int]) -> list[Message]:
    """Returns the entries in the given order, without those that are gone or damaged, or whose publish is in doubt."""
    queue = topic.as_history()
    if topic.is_fifo:
        confirmed = await engine.scans.filter_confirmed(queue, addresses)
        addresses = [one for one in addresses if one in confirmed]
    return await engine.store.read(queue, addresses) if addresses else []
