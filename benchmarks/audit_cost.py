"""Measures the CPU of the audit's commands. It counts the whole machine, which must be idle.

small    a batch audit of 50 messages
large    a batch audit of a million events, in which 5 % of the messages are delivered twice
idle     a server with one message and the stream of its journal_url, in cores, once that message has settled
"""

from __future__ import annotations

import argparse
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from benchmarks.spark import write_journal
from deploy.cluster.ports import free_ports

_CQS = [sys.executable, "-m", "cqs"]
_START_S, _SETTLE_S, _IDLE_S = 5, 240, 180


def _read_cpu_s() -> float:
    return sum(map(int, Path("/proc/stat").read_text().split()[1:4])) / os.sysconf("SC_CLK_TCK")


def _build_environment(checkout: Path) -> dict[str, str]:
    """`cqs audit` would otherwise import the installed code, whatever its directory."""
    return os.environ | {"PYTHONPATH": str(checkout.resolve())}


def _measure_batch(messages: int, checkout: Path, folder: Path) -> float:
    write_journal(folder / "journal", messages, random.Random(1), repeat_every=20)
    began_s = _read_cpu_s()
    command = [*_CQS, "audit", "batch", f"{folder}/journal", f"--output={folder}/out"]
    subprocess.run(command, cwd=checkout, env=_build_environment(checkout), check=True, capture_output=True)
    return _read_cpu_s() - began_s


@contextmanager
def _running(checkout: Path, *words: str) -> Iterator[None]:
    with subprocess.Popen(
        [*_CQS, *words],
        cwd=checkout,
        env=_build_environment(checkout),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as process:
        try:
            yield
            assert process.poll() is None, f"cqs {words[0]} has ended"
        finally:
            process.terminate()


def _measure_idle(checkout: Path, folder: Path) -> float:
    [port], url = free_ports(["127.0.0.1"], 1), f"{folder}/journal"
    with (
        _running(
            checkout, "serve", f"--port={port}", f"--data-dir={folder}/data", "--journal=full", f"--journal-url={url}"
        ),
        _running(checkout, "audit", "stream", url, f"--output={folder}/out"),
    ):
        time.sleep(_START_S)
        for words in (["create", "orders"], ["send", "orders", "tea"]):
            subprocess.run([*_CQS, *words, f"--endpoint=http://127.0.0.1:{port}"], check=True, capture_output=True)
        time.sleep(_SETTLE_S)
        began_s, before = _read_cpu_s(), (folder / "out/figures.json").read_bytes()
        time.sleep(_IDLE_S)
        assert (folder / "out/figures.json").read_bytes() != before, "the stream stands still"
        return (_read_cpu_s() - began_s) / _IDLE_S


def main() -> None:
    """Prints the median of each case, and with `--against` the other checkout's and their ratio."""
    cases = {
        "small": partial(_measure_batch, 50),
        "large": partial(_measure_batch, 328_000),
        "idle": partial(_measure_idle),
    }
    parser = argparse.ArgumentParser(prog="python -m benchmarks.audit_cost", description=__doc__.partition("\n")[0])
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="another checkout")
    parser.add_argument("--cases", nargs="+", choices=cases, default=list(cases))
    parser.add_argument("--rounds", type=int, default=1)
    options = parser.parse_args()
    checkouts = [Path.cwd(), options.against] if options.against else [Path.cwd()]
    for name in options.cases:
        figures: list[float] = []
        for checkout in checkouts * options.rounds:
            with tempfile.TemporaryDirectory() as folder:
                Path(folder, "journal").mkdir()
                figures.append(cases[name](checkout, Path(folder)))
        here = statistics.median(figures[:: len(checkouts)])
        line = f"{name}: {here:.3g}"
        if options.against:
            there = statistics.median(figures[1::2])
            line += f" against {there:.3g}, ratio {here / there:.2f}"
        print(line, flush=True)


if __name__ == "__main__":
    main()
