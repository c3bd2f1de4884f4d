"""Empty jobs per second, and their CPU in producer, broker and worker, for CQS and four libraries on Redis.

Each has one producer process and one worker process, which run at the same time, and acknowledges a job after it has
run. CQS syncs to disk; Redis does not persist. Figures are medians of rounds in which the libraries take turns.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from statistics import median

from benchmarks import table
from benchmarks.pools.deployment import APPS, Deployment, Library, deployed
from benchmarks.running import stop_on_signals

_WORK = f"cqs work {APPS}.on_cqs:app --concurrency 100"
LIBRARIES = {
    "cqs": Library(_WORK, f"{APPS}.on_cqs"),
    "cqs-serial": Library(_WORK, f"{APPS}.on_cqs", senders=1),
    "celery": Library(
        f"celery --app {APPS}.on_celery worker --pool solo --without-gossip --without-mingle --without-heartbeat",
        f"{APPS}.on_celery",
        "celery==5.7.0 packaging",
    ),
    "dramatiq": Library(f"dramatiq {APPS}.on_dramatiq --processes 1", f"{APPS}.on_dramatiq", "dramatiq==2.2.1"),
    "taskiq": Library(
        f"taskiq worker {APPS}.on_taskiq:broker --workers 1 --log-level WARNING",
        f"{APPS}.on_taskiq",
        "taskiq==0.13.0 taskiq-redis==1.2.4",
    ),
    "docket": Library(f"{APPS}.on_docket work", f"{APPS}.on_docket", "pydocket==0.36.1"),
}
_COLUMNS = ("jobs/s", "CPU µs/job", "producer", "broker", "worker")


def measure(names: Sequence[str], jobs: int, rounds: int) -> list[table.Row]:
    """Returns a row for each library."""
    with contextlib.ExitStack() as stack:
        deployments = [stack.enter_context(deployed(LIBRARIES[name])) for name in names]
        by_round = [[_run_round(deployment, jobs) for deployment in deployments] for _ in range(rounds)]
    return [
        {"library": name} | {title: round(median(one[title] for one in samples)) for title in _COLUMNS}
        for name, samples in zip(names, zip(*by_round, strict=True), strict=True)
    ]


def _run_round(deployment: Deployment, jobs: int) -> dict[str, float]:
    done, cpu_before = deployment.count_done(), deployment.read_cpu_s()
    start = time.monotonic()
    deployment.enqueue(jobs)
    deployment.wait_until_done(done + jobs)
    rate = jobs / (time.monotonic() - start)
    cpu_us = [(after - before) / jobs * 1e6 for before, after in zip(cpu_before, deployment.read_cpu_s(), strict=True)]
    return dict(zip(_COLUMNS, (rate, sum(cpu_us), *cpu_us), strict=True))


def main() -> None:
    parser = table.build_parser("pools.jobs", __doc__)
    parser.add_argument("--libraries", nargs="+", choices=LIBRARIES, default=list(LIBRARIES))
    parser.add_argument("--jobs", type=int, default=5_000, help="in each round")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    stop_on_signals()
    table.save(parser, measure(options.libraries, options.jobs, options.rounds))


if __name__ == "__main__":
    main()
