"""Reads the manual's commands for a ring's maintenance, and waits for its nodes."""

from __future__ import annotations

import re
import time

from deploy.cluster.ring import Node
from tests.unit.sources import ROOT

MANUAL = (ROOT / "docs/guides/cluster.md").read_text()
WAIT_S = 120


def read_commands(heading: str, start: str = "nodetool ") -> list[list[str]]:
    """The words after `start` of each command in a section of the manual."""
    section = MANUAL.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return [found.split() for found in re.findall(f"(?:^ *|[`']){start}([^`'#\n]+)", section, re.MULTILINE)]


def wait_until_up(nodes: list[Node]) -> None:
    """Returns when each of the nodes takes exactly these to be up."""
    deadline, wanted = time.monotonic() + WAIT_S, {node.address for node in nodes}
    for node in nodes:
        while set(re.findall(r"^UN +(\S+)", status := node.run_nodetool("status"), re.MULTILINE)) != wanted:
            assert time.monotonic() < deadline, status
