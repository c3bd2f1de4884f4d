"""Reads the messages of a Cassandra keyspace, so that the audit can compare them with the journal. Each row has a
message's `address` (its id), its queue's `uid` and `generation` (the number of purges), and the `md5` of its body.

    messages (token ranges, one Spark task each) ─► address, md5 of the body ─┬─► rows of existing queues
    queues (the catalogue) ───────────────────────────────────────────────────┘

Reads are at LOCAL_QUORUM, like the servers': a replica that lags would show a loss where there is none. A message that
is sent or deleted in the meantime looks like an orphan, or lost (see `spark_jobs.stores.live`).

A session needs the jars of spark-cassandra-connector from its start. Maven fetches them once (connector.xml); with
`spark-submit`, pass PACKAGE to `--packages` instead. The jars of Scala and SLF4J are excluded: Spark brings its own,
and two versions conflict.
"""

import shutil
import socket
import ssl
import subprocess
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F

from cqs.errors import UnreadableText
from cqs.model.features import SHARED_VERSIONS
from cqs.util.net import parse_hosts
from cqs.util.text import read_text
from cqs.util.tls import build_client_context
from spark_jobs.common.errors import JobError, NoStore
from spark_jobs.stores.rows import BODY_MD5, GENERATION_BITS, check_version
from spark_jobs.stores.shards import HISTORY, WRAPPED, assign_to_queues

VERSION = "3.5.1"
PACKAGE = f"com.datastax.spark:spark-cassandra-connector_2.13:{VERSION}"
FOLDER = "build"
FETCH_S_MAX = 600
_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
_LEFT_OUT = "scala-library,scala-reflect,slf4j-api,spark-cassandra-connector-test-support_2.13"
_POM = Path(__file__).with_name("connector.xml")


class NoConnector(JobError):
    """Raised when the jars of Spark's Cassandra connector can't be fetched."""


def connector_settings(folder: str = FOLDER) -> dict[str, str]:
    """Returns the setting that adds the connector's jars to a session, and fetches them below `folder` if missing.
    Raises NoConnector."""
    return {"spark.jars": ",".join(str(jar) for jar in sorted(fetch_jars(Path(folder)).glob("*.jar")))}


def fetch_jars(below: Path) -> Path:
    """Fetches the connector's jars with Maven unless they are there, and returns their directory. It appears complete
    or not at all: concurrent fetches do not interfere."""
    folder = below.absolute() / f"spark-cassandra-connector_2.13-{VERSION}"
    if folder.is_dir():
        return folder
    if shutil.which("mvn") is None:
        raise NoConnector(
            f"Reading Cassandra needs {PACKAGE}: install maven, which fetches it, or use spark-submit --packages."
        )
    folder.parent.mkdir(parents=True, exist_ok=True)
    partial = Path(tempfile.mkdtemp(prefix="connector-partial-", dir=folder.parent))
    try:
        _fetch(partial)
        with suppress(OSError):
            partial.rename(folder)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
    return folder


def _fetch(folder: Path) -> None:
    command = ["mvn", "-q", "-B", "-f", str(_POM), _GOAL, f"-DoutputDirectory={folder}", "-DincludeScope=runtime"]
    command += [f"-Dconnector.version={VERSION}", f"-DexcludeArtifactIds={_LEFT_OUT}"]
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=FETCH_S_MAX)
    except subprocess.TimeoutExpired as error:
        raise NoConnector(f"Maven did not fetch {PACKAGE} within {FETCH_S_MAX} s.") from error
    if done.returncode:
        raise NoConnector(f"Maven could not fetch {PACKAGE}: {(done.stdout + done.stderr).strip()[-400:]}")


PORT = 9042
_CONNECT_S_MAX = 20.0
_FORMAT = "org.apache.spark.sql.cassandra"
_INCARNATION_BITS = 50
_VARIANT = 2 << 62
"""The two bits of a UUID that encode its variant."""


@dataclass(frozen=True, slots=True)
class Keyspace:
    """Says where a cluster stores its messages, and how to log in. `place` is HOST[:PORT], or several separated by
    commas, with one port for all."""

    place: str
    name: str = "cqs"
    user: str = ""
    password_file: str = ""
    tls_ca: str = ""
    tls_cert: str = ""

    @property
    def hosts_and_port(self) -> tuple[tuple[str, ...], int]:
        """Parses `place`. Raises NoStore; also for an IPv6 address, which Spark's connector does not read."""
        try:
            hosts, port = parse_hosts(self.place)
        except ValueError as error:
            raise NoStore(f"--cassandra: {error}.") from error
        for host in hosts:
            if ":" in host:
                raise NoStore(f"--cassandra: Spark's connector does not read the IPv6 address {host}: give a name.")
        return hosts, port or PORT

    @property
    def options(self) -> dict[str, str]:
        """Returns the connector's options. Raises NoStore."""
        hosts, port = self.hosts_and_port
        asked = {
            "spark.cassandra.connection.host": ",".join(hosts),
            "spark.cassandra.connection.port": str(port),
            "spark.cassandra.input.consistency.level": "LOCAL_QUORUM",
        }
        if self.user:
            asked |= {"spark.cassandra.auth.username": self.user, "spark.cassandra.auth.password": self.read_password()}
        return asked

    def refuse_unreachable(self) -> None:
        """Raises NoStore if none of the hosts takes a connection, or the options are wrong."""
        failed: list[str] = []
        (hosts, port), _ = self.hosts_and_port, self.options
        for host in hosts:
            try:
                socket.create_connection((host, port), _CONNECT_S_MAX).close()
            except (OSError, OverflowError, UnicodeError) as error:
                failed.append(f"{host}: {getattr(error, 'strerror', None) or error}")
            else:
                return
        raise NoStore(f"Cassandra can't be reached at {self.place} ({', '.join(failed)}): --cassandra names its nodes.")

    def build_tls_context(self) -> ssl.SSLContext | None:
        """Builds the driver's TLS context, or returns None without `tls_ca`. It demands that a node's certificate names
        its address. Raises NoStore."""
        try:
            context = build_client_context(self.tls_ca) if self.tls_ca else None
            if context and self.tls_cert:
                context.load_cert_chain(self.tls_cert, password="")
        except OSError as error:
            raise NoStore(f"--cassandra-tls-ca or --cassandra-tls-cert can't be read as PEM: {error}.") from error
        return context

    def read_password(self) -> str:
        """Reads the password from its file, or returns "" without one. Raises NoStore."""
        try:
            return read_text(Path(self.password_file)).strip() if self.password_file else ""
        except UnreadableText as error:
            raise NoStore(f"The password of Cassandra can't be read from {error}") from error
        except OSError as error:
            raise NoStore(
                f"The password of Cassandra can't be read from {self.password_file}: {error.strerror}."
            ) from error


def read_cassandra(spark: SparkSession, keyspace: Keyspace) -> DataFrame:
    """Reads all messages of the keyspace, except those of purged or deleted queues, which are only waiting to be swept.
    Raises NoStore."""
    messages = _table(spark, keyspace, "messages")
    try:
        versions = _table(spark, keyspace, "meta").where("name = 'schema_version'").collect()
    except (Py4JJavaError, PySparkException) as error:
        raise NoStore(_describe_error(keyspace, str(error))) from error
    for found in versions:
        check_version(f"Keyspace {keyspace.name} at {keyspace.place}", found["value"], SHARED_VERSIONS)
    is_history = F.coalesce("definition", F.lit("")).contains(HISTORY)
    living = (
        _table(spark, keyspace, "queues")
        .where(~is_history)
        .select(
            "uid",
            F.col("generation").cast("long").alias("generation"),
            F.col("definition").startswith(WRAPPED).alias("is_wrapped"),
        )
    )
    rows = messages.select(
        address_text(F.col("at"), F.col("row"), F.col("incarnation")).alias("address"),
        F.shiftright("queue_id", GENERATION_BITS).alias("uid"),
        F.col("queue_id").bitwiseAND(F.lit((1 << GENERATION_BITS) - 1)).alias("generation"),
        F.expr(BODY_MD5).alias("md5"),
    )
    return assign_to_queues(rows, living)


def address_text(at: Column, row: Column, incarnation: Column) -> Column:
    """Returns a message's id as the text of a UUID, computed in the JVM from its key columns. It equals
    `cqs.model.ids.text_of`."""
    low = (
        F.lit(_VARIANT - (1 << 64))
        .bitwiseOR(F.shiftleft(at.bitwiseAND(F.lit(3)), 60))
        .bitwiseOR(F.shiftleft(row.cast("long"), _INCARNATION_BITS))
        .bitwiseOR(incarnation)
    )
    time, counter, tail = (
        _hex(F.shiftright(at, 14), 12),
        _hex(F.shiftright(at, 2).bitwiseAND(F.lit(0xFFF)), 3),
        _hex(low, 16),
    )
    parts = [F.substring(time, 1, 8), F.substring(time, 9, 4), F.concat(F.lit("8"), counter)]
    return F.concat_ws("-", *parts, F.substring(tail, 1, 4), F.substring(tail, 5, 12))


def _hex(number: Column, digits: int) -> Column:
    return F.lower(F.lpad(F.hex(number), digits, "0"))


def _table(spark: SparkSession, keyspace: Keyspace, name: str) -> DataFrame:
    reader = spark.read.format(_FORMAT).options(keyspace=keyspace.name, table=name, **keyspace.options)
    try:
        return reader.load()
    except (Py4JJavaError, PySparkException) as error:
        raise NoStore(_describe_error(keyspace, str(error))) from error


def _describe_error(keyspace: Keyspace, text: str) -> str:
    """Explains an error of the connector in one sentence. (Spark lacks the connector's own exception for a missing
    keyspace.)"""
    if "DATA_SOURCE_NOT_FOUND" in text:
        return f"This session can't read Cassandra: give it {PACKAGE} by --packages."
    if "Guardrail allow_filtering" in text:
        return "Cassandra forbids ALLOW FILTERING, which Spark's connector needs: add --cassandra-reader driver."
    if "NoSuchNamespace" in text or "NoSuchTable" in text:
        return f"Keyspace {keyspace.name} at {keyspace.place} has no CQS tables: was `cqs schema apply` run there?"
    lines = text.strip().splitlines()
    cause = next((line.lstrip(": ") for line in lines if line.startswith(": ")), lines[0] if lines else "no answer")
    return f"Cassandra at {keyspace.place} can't be read: {cause[:300]}"
