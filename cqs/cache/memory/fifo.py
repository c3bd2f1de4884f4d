"""Orders the ready messages of a FIFO shard. The message groups that can deliver take turns in a rotation.

    rotation   B  C  A          a take serves as many messages of B as it can, then C, then A; a group that still has
                                messages to deliver, or has some again once unlocked, goes to the end

A group whose messages are released, as if never delivered, returns to the front. The first message in flight is
looked up once per turn, so the messages of one take do not lock each other out.

Each group keeps its ready and its in-flight messages in sequence number order.

    sequence   1   2   3   4   5   6         of a group, only messages ready BEFORE its first one in flight may be
               r   r   F   r   d   r         delivered: here 1 and 2. Delayed messages (d) are not in the group yet.

They must also have been taken before: their own timeout has ended, or they were released. Concurrent sends can reach
the cache in another order than that of their sequence numbers, so a new message can stand before one in flight:

    node A                      cache                           node B
    ──────                      ─────                           ──────
    claims 1, and is slow                                       claims 2
                                2 ◄──────────────────────────── puts 2
                                2 is in flight ───────────────► a consumer works on 2
    puts 1 ───────────────────► 1 waits, or the group would have a second consumer

The first slots of the list `_ready` may be used up: popping advances a mark instead of shifting the list, so a group of
100,000 messages costs no more than a group of one, and a group of one is small.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Sequence
from operator import attrgetter

from sortedcontainers import SortedKeyList

from cqs.cache.interface import Entry, State

_USED_UP_MIN = 32


place: Callable[[Entry], tuple[int, int]] = attrgetter("sequence", "address")
"""A message's position in its group."""


class Group:
    """Keeps the ready and in-flight messages of one FIFO group in order. `is_waiting` says that the group is in its
    shard's rotation."""

    __slots__ = ("_in_flight", "_mark", "_ready", "is_waiting", "name")

    def __init__(self, name: str | None) -> None:
        self.name = name
        self.is_waiting = False
        self._ready: list[Entry] = []
        self._mark = 0
        self._in_flight: list[Entry] = []

    @property
    def is_locked(self) -> bool:
        return bool(self._in_flight)

    @property
    def is_empty(self) -> bool:
        return self._mark == len(self._ready) and not self._in_flight

    def lock(self) -> Entry | None:
        """Returns the first message in flight."""
        return self._in_flight[0] if self._in_flight else None

    def age(self) -> int:
        """Returns the sequence number of the first ready message, or 0 when there is none."""
        return self._ready[self._mark].sequence if self._mark < len(self._ready) else 0

    def first(self, lock: Entry | None) -> Entry | None:
        """Returns the first ready message, if there is no `lock`, or if it precedes that and was taken before."""
        if self._mark == len(self._ready):
            return None
        entry = self._ready[self._mark]
        return entry if lock is None or (entry.receive_number and place(entry) < place(lock)) else None

    def add(self, entry: Entry) -> None:
        """Inserts a ready message at its position."""
        ready = self._ready
        if not ready or place(ready[-1]) < place(entry):
            ready.append(entry)
        elif self._mark and place(entry) < place(ready[self._mark]):
            self._mark -= 1
            ready[self._mark] = entry
        else:
            ready.insert(bisect_left(ready, place(entry), lo=self._mark, key=place), entry)

    def pop(self) -> None:
        """Removes the first ready message."""
        self._mark += 1
        if self._mark == len(self._ready) or (self._mark >= _USED_UP_MIN and self._mark * 4 >= len(self._ready)):
            del self._ready[: self._mark]
            self._mark = 0

    def discard(self, entry: Entry) -> None:
        """Removes a ready message at any position."""
        at = bisect_left(self._ready, place(entry), lo=self._mark, key=place)
        assert self._ready[at] is entry
        del self._ready[at]
        if self._mark == len(self._ready):
            self._ready.clear()
            self._mark = 0

    def start(self, entry: Entry) -> None:
        """Records that the message is in flight, which blocks the group's later messages."""
        in_flight = self._in_flight
        if not in_flight or place(in_flight[-1]) < place(entry):
            in_flight.append(entry)
        else:
            in_flight.insert(bisect_left(in_flight, place(entry), key=place), entry)

    def finish(self, entry: Entry) -> None:
        """Records that the message is no longer in flight."""
        del self._in_flight[bisect_left(self._in_flight, place(entry), key=place)]

    def add_unsorted(self, entry: Entry) -> None:
        """Appends a ready message during a fill; `sort` must follow before the ready messages are used."""
        self._ready.append(entry)

    def sort(self) -> None:
        """Sorts what `add_unsorted` added, dropping messages that have left since."""
        self._ready = sorted((entry for entry in self._ready if entry.state is State.READY), key=place)
        self._mark = 0


class FifoReadyQueue:
    """Implements `ReadyQueue` for a FIFO shard: groups take turns, and each delivers its messages in order."""

    __slots__ = ("_ages", "_group", "_groups", "_is_filling", "_lock", "_rotation", "_served", "groups_in_flight")

    def __init__(self) -> None:
        self.groups_in_flight = 0
        self._groups: dict[str | None, Group] = {}
        self._rotation: deque[Group] = deque()
        self._ages = SortedKeyList(key=attrgetter("sent_ms", "address"))
        """The ready messages, oldest first."""
        self._is_filling = True
        self._group: Group | None = None
        self._lock: Entry | None = None
        self._served: list[Group] = []

    def join(self, entry: Entry, now_ms: int) -> None:
        self._add(entry)

    def rejoin(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            self._add(entry)

    def undo(self, entry: Entry, now_ms: int) -> None:
        self.unlock(entry, now_ms)
        self._add(entry, is_first=True)

    def leave(self, entry: Entry, now_ms: int) -> None:
        self._ages.remove(entry)
        if self._is_filling:
            return
        group = self._groups[entry.group]
        group.discard(entry)
        self._offer(group)

    def has_next(self) -> bool:
        """Returns whether a group can deliver. Drops groups from the front that have lost their messages, or were
        locked, while they waited."""
        rotation = self._rotation
        while rotation and rotation[0].first(rotation[0].lock()) is None:
            rotation.popleft().is_waiting = False
        return bool(rotation)

    def next(self, now_ms: int) -> Entry | None:
        while True:
            if self._group is not None:
                entry = self._group.first(self._lock)
                if entry is not None:
                    self._group.pop()
                    self._ages.remove(entry)
                    return entry
            if not self._rotation:
                return None
            self._group = self._rotation.popleft()
            self._group.is_waiting = False
            self._lock = self._group.lock()
            self._served.append(self._group)

    def close_turn(self) -> None:
        served, self._served, self._group, self._lock = self._served, [], None, None
        for group in served:
            self._offer(group)

    def start(self, entry: Entry, now_ms: int) -> None:
        group = self._group_of(entry)
        self.groups_in_flight += not group.is_locked
        group.start(entry)

    def finish(self, entry: Entry, now_ms: int) -> None:
        self.unlock(entry, now_ms)
        self._offer(self._groups[entry.group])

    def unlock(self, entry: Entry, now_ms: int) -> None:
        group = self._groups[entry.group]
        group.finish(entry)
        self.groups_in_flight -= not group.is_locked

    def fill(self, entry: Entry, now_ms: int) -> None:
        self.join(entry, now_ms)

    def end_fill(self) -> None:
        self._is_filling = False
        for group in self._groups.values():
            group.sort()
        for group in sorted(self._groups.values(), key=Group.age):
            self._offer(group)

    def head(self) -> Entry | None:
        return self._ages[0] if self._ages else None

    def noisy_groups(self, now_ms: int) -> int:
        return 0

    def _group_of(self, entry: Entry) -> Group:
        group = self._groups.get(entry.group)
        if group is None:
            group = self._groups[entry.group] = Group(entry.group)
        return group

    def _add(self, entry: Entry, *, is_first: bool = False) -> None:
        self._ages.add(entry)
        group = self._group_of(entry)
        if self._is_filling:
            group.add_unsorted(entry)
            return
        group.add(entry)
        self._offer(group, is_first=is_first)

    def _offer(self, group: Group, *, is_first: bool = False) -> None:
        """Adds the group to the rotation if it has messages to deliver; forgets an empty one."""
        if self._is_filling:
            return
        if not group.is_waiting and group.first(group.lock()) is not None:
            group.is_waiting = True
            if is_first:
                self._rotation.appendleft(group)
            else:
                self._rotation.append(group)
        elif group.is_empty and self._groups.get(group.name) is group:
            del self._groups[group.name]
