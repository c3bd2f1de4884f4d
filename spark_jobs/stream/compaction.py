"""Merges the small files that the batches of the streaming audit have left in a past hour of a table.

The merged file is one of a batch's new files, and the small ones are among those that it replaces. So a crash treats
them like any other change (`spark_jobs.stream.tables`). Messages are merged only with those that were closed in the
same hour, which expire together.
"""

import sys
from collections import defaultdict
from collections.abc import Iterator
from posixpath import basename, dirname

from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.checks.statement import DAY_MS
from spark_jobs.common import files
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.failures import SPARK_FAILURES, find_cause
from spark_jobs.common.staging import name_hour, write_parquet
from spark_jobs.stream.tables import TableChanges, add_closed_hour, parse_closed_hour

BYTES_MAX = 32 << 20
"""How much goes into one file. A correction writes the whole file of its message again."""
MERGES_MAX = 4
"""How many files a batch makes, so that a long history does not hold up the verdict."""
_REACH_MS = 15 * DAY_MS
"""Older hours are left alone, since their owner may be deleting them."""


def compact_hours(tables: TableChanges, before_ms: int, stage: str) -> bool:
    """Merges files from before the hour of that time, and returns whether it has reached them all. It must be a batch's
    last change of the tables. Files that can't be merged stay as they are, with a warning."""
    merges = 0
    for names in _choose_files(tables, before_ms):
        if merges == MERGES_MAX:
            return False
        try:
            _merge(tables, names, stage)
            merges += 1
        except SPARK_FAILURES as error:
            sys.stderr.write(f"audit: the files of {dirname(names[0])} were not merged: {find_cause(str(error))}\n")
    return True


def _choose_files(tables: TableChanges, before_ms: int) -> Iterator[list[str]]:
    """Yields the sets of files that become one file each."""
    replaced = set(tables.replaced)
    for table in ("events", "messages", "findings", "waits"):
        for partition in sorted(tables.list_partitions(table, before_ms - _REACH_MS, before_ms - HOUR_MS)):
            sizes: dict[str, dict[str, int]] = defaultdict(dict)
            listed = files.list_files(tables.output, f"{table}/{partition}/part-*.parquet")
            for file in sorted(listed, key=lambda file: file.modified_ms):
                name = f"{table}/{partition}/{basename(file.key)}"
                is_final = table != "waits" or parse_closed_hour(name)
                if is_final and name not in replaced and file.size < BYTES_MAX // 2:
                    sizes[parse_closed_hour(name)][name] = file.size
            for closed_hour, own in sizes.items():
                if closed_hour < name_hour(before_ms):
                    yield from (names for names in _divide(own) if len(names) > 1)


def _divide(sizes: dict[str, int]) -> Iterator[list[str]]:
    names, total = list[str](), 0
    for name, size in sizes.items():
        if total + size > BYTES_MAX:
            yield names
            names, total = [], 0
        names.append(name)
        total += size
    yield names


def _merge(tables: TableChanges, names: list[str], stage: str) -> None:
    """Keeps every column of every file, and fails rather than skip one, whatever the cluster's settings."""
    reader = tables.spark.read.options(mergeSchema=True, ignoreCorruptFiles=False, ignoreMissingFiles=False)
    write_parquet(reader.parquet(*(escape_glob(f"{tables.output}/{name}") for name in names)).coalesce(1), stage)
    for path in files.find(stage, "part-*"):
        files.sync(path)
        name = add_closed_hour(f"{dirname(names[0])}/{basename(path)}", parse_closed_hour(names[0]))
        files.move(path, f"{tables.new}/{name}")
    tables.replaced += names
