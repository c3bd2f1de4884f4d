"""Lets the streaming audit correct its results when information arrives late. It reopens closed messages, whose results
seemed final, so that a batch judges them again. A step is one event from the journal, and a settled time is one that
was already judged. Each cause on the left reopens the messages on the right:

    a step of a closed message          that message: a late file, a second delete, a resurrection, a retry
    a gap or fault of a settled time    the messages with a finding that it may change
    a late file                         the FIFO messages of its time too, since each may have overtaken another;
                                        and those purged or expired since, which its censuses may show lost

The table `messages` holds their steps. Their rows leave the tables, and their counts are subtracted.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from pyspark.sql import DataFrame

from cqs.model.ids import first_at, text_of
from cqs.model.invocation import WINDOW_MS
from spark_jobs.checks.accounts import IS_NOTABLE, select_findings, with_times
from spark_jobs.checks.evidence import WRITE_MS_MAX
from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.checks.findings import FINDINGS
from spark_jobs.checks.messages import add_steps
from spark_jobs.checks.retries import pair_copies
from spark_jobs.checks.waits import WAITS
from spark_jobs.common.staging import aggregate, materialize, to_spark, union_all
from spark_jobs.journal.integrity import NEVER_MS, FileSummary
from spark_jobs.journal.tables import DEFAULTS, EVENTS, MISSING, select_steps, sent_at_ms
from spark_jobs.stream.checkpoint import StateMetadata
from spark_jobs.stream.tables import ADDRESS_MS, TableChanges, name_partition

Span = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Reopened:
    """Holds the closed messages that a batch judges again, with the findings that they had."""

    messages: DataFrame
    findings: DataFrame

    def select_steps(self) -> DataFrame:
        """Selects the messages' steps. It adds a step that says when a missing message was found missing, because the
        server's record that showed this has since been merged with later records."""
        is_noted = f"exists(steps, step -> step.event = '{MISSING}' AND step.at_ms = missing_ms)"
        missing = self.messages.where(f"missing_ms IS NOT NULL AND NOT {is_noted}")
        reminders = missing.selectExpr("address", "uid", f"'{MISSING}' AS event", "missing_ms AS at_ms")
        return union_all(self.messages.selectExpr("inline(steps)"), reminders)


def list_changed_times(then: StateMetadata, now: StateMetadata) -> list[Span]:
    """Lists the settled times whose gaps, doubts or faults are no longer what they were."""

    def describe(state: StateMetadata) -> set[tuple[int, int, object]]:
        spans: list[tuple[int, int, object]] = [(one.from_ms, one.until_ms, one.text) for one in state.list_doubts()]
        spans += [(one.from_ms, one.until_ms, (one.kind, one.shards)) for one in state.faults]
        return {(start, min(end, then.settled_ms), what) for start, end, what in spans if start <= then.settled_ms}

    return [(start, end) for start, end, _ in describe(then) ^ describe(now) if end > then.forgotten_ms]


def read_censuses(tables: TableChanges, from_ms: int, until_ms: int) -> DataFrame:
    """Reads the censuses of that time again from the table `events`, as steps, for the messages of a late file."""
    events = tables.read("events", to_spark(EVENTS), tables.list_partitions("events", from_ms, until_ms))
    return select_steps(events.where(f"census != '' AND at_ms BETWEEN {from_ms} AND {until_ms}").fillna(DEFAULTS))


def pair_new_copies(
    tables: TableChanges, events: DataFrame, new: Sequence[FileSummary], earlier: Sequence[FileSummary], skew_ms: int
) -> DataFrame | None:
    """Returns the steps that link the sends among the `events` of the `new` files to their other attempts, which may be
    in the table `events` by now. It returns None, and costs no job, unless a retry was stored at about that time."""
    active = [one for one in new if one.active_ms]
    first_ms = min((one.first_ms for one in active), default=NEVER_MS)
    if not any(one.retried_ms and first_ms <= one.retried_ms + WRITE_MS_MAX + skew_ms for one in (*new, *earlier)):
        return None
    from_ms = max(0, first_ms - WINDOW_MS - skew_ms)
    old = tables.read("events", to_spark(EVENTS), tables.list_partitions("events", from_ms))
    old = old.where(f"invocation != 0 AND at_ms BETWEEN {from_ms} AND {max(one.last_ms for one in active) + WINDOW_MS}")
    both = union_all(old.selectExpr("*", "false AS is_new"), events.selectExpr("*", "true AS is_new"))
    return pair_copies(both.fillna(DEFAULTS), f"{tables.output}/stage")


def select_unknown(steps: DataFrame, then: StateMetadata) -> DataFrame:
    """Selects the addresses from a settled time that have only new steps, and so may be of closed messages."""
    is_new = "coalesce(is_new, false)"
    old = steps.where(f"address != '' AND address < '{text_of(first_at(max(then.settled_ms, 0) + 1))}'")
    return aggregate(old, ["address"], f"min({is_new}) AS is_unknown").where("is_unknown").select("address")


def reopen(
    tables: TableChanges,
    steps: DataFrame,
    then: StateMetadata,
    changed: Sequence[Span],
    late: Sequence[Span],
    stage: str,
) -> Reopened | None:
    """Takes the closed messages that need judging again out of the tables, and returns them, or None without any.
    `steps` are the batch's, new or not, and `late` the times of late files."""
    wanted = select_unknown(steps, then)
    if changed:
        found = tables.read("findings", to_spark(FINDINGS), tables.list_partitions("messages"))
        found = found.where(f"({IS_NOTABLE} OR cause != '') AND found_ms >= {min(changed)[0] - HOUR_MS}")
        wanted = union_all(wanted, found.selectExpr("explode(array_remove(array(address, other), '')) AS address"))
    times = [ms or 0 for (ms,) in wanted.selectExpr(f"{sent_at_ms()} DIV {HOUR_MS} * {HOUR_MS}").distinct().collect()]
    hours, schema = set(map(name_partition, times)), to_spark(add_steps())
    if late:
        from_ms, until_ms = min(late)[0], max(end for _, end in late)
        hours |= tables.list_partitions("messages", from_ms - HOUR_MS, until_ms)
        is_removed = f"fate NOT IN ('deleted', 'moved') AND ended_ms >= {from_ms}"
        is_near = f"(is_fifo AND last_ms >= {from_ms} OR {is_removed}) AND window_ms <= {until_ms}"
        wanted = union_all(wanted, tables.read("messages", schema, hours).where(is_near).select("address"))
    if not hours:
        return None
    # The addresses alone find the files, so that only those are read whole.
    names = tables.give_up("messages", hours, wanted := materialize(wanted, f"{stage}/wanted"))
    if not names:
        return None
    rows = tables.read_files(schema, names)
    messages = materialize(rows.join(wanted, "address", "left_semi"), f"{stage}/reopened")
    tables.append("messages", with_times(rows.join(wanted, "address", "left_anti")).drop("timeline"))
    found = tables.read_files(to_spark(FINDINGS), tables.give_up("findings", hours, messages))
    tables.append("findings", select_findings(found.join(messages, "address", "left_anti")))
    if names := tables.give_up("waits", hours, messages):
        others = tables.read_files(to_spark(WAITS), names).join(messages, "address", "left_anti")
        tables.append("waits", others.select(WAITS.names), ADDRESS_MS)
    return Reopened(messages, materialize(found.join(messages, "address", "left_semi"), f"{stage}/retracted"))
