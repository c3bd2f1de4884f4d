"""Removes the copies that retries have replaced (`cqs.coherence.retries.cluster`). A receive would discard them too,
but a backlog or a delay may outlast the records by which it knows them.

A node that lives records the address of its copy, however its write ends. So the store is asked only for copies that
it may have, and a retry after a refusal costs it nothing. Only when a node has gone is a shard scanned, for what that
node has stored and not recorded.
"""

from collections.abc import Sequence

from cqs.cache.interface import Residency
from cqs.coherence.retries.cluster import Attempt, ClusterRetries
from cqs.coherence.shared import Mechanism
from cqs.model import ids
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import READ_AT_ONCE
from cqs.util.failures import isolate, report_progress
from cqs.util.loops import Loop, Sleep

POLL_S, REST_S = 0.5, 3.0
ENDED_MS = 15_000
"""After this long, the earlier attempts of a retry have ended, or their node is known to have gone."""
GONE_MS = 30_000
"""For how long after a node has gone, or this one has started, a retry leads to a scan."""
READ_MAX = 2_000
"""The most messages whose contents one scan reads."""


class ReplacedCopies(Mechanism):
    """Discards replaced copies in the background. What it misses is left to the receive that meets it."""

    retries: ClusterRetries

    def __post_init__(self) -> None:
        super().__post_init__()
        self._incarnations: set[str] = set()
        self._gone_ms = self.clock.now_ms()

    def build_loop(self) -> Loop:
        effect = "A send that was retried may be delivered twice."
        return Loop("replaced copies", effect, self._poll, POLL_S, self.clock)

    async def _poll(self) -> Sleep | None:
        return Sleep(REST_S) if await self.step() else None

    async def step(self) -> bool:
        """Looks after the retries that are due, and returns whether there were any."""
        now_ms, incarnations = self.clock.now_ms(), {node.incarnation for node in self.cluster.membership.nodes}
        if self._incarnations - incarnations:
            self._gone_ms = now_ms
        self._incarnations, has_gone = incarnations, now_ms - self._gone_ms < GONE_MS
        replacing, due = self.retries.replacing, dict[int, list[Attempt]]()
        while replacing and (has_gone or abs(now_ms - ids.ms_of(replacing[0][1].address)) >= ENDED_MS):
            storage_id, attempt = replacing.popleft()
            due.setdefault(storage_id, []).append(attempt)
        for storage_id, attempts in due.items():
            if (queue := self.registry.of_storage(storage_id)) is not None:
                with isolate(storage_id):
                    replaced = await self.retries.list_replaced(queue, attempts)
                    for shard in queue.list_shards():
                        addresses = {one.address for one in replaced if one.shard == shard.shard}
                        await self._discard(shard, sorted(addresses.union(await self._scan(shard) if has_gone else ())))
        return bool(due)

    async def _scan(self, queue: Queue) -> list[int]:
        """Returns the addresses of the messages that the cache lacks, from the last ENDED_MS before a node had gone."""
        shard, missing, end = shard_of(queue), list[int](), ids.first_at(self._gone_ms + 1)
        (summary,) = await self.cache.survey([shard])
        if summary is None or summary.state.residency is not Residency.READY or summary.window is not None:
            return []
        async for page in self.store.scan(queue, ids.first_at(self._gone_ms - ENDED_MS), end, has_leases=False):
            report_progress()
            addresses = [one.address for one in page]
            cached = await self.cache.lookup(shard, addresses)
            missing += [address for address, entry in zip(addresses, cached, strict=True) if entry is None]
            if len(missing) >= READ_MAX:
                break
        return missing[:READ_MAX]

    async def _discard(self, queue: Queue, addresses: Sequence[int]) -> None:
        for start in range(0, len(addresses), READ_AT_ONCE):
            report_progress()
            read = await self.store.read(queue, addresses[start : start + READ_AT_ONCE])
            await self.retries.discard_unneeded(queue, read, self.clock.now_ms())
