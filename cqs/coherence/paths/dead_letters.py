"""Turns messages into dead letters: those received too often, rejected by a worker, or expired.

A dead letter keeps its id and its past receives: ReceiveMessage reports the total over all queues (SQS), while a
queue's maximum counts only its own. It gets a new address, since an address is never reused. From a standard queue it
keeps its sent time, so that retention keeps counting (SQS), unless the queue dead-letters what expires, or a pool's
worker has rejected it.

A take reports a message that was received too often as dead, and a lease keeps it hidden during the move. If the mover
dies, the message stays in its queue once the lease expires, or is in both queues, but never in neither.

    take reports it dead (in flight, 30 s) ──► store.move: there first, then gone here ──► cache: remove here, put there
"""

from collections.abc import Mapping, Sequence

import structlog
from msgspec.structs import replace

from cqs.cache.interface import Entry, Received
from cqs.coherence.entries import Entries
from cqs.coherence.paths.transfer import Transfer
from cqs.coherence.retention.expiry import Expiry
from cqs.coherence.retries.interface import Retries
from cqs.coherence.shared import Mechanism
from cqs.errors import CqsError
from cqs.model.dead_letter_reason import Failure
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.store.interface import Move
from cqs.util.failures import Work

WAIT_S = 1.0
_WORK = Work("redrive", "Messages that were received too often do not reach their dead-letter queue.", is_urgent=True)
_log = structlog.get_logger("cqs.redrive")


class DeadLetters(Mechanism):
    """Moves messages to a dead-letter queue, with their ids and past receives. Methods hold a few bodies at a time, and
    raise CacheUnavailable, StoreUnavailable, or QueueDoesNotExist or TargetGone if the target was deleted or purged.
    Some messages may have moved then."""

    entries: Entries
    expiry: Expiry
    transfer: Transfer
    retries: Retries

    async def move(
        self, queue: Queue, target: Queue, dead: Sequence[Received | Entry], failures: Mapping[int, Failure]
    ) -> None:
        """Moves the `dead` messages to `target` in this order, each with the failure for its address, if any. Damaged
        ones stay. The second copy of a retried send is discarded instead, if no receive has seen it."""
        last = {one.address: one for one in dead}
        async with self.transfer.movers:
            async for read in self.transfer.read_contents(queue, dead):
                unseen = [one for one in read if not last[one.address].receive_count]
                gone = await self.retries.discard_unneeded(queue, unseen, self.clock.now_ms())
                messages = [one for one in read if one.address not in gone]
                moves = [self._build(queue, target, m, last[m.address], failures.get(m.address)) for m in messages]
                await self.transfer.move(queue, target, moves)

    async def move_taken(self, queue: Queue, dead: Sequence[Received]) -> bool:
        """Moves the dead messages of a take, and never raises. If the store fails or the target has just been deleted,
        they stay and are taken again after their lease. It waits WAIT_S at most, since a move with an unknown outcome
        takes as long as the store's outage. Returns False if the move is still in progress."""

        async def move(target: Queue) -> None:
            try:
                await self.move(queue, target, dead, {})
            except CqsError as error:
                _log.warning("redrive_failed", queue=queue.name, count=len(dead), reason=str(error))

        target = self.registry.dead_letter_queue(queue)
        return target is None or await self.background.wait_for(_WORK, "dead_letter", move(target), WAIT_S)

    async def move_stored(self, queue: Queue, target: Queue, failures: Mapping[int, Failure]) -> None:
        """Moves the messages with these addresses, and takes their past receives from their stored leases."""
        dead = await self.entries.load(queue, list(failures))
        await self.move(queue, target, sorted(dead, key=lambda entry: entry.sequence), failures)

    def _build(
        self, queue: Queue, target: Queue, message: Message, last: Received | Entry, failure: Failure | None
    ) -> Move:
        is_fifo, attributes = queue.settings.is_fifo, message.attributes
        if failure is not None:
            attributes = failure.attach(attributes)
        left_ms = message.visible_ms - self.clock.now_ms()  # Of a message that expired before its delay ended.
        keeps_delay = not (is_fifo or last.receive_count) and 0 < left_ms < target.settings.retention_ms / 2
        is_renewed = is_fifo or self.expiry.is_dead_lettering(queue) or (queue.pool is not None and failure is not None)
        dead = replace(
            message,
            attributes=attributes,
            source_arn=queue.arn,
            visible_ms=message.visible_ms if keeps_delay else 0,
            sent_ms=self.clock.now_ms() if is_renewed else message.sent_ms,
            dedup_id=message.message_id if is_fifo else message.dedup_id,
            earlier_receives=message.earlier_receives + last.receive_count,
            earlier_first_ms=message.earlier_first_ms or last.first_receive_ms,
        )
        return self.transfer.plan(target, dead)
