"""Materializes results and intermediate rows, and avoids shuffles in a session for small data.

Columns with few repeated values are written without a dictionary: Parquet would build one first and then give it up.
"""

import json
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from functools import reduce
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql.pandas.types import from_arrow_schema, to_arrow_schema
from pyspark.sql.types import StructType

from spark_jobs.common import files
from spark_jobs.common.arguments import escape_glob

_OPTIONS = {"compression": "zstd"} | {
    f"parquet.enable.dictionary#{name}": "false"
    for name in ("address", "message_id", "md5", "first_place", "sequence", "index", "number", "receive_number")
}
TIME_MS_MAX = (1 << 42) - 1
"""The latest time that an address can hold. A damaged line may have any number for a time."""


def write_parquet(rows: DataFrame, path: str) -> DataFrame:
    """Replaces the table at `path` by the rows, and returns them as read from there."""
    rows.write.options(**_OPTIONS).parquet(path, "overwrite")
    return read_parquet(rows.sparkSession, rows.schema, path)


def write_hours(rows: DataFrame, path: str, hour: str) -> None:
    """Appends the rows to a table with a partition for each value of the SQL expression `hour`."""
    write_parts(rows.selectExpr("*", f"{hour} AS hour"), path, "hour")


def write_parts(rows: DataFrame, path: str, *columns: str) -> None:
    """Appends the rows to a table that is partitioned by these columns."""
    rows.write.options(**_OPTIONS).parquet(path, "append", list(columns))


def read_parquet(spark: SparkSession, schema: str | StructType, *paths: str, with_file: bool = False) -> DataFrame:
    """Reads the Parquet files below those paths that exist. `with_file` adds the column `file`, which has the last
    three parts of the path of each row's file."""
    there = [escape_glob(path) for path in paths if files.exists(path)]
    rows = spark.read.schema(schema).parquet(*there, recursiveFileLookup=True)
    return coalesce_if_small(
        rows.selectExpr("*", "substring_index(_metadata.file_path, '/', -3) AS file") if with_file else rows
    )


def timestamp_of(time_ms: str) -> str:
    """Converts a time in ms to a timestamp, as SQL."""
    return f"timestamp_millis(if({time_ms} NOT BETWEEN 0 AND {TIME_MS_MAX}, 0, {time_ms}))"


def hour_of(time_ms: str) -> str:
    """Names the partition of a time in ms, as SQL, whatever the session's time zone."""
    day = f"date_from_unix_date(int({time_ms} DIV 86400000))"
    return f"concat({day}, '-', lpad({time_ms} DIV 3600000 % 24, 2, '0'))"


def name_hour(time_ms: int) -> str:
    """Returns the name of the hourly partition of a time in ms, such as 2026-01-31-12, in UTC."""
    return f"{datetime.fromtimestamp(max(time_ms, 0) // 1_000, UTC):%Y-%m-%d-%H}"


def to_spark(schema: pa.Schema) -> StructType:
    """Converts an Arrow schema to Spark's."""
    return from_arrow_schema(schema)


def materialize(rows: DataFrame, path: str, *, is_lazy: bool = False) -> DataFrame:
    """Returns the same rows, computed once for further use: read from `path`, or, if a shuffle has one partition, held
    by Spark until nothing refers to them. With `is_lazy`, those are computed by the first job that uses them."""
    return rows.localCheckpoint(not is_lazy).coalesce(1) if is_small(rows) else write_parquet(rows, path)


def hold_if_small(rows: DataFrame) -> DataFrame:
    """Returns the same rows. In a session for small data they are planned and computed once, by their first job."""
    return rows.localCheckpoint(eager=False).coalesce(1) if is_small(rows) else rows


def collect_all(**tables: DataFrame) -> dict[str, list[dict[str, Any]]]:
    """Collects the rows of each table, ready for JSON, in a single Spark job."""
    found: dict[str, list[dict[str, Any]]] = {name: [] for name in tables}
    parts = [
        rows.selectExpr(f"'{name}'", "to_json(struct(*), map('ignoreNullFields', 'false'))")
        for name, rows in tables.items()
    ]
    for name, row in reduce(lambda one, other: one.union(other), parts).collect():
        found[name].append(json.loads(row))
    return found


def aggregate(rows: DataFrame, by: Sequence[str], *columns: str) -> DataFrame:
    """Returns one row per group with these aggregates. They are SQL, since each node of a Column costs calls to the
    JVM."""
    return rows.groupBy(*by).agg(*map(F.expr, columns))


def coalesce_if_small(rows: DataFrame) -> DataFrame:
    """Puts the rows into one partition if the session is for small data (`spark_jobs.common.session.SMALL`). Joins and
    aggregations then need no shuffle, which costs more than the work on few rows."""
    return rows.coalesce(1) if is_small(rows) else rows


def partition_by(rows: DataFrame, *names: str) -> DataFrame:
    """Puts rows with equal values in these columns into the same partition."""
    return rows.coalesce(1) if is_small(rows) else rows.repartition(*names)


def union_all(*parts: DataFrame) -> DataFrame:
    """Returns the rows of all parts, with their columns matched by name. Missing columns are null."""
    return coalesce_if_small(reduce(lambda one, other: one.unionByName(other, allowMissingColumns=True), parts))


def local_frame(spark: SparkSession, rows: Iterable[tuple[Any, ...]], schema: str | StructType) -> DataFrame:
    """Makes a DataFrame of rows that the driver holds. They are part of the plan: no task starts Python to read them,
    as with `createDataFrame`, and what follows from there being none is left out of the plan."""
    fields = StructType.fromDDL(schema) if isinstance(schema, str) else schema
    assert isinstance(fields, StructType)
    arrow_schema = to_arrow_schema(fields)
    table = pa.Table.from_pylist([dict(zip(arrow_schema.names, row, strict=True)) for row in rows], schema=arrow_schema)
    return coalesce_if_small(spark.createDataFrame(table))


def is_small(rows: DataFrame) -> bool:
    """Returns whether the rows' session is for small data, where planning a query costs more than running it."""
    return rows.sparkSession.conf.get("spark.sql.shuffle.partitions") == "1"
