"""Makes a send that an SDK repeats take effect once in a cluster, by records in the cache (`cqs.cache.sends`).

The put of a first attempt records its copy as stored, and a repeat is answered from that record. A repeat that finds
none stores its own copy, records it on every server, and looks again. Each side writes before it reads, so at least
one sees the other:

    attempt 1, slow or killed       cache                 attempt 2
    ─────────────────────────       ─────                 ─────────
    store.append(m) ══ durable      nothing ◄──────────── looks
                                                          store.append(n) ══ durable
                                    n is stored ◄──────── sees no m     (had it seen m: withdraws n, answers with m)
                                    n replaces ◄───────── puts n, and answers with it
    its put, a sweep or a fill ───► m, without content
    a receive reads m from the store, finds by its key that n replaces it, and discards it

Whatever the cache forgets, one copy stays. A copy is withdrawn only for an earlier attempt that is stored, and replaced
only by a later one, whose sender has given up withdrawing it. A program may give several calls one id. So a key
counts for nothing once two attempts have one number, or an attempt began after a higher one had ended.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import combinations

from cqs import ids
from cqs.cache import sends
from cqs.cache.interface import Received
from cqs.cache.sends import Copy, Stage
from cqs.coherence.evidence.intents import Intents
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.shared import Mechanism
from cqs.errors import CacheUnavailable, OutcomeUnknown, StoreUnavailable
from cqs.events import Write
from cqs.features import RECENT_SENDS
from cqs.invocation import WINDOW_MS, limit_window_ms
from cqs.message import Message
from cqs.pool import unpack_digest
from cqs.queue import Queue
from cqs.sharding.shard import shard_of

LOOKS_MAX, PAUSE_S = 20, 0.05
"""How often a receive looks whether the sender of a repeat has decided, and the pause in between."""
DECIDED_MS = 10_000
"""Nobody waits for a repeat that began longer ago."""
SHARDS_MAX = 10_000


@dataclass(eq=False)
class RepeatedSends(Mechanism):
    """Finds the stored copy for a repeated send, and discards second copies. An unreachable cache knows no send, so
    every copy then stays."""

    intents: Intents
    registry_sync: RegistrySync
    updates: CacheUpdates
    is_on: bool

    def __post_init__(self) -> None:
        super().__post_init__()
        self.unmatched: dict[int, int] = {}
        """The storage ids of shards that may hold a replaced copy, each with the time of its first such repeat."""
        self.withdrawn: dict[int, Copy] = {}
        """The earlier copy for the address of each withdrawn repeat, until its sender takes it for the answer."""

    async def find_stored(self, queue: Queue, repeats: Sequence[Message]) -> dict[int, Copy]:
        """Returns the copies of other attempts that answer these repeats, by the repeat's address. Raises
        ServiceUnavailable or QueueDoesNotExist if they have gone with a purge or with the queue."""
        found = {}
        for message, copies in zip(repeats, await self._exchange(queue, repeats, is_everywhere=True), strict=True):
            if any(message.invocation and one.attempt == message.invocation.attempt for one in copies):
                continue
            if best := self._choose_answer(queue, copies):
                found[message.address] = best
        if found and self.registry_sync.may_be_retired(queue):
            await self.registry_sync.check_not_purged(queue)
        return found

    async def withdraw_answered(self, queue: Queue, keyed: Sequence[Message]) -> Collection[int]:
        """Withdraws the repeats that another attempt answers, and returns their addresses. The messages have just got
        their keys of a pool, and are not stored yet. Raises as `find_stored`.

            attempt 1                 attempt 2                 a consumer
            ─────────                 ─────────                 ──────────
            gets the key              finds no copy
            stores m, puts it                                   receives m, deletes it: the key is free
                                      gets the key, and looks again
        """
        found = await self.find_stored(queue, list_repeats(keyed)) if self.is_on else {}
        for copy in found.values():
            self.listener.send_replayed(queue.with_shard(copy.shard), [copy.address])
        self.withdrawn |= found
        return found

    async def record(self, queue: Queue, messages: Sequence[Message], stage: Stage) -> None:
        """Records copies that no put has recorded. Never raises."""
        await self._exchange(queue, [one for one in messages if one.invocation], stage)

    async def decide(self, queue: Queue, messages: Sequence[Message]) -> dict[int, int]:
        """Decides whether the repeats among these messages stay, which this node has just stored and not yet put.
        Returns the address of each that it withdraws, with that of the earlier copy. Beside an older node all copies
        stay, since it may deliver one that is being discarded. Never raises."""
        repeats = [one for one in list_repeats(messages) if _may_discard(one)]
        if not repeats:
            return {}
        if self.cluster.membership.find_others_without(RECENT_SENDS):
            await self._exchange(queue, repeats, Stage.KEPT, is_everywhere=True)
            return {}
        withdrawn, decided = {}, dict[Stage, list[Message]]()
        known = await self._exchange(queue, repeats, Stage.STORED, is_everywhere=True)
        for message, copies in zip(repeats, known, strict=True):
            stage = Stage.REPLACING if copies else Stage.KEPT
            if earlier := self._choose_answer(
                queue, [one for one in copies if message.invocation and one.attempt < message.invocation.attempt]
            ):
                stage, withdrawn[message.address] = Stage.WITHDRAWN, earlier.address
                self.withdrawn[message.address] = earlier
            decided.setdefault(stage, []).append(message)
        for stage, some in decided.items():
            await self._exchange(queue, some, stage, is_everywhere=True)
        if Stage.REPLACING in decided and len(self.unmatched) < SHARDS_MAX:
            for shard in queue.list_shards():
                self.unmatched.setdefault(shard.storage_id, self.clock.now_ms())
        return withdrawn

    async def filter_needed(self, queue: Queue, taken: list[Received], read: Sequence[Message]) -> list[Received]:
        """Discards the second copies among the messages that a receive has `read` from the store, and returns the rest
        of what it has taken. Never raises."""
        recorded = {one.address for one in taken if one.is_recorded}
        read = [one for one in read if one.address not in recorded]
        gone = await self.discard_unneeded(queue, read, self.clock.now_ms() - WINDOW_MS)
        return [one for one in taken if one.address not in gone] if gone else taken

    async def filter_unrepeated(self, queue: Queue, read: Sequence[Message]) -> Sequence[Message]:
        """Returns those of these stored messages that a receive need not check, so that the cache may hold their
        contents: first attempts without a known repeat. Like a put, it records the recent ones as stored, so a repeat
        that is yet to come withdraws its own copy. Never raises."""
        if not self.is_on:
            return read
        since_ms = self.clock.now_ms() - WINDOW_MS
        firsts = [one for one in read if one.invocation and one.invocation.attempt == 1]
        recent = [one for one in firsts if one.sent_ms > since_ms and self.store.reads_confirm]
        older = [one for one in firsts if one.sent_ms <= since_ms]
        passed = [one for one in read if not one.invocation]
        for message, copies in zip(recent, await self._exchange(queue, recent, Stage.STORED), strict=True):
            if [one.address for one in copies] == [message.address]:
                passed.append(message)
        for message, copies in zip(older, await self._exchange(queue, older), strict=True):
            if all(one.attempt == 1 for one in copies):
                passed.append(message)
        return passed

    async def discard_unneeded(self, queue: Queue, read: Sequence[Message], since_ms: int) -> Mapping[int, int]:
        """Discards those of these stored messages that were replaced or withdrawn, and returns their addresses. Those
        that were sent after `since_ms` are recorded, for a repeat that is yet to come. Never raises."""
        if not self.is_on or queue.settings.is_fifo:
            return {}
        messages = [one for one in read if _may_discard(one) and one.sent_ms > since_ms]
        older = [one for one in read if _may_discard(one) and one.sent_ms <= since_ms]
        for message, copies in zip(older, await self._exchange(queue, older), strict=True):
            if any(one.attempt > 1 for one in copies):
                messages.append(message)
        stage = Stage.STORED if self.store.reads_confirm else Stage.UNCERTAIN
        keyed = [one for one in read if one.invocation and not _may_discard(one) and one.sent_ms > since_ms]
        await self._exchange(queue, keyed, stage)
        known = await self._exchange(queue, messages, stage)
        for _ in range(LOOKS_MAX):
            if not any(self._is_undecided(one) for copies in known for one in copies):
                break
            await self.clock.sleep(PAUSE_S)
            known = await self._exchange(queue, messages, stage)
        unneeded = {
            message.address: kept.address
            for message, copies in zip(messages, known, strict=True)
            if (kept := _find_substitute(message.address, copies))
        }
        await self.discard(queue, unneeded)
        return unneeded

    async def discard(self, queue: Queue, kept_for: Mapping[int, int]) -> bool:
        """Deletes copies, given by their addresses with those of the copies that stay. Returns whether it did. If the
        store fails, that is left to whoever reads them next. Never raises."""
        if addresses := list(kept_for):
            with suppress(StoreUnavailable, OutcomeUnknown):
                parts = [(queue, addresses)]
                opened = await self.intents.delete(Write.DELETE, parts)
                self.listener.discarded(queue, list(kept_for.items()))
                self.intents.end(opened)
                await self.updates.remove(queue, addresses)
                return True
        return False

    def _choose_answer(self, queue: Queue, copies: Sequence[Copy]) -> Copy | None:
        """Returns the copy that will be delivered, if it is recent enough to answer a repeat."""
        best, oldest_ms = _choose(copies), self.clock.now_ms() - limit_window_ms(queue.settings.retention_ms)
        return best if best and ids.ms_of(best.address) >= oldest_ms else None

    def _is_undecided(self, copy: Copy) -> bool:
        is_open = copy.attempt > 1 and copy.stage is Stage.STORED
        return is_open and self.clock.now_ms() - ids.ms_of(copy.address) < DECIDED_MS

    async def _exchange(
        self, queue: Queue, messages: Sequence[Message], stage: Stage | None = None, *, is_everywhere: bool = False
    ) -> list[list[Copy]]:
        """Records the messages at this stage, if one is given. Returns the copies of each one's call, by attempt;
        none where they may belong to several calls."""
        if not messages:
            return []
        shard = shard_of(queue)
        took_ms = self.clock.now_ms() - ids.ms_of(messages[-1].address) if stage and stage > Stage.STORED else 0
        keyed = sends.encode(shard, messages, stage or Stage.UNCERTAIN, max(0, min(took_ms, sends.TOOK_MS_MAX)))
        try:
            found = await self.cache.record_sends(shard, keyed, stage is not None, is_everywhere)
        except CacheUnavailable:
            return [[] for _ in messages]
        return [copies if copies and _is_one_call(copies) else [] for copies in map(sends.decode, found)]


def list_repeats(messages: Sequence[Message]) -> list[Message]:
    """Returns the messages whose call says that it is a repeat."""
    return [one for one in messages if one.invocation and one.invocation.attempt > 1]


def _may_discard(message: Message) -> bool:
    """Returns whether the message has an invocation and holds no key of a pool, which already keeps copies out."""
    return message.invocation is not None and not unpack_digest(message.sequence)


def _is_one_call(copies: Sequence[Copy]) -> bool:
    """Returns whether the attempts' numbers differ, and none began after a higher one had ended."""
    for first, second in combinations(copies, 2):
        later_ms = ids.ms_of(first.address) - ids.ms_of(second.address)
        took_ms = second.took_ms if second.stage > Stage.STORED else DECIDED_MS
        if first.attempt == second.attempt or not -WINDOW_MS <= later_ms < took_ms:
            return False
    return True


def _choose(copies: Sequence[Copy]) -> Copy | None:
    """Returns the stored copy that will be delivered: the last that replaces others, or else the first."""
    replacing = [one for one in copies if one.stage is Stage.REPLACING]
    stored = (one for one in copies if one.stage in (Stage.STORED, Stage.KEPT))
    return replacing[-1] if replacing else next(stored, None)


def _find_substitute(address: int, copies: Sequence[Copy]) -> Copy | None:
    """Returns the copy that makes the one at this address unneeded, if there is one."""
    best, own = _choose(copies), next((one for one in copies if one.address == address), None)
    if best is None or own is None:
        return None
    is_replaced = best.stage is Stage.REPLACING and best.attempt > own.attempt
    return best if is_replaced or own.stage is Stage.WITHDRAWN else None
