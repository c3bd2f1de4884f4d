"""Each finding of the doctor on a real primary and standby, as the superuser and as a user without privileges."""

from contextlib import contextmanager

import psycopg
import pytest

from cqs.store.postgres import checks, url
from cqs.util.clock import SystemClock
from deploy.pair.postgres import ReplicatedPostgres
from tests.support.needs import needs

pytestmark = [needs("pg_ctlcluster"), pytest.mark.extended]


@pytest.fixture(scope="module")
def database():
    with ReplicatedPostgres() as database:
        database.primary.ask(f"ALTER ROLE postgres PASSWORD '{database.password}'")
        yield database


@pytest.fixture(params=["cqs", "postgres"])
def check(request, database):
    async def check(address=database.url, schema="cqs"):
        located = url.parse(address.replace("//cqs:", f"//{request.param}:"), schema, {})
        return "\n".join(f"{one.level}: {one.text}" for one in await checks.check_postgres(located, SystemClock()))

    return check


@contextmanager
def changed(server, name, value):
    def change(to):
        server.ask(f"ALTER SYSTEM SET {name} = '{to}'")
        server.ask("SELECT pg_reload_conf()")
        server.wait_until(lambda: server.ask(f"SHOW {name}") == to, "reload")

    before = server.ask(f"SHOW {name}")
    change(value)
    try:
        yield
    finally:
        change(before)
        until_synchronous(server)


def until_synchronous(primary):
    primary.wait_until(lambda: primary.ask("SELECT sync_state FROM pg_stat_replication") == "sync", "replicate")


def connect(database):
    return psycopg.connect(database.build_url([database.primary.port]).replace("//cqs:", "//postgres:"))


async def test_a_primary_with_a_synchronous_standby_is_in_order(check):
    standby, primary = (await check()).splitlines()

    assert standby == "ok: a replica"
    assert primary.startswith("ok: PostgreSQL")


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("synchronous_standby_names", "", "error: PostgreSQL's replication is asynchronous"),
        ("synchronous_commit", "off", "ok: PostgreSQL"),  # The functions set it (test_inherited.py).
        ("fsync", "off", "error: PostgreSQL has fsync = off"),
        ("autovacuum", "off", "warning: autovacuum is off"),
        ("synchronous_standby_names", "absent", "error: commits wait for a synchronous replica"),
        ("synchronous_standby_names", "ANY 2 (*)", "error: commits wait for a synchronous replica"),
        ("synchronous_standby_names", '2 ("DB2", b)', "error: commits wait for a synchronous replica"),
        ("synchronous_standby_names", 'FIRST 1 (a, "DB2")', "ok: PostgreSQL"),
        ("synchronous_standby_names", "a,db2", "ok: PostgreSQL"),
    ],
)
async def test_a_setting_is_judged(database, check, name, value, text):
    with changed(database.primary, name, value):
        _, finding = (await check()).splitlines()

    assert finding.startswith(text)


async def test_a_synchronous_standby_that_is_down_is_an_error(database, check):
    database.standby.stop()
    try:
        down, waiting = (await check()).splitlines()
    finally:
        database.standby.start()
        until_synchronous(database.primary)

    assert down.startswith("warning: ") and "connection refused" in down
    assert waiting.startswith("error: commits wait for a synchronous replica")


async def test_a_standby_alone_is_an_error(database, check):
    assert (await check(database.build_url([database.standby.port]))).startswith("error: ")


async def test_another_users_old_snapshot_is_named(database, check, monkeypatch):
    monkeypatch.setattr(checks, "SNAPSHOT_AGE_MAX", 20)
    with connect(database) as holder, connect(database) as writer:
        holder.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        assert "snapshot" not in await check()
        for _ in range(30):
            writer.execute("SELECT pg_current_xact_id()")
            writer.commit()

        assert f"warning: process {holder.info.backend_pid} has held a snapshot for" in await check()

    assert "snapshot" not in await check()


async def test_a_user_who_may_not_create_the_tables_is_told(database):
    located = url.parse(database.url.removesuffix("cqs") + "postgres", "cqs", {})

    assert "may not create the tables" in (await checks.check_postgres(located, SystemClock()))[-1].text


async def test_two_primaries_are_an_error_but_two_names_of_one_are_not(database, check):
    assert "error" not in await check(database.url.replace("@", f"@localhost:{database.primary.port},"))
    database.standby.ask("SELECT pg_promote()")
    try:
        assert "error: these are different databases" in await check()
    finally:
        database.attach_standby()
