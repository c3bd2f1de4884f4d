"""`cqs serve` from the working tree or from a released commit, driven only by the command line and HTTP."""

import json
import os
import secrets
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from datetime import UTC, datetime
from functools import partial
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path
from typing import Any, NamedTuple

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from deploy.cluster.guardrails import PASSWORD, ROLE, SUPERUSER
from deploy.cluster.ports import free_ports
from deploy.cluster.ring import Ring
from deploy.cluster.started import Started
from tests.crash.raw_client import FORM, decode_sns, encode_sns
from tests.support import launcher, waiting
from tests.support.needs import absent

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
ACCOUNT = "000000000000"
LAST_RELEASE = "85fd0ba6"
"""The commit of the only release that runs beside today's code."""
KEY = ("AKIAALICE", "the-secret-of-alice-in-tests")


def export(commit: str, directory: Path) -> Path:
    """Extracts the commit into the directory and returns it. Skips the test, or fails it in CI, without the commit."""
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True)
    if archive.returncode:
        absent(f"needs commit {commit} in the git history", "git fetch --unshallow, in a git clone")
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
    return directory


class Rejected(Exception):
    """An error response of the API; the text begins with its code."""


class Response(NamedTuple):
    status: int
    headers: HTTPMessage
    text: str


class Server(Started):
    """A server with `directory`/data as its data directory and `settings` as CQS_ variables. It runs the code in
    `source`. With `now_ms`, its clock stands still at that time, and requests are signed for it."""

    def __init__(self, directory: Path, settings: Mapping[str, object], source: Path = ROOT, now_ms: int = 0) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self._source, self._now_ms, self._sources = source, now_ms, directory / "sources"
        self._node = launcher.Node(directory.name, directory / "data", free_ports(["127.0.0.1"], 1)[0], [])
        self._node.environment = {f"CQS_{name.upper()}": str(value) for name, value in settings.items()} | {
            "CQS_DATA_DIR": str(directory / "data"),
            "PYTHONSAFEPATH": "1",  # or the working directory would come before `source`
            "PYTHONPATH": os.pathsep.join([str(source), str(HERE / "startup")]),
            "COMPAT_SOURCES": str(self._sources),
            "COMPAT_NOW_MS": str(now_ms),
        }
        self.endpoint, self.port, self.log = self._node.endpoint, self._node.port, self._node.log

    def start(self, until: str = "/ready") -> None:
        """Returns when the path `until` answers, and the server has shown that its processes run the code in `source`.
        The standby of a pair is not ready, so start it until /health."""
        self._sources.write_text("")
        self._node.launch()
        self.wait(until)

    def wait(self, until: str = "/ready") -> None:
        """As `start`, for a server that runs: a standby is ready once it has taken over."""
        self._node.wait(path=until)
        assert set(self._sources.read_text().splitlines()) == {str(self._source / "cqs")}

    def stop(self) -> None:
        assert self._node.stop() == 0, self._node.end_of_log()

    def kill(self) -> None:
        self._node.kill()

    def pause(self) -> None:
        self._node.pause()

    def resume(self) -> None:
        self._node.resume()

    def run(self, *arguments: str, stdin: str = "", module: str = "cqs") -> str:
        """Runs a `cqs` command or another module with this server's code, settings and endpoint; returns its output."""
        command, environment = [sys.executable, "-m", module, *arguments], os.environ | self._node.environment
        environment["AWS_ENDPOINT_URL_SQS"] = self.endpoint
        done = launcher.run(command, env=environment, input=stdin, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def request(self, method: str, path: str, body: str = "", headers: Mapping[str, str] = {}) -> Response:
        """Sends one HTTP request; follows no redirect."""
        with closing(HTTPConnection("127.0.0.1", self._node.port, timeout=120)) as connection:
            connection.request(method, path, body.encode(), headers)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read().decode())

    def call(self, action: str, queue: str = "", key: tuple[str, str] = KEY, **members: object) -> Any:
        """Calls an action in the JSON protocol, signed with `key`, and returns its result. Raises Rejected."""
        body = json.dumps(members | ({"QueueUrl": f"{self.endpoint}/{ACCOUNT}/{queue}"} if queue else {}))
        response = self.request("POST", "/", body, self.sign(action, body, key))
        result = json.loads(response.text or "{}")
        if response.status != 200:
            raise Rejected(f"{result['__type'].rpartition('#')[2]}: {result.get('message', result.get('Message'))}")
        return result

    def call_sns(self, action: str, **members: Any) -> dict[str, Any]:
        """Calls an SNS action, signed with KEY, and returns the texts of its result. Raises Rejected."""
        body = encode_sns(action, members)
        response = self.request("POST", "/", body, self._sign("sns", {"Content-Type": FORM}, body, KEY))
        result = decode_sns(response.text)
        if response.status != 200:
            raise Rejected(f"{result['Code']}: {result['Message']}")
        return result

    def receive(self, queue: str, count: int = 10, **members: object) -> list[Any]:
        """Receives up to `count` messages, with all their attributes."""
        members |= {"MessageSystemAttributeNames": ["All"], "MessageAttributeNames": ["All"]}
        return list(self.call("ReceiveMessage", queue, KEY, MaxNumberOfMessages=count, **members).get("Messages", []))

    def peek(self, queue: str, state: str) -> list[Any]:
        return list(self.call("PeekMessages", queue, State=state, MaxResults=100).get("Messages", []))

    def sign(self, action: str, body: str, key: tuple[str, str] = KEY) -> dict[str, str]:
        headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
        return self._sign("sqs", headers, body, key)

    def _sign(self, service: str, headers: dict[str, str], body: str, key: tuple[str, str]) -> dict[str, str]:
        now = datetime.fromtimestamp(self._now_ms / 1_000, UTC) if self._now_ms else datetime.now(UTC)
        timestamp = f"{now:%Y%m%dT%H%M%SZ}"
        headers = headers | {"X-Amz-Date": timestamp}
        request = AWSRequest("POST", self.endpoint, headers, body.encode())
        request.context["timestamp"] = timestamp
        signer = SigV4Auth(Credentials(*key), service, "us-east-1")
        signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        names = signer.signed_headers(signer.headers_to_sign(request))
        fields = f"Credential={signer.scope(request)}, SignedHeaders={names}, Signature={signature}"
        return headers | {"Authorization": f"AWS4-HMAC-SHA256 {fields}"}


def create_keyspace(ring: Ring, source: Path, directory: Path) -> dict[str, object]:
    """Creates a keyspace with the code in `source`, and returns the settings of a node that uses it."""
    settings: dict[str, object] = {
        "cassandra": ",".join(ring.contact_points),
        "cassandra_port": ring.port,
        "cassandra_keyspace": f"compat_{secrets.token_hex(4)}",
        "master_key": "A" * 43 + "=",
    }
    if ring.tuning.has_login:  # Earlier releases exceed the guardrails, which do not bind a superuser.
        user, password = (ROLE, PASSWORD) if source == ROOT else (SUPERUSER, SUPERUSER)
        settings |= {"cassandra_user": user, "cassandra_password": password}
    Server(directory, settings, source).run("schema", "apply")
    return settings


def record_sample(target: Path, write: Callable[[Server], dict[str, Any]]) -> None:
    """Stores the data directory that `write` leaves, and what it returns."""
    with tempfile.TemporaryDirectory() as directory:
        with Server(Path(directory), {"journal": "off"}) as server:
            expected = write(server)
        shutil.copytree(Path(directory, "data"), target / "data", ignore=shutil.ignore_patterns("log", "ballast"))
    expected["stopped_ms"] = time.time_ns() // 1_000_000
    # The same JSON value. A sample's key opens only that sample, but secret scanners would take it for one of AWS.
    text = json.dumps(expected, indent=1).replace('"AKIA', r'"\u0041KIA')
    (target / "expected.json").write_text(text + "\n")


def copy_sample(source: Path, directory: Path) -> dict[str, Any]:
    """Copies what `record_sample` stored into a server's directory, and returns what was expected."""
    shutil.copytree(source, directory, dirs_exist_ok=True)
    for path in directory.rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)  # as they were written; git does not keep that
    return json.loads((directory / "expected.json").read_bytes())


wait_until = partial(waiting.wait_until, ignoring=Rejected)
