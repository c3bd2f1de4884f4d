"""Gets messages that were sent in one data centre into the cache of another.

Only one data centre, the queue's home, serves it from its cache. At each heartbeat, a node learns which homes have
moved, and announces the messages that it accepted for a home elsewhere.

    dc2, not home                        store, replicated                   dc1, home
    ─────────────                        ─────────────────                   ─────────
    append m, acknowledge it ══════════► m
    next heartbeat: "sent: m …" ───────► announcement ─────────────────────► m has arrived: put it in the cache
                                                                             not replicated yet: try at each heartbeat
                                                                             for REPLICATION_MS; then the sweep has it

If dc1 dies before a message that it acknowledged has replicated, the message reappears when dc1 returns. By then dc2
has filled its cache without it. The sweep, a slow scan for stored messages that the cache lacks, finds it
(`cqs.coherence.recovery.sweep`). The sweep also covers announcements that a node died before sending.
"""

import contextlib
from collections.abc import Iterable

from cqs.cluster.homes import TAKEN, Homes
from cqs.coherence.entries import Entries
from cqs.coherence.loading.fill import Filler
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.epochs import Epochs
from cqs.coherence.state.windows import Windows
from cqs.errors import CacheUnavailable, OutcomeUnknown, ServiceUnavailable, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.store.coordination import Announcement
from cqs.util.failures import report_failure

SENT = "addresses sent"
"""The kind of announcement that lists messages sent outside their home. Nodes of other versions read it."""
BATCH = 500
REPLICATION_MS = 60_000


class CrossDatacenter(Mechanism):
    """Follows the moves of homes, and gets messages that were sent elsewhere into their home's cache. Does nothing
    where the store has one data centre."""

    entries: Entries
    epochs: Epochs
    windows: Windows
    filler: Filler

    def __post_init__(self) -> None:
        super().__post_init__()
        self.awaited: dict[Shard, dict[int, int]] = {}
        """Messages sent elsewhere that have not replicated here yet, and until when (ms) to wait for them."""

    async def step(self, announcements: Iterable[Announcement], began_ms: int) -> None:
        """Does the work of one heartbeat, which began to read the announcements at `began_ms`. Idempotent. Raises
        StoreUnavailable, OutcomeUnknown; unfinished work is done at the next heartbeat."""
        homes = self.cluster.homes
        if homes is None:
            return
        self._apply(homes, announcements)
        await homes.check(began_ms)
        await self._drop_lost(homes)
        await self._announce_sends(homes)
        for shard in list(self.awaited):
            try:
                await self._put_replicated(homes, shard)
            except Exception as error:
                report_failure(error, shard.storage_id)

    async def check_fifo_sender(self, queue: Queue) -> None:
        """Checks that this data centre may accept sends to a FIFO queue. Only the home data centre decides a FIFO
        queue's order and duplicates. Raises ServiceUnavailable in any other; if clients keep sending there, the home
        moves to it."""
        homes = self.cluster.homes
        if homes is None or await homes.is_here(shard_of(queue)):
            return
        self.filler.start(queue)
        raise ServiceUnavailable(f"Another data centre serves {queue.name}, or did a moment ago. Send again.")

    def _apply(self, homes: Homes, announcements: Iterable[Announcement]) -> None:
        until_ms = self.clock.now_ms() + REPLICATION_MS
        for one in announcements:
            if one.kind == TAKEN:
                homes.apply_taken(one.subject)
            elif one.kind == SENT:
                datacenter, storage_id, words = one.subject.split("/")
                queue = self.registry.of_storage(int(storage_id))
                if queue is None or datacenter == homes.datacenter:
                    continue
                shard = shard_of(queue)
                if self.cluster.membership.owns(self.cluster.locate(shard)):
                    awaited = self.awaited.setdefault(shard, {})
                    awaited.update(dict.fromkeys([int(word, 16) for word in words.split()], until_ms))

    async def _drop_lost(self, homes: Homes) -> None:
        """Drops the shards whose home has moved away. A shard that can't be dropped now is dropped before this data
        centre becomes its home again."""
        for shard in homes.pop_lost():
            with contextlib.suppress(CacheUnavailable):
                await self.cache.drop(shard)
            queue = self.registry.of_storage(shard.storage_id)
            if queue is not None:
                self.waiters.wake_all(queue.uid)
        for shard in list(homes.left):
            with contextlib.suppress(StoreUnavailable, OutcomeUnknown):
                await homes.mark_if_served_late(shard)

    async def _announce_sends(self, homes: Homes) -> None:
        for shard, addresses in list(homes.unannounced.items()):
            while addresses:
                batch = addresses[:BATCH]
                words = " ".join(f"{address:x}" for address in batch)
                subject = f"{homes.datacenter}/{shard.storage_id}/{words}"
                await self.cluster.coordination.announce(Announcement(SENT, subject))
                del addresses[: len(batch)]
            del homes.unannounced[shard]

    async def _put_replicated(self, homes: Homes, shard: Shard) -> None:
        queue, awaited, now_ms = self.registry.of_storage(shard.storage_id), self.awaited[shard], self.clock.now_ms()
        if queue is None or not await homes.is_here(shard):
            del self.awaited[shard]
            return
        try:
            observed = self.epochs.record(shard, (await self.cache.state(shard)).epoch)
        except CacheUnavailable:
            return
        wanted = list(awaited)[:BATCH]
        entries = await self.entries.load(queue, wanted)
        addresses = [entry.address for entry in entries]
        if self.epochs.validate(observed) != observed.epoch:
            return
        if entries:
            try:
                window = self.windows.choose_size(queue, bool(entries[0].group))
                await self.metrics.cache.of("put").measure(self.cache.put(shard, entries, observed.epoch, window))
            except CacheUnavailable:
                return
            self.waiters.wake(queue.uid, len(entries), queue.shard)
        for address in [*addresses, *(address for address in wanted if awaited[address] <= now_ms)]:
            awaited.pop(address, None)
        if not awaited:
            del self.awaited[shard]
