"""When hidden messages become visible: their addresses by millisecond, and a heap of these milliseconds. The messages
of one receive, and of all others in its millisecond, share one place in the heap.

An address is never removed when it becomes outdated. It is valid only while its message is hidden until exactly that
time; invalid ones are skipped when they come first, and swept when they outnumber the valid ones.
"""

from __future__ import annotations

from collections.abc import Iterator
from heapq import heappop, heappush

from cqs.cache.entry import Entry, State

_SLACK = 1_024
_READY = State.READY


class DueIndex:
    """The in-flight and delayed messages among `entries` (the shard's own dict), by the time they become visible."""

    __slots__ = ("_by_ms", "_entries", "_pushes_left", "_times")

    def __init__(self, entries: dict[int, Entry]) -> None:
        self._entries = entries
        self._by_ms: dict[int, list[int]] = {}
        """Heaps of addresses."""
        self._times: list[int] = []
        self._pushes_left = _SLACK

    def push(self, entry: Entry) -> None:
        """Adds a message under its new `visible_ms`."""
        addresses = self._by_ms.get(entry.visible_ms)
        if addresses is None:
            self._by_ms[entry.visible_ms] = [entry.address]
            heappush(self._times, entry.visible_ms)
        else:
            heappush(addresses, entry.address)
        self._pushes_left -= 1
        if not self._pushes_left:
            self._sweep()

    def first(self) -> Entry | None:
        """The hidden message that is due first (ties: lowest address); None when nothing is hidden."""
        while self._times:
            due_ms = self._times[0]
            addresses = self._by_ms[due_ms]
            while addresses:
                entry = self._entries.get(addresses[0])
                if entry is not None and _is_hidden_until(entry, due_ms):
                    return entry
                heappop(addresses)
            del self._by_ms[heappop(self._times)]
        return None

    def hidden(self) -> Iterator[Entry]:
        """All hidden messages, each once, in no particular order. Cost: the size of the index."""
        self._sweep()
        return (self._entries[address] for addresses in self._by_ms.values() for address in addresses)

    def _sweep(self) -> None:
        entries, known = self._entries, self._entries.keys()
        self._by_ms = {
            due_ms: sorted(valid)
            for due_ms, addresses in self._by_ms.items()
            if (valid := [address for address in known & addresses if _is_hidden_until(entries[address], due_ms)])
        }
        self._times = sorted(self._by_ms)
        self._pushes_left = sum(map(len, self._by_ms.values())) + _SLACK


def _is_hidden_until(entry: Entry, due_ms: int) -> bool:
    return entry.visible_ms == due_ms and entry.state is not _READY
