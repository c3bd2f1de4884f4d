"""The CPU that a message costs a cluster's node, Redis and Cassandra, under a thin, a busy, a batched and a FIFO load.

    python -m benchmarks.cluster_cost
    python -m benchmarks.cluster_cost --against ../release      # a checkout, measured in alternating rounds

Each caller sends messages of 1 KiB, receives as many, and deletes them. A source tree has one node, one Redis server
and a keyspace; the trees share one Cassandra node. The callers never pause, so the work at rest hardly counts. The
control, a bare server, gets each load in each round too.
"""

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks import downloads, proc, table
from benchmarks.fleet import say
from benchmarks.generator import run_load
from benchmarks.peers import PEERS
from benchmarks.running import free_port, running, stop_on_signals
from benchmarks.scaling import Figures, average_rate
from deploy.cluster.api_node import ApiNode
from deploy.cluster.redis_process import RedisProcess
from deploy.cluster.ring import Ring, Tuning

OWN, CONTROL = "CQS", "control"
"""The names of this tree and of the bare server in results."""
SETTLE_S = 2.0
"""Before a window: the last one's queues are being deleted."""
LOADS = {
    "thin": ("-queues=10", "-clients=40"),
    "busy": ("-clients=128",),
    "batched": ("-clients=32", "-batch=10"),
    "FIFO": ("-clients=40", "-fifo-groups=1000", "-wait=1"),
}


class Deployment(NamedTuple):
    """The addresses of the nodes, and the ids of the processes that serve them, by their column's title."""

    endpoints: Sequence[str]
    pids: Mapping[str, Sequence[int]]

    def read_cpu_s(self) -> Figures:
        return {part: proc.add_up_cpu_s(pids) for part, pids in self.pids.items()}


@contextmanager
def deploy(ring: Ring, name: str, tree: Path, *settings: str, count: int = 1) -> Iterator[Deployment]:
    """Runs `count` nodes with the code in `tree` and as many Redis servers, on a keyspace that this code has made.
    Raises ApiFailed."""
    environment = {"PYTHONPATH": str(tree.resolve()), "PYTHONSAFEPATH": "1"}
    flags = ["--cassandra", ring.nodes[0].address, "--cassandra-port", str(ring.port), "--cassandra-keyspace", name]
    command = [sys.executable, "-m", "cqs", "schema", "apply", "--keyspace", name]
    command += ["--cassandra", f"{ring.nodes[0].address}:{ring.port}"]
    subprocess.run(command, env=os.environ | environment, stdout=subprocess.DEVNULL, check=True)
    with ExitStack() as stack:
        redises = [stack.enter_context(RedisProcess()) for _ in range(count)]
        flags += [word for redis in redises for word in ("--redis", redis.url)]
        nodes = [ApiNode(name, ring.folder / f"{name}-{one}", free_port(), [*flags, *settings]) for one in range(count)]
        for node in nodes:
            node.environment = environment
            stack.callback(node.kill)
            node.start()
        pids = {"node": [node.pid for node in nodes], "Redis": [redis.pid for redis in redises]}
        yield Deployment([node.endpoint for node in nodes], pids | {"Cassandra": [ring.nodes[0].pid]})


@contextmanager
def deploy_control() -> Iterator[Deployment]:
    """Runs the bare server, whose figures show how fast the machine is at the time."""
    with running(PEERS["bare"]) as server:
        yield Deployment([server.endpoint], {"server": [server.process.pid]})


def measure(deployment: Deployment, load: str, seconds: float, settle_s: float = SETTLE_S) -> Figures:
    """Measures one window. Raises LoadFailed, or AssertionError if a call failed or a message came twice."""
    command = [str(downloads.load_generator()), f"-endpoint={deployment.endpoints[0]}", *LOADS[load]]
    command += ["-sign", f"-warmup={settle_s}s", f"-duration={seconds}s"]
    result, start, end = run_load(command, lambda _: deployment.read_cpu_s())
    assert not result.errors and not result.duplicates, (result.error_texts, result.duplicates)
    rate = average_rate(result)
    cores = {part: (end[part] - start[part]) / result.seconds for part in start}
    cores["all"] = sum(cores.values())
    return {"messages/s": rate} | {f"{part} µs": 1e6 * used / rate for part, used in cores.items()}


def summarize(
    load: str, control: Sequence[Figures], own: Sequence[Figures], other: Sequence[Figures] = ()
) -> table.Row:
    """Returns the medians of the rounds, and those of their ratios to the control's and the other tree's."""
    row: table.Row = {"load": load, **table.take_medians(own)}
    row["control's messages/s"] = round(median(one["messages/s"] for one in control))
    row["÷ control"] = round(median(a["messages/s"] / b["messages/s"] for a, b in zip(own, control, strict=True)), 2)
    for title in own[0] if other else ():
        row[f"{title}, ratio"] = round(median(a[title] / b[title] for a, b in zip(own, other, strict=True)), 2)
    return row


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("cluster_cost", __doc__)
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="a checkout to compare with")
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS))
    parser.add_argument("--seconds", type=float, default=5.0, help="of a window (default: %(default)s)")
    parser.add_argument("--warm-up", type=float, default=60.0, help="seconds of it (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--retry-dedup", action="store_true", help="turn this setting on in the own tree, and off in the other"
    )
    options = parser.parse_args()
    if min(options.seconds, options.warm_up, options.rounds) <= 0:
        parser.error("give seconds, a warm-up and rounds above 0")
    if options.against and not (options.against / "cqs/__init__.py").exists():
        parser.error(f"{options.against} is no checkout of CQS")
    trees = {"own": downloads.ROOT} | ({"other": options.against} if options.against else {})
    rounds: dict[str, dict[str, list[Figures]]] = {load: {name: [] for name in trees} for load in options.loads}
    controls: dict[str, list[Figures]] = {load: [] for load in options.loads}
    with Ring(tuning=Tuning(heap_min="2g", heap_max="2g")) as ring, ExitStack() as stack:
        settings = {"own": ["--retry-dedup", "on"], "other": ["--retry-dedup", "off"]} if options.retry_dedup else {}
        deployments = {
            name: stack.enter_context(deploy(ring, name, tree, *settings.get(name, ()))) for name, tree in trees.items()
        }
        control = stack.enter_context(deploy_control())
        for load in rounds:
            measure(deployments["own"], load, options.warm_up / len(rounds))
        for number in range(options.rounds):
            for load, by_tree in rounds.items():
                controls[load].append(measure(control, load, options.seconds, settle_s=0.2))
                for name in reversed(trees) if number % 2 else trees:
                    found = measure(deployments[name], load, options.seconds)
                    by_tree[name].append(found)
                    say(f"{load}, {name}: " + ", ".join(f"{one:,.0f} {title}" for title, one in found.items()))
    rows = [summarize(load, controls[load], *by_tree.values()) for load, by_tree in rounds.items()]
    table.save(parser, rows, windows=table.describe_rounds(options.rounds, options.seconds))


if __name__ == "__main__":
    main()
