"""Copies messages from the store into a shard of the cache.

The first load of a shard is its fill. If the shard is deep, the cache holds only a window of its first messages. The
rest is its overflow, from which later loads, called top-ups, take more. A load reads no contents; they follow once
the shard has consumers (`cqs.coherence.paths.read_ahead`).

scan ──► not expired, not in the cache ──► FIFO: confirmed, sorted ──► while there is room ──► cache.fill
                                                                             │
                             hidden, or of a blocked tenant, and no memory ──┴──► deferred to the next pass
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from cqs.cache.interface import Entry, State, Window
from cqs.cache.overflow import TOP_UP_LEASE_MS, Deferred, Notes, Overflow
from cqs.coherence.entries import to_entry
from cqs.coherence.evidence.fault_recorder import FaultRecorder
from cqs.coherence.queues.activity import Activity
from cqs.coherence.retention.expiry import Expiry
from cqs.coherence.sequence_order import Batch, sort_by_sequence
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.windows import UNLIMITED, Windows, is_blocked
from cqs.model import ids
from cqs.model.pool import Selection, tenant_of
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import Stored
from cqs.util.failures import report_progress

RENEW_S = TOP_UP_LEASE_MS / 3_000
"""A load renews its hold on the shard at least this often."""
CHOSEN_AT_ONCE = 500
"""The cache's memory is looked at again after this many messages."""
PASSED_MAX = 50_000
"""A load of a partial shard ends after this many expired or deferred messages, and leaves the rest to a top-up."""


@dataclass(kw_only=True)
class Load:
    """Holds the progress of one fill or top-up. `token` is the id that the cache gave this load."""

    queue: Queue
    token: int
    overflow: Overflow
    wanted: int = UNLIMITED
    """How many more ready messages are loaded at most."""
    is_top_up: bool = False
    empty_ms: int = 0
    """For a provisional fill, when the shard was last seen empty; otherwise 0."""
    now_ms: int = 0
    expired: int = 0
    passed: int = 0
    notes: Notes = field(init=False)
    ready_by_tenant: dict[str, int] | None = None
    """How many ready messages each of a pool's tenants has in the window. It is None unless the window is full, and all
    its tenants are paused or at a limit."""
    rest: Overflow | None = None
    """The overflow that the finished load has left in the store, or None if it left nothing."""

    def __post_init__(self) -> None:
        self.notes = self.overflow.notes

    def defer(self, entry: Entry) -> None:
        """Leaves a message that can't be delivered yet to a later pass."""
        is_hidden = entry.state is not State.READY
        due_ms = entry.visible_ms if is_hidden else self.now_ms
        old = self.notes.deferred or Deferred(began_ms=self.now_ms, due_ms=due_ms)
        is_new = entry.address >= old.end  # A late put has part of the store read again.
        deferred = Deferred(
            start=min(old.start, entry.address),
            end=max(old.end, entry.address + 1),
            began_ms=old.began_ms,
            due_ms=min(old.due_ms, due_ms),
            hidden=old.hidden + (is_new and is_hidden),
            blocked=old.blocked + (is_new and not is_hidden),
        )
        self.notes = replace(self.notes, deferred=deferred, delayed=max(self.notes.delayed, deferred.hidden))
        self.passed += 1

    def build_rest(self, start: int) -> Overflow | None:
        """Returns the overflow that remains once the store has been read up to the address `start`, or None."""
        if start < ids.END:
            return Overflow(start=start, count=self.overflow.count - self.expired, notes=self.notes)
        if (deferred := self.notes.deferred) is None:
            return None
        notes = replace(self.notes, delayed=deferred.hidden, count_after_ms=None)
        return Overflow(start=ids.END, count=deferred.hidden + deferred.blocked, notes=notes)


class Loader(Mechanism):
    """Scans a shard in the store, and adds its messages to the cache for as long as the window has room."""

    activity: Activity
    expiry: Expiry
    windows: Windows
    faults: FaultRecorder

    async def run(self, load: Load) -> bool:
        """Loads up to the last page. Returns False if the load has lost its shard. Raises CacheUnavailable,
        StoreUnavailable, OutcomeUnknown."""
        queue, shard = load.queue, shard_of(load.queue)
        load.now_ms = await self.expiry.read_earlier_clock_ms()
        batches, start = self._scan(load), ids.END
        if queue.settings.is_fifo:
            batches = sort_by_sequence(batches)
        batches = _split(batches)
        while (batch := await self._read_batch(load, batches)) is not None:
            report_progress()
            newest = self.registry.get_newest(queue)
            receives_max = self.registry.get_receives_max(newest)
            entries = [to_entry(newest, stored, load.now_ms, receives_max) for stored in batch.messages]
            window = await self.windows.read(queue) if entries else None
            chosen, left = (entries, ()) if window is None else await self._choose(load, window, entries)
            start = min([batch.next, *(entry.address for entry in left)])
            if (chosen or start < ids.END) and not await self.cache.fill(shard, load.token, chosen, is_last=False):
                return False
            if chosen and load.is_top_up:
                self.waiters.ready_shards.add(queue)
                self.waiters.wake(queue.uid, len(chosen), queue.shard)
            if left or load.passed + load.expired >= PASSED_MAX:
                break
        load.rest = load.build_rest(start)
        if not (load.token and await self.cache.fill(shard, load.token, [], is_last=True, rest=load.rest)):
            return False
        self.waiters.wake_all(queue.uid)
        return True

    async def _choose(self, load: Load, window: Window, entries: list[Entry]) -> tuple[list[Entry], Sequence[Entry]]:
        """Returns the entries to load now, and the tail that begins with the first entry that did not fit. The others
        are deferred."""
        queue, cached = load.queue, window.cached
        load.notes = replace(load.notes, has_groups=any(entry.group for entry in entries))
        room, size = self.windows.measure_room(queue, window, load.notes.has_groups)
        if load.ready_by_tenant is None and room < size / 2 and is_blocked(queue, window):
            load.ready_by_tenant, load.wanted = {}, min(load.wanted, size)
        room = min(room, load.wanted) if load.ready_by_tenant is None else load.wanted
        hidden_room = (window.capacity or UNLIMITED) - cached.delayed - cached.in_flight
        chosen: list[Entry] = []
        for index, entry in enumerate(entries):
            if entry.state is not State.READY and not queue.settings.is_fifo:
                is_chosen, hidden_room = hidden_room > 0, hidden_room - 1
            elif room <= 0:
                return chosen, entries[index:]
            else:
                is_chosen = load.ready_by_tenant is None or await self._add_to_tenant(load, entry) <= size
                room, load.wanted = room - is_chosen, load.wanted - is_chosen
            if is_chosen:
                chosen.append(entry)
            else:
                load.defer(entry)
        return chosen, ()

    async def _add_to_tenant(self, load: Load, entry: Entry) -> int:
        """Returns how many ready messages the entry's tenant would have in the window with it."""
        tenant, counts = tenant_of(entry.group), load.ready_by_tenant
        assert counts is not None
        if tenant not in counts:
            found = await self.cache.list_backlogs(shard_of(load.queue), Selection(tenant=tenant), None, 1, False)
            counts[tenant] = sum(one.ready for one in found)
        counts[tenant] += 1
        return counts[tenant]

    async def _scan(self, load: Load) -> AsyncIterator[Batch[Stored]]:
        """Yields the stored messages that the shard needs. Leaves out FIFO messages in doubt that do not count as sent,
        and has expired ones deleted."""
        queue = load.queue
        oldest_ms = load.now_ms - queue.settings.retention_ms
        began_ms, is_lost = self.faults.clock.now_ms(), self.faults.has_seen(queue)
        if load.empty_ms and self.scans.recent_scan is not None:
            pages = self.scans.recent_scan(queue, load.empty_ms)
        else:
            pages = self.store.scan(queue, load.overflow.start)
        async for page in pages:
            report_progress()
            self.activity.add(queue)
            found = page
            if load.is_top_up:
                cached = await self.cache.lookup(shard_of(queue), [one.address for one in page])
                found = [one for one, entry in zip(page, cached, strict=True) if entry is None]
            elif page:
                self.faults.note_uncached(queue, began_ms, page[0].sent_ms, is_lost)
            if queue.settings.is_fifo:
                confirmed = await self.scans.filter_confirmed(queue, [one.address for one in found])
                found = [one for one in found if one.address in confirmed]
            self.expiry.schedule(queue, expired := [one.address for one in found if one.sent_ms <= oldest_ms])
            load.expired += len(expired)
            if page:
                yield Batch([one for one in found if one.sent_ms > oldest_ms], page[-1].address + 1)
        yield Batch([], ids.END)

    async def _read_batch(self, load: Load, batches: AsyncIterator[Batch[Stored]]) -> Batch[Stored] | None:
        """Returns the next batch, or None at the end. Renews the hold on the shard while a page is slow, such as one
        behind many tombstones. Otherwise this load would lose the shard, and so would the next one. If the shard is
        lost anyway, the load's token is cleared."""
        reading = asyncio.ensure_future(_read_next(batches))
        try:
            while not (await asyncio.wait((reading,), timeout=RENEW_S))[0]:
                if not await self.cache.fill(shard_of(load.queue), load.token, [], is_last=False):
                    load.token = 0
                    return None
        finally:
            reading.cancel()
        return reading.result()


async def _split(batches: AsyncIterator[Batch[Stored]]) -> AsyncIterator[Batch[Stored]]:
    async for messages, following in batches:
        for end in range(CHOSEN_AT_ONCE, max(1, len(messages)) + CHOSEN_AT_ONCE, CHOSEN_AT_ONCE):
            yield Batch(
                messages[end - CHOSEN_AT_ONCE : end], min([following, *(one.address for one in messages[end:])])
            )


async def _read_next(batches: AsyncIterator[Batch[Stored]]) -> Batch[Stored] | None:
    return await anext(batches, None)
