"""Orders the ready messages of a standard shard. They wait in one deque, except for those of noisy tenants (message
groups that take too large a share), which are parked in a queue for each tenant.

A message removed from the middle stays in the deque as an object whose state is not READY; such objects are skipped
when met and swept when they outnumber the rest. An object is in at most one place, so its state alone decides.

With tenants, messages come from these sources, in this order: parked queues of tenants that are quiet again (oldest
head first); the main queue, where messages of noisy tenants are parked as they are met; the parked queue of the noisy
tenant with the fewest messages in flight. No message is ever left out, only passed over.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from itertools import islice

from cqs.cache.interface import Entry, State
from cqs.cache.memory.fairness import Tenants

PARKED_PER_TAKE_MAX = 1_000
_SLACK = 64
_READY = State.READY


class StandardReadyQueue:
    """Implements `ReadyQueue` for a standard shard: first in, first out, except that noisy tenants wait."""

    __slots__ = ("_filled", "_in_flight", "_left", "_main", "_parkings_left", "_ready", "_tenants", "groups_in_flight")

    def __init__(self) -> None:
        self.groups_in_flight = 0
        self._main: deque[Entry] = deque()
        self._filled: list[Entry] = []
        self._tenants: Tenants | None = None
        self._ready = self._in_flight = self._left = 0
        self._parkings_left = PARKED_PER_TAKE_MAX

    def join(self, entry: Entry, now_ms: int) -> None:
        if self._tenants is not None or entry.group is not None:
            self._tell_tenants(entry, now_ms)
        self._ready += 1
        self._main.append(entry)

    def rejoin(self, entries: Sequence[Entry]) -> None:
        self._ready += len(entries)
        tenants = self._tenants
        for entry in reversed(entries):
            if tenants is None or not tenants.returned(entry):
                self._main.appendleft(entry)

    def undo(self, entry: Entry, now_ms: int) -> None:
        self.finish(entry, now_ms)
        self.rejoin((entry,))

    def leave(self, entry: Entry, now_ms: int) -> None:
        self._ready -= 1
        self._left += 1
        if self._tenants is not None:
            self._tenants.left(entry, now_ms)
        if self._left > _SLACK and self._left > self._ready:
            self._sweep()

    def has_next(self) -> bool:
        return self._ready > 0

    def next(self, now_ms: int) -> Entry | None:
        if self._tenants is not None:
            return self._choose_fairly(self._tenants, now_ms)
        while self._main:
            if (entry := self._main.popleft()).state is _READY:
                self._ready -= 1
                return entry
        return None

    def _choose_fairly(self, tenants: Tenants, now_ms: int) -> Entry | None:
        main, entry = self._main, tenants.pop_quiet(now_ms)
        while entry is None and main and self._parkings_left:
            entry = main.popleft()
            if entry.state is not _READY:
                entry = None
            elif tenants.park_if_noisy(entry, now_ms):
                entry, self._parkings_left = None, self._parkings_left - 1
        if entry := entry or tenants.pop_noisy():
            tenants.departed(entry)
            self._ready -= 1
        return entry

    def close_turn(self) -> None:
        self._parkings_left = PARKED_PER_TAKE_MAX

    def start(self, entry: Entry, now_ms: int) -> None:
        if self._tenants is None and entry.group is not None:
            self._begin_fairness(now_ms)
        if self._tenants is not None:
            self._tenants.started(entry, now_ms)
        self._in_flight += 1

    def finish(self, entry: Entry, now_ms: int) -> None:
        self._in_flight -= 1
        if self._tenants is not None:
            self._tenants.finished(entry, now_ms)

    unlock = finish

    def fill(self, entry: Entry, now_ms: int) -> None:
        self._tell_tenants(entry, now_ms)
        self._ready += 1
        self._filled.append(entry)

    def end_fill(self) -> None:
        self._main.extendleft(reversed(self._filled))
        self._filled = []

    def head(self) -> Entry | None:
        main = self._main
        while main and main[0].state is not _READY:
            main.popleft()
        head = main[0] if main else None
        if self._tenants is not None:
            parked = self._tenants.oldest_parked()
            if parked is not None and (head is None or parked.sent_ms < head.sent_ms):
                return parked
        return head

    def noisy_groups(self, now_ms: int) -> int:
        return 0 if self._tenants is None else self._tenants.noisy_count(now_ms)

    def list_ready(self, start: int, count: int) -> Iterable[Entry]:
        """Returns the ready messages at `count` positions of the main queue."""
        return _still_ready(islice(self._main, start, start + count))

    def count_grouped(self) -> int:
        return 0 if self._tenants is None else self._ready - self._tenants.ungrouped

    def _tell_tenants(self, entry: Entry, now_ms: int) -> None:
        if self._tenants is None and entry.group is not None:
            self._begin_fairness(now_ms)
        if self._tenants is not None:
            self._tenants.arrived(entry)

    def _begin_fairness(self, now_ms: int) -> None:
        self._tenants = Tenants(self._ready, self._in_flight, now_ms)

    def _sweep(self) -> None:
        self._left = 0
        self._main = deque(_still_ready(self._main))
        self._filled = list(_still_ready(self._filled))
        if self._tenants is not None:
            self._tenants.sweep()


def _still_ready(entries: Iterable[Entry]) -> Iterable[Entry]:
    return (entry for entry in entries if entry.state is _READY)
