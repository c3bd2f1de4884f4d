"""Transactional jobs per second, from the first commit to the last run, for CQS and Procrastinate.

Both use Django and the same PostgreSQL, which syncs to disk, as the CQS server does. One producer process commits one
row and one job at a time, while one worker process runs the empty jobs, 8 at once. Those of `cqs-complete` also record
their completion in a transaction. Figures are of rounds in which the libraries take turns.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from importlib.metadata import version
from statistics import median

from benchmarks import table
from benchmarks.pools.deployment import APPS, Deployment, Library, deployed
from benchmarks.running import stop_on_signals
from tests.support.postgres_server import create_database, run_postgres

_WORK = f"cqs work {APPS}.on_outbox:app --concurrency 8"
LIBRARIES = {
    "cqs": Library(_WORK, f"{APPS}.on_outbox"),
    "cqs-complete": Library(_WORK, f"{APPS}.on_outbox complete"),
    "procrastinate": Library(
        f"{APPS}.on_procrastinate worker --concurrency 8",
        f"{APPS}.on_procrastinate",
        f"procrastinate==3.10.0 django=={version('django')} psycopg-binary",
    ),
}


def measure(names: Sequence[str], jobs: int, rounds: int) -> list[table.Row]:
    """Returns a row for each library."""
    with run_postgres(syncs=True) as host, contextlib.ExitStack() as stack:
        deployments = [
            stack.enter_context(deployed(LIBRARIES[name], postgres=f"{host}/{create_database(host)}")) for name in names
        ]
        by_round = [[_run_round(deployment, jobs) for deployment in deployments] for _ in range(rounds)]
    return [
        {"library": name, "jobs/s": round(median(rates)), "slowest round": min(rates), "fastest round": max(rates)}
        for name, rates in zip(names, zip(*by_round, strict=True), strict=True)
    ]


def _run_round(deployment: Deployment, jobs: int) -> int:
    done, start = deployment.count_done(), time.monotonic()
    deployment.enqueue(jobs)
    deployment.wait_until_done(done + jobs)
    return round(jobs / (time.monotonic() - start))


def main() -> None:
    parser = table.build_parser("pools.transactions", __doc__)
    parser.add_argument("--libraries", nargs="+", choices=LIBRARIES, default=list(LIBRARIES))
    parser.add_argument("--jobs", type=int, default=500, help="in each round")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    stop_on_signals()
    table.save(parser, measure(options.libraries, options.jobs, options.rounds))


if __name__ == "__main__":
    main()
