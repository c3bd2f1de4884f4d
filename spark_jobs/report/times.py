"""The report's times: how they are written, the latencies, and the plots over time."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any

from spark_jobs.audit import Audit
from spark_jobs.checks.tables import ROWS_SHOWN
from spark_jobs.report.html import Series, bars, lines, number
from spark_jobs.report.sources import folder_of, view_section

SPANS_DRAWN_MAX = 2_000
_DAY_MS = 86_400_000
_LATENCY = (
    "The time from a message's send, or the end of its delay, to its first delivery. A message that still waits "
    "counts at its present age. Half of the messages took at most p50, and 99 % at most p99."
)


def render_spans(found: Audit, view: str, faults: Mapping[int, int]) -> str:
    """Renders the plots over time. `faults` counts the injected faults by the start of their span."""
    spans = fill_empty_spans(found.tables["spans"])
    if not spans:
        return ""
    is_long = spans[-1]["from_ms"] - spans[0]["from_ms"] >= _DAY_MS
    labels = [format_time(span["from_ms"])[0 if is_long else 11 :] for span in spans]

    moments = [float(span["from_ms"]) for span in spans]

    def drawn(heading: str, names: Sequence[str]) -> str:
        """A plot of messages received for the first time, where there were any."""
        every = [
            Series(name, [span[name] if span["messages"] else None for span in spans], css)
            for name, css in zip(names, "abc", strict=False)
        ]
        return f"<h3>{heading}</h3>{lines(moments, labels, every)}"

    def counted(heading: str, name: str, values: Sequence[float], css: str) -> str:
        return f"<h3>{heading}</h3>{lines(moments, labels, [Series(name, values, css)])}" if any(values) else ""

    plots = [
        drawn("Send to receive of the messages received, ms", ["p50", "p95", "p99"]),
        counted("Messages received", "messages", [span["messages"] for span in spans], "a"),
        counted("Duplicates", "duplicates", [span["again"] for span in spans], "b"),
        counted("Injected faults", "faults", [faults.get(span["from_ms"], 0) for span in spans], "c"),
        drawn("Displacement, places", ["displacement"]) if any(span["displacement"] for span in spans) else "",
    ]
    is_cut = len(found.tables["spans"]) == ROWS_SHOWN
    more = f" The first {ROWS_SHOWN} spans with deliveries; all are in {folder_of(view, 'spans')} beside this page."
    steps = {later - earlier for earlier, later in pairwise(moments)}
    apart = f" The points are {number(min(steps) / 1_000)} s apart." if len(steps) == 1 else ""
    note = f"<p>Times are UTC.{apart}{more if is_cut else ''}</p>"
    return view_section("Over time", view, note + "".join(plots))


def format_time(ms: int) -> str:
    """Formats a time in UTC, or as a number of ms if there is no such date, as in a damaged line."""
    try:
        return datetime.fromtimestamp(ms / 1_000, UTC).strftime("%Y-%m-%d %H:%M:%S")
    except ValueError, OverflowError, OSError:
        return f"{ms} ms".rjust(19)


def format_moment(ms: int | None) -> str:
    """Formats a time to the millisecond, with its zone; None and 0 are unknown."""
    if not ms:
        return "unknown"
    text = format_time(ms).strip()
    return text if text.endswith("ms") else f"{text}.{ms % 1_000:03} UTC"


def fill_empty_spans(spans: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Adds spans without deliveries, which the table omits, as zeros for the plots, unless there would be more than
    SPANS_DRAWN_MAX."""
    starts = [span["from_ms"] for span in spans]
    step = min((later - earlier for earlier, later in pairwise(starts)), default=0)
    if not step or (starts[-1] - starts[0]) // step >= SPANS_DRAWN_MAX:
        return list(spans)
    there = {span["from_ms"]: span for span in spans}
    zeros = dict.fromkeys(spans[0], 0)
    moments = range(starts[0], starts[-1] + step, step)
    return [there.get(moment, zeros | {"from_ms": moment}) for moment in moments]


def render_waits(found: Audit, view: str) -> str:
    """Renders the histogram of latencies, with the empty buckets between the first and the last."""
    counts = {row["below_ms"].bit_length() - 1: row["messages"] for row in found.tables["waits"]}
    if not counts:
        return ""
    powers = range(min(counts), max(counts) + 1)
    labels = [f"{2 ** (power - 1):,} to {2**power - 1:,} ms" if power > 1 else f"{power} ms" for power in powers]
    drawn = bars(labels, Series("messages", [counts.get(power, 0) for power in powers]))
    return view_section("Latency", view, f"<p>{_LATENCY}</p><h3>Messages by their latency</h3>{drawn}")
