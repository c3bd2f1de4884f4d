"""Activity: what is marked, and that only queues with messages are counted and kept in the cache."""

import pytest

from cqs.cache.interface import Residency
from cqs.coherence.queues.cluster_activity import RETRY_S
from cqs.errors import StoreUnavailable
from cqs.model.queue import Redrive
from cqs.model.sharding.shard import shard_of
from cqs.node import statistics
from cqs.node.statistics import Sampler
from cqs.service import queues
from cqs.store.coordination import PERIOD_MS
from tests.support.cluster import two_datacenters, two_nodes


@pytest.fixture
def no_idle_counts(monkeypatch):
    monkeypatch.setattr(statistics, "IDLE_MAX", 0)


async def marked(bench):
    await bench.engine.coherence.activity.read()
    return {queue.name for queue in bench.engine.coherence.activity.list_marked()}


async def sample(bench, sampler):
    """Returns how many messages the node's metrics show, once it has refilled what it found lost."""
    for _ in range(2):
        await bench.engine.coherence.activity.read()
        await sampler.sample()
        await bench.engine.background.drain()
    return bench.engine.metrics.depths.totals().ready


@pytest.mark.parametrize("name", ["jobs", "jobs.fifo"])
async def test_a_queue_is_marked_before_the_append(name):
    town, a, b, queue = await two_nodes(name)
    assert await marked(b) == set()
    town.store.fail("append", StoreUnavailable("away"))

    with pytest.raises(StoreUnavailable):
        await a.send(queue, "one")

    assert await marked(b) == {name}


async def test_a_move_marks_its_target():
    town, a, b, dead = await two_nodes("dead")
    queue = await a.create("orders", redrive=Redrive(dead.arn, 1))
    await a.send(queue, "one")
    town.clock.advance_ms(2 * PERIOD_MS)
    await town.beat()

    for _ in range(2):
        await a.receive(queue, visibility_ms=0)

    assert await marked(b) == {"dead"}


async def test_sends_write_one_mark_a_period_which_outlasts_the_next(monkeypatch):
    town, a, b, queue = await two_nodes()
    coordination, periods = a.engine.cluster.coordination, []
    write = coordination.mark_active
    monkeypatch.setattr(coordination, "mark_active", lambda *mark: periods.append(mark[1]) or write(*mark))
    for _ in range(2):
        await a.send(queue, "one", "two")
        town.clock.advance_ms(PERIOD_MS)

    assert periods == [periods[0], periods[0] + 1]
    assert await marked(b) == {"orders"}
    town.clock.advance_ms(PERIOD_MS)
    assert await marked(b) == await marked(a) == set()


async def test_a_send_succeeds_without_its_mark_and_a_later_one_sets_it(monkeypatch):
    town, a, b, queue = await two_nodes()

    async def fail(*_):
        raise StoreUnavailable("no quorum")

    with monkeypatch.context() as patch:
        patch.setattr(a.engine.cluster.coordination, "mark_active", fail)
        await a.send(queue, "one")
    await a.send(queue, "two")
    assert await marked(b) == set()
    town.clock.advance_ms(round(RETRY_S * 1_000))
    await a.send(queue, "three")

    assert await marked(b) == {"orders"}
    assert len(await a.stored(queue)) == 3


async def test_a_backlog_stays_counted_and_cached_without_a_mark_until_it_is_empty(no_idle_counts):
    town, a, b, queue = await two_nodes()
    sampler = Sampler(b.engine)
    assert await sample(b, sampler) == 0
    await a.send(queue, "one", "two")
    assert await sample(b, sampler) == 2
    town.clock.advance_ms(3 * PERIOD_MS)
    await town.beat()

    await town.cache.drop(shard_of(queue))
    assert await sample(b, sampler) == (await town.cache.counts(shard_of(queue))).ready == 2
    await a.drain(queue)
    assert await sample(b, sampler) == 0
    await town.cache.drop(shard_of(queue))
    town.cache.fail("survey", AssertionError("an idle queue was counted"))
    await sample(b, sampler)

    assert (await town.cache.state(shard_of(queue))).residency is Residency.ABSENT


async def test_a_purged_backlog_is_counted_again(no_idle_counts):
    town, a, b, queue = await two_nodes()
    sampler = Sampler(b.engine)
    await a.send(queue, "one")
    assert await sample(b, sampler) == 1

    await queues.purge(a.engine, queue)
    await town.beat()

    assert await sample(b, sampler) == 0


async def test_an_unknown_backlog_is_found_in_its_turn(monkeypatch):
    monkeypatch.setattr(statistics, "IDLE_MAX", 1)
    town, a, b, _ = await two_nodes()
    _, _, fourth, _ = [await a.create(f"q{number}") for number in range(4)]
    await town.beat()
    sampler = Sampler(b.engine)
    await sampler.sample()
    await a.send(fourth, "one")
    town.clock.advance_ms(2 * PERIOD_MS)
    assert [await sample(b, sampler) for _ in range(2)] == [0, 1]


@pytest.mark.parametrize("datacenter", ["", "dc1"])
async def test_a_cold_start_fills_nothing_and_the_counts_then_fill_what_held_messages(datacenter):
    town, a, _, empty = await (two_datacenters() if datacenter else two_nodes())
    backlog = await a.create("backlog")
    await a.send(backlog, "one")
    town.nodes.clear()
    town.clock.advance_ms(3 * PERIOD_MS)

    c = await town.node("c", datacenter)
    shards = [shard_of(empty), shard_of(backlog)]
    assert [one.state.residency for one in await c.cache.survey(shards)] == ["absent", "absent"]

    assert await sample(c, Sampler(c.engine)) == 1
    assert [one.state.residency for one in await c.cache.survey(shards)] == ["absent", "ready"]


async def test_the_counts_of_a_queue_that_is_taken_for_empty_are_right_when_somebody_asks():
    town, a, b, _ = await two_nodes()
    queue = await a.create("short", retention_ms=3 * PERIOD_MS)
    for body in ("expired", "kept"):
        await a.send(queue, body)
        town.clock.advance_ms(2 * PERIOD_MS)
    await town.beat()
    await town.cache.drop(shard_of(queue))
    assert queue not in b.engine.coherence.activity

    assert (await b.counts(queue)).ready == 1
    await b.engine.background.drain()
    assert [message.body for message in await b.stored(queue)] == ["kept"]
