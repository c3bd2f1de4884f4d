"""Each kind of store, for the tests that audit a real server."""

import pytest

from spark_jobs.stores.cassandra import read_cassandra
from spark_jobs.stores.cassandra_slices import read_in_slices
from spark_jobs.stores.postgres import Schema, read_postgres
from spark_jobs.stores.sqlite import read_sqlite
from tests.compat.postgres_sample import create_settings
from tests.compat.server import ROOT, create_keyspace
from tests.spark.stores.keyspaces import log_in, log_in_unguarded
from tests.support.needs import needs
from tests.support.postgres_server import run_postgres

STORES = [
    "sqlite",
    pytest.param("postgres", marks=[needs("pg_ctlcluster"), pytest.mark.extended]),
    pytest.param("cassandra", marks=[needs("java", "mvn"), pytest.mark.extended]),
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
            (tmp_path / "data/master.key").unlink(missing_ok=True)
            return read_sqlite(spark, str(tmp_path / "data"))

        yield {}, read
