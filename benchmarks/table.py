"""The result of a small benchmark: rows of figures, and how they were measured."""

import argparse
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

import msgspec

from benchmarks import results
from cqs.util.plural import counted

Row = dict[str, str | int | float]
"""Figures by their column's title."""


class Table(msgspec.Struct, frozen=True):
    """A results file. `load_average` is the machine's in the last minute of the run, the benchmark included."""

    command: str
    machine: dict[str, str]
    load_average: float
    rows: list[Row]


def build_parser(name: str, description: str | None) -> argparse.ArgumentParser:
    """Returns a parser with the flag that `save` needs. `name` is the module's, below `benchmarks`. The commit is
    noted now, since the tree may move on during a long run."""
    parser = argparse.ArgumentParser(
        f"python -m benchmarks.{name}", None, description, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--output", type=Path, default=locate(name))
    parser.set_defaults(machine=results.machine())
    return parser


def take_medians(rounds: Sequence[Mapping[str, float]]) -> Row:
    """Returns the median of each figure. Milliseconds keep a decimal place, and the others are whole numbers."""
    medians = {title: median(one[title] for one in rounds) for title in rounds[0]}
    return {title: round(one, 1) if title.endswith("ms") else round(one) for title, one in medians.items()}


def describe_rounds(rounds: int, seconds: float) -> str:
    return f"{counted(rounds, 'round')} of {seconds:g} s"


def save(parser: argparse.ArgumentParser, rows: list[Row], others: str = "", windows: str = "") -> None:
    """Prints the rows, and writes them to the file of `--output`. `others` names the versions of other programs, and
    `windows` says for how long each figure was measured."""
    for row in rows:
        print("; ".join(f"{title}: {value}" for title, value in row.items()))
    machine = parser.get_default("machine") | {
        key: text for key, text in {"others": others, "windows": windows}.items() if text
    }
    table = Table(" ".join([parser.prog, *sys.argv[1:]]), machine, round(os.getloadavg()[0], 1), rows)
    parser.parse_args().output.write_bytes(msgspec.json.format(msgspec.json.encode(table), indent=1) + b"\n")


def load(name: str, folder: Path = results.FOLDER) -> Table:
    """Returns the stored result of that benchmark."""
    return msgspec.json.decode(locate(name, folder).read_bytes(), type=Table)


def locate(name: str, folder: Path = results.FOLDER) -> Path:
    return folder / f"{name.replace('.', '-').replace('_', '-')}.json"
