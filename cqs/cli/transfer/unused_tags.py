"""Keeps an import from failing on a `cqs:` tag that has no effect. The source may have stored it, but a server refuses
to set it."""

from collections.abc import Collection, Mapping

from cqs.cli.transfer import Notify
from cqs.model.options.tag_names import SET_ASIDE, set_aside


def set_aside_unused(name: str, tags: Mapping[str, str], unused: Collection[str], warn: Notify) -> dict[str, str]:
    """Returns the tags with which to create the queue or topic of this name, and warns of each that is renamed."""
    for key in unused:
        warn(f"the tag {key!r} has no effect on {name}, and is renamed to begin with {SET_ASIDE!r}")
    return set_aside(tags, unused)
