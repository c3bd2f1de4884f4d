"""Decides an audit's verdict from its findings about single messages, and words the reasons. It runs no Spark job.

    violated    a finding is a violation (`spark_jobs.checks.evidence`)
    unproven    none is, but one is undecided, events are missing or sampled, or open messages lack recent evidence
    proven      every acknowledged message has ended or is open, and no guarantee was broken

A finding is undecided if something that the journal lacks may explain it. A message is open if it has not ended and
nothing shows that it is gone. The crash of a server leaves the minutes of the crash unproven. It changes the verdict
only by the messages that it has left undecided.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import PurePosixPath

from cqs.telemetry.audit.statement import Status
from cqs.util.plural import counted, plural
from spark_jobs.checks.evidence import CLOCKS, MISSING_NODE
from spark_jobs.checks.findings import Kind, Tally, Totals
from spark_jobs.checks.publishes import Publishes
from spark_jobs.journal.integrity import Gap, GapKind, Integrity

_FILES_NAMED = 3
_DROPS_NAMED = 3
_TEXTS = {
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
_SIGNS = {
    "unsent": ("message that nobody sent", "messages that nobody sent"),
    "unreceived": ("message that was deleted and nobody received", "messages that were deleted and nobody received"),
    "untaken": ("missing receive number", "missing receive numbers"),
    "silent": ("queue that nobody received from", "queues that nobody received from"),
}


_NO_RECORDED_RECEIVE = "acknowledged message has no recorded receive", "acknowledged messages have no recorded receive"
_OF_THE_JOURNAL = {
    Kind.NOT_SENT: (
        "copy of a publish was acknowledged and not sent",
        "copies of publishes were acknowledged and not sent",
    ),
    Kind.NOT_RECEIVED: ("acknowledged message is lost", "acknowledged messages are lost"),
    Kind.PERHAPS_ENDED: ("missing message is undecided", "missing messages are undecided"),
    Kind.OLDER: (
        "message is older than the journal, which can't tell who sent it",
        "messages are older than the journal, which can't tell who sent them",
    ),
    Kind.EARLIER: (
        "message sent before the window did not end, and is not in the store: it may have been lost in the window",
        "messages sent before the window did not end, and are not in the store: they may have been lost in the window",
    ),
}


def _describe_tallies(tallies: Iterable[Tally], totals: Totals, publishes: Publishes | None) -> list[str]:
    """Returns a sentence for each kind of finding and its cause."""
    signs = ", ".join(counted(count, *_SIGNS[name]) for name, count in (totals.signs or {}).items() if count)
    details = {MISSING_NODE: signs, CLOCKS: f"{totals.skew_ms} ms at least; see --clock-skew-ms"}
    counts: Counter[tuple[Kind, str]] = Counter()
    for one in tallies:
        counts[one.kind, one.cause] += one.count
    sentences = []
    for (kind, cause), count in sorted(counts.items()):
        is_doubted = bool(cause) and kind is Kind.NOT_RECEIVED
        text = counted(count, *(_NO_RECORDED_RECEIVE if is_doubted else (_TEXTS | _OF_THE_JOURNAL)[kind]))
        for first in publishes.not_sent[:1] if publishes and kind is Kind.NOT_SENT else ():
            text += f" (first: {first['detail']}, for the queue {first['queue']})"
        detail = f" ({details[cause]})" if details.get(cause) else ""
        sentences.append(f"{text}: {cause}{detail} may explain it" if cause else text)
    return sentences


def describe_unended(totals: Totals, waiting: int) -> tuple[str, ...]:
    """Describes the open messages of servers that have stopped, which only the store can tell from lost ones."""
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


def _describe_lost_to_pops(totals: Totals) -> tuple[str, ...]:
    """Describes the messages that single delivery has cost, which change no verdict."""
    count = totals.of(Kind.LOST_TO_POP)
    text = f"{counted(count, 'message was', 'messages were')} being popped at a fault: the cost of single delivery"
    return (text,) if count else ()


def _describe_publishes(publishes: Publishes | None) -> tuple[str, ...]:
    """Describes what the servers reported of publishes, which changes no verdict."""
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
    more = ["further copies were dropped: the table dropped_copies has all"] if publishes.drops[_DROPS_NAMED:] else []
    return counts, *drops, *more


def _list_doubts(totals: Totals, integrity: Integrity, followed: int = 0) -> tuple[str, ...]:
    """Lists the reasons why nothing can be proven, whatever was found."""
    doubts: list[str] = []
    if integrity.gaps:
        doubts.append(
            f"the journal has gaps: {integrity.missing_text} events are missing or changed "
            f"({_named(integrity.gaps)}){_pruned(integrity.pruned)}"
        )
    if integrity.sampled > 1:
        unseen = totals.acknowledged * (integrity.sampled - 1)
        doubts.append(
            f"about {counted(unseen, 'message')} touched by sampling: one in {integrity.sampled} was recorded"
        )
    if totals.too_old:
        subject = counted(totals.too_old, "message is", "messages are")
        doubts.append(f"{subject} older than --retention: name a longer one, to read more")
    if not (totals.acknowledged or followed):
        doubts.append("there is nothing to audit: no message was sent")
    return tuple(doubts)


def _named(gaps: Sequence[Gap]) -> str:
    """Names the kinds of gaps, and the files or servers concerned."""
    files: dict[str, list[str]] = {}
    for gap in gaps:
        name = "" if gap.kind is GapKind.NO_LAST else PurePosixPath(gap.path).name
        files.setdefault(gap.kind.value, []).append(name or gap.node)
    return "; ".join(f"{kind}: {_few(sorted(set(names)))}" for kind, names in sorted(files.items()))


def _pruned(files: int) -> str:
    return f"; {counted(files, 'file was', 'files were')} pruned to stay within the disk budget" if files else ""


def _few(names: Sequence[str]) -> str:
    more = f" and {len(names) - _FILES_NAMED} more" if len(names) > _FILES_NAMED else ""
    return ", ".join(names[:_FILES_NAMED]) + more


class State(StrEnum):
    """Names the three outcomes of an audit, each of which has its own exit code."""

    PROVEN = "proven"
    VIOLATED = "violated"
    UNPROVEN = "unproven"


EXIT_CODES = {State.PROVEN: 0, State.VIOLATED: 1, State.UNPROVEN: 3}


@dataclass(frozen=True, slots=True)
class Verdict:
    """Holds the outcome of an audit, with its `reasons` as sentences. `lost` is None if that number is not proven."""

    state: State
    lost: int | None
    reasons: tuple[str, ...]

    @property
    def lost_text(self) -> str:
        return f"{self.lost}" if self.lost is not None else "unproven"

    def loss_rate(self, totals: Totals) -> float | None:
        """Returns ε, the share of acknowledged messages that are lost, or None if that is not proven."""
        return None if self.lost is None else self.lost / max(1, totals.acknowledged)


def decide_verdict(
    totals: Totals,
    integrity: Integrity,
    tallies: Sequence[Tally],
    lost: int,
    *,
    is_running: bool = False,
    followed: int = 0,
    unended: Sequence[str] = (),
    publishes: Publishes | None = None,
) -> Verdict:
    """Decides the verdict from `tallies`, the counts of findings, and the number of `lost` messages. If the servers are
    running, pending findings lie after the time that the verdict covers. `unended` are sentences that give further
    doubts. `followed` counts the messages that were sent or listed."""
    of = {status: [one for one in tallies if one.status is status] for status in Status}
    gone = [one for one in of[Status.VIOLATION] if one.kind in (Kind.LOST, Kind.NOT_RECEIVED)]
    changed = sum(one.count for one in of[Status.VIOLATION] if one.kind is Kind.CORRUPTED)
    wrong = _describe_tallies((one for one in of[Status.VIOLATION] if one not in gone), totals, publishes)
    wrong += [describe_loss(lost - changed, changed, are_acknowledged=followed <= totals.acknowledged)] if gone else []
    crashes = [] if of[Status.UNDECIDED] else [gap for gap in integrity.gaps if gap.is_crash]
    integrity_left = replace(integrity, gaps=[gap for gap in integrity.gaps if gap not in crashes])
    doubts = [*_list_doubts(totals, integrity_left, followed)]
    doubts += [*_describe_tallies(of[Status.UNDECIDED], totals, publishes), *unended]
    notes = [*_describe_lost_to_pops(totals), *_describe_publishes(publishes)]
    if crashes:
        notes.append(
            f"{_few(sorted({gap.node for gap in crashes}))} crashed: a send that went unrecorded can't be checked"
        )
    if pending := sum(one.count for one in of[Status.PENDING]):
        (notes if is_running else doubts).append(
            f"{counted(pending, 'finding is', 'findings are')} too recent to judge"
        )
    if wrong:
        is_known = gone or not doubts or (lost and integrity.is_whole and not of[Status.UNDECIDED])
        return Verdict(State.VIOLATED, lost if is_known else None, (*wrong, *doubts, *notes))
    if doubts:
        return Verdict(State.UNPROVEN, None, (*doubts, *notes))
    proof = "every recorded message" if crashes else "the journal is complete and every acknowledged message"
    return Verdict(State.PROVEN, 0, (f"{proof} is accounted for", *notes))


def require_accounted_time(verdict: Verdict, until_ms: int) -> Verdict:
    """Returns the verdict, but "unproven" for "proven" if `until_ms`, the statement's time, is 0. The first reason of a
    proven verdict states the proof, and is replaced."""
    if until_ms or verdict.state is not State.PROVEN:
        return verdict
    reason = "nothing wrong was found so far, but the first proof waits for later events or a census"
    return Verdict(State.UNPROVEN, None, (reason, *verdict.reasons[1:]))


def describe_loss(gone: int, changed: int, *, are_acknowledged: bool = True) -> str:
    """Says in a sentence how many messages are lost, counting those with a changed body."""
    noun = "acknowledged message" if are_acknowledged else "message"
    text = counted(gone + changed, f"{noun} is lost", f"{noun}s are lost")
    return f"{text}: {gone} gone, and {changed} with a changed body" if changed else text


def decide_clients_verdict(totals: Totals, *, is_drained: bool, early: int = 0) -> Verdict:
    """Decides the verdict on the clients' observations, which have no gaps. `early` counts the deliveries before the
    end of a visibility timeout, including those around an outage, which are not findings."""
    waiting = totals.of(Kind.NOT_RECEIVED)
    missing = waiting if is_drained else 0
    wrong = [describe_loss(missing, totals.of(Kind.CORRUPTED))] if missing else []
    wrong += [counted(totals.of(kind), *text) for kind, text in _TEXTS.items() if totals.of(kind)]
    unended = (
        (waiting - missing + totals.of(Kind.NOT_DUE), "not received, and may still be waiting, or have expired"),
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
    end = "deleted, unless it was moved or has expired" if totals.ended_otherwise else "deleted"
    return Verdict(State.PROVEN, 0, (f"every acknowledged message was received unchanged, and {end}", *notes))


def format_figures(totals: Totals, verdict: Verdict) -> str:
    """Formats the figures and the state of one view."""
    return (
        f"acknowledged {totals.acknowledged} lost {verdict.lost_text} duplicates {totals.duplicates} "
        f"(λ {totals.duplicate_rate:.2g}) out-of-order {totals.out_of_order:.3%} "
        f"displacement {totals.displacement:.3g} {verdict.state.value}"
    )


def format_verdict_line(totals: Totals, verdict: Verdict, report: str) -> str:
    """Formats the last line of a run's output."""
    return f"verdict: {format_figures(totals, verdict)} report {report}"
