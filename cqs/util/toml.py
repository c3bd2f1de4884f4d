"""Parses the TOML that users write."""

from __future__ import annotations

import re
import tomllib
from typing import Any

from cqs.util.nesting import TOO_DEEP, is_deeper
from cqs.util.text import normalize_line_ends

_LINE = re.compile(r"\(at line (\d+),")
_UNQUOTED = re.compile(r"\s*([\w-]+)\s*=\s*[^\s\"'\[{=#]")


def parse_toml(text: str) -> dict[str, Any]:
    """Parses a TOML document with any kind of line ends. Raises ValueError with the place, and with the cause if it is
    a usual one. The error repeats no value, which may be a secret."""
    text = normalize_line_ends(text)
    try:
        table = tomllib.loads(text)
    except RecursionError as error:
        raise ValueError(TOO_DEEP) from error
    except tomllib.TOMLDecodeError as error:
        place = _LINE.search(str(error))
        line = text.split("\n")[int(place[1]) - 1 if place else -1]
        if "\xa0" in line:
            raise ValueError(f"{error}; the line has a no-break space") from error
        unquoted = _UNQUOTED.match(line)
        if unquoted and str(error).startswith(("Invalid value", "Expected newline")):
            raise ValueError(f'{error}; put the value of {unquoted[1]} in quotes ("...")') from error
        raise
    if is_deeper(table):  # Dotted keys nest without the parser's recursion.
        raise ValueError(TOO_DEEP)
    return table
