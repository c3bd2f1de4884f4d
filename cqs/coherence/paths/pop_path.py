"""Implements single delivery through pops. A pop is a receive that deletes its messages before it returns them, and no
two pops ever return the same message.

    take ──► read, register ──► store.delete ══► still this node's cache? ──► cache.remove ──► deliver what it knew
      ▲              │           durable here                │                     │
      └── release ◄──┘ failed, or the client is gone         └── no ──► lost ◄─────┘ unknown there, or no response

The store can't tell who deleted a message, so the cache decides: only one remove finds it.

    node A                          Redis                       node B
    ──────                          ─────                       ──────
    takes m, reads it ────────────► flushed                     fills: the store has m
                                    m ◄──────────────────────── takes m, reads it
    store.delete(m) ══ done                                     store.delete(m) ══ done
                                    m was known ◄────────────── removes m: delivers it
    removes m: unknown ───────────►
    delivers nothing

The same holds if A is paused past its lease, and whoever removes first. A remove that is repeated finds nothing. Since
the delete comes first, no later fill finds the message. An earlier page of a fill, a late put or a server with old data
may bring it back into the cache. So every pop checks after its take that the store still has the message. A pop that
read it before the delete is kept off by the tombstone, and gives up after LEASE_MS, before that expires (unless the
shard has seen so many deletes meanwhile that it sheds tombstones early).

The cache server that a shard has left may still answer, and know the message too. So after its delete a node checks
that the shard can't have been filled elsewhere yet: it holds its lease on the list of servers, and every data centre
names this one as the home. For the same reason nothing is popped from the store alone.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext

import structlog
from msgspec.structs import replace

from cqs.cache.interface import TOMBSTONE_MS, Received, Taken, TakeRequest
from cqs.coherence.evidence.intents import Intents
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.paths.read_path import ReadPath
from cqs.coherence.recovery.suspect_cache import SuspectCache
from cqs.coherence.recovery.without_cache import FromStore
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.releases import Releases
from cqs.errors import CacheUnavailable, CqsError, OutcomeUnknown, StoreUnavailable, UnsupportedOperation
from cqs.events import Write
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.telemetry.audit.intent import Intent

LEASE_MS = TOMBSTONE_MS // 2
"""How long a pop hides what it takes. It begins its delete only in the first half of that."""
_log = structlog.get_logger("cqs.pop")


class PopPath(Mechanism):
    """Deletes messages before a receive returns them, so that each is delivered at most once. The listener hears of a
    pop as a receive and a delete, and of a lost message as given back; `is_pop` marks both. Messages that a pop
    releases lack that mark. `began_s` is from before the take, by the monotonic clock."""

    intents: Intents
    read_path: ReadPath
    suspect: SuspectCache
    releases: Releases
    updates: CacheUpdates

    def check_possible(self, queue: Queue) -> None:
        """Checks that the queue can promise single delivery here. Raises UnsupportedOperation if it has an archive, and
        where a data centre may miss a delete."""
        if queue.archive_key is not None:
            raise UnsupportedOperation(
                f"{queue.name} has an archive, which keeps no popped message. Receive the messages and delete them, "
                "or remove the tag cqs:archive."
            )
        if self.cluster.homes is not None and self.store.reads_confirm:
            raise UnsupportedOperation(
                'With several data centres, single delivery needs cassandra_writes = "each": otherwise one of them may '
                "deliver a message before it learns that another has deleted it."
            )

    def pin(self) -> AbstractAsyncContextManager[None]:
        """Surrounds a take and its pop, which would lose its messages if the shard moved in between."""
        return nullcontext() if self.cluster.router is None else self.cluster.router.pin()

    async def take(self, queue: Queue, request: TakeRequest) -> Taken | FromStore:
        """Hides the next messages for a pop, and returns them. It takes only from the cache, never from the store. A
        node without its lease on the list of cache servers takes nothing: releasing the messages would wake its waiting
        receives, which would take them again. Neither does a node that has just failed to renew it: the lease may end
        during the delete, and the messages would be lost."""
        router = self.cluster.router
        if router is not None and (router.is_store_failing or not router.is_leased):
            self.cluster.membership.check_serving()
            return FromStore([])
        return await self.read_path.take(queue, request, is_cache_only=True)

    async def pop(
        self, queue: Queue, taken: list[Received], began_s: float, is_wanted: Callable[[], bool], receiver_id: str
    ) -> list[Received] | None:
        """Deletes messages just taken for LEASE_MS. Returns those that may be delivered, with their contents; None if
        all were released, since the client is gone or this node may not pop now. Raises StoreUnavailable,
        OutcomeUnknown and what `is_wanted` raises, after it has released them."""
        taken = await self.suspect.drop_stale(queue, taken, "", began_s)
        if not taken:
            return taken
        opened: Sequence[Intent] = ()
        try:
            taken = await self.read_path.hold_damaged(queue, await self._read_contents(queue, taken), "")
            found = [replace(one, is_pop=True) for one in taken if one.message is not None]
            may_delete = await self._register(queue, found) and await self._is_arbiter(queue)
            may_delete = may_delete and self._is_within(began_s, LEASE_MS // 2) and is_wanted()
            begun_ms = self.clock.now_ms() if queue.settings.is_fifo else 0
            addresses = [one.address for one in found]
            if may_delete and found:
                opened = await self.intents.delete(Write.POP, queue, addresses)
        except CqsError:
            await self.releases.release(queue, taken, "")
            raise
        if not may_delete:
            await self.releases.release(queue, taken, "")
            return None
        won: list[Received] = []
        try:
            await self.updates.remove_taken(queue, [one for one in taken if one.address not in addresses])
            won = await self._remove(queue, found, began_s) if found else []
        finally:
            if won:
                self.listener.received(queue, won, is_from_store=False, receiver_id=receiver_id)
            if withheld := [one for one in found if one not in won]:
                self.listener.given_back(queue, withheld)
                _log.warning(
                    "popped_messages_withheld",
                    queue=queue.name,
                    ids=[one.message.message_id for one in withheld if one.message],
                )
            if found:
                self.listener.deleted(queue, addresses, begun_ms)
            self.intents.end(opened)
        return won

    async def _read_contents(self, queue: Queue, taken: Sequence[Received]) -> list[Received]:
        """Returns the messages with their contents, or without if the store lacks them or can't read them. Contents are
        read only if the cache lacks some."""
        addresses = [one.address for one in taken]
        if all(one.message for one in taken):
            stored = await self.store.filter_stored(queue, addresses)
            return [one if one.address in stored else replace(one, message=None) for one in taken]
        read = {one.address: one for one in await self.store.read(queue, addresses)}
        taken = await self.read_path.retries.filter_needed(queue, list(taken), list(read.values()))
        return [replace(one, message=read.get(one.address)) for one in taken]

    async def _register(self, queue: Queue, found: Sequence[Received]) -> bool:
        """Makes the cache keep these messages if their shard is dropped to be refilled. Returns False if it has been
        dropped since the take, or did not confirm, so they must not be deleted.

            this pop                     cache                          another node      without the registration
            ────────                     ─────                          ────────────      ────────────────────────
            takes m, registers it ─────► m in flight
            store.delete(m) ══ done      absent, but for m ◄─────────── drops the shard
                                         ready, with m in flight ◄───── fills: no m
            removes m: delivers it ────► m gone                                           m is unknown, and lost
        """
        try:
            return not found or await self.cache.register_pop(shard_of(queue), [one.ticket for one in found])
        except CacheUnavailable:
            return False

    async def _remove(self, queue: Queue, deleted: Sequence[Received], began_s: float) -> list[Received]:
        """Removes the messages from the cache, and returns those that are this pop's. One call each, since a remove
        tells only how many it knew. Never raises."""
        await self.cluster.wait_for_server_list()  # To wait is as safe as a slower delete.
        try:
            is_arbiter = await self._is_arbiter(queue)
        except StoreUnavailable, OutcomeUnknown:
            is_arbiter = False
        known = await asyncio.gather(*(self.updates.remove(queue, [one.address]) for one in deleted))
        if not (is_arbiter and self._is_within(began_s, LEASE_MS)):
            return []
        return [one for one, count in zip(deleted, known, strict=True) if count]

    async def _is_arbiter(self, queue: Queue) -> bool:
        """Returns whether no other cache than the one that this node uses has begun to serve the shard."""
        homes = self.cluster.homes
        return (homes is None or await homes.is_here_for_all(shard_of(queue))) and self._is_leased()

    def _is_leased(self) -> bool:
        return not self.cluster.is_server_list_expired and not self.cluster.membership.exclusion.refusal

    def _is_within(self, began_s: float, span_ms: int) -> bool:
        return self.clock.monotonic_s() - began_s < span_ms / 1_000
