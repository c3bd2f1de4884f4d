"""One CQS server on SQLite, whose Redis servers each answer a fixed number of calls a second. Two cores can't show what
four servers can do, so the tests' proxy stands in for their limit."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import NamedTuple

from benchmarks.peers import Peer
from benchmarks.running import running
from cqs import __version__
from deploy.cluster.redis_process import RedisProcess
from tests.proxy import Proxy


class Deployment(NamedTuple):
    endpoint: str
    proxies: list[Proxy]


@asynccontextmanager
async def deployed(servers: int, calls_per_s: float, flags: Sequence[str] = ()) -> AsyncIterator[Deployment]:
    """The proxies run in the caller's event loop."""
    async with AsyncExitStack() as stack:
        paths = [stack.enter_context(RedisProcess()).path for _ in range(servers)]
        proxies = [await stack.enter_async_context(Proxy(path, calls_per_s=calls_per_s)) for path in paths]

        def command(port: int, folder: Path) -> list[str]:
            serve = [sys.executable, "-m", "cqs", "serve", "--port", str(port), "--log-level", "warning"]
            redis = ",".join(f"unix://{proxy.path}" for proxy in proxies)
            return [*serve, "--data-dir", str(folder), "--redis", redis, *flags]

        starting = running(Peer("shards", "CQS", __version__, command))
        server = await asyncio.to_thread(starting.__enter__)
        stack.push_async_callback(asyncio.to_thread, starting.__exit__, None, None, None)
        yield Deployment(server.endpoint, proxies)
