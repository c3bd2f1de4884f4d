"""Fills with slow pages, and leases while a shard is not in the cache."""

import asyncio
from collections.abc import AsyncIterator, Sequence

import pytest

from cqs.cache.interface import Entry, Residency
from cqs.errors import InvalidParameterValue, ServiceUnavailable, StoreUnavailable
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.service.delete import delete
from cqs.service.moves import tasks as move_tasks
from cqs.service.visibility import change
from cqs.store.interface import Stored
from tests.support.engine import Bench, make_bench
from tests.unit.service.moves.dead_letters import newest, one_pair

PATIENCE_S = 90


class SlowStore:
    """Delays the first page of the next scan until the fill has sent `signs` signs of life."""

    def __init__(self, bench: Bench, signs: int, monkeypatch: pytest.MonkeyPatch) -> None:
        self.said = 0
        self.is_read, self.is_keeping = asyncio.Event(), asyncio.Event()
        scan, fill = bench.store.scan, bench.cache.fill

        async def slow(queue: Queue, *_) -> AsyncIterator[list[Stored]]:
            await self.is_read.wait()
            async for page in scan(queue):
                yield page

        async def counted(shard: Shard, epoch: int, entries: Sequence[Entry], *, is_last: bool, rest=None) -> bool:
            if not entries and not is_last:
                self.said += 1
                self.is_keeping.set()
            if self.said == signs:
                self.is_read.set()
            return await fill(shard, epoch, entries, is_last=is_last)

        monkeypatch.setattr("cqs.coherence.loading.loader.RENEW_S", 0.001)
        monkeypatch.setattr(bench.store, "scan", slow)
        monkeypatch.setattr(bench.cache, "fill", counted)


async def test_it_says_that_it_goes_on(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, "one", "two")
    await bench.cache.drop(shard_of(queue))
    store = SlowStore(bench, 5, monkeypatch)

    async with asyncio.timeout(PATIENCE_S):
        await bench.engine.coherence.filler.fill(queue)

    assert store.said >= 5
    assert await bench.bodies(queue) == ["one", "two"]


async def test_it_ends_when_its_shard_is_another_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    await bench.cache.drop(shard_of(queue))
    store = SlowStore(bench, 1_000_000, monkeypatch)
    filling = asyncio.ensure_future(bench.engine.coherence.filler.fill(queue))
    async with asyncio.timeout(PATIENCE_S):
        await store.is_keeping.wait()
        await bench.cache.drop(shard_of(queue))
        epoch = await bench.cache.begin_fill(shard_of(queue), queue.settings.retention_ms)
        await filling

    assert (await bench.cache.state(shard_of(queue))).epoch == epoch
    assert (await bench.cache.state(shard_of(queue))).residency is Residency.INITIALIZING


async def test_no_move_task_begins_with_the_part_that_is_filled() -> None:
    bench = await make_bench()
    _, dead = await one_pair(bench, "one", "two")
    await bench.cache.drop(shard_of(dead))
    await bench.cache.begin_fill(shard_of(dead), dead.settings.retention_ms)

    with pytest.raises(ServiceUnavailable, match="The messages of dead are still being counted"):
        await move_tasks.start(bench.engine, dead.arn, "", 0)
    await bench.cache.drop(shard_of(dead))
    await move_tasks.start(bench.engine, dead.arn, "", 0)

    assert newest(bench, dead).total == 2


@pytest.mark.parametrize("pages", [0, 1])
async def test_a_fill_that_failed_is_begun_anew(pages: int) -> None:
    bench = await make_bench()
    queue = await bench.create("orders.fifo")
    await bench.send(queue, "one", "two")
    await bench.cache.drop(shard_of(queue))
    scan = bench.store.scan

    async def broken(queue: Queue, *_) -> AsyncIterator[list[Stored]]:
        bench.store.scan = scan  # type: ignore[method-assign]
        if pages:
            yield await anext(scan(queue))
        raise StoreUnavailable("by the test")

    bench.store.scan = broken  # type: ignore[method-assign]
    for _ in range(2):
        assert await bench.bodies(queue) == []
        await bench.engine.background.drain()

    assert await bench.bodies(queue) == ["one", "two"]


SECOND_MS, HOUR_MS = 1_000, 3_600_000


@pytest.mark.parametrize("is_filling", [False, True])
async def test_a_consumer_keeps_its_message_while_the_cache_has_lost_it(is_filling: bool) -> None:
    bench = await make_bench()
    queue = await bench.create("orders", visibility_ms=SECOND_MS)
    await bench.send(queue, "one")
    (one,) = await bench.receive(queue)
    await bench.cache.drop(shard_of(queue))
    epoch = await bench.cache.begin_fill(shard_of(queue), queue.settings.retention_ms) if is_filling else None

    await change(bench.engine, queue, one.handle, HOUR_MS)

    if epoch is not None:
        await bench.cache.drop(shard_of(queue))
    await bench.engine.coherence.filler.fill(queue)
    await bench.engine.coherence.repair.step()
    bench.clock.advance_ms(SECOND_MS)
    await bench.cache.reveal(shard_of(queue), queue.settings.retention_ms, 100)
    assert await bench.bodies(queue) == []
    bench.clock.advance_ms(HOUR_MS)
    await bench.cache.reveal(shard_of(queue), queue.settings.retention_ms, 100)
    assert await bench.bodies(queue) == ["one"]


async def test_a_message_that_is_gone_can_not_be_kept() -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    (one,) = await bench.receive(queue)
    await delete(bench.engine, queue, one.handle)

    with pytest.raises(InvalidParameterValue, match="does not exist"):
        await change(bench.engine, queue, one.handle, HOUR_MS)


async def test_an_expired_handle_deletes_nothing_of_a_fifo_queue_that_the_cache_has_lost() -> None:
    bench = await make_bench()
    queue = await bench.create("orders.fifo", visibility_ms=SECOND_MS)
    await bench.send(queue, "one")
    (first,) = await bench.receive(queue)
    bench.clock.advance_ms(SECOND_MS)
    await bench.cache.reveal(shard_of(queue), queue.settings.retention_ms, 100)
    (second,) = await bench.receive(queue)
    await bench.cache.drop(shard_of(queue))

    with pytest.raises(InvalidParameterValue, match="expired"):
        await delete(bench.engine, queue, first.handle)
    assert [message.body for message in await bench.stored(queue)] == ["one"]

    await delete(bench.engine, queue, second.handle)
    assert await bench.stored(queue) == []
    await delete(bench.engine, queue, second.handle)
