"""Finds misspelt `cqs:` tags. They are accepted, since SQS accepts them and a later version may know them."""

from __future__ import annotations

from collections.abc import Iterable
from difflib import get_close_matches

from cqs.options.table import TAGS

PREFIX = "cqs:"
UNFINISHED = "cqs-import"
"""A queue or topic has this tag while `cqs import` sets it up."""
KNOWN = [name.removeprefix(PREFIX) for name in TAGS]


def describe_unknown_tags(keys: Iterable[str]) -> list[str]:
    """Returns a warning, safe to print, for each key that looks like one of ours and has no effect."""
    warnings = []
    for key in keys:
        folded = key.strip().lower()
        name = folded[len(PREFIX) :]
        looks_ours = folded.startswith(PREFIX) or (folded.startswith("cqs") and name in KNOWN)
        if looks_ours and not (name in KNOWN and key == PREFIX + name):
            hint = "".join(f"; did you mean {PREFIX}{one}?" for one in get_close_matches(name, KNOWN, 1))
            warnings.append(f"the tag {key!r} is unknown and has no effect{hint}")
    return warnings
