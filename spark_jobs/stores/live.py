"""Lets the audit judge servers that are still running. It parses the options for the window, the period to judge, and
reads the store and the journals in an order that keeps them comparable.

    the store is read ──► a margin later ──► the journals are read
         began, ended        all is logged      once it is written

A delete is logged after it was done. The delay depends on how slow its server is: a store that has not answered, an
unavailable cache, a busy event loop. The margin covers this delay, and nothing is judged that happened less than a
margin before the store was read. Clock differences are added to it.
"""

import argparse
import re
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime

from pyspark.sql import DataFrame

from cqs.util.duration import parse_duration_ms
from spark_jobs.checks.window import Window, format_utc
from spark_jobs.common.arguments import whole_number
from spark_jobs.common.errors import JobError
from spark_jobs.common.staging import materialize
from spark_jobs.journal.coverage import MARGIN_MS
from spark_jobs.journal.files import find_lagging_files
from spark_jobs.journal.pruning import RETENTION_MS, TimeRange

HEARTBEAT_MS = 15_000
"""An idle server logs a sign of life every ten seconds, and its recorder writes it soon after."""
WRITTEN_S_MAX = 120.0
_POLL_S = 0.5
_AGO = re.compile(r"[1-9][0-9]{0,5}[smhd]")
"""The durations that are spans. A unit is required, since a bare number may be a date."""


class BadWindow(JobError):
    """Raised when nothing can be proven about the requested window, yet or at all."""


class NotFetched(JobError):
    """Raised when the journals of other machines could not be fetched."""


def add_window_arguments(parser: argparse.ArgumentParser) -> None:
    """Adds the options for auditing a time window of running servers."""
    for name, text in (("since", "the journal's beginning"), ("until", "as late as can be proven")):
        parser.add_argument(
            f"--{name}",
            type=parse_time,
            metavar="TIME",
            help=f"audit running servers {name} this time, such as 2026-11-29T06:00:00Z, or 8h for 8 hours ago "
            f"(default: {text})",
        )
    parser.add_argument(
        "--margin-ms",
        type=whole_number(0),
        default=MARGIN_MS,
        help=f"how many milliseconds may pass between an event and its journal entry (default: {MARGIN_MS})",
    )
    parser.add_argument(
        "--retention",
        type=parse_span,
        default=RETENTION_MS,
        metavar="SPAN",
        help="the longest retention period that any queue had; journal files that are further than this from the "
        "audited period are not read (default: 14d, the longest possible)",
    )
    parser.add_argument(
        "--fetch",
        default="",
        metavar="COMMAND",
        help="command that fetches the journals of other machines after the store has been read, such as 'rsync -a "
        "api-2:…/journal/ api-2'",
    )


def parse_time(text: str) -> Callable[[int], int]:
    """Returns a function from the current time to the given time, both in ms. Raises argparse.ArgumentTypeError."""
    if _AGO.fullmatch(text):
        ago_ms = parse_span(text)
        return lambda now_ms: now_ms - ago_ms
    try:
        parsed = datetime.fromisoformat(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a time such as 2026-11-29T06:00:00Z or 8h") from error
    if parsed.tzinfo is None:
        raise argparse.ArgumentTypeError(f"{text!r} names no time zone: add Z or an offset such as +01:00")
    at_ms = int(parsed.timestamp() * 1_000)
    return lambda _: at_ms


def parse_span(text: str) -> int:
    """Parses a span such as 4d into milliseconds. Raises argparse.ArgumentTypeError."""
    if not _AGO.fullmatch(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a span such as 4d or 36h")
    return parse_duration_ms(text)


@dataclass(frozen=True, slots=True)
class WindowOptions:
    """Holds the window that the command line asks for. `since` and `until` are functions of the current time."""

    since: Callable[[int], int] | None
    until: Callable[[int], int] | None
    margin_ms: int
    skew_ms: int
    retention_ms: int = RETENTION_MS

    @staticmethod
    def of(options: argparse.Namespace) -> WindowOptions | None:
        """Reads the window's options, or returns None if no window was requested. Raises BadWindow."""
        if options.since is None and options.until is None:
            if options.fetch:
                raise BadWindow("--fetch requires --since or --until: stopped servers write nothing more.")
            return None
        return WindowOptions(options.since, options.until, options.margin_ms, options.clock_skew_ms, options.retention)

    def window(self, began_ms: int, ended_ms: int | None) -> Window:
        """Fixes the window's times. `began_ms` is when reading the store began, or the current time. `ended_ms` is when
        it ended, or None without a store. Raises BadWindow."""
        latest_ms = began_ms - self.margin_ms - self.skew_ms
        since_ms = self.since(began_ms) if self.since else 0
        until_ms = self.until(began_ms) if self.until else latest_ms
        for option, end_ms in (("--until", until_ms), ("--since", since_ms)):
            if end_ms > latest_ms:
                raise BadWindow(
                    f"{option} {format_utc(end_ms)} is too late: what happened after {format_utc(latest_ms)} may "
                    "not be logged yet (--margin-ms, --clock-skew-ms)."
                )
        if since_ms > until_ms:
            raise BadWindow(f"--since {format_utc(since_ms)} is after --until {format_utc(until_ms)}.")
        needed_ms = max(until_ms, ended_ms or 0) + self.margin_ms
        reach = TimeRange.of(since_ms, until_ms, self.retention_ms, self.skew_ms, has_store=ended_ms is not None)
        return Window(since_ms, until_ms, needed_ms, self.skew_ms, reach)


def snapshot_store(
    stored: Callable[[], DataFrame | None], asked: WindowOptions, folders: Sequence[str], stage: str, fetch: str = ""
) -> tuple[DataFrame | None, Window]:
    """Reads what is stored now and determines the window; returns both when the journals in these directories may be
    read. `fetch`: a command that fetches those of other machines. `stage` is a directory for intermediate files. Raises
    BadWindow, NotFetched, and what `stored` raises."""
    began_ms = now_ms()
    asked.window(began_ms, None)
    rows = stored()
    if rows is not None:
        rows = materialize(rows, stage)
    window = asked.window(began_ms, None if rows is None else now_ms())
    _await(window.needed_ms + window.skew_ms + (HEARTBEAT_MS if fetch else 0))
    if fetch:
        _run(fetch)
    _await_written(folders, window.needed_ms + window.skew_ms)
    return rows, window


def _await(at_ms: int) -> None:
    if (left_ms := at_ms - now_ms()) > 0:
        sys.stderr.write(f"audit: reading the journals in {left_ms / 1_000:.0f} s, once every event has been written\n")
        time.sleep(left_ms / 1_000)


def _await_written(folders: Sequence[str], at_ms: int) -> None:
    """Waits until everything that local servers logged by then is written; gives up on a server that seems stuck."""
    give_up_s = time.monotonic() + WRITTEN_S_MAX
    while late := find_lagging_files(folders, at_ms + 1):
        if time.monotonic() > give_up_s:
            sys.stderr.write(f"audit: {', '.join(late)} is not being written any more\n")
            return
        time.sleep(_POLL_S)


def _run(command: str) -> None:
    if code := subprocess.run(command, shell=True, check=False).returncode:
        raise NotFetched(f"{command} ended with {code}: without those journals nothing can be proven.")


def check_clock_not_ahead(latest_ms: int, skew_ms: int) -> None:
    """Raises BadWindow when the latest line is in the future, because then it is unknown what has been logged."""
    if (ahead_ms := latest_ms - now_ms()) > skew_ms:
        raise BadWindow(f"A node's clock is {ahead_ms} ms ahead of this one: set it, or --clock-skew-ms {ahead_ms}.")


def now_ms() -> int:
    """Returns the Unix time in ms, by this machine's clock."""
    return time.time_ns() // 1_000_000
