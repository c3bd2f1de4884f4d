"""What `cqs serve` and `cqs doctor` say and do when PostgreSQL refuses them, fills up, or is behind a pooler."""

import json
import secrets
import shutil
import signal
import subprocess
from pathlib import Path

import psycopg
import pytest

from cqs.client import CallFailed, Client
from deploy.pair.postgres import ReplicatedPostgres
from tests.integration.pair import KEY, run, until_active
from tests.integration.process import refused, serving
from tests.support.needs import absent, needs
from tests.support.pgbouncer import PROGRAM, PgBouncer
from tests.support.postgres_server import run_postgres
from tests.support.waiting import wait_until

pytestmark = [needs("pg_ctlcluster"), pytest.mark.slow, pytest.mark.extended]
PAGES = ("/ready", "/health", "/metrics", "/ADMIN", "/ADMIN/nodes")


@pytest.fixture(scope="module")
def database():
    with ReplicatedPostgres() as database:
        yield database


@pytest.fixture
def settings(tmp_path):
    return lambda url: {"CQS_POSTGRES": url, "CQS_DATA_DIR": str(tmp_path), "CQS_MASTER_KEY": KEY}


def check_refusal(settings, password, text):
    code, said = refused("--port", "0", **settings)
    doctor_code, told = run(settings, "doctor", "--port", "0")

    assert (code, doctor_code) == (1, 1)
    assert len(said.splitlines()) == 1
    assert text in said
    assert text in " ".join(told.split())
    assert password not in said + told
    assert "Traceback" not in told


@pytest.mark.parametrize(
    ("spoil", "text"),
    [
        (lambda one: one.url.replace("@", "x@"), "Correct the user or the password"),
        (lambda one: f"{one.url}_absent", "Create the database"),
        (lambda one: one.build_url([one.standby.port]), "is read-only: list the primary too"),
    ],
    ids=["password", "database", "read-only"],
)
def test_a_refusal_is_one_line_without_the_password(database, settings, spoil, text):
    check_refusal(settings(spoil(database)), database.password, text)


def test_a_missing_synchronous_standby_is_named(database, settings):
    database.standby.stop()
    try:
        check_refusal(settings(database.url), database.password, "synchronous replica")
    finally:
        database.attach_standby()


def test_a_server_whose_password_is_changed_says_so_and_shows_it_nowhere(database, settings):
    given, primary = settings(database.url), database.primary
    with serving("--log-level", "debug", **given) as server:
        until_active(server)
        shown = [server.get(path)[1] for path in PAGES]
        primary.ask("ALTER ROLE cqs PASSWORD 'another'")
        try:
            primary.ask("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'cqs'")
            wait_until(lambda: "stands by, and can't take over" in read_reason(server))
            assert "Correct the user or the password" in read_reason(server)
            shown += [*(server.get(path)[1] for path in PAGES), run(given, "user", "list")[1], run(given, "config")[1]]
        finally:
            primary.ask(f"ALTER ROLE cqs PASSWORD '{database.password}'")
        until_active(server)
        shown += [json.dumps(server.lines), server.stop()[1]]

    assert database.password not in "".join(shown)


def read_reason(server):
    try:
        return json.loads(server.get("/ready")[1]).get("reason", "")
    except ConnectionError:  # between two roles
        return ""


@pytest.fixture
def small_disk():
    """A URL, and the folder of a file system of 16 MiB that holds that database's tables, but not its log."""
    with run_postgres() as host, psycopg.connect(host=host, user="postgres", autocommit=True) as admin:
        (folder := Path(host, "small")).mkdir()
        options = f"size=16m,mode=700,uid={Path(host).stat().st_uid}"
        if subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", folder]).returncode:
            absent("needs the right to mount a tmpfs", "be root, in a container with CAP_SYS_ADMIN")
        try:
            admin.execute(f"CREATE TABLESPACE small LOCATION '{folder}'")
            admin.execute("CREATE DATABASE small TABLESPACE small")
            yield f"postgresql://postgres@/small?host={host}", folder
        finally:
            subprocess.run(["umount", "--lazy", folder], check=True)


@pytest.mark.parametrize("size", [1_000, 100_000])
def test_on_a_full_disk_sends_fail_deletes_work_and_nothing_is_lost(small_disk, settings, size):
    address, folder = small_disk
    with serving(**settings(address)) as server, Client(server.endpoint, attempts=1) as client:
        url, sent, found = client.create_queue("jobs"), [], []
        (folder / "ballast").write_bytes(bytes(shutil.disk_usage(folder).free - 300_000))

        def fill():
            for _ in range(1_000):
                sent.append(client.send_message(url, secrets.token_urlsafe(size)).message_id)

        with pytest.raises(CallFailed) as failure:
            fill()
        assert failure.value.status == 503
        wait_until(lambda: "disk is full" in server.get("/ready")[1])

        while len(found) < len(sent):
            messages = client.receive_message(url, max_number_of_messages=10, wait_time_seconds=5)
            assert messages
            found += messages
        for one in found:  # By now, the leases have filled the room that was left in the table's pages.
            client.delete_message(url, one.receipt_handle)
        assert sorted(one.message_id for one in found) == sorted(sent) != []

        (folder / "ballast").unlink()
        client.send_message(url, "again")
        wait_until(lambda: "disk is full" not in server.get("/ready")[1])
        assert [one.body for one in client.receive_message(url, max_number_of_messages=10)] == ["again"]


@needs(PROGRAM)
def test_a_pair_behind_pgbouncer_survives_its_restart_and_a_kill(settings):
    with run_postgres() as host, PgBouncer(host) as pooler:
        given = settings(f"postgresql://postgres@/postgres?host={pooler.host}")
        with (
            serving(**given) as first,
            serving(**given) as second,
            Client([first.endpoint, second.endpoint], attempts=20) as client,
        ):
            url = client.create_queue(
                "jobs.fifo", attributes={"FifoQueue": "true", "ContentBasedDeduplication": "true"}
            )
            client.send_message(url, "before", message_group_id="g")
            pooler.kill()
            wait_until(lambda: "PostgreSQL at" in read_reason(first))
            pooler.start()
            client.send_message(url, "after the restart", message_group_id="g")
            (first if first.get("/ready")[0] == 200 else second).stop(signal.SIGKILL)
            client.send_message(url, "after the kill", message_group_id="g")

            found = client.receive_message(url, max_number_of_messages=10, wait_time_seconds=20)

    assert [one.body for one in found] == ["before", "after the restart", "after the kill"]
