"""A failed delete of expired messages is repeated without waiting for a fill."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from cqs.errors import CqsError, OutcomeUnknown, StoreUnavailable
from cqs.queue import Queue
from cqs.service import revisibility
from cqs.sharding.shard import shard_of
from tests.engine import Bench, make_bench

MINUTE_MS = 60_000


async def stored_after(bench: Bench, queue: Queue, wait_ms: int) -> list[str]:
    bench.clock.advance_ms(wait_ms)
    await revisibility.step(bench.engine)
    await bench.engine.background.drain()
    return [message.body for message in await bench.stored(queue)]


@pytest.mark.parametrize("error", [StoreUnavailable("the disk is full"), OutcomeUnknown("no answer")])
async def test_a_failed_delete_is_repeated_after_a_pause_until_it_succeeds(error: CqsError) -> None:
    bench = await make_bench()
    queue = await bench.create("orders", retention_ms=MINUTE_MS)
    await bench.send(queue, "one")
    bench.store.fail("delete", error, times=2)

    for wait_ms in (MINUTE_MS, MINUTE_MS, 1):
        assert await stored_after(bench, queue, wait_ms) == ["one"]

    assert await stored_after(bench, queue, MINUTE_MS) == []
    assert len(bench.listener.of("expired")) == 1


async def test_a_queue_whose_deletes_always_fail_holds_up_no_other() -> None:
    bench = await make_bench()
    broken = await bench.create("broken", retention_ms=MINUTE_MS)
    orders = await bench.create("orders", retention_ms=2 * MINUTE_MS)
    await bench.send(broken, *map(str, range(600)))
    await bench.send(orders, "one")
    delete = bench.store.delete

    async def failing(queue: Queue, addresses: Sequence[int]) -> None:
        if queue.uid == broken.uid:
            raise StoreUnavailable("no quorum")
        await delete(queue, addresses)

    bench.store.delete = failing  # type: ignore[method-assign]
    for _ in range(2):
        await stored_after(bench, orders, MINUTE_MS)

    assert await stored_after(bench, orders, MINUTE_MS) == []


async def test_what_each_fill_finds_again_while_deletes_fail_waits_once() -> None:
    bench = await make_bench()
    queue = await bench.create("orders", retention_ms=MINUTE_MS)
    await bench.send(queue, "one")
    bench.store.fail("delete", StoreUnavailable("no quorum"), times=3)
    await stored_after(bench, queue, MINUTE_MS)
    for _ in range(2):
        await bench.cache.drop(shard_of(queue))
        await bench.engine.coherence.filler.fill(queue)
        await bench.engine.background.drain()

    pending = [(one, list(addresses)) for one, addresses in bench.engine.coherence.expiry.pending.values()]
    assert pending == [(queue, [message.address for message in await bench.stored(queue)])]
