"""What tests of scheduled requests share: a window of a known size, and a session that holds large requests."""

import asyncio
import math

from cqs.store.cassandra.driver.congestion import WINDOW_MAX, WINDOW_MIN, CongestionWindow
from cqs.store.cassandra.driver.scheduler import _RANKS, BEHIND_S, PAUSE_S, Line, Scheduler
from cqs.store.cassandra.statements import INSERT_MESSAGE, Write
from cqs.store.cassandra.write_batcher import WriteBatcher
from tests.support.cassandra_driver import start_task

MB = 1_000_000


class FixedWindow(CongestionWindow):
    def grow(self, weight):
        pass

    def observe_lag(self, lag_s):
        pass


def measure_room(line, size, weight=1):
    """Returns how many requests of this weight the line sends in an empty window of that size."""
    return max(1, math.ceil((size - (_RANKS[line] - 1) * WINDOW_MIN) / weight))


def measure_share(line, size, weight=1):
    """Returns how many of them one queue sends."""
    return math.ceil(measure_room(line, size) / 2 / weight)


async def fall_behind(holder, scheduler, span_s=BEHIND_S):
    """Advances `holder.now_s`, while the ring answers other requests without a pause."""
    end_s = holder.now_s + span_s
    while True:
        scheduler.release(await scheduler.wait_for_turn(Line.BACKGROUND, "other", holder.now_s, 0))
        if holder.now_s == end_s:
            return
        holder.now_s = min(end_s, holder.now_s + PAUSE_S / 2)


class SlowNode:
    """Replaces the session. Requests of a megabyte or more wait for `gate`."""

    def __init__(self, window_size=WINDOW_MAX):
        self.gate = asyncio.Event()
        self.bodies = {1: bytes(MB), 2: b"small"}
        """By queue."""
        self.in_flight = self.peak = self.requests = 0
        self.now_s = 0.0
        self.scheduler = Scheduler(FixedWindow(window_size), lambda: self.now_s)
        self._batcher = WriteBatcher(self._write, self.scheduler, lambda: self.now_s)

    def send(self, queue, row, size):
        """Starts to write a message of this size, through a batcher."""
        return self._batcher.write(Line.SENDS, (queue, row), [Write(INSERT_MESSAGE, (), size)])

    async def read(self, statement, values, profile):
        body, places = self.bodies[values[0]], values[2]
        await self._carry(len(body) * len(places))
        return [(*place, body) for place in places]

    def _write(self, writes, since_s, done):
        start_task(self._carry(sum(one.weight for one in writes)), done)

    async def _carry(self, size):
        self.requests += 1
        self.in_flight += size
        self.peak = max(self.peak, self.in_flight)
        await asyncio.sleep(0)
        if size >= MB:
            await self.gate.wait()
        self.in_flight -= size
