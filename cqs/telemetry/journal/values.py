"""Turns messages, queues and intents into the plain values of the journal's records (`cqs.telemetry.journal.records`).

Of a body, only the length and the digest are kept. The digest is already known if the body has been in memory since it
was sent; a body read from the store is hashed again. Outside FIFO queues a message's `sequence` is not kept: it holds a
pool's priority and key, also after a move out of the pool.
"""

from collections.abc import Sequence
from typing import Any

from cqs.cache.interface import Received
from cqs.events import INDEX_ATTRIBUTE, RUN_ATTRIBUTE, SENDER_ATTRIBUTE, STATED_MAX, Write
from cqs.model.digests import raw_of_body
from cqs.model.message import Attribute, Message
from cqs.model.pool import Pool
from cqs.model.queue import Queue, Settings
from cqs.telemetry.audit.intent import Intent
from cqs.telemetry.journal.records import Orphan, Place, PlainIntent

_ATTRIBUTES = {RUN_ATTRIBUTE, SENDER_ATTRIBUTE, INDEX_ATTRIBUTE}


def to_place(queue: Queue) -> Place:
    return (
        queue.account,
        queue.name,
        queue.uid,
        queue.generation,
        queue.settings.is_fifo,
        queue.pool is not None,
        queue.is_single_delivery,
        queue.shard,
    )


def _restore_queue(place: Place) -> Queue:
    account, name, uid, generation, is_fifo, is_pool, is_single_delivery, shard = place
    return Queue(
        account=account,
        name=name,
        region="",
        uid=uid,
        generation=generation,
        created_ms=0,
        modified_ms=0,
        settings=Settings(is_fifo=is_fifo),
        pool=Pool() if is_pool else None,
        is_single_delivery=is_single_delivery,
        shard=shard,
    )


def flatten_intent(intent: Intent) -> PlainIntent:
    place, target = to_place(intent.queue), None if intent.target is None else to_place(intent.target)
    to_addresses, message_ids = [*intent.to_addresses], [*intent.message_ids]
    plain = str(intent.write), place, [*intent.addresses], intent.begun_ms, target, to_addresses, message_ids
    if not any(intent.invocations):
        return plain
    invocations = tuple(
        [one and (one.key if one.attempt == 1 else (one.key, one.attempt)) for one in intent.invocations]
    )
    return plain + invocations  # type: ignore[return-value]


def restore_intent(plain: Orphan) -> Intent:
    """Undoes `flatten_intent`. Of the queues, only the fields of a Place are set."""
    write, place, addresses, begun_ms, to_place, to_addresses, message_ids = plain
    target = _restore_queue(to_place) if to_place else None
    return Intent(Write(write), _restore_queue(place), addresses, begun_ms, target, to_addresses, message_ids)


def flatten_sends(queue: Queue, messages: Sequence[Message], has_digests: bool) -> list[Any]:
    values: list[Any] = []
    for one in messages:
        more = None
        if one.group or one.visible_ms or one.attributes or one.sequence or one.moved_id:
            more = _describe_order(queue, one)
            if one.visible_ms or one.moved_id:
                more |= {"visible_ms": one.visible_ms, "message_id": one.moved_id or ""}
            if given := one.attributes:
                more["attributes"] = {each.name: each.value[:STATED_MAX] for each in given if each.name in _ATTRIBUTES}
                more["attribute_bytes"] = measure_attributes(given)
        if (invocation := one.invocation) is not None:
            more = more or {}
            more["invocation"] = invocation.key if invocation.attempt == 1 else (invocation.key, invocation.attempt)
        body = one.body
        size = len(body) if body.isascii() else len(body.encode(errors="replace"))
        values += one.address, (one.md5 or _hash(body)) if has_digests and not one.is_encrypted else b"", size, more
    return values


def flatten_moves(queue: Queue, moves: Sequence[tuple[int, Message]], has_digests: bool, outcome: str) -> list[Any]:
    values: list[Any] = []
    for old, new in moves:
        *sent, more = flatten_sends(queue, [new], has_digests)
        values += old, new.sender_id, new.sent_ms, *sent, {**(more or {}), "outcome": outcome} if outcome else more
    return values


def flatten_receives(queue: Queue, received: Sequence[Received], has_digests: bool) -> list[Any]:
    values: list[Any] = []
    for one in received:
        more = None
        if one.group or one.sequence or one.is_pop:
            more = _describe_order(queue, one)
            more["is_pop"] = one.is_pop
        message = one.message
        values += (
            one.address,
            (message.md5 or _hash(message.body)) if has_digests and message and not message.is_encrypted else b"",
            one.sent_ms,
            one.receive_number,
            one.receive_count,
            one.received_ms,
            one.hidden_until_ms,
            more,
        )
    return values


def flatten_replays(queue: Queue, received: Sequence[Received], has_digests: bool) -> list[Any]:
    rows = (flatten_receives(queue, [one], has_digests) for one in received)
    return [value for *fields, more in rows for value in (*fields, (more or {}) | {"is_replay": True})]


def _describe_order(queue: Queue, one: Message | Received) -> dict[str, Any]:
    return {"tenant": one.group or "", "sequence": one.sequence if queue.settings.is_fifo else 0}


def measure_attributes(attributes: Sequence[Attribute]) -> int:
    """Estimates the bytes of the attributes without encoding them."""
    return sum([len(one.name) + len(one.data_type) + len(one.value) for one in attributes])


def _hash(body: str) -> bytes:
    """Returns the body's MD5, even if it is not valid Unicode, since a listener must never raise."""
    return raw_of_body(body if body.isascii() else body.encode(errors="replace").decode())
