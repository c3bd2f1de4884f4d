"""Serves receives from the store while the cache is absent, being filled, dirty or unreachable: the CQS paper's
Return-From-Cassandra.

A cache is dirty if it may have missed a change. The store spreads a shard over partitions. Each lease has
its receive's number.

    page of free messages (`pages`) ──► recorded as hidden by this node ──► leases read: still free ──┐
                                                                                                       │
    response ◄── entered into the cache ◄── content read: not deleted ◄── lease stored and waited for ◄┘

Each step is one request or a few for all messages of a take, which all waiting receives share (`without_cache`).

The paper hides nothing in this mode and accepts many duplicates. Here each node remembers what it has delivered, and
writes a lease before it responds. If there are other nodes, it reads the leases again a moment after that write. The
store keeps the lease with the highest number, and a node that finds another's lease gives way:

    this node                      another node                             a third
    ─────────                      ────────────                             ───────
    chooses m                      chooses m                                chooses m
    leases: none of m              leases: none of m
    lease of m written, number 5
                                   lease of m written, number 3: 5 stays
    leases: m is mine              leases: m is another's, a collision      leases: m is another's; writes none

So a duplicate needs a node with the higher number that is slower, between its first read and its write, than the whole
take of the other. Each partition has an owner among the nodes, which gives its messages higher numbers. The others wait
longer once they have met a rival, so only a stall of the owner can cause one. With a consistency hint, partitions do
not count: the nodes are spread over the queue's K oldest messages.

A FIFO queue returns nothing in this mode, since its order can't be kept without the cache; SQS allows an empty
response. A message's content is read after its lease, because a delete removes both:

    this node                      consumer of m
    ─────────                      ─────────────
    page: m, n
                                   deletes m, and its lease with it … acknowledged
    leases: none of m              in the other order, m would be delivered now

While a shard is being filled, it arbitrates between the filler and the nodes that serve from the store: the first to
enter a lease owns its message. A message that the filler or its sender has entered as ready goes to the first node that
has the cache adopt its lease, or else no new message would be delivered during a fill. Each node then reads whose lease
is there. It gives way to another's, and withdraws its own, which would otherwise hide a message that nobody holds:

    this node                      filler                       a receiver
    ─────────                      ──────                       ──────────
                                   page: m, no lease
    leases: none of m
                                   fill m … last page: ready
    lease of m written                                          takes m: without the entry, both would have it

On a busy store, reading a page may last longer than a fill or a repair, so it is given up when the cache is ready
again.
"""

from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from cqs.cache.interface import Entry, Outcome, Received, Residency, State, TakeRequest, Ticket
from cqs.coherence.entries import to_leases, to_released_lease
from cqs.coherence.evidence.fault_recorder import FaultRecorder
from cqs.coherence.recovery import consistency_hint
from cqs.coherence.recovery.consistency_hint import Hints
from cqs.coherence.recovery.pages import Page, Pages
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import Epochs, ObservedEpoch
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.errors import CacheUnavailable
from cqs.model.limits import MESSAGE_SIZE_MAX
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.store.interface import Lease, Stored
from cqs.util.aio import run_concurrently, run_until
from cqs.util.fair_semaphore import Permit

RIVALS_S_MAX = 0.25
CACHE_POLL_S = 0.1
OWNER_LEAD_MS = 1_500
"""How far ahead of its clock a node numbers the leases of its own partitions. Clocks may differ by a second. Its
rivals' numbers can't lag instead, since they must be above those of a cache that was filled a moment ago."""
LATE_MS = 5_000
"""A message that a take has held this long, and for half of its visibility timeout, is not delivered."""
CHOICES_MAX = 3
"""A take chooses again if all that it chose turns out to be taken, deleted or damaged."""
Held = list[Received]


class Fallback(Mechanism):
    """Takes messages, and checks and changes leases, directly in the store while the cache cannot. Methods raise
    StoreUnavailable, OutcomeUnknown."""

    epochs: Epochs
    dirty: DirtySet
    marks: DirtyMarks | None
    leases: FallbackLeases
    pages: Pages
    faults: FaultRecorder
    is_hint_on: bool
    """Whether the tag `cqs:consistency-hint` is honoured."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.hints = Hints()

    async def take(
        self, queue: Queue, request: TakeRequest, may_give_up: bool, permit: Permit | None = None
    ) -> Held | None:
        """Takes up to `count_max` messages from the store, hidden from every node that reads leases there. After an
        error none stays hidden. With `may_give_up`, returns None if the cache is ready before the messages are
        chosen. `permit` is sized for the messages before they are chosen, which may raise Overloaded."""
        if queue.settings.is_fifo:
            return []
        shard, count_max = shard_of(queue), request.count_max
        hint = consistency_hint.parse_tags(queue.tags) if self.is_hint_on else None
        with self.hints.taking(shard, count_max):
            for _ in range(CHOICES_MAX):
                others = sum(node.is_open for node in self.cluster.membership.others)
                k = None if hint is None else self.hints.choose_k(shard, hint, others, self.clock.now_ms())
                page = await self._fill_page(queue, count_max, k, may_give_up)
                if page is None:
                    return None
                if k is not None:
                    page.foreign_partitions.clear()
                if not page.free:
                    return []
                if permit is not None:
                    await permit.acquire(min(count_max, len(page.free)) * MESSAGE_SIZE_MAX)
                if picked := self.pages.pick(queue, page, count_max, k):
                    with self.leases.writing(shard):
                        kept, is_stale = await self._take_picked(queue, request, page, picked, k is not None)
                    if len(kept) < len(picked):
                        self.hints.record_collision(shard, others, self.clock.now_ms())
                    if not is_stale:
                        return kept
                    self.pages.rewind(page)
        return []

    async def _fill_page(self, queue: Queue, count_max: int, k: int | None, may_give_up: bool) -> Page | None:
        """Returns the shard's page, or with `may_give_up` None if the cache is ready before that is read."""
        filled: list[Page] = []

        async def fill() -> None:
            filled.append(await self.pages.fill(queue, count_max + (k or 1) - 1, wants_oldest=k is not None))

        if not may_give_up:
            await fill()
        elif not await run_until(fill(), partial(self.is_cache_ready, shard_of(queue)), CACHE_POLL_S):
            return None
        return filled[0]

    async def _take_picked(
        self, queue: Queue, request: TakeRequest, page: Page, picked: Sequence[Stored], has_hint: bool
    ) -> tuple[Held, bool]:
        """Returns those of the picked messages that this node has leased and may deliver, and whether all were taken,
        deleted or damaged. Nothing may be awaited between picking them and this call."""
        shard, began_s, began_ms = shard_of(queue), self.clock.monotonic_s(), self.clock.now_ms()
        epoch, is_lost = self.epochs.observe(shard), shard in (self.marks or ()) or self.faults.has_seen(queue)
        addresses = [one.address for one in picked]
        foreign = set(filter(page.is_foreign, addresses))
        owned = set(addresses) - foreign if self.cluster.membership.others and not has_hint else set[int]()
        hold = partial(self._hold, shard, request, owned)
        chosen, leased = list(map(hold, picked)), Held()
        hidden = addresses if request.visibility_ms else []
        self.pages.remove(page, hidden)
        try:
            found = await (self.scans.find_leases or self.store.leases)(queue, addresses)
            leased = self._filter_free(queue, request, page, zip(picked, chosen, found, strict=True), hold)
            if leased:
                await self.store.lease(queue, to_leases(leased))
            if not request.visibility_ms:
                whole = await self._add_contents(queue, leased)
                return whole, not whole
            may_be_outbid = self._may_be_outbid(is_owner=not (has_hint or foreign))
            if leased and may_be_outbid:
                await self._wait_for_rivals(began_s, is_yielding=bool(foreign) and began_s < page.contested_s)
            won = await self._filter_won(queue, leased, is_prompt=True, may_be_outbid=may_be_outbid)
            if len(won) < len(leased):
                self.pages.record_rival(page, [one.address for one in _subtract(leased, won)])
            whole = await self._add_contents(queue, won)
            if deleted := [one.address for one in _subtract(won, whole) if one.address in foreign]:
                self.pages.record_rival(page, deleted)
            kept = self._filter_timely(queue, await self._enter_in_cache(queue, whole, epoch))
            written = {one.ticket for one in leased}
            unwritten = [one for one in chosen if one.ticket not in written]
            await self.leases.withdraw(queue, _subtract(leased, kept), unwritten)
        except BaseException:
            self.leases.discard(shard, hidden)
            if request.visibility_ms:
                self.store.lease_soon(queue, [to_released_lease(received) for received in leased])
            self.pages.rewind(page, addresses)
            raise
        finally:
            if leased:
                is_lost = is_lost or shard in (self.marks or ())  # The cache may have failed during this take.
                self.faults.note_uncached(queue, began_ms, min(one.sent_ms for one in leased), is_lost)
        return kept, not whole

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
        await self.dirty.record_unconfirmed(shard, [ticket.address])
        if self.marks:
            await self.marks.wait_until_visible(shard)
        return Outcome.DONE

    async def check_leases(self, queue: Queue, tickets: Sequence[Ticket]) -> list[Outcome]:
        """Returns which of these leases are valid according to the store, where FIFO receives always write theirs."""
        now_ms = self.clock.now_ms()
        leases = await self.store.leases(queue, [ticket.address for ticket in tickets])
        return [_check_lease(ticket, lease, now_ms) for ticket, lease in zip(tickets, leases, strict=True)]

    async def is_cache_ready(self, shard: Shard) -> bool:
        """Returns whether the cache can serve the shard again. Never raises."""
        with suppress(CacheUnavailable):
            return shard not in self.dirty and (await self.cache.state(shard)).residency is Residency.READY
        return False

    def _hold(self, shard: Shard, request: TakeRequest, owned: Container[int], message: Stored) -> Received:
        """Plans the message's next lease, and records it as hidden by this node."""
        now_ms, last = self.clock.now_ms(), message.lease
        lead_ms = OWNER_LEAD_MS if message.address in owned else 0
        received = Received(
            address=message.address,
            sent_ms=message.sent_ms,
            group=message.group,
            sequence=message.sequence,
            message=None,
            receive_count=1 + (last.receive_count if last is not None else 0),
            first_receive_ms=last.first_receive_ms if last is not None and last.first_receive_ms else now_ms,
            receive_number=self.leases.next_number(
                now_ms, self.shared.rng, last.receive_number if last else 0, lead_ms
            ),
            received_ms=now_ms,
            hidden_until_ms=now_ms + request.visibility_ms,
        )
        if request.visibility_ms:
            self.leases.add(shard, *to_leases([received]))
        return received

    def _filter_free(
        self,
        queue: Queue,
        request: TakeRequest,
        page: Page,
        found: Iterable[tuple[Stored, Received, Lease | None]],
        hold: Callable[[Stored], Received],
    ) -> Held:
        """Returns the messages that nobody has leased since the page was read, or whose lease is over again. Each
        comes with its planned and its stored lease. A take that hides nothing also gives way to this node's others."""
        shard, free, taken = shard_of(queue), Held(), list[int]()
        held_here = {} if request.visibility_ms else self.leases.get_active(shard, self.clock.now_ms())
        for one, planned, lease in found:
            if one.address in held_here:
                continue
            if not self.pages.is_lease_over(queue, lease):
                taken.append(one.address)
            else:
                free.append(planned if lease in (None, one.lease) else hold(replace(one, lease=lease)))
        if taken:
            self.leases.discard(shard, taken)
            self.pages.record_rival(page, taken)
        return free

    async def _add_contents(self, queue: Queue, held: Held) -> Held:
        """Returns the messages with their contents, without those that are deleted or damaged."""
        found = await self.store.read(queue, [one.address for one in held]) if held else []
        read = {message.address: message for message in found}
        gone = [one.address for one in held if one.address not in read]
        self.leases.discard(shard_of(queue), gone)
        self.pages.pass_over(gone)
        return [replace(one, message=read[one.address]) for one in held if one.address in read]

    def _may_be_outbid(self, *, is_owner: bool) -> bool:
        """Returns whether another node's concurrent lease may have a higher number."""
        return not is_owner and self.cluster.membership.is_another_serving()

    async def _wait_for_rivals(self, began_s: float, *, is_yielding: bool) -> None:
        """Waits twice as long as this node took to read the leases and write its own, so that a slower node's is there
        too. One that `is_yielding` to the owner of the partitions waits RIVALS_S_MAX longer."""
        if (took_s := self.clock.monotonic_s() - began_s) > 0:
            await self.clock.sleep(min(2 * took_s, RIVALS_S_MAX) + is_yielding * RIVALS_S_MAX)

    async def _filter_won(
        self, queue: Queue, held: Held, *, is_prompt: bool = False, may_be_outbid: bool = True
    ) -> Held:
        """Returns the messages whose stored lease is ours. One without a lease was received by another node and
        deleted. With `is_prompt`, the leases were read and written a moment ago, and the contents are read next. That
        allows a cheaper check, and the cheapest if no rival is expected to have a higher number."""
        if not held or not self.cluster.membership.others:
            return held
        if is_prompt and not may_be_outbid and self.scans.recheck_leases is not None:
            leases = await self.scans.recheck_leases(queue, to_leases(held))
        else:
            find = (is_prompt and self.scans.find_leases) or self.store.leases
            leases = await find(queue, [one.address for one in held])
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
            cached = await self._adopt_unreceived(shard, held)
        except CacheUnavailable:
            await self.dirty.record_unconfirmed(shard, [one.address for one in held])
            if not self.marks or await self.marks.try_publish(shard):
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

    async def _adopt_unreceived(self, shard: Shard, held: Held) -> Sequence[Entry | None]:
        """Gives their leases to the messages that are ready in the cache and were never taken there. Returns what the
        cache then has of each message."""
        addresses = [one.address for one in held]
        cached = await self.cache.lookup(shard, addresses)
        adoptions = [
            partial(self.cache.adopt, shard, _to_entry(ours), 0)
            for ours, entry in zip(held, cached, strict=True)
            if entry is not None and entry.state is State.READY and not entry.receive_number
        ]
        if not adoptions:
            return cached
        await run_concurrently(adoptions, len(adoptions))
        return await self.cache.lookup(shard, addresses)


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
