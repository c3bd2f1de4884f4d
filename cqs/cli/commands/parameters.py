"""Kinds of arguments and options that several commands take: durations, NAME=VALUE, `file://`, and `-` for standard
input."""

import re
import sys
from collections.abc import Iterator, Sequence
from typing import Any

import click

from cqs.config import values
from cqs.config.units import convert_attributes
from cqs.errors import InvalidParameterValue
from cqs.model.options.kinds import SECONDS
from cqs.model.options.table import ATTRIBUTES
from cqs.util.json_syntax import check_policies, find_mistake
from cqs.util.text import BYTES_MAX, decode, read_all, read_bytes, read_lines

STDIN, STDIN_NAME = "-", "standard input"
ATTRIBUTE_HELP = (
    "A queue attribute, such as VisibilityTimeout=5m, Policy=file://policy.json, or Policy=- for standard input."
)
MESSAGE_BYTES_MAX = 8 << 20
"""The most that is read for one message. It leaves room for the largest in JSON's escapes, which take six bytes."""
WORDS_AHEAD = 1_000_000
_FILE = "file://"
_WORD = re.compile(r"\S+")
_DURATION = values.duration(0, sys.maxsize)
_IN_SECONDS = [name for name, one in ATTRIBUTES.items() if one.kind.unit == SECONDS]


class Seconds(click.ParamType):  # type: ignore[type-arg]  # not generic in click 8.3
    """Parses seconds, as a number or with a unit: 300, 5m. `number` says which numbers are valid."""

    name = "duration"

    def __init__(self, number: click.ParamType[Any] = click.INT) -> None:
        self._number = number

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> object:
        if isinstance(value, str) and value[-1:].isalpha():
            try:
                time_ms = _DURATION.read(value)
            except ValueError:
                self.fail(f"{value!r} is neither seconds nor a time such as 90s, 5m, 2h or 4d", param, ctx)
            assert isinstance(time_ms, int)
            value = str(time_ms / 1_000).removesuffix(".0")
        return self._number.convert(value, param, ctx)


def pairs(parameter: str, given: Sequence[str]) -> dict[str, str]:
    """Parses NAME=VALUE options; a usage error names an invalid one."""
    for text in given:
        if "=" not in text or text.startswith("="):
            raise click.UsageError(f"{parameter}: {text!r} is not NAME=VALUE")
    return dict((text.partition("=")[0], text.partition("=")[2]) for text in given)


def read_attributes(given: Sequence[str], parameter: str = "--attribute") -> dict[str, str]:
    """Parses `--attribute` options. A value `file://PATH` stands for that file's text, without its last line end."""
    return {name: _read_value(value) for name, value in pairs(parameter, given).items()}


def read_queue_attributes(given: Sequence[str]) -> dict[str, str]:
    """Parses the `--attribute` options of a queue or topic, as `read_attributes` does. Also, `-` stands for standard
    input, numbers may have a unit, and a policy that is no JSON raises InvalidParameterValue with the position."""
    attributes = read_attributes(given)
    for name, value in attributes.items():
        if value == STDIN:
            value = read_document(STDIN)
            if not value:
                raise click.UsageError(f"{name}: {STDIN_NAME} is empty; `{name}=` sets it to nothing")
        if name in _IN_SECONDS:
            value = str(Seconds(click.STRING).convert(value, click.Option(["--attribute"]), None))
        attributes[name] = _check_policy(name, value)
    return convert_attributes(attributes)


def read_policy(name: str, given: str) -> str:
    """Reads the policy for the attribute of this name, as `read_document` does. Raises InvalidParameterValue, with the
    position, if it is no JSON."""
    return _check_policy(name, read_document(given))


def _check_policy(name: str, value: str) -> str:
    try:
        check_policies({name: value})
    except ValueError as error:
        raise InvalidParameterValue(str(error)) from error
    return value


def read_document(given: str) -> str:
    """Returns the text itself, or that of `file://PATH`, or for `-` of standard input. Faulty JSON keeps the space
    before it, which counts in the position of the mistake."""
    if given != STDIN:
        return _read_value(given)
    text = read_stdin().rstrip()
    return text if text.lstrip().startswith("{") and find_mistake(text) else text.lstrip()


def read_body(given: str | None) -> str:
    """Returns the given body, or standard input for None or `-`. A body is a payload: UTF-8 stays byte for byte, with
    its byte order mark and line ends."""
    if given is not None and given != STDIN:
        return given
    return decode(read_all(sys.stdin.buffer, STDIN_NAME, MESSAGE_BYTES_MAX), STDIN_NAME, "utf-8")


def read_stdin(bytes_max: int = BYTES_MAX) -> str:
    """Returns the text of standard input. Raises OSError if it is larger than `bytes_max`."""
    return _decode_value(read_all(sys.stdin.buffer, STDIN_NAME, bytes_max), STDIN_NAME)


def read_secret() -> str:
    """Returns the first line of standard input, without its end."""
    return next(read_lines(sys.stdin.buffer, STDIN_NAME), "").rstrip("\r")


def _read_value(value: str) -> str:
    if not value.startswith(_FILE):
        return value
    try:
        path = values.with_home(value.removeprefix(_FILE))
    except ValueError as error:
        raise click.UsageError(f"{value}: {error}") from error
    return _decode_value(read_bytes(path), str(path)).removesuffix("\n")


def _decode_value(data: bytes, name: str) -> str:
    """Returns the text with LF for CRLF. A lone CR stays, since the text may become part of a message."""
    return decode(data, name).replace("\r\n", "\n")


def read_words(given: Sequence[str]) -> Iterator[str]:
    """Yields the given ids or handles; `-` stands for those on standard input, separated by spaces or lines. It reads
    up to WORDS_AHEAD or BYTES_MAX ahead, so that the command that lists them has usually ended before one is used."""
    words, size = [word for word in given if word != STDIN], 0
    for line in read_lines(sys.stdin.buffer, STDIN_NAME) if STDIN in given else ():
        size += len(line)
        for found in _WORD.finditer(line):
            if len(words) >= WORDS_AHEAD or size > BYTES_MAX:
                yield from words
                words, size = [], 0
            words.append(found[0])
    yield from words
