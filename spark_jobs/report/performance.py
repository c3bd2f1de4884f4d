"""The part of a run's report that says whether the server kept up, beside the recording and an earlier run."""

from collections.abc import Mapping, Sequence
from html import escape
from typing import Any

import msgspec

from cqs.events import MESSAGE_ACTIONS
from spark_jobs.clients.performance import Pace, Performance
from spark_jobs.report.html import bullets, fold, number, table
from spark_jobs.report.paper_table import HEAD

WORSE_FACTOR, WORSE_MS = 2, 50
"""A time is marked as worse if it exceeds its baseline by both this factor and this many ms. The baseline is the
compared run, or else the recording."""
_COLOURS = {Pace.KEPT: "proven", Pace.SERVER: "violated", Pace.GENERATOR: "unproven", Pace.NONE: "soft"}
_COUNTS = {
    "messages sent": "sent",
    "redeliveries": "redeliveries",
    "dead letters": "dead_letters",
    "repeated sends": "repeated_sends",
    "publishes": "publishes",
}
_METHOD = (
    "A run's clients measure from when the call was due, without the generator's own lag. A recording's errors and "
    "latencies were measured inside the servers, for all queues, and rounded up. A red time is over twice that of "
    "the compared run, or else of the recording, and 50 ms more."
)
_RECEIVES = "ReceiveMessage, with waits"
Figures = dict[str, tuple[float | None, ...]]


class Answer(msgspec.Struct, frozen=True):
    """Says whether the server kept up, and holds the figures that show it. It is `performance` in report.json.
    `subject` names the server and the speed, `notes` say what the run could not repeat, and `names` has the recorded
    name of each of the run's queues and topics."""

    pace: Pace
    reason: str
    run: Performance
    recorded: Performance | None = None
    subject: str = ""
    broken_limits: Sequence[str] = ()
    notes: Sequence[str] = ()
    names: Mapping[str, str] = {}
    paper_table: Sequence[Sequence[str]] = ()
    other_calls: Sequence[str] = ()
    """A sentence for each action that was called more or less often than recorded, with the reason."""
    is_same_load: bool = True

    @property
    def headline(self) -> str:
        return self.pace + ", but the calls were not the recorded ones" * (
            self.pace is Pace.KEPT and not self.is_same_load
        )


def render_pace(answer: Answer) -> str:
    """Renders whether the server kept up, as the half of the header that stands beside the verdict."""
    own = "unproven" if answer.pace is Pace.KEPT and not answer.is_same_load else _COLOURS[answer.pace]
    colour = f"var(--{'violated' if answer.broken_limits else own})"
    heading = answer.headline.capitalize() + "; a limit was broken" * bool(answer.broken_limits)
    return (
        f'<header style="border-color:{colour}"><p class="run">{escape(answer.subject)}</p>'
        f'<p class="pace" style="color:{colour}">{heading}</p>'
        f"<p>{escape(answer.reason)}</p>{bullets([*answer.broken_limits, *answer.other_calls])}</header>"
    )


def render_performance(answer: Answer, before: Mapping[str, Any] | None) -> str:
    """Renders the run's counts and latencies beside those of the recording, and of the earlier run `before`."""
    runs = {"recording": answer.recorded, "this run": answer.run, "compared run": _read_run(before)}
    columns = {name: one for name, one in runs.items() if one is not None}
    totals = _render_table("", {name: _list_totals(one) for name, one in columns.items()})
    times = _render_table("p50 / p99, ms", {name: _list_times(one) for name, one in columns.items()})
    notes = [*answer.notes, *["The compared run has no such figures."] * bool(before and not runs["compared run"])]
    rows = [dict(zip(HEAD, row, strict=True)) for row in answer.paper_table]
    paper = "<p>The paper's figures are in brackets. It had one duplicate in a million, and one loss in two.</p>"
    compared = escape(f" The compared run was: {before.get('command')}") if before else ""
    return (
        f'<div class="beside" id="performance">{totals}{times}</div><p><small>{_METHOD}{compared}</small></p>'
        + (f"<h3>What this run could not repeat</h3>{bullets(notes)}" if notes else "")
        + (fold("The table of the CQS paper", paper + table({one: one for one in HEAD}, rows)) if rows else "")
    )


def _read_run(figures: Mapping[str, Any] | None) -> Performance | None:
    try:
        return msgspec.convert((figures or {}).get("performance"), Answer).run
    except msgspec.ValidationError:
        return None


def _list_totals(one: Performance) -> Figures:
    rates = {"messages a second": one.rate, "failed calls": one.errors, "largest backlog": one.backlog}
    counts = {name: one.counts[name].calls for name in MESSAGE_ACTIONS if name in one.counts}
    counts |= {label: getattr(one, name) for label, name in _COUNTS.items()}
    return {label: (value,) for label, value in (rates | counts).items()}


def _list_times(one: Performance) -> Figures:
    actions = {name: (own.p50_ms, own.p99_ms) for name in MESSAGE_ACTIONS if (own := one.actions.get(name))}
    actions = {name.replace("ReceiveMessage", _RECEIVES): times for name, times in actions.items()}
    return {"send to receive": (one.wait_p50_ms, one.wait_p99_ms), **actions}


def _render_table(unit: str, columns: Mapping[str, Figures]) -> str:
    base, rows = columns.get("compared run") or columns.get("recording", {}), []
    for label in dict.fromkeys(label for column in columns.values() for label in column):
        cells = ""
        for name, column in columns.items():
            values = column.get(label, (None,))
            is_worse = name == "this run" and label != _RECEIVES and _is_worse(values, base.get(label, ()))
            text = " / ".join("-" if value is None else number(round(value, 1)) for value in values)
            cells += f'<td class="worse">{text}</td>' if is_worse else f"<td>{text}</td>"
        rows.append(f'<tr><th scope="row" class="text">{label}</th>{cells}</tr>')
    head = "".join(f'<th scope="col">{name}</th>' for name in columns)
    return f'<div class="wide"><table><tr><td class="text">{unit}</td>{head}</tr>{"".join(rows)}</table></div>'


def _is_worse(times: Sequence[float | None], before: Sequence[float | None]) -> bool:
    pairs = [(now, then) for now, then in zip(times, before, strict=False) if now is not None and then is not None]
    return len(times) > 1 and any(now > max(WORSE_FACTOR * then, then + WORSE_MS) for now, then in pairs)
