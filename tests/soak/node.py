"""`python -m tests.soak.node` is the `cqs` command, and counts the rows that Cassandra's driver hands to it. The count
is in a mapped file in its `--data-dir`, so that it can be read while the process is paused."""

from __future__ import annotations

import mmap
import runpy
import sys
from pathlib import Path

import cassandra.query

_FILE, _BYTES = "rows-read", 8


def read_row_count(folder: Path) -> int:
    return int.from_bytes((folder / _FILE).read_bytes(), sys.byteorder)


def _count_rows(folder: Path) -> None:
    (folder / _FILE).write_bytes(bytes(_BYTES))
    with (folder / _FILE).open("r+b") as file:
        count = memoryview(mmap.mmap(file.fileno(), _BYTES)).cast("Q")

    def count_tuples(names: list[str], rows: list[tuple]) -> list[tuple]:
        count[0] += len(rows)
        return rows

    cassandra.query.tuple_factory = count_tuples


if __name__ == "__main__":
    _count_rows(Path(sys.argv[sys.argv.index("--data-dir") + 1]))
    runpy.run_module("cqs", run_name="__main__")
