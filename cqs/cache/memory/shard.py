"""The cache's operations on one queue shard in memory. Each is one atomic step: it neither awaits nor fails half-way.
The exception is `peek`, which changes nothing: it scans every message, and pauses in a big shard.

A take hides ready messages for a receive, and gives each a lease with a new receive number. Receive numbers start at a
multiple of the time (`cqs.model.receipt`), so a refilled shard never repeats one.

A removed message leaves a tombstone, so that a late write to the cache can't bring it back. Tombstones are kept in two
generations, and the old one is dropped whole. A fill depends on all of them, so they do not age until it has ended.
"""

import asyncio
from bisect import bisect
from collections.abc import Mapping, Sequence, Set
from copy import copy
from itertools import chain, islice

from msgspec.structs import replace

from cqs.cache import pace
from cqs.cache.interface import (
    AGE_SAMPLE,
    DEAD_BATCH_MAX,
    DEAD_LEASE_MS,
    REVEALED_MAX,
    BackoffRule,
    Counts,
    Entry,
    Outcome,
    Page,
    Received,
    Residency,
    Revealed,
    State,
    Taken,
    TakeRequest,
    Ticket,
)
from cqs.cache.memory.attempts import Attempts
from cqs.cache.memory.ledger import BodyBudget, Ledger
from cqs.cache.memory.overflow import Skips
from cqs.cache.memory.replays import Replays
from cqs.cache.memory.standard import StandardReadyQueue
from cqs.cache.memory.vesting import NEVER_MS, VestingIndex
from cqs.cache.overflow import CHECK_MS, TOP_UP_LEASE_MS, Overflow
from cqs.model import ids
from cqs.model.invocation import Invocation
from cqs.model.sharding.shard import Shard

PEEK_BATCH = 20_000
_POPS_SWEEP_EVERY = 64
_READY, _DELAYED = Residency.READY, State.DELAYED
_NONE: frozenset[int] = frozenset()


async def page_of(
    entries: Mapping[int, Entry], among: Sequence[int], state: State, after: int | None, limit: int
) -> Page:
    """Returns the first `limit` addresses of `among` that are in that state and above `after`."""
    above = -1 if after is None else after
    found: list[int] = []
    for start in range(0, len(among), PEEK_BATCH):
        if start:
            await asyncio.sleep(0)
        batch = sorted(among[start : start + PEEK_BATCH])  # They are nearly in order, which makes this cheap.
        end = bisect(batch, found[-1]) if len(found) > limit else len(batch)
        candidates = (a for a in batch[bisect(batch, above) : end] if (e := entries.get(a)) and e.state is state)
        found = sorted(chain(found, islice(candidates, limit + 1)))[: limit + 1]
    page = [copy(e) for a in found[:limit] if (e := entries.get(a)) is not None and e.state is state]
    return Page(page, found[limit - 1] if len(found) > limit else None)


EXPIRED_BATCH_MAX = 1_000
"""A take drops at most this many messages past their retention."""


class MemoryShard:
    """Holds all state of one shard, and carries out the operations of `QueueCache` on it. `now_ms` of every call is the
    cache's time."""

    __slots__ = (
        "_highest_removed", "_pops", "_removed", "_removed_earlier", "_replays", "_top", "epoch", "filled_ms", "ledger",
        "paced_us", "pool_version", "residency", "shard", "skips",
    )  # fmt: skip

    def __init__(
        self, shard: Shard, epoch: int, number: int, retention_ms: int, bodies: BodyBudget, vesting: VestingIndex
    ) -> None:
        self.shard = shard
        self.epoch = epoch
        self.pool_version = 0
        self.filled_ms = 0
        """When a fill that read the store has ended, or 0."""
        self.paced_us = 0
        """The last slot of the queue's rate that this shard has used."""
        self.residency = Residency.INITIALIZING
        self._removed: set[int] = set()
        self._removed_earlier: Set[int] = _NONE
        self._highest_removed = 0
        """New messages are above this address, which spares them two look-ups in large sets."""
        self.ledger = Ledger(shard, number, retention_ms, bodies, vesting)
        self._replays: Replays | None = None
        self.skips: Skips | None = None
        """The record of messages that are only in the store, or None if the cache holds the whole shard."""
        self._pops: tuple[Ticket, ...] = ()
        """The leases that pops have registered; those that are not current are void."""
        self._top = 0
        """The highest sequence that a FIFO shard has been given."""

    def put(self, entries: Sequence[Entry], now_ms: int, window: int, capacity: int | None) -> None:
        """Adds the entries that are neither known nor removed. Later takes use higher receive numbers than any of
        `entries` has."""
        ledger, living = self.ledger, []
        for entry in entries:
            if entry.receive_number and entry.receive_number > ledger.number:
                ledger.number = entry.receive_number
            if entry.address > self._highest_removed or not self.is_removed(entry.address):
                living.append(entry)
        if self.skips and self.skips.has_loaded and window:
            sends = [entry for entry in entries if not entry.receive_number]
            self.skips.change += len(sends) - len(self._filter_fresh(sends))
        count = len(ledger.entries) + len(living)
        if 0 < window < count:
            window += self.count_grouped()
        if capacity is not None:
            window = min(window, capacity)
        if self.skips or (0 < window < count and self.residency is _READY):
            for entry in living:
                if entry.address not in ledger.entries:
                    self._put_or_skip(entry, now_ms, window, capacity)
            return
        if self.shard.is_fifo:
            self._raise_top(living)
        ledger.add(living, ledger.order.join, now_ms)

    def count_grouped(self) -> int:
        """Counts the ready messages of a fair queue that have a group (`Window.grouped`)."""
        order = self.ledger.order
        return order.count_grouped() if isinstance(order, StandardReadyQueue) else 0

    def _put_or_skip(self, entry: Entry, now_ms: int, window: int, capacity: int | None) -> None:
        ledger, is_fifo, is_ready = self.ledger, self.shard.is_fifo, self.residency is Residency.READY
        is_needed = entry.sequence < self._top if is_fifo else entry.receive_number > 0
        is_behind = self.skips is not None and self.skips.is_behind and (is_ready or is_fifo)
        is_full = ledger.ready >= window or (capacity and entry.visible_ms > now_ms and ledger.delayed >= capacity)
        if is_needed or not (is_behind or (window and is_full)):
            self._raise_top([entry])
            ledger.add([entry], ledger.order.join, now_ms)
            if self.skips and is_ready and entry.receive_number:
                self.skips.change -= 1
            return
        self.skips = self.skips or Skips(Overflow(start=ids.END))
        self.skips.add(entry, window)
        if is_ready and not is_behind:
            ledger.check_at(now_ms)

    def _raise_top(self, entries: Sequence[Entry]) -> None:
        self._top = max([self._top, *[entry.sequence for entry in entries]])

    def begin_top_up(self, token: int, now_ms: int) -> Overflow | None:
        """Starts loading more messages under `token`, and describes those that are only in the store. Returns None if
        the shard is whole or not ready, or another top-up is running."""
        skips = self.skips
        if not skips or self.residency is not Residency.READY or 0 < skips.leased_until_ms - now_ms <= TOP_UP_LEASE_MS:
            return None
        self.skips = Skips(skips.overflow, token, now_ms + TOP_UP_LEASE_MS, skips.has_loaded)
        return self.skips.base

    def end_top_up(self, rest: Overflow | None, now_ms: int) -> Sequence[Entry]:
        """Ends a load after its last page. `rest` describes the messages left in the store, if any. If only skipped
        puts are missing and all were kept, returns them for the caller to add."""
        skips = self.skips
        if skips is None:
            return ()
        if self.residency is Residency.INITIALIZING:
            self.filled_ms, self.paced_us = now_ms, now_ms * 1_000
        if rest is None and len(skips.pending) == skips.count:
            self.skips = None
            self.ledger.check_at(NEVER_MS)
            return skips.pending
        skips.end(rest, is_top_up=self.residency is Residency.READY)
        self.ledger.check_at(now_ms + CHECK_MS)
        return ()

    def fill(self, entries: Sequence[Entry], now_ms: int) -> None:
        """Adds a page of entries from the store, except known and removed ones."""
        ledger = self.ledger
        ledger.number = max([ledger.number, *(entry.receive_number for entry in entries)])
        enqueue = ledger.order.fill if self.residency is Residency.INITIALIZING else ledger.order.join
        fresh = self._filter_fresh(entries)
        if skips := self.skips:
            if self.shard.is_fifo:
                bound = skips.bound
                for entry in [entry for entry in fresh if entry.sequence >= bound]:
                    skips.add(entry, 0)
                fresh = [entry for entry in fresh if entry.sequence < bound]
            skips.leased_until_ms = now_ms + TOP_UP_LEASE_MS
            skips.change -= len(fresh)
            skips.has_loaded |= bool(fresh)
        self._raise_top(fresh)
        ledger.add(fresh, enqueue, now_ms)

    def end_fill(self) -> None:
        """Makes the shard ready. Idempotent."""
        if self.residency is Residency.INITIALIZING:
            self.ledger.order.end_fill()
            self.ledger.settle()
            self.residency = Residency.READY

    def take(self, request: TakeRequest, now_ms: int) -> Taken:
        """Puts the next ready messages in flight, or replays the answer to a repeated request."""
        ledger = self.ledger
        if request.pool_version != self.pool_version and self._is_outdated(request):
            return Taken(received=[], is_outdated=True)
        if request.retention_ms != ledger.retention_ms:
            ledger.set_retention(request.retention_ms)
        if request.request_id and self._replays is not None:
            if self.residency is _READY and (refusal := self._replays.find_refusal(request, now_ms)):
                return Taken(received=[], refusal=refusal)
            repeated = self._replays.repeat(request, now_ms)
            if repeated:
                return Taken(received=repeated, is_replay=True)
        if not (ledger.delayed and self.shard.is_fifo and self._must_reveal(now_ms)):
            return self._take_ready(request, now_ms)
        due: list[Entry] = []
        while len(due) < REVEALED_MAX and (entry := ledger.due.first()) and entry.visible_ms <= now_ms:
            if not (request.backoff and ledger.back_off(entry, entry.visible_ms, request.backoff, now_ms)):
                due.append(entry)
                ledger.unhide(entry, now_ms)
        ledger.enqueue(due, now_ms)
        taken = self._take_ready(request, now_ms) if len(due) < REVEALED_MAX else Taken(received=[])
        return replace(taken, revealed=len(due))

    def take_over(self, retry: Invocation, request: TakeRequest, attempts: Attempts, now_ms: int) -> Taken | None:
        """Gives a retry the messages that an earlier attempt still holds, if there are any."""
        if self._is_outdated(request) or not (held := self.find_held(retry, attempts, now_ms)):
            return None
        return Taken(received=[self.ledger.renew(entry, now_ms + request.visibility_ms, now_ms) for entry in held])

    def find_held(self, retry: Invocation, attempts: Attempts, now_ms: int) -> list[Entry]:
        """Returns the messages that this retry would take over."""
        return attempts.find_held(retry, self.ledger, now_ms) if self.residency is Residency.READY else []

    def _must_reveal(self, now_ms: int) -> bool:
        if not (self.shard.is_fifo and self.ledger.delayed and self.residency is Residency.READY):
            return False
        first = self.ledger.due.first()
        return first is not None and first.visible_ms <= now_ms

    def _take_ready(self, request: TakeRequest, now_ms: int) -> Taken:
        ledger, order = self.ledger, self.ledger.order
        room = min(request.count_max, request.in_flight_max - ledger.in_flight)
        if not ledger.ready or self.residency is not _READY or room <= 0:
            return Taken([], residency=self.residency, is_over_limit=ledger.in_flight >= request.in_flight_max)
        if interval_us := request.interval_us:
            slot_us = pace.find_slot_us(max(self.paced_us, request.paced_us), interval_us, now_ms)
            slot_us = pace.wait_after_fill(slot_us, self.filled_ms, now_ms)
            room = min(room, pace.count_slots(slot_us, interval_us, now_ms))
            if not room:
                return Taken(received=[], is_over_limit=True, wait_ms=pace.round_up_ms(slot_us) - now_ms)
        received: list[Received] = []
        dead: list[Received] = []
        expired: list[int] = []
        sent_max_ms = now_ms - request.retention_ms
        until_ms = now_ms + request.visibility_ms
        receive_count_max = request.receive_count_max
        while room and (entry := order.next(now_ms)) is not None:
            if entry.sent_ms <= sent_max_ms:
                expired.append(entry.address)
                ledger.remove_next(entry)
                room = room if len(expired) < EXPIRED_BATCH_MAX else 0
            elif 0 < receive_count_max <= entry.receive_count:
                dead.append(ledger.lease(entry, now_ms + DEAD_LEASE_MS, now_ms))
                room = room if len(dead) < DEAD_BATCH_MAX else 0
            else:
                room -= 1
                entry.receive_count += 1
                entry.first_receive_ms = entry.first_receive_ms or now_ms
                received.append(ledger.lease(entry, until_ms, now_ms))
        order.close_turn()
        if dead:
            ledger.schedule([one.address for one in dead], now_ms + DEAD_LEASE_MS)
        if interval_us and received:
            self.paced_us = slot_us + (len(received) - 1) * interval_us
        if request.visibility_ms <= 0:
            self._end_leases([ledger.entries[one.address] for one in received], now_ms, request.backoff, now_ms)
        elif received:
            ledger.schedule([one.address for one in received], until_ms)
            if request.request_id:
                self._replays = self._replays or Replays(ledger)
                self._replays.keep(request, received, now_ms)
        return Taken(received, dead, expired)

    def would_replay(self, request: TakeRequest, now_ms: int) -> bool:
        """Returns whether a take would be replayed or refused."""
        replays = self._replays
        return bool(replays and (replays.find(request.request_id, now_ms) or replays.find_refusal(request, now_ms)))

    def is_empty_for(self, request: TakeRequest, now_ms: int) -> bool:
        """Returns whether a take that is no replay would do and report nothing."""
        ledger = self.ledger
        if self.residency is not Residency.READY or self._is_outdated(request) or (self.skips and not ledger.ready):
            return False
        return ledger.in_flight < request.in_flight_max and not (self._must_reveal(now_ms) or ledger.order.has_next())

    def hide(
        self, ticket: Ticket, until_ms: int, now_ms: int, may_shorten: bool, backoff: BackoffRule | None
    ) -> Outcome:
        """Changes when the ticket's message becomes visible, if the ticket still has that right."""
        ledger = self.ledger
        entry = ledger.entries.get(ticket.address)
        if entry is None:
            return Outcome.GONE
        if self.shard.is_fifo:
            has_right = ledger.living(ticket, now_ms) is not None
        else:
            has_right = 0 < entry.receive_number == ticket.receive_number and entry.state is not State.DELAYED
        if not has_right:
            return Outcome.STALE
        if self._replays is not None:
            self._replays.void(ticket.receive_number)
        if not may_shorten and entry.state is not State.READY:
            until_ms = max(until_ms, entry.visible_ms)
        if until_ms <= now_ms:
            if entry.state is State.IN_FLIGHT:
                self._end_leases([entry], until_ms, backoff, now_ms)
        elif entry.state is State.READY:
            ledger.lease_again(entry, until_ms, now_ms)
        else:
            ledger.hide(entry, until_ms)
        return Outcome.DONE

    def adopt(self, leased: Entry, number: int, now_ms: int) -> Outcome:
        """Puts a message in flight under a lease that was given from the store, if its receive number is still
        `number`."""
        entry = self.ledger.entries.get(leased.address)
        if entry is None:
            return Outcome.GONE
        if self.shard.is_fifo or entry.receive_number != number or entry.state is State.DELAYED:
            return Outcome.STALE
        self.ledger.adopt(entry, leased, now_ms)
        return Outcome.DONE

    def fence(self, ticket: Ticket, hold_ms: int, now_ms: int) -> Outcome:
        """Checks that the ticket is a current lease, and makes it last at least `hold_ms` more."""
        ledger = self.ledger
        entry = ledger.living(ticket, now_ms)
        if entry is None:
            return Outcome.STALE if ticket.address in ledger.entries else Outcome.GONE
        if entry.visible_ms < now_ms + hold_ms:
            ledger.hide(entry, now_ms + hold_ms)
        return Outcome.DONE

    def give_back(self, tickets: Sequence[Ticket], now_ms: int) -> int:
        """Undoes the receives of the tickets that are still current, and returns how many."""
        count = 0
        for ticket in reversed(tickets):
            entry = self.ledger.living(ticket, now_ms)
            if entry is not None:
                self.ledger.undo(entry, now_ms)
                count += 1
        return count

    def register_pop(self, tickets: Sequence[Ticket], now_ms: int) -> bool:
        """Records that a receive is about to delete these messages. Returns False if the shard is not ready or a lease
        is not current."""
        living = self.ledger.living
        if self.residency is not Residency.READY or not all(living(ticket, now_ms) for ticket in tickets):
            return False
        if len(self._pops) % _POPS_SWEEP_EVERY + len(tickets) >= _POPS_SWEEP_EVERY:
            self._pops = tuple(ticket for ticket in self._pops if living(ticket, now_ms))
        self._pops += tuple(tickets)
        return True

    def copy_pops(self, now_ms: int) -> list[Entry]:
        """Returns the entries of the messages that pops are deleting, without contents."""
        return [replace(entry, message=None) for one in self._pops if (entry := self.ledger.living(one, now_ms))]

    def restore_pops(self, entries: Sequence[Entry], now_ms: int) -> None:
        """Adds to a new shard what `copy_pops` returned for the one before it."""
        self._pops = tuple(Ticket(entry.address, entry.receive_number) for entry in entries)
        self.ledger.add(entries, self.ledger.order.fill, now_ms)

    def remove(self, addresses: Sequence[int], now_ms: int) -> int:
        """Removes the messages and leaves their tombstones. Returns how many the shard had."""
        if self.skips and self.residency is _READY:
            unknown = {one for one in addresses if one not in self.ledger.entries and not self.is_removed(one)}
            self.skips.change -= len(unknown)
        self._removed.update(addresses)
        for address in addresses:
            if address > self._highest_removed:
                self._highest_removed = address
        return self.ledger.remove(addresses, now_ms)

    def is_removed(self, address: int) -> bool:
        return address in self._removed or address in self._removed_earlier

    def age_tombstones(self, is_long_past: bool) -> None:
        """Drops the old generation of tombstones, and with `is_long_past` the young one too."""
        if (self._removed or self._removed_earlier) and self.residency is _READY:
            self._removed, self._removed_earlier = set(), _NONE if is_long_past else self._removed

    def reveal(self, retention_ms: int, limit: int, now_ms: int, backoff: BackoffRule | None) -> Revealed:
        """Makes due messages ready or backs them off, and drops expired ones, up to `limit` in all."""
        ledger = self.ledger
        if retention_ms != ledger.retention_ms:
            ledger.set_retention(retention_ms)
        due: list[Entry] = []
        expired: list[int] = []
        backed_off = 0
        while len(due) + len(expired) + backed_off < limit:
            entry = ledger.due.first()
            if entry is None or entry.visible_ms > now_ms:
                break
            if entry.sent_ms + retention_ms <= now_ms:
                expired.append(entry.address)
                ledger.remove([entry.address], now_ms)
            elif backoff and ledger.back_off(entry, entry.visible_ms, backoff, now_ms):
                backed_off += 1
            else:
                due.append(entry)
                ledger.unhide(entry, now_ms)
        ledger.enqueue(due, now_ms)
        while len(due) + len(expired) + backed_off < limit:
            head = ledger.order.head()
            if head is None or head.sent_ms + retention_ms > now_ms:
                break
            expired.append(head.address)
            ledger.remove([head.address], now_ms)
        if is_check_due := ledger.check_ms <= now_ms:
            ledger.check_at(now_ms + CHECK_MS)
        return Revealed(len(due), expired, ledger.settle(), is_check_due=is_check_due, backed_off=backed_off)

    def redelay(self, delay_ms: int, now_ms: int) -> None:
        """Makes every delayed message that was never received visible `delay_ms` after it was sent."""
        ledger = self.ledger
        delayed = [entry for entry in ledger.due.hidden() if entry.state is State.DELAYED and not entry.receive_count]
        due: list[Entry] = []
        for entry in sorted(delayed, key=lambda entry: entry.address):
            if entry.sent_ms + delay_ms > now_ms:
                ledger.hide(entry, entry.sent_ms + delay_ms)
            else:
                due.append(entry)
        self._make_visible(due, now_ms)

    async def peek(self, state: State, after: int | None, limit: int) -> Page:
        entries = self.ledger.entries
        among = list(entries) if state is State.READY else self.ledger.due.list_candidates()
        return await page_of(entries, among, state, after, limit)

    def counts(self, now_ms: int) -> Counts:
        ledger = self.ledger
        head = ledger.order.head()
        sample = filter(None, (head, ledger.due.first(), *islice(ledger.entries.values(), AGE_SAMPLE)))
        return Counts(
            ready=ledger.ready,
            in_flight=ledger.in_flight,
            delayed=ledger.delayed,
            oldest_ms=min([one.sent_ms for one in sample if one.state is not _DELAYED], default=None),
            head_ms=None if head is None else head.sent_ms,
            groups_in_flight=ledger.order.groups_in_flight,
            noisy_groups=ledger.order.noisy_groups(now_ms),
        )

    def _is_outdated(self, request: TakeRequest) -> bool:
        return request.pool_version != self.pool_version and not 0 < request.pool_version < self.pool_version

    def _filter_fresh(self, entries: Sequence[Entry]) -> list[Entry]:
        """Returns the entries that are neither known nor removed."""
        return [one for one in entries if one.address not in self.ledger.entries and not self.is_removed(one.address)]

    def _end_leases(self, entries: Sequence[Entry], ended_ms: int, backoff: BackoffRule | None, now_ms: int) -> None:
        if backoff is not None:
            entries = [entry for entry in entries if not self.ledger.back_off(entry, ended_ms, backoff, now_ms)]
        self._make_visible(entries, now_ms)

    def _make_visible(self, entries: Sequence[Entry], now_ms: int) -> None:
        for entry in entries:
            self.ledger.unhide(entry, now_ms)
        self.ledger.enqueue(entries, now_ms)
