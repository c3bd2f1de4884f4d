"""Keeps a large backlog of waiting messages out of the stream's batches. Their steps are parked in files that
successive states share, in order of queue and address. A state holds only an index of these files:

    open steps ── settled, never received ──► backlog/7/part-0, part-1, …       index: a row per file and group
         ▲                                          │
         └──────────── the whole file ──────────────┘   when a step falls in its range of addresses, or when one of
                                                        its messages may have been purged or lost

Queues are consumed about in order, so a batch takes back few files.
"""

from __future__ import annotations

from collections.abc import Sequence
from posixpath import dirname

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from spark_jobs.checks.figures import LABELS
from spark_jobs.checks.loss import IS_WAITING
from spark_jobs.checks.messages import summarize_queues
from spark_jobs.common import files
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.staging import aggregate
from spark_jobs.journal.tables import QUEUE, STEPS, sent_at_ms
from spark_jobs.stream.loss import with_longest_life

MESSAGES_A_FILE = 10_000
"""Fewer are not parked."""
INDEX = (
    "file string, account string, queue string, uid long, tenant string, run string, shard long, generation long, "
    "is_fifo boolean, is_pool boolean, waiting long, lowest string, highest string, since_ms long, "
    "sequence long, address string"
)
"""`sequence` and `address` are those of the group's first message, which stands for the others in checks of order."""


def can_park(settled_ms: int) -> str:
    """Whether a message counts only as acknowledged and waiting until something happens to it; as SQL."""
    return f"{IS_WAITING} AND NOT is_closed AND NOT is_unanswered AND last_ms <= {settled_ms}"


def park(steps: DataFrame, messages: DataFrame, count: int, folder: str, number: int) -> DataFrame:
    """Writes the steps of these `count` messages as the files of batch `number`, and returns their INDEX."""
    path, own = f"{folder}/{number}", steps.select(STEPS.names).join(messages, "address", "left_semi")
    own.repartitionByRange(count // MESSAGES_A_FILE, "uid", "address").write.mode("overwrite").parquet(path)
    written = steps.sparkSession.read.schema(STEPS).parquet(escape_glob(path))
    places = written.selectExpr("address", f"'{number}/' || _metadata.file_name AS file").distinct()
    index = aggregate(
        messages.join(places, "address"),
        ["file", *LABELS, "shard", "generation", "is_fifo", "is_pool"],
        *("count(*) AS waiting", "min(address) AS lowest", "max(address) AS highest"),
        *(f"min(greatest(sent_ms, {sent_at_ms()})) AS since_ms", "min(struct(sequence, address)) AS first"),
    )
    return index.select("*", "first.*").drop("first")


def find_touched(index: DataFrame, steps: DataFrame, settled_ms: int) -> list[str]:
    """The files with a message that the new steps, or the state of its queue, may change."""
    least = [f"min({name}) AS {name}" for name in ("lowest", "since_ms", "generation")]
    ranges = aggregate(index, ["file", "uid"], *least, "max(highest) AS highest")
    new = steps.where("is_new").select("uid", "address")
    named = new.join(F.broadcast(ranges), "uid").where("address BETWEEN lowest AND highest")
    queues = summarize_queues(steps.where("coalesce(address, '') = ''"), "false", settled_ms)
    ended = with_longest_life(ranges.join(queues, "uid", "left"), settled_ms).where(
        "since_ms < oldest_ms OR generation < purged_below OR queue_deleted_ms IS NOT NULL"
    )
    return sorted(row.file for row in named.select("file").union(ended.select("file")).distinct().collect())


def select_first(index: DataFrame) -> DataFrame:
    """The first message of each group, with the columns that show it as waiting."""
    waits = "true AS is_known", "0L AS deliveries", "'' AS fate", "false AS is_passed"
    return index.selectExpr(*LABELS, "shard", "is_fifo", "is_pool", "sequence", "address", *waits)


def select_unfinished(messages: DataFrame) -> DataFrame:
    """Those of FIFO queues as `spark_jobs.checks.fifo.CARRIED`: sent, and held by nobody."""
    unheld = "'unfinished' AS event", "0L AS time_ms", "'' AS call", "0L AS until_ms"
    return messages.where("is_fifo").selectExpr(*QUEUE, "generation", "tenant", "address", "sequence", *unheld)


def read_files(spark: SparkSession, folder: str, names: Sequence[str]) -> DataFrame:
    """Their STEPS."""
    return spark.read.schema(STEPS).parquet(*(escape_glob(f"{folder}/{name}") for name in names))


def remove_files(folder: str, names: Sequence[str]) -> None:
    """Also removes the directories that have no others. Idempotent."""
    for name in names:
        files.remove(f"{folder}/{name}")
    for part in {f"{folder}/{dirname(name)}" for name in names}:
        if files.exists(part) and not files.find(escape_glob(part) if files.is_url(part) else part, "*.parquet"):
            files.remove(part)
