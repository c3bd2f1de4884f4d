"""Demands that messages move: during a fault that docs/guides/cluster.md says is ridden out, and in full after any.

Random faults overlap and end soon, so nothing is promised while they last. This follows them, on the drained cluster:

    one fault is held ── the backlog is delivered, each node serves ── it ends ── each node serves from a cache

The fault is the one that the seed has left for good. Of the other seeds, some draw one of OUTAGES, which strikes a
backlog; the rest must deliver that backlog without a fault. A node that alone is cut off from its cache leaves
deliveries and FIFO sends to the others, but must accept the backlog of any other queue.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING

from tests.simulation import faults
from tests.simulation.checks import Violation
from tests.simulation.history import Call, Send
from tests.simulation.trace import FAULT

if TYPE_CHECKING:
    from tests.simulation.clients import Clients
    from tests.simulation.node import SimulatedNode
    from tests.simulation.world import Simulation

PATIENCE_S = 45
"""For each demand. More than a pop hides its messages, and less than the sweep takes to cover up for a stall."""
BACKLOG, BATCH = 24, 8
OUTAGE_SHARE = 0.5
RETRY_S = 0.3


class _Stalled(Exception):
    pass


@contextmanager
def pause_all_caches(world: Simulation, node: SimulatedNode) -> Iterator[None]:
    for host in world.hosts[node.datacenter]:
        host.is_paused = True
    yield
    for host in world.hosts[node.datacenter]:
        host.resume()


@contextmanager
def kill_all_caches(world: Simulation, node: SimulatedNode) -> Iterator[None]:
    for host in world.hosts[node.datacenter]:
        host.kill()
    yield
    for host in world.hosts[node.datacenter]:
        host.start()


@contextmanager
def flush_all_caches(world: Simulation, node: SimulatedNode) -> Iterator[None]:
    for host in world.hosts[node.datacenter]:
        host.flush()
    yield


WITHOUT_CACHE = (kill_all_caches, pause_all_caches)
WITHOUT_NODE = (faults.pause_node, faults.cut_off_from_store)
OUTAGES = (*WITHOUT_CACHE, flush_all_caches, faults.stall_caches, *WITHOUT_NODE)


async def demand(world: Simulation, clients: list[Clients]) -> list[Violation]:
    """No other client may be at work. Returns the first demand that was not met; if none, the queues are empty."""
    try:
        await _Demands(world, clients).make()
    except _Stalled as stalled:
        return list(stalled.args)
    return []


class _Demands:
    def __init__(self, world: Simulation, clients: list[Clients]) -> None:
        self._world = world
        self._nodes = [node for node in world.nodes.values() if node.datacenter in world.traffic]
        self._sent: dict[Clients, list[Send]] = {some: [] for some in clients}
        self._gone: set[str] = set()

    async def make(self) -> None:
        world = self._world
        if lasting := world.plan.lasting:
            nodes = [node for node in self._nodes if node.name not in world.dead]
            cut = [node for node in nodes if node.name in dict(world.network.cuts)]
            world.asked = cut
            await self._send_backlog([some for some in self._sent if not (cut and some.is_fifo)])
            await self._serve(f"during {lasting}", [node for node in nodes if node not in cut])
            faults.end_lasting_fault(world)
        else:
            await self._serve("after the faults", self._nodes, is_full=True)
            await self._send_backlog(list(self._sent))
            if world.plan.faults and world.rng.random() < OUTAGE_SHARE:
                await self._ride_out()
        await self._serve("at the end", self._nodes, is_full=True)

    async def _send_backlog(self, clients: list[Clients]) -> None:
        backlog = BATCH if self._world.plan.limits.rate else BACKLOG
        for some in clients:
            async with self._limit("a backlog is not accepted"):
                while len(self._list_waiting(some)) < backlog:
                    self._sent[some] += await some.send_batch(BATCH)
                    await asyncio.sleep(RETRY_S)

    async def _ride_out(self) -> None:
        world, struck = self._world, self._world.rng.choice(self._nodes)
        outage = world.rng.choice([one for one in OUTAGES if len(self._nodes) > 1 or one not in WITHOUT_NODE])
        nodes = [node for node in self._nodes if node is not struck or outage not in WITHOUT_NODE]
        world.trace.add(FAULT, outage.__name__, struck.name)
        world.history.faults.append(span := Call(queue="", began=world.loop.ms))
        with outage(world, struck):
            await self._serve(f"during {outage.__name__}", nodes, has_cache=outage not in WITHOUT_CACHE)
        world.trace.add(FAULT, f"end of {outage.__name__}")
        span.ended = world.loop.ms

    async def _serve(self, when: str, nodes: list[SimulatedNode], *, has_cache=True, is_full=False) -> None:
        """Each node delivers what waits, and then a message that it has accepted itself: if `is_full`, from a cache."""
        for node in nodes:
            self._world.asked = [node]
            for some in self._sent:
                async with self._limit(f"not served by {node.name} {when}", some):
                    must_deliver = has_cache or not some.needs_cache
                    while not (node.engine and await self._pass_message(some, must_deliver, is_full)):
                        node.start()
                        await asyncio.sleep(RETRY_S)
        self._world.asked = []

    async def _pass_message(self, some: Clients, must_deliver: bool, is_full: bool) -> bool:
        """What waits must come before the send, which might set a stalled queue going."""
        if must_deliver:
            await self._take_all(some)
        (send,) = await some.send_batch(1)
        self._sent[some].append(send)
        if not send.message_id or not must_deliver:
            return bool(send.message_id)
        is_from_cache = await self._take_all(some)
        return send.body in self._gone and (is_from_cache or not is_full)

    async def _take_all(self, some: Clients) -> bool:
        """Returns whether all came from a cache."""
        is_from_cache = True
        while self._list_waiting(some):
            taken = await some.take_batch()
            self._gone |= {one.body for one in taken}
            is_from_cache &= all(one.origin for one in taken)
            await asyncio.sleep(0 if taken else RETRY_S)
        return is_from_cache

    def _list_waiting(self, some: Clients | None) -> list[str]:
        """Acknowledged, and still stored. The checks judge those that have left the store undelivered."""
        stored = {one.body for one in self._world.keyspace.replicas[self._world.traffic[0]].list_messages()}
        return [one.body for one in self._sent.get(some, ()) if one.message_id and one.body in stored]

    @asynccontextmanager
    async def _limit(self, rule: str, some: Clients | None = None) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(PATIENCE_S):
                yield
        except TimeoutError:
            raise _Stalled(Violation(self._world.loop.ms, rule, (*self._list_waiting(some)[:1],))) from None
