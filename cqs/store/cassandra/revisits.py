"""Says when a deep scan reads again a stretch of time that an earlier one has read. That finds the messages which
Cassandra has replicated late.

In a quiet queue, reading again is cheap. So each scan looks back, and the rarer scans look further:

    once in    1   2    4    8   16   32   64 minutes
    back by    4   8   16   32   64  128   all the way

A message is then found within about as long as it was late, and within FULL_MINUTES at most.

A busy queue has too many tombstones for that. There, a stretch is read again only when it reaches certain ages:

    ░░░░░░▒▒░░░░░░░░░░░░░░▒▒░░░░░░░░░░░▒▒░░░░░░░░▒▒░░░░▒▒░░░░░░    ▒ read again
       each day        256 min       24 min    3 min  90 s

A message is then found at the next of these ages, or shortly before its retention ends.
"""

from cqs.store.cassandra.addresses import TTL_S_MAX, Range, at_of_ms

MINUTE_MS, DAY_MS = 60_000, 86_400_000
LOOK_BACK_PERIODS = 4
FULL_MINUTES = 64
"""How often a scan looks back all the way."""
AGES_MS = (90_000, 3 * MINUTE_MS, 24 * MINUTE_MS, 256 * MINUTE_MS, *range(DAY_MS, TTL_S_MAX * 1_000, DAY_MS))
"""The ages at which a stretch of a busy queue is read again. The first two are for a replica that restarts. The fourth
comes after the four hours of gc_grace (schema.cql), for which Cassandra can still deliver a hint."""


def is_full_look_due(last_ms: int, now_ms: int) -> bool:
    """Returns whether a scan must look back all the way, given when the last scan began."""
    return _find_longest_period(last_ms, now_ms) >= FULL_MINUTES


def find_look_back_at(last_ms: int, now_ms: int) -> int:
    """Returns the `at` to which a scan looks back, unless a full look is due."""
    distance_ms = LOOK_BACK_PERIODS * _find_longest_period(last_ms, now_ms) * MINUTE_MS
    return at_of_ms(min(last_ms, now_ms) - distance_ms)


def list_aged(retention_ms: int, last_ms: int, now_ms: int) -> list[Range]:
    """Returns the stretches that have reached one of the ages between the two times, or have come near the end of their
    retention."""
    last_age_ms = retention_ms - min(retention_ms // 4, FULL_MINUTES * MINUTE_MS // 2)
    return [(_find_aged_at(last_ms, age_ms), _find_aged_at(now_ms, age_ms)) for age_ms in (*AGES_MS, last_age_ms)]


def find_settled_at(began_ms: int) -> int:
    """Returns the `at` below which all stretches have been read a second time, by the scan that began then or by an
    earlier one."""
    return _find_aged_at(began_ms, AGES_MS[0])


def _find_aged_at(now_ms: int, age_ms: int) -> int:
    """Returns the `at` below which everything has reached the age. It moves in steps, so that most scans have nothing
    to read for this age."""
    step_ms = min(age_ms // 8, 10 * MINUTE_MS)
    return at_of_ms((now_ms - age_ms) // step_ms * step_ms)


def _find_longest_period(one_ms: int, other_ms: int) -> int:
    """Returns the longest of the periods of 1, 2, 4, … minutes that began anew between the two times, and at least 1.
    That is the highest bit in which their counts of minutes differ."""
    differing = one_ms // MINUTE_MS ^ other_ms // MINUTE_MS
    return 1 << max(0, differing.bit_length() - 1)
