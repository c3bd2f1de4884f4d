"""Where the streaming audit stores its state: one directory per batch, with rows as Parquet and a small file for
everything else."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field, fields, replace

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from spark_jobs.common import files
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.errors import JobError
from spark_jobs.common.staging import coalesce_if_small, local_frame
from spark_jobs.journal.integrity import FileSummary

_METADATA = "memory.json"
Purges = dict[int, tuple[int | None, int | None, int | None]]
"""The argument of `spark_jobs.stream.state.purges_frame`."""


@dataclass(frozen=True, slots=True)
class StateMetadata:
    """What a state holds besides messages; small: one entry per incarnation of a node, per gap in its numbers, and per
    queue that was purged or deleted."""

    files: list[FileSummary] = field(default_factory=list)
    gone: Purges = field(default_factory=dict)
    latest_ms: int = 0
    mark_ms: int = 0
    settled_ms: int = 0
    late_lines: int = 0
    skew_ms: int = 0
    """A lower bound of the clock difference, if it exceeded what was allowed for."""

    def with_skew(self, seen_ms: int, allowed_ms: int) -> StateMetadata:
        """Records a clock difference of this size."""
        return replace(self, skew_ms=max(self.skew_ms, seen_ms)) if seen_ms > allowed_ms else self

    @property
    def began_ms(self) -> int:
        """When the first node started logging."""
        return min((file.first_ms for file in self.files if file.node), default=0)


@dataclass(frozen=True, slots=True)
class StateDirectory:
    """The directory of a state."""

    spark: SparkSession
    folder: str

    def read(self, name: str, schema: str | StructType) -> DataFrame:
        """Empty when there is no state. Raises JobError when a part of the state is missing."""
        path = f"{self.folder}/{name}"
        if not files.exists(path):
            if self.is_whole:
                raise JobError(f"{path} is missing from the streaming audit's state: name a new --output.")
            return local_frame(self.spark, [], schema)
        return coalesce_if_small(self.spark.read.schema(schema).parquet(escape_glob(path)))

    def write(self, name: str, rows: DataFrame) -> None:
        rows.write.mode("overwrite").parquet(f"{self.folder}/{name}")

    @property
    def is_whole(self) -> bool:
        """Whether the state is complete: the metadata is written last."""
        return files.exists(f"{self.folder}/{_METADATA}")

    def write_metadata(self, metadata: StateMetadata) -> None:
        """Atomic and durable; completes the state."""
        files.write(f"{self.folder}/{_METADATA}", json.dumps(asdict(metadata)).encode())

    def read_metadata(self) -> StateMetadata:
        """Raises JobError for one that is damaged, or of another version."""
        if not self.is_whole:
            return StateMetadata()
        try:
            told = json.loads(files.read(f"{self.folder}/{_METADATA}"))
        except ValueError as error:
            raise JobError(f"{self.folder}/{_METADATA} is damaged ({error}): name a new --output.") from error
        if not told.keys() >= {one.name for one in fields(StateMetadata)}:
            raise JobError(f"{self.folder} was written by another version of the streaming audit: name a new --output.")
        return StateMetadata(
            files=[FileSummary(**file) for file in told["files"]],
            gone={int(uid): tuple(one) for uid, one in told["gone"].items()},
            **{name: told[name] for name in ("latest_ms", "mark_ms", "settled_ms", "late_lines", "skew_ms")},
        )
