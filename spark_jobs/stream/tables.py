"""Updates the Parquet tables that the streaming audit publishes, which are partitioned by hour.

A batch writes its files into its own state (its checkpoint directory), and lists the files that they replace. Only a
complete state changes the tables, in steps that may be repeated, so a crash neither loses nor doubles a row:

    write states/7/new/… ──► complete states/7 ──► remove the replaced files, move the new ones
         a crash: 7 runs again │                       a crash: this step runs again
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.types import StructType

from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.common import files
from spark_jobs.common.staging import hour_of, name_hour, read_parquet, write_hours

TABLES = ("events", "messages", "findings", "verdicts", "lost", "bad_lines")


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

    def give_up_partitions(self, table: str, partitions: Iterable[str]) -> None:
        """Marks all files of these partitions as replaced."""
        self.replaced += [name for one in partitions for name in _list(self.output, f"{table}/{one}")]

    def append(self, table: str, rows: DataFrame) -> list[str]:
        """Adds the rows to the hours of their windows, and returns all new files of the table."""
        write_hours(rows, f"{self.new}/{table}", hour_of("window_ms"))
        return _list(self.new, f"{table}/*")

    def list_partitions(self, table: str, from_ms: int = 0, until_ms: int = 1 << 42) -> set[str]:
        """Lists the published hours of that time."""
        names = {path.rpartition("/")[2] for path in files.find(self.output, f"{table}/hour=*")}
        return {name for name in names if name_partition(from_ms) <= name <= name_partition(until_ms)}

    def apply(self, settled_ms: int) -> None:
        """Removes the replaced files from the published tables, and moves the new ones in. A file of messages is named
        after the hour in which they were closed. Idempotent."""
        files.remove(*(f"{self.output}/{name}" for name in self.replaced))
        for name in _list(self.new, "*/*"):
            closed = f".{name_hour(settled_ms)}" if name.startswith("messages/") else ""
            files.move(f"{self.new}/{name}", f"{self.output}/{name.removesuffix('.parquet')}{closed}.parquet")
        files.remove(self.new)

    def expire(self, kept_ms: int) -> None:
        """Removes the events that happened, and the messages that were closed, before the hour of that time."""
        files.remove(*(f"{self.output}/events/{hour}" for hour in self.list_partitions("events", 0, kept_ms - HOUR_MS)))
        for hour in self.list_partitions("messages", 0, kept_ms - HOUR_MS):
            names = _list(self.output, f"messages/{hour}")
            old = [name for name in names if name.split(".")[-2] < name_hour(kept_ms)]
            files.remove(*(f"{self.output}/{name}" for name in ([f"messages/{hour}"] if old == names else old)))


def name_partition(time_ms: int) -> str:
    return f"hour={name_hour(time_ms)}"


def _list(root: str, partitions: str) -> list[str]:
    return ["/".join(path.split("/")[-3:]) for path in files.find(root, f"{partitions}/part-*")]
