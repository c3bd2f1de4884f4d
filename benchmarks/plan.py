"""Named runs of servers: `python -m benchmarks.plan [--only NAME …]`. docs/design/benchmarks.md shows `core`.

Each run is one command with one file of raw results, in which its servers took turns; `all` has all of them. The other
runs are separate because not every server supports everything (moto would take hours, goaws has no FIFO), and because
on two cores a Cassandra node, two JVMs and a Redis would affect each other's figures. Only CQS is measured with 100,000
queues or a million messages, because they are created and deleted in each round.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks import page, results
from benchmarks.fleet import say

_SLOW_TO_FILL = ("--servers", "cqs", "--window", "2.5", "--repetitions", "3")
PLAN: dict[str, tuple[str, ...]] = {
    "core": (
        *("benchmarks", "--only", "mixed-1x1", "mixed-16x1", "mixed-64x1", "mixed-64x10", "body-65536", "queues-1000"),
        *("body-1048576", "long-polls", "fifo-queues", "rate-500", "--window", "2", "--jvm-warm", "420"),
    ),
    "tens": ("benchmarks", "--only", "mixed-64x10", "mixed-16x10", "--window", "1.5", "--repetitions", "10"),
    "matrix": (
        *("benchmarks", "--only", "mixed-16x1", "mixed-16x1-after-100000", "mixed-16x10-after-100000"),
        *("mixed-256x1", "mixed-256x10", "body-256", "body-4096", "body-65536", "body-1048576"),
        *("queues-10", "queues-1000", "fifo-1", "fifo-1000"),
        *("--servers", "cqs,elasticmq,goaws", "--window", "1.2"),
    ),
    "deep": ("benchmarks", "--only", "mixed-16x1", "mixed-16x1-after-1000000", *_SLOW_TO_FILL),
    "queues": ("benchmarks", "--only", "queues-10", "queues-100000", *_SLOW_TO_FILL),
    "idle": ("benchmarks", "--only", "pollers-1000", "--servers", "cqs,elasticmq,goaws", "--window", "4"),
    "zdmq": (
        *("benchmarks", "--only"),
        *(f"zdmq-{threads}-{size}" for threads in (1, 8, 32, 96) for size in (1_024, 65_536, 1_048_576)),
        *("--window", "1"),
    ),
    "all": (
        *("benchmarks", "--only", "mixed-16x1", "mixed-16x10", "--window", "2"),
        *("--servers", "cqs,cqs-signed,cqs-redis-sqlite,cqs-redis-cassandra,elasticmq,goaws,moto"),
    ),
    "nodes": ("benchmarks.cluster", "nodes", "--seconds", "2.5", "--rounds", "3"),
    "memory": ("benchmarks.memory", "--messages", "100000", "--repetitions", "3"),
    "memory-million": ("benchmarks.memory", "--messages", "1000000", "--servers", "cqs", "--repetitions", "1"),
}
"""Module and arguments by file name."""
_ON_PAGE = ("core",)


def list_results() -> list[Path]:
    """Returns the stored results that the page compares with other servers."""
    return [path for name in _ON_PAGE if (path := results.FOLDER / f"{name}.json").exists()]


def main(given: Sequence[str] | None = None) -> int:
    """Runs them one after the other and writes the page. Returns 1 if one failed; its results so far are kept."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.plan", description=__doc__.partition("\n")[0])
    runs = f"some of {', '.join(PLAN)} (default: those that the page shows)"
    parser.add_argument("--only", nargs="+", choices=PLAN, default=_ON_PAGE, metavar="NAME", help=runs)
    failed = []
    for name in parser.parse_args(given).only:
        module, *arguments = PLAN[name]
        start = time.monotonic()
        output = os.path.relpath(results.FOLDER / f"{name}.json")
        command = [sys.executable, "-m", module, *arguments, "--output", output]
        if subprocess.run(command, check=False).returncode:
            failed.append(name)
        say(f"{name}: {time.monotonic() - start:.0f} s")
    page.write(list_results())
    if failed:
        say(f"failed: {', '.join(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
