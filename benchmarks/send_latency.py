"""The latency of a send and the CPU of a message at several rates: single sends, and consumers that long-poll.

    python -m benchmarks.send_latency --against main    # also a commit, measured in turns

A source tree has two nodes, two Redis servers and a keyspace; the trees share one Cassandra node. They take turns with
the control, a bare server. Sends go to ten queues on schedule, and 40 consumers receive and delete up to ten messages
at once. Each call goes to either node. A FIFO queue has 100 groups. The CPU includes the work at rest, which counts at
a low rate.
"""

from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack

import uvloop

from benchmarks import table
from benchmarks.cluster_cost import CONTROL, Deployment, deploy, deploy_control
from benchmarks.fleet import say
from benchmarks.offered_rate import extract_trees
from benchmarks.running import stop_on_signals
from benchmarks.scaling import Figures
from benchmarks.scheduled_load import ScheduledLoad
from benchmarks.sustained_rate import LOADS
from deploy.cluster.ring import Ring, Tuning

RATES = {"standard": (100, 300, 1_000, 3_000), "FIFO": (100, 300, 1_000)}
SETTLE_S, DRAIN_S_MAX = 1.0, 60.0


async def measure_window(deployment: Deployment, load: ScheduledLoad, rate: int, seconds: float) -> Figures:
    """Raises AssertionError if a message is missing afterwards."""
    await load.run(SETTLE_S, rate)
    before = deployment.read_cpu_s()
    span = await load.run(seconds)
    after = deployment.read_cpu_s()
    outcome = await load.drain(DRAIN_S_MAX)
    assert not outcome.missing, outcome
    return {
        "delivered/s": span.delivered / span.seconds,
        "median ms": span.find_send_ms(0.5),
        "p99 ms": span.find_send_ms(0.99),
        **{f"{part} µs": 1e6 * (after[part] - before[part]) / span.delivered for part in before},
    }


async def measure(
    deployments: Mapping[str, Deployment],
    kind: str,
    rates: Sequence[int],
    *,
    warm_up_s: float,
    seconds: float,
    rounds: int,
) -> list[table.Row]:
    """Returns a row for each rate and server, with the medians of the rounds. The warm-up has the same rates."""
    windows: dict[tuple[int, str], list[Figures]] = {(rate, name): [] for rate in rates for name in deployments}
    async with AsyncExitStack() as stack:
        loads = {
            name: await stack.enter_async_context(ScheduledLoad(deployment.endpoints, LOADS[kind]))
            for name, deployment in deployments.items()
        }
        warmed = [(rate, name) for rate, name in reversed(windows) if name != CONTROL]
        for rate, name in warmed:
            await measure_window(deployments[name], loads[name], rate, warm_up_s / len(warmed))
        for number in range(rounds):
            for rate in rates:
                for name in reversed(loads) if number % 2 else loads:
                    found = await measure_window(deployments[name], loads[name], rate, seconds)
                    windows[rate, name].append(found)
                    say(f"{rate}, {name}: " + ", ".join(f"{one:,.1f} {title}" for title, one in found.items()))
    return [
        {"queues": kind, "offered/s": rate, "server": name, **table.take_medians(found)}
        for (rate, name), found in windows.items()
    ]


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("send_latency", __doc__)
    parser.add_argument("--against", metavar="COMMIT", help="a commit to compare with")
    parser.add_argument("--loads", nargs="+", choices=RATES, default=list(RATES), help="the kinds of queue")
    parser.add_argument("--rates", type=int, nargs="+", default=(), help=f"messages a second (default: {RATES})")
    parser.add_argument("--seconds", type=float, default=6.0, help="of a window (default: %(default)s)")
    parser.add_argument("--warm-up", type=float, default=50.0, help="seconds for each load (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if min(options.seconds, options.warm_up, options.rounds, *options.rates) <= 0:
        parser.error("give rates, seconds, a warm-up and rounds above 0")
    with ExitStack() as stack:
        trees = stack.enter_context(extract_trees(parser, options.against))
        ring = stack.enter_context(Ring(tuning=Tuning(heap_min="2g", heap_max="2g")))
        deployments = {
            name: stack.enter_context(deploy(ring, f"tree_{number}", tree, count=2))
            for number, (name, tree) in enumerate(trees.items())
        }
        deployments[CONTROL] = stack.enter_context(deploy_control())
        lengths = {"warm_up_s": options.warm_up, "seconds": options.seconds, "rounds": options.rounds}
        rows = [
            row
            for kind in options.loads
            for row in uvloop.run(measure(deployments, kind, options.rates or RATES[kind], **lengths))
        ]
    table.save(parser, rows, windows=table.describe_rounds(options.rounds, options.seconds))


if __name__ == "__main__":
    main()
