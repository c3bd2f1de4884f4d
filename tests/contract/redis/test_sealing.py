"""Which encrypted contents Redis holds."""

import pytest

from cqs.auth.encryption import Cipher
from cqs.auth.key_ring import KeyRing
from cqs.cache.interface import CONTENT_BYTES_MAX, TakeRequest
from cqs.coherence.registry import Registry
from cqs.coherence.sealing import Sealing
from cqs.model.message import Message
from cqs.model.sharding.shard import Shard
from cqs.store.identity import MemoryIdentities
from cqs.testing.clock import ManualClock
from tests.contract.redis.world import bench_on, cache_on
from tests.support.needs import needs
from tests.support.redis_server import server_at

pytestmark = needs("redis-server")


@pytest.mark.parametrize("letter", ["a", "é", "😀"])
async def test_the_limit_counts_bytes_with_those_that_encryption_adds(redis_process, letter):
    clock, keys = ManualClock(), KeyRing(MemoryIdentities(), Cipher([b"k" * 32]))
    await keys.begin_encrypting(0)
    async with cache_on(server_at(redis_process), clock=clock) as raw:
        bench, cache = bench_on(raw, clock, Shard(ord(letter))), Sealing(keys, is_on=True).wrap_cache(raw, Registry())
        await bench.open()
        entries = [bench.entry(number) for number in (1, 2, 3)]
        for entry, size in zip(entries, (-200, -8, 8), strict=True):
            body = letter * ((CONTENT_BYTES_MAX + size) // len(letter.encode()))
            entry.message = Message(entry.address, body, entry.sent_ms, is_encrypted=True)
        await cache.put(bench.shard, entries)

        taken = await cache.take(bench.shard, TakeRequest(count_max=3, visibility_ms=1_000, retention_ms=60_000))

        assert [one.message for one in taken.received] == [entries[0].message, None, None]


async def test_contents_that_are_added_later_reach_redis_encrypted(redis_process):
    clock, keys = ManualClock(), KeyRing(MemoryIdentities(), Cipher([b"k" * 32]))
    await keys.begin_encrypting(0)
    async with cache_on(server_at(redis_process), clock=clock) as raw:
        bench, cache = bench_on(raw, clock, Shard(7)), Sealing(keys, is_on=True).wrap_cache(raw, Registry())
        await bench.open(bench.entry(1), bench.entry(2))
        messages = [Message(number, "secret", 1, is_encrypted=True) for number in (1, 2)]

        assert await cache.add_contents(bench.shard, (await cache.state(bench.shard)).epoch, messages) == 2

        held = (await bench.take_one()).message
        assert held is not None and "secret" not in repr(held)
        assert (await cache.take(bench.shard, bench.request())).received[0].message == messages[1]
