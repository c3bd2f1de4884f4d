"""Converts a message's address to Cassandra's key columns and write timestamps.

A queue is spread over partitions. The column `row` is the number of one, `at` orders its messages by time, and
`incarnation` identifies the process that made the address.

    queue_id, row  │  at = milliseconds (42), counter (20)  │  incarnation (50)
    partition key  │  clustering, in order of time          │  clustering

    INSERT … USING TIMESTAMP t        DELETE … USING TIMESTAMP t + 1 or later     t = the address's time in microseconds

So the writes of a message are ordered by their meaning, not by when they arrive.
"""

from collections.abc import Iterable

from cqs.model import ids
from cqs.model.history import DAY_MS, RETENTION_DAYS_MAX
from cqs.model.limits import RETENTION_S_MAX

INCARNATION_MASK = (1 << ids.INCARNATION_BITS) - 1
END_AT = 1 << 62
"""Greater than any `at`."""
TTL_S_MIN = 60
TTL_S_MAX = 2 * RETENTION_S_MAX
"""The TTL of a new message. It outlasts any retention, so that an expired message can still be dead-lettered, also
after an outage."""
HISTORY_TTL_S = RETENTION_DAYS_MAX * DAY_MS // 1_000 + TTL_S_MAX
"""The TTL of an entry of a topic's history. It outlasts any retention, which may be raised after the write."""

Place = tuple[int, int]
"""A message's position in its partition: `at` and `incarnation`."""
Range = tuple[int, int]
"""A range of `at`, with its start and without its end."""


def split_address(address: int) -> Place:
    """Returns the address's clustering columns, `at` and `incarnation`."""
    return ids.key_of(address), address & INCARNATION_MASK


def join_address(partition: int, at: int, incarnation: int) -> int:
    """Returns the address that these key columns stand for."""
    return ids.pack(at, partition << ids.INCARNATION_BITS | incarnation)


def at_of_ms(ms: int) -> int:
    """Returns the lowest `at` of this millisecond; 0 for times before 1970."""
    return max(0, ms) << ids.COUNTER_BITS


def write_timestamp(address: int) -> int:
    """Returns the insert's timestamp; a delete's is higher."""
    return ids.ms_of(address) * 1_000


def remaining_ttl_s(address: int, now_ms: int) -> int:
    """Returns the seconds until the address is TTL_S_MAX old."""
    age_s = (now_ms - ids.ms_of(address)) // 1_000
    return max(TTL_S_MIN, TTL_S_MAX - age_s) if age_s > 0 else TTL_S_MAX


def by_partition(addresses: Iterable[int]) -> dict[int, list[int]]:
    """Returns the addresses, grouped by partition."""
    partitions: dict[int, list[int]] = {}
    for address in addresses:
        partitions.setdefault(ids.partition_of(address), []).append(address)
    return partitions
