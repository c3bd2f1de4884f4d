"""Sends wait only on a busy node, and only beside another write of their queue."""

import asyncio
from contextlib import suppress
from unittest import mock

import pytest

from cqs.api.commit_delay import DELAY_S_MAX, SIBLINGS_MIN, CommitDelay
from cqs.errors import StoreUnavailable

OWN, OTHER = 1, 2


@pytest.mark.parametrize(
    ("siblings", "error", "took_s", "delay_s"),
    [
        ([OTHER] * SIBLINGS_MIN, None, 0.004, 0.004),
        ([OTHER] * SIBLINGS_MIN, None, 3.0, DELAY_S_MAX),
        ([OTHER] * (SIBLINGS_MIN - 1), None, 0.004, 0),
        ([OTHER] * SIBLINGS_MIN, StoreUnavailable("down"), 0.004, 0),
        ([OWN] * SIBLINGS_MIN, None, 0.004, 0),
    ],
)
async def test_the_delay_is_the_time_of_a_write_during_which_many_others_succeeded(siblings, error, took_s, delay_s):
    now_s = mock.Mock(return_value=0.0)
    delay = CommitDelay(now_s)

    async def write():
        for uid in siblings:
            with suppress(StoreUnavailable):
                await delay.observe(uid, mock.AsyncMock(side_effect=error)())
        now_s.return_value = took_s

    async def read_delays():
        await asyncio.sleep(0)
        return delay.get_s(OWN), delay.get_s(OTHER)

    await delay.observe(OWN, write())

    assert delay.get_s(OWN) == 0
    assert await delay.observe(OWN, read_delays()) == (delay_s, 0)
