"""Parses untrusted form bodies: UTF-8 only, with limits on the number of bytes and of fields.

An invalid value raises `BadInput`, which names the field. The page shows the error beside that field, and keeps
everything that was entered. `problems.py` collects the errors of several fields.
"""

from collections.abc import Callable, Mapping
from typing import Protocol
from urllib.parse import parse_qsl

from aiohttp import web

from cqs.config.units import convert_number
from cqs.errors import CqsError

FIELDS_MAX = 2_500
SMALL_BYTES_MAX = 256_000
_DIGITS_MAX = 15
_SHORT_MAX = 300


class BadInput(CqsError):
    """Raised when a form's value is invalid. The text says which and why. `problems` has the text by the name of its
    field, where "" stands for the form as a whole."""

    def __init__(self, text: str, field: str = "") -> None:
        super().__init__(text)
        self.problems = {field: text}

    @staticmethod
    def of_fields(problems: Mapping[str, str]) -> BadInput:
        error = BadInput(" ".join(problems.values()))
        error.problems = dict(problems)
        return error


class TooLarge(CqsError):
    """Raised when the form has more bytes or fields than this page accepts."""

    @classmethod
    def than(cls, bytes_max: int) -> TooLarge:
        return cls(f"This form takes at most {bytes_max:,} bytes.")


class Form:
    """Holds the fields of a form, in order; a name may occur several times."""

    def __init__(self, pairs: list[tuple[str, str]]) -> None:
        self._pairs = pairs
        self._last = dict(pairs)

    def text(self, name: str, default: str = "") -> str:
        """Returns the field's value as entered, with line ends as "\\n" only (browsers send both characters)."""
        return self._last.get(name, default).replace("\r\n", "\n")

    def word(self, name: str, default: str = "") -> str:
        """Returns the field's value without surrounding spaces."""
        return self.text(name, default).strip()

    def all(self, name: str) -> list[str]:
        """Returns every value of that name, as `text` returns it."""
        return [value.replace("\r\n", "\n") for key, value in self._pairs if key == name]

    def items(self) -> list[tuple[str, str]]:
        """Returns all names and values, as they were sent."""
        return list(self._pairs)

    def has(self, name: str) -> bool:
        return name in self._last

    def is_on(self, name: str) -> bool:
        """Returns whether a checkbox is ticked."""
        return self._last.get(name, "") not in ("", "0", "false", "off")

    def number(self, name: str, label: str, low: int, high: int, default: int | None = None, *, unit: str = "") -> int:
        """Reads the field as a whole number in a range. Raises BadInput."""
        text = self.word(name)
        if not text and default is not None:
            return default
        digits = convert_number(text, unit)
        if not (digits.isascii() and digits.isdigit() and len(digits) <= _DIGITS_MAX and low <= int(digits) <= high):
            raise BadInput(f"{label}: a whole number from {low:,} to {high:,} is needed.", name)
        return int(digits)

    def chosen(self, name: str, label: str, choices: tuple[str, ...], default: str = "") -> str:
        """Reads the field as one of the choices. Raises BadInput."""
        text = self.word(name, default)
        if text not in choices:
            raise BadInput(f"{label}: it must be one of {', '.join(choices)}.", name)
        return text

    def check_typed(self, phrase: str) -> None:
        """Raises BadInput unless the user has confirmed by typing the phrase."""
        if self.word("typed") != phrase:
            raise BadInput(f"Nothing was done: type {phrase[:200]!r} to continue.", "typed")

    def replace(self, values: Mapping[str, str]) -> Form:
        """Returns the form with these values in place of its own."""
        return Form([*(pair for pair in self._pairs if pair[0] not in values), *values.items()])

    def list_short(self) -> dict[str, str]:
        """Returns the values that are short enough for a cookie, except passwords and the fields of `ui.hidden`."""
        return {
            name: value
            for name, value in self._last.items()
            if 0 < len(value) <= _SHORT_MAX and name not in ("csrf", "back") and "password" not in name
        }


class Upload(Protocol):
    """Reads the body of a form as it arrives. It counts against the server's memory budget until `release`."""

    async def read(self) -> bytes:
        """Reads the whole body. Call it only once. Raises TooLarge, BadInput for a body that is cut off or sent too
        slowly, and ServiceUnavailable when the budget is exhausted."""

    def release(self) -> None:
        """Returns the body's memory to the budget. Idempotent."""


Receive = Callable[[web.BaseRequest, int], Upload]
"""Returns the body of a request, of at most the given number of bytes."""


async def read_form(request: web.BaseRequest, upload: Upload, bytes_max: int) -> Form:
    """Reads and parses the request's form. Raises TooLarge, BadInput, ServiceUnavailable."""
    if request.content_type != "application/x-www-form-urlencoded":
        raise BadInput("This request is not a form. Send it as application/x-www-form-urlencoded.")
    if (request.content_length or 0) > bytes_max:
        raise TooLarge.than(bytes_max)
    return parse_form(await upload.read())


def parse_form(body: bytes) -> Form:
    """Parses a URL-encoded body. Raises TooLarge for too many fields, BadInput for invalid UTF-8."""
    if body.count(b"&") >= FIELDS_MAX:
        raise TooLarge(f"A form has at most {FIELDS_MAX:,} fields.")
    try:
        return Form(parse_qsl(body.decode("ascii"), keep_blank_values=True, errors="strict"))
    except (UnicodeDecodeError, ValueError) as error:
        raise BadInput("The form is not in UTF-8.") from error
