"""Keeps a long poll between its polls. It sleeps as a waiter of its queue (`cqs.cache.long_poll`), without a task.

    poll finds nothing ──► sleep ── a wake-up, a timer or the end ──► resume ──► begin_look ──► poll ──► end
                             ▲                                                                   │
                             └─────────────────── nothing, and time is left ─────────────────────┘

A wake-up that a receive does not use is passed on. While this node gets no wake-ups, a receive that finds messages also
wakes the next receive, since there may be more. So does a receive under a limit, since the other waiters may depend on
its timer.
"""

import asyncio
from collections.abc import Callable
from typing import Protocol

from cqs.cache.long_poll import Waiter
from cqs.coherence.paths.poll_path import Polled
from cqs.model.invocation import Invocation
from cqs.model.queue import Queue
from cqs.service.engine import Engine

POLL_S = 1.0
"""The interval at which a queue's waiting receives together poll while nothing would wake them, because the cache can't
or too many messages are in flight."""


class Receiver(Protocol):
    """Stands for the caller of one receive."""

    invocation: Invocation | None
    wait: Wait | None
    is_alone: bool
    """Whether its next poll may not be shared with other receives."""

    def is_still_wanted(self, queue: Queue) -> bool:
        """Returns whether the receive is to go on after a wait. What it raises fails the receive."""

    def when_gone(self, call: Callable[[], None] | None) -> None:
        """Registers what to call when the caller goes away. None removes the callback."""

    def resume(self) -> None:
        """Has the receive served again soon, but not within this call."""


class Wait:
    """Holds the state of one long poll, from its first empty poll until `end`. `queue` is as it was at that poll, and
    `asked_ms` the time of that poll if the queue has shards."""

    __slots__ = (
        "_deadline_s", "_engine", "_must_poll", "_receiver", "_timer", "_waiter", "asked_ms", "owes_wakeup", "queue",
        "woken_for",
    )  # fmt: skip

    def __init__(
        self, engine: Engine, queue: Queue, receiver: Receiver, account: str, wait_ms: int, asked_ms: int
    ) -> None:
        """Registers the receive as a waiter. Raises RequestThrottled if too many receives of the account wait."""
        self._engine, self.queue, self._receiver, self.asked_ms = engine, queue, receiver, asked_ms
        self._deadline_s = engine.clock.monotonic_s() + engine.waiters.limit_wait_ms(wait_ms) / 1_000
        self._waiter = engine.waiters.register(queue.uid, account)
        self._timer: asyncio.TimerHandle | None = None
        self._must_poll = self.owes_wakeup = False
        self.woken_for: int | None = None
        """The shard of its last wake-up."""
        receiver.when_gone(self._waiter.end)

    def sleep(self, polled: Polled) -> bool:
        """Sleeps after this poll has found nothing, and resumes the receive when another is due. Returns False instead
        if the wait is over."""
        waiter, left_s = self._waiter, self._deadline_s - self._engine.clock.monotonic_s()
        if left_s <= 0 or waiter.is_over:
            self.owes_wakeup = polled.wait_ms is not None
            return False
        if polled.wait_ms is not None:
            self._engine.waiters.wake_within(self.queue.uid, polled.wait_ms / 1_000)
        self._must_poll, self.owes_wakeup = polled.must_repeat, True
        if self._must_poll:
            self._schedule_poll()
        if waiter.is_woken:
            self._receiver.resume()
        else:
            sleep_s = min(left_s, polled.paused_ms / 1_000) if polled.paused_ms else left_s
            waiter.on_interrupt = self._wake
            self._timer = asyncio.get_running_loop().call_later(sleep_s, self._ring, left_s - sleep_s)
        return True

    def _ring(self, left_s: float) -> None:
        """The event loop's timers may run a little ahead of the clock."""
        self._deadline_s = min(self._deadline_s, self._engine.clock.monotonic_s() + left_s)
        self._waiter.interrupt()

    def _wake(self, _: Waiter) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._receiver.resume()

    def begin_look(self) -> None:
        """Uses the receive's wake-up, if it has one, for the poll that follows."""
        waiter = self._waiter
        if waiter.take_wakeup():
            self.woken_for = waiter.shard
            self._must_poll |= waiter.shard is None and not waiter.is_over  # It may have used the others' timer.
        if self._engine.clock.monotonic_s() >= self._deadline_s:
            self._engine.waiters.retire(self.queue.uid, waiter)

    def end(self) -> None:
        """Leaves the queue's waiters, and passes on the wake-ups that this receive has not used."""
        engine, waiter = self._engine, self._waiter
        if self._timer is not None:
            self._timer.cancel()
        self._receiver.wait = self._timer = waiter.on_interrupt = None
        self._receiver.when_gone(None)
        owed = engine.waiters.leave(self.queue.uid, waiter)
        if self._must_poll:
            self._schedule_poll()
        if self.owes_wakeup:
            owed.add(self.woken_for or 0)
        if waiter.is_woken:
            owed.add(waiter.shard or 0)
        if owed and (latest := engine.registry.of_uid(self.queue.uid)):
            for number in owed:
                engine.coherence.forward_wakeup(latest.with_shard(number))

    def _schedule_poll(self) -> None:
        """Has one of the queue's waiting receives poll soon, since they can't rely on a wake-up."""
        queue = self._engine.registry.get_newest(self.queue)
        pause_s = self._engine.coherence.compute_pause_s(queue)
        self._engine.waiters.wake_within(queue.uid, max(POLL_S, pause_s))
