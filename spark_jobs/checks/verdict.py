"""The verdict that follows from the figures, and its reasons as sentences. Runs no Spark job.

    violated    a guarantee was broken, whatever is missing from the journal (unless one of its lines was changed)
    unproven    no violation is certain, but events are missing, messages were sampled, or some have not ended; or
                missing events or a missing node (`spark_jobs.checks.missing_nodes`) may explain what was found
    proven      the journal is complete, every acknowledged message is accounted for, and no guarantee was broken

"lost 0" is a proof, so it is never printed across a gap.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import PurePosixPath

from cqs.util.plural import counted, plural
from spark_jobs.checks.findings import Kind, Totals
from spark_jobs.checks.publishes import Publishes
from spark_jobs.checks.reconcile import Reconciled
from spark_jobs.journal.integrity import CHANGED, Gap, Integrity

_FILES_NAMED = 3
_DROPS_NAMED = 3
_CERTAIN = {
    Kind.CORRUPTED: (
        "message arrived with another checksum than it was sent with",
        "messages arrived with another checksum than they were sent with",
    ),
    Kind.RESURRECTED: (
        "delivery came after the message was deleted or moved",
        "deliveries came after the message was deleted or moved",
    ),
    Kind.POPPED_TWICE: ("message was popped twice", "messages were popped twice"),
    Kind.STORED_CORRUPTED: (
        "message in the store has another checksum than it was sent with",
        "messages in the store have another checksum than they were sent with",
    ),
}
_CERTAIN_IF_COMPLETE = {
    Kind.UNEXPECTED: ("message was received that nobody sent", "messages were received that nobody sent"),
    Kind.HIDDEN_TOO_SHORT: (
        "delivery came while another receive held the message",
        "deliveries came while another receive held the message",
    ),
    Kind.FIFO_ORDER: (
        "FIFO delivery overtook an earlier message of its group",
        "FIFO deliveries overtook an earlier message of their group",
    ),
    Kind.FIFO_TWO_CONSUMERS: (
        "FIFO delivery came while another call held its group",
        "FIFO deliveries came while another call held their group",
    ),
    Kind.NEVER_STORED: (
        "send was answered with the id of a message that nobody sent",
        "sends were answered with the id of a message that nobody sent",
    ),
    Kind.ORPHAN: ("message is in the store that nobody sent", "messages are in the store that nobody sent"),
    Kind.STILL_STORED: (
        "message is still in the store although it ended",
        "messages are still in the store although they ended",
    ),
}
_DEPEND_ON_HISTORY = {Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS}
"""Kinds of deliveries that are wrong because of what happened before, however long ago."""
_DEPEND_ON_CLOCKS = {Kind.RESURRECTED, Kind.HIDDEN_TOO_SHORT, Kind.FIFO_ORDER, Kind.FIFO_TWO_CONSUMERS}
_SIGNS = {
    "unsent": ("message that nobody sent", "messages that nobody sent"),
    "unreceived": ("message that was deleted and nobody received", "messages that were deleted and nobody received"),
    "untaken": ("missing receive number", "missing receive numbers"),
    "silent": ("queue that nobody received from", "queues that nobody received from"),
}


def _describe_findings(totals: Totals, texts: Mapping[Kind, tuple[str, str]], *, but: Collection[Kind]) -> list[str]:
    """Sentences for the findings of these kinds."""
    return [counted(totals.of(kind), *text) for kind, text in texts.items() if totals.of(kind) and kind not in but]


def _describe_missing_node(totals: Totals) -> str:
    """Which absent node may explain an apparent violation, and why; "" = none."""
    if totals.signs is None:
        return ""
    signs = {name: totals.signs.get(name, 0) for name in _SIGNS}
    unsent = (totals.of(kind) for kind in (Kind.UNEXPECTED, Kind.ORPHAN, Kind.NEVER_STORED))
    signs["unsent"] = max(signs["unsent"], *unsent)
    seen = ", ".join(counted(count, *_SIGNS[name]) for name, count in signs.items() if count)
    return f"a node whose journal was not given ({seen})" if seen else ""


def _describe_unended(totals: Totals, waiting: int) -> tuple[str, ...]:
    """What only the store can distinguish from a loss."""
    not_due, held = totals.of(Kind.NOT_DUE), totals.held
    held_text = f"received and never deleted, and {plural(held, 'is', 'are')} waiting again or lost"
    parts = (
        (waiting, "is", "are", "still waiting or lost: drain the queues or reconcile with the store"),
        (not_due, "was", "were", "sent or became visible after the last receive"),
        (held, "was", "were", f"{held_text}: reconcile with the store"),
    )
    return tuple(
        f"{counted(count, 'message')} {plural(count, one, many)} {text}" for count, one, many, text in parts if count
    )


def _describe_earlier(totals: Totals, *, has_store: bool) -> tuple[str, ...]:
    """What may or may not belong to the window."""
    count = totals.of(Kind.EARLIER)
    why = (
        f"{plural(count, 'is', 'are')} not in the store" if has_store else "may be lost, which only the store can tell"
    )
    text = f"{counted(count, 'message')} sent before the window did not end, and {why}: it may have been in the window"
    return (text,) if count else ()


def _describe_lost_to_pops(totals: Totals) -> tuple[str, ...]:
    """The price of single delivery, which changes no verdict."""
    count = totals.of(Kind.LOST_TO_POP)
    text = f"{counted(count, 'message was', 'messages were')} being popped at a fault: the cost of single delivery"
    return (text,) if count else ()


def _describe_not_sent(totals: Totals, publishes: Publishes | None) -> list[str]:
    if publishes is None or not publishes.not_sent:
        return []
    first = publishes.not_sent[0]
    subject = counted(totals.of(Kind.NOT_SENT), "copy of a publish was", "copies of publishes were")
    return [f"{subject} acknowledged and not sent (first: {first['detail']}, for the queue {first['queue']})"]


def _describe_publishes(publishes: Publishes | None) -> tuple[str, ...]:
    """What the servers reported, which changes no verdict."""
    if publishes is None:
        return ()
    counts = (
        f"{counted(publishes.acknowledged, 'publish', 'publishes')}, of which {publishes.unmatched} matched no "
        f"subscription: {counted(publishes.delivered, 'copy', 'copies')} delivered, {publishes.dead_lettered} "
        f"dead-lettered, {publishes.dropped} dropped"
    ) + (f", {publishes.kept} kept" if publishes.kept else "")
    if publishes.webhooks:
        counts += f"; {publishes.queued} queued for webhooks, {counted(publishes.retried, 'failed call')} repeated"
    drops = (
        f"{counted(row['copies'], 'copy', 'copies')} dropped for {row['endpoint']} "
        f"(first: publish {row['publish_id']} to {row['topic']}): {row['reason']}"
        for row in publishes.drops[:_DROPS_NAMED]
    )
    return counts, *drops


def _describe_missing_events(integrity: Integrity) -> str:
    """What may explain an apparent violation, in the window or later; "" = nothing."""
    if integrity.gaps or integrity.after:
        return "a line that is missing"
    return "a message that was not recorded" if integrity.sampled > 1 else ""


def _list_doubts(totals: Totals, integrity: Integrity) -> tuple[str, ...]:
    """Why nothing can be proven, whatever was found."""
    doubts: list[str] = []
    if integrity.gaps:
        touched = counted(totals.holes, "message") if totals.holes else "an unknown number of messages"
        doubts.append(
            f"{touched} touched by gaps: {integrity.missing_text} events of the journal "
            f"are missing or changed ({_named(integrity.gaps)}){_pruned(integrity.pruned)}"
        )
    if integrity.sampled > 1:
        unseen = totals.acknowledged * (integrity.sampled - 1)
        doubts.append(
            f"about {counted(unseen, 'message')} touched by sampling: one in {integrity.sampled} was recorded"
        )
    if older := totals.of(Kind.OLDER):
        subject = counted(older, "message is", "messages are")
        doubts.append(f"{subject} older than the journal, which can't tell who sent {plural(older, 'it', 'them')}")
    if gone := totals.of(Kind.PERHAPS_ENDED):
        how = "its queue may have been purged or deleted, or the store may have dropped what is old"
        doubts.append(
            f"{counted(gone, 'message')} may have ended without a record, or {plural(gone, 'is', 'are')} lost: {how}"
        )
    if totals.too_old:
        subject = counted(totals.too_old, "message is", "messages are")
        doubts.append(f"{subject} older than --retention: name a longer one, to read more")
    if totals.acknowledged == 0:
        doubts.append("there is nothing to audit: no message was sent")
    return tuple(doubts)


def _named(gaps: Sequence[Gap]) -> str:
    """The kinds of gaps, and the files or servers concerned."""
    files: dict[str, list[str]] = {}
    for gap in gaps:
        files.setdefault(gap.kind.value, []).append(PurePosixPath(gap.path).name or gap.node)
    return "; ".join(f"{kind}: {_few(sorted(set(names)))}" for kind, names in sorted(files.items()))


def _pruned(files: int) -> str:
    return f"; {counted(files, 'file was', 'files were')} pruned to stay within the disk budget" if files else ""


def _few(names: Sequence[str]) -> str:
    more = f" and {len(names) - _FILES_NAMED} more" if len(names) > _FILES_NAMED else ""
    return ", ".join(names[:_FILES_NAMED]) + more


class State(StrEnum):
    PROVEN = "proven"
    VIOLATED = "violated"
    UNPROVEN = "unproven"


EXIT_CODES = {State.PROVEN: 0, State.VIOLATED: 1, State.UNPROVEN: 3}


@dataclass(frozen=True, slots=True)
class Verdict:
    """`lost` None = not proven. `reasons`: one sentence each, for people."""

    state: State
    lost: int | None
    reasons: tuple[str, ...]

    @property
    def lost_text(self) -> str:
        return f"{self.lost}" if self.lost is not None else "unproven"

    def loss_rate(self, totals: Totals) -> float | None:
        """ε; None when the loss is not proven."""
        return None if self.lost is None else self.lost / max(1, totals.acknowledged)


def decide_verdict(
    totals: Totals,
    integrity: Integrity,
    *,
    is_drained: bool,
    store: Reconciled | None = None,
    publishes: Publishes | None = None,
) -> Verdict:
    """`is_drained`: receivers ran until the queues were empty, so what was not received is lost. `store`: the result of
    reconciling with the store; None = not reconciled."""
    waiting = totals.of(Kind.NOT_RECEIVED)
    lost = (store.lost if store is not None else totals.of(Kind.LOST)) + (waiting if is_drained else 0)
    lost += totals.of(Kind.CORRUPTED) - totals.lost_twice
    by_clocks = _DEPEND_ON_CLOCKS if totals.skew_ms else set()
    wrong = _describe_findings(totals, _CERTAIN, but=by_clocks)
    past = _describe_findings(totals, _CERTAIN_IF_COMPLETE, but=by_clocks | (set(Kind) - _DEPEND_ON_HISTORY))
    explicable = _describe_findings(totals, _CERTAIN_IF_COMPLETE, but=by_clocks | _DEPEND_ON_HISTORY)
    missing = _describe_missing_events(integrity)
    excuse = missing or ("" if integrity.knows_servers else _describe_missing_node(totals))
    if lost > (changed := totals.of(Kind.CORRUPTED)):
        explicable.append(describe_loss(lost - changed, 0 if excuse else changed))
    doubts = _list_doubts(totals, integrity) + _describe_earlier(totals, has_store=store is not None)
    doubts += tuple(
        f"{text}: or clocks explain it, which differ by {totals.skew_ms} ms at least (--clock-skew-ms)"
        for text in _describe_findings(totals, _CERTAIN | _CERTAIN_IF_COMPLETE, but=set(Kind) - by_clocks)
    )
    if store is None:
        doubts += _describe_unended(totals, 0 if is_drained else waiting)
    earlier = "a line that is missing" if integrity.before else ""
    not_sent = _describe_not_sent(totals, publishes)
    for texts, why in ((explicable, excuse), (past, excuse or earlier), (not_sent, missing or earlier)):
        excused = tuple(f"{text}: or {why} explains it" for text in texts if why)
        doubts = (*doubts, *excused) if missing else (*excused, *doubts)
        wrong += [] if why else texts
    if any(gap.kind in CHANGED for gap in (*integrity.gaps, *integrity.before, *integrity.after)):
        doubts = (*(f"{text}, unless a changed line says so" for text in wrong), *doubts)
        wrong = []
    notes = _describe_lost_to_pops(totals) + _describe_publishes(publishes)
    if wrong:
        is_told = not excuse and (lost or not doubts)
        return Verdict(State.VIOLATED, lost if is_told else None, (*wrong, *doubts, *notes))
    if doubts:
        return Verdict(State.UNPROVEN, None, (*doubts, *notes))
    return Verdict(
        State.PROVEN, lost, ("the journal is complete and every acknowledged message is accounted for", *notes)
    )


def describe_loss(gone: int, changed: int) -> str:
    """The verdict's one figure, with its parts."""
    text = counted(gone + changed, "acknowledged message is lost", "acknowledged messages are lost")
    return f"{text}: {gone} gone, and {changed} with a changed body" if changed else text


def decide_clients_verdict(totals: Totals, *, is_drained: bool, early: int = 0) -> Verdict:
    """The verdict on what clients saw (`spark_jobs.clients`), of which nothing is missing. `early`: the deliveries
    before the end of a lease, of which those around an outage are no findings."""
    waiting = totals.of(Kind.NOT_RECEIVED)
    missing = waiting if is_drained else 0
    wrong = [describe_loss(missing, totals.of(Kind.CORRUPTED))] if missing else []
    wrong += _describe_findings(totals, _CERTAIN | _CERTAIN_IF_COMPLETE, but=())
    unended = (
        (waiting - missing + totals.of(Kind.NOT_DUE), "not received, and may still be waiting"),
        (totals.held, "received and never deleted, and did not come again"),
    )
    doubts = [f"{counted(count, 'message was', 'messages were')} {text}" for count, text in unended if count]
    doubts += _list_doubts(totals, Integrity())
    early -= totals.of(Kind.HIDDEN_TOO_SHORT)
    notes = [f"{counted(early, 'duplicate')} came before the visibility timeout ended, around an outage"] * (early > 0)
    lost = missing + totals.of(Kind.CORRUPTED)
    if wrong:
        return Verdict(State.VIOLATED, lost if lost or not doubts else None, (*wrong, *doubts, *notes))
    if doubts:
        return Verdict(State.UNPROVEN, None, (*doubts, *notes))
    return Verdict(State.PROVEN, 0, ("every acknowledged message was received unchanged, and deleted", *notes))


def format_figures(totals: Totals, verdict: Verdict) -> str:
    """The figures and the state of one view."""
    return (
        f"acknowledged {totals.acknowledged} lost {verdict.lost_text} duplicates {totals.duplicates} "
        f"(λ {totals.duplicate_rate:.2g}) out-of-order {totals.out_of_order:.3%} "
        f"displacement {totals.displacement:.3g} {verdict.state.value}"
    )


def format_verdict_line(totals: Totals, verdict: Verdict, report: str) -> str:
    """The last line of a run's output."""
    return f"verdict: {format_figures(totals, verdict)} report {report}"
