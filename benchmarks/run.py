"""`make bench`: measures the servers alternately in one run.

    for each round:              1 … repetitions
      for each scenario:
        for each server:         in an order that rotates with the round
          one window             warm-up, then measurement

A JVM first runs the scenarios until its throughput stops rising. All servers keep running and take turns, so that other
load on the machine affects all of them. The raw results are written after every window.
"""

import argparse
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path

from benchmarks import downloads, network, results, table
from benchmarks.fleet import Fleet, is_for, say
from benchmarks.generator import LoadFailed, drive
from benchmarks.peers import PEERS
from benchmarks.report import print_table
from benchmarks.results import Run, Sample
from benchmarks.running import Running, stop_on_signals
from benchmarks.scenarios import SCENARIOS, SETS, Scenario

_QUICK_WINDOW_S = (1.0, 3.0)


def arguments(given: Sequence[str] | None = None) -> argparse.Namespace:
    """The command line, checked."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__.partition("\n")[0])
    parser.add_argument("--set", choices=SETS, default="core", help="which scenarios (default: core)")
    parser.add_argument("--only", nargs="+", metavar="NAME", help=f"these scenarios instead: {', '.join(SCENARIOS)}")
    parser.add_argument("--servers", default="cqs,elasticmq", help=f"some of {','.join(PEERS)}")
    parser.add_argument("--against", help="the reference server of ratios (default: elasticmq, if it takes part)")
    parser.add_argument("--repetitions", type=int, default=5, help="rounds (default: 5)")
    parser.add_argument("--jvm-warm", type=float, default=300.0, metavar="SECONDS", help="longest warm-up of a JVM")
    parser.add_argument(
        "--window", type=float, metavar="SECONDS", help="measured in each window (default: as the set says)"
    )
    parser.add_argument("--quick", action="store_true", help="one round, short windows: does it work?")
    parser.add_argument("--output", type=Path, help="file of raw results (default: benchmarks/results/<time>.json)")
    options = parser.parse_args(given)
    options.servers = options.servers.split(",")
    for name in [*options.servers, *([options.against] if options.against else [])]:
        if name not in PEERS:
            parser.error(f"no server is called {name!r}")
    for name in options.only or []:
        if name not in SCENARIOS:
            parser.error(f"no scenario is called {name!r}")
    return options


def chosen(options: argparse.Namespace) -> list[Scenario]:
    members = [SCENARIOS[name] for name in options.only] if options.only else SETS[options.set]
    if options.quick:
        return [scenario.shortened(*_QUICK_WINDOW_S) for scenario in members]
    if options.window:
        return [scenario.shortened(min(scenario.warm_up_s, options.window / 2), options.window) for scenario in members]
    return members


def main(given: Sequence[str] | None = None) -> None:
    """Measures, writes the raw results, prints the table. Exits with 1 if a window failed or had errors."""
    stop_on_signals()
    options = arguments(given)
    if options.quick:
        options.repetitions, options.jvm_warm = 1, min(options.jvm_warm, 10.0)
    scenarios = chosen(options)
    windows = {"windows": table.describe_rounds(options.repetitions, options.window)} if options.window else {}
    run = Run(
        command=shlex.join(["python", "-m", "benchmarks", *(given if given is not None else sys.argv[1:])]),
        started=results.now(),
        machine=results.machine() | _name_others(options.servers) | windows,
        servers={name: f"{PEERS[name].title} ({PEERS[name].version})" for name in options.servers},
        scenarios={scenario.name: scenario.title for scenario in scenarios},
    )
    path = options.output or results.FOLDER / f"{run.started.replace(':', '')}.json"
    network.isolate([PEERS[name] for name in options.servers])
    with Fleet(options.servers, scenarios, options.jvm_warm) as fleet:
        failures = _measure(run, path, fleet, scenarios, options.repetitions)
    print_table([run], options.against)
    print(f"\nraw results: {path}")
    if failures:
        print("\n".join(["", "failed:", *failures]))
    sys.exit(1 if failures else 0)


def _name_others(servers: Sequence[str]) -> dict[str, str]:
    others = {f"{PEERS[name].title.partition(',')[0]} {PEERS[name].version}" for name in servers if "cqs" not in name}
    return {"others": ", ".join(sorted(others))} if others else {}


def _measure(run: Run, path: Path, fleet: Fleet, scenarios: Sequence[Scenario], repetitions: int) -> list[str]:
    failures: list[str] = []
    for repetition in range(repetitions):
        for scenario in scenarios:
            for server in fleet.turn(repetition):
                if not is_for(scenario, server):
                    continue
                try:
                    sample = _window(scenario, server, repetition)
                except LoadFailed as reason:
                    failures.append(f"{scenario.name}, {server.peer.name}: {reason}")
                    say(failures[-1])
                    continue
                if sample.load.errors:
                    failures.append(f"{scenario.name}, {server.peer.name}: {sample.load.error_texts}")
                run.samples.append(sample)
                results.save(run, path)
    return failures


def _window(scenario: Scenario, server: Running, repetition: int) -> Sample:
    window = drive(downloads.load_generator(), server, scenario.flags())
    sample = window.sample(scenario.name, server, repetition)
    say(
        f"{repetition + 1}  {scenario.name:22} {server.peer.name:16} {window.load.messages_per_s:9,.0f} messages/s  "
        f"{sample.cpu_ms_per_1000_calls:6.0f} ms/1,000 calls  {window.resident_mb:6.0f} MB  "
        f"errors {window.load.errors}  others {window.other_cpu:.2f}"
    )
    return sample


if __name__ == "__main__":
    main()
