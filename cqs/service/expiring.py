"""Messages past their retention that are still to be deleted from the store."""

from __future__ import annotations

from collections.abc import Sequence

from cqs.queue import Queue

RETRY_MS = 10_000


class Expiring:
    """By queue, in FIFO order; each address once. Kept in memory only: the next fill finds what is lost here."""

    def __init__(self) -> None:
        self._by_storage: dict[int, tuple[Queue, dict[int, None]]] = {}
        self._failed_ms: int | None = None

    def add(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._by_storage.setdefault(queue.storage_id, (queue, {}))[1].update(dict.fromkeys(addresses))

    def take(self, limit: int) -> tuple[Queue, list[int]] | None:
        """Removes and returns up to `limit` addresses of one queue; None if there are none."""
        for queue, addresses in self._by_storage.values():
            taken = [addresses.popitem()[0] for _ in range(min(limit, len(addresses)))][::-1]
            if not addresses:
                del self._by_storage[queue.storage_id]
            return queue, taken
        return None

    def give_back(self, queue: Queue, addresses: Sequence[int], now_ms: int) -> None:
        """Deleting these failed. They are taken again after all others, so that they hold up none."""
        _, others = self._by_storage.pop(queue.storage_id, (queue, {}))
        self._by_storage[queue.storage_id] = queue, dict.fromkeys(addresses) | others
        self._failed_ms = now_ms

    def take_retry(self, now_ms: int) -> bool:
        """True once, when the last failure is RETRY_MS ago or the clock was set back."""
        if self._failed_ms is None or 0 <= now_ms - self._failed_ms < RETRY_MS:
            return False
        self._failed_ms = None
        return True
