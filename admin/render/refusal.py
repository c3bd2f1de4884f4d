"""Tells the field macros of `ui.html` why the page's form was refused.

The macros are compiled once and do not see a page's values, so they find the refusal in a context variable. That way a
template passes them nothing, and no field can be forgotten.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field


@dataclass(slots=True)
class Refusal:
    """Holds what a page shows of a refused form. It is empty for any other page, and serves one rendering."""

    problems: Mapping[str, str] = field(default_factory=dict)
    """What is wrong, by the name of the field. The name "" stands for the form as a whole."""
    typed: Mapping[str, str] = field(default_factory=dict)
    """What was entered, if the page does not know that itself because a redirect led to it."""
    address: str = ""
    """The URL of the form's page, if this page is the answer to a POST. A reload then asks for that URL."""
    _is_focus_taken: bool = False

    def take_focus(self) -> bool:
        """Returns True for the first wrong field of the page, and then False."""
        is_first, self._is_focus_taken = not self._is_focus_taken, True
        return is_first


_current = ContextVar[Refusal]("refusal")


def get_refusal() -> Refusal:
    return _current.get(None) or Refusal()


@contextmanager
def showing(refusal: Refusal) -> Iterator[None]:
    """Makes the templates that are rendered in the block show this refusal."""
    with _current.set(refusal):
        yield
