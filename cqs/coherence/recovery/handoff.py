"""Lets a node that can't reach a cache server ask another node to repair the cache. This request is a handoff.

It lists the addresses of the dirty messages, whose changes the cache did not confirm. The server's owner, the first
serving node by name that reaches it, does the repair.

    node A, partitioned                      store                     node B, which owns the server
    ───────────────────                      ─────                     ─────────────────────────────
    store.append(m) ═══════════════════════► m
    cache.put(m) … no response: dirty
    each heartbeat: "addresses: m …" ──────► announcement ───────────► reads m ── there: puts it; gone: removes it
    m is clean, unless dirty again ◄──────── announcement ◄─────────── confirms

So messages sent through A can be received through B by the next heartbeat, however long the partition lasts. What is
not confirmed is handed off again: the announcement may have failed, or B may have died before it acted. Until then A's
mark, its warning in the store that the cache may be wrong, stays, and a FIFO queue delivers nothing. If a shard is
dirty as a whole, B drops it, so that it is refilled.
"""

from collections.abc import Iterable, Sequence

import structlog

from cqs.cluster.membership import NODE_TTL_MS
from cqs.coherence.loading.fill import Filler
from cqs.coherence.recovery.repair import Repair
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_set import DirtySet
from cqs.errors import CacheUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.coordination import Announcement
from cqs.util.failures import report_failure

REPAIR, REPAIRED = "addresses", "addresses told"
DROP, DROPPED = "shard", "shard dropped"
"""Kinds of announcements; nodes of other versions read them."""
_NOT_DELETED = "+"
"""Precedes an address that the sender has not deleted."""
_CONFIRMATIONS = {REPAIR: REPAIRED, DROP: DROPPED}
BATCH, BATCHES_MAX = 500, 20
"""Addresses per announcement, and announcements per shard and heartbeat."""
REPEAT_S = NODE_TTL_MS / 1_000
"""How long a handoff waits for its confirmation before it is repeated. An owner that died before it confirmed is known
to be dead by then."""
_log = structlog.get_logger("cqs.handoff")


class Handoff(Mechanism):
    """Asks other nodes to repair a cache that this one can't reach, and does such repairs for them. Methods raise
    StoreUnavailable, OutcomeUnknown."""

    dirty: DirtySet
    filler: Filler
    repair: Repair

    async def send(self) -> None:
        """Hands off what is dirty on the cache servers that only this node can't reach."""
        cluster = self.cluster
        me = cluster.membership.me.incarnation
        for shard in self.dirty.list_shards():
            if not cluster.membership.is_partitioned_from(cluster.locate(shard)):
                continue
            if self.dirty.is_whole(shard):
                sequence = self.dirty.hand_off_whole(shard, self.clock.monotonic_s(), REPEAT_S)
                if sequence:
                    await cluster.coordination.announce(Announcement(DROP, f"{me}/{shard.storage_id}/{sequence}/"))
                continue
            for _ in range(BATCHES_MAX):
                number, addresses = self.dirty.hand_off(shard, BATCH, self.clock.monotonic_s(), REPEAT_S)
                if not addresses:
                    break
                deleted = self.dirty.filter_deleted(shard, addresses)
                words = " ".join(f"{one:x}" if one in deleted else f"{_NOT_DELETED}{one:x}" for one in addresses)
                await cluster.coordination.announce(Announcement(REPAIR, f"{me}/{shard.storage_id}/{number}/{words}"))

    async def apply(self, announcements: Iterable[Announcement]) -> None:
        """Carries out other nodes' handoffs for the servers that this node owns, and records confirmations of its
        own."""
        cluster = self.cluster
        for one in announcements:
            if one.kind not in (REPAIR, REPAIRED, DROP, DROPPED):
                continue
            sender, storage_id, number, words = one.subject.split("/")
            queue = self.registry.of_storage(int(storage_id))
            if queue is None:
                continue
            shard = shard_of(queue)
            if one.kind in _CONFIRMATIONS:
                if cluster.membership.owns(cluster.locate(shard)) and await self._carry_out(queue, one.kind, words):
                    subject = f"{sender}/{storage_id}/{number}/"
                    await cluster.coordination.announce(Announcement(_CONFIRMATIONS[one.kind], subject))
            elif sender == cluster.membership.me.incarnation:
                confirm = self.dirty.confirm_handoff if one.kind == REPAIRED else self.dirty.clean_shard
                confirm(shard, int(number))

    async def _carry_out(self, queue: Queue, kind: str, words: str) -> bool:
        """Drops or repairs a shard for another node. Returns False if it failed for this queue. Other announcements do
        not wait for it, since it is handed off again."""
        if kind == DROP:
            return await self._drop(queue)
        return await self._reconcile(queue, words.split())

    async def _drop(self, queue: Queue) -> bool:
        try:
            await self.cache.drop(shard_of(queue), keeps_pops=True)
        except CacheUnavailable:
            return False
        _log.warning(
            "shard_dropped_to_be_filled",
            queue=queue.name,
            reason="a node that could not reach the cache changed many of the queue's messages",
        )
        self.filler.start(queue)
        return True

    async def _reconcile(self, queue: Queue, words: Sequence[str]) -> bool:
        addresses = [int(word, 16) for word in words]
        deleted = {int(word, 16) for word in words if not word.startswith(_NOT_DELETED)}
        try:
            await self.repair.reconcile(queue, addresses, deleted)
        except CacheUnavailable:
            self.dirty.add(shard_of(queue), deleted, is_deleted=True)
            await self.dirty.record_unconfirmed(shard_of(queue), addresses)
        except Exception as error:
            report_failure(error, queue.name)
            return False
        return True
