"""What a seed decides before its run. Each uses only some kinds of queues and faults, so that no kind hides what
another would show."""

import random
from dataclasses import dataclass, replace

from tests.simulation.faults import CALLS, FAULTS

STANDARD, FIFO, POOL = "orders", "ledger.fifo", "jobs"
BY_TAG, BY_POP = "tag", "pop"
STORE_RATE = 2_000
LIMITED = 1_000_000
"""The seeds from this one on give their queues limits."""


@dataclass(frozen=True)
class Limits:
    """Of each queue but the dead-letter queues. Each may be off."""

    rate: float = 0
    concurrency: int = 0
    backoff_s: tuple[int, ...] = ()
    """The least and the longest delay."""

    def to_tags(self) -> dict[str, str]:
        backoff = "-".join(f"{seconds}s" for seconds in self.backoff_s)
        values = {"cqs:rate": self.rate, "cqs:concurrency": self.concurrency, "cqs:backoff": backoff}
        return {name: str(value) for name, value in values.items() if value}


@dataclass(frozen=True)
class Plan:
    datacenters: int = 1
    nodes: int = 2
    servers: int = 1
    """Both per data centre."""
    queues: tuple[str, ...] = ()
    faults: tuple[str, ...] = ()
    calls: tuple[tuple[str, ...], ...] = ()
    """Those at which faults strike."""
    lasting: str = ""
    """A fault that never ends."""
    duration_s: float = 25.0
    gap_s: float = 2.0
    """How long faults strike, and the mean time between two."""
    lengths_s: tuple[float, ...] = ()
    """How long one may last."""
    stalls_s: tuple[float, ...] = (0.4, 1.3, 1.3, 3.5)
    """How long each stall of `stall_caches` may last."""
    pause_s: float = 0.5
    """The mean time between two receives of a consumer."""
    peek_share: float = 0.0
    """Of receives, those with a visibility timeout of 0."""
    fifo_delay_ms: int = 0
    operations: int = 0
    """About how often an operator changes each queue."""
    skew_ms: int = 0
    """The most that two clocks differ by."""
    store_ms: tuple[int, ...] = (2,)
    cache_ms: tuple[int, ...] = (1,)
    """The delays that a call may have."""
    lag_ms: tuple[int, int] = (20, 20)
    """The least and the most between data centres."""
    body_budget_bytes: int = 1_000_000
    window: int = 120_000
    capacity: int | None = None
    """With one, the cache servers are short of memory."""
    shards: int = 1
    """Of each new queue. An operator gives a standard queue other counts up to this one."""
    resizes: int = 0
    """About how often."""
    is_autoscaled: bool = False
    """The counts are the tops of ranges."""
    is_drain_hasty: bool = False
    """Empty shards are retired at once, so that sends come late, as they would from a node that stalls for long."""
    single_delivery: str = ""
    """How consumers get it: BY_TAG, BY_POP, or "" = they don't."""
    retention_ms: int = 0
    """Until the queues are drained; 0 = longer than any run."""
    is_expiry_tagged: bool = False
    lost_share: float = 0.0
    """Of answers, those that do not reach their client. With any, the clients retry as the SDKs do."""
    is_retry_dedup_on: bool = True
    store_rate: int = 0
    """The requests a second that the store serves while no fault slows it (`capacity`); 0 = any number."""
    partition_count: int = 3
    limits: Limits = Limits()

    @property
    def is_each(self) -> bool:
        """Whether sends and deletes wait for all data centres."""
        return self.datacenters > 1 and bool(self.single_delivery)


def draw_plan(seed: int) -> Plan:
    plan = _draw_unlimited(seed)
    return _add_limits(random.Random(f"limits {seed}"), plan) if seed >= LIMITED else plan


def _add_limits(rng: random.Random, plan: Plan) -> Plan:
    """The clients are slow enough for the limits to let everything through in the end."""
    values = {
        "rate": rng.choice((2, 2.5, 5)),
        "concurrency": rng.choice((1, 2, 5)),
        "backoff_s": rng.choice(((1, 4), (3, 8))),
    }
    limits = Limits(**{name: values[name] for name in rng.sample(list(values), rng.choice((1, 1, 2, 3)))})
    return replace(plan, limits=limits, pause_s=max(plan.pause_s, 0.3))


def _draw_unlimited(seed: int) -> Plan:
    rng = random.Random(f"plan {seed}")
    plan = _add_window(random.Random(f"window {seed}"), _draw_cluster(rng))
    if plan.datacenters > 1 and random.Random(f"partition {seed}").random() < 0.4:
        faults = (*plan.faults, *["part_datacenters"] * 3)
        plan = replace(plan, faults=faults, operations=12, lengths_s=(0.5, 7.0, 14.0))
    plan = _add_retention(random.Random(f"retention {seed}"), plan)
    plan = _add_cache_faults(random.Random(f"cache faults {seed}"), plan)
    plan = _add_slow_store(random.Random(f"slow store {seed}"), plan)
    plan = _add_retries(random.Random(f"retries {seed}"), plan)
    kind = rng.random()
    if kind < 0.6:
        return plan
    if plan.datacenters == 1 and rng.random() < 0.15:
        plan = replace(plan, faults=(), lasting="")
    if kind < 0.85:
        plan = _add_shards(rng, plan)
    return _add_single_delivery(rng, plan) if kind >= 0.8 else plan


def _add_cache_faults(rng: random.Random, plan: Plan) -> Plan:
    added = [name for name in ("stall_caches", "revert_cache", "promote_replica", "switch_proxy") if rng.random() < 0.2]
    return replace(plan, faults=(*plan.faults, *added))


def _add_slow_store(rng: random.Random, plan: Plan) -> Plan:
    if plan.datacenters > 1 or rng.random() < 0.85:
        return plan
    lengths_s = (*plan.lengths_s, 7.0)
    return replace(plan, store_rate=STORE_RATE, faults=(*plan.faults, *["slow_store"] * 3), lengths_s=lengths_s)


def _add_retries(rng: random.Random, plan: Plan) -> Plan:
    """Some runs only lose nodes, since other faults excuse a second copy."""
    if rng.random() < 0.6:
        return plan
    if plan.datacenters == 1 and rng.random() < 0.3:
        plan = replace(plan, faults=("kill_node", "stop_node"), calls=(("append",), *plan.calls[1:]), lasting="")
    return replace(plan, lost_share=rng.choice((0.02, 0.1, 0.3)))


def _add_retention(rng: random.Random, plan: Plan) -> Plan:
    if rng.random() < 0.8:
        return plan
    return replace(plan, retention_ms=rng.choice((2_000, 4_000, 12_000)), is_expiry_tagged=rng.random() < 0.6)


def _add_window(rng: random.Random, plan: Plan) -> Plan:
    kind, size = rng.random(), rng.choice((1, 2, 4, 8))
    return replace(plan, window=size) if kind < 0.2 else replace(plan, capacity=size) if kind < 0.4 else plan


def _add_shards(rng: random.Random, plan: Plan) -> Plan:
    plan = replace(
        plan,
        queues=rng.choice((plan.queues, (STANDARD,))),
        shards=rng.choice((2, 3, 4)),
        resizes=rng.choice((3, 6, 12)),
        is_drain_hasty=rng.random() < 0.7,
    )
    if STANDARD not in plan.queues or rng.random() < 0.7:
        return plan
    faults = (*plan.faults, "kill_leader") if plan.faults else ()
    return replace(plan, is_autoscaled=True, resizes=1, faults=faults, calls=(("save",), *plan.calls[1:]))


def _add_single_delivery(rng: random.Random, plan: Plan) -> Plan:
    """Two pops meet only if one is held up while its cache is replaced."""
    if plan.faults and rng.random() < 0.5:
        faults = (*plan.faults, "stall_and_flush")
        plan = replace(plan, faults=faults, calls=(("delete", "remove"), ("read", "filter_stored"), *plan.calls[2:]))
    queues = (STANDARD,) if POOL in plan.queues else plan.queues
    return replace(plan, queues=queues, single_delivery=rng.choice((BY_TAG, BY_POP)))


def _draw_cluster(rng: random.Random) -> Plan:
    is_one = rng.random() < 0.8
    nodes = rng.choice((2, 2, 3) if is_one else (1, 1, 2))
    faults = [fault.__name__ for fault in rng.sample(FAULTS, rng.randint(2, 4))]
    servers = rng.choice((1, 2, 2, 3) if is_one else (1, 1, 2))
    lasting = ["", "", "", *(["kill_node", "cut_off_from_cache"] if nodes > 1 else [])]
    if servers > 1 and "change_servers" not in faults:
        lasting += ["kill_cache", "kill_cache"]
    if not is_one:
        faults += ["move_traffic", *(["part_datacenters"] if rng.random() < 0.3 else [])]
    duration_s, pause_s = rng.choice(((12.0, 0.1), (12.0, 0.2), (25.0, 0.5)) if is_one else ((50.0, 0.8),))
    return Plan(
        datacenters=1 if is_one else 2,
        nodes=nodes,
        servers=servers,
        queues=rng.choice(((STANDARD,), (STANDARD,), (FIFO,), (FIFO,), (POOL,), (STANDARD, FIFO))),
        faults=tuple(faults),
        lasting=rng.choice(lasting),
        calls=tuple(rng.sample(CALLS, 4)),
        duration_s=duration_s,
        gap_s=duration_s / rng.choice((4, 8, 16)),
        lengths_s=rng.choice(((0.05, 0.3, 1.0), (0.3, 1.5, 3.0), (0.5, 3.0, 7.0, 14.0))),
        peek_share=rng.choice((0.0, 0.1, 0.7)),
        fifo_delay_ms=rng.choice((0, 0, 1_000)),
        operations=rng.choice((0, 0, 0, 3, 12)),
        pause_s=pause_s,
        skew_ms=rng.choice((0, 0, 100, 800)),
        store_ms=rng.choice(((1, 2, 3), (1, 5, 20), (2, 5, 10, 120), (5, 40, 200), (*[3] * 9, 900))),
        cache_ms=rng.choice(((0, 1), (0, 1, 10), (1, 2, 40))),
        lag_ms=rng.choice(((5, 30), (20, 500))),
        body_budget_bytes=rng.choice((0, 1_000_000, 1_000_000)),
    )
