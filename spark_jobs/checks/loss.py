"""Finds the messages that were lost or corrupted, or that nobody sent, and what may explain each case.

Loss is ε = Mloss / M (BDQS, section V.A): a message is lost if it was never received, or arrived with a different
checksum. It is not lost if it expired, was purged, moved, or deleted with its queue; nor if it was sent or became
visible after the last receive. Waiting differs from lost only if the queues were drained, or if the message is known to
be missing from the store: because the audit has read the store, or a server has recorded that the store holds only
younger messages.

A message may have ended without a record, so that it is neither lost nor proven to have ended:

    in doubt        a purge or deletion of its queue had an unknown outcome, and the client got an error
    by age          Cassandra drops what is as old as the longest retention period, also while no server runs

A pop is a receive that deletes its message before it answers. A fault during a pop may cost its message, which is the
price of single delivery and no loss:

    unanswered      the journal says that a pop deleted the message and that it reached nobody
    in doubt        it is missing, and a pop's delete of it had an unknown outcome
    unrecorded      it is missing, and a node was killed since its send, whose last events are not in the journal.
                    That node may have answered, which only the clients know

The last two apply only to messages that nobody received, in queues that have single delivery or were popped from.

A message without a recorded send is unexpected, unless:

    deduplicated    a later send was answered as its duplicate, so it was sent. If it is nowhere, that response
                    promised a message that does not exist (never stored)
    in doubt        a send or delete of it had an unknown outcome, and the client got an error: it may exist
    older           its address shows that it was sent before the journal began
"""

from __future__ import annotations

from collections.abc import Iterator

from cqs.events import EventName
from cqs.statement import Status
from cqs.topic import KEPT_ACCOUNT
from spark_jobs.checks.evidence import Evidence, Judgement
from spark_jobs.checks.findings import Finding, Kind
from spark_jobs.checks.history import History

UNANSWERED = "its pop reached nobody"
IN_DOUBT = "the delete of its pop had an unknown outcome"
UNRECORDED = "a node was killed before it recorded the pop, which it may have answered"
NOT_RECORDED = "received, but its send is not recorded"
IN_A_GAP = "its end may be among events that are missing from the journal"


def find_loss(history: History, evidence: Evidence) -> Iterator[Finding]:
    """Yields the findings about a message that has not ended, or that an interrupted pop has deleted."""
    message, gone_ms = history.message, history.message.missing_ms or evidence.read_ms
    since_ms = message.sent_ms or message.first_received_ms
    seen_ms = max(message.sent_ms or 0, message.last_received_ms or 0)
    is_waiting = message.is_known and not message.deliveries and not message.fate
    is_unreceived = is_waiting and not message.is_passed and (message.is_stored or not message.may_have_ended)
    is_end_doubted = since_ms is not None and any(one.at_ms + evidence.skew_ms > since_ms for one in history.doubts)
    due_ms, asked_ms = max(message.sent_ms or 0, message.visible_ms or 0) + evidence.skew_ms, history.queue.asked_ms
    is_due = due_ms <= (asked_ms or due_ms) and message.account != KEPT_ACCOUNT  # No receiver drains kept copies.
    is_lost = message.is_missing and not message.may_have_ended
    is_gone = is_unreceived and is_due if evidence.is_drained and not evidence.has_store else is_lost

    pop_loss = UNANSWERED if message.is_unanswered else ""
    if not pop_loss and history.queue.has_pops and is_gone and not message.deliveries:
        pop_loss = IN_DOUBT if is_end_doubted else UNRECORDED if evidence.has_kill(seen_ms, gone_ms) else ""
    if pop_loss:
        yield history.note(Kind.LOST_TO_POP, message.sent_ms or history.address_ms, Status.ALLOWED, pop_loss)
        return
    if is_lost and not is_end_doubted:
        judged = evidence.judge(Kind.LOST, seen_ms, gone_ms)
        moved = f"moved here; its message id is {message.message_id}" * (message.message_id != message.address)
        if judged.status is Status.UNDECIDED:
            yield history.note(Kind.PERHAPS_ENDED, since_ms, judged, IN_A_GAP)
        else:
            yield history.note(Kind.LOST, since_ms, judged, moved if message.is_known else NOT_RECORDED)
    if message.may_have_ended and (message.is_missing or (is_waiting and not evidence.has_store)):
        yield history.note(Kind.PERHAPS_ENDED, since_ms, Judgement(gone_ms, Status.UNDECIDED), message.may_have_ended)
    if is_unreceived and not (is_due and evidence.is_drained):
        status = Status.ALLOWED if message.is_missing else Status.OPEN
        yield history.note(Kind.NOT_RECEIVED if is_due else Kind.NOT_DUE, since_ms, status)
    elif is_unreceived and not is_end_doubted:
        yield history.note(Kind.NOT_RECEIVED, since_ms, evidence.judge(Kind.NOT_RECEIVED, seen_ms, gone_ms))
    is_earlier = evidence.window and message.sent_ms and message.sent_ms < evidence.window.since_ms
    if is_earlier and not (evidence.has_store or message.fate or message.is_missing):
        yield history.note(Kind.EARLIER, since_ms, Status.OPEN)


def find_damage(history: History, evidence: Evidence) -> Iterator[Finding]:
    """Yields a finding for a changed body, and for a message that outlives its end in the store."""
    message, found = history.message, []
    if changed := {message.received_md5_min, message.received_md5_max} - {message.md5, None}:
        detail = f"sent {message.md5} received {min(map(str, changed))}"
        found.append((Kind.CORRUPTED, message.first_received_ms or message.moved_ms, detail))
    if message.stored_md5 not in (message.md5, None):
        found.append((Kind.STORED_CORRUPTED, message.sent_ms, message.fate))
    if message.is_stored and message.fate:
        found.append((Kind.STILL_STORED, message.ended_ms, message.fate))
    for kind, at_ms, detail in found:
        yield history.note(kind, at_ms, evidence.judge(kind, history.address_ms, message.last_ms), detail)


def find_unsent(history: History, evidence: Evidence) -> Iterator[Finding]:
    """Yields a finding for each sign of the message, such as a delivery or a stored row, that no recorded send
    explains."""
    message, answers = history.message, history.select(EventName.DEDUPLICATED)
    is_older, is_forgotten = history.address_ms < evidence.began_ms, history.address_ms <= evidence.forgotten_ms

    def note(kind: Kind, at_ms: int | None, detail: str = "", *, may_be_older: bool = True) -> Finding:
        if may_be_older and (is_older or is_forgotten):
            is_harmless = evidence.is_live and not evidence.window and (is_older or kind is not Kind.UNEXPECTED)
            return history.note(Kind.OLDER, at_ms, Status.ALLOWED if is_harmless else Status.UNDECIDED, detail)
        judged = evidence.judge(kind, history.address_ms, at_ms or history.address_ms)
        return history.note(kind, at_ms, Status.OPEN if kind is Kind.NOT_RECEIVED else judged, detail)

    if not (message.is_known or history.doubts or answers):
        if message.deliveries:
            yield note(Kind.UNEXPECTED, message.first_received_ms)
        elif message.is_stored and not message.is_heard:
            yield note(Kind.ORPHAN, None)
    if answers and not (message.is_known or message.deliveries or message.fate or message.is_stored):
        may_wait = history.doubts and not (evidence.is_drained or evidence.has_store)
        yield note(Kind.NOT_RECEIVED if may_wait else Kind.NEVER_STORED, answers[0].at_ms)
    for copy in history.select(EventName.PUBLISHED):
        is_moved_here = copy.is_pool and message.moved_ms  # A pool answers with the id from the message's first queue.
        if not is_moved_here and all(step.uid != copy.uid for step in (*history.sends, *answers)):
            found = note(
                Kind.NOT_SENT, copy.at_ms, f"publish {copy.message_id}", may_be_older=copy.is_pool or is_forgotten
            )
            yield found._replace(account=copy.account, queue=copy.queue, uid=copy.uid)
