"""The share of the recent time for which a condition has held."""

import math

import pytest

from cqs.testing.clock import ManualClock
from cqs.util.duty_cycle import MEMORY_S, DutyCycle

MEMORY_MS = round(MEMORY_S * 1_000)


def test_it_begins_as_off_and_forgets_the_past_exponentially():
    clock, shares = ManualClock(), []
    cycle = DutyCycle(clock.monotonic_s)
    for is_on in (False, True, True, False):
        cycle.set(is_on)
        clock.advance_ms(MEMORY_MS)
        shares.append(cycle.measure())

    assert shares == pytest.approx([0, 1 - math.e**-1, 1 - math.e**-2, (1 - math.e**-2) / math.e])


def test_a_condition_that_flickers_counts_by_its_time_and_not_by_its_changes():
    clock = ManualClock()
    cycle = DutyCycle(clock.monotonic_s)
    for is_on, span_ms in [(True, MEMORY_MS // 100), (False, 3 * MEMORY_MS // 100)] * 200:
        cycle.set(is_on)
        clock.advance_ms(span_ms)

    assert cycle.measure() == pytest.approx(0.25, abs=0.01)
