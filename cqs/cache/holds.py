"""Decides which of its own limits hold a queue back. It reads only what the cache says of the queue's shards, so every
node comes to the same result."""

from collections.abc import Sequence
from enum import StrEnum

from cqs.cache import pace
from cqs.cache.interface import ShardSummary
from cqs.model.queue import Queue

LATE_MS = pace.SLACK_US // 2_000
"""How late receives may come for their slots while they count as using the whole rate. Consumers that do not keep up
with a high rate trail it by the whole slack."""


class Hold(StrEnum):
    """Names what may hold a queue back."""

    RATE = "rate"
    CONCURRENCY = "concurrency"
    BACKOFF = "backoff"
    """The cache does not count a back-off apart from other delays."""
    MAX_MESSAGES = "max-messages"
    CACHE = "cache"
    """The cache can't count deliveries, so a queue with a rate or a concurrency delivers less, or nothing."""


def find_holds(
    queue: Queue, shards: Sequence[ShardSummary] | None, now_ms: int, late_ms: int = LATE_MS
) -> dict[Hold, bool]:
    """Returns, for each limit that the queue has, whether it holds the queue back. `shards` are the summaries of all
    its readable shards, or None if the cache can't give them. A rate that nobody uses holds nothing back."""
    if (flow := queue.flow) is None:
        return {}
    known = shards or ()
    ready, in_flight = sum(one.counts.ready for one in known), sum(one.counts.in_flight for one in known)
    delayed = sum(one.counts.delayed for one in known)
    holds: dict[Hold, bool] = {}
    if flow.rate:
        used_us = max([pace.find_purge_slot_us(queue.purged_ms, now_ms), *(one.paced_us for one in known)])
        since_us = 1_000 * (now_ms - late_ms) - pace.compute_interval_us(flow.rate)
        holds[Hold.RATE] = ready > 0 and since_us < used_us <= 1_000 * (now_ms + 1_000)  # A clock may be set back.
    if flow.concurrency:
        holds[Hold.CONCURRENCY] = ready > 0 and in_flight >= flow.concurrency
    if flow.backoff:
        holds[Hold.BACKOFF] = delayed > 0 and (not ready or queue.settings.is_fifo)  # A delay holds up a FIFO group.
    if flow.messages_max:
        holds[Hold.MAX_MESSAGES] = ready + in_flight + delayed >= flow.messages_max
    if queue.is_limited:
        holds[Hold.CACHE] = shards is None
    return holds
