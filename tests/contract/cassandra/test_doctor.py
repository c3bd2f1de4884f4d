"""`cqs doctor` on a real Cassandra, and a server start while the cluster is not ready."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock, patch

import pytest
from cassandra.query import PreparedStatement

from cqs.store.cassandra import CassandraStore, Options, schema, statements
from cqs.store.cassandra.dry_run import disarm, try_statements
from cqs.util.clock import SystemClock
from tests.contract.cassandra.home import ask, make_keyspace
from tests.integration.doctor_case import Told, doctor
from tests.integration.process import refused, serving
from tests.support.cassandra_server import Ring, options_of, to_flags
from tests.support.engine import ACCOUNT, make_bench
from tests.support.needs import needs

pytestmark = [needs("java", "mvn"), pytest.mark.slow]
OLD_PAXOS = "warning", "paxos_variant is v1: FIFO sends can wait several seconds after a Cassandra node is lost"


@pytest.fixture
def options(cassandra_ring: Ring) -> Iterator[Options]:
    """Options with the test's own keyspace, which does not exist yet and is dropped afterwards."""
    options = options_of(cassandra_ring, "examined")
    yield options
    asyncio.run(ask(options_of(cassandra_ring, "system"), "DROP KEYSPACE IF EXISTS examined"))


def flags(options: Options, folder: Path) -> list[str]:
    return ["--data-dir", str(folder), *to_flags(options)]


def told(options: Options, folder: Path, *more: str) -> Told:
    return doctor(*flags(options, folder), *more)


def test_schema_that_is_missing(options: Options, tmp_path: Path) -> None:
    found = told(options, tmp_path)
    code, line = refused("--port", "0", *flags(options, tmp_path))

    assert found.code == 1
    assert "were not tried" in found.about("guardrails")[0][1]
    paxos, (level, text) = found.about("cassandra")
    assert paxos == OLD_PAXOS
    assert level == "error"
    assert "has no schema in keyspace examined: run `cqs schema apply`" in text
    assert (code, line) == (1, f"cqs: {text}\n")


def test_keyspace_that_was_served_and_has_vanished(options: Options, tmp_path: Path) -> None:
    asyncio.run(make_keyspace(options))
    with serving(*flags(options, tmp_path)) as server:
        server.stop()
    (mark,) = tmp_path.rglob("served-*")
    asyncio.run(ask(options, "DROP KEYSPACE examined"))
    assert "keyspace examined is missing" in told(options, tmp_path).about("store")[0][1]

    asyncio.run(make_keyspace(options))
    code, line = refused("--port", "0", *flags(options, tmp_path))

    assert code == 1 and "keyspace examined was created anew" in line and f"delete {mark}" in line
    assert told(options, tmp_path).code == 1
    mark.unlink()
    assert told(options, tmp_path).code == 0


def test_schema_of_another_version(options: Options, tmp_path: Path) -> None:
    asyncio.run(make_keyspace(options))
    asyncio.run(ask(options, "UPDATE meta SET value = '99' WHERE name = 'schema_version'"))

    found = told(options, tmp_path)
    code, line = refused("--port", "0", *flags(options, tmp_path))

    assert [text for level, text in found.about("cassandra") if level == "error" and "schema version 99" in text]
    assert code == 1
    assert "has schema version 99, this cqs-server needs version" in line
    assert line.count("\n") == 1


async def store_queue(options: Options, name: str) -> None:
    store = CassandraStore(options, SystemClock())
    await store.open()
    await store.create(await (await make_bench()).create(name))
    await store.close()


def test_dead_letter_queue_is_looked_for_in_the_keyspace(options: Options, tmp_path: Path) -> None:
    asyncio.run(make_keyspace(options))
    file = tmp_path / "cqs.toml"
    file.write_text(f'port = 0\naccount = "{ACCOUNT}"\n[[queue]]\nname = "a"\ndead_letter = "old"')
    ((level, text),) = told(options, tmp_path, "--config", str(file)).about("settings")
    assert (level, "names no queue" in text) == ("error", True)

    asyncio.run(store_queue(options, "old"))

    assert told(options, tmp_path, "--config", str(file)).code == 0


async def test_every_statement_is_tried_and_accepted_and_no_row_changes(options: Options) -> None:
    async def read_tables() -> list[object]:
        return [await ask(options, f"SELECT * FROM {text.split()[5]}") for text in schema.table_statements()]

    await make_keyspace(options)
    await store_queue(options, "kept")
    before = await read_tables()

    bind = Mock(wraps=PreparedStatement.bind)
    with patch.object(PreparedStatement, "bind", lambda *arguments: bind(*arguments)):
        assert await try_statements(options, SystemClock(), has_topics=True, is_global=True) == []

    every = [one for one in vars(statements).values() if isinstance(one, statements.Statement)]
    tried = {call.args[0].query_string for call in bind.call_args_list}
    assert tried == {statements.qualified(disarm(one), options.keyspace) for one in every}
    assert await read_tables() == before


def test_one_copy_and_the_name_of_a_data_centre(options: Options, tmp_path: Path) -> None:
    asyncio.run(make_keyspace(options))

    in_order = told(options, tmp_path, "--cassandra-datacenter", "dc1")
    elsewhere = told(options, tmp_path, "--cassandra-datacenter", "dc9", "--cassandra", "no-such-host..invalid")

    assert in_order.code == 0
    assert in_order.about("cassandra") == [OLD_PAXOS, ("warning", "1 copy: losing a node loses messages")]
    assert elsewhere.code == 1
    assert elsewhere.about("cassandra no-such-host") == [("warning", "there is no such host")]
    assert ("error", "there is no data centre dc9, only dc1") in elsewhere.about("cassandra")


@pytest.mark.parametrize(
    ("replication", "words"),
    [
        ("{'class': 'SimpleStrategy', 'replication_factor': 1}", "is not replicated by data centre"),
        ("{'class': 'NetworkTopologyStrategy', 'dc1': 3}", "3 copies are wanted, but there is 1 node"),
    ],
)
def test_copies_that_do_not_fit(options: Options, tmp_path: Path, replication: str, words: str) -> None:
    asyncio.run(make_keyspace(options))
    asyncio.run(ask(options, f"ALTER KEYSPACE examined WITH replication = {replication}"))

    assert [text for level, text in told(options, tmp_path).about("cassandra") if level == "error" and words in text]
