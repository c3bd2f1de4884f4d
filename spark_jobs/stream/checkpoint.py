"""Stores the state that the streaming audit passes from one batch to the next, and resumes from after a restart. The
latest batch has a directory, with tables as Parquet and everything else as JSON."""

from dataclasses import dataclass, field
from posixpath import basename
from typing import Any

import msgspec
import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from spark_jobs.checks.statement import Ledger
from spark_jobs.common import files, parquet
from spark_jobs.common.errors import JobError
from spark_jobs.common.staging import read_parquet
from spark_jobs.journal.coverage import Coverage
from spark_jobs.stream.source import Offset

VERSION = 5
METADATA = "memory.json"
_IN_ALL_VERSIONS = {"files", "latest_ms", "mark_ms", "settled_ms", "late_lines", "skew_ms"}
_SINCE_VERSION = {"queues": 2, "backlog": 3, "findings": 4, "windows": 4, "counts": 5}


@dataclass(frozen=True, slots=True)
class StateMetadata(Coverage):
    """Holds the part of the stream's state that is stored as JSON, such as how far the journal is complete, which files
    were read (`offset`), and the running counts (`ledger`)."""

    version: int = VERSION
    offset: Offset = field(default_factory=Offset)
    ledger: Ledger = field(default_factory=Ledger)
    figures: dict[str, Any] = field(default_factory=dict)
    """The parts of `figures.json` that Spark has computed."""
    lost: list[dict[str, Any]] = field(default_factory=list)
    """The latest findings of lost and perhaps lost messages."""
    risen_ms: dict[str, int] = field(default_factory=dict)
    """When the counts `lost` and `violations` last rose, by the audit's clock."""
    late_lines: int = 0
    has_backlog: bool = False
    """Whether the state has an index of parked messages (`spark_jobs.stream.backlog`)."""
    taken_back: list[str] = field(default_factory=list)
    """The files of the backlog that only earlier states need."""
    replaced: list[str] = field(default_factory=list)
    """The files of the published tables that this batch replaces."""
    provisional: list[str] = field(default_factory=list)
    """The published files with the findings and waits of open messages, which the next batch replaces."""
    smallest_share: tuple[int, int] | None = None
    """The next batch forgets the totals of smaller shares (`spark_jobs.stream.totals`)."""
    compacted_hour: str = ""
    """The last hour in which the small files of all earlier ones were merged."""


@dataclass(frozen=True, slots=True)
class StateDirectory:
    """Reads and writes the stream's state after batch `number`. Number -1 is the empty state before the first."""

    spark: SparkSession
    output: str
    number: int

    @property
    def folder(self) -> str:
        return f"{self.output}/states/{self.number}"

    def locate(self, name: str) -> str:
        """Returns the path of a table. Raises JobError if it is missing, unless the state's version had none."""
        path = f"{self.folder}/{name}"
        if self.number >= 0 and not files.exists(path) and self.read_json()["version"] >= _SINCE_VERSION.get(name, 1):
            raise JobError(f"{path} is missing from the streaming audit's state: name a new --output.")
        return path

    def read(self, name: str, schema: str | StructType) -> DataFrame:
        """Reads a table, which is empty if the state's version had none. Raises JobError."""
        return read_parquet(self.spark, schema, self.locate(name))

    def count(self, name: str) -> int:
        """Counts the rows of a table without a Spark job. Raises JobError."""
        return parquet.count_rows(self.locate(name))

    def write(self, name: str, rows: DataFrame | pa.Table) -> None:
        """Writes a table that the state does not have yet."""
        if isinstance(rows, DataFrame):
            rows.write.parquet(f"{self.folder}/{name}")
        else:
            parquet.write_table(f"{self.folder}/{name}", rows)

    def write_metadata(self, metadata: StateMetadata) -> None:
        """Writes the metadata atomically and durably, which completes the state."""
        files.write(f"{self.folder}/{METADATA}", msgspec.json.encode(metadata))

    def read_json(self) -> dict[str, Any]:
        """Reads the metadata of any version. Raises JobError if it is missing, damaged, or of an unknown one."""
        if not files.exists(path := f"{self.folder}/{METADATA}"):
            raise JobError(f"{self.folder}, from which the streaming audit continues, is missing: name a new --output.")
        try:
            stored: dict[str, Any] = {"version": 1} | msgspec.json.decode(files.read(path), type=dict)
        except msgspec.DecodeError as error:
            raise JobError(f"{path} is damaged ({error}): name a new --output.") from error
        if not stored.keys() >= _IN_ALL_VERSIONS or stored["version"] not in range(1, VERSION + 1):
            raise JobError(f"{self.folder} was written by another version of the streaming audit: name a new --output.")
        return stored


def list_batches(folder: str) -> list[int]:
    """Lists the numbers by which the entries of a folder are named, the highest first."""
    return sorted((int(name) for name in map(basename, files.find(folder, "*")) if name.isdecimal()), reverse=True)
