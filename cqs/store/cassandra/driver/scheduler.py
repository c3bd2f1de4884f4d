"""The scheduler, which decides when each of a node's requests for messages goes to Cassandra.

Cassandra serves requests in the order of their arrival, so all that is in flight delays the heartbeats and every queue.
Only a window of requests is therefore sent, which follows the latency (`congestion`). The others wait here, where the
important ones can pass, and where a batch grows until its turn comes:

    heartbeats, marks, the catalogue ─────────────────────────────────────────┐
    1  deletes and leases; reads; claimed FIFO messages ──┐    ┌────────┐     │
    2  sends; FIFO claims; large messages ────────────────┼──► │ window │ ────┴──► Cassandra
    3  background work ───────────────────────────────────┘    └────────┘

Each of these kinds of request has a line. The lower ranks leave part of the window to the higher ones, so the requests
of consumers find room however many sends wait. However full the window is, a line may have half of the smallest one in
flight, and background work one request. So none starves, and none waits for another's slow requests. Within a line the
queues take turns, and none gets more than half of the line's room.

Claims are the exception, since work that has begun goes before new work. They wait while a message that has its claim
waits: giving that claim up would cost several times as much as storing the message. In a window below WINDOW_MIN, they
also wait while the line of deletes is late, to which each message adds a lease and a delete.

A request gives up at a deadline, and has then had no effect. Scans rely on that to know how late a write can arrive
(late_arrivals.py).
"""

import asyncio
import math
import time
from bisect import insort
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from enum import StrEnum
from operator import attrgetter

import msgspec

from cqs.errors import StoreBehind
from cqs.store.cassandra.driver.congestion import WINDOW_MIN, CongestionWindow
from cqs.util.duty_cycle import DutyCycle

UNIT_BYTES = 64 << 10
"""This many bytes weigh as much as one more request. The largest window is then within a connection's limit,
`streams.UNANSWERED_BYTES_MAX`."""
BEHIND_S = 3.0
"""New work is refused while earlier work has waited this long."""
YIELD_S = 1.0
"""The line of deletes is late while its next request has waited this long."""
PAUSE_S = 1.5
"""A ring that answers nothing for this long has paused, and is not merely slow."""
WAITERS_MAX = 4_000
"""The most requests that wait in one line."""
_BEHIND = "Cassandra is behind with its work. Nothing was written."
_SINCE = attrgetter("since_s")


class Line(StrEnum):
    """A kind of request."""

    DELETES = "deletes and leases"
    CLAIMED = "messages, confirmations and checks of FIFO sends that have their claims"
    READS = "reads for which a call or a fill waits"
    SENDS = "sends"
    CLAIMS = "claims of FIFO sends"
    LARGE = "writes and reads of large messages"
    BACKGROUND = "work for which nobody waits"


_RANKS = {
    Line.DELETES: 1,
    Line.CLAIMED: 1,
    Line.READS: 1,
    Line.SENDS: 2,
    Line.CLAIMS: 2,
    Line.LARGE: 2,
    Line.BACKGROUND: 3,
}


def weigh_bytes(size: int) -> int:
    """Returns how much of the window a request takes that carries this many bytes."""
    return 1 + size // UNIT_BYTES


@dataclass(slots=True, eq=False)
class _Waiter:
    since_s: float
    weigh: Callable[[], int]
    granted: asyncio.Future[Turn | None]
    """Its turn, or None at its deadline."""
    granted_s: float = 0.0


@dataclass(slots=True, eq=False)
class _LineState:
    reserve: int
    """How much of the window it leaves to the higher ranks."""
    weight: int = 0
    """What the line has in flight."""
    weights: dict[Hashable, int] = field(default_factory=dict)
    """The same by queue."""
    waiters: dict[Hashable, list[_Waiter]] = field(default_factory=dict)
    """The requests of each queue, oldest first, in the order of the queues' turns."""
    waiting_count: int = 0


class Turn(msgspec.Struct, eq=False):
    """The right to have one request in flight. Its holder releases it once, or uses it as a context manager."""

    scheduler: Scheduler
    state: _LineState
    queue: Hashable
    weight: int

    def __enter__(self) -> Turn:
        return self

    def __exit__(self, *_: object) -> None:
        self.scheduler.release(self)


class Scheduler:
    """Gives requests their turns. Belongs to one event loop. A request never waits for a turn while
    its caller holds one."""

    def __init__(self, window: CongestionWindow | None = None, now_s: Callable[[], float] = time.monotonic) -> None:
        self.window = window or CongestionWindow()
        self.saturation = DutyCycle(now_s)
        """Is on while Cassandra is slow, and requests for which calls wait are held back."""
        self.now_s = now_s
        self._states = {line: _LineState((rank - 1) * WINDOW_MIN) for line, rank in _RANKS.items()}
        self._background, self._claims = self._states[Line.BACKGROUND], self._states[Line.CLAIMS]
        self._weight = self.waiting_count = 0
        self._answered_s = self._resumed_s = -math.inf
        """When a request last ended, and when one last did so after a pause."""

    def check(self, line: Line, queue: Hashable) -> None:
        """Admits new work, or raises StoreBehind if its turn is unlikely to come in time. It is judged by the queue's
        oldest request. For a queue without one, that of the queue whose turn is next counts, if many queues wait."""
        waiters = self._states[line].waiters
        if queue in waiters or len(waiters) > self.window.size:
            self.check_behind((waiters.get(queue) or next(iter(waiters.values())))[0].since_s)

    def check_behind(self, since_s: float) -> None:
        """Raises StoreBehind if work that began then has waited for BEHIND_S. A pause of the ring does not count, since
        everything may be served as soon as it ends."""
        if self._answered_s - max(since_s, self._resumed_s) >= BEHIND_S:
            raise StoreBehind(_BEHIND)

    def take_turn(self, line: Line, queue: Hashable, weigh: Callable[[], int]) -> Turn | None:
        """Returns a turn if the request may be sent at once, and None if it must `wait_for_turn`."""
        state = self._states[line]
        if not state.waiters and self._has_room(state) and self._has_share(state, queue):
            return self._begin(state, queue, weigh())
        return None

    async def wait_for_turn(
        self, line: Line, queue: Hashable, since_s: float, wait_s: float, weigh: Callable[[], int] = lambda: 1
    ) -> Turn:
        """Returns when the request may be sent. `since_s` is when its call began. `weigh` is asked only then, and
        returns at least 1. Raises StoreBehind `wait_s` after `since_s`, and at once if too many wait."""
        if turn := self.take_turn(line, queue, weigh):
            return turn
        state = self._states[line]
        if state.waiting_count + len(state.waiters.get(queue, ())) >= WAITERS_MAX:  # One queue leaves half to others.
            raise StoreBehind(_BEHIND)
        loop = asyncio.get_running_loop()
        waiter = _Waiter(since_s, weigh, loop.create_future())
        insort(state.waiters.setdefault(queue, []), waiter, key=_SINCE)
        self._count_waiting(state, 1)
        self._grant()
        timer = loop.call_later(since_s + wait_s - self.now_s(), self._expire, state, queue, waiter)
        try:
            turn = await asyncio.shield(waiter.granted)
        except asyncio.CancelledError:
            self._expire(state, queue, waiter)
            if unused := waiter.granted.result():
                self.release(unused)
            raise
        finally:
            timer.cancel()
        if turn is None:
            raise StoreBehind(_BEHIND)
        self.window.observe_lag(self.now_s() - waiter.granted_s)
        return turn

    def _expire(self, state: _LineState, queue: Hashable, waiter: _Waiter) -> None:
        if not waiter.granted.done():
            waiter.granted.set_result(None)
            state.waiters[queue].remove(waiter)
            if not state.waiters[queue]:
                del state.waiters[queue]
            self._count_waiting(state, -1)

    def _begin(self, state: _LineState, queue: Hashable, weight: int) -> Turn:
        self._weight += weight
        state.weight += weight
        state.weights[queue] = state.weights.get(queue, 0) + weight
        return Turn(self, state, queue, weight)

    def release(self, turn: Turn) -> None:
        """Ends a turn, and gives its room to the next requests."""
        state, weight = turn.state, turn.weight
        self._weight -= weight
        state.weight -= weight
        if left := state.weights.pop(turn.queue) - weight:
            state.weights[turn.queue] = left
        before_s, self._answered_s = self._answered_s, self.now_s()
        if self._answered_s - before_s >= PAUSE_S:
            self._resumed_s = self._answered_s
        if self.waiting_count:
            self.window.grow(weight)
            self._grant()

    def _grant(self) -> None:
        """Gives turns while there is room. Of two lines with the same rank, the one with less in flight goes first."""
        states = [state for state in self._states.values() if state.waiters]
        while states := [state for state in states if self._has_room(state)]:
            state = min(states, key=attrgetter("reserve", "weight"))
            for queue in state.waiters:
                if self._has_share(state, queue):
                    break
            else:
                states.remove(state)
                continue
            waiters = state.waiters.pop(queue)
            waiter = waiters.pop(0)
            if waiters:
                state.waiters[queue] = waiters
            waiter.granted_s = self.now_s()
            waiter.granted.set_result(self._begin(state, queue, waiter.weigh()))
            self._count_waiting(state, -1)

    def _has_room(self, state: _LineState) -> bool:
        if state is self._claims and self._must_claims_wait():
            return False
        own_min = 1 if state is self._background else min(WINDOW_MIN, self.window.size) / 2
        return self._weight < self.window.size - state.reserve or state.weight < own_min

    def _must_claims_wait(self) -> bool:
        if self._states[Line.CLAIMED].waiters:
            return True
        return self.window.size < WINDOW_MIN and self._is_late(self._states[Line.DELETES])

    def _is_late(self, state: _LineState) -> bool:
        return bool(state.waiters) and self.now_s() - next(iter(state.waiters.values()))[0].since_s >= YIELD_S

    def _has_share(self, state: _LineState, queue: Hashable) -> bool:
        return state.weights.get(queue, 0) < max(1, self.window.size - state.reserve) / 2

    def _count_waiting(self, state: _LineState, change: int) -> None:
        state.waiting_count += change
        self.waiting_count += change
        self.saturation.set(self.waiting_count > self._background.waiting_count)
