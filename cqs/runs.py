"""Runs of servers, as the store and the journals keep them: a JSON array. Fields may be added.

`cqs.node.runs` keeps the record, and `spark_jobs.journal.runs` compares it with the journals.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec


class Run(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """A run is the time for which one process served: from its start, or for one term of a pair."""

    id: str
    node: str
    """Its name in the journal if it keeps one, else among the servers; "" = unknown."""
    began_ms: int
    ended_ms: int = 0
    """It has done nothing since; 0 = it may be running. Taken back if a node that seemed dead returns."""
    noted_ms: int = 0
    """When this entry was written. It rises with each change."""
    is_stopped: bool = False
    """It stopped in order, and said so itself."""
    is_off: bool = False
    """It said that it keeps no journal."""
    is_observed: bool = False
    """Only another server has reported it, as happens to those of older versions."""
    term: int = 0
    """In a pair, the number of its term."""


def encode_runs(runs: Iterable[Run]) -> str:
    """Returns the text of the runs; "" for none."""
    listed = list(runs)
    return msgspec.json.encode(listed).decode() if listed else ""


def decode_runs(text: str) -> list[Run]:
    """Parses the text that `encode_runs` returns. Raises msgspec.DecodeError."""
    return msgspec.json.decode(text, type=list[Run]) if text else []


def keep_latest(runs: Iterable[Run]) -> dict[str, Run]:
    """Returns the latest entry of each run, by id."""
    return {run.id: run for run in sorted(runs, key=lambda run: (run.noted_ms, not run.ended_ms, run.ended_ms))}
