"""The Lua scripts, one per action, and how they are assembled: a line `-- include: a b` is replaced by the texts of
`a.lua` and `b.lua`, so that they share its scope; `common.lua` explains the rest."""

import re
from functools import cache
from importlib.resources import files

from cqs.cache.redis.script import Script

NAMES = (
    "state", "begin_fill", "begin_top_up", "fill", "drop",
    "put", "take", "lock", "forget_takes", "find_ready", "hide", "adopt", "fence", "release", "register_pop", "remove",
    "reveal", "redelay", "vesting", "vesting_wait", "next_vesting", "forward_wakeup", "take_chosen",
    "scan", "browse", "lookup", "removed", "survey",
    "configure", "reserve", "postpone", "backlogs", "scan_zones", "record_sends", "find_bodiless", "add_contents",
)  # fmt: skip
"""The actions."""
UPKEEP = ("server_keys", "sweep", "evictable")
"""The files of the regular check of a server. All others are included by these or by the actions."""
_INCLUDE = re.compile(r"^ *-- include: (.+)$", re.MULTILINE)


@cache
def load(name: str) -> Script:
    """Returns the script with this name, ready to run."""
    assert name in NAMES
    return Script(read_text(name))


def all_scripts() -> list[Script]:
    """Returns every script, to be loaded into a server in advance."""
    return [load(name) for name in NAMES]


def read_text(name: str) -> str:
    """Returns the text of a Lua file, with the files that it includes."""
    text = (files(__package__) / f"{name}.lua").read_text()
    return _INCLUDE.sub(lambda found: "\n".join(map(read_text, found[1].split())), text)
