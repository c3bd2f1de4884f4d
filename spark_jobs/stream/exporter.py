"""Serves what the streaming audit has published: `/metrics` for Prometheus, and `/figures.json` for the console.

Both name the queues of all accounts, so they are guarded as a server's metrics are (`cqs.util.operators`). The token is
in `CQS_METRICS_TOKEN` or `CQS_METRICS_TOKEN_FILE`. The audit assumes that the servers check keys, unless `CQS_AUTH` is
`open`.
"""

import os
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

from py4j.protocol import Py4JError

from cqs.util.operators import Operators, build_operators
from cqs.util.text import read_bytes
from spark_jobs.common import files
from spark_jobs.common.errors import JobError
from spark_jobs.stream.figures import FIGURES, METRICS, format_gauges

_ROUTES = {
    "/metrics": (METRICS, "text/plain; version=0.0.4; charset=utf-8"),
    f"/{FIGURES}": (FIGURES, "application/json"),
}
_NOTHING_READ = format_gauges({f"cqs_audit_{name}_until_seconds": [({}, 0)] for name in ("accounted", "read")}).encode()
"""The metrics before the first batch, so that an audit which never finds a file raises an alert."""
_IDLE_S_MAX = 10


@contextmanager
def serve_figures(output: str, host: str, port: int) -> Iterator[int]:
    """Serves the files of this output until the block ends, and yields the port; 0 takes a free one. Before the first
    batch, `/figures.json` answers 204. Raises JobError if the address or the token can't be used."""
    try:
        server = _Server(output, host, port, _read_operators())
    except (OSError, OverflowError) as error:
        raise JobError(f"The audit can't serve its metrics on {host}, port {port}: {error}") from error
    with server:
        threading.Thread(target=server.serve_forever, args=(0.1,), name="exporter", daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
            server.reader.shutdown(wait=False)


def _read_operators() -> Operators:
    token = os.environ.get("CQS_METRICS_TOKEN", "")
    if (path := os.environ.get("CQS_METRICS_TOKEN_FILE")) and not (
        token := os.fsdecode(read_bytes(Path(path)).strip())
    ):
        raise JobError(f"{path}, which CQS_METRICS_TOKEN_FILE names, is empty.")
    return build_operators(token, is_open=os.environ.get("CQS_AUTH", "").strip().lower() == "open")


class _Server(ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True

    def __init__(self, output: str, host: str, port: int, operators: Operators) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        super().__init__((host, port), _Handler)
        self.operators = operators
        self.reader = ThreadPoolExecutor(1)  # Each thread that reads a URL gets a connection to the JVM.
        self._output = output
        self._latest = {METRICS: _NOTHING_READ, FIGURES: b""}

    def read(self, name: str) -> bytes:
        """Returns the file, or its last content: at a URL, it is missing for a moment while it is replaced."""
        with suppress(FileNotFoundError):
            self._latest[name] = self.reader.submit(files.read, files.join(self._output, name)).result()
        return self._latest[name]


class _Handler(BaseHTTPRequestHandler):
    """Answers the requests of one connection. Implements `cqs.util.disclosure.HttpRequest`."""

    server: _Server
    timeout = _IDLE_S_MAX

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    @property
    def remote(self) -> str:
        return str(self.client_address[0])

    @property
    def raw_headers(self) -> list[tuple[bytes, bytes]]:
        return [(name.encode("latin-1"), value.encode("latin-1")) for name, value in self.headers.items()]

    def get_extra_info(self, name: str) -> object:
        return {"peername": self.client_address, "sockname": self.connection.getsockname()}[name]

    def do_GET(self) -> None:
        operators = self.server.operators
        if not (operators.is_open or operators.includes(self)):
            advice = "Send the metrics token" if operators.token else "Give the audit CQS_METRICS_TOKEN, and send that"
            return self.send_error(HTTPStatus.UNAUTHORIZED, explain=f"{advice} as a bearer token")
        if (route := _ROUTES.get(self.path.partition("?")[0])) is None:
            return self.send_error(HTTPStatus.NOT_FOUND, explain=f"Ask for {' or '.join(_ROUTES)}")
        name, content_type = route
        try:
            content = self.server.read(name)
        except OSError, JobError, Py4JError:
            return self.send_error(HTTPStatus.SERVICE_UNAVAILABLE, explain=f"{name} can't be read")
        self.send_response(HTTPStatus.OK if content else HTTPStatus.NO_CONTENT)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, format: str, *args: object) -> None:
        """Scrapes are not logged."""
