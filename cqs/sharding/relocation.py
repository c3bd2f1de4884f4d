"""Places a queue's producers (sending clients) on its shards, as in the EQS paper (section III): the most productive
producers of overloaded shards move, until the emptiest shard is as loaded as the rest. Loads are in shares of one
shard's limit (`Sla.weigh`).

By default, a hash of its name gives a producer its shard. A producer that is spread sends to all shards."""

from __future__ import annotations

from typing import NamedTuple

from cqs.layout import SPREAD, Layout
from cqs.sharding.load import Load, Traffic
from cqs.sharding.routing import hash_to_shard, locate_producer
from cqs.sharding.sla import Sla

TARGET = 0.8
"""A step must leave each shard at most so loaded, or noise would call for the next."""
HOT_RATE = 50
"""Messages a second from which a producer is worth spreading before it reaches a limit."""
MINOR = 0.05
"""A producer with less than this share of the top producer's load does not keep a shard busy."""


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
    """Returns where the producers go if `writable` shards take sends. Producers that `load` does not name follow their
    hash."""
    weights = {name: sla.weigh(traffic) for name, traffic in load.producers.items()}
    places = {name: locate_producer(layout, name) for name in sorted(weights, key=lambda name: -weights[name])}
    named = _add_up(places, weights, layout.writable)
    levels = [max(0, sla.weigh(load.shards.get(shard, Traffic())) - own) for shard, own in enumerate(named)]
    if writable != layout.writable:
        levels = [sum(levels) / writable] * writable
    spread = dict.fromkeys(find_spread(load, sla, writable), SPREAD)
    staying = {name: shard for name, shard in places.items() if 0 <= shard < writable} | spread
    levels = [rest + own for rest, own in zip(levels, _add_up(staying, weights, writable), strict=True)]
    for name in places:
        shard, emptiest, weight = staying.get(name), levels.index(min(levels)), weights[name]
        if shard is None or (shard != SPREAD and _is_worth_moving(levels, shard, weight)):
            if shard is not None:
                levels[shard] -= weight
            staying[name] = emptiest
            levels[emptiest] += weight
    relocated = {name: shard for name, shard in staying.items() if shard != hash_to_shard(name, writable)}
    return Placement(relocated, max(levels))


def _is_worth_moving(levels: list[float], shard: int, weight: float) -> bool:
    """Returns whether the shard is above the mean, and moving this weight to the emptiest one narrows their gap by a
    fifth."""
    return levels[shard] > sum(levels) / len(levels) and 0 < weight <= 0.9 * (levels[shard] - min(levels))


def _add_up(places: dict[str, int], weights: dict[str, float], count: int) -> list[float]:
    levels = [sum(weights[name] for name, shard in places.items() if shard == SPREAD) / count] * count
    for name, shard in places.items():
        if shard != SPREAD:
            levels[shard] += weights[name]
    return levels
