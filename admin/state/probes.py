"""Caches the last answer to a question that may never be answered: it is asked at most once per LOOK_MS, however many
pages need it.

A page waits for the answer only briefly, and then gets the last one: a slow or hanging store must not block the very
pages that would report it.

Whether store and cache respond, queried through `Latest`.

The API nodes of the other data centres, known from their heartbeats, which the store replicates. Queried through
`Latest`, and only while somebody looks.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Generic, NamedTuple, TypeVar

import msgspec

from cqs.clock import Clock
from cqs.errors import CqsError, ServiceUnavailable
from cqs.service.engine import Engine
from cqs.service.statistics import check_health
from cqs.store.coordination import Node

LOOK_MS = 5_000
WAIT_S, FIRST_WAIT_S = 0.05, 1.0
"""How long to wait for a new answer; longer before the first one."""
T = TypeVar("T")


class Latest(Generic[T]):
    """`find_out` raises nothing; `known`: the last answer, or its initial substitute. Belongs to one event loop."""

    def __init__(
        self,
        find_out: Callable[[], Awaitable[T]],
        clock: Clock,
        known: T,
        wait_s: float = WAIT_S,
        first_wait_s: float = FIRST_WAIT_S,
    ) -> None:
        self._find_out = find_out
        self._clock = clock
        self._wait_s, self._first_wait_s = wait_s, first_wait_s
        self._looked_ms = -LOOK_MS
        self._is_known = False
        self._look: asyncio.Task[None] | None = None
        self.known = known

    async def answer(self) -> T:
        """A new answer, if one is due and arrives soon; else the last one."""
        now_ms = self._clock.now_ms()
        is_due = not 0 <= now_ms - self._looked_ms < LOOK_MS
        if is_due and (self._look is None or self._look.done()):
            self._looked_ms = now_ms
            self._look = asyncio.create_task(self._learn(), name="console_latest")
        if self._look is not None and not self._look.done():
            await asyncio.wait((self._look,), timeout=self._wait_s if self._is_known else self._first_wait_s)
        return self.known

    async def end(self) -> None:
        """Called when the server stops. Idempotent."""
        if self._look is not None:
            self._look.cancel()
            await asyncio.gather(self._look, return_exceptions=True)

    async def _learn(self) -> None:
        self.known = await self._find_out()
        self._is_known = True


class Health:
    """Belongs to one event loop."""

    def __init__(self, engine: Engine, wait_s: float = WAIT_S, first_wait_s: float = FIRST_WAIT_S) -> None:
        self._engine = engine
        self._latest = Latest(self._find_out, engine.clock, "", wait_s, first_wait_s)

    async def problem(self) -> str:
        """What did not respond at the last check, "" if everything did."""
        return await self._latest.answer()

    async def end(self) -> None:
        """Called when the server stops. Idempotent."""
        await self._latest.end()

    async def _find_out(self) -> str:
        try:
            await check_health(self._engine)
        except ServiceUnavailable as error:
            return str(error)
        return ""


REMOTE_FIRST_WAIT_S = 0.25


class Heard(msgspec.Struct, frozen=True):
    """The living nodes by data centre: none in a data centre = no heartbeats from it when the store was queried."""

    nodes: Mapping[str, Sequence[Node]] = {}
    asked_ms: int = 0


class Resident(NamedTuple):
    """A node and its data centre, "" if the store has only one; None = no heartbeats from any node there."""

    datacenter: str
    node: Node | None


def residents_of(here: str, nodes: Sequence[Node], heard: Heard) -> list[Resident]:
    """The nodes of this data centre, then those of each other one."""
    residents = [Resident(here, node) for node in nodes]
    for datacenter, far in heard.nodes.items():
        residents += [Resident(datacenter, node) for node in far] or [Resident(datacenter, None)]
    return residents


class Abroad:
    """Belongs to one event loop."""

    def __init__(self, engine: Engine, wait_s: float = WAIT_S, first_wait_s: float = REMOTE_FIRST_WAIT_S) -> None:
        self._engine = engine
        self._latest = Latest(self._find_out, engine.clock, Heard(), wait_s, first_wait_s)

    async def heard(self) -> Heard:
        """As of the last time that the store answered. Empty, without a query, if it has only one data centre."""
        return await self._latest.answer() if self._engine.cluster.far else Heard()

    async def end(self) -> None:
        """Called when the server stops. Idempotent."""
        await self._latest.end()

    async def _find_out(self) -> Heard:
        asked_ms = self._engine.clock.now_ms()
        try:
            return Heard(await self._engine.cluster.far_nodes(), asked_ms)
        except CqsError:
            return self._latest.known
