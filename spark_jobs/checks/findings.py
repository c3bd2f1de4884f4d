"""Defines the audit's findings and totals. A finding is one thing that a check has found about one message, which it
names by its address, the message's time-ordered id. All checks write findings in the same form, so that counts, verdict
and drill-down use one table. A message has ended if it was deleted, moved, expired or purged."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

import msgspec
from pyspark.sql import DataFrame

from cqs.telemetry.audit.statement import Status
from spark_jobs.journal.tables import to_arrow


class Kind(StrEnum):
    """Names what a check has found about a message. Whether that is a violation depends on the finding's status."""

    DUPLICATE = "duplicate"
    NOT_RECEIVED = "not received"
    NOT_DUE = "not due yet"
    """Not received, but sent or becoming visible only after the last receive from the queue."""
    CORRUPTED = "corrupted"
    UNEXPECTED = "unexpected"
    RESURRECTED = "resurrected"
    POPPED_TWICE = "popped twice"
    HIDDEN_TOO_SHORT = "hidden too short"
    FIFO_ORDER = "fifo order"
    FIFO_TWO_CONSUMERS = "fifo two consumers"
    SENT_AGAIN = "sent again"
    NEVER_STORED = "never stored"
    """A send was answered as a duplicate of a message about which nothing else is known."""
    NOT_SENT = "published but not sent"
    """A publish was acknowledged for a copy that its queue did not get (`spark_jobs.checks.publishes`)."""
    OLDER = "older than the journal"
    """Unexpected, an orphan, never stored or not sent; but its address is from before the journal began."""
    LOST = "lost"
    """Acknowledged, not ended, and not in the store."""
    LOST_TO_POP = "lost to single delivery"
    """Deleted by a pop that a fault kept from answering (`spark_jobs.checks.loss`); no violation."""
    PERHAPS_ENDED = "perhaps ended"
    """Lost or not received, unless it ended without a record (`spark_jobs.checks.loss`)."""
    EARLIER = "open before the window"
    """Sent before the audited window, without an event in it, and not ended: if lost, then in the window or before."""
    ORPHAN = "orphan"
    """In the store, and unknown to the journal."""
    STILL_STORED = "ended but still stored"
    STORED_CORRUPTED = "stored with another checksum"
    VIEWS_DIFFER = "views differ"
    """The clients saw something else than the journal says (`spark_jobs.clients.differences`)."""


class Finding(NamedTuple):
    """Records one thing that a check has found about a message, such as its loss or a duplicate delivery."""

    kind: Kind
    account: str
    queue: str
    uid: int
    tenant: str
    run: str
    address: str
    at_ms: int | None
    amount: int
    detail: str
    message_id: str
    """The id that its sender got, which differs from the address after a move."""
    window_ms: int
    """The start of the minute in which the message was sent."""
    found_ms: int
    """The time of the event that shows it."""
    status: Status
    cause: str = ""
    cause_ms: int = 0
    """The fault or gap that explains it or leaves it undecided, and when that began."""
    other: str = ""
    """The address of the FIFO message that it overtook."""


FINDINGS = to_arrow(Finding)
COLUMNS = FINDINGS.names[: FINDINGS.names.index("message_id")]
"""The columns that the clients' findings have too."""
LOSSES = (Kind.LOST, Kind.NOT_RECEIVED, Kind.CORRUPTED)
"""The kinds of findings that make a message count as lost, if their status is a violation."""
EXAMPLES_MAX = 20
"""How many findings of each kind are kept as examples."""


class Tally(msgspec.Struct, frozen=True):
    """Counts the findings of one status, kind and cause, and notes when the first and the last were found."""

    status: Status
    kind: Kind
    count: int
    cause: str = ""
    cause_ms: int = 0
    first_ms: int = 0
    last_ms: int = 0


def kind_in(*kinds: Kind) -> str:
    """Returns the SQL condition that a finding is of one of these kinds."""
    return f"kind IN ({', '.join(repr(kind.value) for kind in kinds)})"


def select_examples(found: DataFrame, by: str = "kind") -> DataFrame:
    """Returns the earliest EXAMPLES_MAX findings for each value of `by`, by kind and time. Spark applies the limit in
    each partition before it shuffles, so that no task gets all findings of a kind."""
    numbered = found.selectExpr("*", f"row_number() OVER (PARTITION BY {by} ORDER BY at_ms, address) AS place")
    first = numbered.where(f"place <= {EXAMPLES_MAX}").orderBy("kind", "place")
    return first.limit(EXAMPLES_MAX * len(Kind)).drop("place")


@dataclass(frozen=True, slots=True)
class Totals:
    """Holds an audit's counts of messages and findings, summed over all queues."""

    acknowledged: int = 0
    """Messages sent or moved in; M in the formulas."""
    received: int = 0
    deleted: int = 0
    ended_otherwise: int = 0
    """Moved on, expired, purged, or deleted with their queue."""
    duplicates: int = 0
    held: int = 0
    """Received, and not ended."""
    holes: int = 0
    """Messages whose beginning or end is not in the journal."""
    out_of_order: float = 0.0
    displacement: float = 0.0
    found: Mapping[str, int] | None = None
    """Findings by kind."""
    lost_twice: int = 0
    """How often a lost message is counted again for another reason: not received, missing from the store, corrupted."""
    lost_older: int = 0
    """How many of the lost messages were not acknowledged in the window: sent before it, or by an unrecorded send."""
    too_old: int = 0
    """Messages in the window or in the store that were sent before what was read of the journal."""
    skew_ms: int = 0
    """A lower bound of the clock difference, if it exceeds what was allowed for."""
    signs: Mapping[str, int] | None = None
    """Signs that a journal is missing (`spark_jobs.checks.missing_nodes`). It is None if all journals were given, or if
    there is nothing to explain."""
    moved_in: int = 0
    """How many of the acknowledged messages came from another queue. Only a batch audit of a journal counts them."""

    def of(self, kind: Kind) -> int:
        """Returns the number of findings of this kind."""
        return (self.found or {}).get(kind.value, 0)

    @property
    def duplicate_rate(self) -> float:
        """Returns λ, the duplicates per acknowledged message."""
        return self.duplicates / self.acknowledged if self.acknowledged else 0.0
