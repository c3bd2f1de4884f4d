"""Reads a journal: lines are parsed once and staged; bad lines are set aside and counted, never silently dropped; files
are judged by `spark_jobs.journal.integrity`; an unknown version is refused.

Files may be compressed, still open, truncated, copied, or from many nodes. Each file is one task, because gzip can't be
split.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from operator import itemgetter
from typing import Any

import msgspec
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F

from cqs.events import COLUMNS, VERSION, EventName
from cqs.runs import Run, decode_runs, encode_runs, keep_latest
from spark_jobs.common import session
from spark_jobs.common.arguments import check_journal_dirs, escape_glob
from spark_jobs.common.errors import NoJournal, UnknownVersion
from spark_jobs.common.files import is_url, local_journal
from spark_jobs.common.staging import aggregate, collect_all, materialize, union_all
from spark_jobs.journal.files import RECORDER_EVENTS, copy_open_files, find_hidden_files, mark_torn
from spark_jobs.journal.integrity import FileSummary, Integrity, check_integrity
from spark_jobs.journal.pruning import SkippedFiles, TimeRange, modified_ms, prune_files
from spark_jobs.journal.tables import CORRUPT, DEFAULTS, EVENT_NAMES, REQUIRED, event_in, is_event, text_schema

_FILES = "*.{jsonl.gz,jsonl.open,jsonl}"
"""The last pattern matches files that somebody has decompressed."""
_NOT_OPEN = "*.{jsonl.gz,jsonl}"
_PATHS_SHOWN = 3


@dataclass(frozen=True, slots=True)
class Journal:
    """`events`: good lines about queues and messages, each once. `bad`: path and text of lines that can't be parsed."""

    events: DataFrame
    bad: DataFrame
    integrity: Integrity
    began_ms: int = 0
    """When the first node started logging."""
    ended_ms: int = 0
    """The time of the last line of any node."""
    nodes: tuple[str, ...] = ()
    unread: int = 0
    """How many files were not read, because nothing in them can matter."""
    publishes: DataFrame | None = None
    """The events of publishes, which are not among `events`; None if there are none."""
    lines: DataFrame | None = None


def read_journal(spark: SparkSession, folders: Sequence[str], stage: str, reach: TimeRange | None = None) -> Journal:
    """Everything in the directories, each read once; with a `reach`, what is written so far while servers keep writing,
    without the files that lie outside. `stage` is a directory for intermediate files. Raises NoJournal,
    UnknownVersion."""
    folders = list(
        dict.fromkeys(os.path.realpath(path) if (path := local_journal(folder)) else folder for folder in folders)
    )
    check_journal_dirs(folders)
    parts = [_raw(spark, some, names) for some, names in _parts(folders, stage, is_running=reach is not None) if some]
    paths = _listed(parts, folders)
    unread = prune_files(modified_ms(spark, paths), reach) if reach else SkippedFiles()
    lines, summaries = _read(parts, unread, stage)
    if reach and not unread.is_confirmed(reach, summaries):
        sys.stderr.write("audit: everything is read, since the times of some files differ from those of their lines\n")
        unread = SkippedFiles()
        lines, summaries = _read(parts, unread, stage)
    summaries = mark_torn(spark, summaries)
    silent = (paths | find_hidden_files(folders)) - unread.paths - {summary.path for summary in summaries}
    integrity = check_integrity([*summaries, *(FileSummary(path) for path in sorted(silent))])
    told = [summary for summary in summaries if summary.node]
    has_publishes = any(summary.published for summary in told)
    return Journal(
        select_events(lines, integrity),
        lines.where("is_bad").select("path", "text"),
        integrity,
        began_ms=min((summary.first_ms for summary in told), default=0),
        ended_ms=max((summary.last_ms for summary in told), default=0),
        nodes=tuple(sorted({summary.node for summary in told})),
        unread=len(unread.paths),
        publishes=_select(lines, integrity, is_event(EventName.PUBLISHED)) if has_publishes else None,
        lines=lines,
    )


def _read(parts: Sequence[DataFrame], unread: SkippedFiles, stage: str) -> tuple[DataFrame, list[FileSummary]]:
    """The lines of all other files, and the files' summaries."""
    for first, last in unread.spans:
        parts = [raw.where(~_path_of_rows().between(first, last)) for raw in parts]
    lines = stage_lines(union_all(*map(parse_lines, parts)), f"{stage}/lines")
    return lines, summarize_files(lines)


def stage_lines(lines: DataFrame, path: str) -> DataFrame:
    """The same lines, which no longer change with their files. Their session, which may be a caller's, gets the
    settings that the audit requires."""
    for name, value in session.REQUIRED.items():
        lines.sparkSession.conf.set(name, value)
    return materialize(lines, path)


def select_events(lines: DataFrame, integrity: Integrity) -> DataFrame:
    """Good lines about queues and messages, each once."""
    return _select(lines, integrity, ~is_event(*RECORDER_EVENTS, EventName.PUBLISHED))


def select_alive(journal: Journal) -> DataFrame:
    """The events in which servers tell of themselves, their queues' settings and their calls."""
    assert journal.lines is not None
    return _select(journal.lines, journal.integrity, is_event(EventName.ALIVE), "true")


def _select(lines: DataFrame, integrity: Integrity, is_wanted: Column, is_alive_wanted: str = "uid != 0") -> DataFrame:
    events = _split(lines.where(is_wanted)).where(f"NOT {event_in(EventName.ALIVE)} OR {is_alive_wanted}")
    if integrity.duplicates:
        events = events.where(~F.col("path").isin(integrity.duplicates))
    if integrity.is_overlapping:
        events = events.dropDuplicates(["node", "incarnation", "number"])
    unused = "text", "crc", "is_bad", "v", "file", "sampled", "checksum", "predecessor", "runs"
    return events.fillna(DEFAULTS).drop(*unused)


def _parts(folders: Sequence[str], stage: str, *, is_running: bool) -> list[tuple[Sequence[str], str]]:
    """Patterns of directories, and which files to read in them. Local ones get a scheme, since Spark's default file
    system may be another."""
    here = [f"file://{escape_glob(folder)}" for folder in folders if not is_url(folder)]
    elsewhere = [folder for folder in folders if is_url(folder)]
    if not is_running:
        return [([*here, *elsewhere], _FILES)]
    copies = map(escape_glob, copy_open_files(folders, f"{stage}/open"))
    return [([*copies, *elsewhere], _FILES), (here, _NOT_OPEN)]


def _listed(parts: Sequence[DataFrame], folders: Sequence[str]) -> set[str]:
    """Paths of all files, including empty and unreadable ones."""
    paths = {_path(path) for raw in parts for path in raw.inputFiles()}
    if not paths:
        raise NoJournal(f"No journal files in {', '.join(folders)}: was the server run with --journal full or sampled?")
    return paths


def _path(text: str) -> str:
    """Normalizes a path, so that a file has the same name in every source."""
    return text.replace(":///", ":/")


def _path_of_rows() -> Column:
    """The same of the file that a row was read from. Spark opens no file that a condition on it excludes."""
    return F.regexp_replace("_metadata.file_path", ":///", ":/")


def _raw(spark: SparkSession, folders: Sequence[str], names: str) -> DataFrame:
    return (
        spark.read.option("pathGlobFilter", names)
        .option("lineSep", "\n")
        .option("ignoreCorruptFiles", "true")
        .option("ignoreMissingFiles", "true")
        .text(list(folders))
    )


def parse_lines(raw: DataFrame) -> DataFrame:
    """Lines of text files (a batch or a stream) as rows, with the fields of `cqs.events.Line`, null where the line has
    none; plus path, text (of bad lines), crc, is_bad."""
    raw = raw.select("value", _path_of_rows().alias("path"))
    parse = F.from_json("value", text_schema(), {"columnNameOfCorruptRecord": CORRUPT, "mode": "PERMISSIVE"})
    lines = raw.withColumn("line", parse).withColumn("is_bad", F.expr(_is_bad()))
    more = "path", "if(is_bad, value, NULL) AS text", "crc32(binary(value)) AS crc", "is_bad"
    return lines.selectExpr("line.*", *more).drop("counts", CORRUPT)


def _split(lines: DataFrame) -> DataFrame:
    """One row per event of the good lines. A column with one value applies to every event; `crc` stays on the first."""
    values = {name: f"get({name}, least(place, size({name}) - 1))" for name in COLUMNS}
    values |= {"number": "own", "crc": "if(place = 0, crc, NULL)"}
    rows = lines.where(f"NOT is_bad AND v = {VERSION}").selectExpr("*", "posexplode(number) AS (place, own)")
    return rows.selectExpr(*[f"{values.get(name, name)} AS {name}" for name in lines.columns])


def _is_bad() -> str:
    """Whether `line` is invalid: it lacks even the head, or, in this version, has fields outside the schema, an unknown
    kind, or columns that are missing or of unequal length."""
    head = [f"line.{name} IS NOT NULL" for name in REQUIRED if name not in COLUMNS]
    whole = [
        f"line.{CORRUPT} IS NULL AND line.{event_in(*EVENT_NAMES)} AND size(line.number) > 0",
        *[f"array_contains(line.{name}, -1) IS NOT NULL" for name in REQUIRED if name in COLUMNS],
        *[f"(line.{name} IS NULL OR size(line.{name}) IN (1, size(line.number)))" for name in COLUMNS],
    ]
    return f"NOT ({' AND '.join(head)} AND (line.v != {VERSION} OR coalesce({' AND '.join(whole)}, false)))"


def summarize_files(lines: DataFrame) -> list[FileSummary]:
    """One per file and incarnation; collected to the driver, because their number is that of files, not of events.
    Raises UnknownVersion."""
    by, is_closing = ["path", "node", "incarnation"], event_in(EventName.CLOSED)
    is_told = f"NOT {event_in(*RECORDER_EVENTS)}"
    named = "try_cast(get_json_object(text, '$.v') AS long)"
    versions = lines.selectExpr("path", f"CASE WHEN NOT is_bad THEN v WHEN {named} > {VERSION} THEN {named} END AS v")
    found = collect_all(
        foreign=versions.where(f"v != {VERSION}").distinct().limit(100),
        paths=aggregate(lines, ["path"], "count_if(is_bad) AS bad"),
        texts=aggregate(
            lines.where(f"NOT is_bad AND (predecessor != '' OR {event_in(EventName.ALIVE)} AND run IS NOT NULL)"),
            by,
            "coalesce(max(predecessor), '') AS predecessor",
            "coalesce(max(array_max(run)), '') AS run",
            "flatten(collect_list(runs)) AS runs",
        ),
        sums=aggregate(  # Of numbers only: for a text Spark would sort all events.
            _split(lines),
            by,
            "count(*) AS lines",
            "min(number) AS first",
            "max(number) AS last",
            "sum(number) AS number_sum",
            f"coalesce(sum(if({is_closing}, NULL, crc)), 0) AS checksum",
            f"max(if({is_closing}, count, NULL)) AS closed_lines",
            f"max(if({is_closing}, checksum, NULL)) AS closed_checksum",
            f"coalesce(max({is_closing} AND is_last), false) AS is_last",
            "greatest(max(sampled), 1) AS sampled",
            f"coalesce(sum(if({event_in(EventName.DROPPED_EVENTS)}, count, 0)), 0) AS dropped",
            f"coalesce(sum(if({event_in(EventName.PRUNED)}, count, 0)), 0) AS pruned",
            f"count_if({event_in(EventName.PUBLISHED)}) AS published",
            "min(at_ms) AS first_ms",
            "max(at_ms) AS last_ms",
            "min_by(at_ms, number) AS begun_ms",
            f"coalesce(max_by(at_ms, if({is_told}, number, NULL)), 0) AS told_ms",
        ),
    )
    if found["foreign"]:
        raise UnknownVersion(_describe_versions(found["foreign"]))
    bad, place_of = {row["path"]: row["bad"] for row in found["paths"]}, itemgetter(*by)
    texts = {place_of(row): {**row, "runs": _join_runs(row["runs"])} for row in found["texts"]}
    summaries = [FileSummary(**{**row, **texts.get(place_of(row), {})}, bad=bad[row["path"]]) for row in found["sums"]]
    return summaries + [
        FileSummary(path, bad=bad[path]) for path in sorted(bad.keys() - {one.path for one in summaries})
    ]


def _join_runs(texts: Sequence[str]) -> str:
    """Leaves out a text that was changed, which the file's checksum shows."""
    runs: list[Run] = []
    for text in texts:
        with suppress(msgspec.DecodeError):
            runs += decode_runs(text)
    return encode_runs(keep_latest(runs).values())


def _describe_versions(foreign: Sequence[Mapping[str, Any]]) -> str:
    versions = ", ".join(str(version) for version in sorted({row["v"] for row in foreign}))
    paths = sorted({row["path"] for row in foreign})
    more = f" and {len(paths) - _PATHS_SHOWN} more" if len(paths) > _PATHS_SHOWN else ""
    return (
        f"Journal lines of version {versions} in {', '.join(paths[:_PATHS_SHOWN])}{more}; this audit reads version "
        f"{VERSION}: move these files to a directory of their own, for the audit of the cqs-server that wrote them."
    )
