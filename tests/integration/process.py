"""`cqs serve` as its own process, started as a user does."""

import json
import os
import signal
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from tests.support import launcher
from tests.support.launcher import CQS, ROOT, START_S_MAX
from tests.support.waiting import wait_until

STOP_S_MAX = 60.0
CONSUME_S_MAX = 90.0
"""Longer than messages are hidden whose receive had no response."""


class Served:
    """A running server: its log lines so far, its endpoint, and methods to stop it."""

    def __init__(self, process: subprocess.Popen[str], lines: list[dict[str, Any]]) -> None:
        self.process = process
        self.lines = lines
        self.endpoint = str(lines[-1]["endpoint"])

    def get(self, path: str) -> tuple[int, str]:
        """Returns status and body of a GET."""
        # urlopen's own context keeps the authorities that it trusted at its first call in this process.
        context = ssl.create_default_context() if self.endpoint.startswith("https:") else None
        try:
            with urlopen(self.endpoint + path, timeout=60, context=context) as answer:
                return int(answer.status), answer.read().decode()
        except HTTPError as error:
            with error:
                return error.code, error.read().decode()

    def call(self, action: str, timeout_s: float = 60, **members: object) -> dict[str, Any]:
        """Calls one SQS action and returns its response."""
        headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
        request = Request(self.endpoint, json.dumps(members).encode(), headers)
        with urlopen(request, timeout=timeout_s) as answer:
            text = answer.read()
        told: dict[str, Any] = json.loads(text) if text else {}
        return told

    def consume(self, url: str, count: int) -> None:
        """Receives and deletes that many messages of a queue, within CONSUME_S_MAX."""
        give_up_s = time.monotonic() + CONSUME_S_MAX
        while count:
            assert time.monotonic() < give_up_s
            received = self.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=1)
            for message in received.get("Messages", []):
                self.call("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
                count -= 1

    def stop(self, number: int = signal.SIGTERM) -> tuple[int, str]:
        """Stops the server. Returns the exit code and the remaining standard output and error."""
        self.process.send_signal(number)
        output, errors = self.process.communicate(timeout=STOP_S_MAX)
        launcher.check_log(output + errors)
        return self.process.returncode, output + errors


def until_waiting(endpoint: str, count: int = 1, trusted: Path | None = None) -> None:
    """Waits until exactly `count` long polls have found nothing at this server and wait for messages. `trusted`: the
    certificate of a server with TLS."""
    line = f"cqs_waiting_receives {float(count)}"
    context = ssl.create_default_context(cafile=trusted) if trusted else None

    def waits() -> bool:
        with urlopen(f"{endpoint}/metrics", timeout=60, context=context) as answer:
            return line in answer.read().decode().splitlines()

    wait_until(waits)


def command(*arguments: str) -> list[str]:
    return [*CQS, "serve", *arguments]


def refused(*arguments: str, **env: str) -> tuple[int, str]:
    """Starts a server that must not start. Returns its exit code and standard error."""
    done = launcher.run(
        command(*arguments), capture_output=True, text=True, timeout=START_S_MAX, cwd=ROOT, env=os.environ | env
    )
    return done.returncode, done.stderr


@contextmanager
def serving(*arguments: str, port: int = 0, fresh: bool = False, **env: str) -> Iterator[Served]:
    """Starts a server and waits until it logs that it serves. Kills it at the end if it still runs. `fresh`:
    as for `launcher.launch`."""
    with serving_by(command("--port", str(port), *arguments), ROOT, os.environ | env, fresh) as served:
        yield served


@contextmanager
def serving_by(words: list[str], folder: Path, env: dict[str, str], fresh: bool = False) -> Iterator[Served]:
    """Like `serving`, with the whole command line, working directory and environment."""
    process = launcher.launch(
        words,
        fresh=fresh,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        text=True,
        cwd=folder,
        env=env,
    )
    try:
        yield Served(process, lines_until_serving(process))
    finally:
        if process.poll() is None:
            process.kill()
        output, _ = process.communicate()
    launcher.check_log(output or "")


def lines_until_serving(process: subprocess.Popen[str]) -> list[dict[str, Any]]:
    """Returns the log lines of a starting server, up to the one that says it serves. `select` can't tell whether there
    is another line: that may have been read together with the last one."""
    assert process.stdout is not None
    lines: list[dict[str, Any]] = []
    giving_up = threading.Timer(START_S_MAX, process.kill)
    giving_up.start()
    try:
        while not lines or lines[-1]["event"] != "serving":
            line = process.stdout.readline()
            if not line:
                raise AssertionError(f"the server did not start: {lines} {process.communicate()}")
            lines.append(json.loads(line))
    finally:
        giving_up.cancel()
    return lines
