"""Jobs per second by the number of `cqs work` processes, each running 16 jobs at a time that sleep for 50 ms."""

from __future__ import annotations

import time

from benchmarks import table
from benchmarks.pools.deployment import APPS, Library, deployed
from benchmarks.running import stop_on_signals

_CONCURRENCY = 16
_JOB_S = 0.05
_SLEEPING = Library(f"cqs work {APPS}.on_cqs:app --concurrency {_CONCURRENCY}", f"{APPS}.on_cqs {_JOB_S}")


def measure(workers: int, seconds: float) -> table.Row:
    """Enqueues work for about so many seconds, and times it without its first and last tenth."""
    ideal = workers * _CONCURRENCY / _JOB_S
    jobs = round(ideal * seconds)
    with deployed(_SLEEPING, workers) as deployment:
        done = deployment.count_done()
        deployment.enqueue(jobs)
        deployment.wait_until_done(done + jobs // 10)
        start, first = time.monotonic(), deployment.count_done()
        deployment.wait_until_done(done + jobs - jobs // 10)
        rate = (deployment.count_done() - first) / (time.monotonic() - start)
    return {"workers": workers, "jobs": jobs, "jobs/s": round(rate), "% of ideal": round(100 * rate / ideal)}


def main() -> None:
    parser = table.build_parser("pools.scaling", __doc__)
    parser.add_argument("--workers", nargs="+", type=int, default=[1, 2, 4, 8])
    parser.add_argument("--seconds", type=float, default=5)
    options = parser.parse_args()
    stop_on_signals()
    table.save(parser, [measure(workers, options.seconds) for workers in options.workers])


if __name__ == "__main__":
    main()
