"""Named runs: `python -m benchmarks.plan [--only NAME …]`. By default, those that docs/design/benchmarks.md shows.

A run that fails leaves its stored results as they were, and the next one starts. At the end, every page with figures is
written anew. `endurance` takes over half an hour, and runs only when it is named.

Each run is one command with one file of raw results.
"""

import argparse
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks import downloads, page, results
from benchmarks.fleet import say
from benchmarks.running import stop, stop_on_signals

PLAN: dict[str, tuple[str, ...]] = {
    "core": (
        *("benchmarks", "--only", "busy-queues", "long-polls", "fifo-queues", "mixed-64x10", "one-sender", "rate-500"),
        *("--servers", "cqs,elasticmq-h2,cqs-memory,elasticmq,goaws", "--window", "1.5", "--jvm-warm", "420"),
    ),
    "shapes": ("benchmarks.shapes", "--seconds", "1"),
    "replicated": ("benchmarks.replicated", "--servers", "pair", "pgmq", "rabbitmq", "rabbitmq-prefetch"),
    "cluster-cost": ("benchmarks.cluster_cost", "--seconds", "2", "--warm-up", "100"),
    "send-latency": ("benchmarks.send_latency", "--seconds", "3", "--warm-up", "140"),
    "offered-rate": ("benchmarks.offered_rate", "--seconds", "3", "--warm-up", "100"),
    "paper": ("benchmarks.paper", "--goals", "10", "50", "75", "100", "500", "--seconds", "3", "--warm-up", "270"),
    "scaling": ("benchmarks.scaling", "--loads", "32 queues"),
    "pools-pickup": (
        *("benchmarks.pools.pickup", "--loads", "Pareto"),
        *("--workers", "16", "--rate", "128", "--zones", "7680", "--seconds", "20"),
    ),
    "shards-ramp": ("benchmarks.shards.ramp",),
    "topics": ("benchmarks.topics", "--servers", "cqs,cqs-redis-cassandra", "--rounds", "0"),
    "zero-hop": ("benchmarks.zero_hop", "--threads", "1"),
    "journal-sqlite": ("benchmarks.journal", "--starts", "2", "--rounds", "20"),
    "endurance": ("benchmarks.endurance",),
}
"""Module and arguments by file name."""
ON_PAGE = tuple(name for name in PLAN if name in results.PUBLISHED and name not in results.ENDURED)
TRIALS = {
    "core": ("--repetitions", "1", "--window", "0.5", "--jvm-warm", "3"),
    "shapes": ("--rounds", "1", "--seconds", "0.6"),
    "replicated": ("--rounds", "1", "--seconds", "1"),
    "cluster-cost": ("--rounds", "1", "--seconds", "2", "--warm-up", "8"),
    "send-latency": ("--rounds", "1", "--seconds", "1", "--warm-up", "8"),
    "offered-rate": ("--seconds", "1", "--warm-up", "8"),
    "paper": ("--rounds", "1", "--seconds", "1", "--warm-up", "3"),
    "scaling": ("--rounds", "1", "--seconds", "10"),
    "pools-pickup": ("--seconds", "3"),
    "shards-ramp": ("--step", "0.5"),
    "topics": ("--seconds", "1", "--warm-up", "0.5"),
    "zero-hop": ("--seconds", "0.3"),
    "journal-sqlite": ("--starts", "1", "--rounds", "2"),
}
"""Further arguments that make a run of the page too short to measure, but show whether it works."""
LIMIT_S = 3_600
"""A run of the page that takes longer hangs."""
_UNFINISHED = downloads.ROOT / "build" / "benchmarks"


def measure(words: Sequence[str], output: Path, limit_s: float | None) -> bool:
    """Runs a module with its arguments. Returns whether it has written its whole results."""
    output.unlink(missing_ok=True)
    process = subprocess.Popen([sys.executable, "-m", *words, "--output", os.path.relpath(output)])
    try:
        if process.wait(limit_s) or not output.exists():
            return False
    except subprocess.TimeoutExpired:
        say(f"stopping {words[0]} after {limit_s} s")
        return False
    finally:
        stop(process)
    if words[0] != "benchmarks":
        return True
    (run,) = results.load([output])  # It goes on without a server that does not start.
    return run.servers.keys() == {sample.server for sample in run.samples}


def run_all(names: Sequence[str], folder: Path, unfinished: Path, *, is_trial: bool = False) -> list[str]:
    """Moves the results of each run that succeeds from `unfinished` to `folder`. Returns the names of the others."""
    unfinished.mkdir(parents=True, exist_ok=True)
    failed = []
    for name in names:
        start_s, output = time.monotonic(), unfinished / f"{name}.json"
        words = [*PLAN[name], *(TRIALS[name] if is_trial else ())]
        if measure(words, output, LIMIT_S if name in ON_PAGE else None):
            shutil.move(output, folder / output.name)
        else:
            failed.append(name)
        say(f"{name}: {'FAILED' if name in failed else 'done'} after {time.monotonic() - start_s:.0f} s")
    return failed


def main(given: Sequence[str] | None = None) -> int:
    """Returns 1 if a run failed."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.plan", description=__doc__.partition("\n")[0])
    runs = f"some of {', '.join(PLAN)} (default: those that the page shows)"
    parser.add_argument("--only", nargs="+", choices=PLAN, default=ON_PAGE, metavar="NAME", help=runs)
    parser.add_argument("--trial", type=Path, metavar="FOLDER", help="only try the runs, and write their page there")
    options = parser.parse_args(given)
    if options.trial and not set(options.only) <= TRIALS.keys():
        parser.error(f"--trial is for {', '.join(TRIALS)}")
    stop_on_signals()
    folder = options.trial or results.FOLDER
    unfinished = folder / "unfinished" if options.trial else _UNFINISHED
    if options.trial:
        folder.mkdir(parents=True, exist_ok=True)
        for stored in results.FOLDER.glob("*.json"):
            if not (folder / stored.name).exists():
                shutil.copy(stored, folder)
    if failed := run_all(options.only, folder, unfinished, is_trial=bool(options.trial)):
        say(f"These failed, with any partial results in {unfinished}. Repeat them with --only {' '.join(failed)}")
    page.write(page=folder / page.PAGE.name if options.trial else page.PAGE, folder=folder)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
