"""Holds the changes that can still be undone. Irreversible changes are delayed; settings change at once and can be
restored. Each step is posted as a notice (`cqs.admin.state.notices`), which the pages show.

    begin ──► waits UNDO_DELAY_MS ──► done, or failed with a reason
                       │
                       ├── undone ──────────────────┐
                       └── the server stops ────────┴──► nothing was done

    offer ──► waits RESTORE_WINDOW_MS ──► expired; undone ──► settings restored

A change is held in this process's memory: a crash during the delay leaves everything as it was.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import NamedTuple

import structlog
from msgspec.structs import replace

from cqs.errors import CqsError
from cqs.model.queue import Queue
from cqs.util.clock import Clock

from .notices import Notice, Notices, Phase, Restoration

UNDO_DELAY_MS, RESTORE_WINDOW_MS = 10_000, 60_000
DONE_SHOWN_MS, FAILED_SHOWN_MS = 20_000, 60_000
UNFINISHED_SHOWN_MS = 300_000
"""How long an overdue change is shown without an outcome, which never comes if its node has died."""
PENDING_MAX = OFFERS_MAX = 100
INTERNAL_ERROR = "The console had an internal error. The server's log has the details."
DROPPED = "The server stopped before it was done."
_log = structlog.get_logger("cqs.console")


class TooManyPendingChanges(CqsError):
    """Raised when PENDING_MAX changes are already pending."""


class Outcome(NamedTuple):
    """Says how a delayed change ended. `is_failed` is also true if only a part of it failed."""

    text: str
    is_failed: bool = False


class Work(NamedTuple):
    """Holds the three ends of a delayed change, of which exactly one is called."""

    do: Callable[[], Awaitable[Outcome]]
    cancelled: Callable[[str], Awaitable[object]]
    """Gets the name of the user who has undone the change."""
    dropped: Callable[[], Awaitable[object]]
    """Called if the server stops first."""


@dataclass(frozen=True, slots=True)
class _Held:
    """Holds a change that can be undone. `timer` waits out the time for that."""

    notice: Notice
    timer: asyncio.Task[None]
    undo: Callable[[str], Awaitable[object]]
    dropped: Callable[[], Awaitable[object]] | None = None
    undoing: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Keeps the timer, and a second undo, waiting until it is known whether an undo has succeeded."""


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
        self._held: dict[int, _Held] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._last = first
        self.notices = Notices(clock)
        self.share: Callable[[Notice], Coroutine[object, object, None]] | None = None
        """Passes a notice on to the other nodes."""

    @property
    def is_on(self) -> bool:
        """Returns whether changes can be undone at all."""
        return self._wait_ms > 0

    @property
    def wait_s(self) -> int:
        return self._wait_ms // 1_000

    def begin(self, text: str, account: str, work: Work, target: str = "", purged_uids: tuple[int, ...] = ()) -> None:
        """Does the work after the wait. The other arguments go into its notice. Raises TooManyPendingChanges."""
        if sum(one.notice.restoration is None for one in self._held.values()) >= PENDING_MAX:
            raise TooManyPendingChanges(f"{PENDING_MAX} changes are already pending. Try again in {self.wait_s} s.")
        notice = self._draft(text, account, target, Phase.WAITING, self._wait_ms)
        notice = replace(notice, shown_until_ms=notice.due_ms + UNFINISHED_SHOWN_MS, purged_uids=purged_uids)
        self._held[notice.number] = _Held(notice, self.start(self._run(notice, work)), work.cancelled, work.dropped)
        self._post(notice)

    def offer(
        self, text: str, queue: Queue, restoration: Restoration, restore: Callable[[], Awaitable[object]]
    ) -> None:
        """Offers to undo a change of the queue for a while; replaces an earlier offer for that queue. Beyond
        OFFERS_MAX, the oldest offer is withdrawn."""
        if not self.is_on:
            return
        offers = [one.notice for one in self._held.values() if one.notice.restoration is not None]
        for one in [one for one in offers if one.target == queue.arn] or offers[: max(0, len(offers) + 1 - OFFERS_MAX)]:
            self._release(one.number)
            self._post(one, phase=Phase.WITHDRAWN)
        notice = self._draft(text, queue.account, queue.arn, Phase.OFFERED, RESTORE_WINDOW_MS)
        notice = replace(notice, restoration=restoration)
        timer = self.start(self._wait_out(notice, RESTORE_WINDOW_MS, Phase.WITHDRAWN))
        self._held[notice.number] = _Held(notice, timer, lambda _: restore())
        self._post(notice)

    async def undo(self, number: int, who: str) -> bool:
        """Cancels the change or restores the settings, for the user `who`. Returns False if this process does not hold
        the change, or no longer. Raises what restoring raises; then it can be tried again."""
        if (held := self._held.get(number)) is None:
            return False
        async with held.undoing:
            if number not in self._held:
                return False
            try:
                await held.undo(who)
            except CqsError as error:
                self._post(held.notice, outcome=str(error))
                raise
            self._release(number)
            self._post(held.notice, phase=Phase.UNDONE)
            return True

    def start(self, work: Coroutine[object, object, None]) -> asyncio.Task[None]:
        """Runs the work in a task for which `end` waits."""
        task = asyncio.create_task(work, name="console_pending")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def end(self) -> None:
        """Drops the pending changes when the server stops, and waits for those in progress."""
        waiting = list(self._held.values())
        for one in waiting:
            self._release(one.notice.number)
        for one in waiting:
            if one.dropped is None:
                self._post(one.notice, phase=Phase.WITHDRAWN)
            else:
                await one.dropped()
                self._finish(one.notice, Outcome(DROPPED, is_failed=True))
        while unfinished := [task for task in self._tasks if not task.done()]:
            await asyncio.wait(unfinished)

    def _draft(self, text: str, account: str, target: str, phase: Phase, wait_ms: int) -> Notice:
        self._last += 1
        end_ms = self._clock.now_ms() + wait_ms
        return Notice(
            number=self._last,
            account=account,
            text=text,
            target=target,
            phase=phase,
            due_ms=end_ms,
            shown_until_ms=end_ms,
        )

    def _post(self, notice: Notice, **changes: object) -> None:
        """Shows the next revision of the notice, on all nodes."""
        notice = self.notices.get(notice.number) or notice
        notice = replace(notice, revision=notice.revision + 1, **changes)
        self.notices.put(notice)
        if self.share is not None:
            self.start(self.share(notice))

    def _release(self, number: int) -> None:
        """Ends the time for undoing the change, and cancels its timer. Idempotent."""
        if held := self._held.pop(number, None):
            held.timer.cancel()

    async def _wait_out(self, notice: Notice, wait_ms: int, then: Phase) -> None:
        """Waits until the time for undoing is over. An undo cancels this, unless it fails."""
        await self._pause(wait_ms / 1_000)
        async with self._held[notice.number].undoing:
            del self._held[notice.number]
            self._post(notice, phase=then)

    async def _run(self, notice: Notice, work: Work) -> None:
        await self._wait_out(notice, self._wait_ms, Phase.RUNNING)
        try:
            outcome = await work.do()
        except CqsError as error:
            outcome = Outcome(str(error), is_failed=True)
        except Exception:
            outcome = Outcome(INTERNAL_ERROR, is_failed=True)
            _log.exception("console_change_failed", change=notice.text)
        self._finish(notice, outcome)

    def _finish(self, notice: Notice, outcome: Outcome) -> None:
        phase, shown_ms = (Phase.FAILED, FAILED_SHOWN_MS) if outcome.is_failed else (Phase.DONE, DONE_SHOWN_MS)
        self._post(notice, phase=phase, outcome=outcome.text, shown_until_ms=self._clock.now_ms() + shown_ms)
