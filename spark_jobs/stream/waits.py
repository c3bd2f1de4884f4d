"""Keeps the streaming audit's table `waits` up to date. Its files are of three kinds, which their names tell:

closed               Messages whose history is final. These files are merged, corrected and expired like those of
                     the table `messages`.
open                 The other messages that the batch has judged. The next batch replaces these files.
parked-KEY-TIME      The messages of one file of the backlog, with their ages at that time. These files go when the
                     backlog's file does, and each batch renews the stalest of them.
"""

import re
from hashlib import md5
from posixpath import basename

from pyspark.sql import DataFrame

from spark_jobs.checks.waits import WAITS, select_waits, update_waits
from spark_jobs.common import files
from spark_jobs.common.staging import hour_of, partition_by, read_parquet, to_spark, union_all, write_parts
from spark_jobs.stream.tables import ADDRESS_MS, OPEN_WAITS, TableChanges

RENEWED_MAX = 20
"""How many files of parked messages a batch renews, so that a deep backlog does not hold up the verdict."""
FRESH_MS = 60_000
_PARKED = "parked-([0-9a-f]{32})-([0-9]+)"


def write_waits(
    tables: TableChanges, messages: DataFrame, index: DataFrame | None, places: DataFrame | None, now_ms: int
) -> list[str]:
    """Adds the rows of the batch's messages, and returns the files that the next batch must replace. `index` is that of
    the new state's backlog, or None if neither state has one. `places` has the `file` of each newly parked
    `address`."""
    kind = "if(is_closed, 'closed', 'open')"
    if places:
        messages = messages.join(places, "address", "left")
        kind = f"coalesce('parked-' || md5(file) || '-{now_ms}', {kind})"
    rows = select_waits(messages, now_ms, f"{kind} AS kind")
    if index and (stale := _give_up_parked(tables, index, now_ms)):
        old = read_parquet(
            tables.spark, to_spark(WAITS), *(f"{tables.output}/{name}" for name in stale), with_file=True
        )
        kind = f"'parked-' || regexp_extract(file, '{_PARKED}', 1) || '-{now_ms}'"
        rows = union_all(rows, update_waits(old, now_ms, f"{kind} AS kind"))
    if places:  # Or else each task would write a file for each file of the backlog.
        rows = partition_by(rows, "kind")
    stage = f"{tables.output}/stage/waits"
    write_parts(rows.selectExpr("*", f"{hour_of(ADDRESS_MS)} AS hour"), stage, "hour", "kind")
    for path in files.find(stage, "hour=*/kind=*/part-*"):
        hour, kind, name = path.split("/")[-3:]
        files.move(path, f"{tables.new}/waits/{hour}/part-00000-{kind.removeprefix('kind=')}-{name}")
    return [name for name in tables.list_new("waits") if basename(name).startswith(OPEN_WAITS)]


def _give_up_parked(tables: TableChanges, index: DataFrame, now_ms: int) -> list[str]:
    """Marks as replaced the files whose messages have left the backlog, and the stalest others. Returns the latter."""
    keys = {
        md5(name.encode(), usedforsecurity=False).hexdigest() for (name,) in index.select("file").distinct().collect()
    }
    written = []
    for name in tables.list_published("waits"):
        if found := re.search(_PARKED, name):
            if found[1] in keys:
                written.append((int(found[2]), name))
            else:
                tables.replaced.append(name)
    stale = [name for at_ms, name in sorted(written)[:RENEWED_MAX] if at_ms + FRESH_MS <= now_ms]
    tables.replaced += stale
    return stale
