"""Does an audit's bookkeeping: counts messages by window and findings by cause, and selects the rows of the published
tables. A message's window is the minute in which it was sent. A finding is one thing that a check has found about it.

All counts can be added and subtracted, so the streaming audit corrects them by what a batch has changed.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.telemetry.audit.statement import WINDOW_MS, Counts, Example, Sighting, Status, WindowVerdict
from spark_jobs.checks.evidence import Doubt
from spark_jobs.checks.figures import DUPLICATES, add_up
from spark_jobs.checks.findings import FINDINGS, LOSSES, kind_in
from spark_jobs.common.staging import aggregate, timestamp_of, union_all
from spark_jobs.journal.tables import QUEUE, to_arrow

COUNTS = Counts.__struct_fields__
WINDOW = [*QUEUE, "window_ms"]
WINDOWS = to_arrow({"account": str, "queue": str} | dict.fromkeys(("uid", "window_ms", *COUNTS), int))
IS_NOTABLE = f"status NOT IN ('{Status.OPEN}', '{Status.ALLOWED}')"
"""The SQL condition that a finding is a violation, may be one, or is explained by a fault."""
EXAMPLES_A_STATUS = 250
SIGHTINGS_A_SERVER = 20
_WINDOW_START = f"{timestamp_of('window_ms')} AS window_start"


@dataclass(frozen=True, slots=True)
class Period:
    """Describes the time that an audit accounts for, and the journal's gaps in it."""

    from_ms: int
    until_ms: int
    """Every message is accounted for until this time."""
    is_final: bool
    """Whether no more events are expected for the period's last window."""
    gaps: Sequence[Doubt]
    judged_ms: int = 0
    unseen: Sequence[Sighting] = ()
    """`judged_ms` and `unseen` are as in `cqs.telemetry.audit.statement.Statement`."""

    def judge(self, from_ms: int, wrong: int, undecided: int, length_ms: int = WINDOW_MS) -> WindowVerdict:
        """Returns the verdict of a window with this many losses or violations, and undecided messages."""
        if wrong:
            return "violated"
        if undecided or any(gap.from_ms < from_ms + length_ms and from_ms <= gap.until_ms for gap in self.gaps):
            return "unproven"
        is_covered = self.is_final or from_ms + length_ms <= self.until_ms
        return "proven" if is_covered and self.until_ms > self.from_ms else "pending"


def count_windows(messages: DataFrame, found: DataFrame | None, by: Sequence[str] = WINDOW) -> DataFrame:
    """Returns the counts of each queue and window, as WINDOWS. A message is lost or undecided at most once. Without
    `found`, the counts of findings are left out."""
    is_wrong, is_loss = f"status = '{Status.VIOLATION}'", kind_in(*LOSSES)
    states = [f"int(state = '{name}') AS {name}" for name in ("ended", "open")]
    own = messages.selectExpr(
        *by, "int(coalesce(is_followed, is_known)) AS sent", *states, f"{DUPLICATES} AS duplicates"
    )
    if found is None:
        return aggregate(own, by, *add_up(("sent", "ended", "open", "duplicates")))
    noted = aggregate(
        found.where(IS_NOTABLE),
        [*by, "address"],
        f"int(max({is_wrong} AND {is_loss})) AS lost",
        f"int(max(status = '{Status.UNDECIDED}')) AS undecided",
        f"count_if(status = '{Status.EXPLAINED}') AS explained",
        f"count_if({is_wrong} AND NOT {is_loss}) AS violations",
    )
    return add_windows(own, noted, by=by)


def add_windows(*parts: DataFrame, by: Sequence[str] = WINDOW) -> DataFrame:
    """Adds up counts of windows, and leaves out those that come to nothing."""
    return aggregate(union_all(*parts), by, *add_up(COUNTS)).where(" OR ".join(f"{name} != 0" for name in COUNTS))


def count_causes(found: DataFrame) -> DataFrame:
    """Returns the notable findings as rows of a `Tally`."""
    sums = "sum(amount) AS count", "min(found_ms) AS first_ms", "max(found_ms) AS last_ms"
    return aggregate(found.where(IS_NOTABLE), ["status", "kind", "cause", "cause_ms"], *sums)


def choose_examples(messages: DataFrame, found: DataFrame) -> DataFrame:
    """Returns some open messages and settled findings of the latest windows, as rows of an `Example`."""
    still_open = messages.where("state = 'open'").selectExpr(
        *(*WINDOW, "address", "message_id", "sent_ms AS at_ms", f"'{Status.OPEN}' AS status"),
        "if(deliveries = 0, 'waiting', 'received, and not ended') AS kind",
    )
    rows = union_all(found.where(f"{IS_NOTABLE} AND status != '{Status.PENDING}'"), still_open)
    rows = rows.selectExpr("*", "row_number() OVER (PARTITION BY status, window_ms ORDER BY address) AS place")
    rows = rows.where(f"place <= 200 AND (place <= 20 OR status = '{Status.VIOLATION}')")
    rows = rows.selectExpr("*", "row_number() OVER (PARTITION BY status ORDER BY window_ms DESC, address) AS rank")
    return rows.where(f"rank <= {EXAMPLES_A_STATUS}").select(*Example.__struct_fields__).fillna("").fillna(0)


def choose_sightings(messages: DataFrame, *others: DataFrame) -> DataFrame:
    """Returns, as rows of a `Sighting`, the queues of each incarnation whose open messages were not seen for longest.
    `others` are further rows to choose from."""
    rows = union_all(messages.where("state = 'open'").select(*Sighting.__struct_fields__), *others)
    rows = aggregate(rows.fillna(""), ["incarnation", "account", "queue"], "min(seen_ms) AS seen_ms")
    rows = rows.selectExpr(
        "*", "row_number() OVER (PARTITION BY incarnation ORDER BY seen_ms, account, queue) AS place"
    )
    return rows.where(f"place <= {SIGHTINGS_A_SERVER}").drop("place")


def select_verdicts(windows: DataFrame, period: Period) -> DataFrame:
    """Returns the rows of the table `verdicts`."""
    verdict = F.udf(lambda *row: period.judge(*row), useArrow=False)(
        "window_ms", F.expr("lost + violations"), "undecided"
    )
    return windows.withColumn("verdict", verdict).selectExpr(_WINDOW_START, *WINDOW, "verdict", *COUNTS)


def with_times(messages: DataFrame) -> DataFrame:
    """Adds the timestamps of the table `messages`."""
    times = [f"{timestamp_of(f'{name}_ms')} AS {name}_at" for name in ("sent", "first_received", "ended")]
    return messages.selectExpr(_WINDOW_START, *times, "*")


def select_findings(found: DataFrame) -> DataFrame:
    """Returns the rows of the table `findings`."""
    return found.selectExpr(*FINDINGS.names, f"{timestamp_of('at_ms')} AS time", _WINDOW_START)
