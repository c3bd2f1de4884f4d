"""A server for tests. It is a child process (`cqs.testing.serving`), so that it shares no logging, signals, event loop
or patched clock with the code under test, and a blocking call from any thread or loop can't hold it up.

    test  ── [number, "start" | "reset" | "advance", argument] ──►  child       one line of JSON each, on a socket pair
          ◄─ [number, name of an error or "", result] ────────────

The child lives as long as the socket is open, so it also ends when the tests are killed.
"""

import contextlib
import itertools
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
from datetime import timedelta
from typing import IO, Any, Self

from cqs.errors import CannotStart, ConfigError, CqsError

ENDPOINT_VARIABLE = "AWS_ENDPOINT_URL_SQS"
ANSWER_S_MAX = 120.0
STOP_S_MAX = 10.0
_ERRORS: dict[str, type[Exception]] = {"ConfigError": ConfigError, "ValueError": ValueError}


class Server:
    """Runs the real server, in memory, on a free loopback port:

        with Server(region="eu-west-2") as server:
            sqs = boto3.client("sqs", endpoint_url=server.url, ...)

    Keywords are the settings of `cqs serve`, and `config` is its file; `CQS_*` variables are not read. Entering raises
    ConfigError or CannotStart. Safe to use from several threads.

    With `sts`, `environ` also sends all STS calls here, although it answers only two of STS's actions.

    The file's `host`, `port`, `public_url` and `console` are ignored; pass them as keywords. `console=True` serves
    /ADMIN. Settings for other storage backends are refused.
    """

    def __init__(self, *, sts: bool = False, **settings: object) -> None:
        self._is_sts_offered = sts
        self._settings = settings
        self._lock = threading.Lock()
        self._numbers = itertools.count()
        self._child: _Child | None = None
        self._environ: dict[str, str] = {}
        self._reset_at = 0
        """The size of the log at the last reset."""

    def __enter__(self) -> Self:
        if self._child is not None:
            raise RuntimeError("the server is running already")
        self._child, self._reset_at = _Child(), 0
        try:
            self._environ = self._call("start", self._settings)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        child, self._child = self._child, None
        if child is not None:
            child.close()

    @property
    def url(self) -> str:
        """The endpoint for clients; a reset keeps it."""
        return self.environ[ENDPOINT_VARIABLE]

    @property
    def environ(self) -> dict[str, str]:
        """The variables that point AWS SDKs and tools here: endpoint, region and, with `auth="open"`, keys."""
        self._get_child()
        sts = {"AWS_ENDPOINT_URL_STS": self._environ[ENDPOINT_VARIABLE]} if self._is_sts_offered else {}
        return self._environ | sts

    @property
    def log(self) -> str:
        """What the server has logged since it was entered."""
        return self._get_child().read_log()

    @property
    def hints(self) -> list[str]:
        """The lines of the log since the last reset that explain why a call was refused."""
        lines = self._get_child().read_log(self._reset_at).splitlines()
        return [line for line in lines if "request_refused" in line]

    def advance(self, seconds: float | timedelta) -> None:
        """Moves the server's clock forward; it keeps running from there. On return, messages whose time has come are
        visible or expired, and waiting receives have taken them, or ended if their own wait is over.

        Signatures, time conditions in policies and the rate of a message move task use the real time.
        """
        self._call("advance", seconds.total_seconds() if isinstance(seconds, timedelta) else float(seconds))

    def reset(self) -> None:
        """Makes the server as it was at the start: only declared queues and topics, no messages, the real time.
        Waiting receives return nothing, and connections are closed, as by a restart."""
        self._call("reset")
        self._reset_at = self._get_child().measure_log()

    def _get_child(self) -> _Child:
        if self._child is None:
            raise RuntimeError("the server is not running: use it in a `with` block")
        return self._child

    def _call(self, command: str, argument: object = None) -> Any:
        """Sends the child a command, and returns its result. Skips the answers to calls that were interrupted, as by a
        test's timeout."""
        child = self._get_child()
        with self._lock:
            number, answered = next(self._numbers), None
            request = json.dumps([number, command, argument], default=os.fspath)
            try:
                child.link.sendall(request.encode() + b"\n")
                while answered != number:
                    answered, error, result = json.loads(child.answers.readline())
            except (OSError, ValueError) as failure:
                kind = CannotStart if command == "start" else CqsError
                raise kind(f"the server did not answer; its log:\n{child.read_log()}") from failure
        if error:
            raise _ERRORS.get(error, CannotStart)(result)
        return result


class _Child:
    """Holds the process, the socket to it, and its output, in a file without a name. It has a session of its own, so
    that Ctrl-C in a debugger does not end it."""

    def __init__(self) -> None:
        if sys.platform == "win32":
            raise CannotStart("Windows is not supported natively; run the tests in WSL or Docker")
        from cqs.util.child_process import build_environment

        with contextlib.ExitStack() as opened:
            self._output: IO[bytes] = opened.enter_context(tempfile.TemporaryFile())
            ours, theirs = socket.socketpair()
            self.link = opened.enter_context(ours)
            self.answers = opened.enter_context(ours.makefile("rb"))
            with theirs:
                self._process = subprocess.Popen(
                    [sys.executable, "-P", "-m", "cqs.testing.serving", str(theirs.fileno())],
                    stdin=subprocess.DEVNULL,
                    stdout=self._output,
                    stderr=self._output,
                    pass_fds=(theirs.fileno(),),
                    env=build_environment(),
                    start_new_session=True,
                )
            ours.settimeout(ANSWER_S_MAX)
            self._opened = opened.pop_all()

    def measure_log(self) -> int:
        return os.fstat(self._output.fileno()).st_size

    def read_log(self, start: int = 0) -> str:
        return os.pread(self._output.fileno(), self.measure_log() - start, start).decode(errors="replace")

    def close(self) -> None:
        """Asks the child to stop, and kills it after STOP_S_MAX. `shutdown` reaches the child even if a fork of this
        process still has the socket."""
        with self._opened:
            try:
                with contextlib.suppress(OSError, subprocess.TimeoutExpired):
                    self.link.shutdown(socket.SHUT_WR)
                    self._process.wait(STOP_S_MAX)
            finally:
                self._process.kill()
                self._process.wait()
