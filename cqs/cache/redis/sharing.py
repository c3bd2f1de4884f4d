"""Keeps installations apart that share a Redis database.

Their shards have different names anyway, but each needs its own vesting index (the schedule of shards with timed work),
or it would take the others' timers. The first installation keeps `cqs:vesting`, which its older nodes use too. Any
other is a guest with `cqs:vesting:<id>`, and stays one for as long as any of its nodes runs.
"""

from __future__ import annotations

from cqs.cache.redis import keys
from cqs.cache.redis.connection import Send
from cqs.cache.redis.incarnation import KEPT_MS
from cqs.cache.redis.script import Script

_CLAIM = Script(
    """
local was_guest = redis.call('DEL', KEYS[2]) == 1 or ARGV[2] == '1' -- After a DEL, even a full server allows the SET.
local is_guest = was_guest or (redis.call('GET', KEYS[1]) or ARGV[1]) ~= ARGV[1]
redis.call('SET', KEYS[is_guest and 2 or 1], ARGV[1], 'PX', ARGV[3])
return is_guest and 1 or 0
"""
)


async def claim_index(send: Send, installation: bytes, before: bytes) -> bytes:
    """Returns the key of a guest's index, or b"" for the first installation. `before` is the last result. The call must
    be repeated within KEPT_MS. Raises CacheUnavailable."""
    words = keys.OWNER, keys.GUEST + installation, installation, int(bool(before)), KEPT_MS
    return b"%b:%b" % (keys.VESTING, installation) if await send(b"EVAL", _CLAIM.text, 2, *words) else b""
