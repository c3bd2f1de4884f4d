"""Finds what the user changed in a form, so that saving it changes nothing else.

A form carries the values that it first showed, in a hidden field. Each value is then known three times:

    shown   entered   now    saved
    a       a         any    nothing: what others did in the meantime stays
    a       b         a      b
    a       b         b      nothing
    a       b         c      nothing yet: the form comes back with b, and says that the value is now c
"""

import json
from collections.abc import Collection, Mapping

import msgspec

from .parse import BadInput, Form

_VALUE_SHOWN_MAX = 2_000


class Conflict(BadInput):
    """Raised when the user has edited values that somebody else has changed too. `fields` bring the refused form up to
    date without touching the user's edits, so that saving it again applies them to the present state."""

    def __init__(self, what: str, clashing: Collection[str], edited: Collection[str], now: Mapping[str, str]) -> None:
        problems = {name: _describe_clash(what, now.get(name, "")) for name in clashing}
        super().__init__(" ".join(problems.values()))
        self.problems = problems
        self.fields = {name: value for name, value in now.items() if name not in edited} | write_shown(now)


def _describe_clash(what: str, value: str) -> str:
    shown = value if len(value) <= _VALUE_SHOWN_MAX else f"{value[:_VALUE_SHOWN_MAX]}…"
    return (
        f"Somebody else has changed {what} meanwhile, and this field is now {f'“{shown}”' if value else 'empty'}. "
        "Save again to replace that with what you entered."
    )


def write_shown(values: Mapping[str, str]) -> dict[str, str]:
    """Returns the hidden field of a form with these values, which must be texts that a browser returns as they are."""
    return {"shown": json.dumps(dict(values))}


def keep_shown(form: Form) -> dict[str, str]:
    """Returns the hidden field for showing a refused form again."""
    return {"shown": form.text("shown")} if form.has("shown") else {}


def read_shown(form: Form, now: Mapping[str, str]) -> dict[str, str]:
    """Returns the values that the form showed, for the fields of `now`. A form that does not say is taken to have shown
    the present ones. Raises BadInput."""
    try:
        shown = msgspec.json.decode(form.text("shown", "{}"), type=dict[str, str])
    except ValueError as error:
        raise BadInput("The form is damaged. Open its page again.") from error
    return {name: shown.get(name, value) for name, value in now.items()}


def find_edits(shown: Mapping[str, str], entered: Mapping[str, str], now: Mapping[str, str], what: str) -> list[str]:
    """Returns the names whose values are to be saved, or removed if they were not entered. Raises Conflict if somebody
    else has changed one of them too. `what` names the edited thing in that error, such as "this queue"."""
    edited, clashing = compare(shown, entered, now)
    if clashing:
        raise Conflict(what, clashing, edited, now)
    return edited


def compare(
    shown: Mapping[str, str], entered: Mapping[str, str], now: Mapping[str, str]
) -> tuple[list[str], list[str]]:
    """Returns the names that the user has edited, and those of them that somebody else has changed too."""
    edited = [name for name in {**shown, **entered} if entered.get(name) not in (shown.get(name), now.get(name))]
    return edited, [name for name in edited if now.get(name) != shown.get(name)]


def read_edit(form: Form, name: str, now: str, what: str) -> str | None:
    """Returns the new value of a form with one field, or None if there is nothing to save. Raises BadInput for a
    damaged form or a conflicting change."""
    entered = form.word(name)
    return entered if find_edits(read_shown(form, {name: now}), {name: entered}, {name: now}, what) else None
