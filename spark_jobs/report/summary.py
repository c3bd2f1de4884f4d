"""Renders the report's main figures with their definitions. There is a column for each view: what the journal says, and
what the clients saw."""

from collections.abc import Mapping
from html import escape

from spark_jobs.audit import Audit
from spark_jobs.checks.findings import Kind
from spark_jobs.report.html import fold, number
from spark_jobs.views import CLIENTS, JOURNAL

_VIEWS = {
    JOURNAL: "The journal is the servers' own record of what they did.",
    CLIENTS: "The clients recorded each call that they made, and its answer. Calls that overlap in time count in the "
    "order most favourable to the server.",
}
_UNANSWERED = (
    "The figures may differ where an answer was lost: the journal counts that send or delivery, and the clients can't."
)
_DEFINITIONS = {
    "verdict": "Of this view alone.",
    "acknowledged": "Messages that a queue accepted.",
    "moved in": "Those of them that came from another queue, such as dead letters. They count in both queues.",
    "others": "Messages that the audit follows although it has not counted their send.",
    "ended": "Messages that were deleted, moved, expired or purged.",
    "open": "Messages that have not ended, while nothing shows that they are gone.",
    "undecided": "Messages that look lost or wrongly delivered, where the journal lacks events that may explain it.",
    "lost": "Acknowledged messages that are gone, or arrived with a changed body.",
    "loss rate ε": "Lost messages, divided by acknowledged ones.",
    "duplicates": "Deliveries of a message after its first.",
    "duplicate rate λ": "Duplicates, divided by acknowledged messages.",
    "out-of-order rate": "The smallest share of the received messages without which the rest came in the order sent: "
    "20 % for 2, 1, 3, 4, 5. Order is promised only within a FIFO group.",
    "displacement": "By how many places a message's position among the received differs from that among the sent, on "
    "average: 0.4 for 2, 1, 3, 4, 5.",
    "FIFO violations": "Deliveries out of their group's order, or while another receive held the group.",
    "resurrected": "Deliveries after an acknowledged delete.",
    "hidden too short": "Deliveries before the visibility timeout ran out.",
    "received": "Messages that were delivered at least once.",
    "deleted": "Messages whose delete was acknowledged.",
    "held": "Messages that were received and have not ended.",
    "ended otherwise": "Messages that were moved, expired or purged.",
    "in the store": "Messages that the store held when it was compared with the journal.",
}


def render_summary(views: Mapping[str, Audit]) -> str:
    """Renders the table of the main figures. A figure that a view can't have is a dash; one that no view has is left
    out."""
    columns = [_figures(name, view) for name, view in views.items()]
    if len(columns) == 1:
        del columns[0]["verdict"]
    rows = [
        f'<tr><th scope="row">{name}<small>{escape(definition)}</small></th>'
        + "".join(f"<td>{column.get(name, '-')}</td>" for column in columns)
        + "</tr>"
        for name, definition in _DEFINITIONS.items()
        if any(name in column for column in columns)
    ]
    head = "".join(f'<th scope="col">{name}</th>' for name in views)
    table = f'<table class="summary"><thead><tr><td></td>{head}</tr></thead><tbody>{"".join(rows)}</tbody></table>'
    introduction = " ".join([*(_VIEWS[name] for name in views), *[_UNANSWERED] * (len(views) > 1)])
    return fold("Figures", f"<p>{escape(introduction)}</p>{table}")


def _figures(name: str, view: Audit) -> dict[str, str]:
    totals, verdict = view.totals, view.verdict
    loss_rate = verdict.loss_rate(totals)
    figures = {
        "verdict": verdict.state.value,
        "acknowledged": number(totals.acknowledged),
        "received": number(totals.received),
        "deleted": number(totals.deleted),
        "held": number(totals.held),
        "lost": verdict.lost_text if verdict.lost is None else number(verdict.lost),
        "loss rate ε": verdict.lost_text if loss_rate is None else number(loss_rate),
        "duplicates": number(totals.duplicates),
        "duplicate rate λ": number(totals.duplicate_rate),
        "out-of-order rate": f"{number(100 * totals.out_of_order)} %",
        "displacement": number(totals.displacement),
        "FIFO violations": number(totals.of(Kind.FIFO_ORDER) + totals.of(Kind.FIFO_TWO_CONSUMERS)),
        "resurrected": number(totals.of(Kind.RESURRECTED)),
        "hidden too short": number(totals.of(Kind.HIDDEN_TOO_SHORT)),
    }
    if name == JOURNAL:
        figures |= {"moved in": number(totals.moved_in)} if totals.moved_in else {}
        figures["ended otherwise"] = number(totals.ended_otherwise)
        figures["in the store"] = number(view.store.stored) if view.store else "not read"
    if statement := view.statement:  # The headline's counts.
        figures |= {key: number(getattr(statement, key)) for key in ("ended", "open", "undecided", "duplicates")}
        if statement.sent > totals.acknowledged:
            figures["others"] = number(statement.sent - totals.acknowledged)
        figures["lost"] = number(statement.lost) + " or more" * (verdict.lost is None)
    return figures
