"""What a call costs on the cluster of `make cluster`, and on an embedded server, in turns.

The load: 10 queues, each with two senders and two receivers, one of each on each API node; 1 KiB, one message a call.
Throughput and CPU are measured with senders that never pause. Latencies are measured with half of that throughput, and
are medians; receives that found nothing are left out, and are followed by a pause.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import median

from benchmarks import downloads, proc, table
from benchmarks.fleet import say
from benchmarks.generator import run_load
from benchmarks.peers import PEERS
from benchmarks.results import Load
from benchmarks.running import running, stop_on_signals
from deploy.cluster.cluster import Cluster

KINDS = {"standard": 0, "FIFO": 101}
"""How many groups the messages have."""
PARTS = ("API", "Redis", "Cassandra")
_LOAD = ("-mode=rate", "-queues=10", "-clients=20", "-receivers=20", "-sign", "-warmup=2s", "-drain=1s")
_SATURATING = ("-rate=1000000", "-wait=1")
_PAUSE = "-pause=100ms"


@dataclass(frozen=True, slots=True)
class Target:
    """The generator's flags for a server, and the ids of its processes by part."""

    flags: Sequence[str]
    pids: Mapping[str, Sequence[int]]
    settle_s: float = 0.0
    """Before a window: the last one's queues are being deleted in the background."""


def run_window(target: Target, kind: str, seconds: float, *flags: str) -> tuple[Load, dict[str, float]]:
    """The result, and each part's µs of CPU a call. Raises LoadFailed, or AssertionError if calls failed."""
    time.sleep(target.settle_s)
    command = [str(downloads.load_generator()), *target.flags, *_LOAD, f"-fifo-groups={KINDS[kind]}"]
    load, start, end = run_load(
        [*command, f"-duration={seconds}s", *flags],
        lambda _: {part: proc.usage(pids).cpu_s for part, pids in target.pids.items()},
    )
    assert not load.errors, load.error_texts
    return load, {part: load.divide_by_calls((end[part] - start[part]) * 1e6) for part in start}


def measure(target: Target, kind: str, seconds: float) -> dict[str, float]:
    """One round's figures, by their column's title."""
    full, cpu_us = run_window(target, kind, seconds, *_SATURATING)
    half, _ = run_window(target, kind, seconds, f"-rate={full.messages_per_s / 2}", _PAUSE)
    return {
        "messages/s": full.messages_per_s,
        **{f"{part} µs": cpu_us.get(part, 0.0) for part in PARTS},
        **{f"{call} ms": half.calls[call].latency_ms.p50 for call in ("send", "receive", "delete")},
    }


def compare(targets: Mapping[str, Target], options: argparse.Namespace) -> Iterator[table.Row]:
    """The medians of the rounds, for each target and kind."""
    rounds: dict[tuple[str, str], list[dict[str, float]]] = {(name, kind): [] for name in targets for kind in KINDS}
    for _ in range(options.rounds):
        for (name, kind), found in rounds.items():
            found.append(measure(targets[name], kind, options.seconds))
            say(f"{name}, {kind}: {found[-1]['messages/s']:,.0f} messages/s")
    for (name, kind), found in rounds.items():
        medians = {title: median(one[title] for one in found) for title in found[0]}
        figures = {
            title: round(value, 1) if title.endswith(" ms") else round(value) for title, value in medians.items()
        }
        yield {"server": name, "queues": kind} | {title: value or "" for title, value in figures.items()}


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("calls", __doc__)
    parser.add_argument("--seconds", type=float, default=8.0, help="length of a window (default: 8)")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--warm-up", type=float, default=180.0, help="seconds, for Cassandra's JVMs (default: 180)")
    options = parser.parse_args()
    with Cluster() as cluster, running(PEERS["cqs"]) as embedded:
        first, second = cluster.apis
        processes = [node.pid for node in cluster.apis], [one.pid for one in cluster.redises]
        pids = dict(zip(PARTS, (*processes, [node.pid for node in cluster.ring.nodes]), strict=True))
        targets = {
            "cluster": Target([f"-endpoint={first.endpoint}", f"-second-port={second.port}"], pids, settle_s=6.0),
            "embedded": Target([f"-endpoint={embedded.endpoint}"], {"API": [embedded.process.pid]}),
        }
        for kind in KINDS:
            run_window(targets["cluster"], kind, options.warm_up / len(KINDS), *_SATURATING)
        table.save(parser, list(compare(targets, options)))


if __name__ == "__main__":
    main()
