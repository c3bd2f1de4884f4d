"""The leases that this node gave directly from the store while the cache could not serve (`fallback`), and their way
into the cache. A lease is identified by its receive number.

A receive from the store writes its lease before it knows that it may deliver. Whoever copies that lease keeps its
number, and reads the store again afterwards. So one of the two sides ends the copy, whichever comes second:

    a receive from the store       store          cache             a repair, or a receive from a suspect cache
    ────────────────────────       ─────          ─────             ───────────────────────────────────────────
    leases m ────────────────────► lease 5 ───────────────────────► reads lease 5
    gives way to a rival
    `withdraw`: ─────────────────► released
    gives lease 5 back ─────────────────────────► not there yet
                                                  lease 5 ◄──────── `adopt`
                                   released ──────────────────────► reads again
                                                  m is ready ◄───── gives it back; otherwise m is hidden for nobody

A fill does not read again, but it skips messages that the shard knows. So `withdraw` enters the message first.

A lease that this node remembers keeps its shard marked, and every receive from a marked shard reads the store
(`dirty_marks`). The repair gives the cache most of them, but no requeue, and none whose message has a higher receive
number there. So each lease is looked up before it is forgotten:

    the cache hides the message under this lease ──► forgotten
    the store no longer hides the message        ──► forgotten: it was deleted or released through another node
    otherwise                                    ──► the stored lease is copied, and looked up at the next step
"""

import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from cqs.cache.interface import Entry, Outcome, Received, Residency, State, Ticket
from cqs.coherence.entries import Entries, to_released_lease
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.epochs import Epochs
from cqs.errors import CacheUnavailable
from cqs.model.queue import Queue
from cqs.model.receipt import first_receive_number
from cqs.model.sharding.shard import Shard, shard_of
from cqs.store.interface import Lease
from cqs.util.failures import report_progress

BATCH = 500
_RANDOM_BITS = 20
"""The random bits of a receive number. They span the numbers of a quarter of a second (`cqs.model.receipt`)."""
_GAP_MAX = 1_024
_Reconcile = Callable[[Queue, Sequence[int]], Awaitable[None]]


class FallbackLeases(Mechanism):
    """Remembers, by shard and address, the leases that this node gave from the store, copies such leases into the
    cache, and withdraws those of undelivered messages. Coroutines raise StoreUnavailable, OutcomeUnknown."""

    entries: Entries
    epochs: Epochs

    def __post_init__(self) -> None:
        super().__post_init__()
        self.by_shard: dict[Shard, dict[int, Lease]] = {}
        self._first_end_ms: dict[Shard, int] = {}
        """For each shard, a time before which none of its leases ends."""
        self._writers: dict[Shard, int] = {}
        self._number = 0

    def next_number(self, now_ms: int, rng: random.Random, last: int = 0, lead_ms: int = 0) -> int:
        """Returns a receive number above those of earlier fills, and unlikely to equal another node's. It is above the
        message's `last` one whatever the clocks say, since the store keeps the lease with the highest. The numbers have
        random gaps: a cache that learns one counts on from it, and would give the next to the same message, whose two
        leases would then pass for one. With `lead_ms`, it is that of a clock that far ahead, and beats a rival's."""
        chance = rng.getrandbits(_RANDOM_BITS)
        self._number = max(self._number + 1 + chance % _GAP_MAX, first_receive_number(now_ms) + chance)
        number = self._number + first_receive_number(now_ms + lead_ms) - first_receive_number(now_ms)
        return number if number > last else last + 1 + rng.getrandbits(_RANDOM_BITS // 2)

    def get_active(self, shard: Shard, now_ms: int) -> dict[int, Lease]:
        """Returns the unexpired leases; expired ones are dropped."""
        held = self.by_shard.get(shard)
        if held is None:
            return {}
        if self._first_end_ms[shard] <= now_ms:
            for address in [address for address, lease in held.items() if lease.hidden_until_ms <= now_ms]:
                del held[address]
            self._first_end_ms[shard] = min((lease.hidden_until_ms for lease in held.values()), default=0)
        if not held:
            del self.by_shard[shard], self._first_end_ms[shard]
        return held

    @contextmanager
    def writing(self, shard: Shard) -> Iterator[None]:
        """Surrounds a call that adds leases here before the store has them."""
        self._writers[shard] = self._writers.get(shard, 0) + 1
        try:
            yield
        finally:
            self._writers[shard] -= 1
            if not self._writers[shard]:
                del self._writers[shard]

    def list_stored(self, shard: Shard, now_ms: int) -> list[Lease]:
        """Returns the unexpired leases, or none while a call is `writing`."""
        return [] if shard in self._writers else list(self.get_active(shard, now_ms).values())

    def expire(self, now_ms: int) -> None:
        """Drops the expired leases of all shards, also of those that are deleted or never read again."""
        for shard in list(self.by_shard):
            self.get_active(shard, now_ms)

    def add(self, shard: Shard, lease: Lease) -> None:
        self.by_shard.setdefault(shard, {})[lease.address] = lease
        self._first_end_ms[shard] = min(self._first_end_ms.get(shard, 0), lease.hidden_until_ms)

    def discard(self, shard: Shard, addresses: Sequence[int]) -> None:
        held = self.by_shard.get(shard)
        if held is not None:
            for address in addresses:
                held.pop(address, None)

    async def adopt(self, queue: Queue, leases: Sequence[tuple[int, Entry]]) -> bool:
        """Hides messages in the cache under these leases, each in place of the receive number that is paired with it.
        Returns False if the cache refused one. Also raises CacheUnavailable."""
        if not leases:
            return True
        shard = shard_of(queue)
        outcomes = [await self.cache.adopt(shard, lease, number) for number, lease in leases]
        tickets = [_to_ticket(lease) for _, lease in leases]
        own = self.get_active(shard, self.clock.now_ms())
        known = [own.get(one.address) for one in tickets]
        known += await self.store.leases(queue, [one.address for one in tickets])
        valid = {_to_ticket(lease) for lease in known if lease is not None and lease.hidden_until_ms}
        await self._give_back(queue, [one for one in tickets if one not in valid])
        return Outcome.STALE not in outcomes

    async def withdraw(self, queue: Queue, stored: Sequence[Received], unstored: Sequence[Received]) -> None:
        """Ends the leases of messages that were chosen from the store and are not delivered. An `unstored` lease was
        known to this node alone, and its release would replace another receiver's lease in the store."""
        if stored:
            await self.store.lease(queue, [to_released_lease(one) for one in stored])
            epoch = self.epochs.observe(shard_of(queue))
            if entries := await self.entries.load(queue, [one.address for one in stored]):
                with suppress(CacheUnavailable):
                    await self.epochs.put_fenced(queue, entries, epoch)
        await self._give_back(queue, [one.ticket for one in (*stored, *unstored)])

    async def _give_back(self, queue: Queue, tickets: Sequence[Ticket]) -> None:
        if tickets:
            with suppress(CacheUnavailable):  # The cache repeats it when its server answers.
                self.waiters.wake(queue.uid, await self.cache.give_back(shard_of(queue), tickets), queue.shard)

    async def forget_cached(self, shard: Shard, reconcile: _Reconcile, keep_mark: Callable[[Shard], None]) -> None:
        """Forgets the leases that the cache has, or that its next fill will read, unless they have been changed
        meanwhile. With several data centres, a shard also seems absent while its home is in doubt, and may then serve
        again without a fill. Also raises CacheUnavailable."""

        def forget(leases: Sequence[Lease]) -> None:
            active = self.get_active(shard, self.clock.now_ms())
            self.discard(shard, [one.address for one in leases if active.get(one.address) is one])
            keep_mark(shard)

        if not (leases := self.list_stored(shard, self.clock.now_ms())):
            return
        if (queue := self.registry.of_storage(shard.storage_id)) is None:
            forget(leases)
            return
        residency = (await self.cache.state(shard)).residency
        if residency is Residency.ABSENT and self.cluster.homes is None:
            forget(leases)
        elif residency is Residency.READY:
            for start in range(0, len(leases), BATCH):
                batch = leases[start : start + BATCH]
                missing = await self._copy_missing(queue, batch, reconcile)
                forget([one for one in batch if one.address not in missing])
                report_progress()

    async def _copy_missing(self, queue: Queue, leases: Sequence[Lease], reconcile: _Reconcile) -> set[int]:
        """Copies the stored leases that the cache lacks, and returns their addresses. The store is read after the
        cache, since a lease is shortened in the store first."""
        shard, addresses = shard_of(queue), [one.address for one in leases]
        cached = {
            lease.address: entry
            for lease, entry in zip(leases, await self.cache.lookup(shard, addresses), strict=True)
            if not _is_hidden(entry, lease.receive_number, lease.hidden_until_ms)
        }
        stored = {one.address: one for one in await self.entries.load(queue, list(cached))}
        missing = [
            one
            for one in stored.values()
            if one.state is not State.READY and not _is_hidden(cached[one.address], one.receive_number, one.visible_ms)
        ]
        for one in missing:
            if (entry := cached[one.address]) is not None:
                await self._copy(queue, one, entry)
        unknown = [one.address for one in missing if cached[one.address] is None]
        gone = [address for address, entry in cached.items() if entry is not None and address not in stored]
        if unknown or gone:
            await reconcile(queue, unknown + gone)
        return {one.address for one in missing}

    async def _copy(self, queue: Queue, stored: Entry, cached: Entry) -> None:
        await self.adopt(queue, [(cached.receive_number, stored)])
        if stored.state is State.DELAYED:
            number = 0 if cached.state is State.DELAYED else stored.receive_number
            await self.cache.postpone(shard_of(queue), Ticket(stored.address, number), stored.visible_ms)


def _is_hidden(cached: Entry | None, receive_number: int, until_ms: int) -> bool:
    """Returns whether the cache hides the message for this long. Another receive's lease does not count, since that
    receive may give it back."""
    if cached is None or cached.state is State.READY or cached.visible_ms < until_ms:
        return False
    return cached.state is State.DELAYED or cached.receive_number == receive_number


def _to_ticket(lease: Lease | Entry) -> Ticket:
    return Ticket(lease.address, lease.receive_number)
