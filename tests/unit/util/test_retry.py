"""The pauses between attempts."""

from cqs.util.retry import Backoff


def test_pauses_double_up_to_their_limit_and_begin_again_after_a_success():
    backoff = Backoff(0.5, 3)

    assert [backoff.take_s() for _ in range(5)] == [0.5, 1, 2, 3, 3]
    backoff.reset()
    assert (backoff.failures, backoff.take_s()) == (0, 0.5)


def test_a_pause_is_computed_for_any_number_of_failures():
    assert [Backoff(2, 3_600).compute_s(failures) for failures in (1, 4, 10**9)] == [2, 16, 3_600]
