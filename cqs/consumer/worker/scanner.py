"""The scanner fetches a consumer's jobs: it decides which pool to ask for how many (Algorithm 1 of the QuiCK paper).
The server chooses whose jobs they are.

The scanner asks only for as many jobs as the manager, which holds them until they start, has room for, and the pools
take turns in shuffled order.

    a pool's last receive   its next one
    was full                returns at once. It reserves its room, so that a nearer server can't take the turn; but
                            only for TURN_S, so that a server that hangs holds up nobody
    was not                 is a long poll and reserves nothing: all empty pools are watched at once. If several answer
                            together, the manager gives back what it can't start
    failed                  comes after a pause
"""

import asyncio
import random
import time
from collections.abc import Sequence
from dataclasses import dataclass

from cqs.client import CallFailed
from cqs.consumer.transport.source import CHANGES_MAX, Source
from cqs.consumer.worker.manager import Manager
from cqs.model.limits import RECEIVE_COUNT_MAX, WAIT_S_MAX

TURN_S = 0.25
RECEIVES_MAX = 4
"""The most receives under way at once, from one pool."""


@dataclass(eq=False)
class _Pool:
    source: Source
    is_busy: bool = False
    receives: int = 0
    empty_at: int = -1
    """The scanner's count of changes at the start of the last receive that found nothing."""


class Scanner:
    """Receives from the pools in turn whenever the manager has room for jobs. It is used only from the manager's
    thread. With `until_idle` only jobs that are held back are waited for, and an empty pool is asked again only after a
    lease has changed."""

    def __init__(self, sources: Sequence[Source], manager: Manager, tasks: asyncio.TaskGroup, until_idle: bool) -> None:
        self._pools = [_Pool(source) for source in sources]
        self._turns: list[_Pool] = []
        self._manager = manager
        self._tasks = tasks
        self._until_idle = until_idle
        self._receives: set[asyncio.Task[None]] = set()
        self._reserved: dict[object, int] = {}
        self._changes = 0

    @property
    def is_idle(self) -> bool:
        return all(not pool.receives and pool.empty_at == self._changes for pool in self._pools)

    def note_change(self) -> None:
        self._changes += 1

    def scan(self) -> None:
        """Starts the receives that there is room for."""
        while (room := self._manager.room - sum(self._reserved.values())) > 0:
            if (pool := self._take_turn(room)) is None:
                return
            count, reservation = min(room, RECEIVE_COUNT_MAX), object()
            if pool.is_busy:
                self._reserved[reservation] = count
            pool.receives += 1
            receive = self._tasks.create_task(self._receive(pool, count, reservation))
            self._receives.add(receive)
            receive.add_done_callback(self._receives.discard)

    async def finish(self) -> None:
        """Ends the receives. Answers that are on their way get a moment to arrive, so that their jobs can be given
        back."""
        if self._receives:
            await asyncio.wait(self._receives, timeout=TURN_S)
        for receive in self._receives:
            receive.cancel()

    def _take_turn(self, room: int) -> _Pool | None:
        for _ in range(len(self._turns) + len(self._pools)):
            self._turns = self._turns or random.sample(self._pools, len(self._pools))
            if self._may_ask(pool := self._turns.pop(), room):
                return pool
        return None

    def _may_ask(self, pool: _Pool, room: int) -> bool:
        if pool.source.unacknowledged > CHANGES_MAX or (self._until_idle and pool.empty_at == self._changes):
            return False
        return not pool.receives or (pool.is_busy and pool.receives < RECEIVES_MAX and room >= RECEIVE_COUNT_MAX)

    async def _receive(self, pool: _Pool, count: int, reservation: object) -> None:
        changes, asked_s = self._changes, time.monotonic()
        wait_s = 0 if reservation in self._reserved or self._until_idle else WAIT_S_MAX
        if self._until_idle and self._manager.has_given_back:
            wait_s = 1  # the server takes a moment to make those jobs ready again
        turn = asyncio.get_running_loop().call_later(TURN_S, self._end_turn, pool, reservation)
        try:
            messages = await pool.source.receive(count, wait_s)
        except CallFailed as error:
            self._end_turn(pool, reservation)
            await pool.source.pause(error)
        else:
            self._reserved.pop(reservation, None)
            pool.is_busy = len(messages) == count
            if not (messages or pool.source.held_back):
                pool.empty_at = max(pool.empty_at, changes)
            self._manager.accept(pool.source, messages, asked_s)
        finally:
            turn.cancel()
        pool.receives -= 1
        self._manager.on_progress()

    def _end_turn(self, pool: _Pool, reservation: object) -> None:
        if self._reserved.pop(reservation, None):
            pool.is_busy = False
            self.scan()
