"""Keeps this node's registry of queues in step with the other nodes.

The registry is the node's copy of all queues in memory. An announcement is a notice to all nodes, passed through the
store. Each change gives a queue a new version, and each purge a new generation, whose messages are stored apart.

    node A                                  store                     node B
    ──────                                  ─────                     ──────
    store.save (version 4) ═════════════════► 4
    announce "queue a/orders uid 4" ════════► announcement
    responds to its client                                            next heartbeat: receives it, knows 3 ── reads 4

An announcement carries the version, so a node reads nothing for changes that it already knows. A node that was away for
too long reads all queues. A queue whose record can't be read stays as the node knows it, and holds up nothing else.

A node may die between its write and its announcement. So it also announces a change before it writes, and the others
re-read the queue at each heartbeat until they find it changed, for EXPECTED_S at most.

A message that is written to a purged or deleted generation is never read. Nodes may see different copies of a cache, so
the cache can't prevent that. Instead, a node's view of a queue is a lease, which ends SYNC_MS after its read began.
Whoever retires a generation waits that long after the store has confirmed the announcement. A node without the lease
reads the queue again before it acknowledges a send:

    node A                                  store                       node B, whose heartbeats are late
    ──────                                  ─────                       ─────────────────────────────────
                                            generation 3 ─────────────► the lease begins
    purges, announces ════════════════════► generation 4
    waits SYNC_MS, responds                                             the lease ends
                                                                        a send: append to 3, and its cache has 3
                                            generation 4 ─────────────► refuses (503)

A node that finds no other heartbeat in the store does not wait. So a lease also ends when its node's heartbeat may have
expired.
"""

import contextlib
from collections.abc import Iterable
from functools import partial

import structlog
from msgspec.structs import replace

from cqs.cluster.membership import HEARTBEAT_MS, LEASE_S
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.errors import CacheUnavailable, OutcomeUnknown, ServiceUnavailable, StoreUnavailable
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.shard import Shard, shard_of
from cqs.store.coordination import Announcement
from cqs.store.interface import Unreadable
from cqs.util.aio import run_concurrently
from cqs.util.coalescer import SerialCoalescer
from cqs.util.token_bucket import TokenBuckets

CHANGING, CHANGED, GONE = "queue changing", "queue", "queue gone"
"""Kinds of announcements; nodes of other versions read them."""
SYNC_MS = 2 * HEARTBEAT_MS
EXPECTED_S = 30.0
RECENT_MS = 60_000
"""How long a deletion makes a create of its name wait. That allows for slow writes and for clocks that differ."""
READS = 16
"""How many queues are read from the store at a time."""
LOOKUPS_A_SECOND, LOOKUPS_BURST = 100, 200
"""Each lookup of an unknown name costs a read of the store. Beyond this rate a node responds that the queue does not
exist, which can be wrong only until its next heartbeat."""
_ANY_VERSION = 1 << 62
_log = structlog.get_logger("cqs.registry")


class ClusterRegistrySync(RegistrySync):
    """Announces this node's changes of queues, and applies those of other nodes to the registry. Methods that read
    raise StoreUnavailable; those that announce never raise, unless they say so."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._lookups = TokenBuckets(LOOKUPS_A_SECOND, LOOKUPS_BURST)
        self._reads = SerialCoalescer()
        self._synced_s = float("-inf")
        """When the last read of announcements began that has been applied, by the monotonic clock."""
        self._read_s: dict[QueueName, float] = {}
        """When the last read of each queue began, for the queues that were read after `_synced_s`."""
        self._expected: dict[str, float] = {}
        """Subjects of changes that were announced beforehand, and until when to look for them."""
        self._unread: set[QueueName] = set()
        """The queues that may have changed, and whose record could not be read since."""
        self._alive_from_s = self._alive_until_s = float("-inf")
        """The span in which the store has this node's heartbeat without a break."""

    async def _look_up(self, key: QueueName) -> Queue | None:
        if self._lookups.take("node", self.clock.now_ms()):
            return None
        return await self._refresh(key)

    async def read_current(self, key: QueueName) -> Queue | None:
        """Returns the queue of that name as it is now, even if another node changed, purged or deleted it a moment
        ago. Concurrent calls share a read."""
        await self._reads.call(key, (), lambda _: self._refresh(key))
        return self.registry.get(key)

    def is_stale(self, key: QueueName) -> bool:
        """Returns whether another node may have acknowledged a purge or deletion of the queue that this node has
        missed."""
        now_s, read_s = self.clock.monotonic_s(), self._read_s.get(key, self._synced_s)
        is_leased = self._alive_from_s <= read_s and now_s < self._alive_until_s and now_s - read_s < SYNC_MS / 1_000
        router = self.cluster.router
        return not is_leased or key in self._unread or (router is not None and now_s >= router.leased_until_s)

    def may_be_retired(self, queue: Queue) -> bool:
        """Returns whether a write to this generation needs `check_not_purged`. The registry may have caught up since
        the caller took the queue from it."""
        return self.is_stale(queue.key) or self.registry.of_storage(queue.storage_id) is None

    def record_heartbeat(self, began_s: float) -> None:
        """Records that the store has confirmed a heartbeat that began at this monotonic time."""
        if (now_s := self.clock.monotonic_s()) >= self._alive_until_s:
            self._alive_from_s = now_s
        self._alive_until_s = began_s + LEASE_S

    async def announce_changed(self, queue: Queue) -> None:
        """Announces that the queue is new or has a new version."""
        await self._announce(CHANGED, queue, queue.version)

    async def announce_changing(self, queue: Queue) -> None:
        """Announces that this version of the queue is about to be replaced."""
        await self._announce(CHANGING, queue, queue.version)

    async def announce_retiring(self, queue: Queue, *, is_deletion: bool = False) -> None:
        """Announces that this version of the queue is about to be purged, or any version deleted. Raises
        StoreUnavailable unless the store confirms it: if this node then died, the others would never learn of it."""
        await self._announce_now(build_announcement(queue, CHANGING, _ANY_VERSION if is_deletion else queue.version))

    async def announce_gone(self, queue: Queue) -> None:
        """Announces that the queue was deleted."""
        await self._announce(GONE, queue, queue.version)

    async def announce_in_doubt(self, queue: Queue) -> None:
        """Announces that the outcome of a change, purge or deletion is unknown: all nodes, including this one, re-read
        the queue at their next heartbeat."""
        await self._announce(CHANGED, queue, _ANY_VERSION)

    async def _announce(self, kind: str, queue: Queue, version: int) -> None:
        await self.cluster.announcements.publish(build_announcement(queue, kind, version))

    async def _announce_now(self, announcement: Announcement) -> None:
        try:
            await self.cluster.coordination.announce(announcement)
        except OutcomeUnknown as error:
            raise StoreUnavailable("The store did not confirm the notice to the other nodes. Try again.") from error

    async def retire_earlier(self, queue: Queue, *, is_gone: bool = False) -> None:
        """Returns when no node acknowledges a send to what had the queue's name before it, or with `is_gone` to the
        queue itself. The store must have that purge or deletion, whichever node made it. Raises StoreUnavailable."""
        await self._announce_now(build_announcement(queue, GONE if is_gone else CHANGED, queue.version))
        if await self.has_peers():
            await self.wait_until_synced()

    async def retire_deleted(self, queue: Queue, retired_ms: int = 0) -> int:
        """Waits until no node sends to a deleted queue of this name, and returns the time of the last deletion. It does
        not wait again for the deletion at `retired_ms`."""
        dropped_ms = await self.store.dropped_ms(queue.key)
        if dropped_ms != retired_ms and self.clock.now_ms() - dropped_ms < RECENT_MS:
            await self.retire_earlier(queue)
        return dropped_ms

    async def has_peers(self) -> bool:
        """Returns whether another node may hold a lease. Heartbeats of another data centre may not have arrived."""
        cluster = self.cluster
        if cluster.homes is not None:
            return True
        try:
            return any(
                one.incarnation != cluster.membership.me.incarnation for one in await cluster.coordination.nodes()
            )
        except StoreUnavailable:
            return True

    async def wait_until_synced(self) -> None:
        """Returns when every node has applied the announcements that the store has now, or has lost its lease."""
        await self.clock.sleep(SYNC_MS / 1_000)

    async def check_not_purged(self, queue: Queue) -> None:
        """Checks after a send that it did not go to a purged generation. Raises ServiceUnavailable if it did, and
        QueueDoesNotExist if the queue is gone."""
        if (await self.reread(queue)).storage_id != queue.storage_id:
            raise ServiceUnavailable(f"{queue.name} was purged while this was sent. Send it again.")

    async def finish_purge(self, queue: Queue) -> None:
        """Waits, after a delete that found nothing, until no node delivers from a generation that was purged just now.

        node A                                     node B, which has not heard of the purge
        ──────                                     ────────────────────────────────────────
        purges: generation 4; B's cache keeps 3
                                                   delivers m from 3
        deletes m in 4: nothing, acknowledged
                                                   without this, delivers m again
        """
        is_recent = queue.generation > 0 and abs(self.clock.now_ms() - queue.purged_ms) < 2 * SYNC_MS
        if is_recent and await self.has_peers():
            await self.drop_cached(replace(queue, generation=queue.generation - 1))
            await self.wait_until_synced()

    async def apply(self, announcements: Iterable[Announcement], began_s: float) -> None:
        """Updates the registry from all announcements that a read begun at `began_s` found."""
        changed: dict[QueueName, None] = {}
        doubted: set[QueueName] = set()
        for one in announcements:
            if one.kind == CHANGING:
                self._expected[one.subject] = began_s + EXPECTED_S
            if one.kind not in (CHANGED, GONE):
                continue
            account, name, uid, version = one.subject.split("/")
            if int(version) == _ANY_VERSION:
                doubted.add(QueueName(account, name))
            known = self.registry.get(QueueName(account, name))
            if known is None or known.uid != int(uid):
                if one.kind == CHANGED:
                    changed[QueueName(account, name)] = None
            elif one.kind == GONE:
                await self.forget(known)
            elif self._may_be_outdated(known, int(version)):
                changed[known.key] = None
        changed |= dict.fromkeys(self._list_expected(began_s))
        await run_concurrently([partial(self._refresh_or_log, key, key in doubted) for key in changed], READS)
        self._synced_s = began_s
        self._read_s.clear()

    def _list_expected(self, now_s: float) -> list[QueueName]:
        """Returns the queues whose announced change this node has not found yet."""
        keys = []
        for subject, until_s in list(self._expected.items()):
            account, name, uid, version = subject.split("/")
            known = self.registry.get(QueueName(account, name))
            if now_s >= until_s:
                del self._expected[subject]
            if known is not None and known.uid == int(uid) and known.version <= int(version):
                keys.append(known.key)
        return keys

    def _may_be_outdated(self, known: Queue, version: int) -> bool:
        """Returns whether an announced version may differ from the known queue. Two data centres that change a queue at
        the same time create the same version of it, and the store keeps the later write."""
        return known.version < version if self.cluster.homes is None else known.version <= version

    async def reload(self) -> None:
        """Reads all queues."""
        before = {queue.uid for queue in self.registry}
        found = {queue.uid: queue for queue in await self.store.queues()}
        missing = [queue.key for queue in self.registry if queue.uid in before and queue.uid not in found]
        await run_concurrently([partial(self._refresh_or_log, key) for key in missing], READS)
        for queue in found.values():
            await self._register(self.registry.get(queue.key), queue)

    async def _refresh_or_log(self, key: QueueName, may_return: bool = False) -> None:
        try:
            await self._refresh(key, may_return)
        except Unreadable as error:
            self._unread.add(key)
            _log.error("queue_not_read", queue=key.name, reason=str(error))

    async def _refresh(self, key: QueueName, may_return: bool = False) -> Queue | None:
        """Reads a queue from the store into the registry, and returns it. With `may_return` it also accepts one that
        this node took for gone, which another data centre may have kept."""
        before, began_s, discards = self.registry.get(key), self.clock.monotonic_s(), self.registry.discard_count
        found = await self.store.find(key)
        if may_return and found is not None:
            self.registry.readmit(found, discards)
        known = self.registry.get(key)
        if known is not None and (found is None or found.uid != known.uid):
            if known is not before:  # A concurrent read brought it, which may be newer or older than this one.
                return await self._refresh(key)
            await self.forget(known)
        if found is not None:
            await self._register(known, found)
        self._read_s[key] = began_s
        self._unread.discard(key)
        return self.registry.get(key)

    async def _register(self, known: Queue | None, found: Queue) -> None:
        self.registry.put(found)
        if known is None or known.uid != found.uid:
            return
        if known.generation != self.registry.get_newest(known).generation:
            await self.drop_cached(known)
        if known.version < found.version or (known.version == found.version and known != found):
            await self._redelay(known, found)
            self.waiters.wake_all(found.uid)

    async def _redelay(self, known: Queue, found: Queue) -> None:
        """Applies a FIFO queue's changed delay to its cached messages. Messages that this node sent to a FIFO queue
        with the old delay would be overtaken by later ones. A data centre that is not the queue's home sent none, and
        the home receives the same announcement."""
        if found.settings.is_fifo and found.settings.delay_ms != known.settings.delay_ms:
            for shard in map(shard_of, found.list_shards()):
                if self.cluster.homes is None or self.cluster.homes.is_known_here(shard):
                    with contextlib.suppress(CacheUnavailable):
                        await self.cache.redelay(shard, found.settings.delay_ms)

    async def forget(self, queue: Queue) -> None:
        await super().forget(queue)
        if self.cluster.homes is not None:
            for shard in queue.list_shards():
                self.cluster.homes.forget(shard_of(shard))

    async def drop_unknown(self, shard: Shard) -> None:
        """Keeps the shard, since another node may just have created its queue."""


def build_announcement(queue: Queue, kind: str = CHANGED, version: int = _ANY_VERSION) -> Announcement:
    """Builds the announcement of a queue's change. By default it has every node read the queue of that name again."""
    return Announcement(kind, f"{queue.account}/{queue.name}/{queue.uid}/{version}")
