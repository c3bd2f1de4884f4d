"""A store that has used a feature is refused, and left as it is, by each version that does not know the feature.

The next version is today's code with one more row in `cqs.model.features`."""

import asyncio
import shutil
from functools import partial

import pytest

from cqs.model.features import LAST_FORMAT
from tests.compat.other_code import run
from tests.compat.postgres_sample import create_settings, dump
from tests.compat.server import LAST_RELEASE, ROOT, Rejected, Server, create_keyspace, export, wait_until
from tests.contract.cassandra.home import ask
from tests.support import cassandra_server
from tests.support.needs import needs
from tests.support.postgres_server import run_postgres
from tests.support.redis_server import RedisProcess

pytestmark = pytest.mark.extended
NEXT = LAST_FORMAT + 1
ROW = f'TRIAL = Feature("trial", "Trials need", {NEXT}, True, ())\n'
REQUIRE = """
import asyncio, os
from cqs.util.clock import SystemClock
from cqs.config import load
from cqs.model.features import TRIAL
from cqs.server.runtime.backends import build_backend

async def require():
    backend = build_backend(load(flags={}, environ=os.environ).config, SystemClock())
    async with backend.borrow_identities():
        await backend.require(TRIAL)

asyncio.run(require())
"""


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return export(LAST_RELEASE, tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def following(tmp_path_factory):
    source = tmp_path_factory.mktemp("following")
    for package in ("cqs", "admin"):
        shutil.copytree(ROOT / package, source / package, symlinks=True)
    table = source / "cqs/model/features.py"
    table.write_text(table.read_text().replace("\nFEATURES = ", f"{ROW}\nFEATURES = "))
    return source


def send(server):
    server.call("CreateQueue", QueueName="orders")
    server.call("SendMessage", "orders", MessageBody="kept")


def check_refused(release, following, directory, settings, read_store):
    before = read_store()
    for source in (release, ROOT):
        told = run(source, directory, settings, "-m", "cqs", "serve")
        assert f"version {NEXT}, " in told
        assert "use the version" in told
        assert "Traceback" not in told
        assert read_store() == before
    with Server(directory, settings, following) as server:
        assert [one["Body"] for one in server.receive("orders", WaitTimeSeconds=20)] == ["kept"]


def check_shared(release, following, directory, settings, read_store):
    require = partial(run, following, directory, settings, "-c", REQUIRE)
    with Server(directory, settings | {"node_name": "old"}, release) as old:
        send(old)
        assert "Trials need a newer version of CQS on these nodes: old." in require()
    with Server(directory, settings | {"node_name": "old"}, release):  # The refusal has changed nothing.
        pass
    with Server(directory, settings | {"node_name": "old"}, following):
        assert [require(), require()] == ["", ""]
    check_refused(release, following, directory, settings, read_store)


def test_sqlite_and_its_backup(release, following, tmp_path):
    with Server(tmp_path, {}, release) as old:
        send(old)
    backup = str(tmp_path / "backup.db")
    assert run(following, tmp_path, {}, "-c", REQUIRE) == ""
    assert run(following, tmp_path, {}, "-m", "cqs", "backup", backup) == ""

    check_refused(release, following, tmp_path, {}, (tmp_path / "data/messages.db").read_bytes)
    for source in (release, ROOT):
        assert f"schema version {NEXT}, " in run(source, tmp_path / "other", {}, "-m", "cqs", "restore", backup)
        assert not (tmp_path / "other/data/messages.db").exists()


@needs("pg_ctlcluster")
def test_postgres(release, following, tmp_path):
    with run_postgres() as host:
        settings = create_settings(host)
        check_shared(release, following, tmp_path, settings, partial(dump, settings["postgres"]))


@needs("pg_ctlcluster")
@pytest.mark.parametrize("commit", ["a26f77d3", "3229a9cf", ""], ids=["0.4.0", "0.10.0", "today"])
def test_a_server_that_was_paused_meanwhile_serves_no_more(following, tmp_path, tmp_path_factory, commit):
    release = export(commit, tmp_path_factory.mktemp("paused")) if commit else ROOT
    with run_postgres() as host:
        settings = create_settings(host)
        with Server(tmp_path, settings, release) as old:
            old.pause()
            try:
                wait_until(lambda: not run(following, tmp_path, settings, "-c", REQUIRE))
            finally:
                old.resume()

            wait_until(lambda: "no_longer_active" in old.log.read_text() or old.call("CreateQueue", QueueName="q"))
            with pytest.raises(Rejected):
                old.call("ListQueues")


@needs("java", "mvn", "redis-server")
def test_cassandra(release, following, tmp_path, cassandra_ring):
    settings = create_keyspace(cassandra_ring, release, tmp_path)
    options = cassandra_server.options_of(cassandra_ring, settings["cassandra_keyspace"])

    def read_store():
        tables = ("meta", "queues", "messages", "identities")
        return [asyncio.run(ask(options, f"SELECT * FROM {table}")) for table in tables]

    with RedisProcess() as cache:
        check_shared(release, following, tmp_path, settings | {"redis": cache.url}, read_store)
    assert f"format {NEXT}, schema " in Server(tmp_path, settings, following).run("schema", "apply")
