"""The filter of dead letters, which their list, their download, and the count and the task of a redrive share.

In a URL or a form, a field that is empty or absent matches any dead letter. `without=from` selects those that were sent
directly, and `without=error` those that report no error; `without=from,error` asks for both.
"""

from collections.abc import Callable
from datetime import UTC

from msgspec.structs import asdict, replace

from cqs.model.letter_kind import Kind
from cqs.model.message_filter import Filter
from cqs.util.moment import write_moment

from .filter import parse_filter
from .parse import BadInput

_MAY_BE_EMPTY = ("from", "error")
_NONE = {"from": "sent directly", "error": "without an error"}
_LABELS = {"text": "search", "shape": "like"}
_SHARED = ("text", "attribute", "since", "until")


class LetterFilter(Filter, frozen=True, kw_only=True):
    """Writes a filter of dead letters as the fields of a form, and in words."""

    @property
    def is_filtering(self) -> bool:
        return self != LetterFilter()

    def select_kind(self, kind: Kind) -> LetterFilter:
        """Returns the filter of all dead letters of this kind in the same range of times."""
        return LetterFilter(**asdict(kind), since_ms=self.since_ms, until_ms=self.until_ms)

    def to_filter(self) -> Filter:
        """Returns the same conditions as a move task stores them."""
        return Filter(**asdict(self))

    def write(self) -> dict[str, str]:
        """Returns the fields from which `read_letter_filter` makes this filter again, also at a later time."""
        return _write(self._by_field())

    def describe(self) -> list[tuple[str, dict[str, str]]]:
        """Returns each condition in words, with the fields of the filter that lacks it."""
        values = self._by_field()
        return [
            (f"{_LABELS.get(name, name)} {value}" if value else _NONE[name], _write(values | {name: None}))
            for name, value in values.items()
            if value is not None
        ]

    def _by_field(self) -> dict[str, str | None]:
        attribute = self.attribute if self.attribute_value is None else f"{self.attribute}={self.attribute_value}"
        since, until = (None if ms is None else write_moment(ms, UTC) for ms in (self.since_ms, self.until_ms))
        kind = {"from": self.source, "shape": self.shape, "error": self.error}
        return {"text": self.search, **kind, "attribute": attribute, "since": since, "until": until}


def read_letter_filter(read: Callable[[str], str], now_ms: int) -> LetterFilter:
    """Returns the filter whose fields `read` returns by name. Raises BadInput for a field that sets no condition, since
    a redrive would then move too much, and as `parse_filter`."""
    empty = read("without").split(",") if read("without") else []
    if any(name not in _MAY_BE_EMPTY or read(name) for name in empty):
        raise BadInput("without: it must be from, error or from,error, and the fields that it names must be empty.")
    shared = {name: read(name) for name in _SHARED}
    wanted = LetterFilter(**asdict(parse_filter(shared, now_ms)))
    source, shape, error = ("" if name in empty else read(name) or None for name in ("from", "shape", "error"))
    return replace(wanted, source=source and (source.strip() or None), shape=shape, error=error)


def _write(values: dict[str, str | None]) -> dict[str, str]:
    without = ",".join(name for name in _MAY_BE_EMPTY if values[name] == "")
    return {name: value or "" for name, value in values.items()} | {"without": without}
