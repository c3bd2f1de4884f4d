"""Decides which figures, findings and gaps in the journal belong to an audit's window. The window is the period that
`--since` and `--until` select, and lets an audit judge servers that are still running.

                 since                      until                the store is read            needed
    ───────────────┼──────────────────────────┼──────────────────────┼──────────┼───────────────┼────►
    may explain    │ judged                   │ explains; not judged            └── margin ─────┘

A running server has not closed its file. That is no gap if its lines extend to `needed`: everything that it logged
before its latest line is written, and an idle server logs signs of life. A server that was killed proves nothing
between its last line and its next start.

Events missing within the window are a gap: nothing is proven. Events missing before or after it may explain an apparent
violation in it, and otherwise do not matter.

The store is read first, then the journals, up to a margin later: by then, deletes made before the store was read are
logged.

What belongs to the window:

    figures      messages sent in the window, whenever they were received or ended
    findings     about a message    sent in the window; or sent before it, with an event in the window
                 about a delivery   made in the window
                 about a publish    acknowledged in the window, whenever its copies were sent
                 about the store    of messages sent, or ended, before the end of the window: the current state

A message that was sent before the window and is gone, without an event in it, was lost in the window or before.
"""

from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import Enum

from cqs.telemetry.audit.statement import Status
from cqs.util.plural import counted
from spark_jobs.checks.findings import Finding, Kind, Totals
from spark_jobs.journal.integrity import Gap, Integrity
from spark_jobs.journal.pruning import EVERYTHING, TimeRange


class _Position(Enum):
    WITHIN = "within"
    BEFORE = "before"
    AFTER = "after"


@dataclass(frozen=True, slots=True)
class Window:
    """Describes the period that an audit judges. Both ends are inclusive, and a `since_ms` of 0 means the beginning of
    the journal."""

    since_ms: int
    until_ms: int
    needed_ms: int
    """The time up to which the journals must be complete, so that nothing missing from them can explain a finding."""
    skew_ms: int = 0
    """How far clocks may differ."""
    reach: TimeRange = EVERYTHING
    """The longer period whose events can affect the window's result."""

    def classify_gaps(self, integrity: Integrity) -> Integrity:
        """Keeps the gaps that touch the window; separates those before and after it that may explain a finding."""
        gaps, before, after = (
            [gap for gap in integrity.gaps if self._position_of(gap) is place] for place in _Position
        )
        return replace(integrity, gaps=gaps, before=before, after=after)

    def _position_of(self, gap: Gap) -> _Position | None:
        """Returns where the gap lies relative to the window, or None if it is too early or too late to matter."""
        if gap.until_ms is not None and gap.until_ms + self.skew_ms < self.since_ms:
            return _Position.BEFORE if gap.until_ms + self.skew_ms >= self.reach.from_ms else None
        if gap.from_ms is None or gap.from_ms - self.skew_ms <= self.until_ms:
            return _Position.WITHIN
        return _Position.AFTER if gap.from_ms - self.skew_ms <= self.needed_ms else None

    def begun_with(self, began_ms: int) -> Window:
        """Returns the window limited to the time since the journal began: nothing before that is logged, or missing."""
        return replace(self, since_ms=max(self.since_ms, min(began_ms, self.until_ms)))

    def __contains__(self, time_ms: int) -> bool:
        return self.since_ms <= time_ms <= self.until_ms

    def __str__(self) -> str:
        return f"from {format_utc(self.since_ms)} until {format_utc(self.until_ms)}"

    def describe(self, totals: Totals) -> str:
        """Says what became of its messages, in a sentence."""
        if not totals.acknowledged:
            return f"{self}: 0 messages sent; those sent after that need a later audit"
        ended = totals.deleted + totals.ended_otherwise
        waiting = totals.acknowledged - ended - (totals.of(Kind.LOST) - totals.lost_older)
        sent = counted(totals.acknowledged - totals.moved_in, "message")
        moved = f" and {totals.moved_in} moved in from another queue" if totals.moved_in else ""
        return f"{self}: {sent} sent{moved}, {ended} ended, {waiting} not settled yet"

    def describe_unread(self, files: int) -> str:
        """Says in a sentence how many files were not read, and why."""
        parts = [f"before {format_utc(self.reach.from_ms)}"] * (self.reach.from_ms > 0)
        parts += [] if self.reach.until_ms is None else [f"after {format_utc(self.reach.until_ms)}"]
        return f"{counted(files, 'file was', 'files were')} not read: what happened {' or '.join(parts)} can't matter"


def format_utc(ms: int) -> str:
    """Formats a time to the second in ISO 8601, or as a number of ms if there is no such date."""
    try:
        return f"{datetime.fromtimestamp(ms // 1_000, UTC):%Y-%m-%dT%H:%M:%SZ}"
    except ValueError, OverflowError, OSError:
        return f"{ms} ms"


_DATED_BY_SEND = (Kind.LOST, Kind.PERHAPS_ENDED, Kind.NOT_RECEIVED, Kind.NOT_DUE, Kind.SENT_AGAIN, Kind.LOST_TO_POP)
"""Their time is that of the send; for others, the address contains it."""
_OF_A_MESSAGE = (Kind.DUPLICATE, Kind.NOT_RECEIVED, Kind.NOT_DUE, Kind.SENT_AGAIN, Kind.ORPHAN, Kind.OLDER)
_OF_AN_ACTIVE_MESSAGE = (Kind.LOST, Kind.PERHAPS_ENDED, Kind.CORRUPTED, Kind.POPPED_TWICE, Kind.LOST_TO_POP)
_OF_AN_UNSENT_MESSAGE = (Kind.UNEXPECTED, Kind.NEVER_STORED)
_OF_A_DELIVERY = (Kind.RESURRECTED, Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS)


def is_within(window: Window | None, time_ms: str = "at_ms") -> str:
    """Returns the SQL condition that the column `time_ms` lies in the window. Without a window it is always true."""
    return "true" if window is None else f"{time_ms} BETWEEN {window.since_ms} AND {window.until_ms}"


def restrict_finding(found: Finding, window: Window, address_ms: int, *, is_active: bool) -> Finding | None:
    """Returns the finding as it counts in the window, if it does. `is_active`: its message has an event in it."""
    kind, at_ms = found.kind, found.at_ms or address_ms
    sent_ms = at_ms if kind in _DATED_BY_SEND else address_ms
    is_older, is_in_time = sent_ms < window.since_ms, sent_ms <= window.until_ms
    if kind in (Kind.LOST, Kind.PERHAPS_ENDED) and is_older and not is_active:
        if found.found_ms > window.until_ms:  # Only the store shows it, and not when it happened.
            return found._replace(kind=Kind.EARLIER, status=Status.UNDECIDED)
        return found if found.found_ms in window else None
    counts = (
        kind in _OF_A_MESSAGE and sent_ms in window,
        kind in _OF_AN_ACTIVE_MESSAGE and is_in_time and (is_active or not is_older),
        kind in _OF_AN_UNSENT_MESSAGE and not is_older and at_ms in window,
        kind in (*_OF_A_DELIVERY, Kind.NOT_SENT) and at_ms in window,
        kind is Kind.STORED_CORRUPTED and is_in_time,
        kind is Kind.STILL_STORED and at_ms <= window.until_ms,
        kind is Kind.EARLIER,
    )
    return found if any(counts) else None


def format_exactly(ms: int) -> str:
    """Formats a time for a finding's detail: 2026-09-21 22:40:00.250 UTC."""
    return format_utc(ms).replace("T", " ").replace("Z", f".{ms % 1_000:03} UTC")
