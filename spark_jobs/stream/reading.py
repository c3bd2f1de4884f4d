"""Reads the files of a stream's batch, such that a failed read skips nothing.

Spark's `ignoreCorruptFiles` drops the rest of a file at any I/O error, even a timeout, and a stream never returns to a
file. So that option is set only for files whose bytes were seen to be damaged. `ignoreMissingFiles` is never set.
"""

from __future__ import annotations

import time
import zlib
from collections.abc import Callable, Sequence
from functools import reduce
from posixpath import dirname

from pyspark.sql import DataFrame, SparkSession

from spark_jobs.common import files
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.errors import JobError
from spark_jobs.common.failures import SPARK_FAILURES
from spark_jobs.journal.reader import parse_lines

PAUSES_S = (0, 2, 10)
_CHUNK_BYTES = 1 << 16
_GZIP = 16 + zlib.MAX_WBITS


def process_files(spark: SparkSession, paths: Sequence[str], process: Callable[[DataFrame], None]) -> None:
    """Calls `process`, which must be idempotent, with their lines; again if Spark fails. Files that were removed are
    left out. Raises the last failure, so that the batch runs again when the stream is started again."""
    # Spark would otherwise run a task for each path, to list it.
    spark.conf.set("spark.sql.sources.parallelPartitionDiscovery.threshold", len(paths) + 1)
    whole, damaged = set(paths), set[str]()
    for pause_s in PAUSES_S:
        try:
            return process(_read(spark, whole, damaged))
        except SPARK_FAILURES:
            time.sleep(pause_s)
            whole, damaged = sort_out(paths)
    return process(_read(spark, whole, damaged))


def _read(spark: SparkSession, whole: set[str], damaged: set[str]) -> DataFrame:
    parts = [
        spark.read.options(lineSep="\n", ignoreCorruptFiles=paths is damaged, ignoreMissingFiles=False).text(
            sorted(map(escape_glob, paths))
        )
        for paths in ([whole, damaged] if damaged else [whole])
    ]
    return reduce(lambda one, other: one.union(other), map(parse_lines, parts))


def sort_out(paths: Sequence[str]) -> tuple[set[str], set[str]]:
    """The files that may be whole, and those that are damaged. A file counts as removed only while its directory is
    there."""
    whole, damaged = set[str](), set[str]()
    for path in paths:
        try:
            (damaged if _is_damaged(path) else whole).add(path)
        except (OSError, JobError) as error:
            if not isinstance(error, FileNotFoundError) or not files.is_dir(dirname(path)):
                whole.add(path)
    return whole, damaged


def _is_damaged(path: str) -> bool:
    """The module `gzip` would accept zeros after the end, which Hadoop does not."""
    member = zlib.decompressobj(_GZIP)
    with files.open_file(path) as file:
        while chunk := member.unused_data or file.read(_CHUNK_BYTES):
            if member.eof:
                member = zlib.decompressobj(_GZIP)
            try:
                member.decompress(chunk)
            except zlib.error:
                return True
    return not member.eof
