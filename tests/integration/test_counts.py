"""What a message and a heartbeat cost a real Cassandra and Redis stays flat as the cluster grows.

The nodes run no loops for that, so nothing else is counted. A busy machine can only add requests, such as pings and
retries, so each figure is the least of several.
"""

import asyncio
import random
import secrets
from collections import Counter, defaultdict

import pytest

from benchmarks.counts.growth import SETTLE_S, add_up, count_window, describe
from benchmarks.counts.meter import BYTES, CASSANDRA, REDIS, REQUESTS, ROWS, STORES, UNITS, Meter
from benchmarks.counts.nodes import serving, write_queues
from cqs.cache.redis.server import RedisServer
from cqs.cache.redis.subscriber import Subscriber
from cqs.cluster import membership
from cqs.coherence.queues import cluster_registry
from cqs.coherence.state import dirty_marks
from cqs.node import heartbeat
from cqs.server import main as server
from cqs.service import delete, send
from cqs.service.message_rules import MessageInput
from cqs.service.receive import ReceiveRequest, receive
from cqs.store.cassandra import keyspace_watch, schema
from tests.support.cassandra_server import options_of
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess

pytestmark = [needs("java", "mvn", "redis-server"), pytest.mark.slow, pytest.mark.extended]
ROUNDS, BODY, LEASE_S = 12, "x" * 1_024, 120


async def do_nothing(*_):
    pass


async def beat(engines):
    for engine in engines:
        await heartbeat.step(engine)


async def pass_message(engines, queue, polls, rng):
    """Sends to the queue while a long poll waits on each node, and leaves one waiting on each again."""
    await send.send(rng.choice(engines), queue, MessageInput(BODY), "")
    (done,), _ = await asyncio.wait(polls, return_when=asyncio.FIRST_COMPLETED)
    engine = polls.pop(done)
    (delivery,) = done.result()
    await delete.delete(engine, queue, delivery.handle)
    await start_poll(engine, queue, polls)


async def start_poll(engine, queue, polls):
    polls[asyncio.create_task(receive(engine, queue, ReceiveRequest(wait_ms=600_000), lambda: True))] = engine
    while not (engine.waiters.count(queue.uid) and engine.waiters.is_idle()):  # noqa: ASYNC110
        await asyncio.sleep(0.001)


async def measure(count, ring):
    """By what is counted, store and unit."""
    options, meter, found = options_of(ring, f"test_{secrets.token_hex(4)}"), Meter(), defaultdict(list)
    await schema.apply(options, {})
    (queue,), polls, rng = await write_queues(options, 1), {}, random.Random(1)

    async def record(title, work, divisor):
        before, sums = meter.counts.copy(), Counter()
        await work
        for key, grown in (meter.counts - before).items():
            sums[key.store, key.unit] += grown
        for store in STORES:
            for unit in UNITS:
                found[title, store, unit].append(sums[store, unit] / divisor)

    with meter.attached(), RedisProcess() as redis:
        async with serving(range(count), options, [redis.url]) as engines:
            await beat(engines * 2)
            for engine in engines:
                await start_poll(engine, queue, polls)
            for engine in engines:  # A node's first send also marks the queue, and learns its epoch.
                await beat([engine])
                await pass_message([engine], queue, polls, rng)
            for _ in range(ROUNDS):
                await record("heartbeat", beat(engines), count)
                await record("message", pass_message(engines, queue, polls, rng), 1)
    await asyncio.gather(*polls)
    return {key: min(values) for key, values in found.items()}


async def test_a_message_of_a_hot_queue_and_a_heartbeat_cost_no_more_in_a_larger_cluster(cassandra_ring, monkeypatch):
    monkeypatch.setattr(server._Server, "build_loops", lambda _: [])
    monkeypatch.setattr(RedisServer, "_monitor", do_nothing)
    monkeypatch.setattr(Subscriber, "_check", do_nothing)
    # The nodes beat one after another. On a busy machine, a round would outlast their leases.
    monkeypatch.setattr(membership, "NODE_TTL_MS", 1_000 * (LEASE_S + 1))
    for module in (membership, cluster_registry, dirty_marks):
        monkeypatch.setattr(module, "LEASE_S", LEASE_S)

    small, large = await measure(4, cassandra_ring), await measure(12, cassandra_ring)

    assert small["message", CASSANDRA, REQUESTS] >= 2 and small["message", REDIS, REQUESTS] >= 3
    assert small["message", CASSANDRA, BYTES] > len(BODY) and small["message", REDIS, BYTES] > 2 * len(BODY)
    assert small["heartbeat", CASSANDRA, ROWS] > 4
    assert {key: (small[key], cost) for key, cost in large.items() if cost > 1.35 * small[key]} == {}


async def test_a_lone_node_at_rest_makes_few_requests(cassandra_ring):
    """A busy machine only slows the loops down, but may cause pings."""
    options, meter = options_of(cassandra_ring, f"test_{secrets.token_hex(4)}"), Meter()
    await schema.apply(options, {})
    with meter.attached(), RedisProcess() as redis:
        async with serving(range(1), options, [redis.url]):
            await asyncio.sleep(2 * SETTLE_S)
            rates = add_up(await count_window(meter, 20), ["node-000"], 1)

    print(*(f"{store} {rates[store, REQUESTS, '']:.1f}: {describe(rates, REQUESTS, store)}" for store in STORES))
    assert rates[CASSANDRA, REQUESTS, "BEAT"] and rates[REDIS, REQUESTS, "vesting_wait"]
    secret_reads = 1 / keyspace_watch.CHECK_S
    assert rates[CASSANDRA, REQUESTS, ""] - rates[CASSANDRA, REQUESTS, "ping"] < 7.7 + secret_reads
    assert rates[REDIS, REQUESTS, ""] < 11
