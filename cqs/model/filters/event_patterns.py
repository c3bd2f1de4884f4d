"""Parses and matches EventBridge's event patterns, with which a Lambda trigger filters messages. They look like SNS's
filter policies, but have none of their limits, and round no number.

A pattern stands for rules, one for each choice among its `$or`s. A rule gives conditions for fields, which are named by
their dotted paths. The fields that satisfy a rule must not come from different elements of one array.
"""

import json
import math
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from ipaddress import IPv6Address
from typing import Any

from cqs.model.filters import conditions, documents
from cqs.model.filters.conditions import ABSENT, Condition
from cqs.model.filters.documents import Scalar

RULES_MAX = 1_000
"""The most rules that one pattern may stand for."""
STEPS_MAX = 2_000_000
"""The most steps that matching one rule may take."""

Rule = dict[str, Sequence[Condition]]
_Place = tuple[tuple[int, int], ...]
"""The arrays around a scalar, each as its identity and the element's index."""


class TooComplex(Exception):
    """Raised when a rule takes more than STEPS_MAX steps, so it is not known whether the event matches."""


class _Object(dict[str, Any]):
    """Holds a JSON object. `pairs` has each value of a key that is written twice."""

    __slots__ = ("pairs",)

    def __init__(self, pairs: list[tuple[str, Any]]) -> None:
        super().__init__(pairs)
        self.pairs = pairs


def decode(text: str) -> object:
    """Parses JSON, and keeps every value of a repeated key. Raises ValueError if it is no JSON, or RecursionError."""
    return json.loads(text, object_pairs_hook=_Object, parse_int=lambda one: int(one) if len(one) < 300 else float(one))


def parse(text: str) -> list[Rule]:
    """Parses a pattern into rules, of which an event must match one. `{}` matches everything. Raises ValueError with
    the reason."""
    if not isinstance(checked := documents.decode(text), dict):
        raise ValueError("a pattern must be a JSON object")
    return _extend([{}], decode(text), "") if checked else [{}]


def _extend(rules: list[Rule], members: Any, prefix: str) -> list[Rule]:
    """Returns the rules with the conditions of this object added. A field's later conditions replace its earlier
    ones."""
    if not members:
        raise ValueError("Empty objects are not allowed")
    for key, value in members.pairs:
        if isinstance(value, dict):
            rules = _extend(rules, value, f"{prefix}{key}.")
        elif not isinstance(value, list):
            raise ValueError(f'"{key}" must be an object or an array')
        elif not value:
            raise ValueError("Empty arrays are not allowed")
        elif key == "$or" and len(value) > 1 and all(map(conditions.is_alternative, value)):
            before, rules = rules, []
            for one in value:
                rules += _extend(before, one, prefix)
                if len(rules) > RULES_MAX:
                    raise ValueError(f"its alternatives have more than {RULES_MAX} combinations")
        else:
            leaf = [_parse_condition(one) for one in value]
            rules = [{**rule, prefix + key: leaf} for rule in rules]
    return rules


def _parse_condition(element: object) -> Condition:
    if isinstance(element, str):
        with suppress(ValueError):  # An address matches however it is written.
            return conditions.OPERATORS["cidr"](f"{IPv6Address(element)}/128")
    return conditions.parse(element, _OPERATORS)


def _parse_any_case(operand: object, part: str = "") -> Condition:
    """Parses the operand of `equals-ignore-case`. Each character may be in either case, also one that then becomes two.
    `part` is "prefix" or "suffix"."""
    text = conditions.check_text("equals-ignore-case", operand)
    step = -1 if part == "suffix" else 1
    choices = ("|".join(re.escape(one[::step]) for one in {char, char.lower(), char.upper()}) for char in text[::step])
    compiled = re.compile("".join(f"(?:{one})" for one in choices))
    match = compiled.match if part else compiled.fullmatch
    return Condition(lambda value: isinstance(value, str) and bool(match(value[::step])))


def _parse_end(part: str, operand: object) -> Condition:
    if isinstance(operand, dict) and operand.keys() == {"equals-ignore-case"}:
        return _parse_any_case(operand["equals-ignore-case"], part)
    return conditions.OPERATORS[part](operand)


def _parse_numeric(operand: object) -> Condition:
    bounds = conditions.read_bounds(operand, math.inf, lambda number: number)
    return Condition(lambda value: conditions.is_number(value) and all(holds(value, bound) for holds, bound in bounds))


_OPERATORS: conditions.Operators = {
    "exactly": lambda operand: conditions.parse(conditions.check_text("exactly", operand)),
    "prefix": partial(_parse_end, "prefix"),
    "suffix": partial(_parse_end, "suffix"),
    "equals-ignore-case": _parse_any_case,
    "exists": conditions.OPERATORS["exists"],
    "cidr": conditions.OPERATORS["cidr"],
    "wildcard": partial(conditions.parse_wildcard, stars_max=math.inf),
    "numeric": _parse_numeric,
    "anything-but": lambda operand: conditions.parse_anything_but(operand, _OPERATORS),
}


@dataclass(slots=True)
class _Field:
    """Holds the scalars of one name: those that are here, and those in the elements of arrays."""

    scalars: list[Scalar] = field(default_factory=list)
    arrays: dict[int, dict[int, _Field]] = field(default_factory=dict)

    def find(self, chosen: Mapping[int, int], place: _Place = ()) -> Iterator[tuple[Scalar, _Place]]:
        """Yields the scalars with their places. Of an array in `chosen`, only those in its chosen element."""
        for scalar in self.scalars:
            yield scalar, place
        for array, elements in self.arrays.items():
            for index in (chosen[array],) if array in chosen else elements:
                if index in elements:
                    yield from elements[index].find(chosen, (*place, (array, index)))


class Event:
    """Holds the fields of a JSON object that some rules name. Raises RecursionError."""

    def __init__(self, members: Mapping[str, object], rules: Sequence[Rule]) -> None:
        self._fields = {name: _Field() for rule in rules for name in rule}
        self._arrays: dict[str, set[int]] = {name: set() for name in self._fields}
        self._paths = {name.rsplit(".", cut)[0] for name in self._fields for cut in range(name.count(".") + 1)}
        for key, value in members.items():
            self._add(key, value, ())

    def _add(self, name: str, value: Any, place: _Place) -> None:
        if name not in self._paths:
            return
        if isinstance(value, dict):
            for key, one in value.pairs if isinstance(value, _Object) else value.items():
                self._add(f"{name}.{key}", one, place)
        elif isinstance(value, list):
            for index, one in enumerate(value):
                self._add(name, one, (*place, (id(value), index)) if isinstance(one, dict | list) else place)
        elif here := self._fields.get(name):
            for array, index in place:
                self._arrays[name].add(array)
                here = here.arrays.setdefault(array, {}).setdefault(index, _Field())
            here.scalars.append(value)

    def matches(self, rule: Rule) -> bool:
        """Returns whether the event satisfies the rule. Raises TooComplex or RecursionError. Like AWS, it takes the
        fields in the order of their names, so a field must be absent from all elements of an array unless an earlier
        field has chosen one."""
        names, steps = sorted(rule), 0
        choices: set[frozenset[tuple[int, int]]] = {frozenset()}
        for at, name in enumerate(names):
            needed = set[int]().union(*(self._arrays[later] for later in names[at + 1 :]))
            before, choices = choices, set()
            for chosen in before:
                found = list(self._fields[name].find(dict(chosen)))
                if (steps := steps + 1 + len(found)) > STEPS_MAX:
                    raise TooComplex
                places = {place for scalar, place in found if any(one.test(scalar) for one in rule[name])}
                if not found and any(one is ABSENT for one in rule[name]):
                    places = {()}
                choices.update(frozenset(one for one in (*chosen, *place) if one[0] in needed) for place in places)
            if not choices:
                return False
        return True
