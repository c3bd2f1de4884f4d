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

Until a repeat has chosen between the two, nobody can tell which copy stays. A receive and a later attempt wait for
that:

    attempt 2                       cache                 attempt 3
    ─────────                       ─────                 ─────────
    n is stored, sees no m ───────► m comes ◄──────────── sees m and n, and waits
    n replaces ───────────────────►         ◄──────────── answers with n       (not waiting: with m, which is discarded)

A repeat whose write ends with an unknown outcome is abandoned: its sender never chooses. A receive that finds such a
copy discards it if an earlier one is stored, and asks the store about those that are uncertain too:

    attempt 1                       cache                 attempt 2
    ─────────                       ─────                 ─────────
    store.append(m) ══ times out ─► m is uncertain        store.append(n) ══ times out
                                    n is abandoned ◄───── sees no stored copy
    a receive reads n, finds m in the store, records it as stored, and discards n       (otherwise both are delivered)

Whatever the cache forgets, one copy stays. A copy is withdrawn only for an earlier attempt that is stored, and replaced
only by a later one, whose sender has given up withdrawing it. A program may give several calls one id. So a key
counts for nothing once two attempts have one number, or an attempt began after a higher one had ended.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import batched, combinations
from typing import NamedTuple

from cqs.cache import sends
from cqs.cache.interface import Received
from cqs.cache.sends import Copy, Stage
from cqs.coherence.evidence.intents import Intents
from cqs.coherence.loading.cache_updates import CacheUpdates
from cqs.coherence.queues.cluster_registry import ClusterRegistrySync
from cqs.coherence.retries.interface import Earlier, Invoked, Retries
from cqs.errors import CacheUnavailable, CqsError, OutcomeUnknown, StoreUnavailable
from cqs.events import Write
from cqs.model import ids
from cqs.model.invocation import ATTEMPT_MAX, WINDOW_MS, Invocation, limit_window_ms
from cqs.model.message import Message
from cqs.model.pool import unpack_digest
from cqs.model.queue import Queue
from cqs.model.sharding.shard import find_first, shard_of
from cqs.store.interface import READ_AT_ONCE

LOOKS_MAX, PAUSE_S = 20, 0.05
"""How often others look whether the sender of a repeat has decided, and the pause in between."""
DECIDED_MS = 10_000
"""Nobody waits for a repeat that began longer ago."""
REPLACING_MAX = 50_000


class Attempt(NamedTuple):
    """Identifies the copy of one attempt, without its content. The address is 0 until it has one."""

    address: int
    invocation: Invocation | None


class ClusterRetries(Retries):
    """Finds the stored copy for a repeated send, and discards second copies. An unreachable cache knows no send, so
    every copy then stays."""

    intents: Intents
    registry_sync: ClusterRegistrySync
    updates: CacheUpdates

    def __post_init__(self) -> None:
        super().__post_init__()
        self.replacing: deque[tuple[int, Attempt]] = deque(maxlen=REPLACING_MAX)
        """The repeats that may have replaced a copy, each with the storage id of its queue's first shard."""

    async def find_earlier(self, queue: Queue, messages: Sequence[Invoked]) -> Sequence[Earlier | None]:
        calls = [call if (call := one.invocation) and call.is_repeat else None for one in messages]
        repeats = [Attempt(0, call) for call in calls if call]
        known = await self._exchange(queue, repeats, is_everywhere=True)
        answers = {
            call: self._choose_answer(queue, copies)
            for (_, call), copies in zip(repeats, await self._wait_for_choices(queue, repeats, known), strict=True)
            if call and all(one.attempt != call.attempt for one in copies)
        }
        if any(answers.values()) and self.registry_sync.may_be_retired(queue):
            await self.registry_sync.check_not_purged(queue)
        return [answers.get(call) if call else None for call in calls]

    async def record_stored(self, queue: Queue, messages: Sequence[Message]) -> None:
        """Records stored messages that their put may not have recorded."""
        await self._exchange(queue, [one for one in messages if one.invocation], Stage.STORED)

    async def record_failed(self, queue: Queue, messages: Sequence[Message], error: CqsError) -> None:
        """A repeat that may have been stored is withdrawn if an earlier attempt has been stored meanwhile: that one
        answers the next attempt, so nothing would replace this copy."""
        messages = [one for one in messages if one.invocation]
        if isinstance(error, StoreUnavailable):
            await self._exchange(queue, messages, Stage.WITHDRAWN)
            return
        pairs = zip(messages, await self._exchange(queue, messages, Stage.UNCERTAIN, has_ended=True), strict=True)
        needless = [one for one, copies in pairs if _may_discard(one) and self._choose_earlier(queue, one, copies)]
        await self._exchange(queue, needless, Stage.WITHDRAWN, is_everywhere=True)

    async def drop_second_copies(
        self, queue: Queue, messages: Sequence[Message]
    ) -> tuple[Sequence[Message], Sequence[Message]]:
        """Withdraws the retries that an earlier attempt answers, among messages that this node has just stored and not
        yet put. Returns those that are to be put, and those that the store still has, since a delete may fail."""
        repeats = [one for one in messages if one.invocation and one.invocation.attempt > 1]
        withdrawn = await self._decide(queue, repeats)
        kept = [one for one in messages if one.address not in withdrawn]
        return kept, kept if await self._discard(queue, withdrawn) else messages

    async def _decide(self, queue: Queue, repeats: Sequence[Message]) -> dict[int, int]:
        """Decides whether these stored repeats stay. Returns the address of each that it withdraws, with that of the
        earlier copy."""
        withdrawn, decided = {}, {Stage.KEPT: [one for one in repeats if not _may_discard(one)]}
        repeats = list(filter(_may_discard, repeats))
        known = await self._exchange(queue, repeats, Stage.STORED, is_everywhere=True)
        known = await self._wait_for_choices(queue, repeats, known)
        for message, copies in zip(repeats, known, strict=True):
            stage = Stage.REPLACING if copies else Stage.KEPT
            if earlier := self._choose_earlier(queue, message, copies):
                stage, withdrawn[message.address] = Stage.WITHDRAWN, earlier.address
                self.withdrawn[message.address] = earlier
            decided.setdefault(stage, []).append(message)
        for stage, some in decided.items():
            await self._exchange(queue, some, stage, is_everywhere=True)
        for one in decided.get(Stage.REPLACING, ()):
            self.replacing.append((find_first(shard_of(queue)).storage_id, Attempt(one.address, one.invocation)))
        return withdrawn

    async def list_replaced(self, queue: Queue, attempts: Sequence[Attempt]) -> list[Copy]:
        """Returns the copies of these calls that may be stored, and that a later attempt replaces. Never raises."""
        known = await self._exchange(queue, attempts, is_everywhere=True)
        return [
            one
            for copies in known
            for one in copies
            if one.stage is not Stage.WITHDRAWN and _find_substitute(one.address, copies)
        ]

    async def filter_needed(self, queue: Queue, taken: list[Received], read: Sequence[Message]) -> list[Received]:
        recorded = {one.address for one in taken if one.is_recorded}
        read = [one for one in read if one.address not in recorded]
        gone = await self.discard_unneeded(queue, read, self.clock.now_ms() - WINDOW_MS)
        return [one for one in taken if one.address not in gone] if gone else taken

    async def filter_unrepeated(self, queue: Queue, read: Sequence[Message]) -> Sequence[Message]:
        """Passes first attempts without a known repeat. Like a put, it records the recent ones as stored, so a repeat
        that is yet to come withdraws its own copy."""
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
        if queue.settings.is_fifo:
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
        abandoned = [one for one, copies in zip(messages, known, strict=True) if _is_abandoned(one, copies)]
        if abandoned and self.store.reads_confirm:
            await self._confirm_earlier(queue, abandoned)
            known = await self._exchange(queue, messages, is_everywhere=True)
        known = await self._wait_for_choices(queue, messages, known, ATTEMPT_MAX + 1)
        unneeded = {
            message.address: kept.address
            for message, copies in zip(messages, known, strict=True)
            if (kept := _find_substitute(message.address, copies))
        }
        await self._discard(queue, unneeded)
        return unneeded

    async def _confirm_earlier(self, queue: Queue, repeats: Sequence[Message]) -> None:
        """Records the uncertain copies of these repeats' earlier attempts as stored, if the store has them. Never
        raises."""
        by_shard: dict[int, list[int]] = {}
        for message, copies in zip(repeats, await self._exchange(queue, repeats, is_everywhere=True), strict=True):
            for one in _list_earlier(message, copies):
                if one.stage is Stage.UNCERTAIN:
                    by_shard.setdefault(one.shard, []).append(one.address)
        with suppress(StoreUnavailable):
            for number, addresses in by_shard.items():
                shard = queue.with_shard(number)
                for page in batched(addresses, READ_AT_ONCE, strict=False):
                    await self._exchange(shard, await self.store.read(shard, page), Stage.STORED)

    async def _discard(self, queue: Queue, kept_for: Mapping[int, int]) -> bool:
        """Deletes copies, given by their addresses with those of the copies that stay. Returns whether it did. If the
        store fails, that is left to whoever reads them next. Never raises."""
        if addresses := list(kept_for):
            with suppress(StoreUnavailable, OutcomeUnknown):
                opened = await self.intents.delete(Write.DELETE, queue, addresses)
                self.listener.discarded(queue, list(kept_for.items()))
                self.intents.end(opened)
                await self.updates.remove(queue, addresses)
                return True
        return False

    def _choose_answer(self, queue: Queue, copies: Sequence[Copy]) -> Copy | None:
        """Returns the copy that will be delivered, if it is recent enough to answer a repeat."""
        best, oldest_ms = _choose(copies), self.clock.now_ms() - limit_window_ms(queue.settings.retention_ms)
        return best if best and ids.ms_of(best.address) >= oldest_ms else None

    def _choose_earlier(self, queue: Queue, message: Message, copies: Sequence[Copy]) -> Copy | None:
        """Returns the copy of an earlier attempt for which this message can be withdrawn."""
        return self._choose_answer(queue, _list_earlier(message, copies))

    async def _wait_for_choices(
        self, queue: Queue, messages: Sequence[Message | Attempt], known: list[list[Copy]], below: int = 0
    ) -> list[list[Copy]]:
        """Returns the `known` copies of each message's call, once the attempts `below` that number, or else below the
        message's own, have decided. It gives up on a sender that may have died."""
        limits = [below or (one.invocation.attempt if one.invocation else 0) for one in messages]
        for _ in range(LOOKS_MAX):
            oldest = ids.first_at(self.clock.now_ms() - DECIDED_MS)
            if not any(
                1 < one.attempt < limit and one.stage is Stage.STORED and one.address >= oldest
                for copies, limit in zip(known, limits, strict=True)
                for one in copies
            ):
                break
            await self.clock.sleep(PAUSE_S)
            known = await self._exchange(queue, messages, is_everywhere=True)
        return known

    async def _exchange(
        self,
        queue: Queue,
        messages: Sequence[Message | Attempt],
        stage: Stage | None = None,
        *,
        is_everywhere: bool = False,
        has_ended: bool = False,
    ) -> list[list[Copy]]:
        """Records the messages at this stage, if one is given. `has_ended` says that their sender gives up. Returns the
        copies of each one's call, by attempt; none where they may belong to several calls."""
        if not messages:
            return []
        shard = shard_of(queue)
        took_ms = 0
        if has_ended or (stage and stage > Stage.STORED):
            took_ms = max(int(has_ended), min(self.clock.now_ms() - ids.ms_of(messages[-1].address), sends.TOOK_MS_MAX))
        keyed = sends.encode(shard, messages, stage or Stage.UNCERTAIN, took_ms)
        try:
            found = await self.cache.record_sends(shard, keyed, stage is not None, is_everywhere)
        except CacheUnavailable:
            return [[] for _ in messages]
        return [copies if copies and _is_one_call(copies) else [] for copies in map(sends.decode, found)]


def _may_discard(message: Message) -> bool:
    """Returns whether the message has an invocation and holds no key of a pool, which already keeps copies out."""
    return message.invocation is not None and not unpack_digest(message.sequence)


def _is_abandoned(message: Message, copies: Sequence[Copy]) -> bool:
    return any(one.address == message.address and one.is_abandoned for one in copies)


def _list_earlier(message: Message, copies: Sequence[Copy]) -> list[Copy]:
    """Returns the copies of the attempts before this message's."""
    return [one for one in copies if message.invocation and one.attempt < message.invocation.attempt]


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
    is_preceded = own.is_abandoned and best.attempt < own.attempt
    return best if is_replaced or is_preceded or own.stage is Stage.WITHDRAWN else None
