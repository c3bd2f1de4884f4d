"""Runs the workers of the Celery app."""

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

TASKS, LATE = "celery-tasks", "celery-late"
_HERE = Path(__file__).parent


@contextmanager
def workers(python: Path, environment: dict[str, str], folder: Path, pool: str = "threads") -> Iterator[None]:
    """Runs two workers, with their log files in `folder`."""
    words = ["-A", "celery_app", "worker", "-Q", f"{TASKS},{LATE}", f"--pool={pool}", "--concurrency=4"]
    words += ["--without-gossip", "--without-mingle", "--without-heartbeat", "--loglevel=info"]
    started = []
    for name in ("one", "two"):
        with (folder / f"{name}.log").open("wb") as log:
            command = [str(python), "-m", "celery", *words, "-n", name]
            started.append(subprocess.Popen(command, cwd=_HERE, env=environment, stdout=log, stderr=log))
    try:
        yield
    finally:
        for worker in started:
            worker.send_signal(signal.SIGTERM)
        for worker in started:
            try:
                worker.wait(60)
            except subprocess.TimeoutExpired:
                worker.kill()
                worker.wait()
