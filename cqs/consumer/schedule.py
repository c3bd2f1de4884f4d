"""The ticks of a cron expression in a time zone. Changes of daylight saving time follow Debian's cron."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import structlog
from cronsim import CronSim, CronSimError

from cqs.consumer.job import Job, Snooze

DEPLOYMENT = timedelta(minutes=10)
"""For so long after a tick that a worker does not know, a worker with another schedule may want its job."""
_SNOOZE_S = 30
_log = structlog.get_logger("cqs.consumer")


class Schedule:
    def __init__(self, task: str, cron: str, timezone: str | tzinfo) -> None:
        """Raises ValueError, which names the task."""
        try:
            self._zone = timezone if isinstance(timezone, tzinfo | None) else ZoneInfo(timezone)
        except (ZoneInfoNotFoundError, TypeError, ValueError, OSError) as error:
            raise ValueError(f"task {task}: timezone is {timezone!r}; expected one such as 'Europe/Paris'") from error
        if not isinstance(cron, str):
            raise ValueError(f"task {task}: cron is {cron!r}; expected a string such as '30 4 * * MON'")
        self._cron = cron
        try:
            next(self.list_ticks(datetime.now(UTC)))
        except (CronSimError, StopIteration) as error:
            fault = str(error).lower() or "it never matches"
            raise ValueError(f"task {task}: cron is {cron!r} ({fault}); expected one such as '30 4 * * MON'") from error

    def list_ticks(self, after: datetime) -> Iterator[datetime]:
        """In UTC, and in order."""
        ticks = (tick.astimezone(UTC) for tick in CronSim(self._cron, after.astimezone(self._zone)))
        return (tick for tick in ticks if tick > after)

    def __contains__(self, tick: datetime) -> bool:
        return next(self.list_ticks(tick - timedelta(seconds=1)), None) == tick


def is_obsolete(job: Job, schedule: Schedule | None) -> bool:
    """Whether the job was enqueued ahead for a schedule that has changed since. Raises Snooze while it is unclear
    whether the job or this worker is the outdated one."""
    if job.scheduled_at is None or job.attempt > 1 or (schedule is not None and job.scheduled_at in schedule):
        return False
    if datetime.now(UTC) < job.scheduled_at + DEPLOYMENT:
        raise Snooze(_SNOOZE_S)
    _log.warning(
        "tick_obsolete",
        task=job.task,
        tick=job.scheduled_at.isoformat(),
        hint="this run is skipped, because the task's schedule has changed since it was enqueued",
    )
    return True
