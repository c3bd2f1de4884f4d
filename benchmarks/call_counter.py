"""Runs the `cqs` of the current directory under cProfile, for the benchmarks that count Python calls:

    python benchmarks/call_counter.py FOLDER serve ...

The first SIGPROF starts the profiler. Each later one writes FOLDER/profile.N, from 1 on, and starts it anew.
"""

import cProfile
import itertools
import runpy
import signal
import sys
from pathlib import Path


def main() -> None:
    folder, numbers, profiler = Path(sys.argv.pop(1)), itertools.count(), cProfile.Profile()

    def dump(*_: object) -> None:
        profiler.dump_stats(folder / "unfinished")
        profiler.clear()
        (folder / "unfinished").rename(folder / f"profile.{next(numbers)}")
        profiler.enable(builtins=False)

    signal.signal(signal.SIGPROF, dump)
    sys.path[0] = str(Path.cwd())
    runpy.run_module("cqs", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
