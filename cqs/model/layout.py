"""A busy queue can be split into shards (the exchanges of the EQS paper). Its layout says how many shards it has, which
of them take sends, and which are read.

    shard   0          1        │ 2          │ 3          4
            writable            │ draining   │ retired
                       writable ┘   readable ┘               extent ┘

To the store and the cache, each shard looks like a queue of its own. Messages never move between shards. The last
shards stop taking sends first; once empty they are retired, and receives skip them. A retired shard is not forgotten:
it is swept, purged and deleted with its queue, and read again if a message turns up.

A uid is the random id that a queue gets at its creation. Shard 0 has the uid of its queue. The other shards' uids are
derived from it, so a receipt handle names its shard to a node of any layout version.
"""

from enum import StrEnum

import msgspec

SHARDS_MAX = 64
UID_BITS = 48
UID_MASK = (1 << UID_BITS) - 1
UID_STEP = 0x9E37_79B9_7F4B
"""The distance from the uid of one shard to the next. It is odd, so it has a modular inverse. Stored data depends on
it."""
_STEP_INVERSE = pow(UID_STEP, -1, 1 << UID_BITS)
SPREAD = -1
"""Stands for the shard of a producer (a sending client) whose sends go to all writable shards."""
RELOCATED_MAX, DECISIONS_MAX = 64, 20


class Step(StrEnum):
    """Names what the autoscaler can decide to do with a queue's shards and producers."""

    SCALE_OUT = "scale-out"
    SCALE_IN = "scale-in"
    RELOCATE = "relocate"
    SPREAD = "spread"
    AT_CAP = "at-cap"
    """More shards are needed than the queue may have. Changes nothing."""


class Decision(msgspec.Struct, frozen=True, kw_only=True):
    """Records a step of the autoscaler, and why."""

    at_ms: int
    step: Step
    writable: int
    """The number of shards that take sends after the step."""
    reason: str
    is_dry_run: bool = False
    slow_rate: float = 0
    """If latency was the reason to scale out: the queue's messages a second then."""

    @property
    def is_applied(self) -> bool:
        return not self.is_dry_run and self.step is not Step.AT_CAP


class Layout(msgspec.Struct, frozen=True, kw_only=True):
    """Describes which shards of a queue take sends and which are read: 1 ≤ writable ≤ readable ≤ extent ≤ SHARDS_MAX.
    It is versioned with its queue."""

    writable: int = 1
    readable: int = 1
    extent: int = 1
    changed_ms: int = 0
    """When `writable` or `relocated` last changed."""
    relocated: dict[str, int] = {}
    """Maps each producer that was moved off the shard of its hash to a writable shard, or to SPREAD. Never change the
    dictionary."""
    decisions: tuple[Decision, ...] = ()
    """The autoscaler's latest decisions, oldest first."""

    def resize(self, writable: int, now_ms: int) -> Layout:
        """Returns the layout in which this many shards take sends; higher shards drain. Relocations to a shard end."""
        if writable == self.writable:
            return self
        readable, extent = max(self.readable, writable), max(self.extent, writable)
        spread = {name: SPREAD for name, shard in self.relocated.items() if shard == SPREAD and writable > 1}
        return msgspec.structs.replace(
            self, writable=writable, readable=readable, extent=extent, changed_ms=now_ms, relocated=spread
        )

    def record(self, decision: Decision, relocated: dict[str, int]) -> Layout:
        """Returns the layout after a decision. Of too many relocations, the first ones count."""
        layout = msgspec.structs.replace(self, decisions=(*self.decisions, decision)[-DECISIONS_MAX:])
        if not decision.is_applied:
            return layout
        layout, kept = layout.resize(decision.writable, decision.at_ms), list(relocated.items())[:RELOCATED_MAX]
        return msgspec.structs.replace(layout, changed_ms=decision.at_ms, relocated=dict(kept))


def derive_uid(queue_uid: int, shard: int) -> int:
    """Returns the uid of a queue's shard. Given a shard's uid and its negated number, it returns the uid of the
    queue."""
    return (queue_uid + shard * UID_STEP) & UID_MASK


def find_number(queue_uid: int, shard_uid: int) -> int | None:
    """Returns which shard of the queue has this uid; None if no shard of it can."""
    number = (shard_uid - queue_uid) * _STEP_INVERSE & UID_MASK
    return number if number < SHARDS_MAX else None
