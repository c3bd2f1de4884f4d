"""Slots keep any second within the rate, and reach nearly all of it."""

import random
from math import ceil

import pytest

from cqs.cache import pace

START_MS = 1_790_000_000_000


def deliver(rate, times_ms):
    """Returns the time of each delivery to a consumer that takes all it may at each of these times."""
    interval_us, last_us, delivered = pace.compute_interval_us(rate), 0, []
    for now_ms in times_ms:
        slot_us = pace.find_slot_us(last_us, interval_us, now_ms)
        if count := pace.count_slots(slot_us, interval_us, now_ms):
            last_us = slot_us + (count - 1) * interval_us
            delivered += [now_ms] * count
    return delivered


def poll_at_random(gaps_ms):
    rng, now_ms = random.Random(1), START_MS
    while now_ms < START_MS + 30_000:
        yield (now_ms := now_ms + rng.choice(gaps_ms))


@pytest.mark.parametrize("rate", [0.1, 0.7, 1, 2.5, 20, 49, 100, 1_000])
def test_no_second_has_more_than_the_rate_rounded_up_plus_one(rate):
    delivered = deliver(rate, poll_at_random([0, 1, 19] * 100 + [21, 3_000]))

    spans_ms = [late - early for early, late in zip(delivered, delivered[ceil(rate) + 1 :], strict=False)]
    assert min(spans_ms) >= 1_000 + pace.SLACK_US // 1_000


@pytest.mark.parametrize(("rate", "share"), [(1, 1), (20, 1), (100, 0.97), (1_000, 0.96)])
def test_consumer_that_is_a_little_late_loses_no_slots(rate, share):
    assert len(deliver(rate, poll_at_random([1, 5, 15]))) >= 30 * rate * share


def test_clock_that_is_set_back_does_not_stop_deliveries():
    assert deliver(0.1, [START_MS, START_MS - 3_600_000]) == [START_MS, START_MS - 3_600_000]
