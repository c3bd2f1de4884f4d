"""Where the streaming audit stores its state: one directory per batch, with rows as Parquet and a small file for
everything else."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from cqs.events import EventName
from spark_jobs.common import files
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.errors import JobError
from spark_jobs.common.staging import coalesce_if_small, local_frame, union_all
from spark_jobs.journal.integrity import FileSummary, Gap, GapKind
from spark_jobs.journal.tables import QUEUE, STEPS, STORED
from spark_jobs.stream.state import RECENT_MS

VERSION = 3
_METADATA = "memory.json"
_IN_ALL_VERSIONS = {"files", "latest_ms", "mark_ms", "settled_ms", "late_lines", "skew_ms"}


@dataclass(frozen=True, slots=True)
class StateMetadata:
    """What a state holds besides messages; small: one entry per incarnation of a node and per gap in its numbers."""

    files: list[FileSummary] = field(default_factory=list)
    latest_ms: int = 0
    mark_ms: int = 0
    settled_ms: int = 0
    late_lines: int = 0
    skew_ms: int = 0
    """A lower bound of the clock difference, if it exceeded what was allowed for."""
    doubted_ms: int = 0
    """The time of the latest sign that events are missing or late, other than a gap."""
    lost: list[dict[str, Any]] = field(default_factory=list)
    """The latest findings of lost and perhaps lost messages."""
    skewed_ms: int = 0
    """The latest time at which clocks differed by more than was allowed for."""
    waiting_since_ms: int = 0
    """Since when the mark has waited for overdue files; 0 = it does not."""
    named_ms: dict[str, int] = field(default_factory=dict)
    """By the id of each run without an end: `latest_ms` when a journal last named it."""
    unread: list[Gap] = field(default_factory=list)
    """The gaps of files that gave no line."""
    violations: dict[str, int] = field(default_factory=dict)
    """By kind: the wrong deliveries that no gap and no clock could explain when they were settled."""
    has_backlog: bool = False
    """Whether the state has an index of parked messages (`spark_jobs.stream.backlog`)."""
    taken_back: list[str] = field(default_factory=list)
    """The files of the backlog that only earlier states need."""

    def with_skew(self, seen_ms: int, allowed_ms: int) -> StateMetadata:
        """Records a clock difference of this size."""
        if seen_ms <= allowed_ms:
            return self
        return replace(self, skew_ms=max(self.skew_ms, seen_ms), skewed_ms=self.latest_ms)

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
        files.write(f"{self.folder}/{_METADATA}", json.dumps(asdict(metadata) | {"version": VERSION}).encode())

    def read_metadata(self) -> StateMetadata:
        """Raises JobError for one that is damaged, or of an unknown version."""
        told = {name: value for name, value in self._read_json().items() if name not in ("version", "gone")}
        told["unread"] = [Gap(**gap | {"kind": GapKind(gap["kind"])}) for gap in told.get("unread", ())]
        return StateMetadata(files=[FileSummary(**file) for file in told.pop("files", ())], **told)

    def read_steps(self) -> DataFrame:
        """As STEPS: those of open messages, and of queues."""
        told = self._read_json()
        others = self._convert_version_1(told["gone"]) if "gone" in told else [self.read("queues", STEPS)]
        return union_all(self.read("open", STEPS), *others)

    def _convert_version_1(self, gone: dict[str, list[int | None]]) -> list[DataFrame]:
        """It kept three kinds of steps apart: purges and deletions of queues; answers to repeated sends; and the FIFO
        messages that had just been closed, which a STORED step makes known without counting them again."""
        purges = [(int(uid), EventName.PURGED.value, below, at_ms) for uid, (below, at_ms, _) in gone.items()]
        deletions = [(int(uid), EventName.QUEUE_DELETED.value, 0, at_ms) for uid, (_, _, at_ms) in gone.items()]
        ends = local_frame(self.spark, purges + deletions, "uid long, event string, generation long, at_ms long")
        answered = self.read(
            "answered", "account string, queue string, uid long, address string, at_ms long, is_doubtful boolean"
        )
        recent = self.read("lately", "address string, sent_ms long")
        return [
            ends.where("at_ms IS NOT NULL"),
            answered.selectExpr(*QUEUE, "address", "at_ms", f"'{EventName.DEDUPLICATED}' AS event"),
            answered.where("is_doubtful").selectExpr(*QUEUE, "address", "at_ms", f"'{EventName.DOUBTFUL}' AS event"),
            recent.selectExpr("address", f"sent_ms + {RECENT_MS} AS at_ms", f"'{STORED}' AS event"),
        ]

    def _read_json(self) -> dict[str, Any]:
        if not self.is_whole:
            return {}
        try:
            told: dict[str, Any] = json.loads(files.read(f"{self.folder}/{_METADATA}"))
        except ValueError as error:
            raise JobError(f"{self.folder}/{_METADATA} is damaged ({error}): name a new --output.") from error
        if not told.keys() >= _IN_ALL_VERSIONS or told.get("version", 1) > VERSION:
            raise JobError(f"{self.folder} was written by another version of the streaming audit: name a new --output.")
        return told
