"""Decides when each shard's stored messages are counted for the journal (`cqs.node.shard_census`), so that an audit can
tell a lost message from a waiting one. `cqs.node.oldest` shows a loss only once all older messages have left the queue.

A round has limits of its own for each kind of shard, so neither a backlog nor many idle queues delay a small queue:

    a start ──► unseen ──► small ◄──► large          counted in turns, round after round
                   │        │ ▲
                   │  empty ▼ │ a send
                   └──────► idle                     not read, and takes no memory

A standalone node learns of sends from its journal. In a cluster, the node that maintains the caches counts, and learns
of sends from the marks that all nodes store. Since a mark may fail, it also reads a few idle shards in each round.

Whoever begins to count first records which queues the store has (`cqs.telemetry.audit.inventory`), since a restore or
an empty volume may have taken some. Each day lists all queues and addresses again, so that earlier days may be deleted.
The inventory names the queues whose definitions can't be read, and the others are counted without them.

With several data centres nothing is counted: a message that one has acknowledged may be missing in the other for any
length of time. Nor is it for a sampled journal, which can prove no loss.
"""

from collections import deque
from collections.abc import Iterable
from itertools import islice

import structlog

from cqs.events import NOTHING_COUNTED_MS
from cqs.model import ids
from cqs.model.queue import Queue, QueueName
from cqs.node.oldest import PAUSE_FACTOR, PERIOD_MS
from cqs.node.shard_census import ShardCensus, find_skew_ms, read_earliest_ms
from cqs.service.engine import Engine
from cqs.store.coordination import PERIOD_MS as MARK_MS
from cqs.store.interface import Unreadable
from cqs.telemetry.audit.inventory import build_inventories, encode_inventory
from cqs.telemetry.journal.journal import Journal
from cqs.util.failures import report_failure, report_progress, report_success
from cqs.util.loops import DONE, Loop, Sleep

LOOK_S = 1.0
ROUND_MESSAGES, ROUND_S = 100_000, 30.0
"""A round reads about this many messages of each kind of shard, for this time at most."""
ROUND_SHARDS, CLUSTER_ROUND_SHARDS, IDLE_SHARDS = 10_000, 500, 20
"""The most shards of a kind that a round reads: on a standalone node, in a cluster, and of a cluster's idle ones."""
REPEAT_BYTES = 32_000
"""How many bytes an average round spends on records that have not changed. They show the audit that a message has
outlasted a gap of which this node does not know."""
AFTER_GAP_S = 45.0
"""Where clocks may differ, the inventory and the census are repeated after this time, so that they are later than a
start or a gap by every clock."""
RETRY_S = 900.0
"""A failure is reported for this long, unless its shard is counted before."""
_DAY_MS, _RELIST_MS = 86_400_000, 120_000
"""All addresses are listed again this long after midnight UTC, when every server has begun a file of the new day."""
_ROUND, _INVENTORY = "round", "inventory"
"""The subjects of a round's failures, which the looks between two rounds must not clear."""
_log = structlog.get_logger("cqs.journal")


class CensusRecorder:
    """Counts the shards that may hold messages, and records until when all have been counted. Belongs to one engine.
    Shards go by their storage ids."""

    def __init__(self, engine: Engine, journal: Journal) -> None:
        self._engine, self._journal = engine, journal
        self._shards: dict[int, ShardCensus] = {}
        """The small and large shards. The one that has waited longest for its turn is first."""
        self._unseen: dict[int, None] = {}
        self._unseen_ms = 0
        """The unseen shards may have been sent to until this time."""
        self._idle_ms = 0
        """The idle shards were still empty at this time."""
        self._watched_ms = 0
        """All sends until this time are known; 0 = any shard may hold messages."""
        self._dropped = journal.dropped
        self._nodes: set[str] = set()
        self._after_gap_s = float("inf")
        self._has_inventory = False
        self._day = 0
        self._round = 0
        self._problem = ""
        self._has_failed = False
        """Whether this round has met a problem other than an unreadable definition."""
        self._recorded_ms = 0
        self._unreadable: set[QueueName] = set()

    def build_loop(self) -> Loop:
        """Returns a loop that makes a round for each journal file, at least one in PERIOD_MS, and one soon after a gap
        ends."""
        clock, journal = self._engine.clock, self._journal
        due_s, dropped, was_counting = 0.0, journal.dropped, self._is_counting

        async def look() -> Sleep | None:
            nonlocal due_s, dropped, was_counting
            if self._engine.cluster.homes is not None:
                return DONE
            is_urgent = (journal.dropped == dropped and self._notice_gap()) or self._is_counting != was_counting
            if is_urgent or clock.monotonic_s() >= due_s:
                due_s = clock.monotonic_s() + min(PERIOD_MS, journal.file_age_ms) / 1_000
                await self.step()
            dropped, was_counting = journal.dropped, self._is_counting
            return None

        return Loop("census", "An audit can't tell lost messages from waiting ones.", look, LOOK_S, clock)

    async def step(self) -> None:
        """Makes one round. A shard that can't be read gets no record, and holds back the time until which all are
        counted. The audit takes a round's record for a sign that the census works, so a round that fails leaves none
        unless it has advanced that time. Never raises."""
        if not self._is_counting:
            self._journal.take_sent_to()
            report_success(_ROUND)
            report_success(_INVENTORY)
            for storage_id in self._shards:
                report_success(storage_id)
            for key in self._unreadable:
                report_success(str(key))
            self._shards, self._unseen, self._watched_ms = {}, {}, 0
            return
        self._notice_gap()
        self._round, self._problem, self._has_failed = self._round + 1, "", False
        counted_ms = 0
        try:
            counted_ms = await self._make_round()
            report_success(_ROUND)
        except Exception as error:
            self._report(error, _ROUND)
        counted_ms = counted_ms or NOTHING_COUNTED_MS
        if not self._has_failed or counted_ms > self._recorded_ms:
            self._journal.record_counted(counted_ms)
            self._recorded_ms = counted_ms
        if self._problem:
            _log.warning("census_not_recorded", reason=self._problem)

    @property
    def _is_counting(self) -> bool:
        cluster, journal = self._engine.cluster, self._journal
        return cluster.homes is None and cluster.maintenance.is_held and not (journal.trouble or journal.is_sampled)

    def _report(self, error: Exception, subject: str | int) -> None:
        self._problem, self._has_failed = report_failure(error, subject, retry_s=RETRY_S), True

    def _leave_out(self, key: QueueName, error: Unreadable) -> None:
        """Notes a queue whose definition can't be read. Nothing more is claimed until an inventory has named it."""
        self._problem = report_failure(error, str(key), retry_s=RETRY_S)
        if key not in self._unreadable:
            self._unreadable.add(key)
            self._has_inventory = False

    async def _retry_unreadable(self) -> None:
        """Has everything counted again if an unreadable queue is served again, or gone. Raises StoreUnavailable."""
        for key in list(self._unreadable):
            try:
                if await self._engine.store.find(key) is None or self._engine.registry.has(key):
                    report_success(str(key))
                    self._unreadable.remove(key)
                    self._watched_ms = 0
            except Unreadable as error:
                self._leave_out(key, error)

    def _notice_gap(self) -> bool:
        """Has everything listed again if events were dropped or a node has gone, and returns whether it did."""
        nodes = {node.incarnation for node in self._engine.cluster.membership.others}
        are_dropped, is_node_gone = self._journal.dropped != self._dropped, bool(self._nodes - nodes)
        self._dropped, self._nodes = self._journal.dropped, nodes
        if are_dropped or is_node_gone:
            self._plan_repeat()
        elif self._engine.clock.monotonic_s() >= self._after_gap_s:
            self._after_gap_s, self._has_inventory = float("inf"), False
        else:
            return False
        for census in self._shards.values():
            census.forget_records(are_dropped=are_dropped)
        if are_dropped:
            self._watched_ms = 0
        return True

    def _plan_repeat(self) -> None:
        if find_skew_ms(self._engine):
            self._after_gap_s = self._engine.clock.monotonic_s() + AFTER_GAP_S

    async def _make_round(self) -> int:
        """Returns until when all queues are counted, or 0 if some are not yet."""
        began_ms = await read_earliest_ms(self._engine)
        await self._retry_unreadable()
        await self._watch_sends()
        self._idle_ms = began_ms
        self._relist_daily()
        if not self._has_inventory:
            await self._take_inventory(began_ms)
        for census in self._shards.values():
            rounds = census.repeat_bytes * len(self._shards) / REPEAT_BYTES
            if self._round - census.repeated_round > rounds and not census.is_in_pass:
                census.repeat(self._round)
        large = [storage_id for storage_id, census in self._shards.items() if census.is_large]
        small = [storage_id for storage_id, census in self._shards.items() if not census.is_large]
        unseen = list(self._unseen) or self._take_idle()
        for kind in (small, unseen, large):
            await self._count_all(kind, may_go_on=kind is large)
        counted_ms = min([began_ms, *(census.counted_ms for census in self._shards.values())])
        is_complete = self._has_inventory and not self._unseen and self._journal.dropped == self._dropped
        return counted_ms if is_complete else 0

    async def _take_inventory(self, read_ms: int) -> None:
        """Records the store's queues. If the store fails, it records nothing, and the next round tries again."""
        store = self._engine.store
        try:
            names, queues = await store.list_names(), await store.queues()
            for key in set(names).difference(queue.key for queue in queues):  # It was just deleted, or is damaged.
                try:
                    queues += filter(None, [await store.find(key)])
                except Unreadable as error:
                    self._leave_out(key, error)
        except Exception as error:
            self._report(error, _INVENTORY)
            return
        report_success(_INVENTORY)
        shapes = {queue.uid: (queue.generation, queue.shard_count) for queue in queues if not queue.is_history}
        for inventory in build_inventories(read_ms, shapes, ((key.account, key.name) for key in self._unreadable)):
            self._journal.record_inventory(encode_inventory(inventory))
            await self._engine.clock.sleep(0)
        self._has_inventory = True

    def _relist_daily(self) -> None:
        day = (self._engine.clock.now_ms() - _RELIST_MS) // _DAY_MS
        if day != self._day:
            self._day, self._has_inventory = day, False
            for census in self._shards.values():
                census.forget_records(are_dropped=False)

    async def _watch_sends(self, marked: Iterable[Queue] = ()) -> None:
        """Adds the marked shards and those that were sent to since the last round, or all if that is unknown."""
        engine, activity, registry = self._engine, self._engine.coherence.activity, self._engine.registry
        sent_to = list(marked)
        sent_ms = ids.ms_of(engine.addresses.next()) + find_skew_ms(engine)  # Addresses may be ahead of the clock.
        if not self._watched_ms:
            self._plan_repeat()
            self._has_inventory = False
            shards = registry.list_shards()
            self._unseen = dict.fromkeys(shard.storage_id for shard in shards)
            sent_to += [shard for shard in shards if shard in activity or shard.storage_id in self._shards]
            self._unseen_ms = sent_ms
        for queue in filter(None, map(registry.of_uid, self._journal.take_sent_to())):
            sent_to += queue.list_shards()
        self._watched_ms = engine.clock.now_ms()
        for shard in sent_to:
            self._follow(shard.storage_id).sent_ms = sent_ms

    def _follow(self, storage_id: int) -> ShardCensus:
        """Returns a shard's census, which it begins if the shard was idle or unseen."""
        if (census := self._shards.get(storage_id)) is None:
            census = self._shards[storage_id] = ShardCensus(self._engine, self._journal)
            census.repeated_round, census.sent_ms = self._round, self._unseen_ms
            census.counted_ms = 0 if storage_id in self._unseen else self._idle_ms
        self._unseen.pop(storage_id, None)
        return census

    def _take_idle(self) -> list[int]:
        """Returns the idle shards to check for sends that this node has not heard of."""
        return []

    def _get_shards_max(self) -> int:
        return ROUND_SHARDS

    async def _count_all(self, storage_ids: Iterable[int], *, may_go_on: bool) -> None:
        """Gives each shard a turn, within a round's limits. With `may_go_on`, it gets more until its pass ends."""
        clock, messages = self._engine.clock, 0
        until_s = clock.monotonic_s() + ROUND_S
        waiting = deque(islice(storage_ids, self._get_shards_max()))
        while waiting and messages < ROUND_MESSAGES and clock.monotonic_s() < until_s and self._is_counting:
            storage_id, began_s = waiting.popleft(), clock.monotonic_s()
            messages += (count := await self._count(storage_id))
            if may_go_on and count and storage_id in self._shards and self._shards[storage_id].is_in_pass:
                waiting.append(storage_id)
            report_progress(ROUND_S)
            await clock.sleep(min(PAUSE_FACTOR * (clock.monotonic_s() - began_s), ROUND_S))

    async def _count(self, storage_id: int) -> int:
        """Gives a shard a turn, and returns how many messages were read. Forgets it if it is idle, purged,
        deleted or unreadable."""
        census, shard, count = self._follow(storage_id), self._engine.registry.of_storage(storage_id), 0
        try:
            count = await census.take_turn(shard) if shard else 0
            if shard is None:
                await census.check_queue()
            report_success(storage_id)
            is_done = shard is None or census.is_idle
        except Exception as error:
            if isinstance(error, Unreadable) and census.key:
                report_success(storage_id)
                self._leave_out(census.key, error)
                is_done = True
            else:
                self._report(error, storage_id)
                is_done = False
        del self._shards[storage_id]
        if not is_done:
            self._shards[storage_id] = census
        return count


class ClusterCensusRecorder(CensusRecorder):
    """Also learns of other nodes' sends from their marks, and reads a few idle shards in each round."""

    def __init__(self, engine: Engine, journal: Journal) -> None:
        super().__init__(engine, journal)
        self._idle: list[int] = []
        """The shards that have yet to be checked for a failed mark."""

    async def _watch_sends(self, marked: Iterable[Queue] = ()) -> None:
        """Adds the shards that any node has lately sent to, and notes if marks may have been missed. Raises
        StoreUnavailable."""
        activity = self._engine.coherence.activity
        await activity.read()
        if self._engine.clock.now_ms() - self._watched_ms >= MARK_MS:
            self._watched_ms = 0
        await super()._watch_sends([*marked, *activity.list_marked()])

    def _take_idle(self) -> list[int]:
        idle = self._idle or [shard.storage_id for shard in self._engine.registry.list_shards()]
        self._idle = idle[IDLE_SHARDS:]
        return [storage_id for storage_id in idle[:IDLE_SHARDS] if storage_id not in self._shards]

    def _get_shards_max(self) -> int:
        return CLUSTER_ROUND_SHARDS
