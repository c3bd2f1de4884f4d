"""The highest rate that a cluster's node delivers without a growing backlog, and the latency of a lone send.

    python -m benchmarks.sustained_rate
    python -m benchmarks.sustained_rate --against ../release    # a checkout, measured in turns; about four minutes

A source tree has one node, one Redis server and a keyspace; the trees share one Cassandra node. Messages of 1 KiB are
sent on schedule to ten queues with four consumers each. The rate is doubled until it is not sustained, and then
bisected. Lone sends go to one queue, twenty a second; their figure is the median of the rounds' medians.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass
from math import inf, sqrt
from pathlib import Path
from statistics import median

import uvloop

from benchmarks import downloads, table
from benchmarks.cluster_cost import deploy
from benchmarks.fleet import say
from benchmarks.running import stop_on_signals
from benchmarks.scheduled_load import ScheduledLoad, Workload
from deploy.cluster.ring import Ring, Tuning

FIRST_RATE = 300
DELIVERED_MIN = 0.97
"""The share of a window's messages that counts as all, since the number under way varies."""
RESOLUTION = 1.1
PROBES_MAX = 10
SETTLE_S, DRAIN_S_MAX = 2, 90
LONE_RATE, LONE_S, LONE_ROUNDS = 20, 2, 5


@dataclass(slots=True)
class Search:
    """The highest rate that was sustained so far, and the lowest that was not."""

    sustained: float = 0
    too_high: float = inf

    @property
    def is_done(self) -> bool:
        return self.too_high <= RESOLUTION * self.sustained

    def choose_rate(self) -> float:
        if self.too_high == inf:
            return 2 * self.sustained or FIRST_RATE
        return sqrt(self.sustained * self.too_high) or self.too_high / 2

    def note(self, rate: float, is_sustained: bool) -> None:
        if is_sustained:
            self.sustained = rate
        else:
            self.too_high = rate


async def drain(load: ScheduledLoad) -> None:
    """Leaves Cassandra to the next measurement. Raises AssertionError if messages stay behind."""
    outcome = await load.drain(DRAIN_S_MAX)
    assert not outcome.missing, f"after {DRAIN_S_MAX} s: {outcome}"


async def probe(name: str, load: ScheduledLoad, rate: float, seconds: float) -> bool:
    """Returns whether the rate is sustained."""
    onset = await load.run(SETTLE_S, rate)
    span = onset if onset.skipped else await load.run(seconds)
    say(f"{name}, {span}")
    await drain(load)
    return not (span.skipped or span.failed) and span.delivered >= DELIVERED_MIN * span.offered


async def measure_lone_sends(endpoints: Mapping[str, str]) -> dict[str, float]:
    """Returns milliseconds, by tree."""
    rounds: dict[str, list[float]] = {name: [] for name in endpoints}
    for number in range(LONE_ROUNDS):
        for name in reversed(rounds) if number % 2 else rounds:
            async with ScheduledLoad([endpoints[name]], Workload(queues=1, consumers=1, connections=1)) as load:
                rounds[name].append((await load.run(LONE_S, LONE_RATE)).find_send_ms(0.5))
                await drain(load)
    return {name: median(own) for name, own in rounds.items()}


async def measure(endpoints: Mapping[str, str], warm_up_s: float, seconds: float) -> list[table.Row]:
    """Returns a row for each tree, and for two also their ratio."""
    searches = {name: Search() for name in endpoints}
    async with AsyncExitStack() as stack:
        loads = {
            name: await stack.enter_async_context(ScheduledLoad([endpoint], Workload()))
            for name, endpoint in endpoints.items()
        }
        for load in loads.values():
            for rate in (FIRST_RATE / 3, FIRST_RATE):
                await load.run(warm_up_s / len(loads) / 2, rate)
            await drain(load)
        lone_ms = await measure_lone_sends(endpoints)
        for _ in range(PROBES_MAX):
            for name, search in searches.items():
                if not search.is_done:
                    rate = search.choose_rate()
                    search.note(rate, await probe(name, loads[name], rate, seconds))
    rows: list[table.Row] = [
        {"tree": name, "messages/s": round(search.sustained), "lone send ms": round(lone_ms[name], 2)}
        for name, search in searches.items()
    ]
    if "other" in searches and searches["other"].sustained:
        rates, lone = searches["own"].sustained / searches["other"].sustained, lone_ms["own"] / lone_ms["other"]
        rows.append({"tree": "ratio", "messages/s": round(rates, 2), "lone send ms": round(lone, 2)})
    return rows


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("sustained_rate", __doc__)
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="a checkout to compare with")
    parser.add_argument("--seconds", type=float, default=6.0, help="of a window (default: %(default)s)")
    parser.add_argument("--warm-up", type=float, default=50.0, help="seconds of it (default: %(default)s)")
    options = parser.parse_args()
    if min(options.seconds, options.warm_up) <= 0:
        parser.error("give seconds and a warm-up above 0")
    if options.against and not (options.against / "cqs/__init__.py").exists():
        parser.error(f"{options.against} is no checkout of CQS")
    trees = {"own": downloads.ROOT} | ({"other": options.against} if options.against else {})
    with Ring(tuning=Tuning(heap_min="2g", heap_max="2g")) as ring, ExitStack() as stack:
        endpoints = {name: stack.enter_context(deploy(ring, name, tree)).endpoint for name, tree in trees.items()}
        rows = uvloop.run(measure(endpoints, options.warm_up, options.seconds))
    table.save(parser, rows)


if __name__ == "__main__":
    main()
