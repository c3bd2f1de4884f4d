"""The window follows the latency that a node's own requests cause."""

import pytest

from cqs.store.cassandra.driver.congestion import (
    DELAY_S,
    LAG_RATE,
    LATE_S,
    NEAR_S,
    PERIOD_S,
    SAMPLES,
    SENDS_PER_UNIT,
    WINDOW_MAX,
    WINDOW_MIN,
    CongestionWindow,
)

QUICK_S = 0.002
SLOW_S = 2 * QUICK_S + DELAY_S
VERY_SLOW_S = 0.9 * LATE_S


@pytest.fixture
def window():
    window = CongestionWindow(WINDOW_MAX)
    window.observe("near", 0, QUICK_S)
    return window


def answer(window, began_s, latency_s, count=SAMPLES, route="near", **outcome):
    for _ in range(count):
        window.observe(route, began_s, began_s + latency_s, **outcome)


def test_the_window_shrinks_by_as_much_as_requests_are_slow_once_for_a_round_trip(window):
    answer(window, 1, 2 * SLOW_S, 3 * SAMPLES)
    assert window.size == pytest.approx(WINDOW_MAX / 2)

    answer(window, 2, 1.5 * SLOW_S)
    assert window.size == pytest.approx(WINDOW_MAX / 3)

    answer(window, 3, VERY_SLOW_S, 2 * SAMPLES)
    answer(window, 30, VERY_SLOW_S)
    assert window.size == WINDOW_MIN


def test_one_slow_host_does_not_shrink_it(window):
    for second in range(1, 10):
        answer(window, second, 0.9, SAMPLES - 1)
        answer(window, second + 0.9, QUICK_S, 1)

    assert window.size == WINDOW_MAX


def test_each_route_has_its_own_normal_latency_which_no_failure_sets(window):
    answer(window, 1, 0, route="far", has_failed=True)
    answer(window, 2, 10 * SLOW_S, route="far")
    assert window.size == WINDOW_MAX

    answer(window, 3, 10 * SLOW_S, has_failed=True)
    assert window.size < WINDOW_MAX


def test_it_grows_by_one_for_each_window_that_is_answered_without_congestion(window):
    answer(window, 1, 2 * SLOW_S)
    size = window.size
    window.grow(size)
    assert window.size == size

    answer(window, 2, QUICK_S, 1)
    window.grow(size)
    assert window.size == size + 1


def test_the_window_goes_below_its_usual_minimum_only_while_heartbeats_are_at_risk(window):
    answer(window, 1, WINDOW_MAX * LATE_S)
    window.observe_lag(0)
    assert window.size == 1

    answer(window, 100, VERY_SLOW_S)
    assert window.size == WINDOW_MIN


def test_the_lag_of_the_event_loop_raises_the_smallest_window_while_it_lasts(window):
    sizes = []
    for began_s, lag_s in ((1, WINDOW_MIN / LAG_RATE), (20, 0)):
        for _ in range(200):
            window.observe_lag(lag_s)
        answer(window, began_s, VERY_SLOW_S)
        sizes.append(window.size)

    assert sizes == pytest.approx([2 * WINDOW_MIN, WINDOW_MIN], abs=0.01)


def test_the_queue_of_a_long_overload_does_not_become_normal(window):
    """Each request waits for a whole window of others, and the window is always full."""
    capacity, now_s, sizes = 3 * WINDOW_MIN, 1.0, []
    while now_s < 5 * PERIOD_S:
        latency_s = SLOW_S * window.size / capacity
        answer(window, now_s, latency_s)
        window.grow(window.size)
        sizes.append(window.size)
        now_s += latency_s

    assert capacity - 1 <= min(sizes[1:]) <= max(sizes) <= capacity + 2


def test_a_latency_that_lasts_at_the_smallest_window_becomes_the_normal_one(window):
    sizes = []
    for began_s in (1, PERIOD_S + 10, 2 * PERIOD_S + 20):
        answer(window, began_s, VERY_SLOW_S)
        window.grow(WINDOW_MIN)
        sizes.append(window.size)

    assert sizes == [WINDOW_MIN, WINDOW_MIN, WINDOW_MIN + 1]


@pytest.mark.parametrize(
    ("latency_s", "weight"), [(NEAR_S / 5, 100 // SENDS_PER_UNIT), (9.9 * NEAR_S, 10 // SENDS_PER_UNIT)]
)
def test_sends_to_a_distant_or_slow_ring_take_less_of_the_window(window, latency_s, weight):
    answer(window, 0, latency_s, count=1_000)

    assert window.weigh_sends(100) == weight


def test_the_lag_of_the_event_loop_does_not_make_room_for_more_sends(window):
    answer(window, 0, 9 * NEAR_S, count=1_000)
    for _ in range(1_000):
        window.observe_lag(3 * NEAR_S)

    assert window.weigh_sends(100) == 100 // SENDS_PER_UNIT
