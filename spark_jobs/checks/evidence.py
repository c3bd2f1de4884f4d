"""Decides whether a finding, such as a message that seems lost, is a violation. The evidence for that is everything
known besides the message's own events: above all the servers' faults, and the gaps, in which the journal lacks events.

A finding rests on the events of some period, and only a gap in that period can excuse it:

    ── a sent ── a is gone ── b sent ──┬─── gap ───┬── c sent ── b and c are gone ──►     a, c: lost    b: undecided
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from cqs.telemetry.audit.faults import Fault, Redelivery
from cqs.telemetry.audit.statement import Status
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.stores import Stores
from spark_jobs.checks.window import Window
from spark_jobs.journal.integrity import CHANGED, NEVER_MS, FileSummary, Gap, GapKind
from spark_jobs.journal.pruning import RETENTION_MS

LOGGED_LATE_MS = 10_000
"""The longest time between a message leaving the store and its delete, move or expiry being logged."""
WRITE_MS_MAX = 30_000
"""A write with an unknown outcome may still take effect this long after it was recorded."""
ALWAYS_STORED_MS = RETENTION_MS - 3_600_000
"""Every store keeps messages at least this long, whatever the clocks of its nodes say."""
CLOCKS, MISSING_NODE = "a difference between clocks", "the absence of a node's journal"
_SELF_EVIDENT = {Kind.CORRUPTED, Kind.RESURRECTED, Kind.POPPED_TWICE, Kind.STORED_CORRUPTED}
_GAPS = ("gap", "kill", "crash")
_EXCUSED = {
    **dict.fromkeys(_GAPS, set(Kind) - _SELF_EVIDENT),
    "damage": set(Kind),
    "node": set(Kind) - _SELF_EVIDENT - {Kind.NOT_SENT},
    "clock": {Kind.RESURRECTED, Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS},
}
DoubtKind = Literal["gap", "kill", "crash", "damage", "node", "clock"]


class Doubt(NamedTuple):
    """Describes a time for which the journal may be wrong. A missing node and differing clocks are only inferred."""

    kind: DoubtKind
    text: str
    from_ms: int
    until_ms: int

    @property
    def is_gap(self) -> bool:
        return self.kind not in ("node", "clock")


class Judgement(NamedTuple):
    """Holds the status of a finding, and the fault or gap that explains it or leaves it undecided."""

    found_ms: int
    status: Status
    cause: str = ""
    cause_ms: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """Holds what is known besides a message's own events, such as gaps and faults, and judges findings by it."""

    began_ms: int = 0
    """When the journal began."""
    forgotten_ms: int = -1
    """The streaming audit may no longer have the earlier events of messages that were sent until this time."""
    dropped_ms: int = 0
    """The store may have dropped by itself what was sent before this."""
    settled_ms: int = NEVER_MS
    """Files that are still to come may explain what was found after this."""
    recorded_ms: int = NEVER_MS
    """Servers record what the store holds or lacks. Only records made until this time count."""
    counted_ms: int = NEVER_MS
    """Those records show every message that left the store before this time, if the servers take censuses."""
    stores: Stores = field(default_factory=Stores)
    read_ms: int = NEVER_MS
    """When the store was read, or the queues were drained."""
    skew_ms: int = 0
    has_store: bool = False
    is_drained: bool = False
    is_live: bool = False
    """Whether the servers may still be running, and so may yet show what becomes of a message that has not ended."""
    window: Window | None = None
    doubts: Sequence[Doubt] = ()
    faults: Sequence[Fault] = ()

    @property
    def has_census(self) -> bool:
        return self.counted_ms < NEVER_MS

    def judge(self, kind: Kind, since_ms: int, found_ms: int, delivery: Redelivery | None = None) -> Judgement:
        """Judges an apparent violation that rests on the events between both times. Faults explain only deliveries.
        So does a crash that left a gap, in which a consumer may have made the message visible."""
        for fault in reversed(self.faults):
            if delivery and fault.allows(delivery, self.skew_ms):
                return Judgement(found_ms, Status.EXPLAINED, fault.describe(), fault.from_ms)
        if found_ms > self.settled_ms and kind not in (Kind.CORRUPTED, Kind.POPPED_TWICE):
            return Judgement(found_ms, Status.PENDING)
        for doubt in self.doubts:
            if kind in _EXCUSED[doubt.kind] and self._touches(doubt, since_ms, found_ms):
                is_fault = delivery and kind is not Kind.RESURRECTED and doubt.kind == "crash"
                status = Status.EXPLAINED if is_fault else Status.UNDECIDED
                return Judgement(found_ms, status, doubt.text, doubt.from_ms if doubt.is_gap else 0)
        return Judgement(found_ms, Status.VIOLATION)

    def has_gap(self, sent_ms: int) -> bool:
        """Returns whether a send of that time may be among missing events, since the journal began."""
        gaps = (doubt for doubt in self.doubts if doubt.kind in _GAPS)
        is_known = self.began_ms <= sent_ms and self.forgotten_ms < sent_ms
        return is_known and any(self._touches(gap, sent_ms, sent_ms) for gap in gaps)

    def find_began_ms(self, incarnation: str) -> int:
        """Returns since when the journal has the sends to that incarnation's store."""
        return max(self.began_ms, self.stores.find_began_ms(incarnation))

    def may_lack_sends(self, incarnation: str, from_ms: int, until_ms: int) -> bool:
        """Returns whether a message of that incarnation's store from between these times may have no recorded send."""
        gaps = (doubt for doubt in self.doubts if doubt.kind in _GAPS)
        is_older = from_ms < self.find_began_ms(incarnation) + self.skew_ms
        return is_older or any(self._touches(gap, from_ms, until_ms) for gap in gaps)

    def list_boundaries(self) -> list[int]:
        """Lists the times across which a later record of the oldest message can't stand for an earlier one."""
        times = {
            doubt.from_ms - self.skew_ms - LOGGED_LATE_MS for doubt in self.doubts if doubt.from_ms > self.forgotten_ms
        }
        return sorted(times | {self.window.since_ms if self.window else 0})

    def _touches(self, doubt: Doubt, since_ms: int, until_ms: int) -> bool:
        return since_ms <= doubt.until_ms + self.skew_ms and doubt.from_ms - self.skew_ms - LOGGED_LATE_MS <= until_ms


def list_doubts(gaps: Iterable[Gap], summaries: Iterable[FileSummary]) -> list[Doubt]:
    """Lists the times of these gaps, and those in which a server sampled its messages."""
    spans: dict[tuple[str, str], list[int]] = {}
    for file in summaries:
        if file.sampled > 1:
            spans.setdefault((file.node, file.incarnation), []).extend((file.first_ms, file.last_ms))
    doubts = [Doubt("gap", f"the sampled journal of {node}", min(ms), max(ms)) for (node, _), ms in spans.items()]
    for gap in gaps:
        is_end = gap.kind in (GapKind.NO_END, GapKind.NO_LAST)
        kind: DoubtKind = "damage" if gap.kind in CHANGED else "crash" if gap.is_crash else "kill" if is_end else "gap"
        text = f"the crash of {gap.node}" if gap.is_crash else f"a gap in the journal of {gap.node or 'some server'}"
        doubts.append(Doubt(kind, text, max(gap.from_ms or 0, 0), gap.until_ms or NEVER_MS))
    return sorted(set(doubts), key=lambda doubt: (doubt.from_ms, doubt))
