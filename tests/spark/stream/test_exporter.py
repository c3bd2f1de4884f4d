"""The streaming audit's port."""

import socket
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from cqs.util import operators
from spark_jobs.common.errors import JobError
from spark_jobs.stream.exporter import serve_figures
from spark_jobs.stream.figures import FIGURES, METRICS
from tests.compat.interface_lists import read_list

HOST = "127.0.0.1"


def get(port: int, path: str, **headers: str) -> tuple[int, bytes]:
    with closing(HTTPConnection(HOST, port, timeout=30)) as connection:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read()


@pytest.mark.parametrize(("path", "name"), [("/metrics", METRICS), ("/figures.json", FIGURES)])
def test_the_latest_file_is_served_also_while_it_is_replaced(tmp_path: Path, path: str, name: str) -> None:
    with serve_figures(str(tmp_path), HOST, 0) as port, socket.create_connection((HOST, port)):
        for content in (b"first", b"second"):
            (tmp_path / name).write_bytes(content)
            assert get(port, path) == (200, content)
        (tmp_path / name).unlink()
        assert get(port, path) == (200, b"second")
        (tmp_path / name).mkdir()
        assert get(port, path)[0] == 503


def test_before_the_first_batch_nothing_has_been_read(tmp_path: Path) -> None:
    (tmp_path / "other").write_text("private")
    with serve_figures(str(tmp_path), HOST, 0) as port:
        assert get(port, "/metrics")[1].endswith(b"\ncqs_audit_read_until_seconds 0\n")
        assert get(port, "/figures.json") == (204, b"")
        assert get(port, "/other")[0] == 404


@pytest.mark.parametrize("route", read_list("audit_routes"))
def test_a_released_route_is_served(tmp_path: Path, route: str) -> None:
    for name in (METRICS, FIGURES):
        (tmp_path / name).write_bytes(b"published")
    with serve_figures(str(tmp_path), HOST, 0) as port:
        assert get(port, route.removeprefix("GET ")) == (200, b"published")


def test_a_port_in_use_is_refused(tmp_path: Path) -> None:
    output = str(tmp_path)
    with serve_figures(output, HOST, 0) as port, pytest.raises(JobError, match=f"port {port}"):
        serve_figures(output, HOST, port).__enter__()


def test_the_token_of_the_servers_is_required(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CQS_METRICS_TOKEN_FILE", str(tmp_path / "token"))
    (tmp_path / "token").write_text("right\n")
    with serve_figures(str(tmp_path), HOST, 0) as port:
        assert get(port, "/figures.json")[0] == get(port, "/metrics", Authorization="Bearer wrong")[0] == 401
        assert get(port, "/metrics", Authorization="Bearer right")[0] == 200
    (tmp_path / "token").write_text("\n")
    with pytest.raises(JobError, match="is empty"):
        serve_figures(str(tmp_path), HOST, 0).__enter__()


@pytest.mark.parametrize("path", ["/metrics", "/figures.json"])
@pytest.mark.parametrize(("auth", "status"), [("", 401), ("signed", 401), ("open", 200)])
def test_without_a_token_strangers_are_refused_unless_the_servers_are_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, path: str, auth: str, status: int
) -> None:
    monkeypatch.setenv("CQS_AUTH", auth)
    (tmp_path / FIGURES).write_text("payroll")
    with serve_figures(str(tmp_path), HOST, 0) as port:
        assert get(port, path)[0] == 200
        assert get(port, path, Host="audit.example.com")[0] == get(port, path, Via="proxy")[0] == status
    monkeypatch.setattr(operators, "find_peer_uid", lambda *_: 54_321)
    with serve_figures(str(tmp_path), HOST, 0) as port:
        assert get(port, path)[0] == status
