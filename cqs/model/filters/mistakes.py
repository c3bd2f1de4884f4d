"""Says where a filter policy is wrong, in the words of the JSON parser that SNS uses."""

import json
import re
from collections.abc import Callable
from functools import partial
from typing import Any

QUOTED_MAX = 500
"""The most characters of a policy that an error quotes."""
PLACE = "\n at [Source: "
"""Begins the line that says where a mistake is."""
_WORD = re.compile(r"[^\W\d]\w{0,99}")
_write = partial(json.dumps, separators=(",", ":"), ensure_ascii=False)

Path = tuple[str | int, ...]


class Mistake(ValueError):
    """Raised for a value that a policy must not have. `path` leads to the value. `is_read` says that SNS notices the
    mistake at the value's end, and not at its start."""

    def __init__(self, reason: str, *path: str | int, is_read: bool = False) -> None:
        super().__init__(reason)
        self.path, self.is_read = path, is_read

    def locate(self, policy: object) -> str:
        """Returns the line that follows the reason: the policy without spaces, and the column of the mistake."""
        value: Any = policy
        column = 1
        for step in self.path:
            if isinstance(value, dict):
                before = list(value.items())[: list(value).index(step)]
                column += len(_write(dict([*before, (step, 0)]))) - len("0}")
            else:
                column += len(_write([*value[:step], 0])) - len("0]")
            value = value[step]
        is_begun = isinstance(value, str | list | dict) and not self.is_read
        column += 1 if is_begun else len(_write(value))
        text = _write(policy)
        rest = f"[truncated {len(text) - QUOTED_MAX} chars]" if len(text) > QUOTED_MAX else ""
        return f'{PLACE}(String)"{text[:QUOTED_MAX]}"{rest}; line: 1, column: {column}]'


def parse_at[T](path: Path, parse: Callable[[Any], T], value: object) -> T:
    """Parses the value that is at the path. A Mistake in the value gets that path before its own."""
    try:
        return parse(value)
    except Mistake as mistake:
        mistake.path = (*path, *mistake.path)
        raise


def describe_word(text: str) -> str:
    """Returns what SNS adds about a text that is no JSON because of a word without quotes, or "" for other texts."""
    try:
        json.loads(text, parse_int=str)
    except json.JSONDecodeError as error:
        if error.msg == "Expecting value" and (word := _WORD.match(text, error.pos)):
            return (
                f" Unrecognized token '{word[0]}': was expecting (JSON String, Number, Array, Object or token 'null', "
                f"'true' or 'false'){PLACE}REDACTED (`StreamReadFeature.INCLUDE_SOURCE_IN_LOCATION` disabled); "
                f"line: {error.lineno}, column: {error.colno}]"
            )
    except RecursionError:
        pass
    return ""
