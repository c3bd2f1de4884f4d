"""Keeps the states of a pool's messages in memory. A pool is a queue whose tenants take turns.

Unlike other shards, a pool tracks delayed messages by zone (message group), and remembers each message's vesting time,
at which it became ready. It also has two more kinds of deadline. A rate window follows each delivery to a tenant with a
rate. A reservation holds a key, which only one message of a zone may have, until that message arrives."""

from collections.abc import Sequence

from cqs.cache.interface import RESERVATION_MS, Entry, KeyClaim, Outcome, State, Ticket
from cqs.cache.memory.ledger import BodyBudget, Ledger
from cqs.cache.memory.vesting import VestingIndex
from cqs.cache.memory.zones import PoolReadyQueue
from cqs.cache.paths import encode_key
from cqs.model.pool import Pool
from cqs.model.sharding.shard import Shard


class PoolLedger(Ledger):
    """Extends `Ledger` with a pool's keys, requeues and rate windows. `zones` is the same object as `order`."""

    __slots__ = ("zones",)

    def __init__(
        self, shard: Shard, number: int, retention_ms: int, bodies: BodyBudget, vesting: VestingIndex, pool: Pool
    ) -> None:
        super().__init__(shard, number, retention_ms, bodies, vesting)
        self.order = self.zones = PoolReadyQueue(self.entries, pool)

    def reserve_key(self, claim: KeyClaim, now_ms: int) -> int:
        """Reserves the claimed key if it is free, or held by `claim.replaced`. Returns the address of the message
        that holds the key afterwards, or 0."""
        key, zones = encode_key(claim.zone, claim.sequence), self.zones
        if claim.replaced and zones.keys.get(key) == claim.replaced:
            del zones.keys[key]
            zones.reservations.discard(key)
        if claim.address and key not in zones.keys:
            zones.keys[key] = claim.address
            zones.reservations.add(key, now_ms + RESERVATION_MS)
            self.expect_deadlines()
        return zones.keys.get(key, 0)

    def postpone(self, ticket: Ticket, until_ms: int, is_counted: bool, now_ms: int) -> Outcome:
        """Delays a message until `until_ms`. A message in flight needs a ticket of its current lease, and its receive
        is taken off the count unless `is_counted`. Other messages need receive number 0, and their delay is never
        shortened."""
        entry = self.entries.get(ticket.address)
        if entry is None:
            return Outcome.GONE
        if ticket.receive_number:
            if self.living(ticket, now_ms) is None:
                return Outcome.STALE
            self.in_flight -= 1
            self.zones.finish(entry, now_ms)
            entry.receive_count, entry.first_receive_ms = max(0, entry.receive_count - (not is_counted)), 0
        elif entry.state is State.IN_FLIGHT:
            return Outcome.STALE
        elif entry.state is State.READY:
            self.ready -= 1
            self.zones.leave(entry, now_ms)
        else:
            self.hide(entry, max(entry.visible_ms, until_ms))
            return Outcome.DONE
        entry.state, entry.visible_ms = State.DELAYED, until_ms
        self._add_hidden(entry, now_ms)
        return Outcome.DONE

    def end_deadlines(self, limit: int, now_ms: int) -> int:
        """Ends up to `limit` due reservations, and as many rate windows. Returns how many tenants can be served
        again."""
        for key in self.zones.reservations.pop_due(now_ms, limit):
            del self.zones.keys[key]
        return self.zones.pointers.close_windows(now_ms, limit)

    def expect_deadlines(self) -> None:
        """Schedules the shard for the next end of a rate window or a reservation."""
        for at_ms in self._list_deadlines():
            self._vesting.expect(self, at_ms)

    def next_ms(self) -> int | None:
        next_ms = super().next_ms()
        return min(self._list_deadlines() + ([] if next_ms is None else [next_ms]), default=None)

    def unhide(self, entry: Entry, now_ms: int) -> None:
        if entry.state is State.DELAYED:
            self.zones.undelay(entry)
        entry.visible_ms = min(entry.visible_ms, now_ms)
        super().unhide(entry, now_ms)

    def undo(self, entry: Entry, now_ms: int) -> None:
        """Makes an in-flight message ready in its old place, and does not count the receive."""
        entry.visible_ms = 0  # it keeps its vesting time
        super().undo(entry, now_ms)

    def remove(self, addresses: Sequence[int], now_ms: int) -> int:
        count = 0
        for address in addresses:
            entry = self.entries.get(address)
            if entry is not None and entry.state is State.DELAYED:
                self.zones.undelay(entry)
            count += super().remove((address,), now_ms)
            self.zones.vested_ms.pop(address, None)
        return count

    def remove_next(self, entry: Entry) -> None:
        """Removes the message that `order.next` returned, and forgets its vesting time."""
        super().remove_next(entry)
        self.zones.vested_ms.pop(entry.address, None)

    def close(self) -> dict[int, Entry]:
        entries = super().close()
        self.order = self.zones = PoolReadyQueue(self.entries, self.zones.pointers.pool)
        return entries

    def _make_ready(self, entry: Entry) -> None:
        if entry.visible_ms:
            self.zones.vested_ms[entry.address] = entry.visible_ms
        super()._make_ready(entry)

    def _add_hidden(self, entry: Entry, now_ms: int) -> None:
        super()._add_hidden(entry, now_ms)
        if entry.state is State.DELAYED:
            self.zones.delay(entry)

    def _list_deadlines(self) -> list[int]:
        times = self.zones.pointers.rate_windows.next_ms, self.zones.reservations.next_ms
        return [at_ms for at_ms in times if at_ms is not None]
