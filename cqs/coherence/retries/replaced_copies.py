"""Looks for the copy that a killed node has stored and not cached, as soon as a repeat has replaced it. A receive
would discard it too, but the sweep or a delay may outlast the record (`cqs.coherence.retries.repeated_sends`).

A node scans one shard at a time, and then rests. So its reads do not grow with the number of retries.
"""

from __future__ import annotations

from dataclasses import dataclass

from cqs import ids
from cqs.cache.interface import Residency
from cqs.coherence.retries.repeated_sends import RepeatedSends
from cqs.coherence.shared import Mechanism
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.interface import READ_AT_ONCE
from cqs.util.failures import isolate, report_progress
from cqs.util.loops import Loop, Sleep

POLL_S, REST_S = 0.5, 3.0
EARLIER_MS = 10_000
"""How long before a repeat its first attempt is looked for."""
READ_MAX = 2_000
"""The most messages whose contents one search reads."""


@dataclass(eq=False)
class ReplacedCopies(Mechanism):
    """Discards replaced copies that are in no cache. What it misses is left to the receive that meets it."""

    repeats: RepeatedSends

    def build_loop(self) -> Loop:
        effect = "A send that was retried after a node died may be delivered twice."
        return Loop("replaced copies", effect, self._poll, POLL_S, self.clock)

    async def _poll(self) -> Sleep | None:
        if not self.repeats.unmatched:
            return None
        began_s = self.clock.monotonic_s()
        await self.step()
        return Sleep(max(REST_S, self.clock.monotonic_s() - began_s) + POLL_S)

    async def step(self) -> None:
        """Searches each shard that has had an unmatched repeat since its last search."""
        for storage_id in list(self.repeats.unmatched):
            at_ms = self.repeats.unmatched.pop(storage_id)
            if (queue := self.registry.of_storage(storage_id)) is not None:
                with isolate(storage_id):
                    await self._search(queue, at_ms - EARLIER_MS)

    async def _search(self, queue: Queue, since_ms: int) -> None:
        shard, missing, end = shard_of(queue), list[int](), ids.first_at(self.clock.now_ms())
        (summary,) = await self.cache.survey([shard])
        if summary is None or summary.state.residency is not Residency.READY or summary.window is not None:
            return
        async for page in self.store.scan(queue, ids.first_at(since_ms)):
            report_progress()
            addresses = [one.address for one in page if one.address < end]
            cached = await self.cache.lookup(shard, addresses)
            missing += [address for address, entry in zip(addresses, cached, strict=True) if entry is None]
            if len(missing) >= READ_MAX or len(addresses) < len(page):
                break
        for start in range(0, min(len(missing), READ_MAX), READ_AT_ONCE):
            read = await self.store.read(queue, missing[start : start + READ_AT_ONCE])
            await self.repeats.discard_unneeded(queue, read, self.clock.now_ms())
