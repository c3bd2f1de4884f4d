"""What a server tells those who have not logged in."""

import json
import os
import subprocess

import pytest

from cqs.cli.doctor.running_server import ask_readiness
from cqs.util.disclosure import UNAVAILABLE
from tests.compat.server import Server
from tests.support.needs import absent, needs
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
STRANGER = {"X-Forwarded-For": "192.0.2.7"}


@pytest.mark.parametrize(("token", "status"), [("", 200), ("token", 401)])
def test_only_operators_learn_the_path_of_a_store_that_is_gone(tmp_path, token, status):
    with Server(tmp_path, {"metrics_token": token}) as server:
        (tmp_path / "data/messages.db").unlink()
        bearer = {"Authorization": f"Bearer {token}"}
        wait_until(lambda: "messages.db" in server.request("GET", "/ready", headers=bearer).text)
        assert ("messages.db" in server.request("GET", "/ready").text) == (not token)
        assert "messages.db" in ask_readiness(server.endpoint, token=token)["reason"]

        for path in (
            "/ready",
            "/readyz",
            "/accepting",
            "/health",
            "/_localstack/health",
            "/metrics",
            "/jmx",
            "/ADMIN/",
        ):
            assert "messages.db" not in server.request("GET", path, headers=STRANGER).text, path
        ready, metrics = (server.request("GET", path, headers=STRANGER) for path in ("/ready", "/metrics"))
        assert (ready.status, list(json.loads(ready.text))) == (503, ["status", "reason", "auth"])
        assert (metrics.status, 'cqs_trouble{reason="Problem with: store.' in metrics.text) == (status, status == 200)
        for path in ("/ready", "/metrics"):
            assert "messages.db" in server.request("GET", path, headers=bearer).text
            assert ("messages.db" in server.request("GET", path, headers=STRANGER | bearer).text) == bool(token)
        server.kill()


@pytest.mark.parametrize(("auth", "status"), [("open", 200), ("signed", 401), ("enforced", 401)])
def test_a_server_that_checks_keys_names_no_queue_to_another_machine(tmp_path, auth, status):
    with Server(tmp_path, {"auth": auth, "queues": "orders"}) as server:
        for path in ("/metrics", "/jmx"):
            far, near = server.request("GET", path, headers=STRANGER), server.request("GET", path)

            assert (far.status, "orders" in far.text) == (status, status == 200)
            assert (near.status, "orders" in near.text) == (200, True)


@needs("curl", "prometheus")
def test_on_loopback_prometheus_needs_no_token_and_the_user_of_a_proxy_does(tmp_path):
    if os.geteuid() != 0:
        absent("needs to act as other users", "be root")
    with Server(tmp_path, {"auth": "signed"}) as server:
        command = [
            "curl",
            "-s",
            "--noproxy",
            "*",
            "-o",
            "/dev/null",
            "-w",
            "%{http_code}",
            f"{server.endpoint}/metrics",
        ]
        statuses = [subprocess.check_output(command, user=user, timeout=60) for user in ("prometheus", "nobody")]

    assert statuses == [b"200", b"401"]


@needs("curl")
@pytest.mark.parametrize("path", ["/ready", "/accepting"])
def test_a_local_user_who_may_not_read_the_metrics_learns_no_path(tmp_path, path):
    if os.geteuid() != 0:
        absent("needs to act as other users", "be root")
    with Server(tmp_path, {"auth": "signed"}) as server:
        (tmp_path / "data/messages.db").unlink()
        wait_until(lambda: "messages.db" in server.request("GET", path).text)
        told = subprocess.check_output(["curl", "-s", "--noproxy", "*", server.endpoint + path], user="nobody")
        server.kill()

    assert json.loads(told)["reason"] == UNAVAILABLE
