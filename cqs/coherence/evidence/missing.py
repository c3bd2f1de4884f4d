"""Records in the journal the messages that a node expected in the store and did not find. Another node may have ended
them, so it is the audit that decides whether they are lost.

Each is looked up again in the background, since a read also leaves out what is damaged. After that the queue is read,
because a purge is reported only seconds after it has taken effect:

    node A                  node B                                  without reading the queue
    ──────                  ──────                                  ─────────────────────────
    purges
    waits for all nodes     finds m gone, and a new generation      records m as missing
    reports the purge                                               m was gone before the purge: lost
"""

from collections import deque
from collections.abc import Sequence

from cqs.coherence.evidence.settling import find_generation
from cqs.coherence.shared import Mechanism
from cqs.model.queue import Queue
from cqs.store.damage import Damaged
from cqs.telemetry.audit.intent import IntentLog
from cqs.util.failures import Work, isolate

BATCHES_MAX = 1_000
_WORK = Work("missing messages", "The journal does not record which messages are gone from the store.")


class MissingMessages(Mechanism):
    """Confirms and records missing messages; without a journal it reads nothing. What exceeds BATCHES_MAX, or can't be
    confirmed in an outage, is left to the census."""

    log: IntentLog | None

    def __post_init__(self) -> None:
        super().__post_init__()
        self._batches: deque[tuple[Queue, Sequence[int]]] = deque(maxlen=BATCHES_MAX)

    def report(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Takes messages that were stored once, and that a read has not returned. Never blocks and never raises."""
        if addresses and self.log is not None:
            self._batches.append((queue, addresses))
            self.background.start_in_turn(_WORK, "record_missing", self._record)

    async def exclude(self, queue: Queue, addresses: Sequence[int]) -> Sequence[int]:
        """Reports the messages that the store lacks, and returns the others. It comes before a move or an expiry, whose
        intent or event would give a lost message an end. Raises StoreUnavailable."""
        if self.log is None:
            return addresses
        try:
            stored = await self.store.filter_stored(queue, addresses)
        except Damaged:
            return addresses
        self.report(queue, [address for address in addresses if address not in stored])
        return [address for address in addresses if address in stored]

    async def _record(self) -> None:
        assert self.log is not None
        while self._batches:
            queue, addresses = self._batches.popleft()
            with isolate(queue.name, "missing_messages_unconfirmed"):
                gone = set(addresses) - await self.store.filter_stored(queue, addresses)
                if gone and await find_generation(self.store, queue) is not None:
                    self.log.record_missing(queue, sorted(gone))
