"""What a server in trouble tells those who have not logged in."""

import json

import pytest

from tests.compat.server import Server
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
STRANGER = {"X-Forwarded-For": "192.0.2.7"}


@pytest.mark.parametrize(("token", "status"), [("", 200), ("token", 401)])
def test_only_operators_learn_the_path_of_a_store_that_is_gone(tmp_path, token, status):
    with Server(tmp_path, {"metrics_token": token}) as server:
        (tmp_path / "data/messages.db").unlink()
        wait_until(lambda: "messages.db" in server.request("GET", "/ready").text)
        bearer = {"Authorization": f"Bearer {token}"}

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
