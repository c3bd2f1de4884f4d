"""Gives the results of a replay the recorded names of its queues and topics."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import fields, is_dataclass, replace
from typing import Any, TypeVar

import msgspec

from spark_jobs.replay.plan import Plan

T = TypeVar("T")


def list_names(plan: Plan) -> dict[str, str]:
    """The recorded names by the replay's. One that several accounts have begins with its account."""
    names = {queue.name: key for key, queue in plan.queues.items()}
    names |= {one.arn.rpartition(":")[2]: "/".join(arn.split(":")[-2:]) for arn, one in plan.topics.items() if one.arn}
    uses = Counter(key.partition("/")[2] for key in set(names.values()))
    return {own: short if uses[short := key.partition("/")[2]] == 1 else key for own, key in names.items()}


def rename(results: T, run: str, names: Mapping[str, str]) -> T:
    """A copy of nested dataclasses, dicts and lists in whose texts the names are replaced."""
    pattern = re.compile(rf"{re.escape(run)}-t?[0-9]+(\.fifo)?")

    def visit(value: Any) -> Any:
        if type(value) is str:
            return pattern.sub(lambda found: names.get(found[0], found[0]), value)
        if type(value) in (list, tuple):
            return type(value)(map(visit, value))
        if isinstance(value, dict):
            return {key: visit(inner) for key, inner in value.items()}
        if is_dataclass(value) and not isinstance(value, type):
            return replace(value, **{one.name: visit(getattr(value, one.name)) for one in fields(value)})
        if isinstance(value, msgspec.Struct):
            return type(value)(**visit(msgspec.structs.asdict(value)))
        return value

    renamed: T = visit(results)
    return renamed
