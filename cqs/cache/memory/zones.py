"""Orders the messages of a pool, a queue whose tenants take turns. A zone is one message group of a tenant.

There is one sorted set for each state. An item begins with its zone's encoded name (path), and ends with its message's
address:

    ready                 zone's path │ priority │ vesting time │ address
    in flight, delayed    zone's path │ address

A zone is only a range of these sets, so an empty one is nowhere, and its counts are differences of ranks. A message
vests, or becomes ready, when it is sent, or when its delay or lease ends. A message may have a key, which is unique in
its zone; it holds the key while it is in one of the sets.
"""

from collections.abc import Iterator, Sequence

from cqs.cache.interface import SAMPLED_ZONES_MAX, Backlog, Entry, State
from cqs.cache.memory.pointers import Pointers
from cqs.cache.memory.sorted_set import Deadlines, SortedSet
from cqs.cache.paths import END, cut_tenant, cut_zone, decode_name, encode_key, encode_zone
from cqs.model.pool import Pool, unpack_digest, unpack_priority

_TIME_BYTES, _ADDRESS_BYTES = 6, 16


class PoolReadyQueue:
    """Implements `ReadyQueue` for a pool: zones take turns, and each delivers by priority and vesting time. `entries`
    is the shard's own dict."""

    groups_in_flight = 0

    def __init__(self, entries: dict[int, Entry], pool: Pool) -> None:
        self.sets = {state: SortedSet() for state in State}
        self.pointers = Pointers(pool, self.sets[State.READY], self.sets[State.IN_FLIGHT])
        self.vested_ms: dict[int, int] = {}
        """The vesting time, by address, of each message that did not vest when it was sent."""
        self.keys: dict[bytes, int] = {}
        """The address that has each key, or has reserved it."""
        self.reservations = Deadlines()
        self._entries = entries
        self._ages = SortedSet()
        self._zone = b""
        self._visited = 0
        """How many messages of `_zone` this visit has delivered."""
        self._taken: Entry | None = None
        self._receives = self._now_ms = 0

    def join(self, entry: Entry, now_ms: int = 0) -> None:
        self._ages.add(_to_age(entry))
        self.pointers.offer(self._add(State.READY, entry))

    fill = join

    def rejoin(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            self.join(entry)

    def undo(self, entry: Entry, now_ms: int) -> None:
        self.unlock(entry, now_ms)
        self.join(entry)

    def leave(self, entry: Entry, now_ms: int) -> None:
        self._ages.remove(_to_age(entry))
        self.pointers.offer(self._remove(State.READY, entry))

    def start(self, entry: Entry, now_ms: int) -> None:
        zone = self._add(State.IN_FLIGHT, entry)
        if entry is not self._taken:
            self.pointers.offer(zone)

    def finish(self, entry: Entry, now_ms: int) -> None:
        self.pointers.offer(self._remove(State.IN_FLIGHT, entry))

    def unlock(self, entry: Entry, now_ms: int) -> None:
        self._remove(State.IN_FLIGHT, entry)

    def delay(self, entry: Entry) -> None:
        self._add(State.DELAYED, entry)

    def undelay(self, entry: Entry) -> None:
        self._remove(State.DELAYED, entry)

    def has_next(self) -> bool:
        return self.pointers.head() is not None

    def next(self, now_ms: int) -> Entry | None:
        """Takes out the next message: up to `dequeue_max` of the zone whose turn it is, then of the next zone. This is
        QuiCK's algorithm 2."""
        self._account_for_taken()
        pointers = self.pointers
        if not (0 < self._visited < pointers.pool.dequeue_max and pointers.can_serve(self._zone)):
            zone = pointers.head()
            if zone is None:
                return None
            self._zone, self._visited = zone, 0
        item = self.sets[State.READY].first(self._zone)
        assert item is not None
        entry = self._find(item)
        self._ages.remove(_to_age(entry))
        self._remove(State.READY, entry)
        self._taken, self._receives, self._now_ms = entry, entry.receive_count, now_ms
        return entry

    def close_turn(self) -> None:
        self._account_for_taken()
        self._visited = 0

    def _account_for_taken(self) -> None:
        """Accounts for what became of the last message: one that was expired or dead uses up no turn and no rate."""
        if self._taken is None:
            return
        if self._taken.receive_count > self._receives:
            if not self._visited:
                self.pointers.end_turn(self._zone)
            self._visited += 1
            self.pointers.count_delivery(self._zone, self._now_ms)
        self._taken = None
        self.pointers.offer(self._zone)

    def end_fill(self) -> None:
        pass

    def head(self) -> Entry | None:
        item = self._ages.first()
        return None if item is None else self._find(item)

    def noisy_groups(self, now_ms: int) -> int:
        return 0

    def list_backlogs(self, prefix: bytes, after: bytes, limit: int, *, is_zone: bool) -> list[Backlog]:
        """Counts the messages of up to `limit` zones or tenants whose paths begin with `prefix` and follow `after`."""
        found: list[Backlog] = []
        while len(found) < limit:
            firsts = [item for one in self.sets.values() if (item := one.first(prefix, after)) is not None]
            if not firsts:
                break
            path = (cut_zone if is_zone else cut_tenant)(min(firsts))
            ready, in_flight, delayed = (
                self.sets[state].count(path) for state in (State.READY, State.IN_FLIGHT, State.DELAYED)
            )
            zones = [cut_zone(item) for item in self.sets[State.READY].page(path, b"", 1)]
            if not is_zone:
                zones += self.pointers.list_zones(path, SAMPLED_ZONES_MAX)
            oldest_ms = min((time for zone in zones for time in self._list_first_vested(zone)), default=None)
            found.append(Backlog(decode_name(path), ready, in_flight, delayed, oldest_ms))
            after = path + END
        return found

    def _list_first_vested(self, zone: bytes) -> Iterator[int]:
        """Returns the earliest vesting time of each priority that the zone has."""
        after, at = b"", len(zone) + 1
        while (item := self.sets[State.READY].first(zone, after)) is not None:
            yield int.from_bytes(item[at : at + _TIME_BYTES])
            after = item[:at] + END

    def _add(self, state: State, entry: Entry) -> bytes:
        """Adds the message to the set of this state. Returns the path of its zone, as `_remove` does."""
        zone = encode_zone(entry.group)
        self.sets[state].add(zone + self._to_place(state, entry))
        if unpack_digest(entry.sequence):
            key = encode_key(entry.group, entry.sequence)
            if self.keys.setdefault(key, entry.address) == entry.address:
                self.reservations.discard(key)
        return zone

    def _remove(self, state: State, entry: Entry) -> bytes:
        zone = encode_zone(entry.group)
        self.sets[state].remove(zone + self._to_place(state, entry))
        if unpack_digest(entry.sequence):
            key = encode_key(entry.group, entry.sequence)
            if self.keys.get(key) == entry.address:
                del self.keys[key]
        return zone

    def _to_place(self, state: State, entry: Entry) -> bytes:
        address = entry.address.to_bytes(_ADDRESS_BYTES)
        if state is not State.READY:
            return address
        vested_ms = self.vested_ms.get(entry.address, entry.sent_ms)
        return (unpack_priority(entry.sequence) << 8 * _TIME_BYTES | vested_ms).to_bytes(1 + _TIME_BYTES) + address

    def _find(self, item: bytes) -> Entry:
        return self._entries[int.from_bytes(item[-_ADDRESS_BYTES:])]


def _to_age(entry: Entry) -> bytes:
    return entry.sent_ms.to_bytes(_TIME_BYTES) + entry.address.to_bytes(_ADDRESS_BYTES)
