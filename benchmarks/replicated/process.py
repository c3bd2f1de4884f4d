"""A server's process for the length of a `with` block."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from benchmarks.downloads import NotAvailable
from deploy.cluster.ports import ends_with_parent, signals_held

_START_S = 120


@contextlib.contextmanager
def run_server(command: Sequence[str], port: int, log: Path, environment: Mapping[str, str]) -> Iterator[int]:
    """Yields its process id when it listens on that port of 127.0.0.1, and kills it at the end. Raises NotAvailable."""
    with contextlib.ExitStack() as stack:
        with log.open("ab") as output, signals_held():
            process = subprocess.Popen(
                command, stdout=output, stderr=output, env=environment, preexec_fn=ends_with_parent()
            )
            stack.enter_context(process)
            stack.callback(process.kill)
        deadline = time.monotonic() + _START_S
        while not _is_listening(port):
            if process.poll() is not None or time.monotonic() > deadline:
                raise NotAvailable(f"{command[0]} did not start: {log.read_text(errors='replace')[-1_500:]}")
            time.sleep(0.1)
        yield process.pid


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
