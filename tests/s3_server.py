"""An S3 server on loopback: moto's, which is installed on first use."""

from __future__ import annotations

import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection

from benchmarks.downloads import moto_python

_START_S_MAX = 120


@dataclass
class S3Server:
    port: int
    process: subprocess.Popen[bytes] | None = None

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which a client calls this server, and nothing else."""
        return {
            "AWS_ENDPOINT_URL_S3": f"http://127.0.0.1:{self.port}",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "not-a-real-secret",
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Meanwhile it accepts connections, and answers nothing."""
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def create_bucket(self, name: str) -> str:
        """Returns its URL."""
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=_START_S_MAX)) as connection:
            connection.request("PUT", f"/{name}")
            with connection.getresponse() as response:
                assert response.status == 200
        return f"s3://{name}"


@contextmanager
def serve_s3() -> Iterator[S3Server]:
    """Runs a server that has the empty bucket `s3://journal`."""
    python = moto_python()
    with socket.create_server(("127.0.0.1", 0)) as free:
        server = S3Server(free.getsockname()[1])
    command = [python, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(server.port)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        server.process = process
        try:
            deadline_s = time.monotonic() + _START_S_MAX
            while True:
                try:
                    server.create_bucket("journal")
                    break
                except ConnectionRefusedError:
                    assert process.poll() is None and time.monotonic() < deadline_s, "moto did not start"
                    time.sleep(0.1)
            yield server
        finally:
            process.kill()
