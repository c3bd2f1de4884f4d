"""The bookkeeping of one shard in memory: entries, states, counts, bodies. The ready queue keeps the order.

Every message is in `entries` and in exactly one of: the ready queue, or the due index (delayed or in flight, until
`visible_ms`). The methods are the few transitions between these, and each leaves the books consistent;
`cqs.cache.memory.shard` builds the cache's operations from them.

The due index holds addresses by millisecond, and a heap of these milliseconds. The messages of one receive, and of all
others in its millisecond, share one place in the heap.

An address is never removed when it becomes outdated. It is valid only while its message is hidden until exactly that
time; invalid ones are skipped when they come first, and swept when they outnumber the valid ones.

Messages beyond the cache's byte budget are kept without their content, which the store has. Nothing is evicted: the
oldest messages keep theirs, because they are taken first.
"""

from collections.abc import Callable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass
from heapq import heapify, heappop, heappush
from itertools import chain
from math import inf

from msgspec.structs import replace

from cqs.cache.interface import RECEIVES_BEFORE_BACK, BackoffRule, Entry, Received, State, Ticket
from cqs.cache.memory.fifo import FifoReadyQueue
from cqs.cache.memory.order import ReadyQueue
from cqs.cache.memory.standard import StandardReadyQueue
from cqs.cache.memory.vesting import NEVER_MS, VestingIndex
from cqs.cache.sends import SentEntry
from cqs.model.message import Message
from cqs.model.sharding.shard import Shard

_SLACK = 1_024
_OVERHEAD_BYTES, _ATTRIBUTE_OVERHEAD_BYTES = 450, 250
"""Memory that a message, and each of its attributes, takes besides the text itself."""
_WIDE = 3
"""Bytes per character of a non-ASCII text: between what Python (2 or 4) and UTF-8 (up to 4) use."""
_RESERVED_PART = 3
"""A shard leaves free a third of the bytes that other shards do not hold. Otherwise a queue that nobody reads, such as
a dead-letter queue, would take the whole budget, and all other queues would be read from the store."""


@dataclass(slots=True)
class BodyBudget:
    """Counts the bytes that a cache has left for message contents. All its shards share one budget."""

    free_bytes: int


def cost(message: Message) -> int:
    """Estimates the bytes of memory that the message takes. The result is the same on every call."""
    body = message.body
    size = _OVERHEAD_BYTES + (len(body) if body.isascii() else _WIDE * len(body))
    if message.attributes:
        size += sum([len(attribute.value) + _ATTRIBUTE_OVERHEAD_BYTES for attribute in message.attributes])
    return size


class DueIndex:
    """Orders a shard's in-flight and delayed messages by the time they become visible. `entries` is the shard's own
    dict."""

    __slots__ = ("_by_ms", "_entries", "_pushes_left", "_times")

    def __init__(self, entries: dict[int, Entry]) -> None:
        self._entries = entries
        self._by_ms: dict[int, list[int]] = {}
        """For each due time, a heap of the addresses of the messages that become visible then."""
        self._times: list[int] = []
        self._pushes_left = _SLACK

    def push(self, addresses: list[int], due_ms: int) -> None:
        """Adds messages under their new `visible_ms`. It may keep the list."""
        if (known := self._by_ms.get(due_ms)) is None:
            heapify(addresses)
            self._by_ms[due_ms] = addresses
            heappush(self._times, due_ms)
        else:
            for address in addresses:
                heappush(known, address)
        self._pushes_left -= len(addresses)
        if self._pushes_left <= 0:
            self._sweep()

    def first(self) -> Entry | None:
        """Returns the hidden message that is due first (ties: lowest address); None when nothing is hidden."""
        while self._times:
            due_ms = self._times[0]
            addresses = self._by_ms[due_ms]
            if self._entries.keys().isdisjoint(addresses):
                addresses.clear()
            while addresses:
                entry = self._entries.get(addresses[0])
                if entry is not None and _is_hidden_until(entry, due_ms):
                    return entry
                heappop(addresses)
            del self._by_ms[heappop(self._times)]
        return None

    def hidden(self) -> Iterator[Entry]:
        """Returns all hidden messages, each once, in no particular order. Cost: the size of the index."""
        self._sweep()
        return (self._entries[address] for addresses in self._by_ms.values() for address in addresses)

    def list_candidates(self) -> list[int]:
        """Returns the addresses of all hidden messages, and of some that no longer are, each once. It costs a fraction
        of `hidden`."""
        return list(dict.fromkeys(chain.from_iterable(self._by_ms.values())))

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


_READY, _DELAYED, _IN_FLIGHT = State.READY, State.DELAYED, State.IN_FLIGHT


class Ledger:
    """Holds a shard's entries and counts, and moves messages between ready, delayed and in flight. Its fields may be
    read freely; only its methods change them."""

    __slots__ = (
        "_bodies", "_body_bytes", "_vesting", "check_ms", "delayed", "due", "entries", "in_flight", "number", "order",
        "ready", "retention_ms", "shard", "vesting_ms",
    )  # fmt: skip

    def __init__(self, shard: Shard, number: int, retention_ms: int, bodies: BodyBudget, vesting: VestingIndex) -> None:
        self.shard = shard
        self.number = number
        """The last receive number issued."""
        self.vesting_ms = self.check_ms = NEVER_MS
        self.entries: dict[int, Entry] = {}
        self.order: ReadyQueue = FifoReadyQueue() if shard.is_fifo else StandardReadyQueue()
        self.due = DueIndex(self.entries)
        self.ready = self.delayed = self.in_flight = 0
        self.retention_ms = retention_ms
        """The queue's retention period, from the most recent call that stated it."""
        self._bodies = bodies
        self._body_bytes = 0
        self._vesting = vesting

    def set_retention(self, retention_ms: int) -> None:
        """Applies a changed retention period."""
        self.retention_ms = retention_ms
        if (head := self.order.head()) is not None:
            self._vesting.expect(self, head.sent_ms + retention_ms)

    def check_at(self, at_ms: int) -> None:
        """Schedules the time at which `reveal` reports that part of the shard is only in the store."""
        self.check_ms = at_ms
        self._vesting.expect(self, at_ms)

    def living(self, ticket: Ticket, now_ms: int) -> Entry | None:
        """Returns the ticket's message if the ticket is its current, unexpired lease, and None otherwise."""
        entry = self.entries.get(ticket.address)
        if (
            entry is None
            or entry.state is not _IN_FLIGHT
            or entry.receive_number != ticket.receive_number
            or entry.visible_ms <= now_ms
        ):
            return None
        return entry

    def add(self, entries: Sequence[Entry], enqueue: Callable[[Entry, int], None], now_ms: int) -> None:
        """Adds the entries that are not known yet. An entry is hidden until its `visible_ms`; if that has passed and it
        is not in flight, it is ready and goes to `enqueue`. They keep their contents while the budget lasts."""
        known, free_bytes = self.entries, self._bodies.free_bytes
        reserve = (self._body_bytes + free_bytes) // _RESERVED_PART
        for entry in entries:
            if entry.address in known:
                continue
            known[entry.address] = entry
            if entry.message is not None and free_bytes >= reserve and (size := cost(entry.message)) <= free_bytes:
                free_bytes -= size
            else:
                entry.message = None
            if entry.visible_ms and (entry.visible_ms > now_ms or entry.state is _IN_FLIGHT):
                self._add_hidden(entry, now_ms)
            else:
                self._make_ready(entry)
                enqueue(entry, now_ms)
        self._body_bytes += self._bodies.free_bytes - free_bytes
        self._bodies.free_bytes = free_bytes

    def find_bodiless(self, start: int, count: int) -> list[int]:
        """Returns the addresses for `QueueCache.find_bodiless`."""
        has_room = self._bodies.free_bytes > (self._body_bytes + self._bodies.free_bytes) // _RESERVED_PART
        if not has_room or not isinstance(self.order, StandardReadyQueue):
            return []
        return [entry.address for entry in self.order.list_ready(start, count) if entry.message is None]

    def add_contents(self, messages: Sequence[Message]) -> int:
        """Gives ready entries the contents that they lack, while the budget lasts. Returns how many."""
        kept, bodies = 0, self._bodies
        reserve = (self._body_bytes + bodies.free_bytes) // _RESERVED_PART
        for message in messages:
            entry = self.entries.get(message.address)
            if entry is None or entry.state is not _READY or entry.message is not None:
                continue
            if bodies.free_bytes >= max(reserve, size := cost(message)):
                entry.message, kept = message, kept + 1
                self._charge(size)
        return kept

    def lease(self, entry: Entry, until_ms: int, now_ms: int) -> Received:
        """Puts the message that `order.next` returned in flight, under the next receive number. `schedule` must
        follow, unless the lease ends at once."""
        entry.receive_number = self.number = self.number + 1
        self.ready -= 1
        self.in_flight += 1
        entry.state, entry.visible_ms = _IN_FLIGHT, until_ms
        self.order.start(entry, now_ms)
        return to_received(entry, now_ms)

    def schedule(self, addresses: list[int], until_ms: int) -> None:
        """Has `reveal` find these messages, which are hidden until that time."""
        self.due.push(addresses, until_ms)
        if until_ms < self.vesting_ms:
            self._vesting.expect(self, until_ms)

    def lease_again(self, entry: Entry, until_ms: int, now_ms: int) -> None:
        """Puts a ready message in flight from the middle of the ready queue, under the receive number it already has.
        The old object stays in the ready queue, no longer ready; a copy replaces it."""
        again = copy(entry)
        self.entries[entry.address] = again
        entry.state, entry.message = _IN_FLIGHT, None
        self.order.leave(entry, now_ms)
        self.ready -= 1
        self.in_flight += 1
        again.state = _IN_FLIGHT
        self.order.start(again, now_ms)
        self.hide(again, until_ms)

    def lease_chosen(self, address: int, until_ms: int, now_ms: int) -> int | None:
        """Receives a message from the middle of the ready queue, and returns its receive number. Returns 0 for a hidden
        message, and None for an unknown one."""
        if (entry := self.entries.get(address)) is None:
            return None
        if entry.state is not _READY:
            return 0
        self.lease_again(entry, until_ms, now_ms)
        entry = self.entries[address]
        entry.receive_count += 1
        entry.first_receive_ms = entry.first_receive_ms or now_ms
        entry.receive_number = self.number = self.number + 1
        return self.number

    def renew(self, entry: Entry, until_ms: int, now_ms: int) -> Received:
        """Replaces the lease of a message in flight by one with the next receive number, and counts no receive."""
        replaced = entry.receive_number
        entry.receive_number = self.number = self.number + 1
        self.hide(entry, until_ms)
        return replace(to_received(entry, now_ms), replaced_number=replaced)

    def adopt(self, entry: Entry, leased: Entry, now_ms: int) -> None:
        """Puts a ready or in-flight message in flight under a lease that this shard did not issue."""
        until_ms = max(now_ms, leased.visible_ms)
        if entry.state is _READY:
            self.lease_again(entry, until_ms, now_ms)
            entry = self.entries[entry.address]
        else:
            self.hide(entry, until_ms)
        entry.receive_number, entry.receive_count = leased.receive_number, leased.receive_count
        entry.first_receive_ms = leased.first_receive_ms
        self.number = max(self.number, leased.receive_number)

    def hide(self, entry: Entry, until_ms: int) -> None:
        """Keeps a delayed or in-flight message hidden until `until_ms`."""
        entry.visible_ms = until_ms
        self.schedule([entry.address], until_ms)

    def back_off(self, entry: Entry, ended_ms: int, rule: BackoffRule, now_ms: int) -> bool:
        """Delays a message whose lease has ended at `ended_ms`. Returns False, and does nothing, if the message is not
        in flight or no delay is left."""
        until_ms = ended_ms + rule.compute_delay_ms(entry.receive_count, entry.receive_number)
        if entry.state is not _IN_FLIGHT or until_ms <= now_ms:
            return False
        self.in_flight -= 1
        (self.order.unlock if self.shard.is_fifo else self.order.finish)(entry, now_ms)
        entry.state, entry.visible_ms = _DELAYED, until_ms
        self._add_hidden(entry, now_ms)
        return True

    def unhide(self, entry: Entry, now_ms: int) -> None:
        """Makes a delayed or in-flight message ready; `enqueue` must follow."""
        if entry.state is _IN_FLIGHT:
            self.in_flight -= 1
            self.order.unlock(entry, now_ms)
        else:
            self.delayed -= 1
            if self._holds_group(entry):
                self.order.unlock(entry, now_ms)
        self._make_ready(entry)

    def enqueue(self, entries: Sequence[Entry], now_ms: int) -> None:
        """Places messages that have become ready in the ready queue: those with few receives in front, all others at
        the back, each in the given order. On a FIFO shard no number of receives is too many."""
        too_many = inf if self.shard.is_fifo else RECEIVES_BEFORE_BACK
        self.order.rejoin([entry for entry in entries if 0 < entry.receive_count < too_many])
        for entry in entries:
            if not 0 < entry.receive_count < too_many:
                self.order.join(entry, now_ms)

    def undo(self, entry: Entry, now_ms: int) -> None:
        """Makes an in-flight message ready in its old place, and does not count the receive."""
        self.in_flight -= 1
        entry.receive_count = max(0, entry.receive_count - 1)
        if entry.receive_count == 0:
            entry.first_receive_ms = 0
        self._make_ready(entry)
        self.order.undo(entry, now_ms)

    def remove(self, addresses: Sequence[int], now_ms: int) -> int:
        """Removes the messages from the shard, whatever their state. Returns how many it had."""
        known, before, freed = self.entries, len(self.entries), 0
        for address in addresses:
            entry = known.pop(address, None)
            if entry is None:
                continue
            if entry.message is not None:
                freed += cost(entry.message)
                entry.message = None
            if entry.state is _IN_FLIGHT:
                self.in_flight -= 1
                self.order.finish(entry, now_ms)
                continue
            state, entry.state = entry.state, _IN_FLIGHT  # A ready queue that still refers to it skips it.
            if state is _READY:
                self.ready -= 1
                self.order.leave(entry, now_ms)
            else:
                self.delayed -= 1
                if self._holds_group(entry):
                    self.order.finish(entry, now_ms)
        self._bodies.free_bytes += freed
        self._body_bytes -= freed
        return before - len(known)

    def remove_next(self, entry: Entry) -> None:
        """Removes the message that `order.next` returned from the shard."""
        self.ready -= 1
        del self.entries[entry.address]
        self._charge(0 if entry.message is None else -cost(entry.message))
        entry.message, entry.state = None, _IN_FLIGHT

    def next_ms(self) -> int | None:
        """Returns when `reveal` has work: the first due message, or the expiry of the message that has waited
        longest."""
        due = self.due.first()
        head = self.order.head()
        due_ms = NEVER_MS if due is None else due.visible_ms
        expiry_ms = NEVER_MS if head is None else head.sent_ms + self.retention_ms
        next_ms = min(due_ms, expiry_ms, self.check_ms)
        return None if next_ms == NEVER_MS else next_ms

    def settle(self) -> int | None:
        """Tells the vesting index, the cache's schedule of timed work, exactly when the shard has work next, and
        returns that time."""
        next_ms = self.next_ms()
        self._vesting.settle(self, next_ms)
        return next_ms

    def close(self) -> dict[int, Entry]:
        """Cancels the work of a shard that is dropped, and releases its share of the body budget. Returns the entries
        for the caller to free in batches; nothing else refers to them, even if something still refers to this
        ledger."""
        self._charge(-self._body_bytes)
        self._vesting.remove(self)
        entries, self.entries = self.entries, {}
        self.order, self.due = StandardReadyQueue(), DueIndex(self.entries)
        return entries

    def _make_ready(self, entry: Entry) -> None:
        if entry.visible_ms or entry.state is not _READY:
            entry.state, entry.visible_ms = _READY, 0
        self.ready += 1
        if entry.sent_ms + self.retention_ms < self.vesting_ms:
            self._vesting.expect(self, entry.sent_ms + self.retention_ms)

    def _add_hidden(self, entry: Entry, now_ms: int) -> None:
        if entry.state is _IN_FLIGHT:
            self.in_flight += 1
            self.order.start(entry, now_ms)
        else:
            entry.state = _DELAYED
            self.delayed += 1
            if self._holds_group(entry):
                self.order.start(entry, now_ms)
        self.hide(entry, entry.visible_ms)

    def _holds_group(self, delayed: Entry) -> bool:
        """Returns whether a delayed message backs off on a FIFO shard, whose order then counts it as in flight."""
        return self.shard.is_fifo and delayed.receive_count > 0

    def _charge(self, size: int) -> None:
        self._body_bytes += size
        self._bodies.free_bytes -= size


def to_received(entry: Entry, received_ms: int) -> Received:
    """Describes a message in flight for its receiver."""
    received = Received(
        entry.address,
        entry.sent_ms,
        entry.group,
        entry.sequence,
        entry.message,
        entry.receive_count,
        entry.first_receive_ms,
        entry.receive_number,
        received_ms,
        entry.visible_ms,
    )
    is_recorded = entry.message is None and type(entry) is SentEntry and entry.invocation is not None
    return replace(received, is_recorded=True) if is_recorded else received
