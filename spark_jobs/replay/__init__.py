"""Generates load with Spark tasks, from a workload or a recorded journal. The names below are those of version
0.1.0."""

from spark_jobs.replay.driver import (
    Tell,
    is_sending,
    plan_clients,
    replay,
    report_progress,
    run_in_tasks,
    write_observations,
)

__all__ = ["Tell", "is_sending", "keep", "parts_of", "played", "replay", "reported"]

keep = write_observations
parts_of = plan_clients
played = run_in_tasks
reported = report_progress
