"""Runs a job library's broker, workers and producer as child processes."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks import downloads, proc
from benchmarks.peers import PEERS
from benchmarks.running import free_port, running, stop

APPS = "benchmarks.pools.apps"
_WAIT_S_MAX = 60.0
_TUNING = {"dramatiq_queue_prefetch": "100", "dramatiq_worker_timeout": "50"}
"""By default Dramatiq fetches 16 jobs at a time, and sleeps for up to a second when it finds none."""


@dataclass(frozen=True, slots=True)
class Library:
    """`worker` and `producer` are arguments of `python -m`. With a `requirement` it has its own environment and uses
    Redis; without one it is CQS."""

    worker: str
    producer: str
    requirement: str = ""
    senders: int = 100
    """Concurrent enqueues, if the library is asynchronous."""

    def find_python(self) -> str:
        """Returns its interpreter. A peer gets the accelerators that it can use."""
        if not self.requirement:
            return sys.executable
        name = self.requirement.replace("==", "-").replace(" ", "-")
        return str(downloads.python_with(name, *self.requirement.split(), "redis[hiredis]", "uvloop"))


@dataclass(frozen=True, slots=True)
class Deployment:
    """A library that has run jobs in each of its workers."""

    broker_pid: int
    workers: Sequence[subprocess.Popen[bytes]]
    producer: subprocess.Popen[bytes]
    tallies: Path

    def enqueue(self, count: int) -> None:
        """Tells the producer to, and returns at once."""
        assert self.producer.stdin is not None
        self.producer.stdin.write(b"%d\n" % count)
        self.producer.stdin.flush()

    def count_done(self) -> int:
        return sum(tally.stat().st_size for tally in self.tallies.iterdir())

    def wait_until_done(self, count: int) -> None:
        """Returns once so many jobs have run in all. Raises RuntimeError if a process ends, or it takes too long."""
        deadline = time.monotonic() + _WAIT_S_MAX
        while self.count_done() < count:
            if time.monotonic() > deadline or any(one.poll() is not None for one in (self.producer, *self.workers)):
                raise RuntimeError(f"only {self.count_done()} of {count} jobs have run")
            time.sleep(0.005)

    def read_cpu_s(self) -> list[float]:
        """Returns the CPU that producer, broker and workers have used."""
        groups = [self.producer.pid], [self.broker_pid], [worker.pid for worker in self.workers]
        return [proc.usage(pids).cpu_s for pids in groups]


@contextlib.contextmanager
def deployed(library: Library, worker_count: int = 1, postgres: str = "") -> Iterator[Deployment]:
    """Starts the processes, warms them up, and always stops them at the end. Given `postgres` as HOST/DATABASE,
    a peer gets no broker."""
    python = library.find_python()
    with contextlib.ExitStack() as stack:
        tallies = stack.enter_context(tempfile.TemporaryDirectory())
        url, broker_pid = "", 0
        if not (postgres and library.requirement):
            url, broker_pid = stack.enter_context(_run_redis() if library.requirement else _run_cqs())
        variables = {"BENCH_BROKER": url, "BENCH_TALLIES": tallies, "BENCH_SENDERS": str(library.senders)}
        variables["BENCH_POSTGRES"] = postgres

        def start(arguments: str) -> subprocess.Popen[bytes]:
            return stack.enter_context(_run([python, "-m", *arguments.split()], variables))

        workers = [start(library.worker) for _ in range(worker_count)]
        deployment = Deployment(broker_pid, workers, start(library.producer), Path(tallies))
        enqueued = 0
        while len(os.listdir(tallies)) < worker_count:
            deployment.enqueue(200)
            enqueued += 200
            deployment.wait_until_done(enqueued)
        yield deployment


@contextlib.contextmanager
def _run_cqs() -> Iterator[tuple[str, int]]:
    with running(PEERS["cqs"]) as server:
        yield server.endpoint, server.process.pid


@contextlib.contextmanager
def _run_redis() -> Iterator[tuple[str, int]]:
    port = str(free_port())
    with _run(["redis-server", "--bind", "127.0.0.1", "--port", port, "--save", ""], {}) as process:
        while subprocess.run(["redis-cli", "-p", port, "ping"], capture_output=True).returncode:
            if process.poll() is not None:
                raise downloads.NotAvailable(f"redis-server ended with {process.returncode}")
        yield f"redis://127.0.0.1:{port}", process.pid


@contextlib.contextmanager
def _run(command: Sequence[str], variables: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(
        command,
        cwd=downloads.ROOT,
        env=os.environ | _TUNING | variables,
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
    ) as process:
        try:
            yield process
        finally:
            stop(process)
