"""Parses a template's JSON or YAML into one form: `!Sub x` becomes `{"Fn::Sub": "x"}`, and all keys are text."""

from __future__ import annotations

import json
import re
from collections import Counter
from typing import Any

import yaml

_TAG = "tag:yaml.org,2002:"


class _Decimal(float):
    """A number in a filter, but `1.10` in a tag or a name."""

    def __init__(self, written: str) -> None:
        self._written = written

    def __str__(self) -> str:
        return self._written


class _Loader(yaml.SafeLoader):  # type: ignore[misc]
    """Keeps as text a date, such as a policy's version, and digits that a number would lose, such as an account's."""

    def construct_number(self, node: yaml.ScalarNode) -> object:
        if re.fullmatch(r"0|-?[1-9][0-9]*", node.value):
            return int(node.value)
        return _Decimal(node.value) if re.fullmatch(r"-?[0-9]*\.[0-9]+([eE][-+][0-9]+)?", node.value) else node.value

    def construct_names(self, node: yaml.MappingNode) -> dict[str, Any]:
        for key, _ in node.value:
            if not isinstance(key, yaml.ScalarNode):
                raise ValueError(f"line {key.start_mark.line + 1}: a key must be a single value")
        _check_distinct([key.value for key, _ in node.value if key.value != "<<"], f"line {node.start_mark.line + 1}: ")
        self.flatten_mapping(node)
        return {key.value: self.construct_object(value, deep=True) for key, value in node.value}

    def construct_call(self, name: str, node: yaml.Node) -> dict[str, Any]:
        if isinstance(node, yaml.MappingNode):
            argument: object = self.construct_names(node)
        else:
            argument = node.value if isinstance(node, yaml.ScalarNode) else self.construct_sequence(node, deep=True)
        return {name if name in ("Ref", "Condition") else f"Fn::{name}": argument}


_Loader.add_constructor(f"{_TAG}int", _Loader.construct_number)
_Loader.add_constructor(f"{_TAG}float", _Loader.construct_number)
_Loader.add_constructor(f"{_TAG}timestamp", _Loader.construct_scalar)
_Loader.add_constructor(f"{_TAG}value", _Loader.construct_scalar)  # the = of a numeric filter
_Loader.add_constructor(f"{_TAG}map", _Loader.construct_names)
_Loader.add_multi_constructor("!", _Loader.construct_call)


def parse(text: str) -> object:
    """Raises ValueError, with the line where it is known."""
    try:
        if re.match(r'\s*\{\s*"', text):
            return json.loads(text, object_pairs_hook=_to_object, parse_float=_Decimal)
        return yaml.load(text, _Loader)
    except (yaml.YAMLError, RecursionError) as error:
        raise ValueError(describe_mistake(error)) from error


def describe_mistake(error: Exception) -> str:
    """An error of the YAML parser, on one line."""
    return " ".join(re.sub(r'in "<unicode string>",|:\n.*\n *\^', "", str(error)).split())


def _to_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    _check_distinct([key for key, _ in pairs], "")
    return dict(pairs)


def _check_distinct(keys: list[str], place: str) -> None:
    """The parsers would keep the last one, and so lose a queue that was copied and not renamed."""
    for key, count in Counter(keys).items():
        if count > 1:
            raise ValueError(f"{place}{key} is written twice")
