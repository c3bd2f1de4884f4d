"""The arguments that choose which store a command reconciles with."""

import argparse

from pyspark.sql import DataFrame, SparkSession

from spark_jobs.checks.evidence import ALWAYS_STORED_MS
from spark_jobs.common.arguments import warn_of_no_effect
from spark_jobs.common.errors import NoStore
from spark_jobs.common.session import is_submitted
from spark_jobs.stores.cassandra import Keyspace, connector_settings, read_cassandra
from spark_jobs.stores.cassandra_slices import read_in_slices
from spark_jobs.stores.postgres import Schema, read_postgres
from spark_jobs.stores.sqlite import find_database, read_sqlite


def add_store_arguments(parser: argparse.ArgumentParser, *, has_data_dir: bool = True) -> None:
    """Adds the options that name a store, and `--all-nodes`. Without `has_data_dir`, the command will reject
    `--data-dir`."""
    stores = parser.add_mutually_exclusive_group()
    about = (
        "compare the journal with the SQLite store in this data directory"
        if has_data_dir
        else "only for python -m spark_jobs"
    )
    stores.add_argument("--data-dir", default="", help=about)
    stores.add_argument(
        "--cassandra", metavar="HOST[:PORT]", help="compare the journal with the messages in a cluster's Cassandra"
    )
    stores.add_argument(
        "--postgres",
        metavar="URL",
        help="compare the journal with the messages in a pair's PostgreSQL (a libpq URL or key=value string)",
    )
    parser.add_argument(
        "--all-nodes",
        action="store_true",
        help="declare that you named the journals of all nodes, so no other node can account for a missing message "
        "(implied by --data-dir)",
    )
    parser.add_argument("--keyspace", default="cqs", help="keyspace of the cluster (default: cqs)")
    parser.add_argument(
        "--postgres-schema", default="cqs", metavar="NAME", help="PostgreSQL schema of the pair (default: cqs)"
    )
    parser.add_argument("--cassandra-user", default="", metavar="USER", help="user name for Cassandra")
    parser.add_argument(
        "--cassandra-password-file", default="", metavar="FILE", help="file that contains the Cassandra password"
    )
    parser.add_argument(
        "--cassandra-reader",
        choices=("connector", "driver"),
        default="connector",
        help="how to read Cassandra: with Spark's connector (default), or with the Python driver, which stays "
        "within guardrails and tombstone limits",
    )
    parser.add_argument(
        "--cassandra-tls-ca", default="", metavar="FILE", help="CA file with which the Python driver connects over TLS"
    )
    parser.add_argument(
        "--cassandra-tls-cert",
        default="",
        metavar="FILE",
        help="client certificate and key for the Python driver (PEM file)",
    )


def warn_of_store_options(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    """Warns of the options for a store that is not the chosen one."""
    if not options.cassandra:
        names = "keyspace", "cassandra_user", "cassandra_password_file"
        warn_of_no_effect(parser, options, "without --cassandra", *names)
    elif not options.cassandra_user:
        warn_of_no_effect(parser, options, "without --cassandra-user", "cassandra_password_file")
    if options.postgres is None:
        warn_of_no_effect(parser, options, "without --postgres", "postgres_schema")


def store_settings(options: argparse.Namespace) -> dict[str, str]:
    """Returns the settings that a Spark session needs from its start to read the chosen store. Raises NoConnector."""
    has_connector = options.cassandra and options.cassandra_reader == "connector"
    return connector_settings() if has_connector and not is_submitted() else {}


def to_keyspace(options: argparse.Namespace) -> Keyspace:
    """Returns the keyspace that the options name."""
    return Keyspace(
        options.cassandra,
        options.keyspace,
        options.cassandra_user,
        options.cassandra_password_file,
        options.cassandra_tls_ca,
        options.cassandra_tls_cert,
    )


def check_store(options: argparse.Namespace, *, is_running: bool = False) -> None:
    """Checks the store before Spark starts, which takes a while. It finds wrong options, a database that is missing or
    in use, and a Cassandra that can't be reached. Raises NoStore, StoreInUse."""
    if options.cassandra_reader == "driver" and not options.cassandra:
        raise NoStore("--cassandra-reader goes with --cassandra.")
    if options.cassandra_tls_ca and options.cassandra_reader != "driver":
        raise NoStore("--cassandra-tls-ca goes with --cassandra-reader driver; the connector has options of its own.")
    if options.cassandra_tls_cert and not options.cassandra_tls_ca:
        raise NoStore("--cassandra-tls-cert goes with --cassandra-tls-ca.")
    if options.cassandra:
        to_keyspace(options).build_tls_context()
        to_keyspace(options).refuse_unreachable()
    elif options.postgres is not None:
        Schema(options.postgres, options.postgres_schema).check(is_running=is_running)
    elif options.data_dir:
        find_database(options.data_dir, is_running=is_running)


def dropped_ms(options: argparse.Namespace, now_ms: int) -> int | None:
    """Returns the send time before which the store may have dropped messages by itself. It is 0 if the store drops
    nothing, and None if no store is named."""
    if options.cassandra:
        return now_ms - ALWAYS_STORED_MS
    return 0 if options.data_dir or options.postgres is not None else None


def read_store(
    spark: SparkSession, options: argparse.Namespace, data_dir: str, *, is_running: bool = False
) -> DataFrame | None:
    """Reads the messages of the store that the options name, or returns None if they name none. `is_running`: servers
    may be using it. Raises NoStore, StoreInUse."""
    if options.cassandra:
        read = read_in_slices if options.cassandra_reader == "driver" else read_cassandra
        return read(spark, to_keyspace(options))
    if options.postgres is not None:
        return read_postgres(spark, Schema(options.postgres, options.postgres_schema), is_running=is_running)
    return read_sqlite(spark, data_dir, is_running=is_running) if data_dir else None
