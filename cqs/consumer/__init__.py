"""Background jobs on a pool: QuiCK's consumer (section 6 of the paper), and the API that enqueues for it.

    app = App(pool="jobs")

    @app.task(retries=8, timeout=60)
    async def reindex(document_id: str) -> None: ...

    await reindex.with_options(zone="acme/user-17").enqueue("4")

`cqs work myapp:app` runs the jobs; `cqs.consumer.consumer` shows how the parts work together.

The full names of `job`'s exceptions are stored with results, and `pools` names a logger, so neither module may move.
"""

from cqs.consumer.app import App
from cqs.consumer.definitions.registry import shared_task
from cqs.consumer.job import (
    DuplicateJob,
    Failure,
    Job,
    JobError,
    JobResult,
    LeaseLost,
    PermanentError,
    PreparedJob,
    Snooze,
    SoftTimeout,
    get_current_job,
)
from cqs.consumer.pools import NotAPool
from cqs.consumer.task import Task

__all__ = [
    "App",
    "DuplicateJob",
    "Failure",
    "Job",
    "JobError",
    "JobResult",
    "LeaseLost",
    "NotAPool",
    "PermanentError",
    "PreparedJob",
    "Snooze",
    "SoftTimeout",
    "Task",
    "get_current_job",
    "shared_task",
]
