"""Sizes a shard's window, the messages that the cache holds. The others, its overflow, are only in the store
(`cqs.cache.overflow`).

A window has at most `size` ready messages. Pools and fair queues can give turns only to what the cache has, so their
windows end only with its memory. That also holds for delayed messages.
"""

from cqs.cache.interface import Window
from cqs.coherence.shared import Mechanism
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of

UNLIMITED = 1 << 40


class Windows(Mechanism):
    """Decides how many of a shard's messages the cache may hold."""

    size: int

    def choose_size(self, queue: Queue, has_groups: bool) -> int:
        """Returns the most ready messages that the shard's window may hold."""
        return UNLIMITED if queue.pool is not None or (has_groups and not queue.settings.is_fifo) else self.size

    def measure_room(self, queue: Queue, window: Window, has_groups: bool) -> tuple[int, int]:
        """Returns how many more ready messages fit, and how many do in all."""
        size, held = self.choose_size(queue, has_groups), window.cached.ready
        limit = size + window.grouped
        if window.capacity is not None:
            size, limit = min(size, window.capacity), min(limit, window.capacity)
            held += window.cached.delayed if queue.settings.is_fifo else 0  # They can't be deferred.
        return max(0, limit - held), size

    async def read(self, queue: Queue) -> Window | None:
        """Returns the shard's window, or None if the shard has no overflow. Raises CacheUnavailable."""
        (summary,) = await self.cache.survey([shard_of(queue)])
        return None if summary is None else summary.window


def is_blocked(queue: Queue, window: Window) -> bool:
    """Returns whether all ready messages in a pool's window belong to tenants that are paused or at a limit."""
    return queue.pool is not None and window.cached.ready > 0 and not window.cached.ready_tenants
