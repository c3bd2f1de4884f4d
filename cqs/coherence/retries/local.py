"""Orders the attempts at one send on a server that has its store to itself, so that a retry sees the others' outcome.

    attempt 1                 attempt 2                    attempt 3
    ─────────                 ─────────                    ─────────
    begins
                              waits for 1                  waits for 1
    fails
                              finds nothing, begins        waits for 2
                              stores m
                                                           finds m, and is answered with it

A retry holds nothing while it waits, so batches can't deadlock. A first attempt never waits, and its keys are indexed
only if a retry arrives while it is under way.
"""

import asyncio
from collections.abc import Iterator, Sequence

from cqs.coherence.retries.interface import Appends, Earlier, Invoked, Parts, Retries
from cqs.errors import QueueDoesNotExist
from cqs.model.queue import Queue
from cqs.store.recent_sends import RecentSends

WAITS_MAX = 32


class LocalRetries(Retries):
    """Tracks the sends that are under way; `recent` has those that have ended."""

    recent: RecentSends

    def __post_init__(self) -> None:
        super().__post_init__()
        self._unindexed: dict[int, Parts] = {}
        self._ends: dict[int, asyncio.Event] = {}
        self._by_key: dict[tuple[int, bytes], list[asyncio.Event]] = {}

    async def find_earlier(self, queue: Queue, messages: Sequence[Invoked]) -> Sequence[Earlier | None]:
        await self.recent.catch_up()
        if (current := self.registry.of_uid(queue.uid)) is None:
            raise QueueDoesNotExist
        calls = (one.invocation for one in messages)
        return [self.recent.find(current, call) if call and call.is_repeat else None for call in calls]

    def fail(self, parts: Appends) -> None:
        self.recent.add_failed(parts)

    def begin(self, parts: Parts) -> None:
        self._unindexed[id(parts)] = parts

    def end(self, parts: Parts) -> None:
        if self._unindexed.pop(id(parts), None) is None:
            ended = self._ends.pop(id(parts))
            ended.set()
            for key in _list_keys(parts):
                self._by_key[key].remove(ended)
                if not self._by_key[key]:
                    del self._by_key[key]

    async def wait_for_attempts(self, parts: Parts) -> None:
        """Gives up after WAITS_MAX others, since a program that sends one id with all its calls may always have one
        under way. `recent` then knows the outcomes."""
        await asyncio.sleep(0)  # An attempt that waits for others to join its commit has begun by then.
        await self.recent.catch_up()
        for _ in range(WAITS_MAX):
            self._index()
            others = next(filter(None, map(self._by_key.get, _list_keys(parts))), None)
            if others is None:
                return
            await others[0].wait()
            await self.recent.catch_up()

    def _index(self) -> None:
        for identity, parts in self._unindexed.items():
            ended = self._ends[identity] = asyncio.Event()
            for key in _list_keys(parts):
                self._by_key.setdefault(key, []).append(ended)
        self._unindexed.clear()


def _list_keys(parts: Parts) -> Iterator[tuple[int, bytes]]:
    return ((queue.uid, one.invocation.key) for queue, own in parts for one in own if one.invocation is not None)
