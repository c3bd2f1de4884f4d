"""The tests' own helper for waiting."""

import pytest

from tests.support.waiting import eventually, until, wait_until, yield_until


async def test_each_form_returns_the_first_true_result():
    assert wait_until(iter([0, None, 3, 4]).__next__, pause_s=0) == 3
    for wait in (until, eventually, yield_until):
        assert await wait(iter([0, None, 3, 4]).__next__) == 3


async def test_a_failure_shows_the_condition_and_its_last_result():
    orders = []
    with pytest.raises(AssertionError, match=r"still \[\] after 0 s: .*lambda: orders.*\nthe log"):
        wait_until(lambda: orders, 0, "the log".strip)
    with pytest.raises(AssertionError, match=r"still \[\] after 0 s: .*lambda: orders"):
        await until(lambda: orders, 0)
    with pytest.raises(AssertionError, match=r"still \[\] after 10000 turns: .*lambda: orders"):
        await yield_until(lambda: orders)


def test_only_the_named_exceptions_count_as_false():
    with pytest.raises(AssertionError, match="still KeyError"):
        wait_until({}.popitem, 0, ignoring=KeyError)
    with pytest.raises(KeyError):
        wait_until({}.popitem, 0, ignoring=OSError)
