"""Serves receives from the store while the cache is absent, being filled, dirty or unreachable: the CQS paper's
Return-From-Cassandra.

A cache is dirty if it may have missed a change. The store spreads a shard over partitions called rows. A lease is the
numbered record of one receive, which says until when the message is hidden.

    heads of rows ──► not leased, not hidden by this node, not delayed, not expired ──► recorded as hidden by this node
                                                                                                  │
    response ◄── entered into the cache ◄── lease stored and waited for ◄── content read: not deleted ◄──┘

The paper hides nothing in this mode and accepts many duplicates. Here each node remembers what it has delivered, and
writes a lease before it responds. If there are other nodes, it reads the leases right before that write, since choosing
takes many reads, and again a moment after it. The store keeps the lease with the highest number, and a node that finds
another's lease gives way:

    this node                      another node                             a third
    ─────────                      ────────────                             ───────
    chooses m                      chooses m                                chooses m
    leases: none of m              leases: none of m
    lease of m written, number 5
                                   lease of m written, number 3: 5 stays
    leases: m is mine              leases: m is another's, a collision      leases: m is another's; writes none

So a duplicate needs a node that is several times slower than another between its first read and its write. A queue's
consistency hint spreads the nodes over its K oldest messages; without one, they start with different rows.

A FIFO queue returns nothing in this mode, since its order can't be kept without the cache; SQS allows an empty
response. A message's content is read after its lease, because a delete removes both:

    this node                      consumer of m
    ─────────                      ─────────────
    head: m, n
                                   deletes m, and its lease with it … acknowledged
    leases: none of m              in the other order, m would be delivered now

While a shard is being filled, it arbitrates between the filler and the nodes that serve from the store: the first to
enter a message owns it. Each node then reads whose lease is there. It gives way on messages that belong to another or
are ready in the cache, and withdraws its lease, which would otherwise hide a message that nobody holds:

    this node                      filler                       a receiver
    ─────────                      ──────                       ──────────
                                   page: m, no lease
    leases: none of m
                                   fill m … last page: ready
    lease of m written                                          takes m: without the entry, both would have it

Choosing takes several reads for each row, one after another. On a busy store that lasts many times as long as a fill
or a repair, so it is given up when the cache is ready again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from cqs.cache.interface import Entry, Outcome, Received, Residency, State, TakeRequest, Ticket
from cqs.coherence.entries import to_leases, to_released_lease
from cqs.coherence.fault_recorder import FaultRecorder
from cqs.coherence.loading.epochs import Epochs, ObservedEpoch
from cqs.coherence.recovery import consistency_hint
from cqs.coherence.recovery.consistency_hint import Hints
from cqs.coherence.recovery.dirty_marks import DirtyMarks
from cqs.coherence.recovery.fallback_leases import FallbackLeases
from cqs.coherence.recovery.row_heads import HEAD_MAX, READ_AHEAD, RowHeads
from cqs.coherence.shared import Mechanism
from cqs.errors import CacheUnavailable
from cqs.queue import Queue
from cqs.sharding.rendezvous import Ring
from cqs.sharding.shard import Shard, shard_of
from cqs.store.interface import Lease, Stored
from cqs.util.aio import run_until

RIVALS_S_MAX = 0.25
CACHE_POLL_S = 0.1
CHOOSE_S = 2.0
"""After so long a take that goes row by row makes do with the messages that it has, whose visibility timeouts are
running. With a consistency hint, a take holds nothing until it has read all rows."""
LATE_MS = 5_000
"""A message that a take has held so long, and for half of its visibility timeout, is not delivered."""
CHOICES_MAX = 3
"""A take chooses again if all that it chose turns out to be deleted or damaged."""
Held = list[Received]


@dataclass(eq=False)
class Fallback(Mechanism):
    """Takes messages, and checks and changes leases, directly in the store while the cache cannot. Methods raise
    StoreUnavailable, OutcomeUnknown."""

    epochs: Epochs
    marks: DirtyMarks
    leases: FallbackLeases
    row_heads: RowHeads
    faults: FaultRecorder
    is_hint_on: bool
    """Whether the tag `cqs:consistency-hint` is honoured."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.hints = Hints()

    async def take(self, queue: Queue, request: TakeRequest, may_give_up: bool) -> Held | None:
        """Takes up to `count_max` messages from the store, hidden from every node that reads leases there. After an
        error none stays hidden. With `may_give_up`, returns None if the cache is ready before the messages are
        chosen."""
        if queue.settings.is_fifo:
            return []
        shard = shard_of(queue)
        epoch = self.epochs.observe(shard)
        began_ms, is_lost = self.clock.now_ms(), shard in self.marks or self.faults.has_seen(queue)
        hint = consistency_hint.parse_tags(queue.tags) if self.is_hint_on else None
        with self.hints.taking(shard, request.count_max), self.leases.writing(shard):
            others = sum(node.is_open for node in self.cluster.membership.others)
            k = None if hint is None else self.hints.choose_k(shard, hint, others, self.clock.now_ms())
            held: Held = []
            leased: Held = []
            try:
                choosing = self._choose_some(queue, k, request, held)
                if not may_give_up:
                    await choosing
                elif not await run_until(choosing, partial(self._is_cache_ready, shard), CACHE_POLL_S):
                    self.leases.discard(shard, [one.address for one in held])
                    await self.leases.withdraw(queue, [], held)
                    return None
                chosen, began_s = held, self.clock.monotonic_s()
                held = leased = await self._filter_free(queue, held)
                if held:
                    await self.store.lease(queue, to_leases(held))
                if not request.visibility_ms:
                    return held
                if held and others:
                    await self._wait_for_rivals(began_s)
                kept = await self._enter_in_cache(queue, await self._filter_won(queue, held), epoch)
                kept = self._filter_timely(queue, kept)
                await self.leases.withdraw(queue, _subtract(leased, kept), _subtract(chosen, leased))
            except BaseException:
                self.leases.discard(shard, [one.address for one in held])
                if request.visibility_ms:
                    self.store.lease_soon(queue, [to_released_lease(received) for received in leased])
                raise
            finally:
                if leased:
                    self.faults.note_uncached(queue, began_ms, leased[0].sent_ms, is_lost)
            if len(kept) < len(chosen):
                self.hints.record_collision(shard, others, self.clock.now_ms())
        return kept

    async def hide(
        self, queue: Queue, ticket: Ticket, until_ms: int, amend: Callable[[Lease], Lease] | None = None
    ) -> Outcome:
        """Changes the end of a lease, if the store's leases say that it is current; `amend` changes more of it.
        When it returns, the change is durable, and no node trusts a cache that lacks it."""
        lease = (await self.store.leases(queue, [ticket.address]))[0]
        if lease is None:
            return Outcome.GONE if not await self.store.filter_stored(queue, [ticket.address]) else Outcome.STALE
        is_over = lease.hidden_until_ms <= self.clock.now_ms()
        if lease.receive_number != ticket.receive_number or (queue.settings.is_fifo and is_over):
            return Outcome.STALE
        shard = shard_of(queue)
        changed = Lease(lease.address, until_ms, lease.receive_count, lease.first_receive_ms, lease.receive_number)
        changed = changed if amend is None else amend(changed)
        with self.leases.writing(shard):
            if not queue.settings.is_fifo:  # It would prolong the mark, which stops a FIFO queue.
                self.leases.add(shard, changed)
            await self.store.lease(queue, [changed])
        await self.marks.record_unconfirmed(shard, [ticket.address])
        await self.marks.wait_until_visible(shard)
        return Outcome.DONE

    async def check_leases(self, queue: Queue, tickets: Sequence[Ticket]) -> list[Outcome]:
        """Returns which of these leases are valid according to the store, where FIFO receives always write theirs."""
        now_ms = self.clock.now_ms()
        leases = await self.store.leases(queue, [ticket.address for ticket in tickets])
        return [_check_lease(ticket, lease, now_ms) for ticket, lease in zip(tickets, leases, strict=True)]

    async def _is_cache_ready(self, shard: Shard) -> bool:
        with suppress(CacheUnavailable):
            return shard not in self.marks.dirty and (await self.cache.state(shard)).residency is Residency.READY
        return False

    async def _choose_some(self, queue: Queue, k: int | None, request: TakeRequest, held: Held) -> None:
        for _ in range(CHOICES_MAX):
            if not await self._choose(queue, k, request, held) or held:
                return

    async def _choose(self, queue: Queue, k: int | None, request: TakeRequest, held: Held) -> bool:
        """Adds up to `count_max` messages to `held`: random ones of the queue's K oldest; without K the oldest of each
        row, this node's rows first. Returns whether any seemed free."""
        shard, count_max = shard_of(queue), request.count_max
        rows = await self.row_heads.list_occupied(queue)
        if k is not None:
            ahead = max(READ_AHEAD * count_max, self.hints.count_wanted(shard) + count_max)
            oldest = await self.row_heads.read_oldest(queue, rows, min(HEAD_MAX, k + ahead))
            ours = self.leases.get_active(shard, self.clock.now_ms())  # may have grown while the rows were read
            free = [one for one in oldest if one.address not in ours]
            picked = [free[at] for at in consistency_hint.pick(k, len(free), count_max, self.shared.rng)]
            await self._hold(queue, picked, request, held)
            return bool(picked)
        self.shared.rng.shuffle(rows)
        is_any_free, end_s = False, self.clock.monotonic_s() + CHOOSE_S
        for row in self.sort_own_rows_first(queue, rows):
            hidden = len(self.leases.get_active(shard, self.clock.now_ms()))
            free = (await self.row_heads.read(queue, row, min(HEAD_MAX, READ_AHEAD * count_max + hidden))).free
            await self._hold(queue, free[: count_max - len(held)], request, held)
            is_any_free |= bool(free)
            if len(held) >= count_max or (held and self.clock.monotonic_s() >= end_s):
                break
        return is_any_free

    def sort_own_rows_first(self, queue: Queue, rows: list[int]) -> list[int]:
        """Puts the rows first that rendezvous hashing assigns to this node. Nodes that serve from the store at the same
        time start with different rows, and meet only where theirs are empty."""
        nodes = [node.name for node in self.cluster.membership.nodes if node.is_open]
        if len(nodes) < 2:
            return rows
        ring, me = Ring(dict.fromkeys(nodes, 1.0)), self.cluster.name
        return sorted(rows, key=lambda row: ring.owner(b"%d/%d" % (queue.storage_id, row)) != me)

    async def _hold(self, queue: Queue, free: list[Stored], request: TakeRequest, held: Held) -> None:
        """Adds these messages to `held`, unless they were deleted meanwhile. Nothing may be awaited between checking
        what this node holds and this call."""
        if not free:
            return
        shard, now_ms = shard_of(queue), self.clock.now_ms()
        new = [self._build_received(one, now_ms, request) for one in free]
        held += new
        if request.visibility_ms:
            for given in to_leases(new):
                self.leases.add(shard, given)
        read = {message.address: message for message in await self.store.read(queue, [one.address for one in new])}
        gone = [one.address for one in new if one.address not in read]
        self.leases.discard(shard, gone)
        self.row_heads.pass_over(gone)
        held[-len(new) :] = [replace(one, message=read[one.address]) for one in new if one.address in read]

    async def _filter_free(self, queue: Queue, held: Held) -> Held:
        """Returns the messages that no other node has leased since they were chosen."""
        if not held or not self.cluster.membership.others:
            return held
        leases, now_ms = await self.store.leases(queue, [one.address for one in held]), self.clock.now_ms()
        taken = [lease.address for lease in leases if lease is not None and lease.hidden_until_ms > now_ms]
        self.leases.discard(shard_of(queue), taken)
        return [one for one in held if one.address not in taken]

    async def _wait_for_rivals(self, began_s: float) -> None:
        """Waits twice as long as this node took to read the leases and write its own, so that a slower node's is there
        too."""
        if (took_s := self.clock.monotonic_s() - began_s) > 0:
            await self.clock.sleep(min(2 * took_s, RIVALS_S_MAX))

    async def _filter_won(self, queue: Queue, held: Held) -> Held:
        """Returns the messages whose stored lease is ours. One without a lease was received by another node and
        deleted."""
        if not held or not self.cluster.membership.others:
            return held
        leases = await self.store.leases(queue, [one.address for one in held])
        return self._keep_ours(queue, held, [None if lease is None else lease.receive_number for lease in leases])

    def _filter_timely(self, queue: Queue, held: Held) -> Held:
        """Leaves out the messages that this take has held for LATE_MS and for half of their visibility timeout. The
        next receive might get them before their consumer is done."""
        now_ms = self.clock.now_ms()
        late = [one for one in held if now_ms - one.received_ms >= max(LATE_MS, one.hidden_until_ms - now_ms)]
        self.leases.discard(shard_of(queue), [one.address for one in late])
        return _subtract(held, late)

    def _keep_ours(self, queue: Queue, held: Held, numbers: Sequence[int | None]) -> Held:
        """Returns the messages whose receive number is the one given for them; the others are released."""
        pairs = list(zip(held, numbers, strict=True))
        lost = [one.address for one, number in pairs if number != one.receive_number]
        self.leases.discard(shard_of(queue), lost)
        return [one for one, number in pairs if number == one.receive_number]

    async def _enter_in_cache(self, queue: Queue, held: Held, epoch: ObservedEpoch) -> Held:
        """Enters the leases into the shard, unless it is absent or unreachable. Returns the messages whose lease is
        ours there. A message unknown to the shard was deleted, or the shard was dropped; in the latter case the store's
        lease is ours."""
        shard = shard_of(queue)
        if not held:
            return held
        try:
            if await self.epochs.put_fenced(queue, [_to_entry(one) for one in held], epoch) is Residency.ABSENT:
                return held
            cached = await self.cache.lookup(shard, [one.address for one in held])
        except CacheUnavailable:
            await self.marks.record_unconfirmed(shard, [one.address for one in held])
            if await self.marks.try_publish(shard):
                return held
            await self.marks.wait_until_visible(shard)
            return await self._filter_won(queue, held)
        unknown = [one.address for one, entry in zip(held, cached, strict=True) if entry is None]
        stored = await self.store.filter_stored(queue, unknown) if unknown else set()
        numbers = [
            entry.receive_number if entry is not None else ours.receive_number if ours.address in stored else None
            for ours, entry in zip(held, cached, strict=True)
        ]
        return self._keep_ours(queue, held, numbers)

    def _build_received(self, message: Stored, now_ms: int, request: TakeRequest) -> Received:
        last = message.lease
        return Received(
            address=message.address,
            sent_ms=message.sent_ms,
            group=message.group,
            sequence=message.sequence,
            message=None,
            receive_count=1 + (last.receive_count if last is not None else 0),
            first_receive_ms=last.first_receive_ms if last is not None and last.first_receive_ms else now_ms,
            receive_number=self.leases.next_number(now_ms, self.shared.rng, last.receive_number if last else 0),
            received_ms=now_ms,
            hidden_until_ms=request.compute_deadline_ms(now_ms),
        )


def _subtract(held: Held, others: Held) -> Held:
    addresses = {one.address for one in others}
    return [one for one in held if one.address not in addresses]


def _check_lease(ticket: Ticket, lease: Lease | None, now_ms: int) -> Outcome:
    if lease is None:
        return Outcome.GONE
    is_current = lease.receive_number == ticket.receive_number and lease.hidden_until_ms > now_ms
    return Outcome.DONE if is_current else Outcome.STALE


def _to_entry(received: Received) -> Entry:
    return Entry(
        address=received.address,
        sent_ms=received.sent_ms,
        group=received.group,
        sequence=received.sequence,
        message=received.message,
        state=State.IN_FLIGHT,
        visible_ms=received.hidden_until_ms,
        receive_count=received.receive_count,
        first_receive_ms=received.first_receive_ms,
        receive_number=received.receive_number,
    )
