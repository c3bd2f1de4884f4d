"""Makes a private cache unavailable while its node may not serve (`cqs.cluster.exclusion`). A cache is private if no
other node shares it, so it misses the changes of a node that serves in this one's place.

Calls that were under way when the node was paused then end as on a node that is cut off from Redis. A send or a delete
leaves a dirty mark, which warns the node that serves now, and background work finds nothing to do.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from cqs.cache.interface import QueueCache
from cqs.cluster.exclusion import Exclusion
from cqs.errors import CacheUnavailable
from cqs.metrics.timed import wrapped

_Call = Callable[..., Awaitable[object]]


def fence_private(cache: QueueCache, exclusion: Exclusion) -> QueueCache:
    """Wraps a private cache so that its calls raise CacheUnavailable while this node may not serve. Returns a shared
    cache as it is. Shards can always be dropped."""

    def fence(name: str, call: _Call) -> _Call:
        async def fenced(*args: object, **named: object) -> object:
            if refusal := exclusion.refusal:
                raise CacheUnavailable(refusal)
            return await call(*args, **named)

        return call if name == "drop" else fenced

    return wrapped(cache, QueueCache, fence) if exclusion.is_private else cache
