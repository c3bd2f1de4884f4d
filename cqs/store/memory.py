"""The in-memory store: dictionaries that implement `cqs.store.interface` exactly, for `--in-memory` and tests.

Nothing here waits for a disk, so each call is one step of the event loop, except the claim of a deduplication id, which
may wait for another send's append as in every backend. The contents survive `close` and `open`, so that tests can
restart a server on them.
"""

import os
from collections import OrderedDict
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Sequence
from itertools import islice

from sortedcontainers import SortedList

from cqs.errors import StoreUnavailable
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.model.topic import Topic, TopicName
from cqs.store.damage import Damage
from cqs.store.dedup import Claims
from cqs.store.group_commit import CLOSED
from cqs.store.interface import (
    DROPPED_KEPT_MS,
    MOVE_TASKS_KEPT,
    Claim,
    ClockState,
    Lease,
    Move,
    MoveTask,
    Stored,
    Wanted,
    check_target,
)
from cqs.store.oldest import scan_heads
from cqs.store.recent_sends import RecentSends
from cqs.store.tombstones import Tombstones
from cqs.util.clock import Clock

SCAN_PAGE = 1_000
UNSORTED_MAX = 1_000


class _Messages(dict[int, Message]):
    """Holds one shard's messages by address. An address is sorted only when a scan needs it, or UNSORTED_MAX wait for
    that, so a message that is soon deleted costs no sorting."""

    def __init__(self) -> None:
        self._sorted = SortedList()
        self._unsorted: set[int] = set()

    def add(self, messages: Iterable[Message]) -> None:
        for message in messages:
            if message.address not in self:
                self[message.address] = message
                self._unsorted.add(message.address)
        if len(self._unsorted) >= UNSORTED_MAX:
            self._sort()

    def remove(self, address: int) -> None:
        del self[address]
        (self._unsorted if address in self._unsorted else self._sorted).remove(address)

    def read_range(self, start: int, end: int, limit: int) -> list[Message]:
        self._sort()
        return [self[address] for address in islice(self._sorted.irange(start, end - 1), limit)]

    def _sort(self) -> None:
        self._sorted.update(self._unsorted)
        self._unsorted.clear()


_NO_MESSAGES = _Messages()


class MemoryStore:
    """Implements `Store` with dictionaries. Belongs to one event loop."""

    partition_count = 1
    reads_confirm = True

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.damage = Damage()
        self._is_open = False
        self._secret = os.urandom(32)
        self._messages: dict[int, _Messages] = {}
        self._leases: dict[int, Lease] = {}
        self._tombstones = Tombstones()
        self._claims = Claims(clock, self._find_stored)
        self.recent_sends = RecentSends(clock)
        self._queues: dict[QueueName, Queue] = {}
        self._dropped: OrderedDict[QueueName, int] = OrderedDict()
        self._tasks: dict[str, MoveTask] = {}
        self._topics: dict[TopicName, Topic] = {}
        self._checkpoints: dict[str, str] = {}
        self._signing_key = ""
        self._highest = 0

    async def open(self) -> None:
        self._is_open = True

    async def close(self) -> None:
        self._is_open = False
        self._claims.release_all()

    async def read_clock(self) -> ClockState:
        return ClockState(0)

    async def save_clock(self, state: ClockState) -> None:
        """Does nothing, since no later run has this store."""

    async def list_nonempty(self) -> list[int]:
        self._check_open()
        return [storage_id for storage_id, held in self._messages.items() if held]

    async def highest_address(self) -> int:
        self._check_open()
        return self._highest

    async def append(self, queue: Queue, messages: Sequence[Message]) -> None:
        self._check_open()
        self._insert(queue, messages)
        if queue.settings.is_fifo:
            self._claims.confirm([message.address for message in messages])
        else:
            self.recent_sends.confirm(self.recent_sends.begin([(queue, messages)]))

    async def append_all(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> None:
        for queue, messages in parts:
            await self.append(queue, messages)

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> None:
        for queue, addresses in parts:
            await self.delete(queue, addresses)

    def _insert(self, queue: Queue, messages: Sequence[Message]) -> None:
        if (held := self._messages.get(queue.storage_id)) is None:
            held = self._messages[queue.storage_id] = _Messages()
        held.add(living := self._tombstones.exclude(messages))
        self._highest = max([self._highest, *[message.address for message in living]])

    async def claim(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int) -> list[Claim]:
        return (await self.claim_all([(queue, wanted)], window_ms))[0]

    async def claim_all(self, parts: Sequence[tuple[Queue, Sequence[Wanted]]], window_ms: int) -> list[list[Claim]]:
        self._check_open()
        self._claims.pop_expired()
        return await self._claims.claim_all(parts, window_ms)

    async def confirm(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._check_open()
        self._claims.confirm(addresses)

    async def release(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._check_open()
        stored = await self._find_stored(queue.storage_id, addresses)
        self._claims.confirm(stored)
        self._claims.release(addresses)

    async def _find_stored(self, storage_id: int, addresses: Sequence[int]) -> set[int]:
        held = self._messages.get(storage_id, _NO_MESSAGES)
        return {address for address in addresses if address in held}

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._check_open()
        self._delete(queue, addresses)

    def _delete(self, queue: Queue, addresses: Sequence[int]) -> None:
        held = self._messages.get(queue.storage_id, _NO_MESSAGES)
        for address in addresses:
            if address in held:
                held.remove(address)
                self._leases.pop(address, None)
        self._tombstones.add(addresses)

    async def move(self, source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        self._check_open()
        check_target(self._queues.get(target.key), target)
        held = self._messages.get(source.storage_id, _NO_MESSAGES)
        self._insert(target, [move.message for move in moves if move.old_address in held])
        self._delete(source, [move.old_address for move in moves])
        arrived = self._messages.get(target.storage_id, _NO_MESSAGES)
        return [move.message for move in moves if move.message.address in arrived]

    async def read(self, queue: Queue, addresses: Sequence[int]) -> list[Message]:
        self._check_open()
        held = self._messages.get(queue.storage_id, _NO_MESSAGES)
        return [held[address] for address in addresses if address in held]

    async def filter_stored(self, queue: Queue, addresses: Sequence[int]) -> set[int]:
        self._check_open()
        return await self._find_stored(queue.storage_id, addresses)

    async def describe(self, queue: Queue, addresses: Sequence[int]) -> list[Stored]:
        self._check_open()
        held = self._messages.get(queue.storage_id, _NO_MESSAGES)
        return [Stored.from_message(held[address]) for address in addresses if address in held]

    async def _read_first(self, queue: Queue, start: int) -> list[Stored]:
        self._check_open()
        return [Stored.from_message(one) for one in self._read_range(queue, start, ids.END, 1)]

    def _read_range(self, queue: Queue, start: int, end: int, limit: int) -> list[Message]:
        return self._messages.get(queue.storage_id, _NO_MESSAGES).read_range(start, end, limit)

    async def scan(
        self, queue: Queue, start: int = 0, end: int = ids.END, *, has_leases: bool = True
    ) -> AsyncGenerator[list[Stored]]:
        self._check_open()
        end = min(end, self._highest + 1)  # Or steady sends would keep the scan from ending.
        while page := self._read_range(queue, start, end, SCAN_PAGE):
            yield [Stored.from_message(one, self._leases.get(one.address)) for one in page]
            start = page[-1].address + 1

    def scan_oldest(self, starts: Sequence[tuple[Queue, int]]) -> AsyncIterator[tuple[int, int]]:
        return scan_heads(self, starts, self._read_first)

    async def leases(self, queue: Queue, addresses: Sequence[int]) -> list[Lease | None]:
        self._check_open()
        held = self._messages.get(queue.storage_id, _NO_MESSAGES)
        return [self._leases.get(address) if address in held else None for address in addresses]

    async def lease(self, queue: Queue, leases: Sequence[Lease]) -> None:
        self._check_open()
        self.lease_soon(queue, leases)

    def lease_soon(self, queue: Queue, leases: Sequence[Lease]) -> None:
        held = self._messages.get(queue.storage_id, _NO_MESSAGES)
        for lease in leases:
            known = self._leases.get(lease.address)
            if lease.address in held and (known is None or known.receive_number <= lease.receive_number):
                self._leases[lease.address] = lease

    async def secret(self) -> bytes:
        self._check_open()
        return self._secret

    async def queues(self) -> list[Queue]:
        self._check_open()
        return list(self._queues.values())

    async def list_names(self) -> list[QueueName]:
        return [queue.key for queue in await self.queues()]

    async def find(self, key: QueueName) -> Queue | None:
        self._check_open()
        return self._queues.get(key)

    async def create(self, queue: Queue) -> Queue:
        self._check_open()
        return self._queues.setdefault(queue.key, queue)

    async def save(self, queue: Queue) -> bool:
        self._check_open()
        known = self._queues.get(queue.key)
        if known is None or known.uid != queue.uid or known.version != queue.version - 1:
            return False
        self._queues[queue.key] = queue
        if known.generation != queue.generation:
            self._forget(known)
        return True

    async def drop(self, queue: Queue, now_ms: int) -> bool:
        self._check_open()
        known = self._queues.get(queue.key)
        if known is None or known.uid != queue.uid:
            return False
        del self._queues[queue.key]
        self._dropped.pop(queue.key, None)
        while self._dropped and next(iter(self._dropped.values())) <= now_ms - DROPPED_KEPT_MS:
            self._dropped.popitem(last=False)
        self._dropped[queue.key] = now_ms
        self._tasks = {
            handle: task for handle, task in self._tasks.items() if task.replay or task.source in self._queues
        }
        for shard in known.list_shards():
            self._claims.forget(shard.shard_uid)
        self._forget(known)
        return True

    def _forget(self, queue: Queue) -> None:
        for shard in queue.list_shards():
            for address in self._messages.pop(shard.storage_id, _NO_MESSAGES):
                self._leases.pop(address, None)

    async def dropped_ms(self, key: QueueName) -> int:
        self._check_open()
        dropped_ms = self._dropped.get(key, 0)
        return dropped_ms if dropped_ms > self._clock.now_ms() - DROPPED_KEPT_MS else 0

    async def move_tasks(self) -> list[MoveTask]:
        self._check_open()
        return sorted(self._tasks.values(), key=lambda task: (task.started_ms, task.handle), reverse=True)

    async def save_move_task(self, task: MoveTask) -> None:
        self._check_open()
        self._tasks[task.handle] = task
        others = [other for other in await self.move_tasks() if other.source == task.source]
        for other in others[MOVE_TASKS_KEPT:]:
            del self._tasks[other.handle]

    async def read_checkpoint(self, name: str) -> str:
        self._check_open()
        return self._checkpoints.get(name, "")

    async def replace_checkpoint(self, name: str, old: str, new: str) -> bool:
        self._check_open()
        if self._checkpoints.get(name, "") != old:
            return False
        self._checkpoints[name] = new
        if not new:
            del self._checkpoints[name]
        return True

    async def list_topics(self) -> list[Topic]:
        self._check_open()
        return list(self._topics.values())

    async def read_topic(self, key: TopicName) -> Topic | None:
        self._check_open()
        return self._topics.get(key)

    async def read_topic_version(self, key: TopicName) -> int:
        self._check_open()
        return self._topics[key].version if key in self._topics else 0

    async def replace_topic(self, old: Topic | None, new: Topic | None) -> bool:
        self._check_open()
        topic = new or old
        assert topic is not None
        known = self._topics.get(topic.key)
        if (known and known.version) != (old and old.version):
            return False
        if new is None:
            del self._topics[topic.key]
        else:
            self._topics[topic.key] = new
        return True

    async def keep_signing_key(self, offered: str) -> str:
        self._check_open()
        self._signing_key = self._signing_key or offered
        return self._signing_key

    async def replace_signing_key(self, old: str, new: str) -> bool:
        self._check_open()
        if is_old := self._signing_key == old:
            self._signing_key = new
        return is_old

    def _check_open(self) -> None:
        if not self._is_open:
            raise StoreUnavailable(CLOSED)
