"""Homes that can't be read, since their partition of the store has no quorum: the others are handled."""

from __future__ import annotations

import pytest

from cqs.cluster import homes as homes_module
from cqs.cluster.homes import CHECK_MS, READS_MS, Homes
from cqs.errors import StoreUnavailable
from cqs.queue import Queue
from cqs.sharding.shard import shard_of
from cqs.store.coordination import Home
from tests.cluster import Town
from tests.datacenters import two
from tests.engine import Bench


def homes_of(bench: Bench) -> Homes:
    homes = bench.engine.cluster.homes
    assert homes is not None
    return homes


class Unread:
    """From now on the homes of these queues can't be read by the node, which takes `takes_ms` each time."""

    def __init__(self, town: Town, bench: Bench, *queues: Queue, takes_ms: int = 0) -> None:
        self._town, self._takes_ms = town, takes_ms
        self.uids = {queue.uid for queue in queues}
        self._home = bench.engine.cluster.coordination.home
        bench.engine.cluster.coordination.home = self  # type: ignore[method-assign]
        self.asked: list[int] = []

    async def __call__(self, queue_uid: int, shard: int) -> Home | None:
        self.asked.append(queue_uid)
        if queue_uid in self.uids:
            self._town.clock.advance_ms(self._takes_ms)
            raise StoreUnavailable("its partition has no quorum")
        return await self._home(queue_uid, shard)


async def two_queues(monkeypatch: pytest.MonkeyPatch) -> tuple[Town, Bench, Queue, Queue]:
    """A node that uses the homes of two queues, which are due to be read again, one after the other."""
    monkeypatch.setattr(homes_module, "READS", 1)
    town, a, _, one = await two()
    two_ = await a.create("other")
    for queue in (one, two_):
        await homes_of(a).read(shard_of(queue))
    town.clock.advance_ms(CHECK_MS)
    return town, a, one, two_


async def test_a_home_that_can_t_be_read_ends_no_beat_and_no_reading_of_others(monkeypatch: pytest.MonkeyPatch) -> None:
    town, a, one, other = await two_queues(monkeypatch)
    unread = Unread(town, a, one)

    await town.beat("a")
    assert unread.asked == [one.uid, other.uid]
    await town.beat("a")

    assert unread.asked == [one.uid, other.uid, one.uid]


async def test_homes_that_are_slow_to_fail_stop_a_beat_for_a_while_and_come_last_in_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town, a, one, other = await two_queues(monkeypatch)
    unread = Unread(town, a, one, takes_ms=READS_MS)

    await town.beat("a")
    assert unread.asked == [one.uid]
    await town.beat("a")

    assert unread.asked == [one.uid, other.uid, one.uid]


async def test_a_home_that_moved_away_and_can_t_be_read_is_owned_up_to_at_a_later_beat() -> None:
    town, a, _, queue = await two("orders.fifo")
    homes, shard = homes_of(a), shard_of(queue)
    homes.left.add(shard)
    unread = Unread(town, a, queue)
    await town.beat("a")
    assert homes.left == {shard}
    assert unread.asked

    unread.uids.clear()
    await town.beat("a")

    assert homes.left == set()
