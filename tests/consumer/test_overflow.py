"""The delays of jobs whose task is at its limit."""

import pytest

from cqs.consumer.worker.overflow import Overflow


def test_a_backlog_of_any_depth_is_skipped_at_a_bounded_rate():
    overflow = Overflow(1)

    skips = [sum(overflow.try_skip(second) for _ in range(20_000)) for second in range(3)]

    assert skips == pytest.approx([10_000, 100, 100], abs=1)


def test_jobs_return_faster_than_they_run_and_another_tenant_is_not_last():
    overflow = Overflow(1)
    overflow.note_run(0.01)
    for second in range(30):
        overflow.choose_delay_s("big", second / 2)

    assert max(overflow.choose_delay_s("big", 15) for _ in range(1_000)) == pytest.approx(5, abs=0.2)
    assert overflow.choose_delay_s("small", 15) < 0.2


def test_one_slow_job_does_not_put_the_others_off_for_long():
    overflow = Overflow(1)
    overflow.note_run(600)

    assert max(overflow.choose_delay_s("", number / 1_000) for number in range(2_000)) < 2.3
