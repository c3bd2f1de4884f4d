"""Jobs per second by the number of `cqs work` processes, each running 16 jobs at a time that sleep for 50 ms."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks import downloads, table
from benchmarks.peers import PEERS
from benchmarks.pools import app
from benchmarks.running import running, stop, stop_on_signals

_CONCURRENCY = 16
_WARM_UP_JOBS = 200
_WAIT_S_MAX = 60.0


@dataclass(frozen=True, slots=True)
class Deployment:
    """The workers and their producer. Each worker counts its jobs in a file in `tallies`."""

    workers: Sequence[subprocess.Popen[bytes]]
    producer: subprocess.Popen[bytes]
    tallies: Path

    def enqueue(self, count: int) -> None:
        """Tells the producer to enqueue this many jobs, and returns at once."""
        assert self.producer.stdin is not None
        self.producer.stdin.write(b"%d\n" % count)
        self.producer.stdin.flush()

    def count_done(self) -> int:
        return sum(tally.stat().st_size for tally in self.tallies.iterdir())

    def wait_until_done(self, count: int) -> None:
        """Returns once this many jobs have run in all. Raises RuntimeError if a process ends, or it takes too long."""
        deadline = time.monotonic() + _WAIT_S_MAX
        while self.count_done() < count:
            if time.monotonic() > deadline or any(one.poll() is not None for one in (self.producer, *self.workers)):
                raise RuntimeError(f"only {self.count_done()} of {count} jobs have run")
            time.sleep(0.005)


@contextmanager
def deployed(worker_count: int) -> Iterator[Deployment]:
    """Starts a server, the workers and the producer, and yields once each worker has run a job."""
    with running(PEERS["cqs"]) as server, tempfile.TemporaryDirectory() as tallies, ExitStack() as stack:
        environ = os.environ | {"AWS_ENDPOINT_URL_SQS": server.endpoint, "BENCH_TALLIES": tallies}

        def start(*words: str) -> subprocess.Popen[bytes]:
            command = [sys.executable, "-m", *words]
            process = subprocess.Popen(
                command, cwd=downloads.ROOT, env=environ, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL
            )
            stack.callback(stop, stack.enter_context(process))
            return process

        work = "cqs", "work", f"{app.__name__}:app", "--concurrency", str(_CONCURRENCY)
        deployment = Deployment([start(*work) for _ in range(worker_count)], start(app.__name__), Path(tallies))
        enqueued = 0
        while len(os.listdir(tallies)) < worker_count:
            deployment.enqueue(_WARM_UP_JOBS)
            enqueued += _WARM_UP_JOBS
            deployment.wait_until_done(enqueued)
        yield deployment


def measure(workers: int, seconds: float) -> table.Row:
    """Enqueues work for about this many seconds, and times it without its first and last tenth."""
    ideal = workers * _CONCURRENCY / app.JOB_S
    jobs = round(ideal * seconds)
    with deployed(workers) as deployment:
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
