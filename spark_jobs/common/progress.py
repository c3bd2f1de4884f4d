"""Shows on standard error what a running audit does.

A stage runs several Spark jobs, whose number depends on what they find. So the share done is that of the running job.
"""

import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from enum import StrEnum
from time import monotonic

from py4j.protocol import Py4JError
from pyspark import StatusTracker
from pyspark.sql import SparkSession

from cqs.util.progress import showing_progress

TERMINAL_EVERY_S, LOG_EVERY_S = 1.0, 30.0
_JOIN_S_MAX = 2.0


class Stage(StrEnum):
    """Names what an audit does, in order."""

    PREPARING = "preparing"
    READING = "stage 1 of 4, reading the journal"
    JUDGING = "stage 2 of 4, judging the messages"
    COUNTING = "stage 3 of 4, computing the figures"
    WRITING = "stage 4 of 4, writing the tables"
    CLIENTS = "judging what the clients saw"


_stage = Stage.PREPARING


def enter_stage(stage: Stage) -> None:
    """Notes what this process's audit does from now on. It prints nothing outside `showing_stages`."""
    global _stage
    _stage = stage


@contextmanager
def showing_stages(spark: SparkSession) -> Iterator[None]:
    """Shows the stage while the block runs: each second on a terminal, and each half minute in a log. A block that ends
    sooner shows nothing."""
    ended, began_s = threading.Event(), monotonic()

    def watch(show: Callable[[str], None]) -> None:
        with suppress(Py4JError, OSError):  # If the JVM is gone, the audit's own thread says so.
            while not ended.wait(TERMINAL_EVERY_S if sys.stderr.isatty() else LOG_EVERY_S):
                minutes, seconds = divmod(int(monotonic() - began_s), 60)
                text = f"audit: {minutes}:{seconds:02} {_stage}{_describe_job(spark.sparkContext.statusTracker())}"
                if not ended.is_set():
                    show(text)

    enter_stage(Stage.PREPARING)
    with showing_progress() as show:
        watcher = threading.Thread(target=watch, args=(show,), name="progress", daemon=True)
        watcher.start()
        try:
            yield
        finally:
            ended.set()
            watcher.join(_JOIN_S_MAX)


def _describe_job(tracker: StatusTracker) -> str:
    """Says which share of its tasks the oldest running job has done, or returns "" between two jobs."""
    running = tracker.getActiveJobsIds()
    if not running or (job := tracker.getJobInfo(min(running))) is None:
        return ""
    parts = list(filter(None, map(tracker.getStageInfo, job.stageIds)))
    done, total = sum(one.numCompletedTasks for one in parts), sum(one.numTasks for one in parts)
    return f": Spark job {job.jobId} is {100 * min(done, total) // total} % done" if total else ""
