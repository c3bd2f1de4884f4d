"""Implements ImportMessages, which stores messages from another queue or server together with their history, such as
their receive counts.

Each is a new message with a new id, and retention counts from now. It keeps its encryption, the time of its arrival and
the time at which it is due. To the store, the cache and the event listeners it is an ordinary send, except that it
passes the queue's length limit. As in a move between queues, a FIFO message gets only a new sequence number: its
deduplication id is kept but not compared, since two messages that were sent more than five minutes apart may share one.
"""

from collections.abc import Sequence
from contextlib import nullcontext
from typing import NamedTuple

import msgspec

from cqs.cluster.membership import SKEW_MS_MAX
from cqs.coherence.paths.shard_router import split_by_shard
from cqs.errors import InvalidParameterValue, OutcomeUnknown, after_a_write
from cqs.model import dead_letter_reason, digests
from cqs.model.features import WHOLE_IMPORTS
from cqs.model.message import Message, is_backing_off
from cqs.model.queue import Queue, Settings
from cqs.model.sharding.routing import find_shard
from cqs.service import arrivals, message_rules
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.pools import send as pool_send
from cqs.service.topics.notification_rules import QUEUED_SIZE_MAX
from cqs.store.interface import Wanted


class Imported(msgspec.Struct, frozen=True, kw_only=True):
    """Holds a message to import, with its history. What the history lacks is 0 or None."""

    given: MessageInput
    arrived_ms: int = 0
    visible_ms: int = 0
    receive_count: int = 0
    first_receive_ms: int = 0
    source_arn: str | None = None
    is_expired: bool = False

    def is_backing_off(self, now_ms: int) -> bool:
        """Returns whether it has been received, and is not due again yet."""
        return self.receive_count > 0 and self.visible_ms > now_ms


class Part(NamedTuple):
    """Holds the messages of an import that go to one shard, and their indexes in the import."""

    shard: Queue
    indexes: Sequence[int]
    messages: list[Message]

    @property
    def addresses(self) -> list[int]:
        return [one.address for one in self.messages]


def check(given: MessageInput, settings: Settings) -> None:
    """Checks an imported message by the rules of a send. The queue's own size limit and its demand for a deduplication
    id do not apply, since they may have been set after the message was sent. It may be as large as a topic's copy."""
    for added in filter(dead_letter_reason.is_added, given.attributes):
        message_rules.check_attribute(added)
    own = dead_letter_reason.remove_failure(given.attributes)
    message_rules.check_copy(msgspec.structs.replace(given, attributes=own), _relax(settings))


def check_time(queue: Queue, one: Imported, now_ms: int) -> None:
    """Raises InvalidParameterValue if the queue can't hold the message back until it is due."""
    settings, left_ms = queue.settings, one.visible_ms - now_ms
    if left_ms >= settings.retention_ms:
        reason = f"The message is due in {left_ms // 1_000} s. Raise the queue's MessageRetentionPeriod above that."
        raise InvalidParameterValue.of(one.visible_ms, "VisibleAt", reason)
    if settings.is_fifo and left_ms > settings.delay_ms + SKEW_MS_MAX and not one.is_backing_off(now_ms):
        reason = f"The message is due in {left_ms // 1_000} s. Wait, or raise the FIFO queue's DelaySeconds to that."
        raise InvalidParameterValue.of(one.visible_ms, "VisibleAt", reason)


async def store(engine: Engine, queue: Queue, imports: Sequence[Imported], sender_id: str) -> list[str]:
    """Stores checked messages in their order and in one commit for each shard, and returns their ids. Durable when
    it returns. Raises StoreUnavailable if nothing was stored, OutcomeUnknown if that is not known, and
    UnsupportedOperation while a server runs that would lose the times of arrival."""
    return await append(engine, place(engine, queue, imports, sender_id))


def place(engine: Engine, queue: Queue, imports: Sequence[Imported], sender_id: str) -> list[Part]:
    """Gives checked messages their shards and addresses, for `append`. Raises ServiceUnavailable."""
    parts, now_ms = [], engine.clock.now_ms()
    for shard, indexes in split_by_shard(queue, [find_shard(queue, sender_id, one.given.group) for one in imports]):
        placed = zip(indexes, engine.coherence.allocate(shard, len(indexes)), strict=True)
        messages = [_build_message(shard, imports[index], address, sender_id, now_ms) for index, address in placed]
        parts.append(Part(shard, indexes, messages))
    return parts


async def append(engine: Engine, parts: Sequence[Part]) -> list[str]:
    """Stores the parts that `place` has made, and returns the ids in the order of the import. Raises as `store`."""
    if earlier := [one.address for part in parts for one in part.messages if one.arrived_ms]:
        await engine.cluster.require(WHOLE_IMPORTS)
        await arrivals.record_import(engine, parts[0].shard, max(earlier))
    stored: dict[int, str] = {}
    for part in parts:
        with after_a_write("Only some of the messages were stored.") if stored else nullcontext():
            stored.update(zip(part.indexes, await _append_part(engine, part), strict=True))
    return [stored[index] for index in range(len(stored))]


async def _append_part(engine: Engine, part: Part) -> list[str]:
    write_path, queue, messages = engine.coherence.write_path, part.shard, part.messages
    if queue.settings.is_fifo:
        await engine.coherence.fifo_path.append(queue, messages, [Wanted("", "", one) for one in part.addresses], 0)
    elif queue.pool is not None:
        results = await pool_send.append(engine, queue, messages, is_import=True)
        if errors := [one for one in results if not isinstance(one, Message)]:
            raise OutcomeUnknown(f"Only some of the messages were stored. {errors[0]}")
        return [one.message_id for one in results if isinstance(one, Message)]
    else:
        await write_path.append(queue, messages)
    return [message.message_id for message in messages]


def _relax(settings: Settings) -> Settings:
    return msgspec.structs.replace(settings, message_size_max=QUEUED_SIZE_MAX, is_content_dedup=True)


def _build_message(queue: Queue, one: Imported, address: int, sender_id: str, now_ms: int) -> Message:
    """Builds the stored form of an imported message. An expired message stays expired only if the queue moves such
    messages to its dead-letter queue; elsewhere it would be lost.

    A FIFO queue delays every message from its sent time, so that is set back by the part of the delay that is over. A
    FIFO message in its back-off has a time of its own (`is_backing_off`), and its last receive counts in this queue."""
    given, settings, is_fifo = one.given, queue.settings, queue.settings.is_fifo
    sent_ms, visible_ms, receives = now_ms, one.visible_ms if one.visible_ms > now_ms else 0, one.receive_count
    if one.is_expired and queue.dead_letters_expired:
        sent_ms, visible_ms = now_ms - settings.retention_ms, 0 if is_fifo else visible_ms
    elif is_fifo and one.is_backing_off(now_ms):
        sent_ms, receives = now_ms if is_backing_off(now_ms, visible_ms) else now_ms - 1, receives - 1
    elif is_fifo:
        visible_ms = min(visible_ms, now_ms + settings.delay_ms) if settings.delay_ms else 0
        sent_ms = (visible_ms or now_ms) - settings.delay_ms
    return Message(
        address=address,
        body=given.body,
        md5=digests.raw_of_body(given.body),
        sent_ms=sent_ms,
        visible_ms=visible_ms,
        sender_id=sender_id,
        attributes=given.attributes,
        trace_header=given.trace_header,
        group=given.group,
        dedup_id=message_rules.dedup_id_of(given, _relax(settings)) if is_fifo else None,
        source_arn=one.source_arn,
        earlier_receives=receives,
        earlier_first_ms=one.first_receive_ms,
        arrived_ms=min(one.arrived_ms, now_ms),
        is_encrypted=given.is_encrypted or settings.asks_for_encryption,
    )
