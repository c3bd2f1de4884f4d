"""Finds the mistake in JSON that a user wrote. The API's errors are AWS's, which give no position."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping

from cqs.util.text import normalize_line_ends

_STRING_OR_CONSTANT = re.compile(r'"(?:[^"\\]|\\.)*"|(NaN|-?Infinity)')
_CAUSES = {
    "\xa0": "a no-break space",
    **dict.fromkeys("/#", "JSON has no comments"),
    **dict.fromkeys("'\u2018\u2019\u201c\u201d\u201e", 'JSON needs straight double quotes (")'),
}
_SPACE = " \t\n"


def find_mistake(text: str) -> str:
    """Returns the first mistake, as "line 2, column 7: …", counted in characters from 1; "" if there is none, or if the
    text is too deep to tell. Repeats nothing of the text."""
    text = normalize_line_ends(text)
    if not (found := _locate(text)):
        return ""
    offset, cause = found
    line, column = text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset)
    return f"line {line}, column {column}: {cause}"


def find_mistake_in_line(text: str) -> str:
    """Returns the first mistake in a single line of JSON as "column 7: …", and is otherwise like `find_mistake`."""
    found = _locate(text)
    return f"column {found[0] + 1}: {found[1]}" if found else ""


def check_policies(attributes: Mapping[str, str]) -> None:
    """Raises ValueError for the first attribute of a queue, topic or subscription that must be JSON and is not. These
    are named …Policy; an empty one removes the policy."""
    for name, value in attributes.items():
        if name.endswith("Policy") and value and (mistake := find_mistake(value)):
            raise ValueError(f"{name} is not valid JSON: {mistake}")


def _locate(text: str) -> tuple[int, str] | None:
    """Returns the offset and the cause of the first mistake, which are the same in every version of Python."""
    try:
        json.loads(text, parse_int=str)
    except RecursionError:
        return None
    except json.JSONDecodeError as error:
        before, rest = text[: error.pos].rstrip(_SPACE), text[error.pos :]
        if error.msg.startswith("Illegal trailing comma"):
            return error.pos, "remove the trailing comma"
        if before.endswith(",") and rest.startswith(("]", "}")):
            return len(before) - 1, "remove the trailing comma"
        if not rest:
            return len(before), "it ends too early"
        cause = error.msg.removesuffix(" at").removesuffix(" starting")
        return error.pos, _CAUSES.get(rest[0], cause[0].lower() + cause[1:])
    constants = (match for match in _STRING_OR_CONSTANT.finditer(text) if match[1])
    return next(((match.start(), "JSON has no NaN and no infinity") for match in constants), None)
