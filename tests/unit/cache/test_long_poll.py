"""The waiters of a node, without a cache."""

import asyncio

from cqs.cache.long_poll import Waiters
from tests.support.waiting import eventually


async def test_waiters_that_must_poll_share_one_timer_at_the_earliest_time_that_one_asks_for():
    waiters = Waiters()
    first, second, *_ = (waiters.register(1) for _ in range(400))
    for pause_s in (600, 0.001, 0.002, 600):
        waiters.wake_within(1, pause_s)

    await eventually(lambda: first.is_woken)
    await asyncio.sleep(0.01)
    assert not second.is_woken
    waiters.wake_within(1, 0.001)
    await eventually(lambda: second.is_woken)


def test_a_look_that_takes_messages_prolongs_only_what_is_known():
    """After a missed wake-up the cache may no longer notify this node, and such a look does not register it again."""
    waiters = Waiters()
    waiters.record_empty(1, 0)
    waiters.record_drained(1, 10)
    assert waiters.is_known_empty(1, 10)

    waiters.wake(1, 1)
    waiters.record_drained(1, 10)

    assert not waiters.is_known_empty(1, 10)
