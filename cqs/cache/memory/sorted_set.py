"""The part of Redis' sorted sets that a pool uses, so that the memory cache can keep a pool as the scripts do."""

from __future__ import annotations

from itertools import islice

from sortedcontainers import SortedList

from cqs.cache.paths import END


class SortedSet:
    """Byte strings in order. The caller adds each at most once, and removes only what is there."""

    __slots__ = ("_items", "add", "remove")

    def __init__(self) -> None:
        self._items = SortedList()
        self.add, self.remove = self._items.add, self._items.remove

    def __len__(self) -> int:
        return len(self._items)

    def first(self, prefix: bytes = b"", after: bytes = b"") -> bytes | None:
        """The lowest item above `after` that begins with `prefix`."""
        item: bytes | None = next(self._items.irange(max(prefix, after + b"\0" if after else b"")), None)
        return item if item is not None and item.startswith(prefix) else None

    def page(self, prefix: bytes, after: bytes, limit: int) -> list[bytes]:
        """As `first`, up to `limit` items."""
        return list(islice(self._items.irange(max(prefix, after + b"\0" if after else b""), prefix + END), limit))

    def count(self, prefix: bytes) -> int:
        return int(self._items.bisect_left(prefix + END) - self._items.bisect_left(prefix))


class Deadlines:
    """Names by the time at which they end."""

    __slots__ = ("_by_time", "_ends")

    def __init__(self) -> None:
        self._by_time = SortedList()
        self._ends: dict[bytes, int] = {}

    def __len__(self) -> int:
        return len(self._ends)

    @property
    def next_ms(self) -> int | None:
        return self._by_time[0][0] if self._ends else None

    def add(self, name: bytes, end_ms: int) -> None:
        """The name must not be there."""
        self._ends[name] = end_ms
        self._by_time.add((end_ms, name))

    def discard(self, name: bytes) -> None:
        if name in self._ends:
            self._by_time.remove((self._ends.pop(name), name))

    def pop_due(self, now_ms: int, limit: int) -> list[bytes]:
        due = [name for _, name in islice(self._by_time.irange(maximum=(now_ms, END)), limit)]
        for name in due:
            self.discard(name)
        return due
