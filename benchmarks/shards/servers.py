"""Messages per second through one queue with as many shards as slowed Redis servers. Each call carries one message.

backlog     producers and consumers run freely, and messages pile up
keeping up  each client sends, receives and deletes in turn, so the queue is nearly empty
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from contextlib import AsyncExitStack

from benchmarks import table
from benchmarks.running import stop_on_signals
from benchmarks.shards.deployment import BYTES_PER_S, MESSAGE_BYTES, deployed
from cqs.client import AsyncClient

_CLIENTS = 96
_WARM_UP_S = 2.0
_LOADS = {"backlog": ("send", "receive", "receive"), "keeping up": ("send receive",)}


async def _work(client: AsyncClient, url: str, role: str, done: Counter[str]) -> None:
    while True:
        if "send" in role:
            await client.send_message(url, "x" * MESSAGE_BYTES)
        if "receive" in role:
            for message in await client.receive_message(url, wait_time_seconds=5):
                await client.delete_message(url, message.receipt_handle)
                done["messages"] += 1


async def measure(load: str, servers: int, bytes_per_s: float, seconds: float) -> table.Row:
    done: Counter[str] = Counter()
    async with deployed(servers, bytes_per_s) as (endpoint, proxies), AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(AsyncClient(endpoint, producer=str(n))) for n in range(_CLIENTS)]
        url = await clients[0].create_queue("hot", tags={"cqs:shards": str(servers)})
        async with asyncio.TaskGroup() as group:
            roles = _LOADS[load]
            tasks = [group.create_task(_work(one, url, roles[n % len(roles)], done)) for n, one in enumerate(clients)]
            await asyncio.sleep(_WARM_UP_S)
            start, first, before = time.monotonic(), done["messages"], [proxy.bytes for proxy in proxies]
            await asyncio.sleep(seconds)
            messages, elapsed = done["messages"] - first, time.monotonic() - start
            sizes = [proxy.bytes - earlier for proxy, earlier in zip(proxies, before, strict=True)]
            for task in tasks:
                task.cancel()
    return {
        "load": load,
        "servers": servers,
        "messages/s": round(messages / elapsed),
        "Redis kB/message": round(sum(sizes) / messages / 1_000, 1),
        "busiest server %": round(100 * max(sizes) / sum(sizes)),
    }


def main() -> None:
    parser = table.build_parser("shards.servers", __doc__)
    parser.add_argument("--bytes", type=float, default=BYTES_PER_S, help="a second, of each Redis server")
    parser.add_argument("--seconds", type=float, default=6)
    options = parser.parse_args()
    stop_on_signals()
    rows: list[table.Row] = []
    for load in _LOADS:
        own = [asyncio.run(measure(load, servers, options.bytes, options.seconds)) for servers in (1, 2, 4)]
        rows += [row | {"÷ 1 server": round(float(row["messages/s"]) / float(own[0]["messages/s"]), 2)} for row in own]
    table.save(parser, rows)


if __name__ == "__main__":
    main()
