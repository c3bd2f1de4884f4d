"""TLS on the listener: SDKs on both lanes, a certificate that is replaced while connections are open, and clients that
don't really speak TLS."""

import contextlib
import fcntl
import http.client
import io
import json
import os
import select
import signal
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from cqs.config import load
from cqs.errors import ConfigError
from cqs.server.runtime.tls import Certificate
from tests.integration.certificates import connected, make_certificate, serial_of, tls_flags
from tests.integration.process import ROOT, START_S_MAX, Served, command, lines_until_serving, serving, until_waiting
from tests.integration.signed import KEYS, LANES, OURS, THEIRS, client, said, signed_server
from tests.support import launcher
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made = tmp_path_factory.mktemp("tls")
    make_certificate(made)
    return made


@pytest.fixture(scope="module")
def server(folder: Path) -> Iterator[Served]:
    """It would take ten minutes to stop if an idle connection held it up."""
    flags = *tls_flags(folder), "--header-timeout", "1s", "--stop-timeout", "10m"
    with signed_server(folder, "enforced", *flags) as running:
        yield running
        code, rest = running.stop()
    assert (code, "Traceback" in rest) == (0, False), rest


@pytest.fixture
def port(server: Served) -> int:
    return int(server.endpoint.rpartition(":")[2])


@pytest.mark.parametrize("lane", LANES)
def test_sdk_works_over_tls_and_policies_know_it(server: Served, folder: Path, lane: str) -> None:
    alice, bob = (client(server, user, lane, verify=str(folder / "cert.pem")) for user in ("alice", "bob"))
    url = alice.create_queue(QueueName=f"safe-{lane}")["QueueUrl"]
    allow = {
        "Effect": "Allow", "Principal": {"AWS": THEIRS}, "Action": "sqs:*",
        "Resource": f"arn:aws:sqs:us-east-1:{OURS}:safe-{lane}", "Condition": {"Bool": {"aws:SecureTransport": "true"}},
    }  # fmt: skip
    policy = json.dumps({"Version": "2012-10-17", "Statement": [allow]})
    alice.set_queue_attributes(QueueUrl=url, Attributes={"Policy": policy})
    body = "x" * 300_000

    assert url.startswith(server.endpoint) and url.startswith("https://")
    assert said(bob.send_message, QueueUrl=url, MessageBody=body) == (200, "")
    assert bob.receive_message(QueueUrl=url)["Messages"][0]["Body"] == body


def test_certificate_is_changed_on_sighup_while_connections_live(server: Served, folder: Path, port: int) -> None:
    def serial_now() -> int:
        with connected(port) as connection:
            return serial_of(connection)

    def is_answered(connection: ssl.SSLSocket) -> bool:
        connection.sendall(b"GET /health?loaded HTTP/1.1\r\nHost: localhost\r\n\r\n")  # An early answer would close.
        return connection.recv(1_000).startswith(b"HTTP/1.1 200 ")

    old = serial_now()
    with connected(port) as living:
        assert is_answered(living)
        new = make_certificate(folder)
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: serial_now() == new)
        assert is_answered(living) and serial_of(living) == old != new

        (folder / "key.pem").write_text("-----BEGIN PRIVATE KEY-----\nnonsense\n-----END PRIVATE KEY-----\n")
        server.process.send_signal(signal.SIGHUP)
        assert server.process.stdout is not None
        events = (line["event"] for line in map(json.loads, server.process.stdout) if "certificate" in line["event"])
        assert [next(events), next(events)] == ["certificate_reloaded", "certificate_not_reloaded"]
        assert serial_now() == new and is_answered(living)


def test_a_certificate_that_vanishes_while_it_is_read_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_certificate(tmp_path)

    class Vanishing(type(tmp_path)):
        pass

    certificate = Certificate(Vanishing(tmp_path / "cert.pem"), Vanishing(tmp_path / "key.pem"))

    def open_and_vanish(path: Path, mode: str) -> io.BytesIO:
        path.unlink()
        return io.BytesIO()

    monkeypatch.setattr(Vanishing, "open", open_and_vanish)
    with pytest.raises(ConfigError, match="can't be read"):
        certificate.reload()


@pytest.mark.parametrize(("begins", "ends", "reason"), [(-2, -1, "has expired"), (1, 2, "is not valid yet")])
def test_a_certificate_that_is_not_valid_now_replaces_none(tmp_path: Path, begins: int, ends: int, reason: str) -> None:
    make_certificate(tmp_path)
    certificate = Certificate(tmp_path / "cert.pem", tmp_path / "key.pem")
    good = certificate.fingerprint
    make_certificate(tmp_path, ends, begins)

    certificate.try_reload()

    assert certificate.fingerprint == good and reason in certificate.trouble


def test_a_certificate_changed_during_startup_is_presented(tmp_path: Path) -> None:
    make_certificate(tmp_path)
    dead = subprocess.Popen(["true"])
    dead.wait()
    with open(tmp_path / "lock", "w") as lock:
        lock.write(str(dead.pid))
        lock.flush()
        fcntl.flock(lock, fcntl.LOCK_EX)
        flags = "--data-dir", str(tmp_path), "--port", "0"
        starting = subprocess.Popen(
            command(*flags, *tls_flags(tmp_path)), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=ROOT
        )
        wait_until(lambda: str(tmp_path / "lock") in open_files_of(starting.pid), within_s=START_S_MAX)
        new = make_certificate(tmp_path)
        starting.send_signal(signal.SIGHUP)
    try:
        server = Served(starting, lines_until_serving(starting))
        with connected(int(server.endpoint.rpartition(":")[2])) as connection:
            assert serial_of(connection) == new
        assert server.stop()[0] == 0
    finally:
        starting.kill()
        starting.communicate()


def open_files_of(pid: int) -> set[str]:
    """Paths that a process has open; none when it has ended."""
    files: set[str] = set()
    for file in Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):
            files.add(os.readlink(file))
    return files


def test_clients_that_do_not_speak_tls_are_disconnected(port: int) -> None:
    with socket.create_connection(("127.0.0.1", port), timeout=60) as plain:
        plain.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert not plain.recv(1_000).startswith(b"HTTP")
    with socket.create_connection(("127.0.0.1", port), timeout=60) as silent:
        assert silent.recv(1_000) == b""


def test_connections_count_before_they_say_hello(tmp_path: Path) -> None:
    make_certificate(tmp_path)
    flags = "--in-memory", "--connections-per-address-max", "3", "--header-timeout", "10m"
    with serving(*flags, *tls_flags(tmp_path)) as server:
        port = int(server.endpoint.rpartition(":")[2])
        silent = [socket.create_connection(("127.0.0.1", port), timeout=60) for _ in range(3)]
        with socket.create_connection(("127.0.0.1", port), timeout=60) as one_too_many:
            assert one_too_many.recv(100) == b""
        assert select.select(silent, [], [], 0)[0] == []
        for one in silent:
            one.close()
        wait_until(lambda: is_served(port))
        assert server.stop()[0] == 0


def is_served(port: int) -> bool:
    """Whether a new connection is let in."""
    with contextlib.suppress(OSError), connected(port) as connection:
        connection.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
        return connection.recv(1_000).startswith(b"HTTP/1.1 200 ")
    return False


def wire(server: Served, action: str, members: dict[str, object], more: str = "") -> bytes:
    body = json.dumps(members).encode()
    head = f"POST / HTTP/1.1\r\nHost: localhost\r\nX-Amz-Target: AmazonSQS.{action}\r\n{more}"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


@pytest.mark.parametrize("more", ["", "TE: trailers\r\n"], ids=LANES)
def test_message_is_not_given_to_a_poll_that_was_hung_up(tmp_path: Path, more: str) -> None:
    make_certificate(tmp_path)
    with serving("--in-memory", *tls_flags(tmp_path)) as server:
        sqs = client(server, verify=str(tmp_path / "cert.pem"))
        url = sqs.create_queue(QueueName="q")["QueueUrl"]
        with connected(int(server.endpoint.rpartition(":")[2])) as poll:
            account = url.split("/")[3]
            poll.sendall(wire(server, "ReceiveMessage", {"QueueUrl": f"/{account}/q", "WaitTimeSeconds": 20}, more))
            until_waiting(server.endpoint, 1, tmp_path / "cert.pem")
        sqs.send_message(QueueUrl=url, MessageBody="tea")
        (message,) = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20, AttributeNames=["All"])["Messages"]
        code, rest = server.stop()

    assert message["Attributes"]["ApproximateReceiveCount"] == "1"
    assert (code, "Traceback" in rest) == (0, False), rest


def test_commands_trust_the_authority_that_is_named(server: Served, folder: Path) -> None:
    def ls(**env: str) -> subprocess.CompletedProcess[str]:
        key_id, secret = KEYS["alice"]
        keys = {"AWS_ACCESS_KEY_ID": key_id, "AWS_SECRET_ACCESS_KEY": secret}
        command = [sys.executable, "-m", "cqs", "ls", "--endpoint", server.endpoint]
        return launcher.run(command, env=os.environ | keys | env, capture_output=True, text=True, timeout=60)

    assert ls(AWS_CA_BUNDLE=str(folder / "cert.pem")).returncode == 0
    assert "AWS_CA_BUNDLE may name a file" in ls().stderr
    assert "no certificates that can be used" in ls(AWS_CA_BUNDLE=str(folder / "none.pem")).stderr


@pytest.mark.parametrize("target", ["/", "/?a=b"], ids=["simple head", "other head"])
@pytest.mark.extended
def test_messages_return_if_their_client_leaves_in_the_middle_of_the_answer(folder: Path, target: str) -> None:
    def call(action: str, **members: object) -> http.client.HTTPResponse:
        body = json.dumps({"QueueUrl": "large"} | members)
        connection.request("POST", target, body, {"X-Amz-Target": f"AmazonSQS.{action}"})
        return connection.getresponse()

    with serving("--in-memory", *tls_flags(folder)) as served:
        trust = ssl.create_default_context(cafile=folder / "cert.pem")
        connection = http.client.HTTPSConnection(served.endpoint.removeprefix("https://"), context=trust)
        call("CreateQueue", QueueName="large").read()
        for _ in range(10):
            call("SendMessage", MessageBody='"' * 1_000_000).read()
        call("ReceiveMessage", MaxNumberOfMessages=10).read(300_000)
        connection.close()

        again = json.load(call("ReceiveMessage", MaxNumberOfMessages=10, WaitTimeSeconds=20))
        connection.close()

        assert len(again["Messages"]) == 10
        assert "Traceback" not in served.stop()[1]


def test_a_scraper_with_the_token_learns_when_the_presented_certificate_ends(tmp_path: Path) -> None:
    def scrape(token: str) -> tuple[int, list[float]]:
        connection = http.client.HTTPConnection("127.0.0.1")
        with connected(int(server.endpoint.rpartition(":")[2])) as connection.sock:
            connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"})
            response = connection.getresponse()
            lines = response.read().decode().splitlines()
        return response.status, [float(one.split()[1]) for one in lines if one.startswith("cqs_certificate_expiry")]

    make_certificate(tmp_path)
    (tmp_path / "token").write_text("sesame\n")
    flags = "--in-memory", *tls_flags(tmp_path), "--metrics-token-file", str(tmp_path / "token")
    with serving(*flags) as server:
        assert scrape("wrong") == (401, [])
        _, (end_s,) = scrape("sesame")
        assert round((end_s - time.time()) / 86_400) == 1

        make_certificate(tmp_path, days=90)
        server.process.send_signal(signal.SIGHUP)
        wait_until(lambda: round((scrape("sesame")[1][0] - end_s) / 86_400) == 89)


def test_an_empty_file_does_not_turn_the_token_off(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("\n")

    with pytest.raises(ConfigError, match="is empty"):
        load(flags={}, environ={"CQS_METRICS_TOKEN_FILE": str(tmp_path / "token")})
