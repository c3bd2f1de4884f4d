"""Makes one job of each tick of a periodic task, with any number of workers, and with no leader or state.

Every worker enqueues the coming ticks as delayed jobs, with the tick as their key. A key is free again when its job has
finished, so the server accepts such a send only while the job can't have started:

                                           tick - MARGIN      tick
    ──────────┬───────────────┬──────────────────┼──────────────┼───────────────┬────────────────► the server's clock
    worker A: stored          │                  │              runs, finishes  │
    worker B:             duplicate              │                    a send that was held up: refused
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime, timedelta

import structlog

from cqs.consumer.handler import Handler
from cqs.consumer.job import PreparedJob
from cqs.consumer.producer import Producer
from cqs.errors import CqsError

INTERVAL_S = 10
MARGIN = timedelta(seconds=8)
"""Covers a send's wait for its key, and the difference between the clocks of nodes."""
NEAREST, LEAD, HORIZON = timedelta(seconds=10), timedelta(seconds=30), timedelta(days=1)
"""Enqueued are the ticks from NEAREST to LEAD, and the next one if it is within HORIZON. Waiting uses up retention."""
_log = structlog.get_logger("cqs.consumer")


class Scheduler:
    """A `Service`."""

    def __init__(self, handlers: Mapping[str, Handler], producer: Producer) -> None:
        self._handlers = handlers
        self._producer = producer

    def start(self, registry: object) -> None:
        pass

    def run_once(self) -> float:
        now = datetime.now(UTC)
        jobs = [job for handler in list(self._handlers.values()) for job in prepare_ticks(handler, now)]
        results = self._producer.send_all_sync(jobs, INTERVAL_S)
        failed = {job.task: result for job, result in zip(jobs, results, strict=True) if isinstance(result, CqsError)}
        for task, error in failed.items():
            _log.warning("tick_not_enqueued", task=task, reason=str(error))
        return INTERVAL_S

    def stop(self) -> None:
        pass


def prepare_ticks(handler: Handler, now: datetime) -> Iterator[PreparedJob]:
    for tick in handler.schedule.list_ticks(now + NEAREST) if handler.schedule else ():
        if tick > now + HORIZON:
            return
        tick_ms = round(tick.timestamp() * 1_000)
        job_id = str(uuid.uuid5(uuid.NAMESPACE_URL, f"cqs:{handler.pool.rpartition('/')[2]}:{handler.name}:{tick_ms}"))
        yield PreparedJob(
            pool=handler.pool,
            task=handler.name,
            zone="cqs.periodic",
            id=job_id,
            key=job_id,
            at_ms=tick_ms,
            tick_ms=tick_ms,
            expires_ms=tick_ms + round(handler.expires * 1_000) if handler.expires else 0,
            send_before_ms=round((tick - MARGIN).timestamp() * 1_000),
        )
        if tick > now + LEAD:
            return
