"""What the drills' verdict excuses, and that of a killed server does not."""

import pytest

from tests.crash.verdict import judge
from tests.drills.history import Outcome
from tests.drills.made_up import Story


@pytest.mark.parametrize(
    ("queue", "killed_s", "is_allowed"), [("q", 1.2, True), ("q", 4, False), ("q.fifo", 1.2, False)]
)
def test_a_kill_may_forget_only_a_recent_receive_of_a_standard_queue(queue, killed_s, is_allowed):
    story = Story(queue).send(1).receive(1, 1).fault(killed_s, 5).receive(12, 1).delete(13, 1)

    assert story.judge().problems == []
    assert (judge(story.history)[0].problems == []) == is_allowed


def test_a_delete_that_had_no_effect_excuses_no_loss():
    story = Story().send(1).receive(1, 1).delete(2, 1, outcome=Outcome.UNKNOWN).receive(12, 1, count=2)

    assert (story.judge().lost, judge(story.history)[0].lost) == (0, 1)
