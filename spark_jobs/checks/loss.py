"""The rule for loss.

The audit follows a message from its acknowledged send, or from the first census that lists it. If a fault cut its send
short, it follows it once it is seen, and the copy of a move also once its source is gone.

1. A message has **ended** if a consumer deleted it, or if it was moved.
2. It is **gone** once a record shows that the store lacks it: a census, an inventory without its queue, a server that
   missed it, or the age of its queue's oldest message. The audit's own read of the store shows that too. Until it ends
   or is gone, it is **open**.
3. A purge or an expiry has ended it, unless it was gone before that began.
4. So has an intent, a write that was to end it and left no event, unless the store still held it afterwards.
5. Any other message that is gone is **lost**. It is **undecided** instead if the journal has a gap between its last
   sighting and the record, since its end may be in that gap.

    sent ─────────────── counted ─── gone ─── purge ──►     lost
    sent ─── gap ─────── counted ─── gone ────────────►     lost
    sent ─── intent ──── counted ─── gone ────────────►     lost
    sent ─── counted ─── intent ──── gone ────────────►     ended
    sent ─── counted ─── gap ─────── gone ────────────►     undecided

Two ends leave no record, and make a message undecided too: Cassandra's own expiry after the longest retention period,
and a purge with an unknown outcome on a server until 0.7. If the queues were drained, a message that nobody received is
lost as well, unless an archive keeps it. An archived message has ended by its delete, and its copy is a new message.

A copy that was **discarded**, because another attempt at its send is stored too, counts as no message. The other copy
is followed in its place, and is lost if it does not exist, or if each was discarded for the other.

A pop is a receive that deletes its message before it answers. If a fault keeps it from answering, the message has
ended: that is the price of single delivery.
"""

from collections.abc import Iterator

from cqs.events import EventName, Found, Write
from cqs.model.topic import KEPT_ACCOUNT
from cqs.telemetry.audit.statement import Status
from spark_jobs.checks.evidence import ALWAYS_STORED_MS, LOGGED_LATE_MS, WRITE_MS_MAX, Evidence, Judgement
from spark_jobs.checks.findings import Finding, Kind
from spark_jobs.checks.history import History, find_stored_ms
from spark_jobs.checks.queues import QueueFacts
from spark_jobs.journal.integrity import NEVER_MS
from spark_jobs.journal.tables import COUNTED, LISTED, MISSING, Step

UNANSWERED = "its pop reached nobody"
UNKNOWN_POP = "the delete of its pop had an unknown outcome"
UNKNOWN_PURGE = "a purge or deletion of its queue had an unknown outcome"
TOO_OLD = "it is older than any retention period"
NOT_RECORDED = "its send is not recorded, but it was seen later"
ONLY_LISTED = "a census listed it, and it then left the store without a delete; its send is not in the journal"
IN_A_GAP = "its end may be among events that are missing from the journal"
BOTH_DISCARDED = "its two copies were discarded for each other"
PURGE_MS_MAX = 60_000
"""A purge or queue deletion takes up to this long (SQS); a send acknowledged after that went to an existing queue."""
_FATES: dict[str, str] = {
    Write.DELETE: "deleted",
    Write.POP: "deleted",
    Write.MOVE: "moved",
    Write.EXPIRE: "expired",
}


def decide_fate(history: History, evidence: Evidence) -> None:
    """Applies rules 1 to 4. Enters what ended the message or that it is gone, and whether that is final."""
    message = history.message
    is_cancelled = message.is_pool and not (message.deliveries or message.is_unanswered)
    if history.discard:
        message.fate, message.ended_ms = "discarded", message.deleted_ms
        message.is_known = message.is_followed = message.is_heard = _is_last_copy(history)
    elif message.deleted_ms and not is_cancelled:
        message.fate, message.ended_ms = "deleted", message.deleted_ms
    elif message.moved_ms:
        message.fate, message.ended_ms = "moved", message.moved_ms
    if message.fate:
        message.is_closed = message.last_ms <= evidence.settled_ms
        return

    message.missing_ms = None if message.is_stored else _find_missing_ms(history, evidence)
    if evidence.has_store:
        is_gone = (message.is_followed or message.deliveries > 0) and not message.is_stored
    else:
        is_gone = message.is_followed and message.missing_ms is not None

    if message.is_heard:
        is_absent = is_gone or (evidence.is_drained and not evidence.has_store)
        message.fate, message.ended_ms = _find_end(history, evidence, is_absent=is_absent)
    message.is_missing = is_gone and not message.fate
    message.is_passed = message.is_missing and not evidence.has_store

    may_appear = bool(history.adds) and all(step.outcome != Found.ABSENT for step in history.adds)
    is_over = bool(message.fate or message.missing_ms) or is_gone or not (message.is_followed or may_appear)
    final_ms = evidence.recorded_ms if message.fate and evidence.settled_ms < NEVER_MS else evidence.settled_ms
    message.is_closed = is_over and max(message.last_ms, message.ended_ms or 0) <= final_ms


def _is_last_copy(history: History) -> bool:
    """Returns whether the message is the later of two that were discarded for each other."""
    kept = history.discard.message_id if history.discard else None
    return any(kept == step.message_id < step.address for step in history.replaced)


def _find_missing_ms(history: History, evidence: Evidence) -> int | None:
    """Returns when a record first showed the message gone. The age of the oldest message covers only messages that were
    reported as sent or listed."""
    stored_ms = history.sends[0].at_ms if history.sends else find_stored_ms(history.steps) or history.address_ms
    times = [step.at_ms for step in history.select(MISSING)]
    if history.handovers and not history.sightings:
        times += [max(step.at_ms, stored_ms) for step in history.adds if step.outcome == Found.ABSENT]
    elif history.replaced and not history.sightings:
        since_ms = history.replaced[0].at_ms + evidence.skew_ms
        times += [
            max(step.at_ms, stored_ms)
            for step in history.adds
            if step.outcome == Found.ABSENT and step.at_ms > since_ms
        ]
    times = [at_ms for at_ms in times if stored_ms <= at_ms <= evidence.recorded_ms]
    queue = history.queue if history.sends or history.select(LISTED) else QueueFacts()
    passed_ms = queue.find_missing_ms(max(stored_ms + evidence.skew_ms, history.address_ms), evidence)
    message, dropped_ms = history.message, None
    if message.is_followed:
        name, shard = (message.account, message.queue), (message.uid, message.generation, message.shard)
        dropped_ms = evidence.stores.find_missing_ms(message.incarnation, name, shard, stored_ms + evidence.skew_ms)
    return min(filter(None, [*times, passed_ms, dropped_ms]), default=None)


def _find_end(history: History, evidence: Evidence, *, is_absent: bool) -> tuple[str, int | None]:
    """Returns what has ended the message by rule 3 or 4 and when, or "" and None."""
    message, queue = history.message, history.queue
    gone_ms = (message.missing_ms or NEVER_MS) + evidence.skew_ms
    for step in history.ends:  # An expiry, or a job that was cancelled. A slower write also leaves its intent.
        if step.at_ms - LOGGED_LATE_MS <= gone_ms or gone_ms > history.address_ms + ALWAYS_STORED_MS:
            return step.event, step.at_ms
    for step in reversed(_list_intents(history, evidence)):
        if step.intent in _FATES and (is_absent or step.outcome == Found.ABSENT):
            message.is_unanswered |= step.intent == Write.POP
            return _FATES[step.intent], step.begun_ms
    for after, at_ms in sorted(queue.purges):
        if message.generation < after and _was_there(history, at_ms, evidence):
            return "purged", at_ms
    if queue.deleted_ms and _was_there(history, queue.deleted_ms, evidence):
        return "queue deleted", queue.deleted_ms
    intended = [at_ms for at_ms in _list_unread_purges(history, evidence) if at_ms in queue.begun_ms]
    return ("purged", min(intended)) if intended and is_absent else ("", None)


def _was_there(history: History, purge_ms: int, evidence: Evidence) -> bool:
    """Returns whether the purge or deletion that was logged at that time can have removed the message. A server that
    misses a message makes sure that its queue was not purged; the record of the oldest message does not."""
    message = history.message
    begun_ms = (history.queue.begun_ms.get(purge_ms) or purge_ms - LOGGED_LATE_MS) - evidence.skew_ms
    missed = (step.at_ms for step in history.select(MISSING) if step.queue and step.generation == message.generation)
    was_gone = message.missing_ms is not None and (message.missing_ms < begun_ms or message.missing_ms in missed)
    return purge_ms >= (message.sent_ms or 0) - PURGE_MS_MAX and not was_gone


def _list_unread_purges(history: History, evidence: Evidence) -> list[int]:
    """Lists the times of the purges and deletions with an unknown outcome that may have removed the message."""
    times = (at_ms for generation, at_ms in history.queue.doubts if history.message.generation <= generation)
    return [
        at_ms for at_ms in times if _was_there(history, at_ms, evidence) and not _outlives(history, at_ms, evidence)
    ]


def _list_intents(history: History, evidence: Evidence) -> list[Step]:
    """Lists the records of the writes that may have ended the message (rule 4). Servers until 0.7 name no intent, so
    any of their doubts after the send counts. A receive from the cache does not show that a write has failed:

        a node     deletes m from the store ── is killed
        the cache  holds m ─────────────────────────────── delivers m again
    """
    message, intents = history.message, []
    since_ms = message.sent_ms or message.first_received_ms or NEVER_MS
    for step in history.intents:
        if step.intent:
            same = [one for one in history.intents if one.begun_ms == step.begun_ms]
            write_ms = max(one.begun_ms if one.outcome else one.at_ms for one in same)
            has_failed = message.is_stored or same[-1].outcome == Found.STORED
            may_count = not has_failed and step.begun_ms <= (message.missing_ms or NEVER_MS) + evidence.skew_ms
        else:
            write_ms, may_count = step.at_ms, step.at_ms + evidence.skew_ms > since_ms
        if may_count and not _outlives(history, write_ms, evidence):
            intents.append(step)
    return intents


def _outlives(history: History, write_ms: int, evidence: Evidence) -> bool:
    """Returns whether the store held the message when a write of that time could no longer take effect."""
    reads = (
        step
        for step in history.steps
        if step.event in (COUNTED, LISTED, EventName.FROM_STORE) or step.outcome == Found.STORED
    )
    return any(step.time_ms > write_ms + WRITE_MS_MAX + evidence.skew_ms for step in reads)


def find_loss(history: History, evidence: Evidence) -> Iterator[Finding]:
    """Applies rule 5. Yields the findings about a message that has not ended, or that an interrupted pop deleted."""
    message = history.message
    since_ms = message.sent_ms or message.first_received_ms or history.address_ms
    if message.is_unanswered:
        detail = UNANSWERED if any(step.is_pop for step in history.select(EventName.GIVEN_BACK)) else UNKNOWN_POP
        yield history.note(Kind.LOST_TO_POP, since_ms, Status.ALLOWED, detail)
    if _is_last_copy(history):
        yield history.note(Kind.LOST, since_ms, evidence.judge(Kind.LOST, since_ms, message.last_ms), BOTH_DISCARDED)
    if message.fate or message.is_unanswered:
        return

    gone_ms = message.missing_ms or evidence.read_ms
    seen_ms = max(
        [
            message.sent_ms or history.address_ms,
            *(step.time_ms for step in history.sightings if step.time_ms <= gone_ms),
        ]
    )
    is_kept = history.queue.is_archive and not history.select(EventName.SENT)
    is_waiting = message.is_followed and not message.deliveries and not is_kept
    is_overdue = is_waiting and evidence.is_drained and _is_due(history, evidence) and not message.is_passed
    is_gone = message.is_missing or (is_overdue and not evidence.has_store)
    if message.is_missing or evidence.is_drained or not evidence.is_live:
        message.may_have_ended = _find_unrecorded_end(history, evidence)

    if (is_gone or is_overdue) and _list_intents(history, evidence):  # An older server's, which gives no fate.
        if is_gone and history.queue.has_pops and not message.deliveries:
            yield history.note(Kind.LOST_TO_POP, since_ms, Status.ALLOWED, UNKNOWN_POP)
        return
    if message.may_have_ended and (message.is_missing or (is_waiting and not evidence.has_store)):
        yield history.note(Kind.PERHAPS_ENDED, since_ms, Judgement(gone_ms, Status.UNDECIDED), message.may_have_ended)
        return
    if message.is_missing:
        judged = evidence.judge(Kind.LOST, seen_ms, gone_ms)
        moved = f"moved here; its message id is {message.message_id}" * (message.message_id != message.address)
        if judged.status is Status.UNDECIDED:
            yield history.note(Kind.PERHAPS_ENDED, since_ms, judged, IN_A_GAP)
        else:
            unsent = ONLY_LISTED if history.select(LISTED) else NOT_RECORDED
            yield history.note(Kind.LOST, since_ms, judged, moved or unsent * (not message.is_known))
    if is_overdue:
        yield history.note(Kind.NOT_RECEIVED, since_ms, evidence.judge(Kind.NOT_RECEIVED, seen_ms, gone_ms))
    elif is_waiting and not message.is_missing:
        yield history.note(Kind.NOT_RECEIVED if _is_due(history, evidence) else Kind.NOT_DUE, since_ms, Status.OPEN)
    is_earlier = evidence.window and message.sent_ms and message.sent_ms < evidence.window.since_ms
    if is_earlier and not (evidence.has_store or message.is_missing):
        yield history.note(Kind.EARLIER, since_ms, Status.OPEN)


def _find_unrecorded_end(history: History, evidence: Evidence) -> str:
    """Returns how the message may have ended though the journal has no gap, or "" if it can't have."""
    if _list_unread_purges(history, evidence):
        return UNKNOWN_PURGE
    was_old = (history.message.missing_ms or NEVER_MS) > history.address_ms + ALWAYS_STORED_MS
    return TOO_OLD if was_old and history.address_ms < evidence.dropped_ms else ""


def _is_due(history: History, evidence: Evidence) -> bool:
    """Returns whether the message was visible when its queue was last asked. No receiver drains kept copies."""
    message = history.message
    due_ms = max(message.sent_ms or history.address_ms, message.visible_ms or 0) + evidence.skew_ms
    return due_ms <= (history.queue.asked_ms or due_ms) and message.account != KEPT_ACCOUNT
