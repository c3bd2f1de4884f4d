"""Whole servers in one event loop, each with its own connections to the same Cassandra and Redis servers."""

import asyncio
import random
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

from benchmarks.counts.meter import NODE
from benchmarks.filling import ACCOUNT
from cqs.config import load
from cqs.model.layout import UID_BITS
from cqs.model.queue import Queue, Settings
from cqs.server.main import serve
from cqs.server.runtime.signals import Shutdown
from cqs.server.runtime.sockets import open_sockets
from cqs.service.engine import Engine
from cqs.store.cassandra import Options
from cqs.store.cassandra.coordination import CassandraCoordination
from cqs.store.cassandra.store import CassandraStore
from cqs.store.coordination import PERIOD_MS
from cqs.util.aio import run_concurrently
from cqs.util.clock import SystemClock

STARTS_AT_ONCE = 4


class _Shutdown(Shutdown):
    """Leaves the signals to the benchmark."""

    def __init__(self) -> None:
        self.requested, self.reload_requested = asyncio.Event(), asyncio.Event()


async def write_queues(options: Options, count: int) -> list[Queue]:
    """Stores standard queues as if they had long been in use: they have activity marks, and no announcement."""
    clock, rng, queues = SystemClock(), random.Random(1), []
    store = CassandraStore(options, clock)
    await store.open()
    try:
        coordination = CassandraCoordination(store.session, clock)
        for number in range(count):
            now_ms = clock.now_ms()
            queue = Queue(
                account=ACCOUNT,
                name=f"queue-{number}",
                region="us-east-1",
                uid=rng.getrandbits(UID_BITS),
                created_ms=now_ms,
                modified_ms=now_ms,
                settings=Settings(),
            )
            marks = [coordination.mark_active(queue.storage_id, now_ms // PERIOD_MS + step) for step in (-1, 0, 1)]
            await asyncio.gather(store.create(queue), *marks)
            queues.append(queue)
    finally:
        await store.close()
    return queues


@asynccontextmanager
async def serving(numbers: range, options: Options, redis_urls: Sequence[str]) -> AsyncIterator[list[Engine]]:
    """Starts the nodes with these numbers, with default settings, and stops them together."""
    stop, tasks, engines = _Shutdown(), list[asyncio.Task[None]](), list[Engine]()
    flags = {"host": "127.0.0.1", "port": "0", "redis": list(redis_urls), "cassandra": list(options.hosts)}
    flags |= {"cassandra_port": str(options.port), "cassandra_keyspace": options.keyspace}
    if options.user:
        flags |= {"cassandra_user": options.user, "cassandra_password": options.password}

    async def start(name: str) -> None:
        started: asyncio.Future[Engine] = asyncio.Future()
        own = flags | {"node_name": name, "data_dir": f"{folder}/{name}"}
        tasks.append(task := asyncio.create_task(_serve(own, stop, started)))
        either: list[asyncio.Future[Any]] = [started, task]
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        assert started.done(), f"{name} did not start"
        engines.append(started.result())

    with tempfile.TemporaryDirectory() as folder:
        try:
            await run_concurrently([partial(start, f"node-{number:03}") for number in numbers], STARTS_AT_ONCE)
            yield engines
        finally:
            stop.requested.set()
            await asyncio.gather(*tasks)


async def _serve(flags: Mapping[str, object], stop: Shutdown, started: asyncio.Future[Engine]) -> None:
    NODE.set(str(flags["node_name"]))
    loaded = load(flags, {})
    (socket,) = open_sockets(loaded.config.listening, is_checked=False)
    with socket:
        await serve(loaded, [socket], None, SystemClock(), stop, lambda engine, _: started.set_result(engine))
