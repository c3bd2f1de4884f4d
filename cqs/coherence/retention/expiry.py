"""Removes messages past their retention from the store: deletes them, or moves them to the dead-letter queue
(`Queue.dead_letters_expired`). Nothing else removes a message for its age. Deletion is permanent, so no single clock
decides it:

    a node whose clock jumped ahead       fills a shard: every message looks too old ┐
    a Redis whose clock jumped ahead      drops every message that is requested      ┴─► and the store still has them

The earlier of this node's clock and the store's decides, with a tolerance of SKEW_MS_MAX for messages dropped by a
cache. A message expired by neither clock is put back into the cache; one expired by only one of them is left to the
next fill or sweep. A standalone node takes its second clock from `cqs.coherence.retention.clock_guard`.

While that clock disagrees, or the dead-letter queue is missing, messages are held: they are in the store, and in no
cache. Only their shard is remembered. When the reason ends, the sweep finds them, or on a standalone node a refill.
After the clock has jumped ahead, messages sent since are not held, because their age is right either way. A queue that
dead-letters expired messages loses none, so it holds only those whose retention ended during the jump.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import islice
from typing import NamedTuple

import structlog

from cqs.cluster.membership import SKEW_MS_MAX
from cqs.coherence.entries import Entries
from cqs.coherence.evidence.intents import Intents
from cqs.coherence.evidence.missing import MissingMessages
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.retention.clock_guard import HOLD_MS, ClockGuard
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_set import DirtySet
from cqs.errors import CqsError
from cqs.events import Write
from cqs.model import ids
from cqs.model.dead_letter_reason import Failure
from cqs.model.jobs.worker_report import QUEUE as WORKERS_QUEUE
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.shard import shard_of
from cqs.store.damage import Damaged
from cqs.store.interface import Stored
from cqs.telemetry.audit.intent import Intent
from cqs.util.clock import Clock
from cqs.util.failures import Work, isolate, report_progress
from cqs.util.loops import Loop

DELETED_AT_ONCE = 500
PENDING_MAX = 100_000
RETRY_MS = 10_000
CHECK_S = 1.0
MOVE_LEASE_MS = 30_000
REASON = "the retention period ended"
_log = structlog.get_logger("cqs.expiry")
_WORK = Work("expiry", "Expired messages are not removed.")
LOG_PERIOD_S = 60.0
NAMED_MAX = 20


class _Hold(NamedTuple):
    """The circumstances under which messages of a shard were held."""

    retention_ms: int
    ahead_ms: int
    lacks_target: bool


class Expiry(Mechanism):
    """Deletes or dead-letters the messages whose retention has ended. Works in the background, one batch at a time, so
    that a million messages expiring at once delay no send."""

    intents: Intents
    missing: MissingMessages
    dirty: DirtySet
    registry_sync: RegistrySync
    entries: Entries
    guard: ClockGuard
    is_tag_on: bool
    move: Callable[[Queue, Queue, Mapping[int, Failure]], Awaitable[None]]
    """Moves stored messages from a queue to its dead-letter queue, each with its reason."""
    reload: Callable[[Queue], Awaitable[None]]
    """Brings stored messages that a shard lacks back into the cache."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.pending: dict[int, tuple[Queue, dict[int, None]]] = {}
        """The addresses to remove, by storage id, in order. In memory only: a fill or sweep finds what is lost."""
        self._failed_ms: int | None = None
        self._held: dict[int, _Hold] = {}
        self._removing = asyncio.Lock()
        self._expiry_log = ExpiryLog(self.clock)

    def is_dead_lettering(self, queue: Queue) -> bool:
        return self.is_tag_on and queue.dead_letters_expired

    def may_hold(self, queue: Queue) -> bool:
        """Returns whether the queue's messages that have expired by `read_earlier_clock_ms` may yet be wanted."""
        return self.is_dead_lettering(queue) or self.guard.read().ahead_ms > 0 or queue.storage_id in self._held

    async def read_earlier_clock_ms(self) -> int:
        """Returns the earlier of this node's clock and the store's. Raises StoreUnavailable."""
        store_ms = self.cluster.membership.estimate_store_ms() or await self.cluster.coordination.now_ms()
        return min(self.clock.now_ms(), store_ms)

    def schedule(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Starts removing messages that the cache dropped, or a fill or sweep found expired."""
        if addresses:
            self.pending.setdefault(queue.storage_id, (queue, {}))[1].update(dict.fromkeys(addresses))
            self.background.start_in_turn(_WORK, "delete_expired", self.remove_pending)

    def is_behind(self, queue: Queue) -> bool:
        """Returns whether so many of its messages wait to be deleted that nobody should look for more."""
        return len(self.pending.get(queue.storage_id, (queue, ()))[1]) >= PENDING_MAX

    def retry(self) -> None:
        """Resumes deleting if the last failure is RETRY_MS ago, or the clock was set back. Cheap; call it often."""
        if self._failed_ms is not None and not 0 <= self.clock.now_ms() - self._failed_ms < RETRY_MS:
            self._failed_ms = None
            self.background.start_in_turn(_WORK, "delete_expired", self.remove_pending)

    def build_loop(self) -> Loop:
        effect = "Expired messages that were held back stay where they are."
        return Loop("held messages", effect, self.check, CHECK_S, self.clock, on_stop=self._expiry_log.flush)

    async def check(self) -> None:
        """Logs what has expired, and reloads the shards with held messages whose reason for being held has changed. If
        that fails, they stay held."""
        self._expiry_log.flush_if_due()
        for storage_id, hold in list(self._held.items()):
            queue = self.registry.of_storage(storage_id)
            if queue is None:
                del self._held[storage_id]
                continue
            with isolate(storage_id):
                if hold != self._build_hold(queue):
                    del self._held[storage_id]
                    try:
                        await self.reload(queue)
                    except Exception:
                        self._held[storage_id] = hold
                        raise

    def list_troubles(self) -> list[str]:
        """Returns why messages are held, as sentences."""
        troubles = []
        if ahead_ms := max([hold.ahead_ms for hold in self._held.values()], default=0):
            state = self.guard.read()
            left_min = max(0, math.ceil((state.jumped_ms + HOLD_MS - state.now_ms) / 60_000))
            troubles.append(
                f"The clock may be {ahead_ms // 1_000} s ahead. Messages that expired by it are kept for another "
                f"{left_min} min, and return if it is set back."
            )
        if any(hold.lacks_target for hold in self._held.values()):
            troubles.append(
                "Expired messages wait because a dead-letter queue is missing or does not admit them. The log names "
                "their queue: create its dead-letter queue, or change its RedrivePolicy or the RedriveAllowPolicy."
            )
        return troubles

    async def remove_pending(self) -> None:
        """Removes the scheduled messages from the store. Queues take turns batch by batch, so that a slow or failing
        one holds up no other. What is left over waits for `retry`."""
        async with self._removing:
            postponed: set[int] = set()
            while (storage_id := next((one for one in self.pending if one not in postponed), None)) is not None:
                report_progress()
                queue, addresses = self.pending[storage_id]
                batch, is_done = list(islice(addresses, DELETED_AT_ONCE)), False
                for address in batch:
                    del addresses[address]
                try:
                    is_done = await self._remove(queue, batch)
                finally:
                    del self.pending[storage_id]
                    if not is_done:
                        addresses, self._failed_ms = dict.fromkeys(batch) | addresses, self.clock.now_ms()
                        postponed.add(storage_id)
                    if addresses:
                        self.pending[storage_id] = queue, addresses

    async def _remove(self, known: Queue, addresses: Sequence[int]) -> bool:
        """Deletes, dead-letters or holds one batch. It goes by the queue as it is stored: another node may just have
        tagged it, or lengthened its retention. Idempotent. Returns False if it must be repeated later."""
        if self.cluster.membership.exclusion.refusal:
            return False
        await self.registry_sync.read_current(known.key)
        queue = self.registry.of_storage(known.storage_id)
        if queue is None or not (addresses := await self.missing.exclude(queue, addresses)):
            return True
        if not (expired := await self._filter_expired(queue, addresses)):
            return True
        if not self.is_dead_lettering(queue):
            if await self._is_agreed(queue):
                await self.delete(queue, expired)
            return True
        target_arn = queue.settings.redrive.target_arn if queue.settings.redrive else "no RedrivePolicy"
        await self.registry_sync.load_by_arn(target_arn)
        if target := self.registry.dead_letter_queue(queue):
            return await self._move_alone(queue, target, expired)
        if queue.storage_id not in self._held:
            _log.error("dead_letter_queue_missing", queue=queue.name, target=target_arn)
            self._held[queue.storage_id] = self._build_hold(queue)
        return True

    async def _is_agreed(self, queue: Queue) -> bool:
        """Returns whether no other data centre may have given the queue a longer retention, or the tag. If one may, the
        sweep finds the messages again."""
        if (store := self.cluster.global_store) is None:
            return True
        try:
            is_reconciled = all(change.is_shared for change in await store.list_changes(queue.key))
            return is_reconciled and await store.find(queue.key) == queue.with_shard(0)
        except CqsError:
            return False

    async def _filter_expired(self, queue: Queue, addresses: Sequence[int]) -> list[int]:
        """Returns the addresses of the messages that may be removed for their age. The address shows a message's age,
        but a moved message may be older, so messages with recent addresses are read."""
        (now_ms, ahead_ms, _), kept_ms = self.guard.read(), queue.settings.retention_ms - SKEW_MS_MAX
        clocks_ms = now_ms, now_ms - ahead_ms if ahead_ms else await self.cluster.coordination.now_ms()
        oldest_ms, recent_ms = min(clocks_ms) - kept_ms, max(clocks_ms) - kept_ms
        expired = [address for address in addresses if ids.ms_of(address) <= oldest_ms]
        recent = [address for address in addresses if ids.ms_of(address) > oldest_ms]
        if recent:
            stored = await self.store.describe(queue, recent)
            expired += [message.address for message in stored if message.sent_ms <= oldest_ms]
            if ahead_ms:
                expired += self._hold(queue, [one for one in stored if oldest_ms < one.sent_ms <= recent_ms])
            early = [message.address for message in stored if message.sent_ms > recent_ms]
            if early:
                _log.warning("expired_too_early", queue=queue.name, count=len(early), hint="a clock may be wrong")
                await self.dirty.record_unconfirmed(shard_of(queue), early)
        return expired

    def _hold(self, queue: Queue, doubted: Sequence[Stored]) -> list[int]:
        """Holds messages that are too old only with the doubted jump. Returns those that are not held."""
        first_ms = self.guard.read().jumped_ms - self.is_dead_lettering(queue) * queue.settings.retention_ms
        expired = [message.address for message in doubted if message.sent_ms >= first_ms]
        if len(expired) < len(doubted):
            self._held.setdefault(queue.storage_id, self._build_hold(queue))
        return expired

    def _build_hold(self, queue: Queue) -> _Hold:
        lacks_target = self.is_dead_lettering(queue) and self.registry.dead_letter_queue(queue) is None
        return _Hold(queue.settings.retention_ms, self.guard.read().ahead_ms, lacks_target)

    async def _move_alone(self, queue: Queue, target: Queue, addresses: Sequence[int]) -> bool:
        """Moves under a lease on the shard's expiry; False if another node has it. Without the lease:

        node A: the cache drops m ──► m is stored ──► copies it ──► deletes it
        node B: the sweep finds m ─────► m is stored ──► copies it: two dead letters, and so for a whole backlog
        """
        coordination = self.cluster.coordination
        name, holder = f"expiry {queue.storage_id}", self.cluster.membership.me.incarnation
        if not await coordination.lead(name, holder, MOVE_LEASE_MS):
            return False
        try:
            if queue.settings.is_fifo:
                addresses = sorted(await self.scans.filter_confirmed(queue, addresses))
            await self.move(queue, target, dict.fromkeys(addresses, Failure(REASON)))
            left = await self.store.filter_stored(queue, addresses)
            if damaged := left.difference(await self.entries.filter_intact(queue, sorted(left))):
                await self.delete(queue, sorted(damaged))
        finally:
            await coordination.resign(name, holder)
        return True

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Deletes the messages now, and reports them expired. Idempotent. Raises StoreUnavailable, OutcomeUnknown. A
        message that a damaged database can't delete is left, since it would hold up all that expire after it."""
        opened: Sequence[Intent] = ()
        try:
            opened = await self.intents.delete(Write.EXPIRE, queue, addresses)
        except Damaged:
            left = await self.store.filter_stored(queue, addresses)
            addresses = [address for address in addresses if address not in left]
        self.listener.expired(queue, addresses)
        if not self.registry.is_archive(queue.key):
            self._expiry_log.record(queue, len(addresses))
        self.intents.end(opened)


class ExpiryLog:
    """Adds up expired messages, and logs them at most every LOG_PERIOD_S: a line for each of the NAMED_MAX queues that
    lost most, and one for all others. The reports of workers are meant to expire, and are left out."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._counts: Counter[QueueName] = Counter()
        self._due_s = -math.inf

    def record(self, queue: Queue, count: int) -> None:
        if count and queue.name != WORKERS_QUEUE:
            self._counts[queue.key] += count

    def flush_if_due(self) -> None:
        if self._counts and self._clock.monotonic_s() >= self._due_s:
            self.flush()

    def flush(self) -> None:
        """Logs what has expired since the last lines."""
        ranked, self._counts = self._counts.most_common(), Counter()
        self._due_s = self._clock.monotonic_s() + LOG_PERIOD_S
        for name, count in ranked[:NAMED_MAX]:
            _log.warning("messages_expired", account=name.account, queue=name.name, messages=count)
        if others := ranked[NAMED_MAX:]:
            _log.warning("messages_expired", other_queues=len(others), messages=sum(count for _, count in others))
