"""The messages a second that a cluster delivers while the offered load rises beyond what it can carry.

    python -m benchmarks.offered_rate --against main    # also a commit, measured in turns

The cluster and the load are those of `benchmarks.sustained_rate`. Each curve has a new node, Redis server and keyspace,
and raises the rate in steps. It is measured with all servers healthy, with a Cassandra that gets a tenth of a core, and
with Redis killed. After each curve, the control, a bare server, gets the load of the last step. A send that finds 1,000
others under way counts as offered, and is left out.
"""

import os
import signal
import subprocess
from argparse import ArgumentParser
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory

import uvloop

from benchmarks import downloads, table
from benchmarks.cluster_cost import CONTROL, OWN, Deployment, deploy, deploy_control
from benchmarks.fleet import say
from benchmarks.running import stop_on_signals
from benchmarks.scheduled_load import ScheduledLoad, Span, Workload
from benchmarks.sustained_rate import FIRST_RATE, WARM_UP_RATES
from benchmarks.throttle import throttled
from deploy.cluster.ring import Ring, Tuning

RATES = (250, 500, 1_000, 2_000, 4_000, 8_000, 16_000)
SETTLE_S = 1
SLOW_CORES = 0.1
USUAL_S = 3
"""How long the load runs before the fault."""
Fault = Callable[[Deployment], AbstractContextManager[None]]


@contextmanager
def kill_redis(deployment: Deployment) -> Iterator[None]:
    os.kill(deployment.pids["Redis"][0], signal.SIGKILL)
    yield


FAULTS: dict[str, Fault] = {
    "healthy": lambda _: nullcontext(),
    "slow Cassandra": lambda deployment: throttled(deployment.pids["Cassandra"], SLOW_CORES),
    "no Redis": kill_redis,
}


async def raise_rate(deployment: Deployment, fault: Fault, rates: Sequence[float], seconds: float) -> list[Span]:
    """Returns what happens at each of the rates. The backlog of a step stays for the next."""
    spans = []
    async with ScheduledLoad(deployment.endpoints, Workload()) as load:
        await load.run(USUAL_S, FIRST_RATE)
        with fault(deployment):
            for rate in rates:
                await load.run(SETTLE_S, rate)
                spans.append(await load.run(seconds))
                say(str(spans[-1]))
    return spans


@contextmanager
def deploy_anew(ring: Ring, name: str, tree: Path) -> Iterator[Deployment]:
    """Deploys the tree, and drops its keyspace afterwards. Otherwise a slow Cassandra would spend its CPU on flushing
    and compacting the flood of the curve before."""
    with deploy(ring, name, tree) as deployment:
        yield deployment
    ring.administer(f"DROP KEYSPACE {name}")


def measure(
    ring: Ring, trees: Mapping[str, Path], rates: Sequence[int], warm_up_s: float, seconds: float
) -> Iterator[table.Row]:
    """Yields a row for each state of the cluster, server and step."""

    def list_rows(state: str, name: str, deployment: Deployment) -> Iterator[table.Row]:
        say(f"{state}, {name}:")
        fault, steps = (FAULTS["healthy"], rates[-1:]) if name == CONTROL else (FAULTS[state], rates)
        for rate, span in zip(steps, uvloop.run(raise_rate(deployment, fault, steps, seconds)), strict=True):
            counts = {"sent/s": round(span.sent / span.seconds), "delivered/s": round(span.delivered / span.seconds)}
            yield {"state": state, "server": name, "offered/s": rate, **counts, "failed calls": span.failed}

    with deploy_anew(ring, "warm_up", downloads.ROOT) as deployment:
        uvloop.run(raise_rate(deployment, FAULTS["healthy"], WARM_UP_RATES, warm_up_s / len(WARM_UP_RATES)))
    for state in FAULTS:
        for number, (name, tree) in enumerate(trees.items()):
            with deploy_anew(ring, f"{state.replace(' ', '_').lower()}_{number}", tree) as deployment:
                yield from list_rows(state, name, deployment)
        with deploy_control() as control:
            yield from list_rows(state, CONTROL, control)


@contextmanager
def extract_trees(parser: ArgumentParser, against: str | None) -> Iterator[dict[str, Path]]:
    """Yields this tree and then that of the commit, if any, by their names in results."""
    if not against:
        yield {OWN: downloads.ROOT}
        return
    with TemporaryDirectory() as folder:
        try:
            other = downloads.extract_commit(against, Path(folder))
        except subprocess.CalledProcessError:
            parser.error(f"{against} is no commit of CQS in this repository")
        yield {OWN: downloads.ROOT, against: other}


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("offered_rate", __doc__)
    parser.add_argument("--against", metavar="COMMIT", help="a commit to compare with")
    parser.add_argument("--rates", type=int, nargs="+", default=RATES, help="messages a second, of each step")
    parser.add_argument("--seconds", type=float, default=6.0, help="of a step (default: %(default)s)")
    parser.add_argument("--warm-up", type=float, default=50.0, help="seconds of it (default: %(default)s)")
    options = parser.parse_args()
    if min(options.seconds, options.warm_up, *options.rates) <= 0:
        parser.error("give rates, seconds and a warm-up above 0")
    with extract_trees(parser, options.against) as trees, Ring(tuning=Tuning(heap_min="2g", heap_max="2g")) as ring:
        rows = list(measure(ring, trees, options.rates, options.warm_up, options.seconds))
    table.save(parser, rows, windows=f"steps of {options.seconds:g} s")


if __name__ == "__main__":
    main()
