"""Redrive: when a receive meets a message that was received too often, it moves to its queue's dead-letter queue.

    take reports it dead (in flight, 30 s) ──► store.move: there first, then gone here ──► cache: remove here, put there

If the mover dies, the message stays in its queue once the lease expires, or is in both queues, but never in neither. It
keeps its id and its past receives: ReceiveMessage reports the total over all queues (SQS), while a queue's maximum
counts only its own. On a standard queue it also keeps its sent time, so that retention keeps counting. It gets a new
address, since an address is never reused.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec
import structlog

from cqs.cache.interface import Entry, Received
from cqs.errors import CqsError
from cqs.message import Attribute, Message
from cqs.queue import Queue
from cqs.service import pool_rules
from cqs.service.engine import Engine
from cqs.store.interface import Move

WAIT_S = 1.0
_log = structlog.get_logger("cqs.redrive")


async def dead_letter(engine: Engine, queue: Queue, dead: Sequence[Received]) -> bool:
    """Moves over-received messages to the dead-letter queue. If the store fails or the target has just been deleted,
    they stay and are taken again after their lease. The receive does not fail, and waits WAIT_S at most, since a move
    with an unknown outcome takes as long as the store's outage. False: the move is still in progress."""
    target = engine.registry.dead_letter_queue(queue)
    return target is None or await engine.background.wait_for("dead_letter", _move(engine, queue, target, dead), WAIT_S)


async def _move(engine: Engine, queue: Queue, target: Queue, dead: Sequence[Received]) -> None:
    transfer, last = engine.coherence.transfer, {one.address: one for one in dead}
    try:
        async with transfer.movers:
            async for messages in transfer.read_contents(queue, dead):
                now_ms = engine.clock.now_ms()
                moves = [_build_move(engine, queue, target, one, last[one.address], now_ms) for one in messages]
                await transfer.move(queue, target, moves)
    except CqsError as error:
        _log.warning("redrive_failed", queue=queue.name, count=len(dead), reason=str(error))


async def reject(engine: Engine, queue: Queue, target: Queue, reasons: Mapping[int, str]) -> None:
    """Moves the messages with these addresses, whose leases the caller holds and has stored, each with its reason as an
    attribute. Raises as `Transfer.move`."""
    last = {entry.address: entry for entry in await engine.coherence.entries.load(queue, list(reasons))}
    moves = []
    for message in await engine.store.read(queue, list(last)) if last else []:
        reason = Attribute(pool_rules.REASON, "String", (reasons[message.address] or "none given").encode())
        attributes = (*(one for one in message.attributes if one.name != reason.name), reason)
        rejected = msgspec.structs.replace(message, attributes=attributes)
        moves.append(_build_move(engine, queue, target, rejected, last[message.address], engine.clock.now_ms()))
    if moves:
        await engine.coherence.transfer.move(queue, target, moves)


def _build_move(
    engine: Engine, queue: Queue, target: Queue, message: Message, last: Received | Entry, now_ms: int
) -> Move:
    is_fifo = queue.settings.is_fifo
    dead = msgspec.structs.replace(
        message,
        sequence=pool_rules.read_sequence(message.attributes) if target.pool else 0,
        address=engine.addresses.next(engine.store.rows),
        moved_id=message.message_id,
        source_arn=queue.arn,
        visible_ms=0,
        sent_ms=now_ms if is_fifo else message.sent_ms,
        dedup_id=message.message_id if is_fifo else message.dedup_id,
        earlier_receives=message.earlier_receives + last.receive_count,
        earlier_first_ms=message.earlier_first_ms or last.first_receive_ms,
    )
    return Move(message.address, dead)
