"""Carries out the operations that only pools (queues whose tenants take turns) have: keyed sends, requeues and cancels.

A key is a name that only one message of a group may hold, so a second send with that key adds nothing. A requeue delays
a received message for another try. A cancel deletes a message that is not in flight.

A key is reserved in the cache before the append, and a repeat is answered only with a message that the store has:

    sender A                         cache                     sender B, same key
    ────────                         ─────                     ──────────────────
    reserves k for m ──────────────► k: m
                                     k: m ◄─────────────────── wants k for n; the store has no m yet: asks again
    store.append(m) ══ durable
                                                               the store has m: answers with m's id

Had A died before its append, B would take the key over once m's address is ABANDONED_MS old. If the cache is lost
between a reservation and its append, both messages may be stored.
"""

import contextlib
from collections.abc import Collection, Sequence
from functools import partial

from cqs.cache.interface import KeyClaim, Outcome, Residency, State, Ticket
from cqs.coherence.entries import to_changed_lease, to_requeued_lease
from cqs.coherence.loading.fill import Filler
from cqs.coherence.paths.write_path import WritePath
from cqs.coherence.recovery.fallback import Fallback
from cqs.coherence.retries.interface import Retries
from cqs.coherence.retries.originals import Originals
from cqs.coherence.shared import LOAD_S_MAX, Mechanism
from cqs.coherence.state.fallback_leases import FallbackLeases
from cqs.coherence.state.idle import IdleQueues
from cqs.errors import CacheUnavailable, OutcomeUnknown, ServiceUnavailable, StoreUnavailable, after_a_write
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.pool import unpack_digest
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import Lease

WAIT_S, PAUSE_S = 2.0, 0.02
"""How long a call waits for a ready cache or another sender's append, and the pause between two checks."""
ABANDONED_MS = 10_000
CANCEL_HOLD_MS = 30_000
"""A message that is being cancelled stays hidden this long, and returns if its delete fails."""
_REQUEUE_UNCONFIRMED = "The requeue was stored, but the cache did not confirm it, so it may not have taken effect."


class Pools(Mechanism):
    """Carries out keyed sends, requeues and cancels on pools. Methods raise StoreUnavailable if nothing was changed,
    OutcomeUnknown if that is not known, and ServiceUnavailable if they need a ready cache and there is none."""

    filler: Filler
    fallback: Fallback
    fallback_leases: FallbackLeases
    write_path: WritePath
    retries: Retries
    originals: Originals | None
    idle: IdleQueues

    async def append(
        self, queue: Queue, messages: Sequence[Message], successors: Collection[int] = ()
    ) -> list[Message | None]:
        """Appends the messages whose key is free, or that have none. For each message it returns the message itself if
        that was stored, else the holder of its key, or None if the holder's send is still under way. The messages whose
        addresses are `successors` take their key from one that has been received."""
        keyed = [one for one in messages if unpack_digest(one.sequence)]
        fresh = [one for one in messages if not unpack_digest(one.sequence)]
        results = {one.address: one for one in fresh}
        deadline_s = self.clock.monotonic_s() + WAIT_S
        owners = await self._append_owners(queue, keyed, [0] * len(keyed), fresh)
        while keyed:
            with after_a_write("Some of the messages may have been stored."):
                found = await self._find_originals(queue, keyed, owners)
                holders = {address: first.address for address, first in found.items()}
                following = await self._find_following(queue, holders, successors)
                results |= {address: first for address, first in found.items() if address not in following}
                waiting = [(one, owner) for one, owner in zip(keyed, owners, strict=True) if one.address not in results]
                if not waiting or self.clock.monotonic_s() >= deadline_s:
                    break
                if not following:
                    await self.clock.sleep(PAUSE_S)
                oldest_ms = self.clock.now_ms() - ABANDONED_MS
                keyed = [one for one, _ in waiting]
                replaced = [
                    owner if one.address in following or ids.ms_of(owner) <= oldest_ms else 0 for one, owner in waiting
                ]
                owners = await self._append_owners(queue, keyed, replaced, [])
        if repeated := [first.address for address, first in results.items() if first.address != address]:
            self.listener.deduplicated(queue, repeated)
        return [results.get(one.address) for one in messages]

    async def append_copy(self, queue: Queue, message: Message, replaced: int) -> None:
        """Appends a message even if another holds its key, as a move does. It gets the key if that is free, or belongs
        to the address `replaced` (0 = none); if the append fails then, the key is free."""
        if not replaced or await self._append_owners(queue, [message], [replaced], []) != [message.address]:
            await self.write_path.append(queue, [message])

    async def _append_owners(
        self, queue: Queue, keyed: Sequence[Message], replaced: Sequence[int], others: Sequence[Message]
    ) -> list[int]:
        """Reserves keys, and appends `others` and the messages that got theirs, except retries that an earlier attempt
        answers. Returns the owner of each key. A key that was free does not show that there was no such attempt:

            attempt 1                 attempt 2                 a consumer
            ─────────                 ─────────                 ──────────
            gets the key              finds no copy
            stores m, puts it                                   receives m, deletes it: the key is free
                                      gets the key, and looks again
        """
        claims = [KeyClaim(one.group, one.sequence, one.address, old) for one, old in zip(keyed, replaced, strict=True)]
        owners = await self.reserve_keys(queue, claims) if claims else []
        granted = [one for one, owner in zip(keyed, owners, strict=True) if owner == one.address]
        try:
            if granted and (answered := await self.retries.withdraw_answered(queue, granted)):
                await self._release_keys(queue, [one for one in granted if one.address in answered])
                granted = [one for one in granted if one.address not in answered]
            if granted or others:
                await self.write_path.append(queue, sorted([*granted, *others], key=lambda one: one.address))
        except StoreUnavailable:
            await self._release_keys(queue, granted)
            raise
        return owners

    async def _release_keys(self, queue: Queue, messages: Sequence[Message]) -> None:
        if releases := [KeyClaim(one.group, one.sequence, replaced=one.address) for one in messages]:
            with contextlib.suppress(CacheUnavailable):
                await self.cache.reserve_keys(shard_of(queue), releases)

    async def _find_originals(
        self, queue: Queue, keyed: Sequence[Message], owners: Sequence[int]
    ) -> dict[int, Message]:
        """Returns the owner of each message's key, where it is stored, by the message's address."""
        stored = {one.address: one for one, owner in zip(keyed, owners, strict=True) if owner == one.address}
        earlier = await self.store.read(queue, wanted) if (wanted := sorted(set(owners) - stored.keys())) else []
        if earlier and self.originals:
            await self.originals.complete(queue, [one.address for one in earlier])
        stored |= {one.address: one for one in earlier}
        return {one.address: stored[owner] for one, owner in zip(keyed, owners, strict=True) if owner in stored}

    async def filter_taken(self, queue: Queue, keys: dict[int, KeyClaim], successors: Collection[int]) -> set[int]:
        """Returns the numbers of the messages that would be duplicates, given their keys as claims without an address.
        Reserves nothing."""
        owners = zip(keys, await self.reserve_keys(queue, list(keys.values())), strict=True)
        taken = {number: owner for number, owner in owners if owner}
        return taken.keys() - await self._find_following(queue, taken, successors)

    async def _find_following(self, queue: Queue, originals: dict[int, int], successors: Collection[int]) -> set[int]:
        """Returns the successors whose original may have been received: a job too many is better than one too few."""
        owners = {one: first for one, first in originals.items() if one in successors and first != one}
        if owners:
            with contextlib.suppress(CacheUnavailable):
                entries = await self.cache.lookup(shard_of(queue), list(owners.values()))
                return {one for one, entry in zip(owners, entries, strict=True) if entry is None or entry.receive_count}
        return set(owners)

    async def reserve_keys(self, queue: Queue, claims: Sequence[KeyClaim], *, is_acting: bool = True) -> list[int]:
        """Reserves keys once the cache has the whole pool, and returns the address that owns each. Only with
        `is_acting` may this data centre take the queue over from another."""
        if shard_of(queue) not in self.idle.written:
            await self.idle.activate(queue)
        is_loading = self.cluster.election is not None  # The whole pool fits, and is on its way.
        deadline_s, is_configured = self.clock.monotonic_s() + (LOAD_S_MAX if is_loading else WAIT_S), False
        while True:
            with contextlib.suppress(CacheUnavailable):
                if (owners := await self.cache.reserve_keys(shard_of(queue), claims)) is not None:
                    return owners
                if is_loading:
                    self.cluster.membership.check_serving()
                    await self.filler.fill_now(queue, 0)
                    self.filler.top_ups.start(queue)
                elif await self.is_partial(queue):
                    raise ServiceUnavailable(
                        f"{queue.name} does not fit into Redis, so its keys and tenants are not all known. Try again "
                        "when it has fewer messages, or give Redis more memory."
                    )
                if not is_configured:
                    queue, is_configured = await self.filler.reconfigure(queue), True
                if is_acting:
                    self.filler.start(queue)
                else:
                    await self.filler.fill_for_peek(queue)
            if self.clock.monotonic_s() >= deadline_s:
                raise ServiceUnavailable(f"The cache of {queue.name} is not ready. Try again.")
            await self.clock.sleep(PAUSE_S)

    async def is_partial(self, queue: Queue) -> bool:
        """Returns whether the pool serves with only some of its messages in the cache. Raises CacheUnavailable."""
        (summary,) = await self.cache.survey([shard_of(queue)])
        return summary is not None and summary.state.residency is Residency.READY and summary.window is not None

    async def wait_until_ready(self, queue: Queue, *, is_acting: bool) -> None:
        """Returns when the cache has the whole pool."""
        await self.reserve_keys(queue, [KeyClaim(None, 0)], is_acting=is_acting)

    async def requeue(self, queue: Queue, ticket: Ticket, until_ms: int, is_counted: bool) -> Outcome:
        """Ends a lease that the caller has checked and extended, and delays its message; durable when it returns. The
        store comes first (`cqs.coherence.paths.lease_path`). Where the cache does not know the message, the store's
        leases decide."""
        (entry,) = await self.write_path.updates.look_up(queue, [ticket.address])
        if entry is None:
            return await self.fallback.hide(queue, ticket, until_ms, partial(to_requeued_lease, is_counted=is_counted))
        if entry.state is not State.IN_FLIGHT or entry.receive_number != ticket.receive_number:
            return Outcome.STALE
        lease = to_requeued_lease(to_changed_lease(entry, until_ms), is_counted)
        await self.store.lease(queue, [lease])
        self.fallback_leases.discard(shard_of(queue), [ticket.address])
        with after_a_write(_REQUEUE_UNCONFIRMED):
            outcome = await self._postpone(queue, lease, is_counted)
        if outcome is Outcome.STALE:
            raise OutcomeUnknown(_REQUEUE_UNCONFIRMED)
        self.waiters.wake(queue.uid, 1, queue.shard)
        return outcome

    async def _postpone(self, queue: Queue, stored: Lease, is_counted: bool) -> Outcome:
        """Gives the cache a requeue that the store has. A fill may have brought it already."""
        shard, ticket = shard_of(queue), Ticket(stored.address, stored.receive_number)
        try:
            outcome = await self.cache.postpone(shard, ticket, stored.hidden_until_ms, is_counted)
            if outcome is Outcome.STALE:
                (entry,) = await self.cache.lookup(shard, [ticket.address])
                if entry is not None and entry.receive_number == ticket.receive_number and not entry.first_receive_ms:
                    return Outcome.DONE
        except CacheUnavailable:
            outcome = Outcome.GONE
        if outcome is Outcome.GONE:
            return await self.fallback.hide(queue, ticket, stored.hidden_until_ms, lambda _: stored)
        return outcome

    async def cancel(self, queue: Queue, addresses: Sequence[int]) -> list[Outcome]:
        """Deletes the messages that are not in flight, and returns STALE for those that are. Each message is hidden
        first, so that no receive takes it while its delete is on its way to the store. Also raises CacheUnavailable."""
        await self.wait_until_ready(queue, is_acting=True)
        until_ms = self.clock.now_ms() + CANCEL_HOLD_MS
        outcomes = [await self.cache.postpone(shard_of(queue), Ticket(one, 0), until_ms) for one in addresses]
        if hidden := [one for one, outcome in zip(addresses, outcomes, strict=True) if outcome is Outcome.DONE]:
            await self.write_path.delete(queue, list(dict.fromkeys(hidden)))
        return outcomes
