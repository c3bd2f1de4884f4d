"""Moves messages from one queue to another, for a redrive or a move task.

    (FIFO target: sequences) ──► store.move ══► witness ──► cache: remove here, put there ──► wake
                                 decides

`store.move` is the deciding step. It writes to the target first and then deletes from the source; a message that is
already gone (deleted, or moved before a crash) is not moved. When its outcome is unknown, the same move with the same
new addresses is retried until the outcome is known. What the cache does not confirm after that is repaired.

The target is looked up in the store first, at each attempt, and by `store.move` again before anything leaves the
source. A message moved to an old generation of the target would be lost:

    this node                        another node
    ─────────                        ────────────
    knows the target, generation 3
    (learns of it at its next beat)
                                     purges or deletes it … acknowledged
    moves to generation 3            without the lookup: gone from the source, garbage in the target
    (frozen, or no quorum)
                                     purges or deletes it once more … acknowledged
    deletes from the source          not done: `TargetGone`
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import msgspec

from cqs.cache.interface import Received
from cqs.errors import OutcomeUnknown, QueueDoesNotExist
from cqs.message import Message
from cqs.queue import Queue
from cqs.service import confirm, lookup
from cqs.service.engine import Engine
from cqs.service.entries import new_entries
from cqs.service.epochs import Known
from cqs.sharding.shard import shard_of
from cqs.store.interface import Move, Wanted
from cqs.util.retry import Pause, insist


async def carry(engine: Engine, source: Queue, target: Queue, moves: Sequence[Move], pause: Pause) -> list[Message]:
    """Moves the messages in store and cache, wakes the target's long polls, and returns the messages that arrived. A
    FIFO target's messages get their sequence numbers here. Raises StoreUnavailable; QueueDoesNotExist or TargetGone if
    the target was deleted or purged, and what is still in the source stays there."""
    target = await lookup.renewed(engine, target)
    if target.settings.is_fifo and moves:
        moves = await _in_order(engine, target, moves)
    target, known, arrived = await _move_surely(engine, source, target, moves, pause)
    new = {message.address for message in arrived}
    engine.listener.moved(source, target, [(m.old_address, m.message) for m in moves if m.message.address in new])
    entries = new_entries(engine, target, arrived)
    await confirm.remove(engine, source, [move.old_address for move in moves])
    await confirm.put(engine, target, entries, known)
    return arrived


async def _in_order(engine: Engine, target: Queue, moves: Sequence[Move]) -> list[Move]:
    claims = await engine.store.claim(target, [Wanted("", "", move.message.address) for move in moves], 0)
    return [
        Move(move.old_address, msgspec.structs.replace(move.message, sequence=claim.sequence))
        for move, claim in zip(moves, claims, strict=True)
    ]


async def _move_surely(
    engine: Engine, source: Queue, target: Queue, moves: Sequence[Move], pause: Pause
) -> tuple[Queue, Known, list[Message]]:
    """The target as it was when the messages arrived, the epoch of its shard before that, and those messages."""
    try:
        try:
            return await _move(engine, source, target, moves)
        except OutcomeUnknown:
            moved = await insist(pause, "move", lambda: _move_again(engine, source, target, moves))
        if moved is None:
            await _forget_moved(engine, source, moves)
            raise QueueDoesNotExist
        return moved
    except asyncio.CancelledError:
        engine.listener.doubtful(source, [move.old_address for move in moves])
        engine.listener.doubtful(target, [move.message.address for move in moves])
        raise


async def _move(
    engine: Engine, source: Queue, target: Queue, moves: Sequence[Move]
) -> tuple[Queue, Known, list[Message]]:
    known = engine.epochs.of(shard_of(target))
    return target, known, await engine.store.move(source, target, moves)


async def _move_again(
    engine: Engine, source: Queue, target: Queue, moves: Sequence[Move]
) -> tuple[Queue, Known, list[Message]] | None:
    """None: the target was deleted."""
    try:
        target = await lookup.renewed(engine, target)
    except QueueDoesNotExist:
        return None
    return await _move(engine, source, target, moves)


async def _forget_moved(engine: Engine, source: Queue, moves: Sequence[Move]) -> None:
    addresses = [move.old_address for move in moves]
    left = {message.address for message in await engine.store.read(source, addresses)}
    await confirm.remove(engine, source, [address for address in addresses if address not in left])


async def contents(engine: Engine, source: Queue, received: Sequence[Received]) -> list[Message]:
    """The messages of a take, in its order. Those that are no longer in the store are removed from the cache."""
    known = {one.address: one.message for one in received if one.message is not None}
    wanted = [one.address for one in received if one.message is None]
    if wanted:
        known.update((message.address, message) for message in await engine.store.read(source, wanted))
        vanished = [address for address in wanted if address not in known]
        if vanished:
            await engine.cache.remove(shard_of(source), vanished)
    return [known[one.address] for one in received if one.address in known]
