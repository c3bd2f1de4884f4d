"""What a message and an idle node cost Cassandra and Redis in requests, rows and bytes, as the cluster grows.

All nodes are whole servers in this process, on one real Cassandra node and real Redis servers. For 70 nodes there are
1,000 active queues, and a smaller cluster has its share of them. Each size has three windows:

    idle           no calls                                   what a second costs on the leader, and on another node
    many queues    a long poll waits on every queue           what a message costs, and a second of all else on a node
    one hot queue  two long polls wait for it on every node   likewise

A message has 1 KiB, and is sent, received and deleted alone. Every call goes to a random node, as behind a load
balancer, except the hot queue's receives. The rate is low, so no two messages share a request. The figures of a
window hold only if this process kept up, so the share of a core that it used is printed.
"""

import asyncio
import gc
import random
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass, replace
from functools import partial

import uvloop

from benchmarks import table
from benchmarks.counts.meter import STORES, UNITS, Key, Meter
from benchmarks.counts.nodes import serving, write_queues
from benchmarks.fleet import say
from benchmarks.running import stop_on_signals
from cqs.cluster.membership import AHEAD_MS_MAX
from cqs.model.queue import Queue
from cqs.server.runtime import logs, open_files
from cqs.service import delete, send
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.receive import ReceiveRequest, receive
from cqs.store.cassandra import Options, schema
from cqs.store.coordination import PERIOD_MS
from cqs.util.aio import run_concurrently
from deploy.cluster.redis_process import RedisProcess
from deploy.cluster.ring import Ring, Tuning

QUEUES_A_NODE = 1_000 / 70
BODY = "x" * 1_024
SETTLE_S = 3.0
_SHORT_POLL, _LONG_POLL = ReceiveRequest(wait_ms=0), ReceiveRequest(wait_ms=20_000)
OF_MESSAGES = {
    "INSERT_MESSAGE", "READ_MESSAGES", "FIND_STORED", "DELETE_MESSAGE", "MARK_ACTIVE", "INSERT_LEASE",
    "INSERT_LEASE_MINUTE", "INSERT_RECEIVE", "state", "put", "take", "remove", "forward_wakeup", "notification",
}  # fmt: skip
"""The statements and scripts that calls cause, empty receives included. All others count as a node's duties."""
Costs = dict[tuple[str, str, str], float]
"""By store, unit and name, as in `Key`; the name "" has the total."""


@dataclass(eq=False)
class Traffic:
    """Messages through these nodes, at `rate` a second for each node."""

    engines: Sequence[Engine]
    rate: float
    rng: random.Random
    deleted: int = 0

    async def produce(self, queues: Sequence[Queue], group: asyncio.TaskGroup) -> None:
        """Runs for ever, and waits for no send."""
        due_s = time.monotonic()
        while True:
            due_s += self.rng.expovariate(self.rate * len(self.engines))
            if due_s > time.monotonic():
                await asyncio.sleep(due_s - time.monotonic())
            group.create_task(send.send(self.rng.choice(self.engines), self.rng.choice(queues), MessageInput(BODY), ""))

    async def consume(self, queue: Queue, engines: Sequence[Engine]) -> None:
        """Runs for ever. The first wait is shorter, so that the waits of all consumers do not end together."""
        request = ReceiveRequest(wait_ms=self.rng.randrange(20_000))
        while True:
            for one in await receive(self.rng.choice(engines), queue, request, lambda: True):
                await delete.delete(self.rng.choice(self.engines), queue, one.handle)
                self.deleted += 1
            request = _LONG_POLL


async def avoid_end_of_period(seconds: float) -> None:
    """Waits if a window would overlap the last seconds of a period, in which nodes read more activity marks."""
    left_s = (PERIOD_MS - time.time() * 1_000 % PERIOD_MS) / 1_000
    if left_s < seconds + SETTLE_S + 2 * AHEAD_MS_MAX / 1_000:
        await asyncio.sleep(left_s)


async def count_window(meter: Meter, seconds: float) -> dict[Key, float]:
    """A second's counts."""
    before, began_s, cpu_s = meter.counts.copy(), time.monotonic(), time.process_time()
    await asyncio.sleep(seconds)
    took_s = time.monotonic() - began_s
    say(f"the window took {(time.process_time() - cpu_s) / took_s:.0%} of a core")
    return {key: count / took_s for key, count in (meter.counts - before).items()}


async def count_traffic(
    meter: Meter, traffic: Traffic, consumers: Sequence[tuple[Queue, Sequence[Engine]]], seconds: float
) -> tuple[dict[Key, float], float]:
    """A second's counts and messages."""
    await avoid_end_of_period(seconds)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(traffic.consume(*one)) for one in consumers]
        tasks.append(group.create_task(traffic.produce([queue for queue, _ in consumers], group)))
        await asyncio.sleep(SETTLE_S)
        before, began_s = traffic.deleted, time.monotonic()
        counts = await count_window(meter, seconds)
        rate = (traffic.deleted - before) / (time.monotonic() - began_s)
        for task in tasks:
            task.cancel()
    return counts, rate


def add_up(counts: dict[Key, float], nodes: Sequence[str], divisor: float) -> Costs:
    sums: Costs = defaultdict(float)
    for key, count in counts.items():
        if key.node in nodes:
            for name in (key.name, ""):
                sums[key.store, key.unit, name] += count / divisor
    return sums


async def measure(count: int, options: Options, urls: Sequence[str], seconds: float, rate: float) -> dict[str, Costs]:
    """By what is counted. The leader gets no calls, since its own cost varies with the sweep."""
    await schema.apply(options, {})
    queues, meter = await write_queues(options, round(count * QUEUES_A_NODE)), Meter()
    async with AsyncExitStack() as stack:
        stack.enter_context(meter.attached())
        (leader,) = await stack.enter_async_context(serving(range(1), options, urls))
        await run_concurrently([partial(receive, leader, one, _SHORT_POLL, lambda: True) for one in queues], 8)
        assert leader.coherence.sweep is not None
        while leader.coherence.sweep.unseen or not leader.cluster.leadership.is_held:  # noqa: ASYNC110
            await asyncio.sleep(1)
        engines = await stack.enter_async_context(serving(range(1, count), options, urls))
        say(f"{count} nodes serve {len(queues)} queues")
        await asyncio.sleep(2 * SETTLE_S)
        await avoid_end_of_period(seconds)
        names, idle = [engine.cluster.name for engine in engines], await count_window(meter, seconds)
        found = {"idle node": add_up(idle, names, len(names)), "idle leader": add_up(idle, [leader.cluster.name], 1)}
        for title, consumers in {
            "many queues": [(queue, engines) for queue in queues],
            "one hot queue": [(queues[0], [engine]) for engine in engines] * 2,
        }.items():
            busy, messages = await count_traffic(meter, Traffic(engines, rate, random.Random(1)), consumers, seconds)
            say(f"{count} nodes, {title}: {messages:.0f} a second")
            of_messages = {key: busy.pop(key) for key in list(busy) if key.name in OF_MESSAGES}
            found[f"message, {title}"] = add_up(of_messages, names, messages)
            found[f"node's duties, {title}"] = add_up(busy, names, len(names))
        assert leader.cluster.leadership.is_held, "the leader has changed"
        return found


def describe(costs: Costs, unit: str, store: str) -> str:
    """The largest parts of one figure."""
    parts = sorted(((cost, key[2]) for key, cost in costs.items() if key[:2] == (store, unit) and key[2]), reverse=True)
    return ", ".join(f"{name} {cost:.2f}" for cost, name in parts[:8] if cost >= 0.02)


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("counts.growth", __doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[4, 32, 70], help="each at least 2")
    parser.add_argument("--redis", type=int, default=1, help="Redis servers (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=15.0, help="of a window (default: %(default)s)")
    parser.add_argument("--rate", type=float, default=1.0, help="messages a second and node (default: %(default)s)")
    wanted, rows = parser.parse_args(), list[table.Row]()
    if min(wanted.nodes) < 2 or min(wanted.redis, wanted.seconds, wanted.rate) <= 0:
        parser.error("give at least 2 nodes, and other numbers above 0")
    logs.set_up("warning", "text")
    open_files.raise_limit()
    gc.disable()  # One collection would stop all nodes, for as long as their heaps take together.
    sys.setswitchinterval(0.000_2)  # The driver connects in threads, which wait for the busy loop.
    with Ring(tuning=Tuning(heap_max="2g", sync="periodic", is_brief=True, is_started_once=True)) as ring:
        for number, count in enumerate(wanted.nodes):
            options = Options(hosts=tuple(ring.contact_points), port=ring.port, keyspace=f"counts_{number}")
            options = replace(options, accepts_data_loss=True)
            with ExitStack() as stack:
                urls = [stack.enter_context(RedisProcess()).url for _ in range(wanted.redis)]
                found = uvloop.run(measure(count, options, urls, wanted.seconds, wanted.rate))
            for title, costs in found.items():
                pairs = [(store, unit) for store in STORES for unit in UNITS]
                figures = {f"{store} {unit}": round(costs[store, unit, ""], 1) for store, unit in pairs}
                rows.append({"nodes": count, "cost of": title, **figures})
                for store, unit in pairs:
                    if parts := describe(costs, unit, store):
                        say(f"{count} nodes, {title}, {store} {unit}: {parts}")
    table.save(parser, rows)


if __name__ == "__main__":
    main()
