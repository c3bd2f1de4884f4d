"""Changes messages that are chosen by id, without receiving them. It serves ResendMessage, ChangeMessages and the
console's manual repairs.

    resend:  find ──► send (a new message, durable) ──► on request: delete the original

A crash between the two leaves both messages, never none. On a FIFO queue the copy gets a new deduplication id unless
one is given. If the copy is a duplicate of an earlier message, nothing new was sent, so the original stays. In a pool
the copy keeps its deduplication key (`cqs.key`), but is never a duplicate. The copy of a job keeps the job's id.

`change` handles each message separately. One that is gone by then, or in another state, is skipped and reported.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

import msgspec

from cqs.cache.interface import State
from cqs.errors import (
    CqsError,
    InvalidParameterValue,
    OutcomeUnknown,
    ResourceNotFound,
    UnsupportedOperation,
    after_a_write,
)
from cqs.model import ids, limits
from cqs.model.dead_letter_reason import remove_failure
from cqs.model.jobs.job_body import remove_past_expiry
from cqs.model.jobs.job_id import keep_job_id
from cqs.model.message import Attribute
from cqs.model.pool import DELIVER_AT
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.service import visibility
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput, size_of
from cqs.service.peek import Peeked, find, look_up
from cqs.service.pools import rules as pool_rules
from cqs.service.send import Sent, send_copy
from cqs.util.plural import counted

_DEDUP_BITS = 64


class Edits(msgspec.Struct, frozen=True, kw_only=True):
    """Describes how a resent copy differs from its original. A field that is None asks for no change."""

    body: str | None = None
    attributes: tuple[Attribute, ...] | None = None
    delay_ms: int | None = None
    group: str | None = None
    dedup_id: str | None = None


class Resent(msgspec.Struct, frozen=True):
    """Reports the copy that `resend` has sent, and whether the original was deleted."""

    sent: Sent
    is_original_deleted: bool
    is_duplicate: bool = False
    is_expiry_removed: bool = False
    """Whether the job's expiry was removed from the copy. It had passed, so no worker would have run an exact copy."""


async def resend(
    engine: Engine,
    source: Queue,
    target: Queue,
    message_id: str,
    edits: Edits,
    sender_id: str,
    *,
    is_original_deleted: bool = False,
) -> Resent:
    """Sends a copy to `target`, which may be `source`. Raises ResourceNotFound, and as `send`; also OutcomeUnknown,
    which says so, if the copy was sent but the original could not be deleted."""
    original = await find(engine, source, message_id, is_acting=True)
    before = engine.addresses.next(engine.store.partition_count)
    copy = _build_copy(engine, target, original, edits, is_retry=pool_rules.is_retry(original.message, source, target))
    body = copy.body if target.pool is None else remove_past_expiry(copy.body, engine.clock.now_ms())
    if pool_rules.may_be_job(source, target, engine.registry.of_arn(original.message.source_arn or "")):
        copy = msgspec.structs.replace(copy, attributes=keep_job_id(original.message, body, copy.attributes))
    replaced = original.message.address if is_original_deleted and target.key == source.key else 0
    sent = await send_copy(engine, target, msgspec.structs.replace(copy, body=body), sender_id, replaced)
    address = ids.parse(sent.message_id)
    is_new = address is not None and address > before
    if is_original_deleted and is_new:
        with after_a_write(f"It was sent to {target.name} as {sent.message_id}, but the original is still there:"):
            await discard(engine, source.with_shard(original.shard), original.message.address)
    return Resent(sent, is_original_deleted and is_new, is_duplicate=not is_new, is_expiry_removed=body != copy.body)


async def discard(engine: Engine, queue: Queue, address: int) -> None:
    """Deletes the message in any state, without a receipt handle, and archives nothing; `queue` stands for its shard.
    Idempotent. Raises StoreUnavailable, OutcomeUnknown."""
    await engine.coherence.write_path.delete(queue, [address])


def _build_copy(engine: Engine, target: Queue, original: Peeked, edits: Edits, *, is_retry: bool) -> MessageInput:
    message = original.message
    is_fifo = target.settings.is_fifo
    group = message.group if edits.group is None else edits.group
    own_id = f"resent-{engine.rng.getrandbits(_DEDUP_BITS):016x}" if is_fifo else None
    body = message.body if edits.body is None else edits.body
    kept = message.attributes if edits.attributes is None else edits.attributes
    if (
        is_retry
        or len(kept) > limits.ATTRIBUTES_MAX
        or size_of(MessageInput(body, kept)) > target.settings.message_size_max
    ):
        kept = remove_failure(kept)
    if target.pool is not None:  # these times were meant for the first send
        is_rescheduled = edits.delay_ms is not None
        outdated = {pool_rules.SEND_BEFORE, *([DELIVER_AT] if is_rescheduled else [])}
        kept = tuple(one for one in kept if one.name not in outdated or one not in message.attributes)
    return MessageInput(
        body=body,
        attributes=kept,
        delay_ms=edits.delay_ms,
        trace_header=message.trace_header,
        group=group,
        dedup_id=own_id if edits.dedup_id is None else edits.dedup_id,
        is_encrypted=message.is_encrypted,
    )


IDS_MAX = 1_000
"""The most message ids that one call may name."""


class Change(StrEnum):
    """Names what to do to each message."""

    DELETE = "delete"
    REVEAL = "reveal"
    """A message in flight becomes visible now."""
    HIDE = "hide"
    """A message in flight stays hidden for the given time, counted from now."""
    HASTEN = "hasten"
    """A delayed message becomes visible now, under a new id. Not on a FIFO queue, where a resent message is delayed
    again."""


PERMISSION_OF = {
    Change.DELETE: "DeleteMessage",
    Change.REVEAL: "ChangeMessageVisibility",
    Change.HIDE: "ChangeMessageVisibility",
    Change.HASTEN: "ResendMessage",
}
"""The permission on the queue that each change needs."""


class Miss(NamedTuple):
    """Identifies a message that was not changed. If `is_sure`, it is gone or in another state; otherwise the search
    gave up."""

    message_id: str
    is_sure: bool


async def change(
    engine: Engine, queue: Queue, message_ids: Sequence[str], what: Change, sender_id: str, hide_ms: int = 0
) -> list[Miss]:
    """Changes messages, and returns those that it missed. `sender_id` becomes the sender of messages that are sent
    again; `hide_ms` applies to HIDE. DELETE and HIDE are idempotent; a hastened message no longer exists under its old
    id. Raises UnsupportedOperation. An error before the first change is passed on. A later error becomes
    OutcomeUnknown, which says how many messages had been changed."""
    if what is Change.HASTEN and queue.settings.is_fifo:
        raise UnsupportedOperation(
            f"{queue.name} is a FIFO queue, with one delay for all messages. Shorten its DelaySeconds instead."
        )
    missed: list[Miss] = []
    for index, message_id in enumerate(message_ids):
        try:
            if not (what is Change.DELETE and await _discard_damaged(engine, queue, message_id)):
                found = await find(engine, queue, message_id, is_acting=True)
                await _change_one(engine, queue, found, what, sender_id, hide_ms)
        except ResourceNotFound as error:
            missed.append(Miss(message_id, is_sure=not error.hint))
        except InvalidParameterValue:
            missed.append(Miss(message_id, is_sure=True))
        except CqsError as error:
            if index == len(missed):
                raise
            done = (
                f"Of {counted(len(message_ids), 'message')}, {index - len(missed)} had been changed before this error"
            )
            raise OutcomeUnknown(f"{done}: {error}") from error
    return missed


async def _discard_damaged(engine: Engine, queue: Queue, message_id: str) -> bool:
    """Deletes the message at this address if it is damaged, since `find` can't return it. Returns whether it was."""
    store, address = engine.store, ids.parse(message_id.lower())
    for shard in queue.list_shards():
        if (
            address is not None
            and not await store.read(shard, [address])
            and (shard.storage_id, address) in store.damage
        ):
            await discard(engine, shard, address)
            store.damage.forget(shard.storage_id, [address])
            return True
    return False


async def _change_one(engine: Engine, queue: Queue, found: Peeked, what: Change, sender_id: str, hide_ms: int) -> None:
    if what is Change.DELETE:
        await engine.coherence.archive.delete(queue.with_shard(found.shard), [found.message.address])
    elif what is Change.HASTEN:
        await _hasten(engine, queue, found, sender_id)
    else:
        await _hide(engine, queue, found, hide_ms if what is Change.HIDE else 0)


async def _hasten(engine: Engine, queue: Queue, found: Peeked, sender_id: str) -> None:
    """Makes a delayed message visible now. A message's delay can't be shortened, so a copy is sent without one and the
    delayed message is deleted."""
    if found.state is not State.DELAYED:
        raise InvalidParameterValue("It is not delayed.")
    message_id = found.message.message_id
    await resend(engine, queue, queue, message_id, Edits(delay_ms=0), sender_id, is_original_deleted=True)


async def _hide(engine: Engine, queue: Queue, found: Peeked, hide_ms: int) -> None:
    """Sets how long a message in flight stays hidden. It uses the current lease: its holder loses or keeps the message
    as if it had changed the visibility itself."""
    address, shard = found.message.address, queue.with_shard(found.shard)
    entry = await look_up(engine, shard, address)
    if entry is None or entry.state is not State.IN_FLIGHT:
        raise InvalidParameterValue("It is not in flight.")
    receipt = Receipt(address, shard.shard_uid, entry.receive_number, engine.clock.now_ms())
    await visibility.change(engine, queue, engine.receipts.write(receipt), hide_ms)
