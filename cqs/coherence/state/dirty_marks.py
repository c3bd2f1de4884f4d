"""Warns all nodes of a cluster that a shard's cache may be wrong.

When the cache does not confirm a change, the node writes a record called a dirty mark to the store. While a shard is
marked, its cache is suspect: every node checks messages against the store before it delivers them.

    node A                                 store                         node B
    ──────                                 ─────                         ──────
    store.delete(m) ═════════════════════► gone
    cache.remove(m) … no response
    mark(shard, m …) ════════════════════► marked ── each POLL_S ──────► checks what it takes of the shard with the
    responds to its client                                               store: m is gone, so B removes it
    … m2, m3: covered, nothing written
    the cache is back: repair m, m2, m3
    the cache has all of its leases ─────► mark removed ───────────────► trusts the cache again
    dies before that                                                     a leader drops the shard, which is refilled

B trusts the cache until it has read the mark. So a delete, like a change of visibility, is acknowledged only when the
mark is visible to every node:

    node A                                 node B
    ──────                                 ──────
    deletes m, delivered by A              reads the marks at r
    mark ════════════════════════════════► takes m from the cache unchecked until r + FRESH_S, and no longer:
    waits FRESH_S from here on             its last read is too old by then, or it has seen this mark,
    responds to its client                 and either way B checks m with the store: m is gone

At most the first delete of an outage waits. A node that can't reach the cache serves from the store only once its mark
is visible (`try_publish`), and responds empty until then; otherwise B would deliver the same messages.

A frozen node may have been declared dead and its mark removed. So a node relies on its mark only if it has read the
marks within LEASE_S, which is sooner than it can be declared dead; a mark that is gone is written again:

    node A                                 store                         node B
    ──────                                 ─────                         ──────
    mark ════════════════════════════════► marked
    frozen …                                                             A is dead: drops the shard, removes the mark
    wakes, deletes m: "covered"                                          m … trusts the cache: m is delivered
                                           without the read

There is one mark per node, shard and outage. It covers the addresses of the next COVER_MS, and all old ones once it is
widened, so an outage costs a write or two instead of one per message. It stays until nothing is dirty, and for LINGER_S
after the cache has the leases that this node gave from the store (`fallback_leases`). A receive that lasts longer than
that checks the store with or without a mark:

    node A                                 cache                         node B
    ──────                                 ─────                         ──────
    has delivered m from the store         m is ready ─────────────────► takes m, and is slow
    copies its lease ────────────────────► m is hidden
    LINGER_S later: removes the mark                                     sees no mark; unchecked, m is delivered twice
"""

import asyncio
import contextlib
import math
from collections.abc import Iterable, Sequence
from weakref import WeakValueDictionary

import structlog

from cqs.cluster.membership import LEASE_S
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.errors import CqsError, after_a_write
from cqs.model import ids
from cqs.model.sharding.shard import Shard, shard_of
from cqs.store.coordination import DirtyMark
from cqs.util.coalescer import SerialCoalescer
from cqs.util.failures import report_failure
from cqs.util.loops import Loop, Sleep

COVER_MS = 600_000
FRESH_S = 1.0
"""A node trusts the cache only if it has read the marks within this time."""
POLL_S = 0.25
"""The pause between two reads of the marks. It is longer if the last read took longer."""
IDLE_AFTER_S, IDLE_POLL_S = 2.0, 0.6
"""A node that has not needed the marks for a while lets them get this old, which is still fresh for its next receive.
With the read of each heartbeat, that makes two reads a second."""
LINGER_S = 3.0
"""How long a mark stays after the last receive served from the store under it, and after `prolong`."""
REMOVED_AT_ONCE = 32
_log = structlog.get_logger("cqs.marks")


class DirtyMarks(Mechanism):
    """Warns other nodes, through marks in the store, that a shard's cache may be wrong, and reads their warnings. Times
    are of the monotonic clock. Unless stated otherwise, coroutines raise StoreUnavailable, OutcomeUnknown."""

    dirty: DirtySet
    fallback_leases: FallbackLeases

    def __post_init__(self) -> None:
        super().__post_init__()
        self.own: dict[Shard, DirtyMark] = {}
        """The marks that this incarnation (run) of this node has stored."""
        self.foreign: dict[tuple[int, int], list[DirtyMark]] = {}
        """By storage id and shard: marks of other nodes and earlier incarnations, as of the last read."""
        self._strays: list[DirtyMark] = []
        """Marks of this incarnation, as of the last read, whose write or removal had an unknown outcome."""
        self._read_s = float("-inf")
        """When the last read of all marks began."""
        self._needed_s = float("-inf")
        """When `is_suspect` was last asked."""
        self.heartbeat_s = float("-inf")
        """When the last successful heartbeat began. Without one, nodes that count this one as dead may serve its shards
        from other cache servers (`cqs.cluster.server_lists`)."""
        self._visible_s: dict[Shard, float] = {}
        """From when every node has seen this node's mark, or trusts no cache at all."""
        self._used_s: dict[Shard, float] = {}
        """When this node last served the shard from the store because the cache was unreachable, or `prolong` ran."""
        self._has_polled = False
        self._writing: WeakValueDictionary[int, asyncio.Lock] = WeakValueDictionary()
        """By storage id, held while a mark is written, or a stray one is removed."""
        self._reads = SerialCoalescer()
        self.dirty.warn = self._try_cover

    def __contains__(self, shard: Shard) -> bool:
        """Returns whether any node has marked the shard, as of the last read."""
        return shard in self.own or (shard.storage_id, shard.number) in self.foreign

    def count_shards(self) -> int:
        """Returns how many shards any node has marked, as of the last read."""
        return len(self.foreign.keys() | {(shard.storage_id, shard.number) for shard in self.own})

    def prolong(self, shard: Shard) -> None:
        """Keeps this node's mark, if there is one, for LINGER_S from now."""
        if shard in self.own:
            self._used_s[shard] = self.clock.monotonic_s()

    def is_suspect(self, shard: Shard, taken_s: float = math.inf) -> bool:
        """Returns whether messages taken from the shard's cache must be checked against the store: it is marked, may
        be, or may have been when their take began at `taken_s`."""
        now_s = self._needed_s = self.clock.monotonic_s()
        if now_s - taken_s >= LINGER_S and not shard.is_fifo:
            return True
        is_marked = bool(self.own or self.foreign) and shard in self
        return is_marked or now_s - self._read_s >= FRESH_S or now_s - self.heartbeat_s >= LEASE_S

    def is_outdated(self) -> bool:
        """Returns whether the marks are too old to trust any cache."""
        return self.clock.monotonic_s() - self._read_s >= FRESH_S

    async def catch_up(self) -> None:
        """Waits for a newer read of the marks, for FRESH_S at most. All receives share it. If each checked its messages
        instead, a store that is slow for a moment would stay slow for as long as consumers ask. Never raises."""
        with contextlib.suppress(CqsError, TimeoutError):
            await asyncio.wait_for(self._read_if_older(FRESH_S), FRESH_S)

    async def _try_cover(self, shard: Shard, addresses: Sequence[int]) -> None:
        """Marks these addresses. Never raises: the client's success stands, and a mark that can't be written now is
        written later."""
        try:
            await self._cover(shard, addresses)
        except CqsError as error:
            _log.warning("mark_postponed", reason=str(error))

    async def try_publish(self, shard: Shard) -> bool:
        """Marks the shard if need be. Returns whether every node checks its cache against the store by now, so that
        this node may serve it from the store."""
        await self._read_if_older(LEASE_S)
        if shard not in self.own:
            await self._cover(shard, (0, 0))
        now_s = self.clock.monotonic_s()
        if not shard.is_fifo:  # The store serves no FIFO queue, and a mark that lingers would only stop it.
            self._used_s[shard] = now_s
        return self._visible_s.get(shard, now_s) <= now_s

    async def publish(self, shard: Shard) -> None:
        """Marks the shard, and returns when every node checks its cache against the store."""
        if not await self.try_publish(shard):
            await self.wait_until_visible(shard)

    async def publish_deletes(self, shard: Shard) -> None:
        """Returns when no node delivers the deleted messages that the cache may still hold. Raises OutcomeUnknown."""
        with after_a_write(
            "The message was deleted, but the other nodes could not be told and may still deliver it. Delete it again."
        ):
            await self.publish(shard)

    async def wait_until_visible(self, shard: Shard) -> None:
        """Returns when every node has seen this node's mark, if there is one. Never raises."""
        visible_s = self._visible_s.get(shard)
        if visible_s is not None and (left_s := visible_s - self.clock.monotonic_s()) > 0:
            await self.clock.sleep(left_s)

    def build_loop(self) -> Loop:
        effect = "Receives are slow, since they are checked against the store."
        return Loop("dirty marks", effect, self._poll, POLL_S, self.clock, first_s=0)

    async def _poll(self) -> Sleep:
        """Reads the marks if they are needed, or the last read is IDLE_POLL_S old. While the store is unreachable,
        every shard is suspect and nothing is delivered, so a failed read is repeated at the usual pace."""
        began_s = self.clock.monotonic_s()
        is_idle = self._has_polled and not self.own and began_s - self._needed_s >= IDLE_AFTER_S
        if is_idle and (left_s := round(self._read_s + IDLE_POLL_S - began_s, 3)) > 0:
            return Sleep(min(left_s, POLL_S))
        self._has_polled = True
        try:
            await self._read_if_older(0)
        except CqsError as error:
            report_failure(error)
        return Sleep(max(POLL_S, self.clock.monotonic_s() - began_s))

    async def read(self) -> None:
        """Reads all marks once."""
        me = self.cluster.membership.me.incarnation
        began_s = self.clock.monotonic_s()
        found = await self.cluster.coordination.dirty_marks()
        if began_s < self._read_s:
            return
        self._read_s = began_s
        before, self.foreign = self.foreign, {}
        stored = {_to_key(mark) for mark in found if mark.node == me}
        for shard, own in list(self.own.items()):
            was_written_before = began_s >= self._visible_s[shard] - FRESH_S
            if was_written_before and _to_key(own) not in stored:
                self._forget(shard)
        own_keys = set(map(_to_key, self.own.values()))
        self._strays = [mark for mark in found if mark.node == me and _to_key(mark) not in own_keys]
        for mark in found:
            if mark.node != me:
                self.foreign.setdefault((mark.storage_id, mark.shard), []).append(mark)
        for storage_id, number in before:
            if (storage_id, number) not in self.foreign:
                self._wake_receives(storage_id)

    async def step(self) -> None:
        """Brings this node's marks up to date, and cleans up after dead nodes. It runs once per heartbeat."""
        for shard in self.dirty.list_shards():
            if shard not in self.own and self.registry.of_storage(shard.storage_id) is not None:
                await self._cover(shard, (0, 0))
        await self.remove_unneeded()
        await self.read()
        await self._remove_strays()
        if self.cluster.maintenance.is_held:
            await self._take_over()

    async def remove_unneeded(self, *, is_stopping: bool = False) -> None:
        """Removes this node's marks that protect nothing any more."""
        now_ms = self.clock.now_ms()
        idle_s = self.clock.monotonic_s() - (0 if is_stopping else LINGER_S)
        shards = list(self.own)
        for start in range(0, len(shards), REMOVED_AT_ONCE):
            unneeded = []
            for shard in filter(self.own.__contains__, shards[start : start + REMOVED_AT_ONCE]):
                is_needed = shard in self.dirty or self.fallback_leases.get_active(shard, now_ms)
                if not is_needed and self._used_s.get(shard, idle_s) <= idle_s:
                    unneeded.append(self.own[shard])
                    self._forget(shard)
            await asyncio.gather(*map(self.cluster.coordination.repaired, unneeded))

    async def _remove_strays(self) -> None:
        """Removes this node's stored marks that it no longer tracks. A stray mark would keep the shard suspect on all
        other nodes until this one stops."""
        for mark in self._strays:
            async with self._writing.setdefault(mark.storage_id, asyncio.Lock()):
                if _to_key(mark) not in map(_to_key, self.own.values()):
                    await self.cluster.coordination.repaired(mark)

    async def _cover(self, shard: Shard, addresses: Iterable[int]) -> None:
        low, high = min(addresses), max(addresses)
        await self._read_if_older(LEASE_S)
        if self._is_covered(shard, low, high):
            return
        async with self._writing.setdefault(shard.storage_id, asyncio.Lock()):
            if self._is_covered(shard, low, high):
                return
            before, now_ms = self.own.get(shard), self.clock.now_ms()
            mark = DirtyMark(
                storage_id=shard.storage_id,
                shard=shard.number,
                node=self.cluster.membership.me.incarnation,
                since_ms=before.since_ms if before is not None else now_ms,
                low_address=low if before is None else 0,
                high_address=max(high, ids.first_at(now_ms + COVER_MS)),
            )
            await self.cluster.coordination.mark_dirty(mark)
            self.own[shard] = mark
            self._visible_s.setdefault(shard, self.clock.monotonic_s() + FRESH_S)

    def _is_covered(self, shard: Shard, low: int, high: int) -> bool:
        mark = self.own.get(shard)
        return mark is not None and mark.low_address <= low and high <= mark.high_address

    async def _read_if_older(self, age_s: float) -> None:
        """Reads the marks if their last read is that old, also after the one that is under way."""

        async def read(ages_s: Sequence[float]) -> None:
            if self.clock.monotonic_s() - self._read_s >= min(ages_s):
                await self.read()

        if self.clock.monotonic_s() - self._read_s >= age_s:
            await self._reads.call(None, [age_s], read)

    def _forget(self, shard: Shard) -> None:
        for by_shard in (self.own, self._visible_s, self._used_s):
            by_shard.pop(shard, None)
        self._wake_receives(shard.storage_id)

    def _wake_receives(self, storage_id: int) -> None:
        """Wakes the receives of a FIFO shard that has no mark left. A FIFO queue delivers again when its last mark is
        gone, and no message need come to wake its receives."""
        queue = self.registry.of_storage(storage_id)
        if queue is not None and queue.settings.is_fifo and shard_of(queue) not in self:
            self.waiters.wake_all(queue.uid)

    def _list_abandoned(self) -> list[DirtyMark]:
        membership, homes = self.cluster.membership, self.cluster.homes
        return [
            mark
            for marks in self.foreign.values()
            for mark in marks
            if membership.is_dead(mark.node) and (homes is None or homes.is_over(mark))
        ]

    async def _take_over(self) -> None:
        """Drops the shards that dead nodes left unrepaired, so that they are refilled. Nodes send a heartbeat before
        they mark anything, so a node is dead if it is missing from the members read after the marks."""
        membership, marks = self.cluster.membership, self._list_abandoned()
        if marks:
            await membership.refresh()
        for mark in [mark for mark in marks if membership.is_dead(mark.node)]:
            queue = self.registry.of_storage(mark.storage_id)
            if queue is not None:
                try:
                    await self.cache.drop(shard_of(queue), keeps_pops=True)
                except Exception as error:
                    _log.info("take_over_postponed", queue=queue.name, reason=report_failure(error, queue.name))
                    continue
                _log.warning("shard_of_a_dead_node_dropped_to_be_filled", queue=queue.name, life=mark.node)
            await self.cluster.coordination.repaired(mark)


def _to_key(mark: DirtyMark) -> tuple[int, int, int]:
    """Returns a mark's key, which is unique within one incarnation of a node."""
    return mark.storage_id, mark.shard, mark.since_ms
