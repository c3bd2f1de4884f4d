"""A whole cluster in one process and in virtual time. A seed decides its shape, its clients and its faults.

nodes start ── queues are created ── clients work while faults strike ── calm: all is delivered ── checks
            ── service is demanded during one more fault, and after it (`progress`) ── checks
"""

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from math import inf
from unittest import mock

from cqs.errors import CqsError
from cqs.model import ids
from cqs.model.queue import QueueName
from cqs.service.shards.rules import read_sla
from tests.simulation import faults, progress
from tests.simulation.cache import CacheHost
from tests.simulation.capacity import StoreServer
from tests.simulation.checks import Violation, find_violations
from tests.simulation.clients import ACCOUNT, Clients
from tests.simulation.history import History
from tests.simulation.journal import Journals
from tests.simulation.keyspace import Keyspace
from tests.simulation.limits import find_breaches
from tests.simulation.loop import Process, VirtualClock, VirtualLoop
from tests.simulation.network import Network, finish
from tests.simulation.node import SimulatedNode
from tests.simulation.plan import FIFO, Plan, draw_plan
from tests.simulation.trace import FAULT, LOG, Trace

CALM_S_MAX = 240
"""Once the faults have ended, every message is delivered within this time. The slowest way is two passes of the
sweep."""
START_S_MAX = 60
STEPS_SHOWN = 60
_RARER_POLLS = {
    "cqs.service.revisibility.TURN_MS": 1_000,
    "cqs.service.revisibility.PAUSE_MAX_MS": 1_000,
    "cqs.node.statistics.LAG_PERIOD_S": 60.0,
}
"""Idle polls would take most of the time."""
_HASTY_DRAIN = {"cqs.service.shards.drain.GRACE_MS": 0, "cqs.service.shards.drain.STEP_S": 0.3}


class Simulation:
    def __init__(self, rng: random.Random, plan: Plan) -> None:
        self.rng, self.plan = rng, plan
        self.loop = loop = VirtualLoop(rng)
        self.trace = Trace(lambda: loop.ms)
        self.history = history = History(plan.skew_ms, plan.datacenters > 1)
        self.journals = Journals()
        self.network = Network(rng, self.trace, plan.store_ms, plan.cache_ms)
        self.network.touch = lambda name: history.record_touch(name, loop.ms)
        history.retention_ms, history.is_expiry_tagged = plan.retention_ms or inf, plan.is_expiry_tagged
        names = [f"dc{number + 1}" for number in range(plan.datacenters)]
        self.keyspace = Keyspace(self.network, {name: self.make_clock() for name in names}, Process(loop).start)
        self.keyspace.lag_ms, self.keyspace.is_each = plan.lag_ms, plan.is_each
        self.stores = {name: StoreServer(plan.store_rate, self.keyspace.start) for name in names if plan.store_rate}
        for replica in self.keyspace.replicas.values():
            replica.partition_count = plan.partition_count
            replica.on_lease = lambda datacenter, lease: history.record_lease(datacenter, lease, loop.ms)
        self.hosts = {name: [self._make_host(name, number) for number in range(plan.servers + 1)] for name in names}
        """The last of each data centre is not configured, and may be added."""
        nodes = [SimulatedNode(self, f"{name}-n{n}", name) for name in names for n in range(plan.nodes)]
        self.nodes = {node.name: node for node in nodes}
        self.traffic = names[:1]
        """The data centres that clients call."""
        self.dead: list[str] = []
        """Nodes and cache servers that stay dead."""
        self.asked: list[SimulatedNode] = []
        """If any, the only nodes that clients call."""
        self.shared_calls: Counter[str] = Counter()
        """By action, the calls that an executor has served together with another."""
        self.is_calm = self.is_drained = False

    def make_clock(self) -> VirtualClock:
        half_ms = self.plan.skew_ms // 2
        return VirtualClock(self.loop, self.rng.randint(-half_ms, half_ms))

    def _make_host(self, datacenter: str, number: int) -> CacheHost:
        host = CacheHost(
            f"{datacenter}-r{number}", self.network, self.make_clock(), self.plan.body_budget_bytes, self.plan.capacity
        )
        host.on_take = self.history.record_take
        return host

    def list_serving(self, datacenters) -> list[SimulatedNode]:
        return [node for node in self.nodes.values() if node.engine is not None and node.datacenter in datacenters]

    def watch(self, task: asyncio.Task) -> None:
        """If the task fails with an error that is no CqsError, the run does."""
        task.add_done_callback(lambda _: task.cancelled() or self.loop.errors.append(task.exception()))

    def _list_errors(self) -> list[BaseException]:
        return [error for error in self.loop.errors if not isinstance(error, CqsError | None)] + self.trace.errors

    def run(self, work):
        """Runs the coroutine, and ends everything after it. Raises errors that no part of the product expects."""
        with self.trace.capturing_logs():
            try:
                result = self.loop.run(work)
                errors = self._list_errors()
            finally:
                count = len(self.trace.steps)
                self.loop.close()
                self.loop.errors.clear()  # Their frames lead back here through structs that the collector can't see.
                del self.trace.steps[count:]
        if errors:
            raise errors[0]
        return result

    async def start_nodes(self) -> None:
        for node in self.nodes.values():
            node.start()
        for _ in range(10 * START_S_MAX):
            await asyncio.sleep(0.1)
            if all(node.engine for node in self.nodes.values()):
                return
        raise AssertionError(f"A node does not start: {self._list_errors()}")

    async def start_clients(self, kind: type[Clients] = Clients) -> tuple[list[Clients], list, list]:
        """Creates the queues. Returns their clients, and the tasks of the producers and of the consumers."""
        clients = [kind(self, name) for name in self.plan.queues]
        for some in clients:
            await some.create_queues()
        producers = [asyncio.ensure_future(work) for some in clients for work in some.list_producers()]
        consumers = [asyncio.ensure_future(work) for some in clients for work in some.list_consumers()]
        for task in (*producers, *consumers):
            self.watch(task)
        return clients, producers, consumers

    async def play(self) -> list[Violation]:
        await self.start_nodes()
        clients, producers, consumers = await self.start_clients()
        await faults.inject(self)
        self.trace.add(FAULT, "calm")
        self.network.store_ms = (min(self.plan.store_ms),)
        self.is_calm, self.traffic = True, [self.rng.choice(self.traffic)]
        if (violations := await self._drain(producers)) or self._list_errors():
            return violations
        self.is_drained = True
        await asyncio.wait(consumers)
        for some in clients if self.plan.retention_ms else ():
            await some.lengthen_retention()
        return self._check() or await progress.demand(self, clients) or self._check()

    def _check(self) -> list[Violation]:
        names = self.trace.names.items()
        self.history.bodies = {ids.text_of(address): name.strip("<>") for address, name in names if name[0] == "<"}
        self.history.record_moves(self.trace.steps)
        self.history.record_choices(self.trace.steps)
        self.history.record_loads(self.trace.steps)
        self.history.record_deleters(self.trace.steps)
        self.history.record_rival_homes(self.trace.steps)
        self.history.record_homes(self.trace.steps, self.trace.names)
        offsets_ms = {name: node.clock.now_ms() - self.loop.ms for name, node in self.nodes.items()}
        self.history.record_overtaken(self.trace.steps, offsets_ms)
        return find_violations(self.history) or find_breaches(self.history, self.plan) or self._check_journals()

    def _check_journals(self) -> list[Violation]:
        for node in self.list_serving(self.hosts):
            node.engine.coherence.faults.flush()
        rule = "came early without a recorded fault"
        return [
            Violation(self.loop.ms, rule, (self.trace.names[address].strip("<>"),), str(delivery))
            for address, delivery in self.journals.find_unexplained(self.plan.skew_ms)
        ]

    async def _drain(self, producers: list[asyncio.Future]) -> list[Violation]:
        for _ in range(CALM_S_MAX):
            for node in self.nodes.values():
                node.start()
            await asyncio.sleep(1.0)
            left = [one.body for replica in self.keyspace.replicas.values() for one in replica.list_messages()]
            problems = {
                "not delivered in time": left,
                "no node comes back": not self.list_serving(self.traffic),
                "a send never succeeds": not all(task.done() for task in producers),
                "a mark keeps stopping the FIFO queue": self._is_fifo_marked(),
                "a node never learns of a change of a queue": self._is_any_outdated(),
                "changes are never reconciled": any(
                    any(one.changes.values()) for one in self.keyspace.replicas.values()
                ),
                "a queue keeps shards that it does not need": self._has_spare_shards(),
            }
            if self._list_errors() or not any(problems.values()):
                return []
        return [Violation(self.loop.ms, rule, (*left[:1],)) for rule, is_so in problems.items() if is_so]

    def _is_any_outdated(self) -> bool:
        stored = finish(self.keyspace.replicas[self.traffic[0]].queues())
        return any(queue not in stored for node in self.nodes.values() if node.engine for queue in node.engine.registry)

    def _has_spare_shards(self) -> bool:
        stored = finish(self.keyspace.replicas[self.traffic[0]].queues())
        return any(queue.readable_count != read_sla(queue).low for queue in stored)

    def _is_fifo_marked(self) -> bool:
        replica = self.keyspace.replicas[self.traffic[0]]
        queue = finish(replica.find(QueueName(ACCOUNT, FIFO)))
        marks = finish(replica.coordinate(replica.datacenter, "dirty_marks"))
        shards = queue.list_shards() if queue else ()
        return any(mark.storage_id == shard.storage_id for mark in marks for shard in shards)


@dataclass(frozen=True)
class Outcome:
    seed: int
    world: Simulation
    violations: list[Violation]

    def explain(self, steps_max: int = STEPS_SHOWN) -> str:
        """The first violation, and the last steps before it that concern its messages, or are faults or log events;
        without repeats."""
        first, trace = self.violations[0], self.world.trace
        lines = [(step, trace.format(step)) for step in trace.steps if step.ms <= first.ms]
        names = [f"<{body}>" for body in first.bodies]
        about = [line for step, line in lines if step.who in (FAULT, LOG) or any(name in line for name in names)]
        shown = [line for at, line in enumerate(about) if not any(line[8:] == one[8:] for one in about[:at][-10:])]
        head = f"Seed {self.seed}: {' and '.join(first.bodies)} {first.rule}. To repeat: make simulate SEED={self.seed}"
        return "\n".join([head, str(self.world.plan), *shown[-steps_max:], first.detail])


@contextmanager
def _patching(values: dict[str, float]) -> Iterator[None]:
    with ExitStack() as stack:
        for name, value in values.items():
            stack.enter_context(mock.patch(name, value))
        yield


polling_rarely = partial(_patching, _RARER_POLLS)


def simulate(seed: int, plan: Plan | None = None, build: Callable[..., Simulation] = Simulation) -> Outcome:
    """`plan` takes the place of the one that the seed draws."""
    world = build(random.Random(seed), plan or draw_plan(seed))
    try:
        with polling_rarely(), _patching(_HASTY_DRAIN if world.plan.is_drain_hasty else {}):
            return Outcome(seed, world, world.run(world.play()))
    except Exception as error:
        error.add_note(f"Seed {seed}. To repeat: make simulate SEED={seed}")
        raise
