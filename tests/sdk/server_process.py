"""A real server in its own process: started as a user would, stopped by SIGTERM, or killed by SIGKILL."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.request import urlopen

from tests import launcher
from tests.launcher import ROOT, START_S_MAX

_ENDPOINT = re.compile(r"http://127\.0\.0\.1:(\d+)")
_STOP_S_MAX = 60.0


class ServerProcess:
    """`cqs serve` with a data directory and a port chosen by the system; a restart keeps both. `program`: Python's
    arguments for `cqs`."""

    def __init__(self, data_dir: Path, *options: str, program: Sequence[str] = ("-m", "cqs")) -> None:
        self._data_dir = data_dir
        self._options = options
        self._program = program
        self._log_path = data_dir.with_name(data_dir.name + ".log")
        self._process: subprocess.Popen[bytes] | None = None
        self.port = 0

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    @property
    def log(self) -> str:
        return self._log_path.read_text(errors="replace")

    def start(self, until: str = "/ready") -> None:
        """Starts the server and waits until that path answers 200."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("CQS_")}
        command = [sys.executable, *self._program, "serve", "--port", str(self.port), "--data-dir", str(self._data_dir)]
        with self._log_path.open("wb") as log:
            self._process = launcher.launch(
                [*command, *self._options], stdout=log, stderr=log, stdin=subprocess.DEVNULL, cwd=ROOT, env=environment
            )
        give_up = time.monotonic() + START_S_MAX
        while not self._is_ready(until):
            if self._process.poll() is not None or time.monotonic() > give_up:
                self.kill()
                raise AssertionError(f"the server did not start:\n{self.log}")
            time.sleep(0.02)

    def stop(self) -> int:
        """Stops the server as an operator would. Returns its exit status."""
        assert self._process is not None
        self._process.send_signal(signal.SIGTERM)
        try:
            status = self._process.wait(_STOP_S_MAX)
        except subprocess.TimeoutExpired:
            self.kill()
            raise AssertionError(f"the server did not stop on SIGTERM:\n{self.log}") from None
        launcher.check_log(self.log)
        return status

    def kill(self) -> None:
        """Sends SIGKILL, so nothing is flushed or announced, and waits until the process is gone."""
        self.shoot()
        assert self._process is not None
        self._process.wait()
        launcher.check_log(self.log)

    def shoot(self) -> None:
        """Sends SIGKILL without waiting; `kill` waits for the end of the process."""
        assert self._process is not None
        self._process.kill()

    def _is_ready(self, path: str) -> bool:
        if self.port == 0:
            endpoint = _ENDPOINT.search(self.log)
            if endpoint is None:
                return False
            self.port = int(endpoint.group(1))
        try:
            with urlopen(f"{self.url}{path}", timeout=5) as answer:
                return bool(answer.status == 200)
        except OSError:
            return False
