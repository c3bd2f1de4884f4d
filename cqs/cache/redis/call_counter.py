"""Shows with each reply that it comes from a copy of the data that has all earlier calls of this node.

A proxy may switch to a replica while it keeps the node's connection open. So every script ends by raising its caller's
counter, which is replicated with the data, and returns it. A counter that has not risen means that calls were lost:

    this node                     the primary           its replica, which is behind
    ─────────                     ───────────           ────────────────────────────
    puts m ─────────────────────► counter 7 ──────────► counter 7, has m
    removes m ──────────────────► counter 8             … the proxy switches …
    takes m, and refuses the reply ◄─────────────────── counter 8

It can't notice a copy that lacks only what other nodes did after this node's last call. Nor can it tell a copy from
before this node's first call from a flushed server. The next check of the server finds both by their run id.
"""

from __future__ import annotations

from functools import cache

from cqs.cache.redis.script import Script

KEY = "cqs:calls"
"""A hash of the counters, by caller. It has no expiry, so no policy for volatile keys evicts it."""
CALLERS_MAX = 4_096
"""Each start of a node adds a caller. Beyond so many, all counters begin anew."""
# The counter is written last, since a full server refuses only a script that has written nothing yet. For the same
# reason, the HDEL lets it be written there.
_BEFORE = "local caller = table.remove(ARGV) local function run() "
_AFTER = f"""
end
local reply, count = run(), redis.pcall('HINCRBY', '{KEY}', caller, '1')
if type(count) ~= 'number' then
  redis.call('HDEL', '{KEY}', '')
  count = redis.call('HINCRBY', '{KEY}', caller, '1')
end
if count == 1 and redis.call('HLEN', '{KEY}') > {CALLERS_MAX} then
  redis.call('UNLINK', '{KEY}')
end
return {{ count, reply or false }}
"""


@cache
def add_counter(script: Script) -> Script:
    """Returns a script that takes its caller's name as a further argument, and replies with the caller's counter and
    the original's reply."""
    return Script(_BEFORE + script.text.decode() + _AFTER)


class CallCounter:
    """Checks one caller's counter on one process. It must be given the replies in their order."""

    def __init__(self) -> None:
        self._last = 0
        self.has_fallen = False

    def accept(self, count: int) -> bool:
        """Returns whether the reply with this count may be used. Once one may not, no later one may."""
        if 1 < count <= self._last:
            self.has_fallen = True
        self._last = count
        return not self.has_fallen
