"""Retries with exponential backoff, for work that must succeed in the end."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

import structlog

from cqs.clock import Clock
from cqs.errors import CqsError

RETRY_MIN_MS, RETRY_MAX_MS = 100, 10_000

_T = TypeVar("_T")
_log = structlog.get_logger("cqs.retry")


async def retry_forever(clock: Clock, what: str, call: Callable[[], Awaitable[_T]]) -> _T:
    """Repeats `call` with exponential backoff until it raises no CqsError, and returns its result. It must be
    idempotent."""
    retry_ms = RETRY_MIN_MS
    while True:
        try:
            return await call()
        except CqsError as error:
            _log.warning("retrying", step=what, reason=str(error), after_ms=retry_ms)
        await clock.sleep(retry_ms / 1_000)
        retry_ms = back_off(retry_ms)


def back_off(retry_ms: int) -> int:
    """Returns the next backoff delay."""
    return min(2 * retry_ms, RETRY_MAX_MS)
