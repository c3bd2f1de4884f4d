"""The keys of a Redis server with the records of retried sends and receives, and with a partial shard.

    python -m tests.compat.redis_sample NAME

lets the working tree write redis_keys/NAME.json. Never record a released one again, or edit it. Keys and values are
Latin-1 texts, not dumps, so any version of Redis can load them.
"""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import chain

from cqs.cache import sends
from cqs.cache.overflow import Overflow
from cqs.cache.sends import SentEntry, Stage
from cqs.model.invocation import Invocation
from cqs.testing.clock import ManualClock
from tests.compat.server import HERE
from tests.contract.cache.attempts import attempt
from tests.contract.cache.bench import CacheBench
from tests.contract.cache.window import begin_top_up, end_top_up, put
from tests.contract.redis.world import FIFO, SHARD, admin_of, bench_on, cache_on
from tests.support.redis_server import RedisProcess, server_at

REDIS_KEYS = HERE / "redis_keys"
KEY, ABANDONED_KEY = bytes(range(16)), bytes(range(16, 32))
_LIFE_MS = 3_600_000
_INCARNATION = "INCARNATION"
"""Stands for the server's incarnation. A shard of another one would count as absent."""


def build_send(bench: CacheBench, address: int, invocation: Invocation) -> SentEntry:
    return SentEntry(address=address, sent_ms=bench.now_ms(), invocation=invocation)


@asynccontextmanager
async def open_sample(name: str) -> AsyncIterator[tuple[CacheBench, CacheBench]]:
    """Loads the sample into a new Redis. Yields the shard with the retries, and the partial one."""
    with RedisProcess() as process, admin_of(process) as admin:
        async with cache_on(server := server_at(process), clock := ManualClock()) as cache:
            text = (REDIS_KEYS / f"{name}.json").read_text().replace(_INCARNATION, server.run_id.decode())
            for command in json.loads(text):
                verb, key, *words = (word.encode("latin-1") for word in command)
                admin.execute_command(verb, key, *words)
                admin.pexpire(key, _LIFE_MS)
            yield bench_on(cache, clock, SHARD), bench_on(cache, clock, FIFO)


async def _write_retries(bench: CacheBench) -> None:
    """Leaves a batch of two, of which the second was sent again; a published copy; and a receive of the batch."""
    first, second, published = Invocation(KEY).for_entry(0), Invocation(KEY).for_entry(1), Invocation(KEY[::-1], 1, 7)
    await bench.open()
    await bench.cache.put(SHARD, [build_send(bench, *one) for one in enumerate([first, second, published], 1)])
    repeat = build_send(bench, 4, Invocation(second.key, 2))
    await bench.cache.record_sends(SHARD, sends.encode(SHARD, [repeat], Stage.WITHDRAWN, 25), True)
    await bench.take(2, invocations=attempt(1))


async def _write_abandoned(bench: CacheBench) -> None:
    """Leaves a send whose two attempts both ended with an unknown outcome."""
    for number in (1, 2):
        send = build_send(bench, 4 + number, Invocation(ABANDONED_KEY, number))
        await bench.cache.record_sends(SHARD, sends.encode(SHARD, [send], Stage.UNCERTAIN, 6_000), True)


async def _write_partial(bench: CacheBench) -> None:
    """Leaves 1 to 4 in the window and 5 in the overflow. A top-up has loaded 4, whose put is still to come."""
    await bench.open()
    await put(bench, 1, 2, 3, 5)
    await end_top_up(bench, await begin_top_up(bench), 3, 4, rest=Overflow(start=5, count=2))


def _read_command(admin, key: bytes) -> list[bytes]:
    """Returns the command that creates the key."""
    match admin.type(key):
        case b"hash":
            return [b"HSET", key, *chain(*sorted(admin.hgetall(key).items()))]
        case b"zset":
            members = admin.zrange(key, 0, -1, withscores=True, score_cast_func=bytes)
            return [b"ZADD", key, *chain(*map(reversed, members))]
        case b"list":
            return [b"RPUSH", key, *admin.lrange(key, 0, -1)]
        case _:
            return [b"SET", key, admin.get(key)]


async def main(name: str) -> None:
    with RedisProcess() as process, admin_of(process) as admin:
        async with cache_on(server := server_at(process), clock := ManualClock()) as cache:
            of_server = set(admin.keys())
            await _write_retries(bench_on(cache, clock, SHARD))
            await _write_abandoned(bench_on(cache, clock, SHARD))
            await _write_partial(bench_on(cache, clock, FIFO))
            commands = [_read_command(admin, key) for key in sorted(set(admin.keys()) - of_server)]
            lines = ",\n".join(json.dumps([word.decode("latin-1") for word in command]) for command in commands)
            REDIS_KEYS.mkdir(exist_ok=True)
            (REDIS_KEYS / f"{name}.json").write_text(f"[\n{lines}\n]\n".replace(server.run_id.decode(), _INCARNATION))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
