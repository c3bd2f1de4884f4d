"""Messages per second through 1, 2 and 4 API nodes that each get the same small share of a core.

Two cores can't be four machines, but they can be shared out: the nodes are stopped and continued, which leaves the rest
to the stores and the clients. The three clusters run at the same time, because a virtual machine's speed can change by
half between two windows. Each has four Redis servers, and its own keyspace on one Cassandra node.

A node has 32 clients, each of which sends a message of 1 KiB, receives one and deletes it. With 32 queues that is one
client for each queue, so at no size do two calls share a request. A node runs freely outside the window, so that it
does not spend its share on filling new queues. Old ones are kept, since their removal would last into the next window.

The µs columns are CPU time per message. `node cores` shows whether a node used its share, and `machine cores` whether
the stores had room.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from statistics import mean, median
from typing import NamedTuple

from benchmarks import downloads, proc, table
from benchmarks.fleet import say
from benchmarks.generator import LoadFailed, run_load
from benchmarks.results import Load
from benchmarks.running import free_port, stop_on_signals
from benchmarks.throttle import throttled
from cqs.store.cassandra import Options, schema
from deploy.cluster.api_node import ApiNode
from deploy.cluster.redis_process import RedisProcess
from deploy.cluster.ring import Ring, Tuning

SIZES = (1, 2, 4)
LOADS = {"32 queues": "-queues=32", "one queue with 4 shards": "-shards=4"}
CLIENTS_A_NODE, REDIS_SERVERS = 32, 4
TUNING = Tuning(heap_min="2g", heap_max="2g", is_brief=True, is_started_once=True)
"""Cassandra compiles quickly instead of well, or its compiler would take the stores' room for minutes."""
Figures = dict[str, float]
"""By their column's title."""


class Deployment(NamedTuple):
    nodes: Sequence[ApiNode]
    redises: Sequence[RedisProcess]


@contextmanager
def deployed(ring: Ring, count: int) -> Iterator[Deployment]:
    """This many nodes, ready, on a new keyspace. Raises ApiFailed, CqsError."""
    keyspace = f"scaling_{count}"
    asyncio.run(schema.apply(Options(hosts=tuple(ring.contact_points), port=ring.port, keyspace=keyspace), {}))
    with ExitStack() as stack:
        redises = [stack.enter_context(RedisProcess()) for _ in range(REDIS_SERVERS)]
        flags = ["--redis", ",".join(redis.url for redis in redises), "--cassandra-keyspace", keyspace]
        flags += ["--cassandra", ring.nodes[0].address, "--cassandra-port", str(ring.port)]
        nodes = []
        for name in (f"api-{count}-{number}" for number in range(count)):
            nodes.append(ApiNode(name, ring.folder / name, free_port(), flags))
            stack.callback(nodes[-1].kill)
            nodes[-1].start()
        yield Deployment(nodes, redises)


def measure(deployment: Deployment, load: str, share: float, seconds: float) -> Figures:
    """One window. Raises LoadFailed, or AssertionError if a call failed or a message came twice."""
    nodes, redises = deployment
    command = [str(downloads.load_generator()), f"-endpoint={nodes[0].endpoint}", LOADS[load], "-keep"]
    command += [f"-other-port={node.port}" for node in nodes[1:]]
    command += [f"-clients={CLIENTS_A_NODE * len(nodes)}", "-wait=1", "-sign", "-warmup=5s", f"-duration={seconds}s"]
    pids = {"API": [node.pid for node in nodes], "Redis": [redis.pid for redis in redises]}
    limit, is_open = ExitStack(), False

    def pass_edge(_: int) -> Figures:
        nonlocal is_open
        is_open = not is_open
        if is_open:
            limit.enter_context(throttled(pids["API"], share))
        else:
            limit.close()
        return {part: sum(map(proc.read_cpu_s, own)) for part, own in pids.items()} | {"machine": proc.machine_cpu_s()}

    with limit:
        result, start, end = run_load(command, pass_edge)
    assert not result.errors and not result.duplicates, (result.error_texts, result.duplicates)
    cores = {part: (end[part] - start[part]) / result.seconds for part in start}
    rate = average_rate(result)
    return {
        "messages/s": rate,
        **{f"{part} µs": 1e6 * cores[part] / rate for part in pids},
        "node cores": cores["API"] / len(nodes),
        "machine cores": cores["machine"],
    }


def average_rate(result: Load) -> float:
    """Returns the mean messages/s of sends, receives and deletes. Clients move in step, so the deletes alone would
    depend on where the window ends. Raises LoadFailed if it lacks one of them."""
    calls = ("send", "receive", "delete")
    if missing := [call for call in calls if call not in result.calls]:
        raise LoadFailed(f"No {missing[0]} ended in the window. Give it more --seconds, on an idle machine.")
    return mean(result.calls[call].messages_per_s for call in calls)


def summarize(rounds: Mapping[tuple[str, int], Sequence[Figures]]) -> Iterator[table.Row]:
    """The medians of the rounds, by load and number of nodes. A ratio compares two windows of the same round."""
    for (load, count), found in rounds.items():
        ratios = [one["messages/s"] / alone["messages/s"] for one, alone in zip(found, rounds[load, 1], strict=True)]
        medians = {title: median(one[title] for one in found) for title in found[0]}
        yield {
            "load": load,
            "nodes": count,
            "÷ 1 node": round(median(ratios), 2),
            "range": f"{min(ratios):.2f} to {max(ratios):.2f}",
            **{title: round(value, 3 if title.endswith("cores") else None) for title, value in medians.items()},
        }


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("scaling", __doc__)
    parser.add_argument("--share", type=float, default=0.08, help="of a core, for each node (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=15.0, help="of a window (default: %(default)s)")
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS))
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if not 0 < options.share <= 1 or min(options.seconds, options.rounds) <= 0:
        parser.error("give a share above 0 and up to 1, and seconds and rounds above 0")
    rounds: dict[tuple[str, int], list[Figures]] = {(load, count): [] for load in options.loads for count in SIZES}
    with ThreadPoolExecutor(len(SIZES)) as pool, Ring(tuning=TUNING) as ring, ExitStack() as stack:
        deployments = [stack.enter_context(deployed(ring, count)) for count in SIZES]
        measure(deployments[0], next(iter(LOADS)), 1.0, 5.0)  # Warms Cassandra up.
        for load in options.loads * options.rounds:
            windows = [pool.submit(measure, one, load, options.share, options.seconds) for one in deployments]
            for count, window in zip(SIZES, windows, strict=True):
                rounds[load, count].append(found := window.result())
                say(f"{load}, {count} nodes: " + ", ".join(f"{one:,.3f} {title}" for title, one in found.items()))
    table.save(parser, list(summarize(rounds)))


if __name__ == "__main__":
    main()
