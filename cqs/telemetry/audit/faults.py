"""Faults that servers record in their journals, such as the loss of a Redis server. The audit uses them to decide
whether a repeated delivery was allowed.

The rules are those of docs/design/guarantees.md. A message whose lease is lost waits for the next receive, which may
come long after the fault. So a fault bounds the time of the lease, and the delivery only has to follow its start:

                               from_ms           until_ms
    the lost lease    ├─ WRITE_MS ─┼─────────────────┤
    the delivery                   ├──────────────────────────────►

A fault explains deliveries only on the queues that it concerned. A delivery may ignore these events:

    a cache is lost, unreachable or    a standard queue's leases from WRITE_MS before the fault until its end, and its
    moved; a restart; a takeover       receives during an earlier outage of the store or pause of a node; with
                                       `leases = false`, any earlier receive
    a server is killed                 a standard queue's receives of the last WRITE_MS
    the store fails during a change    the queue's earlier leases, since the change may have taken effect
    of visibility
    the clock jumps                    all earlier leases, and deletes in the time that the clock repeats
    a queue is used away from its      as for a lost cache, and a standard queue's deletes of the last REPLICATION_MS;
    home, or its home moves            if the data centres had no contact, all leases and deletes of that time

A race with a purge is not recorded, so it explains nothing.
"""

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cqs.events import EventName
from cqs.model.layout import derive_uid
from cqs.model.limits import VISIBILITY_S_MAX

CACHE_LOST, CACHE_MOVED, RESTART, TAKEOVER = "cache_lost", "cache_moved", "restart", "takeover"
AWAY, HOME_MOVED, PARTITION = "away", "home_moved", "partition"
STORE_OUTAGE, PAUSE, CLOCK_JUMP, CRASH = "store_outage", "pause", "clock_jump", "crash"
_PHRASES = {
    CACHE_LOST: "the loss of {}",
    CACHE_MOVED: "the move of queues to or from {}",
    RESTART: "the restart of {}",
    TAKEOVER: "the takeover by {}",
    AWAY: "calls in {} away from a queue's home",
    HOME_MOVED: "the takeover by data centre {}",
    PARTITION: "the loss of contact between the data centres",
    STORE_OUTAGE: "an outage of the store",
    CRASH: "the crash of {}",
    PAUSE: "a pause of {}",
    CLOCK_JUMP: "a jump of the clock of {}",
}
_OF_CACHES, _OF_HOMES = (CACHE_LOST, CACHE_MOVED, RESTART, TAKEOVER), (AWAY, HOME_MOVED)
_LEASE_EVENTS = (EventName.RECEIVED, EventName.FROM_STORE, EventName.HIDDEN)

WRITE_MS = 2_000
"""The time within which a working store has written a lease, also under load."""
REPLICATION_MS = 5_000
"""The time within which the nodes of a connected data centre know of a write."""
CATCH_UP_MS = 20_000
"""A partition has effects for this long before and after it is seen."""
MISSING_MS = 3_600_000
"""How long after a partition a delete may still be missing."""
JOIN_MS, JOIN_OLD_MS = 15_000, 3_600_000
"""The longest gap between two records that count as one fault, for recent and for old faults."""
EXACT_MAX, SHARDS_MAX, SPANS_MAX = 1_000, 200_000, 8
Span = tuple[int, int]


class Redelivery(NamedTuple):
    """Describes a delivery that broke a rule, unless a fault allows it. It came while an earlier receive hid the
    message or held its FIFO group, or after the message's delete."""

    uid: int
    shard: int
    is_fifo: bool
    at_ms: int
    previous_ms: int
    """The time of the receive, change of visibility or delete that it ignored."""
    previous_event: str
    """That event's `cqs.events.EventName`."""
    is_from_store: bool = False
    previous_received_ms: int = 0
    """The time of the receive to which that event belongs."""


class Fault(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """Describes something that went wrong from one time until another, as servers saw it."""

    kind: str
    subject: str = ""
    """The name of a Redis server, a node or a data centre."""
    from_ms: int
    until_ms: int
    shards: tuple[int, ...] | None = ()
    """The sorted ids of the shards that the fault concerned (`cqs.model.layout`), or None for all shards."""
    is_leases_on: bool = True
    unstored: tuple[Span, ...] = ()
    """Further times whose leases the store may lack."""
    parted: tuple[Span, ...] = ()
    """Times in which two data centres may have served these shards without knowing of each other."""

    def describe(self) -> str:
        """Returns a noun phrase without a time or a queue, such as "the loss of redis-1"."""
        phrase = _PHRASES.get(self.kind)
        is_address = self.kind in (CACHE_LOST, CACHE_MOVED) and re.fullmatch(r"\S+:\d+(/\d+)?", self.subject)
        subject = f"Redis {self.subject}" if is_address else self.subject
        return phrase.format(subject) if phrase else f"a fault of the unknown kind {self.kind}"

    def allows(self, delivery: Redelivery, skew_ms: int = 0) -> bool:
        """Returns whether the guarantees name this fault for such a delivery, on its queue and at its time."""
        if self.kind == CRASH:
            return self._may_be_unwritten(delivery, WRITE_MS + skew_ms)
        if delivery.at_ms + skew_ms < self.from_ms or not self._concerns(delivery):
            return False
        if self.kind in _OF_HOMES and self._may_be_unreplicated(delivery, skew_ms):
            return True
        if delivery.previous_ms - skew_ms > self.until_ms:
            return False
        if delivery.previous_event not in _LEASE_EVENTS:
            # A clock that is set back dates a delete before its receive.
            return self.kind == CLOCK_JUMP and self.from_ms <= delivery.previous_ms <= delivery.at_ms <= self.until_ms
        if self.kind in _OF_CACHES + _OF_HOMES:
            return self._may_be_unstored(delivery, skew_ms)
        return self.kind in (STORE_OUTAGE, CLOCK_JUMP)

    def _concerns(self, delivery: Redelivery) -> bool:
        if self.shards is None:
            return True
        uid = derive_uid(delivery.uid, delivery.shard)
        at = bisect_left(self.shards, uid)
        return self.shards[at : at + 1] == (uid,)

    def _may_be_unwritten(self, delivery: Redelivery, margin_ms: int) -> bool:
        """Returns whether the crashed server may not have got to store the lease of a standard receive."""
        is_recent = _is_within(delivery.previous_ms, [(self.from_ms, self.until_ms)], margin_ms)
        return is_recent and delivery.previous_event == EventName.RECEIVED and not delivery.is_fifo

    def _may_be_unstored(self, delivery: Redelivery, skew_ms: int) -> bool:
        """Returns whether the store may have lacked the lease that this delivery ignored. Only a standard receive from
        a cache is answered before its lease is stored. Other leases are lost only in a race, or to a clock that is
        ahead."""
        event, leased_ms = delivery.previous_event, delivery.previous_ms
        is_skewed = event == EventName.HIDDEN and leased_ms - delivery.previous_received_ms < skew_ms
        if is_skewed and self.kind not in (RESTART, TAKEOVER):
            return True
        if delivery.is_fifo:
            return False
        margin_ms = WRITE_MS + skew_ms
        is_unstored = not self.is_leases_on or _is_within(leased_ms, self.unstored, margin_ms)
        return leased_ms >= self.from_ms - margin_ms or (event == EventName.RECEIVED and is_unstored)

    def _may_be_unreplicated(self, delivery: Redelivery, skew_ms: int) -> bool:
        """Returns whether the event that this delivery ignored may not have reached the other data centre."""
        previous_ms, is_lease = delivery.previous_ms, delivery.previous_event in _LEASE_EVENTS
        parted = [span for span in self.parted if is_lease or delivery.at_ms <= span[1] + MISSING_MS]
        if _is_within(previous_ms, parted, CATCH_UP_MS + skew_ms):
            return True
        margin_ms = REPLICATION_MS + skew_ms
        is_near = _is_within(previous_ms, [(self.from_ms, self.until_ms)], margin_ms)
        return is_near and not delivery.is_fifo and (is_lease or delivery.at_ms - previous_ms <= margin_ms)


def encode_faults(faults: Iterable[Fault]) -> str:
    """Returns the field `faults` of an event."""
    return msgspec.json.encode(list(faults)).decode()


def decode_faults(text: str) -> list[Fault]:
    """Parses the field `faults` of an event. Raises msgspec.DecodeError."""
    return msgspec.json.decode(text, type=list[Fault]) if text else []


def merge_faults(faults: Iterable[Fault]) -> list[Fault]:
    """Joins the records of one fault, by any servers, and sorts them by time. Idempotent.

    Call `allows` on the result: an outage, a pause or a partition widens what other faults allow. To bound its size,
    old faults become coarser, and then allow more. Those before the newest EXACT_MAX are joined across JOIN_OLD_MS,
    and those before the newest SHARDS_MAX shards concern all queues."""
    joined = _join_near(faults, JOIN_MS)
    joined = _join_near(joined[:-EXACT_MAX], JOIN_OLD_MS) + joined[-EXACT_MAX:]
    outages = [(one.from_ms, one.until_ms) for one in joined if one.kind in (STORE_OUTAGE, PAUSE)]
    partitions = [(one.from_ms, one.until_ms) for one in joined if one.kind == PARTITION]
    merged, shards = [], 0
    for fault in reversed(joined):
        unstored, parted = fault.unstored, fault.parted
        if fault.kind in _OF_CACHES + _OF_HOMES:
            unstored = _join_spans([*unstored, *_select_near(outages, fault, VISIBILITY_S_MAX * 1_000, 0)])
        if fault.kind in _OF_HOMES:
            parted = _join_spans([*parted, *_select_near(partitions, fault, CATCH_UP_MS, CATCH_UP_MS)])
        shards += len(fault.shards or ())
        kept = None if fault.shards and shards > SHARDS_MAX else fault.shards
        merged.append(replace(fault, shards=kept, unstored=unstored, parted=parted))
    return merged[::-1]


def _join_near(faults: Iterable[Fault], gap_ms: int) -> list[Fault]:
    groups: list[list[Fault]] = []
    latest: dict[object, list[Fault]] = {}
    ends: dict[object, int] = defaultdict(int)
    for one in sorted(faults, key=lambda one: (one.from_ms, one.kind, one.subject, one.is_leases_on)):
        key = one.kind, one.subject, one.is_leases_on
        if key not in latest or one.from_ms > ends[key] + gap_ms:
            latest[key] = []
            groups.append(latest[key])
        latest[key].append(one)
        ends[key] = max(ends[key], one.until_ms)
    return [_join(group) if len(group) > 1 else group[0] for group in groups]


def _join(group: list[Fault]) -> Fault:
    is_everywhere = any(one.shards is None for one in group)
    return replace(
        group[0],
        until_ms=max(one.until_ms for one in group),
        shards=None if is_everywhere else tuple(sorted({uid for one in group for uid in one.shards or ()})),
        unstored=_join_spans(span for one in group for span in one.unstored),
        parted=_join_spans(span for one in group for span in one.parted),
    )


def _join_spans(spans: Iterable[Span]) -> tuple[Span, ...]:
    """Joins overlapping spans. If more than SPANS_MAX remain, joins the oldest too."""
    joined: list[Span] = []
    for start, end in sorted(spans):
        if joined and start <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(joined[-1][1], end)
        else:
            joined.append((start, end))
    if len(joined) > SPANS_MAX:
        joined[: 1 - SPANS_MAX] = [(joined[0][0], joined[-SPANS_MAX][1])]
    return tuple(joined)


def _select_near(spans: Iterable[Span], fault: Fault, before_ms: int, after_ms: int) -> list[Span]:
    return [span for span in spans if span[1] >= fault.from_ms - before_ms and span[0] <= fault.until_ms + after_ms]


def _is_within(at_ms: int, spans: Iterable[Span], margin_ms: int) -> bool:
    return any(start - margin_ms <= at_ms <= end + margin_ms for start, end in spans)
