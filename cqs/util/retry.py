"""Exponential backoff, and retries for work that must succeed in the end."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import TypeVar

import structlog

from cqs.clock import Clock
from cqs.errors import CqsError
from cqs.util.failures import report_failure, report_success

RETRY_MIN_MS, RETRY_MAX_MS = 100, 10_000

_T = TypeVar("_T")
_log = structlog.get_logger("cqs.retry")


@dataclass(slots=True)
class Backoff:
    """The pauses between attempts, which double from `first_s` up to `max_s`."""

    first_s: float = RETRY_MIN_MS / 1_000
    max_s: float = RETRY_MAX_MS / 1_000
    _last_s: float = field(default=0.0, init=False)

    def take_s(self) -> float:
        """Returns the next pause."""
        self._last_s = min(2 * self._last_s or self.first_s, self.max_s)
        return self._last_s

    def reset(self) -> None:
        """Begins again with `first_s`, after a success."""
        self._last_s = 0.0


async def retry_forever(clock: Clock, what: str, call: Callable[[], Awaitable[_T]]) -> _T:
    """Repeats `call` with exponential backoff until it raises no CqsError, and returns its result. It must be
    idempotent. In background work, its failures count for that work."""
    backoff = Backoff()
    while True:
        try:
            result = await call()
        except CqsError as error:
            pause_s = backoff.take_s()
            _log.warning("retrying", step=what, reason=report_failure(error, what), after_ms=round(1_000 * pause_s))
            await clock.sleep(pause_s)
        else:
            report_success(what)
            return result


def back_off(retry_ms: int) -> int:
    """Returns the next backoff delay."""
    return min(2 * retry_ms, RETRY_MAX_MS)
