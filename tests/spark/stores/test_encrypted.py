"""The audit needs no key, and takes no message for corrupted because encryption was switched during its life."""

import pytest

from spark_jobs.audit import Rules, audit
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.verdict import State
from spark_jobs.stores.cassandra import read_cassandra
from spark_jobs.stores.cassandra_slices import read_in_slices
from spark_jobs.stores.postgres import Schema, read_postgres
from spark_jobs.stores.sqlite import read_sqlite
from tests.compat.postgres_sample import create_settings
from tests.compat.server import ROOT, Server, create_keyspace, wait_until
from tests.spark.stores.keyspaces import log_in, log_in_unguarded
from tests.support.needs import needs
from tests.support.postgres_server import run_postgres

STORES = [
    "sqlite",
    pytest.param("postgres", marks=needs("pg_ctlcluster")),
    pytest.param("cassandra", marks=needs("java", "mvn")),
]


@pytest.fixture(params=STORES)
def store(request, spark, tmp_path):
    """The settings of a server, and a function that reads its store without the master key."""
    if request.param == "postgres":
        with run_postgres() as host:
            settings = create_settings(host)
            yield settings, lambda: read_postgres(spark, Schema(settings["postgres"]))
    elif request.param == "cassandra":
        ring = request.getfixturevalue("cassandra_ring")
        settings = create_keyspace(ring, ROOT, tmp_path)
        name = settings["cassandra_keyspace"]

        def read_both():
            sliced = read_in_slices(spark, log_in(ring, name))
            assert set(sliced.collect()) == set(read_cassandra(spark, log_in_unguarded(ring, name)).collect())
            return sliced

        yield settings, read_both
    else:

        def read():
            (tmp_path / "data/master.key").unlink()
            return read_sqlite(spark, str(tmp_path / "data"))

        yield {}, read


@pytest.mark.extended
def test_store_and_journal_reconcile_without_the_key(spark, store, tmp_path):
    settings, read = store
    for turn, is_on in enumerate((False, True, False)):
        encryption = {"encrypt_messages": is_on, "allow_plain_messages": not is_on}
        with Server(tmp_path, settings | {"auth": "open", "journal": "full"} | encryption) as server:
            for queue in ("read", "unread"):
                server.call("CreateQueue", QueueName=queue)
            if turn:
                (one,) = wait_until(lambda: server.receive("read"))
                server.call("DeleteMessage", "read", ReceiptHandle=one["ReceiptHandle"])
            for queue in ("read", "unread"):
                server.call("SendMessage", queue, MessageBody=f"encrypted: {is_on}")

    stored = read()
    found = audit(spark, [str(tmp_path / "data/journal")], str(tmp_path / "audit"), Rules(has_all_nodes=True), stored)

    assert stored.where("md5 IS NULL").count() == 1, "encrypted messages"
    assert (found.store.stored, found.store.lost, found.store.orphans, found.store.corrupted) == (4, 0, 0, 0)
    assert found.verdict.state is State.PROVEN
    assert not [one for one in found.tables["findings"] if one["kind"] in (Kind.CORRUPTED, Kind.STORED_CORRUPTED)]
