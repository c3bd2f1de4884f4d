"""Spreads the calls on a queue over its shards (`cqs.model.layout`). The write path and the read path see one shard
each.

A send goes to one shard (`cqs.model.sharding.routing`), and a receipt handle names the shard of its message. A receive
follows the ZDMQ paper:

    take from a shard that had messages ── none? ──► find_ready: which have some? ──► take from one of those

ZDMQ keeps the list of non-empty shards under one key. Here each cache server answers for its own shards, in one step
with the registration for wake-ups: no send pays for the list, and no crash between two servers can leave it wrong.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from cqs.cache.interface import TakeRequest
from cqs.coherence.queues.registry_sync import RegistrySync
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.idle import IdleQueues
from cqs.errors import CacheUnavailable, CqsError, QueueDoesNotExist, ServiceUnavailable, SqsError
from cqs.model.layout import find_number
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.model.sharding.routing import find_shard
from cqs.model.sharding.shard import Shard, shard_of


class ShardRouter(Mechanism):
    """Chooses the shard of a queue for each send, receive and receipt handle. A shard is returned as its number, or as
    the queue standing for it (`Queue.with_shard`)."""

    registry_sync: RegistrySync
    dirty: DirtySet
    marks: DirtyMarks | None
    idle: IdleQueues
    _turn: int = 0

    def route(self, queue: Queue, producer: str, groups: Sequence[str | None]) -> list[int]:
        """Returns the number of the shard for each message of one call, given their groups."""
        self._turn += 1
        return [find_shard(queue, producer, group, self._turn) for group in groups]

    async def locate(self, queue: Queue, receipts: Sequence[Receipt | None]) -> list[int]:
        """Returns the number of the shard for each receipt of the queue; 0 for None. Reads the layout again if another
        node has just added one of them, and then raises QueueDoesNotExist, StoreUnavailable."""
        numbers = [(one and find_number(queue.uid, one.queue_uid)) or 0 for one in receipts]
        if max(numbers, default=0) >= queue.shard_count:
            await self.registry_sync.reread(queue)
        return numbers

    def pick(self, queue: Queue, woken_for: int | None = None) -> Queue | None:
        """Returns the shard that a receive asks first, without a cache call, or None if it must call `find_ready`.
        Under a limit, the shard is drawn, since the polls that get nothing could keep one shard from its turns."""
        number = self.waiters.ready_shards.pick(queue) if woken_for is None else woken_for
        if number is not None and queue.is_limited:
            number = self.shared.rng.randrange(queue.readable_count)
        return None if number is None else queue.with_shard(number)

    async def find_ready(self, queue: Queue, request: TakeRequest, woken_for: int | None = None) -> list[Queue]:
        """Returns the shards on which this take is worthwhile, in turn: they have messages, or the cache can't tell.
        The other shards will wake a waiting request. A shard that would replay the request comes first, then
        `woken_for`. Never raises."""
        shards = [queue.with_shard(number) for number in self.waiters.ready_shards.list_in_turn(queue)]
        active = [shard for shard in map(shard_of, shards) if shard not in self.idle]
        asked = list(map(shard_of, shards)) if request.retry else active  # Each server must learn of a retry.
        try:
            found = await self.cache.find_ready(asked, request) if asked else {}
        except CacheUnavailable:
            found = dict.fromkeys(active, False)
        wanted = [shard for shard in active if shard in found or self._is_doubted(shard)]
        wanted.sort(key=lambda shard: (not found.get(shard), shard.number != woken_for))
        numbers = [shard.number for shard in wanted]
        self.waiters.ready_shards.replace(queue, numbers[1:] + numbers[:1])
        return list(map(queue.with_shard, numbers))

    def record_drained(self, shard: Queue) -> None:
        """Records that a take found fewer messages than it wanted."""
        self.waiters.ready_shards.discard(shard)

    def _is_doubted(self, shard: Shard) -> bool:
        return shard in self.dirty or (shard.is_fifo and self.marks is not None and self.marks.is_suspect(shard))


def split_by_shard(queue: Queue, numbers: Sequence[int]) -> list[tuple[Queue, list[int]]]:
    """Returns each shard that `numbers` names, with the indexes at which it does."""
    indexes: dict[int, list[int]] = {}
    for index, number in enumerate(numbers):
        indexes.setdefault(number, []).append(index)
    return [(queue.with_shard(number), own) for number, own in indexes.items()]


async def call_by_shard[T, R](
    queue: Queue,
    numbers: Sequence[int],
    items: Sequence[T],
    call: Callable[[Queue, Sequence[T]], Awaitable[Sequence[R]]],
) -> list[R | SqsError]:
    """Calls each shard with its items, concurrently, and returns the results in the order of the items. If the calls of
    only some shards fail, their items fail with ServiceUnavailable; otherwise their error is raised."""
    parts = split_by_shard(queue, numbers)
    if len(parts) == 1:
        return list(await call(parts[0][0], items))
    calls = [call(shard, [items[index] for index in indexes]) for shard, indexes in parts]
    answers = await asyncio.gather(*calls, return_exceptions=True)
    failures = [answer for answer in answers if isinstance(answer, BaseException)]
    for failure in failures:
        if isinstance(failure, QueueDoesNotExist) or not isinstance(failure, CqsError):
            raise failure
    if failures and len(failures) == len(answers):
        raise failures[0] if len(set(map(type, failures))) == 1 else ServiceUnavailable()
    results: dict[int, R | SqsError] = {}
    for (_, indexes), answer in zip(parts, answers, strict=True):
        own = [ServiceUnavailable()] * len(indexes) if isinstance(answer, BaseException) else answer
        results.update(zip(indexes, own, strict=True))
    return [results[index] for index in range(len(items))]
