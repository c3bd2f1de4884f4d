"""Queues of every kind with flow controls, and consumers for them."""

import asyncio

import pytest

from cqs.model.queue import DedupScope, ThroughputLimit
from cqs.service import revisibility
from cqs.service.receive import ReceiveRequest, receive
from tests.support.engine import make_bench
from tests.support.waiting import yield_until

KINDS = {
    "standard": {},
    "ordered.fifo": {},
    "pool": {"cqs:pool": "true"},
    "sharded": {"cqs:shards": "3"},
    "sharded.fifo": {"cqs:shards": "3"},
}
kinds = pytest.mark.parametrize("name", KINDS)


async def create(name, controls, count=9, **settings):
    """Returns a bench and a queue with this many messages, each in a group of its own."""
    bench = await make_bench()
    if name == "sharded.fifo":
        settings |= {"dedup_scope": DedupScope.GROUP, "throughput_limit": ThroughputLimit.GROUP}
    queue = await bench.create(name, KINDS[name] | controls, **settings)
    await fill(bench, queue, count)
    return bench, queue


async def fill(bench, queue, count):
    for number in range(count):
        await bench.send(queue, str(number), group=f"g{number}", producer=f"p{number}")


async def take_all(bench, queue):
    """Receives until several polls in a row get nothing, since each asks only some shards."""
    return [one for _ in range(12) for one in await bench.receive(queue)]


async def pass_ms(bench, span_ms):
    bench.clock.advance_ms(span_ms)
    await revisibility.step(bench.engine)


async def wait_on(bench, queue):
    poll = asyncio.create_task(receive(bench.engine, queue, ReceiveRequest(1, wait_ms=20_000), lambda: True))
    await yield_until(lambda: bench.engine.waiters.count(queue.uid) and bench.engine.waiters.is_idle())
    return poll
