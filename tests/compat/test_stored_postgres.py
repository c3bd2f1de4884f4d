"""Each version of the PostgreSQL schema opens whole (`tests.compat.postgres_sample`)."""

import asyncio

import psycopg
import pytest

from cqs.errors import StoreUnavailable
from cqs.store.postgres import schema, url
from cqs.store.postgres.connection import Connection
from tests.compat import record
from tests.compat.kept_sample import check_kept
from tests.compat.pool_sample import check_pool
from tests.compat.postgres_sample import RECEIVER, SCHEMAS, check_others, create_settings, dump
from tests.compat.restoring import restore
from tests.compat.server import Server, copy_sample
from tests.compat.shard_sample import check_shards
from tests.compat.stored_suite import Opened, StoredSample
from tests.compat.topic_sample import check_topics
from tests.compat.webhook_sample import RETRY_S, check_webhooks
from tests.support.needs import needs
from tests.support.postgres_server import run_postgres
from tests.support.receiver import Receiver

pytestmark = [needs("pg_ctlcluster"), pytest.mark.slow]
NAMES = ["schema-1", "a26f77d3", "e94bc4af", "824d1d6e", "714d6e9b"]


@pytest.fixture(scope="module")
def postgres():
    with run_postgres() as host:
        yield host


class TestSchema(StoredSample):
    @pytest.fixture(scope="class", params=NAMES)
    @staticmethod
    def opened(request, tmp_path_factory, postgres):
        directory = tmp_path_factory.mktemp("stored")
        expected = copy_sample(SCHEMAS / request.param, directory)
        settings = restore(postgres, request.param) | record.file_settings(directory)
        with Server(directory, settings, now_ms=expected["stopped_ms"] + 1_000) as server:
            yield Opened(server, expected, record.read_queues(server))


@pytest.mark.parametrize("name", NAMES)
def test_pools_shards_topics_kept_copies_move_tasks_and_checkpoints_go_on(name, postgres, tmp_path):
    expected = copy_sample(SCHEMAS / name, tmp_path)

    with Server(tmp_path, restore(postgres, name), now_ms=expected["stopped_ms"] + 1_000) as server:
        check_pool(server, "pool", expected["pool"])
        check_shards(server, expected["shards"])
        check_topics(server, expected["topics"])
        check_kept(server, server, expected["kept"])
        check_others(server)


@pytest.mark.extended
@pytest.mark.parametrize("name", NAMES)
def test_webhooks_get_the_copies_that_waited(name, postgres, tmp_path):
    expected = copy_sample(SCHEMAS / name, tmp_path)
    now_ms = expected["stopped_ms"] + (RETRY_S + 1) * 1_000

    with Receiver(**RECEIVER) as receiver, Server(tmp_path, restore(postgres, name), now_ms=now_ms) as server:
        check_webhooks(server, receiver, expected["webhooks"])


def test_a_server_whose_user_does_not_own_the_schema_serves_it_as_it_is(postgres, tmp_path):
    expected, settings = copy_sample(SCHEMAS / NAMES[-1], tmp_path), restore(postgres, NAMES[-1])
    with psycopg.connect(settings["postgres"], autocommit=True) as owner:
        owner.execute("""CREATE ROLE guest LOGIN; GRANT USAGE ON SCHEMA cqs TO guest;
            GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA cqs TO guest""")
        settings["postgres"] = settings["postgres"].replace("//postgres@", "//guest@")

        with Server(tmp_path, settings, now_ms=expected["stopped_ms"] + 1_000) as server:
            check_topics(server, expected["topics"])
            check_others(server)

        assert owner.execute("SELECT migrations FROM cqs.schema_version").fetchall() == [(1,)]


async def prepare(address):
    connection = Connection(url.parse(address, "cqs", {}))
    try:
        await schema.prepare(connection, "cqs")
    finally:
        await connection.close()


async def test_tables_and_functions_change_only_by_a_new_migration(postgres):
    """A database keeps the functions that it was created with, so a change of a file that has run would never reach it.
    Record a new migration with `dump(url, "--schema-only")`."""
    stored, new = restore(postgres, "schema-1")["postgres"], create_settings(postgres)["postgres"]

    await asyncio.gather(*map(prepare, [stored, new] * 2))

    recorded = (SCHEMAS / f"migration-{schema.MIGRATIONS}.sql").read_text("utf-8")
    assert dump(new, "--schema-only") == dump(stored, "--schema-only") == recorded


async def test_a_migration_waits_for_a_dump_without_stopping_the_queues_and_a_later_one_is_accepted(
    postgres, monkeypatch
):
    monkeypatch.setattr(schema, "LOCKED_TRIES_MAX", 1)
    address = restore(postgres, "schema-1")["postgres"]
    with psycopg.connect(address) as dumping:
        dumping.execute("LOCK cqs.schema_version IN ACCESS SHARE MODE")
        with pytest.raises(StoreUnavailable, match=r"was not migrated .* holds a lock"):
            await prepare(address)

    await prepare(address)
    with psycopg.connect(address) as newer:
        assert newer.execute("UPDATE cqs.schema_version SET migrations = 99 RETURNING version").fetchall() == [(1,)]
    await prepare(address)
