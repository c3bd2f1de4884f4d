"""Decides when the autoscaler adds a shard to a queue, removes one, or moves producers (sending clients) between them.

The layout is the queue's current shards and placement of producers. The SLA sets the limits of one shard, and the cap
on their number. A relocated producer gets another shard, and a spread producer sends to all shards. The policy is a
pure function, and takes the first of these steps that applies:

    a shard's mean over `out_ms` is above a limit    relocate, if that leaves each at TARGET; else scale out;
                                                     at the cap: relocate if it helps, else say so
    hot producers, fewer than the shards             spread their sends
    all through `in_ms`, one shard less would        scale in by one
    have stayed under CALM of each limit
    all through `in_ms`, a spread producer was slow  give it one shard again

Only load that was measured under the present layout counts, so these times are also the pauses between steps.

Producers are placed on shards as in the EQS paper (section III): the most productive producers of overloaded shards
move, until the emptiest shard is as loaded as the rest. Loads are in shares of one shard's limit (`Sla.weigh`). By
default, a hash of its name gives a producer its shard. A producer that is spread sends to all shards.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from cqs.model.layout import SPREAD, Decision, Layout, Step
from cqs.model.sharding.load import Load, Traffic, add_loads
from cqs.model.sharding.routing import hash_to_shard, locate_producer
from cqs.model.sharding.sla import Sla
from cqs.util.plural import counted

CALM = 0.5
GAIN = 0.85
"""At the cap, a relocation must bring the busiest shard down to this share of its load."""
BURST_MAX = 1_000
"""Messages that a producer may send at any speed before it counts as hot."""
MEMORY_MS = 86_400_000
"""For this long, a decision without effect is not repeated, and a load that was too slow is not tried on fewer
shards."""
TARGET = 0.8
"""The highest load that a change may leave on a shard. Nearer the limit, a small swing would cause another change."""
HOT_RATE = 50
"""Messages a second from which a producer is worth spreading before it reaches a limit."""
MINOR = 0.05
"""A producer with less than this share of the top producer's load does not keep a shard busy."""


class Periods(NamedTuple):
    """Says how long the load is watched before a scale-out, and before a scale-in."""

    out_ms: int = 60_000
    in_ms: int = 300_000


class Sample(NamedTuple):
    """Holds a queue's load since the sample before. `at_ms` is monotonic, and `is_complete` says that every node has
    reported."""

    at_ms: int
    load: Load
    is_complete: bool = True


class _Plan(NamedTuple):
    step: Step
    writable: int
    relocated: dict[str, int]
    reason: str
    slow_rate: float = 0


def decide(layout: Layout, history: Sequence[Sample], sla: Sla, periods: Periods, now_ms: int) -> Layout | None:
    """Returns the layout with the next decision recorded and, unless it is a dry run, applied; None if there is none.
    `history` holds at least one sample, oldest first, all taken under this layout."""
    for plan in _list_plans(layout, history, sla, periods, now_ms):
        decision = Decision(
            at_ms=now_ms,
            step=plan.step,
            writable=plan.writable,
            reason=plan.reason,
            is_dry_run=sla.is_dry_run,
            slow_rate=plan.slow_rate,
        )
        if decision.is_applied or not _is_known(layout, decision):
            return layout.record(decision, plan.relocated)
    return None


def _list_plans(layout: Layout, history: Sequence[Sample], sla: Sla, periods: Periods, now_ms: int) -> Iterator[_Plan]:
    end_ms = history[-1].at_ms
    recent = [sample.load for sample in history if sample.at_ms > end_ms - periods.out_ms]
    load, watched_ms = add_loads(recent, 1 / len(recent)), end_ms - history[0].at_ms
    if watched_ms >= periods.out_ms and (excess := _describe_excess(layout, load, sla)):
        yield _relieve(layout, load, sla, excess)
    yield from _spread(layout, history, load, sla)
    past = [sample for sample in history if sample.at_ms > end_ms - periods.in_ms]
    if watched_ms >= periods.in_ms and all(sample.is_complete for sample in past):
        loads = [sample.load for sample in past]
        yield from _scale_in(layout, loads, load, sla, now_ms)
        yield from _gather(layout, loads, sla)


def _describe_excess(layout: Layout, load: Load, sla: Sla) -> str:
    """Returns which limit is exceeded; "" means none."""
    shards = sorted(load.shards.items(), key=lambda item: -sla.weigh(item[1]))
    for shard, one in shards:
        if one.rate > sla.rate:
            return f"Shard {shard} takes {counted(round(one.rate), 'message')} a second; the limit is {sla.rate}."
        if one.bandwidth > sla.bandwidth:
            return f"Shard {shard} takes {one.bandwidth:,.0f} bytes a second; the limit is {sla.bandwidth:,}."
    for shard, one in shards:
        if sla.weigh_latency(one) > 1:
            return f"Shard {shard} delivers after {one.latency_ms:,.0f} ms; the limit is {sla.latency_ms:,}."
    if (share := sla.weigh_clients(load) / layout.writable) > 1:
        return f"Each shard has {share * sla.clients:,.0f} clients; the limit is {sla.clients:,}."
    return ""


def _relieve(layout: Layout, load: Load, sla: Sla, excess: str) -> _Plan:
    writable, needed = layout.writable, sla.count_needed(load, layout.writable)
    peak, even = max(map(sla.weigh, load.shards.values()), default=0), place(layout, load, sla, writable)
    is_at_cap = writable >= sla.high
    is_better = even.peak < GAIN * peak and even.relocated != layout.relocated
    if is_better and (is_at_cap or (even.peak <= TARGET and needed <= writable)):
        reason = f"{excess} Moving producers leaves the busiest shard at {even.peak:.0%} of its limit."
        return _Plan(Step.RELOCATE, writable, even.relocated, reason)
    if is_at_cap:
        return _Plan(
            Step.AT_CAP, writable, {}, f"{excess} The queue may have no more than {counted(sla.high, 'shard')}."
        )
    count = min(max(needed, writable + 1), sla.high)
    is_slow = any(sla.weigh_latency(one) > 1 for one in load.shards.values())
    return _Plan(Step.SCALE_OUT, count, place(layout, load, sla, count).relocated, excess, is_slow * load.total.rate)


def _spread(layout: Layout, history: Sequence[Sample], load: Load, sla: Sla) -> Iterator[_Plan]:
    def count_sent(name: str) -> float:
        pairs = pairwise(history)
        return sum(_get_traffic(now.load, name).rate * (now.at_ms - before.at_ms) / 1_000 for before, now in pairs)

    unspread = [name for name in find_spread(load, sla, layout.writable) if layout.relocated.get(name) != SPREAD]
    if hot := [name for name in unspread if count_sent(name) > BURST_MAX]:
        sent, added = counted(round(load.producers[hot[0]].rate), "message"), dict.fromkeys(hot, SPREAD)
        reason = f"Producer {hot[0]} sends {sent} a second to one of {counted(layout.writable, 'shard')}."
        yield _Plan(Step.SPREAD, layout.writable, added | layout.relocated | added, reason)


def _scale_in(layout: Layout, past: Sequence[Load], load: Load, sla: Sla, now_ms: int) -> Iterator[_Plan]:
    count = layout.writable - 1
    if count < sla.low:
        return
    share = max(max(sla.weigh(one.total), sla.weigh_clients(one)) for one in past) / count
    if share > CALM or any(sla.weigh_latency(one) > CALM for one in load.shards.values()):
        return
    # Low latency may be the effect of the shard in question: the load that called for it must have fallen.
    slow = [one for one in layout.decisions if one.is_applied and one.slow_rate and one.writable > count]
    if slow and now_ms - slow[-1].at_ms < MEMORY_MS and load.total.rate > CALM * slow[-1].slow_rate:
        return
    fewer = place(layout, load, sla, count)
    if fewer.peak <= TARGET:
        reason = f"On {counted(count, 'shard')}, the load would have stayed at or below {share:.0%} of the limits."
        yield _Plan(Step.SCALE_IN, count, fewer.relocated, reason)


def _gather(layout: Layout, past: Sequence[Load], sla: Sla) -> Iterator[_Plan]:
    def is_slow(name: str) -> bool:
        sent = (_get_traffic(load, name) for load in past)
        return all(one.rate < CALM * HOT_RATE and sla.weigh(one) < CALM * TARGET for one in sent)

    if slow := [name for name, shard in layout.relocated.items() if shard == SPREAD and is_slow(name)]:
        kept = {name: shard for name, shard in layout.relocated.items() if name not in slow}
        yield _Plan(Step.RELOCATE, layout.writable, kept, f"Producer {slow[0]} has become slow, and needs one shard.")


def _get_traffic(load: Load, producer: str) -> Traffic:
    return load.producers.get(producer) or Traffic()


def _is_known(layout: Layout, new: Decision) -> bool:
    since_ms = max(layout.changed_ms, new.at_ms - MEMORY_MS)
    return any(
        not old.is_applied and old.at_ms >= since_ms and (old.step, old.writable) == (new.step, new.writable)
        for old in layout.decisions
    )


class Placement(NamedTuple):
    """Assigns producers to shards. `relocated` names those that do not follow their hash."""

    relocated: dict[str, int]
    peak: float
    """The load to be expected on the busiest shard."""


def find_spread(load: Load, sla: Sla, writable: int) -> list[str]:
    """Returns the producers to spread: one that fills a shard alone, and hot ones if they are fewer than the shards."""
    weights = {name: sla.weigh(traffic) for name, traffic in load.producers.items()}
    floor = MINOR * max(weights.values(), default=0)
    major = [name for name, weight in weights.items() if weight >= floor]
    are_few = len(major) < writable
    found = [name for name in major if weights[name] > TARGET or (are_few and load.producers[name].rate >= HOT_RATE)]
    return found if writable > 1 else []


def place(layout: Layout, load: Load, sla: Sla, writable: int) -> Placement:
    """Returns where the producers go if `writable` shards take sends. From the heaviest down, each moves to the
    emptiest shard if it has lost its place or the move evens the loads. Those that `load` does not name follow their
    hash."""
    weights = {name: sla.weigh(traffic) for name, traffic in load.producers.items()}
    current = {name: locate_producer(layout, name) for name in sorted(weights, key=lambda name: -weights[name])}
    named = _sum_by_shard(current, weights, layout.writable)
    unnamed = [max(0, sla.weigh(load.shards.get(shard, Traffic())) - own) for shard, own in enumerate(named)]
    if writable != layout.writable:  # Their hashes will divide the unnamed producers anew.
        unnamed = [sum(unnamed) / writable] * writable
    planned = {name: shard for name, shard in current.items() if 0 <= shard < writable}
    planned |= dict.fromkeys(find_spread(load, sla, writable), SPREAD)
    loads = [rest + own for rest, own in zip(unnamed, _sum_by_shard(planned, weights, writable), strict=True)]
    for name in current:
        shard, emptiest, weight = planned.get(name), loads.index(min(loads)), weights[name]
        if shard is None or (shard != SPREAD and _is_worth_moving(loads, shard, weight)):
            if shard is not None:
                loads[shard] -= weight
            planned[name] = emptiest
            loads[emptiest] += weight
    relocated = {name: shard for name, shard in planned.items() if shard != hash_to_shard(name, writable)}
    return Placement(relocated, max(loads))


def _is_worth_moving(loads: list[float], shard: int, weight: float) -> bool:
    """Returns whether the shard is above the mean, and moving this weight to the emptiest one narrows their gap. A
    weight of nearly the whole gap stays, since it would only swap the two loads."""
    return loads[shard] > sum(loads) / len(loads) and 0 < weight <= 0.9 * (loads[shard] - min(loads))


def _sum_by_shard(places: dict[str, int], weights: dict[str, float], count: int) -> list[float]:
    """Returns the load that these producers put on each of `count` shards."""
    loads = [sum(weights[name] for name, shard in places.items() if shard == SPREAD) / count] * count
    for name, shard in places.items():
        if shard != SPREAD:
            loads[shard] += weights[name]
    return loads
