"""Expires keys on a server whose `volatile-*` policy may evict any key that has an expiry.

One evicted key would let a FIFO message overtake. So no key of CQS has an expiry there. Its time is kept in the sorted
set `cqs:expiries`, and the nodes sweep: they remove the keys that are due. A sweep only frees memory, and may be late,
since scripts themselves take a shard, an answer or a mark that is past its time for absent.

                       noeviction, or no maxmemory    volatile-*
    keys are removed   by Redis                       by sweeps
    incarnation        16 digits                      17 digits, by which scripts tell the two cases apart

A shard belongs to one incarnation, so all its keys are of one kind, even while the policy changes and only some nodes
have noticed. Sweeps go on under any policy, and leave alone a key that has got an expiry since.
"""

from cqs.cache.redis import keys
from cqs.cache.redis.connection import Send
from cqs.cache.redis.script import Script
from cqs.cache.redis.scripts import read_text

KEYS_MAX, SCRIPTS_MAX = 500, 40
"""A sweep runs up to SCRIPTS_MAX scripts, each of which looks at about KEYS_MAX keys."""
_SWEPT_LENGTH = 17
_SWEEP = Script(read_text("sweep"))


def name_incarnation(name: bytes, is_swept: bool) -> bytes:
    """Returns the name of an incarnation as scripts take it."""
    return name.zfill(_SWEPT_LENGTH) if is_swept else name


async def sweep(send: Send) -> None:
    """Removes keys that are past their time, also those of other installations. Raises CacheUnavailable."""
    for _ in range(SCRIPTS_MAX):
        if not await send(b"EVAL", _SWEEP.text, 1, keys.EXPIRIES, KEYS_MAX, *keys.SHARD_KEYS):
            return
