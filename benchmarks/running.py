"""Runs the measured servers as child processes.

Each is started on a free port of the loopback interface with its own folder, is ready when it responds to ListQueues,
and is stopped by its process id. Nothing else on the machine is touched.
"""

import contextlib
import http.client
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import FrameType

from benchmarks import downloads, network, proc
from benchmarks.peers import Peer
from deploy.cluster.ports import ends_with_parent
from deploy.cluster.process import Process

_READY_WITHIN_S = 90.0
_STOP_WITHIN_S = 20.0
_FOLDERS = downloads.CACHE / "data"
_LOGS = downloads.CACHE / "logs"


@dataclass(frozen=True, slots=True)
class Running:
    """A server that is ready."""

    peer: Peer
    port: int
    process: Process
    command: Sequence[str]
    started_in_s: float
    """From the start of the process until the first response."""

    @property
    def endpoint(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def is_alive(self) -> bool:
        return not self.process.has_ended()

    def stop(self) -> None:
        self.process.terminate(_STOP_WITHIN_S)

    def usage(self) -> proc.Usage:
        """Returns CPU and memory of the server's whole process tree."""
        return proc.usage([self.process.pid])


def free_port() -> int:
    """Returns a port of the loopback interface that nobody listens on now."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


@contextlib.contextmanager
def running(peer: Peer, *, folder: Path | None = None, port: int = 0) -> Iterator[Running]:
    """Starts the server, and always stops it at the end. A given folder is kept; otherwise a temporary one is used.
    Raises NotAvailable if the server can't be installed, does not become ready, or would be open to the network."""
    if peer.is_exposed and not network.is_isolated():
        raise downloads.NotAvailable(f"{peer.name} listens on all addresses, and this process is not isolated")
    own = folder is None
    place = folder or _FOLDERS / f"{peer.name}-{time.time_ns()}"
    place.mkdir(parents=True, exist_ok=True)
    _LOGS.mkdir(parents=True, exist_ok=True)
    port = port or free_port()
    command = peer.command(port, place)
    log = Path("/dev/null") if peer.is_chatty else _LOGS / f"{peer.name}.log"
    process = Process(peer.name, log, downloads.NotAvailable)
    try:
        start = time.monotonic()
        process.spawn(command, cwd=downloads.ROOT, start_new_session=False, preexec_fn=ends_with_parent(signal.SIGTERM))
        process.wait_until(lambda: _is_ready(peer, port), "answer", _READY_WITHIN_S, pause_s=0.02)
        yield Running(peer, port, process, command, time.monotonic() - start)
    finally:
        process.terminate(_STOP_WITHIN_S)
        if own:
            shutil.rmtree(place, ignore_errors=True)


def _is_ready(peer: Peer, port: int) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
    try:
        if peer.protocol == "json":
            headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "AmazonSQS.ListQueues"}
            connection.request("POST", "/", b"{}", headers)
        else:
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
            connection.request("POST", "/", b"Action=ListQueues&Version=2012-11-05", headers)
        return connection.getresponse().status in ((400, 403) if peer.is_checked else (200,))
    except OSError, http.client.HTTPException:
        return False
    finally:
        connection.close()


def stop(process: subprocess.Popen[bytes]) -> None:
    """Asks the process to end, and kills it if it does not."""
    process.terminate()
    try:
        process.wait(_STOP_WITHIN_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def stop_on_signals() -> None:
    """Makes SIGTERM end this process like Ctrl-C, so that its servers are stopped."""

    def end(number: int, _: FrameType | None) -> None:
        raise SystemExit(128 + number)

    signal.signal(signal.SIGTERM, end)
