"""The order that is found is one that the calls allow, and no allowed order has fewer messages out of order."""

from itertools import combinations, permutations

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from spark_jobs.checks.order import PatienceSort
from spark_jobs.clients.linearization import Calls, linearize

CALL = st.tuples(st.integers(0, 12), st.integers(0, 4)).map(lambda call: (call[0], sum(call)))


def find_places(sends, receives, responses=None, positions=None):
    count = len(sends)
    calls = (Calls(*np.array(each, np.int64).T) for each in (sends, receives))
    sent, received = linearize(*calls, np.array(responses or range(count)), np.array(positions or [0] * count))
    return sent.tolist(), received.tolist()


def count_in_order(sent, received):
    piles = PatienceSort()
    piles.add(place for _, place in sorted(zip(received, sent, strict=True)))
    return len(piles)


def is_allowed(places, calls):
    pairs = permutations(range(len(calls)), 2)
    return sorted(places) == list(range(len(calls))) and all(
        places[a] < places[b] for a, b in pairs if calls[a][1] < calls[b][0]
    )


def count_without_certain_inversion(sends, receives):
    def is_inverted(a, b):
        return sends[a][1] < sends[b][0] and receives[b][1] < receives[a][0]

    subsets = (some for size in range(len(sends) + 1) for some in combinations(range(len(sends)), size))
    return max(len(some) for some in subsets if not any(is_inverted(*pair) for pair in permutations(some, 2)))


@given(st.lists(st.tuples(CALL, CALL), min_size=1, max_size=8))
def test_no_allowed_order_is_better(messages):
    sends, receives = zip(*messages, strict=True)

    sent, received = find_places(sends, receives)

    assert is_allowed(sent, sends)
    assert is_allowed(received, receives)
    assert count_in_order(sent, received) == count_without_certain_inversion(sends, receives)


def test_calls_that_do_not_overlap_keep_their_order():
    moments = [(time, time) for time in range(5)]

    assert find_places(moments, [moments[place] for place in (1, 0, 2, 3, 4)]) == ([0, 1, 2, 3, 4], [1, 0, 2, 3, 4])


def test_a_straggler_does_not_decide_between_receives_that_overlap():
    sends = [(0, 1), (2, 3), (4, 5)]

    assert find_places(sends, [(90, 91), (12, 19), (10, 13)]) == ([0, 1, 2], [2, 0, 1])


def test_the_order_in_a_response_counts_only_against_sends_that_do_not_overlap():
    response = [(10, 11)] * 3

    sent, received = find_places([(0, 1), (2, 3), (4, 5)], response, [7, 7, 7], [1, 0, 2])
    assert (sent, received) == ([0, 1, 2], [1, 0, 2])

    sent, received = find_places([(0, 2), (1, 3), (4, 5)], response, [7, 7, 7], [1, 0, 2])
    assert sent == received
