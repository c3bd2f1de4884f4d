"""Deletes the messages of a queue that has an archive, by moving them there.

    move those that are stored ══► reported as deleted and archived ──► delete the others in the ordinary way

The others were deleted before, are damaged, or have no archive to go to. Their ordinary delete also notices a purge by
another node. An archived message keeps its id and content, and names its source. Its sent time is that of the delete.

A node moves one batch of a shard at a time. So the new addresses follow the order of its deletes, and the second of two
concurrent deletes finds nothing to move. Cassandra has no transaction for a move, so there two nodes may each archive
the same message, and so may the repeat of a delete whose node died half-way.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from operator import attrgetter

import structlog
from msgspec.structs import replace

from cqs.coherence.entries import Entries
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.paths.transfer import Report, Transfer
from cqs.coherence.paths.write_path import WritePath
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.errors import CqsError, OutcomeUnknown, QueueDoesNotExist, ServiceUnavailable
from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import Move, TargetGone
from cqs.util.coalescer import SerialCoalescer
from cqs.util.failures import Work

BATCH_MAX = 256
BATCHES_AT_ONCE = 16
"""Limits the contents in memory. Dead letters and move tasks have a limit of their own, so they hold up no delete."""
ATTEMPTS_MAX = 3
"""How often a move is tried while its archive is being purged or replaced."""
WAIT_S = 20.0
"""How long a delete waits for its move. A move with an unknown outcome lasts as long as the store's outage."""
_WORK = Work("archive", "Deleted messages do not reach their archive.", is_urgent=True)
_log = structlog.get_logger("cqs.archive")


class Archive(Mechanism):
    """Deletes as `WritePath` does, with the same contracts, and keeps the messages of a queue that has an archive."""

    entries: Entries
    registry_sync: RegistrySync
    marks: DirtyMarks | None
    transfer: Transfer
    updates: CacheUpdates
    write_path: WritePath

    def __post_init__(self) -> None:
        super().__post_init__()
        self._batches = SerialCoalescer(BATCH_MAX)
        self._slots = asyncio.Semaphore(BATCHES_AT_ONCE)
        self._without_archive: set[QueueName] = set()
        """The queues whose missing archive has been logged."""

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> Queue:
        """Deletes messages of one shard. Returns the queue as it is now. After an error, some may have been deleted."""
        if (key := queue.archive_key) is not None:
            run = partial(self._move_in_time, queue, key)
            moved, _ = await self._batches.call((queue.storage_id, key), addresses, run)
            addresses = [address for address in addresses if address not in moved]
        return await self.write_path.delete(queue, addresses) if addresses else queue

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> list[Queue | CqsError]:
        """Deletes each part by itself. Returns each queue as it is now, or what failed for it."""

        async def try_delete(queue: Queue, addresses: Sequence[int]) -> Queue | CqsError:
            try:
                return await self.delete(queue, addresses)
            except CqsError as error:
                return error

        return await asyncio.gather(*(try_delete(*part) for part in parts))

    async def _move_in_time(self, queue: Queue, key: QueueName, addresses: Sequence[int]) -> set[int]:
        """Returns the addresses of the messages that it has archived, once no node delivers them any more. After
        WAIT_S it raises OutcomeUnknown, and the move goes on alone."""
        outcome: set[int] | CqsError = OutcomeUnknown(
            f"The move to {key.name} is unfinished. Delete the message again."
        )

        async def move() -> None:
            nonlocal outcome
            try:
                outcome = await self._move(queue, key, list(dict.fromkeys(addresses)))
            except CqsError as error:
                outcome = error

        await self.background.wait_for(_WORK, "archive", move(), WAIT_S)
        if isinstance(outcome, CqsError):
            raise outcome
        if await self.updates.remove(queue, list(outcome)) is None and self.marks:
            await self.marks.publish_deletes(shard_of(queue))
        return outcome

    async def _move(self, queue: Queue, key: QueueName, addresses: Sequence[int]) -> set[int]:
        """Moves the messages, and returns the addresses of those that arrived."""
        moved: set[int] = set()
        report = partial(self._report, moved, self.clock.now_ms())
        for _ in range(ATTEMPTS_MAX):
            with suppress(QueueDoesNotExist, TargetGone):
                if target := await self._find(queue, key):
                    await self._move_stored(queue, target, addresses, report)
                break
        else:
            raise ServiceUnavailable(f"The archive {key.name} is being purged or replaced. Delete the message again.")
        return moved

    async def _find(self, queue: Queue, key: QueueName) -> Queue | None:
        """Returns the archive. If there is none, it logs that once."""
        target = self.registry.get(key) or await self.registry_sync.read_current(key)
        if target is not None:
            self._without_archive.discard(queue.key)
        elif queue.key not in self._without_archive:
            self._without_archive.add(queue.key)
            _log.error("archive_missing", queue=queue.name, account=queue.account, archive=key.name)
        return target

    async def _move_stored(self, queue: Queue, target: Queue, addresses: Sequence[int], report: Report) -> None:
        stored = await self.entries.load(queue, addresses)
        if queue.settings.is_fifo:
            stored.sort(key=attrgetter("sequence"))
        async with self._slots:
            async for messages in self.transfer.read_contents(queue, stored):
                await self.transfer.move(queue, target, [self._build(queue, target, one) for one in messages], report)

    def _report(
        self, moved: set[int], begun_ms: int, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]
    ) -> None:
        if addresses := [address for address, _ in messages]:
            moved.update(addresses)
            self.listener.deleted(source, addresses, begun_ms if source.settings.is_fifo else 0)
            self.listener.archived(source, target, messages)

    def _build(self, queue: Queue, target: Queue, message: Message) -> Move:
        kept = replace(
            message,
            source_arn=queue.arn,
            sent_ms=self.clock.now_ms(),
            visible_ms=0,
            dedup_id=message.message_id if queue.settings.is_fifo else message.dedup_id,
        )
        return self.transfer.plan(target, kept)
