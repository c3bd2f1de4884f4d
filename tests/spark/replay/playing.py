"""Runs a task of a replay in this process."""

from contextlib import closing

from spark_jobs.replay.driver import run_task
from spark_jobs.replay.progress import Coordinator


def play(replay, calls):
    with closing(Coordinator(1, print)) as coordinator:
        return [one for batch in run_task(replay, 0, 1, [calls], coordinator.address) for one in batch]
