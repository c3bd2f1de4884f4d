"""Finds all wrong fields of a form at once, and words the service's errors for people.

    with Problems() as problems:                      # raises one BadInput at its end, if anything was wrong
        with problems.check("name"):                  # an error in here belongs to that field, and the checks go on
            queue_rules.check_name(name, is_fifo=False)
        if is_taken:
            problems.add("name", "This name is taken.")
    with blame("address"):                            # for a call that also acts: an error stops the action
        await add_server(cluster, address)

The field macros of `ui.html` show each problem beside its field; see `render.refusal`.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Self

from cqs import errors
from cqs.model.filters import mistakes
from cqs.model.options.tag_names import PREFIX

from .parse import BadInput

_OF_INPUT = (
    errors.IdentityError,
    errors.InvalidAttributeName,
    errors.InvalidAttributeValue,
    errors.InvalidMessageContents,
    errors.InvalidParameter,
    errors.InvalidParameterValue,
    errors.MissingParameter,
    errors.OverLimit,
    errors.UnreadableText,
)
_API_WORDING = re.compile(
    r"Value .* for parameter (?P<parameter>\S+) is invalid\. Reason: "
    r"|(Invalid value for the parameter \w+|One or more parameters are invalid)\. Reason: "
    r"|(Invalid parameter: |\w+ Reason: |(Filter|Delivery|Redrive)Policy: |Topic Name: |AttributeName: )+",
    re.DOTALL,
)
_BAD_CHARACTER = "The text has a character that a message can't have, such as a control character."


class Problems:
    """Collects what is wrong with a form: the first problem of each field. As a context manager, it raises them as one
    BadInput at its end."""

    def __init__(self) -> None:
        self._texts: dict[str, str] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, BadInput):
            self._texts = error.problems | self._texts
        if self._texts and (error is None or isinstance(error, BadInput)):
            raise BadInput.of_fields(self._texts) from None

    def __contains__(self, field: str) -> bool:
        return field in self._texts

    def add(self, field: str, text: str) -> None:
        self._texts.setdefault(field, text)

    @contextmanager
    def check(self, field: str = "") -> Iterator[None]:
        """Ends the block at bad input, and notes that as a problem of this field, unless the error names its own."""
        try:
            with blame(field):
                yield
        except BadInput as error:
            for name, text in error.problems.items():
                self.add(name, text)


@contextmanager
def blame(field: str, *kinds: type[errors.CqsError]) -> Iterator[None]:
    """Turns an error about input, or only one of the given kinds, into BadInput for this field. An error that names its
    own field keeps it."""
    blamed = kinds or _OF_INPUT
    try:
        yield
    except BadInput as error:
        if "" in error.problems and not kinds:
            error.problems.setdefault(field, error.problems.pop(""))
        raise
    except blamed as error:
        raise BadInput(explain(error), field) from error


def reword(error: errors.CqsError) -> errors.CqsError:
    """Returns an error that was blamed on no field, in plain words if it has the API's wording."""
    return BadInput(explain(error, is_named=True)) if _API_WORDING.match(str(error)) else error


def explain(error: errors.CqsError, *, is_named: bool = False) -> str:
    """Returns the error as a sentence, without the name of the API's parameter and the raw value that it repeats. The
    name stays if `is_named`, and for a tag, since one field holds all tags."""
    text = _BAD_CHARACTER if isinstance(error, errors.InvalidMessageContents) else str(error).strip()
    text = text.partition(mistakes.PLACE)[0]
    found = _API_WORDING.match(text)
    text = text[found.end() :] if found else text
    text = text if text.startswith(PREFIX) else text[:1].upper() + text[1:]  # A tag keeps its spelling.
    text += "" if text.endswith(".") else "."
    parameter = found and found["parameter"]
    return f"{parameter}: {text}" if parameter and (is_named or parameter.startswith("cqs")) else text
