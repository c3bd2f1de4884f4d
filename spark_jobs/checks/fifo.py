"""Checks two FIFO rules along the timeline of each message group:

    order           nothing is delivered while an earlier message of the group is unfinished, unless one call delivers
                    both:     deliver 1 · deliver 2     wrong        deliver 1,2     right      deliver 1 · delete 1 · 2
    one consumer    nothing is delivered while another call holds a message of the group

Unfinished: sent, and not yet deleted (as far as is known), moved or expired. With differing clocks, a finish counts
from `skew_ms` before its logged time, so on the timeline it may precede the delivery that it really followed by up to
twice that. A delete counts from when it began, because it is logged after the cache has answered: the next message may
be taken before that. A receive that finds the first message dead or expired delivers the next one, and the move or
expiry is logged when it is done: it counts from LOGGED_LATE_MS before that, but not from before the message was
visible. The state is the unfinished messages of one group, about 200 bytes per message.

The streaming audit checks one section of the timeline at a time:

    carried │ steps until `settled_ms` │ later steps
            └─ final findings          └─ preliminary findings: later lines may explain them
                                       └─► carried: each message that is unfinished then, or just finished
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from heapq import heappop, heappush
from itertools import groupby, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from pyspark.sql import DataFrame

from cqs.events import EventName
from spark_jobs.checks.findings import Kind
from spark_jobs.common.staging import partition_by
from spark_jobs.journal.tables import ARRIVED, BEGINS, IS_HIDE, QUEUE, event_in

if TYPE_CHECKING:
    import pyarrow as pa

_SENDS = (EventName.SENT.value, ARRIVED)
_FINISHES = (EventName.DELETED.value, EventName.MOVED.value, EventName.EXPIRED.value, EventName.DOUBTFUL.value)
_UNFINISHED, _FINISHED = "unfinished", "finished"
LOGGED_LATE_MS = 10_000
GROUP = ("uid", "generation", "tenant")
"""The columns that identify a message group. A purge ends its messages: later messages belong to a new group."""
TIMELINE_ORDER = ("is_new", "time_ms", "is_send", "receive_number", "at_ms", "number")
CARRIED = (
    "account string, queue string, uid long, generation long, tenant string, "
    "event string, time_ms long, address string, sequence long, call string, until_ms long"
)
"""A group, and the fields of a GroupEvent."""
_CHECKED = f"{CARRIED}, run string, kind string, at_ms long, amount long, detail string, is_closed boolean"
_ROWS_A_BATCH = 10_000


class GroupEvent(NamedTuple):
    """One step of a message of the group."""

    event: str
    time_ms: int
    address: str
    sequence: int
    call: str
    until_ms: int


class GroupChecker:
    """One message group, stepped through in order of time; finishes may be up to `early_ms` early."""

    def __init__(self, early_ms: int = 0) -> None:
        self._early_ms = early_ms
        self._just_finished: deque[tuple[int, str]] = deque()
        self._finished_ms: dict[str, int] = {}
        """The latest time of each address in `_just_finished`."""
        self._unfinished: dict[int, str] = {}
        self._lowest: list[int] = []
        self._held: dict[int, tuple[int, str]] = {}
        self._sequences: dict[str, int] = {}

    def step(self, entry: GroupEvent) -> list[tuple[Kind, int]]:
        """What is wrong with this step: the kind, and the sequence number of the other message."""
        if entry.event in _SENDS:
            if not self._is_finished(entry):
                self._begin(entry)
            return []
        sequence = self._sequences.get(entry.address, entry.sequence)
        if entry.event in _FINISHES:
            self._unfinished.pop(sequence, None)
            self._held.pop(sequence, None)
            self._sequences.pop(entry.address, None)
            self._finish(entry)
            return []
        if entry.event == EventName.HIDDEN.value:
            if sequence in self._held:
                self._held[sequence] = (entry.until_ms, self._held[sequence][1])
            return []
        self._begin(entry)
        wrong = self._wrong(entry)
        if self._is_finished(entry):
            self._unfinished.pop(sequence, None)
            self._sequences.pop(entry.address, None)
        else:
            self._held[sequence] = (entry.until_ms, entry.call)
        return wrong

    def carried(self, until_ms: int) -> list[GroupEvent]:
        """The state after all transitions up to `until_ms`, as input to `carry` of a new group."""
        left = [
            GroupEvent(_UNFINISHED, until_ms, address, sequence, call, held_until_ms)
            for sequence, address in self._unfinished.items()
            for held_until_ms, call in [self._held.get(sequence, (0, ""))]
        ]
        return left + [
            GroupEvent(_FINISHED, time_ms, address, 0, "", 0)
            for time_ms, address in self._just_finished
            if time_ms >= until_ms - self._early_ms
        ]

    def carry(self, entry: GroupEvent) -> None:
        """Restores carried state; call it before any step, in order of time."""
        if entry.event == _FINISHED:
            self._finish(entry)
            return
        self._begin(entry)
        if entry.call:
            self._held[entry.sequence] = (entry.until_ms, entry.call)

    def _finish(self, entry: GroupEvent) -> None:
        self._just_finished.append((entry.time_ms, entry.address))
        self._finished_ms[entry.address] = entry.time_ms

    def _is_finished(self, entry: GroupEvent) -> bool:
        """Whether its finish was already seen, early."""
        while self._just_finished and self._just_finished[0][0] < entry.time_ms - self._early_ms:
            time_ms, address = self._just_finished.popleft()
            if self._finished_ms.get(address) == time_ms:
                del self._finished_ms[address]
        return entry.address in self._finished_ms

    def _begin(self, entry: GroupEvent) -> None:
        if entry.sequence and entry.address not in self._sequences:
            self._sequences[entry.address] = entry.sequence
            self._unfinished[entry.sequence] = entry.address
            heappush(self._lowest, entry.sequence)

    def _wrong(self, entry: GroupEvent) -> list[tuple[Kind, int]]:
        for sequence in [s for s, (until_ms, _) in self._held.items() if until_ms <= entry.time_ms]:
            del self._held[sequence]
        others = (s for s, (_, call) in self._held.items() if call != entry.call and s != entry.sequence)
        holder = min(others, default=0)
        if holder:
            return [(Kind.FIFO_TWO_CONSUMERS, holder)]
        earlier = self._lowest_outside(entry.call)
        return [(Kind.FIFO_ORDER, earlier)] if earlier < entry.sequence else []

    def _lowest_outside(self, call: str) -> int:
        """The lowest unfinished sequence number that this call does not hold."""
        own: list[int] = []
        lowest = 1 << 127
        while self._lowest:
            first = self._lowest[0]
            if first not in self._unfinished:
                heappop(self._lowest)
            elif self._held.get(first, (0, ""))[1] == call:
                own.append(heappop(self._lowest))
            else:
                lowest = first
                break
        for sequence in own:
            heappush(self._lowest, sequence)
        return lowest


def build_timeline(messages: DataFrame, skew_ms: int = 0, after_ms: int = 0) -> DataFrame:
    """The steps of messages in FIFO queues after `after_ms`, with their GROUP: the fields of a GroupEvent, and the rest
    of TIMELINE_ORDER. A step that happened after `after_ms` never counts from before it. Excluded are resurrections,
    sends logged after their message was already received, and early doubts about a send."""
    own = *QUEUE, "generation", "tenant", "run", "address"
    seen_ms = "least(first_received_ms, deleted_ms, moved_ms, expired_ms) AS seen_ms"
    steps = messages.where("is_fifo AND is_heard").selectExpr(
        *own, "sent_ms", "gone_ms", "left_after_ms", seen_ms, "inline(timeline)"
    )
    is_excluded = (
        f"received_ms > gone_ms + {skew_ms} OR {BEGINS} AND seen_ms < time_ms "
        f"OR {event_in(EventName.DOUBTFUL)} AND time_ms <= sent_ms"
    )
    found_ms = f"greatest(time_ms - {LOGGED_LATE_MS}, sent_ms + 1, left_after_ms)"
    left_ms = f"if({event_in(EventName.MOVED, EventName.EXPIRED)}, {found_ms}, NULL)"
    early_ms = f"if({event_in(*_FINISHES)} OR {IS_HIDE}, {skew_ms}, 0)"
    earliest_ms = f"if({IS_HIDE}, received_ms, NULL), least(time_ms, {after_ms + 1})"
    line = steps.where(f"NOT coalesce({is_excluded}, false)").selectExpr(
        *own,
        f"if(is_replay, '{EventName.HIDDEN}', event) AS event",
        f"greatest(least(time_ms, {left_ms}, nullif(begun_ms, 0)) - {early_ms}, {earliest_ms}) AS time_ms",
        *("sequence", "call", "hidden_until_ms AS until_ms", f"{BEGINS} AS is_send", "true AS is_new"),
        *("receive_number", "at_ms", "number"),
    )
    return line.where(f"time_ms > {after_ms}")


def check_timeline(line: DataFrame, early_ms: int, settled_ms: int | None = None) -> DataFrame:
    """Findings, one per wrong delivery, of a timeline in which finishes may be up to `early_ms` early. With
    `settled_ms`, those until then have `is_closed`, and rows without a `kind` are the state at that time, as CARRIED.
    Such rows are taken back as steps that are not `is_new`."""

    def check(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        import pyarrow as pa

        groups = groupby((row for batch in batches for row in batch.to_pylist()), itemgetter(*QUEUE, *GROUP))
        found = (row for _, steps in groups for row in _check_group(steps, early_ms, settled_ms))
        fields = [
            (name, {"long": "int64", "boolean": "bool"}.get(kind, kind))
            for name, kind in map(str.split, _CHECKED.split(","))
        ]
        while some := list(islice(found, _ROWS_A_BATCH)):
            yield pa.RecordBatch.from_pylist(some, pa.schema(fields))

    return partition_by(line, *GROUP).sortWithinPartitions(*GROUP, *TIMELINE_ORDER).mapInArrow(check, _CHECKED)


def _check_group(steps: Iterable[dict[str, Any]], early_ms: int, settled_ms: int | None) -> Iterator[dict[str, Any]]:
    group, fields_of = GroupChecker(early_ms), itemgetter(*GroupEvent._fields)
    for step in steps:
        entry = GroupEvent(*fields_of(step))
        if not step["is_new"]:
            group.carry(entry)
            continue
        if settled_ms is not None and entry.time_ms > settled_ms:
            yield from (step | left._asdict() for left in group.carried(settled_ms))
            settled_ms = None
        for kind, other in group.step(entry):
            detail = f"sequence number {other} was {'unfinished' if kind is Kind.FIFO_ORDER else 'held'}"
            found = {"kind": kind.value, "at_ms": entry.time_ms, "amount": 1, "detail": detail}
            yield step | found | {"is_closed": settled_ms is not None}
    if settled_ms is not None:
        yield from (step | left._asdict() for left in group.carried(settled_ms))
