"""Builds the history of one message: puts its steps, which are its events from the journal, in order of time, and sums
them up in one row.

A message is identified by its address, a time-ordered id that never changes. A move to another queue ends one message
and begins another. A receive whose message was given back does not count, and a repeat with the same attempt id (the
same receive number) is the same delivery.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

import msgspec

from cqs.events import EventName, Found, Write
from cqs.telemetry.audit.statement import WINDOW_MS, Status
from spark_jobs.checks.evidence import WRITE_MS_MAX, Evidence, Judgement
from spark_jobs.checks.findings import Finding, Kind
from spark_jobs.checks.queues import QueueFacts
from spark_jobs.journal.tables import (
    ARRIVED,
    CHANGES,
    COUNTED,
    ENDS,
    LISTED,
    RECEIVES,
    SENDS,
    SOURCE_ENDED,
    SOURCE_GONE,
    STORED,
    Step,
    to_arrow,
)

FROM_SEND = ("uid", "account", "queue", "generation", "tenant", "sequence", "run", "sender", "index", "shard")
"""The fields that a message has from its send, or else from any other step."""


class Repeat(NamedTuple):
    """Records the time and the reason of a delivery after a message's first (`spark_jobs.checks.deliveries`)."""

    received_ms: int
    reason: str


class TimelineStep(NamedTuple):
    """Describes a step on the timeline of a FIFO group (`spark_jobs.checks.fifo`)."""

    event: str
    time_ms: int
    is_send: bool
    receive_number: int
    at_ms: int
    number: int
    sequence: int
    call: str
    until_ms: int
    received_ms: int


class Message(msgspec.Struct, kw_only=True, gc=False):
    """Sums up the life of one message, as a row of the table `messages`. A time is None if it did not happen."""

    uid: int = 0
    address: str = ""
    account: str = ""
    queue: str = ""
    generation: int = 0
    is_fifo: bool = False
    tenant: str = ""
    sequence: int = 0
    run: str = ""
    sender: str = ""
    index: int = -1
    is_known: bool = False
    """Its send was acknowledged, if only in the answer to a repeat, or its arrival is in the journal."""
    is_arrival: bool = False
    md5: str | None = None
    """The checksum of the body as it was sent. The checksum fields are set only if one of them differs."""
    sent_ms: int | None = None
    visible_ms: int | None = None
    deliveries: int = 0
    first_place: int | None = None
    first_received_ms: int | None = None
    received_md5_min: str | None = None
    received_md5_max: str | None = None
    deleted_ms: int | None = None
    expired_ms: int | None = None
    moved_ms: int | None = None
    is_pool: bool = False
    shard: int = 0
    pops: int = 0
    fate: str = ""
    """What ended the message, such as "deleted" or "expired", or "" if nothing has yet."""
    ended_ms: int | None = None
    may_have_ended: str = ""
    """Why a message without a fate may have ended unrecorded, or "" if it can't have."""
    message_id: str = ""
    publish_id: str | None = None
    """The id that the publisher got, if the message is a topic's copy."""
    state: str = ""
    """One of ended, open, lost and undecided, or "" if the audit does not follow the message."""
    window_ms: int = 0
    last_ms: int = 0
    last_received_ms: int | None = None
    stepped_ms: int | None = None
    """How far a server's clock seems to have stepped back: it logged the message's end after a delivery, but dated it
    this much earlier."""
    missing_ms: int | None = None
    """When a record first showed that it had left the store, unless it was consumed or moved."""
    stored_md5: str | None = None
    is_followed: bool = False
    """Whether the message must end or stay in the store: it is known, or was seen without a recorded send."""
    is_heard: bool = False
    """Whether an event is known to have changed the message. It is not enough that the store holds it, that a write of
    it had an unknown outcome, or that a response named its id."""
    is_stored: bool = False
    is_missing: bool = False
    """It has no fate, and is not in the store."""
    is_passed: bool = False
    """Whether the message is missing by a server's record, and the store was not read."""
    is_unanswered: bool = False
    """A pop deleted it, and it reached nobody."""
    is_closed: bool = False
    """Whether the message's history is final, so that no further step is expected."""
    is_second_copy: bool = False
    """Whether it was delivered after the message of another attempt at its send."""
    incarnation: str = ""
    """The journal that first reported it, which tells its store."""
    seen_ms: int | None = None
    """When an open or a FIFO message was last known to exist."""
    redeliveries: list[Repeat] = []
    findings: list[Finding] = []
    timeline: list[TimelineStep] = []


MESSAGES = to_arrow(Message)
LIVES = MESSAGES.names[: MESSAGES.names.index("message_id")]
"""The columns of the table `lives`."""


def order_of(step: Step) -> tuple[int, int, int, int, str]:
    """Returns the key by which steps are in order of time."""
    return step.time_ms, step.receive_number, step.at_ms, step.number, step.event


def parse_address_ms(address: str) -> int:
    """Returns when the address was assigned (`cqs.model.ids`); 0 for a damaged one."""
    try:
        return abs(int(address[:8] + address[9:13], 16)) >> 6
    except ValueError:
        return 0


def is_sighting(step: Step) -> bool:
    """Returns whether the step shows that its message existed at that time."""
    return step.event in RECEIVES or step.event in (COUNTED, LISTED) or step.outcome == Found.STORED


def find_stored_ms(steps: Sequence[Step]) -> int | None:
    """Returns the earliest time by which these steps show that their message had been stored, if they do. A duplicate
    may be answered while the first write is still under way."""
    times = [step.at_ms for step in steps if step.event in (*SENDS, SOURCE_GONE) or is_sighting(step)]
    times += [step.at_ms + WRITE_MS_MAX for step in steps if step.event == EventName.DEDUPLICATED]
    return min(times, default=None)


class History:
    """Sorts the steps of one message by time and kind, and sums them up in `message`, to which the rules then add their
    findings."""

    def __init__(self, steps: Iterable[Step], queues: Mapping[int, QueueFacts], evidence: Evidence) -> None:
        self.steps = sorted(steps, key=order_of)
        released = self._find_released()
        self.changes = [step for step in self.steps if step.event in CHANGES and step.receive_number not in released]
        self.sends = [step for step in self.changes if step.event in SENDS]
        self.ends = [step for step in self.changes if step.event in ENDS]
        self.holds = [step for step in self.changes if step.event not in SENDS and step.event not in ENDS]
        """The receives and the changes of visibility."""
        self.receives = [step for step in self.holds if step.event in RECEIVES]
        self.repeats = {step for one, step in pairwise(self.receives) if one.receive_number == step.receive_number}
        self.deliveries = [step for step in self.receives if step not in self.repeats]
        self.doubts = self.select(EventName.DOUBTFUL)
        self.adds = [step for step in self.doubts if step.intent == Write.ADD]
        self.intents = [step for step in self.doubts if step.intent != Write.ADD]
        """The writes without an ordinary event that were to add the message, and those that may have been to end it."""
        self.sightings = list(filter(is_sighting, self.steps))
        self.handovers = self.select(SOURCE_GONE) if self.adds and not self.select(SOURCE_ENDED) else []
        """The steps that show that an unrecorded move has stored it."""
        self.gone = next((step for step in self.ends if step.event != EventName.EXPIRED), None)
        """Its first delete or move."""
        self.replaced = [step for step in self.select(EventName.DEDUPLICATED) if step.message_id]
        """The steps that name the copies which were discarded for it."""
        discards = (step for step in self.select(EventName.DELETED) if step.message_id)
        self.discard = None if self.deliveries else next(discards, None)
        """The delete that discarded it, undelivered, for another copy."""
        self.address_ms = parse_address_ms(self.steps[0].address)
        self.message = message = self._summarize()
        self.queue = queues.get(message.uid) or QueueFacts()
        if not message.queue:
            message.account, message.queue = self.queue.account or "", self.queue.queue or ""
        self._compare_checksums()
        message.is_followed = message.is_known
        message.incarnation = next((step.incarnation for step in self.steps if step.incarnation), "")
        self.is_older = self.address_ms < evidence.find_began_ms(message.incarnation)
        """Whether it was sent before the journal of its store begins."""
        if not message.is_known and (self.adds or evidence.has_gap(self.address_ms)):
            self._follow_unsent()
        elif not message.is_known and self.select(LISTED):
            message.is_followed = message.is_heard = True

    def select(self, event: str) -> list[Step]:
        """Returns its steps of that kind."""
        return [step for step in self.steps if step.event == event]

    def note(self, kind: Kind, at_ms: int | None, judged: Judgement | Status, detail: str = "") -> Finding:
        """Makes a finding about the message."""
        one = self.message
        labels = one.account, one.queue, one.uid, one.tenant, one.run, one.address
        judged = Judgement(at_ms or self.address_ms, judged) if isinstance(judged, Status) else judged
        return Finding(kind, *labels, at_ms, 1, detail, one.message_id, one.window_ms, *judged)

    def _find_released(self) -> set[int]:
        """Returns the numbers of the receives that were given back, or taken over by a retry. A retry names only the
        lease before its own. If that one is not recorded, the receive count shows the attempt before it:

            attempt 1 gets lease a ── attempt 2 makes it b, and is killed ── attempt 3 makes it c, and names b
        """
        releases = self.select(EventName.GIVEN_BACK)
        released = {step.receive_number for step in releases}
        for retry in (step for step in releases if step.is_replay):
            same = (step for step in self.steps if step.event in RECEIVES and step.receive_count == retry.receive_count)
            if earlier := [step.receive_number for step in same if step.receive_number <= retry.receive_number]:
                released.add(max(earlier))
        return released

    def _summarize(self) -> Message:
        """Builds the message's row from its steps. A pop has deleted its message, even if its node was killed before it
        recorded that."""
        steps = [step for step in self.steps if step.event != EventName.PUBLISHED] or self.steps
        first = self.sends[0] if self.sends else Step._make(map(max, zip(*steps, strict=True)))
        ends = {step.event: step.at_ms for step in reversed(self.ends)}
        pops = [step.at_ms for step in self.receives if step.is_pop]
        is_withheld = any(step.is_pop for step in self.select(EventName.GIVEN_BACK))
        message = Message(
            **{name: getattr(first, name) for name in FROM_SEND},
            address=first.address,
            message_id=first.message_id if first.event == ARRIVED and first.message_id else first.address,
            window_ms=self.address_ms // WINDOW_MS * WINDOW_MS,
            is_fifo=any(step.is_fifo for step in steps),
            is_pool=any(step.is_pool for step in steps),
            is_heard=bool(self.changes),
            is_unanswered=is_withheld and bool(self.changes) and not pops,
            deliveries=len(self.deliveries),
            pops=len(pops),
            deleted_ms=min(filter(None, (ends.get(EventName.DELETED), *pops)), default=None),
            expired_ms=ends.get(EventName.EXPIRED),
            moved_ms=ends.get(EventName.MOVED),
            last_ms=max(max(step.at_ms, step.received_ms) for step in self.steps),
        )
        if message.is_pool:
            message.tenant = message.tenant.partition("/")[0]  # `cqs.model.pool.tenant_of`
        if self.sends:
            message.is_known, message.is_arrival = True, first.event == ARRIVED
            message.sent_ms, message.visible_ms = first.at_ms, first.visible_ms
        if published := self.select(EventName.PUBLISHED):
            message.publish_id = published[0].message_id.partition(" ")[0]
        if taken := self.deliveries:
            message.first_place = min(step.receive_number for step in taken)
            message.first_received_ms, message.last_received_ms = taken[0].received_ms, taken[-1].received_ms
        return message

    def _compare_checksums(self) -> None:
        """Enters whether the message is stored, and its checksums if they differ. A server that encrypts messages
        records none."""
        message, stored = self.message, {step.md5 for step in self.select(STORED)}
        message.is_stored, sent = bool(stored), self.sends[0].md5 if self.sends else ""
        later = {step.md5 for step in (*self.deliveries, *self.select(EventName.MOVED))} - {""}
        if sent and (later | stored) - {sent, ""}:
            message.md5, message.stored_md5 = sent, max(stored, default="") or None
            message.received_md5_min, message.received_md5_max = min(later, default=None), max(later, default=None)

    def _follow_unsent(self) -> None:
        """Follows a message whose send a fault has kept out of the journal, if anything shows that it was stored. A
        sender that repeated the call and got this id has its acknowledgement. A pool may answer with an id from another
        queue."""
        message = self.message
        if self.select(EventName.DEDUPLICATED) and (self.adds or not message.is_pool):
            message.is_known, message.sent_ms, message.visible_ms = True, self.address_ms, 0
        message.is_followed = (
            message.is_known or message.is_stored or bool(self.sightings or self.changes or self.handovers)
        )
        message.is_heard |= message.is_followed
        message.message_id = next((step.message_id for step in self.adds if step.message_id), message.message_id)
