"""The retry of a send is recognized by what an earlier process stored (`tests.compat.retry_sample`)."""

from contextlib import ExitStack

import psycopg
import pytest

from tests.compat.postgres_sample import create_settings
from tests.compat.retry_sample import RETRIES, check_retries, write_retries
from tests.compat.server import Server, copy_sample, wait_until
from tests.support.needs import needs
from tests.support.postgres_server import run_postgres
from tests.support.redis_server import RedisProcess


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["format-1", *(pytest.param(name, marks=pytest.mark.extended) for name in ("e4c2cfa9", "ruby-d1d58268"))]
)
def test_the_sample_answers_its_retries(name, tmp_path):
    expected = copy_sample(RETRIES / name, tmp_path)

    with Server(tmp_path, {}, now_ms=expected["stopped_ms"] + 1_000) as server:
        check_retries(server, expected)


@pytest.mark.extended
@needs("pg_ctlcluster")
@pytest.mark.parametrize("name", ["e4c2cfa9"])
def test_the_schema_of_a_pair_answers_its_retries(name, tmp_path):
    expected = copy_sample(RETRIES / name / "postgres", tmp_path)

    with run_postgres() as host:
        settings = create_settings(host)
        with psycopg.connect(settings["postgres"]) as connection:
            connection.execute((tmp_path / "dump.sql").read_bytes())
        with Server(tmp_path, settings, now_ms=expected["stopped_ms"] + 1_000) as server:
            check_retries(server, expected)


@pytest.mark.extended
@needs("redis-server")
@pytest.mark.parametrize("kind", ["plain", "encrypted", "redis"])
def test_retries_are_known_after_a_kill_and_in_a_backup(kind, tmp_path):
    settings = {"master_key": "A" * 43 + "=", "encrypt_messages": kind == "encrypted"}
    restored, backup = Server(tmp_path / "restored", settings), str(tmp_path / "backup.db")
    with RedisProcess() as redis:
        with Server(tmp_path, settings | ({"redis": redis.url} if kind == "redis" else {})) as server:
            expected = write_retries(server)
            check_retries(server, expected)
            server.kill()
            server.start()
            check_retries(server, expected)
            server.run("backup", backup)

        restored.run("restore", backup)
        with restored:
            check_retries(restored, expected)


@pytest.mark.extended
@needs("pg_ctlcluster")
def test_retries_are_known_through_the_standby_and_after_a_takeover(tmp_path):
    with run_postgres() as host, ExitStack() as stack:
        settings = create_settings(host)
        a, b = (Server(tmp_path / name, settings | {"node_name": name}) for name in "ab")
        for server, path in ((a, "/ready"), (b, "/health")):
            stack.callback(server.kill)
            server.start(until=path)
        expected = write_retries(a)
        wait_until(lambda: b.call("ListQueues"))
        check_retries(b, expected)

        a.kill()
        b.wait()

        check_retries(b, expected)
