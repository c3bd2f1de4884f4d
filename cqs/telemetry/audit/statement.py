"""The audit's result, called a statement: until when every message is accounted for, with a verdict for each minute. It
is the field `statement` of `figures.json` and `report.json`.

The Spark jobs write it, and the report and the console show it. Times are in ms since the epoch. Fields may be added.
"""

from enum import StrEnum
from typing import Literal

import msgspec

WINDOW_MS = 60_000
"""A message belongs to the window of this length in which it was sent."""

DEFAULT_TITLE = "audit"
"""The title of a batch audit that was given none."""
MISSING_FILE = "missing.csv"
"""The file beside a batch audit's report that lists all lost and undecided messages, if there are any."""

WindowVerdict = Literal["proven", "pending", "unproven", "violated"]
"""The verdicts on a window, from best to worst. A window is pending until the journals of all servers have passed its
end."""


class Status(StrEnum):
    """Tells what a finding means for the verdict, worst first."""

    VIOLATION = "violation"
    UNDECIDED = "undecided"
    """It is a violation, unless something that the journal lacks explains it."""
    EXPLAINED = "explained"
    """The guarantees allow it at a fault that did happen."""
    PENDING = "pending"
    """It is too recent to judge: files that are still to come may explain it."""
    OPEN = "open"
    """The message has not ended, and nothing shows that it is gone."""
    ALLOWED = "allowed"


def name_kind(kind: str) -> str:
    """Returns what texts call a kind of finding. Tables and metrics keep a released name for an undecided loss."""
    return "undecided loss" if kind == "perhaps ended" else kind


class Counts(msgspec.Struct, frozen=True, kw_only=True):
    """Counts what became of some messages. Each one that was `sent` is `ended`, `open`, `lost` or `undecided`."""

    sent: int = 0
    """Messages that were sent or moved in, and those without a recorded send that a census listed, or that were seen
    after a fault."""
    ended: int = 0
    open: int = 0
    lost: int = 0
    undecided: int = 0
    """Also counts deliveries that are undecided, and messages whose send is missing."""
    duplicates: int = 0
    """Deliveries after a message's first, for any reason."""
    explained: int = 0
    """Deliveries that a fault explains."""
    violations: int = 0
    """Broken guarantees other than losses."""


class Window(Counts, frozen=True, kw_only=True):
    """Counts the messages of all queues that were sent from `from_ms` on, and before `until_ms`."""

    from_ms: int
    until_ms: int
    verdict: WindowVerdict


class Incident(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a fault that a server recorded, or a time in which the journal lacks events."""

    text: str
    """A noun phrase that names no queue, such as "the loss of redis-1"."""
    from_ms: int
    until_ms: int
    is_gap: bool = False


class Example(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a finding about one message, which was sent in the window that begins at `window_ms`."""

    window_ms: int
    status: Status
    kind: str
    account: str = ""
    queue: str = ""
    message_id: str = ""
    address: str = ""
    at_ms: int = 0
    found_ms: int = 0
    """The time of the event that shows it, or 0 if that is unknown."""
    cause: str = ""
    """The `text` of the incident that explains it, or leaves it undecided."""
    detail: str = ""

    @property
    def is_loss(self) -> bool:
        return self.status is Status.VIOLATION and self.kind in ("lost", "not received", "corrupted")


class Sighting(msgspec.Struct, frozen=True, kw_only=True):
    """Says until when all open messages of a queue that one incarnation reported are known to have existed."""

    account: str
    queue: str
    incarnation: str
    seen_ms: int


class Statement(Counts, frozen=True, kw_only=True):
    """Holds the audit's answer: until when every message is accounted for, and how."""

    text: str
    """The answer in one line. It names servers, but no queue or account."""
    from_ms: int
    until_ms: int
    """The time until which every message is accounted for, or 0 if there is none yet."""
    judged_ms: int = 0
    """The time until which the events are judged, or 0 if unknown. `until_ms` also waits for the census."""
    windows: tuple[Window, ...] = ()
    """The windows in order of time. A window without a message or a gap is left out. Windows older than a day are
    merged into hours."""
    incidents: tuple[Incident, ...] = ()
    omitted_incidents: int = 0
    """How many earlier incidents are left out, to limit the list."""
    examples: tuple[Example, ...] = ()
    """A limited number of findings, worst first. The table `findings` has them all."""
    unseen: tuple[Sighting, ...] = ()
    """A limited number of the queues whose open messages lack recent evidence, those seen longest ago first."""
