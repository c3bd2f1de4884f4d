"""Runs the statements of several stores on one real session, one at a time, in an order and with faults from a seed.

A statement's effect and its answer are separate steps, so other stores may act between them.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.cassandra.driver.scheduler import Scheduler
from cqs.store.cassandra.driver.session import Session
from tests.support.cassandra_driver import start_task

_TURNS = 30
"""Of the event loop: enough for a store to get from an answer to its next statement."""
FAULTS = ("refused", "unanswered", "late")


@dataclass(eq=False)
class ScheduledSession:
    """A store's session. Once it is dead, only the statements that are late still reach Cassandra."""

    statements: StatementScheduler
    is_dead: bool = False
    paused_until: int = 0
    scheduler: Scheduler = field(default_factory=Scheduler)

    @property
    def datacenter(self) -> str:
        return self.statements.real.datacenter

    async def read(self, *arguments):
        return await self.statements.submit(self, partial(self.statements.real.read, *arguments), is_write=False)

    async def pages(self, *arguments):
        yield await self.all(*arguments)

    async def all(self, *arguments):
        return await self.statements.submit(self, partial(self.statements.real.all, *arguments), is_write=False)

    async def write(self, writes):
        await self.statements.submit(self, partial(self.statements.real.write, writes), is_write=True)

    def start_write(self, writes, since_s, done):
        start_task(self.write(writes), done)

    async def decide(self, writes):
        return await self.statements.submit(self, partial(self.statements.real.decide, writes), is_write=True)


@dataclass(eq=False)
class StatementScheduler:
    """`fault_share` of the writes meet a fault, and fewer of the reads, which are many."""

    real: Session
    rng: random.Random
    fault_share: float
    steps: int = 0
    faults: Counter[str] = field(default_factory=Counter)
    late: list[tuple[int, Callable[[], Awaitable[object]]]] = field(default_factory=list)
    _waiting: list[tuple[ScheduledSession, asyncio.Future[None]]] = field(default_factory=list)
    _running: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def submit(self, session: ScheduledSession, run: Callable[[], Awaitable[object]], *, is_write: bool):
        await self.wait_for_turn(session)
        fault = None
        if self.rng.random() < self.fault_share / (1 if is_write else 10):
            fault = self.rng.choice(FAULTS) if is_write else "refused"
            self.faults[fault] += 1
        if fault == "refused" or session.is_dead:
            raise StoreUnavailable("refused")
        if fault == "late":
            self.late.append((self.steps + self.rng.randrange(100), run))
            raise OutcomeUnknown(fault)
        async with self._running:
            answer = await run()
        await self.wait_for_turn(session)
        if fault or session.is_dead:
            raise OutcomeUnknown("unanswered")
        return answer

    async def wait_for_turn(self, session: ScheduledSession) -> None:
        self._waiting.append((session, turn := asyncio.Future()))
        await turn

    async def step(self) -> None:
        """Applies the late writes that are due, and lets one statement or answer through."""
        self.steps += 1
        for due in [one for one in self.late if one[0] <= self.steps]:
            self.late.remove(due)
            await due[1]()
        if ready := [one for one in self._waiting if one[0].paused_until <= self.steps]:
            self._waiting.remove(chosen := self.rng.choice(ready))
            chosen[1].set_result(None)
        for _ in range(_TURNS):
            await asyncio.sleep(0)
            async with self._running:
                pass
