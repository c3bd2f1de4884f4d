"""The report's findings: each kind with its meaning, its count in each view, and examples. Violations come first.

A finding is one thing that the audit has found about a message. A view is its source: the journal or the clients.
"""

from collections.abc import Mapping, Sequence
from enum import Enum
from html import escape
from typing import Any

from cqs.telemetry.audit.statement import MISSING_FILE, Status, name_kind
from spark_jobs.audit import Audit
from spark_jobs.checks.findings import Kind
from spark_jobs.report.html import bullets, fold, number, section, table
from spark_jobs.report.sources import SOURCES, folder_of
from spark_jobs.report.times import format_moment
from spark_jobs.views import JOURNAL, Differences

EXAMPLES_SHOWN = 5


class Severity(Enum):
    """Says what a kind of finding means for the verdict. The worst comes first."""

    VIOLATION = "violation"
    DOUBT = "undecided"
    ALLOWED = "no violation"


VIOLATIONS = {
    Kind.LOST: "The send was acknowledged and the message never ended, yet it is not in the store.",
    Kind.NOT_RECEIVED: "The send was acknowledged, and nobody received the message.",
    Kind.NOT_SENT: "A publish was acknowledged, but a subscribed queue did not get its copy.",
    Kind.NEVER_STORED: "A send was answered as the duplicate of a message that does not exist.",
    Kind.CORRUPTED: "The message arrived with another body (by its MD5) than it was sent with. It counts as lost.",
    Kind.STORED_CORRUPTED: "The store holds another body than was sent.",
    Kind.VIEWS_DIFFER: "The clients saw something else than the journal says, so the journal is not the whole truth.",
    Kind.UNEXPECTED: "A message was received that nobody sent.",
    Kind.FIFO_ORDER: "A message was delivered while an earlier one of its FIFO group was unfinished.",
    Kind.FIFO_TWO_CONSUMERS: "A message was delivered while another receive held a message of its FIFO group.",
    Kind.POPPED_TWICE: "A queue that promises single delivery delivered a message twice.",
    Kind.RESURRECTED: "The message was delivered after its delete was acknowledged, or after it had been moved.",
    Kind.HIDDEN_TOO_SHORT: "The message was delivered again before its visibility timeout had run out.",
    Kind.STILL_STORED: "The message was deleted, moved or expired, but is still in the store.",
    Kind.ORPHAN: "The store holds a message that nobody sent.",
}
DOUBTS = {
    Kind.PERHAPS_ENDED: "The message is gone: it is lost, or it ended without a record.",
    Kind.EARLIER: "The message was sent before the window and did not end. If it is lost, it is unknown when.",
    Kind.OLDER: "The message is from before the journal began, so its sender is unknown.",
    Kind.NOT_DUE: "The message was sent, or became visible, only after the last receive from its queue.",
}
ALLOWED = {
    Kind.LOST_TO_POP: "A fault struck while the message was popped: that is the price of single delivery.",
    Kind.DUPLICATE: "A delivery of a message after its first. SQS promises at least one delivery, and allows more.",
    Kind.SENT_AGAIN: "A sender got no answer and sent again. The second message is the client's doing.",
}
MEANINGS = VIOLATIONS | DOUBTS | ALLOWED
"""The explanation of each kind of finding, the worst kind first."""
_SEVERITIES = dict.fromkeys(Status, Severity.ALLOWED) | {
    Status.VIOLATION: Severity.VIOLATION,
    Status.UNDECIDED: Severity.DOUBT,
    Status.PENDING: Severity.DOUBT,
}
_APPARENT = "As it appears in the lines that were read. The reasons at the top say what else may explain it."
_NOT_RECEIVED = {
    Severity.VIOLATION: "Receivers emptied the queues, so these are lost.",
    Severity.DOUBT: "These are lost, or still waiting.",
    Severity.ALLOWED: "These are open.",
}
_AT_SEND = (Kind.LOST, Kind.NOT_RECEIVED, Kind.NOT_DUE, Kind.EARLIER, Kind.LOST_TO_POP, Kind.VIEWS_DIFFER)
_MOMENTS = dict.fromkeys(_AT_SEND, "sent") | dict.fromkeys((Kind.DUPLICATE, Kind.POPPED_TWICE), "first delivered")
"""What a finding's time is, if not when it happened."""
_Rows = Sequence[Mapping[str, Any]]


def count_kind(view: Audit, kind: Kind) -> int:
    """Returns how many findings of this kind the view has."""
    return view.totals.duplicates if kind is Kind.DUPLICATE else view.totals.of(kind)


def judge_kind(view: Audit, kind: Kind) -> Severity:
    """Returns what the worst finding of this kind means for the view's verdict."""
    if statuses := {one.status for one in view.tallies if one.kind is kind}:
        if Status.VIOLATION in statuses:
            return Severity.VIOLATION
        return Severity.ALLOWED if statuses == {Status.EXPLAINED} else Severity.DOUBT
    if kind in ALLOWED:
        return Severity.ALLOWED
    if view.statement or view.store:  # Its other findings are of open messages.
        return Severity.DOUBT if view.verdict.lost is None and view.store is None else Severity.ALLOWED
    is_waiting = kind is Kind.NOT_RECEIVED and (view.verdict.lost or 0) <= view.totals.of(Kind.CORRUPTED)
    return Severity.DOUBT if is_waiting or kind in DOUBTS else Severity.VIOLATION


def render_findings(views: Mapping[str, Audit], differences: Differences) -> str:
    """Renders a card for each kind of finding, the worst first. A kind stands where the view that judges it worst puts
    it. The kinds that are no violation are folded."""
    found: dict[Kind, list[tuple[Severity, str]]] = {
        kind: [_of_view(name, view, kind) for name, view in views.items() if count_kind(view, kind)]
        for kind in MEANINGS
    }
    if differences.reasons:
        where = " The list shows examples. All are in differences/ beside this page." if differences.examples else ""
        summary = f"<p>{_badge(Severity.VIOLATION)}{where}</p>"
        examples = _examples(Kind.VIEWS_DIFFER, differences.examples[: EXAMPLES_SHOWN * len(differences.reasons)])
        found[Kind.VIEWS_DIFFER] = [(Severity.VIOLATION, summary + bullets(differences.reasons) + examples)]
    order = list(Severity)
    worst = {kind: min((severity for severity, _ in parts), key=order.index) for kind, parts in found.items() if parts}
    cards = {
        kind: f'<article class="{worst[kind].name.lower()}"><h3>{name_kind(kind)}</h3><p>{escape(MEANINGS[kind])}</p>'
        f"{''.join(text for _, text in found[kind])}</article>"
        for kind in sorted(worst, key=lambda kind: order.index(worst[kind]))
    }
    allowed = "".join(card for kind, card in cards.items() if worst[kind] is Severity.ALLOWED)
    others = "".join(card for kind, card in cards.items() if worst[kind] is not Severity.ALLOWED)
    return section("Findings", others or "<p>None is a violation or undecided.</p>") + (
        fold("Findings that are no violation", allowed) if allowed else ""
    )


def _of_view(name: str, view: Audit, kind: Kind) -> tuple[Severity, str]:
    severity, count = judge_kind(view, kind), count_kind(view, kind)
    rows = [row for row in view.tables["findings"] if row["kind"] == kind.value][:EXAMPLES_SHOWN]
    notes = [_NOT_RECEIVED[severity]] if kind is Kind.NOT_RECEIVED else []
    if kind is Kind.DUPLICATE and (again := view.tables["redeliveries"]):
        notes.append("Why: " + ", ".join(f"{row['reason']} ({number(row['count'])})" for row in again) + ".")
    if name == JOURNAL and kind in VIOLATIONS and severity is Severity.DOUBT:
        notes.append(_APPARENT)
    if (shown := sum(row.get("amount") or 1 for row in rows)) < count:
        notes.append(f"The list shows only {number(shown)} of these {number(count)}.")
        is_listed = view.statement and kind in (Kind.LOST, Kind.PERHAPS_ENDED) and severity is not Severity.ALLOWED
        notes.append(f"All are in {MISSING_FILE if is_listed else folder_of(name, 'findings')} beside this page.")
    counts = " ".join(f"{_badge(one)} <b>{number(part)}</b>" for one, part in _split_count(view, kind).items())
    summary = f"<p>{counts} {SOURCES[name]}. {escape(' '.join(notes))}</p>"
    return severity, summary + _examples(kind, rows)


def _split_count(view: Audit, kind: Kind) -> dict[Severity, int]:
    """Counts the findings of this kind by what they mean for the verdict, the worst first, as the headline does."""
    worst, counts = judge_kind(view, kind), dict.fromkeys(Severity, 0)
    for one in view.tallies:
        counts[_SEVERITIES[one.status]] += one.count if one.kind is kind else 0
    rest = count_kind(view, kind) - sum(counts.values())
    counts[Severity.ALLOWED if any(counts.values()) else worst] += rest
    return {severity: count for severity, count in counts.items() if count > 0}


def _badge(severity: Severity) -> str:
    return f'<span class="badge {severity.name.lower()}">{severity.value}</span>'


def _examples(kind: Kind, rows: _Rows) -> str:
    head = {
        "when": _MOMENTS.get(kind, "when"),
        "queue": "queue",
        "address": "message",
        "cause": "cause",
        "detail": "detail",
    }
    shown = [{**row, "when": format_moment(row.get("at_ms"))} for row in rows]
    return table({key: name for key, name in head.items() if any(row.get(key) for row in shown)}, shown) if rows else ""
