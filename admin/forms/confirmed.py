"""Carries the messages that a page has offered to redrive to the request that confirms the redrive, so that messages
which arrive in between are not moved."""

from cqs.model.cutoff import parse_cutoff
from cqs.service.moves.scope import Confirmed, Preview

from .parse import Form

COUNT_MAX = 1 << 40


def write_confirmed(shown: Preview | None, prefix: str = "") -> dict[str, object]:
    """Returns the hidden fields for a preview, with `prefix` before their names."""
    if shown is None:
        return {}
    cutoff, count = shown.confirm()
    return {f"{prefix}cutoff": str(cutoff), f"{prefix}count": "" if count is None else count}


def read_confirmed(form: Form, prefix: str = "") -> Confirmed | None:
    """Returns what the form confirms, or None if no page has counted it. Raises BadInput, InvalidParameterValue."""
    count, cutoff = form.number(f"{prefix}count", "Count", 0, COUNT_MAX, -1), form.word(f"{prefix}cutoff")
    return Confirmed(parse_cutoff(cutoff), None if count < 0 else count) if cutoff else None
