"""Lays out the audit's result (a `Statement`) as a time line, for the console and the report. It performs no I/O.

A time line has a few columns of equal length. The audit gives a verdict on each window, which holds the messages sent
in one minute or hour. A column has the worst verdict of its windows, so one bad minute in a month fills a whole column.

                            ▼      accounted for until here
    [✓] [✓] [✕] [ ] [?] [✓!] […]   verdicts; ! = a loss was found then
    ▲1          ▲2+                incidents, by their numbers
    11:40           12:00          ticks
"""

from collections import Counter
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import get_args

import msgspec

from cqs.telemetry.audit.statement import WINDOW_MS, Counts, Example, Incident, Statement, Status, Window, WindowVerdict

COLUMNS_MAX = 36
COLUMNS_PER_TICK = 4
SYMBOLS = {"proven": "✓", "pending": "…", "unproven": "?", "violated": "✕", "idle": "·"}
"""The symbol of each verdict. A period is idle if it is accounted for, and had no messages."""
LEGEND = (
    *(f"{symbol} {verdict}" for verdict, symbol in SYMBOLS.items()),
    "! loss found",
    "▲ incident",
    "▼ accounted for until here",
)
_HOUR_MS, _DAY_MS = 3_600_000, 86_400_000
_STEPS_MS = [minutes * WINDOW_MS for minutes in (1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720)]
_VERDICTS = get_args(WindowVerdict)
_RANKS = {status: rank for rank, status in enumerate(Status)}


class Period(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the part of a statement from `from_ms` on, and before `until_ms`."""

    from_ms: int
    until_ms: int
    verdict: str
    windows: tuple[Window, ...]
    incidents: dict[int, Incident]
    """The period's faults and gaps in the journal, by their numbers in the statement, which count from 1."""
    examples: tuple[Example, ...]
    """The findings about the messages that were sent in the period."""
    found: tuple[Example, ...] = ()
    """The losses of earlier messages that were found in the period."""
    omitted_incidents: int = 0
    """How many incidents the statement leaves out, if some of them may lie in the period."""

    @property
    def listed(self) -> list[Example]:
        return sort_by_queue((*self.examples, *self.found))

    @property
    def counts(self) -> dict[str, int]:
        return {name: sum(getattr(one, name) for one in self.windows) for name in Counts.__struct_fields__}

    @property
    def label(self) -> str:
        return f"{format_period(self.from_ms, self.until_ms)}: {self.verdict}"

    @property
    def summary(self) -> str:
        """Returns the counts that are not zero, in words. `sent` includes moves, so it is called messages."""
        named = [(count, "messages" if name == "sent" else name) for name, count in self.counts.items()]
        counts = [(count, name.removesuffix("s") if count == 1 else name) for count, name in named]
        text = ", ".join(f"{count:,} {name}" for count, name in counts if count) or "No messages"
        return f"{text}. A loss of earlier messages was found" if self.found else text

    @property
    def is_cut(self) -> bool:
        """Returns whether the counts tell of more findings than there are examples."""
        counts, listed = self.counts, Counter(one.status for one in self.examples)
        return (
            listed[Status.VIOLATION] < counts["lost"] + counts["violations"]
            or any(listed[status] < counts[status] for status in (Status.UNDECIDED, Status.EXPLAINED, Status.OPEN))
            or len(self.examples) < counts["duplicates"]
        )


class Column(msgspec.Struct, frozen=True):
    """Places a period on the time line."""

    period: Period
    tick: str
    """The label of the axis, or ""."""
    mark_percent: int | None
    """Where in this column the time that is accounted for ends, if it does."""

    @property
    def symbol(self) -> str:
        return SYMBOLS[self.period.verdict] + "!" * bool(self.period.found)

    @property
    def incident_label(self) -> str:
        """Returns the number of the first incident, with a plus if there are more."""
        numbers = self.period.incidents
        return f"{min(numbers)}{'+' * (len(numbers) > 1)}" if numbers else ""


def select_all(statement: Statement) -> Period:
    """Returns the period that covers the statement, including its pending windows and the times at which losses were
    found."""
    times = [time for one in statement.windows for time in (one.from_ms, one.until_ms)]
    times += filter(None, (statement.from_ms, statement.until_ms))
    times += [one.found_ms + 1 for one in statement.examples if one.is_loss and _is_dated(one)]
    return select_period(statement, min(times, default=0) // WINDOW_MS * WINDOW_MS, max(times, default=0))


def select_period(statement: Statement, from_ms: int, until_ms: int) -> Period:
    """Returns the period between two times, widened to whole windows: a link to a minute outlives its merge into an
    hour."""
    windows = [one for one in statement.windows if one.from_ms < until_ms and one.until_ms > from_ms]
    times = [from_ms, until_ms, *(time for one in windows for time in (one.from_ms, one.until_ms))]
    return _build_period(statement, min(times), max(times))


def lay_out(statement: Statement, period: Period) -> list[Column]:
    """Returns at most COLUMNS_MAX columns that cover the period, and begin at round times."""
    step = _choose_step(period)
    pattern = "%b %d" if step >= 6 * _HOUR_MS else "%b %d %H:%M" if step >= _HOUR_MS else "%H:%M"
    return [
        Column(
            _build_period(statement, start, start + step),
            "" if place % COLUMNS_PER_TICK else format_time(start, pattern),
            100 * (statement.until_ms - start) // step if start < statement.until_ms <= start + step else None,
        )
        for place, start in enumerate(range(period.from_ms // step * step, period.until_ms, step))
    ]


def sort_by_queue(examples: Iterable[Example]) -> list[Example]:
    """Returns the examples, worst first, and those of one status by queue."""
    return sorted(examples, key=lambda one: (_RANKS[one.status], one.account, one.queue, one.window_ms, one.at_ms))


def format_time(ms: int, pattern: str = "%Y-%m-%d %H:%M") -> str:
    """Returns a time in UTC; "?" if it is outside the calendar."""
    try:
        return datetime.fromtimestamp(ms // 1_000, UTC).strftime(pattern)
    except ValueError, OverflowError, OSError:
        return "?"


def format_period(from_ms: int, until_ms: int) -> str:
    """Formats two times, such as "2027-01-01 11:40 to 11:45 UTC"; one if they are in the same minute."""
    start, end = format_time(from_ms), format_time(until_ms)
    if until_ms < from_ms or start == end:
        return f"{start} UTC"
    return f"{start} to {end.removeprefix(format_time(from_ms, '%Y-%m-%d '))} UTC"


def format_found(example: Example) -> str:
    """Formats when a finding was made; "" if that is unknown, as when the audit was only told that queues are empty."""
    return format_time(example.found_ms) if _is_dated(example) else ""


def _is_dated(example: Example) -> bool:
    return example.found_ms > 0 and format_time(example.found_ms) != "?"


def _choose_step(period: Period) -> int:
    has_hours = any(one.until_ms - one.from_ms > WINDOW_MS for one in period.windows)
    for step in _STEPS_MS:
        if (step >= _HOUR_MS or not has_hours) and (period.until_ms - 1) // step - period.from_ms // step < COLUMNS_MAX:
            return step
    return ((period.until_ms - period.from_ms) // (_DAY_MS * (COLUMNS_MAX - 1)) + 1) * _DAY_MS


def _build_period(statement: Statement, from_ms: int, until_ms: int) -> Period:
    windows = tuple(one for one in statement.windows if from_ms <= one.from_ms < until_ms)
    without_windows = "idle" if from_ms < statement.until_ms else "pending"
    return Period(
        from_ms=from_ms,
        until_ms=until_ms,
        verdict=max((one.verdict for one in windows), key=_VERDICTS.index, default=without_windows),
        windows=windows,
        incidents={
            number: one
            for number, one in enumerate(statement.incidents, 1)
            if one.from_ms < until_ms and (one.from_ms >= from_ms or one.until_ms > from_ms)
        },
        omitted_incidents=statement.omitted_incidents * any(from_ms <= one.from_ms for one in statement.incidents[:1]),
        examples=tuple(one for one in statement.examples if from_ms <= one.window_ms < until_ms),
        found=tuple(
            one for one in statement.examples if one.is_loss and one.window_ms < from_ms <= one.found_ms < until_ms
        ),
    )
