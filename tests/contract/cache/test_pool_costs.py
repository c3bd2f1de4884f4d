"""A pool's take does the same work however many zones can't be served, and an emptied zone leaves nothing in Redis."""

import random
import sys

import pytest
import redis

from cqs.cache.interface import KeyClaim
from cqs.cache.memory.cache import MemoryCache
from cqs.model.pool import Pool, TenantLimits, pack_sequence
from cqs.model.sharding.shard import Shard
from cqs.testing.clock import ManualClock
from tests.contract.cache.bench import CacheBench, of
from tests.contract.redis.world import bench_on, cache_on
from tests.support.needs import needs
from tests.support.redis_server import server_at

LIMITS = {"paused": TenantLimits(is_paused=True), "full": TenantLimits(concurrency=1), "slow": TenantLimits(rate=1)}


async def crowd(bench: CacheBench, zones: int) -> None:
    """Opens a pool with that many zones of each kind that can't be served; then one message that can."""
    bench.pool = Pool(zone_concurrency=1, tenants=LIMITS)
    await bench.open()
    numbers = iter(range(100, 100_000))

    async def put(tenant, **options):
        entries = [bench.entry(next(numbers), group=f"{tenant}/{zone}", **options) for zone in range(zones)]
        await bench.cache.put(bench.shard, entries)

    await put("emptied")
    await bench.remove(*of(await bench.take(zones)))
    for tenant in "limited", "limited", "paused", "full", "slow":
        await put(tenant)
    await put("later", delay_ms=60_000)
    assert len(of(await bench.take(2 * zones))) == zones + 2
    await bench.put(1, group="limited/free")


async def test_take_in_memory_makes_the_same_calls():
    async def count_calls(zones):
        clock, calls = ManualClock(), []
        bench = bench_on(MemoryCache(clock, random.Random(1), 0), clock, Shard(1))
        await crowd(bench, zones)
        sys.setprofile(lambda frame, event, _: calls.append(frame.f_code.co_filename) if event == "call" else None)
        try:
            assert of(await bench.take()) == [1]
        finally:
            sys.setprofile(None)
        return sum("/cqs/" in path and "/site-packages/" not in path and "/tests/" not in path for path in calls)

    assert await count_calls(3) == await count_calls(300) > 0


@pytest.fixture
def admin(redis_process):
    with redis.Redis(unix_socket_path=redis_process.path) as client:
        yield client
        client.flushall()


@needs("redis-server")
async def test_take_in_redis_runs_the_same_commands(redis_process, admin):
    clock, counted = ManualClock(), []
    async with cache_on(server_at(redis_process), clock=clock) as cache:
        for zones in 3, 300:
            bench = bench_on(cache, clock, Shard(zones))
            await crowd(bench, zones)
            admin.config_resetstat()
            assert of(await bench.take()) == [1]
            stats = admin.info("commandstats").items()
            counted.append({name: one["calls"] for name, one in stats if name.startswith(("cmdstat_z", "cmdstat_h"))})

    assert counted[0] == counted[1] != {}


@needs("redis-server")
async def test_emptied_zones_leave_nothing_in_redis(redis_process, admin):
    def measure():
        """Tombstones and kept answers end by themselves, and the state has a fixed number of fields."""
        keys = [key for key in admin.keys("cqs:{*") if not key.endswith((b"tomb", b"replays", b"replayed", b"state"))]
        return {key: (admin.hlen if admin.type(key) == b"hash" else admin.zcard)(key) for key in keys}

    clock = ManualClock()
    async with cache_on(server_at(redis_process), clock=clock) as cache:
        bench = bench_on(cache, clock, Shard(1))
        bench.pool = Pool(zone_concurrency=1, tenant_rate=5)
        await bench.open()
        empty = measure()
        for number in range(1, 10):
            entry = bench.entry(number, group=f"t{number % 3}/{number}", delay_ms=number % 2)
            entry.sequence = pack_sequence(number, "key")
            await cache.reserve_keys(bench.shard, [KeyClaim(entry.group, entry.sequence, number)])
            await cache.put(bench.shard, [entry])
        await bench.take(3)
        assert measure() != empty

        await bench.remove(*range(1, 10))
        await bench.run_out(1_000)
        await bench.run_out(100)  # The slack of the tenants' rates.

        assert measure() == empty
