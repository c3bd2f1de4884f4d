"""A circuit breaker for Cassandra. Once no request has been answered for a while, it rejects calls at once, until a
probe is answered.

A coordinator that has lost the other replicas learns it after 10 to 20 s, and until then lets each request wait for
them: 2 s a write, 5 s a read. Every call would wait that long, and those behind it as long again: writes for the same
partition, or the next step of a FIFO send.

    a call ends without an answer, and for some
    time no other request has had one ────────────► open: calls are rejected, nothing is written
                                                    a probe every PROBE_PAUSE_S ── any answer ──► closed

A shorter failure does not open the breaker, nor does one during which other requests are answered: a slow partition,
one lost connection. `session` says how long that time is: longer while all hosts seem to be up, because they may only
pause.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextvars import copy_context

import structlog

from cqs.errors import CqsError, StoreUnavailable
from cqs.util.loops import DONE, Loop, Sleep

PROBE_S_MAX = 1.0
PROBE_PAUSE_S = 0.25

_log = structlog.get_logger("cqs.store")


class Breaker:
    """Rejects calls at once while Cassandra answers nothing, and probes until it does. Belongs to one event loop."""

    def __init__(
        self,
        place: str,
        probe: Callable[[], Awaitable[object]],
        now_s: Callable[[], float] = time.monotonic,
        pause: Callable[[float], Awaitable[object]] = asyncio.sleep,
    ) -> None:
        """`place`: where Cassandra should be, for texts. `probe` sends a request that needs a quorum, and returns
        within about PROBE_S_MAX or raises CqsError."""
        self._place = place
        self._probe = probe
        self._now_s = now_s
        self._pause = pause
        self._answered_s = now_s()
        self.is_open = False
        self._probing: asyncio.Task[None] | None = None
        self._context = copy_context()
        """The server's context, in which the probes run whoever starts them."""

    def check(self) -> None:
        """Raises StoreUnavailable while Cassandra is silent."""
        if self.is_open:
            silent_s = self._now_s() - self._answered_s
            raise StoreUnavailable(
                f"Cassandra at {self._place}: no request was answered for {silent_s:.0f} s. Nothing was written."
            )

    def answered(self) -> None:
        """Closes the breaker, since a request that needs a quorum was answered just now."""
        self._answered_s = self._now_s()
        if self.is_open:
            self.is_open = False
            _log.info("store_answers", place=self._place)

    def unanswered(self, began_s: float, silent_s_min: float) -> None:
        """Records that a call which began at `began_s` got no answer. Opens the breaker if Cassandra has been silent
        for `silent_s_min` since then."""
        silent_s = self._now_s() - max(began_s, self._answered_s)
        if self.is_open or silent_s < silent_s_min:
            return
        self.is_open = True
        _log.warning("store_silent", place=self._place, silent_s=round(silent_s, 1))
        if self._probing is None or self._probing.done():
            effect = "Calls are refused even if Cassandra answers again."
            self._probing = self._context.run(Loop("cassandra probe", effect, self._step, 0).start)

    async def close(self) -> None:
        """Sends no more probes. Idempotent."""
        if self._probing is not None:
            self._probing.cancel()
            await asyncio.gather(self._probing, return_exceptions=True)

    async def _step(self) -> Sleep | None:
        if not self.is_open:
            self._probing = None
            return DONE
        try:
            await self._probe()
        except CqsError:  # The open breaker reports the outage.
            await self._pause(PROBE_PAUSE_S)
        return None
