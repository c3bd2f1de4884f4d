"""Spaces deliveries evenly under a rate, for a queue and for a pool's tenant (the generic cell rate algorithm).

Each delivery uses a slot, and slots are one interval apart. The only state is the time of the last slot used.

    slots        ●─────────●─────────●· · · · · · · · · · · ·●─────────●
    deliveries   ↑           ↑        ↑       a pause        ↑         ↑
                             └ late, but within the slack: the next slot keeps its time

A receive is never exactly on time, so a slot stays usable for SLACK_US. An older slot is lost, so a pause saves nothing
up. High rates have several slots within the slack, which one receive may use together. Their interval is a little
longer to make up for that: any second has at most the rate, rounded up, plus one, with SLACK_US to spare for the way to
the consumer. `scripts/pace.lua` is the same for Redis.

The last slot is not stored. A shard that is filled anew may have delivered a moment ago, so the end of its fill uses a
slot, and no other follows for a second. A purge uses a slot too, since it begins a new shard.
"""

from math import ceil

SLACK_US = 20_000
_SECOND_US = 1_000_000


def compute_interval_us(rate: float) -> int:
    """Returns the time between two slots, for a rate in deliveries a second."""
    return ceil(max(_SECOND_US / rate, (_SECOND_US + 2 * SLACK_US) / (ceil(rate) + 1)))


def find_slot_us(last_us: int, interval_us: int, now_ms: int) -> int:
    """Returns the time of the first usable slot after the one at `last_us`, which may be in the future. A last slot
    that is more than a second ahead is from before the clock was set back, and is ignored."""
    now_us = now_ms * 1_000
    if now_us - SLACK_US - interval_us <= last_us <= now_us + _SECOND_US:
        return last_us + interval_us
    return now_us - SLACK_US // interval_us * interval_us


def wait_after_fill(slot_us: int, filled_ms: int, now_ms: int) -> int:
    """Returns the slot, or a later one if the shard's fill has ended less than a second before it."""
    return max(slot_us, filled_ms * 1_000 + _SECOND_US) if filled_ms <= now_ms else slot_us


def find_purge_slot_us(purged_ms: int, now_ms: int) -> int:
    """Returns the slot that a queue's last purge has used, or 0 if the clock has been set back since."""
    return purged_ms * 1_000 if purged_ms * 1_000 <= now_ms * 1_000 + _SECOND_US else 0


def count_slots(slot_us: int, interval_us: int, now_ms: int) -> int:
    """Counts the slots from the one at `slot_us` up to now."""
    return max(0, (now_ms * 1_000 - slot_us) // interval_us + 1)


def round_up_ms(time_us: int) -> int:
    return -(-time_us // 1_000)
