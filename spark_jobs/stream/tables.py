"""Updates the Parquet tables that the streaming audit publishes, which are partitioned by hour.

A batch writes its files into its own state (its checkpoint directory), and lists the files that they replace. Only a
complete state changes the tables, in steps that may be repeated, so a crash neither loses nor doubles a row:

    write states/7/new/… ──► complete states/7 ──► remove the replaced files, move the new ones
         a crash: 7 runs again │                       a crash: this step runs again
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from posixpath import basename
from time import time

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.types import StructType

from spark_jobs.checks.accounts import WINDOW, WINDOWS
from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.checks.findings import COLUMNS, FINDINGS
from spark_jobs.checks.messages import add_steps
from spark_jobs.checks.waits import WAITS
from spark_jobs.common import files
from spark_jobs.common.parquet import NO_HOUR, TIMESTAMP, add_timestamps, write_table
from spark_jobs.common.staging import hour_of, name_hour, read_parquet, write_hours
from spark_jobs.journal.tables import EVENTS, sent_at_ms, to_arrow

SCHEMAS = {
    "events": add_timestamps(EVENTS, "time"),
    "messages": add_timestamps(
        pa.schema(one for one in add_steps() if one.name != "timeline"),
        *("window_start", "sent_at", "first_received_at", "ended_at"),
    ),
    "findings": pa.schema([*FINDINGS, ("time", TIMESTAMP), ("window_start", TIMESTAMP)]),
    "verdicts": add_timestamps(WINDOWS.insert(len(WINDOW), pa.field("verdict", pa.string())), "window_start"),
    "lost": pa.schema(FINDINGS.field(name) for name in (*COLUMNS, "message_id") if name != "amount"),
    "bad_lines": to_arrow({"path": str, "text": str}),
    "waits": WAITS,
}
TABLES = tuple(SCHEMAS)
ADDRESS_MS = f"coalesce({sent_at_ms()}, 0)"
"""The SQL for the time by which `waits` is divided into hours."""
OPEN_WAITS = "part-00000-open-"
_UNCLOSED = (OPEN_WAITS, "part-00000-parked-")
"""How the names of the files begin whose messages are not closed (`spark_jobs.stream.waits`)."""
_OF_MESSAGES = ("messages", "waits")
_BY_BATCH = ("lost", "bad_lines")
_CLOSED_HOUR = re.compile(r"\.(\d{4}-\d\d-\d\d-\d\d)\.parquet$")


def create_tables(output: str) -> None:
    """Gives each table an empty file, so that it can be queried before it has a row. Spark takes a table's columns from
    its first file, which is this one, so they are the present ones after an upgrade too. That of `waits` is in the hour
    in which the table began. Idempotent."""
    for table, schema in SCHEMAS.items():
        partition = "batch=-1" if table in _BY_BATCH else NO_HOUR
        if table == "waits":
            begun = files.find(output, "waits/hour=*/part-00000-empty.parquet")
            partition = begun[0].split("/")[-2] if begun else name_partition(int(time() * 1_000))
        written = write_table(f"{output}/stage", schema.empty_table())
        files.move(written, f"{output}/{table}/{partition}/part-00000-empty.parquet")


@dataclass(slots=True)
class TableChanges:
    """Stages and applies what one batch changes in the tables of an output. `new` is the directory of its files."""

    spark: SparkSession
    output: str
    new: str
    replaced: list[str] = field(default_factory=list)
    """Paths of files, relative to the output."""

    def read(self, table: str, schema: str | StructType, partitions: Iterable[str]) -> DataFrame:
        """Reads these partitions as they are published, each row with its `file`."""
        paths = [f"{self.output}/{table}/{name}" for name in sorted(partitions)]
        rows = read_parquet(self.spark, schema, *paths, with_file=True)
        return rows.where(~F.col("file").isin(self.replaced)) if self.replaced else rows

    def give_up(self, table: str, partitions: Iterable[str], addresses: DataFrame) -> list[str]:
        """Marks the files that hold any of these messages as replaced, and returns them. The caller appends their other
        rows."""
        rows = self.read(table, "address string", partitions).join(addresses, "address", "left_semi")
        names = [name for (name,) in rows.select("file").distinct().collect()]
        self.replaced += names
        return names

    def read_files(self, schema: StructType, names: Iterable[str]) -> DataFrame:
        return read_parquet(self.spark, schema, *(f"{self.output}/{name}" for name in names))

    def give_up_partition(self, table: str, partition: str) -> None:
        """Marks all files of the partition as replaced."""
        self.replaced += _list(self.output, f"{table}/{partition}")

    def append(self, table: str, rows: DataFrame, time_ms: str = "window_ms") -> None:
        """Adds the rows to the hours of their windows, or of another time."""
        write_hours(rows, f"{self.new}/{table}", hour_of(time_ms))

    def list_new(self, table: str) -> list[str]:
        """Lists the files that the batch has added to the table so far."""
        return _list(self.new, f"{table}/*")

    def list_published(self, table: str) -> list[str]:
        """Lists the files that the table had before the batch."""
        return _list(self.output, f"{table}/*")

    def list_partitions(self, table: str, from_ms: int = 0, until_ms: int = 1 << 42) -> set[str]:
        """Lists the published hours of that time."""
        names = {path.rpartition("/")[2] for path in files.find(self.output, f"{table}/hour=*")}
        return {name for name in names if name_partition(from_ms) <= name <= name_partition(until_ms)}

    def apply(self, settled_ms: int) -> None:
        """Removes the replaced files from the published tables, and moves the new ones in. A file of closed messages is
        named after the hour in which they were closed. Idempotent."""
        files.remove(*(f"{self.output}/{name}" for name in self.replaced))
        for name in _list(self.new, "*/*"):
            is_closed = name.partition("/")[0] in _OF_MESSAGES and not basename(name).startswith(_UNCLOSED)
            is_closed_now = is_closed and not parse_closed_hour(name)
            target = add_closed_hour(name, name_hour(settled_ms)) if is_closed_now else name
            files.move(f"{self.new}/{name}", f"{self.output}/{target}")
        files.remove(self.new)

    def expire(self, kept_ms: int) -> None:
        """Removes the events that happened, and the messages that were closed, before the hour of that time."""
        files.remove(*(f"{self.output}/events/{hour}" for hour in self.list_partitions("events", 0, kept_ms - HOUR_MS)))
        for table in _OF_MESSAGES:
            for hour in self.list_partitions(table, 0, kept_ms - HOUR_MS):
                names = _list(self.output, f"{table}/{hour}")
                old = [name for name in names if "" < parse_closed_hour(name) < name_hour(kept_ms)]
                files.remove(*(f"{self.output}/{name}" for name in ([f"{table}/{hour}"] if old == names else old)))


def name_partition(time_ms: int) -> str:
    return f"hour={name_hour(time_ms)}"


def add_closed_hour(name: str, hour: str) -> str:
    """Returns the name of a file with the hour in which its messages were closed, unless that is ""."""
    return f"{name.removesuffix('.parquet')}.{hour}.parquet" if hour else name


def parse_closed_hour(name: str) -> str:
    """Returns the hour in the name of a file of messages, or "" for any other file."""
    return match[1] if (match := _CLOSED_HOUR.search(name)) else ""


def _list(root: str, partitions: str) -> list[str]:
    return ["/".join(path.split("/")[-3:]) for path in files.find(root, f"{partitions}/part-*")]
