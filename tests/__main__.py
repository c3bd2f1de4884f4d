"""Runs a tier of the tests (tests/tiers.py), and ends with one line that counts them all.

    python -m tests                         make test
    python -m tests --slow                  make test-slow
    python -m tests --all [--part=NAME]     make test-all; writes the table of drills in docs/design
    python -m tests --times SINCE           prints the times of the first two beside their aims, if they ran since then

Other arguments are passed to one run of pytest, which chooses from all tests but the extended ones, or with `--all`
from all. Such a run is not recorded.
"""

import argparse
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import IO, NoReturn

from deploy.cluster import jars
from tests import results
from tests.parts import PARTS, count_workers
from tests.results import Counts, Result, format_time
from tests.sdk.toolchains import NotFetched, java_class_path
from tests.support.needs import missing_programs
from tests.tiers import TIERS

_PYTEST = [sys.executable, "-m", "pytest", "--dist", "loadgroup"]
_LINT = ["make", "--no-print-directory", "--silent", "lint"]
_AFTER_SPARK = ["tests/consumer", "tests/contract/postgres", "tests/crash"]
"""They mostly wait, need no Cassandra, and take about as long as the others go on after Spark's."""
_PROGRESS = re.compile(r"(?m)^[.sFEx]+ *\[ *\d+%\]\n")
_interrupted = threading.Event()
_running: list[subprocess.Popen[bytes]] = []


def main(arguments: list[str]) -> NoReturn:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False
    )
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--slow", action="store_true")
    choice.add_argument("--all", action="store_true")
    choice.add_argument("--times", type=int, metavar="SINCE", help="in seconds since 1970")
    parser.add_argument("--part", choices=list(PARTS))
    parser.add_argument("--seed", type=int, help="default: fixed, or with --all a random one for each part")
    options, others = parser.parse_known_args(arguments)
    if options.part and not options.all:
        parser.error("--part needs --all")
    if others and (options.slow or options.times is not None):
        parser.error(f"unknown arguments: {' '.join(others)}")
    os.chdir(Path(__file__).parents[1])
    if options.times is not None:
        _print_times(options.times)
        sys.exit(0)
    _fetch_jars(options.all)
    try:
        if others:
            counts = _run_chosen(options, others)
        elif options.all:
            counts = _run_parts(options.part, options.seed)
        else:
            counts = _run_tier("slow" if options.slow else "test", options.seed)
    except KeyboardInterrupt:
        sys.exit(130)
    print(counts)
    sys.exit(1 if counts.failed else 0)


def _run_chosen(options: argparse.Namespace, arguments: list[str]) -> Counts:
    chosen = ["-n", str(count_workers(options.part))] if options.all else ["-n", "3", "-m", "not extended"]
    part = [f"--part={options.part}"] if options.part else []
    return _run_pytest([*chosen, *part, *arguments], _draw_seed(options.seed) if options.all else options.seed)


def _run_tier(name: str, seed: int | None) -> Counts:
    """Spark's tests get a process that runs nothing else, beside the tier's workers. The first tier's lint comes before
    Spark's tests, and in the second `_AFTER_SPARK` follows them."""
    tier, record = TIERS[name], results.load()
    chosen = ["-m", tier.markers, *(["--durations=25"] if name == "slow" else [])]
    apart = [["tests/spark"], *([_AFTER_SPARK] if name == "slow" else [])]

    def run_apart() -> Counts:
        counts = _run(_LINT, "Lint and types") if name == "test" else Counts()
        for folders in apart:
            counts += _run_pytest([*chosen, *folders], seed, f"The tests in {', '.join(folders)}")
        return counts

    def run_all() -> Counts:
        ignored = [f"--ignore={folder}" for folders in apart for folder in folders]
        with ThreadPoolExecutor(1) as thread:
            beside = thread.submit(run_apart)
            return _run_pytest([*chosen, "-n", str(tier.workers), *ignored], seed) + beside.result()

    result = record.tiers[name] = _measure(run_all, seed)
    results.save(record)
    print(f"\n{tier.command} took {format_time(result.wall_s)}. Left out: {tier.left_out}")
    return result.counts


def _run_parts(only: str | None, seed: int | None) -> Counts:
    """Runs one part, or all one after another, since some need the machine to themselves. A failure stops no later
    part. A run of all that was interrupted goes on, unless the code has changed since."""
    record, commit = results.load(), results.describe_commit()
    if only is None and record.pending and record.commit == commit != "":
        print(f"Going on with {len(record.pending)} of {len(PARTS)} parts. To start anew, delete {results.RECORD}")
    elif only is None:
        record.parts, record.pending, record.commit = {}, list(PARTS), commit
        results.save(record)
    for part in [only] if only else list(record.pending):
        own_seed = _draw_seed(seed)
        print(f"\nmake test-all PART={part} SEED={own_seed}", flush=True)
        record.parts[part] = _measure(partial(_run_part, part, own_seed), own_seed)
        if part in record.pending and record.parts[part].commit == record.commit:
            record.pending.remove(part)
        results.save(record)
    print(f"\n{results.format_parts(PARTS if only is None else record.parts, record.parts)}\n")
    return sum((record.parts[part].counts for part in ([only] if only else PARTS)), Counts())


def _run_part(part: str, seed: int) -> Counts:
    """Writes the part's drills into the manual's table, also after an interruption."""
    drilled, workers = results.RECORD.with_name("drill-records") / part, str(count_workers(part))
    try:
        return _run_pytest(["-n", workers, "--durations=25", f"--record-drills={drilled}", f"--part={part}"], seed)
    finally:
        if drilled.exists():
            from tests.drills.recording import publish  # It imports the server.

            publish(drilled)


def _draw_seed(given: int | None) -> int:
    return secrets.randbelow(10**9) if given is None else given


def _print_times(since_s: int) -> None:
    """CI's aim is for both tiers together. The last line counts the tests, unless that would hide a missing tier."""
    recorded, total_s = {name: one for name, one in results.load().tiers.items() if one.started_s >= since_s}, 0.0
    for name, tier in TIERS.items():
        if (result := recorded.get(name)) is None:
            print(f"{tier.command}: not run")
            continue
        together = f", {format_time(total_s + result.wall_s)} with the tier before" if total_s else ""
        total_s += result.wall_s
        took = f"{format_time(result.wall_s)}{together} (aim: {tier.aim_s // 60} min)"
        print(f"{tier.command}: {took}; {result.cpu_s:.0f} s of CPU")
    counts = sum((result.counts for result in recorded.values()), Counts())
    print(counts if counts.failed or recorded.keys() == TIERS.keys() else "The run is incomplete.")


def _measure(run: Callable[[], Counts], seed: int | None) -> Result:
    commit, started_s, before = results.describe_commit(), time.time(), os.times()
    counts = run()
    after = os.times()
    return Result(counts, commit, seed, started_s, after.elapsed - before.elapsed, sum(after[:4]) - sum(before[:4]))


def _run_pytest(arguments: list[str], seed: int | None, title: str = "") -> Counts:
    """Runs pytest with a temporary folder of its own, which stays if a test fails. In pytest's usual one, two runs that
    end together both delete the files of older runs, and the slower one fails."""
    folder = Path(tempfile.mkdtemp(prefix="cqs-tests-"))
    report, seeded = folder / "report.xml", [] if seed is None else [f"--seed={seed}"]
    counts = _run([*_PYTEST, f"--basetemp={folder}/run", f"--junitxml={report}", *seeded, *arguments], title, report)
    if not counts.failed:
        shutil.rmtree(folder, ignore_errors=True)
    return counts


def _run(command: list[str], title: str, report: Path | None = None) -> Counts:
    """With a title, its output is held back and printed under that title, without pytest's progress.
    Raises KeyboardInterrupt."""
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        code = _call(command, output if title else None)
        output.seek(0)
        if title and (code or report):
            print(f"\n{title}:\n{_PROGRESS.sub('', output.read())}", end="", flush=True)
        elif title:
            print(f"\n{title}: passed", flush=True)
    return results.count_tests(report, code) if report else Counts(failed=int(code != 0))


def _call(command: list[str], output: IO[str] | None) -> int:
    """Returns the command's exit code. After a signal it lets the command tidy up, starts no other, and raises
    KeyboardInterrupt, in every thread."""
    if not _interrupted.is_set():
        with subprocess.Popen(command, stdout=output, stderr=output) as process:
            _running.append(process)
    if _interrupted.is_set():
        raise KeyboardInterrupt
    return process.returncode


def handle_signals() -> None:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _interrupt)


def _interrupt(number: int, _: object) -> None:
    """A terminal sends Ctrl-C to the commands too, and a second one would cut their teardown short."""
    _interrupted.set()
    if number != signal.SIGINT:
        for process in _running:
            process.send_signal(signal.SIGINT)


def _fetch_jars(is_all: bool) -> None:
    """Downloads before the tests start, since Maven's local repository is not safe for concurrent use. After a failure,
    only the tests that need these jars fail."""
    if missing_programs(("java", "mvn")):
        return
    try:
        jars.fetch()
        if is_all:
            java_class_path()
    except (jars.CassandraFailed, NotFetched) as error:
        print(error, file=sys.stderr)


if __name__ == "__main__":
    handle_signals()
    main(sys.argv[1:])
