"""The steps of the cluster's protocols, each with a way to switch it off. Without any one of them, some seed must fail.

`needs` only saves time: it names the queues, faults or data centres with which a run is most likely to miss the step.
A step that matters in fewer than one such run in a hundred has a `plan` that provokes its race.
"""

import dataclasses
import pkgutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import chain, islice
from unittest import mock

from msgspec.structs import replace

from cqs.cache.interface import Outcome
from tests.simulation.plan import FIFO, POOL, STANDARD, Plan, draw_plan
from tests.simulation.world import Outcome as Run
from tests.simulation.world import simulate

RUNS_MAX = 300
TWO_DATACENTERS, BUSY = "two data centres", "busy"
DELAY, SKEW, OPERATOR = "delay", "skew", "operator"
SHARDS, SINGLE, WINDOW = "shards", "single delivery", "window"
EXPIRY_TAG = "expiry tag"


@dataclass(frozen=True)
class Step:
    """`change` gets what `target` names, and returns what takes its place. Each need is one or more alternatives."""

    target: str
    change: Callable
    needs: tuple[str | tuple[str, ...], ...] = ()
    plan: Plan | None = None

    @contextmanager
    def switched_off(self) -> Iterator[None]:
        with mock.patch(f"cqs.{self.target}", self.change(pkgutil.resolve_name(f"cqs.{self.target}"))):
            yield

    def may_matter(self, plan: Plan) -> bool:
        traits = {
            TWO_DATACENTERS: plan.datacenters > 1,
            BUSY: plan.pause_s <= 0.2,
            DELAY: plan.fifo_delay_ms,
            SKEW: plan.skew_ms > 500,
            OPERATOR: plan.operations > 5,
            WINDOW: plan.capacity or plan.window < 100,
            SHARDS: plan.shards > 1,
            EXPIRY_TAG: plan.is_expiry_tagged,
            SINGLE: plan.single_delivery,
        }
        if plan.single_delivery and SINGLE not in self.needs:
            return False
        has = {*plan.queues, *plan.faults, f"{plan.lasting} for good", *chain(*plan.calls), *filter(traits.get, traits)}
        return all(has & ({need} if isinstance(need, str) else set(need)) for need in self.needs)

    def find_failure(self) -> Run | None:
        """Among the first RUNS_MAX seeds to which the step may matter."""
        seeds = islice(
            (seed for seed in range(100 * RUNS_MAX) if self.may_matter(self.plan or draw_plan(seed))), RUNS_MAX
        )
        with self.switched_off():
            runs = (simulate(seed, self.plan) for seed in seeds)
            return next((run for run in runs if run.violations), None)


def becomes(value):
    return lambda _: value


def returns(value=None):
    return becomes(lambda *_, **__: value)


def answers(get=lambda *_: None):
    async def answer(*arguments, **_):
        return get(*arguments)

    return becomes(answer)


def _let_all_win(real):
    async def remove(path, queue, deleted, began_s):
        await real(path, queue, deleted, began_s)
        return deleted

    return remove


PLAIN = (STANDARD, POOL)
UNREACHED = ("cut_off_from_cache", "disturb_cache")
EMPTIED = ("flush_cache", "kill_cache")
HELD_UP = ("disturb_cache", "pause_node", "pause_cache")
_MARKS = "coherence.state.dirty_marks."
_LEASES = "coherence.paths.lease_path.LeasePath."
_FALLBACK, _SYNC = "coherence.recovery.fallback.Fallback.", "coherence.queues.cluster_registry.ClusterRegistrySync."
ROAMING_SENDERS = Plan(
    datacenters=2, nodes=1, queues=(FIFO,), faults=("move_traffic",) * 2, calls=(("claim",),), duration_s=30.0,
    gap_s=3.0, lengths_s=(1.0,), pause_s=0.3, skew_ms=800, lag_ms=(300, 500),
)  # fmt: skip
SLOW_FILLS = Plan(
    queues=(STANDARD,), faults=("flush_cache",) * 2, calls=(("put",),), duration_s=10.0, gap_s=1.0,
    lengths_s=(0.3, 1.0), pause_s=0.05, store_ms=(*[3] * 9, 900),
)  # fmt: skip
FAILOVERS = Plan(
    queues=(FIFO,), faults=("promote_replica",) * 2, calls=(("take",), ("put",)), duration_s=20.0, gap_s=5.0,
    lengths_s=(3.0, 12.0), pause_s=0.1,
)  # fmt: skip
PURGES_IN_FAILOVERS = dataclasses.replace(FAILOVERS, queues=(STANDARD,), operations=12)
SERVER_CHANGES = Plan(
    servers=2, queues=(FIFO,), faults=("change_servers", "cut_off_from_store"), calls=(("take",), ("put",)),
    duration_s=12.0, gap_s=1.5, lengths_s=(1.0, 3.0), pause_s=0.05,
)  # fmt: skip
PROXY_SWITCHES = Plan(
    queues=(FIFO,), faults=("switch_proxy",) * 2, calls=(("put",),), duration_s=30.0, gap_s=4.0, lengths_s=(1.0,),
    pause_s=0.1,
)  # fmt: skip

STEPS = {
    "dirty set": Step("coherence.state.dirty_set.DirtySet.add", returns(), (UNREACHED,)),
    "repair": Step("coherence.recovery.repair.Repair.step", answers(), (FIFO, UNREACHED)),
    "dirty marks": Step(_MARKS + "DirtyMarks._cover", answers(), (UNREACHED,)),
    "takeover of marks": Step(_MARKS + "DirtyMarks._take_over", answers(), (FIFO, UNREACHED, "kill_node")),
    "check of a suspect cache": Step(
        "coherence.recovery.suspect_cache.SuspectCache._read_store", answers(lambda *_: (set(), {})), (PLAIN, UNREACHED)
    ),
    "handoff": Step("coherence.recovery.handoff.Handoff.send", answers(), ("cut_off_from_cache for good",)),
    "tombstones": Step("cache.memory.shard.MemoryShard.is_removed", returns(False), plan=SLOW_FILLS),
    "sweep": Step("coherence.recovery.sweep.Sweep.build_loops", returns([]), ("kill_node",)),
    "stored leases": Step(
        "coherence.loading.loader.to_entry",
        lambda real: lambda queue, one, *rest: real(queue, replace(one, lease=None), *rest),
        (EMPTIED,),
    ),
    "top-ups": Step("coherence.loading.top_up.TopUps.run", answers(), (WINDOW,)),
    "no overtaking of an overflow": Step("cache.memory.overflow.Skips.is_behind", becomes(False), (WINDOW, FIFO)),
    "sorting by sequence": Step(
        "coherence.loading.loader.sort_by_sequence", becomes(lambda same: same), (WINDOW, FIFO, SKEW)
    ),
    "stored extensions": Step(_LEASES + "store_leases", answers(), (EMPTIED,)),
    "check of a FIFO lease": Step(
        "coherence.recovery.lost_leases.LostLeases.filter_still_held",
        answers(lambda _, __, taken, ___: taken),
        (FIFO, EMPTIED),
    ),
    "fence of a delete": Step(
        _LEASES + "fence", answers(lambda _, __, tickets, ___: [Outcome.DONE] * len(tickets)), (FIFO,)
    ),
    "fallback": Step(
        "coherence.recovery.without_cache.WithoutCache._take_from_store", answers(lambda *_: []), (PLAIN,)
    ),
    "entry of fallback leases": Step(
        _FALLBACK + "_enter_in_cache", answers(lambda _, __, held, ___: held), (PLAIN, EMPTIED)
    ),
    "completion of originals": Step(
        "coherence.retries.originals.Originals.complete", answers(), (FIFO, "kill_node", ("append", "put"))
    ),
    "dates by sequence": Step(
        "coherence.paths.fifo_path.FifoPath._date_by_sequence",
        becomes(lambda _, messages, __: messages),
        (FIFO, DELAY, SKEW, BUSY),
    ),
    "reread of a queue": Step(_SYNC + "reread", answers(lambda _, queue: queue), (OPERATOR,)),
    "wait after a purge": Step(_SYNC + "wait_until_synced", answers(), (OPERATOR, TWO_DATACENTERS)),
    "wait after a purge in a failover": Step(_SYNC + "wait_until_synced", answers(), plan=PURGES_IN_FAILOVERS),
    "announcements": Step("cluster.announcements.Announcements.publish", answers(), (OPERATOR,)),
    "leader near the caches": Step(
        "cluster.membership.Membership.is_another_better_connected", returns(False), ("cut_off_from_cache for good",)
    ),
    "homes": Step("cluster.homes.Homes.is_here", answers(lambda *_: True), (TWO_DATACENTERS,)),
    "grace of a new home": Step("cluster.homes.Homes._grace_ms", returns(0), (TWO_DATACENTERS,)),
    "marks for the home": Step("cluster.homes.Homes._mark", answers(lambda *_: True), (TWO_DATACENTERS, PLAIN)),
    "FIFO sends at home": Step(
        "coherence.datacenters.cross_dc.CrossDatacenter.check_fifo_sender", answers(), plan=ROAMING_SENDERS
    ),
    "reconciliation": Step("service.datacenters.queue_merge.list_orphans", returns([]), ("part_datacenters", OPERATOR)),
    "dead letters for age": Step("coherence.retention.expiry.Expiry.is_dead_lettering", returns(False), (EXPIRY_TAG,)),
    "failover": Step("cluster.failover.Failover.step", answers(), ("kill_cache for good",)),
    "terms": Step(
        "model.sharding.server_list.ServerList.place",
        lambda real: lambda servers, shard: (real(servers, shard)[0], 0),
        ("change_servers",),
    ),
    "wait for all revisions": Step(
        "cache.router.Router.settle",
        lambda real: lambda router, _: real(router, router.list.revision),
        plan=SERVER_CHANGES,
    ),
    "listed primaries": Step("cluster.primaries._get_process", returns(""), plan=FAILOVERS),
    "call counter": Step("cache.redis.call_counter.CallCounter.accept", returns(True), plan=PROXY_SWITCHES),
    "shards by group": Step("model.sharding.routing.is_routed_by_group", returns(False), (SHARDS, FIFO)),
    "retirement of shards": Step("service.shards.drain.step", answers(), (SHARDS, STANDARD)),
    "one winner of a pop": Step("coherence.paths.pop_path.PopPath._remove", _let_all_win, (SINGLE, "stall_and_flush")),
}
