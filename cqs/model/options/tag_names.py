"""Finds `cqs:` tags that have no effect, because they are misspelt or do not fit their queue. A server refuses to set
them. But an earlier release may have stored them, and a tag can cease to fit when another one changes."""

from collections.abc import Collection, Iterable, Mapping
from difflib import get_close_matches

from cqs.model.limits import TAG_KEY_MAX
from cqs.model.options.table import POOL, SHARDS, TAGS, Fits

PREFIX = "cqs:"
UNFINISHED = "cqs-import"
"""A queue or topic has this tag while `cqs import` sets it up."""
SET_ASIDE = "cqs-unused:"
"""What replaces PREFIX in the key of a stored tag that can't take effect."""
KNOWN = [name.removeprefix(PREFIX) for name in TAGS]


def describe_unknown_tags(keys: Iterable[str]) -> list[str]:
    """Returns a warning, safe to print, for each unknown key that looks like one of ours: it begins with `cqs:` in any
    case, or has another character for the colon before a known name."""
    warnings = []
    for key in keys:
        folded = key.strip().lower()
        name = folded[len(PREFIX) :]
        looks_ours = folded.startswith(PREFIX) or (folded.startswith("cqs") and name in KNOWN)
        if looks_ours and key not in TAGS:
            closest = get_close_matches(name, KNOWN, 1)
            hint = f"; did you mean {PREFIX}{closest[0]}?" if closest else ""
            warnings.append(f"the tag {key!r} is unknown and has no effect{hint}")
    return warnings


def describe_unused_tags(queue_name: str, tags: Mapping[str, str], *, is_strict: bool = False) -> list[str]:
    """Returns a warning, safe to print, for each tag that looks like one of ours and has no effect on this queue.
    `tags` are all that the queue has."""
    reasons = dict.fromkeys(Fits, "on a strict server") if is_strict else _list_misfits(queue_name, tags)
    return describe_unknown_tags(tags) + list(_explain_misfits(tags, reasons).values())


def find_unused_tags(queue_name: str, tags: Mapping[str, str]) -> dict[str, str]:
    """Returns, by key, why `cqs:` tags have no effect on this queue. `tags` are all that the queue has."""
    unknown = {key: describe_unknown_tags([key])[0] for key in list_own_keys(tags) if key not in TAGS}
    others = [key for key in tags if key != POOL.name]  # A FIFO queue refuses `true` itself, and `false` holds there.
    return unknown | _explain_misfits(others, _list_misfits(queue_name, tags))


def list_own_keys(keys: Iterable[str]) -> list[str]:
    """Returns the keys that begin with `cqs:` in any case."""
    return [key for key in keys if key.lower().startswith(PREFIX)]


def set_aside(tags: Mapping[str, str], keys: Collection[str]) -> dict[str, str]:
    """Returns the tags with SET_ASIDE in these keys, so that they keep their values but no longer pass for ours."""
    return {(SET_ASIDE + key[len(PREFIX) :])[:TAG_KEY_MAX] if key in keys else key: text for key, text in tags.items()}


def _explain_misfits(keys: Iterable[str], reasons: Mapping[Fits, str]) -> dict[str, str]:
    unfit = [TAGS[key] for key in keys if key in TAGS and TAGS[key].fits in reasons]
    return {one.name: f"the tag {one.name!r} has no effect {reasons[one.fits]}" for one in unfit}


def _list_misfits(queue_name: str, tags: Mapping[str, str]) -> dict[Fits, str]:
    """Returns the kinds of tag that have no effect on this queue, each with the end of its warning. The autoscaler's
    tags fit any queue that may have several shards: with a fixed number they still move producers, and say how many
    shards are wanted."""
    reasons = {}
    if queue_name.endswith(".fifo"):
        reasons[Fits.STANDARD] = "on a FIFO queue"
        reasons[Fits.POOLS] = "on a FIFO queue, which can't be a pool"
    elif POOL.find(tags) != "true":
        reasons[Fits.POOLS] = f"on a queue that is no pool; the tag {POOL.name}=true makes it one"
    _, shards_max = SHARDS.find(tags) or (1, 1)
    if shards_max == 1:
        reasons[Fits.AUTOSCALED] = f"on a queue with one shard; the tag {SHARDS.name} allows more"
    return reasons
