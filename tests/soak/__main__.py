"""`make soak`: a long mixed load with faults on a real cluster, judged as a drill and audited by Spark.
Cassandra has stock thresholds, guardrails and a role for one keyspace, and must log no warning about our statements.
The soak also fails if a node exits, a queue stalls for 90 s, or Cassandra's reads end at over twice their first rate.

python -m tests.soak --minutes 5 --plot build/soak.svg
python -m tests.soak -- --redis-memory 64MB          what follows -- goes to each `cqs serve`
"""

import argparse
import asyncio
import random
import shutil
import sys
import time
from pathlib import Path

from benchmarks.running import stop_on_signals
from deploy.cluster.guardrails import LOGIN_FLAGS, describe_complaints
from tests.drills.drills import Drill
from tests.drills.faults import nothing
from tests.drills.history import BATCH
from tests.drills.place import RING_OF, Kind
from tests.drills.result import Result
from tests.drills.verdict import judge
from tests.soak import plot
from tests.soak.figures import build_panels, describe_growth
from tests.soak.load import SoakLoad, SoakRun
from tests.soak.soak import Soak, SoakPlace
from tests.support.cassandra_server import Ring, Tuning

SAMPLES = 180
OVERTIME_S = 1_200
"""A cluster that needs this much longer than planned has not kept up."""
RULES = Drill("soak", Kind.RING, nothing, duplicates_each=8 * BATCH, nodes=2, servers=2, settle_s=60.0)
"""A Redis server that was taken out is taken back over 30 s after its fault, and its queues then move again."""


async def perform(ring: Ring, options: argparse.Namespace) -> list[str]:
    """Returns what is wrong. The plot, the history and the nodes' logs and journals are kept however the run ends."""
    rng, seconds, began_s = random.Random(options.seed), 60 * options.minutes, time.monotonic()
    messages, step_s = options.rate * seconds, max(2, seconds // SAMPLES)
    load = SoakLoad(messages, rate=options.rate, hidden_s=30, backlog_max=messages, drain_s_max=300, tries=16)
    place = SoakPlace(
        RULES.kind, rng, nodes=RULES.nodes, ring=ring, is_balanced=True, servers=RULES.servers, flags=options.settings
    )
    async with place:
        run = SoakRun(load, place.ports, options.seed)
        soak = Soak(place, run, rng, step_s)
        try:
            await asyncio.wait_for(soak.perform(), seconds + OVERTIME_S)
        finally:
            journals = _keep_files(place, options.output)
            run.history.write(options.output / "history.jsonl")
            if len(soak.samples) > 1:
                panels = build_panels(soak.samples, run.history)
                plot.write(panels, step_s, options)
                print(*describe_growth(panels), f"plot: {options.plot}", sep="\n")
    result = Result(RULES, True, options.seed, run, judge(run.history, RULES.settle_s), time.monotonic() - began_s)
    print(result, flush=True)
    store = ["--cassandra", f"{ring.contact_points[0]}:{ring.port}", "--keyspace", place.options().keyspace]
    store += [*LOGIN_FLAGS, "--cassandra-reader", "driver"]
    audit = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "spark_jobs", *journals, *store, "--all-nodes", "--output", options.output / "audit"
    )
    return result.wrong + (["Spark's audit did not prove the run"] if await audit.wait() else [])


def _keep_files(place: SoakPlace, output: Path) -> list[Path]:
    """Replaces those of an earlier run. Returns the folders of the journals."""
    journals = []
    for node in place.nodes:
        node.stop()
        shutil.copy(node.log, output / f"{node.name}.log")
        journals.append(output / f"{node.name}-journal")
        shutil.rmtree(journals[-1], ignore_errors=True)
        shutil.copytree(node.folder / "journal", journals[-1])
    return journals


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "python -m tests.soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--minutes", type=int, default=45, help="of load (default: 45)")
    parser.add_argument("--rate", type=int, default=100, help="messages a second (default: 100)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--plot", type=Path, default=plot.IN_MANUAL, help="default: the manual's, docs/images/soak.svg")
    parser.add_argument("--output", type=Path, default=Path("build/soak"), help="logs and audit (default: build/soak)")
    parser.add_argument("settings", nargs="*", help="after --: arguments of cqs serve")
    options = parser.parse_args()
    if min(options.minutes, options.rate) < 1:
        parser.error("--minutes and --rate must be at least 1")
    return options


def main() -> int:
    options = _parse_arguments()
    for folder in (options.output, options.plot.parent):
        folder.mkdir(parents=True, exist_ok=True)
    print("starting three Cassandra nodes, two Redis servers and two API nodes", flush=True)
    with Ring(RING_OF[RULES.kind], Tuning(is_foreign=True)) as ring:
        try:
            wrong = asyncio.run(perform(ring, options))
        finally:
            for node in ring.nodes:
                (options.output / f"cassandra-{node.address}.log").write_text(node.read_log())
        if warnings := ring.read_warnings():
            wrong.append(describe_complaints(warnings))
    plot.add_verdict(options.plot, is_passed=not wrong)
    print(*(f"WRONG: {problem}" for problem in wrong), "the soak failed" if wrong else "the soak passed", sep="\n")
    return int(bool(wrong))


if __name__ == "__main__":
    stop_on_signals()
    sys.exit(main())
