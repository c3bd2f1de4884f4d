"""Spares the streaming audit from judging a large backlog of waiting messages again in every batch. Their steps (their
events from the journal) are parked in files, sorted by queue and by address, the message's time-ordered id. The state
that one batch passes to the next holds only an index of those files:

    open steps ── settled, never received ──► backlog/7/part-0, part-1, …       index: a row per file and group
         ▲                                          │
         └──────────── the whole file ──────────────┘   when a step falls in its range of addresses, or when one of
                                                        its messages may have been purged or lost

Queues are consumed about in order, so a batch takes back few files. The index has the digest under which a census
last counted each group. A census with the same digest changes only that time in the index.
"""

from collections.abc import Sequence
from posixpath import dirname

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.census import IS_CENSUS
from spark_jobs.checks.evidence import Evidence
from spark_jobs.checks.figures import DUE_MS, LABELS, measure_age
from spark_jobs.checks.queues import QueueFacts, gather_facts, merge_queue_steps
from spark_jobs.common import files
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.staging import aggregate, collect_all, union_all
from spark_jobs.journal.tables import COUNTED, LISTED, MISSING, OTHER_COPY, QUEUE, STEPS, sent_at_ms

MESSAGES_A_FILE = 10_000
"""About how many messages a file holds. A smaller backlog is not parked."""
INDEX = (
    "file string, account string, queue string, uid long, tenant string, run string, shard long, generation long, "
    "is_fifo boolean, is_pool boolean, waiting long, lowest string, highest string, since_ms long, "
    "sequence long, address string, window_ms long, digest string, counted_ms long, is_known boolean, "
    "incarnation string, first_due_ms long, last_due_ms long"
)
"""The schema of the index. `sequence` and `address` are those of the group's first message, which stands for the others
in checks of order."""
_AGES_A_GROUP = 10
_SHARD = ["uid", "generation", "shard"]
_CENSUS = "read_ms long, start string, end string, minutes array<array<string>>"
"""A `cqs.telemetry.audit.census.Census`. A minute has its time, its count, its digest and its list."""


def can_park(settled_ms: int) -> str:
    """Returns the SQL condition that a message only counts as waiting until its next event."""
    is_quiet = f"last_ms <= {settled_ms} AND NOT arrays_overlap(steps.event, array('{MISSING}', '{OTHER_COPY}'))"
    is_waiting = "is_followed AND deliveries = 0 AND fate = ''"
    return f"{is_waiting} AND NOT is_closed AND forall(findings, f -> f.status = 'open') AND {is_quiet}"


def park(messages: DataFrame, count: int, folder: str, number: int) -> tuple[DataFrame, DataFrame]:
    """Writes the steps of these `count` messages as the files of batch `number`. Returns their INDEX, and the `file` of
    each `address`."""
    path, own = f"{folder}/{number}", messages.selectExpr("inline(steps)")
    own.repartitionByRange(count // MESSAGES_A_FILE, "uid", "address").write.mode("overwrite").parquet(path)
    written = messages.sparkSession.read.schema(STEPS).parquet(escape_glob(path))
    places = written.selectExpr("address", f"'{number}/' || _metadata.file_name AS file").distinct()
    counted = f"get(filter(steps, step -> step.event = '{COUNTED}'), 0)"
    index = aggregate(
        messages.selectExpr("*", f"{counted}.md5 AS digest", f"{counted}.at_ms AS counted_ms").join(places, "address"),
        [
            "file",
            *LABELS,
            "shard",
            "generation",
            "is_fifo",
            "is_pool",
            "window_ms",
            "digest",
            "is_known",
            "incarnation",
        ],
        "max(counted_ms) AS counted_ms",
        *(f"coalesce(min({DUE_MS}), 0) AS first_due_ms", f"coalesce(max({DUE_MS}), 0) AS last_due_ms"),
        *("count(*) AS waiting", "min(address) AS lowest", "max(address) AS highest"),
        *(f"min(greatest(sent_ms, {sent_at_ms()})) AS since_ms", "min(struct(sequence, address)) AS first"),
    )
    return index.select("*", "first.*").drop("first"), places


def omit_parked(new: DataFrame, index: DataFrame) -> DataFrame:
    """Leaves out the steps LISTED of the lists that parked messages were counted by."""
    digests = index.select("digest").distinct()
    return new.join(F.broadcast(digests), F.expr(f"event = '{LISTED}' AND md5 = digest"), "left_anti")


def find_touched(index: DataFrame, steps: DataFrame, evidence: Evidence, judged_ms: int) -> list[str]:
    """Finds the files that a batch must take back: those with a message that a new step, a census, another event of its
    queue or an inventory after `judged_ms` may change, and those that an older version indexed without due times."""
    least = [f"min({name}) AS {name}" for name in ("lowest", "since_ms", "first_due_ms")]
    ranges = aggregate(index, ["file", *_SHARD], *least, "max(highest) AS highest")
    new = steps.where("is_new").select("uid", "address")
    named = new.join(F.broadcast(ranges), "uid").where("address BETWEEN lowest AND highest")
    named = union_all(named.select("file"), _select_changed(index, _select_censuses(steps, evidence)))
    rows = collect_all(named=named.distinct(), ranges=ranges, steps=merge_queue_steps(steps, evidence))
    facts, touched = gather_facts((), rows["steps"]), {row["file"] for row in rows["named"]}
    for row in rows["ranges"]:
        queue = facts.get(row["uid"]) or QueueFacts()
        is_emptied = queue.deleted_ms or any(row["generation"] < generation for generation, _ in queue.purges)
        absences = evidence.stores.list_absences((row["uid"], row["generation"], row["shard"]))
        is_dropped = any(one.at_ms > judged_ms and one.inventory.read_ms > row["since_ms"] for one in absences)
        if is_emptied or is_dropped or queue.find_missing_ms(row["since_ms"], evidence) or row["first_due_ms"] is None:
            touched.add(row["file"])
    return sorted(touched)


def _select_censuses(steps: DataFrame, evidence: Evidence) -> DataFrame:
    settled = steps.where(f"{IS_CENSUS} AND at_ms <= {evidence.recorded_ms}")
    return settled.selectExpr(*_SHARD, f"inline(array(from_json(census, '{_CENSUS}')))")


def _select_changed(index: DataFrame, censuses: DataFrame) -> DataFrame:
    """Selects the files with a minute that a census lacks, or lists with another digest."""
    by = ["file", *_SHARD, "window_ms", "digest"]
    groups = aggregate(index, by, "min(lowest) AS lowest", "max(highest) AS highest")
    is_same = "get(one, 0) = string(window_ms) AND (get(one, 2) <=> digest OR coalesce(get(one, 3), '') = '')"
    is_changed = f"start <= highest AND lowest < end AND NOT exists(minutes, one -> {is_same})"
    return groups.join(censuses, _SHARD).where(is_changed).select("file")


def note_counts(index: DataFrame, steps: DataFrame, evidence: Evidence) -> DataFrame:
    """Returns the index with the times at which the censuses among these steps have counted its groups."""
    minutes = _select_censuses(steps, evidence).selectExpr("read_ms", "explode(minutes) AS one")
    counts = aggregate(minutes.selectExpr("read_ms", "get(one, 2) AS digest"), ["digest"], "max(read_ms) AS read_ms")
    return (
        index.join(counts, "digest", "left")
        .withColumn("counted_ms", F.greatest("counted_ms", "read_ms"))
        .drop("read_ms")
    )


def select_first(index: DataFrame) -> DataFrame:
    """Selects the first message of each group, with the columns that show it as waiting."""
    waits = "is_known", "0L AS deliveries", "'' AS fate", "false AS is_passed"
    return index.selectExpr(*LABELS, "shard", "is_fifo", "is_pool", "sequence", "address", *waits)


def select_ages(index: DataFrame, now_ms: int) -> DataFrame:
    """Selects how many `messages` have waited for each `latency_ms`. It takes those of a group to have come due at a
    few evenly spaced times between the first and the last."""
    groups = index.where("is_known").selectExpr("*", f"least(waiting, {_AGES_A_GROUP}) AS parts")
    due_ms = "(first_due_ms + (last_due_ms - first_due_ms) * part DIV greatest(parts - 1, 1))"
    ages = groups.selectExpr("*", "explode(sequence(0, parts - 1)) AS part").selectExpr(
        *LABELS,
        f"{measure_age(due_ms, now_ms)} AS latency_ms",
        "waiting * (part + 1) DIV parts - waiting * part DIV parts AS messages",
    )
    return ages.where("latency_ms IS NOT NULL")


def select_sightings(index: DataFrame) -> DataFrame:
    """Selects when each group was last seen, as rows of a `Sighting`."""
    return index.selectExpr("account", "queue", "incarnation", "greatest(since_ms, counted_ms) AS seen_ms")


def select_unfinished(index: DataFrame) -> DataFrame:
    """Selects the send of the first message of each FIFO group, as a step of its timeline."""
    sent = f"'{EventName.SENT}' AS event", "since_ms AS time_ms", "true AS is_send", "false AS is_closed"
    return index.where("is_fifo AND is_known").selectExpr(*QUEUE, "generation", "tenant", "address", "sequence", *sent)


def read_files(index: DataFrame, folder: str, names: Sequence[str]) -> DataFrame:
    """Reads the parked steps in these files of the backlog, with the times of their last counts from the index."""
    steps = index.sparkSession.read.schema(STEPS).parquet(*(escape_glob(f"{folder}/{name}") for name in names))
    counts = aggregate(index.where(F.col("file").isin(*names)), ["digest"], "max(counted_ms) AS counted_ms")
    steps = steps.join(F.broadcast(counts), F.expr(f"event = '{COUNTED}' AND md5 = digest"), "left")
    return steps.withColumn("at_ms", F.greatest("at_ms", "counted_ms")).select(*STEPS.names)


def remove_files(folder: str, names: Sequence[str]) -> None:
    """Removes these files of the backlog, and the directories that have no others. Idempotent."""
    for name in names:
        files.remove(f"{folder}/{name}")
    for part in {f"{folder}/{dirname(name)}" for name in names}:
        if files.exists(part) and not files.find(escape_glob(part) if files.is_url(part) else part, "*.parquet"):
            files.remove(part)
