"""Tables of results as Markdown, and the line below each that says where its figures come from."""

import textwrap
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from benchmarks import results, table
from benchmarks.table import Row


def format_rows(rows: Sequence[Row], rule: str = "--:") -> str:
    """Returns a table with the titles of the first row. `rule` aligns all columns but the first."""
    texts = ([cell if isinstance(cell, str) else f"{cell:,}" for cell in row.values()] for row in rows)
    head = list(rows[0])
    return "\n".join(f"|{'|'.join(line)}|" for line in (head, ["---", *[rule] * (len(head) - 1)], *texts))


def format_run(rows: Sequence[Row], name: str, folder: Path) -> str:
    """Returns a table, and the line that cites the stored run which it shows."""
    return f"{format_rows(rows)}\n\n{cite([table.locate(name, folder)])}"


def format_list(items: Iterable[str]) -> str:
    """Returns a bulleted list, wrapped at the manual's width."""
    return "\n".join(wrap(f"- {item}", indent="  ") for item in items)


def wrap(text: str, indent: str = "") -> str:
    """Returns a paragraph, wrapped at the manual's width. All lines but the first begin with `indent`."""
    return textwrap.fill(text, 120, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def cite(paths: Iterable[Path]) -> str:
    """Names the version and the machine of these results. If they differ, it says which runs had which."""
    runs: dict[str, list[str]] = {}
    for path in dict.fromkeys(paths):
        runs.setdefault(_describe(results.read_machine(path)), []).append(f"`{path.stem}`")
    return "(" + "; ".join(f"{', '.join(names)}: {source}" for source, names in runs.items()) + ")"


def describe_processor(machine: Mapping[str, str]) -> str:
    """Returns a text such as "2 cores of AMD EPYC"."""
    processor = machine.get("processor", "unknown").replace("(R)", "").replace(" Processor", "")
    return f"{machine.get('cores', 'unknown')} cores of {processor}"


def _describe(machine: Mapping[str, str]) -> str:
    version, python = (machine.get(key, "unknown") for key in ("version", "python"))
    others = f", {machine['others']}" if "others" in machine else ""
    windows = f", in {machine['windows']}" if "windows" in machine else ""
    return f"CQS {version}, Python {python}{others}, on {describe_processor(machine)}{windows}"
