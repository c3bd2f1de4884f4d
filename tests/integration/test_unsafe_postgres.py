"""A pair on a real PostgreSQL that could lose acknowledged messages, or whose schema is replaced."""

import re
import signal
import subprocess
from contextlib import contextmanager

import psycopg
import pytest

from cqs.store.postgres import url as address
from cqs.store.postgres.connection import Connection
from cqs.store.postgres.durability import read_durability
from deploy.pair.postgres import ReplicatedPostgres, _find_program
from tests.integration.pair import KEY, run, until_active
from tests.integration.process import refused, serving
from tests.integration.safety import read_troubles, try_send
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("pg_ctlcluster"), pytest.mark.slow, pytest.mark.extended]
ASYNCHRONOUS = "PostgreSQL's replication is asynchronous"
SUBSCRIBER = "no replicas (pg_recvlogical) can confirm"


@pytest.fixture
def database():
    with ReplicatedPostgres({"wal_level": "logical"}) as database:
        yield database


@pytest.fixture
def settings(database, tmp_path):
    """The role is an ordinary one, which sees little of the replicas."""
    return {"CQS_POSTGRES": database.url, "CQS_DATA_DIR": str(tmp_path), "CQS_MASTER_KEY": KEY}


def wait_for(database, names):
    database.primary.ask(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
    database.primary.ask("SELECT pg_reload_conf()")
    wait_until(lambda: database.primary.ask("SHOW synchronous_standby_names") == names)


async def find_risk(database, user="cqs"):
    connection = Connection(address.parse(database.url.replace("//cqs:", f"//{user}:"), "cqs", {}))
    try:
        risks, _ = await read_durability(connection, is_disk_replicated=False)
    finally:
        await connection.close()
    return " ".join(risk.problem for risk in risks)


@contextmanager
def receiving(database, program, *arguments):
    """Runs a program that streams the primary's log."""
    primary, count = database.primary, "SELECT count(*) FROM pg_stat_replication WHERE state <> 'startup'"
    before = int(primary.ask(count))
    with subprocess.Popen([_find_program(program), *primary._address, *arguments]) as process:
        try:
            wait_until(lambda: int(primary.ask(count)) > before)
            yield
        finally:
            process.kill()


def test_an_asynchronous_replica_is_refused_unless_the_operator_knows_better(database, settings):
    wait_for(database, "")

    code, line = refused("--port", "0", **settings)
    doctor_code, told = run(settings, "doctor", "--port", "0")

    assert (code, doctor_code, len(line.splitlines())) == (1, 1, 1)
    for words in (ASYNCHRONOUS, "synchronous_standby_names", "disk_replicated", "accept_data_loss"):
        assert words in line and words in told
    for flag in ("--disk-replicated", "--accept-data-loss"):
        assert run(settings, "doctor", "--port", "0", flag)[0] == 0
        with serving(flag, **settings) as server:
            until_active(server)
            assert read_troubles(server) == ""
            server.stop()


def test_a_risk_that_arises_degrades_the_pair_and_stops_no_takeover(database, settings):
    with serving("--node-name", "a", **settings) as first, serving("--node-name", "b", **settings) as second:
        url = first.call("CreateQueue", QueueName="jobs")["QueueUrl"]
        wait_for(database, "")
        wait_until(lambda: ASYNCHRONOUS in read_troubles(first))
        assert try_send(first, url) == 200

        first.stop(signal.SIGKILL)
        wait_until(lambda: ASYNCHRONOUS in read_troubles(second))
        assert try_send(second, url) == 200
        assert ASYNCHRONOUS in refused("--port", "0", "--node-name", "a", **settings)[1]

        wait_for(database, "db2")
        wait_until(lambda: second.get("/ready")[0] == 200 and not read_troubles(second))


def test_a_server_without_fsync_is_refused_even_on_a_replicated_disk(database, settings):
    database.primary.ask("ALTER SYSTEM SET fsync = off")
    database.primary.ask("SELECT pg_reload_conf()")

    code, line = refused("--port", "0", "--disk-replicated", **settings)

    assert (code, "fsync = off" in line, "accept_data_loss" in line) == (1, True, True)
    with serving("--accept-data-loss", **settings) as server:
        until_active(server)


@pytest.mark.parametrize("view", ["pg_stat_replication", "pg_replication_slots", "pg_stat_activity"])
def test_a_role_that_may_not_read_the_replication_is_told_the_grant(database, settings, view):
    database.primary.ask(f"REVOKE SELECT ON {view} FROM PUBLIC", "cqs")

    line, told = refused("--port", "0", **settings)[1], run(settings, "doctor", "--port", "0")[1]

    assert f"GRANT SELECT ON {view} " in told and "must own the schema" not in line + told
    database.primary.ask(re.findall("GRANT [^;]*", line)[0], "cqs")
    with serving(**settings) as server:
        until_active(server)


def test_the_slot_of_a_stopped_archiver_is_no_replica(database, settings, tmp_path_factory):
    wait_for(database, "")
    database.standby.stop()
    database.primary.ask("SELECT pg_create_physical_replication_slot('archive', true)")
    with receiving(database, "pg_receivewal", "-S", "archive", "-D", tmp_path_factory.mktemp("log")):
        pass
    wait_until(lambda: not database.primary.ask("SELECT pid FROM pg_stat_replication"))

    with serving(**settings) as server:
        until_active(server)
        assert read_troubles(server) == ""
    code, told = run(settings, "doctor", "--port", "0")
    assert (code, "unused slot (archive)" in told) == (0, True)


async def test_a_replica_that_is_away_counts_while_its_slot_holds_back_the_vacuum(database):
    primary, standby = database.primary, database.standby
    wait_for(database, "")
    standby.stop()
    wait_until(lambda: not primary.ask("SELECT pid FROM pg_stat_replication"))
    assert await find_risk(database) == ""

    primary.ask("SELECT pg_create_physical_replication_slot('db2', true)")
    standby.settings |= {"primary_slot_name": "db2", "hot_standby_feedback": "on", "wal_receiver_status_interval": "1"}
    standby.start()
    wait_until(lambda: primary.ask("SELECT xmin FROM pg_replication_slots"))
    standby.stop()
    wait_until(lambda: not primary.ask("SELECT pid FROM pg_stat_replication"))

    assert "the unused slot db2" in await find_risk(database)


@pytest.mark.parametrize("user", ["cqs", "postgres"])
async def test_a_subscriber_that_can_confirm_commits_is_a_risk(database, settings, user):
    primary = database.primary
    primary.ask(f"ALTER ROLE postgres PASSWORD '{database.password}'")
    primary.ask("SELECT pg_create_logical_replication_slot('changes', 'pgoutput')")
    primary.ask("CREATE PUBLICATION everything")
    subscribe = ["-d", "postgres", "-S", "changes", "--start", "-F", "1", "-s", "1", "-f", primary.folder / "changes"]
    with receiving(
        database, "pg_recvlogical", *subscribe, "-o", "proto_version=1", "-o", "publication_names=everything"
    ):
        assert await find_risk(database, user) == "", "our own set-up names its replicas"
        primary.ask("CREATE TABLE changed (); ALTER PUBLICATION everything ADD TABLE changed")
        primary.ask("INSERT INTO changed DEFAULT VALUES")
        wait_until(lambda: primary.ask("SELECT count(flush_lsn) FROM pg_stat_replication") == "2")

        for names in ("ANY 2 (*)", "ANY 2 (db2, pg_recvlogical)"):
            wait_for(database, names)
            assert await find_risk(database, user) == "", names
        for names in ("*", "db2, pg_recvlogical", "db2, *", "ANY 1 (*)"):
            wait_for(database, names)
            assert SUBSCRIBER in await find_risk(database, user), names
        assert SUBSCRIBER in refused("--port", "0", **settings)[1]

        database.standby.stop()
        assert SUBSCRIBER in await find_risk(database, user)


async def test_a_base_backup_confirms_no_commits(database, tmp_path):
    wait_for(database, "*")
    with receiving(database, "pg_basebackup", "-c", "fast", "-r", "32k", "-X", "none", "-D", tmp_path / "base"):
        assert await find_risk(database) == ""


async def test_backups_and_logical_subscribers_are_no_replicas(database, tmp_path):
    primary = database.primary
    wait_for(database, "")
    database.standby.stop()
    primary.ask("SELECT pg_create_physical_replication_slot('archive', true)")
    primary.ask("SELECT pg_create_logical_replication_slot('changes', 'pgoutput')")
    primary.ask("SELECT pg_create_logical_replication_slot('unused', 'pgoutput')")
    primary.ask("CREATE PUBLICATION everything")
    subscribe = ["-d", "postgres", "-S", "changes", "--start", "-f", "/dev/null", "-o", "proto_version=1"]
    with (
        receiving(database, "pg_receivewal", "-S", "archive", "--synchronous", "-D", tmp_path),
        receiving(database, "pg_recvlogical", *subscribe, "-o", "publication_names=everything"),
        receiving(database, "pg_basebackup", "-c", "fast", "-r", "32k", "-X", "none", "-D", tmp_path / "base"),
    ):
        assert await find_risk(database) == ""

        wait_for(database, "pg_receivewal")
        assert await find_risk(database) == ""
        database.standby.start()
        wait_until(lambda: "db2" in primary.ask("SELECT application_name FROM pg_stat_replication"))
        assert "no replicas (pg_receivewal) can confirm" in await find_risk(database)

        wait_for(database, "db2")
        assert await find_risk(database) == ""


def test_an_active_server_acknowledges_nothing_once_its_schema_is_another(database, settings, tmp_path):
    primary = database.build_url([database.primary.port])
    with serving("--hold-timeout", "0", **settings) as server, psycopg.connect(primary, autocommit=True) as connection:
        until_active(server)
        url = server.call("CreateQueue", QueueName="jobs")["QueueUrl"]
        server.process.send_signal(signal.SIGSTOP)  # It never sees the schema missing.
        connection.execute("DROP SCHEMA cqs CASCADE")
        assert run(settings | {"CQS_DATA_DIR": str(tmp_path / "other")}, "user", "list")[0] == 0
        server.process.send_signal(signal.SIGCONT)
        statuses = set()

        def is_noticed():
            statuses.add(try_send(server, url))
            return "was created anew" in server.get("/ready")[1]

        wait_until(is_noticed)

        assert statuses | {try_send(server, url)} == {503}
        assert connection.execute("SELECT FROM cqs.messages").fetchall() == []
