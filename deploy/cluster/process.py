"""A server as a child process: its start, its log, the signals that it gets, and its end."""

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

from deploy.cluster.ports import ends_with_parent, signals_held

START_S = 120


def is_answering(url: str) -> bool:
    """Whether a GET is answered with 200."""
    try:
        with urlopen(url, timeout=5) as answer:
            return bool(answer.status == 200)
    except HTTPError as refusal:
        refusal.close()
    except OSError:
        pass
    return False


class Process:
    """Can be spawned again after its end. All runs append their output to `log_path`. A wait that is in vain raises
    `failure`, with the end of that log."""

    def __init__(self, name: str, log_path: Path, failure: type[BaseException]) -> None:
        self.name = name
        self.log_path = log_path
        self._failure = failure
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    @property
    def exit_code(self) -> int | None:
        """Of a process that ended without being stopped here; negative: by that signal."""
        return None if self._process is None else self._process.poll()

    def has_ended(self) -> bool:
        return self._process is None or self._process.poll() is not None

    def spawn(self, command: Sequence[str | Path], **options: Any) -> None:
        """Returns at once. Unless these options of `Popen` say otherwise, the process has a session of its own, and is
        killed when the calling thread ends."""
        with self.log_path.open("ab") as log, signals_held():
            usual = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "start_new_session": True}
            self._process = self._popen(command, **usual | options)

    def wait_until(
        self, is_done: Callable[[], bool], what: str = "start", seconds: float = START_S, pause_s: float = 0.05
    ) -> None:
        """Raises `failure` if the process ends or the time runs out. `what` completes "did not"."""
        deadline = time.monotonic() + seconds
        while not is_done():
            if self.has_ended():
                raise self._failure(f"{self.name} ended with {self.exit_code}: {self.end_of_log()}")
            if time.monotonic() > deadline:
                raise self._failure(f"{self.name} did not {what} in {seconds:g} s: {self.end_of_log()}")
            time.sleep(pause_s)

    def send_signal(self, number: int) -> None:
        os.kill(self.pid, number)

    def pause(self) -> None:
        self.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.send_signal(signal.SIGCONT)

    def ask_to_stop(self) -> None:
        """Sends SIGTERM, without waiting. Idempotent."""
        if not self.has_ended():
            self.resume()
            self.send_signal(signal.SIGTERM)

    def terminate(self, seconds: float) -> int:
        """A graceful stop, forced after this long; returns the exit code. Idempotent: 0 when nothing runs."""
        if self._process is not None:
            self.ask_to_stop()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(seconds)
        return self.kill()

    def kill(self) -> int:
        """kill -9; returns the exit code. Idempotent."""
        return self._end(signal.SIGKILL)

    def read_log(self) -> str:
        return self.log_path.read_text(errors="replace")

    def end_of_log(self) -> str:
        return self.read_log().strip()[-1_500:]

    def _popen(self, command: Sequence[str | Path], **options: Any) -> subprocess.Popen[bytes]:
        options.setdefault("preexec_fn", ends_with_parent())
        return subprocess.Popen(command, **options)

    def _end(self, number: int) -> int:
        if self._process is None:
            return 0
        process, self._process = self._process, None
        process.send_signal(number)
        return process.wait()
