"""Records in the journal how old each queue's oldest message in the store is (`cqs.events.Line.oldest_ms`), so that an
audit can tell a lost message from a waiting one. A time that is too late would be a false alarm.

The census (`cqs.node.census`) serves that purpose too, but must read every address, and is off for a sampled journal.
These records take one small read for a backlog of any size, and bound the journal that an audit of a window reads.

Each read of a queue starts where the last one ended, so that it passes over deleted messages only once. But a message
may be stored after a read has passed its address, the time-ordered id by which the store sorts it:

    send        takes the address of m ─────────────────────────► stores m, reports it
    this loop                 reads the clock, finds nothing, records                   next read: from m on

The first record does not cover m, which was reported after its time. For the next read, a standalone node learns of m
from its own journal. In a cluster the records stay LATE_MS_MAX behind, and the store finds what is later still.

A queue is read after a start, and then from each send until a record shows it empty. In a cluster the node that
maintains the caches does that. It learns of sends from marks, records that each node stores for the queues that it
sends to. With several data centres nothing is recorded: a message that one has acknowledged may be missing in the other
for any length of time.

Each round ends with a record for all queues together, which tells the audit of a time window how far back it must read.
A send may have failed to set its mark, so in a cluster that record is no later than the last pass over every queue.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

import structlog

from cqs.cluster.membership import SKEW_MS_MAX
from cqs.model import ids
from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.store.interface import LATE_MS_MAX
from cqs.telemetry.journal.journal import Journal
from cqs.util.failures import report_failure, report_progress
from cqs.util.loops import Loop

PERIOD_MS = 60_000
PAUSE_S, PAUSE_FACTOR = 0.01, 9
"""The pause before each read, and the pause after it as a multiple of the read's duration, up to PERIOD_MS."""
UNSEEN_AT_ONCE = 200
"""In a cluster, a round reads this many of the queues that have no record yet and no mark."""
PASS_MS = 1_800_000
"""In a cluster, the queues without a mark are read again after this time."""
QUEUES_AT_ONCE = 1_000
"""How many queues are handled before the event loop serves requests again."""
_log = structlog.get_logger("cqs.journal")


@dataclass(slots=True)
class _Due:
    """A queue that needs a record. It holds nothing below `start`, and may have been sent to until `sent_ms`."""

    start: int
    sent_ms: int


class OldestRecorder:
    """Writes the time of each queue's oldest stored message to the journal, for the audit. It learns of sends from the
    journal. Belongs to one engine. Its dictionaries are by the queues' uids."""

    def __init__(self, engine: Engine, journal: Journal) -> None:
        self._engine, self._journal = engine, journal
        self._due: dict[int, _Due] = {}
        self._recorded: dict[int, int] = {}
        """The address whose time was recorded last."""
        self._unseen: list[int] | None = None
        """The queues that this pass has not read, the most urgent last; None = this node has not taken up the work."""
        self._known_ms = 0
        """A queue that is not due holds nothing that was stored before `_known_ms`."""
        self._behind_ms = 0 if engine.cluster.election is None else SKEW_MS_MAX  # A failover may bring another clock.

    def build_loop(self) -> Loop:
        """Returns a loop that makes a round for each journal file, and at least one in PERIOD_MS."""
        if self._engine.cluster.homes is not None:
            _log.warning("oldest_not_recorded", reason="with several data centres only the batch audit finds a loss")
        period_s = min(PERIOD_MS, self._journal.file_age_ms) / 1_000
        return Loop("oldest", "The streaming audit may find a loss late.", self.step, period_s, self._engine.clock)

    async def step(self) -> None:
        """Records the oldest message of each queue that is due, and then of all together. A queue that can't be read
        gets no record, and is read again in the next round."""
        clock, cluster, problem = self._engine.clock, self._engine.cluster, ""
        self._take_arrivals()
        if cluster.homes is not None or not cluster.maintenance.is_held:
            self._due, self._recorded, self._unseen, self._known_ms = {}, {}, None, 0
            return
        for batch in self._split(self._list_due()):
            await clock.sleep(PAUSE_S)
            began_s = clock.monotonic_s()
            try:
                if batch and cluster.maintenance.is_held:
                    await self._record(batch)
            except Exception as error:
                problem = report_failure(error, retry_s=PASS_MS / 1_000)
            report_progress(PERIOD_MS / 1_000)
            await clock.sleep(min(PAUSE_FACTOR * (clock.monotonic_s() - began_s), PERIOD_MS / 1_000))
        if problem:
            _log.warning("oldest_not_recorded", reason=problem)
        elif self._known_ms and cluster.maintenance.is_held:
            starts_ms = (ids.ms_of(due.start) for due in self._due.values())
            self._journal.oldest_of_all(min([self._known_ms - self._behind_ms, *starts_ms]))

    def _split(self, uids: list[int]) -> list[list[int]]:
        """Returns the queues in the batches in which they are read."""
        return [uids]

    def _take_arrivals(self) -> None:
        """Makes the queues due that this node has sent to."""
        arrivals, now_ms = self._journal.take_arrivals(), self._engine.clock.now_ms()
        for uid, address in arrivals.items():
            self._add_due(uid, address, now_ms)

    def _add_due(self, uid: int, start: int, sent_ms: int) -> None:
        known = self._due.get(uid)
        self._due[uid] = _Due(start if known is None else min(start, known.start), sent_ms)

    def _list_due(self) -> list[int]:
        """Adds the queues that are unseen or marked, and forgets deleted ones."""
        engine, now_ms = self._engine, self._engine.clock.now_ms()
        for uid in self._take_unread(now_ms):
            self._add_due(uid, self._recorded.get(uid, 0), now_ms)
        for known in (self._due, self._recorded):
            for uid in known.keys() - engine.registry.uids:
                del known[uid]
        return list(self._due)

    def _take_unread(self, now_ms: int) -> list[int]:
        """Returns the queues of which this node knows too little: all at first, and none afterwards."""
        added = self._list_all() if self._unseen is None else []
        self._unseen, self._known_ms = [], now_ms
        return added

    def _list_all(self) -> list[int]:
        """Returns all queues, the active ones last."""
        return [queue.uid for queue in sorted(self._engine.registry, key=self._engine.coherence.activity.__contains__)]

    async def _record(self, uids: Sequence[int]) -> None:
        """Finds and records the oldest message of these queues. The clock is read first: the arrivals, the queues'
        shards and the store then have all that came before."""
        engine = self._engine
        read_ms = await engine.coherence.expiry.read_earlier_clock_ms() - self._behind_ms
        engine.addresses.raise_above(ids.first_at(read_ms))  # No later send is covered if the clock is set back.
        self._take_arrivals()
        starts = [(queue, self._due[queue.uid].start) for queue in await self._read_queues(uids)]
        found = {uid: address async for uid, address in engine.store.scan_oldest(starts)}
        for number, (queue, _) in enumerate(starts, 1):
            due = self._due[queue.uid]
            due.start = min(found.get(queue.uid, ids.END), ids.first_at(read_ms))
            if self._recorded.get(queue.uid) != due.start:
                self._recorded[queue.uid] = due.start
                self._journal.oldest(queue, ids.ms_of(due.start))
            if queue.uid not in found and due.sent_ms < read_ms:
                del self._due[queue.uid]
            if number % QUEUES_AT_ONCE == 0:
                await asyncio.sleep(0)

    async def _read_queues(self, uids: Sequence[int]) -> list[Queue]:
        """Reads the queues as they are now: another node may just have purged one, or given it more shards."""
        registry, queues = self._engine.registry, []
        for number, known in enumerate(filter(None, map(registry.of_uid, uids))):
            if number % QUEUES_AT_ONCE == 0:
                await asyncio.sleep(0)
            report_progress()
            current = await self._engine.coherence.registry_sync.read_current(known.key)
            if current is not None and current.uid == known.uid:
                queues.append(current)
        return queues


class ClusterOldestRecorder(OldestRecorder):
    """Learns of all nodes' sends from their marks, and passes over the other queues again and again. It reads one queue
    at a time."""

    def __init__(self, engine: Engine, journal: Journal) -> None:
        super().__init__(engine, journal)
        self._behind_ms, self._pass_began_ms = LATE_MS_MAX + SKEW_MS_MAX, 0

    def _split(self, uids: list[int]) -> list[list[int]]:
        return [[uid] for uid in uids]

    def _take_arrivals(self) -> None:
        self._journal.take_arrivals()  # The marks cover them.

    def _take_unread(self, now_ms: int) -> list[int]:
        """Returns the next queues of the pass and the marked ones, and moves `_known_ms` on when the pass ends."""
        if self._unseen is None or (not self._unseen and now_ms - self._pass_began_ms >= PASS_MS):
            self._pass_began_ms, self._unseen = now_ms, self._list_all()
        added = self._unseen[-UNSEEN_AT_ONCE:] + [queue.uid for queue in self._engine.coherence.activity.list_marked()]
        del self._unseen[-UNSEEN_AT_ONCE:]
        if not self._unseen:
            self._known_ms = self._pass_began_ms
        return added
