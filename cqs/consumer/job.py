"""What a handler knows of its job, and the exceptions by which it ends one."""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass

from cqs.limits import VISIBILITY_S_MAX


class PermanentError(Exception):
    """Raised by a handler: another attempt would not help. The job goes to the dead-letter queue with this text."""


class Snooze(Exception):
    """Raised by a handler: run the job again in `seconds`, 12 hours at most. Does not count as an attempt."""

    def __init__(self, seconds: float) -> None:
        if not 0 <= seconds <= VISIBILITY_S_MAX:
            raise ValueError(f"can't snooze for {seconds!r}: expected 0 to {VISIBILITY_S_MAX} seconds")
        super().__init__(seconds)
        self.seconds = seconds


@dataclass(slots=True)
class Job:
    id: str
    """What `enqueue` returned; the same in every attempt."""
    zone: str
    attempt: int
    """From 1. In-line retries belong to one attempt."""
    is_cancelled: bool = False
    """Its time is up, its lease is lost, or the worker is exiting. A handler in a thread should see this and return."""

    @property
    def tenant(self) -> str:
        return self.zone.partition("/")[0]


CURRENT: ContextVar[Job] = ContextVar("job")


def get_current_job() -> Job:
    """The job of the calling handler. Raises LookupError elsewhere."""
    if (job := CURRENT.get(None)) is None:
        raise LookupError("no job is running: enqueue the task, and run it with `cqs work` or `app.run_until_idle()`")
    return job
