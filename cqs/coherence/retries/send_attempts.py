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

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import Protocol

from cqs.invocation import Invocation
from cqs.queue import Queue
from cqs.store.recent_sends import RecentSends

WAITS_MAX = 32


class Invoked(Protocol):
    """A message, before or after it has an address."""

    @property
    def invocation(self) -> Invocation | None: ...


Parts = Sequence[tuple[Queue, Sequence[Invoked]]]


class SendAttempts:
    """Tracks the sends that are under way; `recent` has those that have ended. Belongs to the event loop."""

    def __init__(self, recent: RecentSends) -> None:
        self.recent = recent
        self._unindexed: dict[int, Parts] = {}
        self._ends: dict[int, asyncio.Event] = {}
        self._by_key: dict[tuple[int, bytes], list[asyncio.Event]] = {}

    def begin(self, parts: Parts) -> None:
        """Makes retries of these messages wait until `end` is called with the same object."""
        self._unindexed[id(parts)] = parts

    def end(self, parts: Parts) -> None:
        if self._unindexed.pop(id(parts), None) is None:
            ended = self._ends.pop(id(parts))
            ended.set()
            for key in _list_keys(parts):
                self._by_key[key].remove(ended)
                if not self._by_key[key]:
                    del self._by_key[key]

    async def wait(self, parts: Parts) -> None:
        """Returns when no other attempt at these messages is under way, and `recent` knows the outcomes. It gives up
        after WAITS_MAX others, since a program that sends one id with all its calls may always have one under way."""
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
