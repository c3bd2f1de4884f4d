"""The library for background jobs. A task is a registered function, and a job is one call of it, which waits as a
message in a pool. The workers follow section 6 of the paper "QuiCK: A Queuing System in CloudKit".

    app = App(pool="jobs")

    @app.task(retries=8, timeout=60)
    async def reindex(document_id: str) -> None: ...

    await reindex.with_options(zone="acme/user-17").enqueue("4")

`cqs work myapp:app` runs the jobs; `cqs.consumer.consumer` shows how the parts work together.

The modules `job` and `pools` must not move: stored results hold the full names of the exceptions in `job`, and a logger
is named after `pools`.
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
