"""Moves messages from one queue to another, for dead-lettering, an archive or a move task.

    (FIFO target: sequences) ──► store.move ══► listener ──► cache: remove here, put there ──► wake
                                 decides

`store.move` is the deciding step. It writes to the target first and then deletes from the source; a message that is
already gone (deleted, or moved before a crash) is not moved. When its outcome is unknown, the same move with the same
new addresses is retried until the outcome is known. What the cache does not confirm after that is repaired.

The target is looked up in the store first, at each attempt, and by `store.move` again before anything leaves the
source. Each purge starts a new generation of a queue, and a message moved to an old generation would be lost:

    this node                        another node
    ─────────                        ────────────
    knows the target, generation 3
    (learns of it at its next heartbeat)
                                     purges or deletes it … acknowledged
    moves to generation 3            without the lookup: gone from the source, garbage in the target
    (frozen, or no quorum)
                                     purges or deletes it once more … acknowledged
    deletes from the source          not done: `TargetGone`
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import NamedTuple

import msgspec

from cqs.cache.interface import Entry, Received, State, Ticket
from cqs.coherence.evidence.intents import Intents
from cqs.coherence.evidence.missing import MissingMessages
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.loading.fill import Filler
from cqs.coherence.paths.shard_router import split_by_shard
from cqs.coherence.queues.activity import Activity
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.epochs import Epochs, ObservedEpoch
from cqs.coherence.state.idle import IdleQueues
from cqs.errors import CacheUnavailable, CqsError, OutcomeUnknown, QueueDoesNotExist
from cqs.model.message import Attribute, Message
from cqs.model.queue import Queue
from cqs.model.sharding.routing import find_shard
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import READ_AT_ONCE, Move, Wanted
from cqs.telemetry.audit.intent import Intent
from cqs.util.loops import retry_forever

ENTRIES_AT_ONCE = 1_000
PART_BYTES = 1 << 20
MOVERS_MAX = 4
HOLD_MS = 60_000
"""How long a message stays hidden in its source if the node that moves it, or is to remove it, dies."""
Report = Callable[[Queue, Queue, Sequence[tuple[int, Message]]], None]
"""Hears of moved messages, as `EventListener.moved` does."""


class _Moved(NamedTuple):
    target: Queue
    """The target queue as it was when the messages arrived."""
    epoch: ObservedEpoch
    arrived: list[Message]
    opened: Sequence[Intent]


class Transfer(Mechanism):
    """Takes messages from one queue and moves them to another, in the store and then in the cache. Methods raise
    CacheUnavailable, StoreUnavailable."""

    intents: Intents
    missing: MissingMessages
    activity: Activity
    registry_sync: RegistrySync
    epochs: Epochs
    filler: Filler
    updates: CacheUpdates
    idle: IdleQueues
    read_pool_sequence: Callable[[Sequence[Attribute]], int]

    def __post_init__(self) -> None:
        super().__post_init__()
        self.movers = asyncio.Semaphore(MOVERS_MAX)
        """Limits concurrent moves, and so their memory. It is held while contents are read and moved."""

    async def take(self, source: Queue, addresses: Sequence[int]) -> tuple[dict[int, int], set[int]]:
        """Hides messages of a shard from its consumers for HOLD_MS, without storing their leases. Returns the messages
        that may be moved, each with the number of its lease, and the addresses of those that were hidden already. A
        message beyond the cache's window gets no lease, and the number 0. A deleted message is in neither result."""
        await self.idle.activate(source)
        numbers = await self.cache.take_chosen(shard_of(source), addresses, HOLD_MS)
        if numbers is None:
            self.filler.start(source)
            raise CacheUnavailable(f"{source.name} is being filled")
        found = list(zip(addresses, numbers, strict=True))
        taken = {address: number for address, number in found if number}
        try:
            if uncached := [address for address, number in found if number is None]:
                taken |= dict.fromkeys(await self.store.filter_stored(source, uncached), 0)
        except CqsError:
            await self.release(source, taken)
            raise
        return taken, {address for address, number in found if number == 0}

    async def release(self, source: Queue, taken: Mapping[int, int]) -> None:
        """Makes messages ready again that were taken and not moved."""
        if tickets := [Ticket(address, number) for address, number in taken.items() if number]:
            self.waiters.wake(source.uid, await self.cache.give_back(shard_of(source), tickets), source.shard)

    def plan(self, target: Queue, message: Message, *, keeps_id: bool = True) -> Move:
        """Returns the move of a message to a new address in the target. Call it in the order of the messages."""
        moved = msgspec.structs.replace(
            message,
            address=self.shared.addresses.next(self.store.partition_count),
            moved_id=message.message_id if keeps_id else None,
            sequence=self.read_pool_sequence(message.attributes) if target.pool else 0,
            arrived_ms=0,
            invocation=None,
        )
        return Move(message.address, moved)

    async def read_contents(self, source: Queue, received: Sequence[Received | Entry]) -> AsyncIterator[list[Message]]:
        """Yields the messages of a take, in its order, in parts that end once they have PART_BYTES. Those that are no
        longer in the store are removed from the cache, and so are damaged ones, unless they stop a FIFO group."""
        part: list[Message] = []
        for start in range(0, len(received), READ_AT_ONCE):
            part += await self._read_contents(source, received[start : start + READ_AT_ONCE])
            if sum(message.weight for message in part) >= PART_BYTES:
                yield part
                part = []
        if part:
            yield part

    async def _read_contents(self, source: Queue, received: Sequence[Received | Entry]) -> list[Message]:
        known = {one.address: one.message for one in received if one.message is not None}
        wanted = [one.address for one in received if one.message is None]
        if wanted:
            known.update((message.address, message) for message in await self.store.read(source, wanted))
            vanished = [address for address in wanted if address not in known]
            if source.settings.is_fifo:
                vanished = [address for address in vanished if (source.storage_id, address) not in self.store.damage]
            if vanished:
                self.missing.report(source, vanished)
                await self.updates.remove(source, vanished)
        return [known[one.address] for one in received if one.address in known]

    async def move(
        self, source: Queue, target: Queue, moves: Sequence[Move], report: Report | None = None
    ) -> list[Message]:
        """Moves the messages in store and cache, wakes the target's long polls, and returns the messages that arrived.
        `source` stands for their shard; the target's shards, and sequence numbers if it is FIFO, are chosen here.
        Raises QueueDoesNotExist or TargetGone if the target was deleted or purged; what is still in the source stays
        there. `report` hears of the move in place of the listener."""
        report = report or self.listener.moved
        moves = await self._exclude_missing(source, moves)
        target, producer = await self.registry_sync.reread(target), str(source.shard_uid)
        numbers = [find_shard(target, producer, move.message.group) for move in moves]
        arrived = []
        for shard, indexes in split_by_shard(target, numbers) if moves else ():
            arrived += await self._move_to_shard(source, shard, [moves[index] for index in indexes], report)
        return arrived

    async def _exclude_missing(self, source: Queue, moves: Sequence[Move]) -> list[Move]:
        addresses = [move.old_address for move in moves]
        kept = set(await self.missing.exclude(source, addresses))
        await self.updates.remove(source, [address for address in addresses if address not in kept])
        return [move for move in moves if move.old_address in kept]

    async def _move_to_shard(
        self, source: Queue, target: Queue, moves: Sequence[Move], report: Report
    ) -> list[Message]:
        if target.settings.is_fifo:
            moves = await self._assign_sequences(target, moves)
        target, epoch, arrived, opened = await self._move_until_known(source, target, moves)
        new = {message.address for message in arrived}
        report(source, target, [(m.old_address, m.message) for m in moves if m.message.address in new])
        if missing := [move.old_address for move in moves if move.message.address not in new]:
            self.listener.doubtful(source, missing)  # Deleted before the move, or in the target right after it.
            self.intents.doubt(opened)
        else:
            self.intents.end(opened)
        entries = self.updates.build_entries(target, arrived)
        await self.updates.remove(source, [move.old_address for move in moves])
        await self.updates.put(target, entries, epoch)
        return arrived

    async def remove_vanished(self, source: Queue, end: int) -> None:
        """Reports the ready messages below the address `end` that a shard's cache has and the store lacks, and removes
        them. One that a pop has taken meanwhile is left to it."""
        shard, after = shard_of(source), None
        while True:
            page = await self.cache.peek(shard, State.READY, after, ENTRIES_AT_ONCE)
            addresses = [entry.address for entry in page.entries if entry.address < end]
            stored = await self.store.filter_stored(source, addresses) if addresses else set[int]()
            if gone := [address for address in addresses if address not in stored]:
                gone = [one.address for one in await self.cache.lookup(shard, gone) if one and one.state is State.READY]
                self.missing.report(source, gone)
                await self.updates.remove(source, gone)
            if (after := page.after) is None or after >= end:
                return

    async def _remove_unstored(self, source: Queue, addresses: Sequence[int]) -> None:
        """Removes from the cache those that the store lacks."""
        stored = await self.store.filter_stored(source, addresses) if addresses else set[int]()
        await self.updates.remove(source, [address for address in addresses if address not in stored])

    async def _assign_sequences(self, target: Queue, moves: Sequence[Move]) -> list[Move]:
        claims = await self.store.claim(target, [Wanted("", "", move.message.address) for move in moves], 0)
        return [
            Move(move.old_address, msgspec.structs.replace(move.message, sequence=claim.sequence))
            for move, claim in zip(moves, claims, strict=True)
        ]

    async def _move_until_known(self, source: Queue, target: Queue, moves: Sequence[Move]) -> _Moved:
        try:
            try:
                return await self._move_once(source, target, moves)
            except OutcomeUnknown:
                self.listener.doubtful(source, [move.old_address for move in moves])
                moved = await retry_forever(self.clock, "move", lambda: self._move_again(source, target, moves))
            if moved is None:
                await self._remove_unstored(source, [move.old_address for move in moves])
                raise QueueDoesNotExist
            return moved
        except asyncio.CancelledError:
            self.listener.doubtful(source, [move.old_address for move in moves])
            self.listener.doubtful(target, [move.message.address for move in moves])
            raise

    async def _move_once(self, source: Queue, target: Queue, moves: Sequence[Move]) -> _Moved:
        await self.activity.mark(target)
        await self.idle.activate(target)
        epoch = self.epochs.observe(shard_of(target))
        opened = self.intents.begin_move(source, target, moves)
        try:
            return _Moved(target, epoch, await self.store.move(source, target, moves), opened)
        except BaseException as error:
            self.intents.fail(opened, error)
            raise

    async def _move_again(self, source: Queue, target: Queue, moves: Sequence[Move]) -> _Moved | None:
        """Repeats a move, to the target as it is now. Returns None if the target was deleted."""
        try:
            target = await self.registry_sync.reread(target)
        except QueueDoesNotExist:
            return None
        return await self._move_once(source, target, moves)
