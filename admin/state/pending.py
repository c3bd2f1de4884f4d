"""Changes that can still be undone. Irreversible changes are delayed; settings change at once and can be restored.

    begin ──► waits UNDO_DELAY_MS, shown on every page with "Undo" ──► done, or failed with a reason
                       │
                       ├── undone ──────────────────┐
                       └── the server stops ────────┴──► nothing was done

    offer ──► shown on every page with "Undo" for RESTORE_WINDOW_MS ──► expired; undone ──► settings restored

Held in this process's memory: a crash during the delay leaves everything as it was.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping

import structlog

from cqs.errors import CqsError
from cqs.model.queue import QueueName
from cqs.util.clock import Clock

UNDO_DELAY_MS, RESTORE_WINDOW_MS = 10_000, 60_000
FAILED_SHOWN_MS = 60_000
PENDING_MAX = OFFERS_MAX = 100
_log = structlog.get_logger("cqs.console")


class TooManyPendingChanges(CqsError):
    """Raised when PENDING_MAX changes are already pending."""


class PendingChange:
    """Describes a change that is about to be made, or was made and can be undone. If it failed, `problem` says why."""

    def __init__(self, number: int, text: str, account: str, due_ms: int) -> None:
        self.number = number
        self.text = text
        self.account = account
        self.due_ms = due_ms
        self.problem = ""
        self.target = ""
        """The target of the change, for the change log: the first of several."""
        self.task: asyncio.Task[None] | None = None
        """The task that waits out the time for undoing, or None once that time is over."""
        self.queue = ""
        """The name of the queue whose settings can be restored, or "" for a delayed change."""
        self.tags: Mapping[str, str] = {}
        """The tags that restoring would set."""
        self.restore: Callable[[], Awaitable[object]] | None = None
        self.dropped: Callable[[], Awaitable[object]] | None = None
        """Called if the server stops before the change is made."""


class PendingChanges:
    """Delays irreversible changes and remembers changed settings, so that users can undo both. It belongs to one event
    loop. With a `wait_ms` of 0, everything is done at once and can't be undone. `pause` sleeps for a number of
    seconds."""

    def __init__(
        self,
        clock: Clock,
        wait_ms: int = UNDO_DELAY_MS,
        pause: Callable[[float], Awaitable[object]] = asyncio.sleep,
        first: int = 0,
    ) -> None:
        """Numbers the changes from above `first`, so that those of several workers and nodes differ."""
        self._clock = clock
        self._wait_ms = wait_ms
        self._pause = pause
        self._pending: dict[int, PendingChange] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._last = first

    @property
    def is_on(self) -> bool:
        """Returns whether changes can be undone at all."""
        return self._wait_ms > 0

    @property
    def wait_s(self) -> int:
        return self._wait_ms // 1_000

    def in_account(self, account: str) -> list[PendingChange]:
        """Returns the account's pending changes, and those that failed recently."""
        now_ms = self._clock.now_ms()
        for one in list(self._pending.values()):
            if one.problem and now_ms - one.due_ms > FAILED_SHOWN_MS:
                del self._pending[one.number]
        return [one for one in self._pending.values() if one.account == account]

    def get(self, number: int) -> PendingChange | None:
        return self._pending.get(number)

    def begin(
        self,
        text: str,
        account: str,
        work: Callable[[], Awaitable[str]],
        dropped: Callable[[], Awaitable[object]] | None = None,
        target: str = "",
    ) -> PendingChange:
        """Runs `work` after the wait; its result says which part failed, "" = none. `dropped` is called instead if the
        server stops before. `target` is what the change applies to. Raises TooManyPendingChanges."""
        if sum(one.restore is None for one in self._pending.values()) >= PENDING_MAX:
            raise TooManyPendingChanges(f"{PENDING_MAX} changes are already pending. Try again in {self.wait_s} s.")
        pending = self._add(text, account, self._wait_ms)
        pending.dropped, pending.target = dropped, target
        self._start(pending, self._run(pending, work))
        return pending

    def offer(
        self, text: str, queue: QueueName, restore: Callable[[], Awaitable[object]], tags: Mapping[str, str] = {}
    ) -> None:
        """Offers to undo a change of the queue for a while; replaces an earlier offer for that queue. Beyond
        OFFERS_MAX, the oldest offer is dropped."""
        if not self.is_on:
            return
        offers = [one for one in self._pending.values() if one.restore is not None]
        for one in offers:
            if QueueName(one.account, one.queue) == queue:
                self._forget(one)
        if len(offers) >= OFFERS_MAX:
            self._forget(offers[0])
        pending = self._add(text, queue.account, RESTORE_WINDOW_MS)
        pending.queue, pending.restore, pending.target = queue.name, restore, f"{queue.account}/{queue.name}"
        pending.tags = tags
        self._start(pending, self._expire(pending))

    async def undo(self, pending: PendingChange) -> bool:
        """Cancels the change or restores the settings. Returns False if it is too late for that. Raises what restoring
        raises; then it can be tried again."""
        if pending.task is None:
            return False
        if pending.restore is not None:
            await pending.restore()
        self._forget(pending)
        return True

    async def end(self) -> None:
        """Drops the pending changes when the server stops, and waits for those in progress."""
        waiting = [one for one in self._pending.values() if one.task is not None]
        for one in list(self._pending.values()):
            self._forget(one)
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for one in waiting:
            if one.dropped is not None:
                await one.dropped()

    def _add(self, text: str, account: str, wait_ms: int) -> PendingChange:
        self._last += 1
        pending = self._pending[self._last] = PendingChange(self._last, text, account, self._clock.now_ms() + wait_ms)
        return pending

    def _start(self, pending: PendingChange, waiting: Coroutine[object, object, None]) -> None:
        task = pending.task = asyncio.create_task(waiting, name=f"console_pending_{pending.number}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _forget(self, pending: PendingChange) -> None:
        """Removes the change, and cancels its timer. Idempotent."""
        if pending.task is not None:
            pending.task.cancel()
            pending.task = None
        self._pending.pop(pending.number, None)

    async def _expire(self, pending: PendingChange) -> None:
        await self._pause(RESTORE_WINDOW_MS / 1_000)
        pending.task = None
        self._pending.pop(pending.number, None)

    async def _run(self, pending: PendingChange, work: Callable[[], Awaitable[str]]) -> None:
        await self._pause(self._wait_ms / 1_000)
        pending.task = None
        del self._pending[pending.number]
        try:
            pending.problem = await work()
        except CqsError as error:
            pending.problem = str(error)
        except Exception:
            pending.problem = "The console had an internal error. The server's log has the details."
            _log.exception("console_change_failed", change=pending.text)
        if pending.problem:
            self._pending[pending.number] = pending
