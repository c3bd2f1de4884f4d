"""The report's time line. Each column links to its counts and messages, which show while they are the link's target."""

from msgspec.structs import asdict

from cqs.telemetry.audit import timeline
from cqs.telemetry.audit.statement import Statement, name_kind
from cqs.util.plural import counted
from spark_jobs.report.html import bullets, section, table

_HEAD = {name: name for name in ("account", "queue", "status", "kind", "sent", "found", "message", "cause", "detail")}
_CUT = "<p>This list is cut after {}. The audit's tables <code>findings</code> and <code>messages</code> have all.</p>"


def render_timeline(statement: Statement) -> str:
    """Renders the time line of verdicts and incidents, or "" if the statement covers no time."""
    columns = timeline.lay_out(statement, whole := timeline.select_all(statement))
    legend = " ".join(f"<span>{entry}</span>" for entry in (*timeline.LEGEND, "Choose a column for its messages."))
    parts = [f'<ol class="timeline">{"".join(map(_render_column, columns))}</ol><p class="symbols">{legend}</p>']
    parts += [_render_period(column.period) for column in columns]
    if count := len(whole.incidents):
        parts += [f"<details{' open' * (count <= 10)}><summary>Incidents</summary>{_list_incidents(whole)}</details>"]
    if count := whole.omitted_incidents:
        parts += [f"<p>The time line leaves out {counted(count, 'earlier incident')}.</p>"]
    return section("Time line (UTC)", "".join(parts)) if columns else ""


def _render_column(column: timeline.Column) -> str:
    period, label = column.period, f"{column.period.label}. {column.period.summary}"
    mark = "" if column.mark_percent is None else f'<i style="left:{column.mark_percent}%">▼</i>'
    return (
        f'<li>{mark}<a class="{period.verdict}" href="#at-{period.from_ms}" title="{label}" aria-label="{label}">'
        f"{column.symbol}</a><b>{column.incident_label}</b><small>{column.tick}</small></li>"
    )


def _render_period(period: timeline.Period) -> str:
    rows = [
        asdict(one)
        | {
            "kind": name_kind(one.kind),
            "sent": timeline.format_time(one.window_ms),
            "found": timeline.format_found(one),
            "message": one.message_id or one.address,
        }
        for one in period.listed
    ]
    cut = _CUT.format(counted(len(rows), "row")) if period.is_cut else ""
    cut += "<p>Messages that ended normally are not listed.</p>" if period.counts["ended"] else ""
    return (
        f'<div class="period" id="at-{period.from_ms}"><h3>{period.label}</h3><p>{period.summary}.</p>'
        f"{_list_incidents(period)}{cut}{table(_HEAD, rows) if rows else ''}</div>"
    )


def _list_incidents(period: timeline.Period) -> str:
    found = period.incidents.items()
    return bullets([f"▲{key} {one.text}, {timeline.format_period(one.from_ms, one.until_ms)}" for key, one in found])
