"""Stores exported entries in a topic's history, each with the id, time and sequence number of its publish.

An entry's address keeps the millisecond of its publish, since replays and expiry go by that. But SQLite and PostgreSQL
have one row for each millisecond and counter, in all queues together. So the rest of the address is derived from the
entry's id and the topic, and the entry takes the first of its SLOTS counters that is free:

    counter      = an offset of the topic + SLOTS * the counter of the id + the slot
    incarnation  = the next bits of the id, which keep the order, then a digest of the topic and the rest of the id

A repeat finds the entries that are stored already, and so adds none twice.
"""

from collections.abc import Sequence
from hashlib import sha256

import msgspec
from msgspec.structs import replace

from cqs.cluster.membership import SKEW_MS_MAX
from cqs.errors import InvalidParameter, InvalidParameterValue, OutcomeUnknown
from cqs.model import ids, limits
from cqs.model.message import Message
from cqs.model.topic import Notification, Topic
from cqs.service.engine import Engine
from cqs.service.history import entries, upkeep
from cqs.service.import_messages import Imported
from cqs.service.message_rules import MessageInput
from cqs.service.topics import notification_rules, topics
from cqs.service.topics.envelope import Envelope
from cqs.store.dedup import SEQUENCE_MS_SHIFT
from cqs.store.interface import ADDRESS_TAKEN

SLOTS = 64
_COUNTERS = 1 << ids.COUNTER_BITS
_DIGEST_BITS = 26


class ImportedEntry(Imported, frozen=True, kw_only=True):
    """Holds a checked entry, which still has the address of its publish."""

    entry: Message


def check(topic: Topic, given: MessageInput, id_text: str, sequence: int, base_url: str, now_ms: int) -> ImportedEntry:
    """Checks an exported entry by the rules of a publish, apart from the topic's own size limit. `base_url` is this
    server's, which replayed envelopes then name. Raises InvalidParameterValue."""
    if (address := ids.parse(id_text)) is None:
        raise InvalidParameterValue.of(id_text[:100], "PublishedId", "Must be the id that CQS gave the message.")
    if max(ids.ms_of(address), sequence >> SEQUENCE_MS_SHIFT) > now_ms + SKEW_MS_MAX:
        raise InvalidParameterValue("The entry's id or sequence number is from the future. Check the clocks.")
    if topic.is_fifo != bool(sequence):
        raise InvalidParameterValue("An entry must have a sequence number if its topic is FIFO, and only then.")
    text = next((one.value for one in given.attributes if one.name == entries.DETAILS), b"{}")
    if len(text) > notification_rules.QUEUED_SIZE_MAX or len(given.trace_header or "") > limits.TRACE_HEADER_MAX:
        raise InvalidParameterValue("The entry's texts or its trace header are too long.")
    try:
        details = msgspec.json.decode(text, type=entries.Details)
        published = Notification(
            message=given.body,
            subject=details.subject,
            attributes=tuple(one for one in given.attributes if one.name != entries.DETAILS),
            group=given.group,
            dedup_id=given.dedup_id,
            trace_header=given.trace_header,
            texts=details.texts,
        )
        relaxed = replace(topic, attributes={**topic.attributes, "MaximumMessageSize": str(limits.MESSAGE_SIZE_MAX)})
        (checked,) = notification_rules.check_all(relaxed, [replace(published, message=given.body or " ")])
    except (ValueError, RecursionError, InvalidParameter) as error:
        raise InvalidParameterValue(f"The entry is no published message: {error}") from error
    published, size = replace(checked, message=given.body), notification_rules.measure(checked)
    entry = entries.build(topic, Envelope(published, base_url=base_url, raw_size=size, sequence=sequence), address, 0)
    return ImportedEntry(given=given, entry=replace(entry, is_encrypted=given.is_encrypted))


async def begin_earlier(engine: Engine, topic: Topic, since_ms: int) -> None:
    """Makes the history begin at this time, unless it begins earlier. Raises as `topics.edit`."""

    def change(current: Topic) -> Topic:
        if current.history is None or current.history.since_ms <= since_ms:
            return current
        return replace(current, history=replace(current.history, since_ms=since_ms))

    if change(topic) is not topic:
        await topics.edit(engine, topic, change)


async def store(engine: Engine, topic: Topic, imports: Sequence[ImportedEntry]) -> None:
    """Stores the entries that the history lacks and that have not expired. Raises StoreUnavailable, OutcomeUnknown."""
    assert topic.history is not None
    queue, oldest_ms = topic.as_history(), engine.clock.now_ms() - topic.history.retention_ms
    left = {one.entry.address: one.entry for one in imports if one.entry.sent_ms >= oldest_ms}
    if not left:
        return
    await begin_earlier(engine, topic, ids.ms_of(min(left)))
    for address in await engine.store.filter_stored(queue, list(left)):  # It was published to this very topic.
        del left[address]
    for slot in range(SLOTS):
        placed = {_derive_address(topic, one, slot, engine.store.partition_count): one for one in sorted(left)}
        stored = await engine.store.filter_stored(queue, list(placed)) if placed else set()
        if missing := [
            replace(left[first], address=address, moved_id=ids.text_of(first))
            for address, first in placed.items()
            if address not in stored
        ]:
            try:
                await entries.append(engine, queue, missing)
            except OutcomeUnknown as error:
                if ADDRESS_TAKEN not in str(error):
                    raise
            stored = await engine.store.filter_stored(queue, list(placed))
        if not (left := {first: left[first] for address, first in placed.items() if address not in stored}):
            await upkeep.forget_count(engine, topic)
            return
    raise OutcomeUnknown(f"The store has no free address for the entry {ids.text_of(min(left))}.")


def _derive_address(topic: Topic, first: int, slot: int, partition_count: int) -> int:
    ms, (turn, counter) = ids.ms_of(first), divmod(ids.key_of(first) % _COUNTERS * SLOTS, _COUNTERS)
    offset = _COUNTERS // 4 + _digest(topic.uid) % (_COUNTERS // 4)
    (partition,) = ids.list_first_partitions(ms, ms, partition_count)
    order = ids.tail_of(first) >> (ids.PARTITION_BITS + _DIGEST_BITS)
    tail = partition << ids.INCARNATION_BITS | order << _DIGEST_BITS | _digest(topic.uid, ids.tail_of(first), turn)
    return ids.pack(ms * _COUNTERS + (offset + counter + slot) % _COUNTERS, tail)


def _digest(*numbers: int) -> int:
    return int.from_bytes(sha256(repr(numbers).encode()).digest()) % (1 << _DIGEST_BITS)
