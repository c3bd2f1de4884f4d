"""A server, the doctor and the commands with a password that comes from a file or a command."""

import base64
import tempfile
from pathlib import Path

import pytest

from deploy.cluster.ports import free_ports
from deploy.pair.postgres import Postgres
from tests.integration.pair import run
from tests.integration.process import refused, serving
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("pg_ctlcluster"), pytest.mark.slow]


@pytest.fixture(scope="module")
def postgres():
    with tempfile.TemporaryDirectory(prefix="cqs-pg-") as folder:
        server = Postgres(Path(folder), free_ports(["127.0.0.1"], 1)[0])
        try:
            server.create()
            server.start()
            yield server
        finally:
            server.kill()


@pytest.mark.parametrize("source", ["file", pytest.param("command", marks=pytest.mark.extended)])
def test_a_password_is_rotated_without_a_restart(postgres, tmp_path, source):
    file, user = tmp_path / "password", f"by_{source}"
    postgres.ask(f"CREATE USER {user} PASSWORD 'hush 1'")
    postgres.ask(f"CREATE DATABASE {user} OWNER {user}")
    settings = {
        "CQS_POSTGRES": f"host=127.0.0.1 port={postgres.port} user={user}",
        f"CQS_POSTGRES_PASSWORD_{source.upper()}": str(file) if source == "file" else f"cat {file}",
        "CQS_DATA_DIR": str(tmp_path),
        "CQS_MASTER_KEY": base64.b64encode(bytes(32)).decode(),
    }

    for code, told in (refused("--port", "0", **settings), run(settings, "doctor"), run(settings, "user", "list")):
        assert code and f"postgres_password_{source}" in told and "Traceback" not in told and "start it" not in told
    file.write_text("hush 1\n")
    assert run(settings, "user", "add", "app", "--role", "operator")[0] == 0
    with serving(**settings) as server:
        url = server.call("CreateQueue", QueueName="jobs")["QueueUrl"]
        postgres.ask(f"ALTER USER {user} PASSWORD 'hush 2'")
        postgres.ask(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{user}'")
        wait_until(lambda: "password authentication failed" in server.get("/ready")[1])
        shown = [server.get("/ready")[1], server.get("/ADMIN/nodes")[1]]
        file.write_text("hush 2\n")
        wait_until(lambda: server.get("/ready")[0] == 200)

        server.call("SendMessage", QueueUrl=url, MessageBody="a")
        server.consume(url, 1)
        shown += [run(settings, "doctor")[1], run(settings, "config")[1], str(server.lines), server.stop()[1]]

    assert "is active" in shown[2]
    assert "hush" not in "".join(shown)
