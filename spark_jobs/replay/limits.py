"""Defines and checks a replay's limits on performance, such as `--min-rate`. A broken limit fails the command."""

import argparse

from spark_jobs.clients.performance import Pace, Performance
from spark_jobs.common.arguments import whole_number

EXIT_CODE = 4
_LIMITS = {
    "min_rate": ("rate", "minimum number of messages sent per second"),
    "max_errors": ("errors", "maximum number of failed calls"),
    "max_backlog": ("backlog", "maximum number of messages waiting at one time"),
    "max_p99_ms": ("slowest_p99_ms", "maximum p99 latency of each action except receives, in milliseconds"),
    "max_wait_ms": ("wait_p99_ms", "maximum p99 time from send to receive, in milliseconds"),
}


def add_limit_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("limits", f"A run that is proven but breaks a limit exits with {EXIT_CODE}.")
    group.add_argument(
        "--must-keep-up", action="store_true", help="fail if the server or the load generator falls behind"
    )
    for name, (_, text) in _LIMITS.items():
        group.add_argument(_to_flag(name), type=whole_number(0), metavar="N", help=text)


def list_broken_limits(options: argparse.Namespace, run: Performance, pace: Pace) -> list[str]:
    """Describes each limit of the options that the run has broken. A figure that the run could not measure breaks its
    limit."""
    broken = [f"--must-keep-up: {pace}"] if options.must_keep_up and pace is not Pace.KEPT else []
    for name, (figure, _) in _LIMITS.items():
        limit, value = getattr(options, name), getattr(run, figure)
        if limit is not None and (value is None or (value < limit if name.startswith("min") else value > limit)):
            broken.append(f"{_to_flag(name)} {limit}: it was {'not measured' if value is None else f'{value:,.1f}'}")
    return broken


def _to_flag(name: str) -> str:
    return "--" + name.replace("_", "-")
