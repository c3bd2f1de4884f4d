"""Adds warnings, such as those of `cqs.auth.no_effect`, to the result of an action."""

from collections.abc import Sequence

from ..context import ActionResult


def warn(result: ActionResult, warnings: Sequence[str]) -> ActionResult:
    """Returns the result with each warning as a sentence. If there is one, the page shows no plain success."""
    text = result.text + "".join(f" {'Also,' if place else 'But'} {one}." for place, one in enumerate(warnings))
    return result._replace(text=text, is_warning=bool(warnings))
