"""Builds the cache's record of a message (its entry) from the store's data, and the reverse.

A new message has no lease. Any other may have been received, so every path that puts it into the cache must read its
lease first. Otherwise a message in flight would become ready:

    consumer                       this node                              cache
    ────────                       ─────────                              ─────
    receives m, works on it                                               lost; being filled, m not read yet
                                   m is sent again: a duplicate, so
                                   m is put again ──────────────────────► m is ready, and delivered
                                                                          the fill brings m's lease too late
"""

from collections.abc import AsyncIterator, Sequence

from msgspec.structs import replace

from cqs.cache.interface import Entry, Received, State
from cqs.coherence.shared import Mechanism
from cqs.model.message import Message, is_backing_off
from cqs.model.queue import Queue
from cqs.store.interface import READ_AT_ONCE, Lease, Stored


class Entries(Mechanism):
    """Builds the cache's entries for new or stored messages. It goes by a queue's newest settings, which may have
    changed while a message was being stored."""

    def delay(self, queue: Queue, entry: Entry, message: Message) -> None:
        """Gives the entry of a message that has not been received yet its delay or its back-off, if it has one."""
        is_fifo = queue.settings.is_fifo
        newest = self.registry.get_newest(queue) if is_fifo else queue
        if is_fifo and message.visible_ms and is_backing_off(message.sent_ms, message.visible_ms):
            _back_off(entry, message.visible_ms, self.clock.now_ms())
        elif until_ms := _delayed_until_ms(newest, message.sent_ms, message.visible_ms):
            entry.state, entry.visible_ms = State.DELAYED, until_ms

    async def load(self, queue: Queue, addresses: Sequence[int]) -> list[Entry]:
        """Reads the entries of those messages that the store has, with their leases and without contents. Raises
        StoreUnavailable."""
        found = await self.store.describe(queue, addresses) if addresses else []
        leases = await self.store.leases(queue, [one.address for one in found]) if found else []
        newest, now_ms = self.registry.get_newest(queue), self.clock.now_ms()
        receives_max, leased = self.registry.get_receives_max(newest), zip(found, leases, strict=True)
        return [to_entry(newest, replace(one, lease=lease), now_ms, receives_max) for one, lease in leased]

    async def scan(self, queue: Queue, start: int = 0) -> AsyncIterator[list[Entry]]:
        """Yields the entries of the stored messages from an address on, in its order; expired ones too. Raises
        StoreUnavailable."""
        async for page in self.store.scan(queue, start):
            now_ms = self.clock.now_ms()
            yield [to_entry(queue, stored, now_ms) for stored in page]

    async def filter_intact(self, queue: Queue, addresses: Sequence[int]) -> list[int]:
        """Returns the addresses of the messages that the store has undamaged. That takes reading their contents, which
        also completes a write in doubt (`MessageStore.reads_confirm`). Raises StoreUnavailable."""
        intact: list[int] = []
        for start in range(0, len(addresses), READ_AT_ONCE):
            intact += [one.address for one in await self.store.read(queue, addresses[start : start + READ_AT_ONCE])]
        return intact


def to_entry(queue: Queue, stored: Stored, now_ms: int, receives_max: int = 0) -> Entry:
    """Builds an entry without content, in flight until its lease expires, and then delayed for its back-off. An
    expired lease still counts as a receive. No back-off follows `receives_max` receives, as in `BackoffRule`."""
    entry = Entry(address=stored.address, sent_ms=stored.sent_ms, group=stored.group, sequence=stored.sequence)
    lease = stored.lease
    if queue.pool is not None:
        entry.visible_ms = stored.visible_ms if lease is None else lease.hidden_until_ms  # when it vested
    if lease is not None:
        entry.receive_count = lease.receive_count
        entry.first_receive_ms = lease.first_receive_ms
        entry.receive_number = lease.receive_number
        if lease.hidden_until_ms > now_ms:
            entry.state, entry.visible_ms = to_state(queue, lease), lease.hidden_until_ms
            return entry
        if not 0 < receives_max <= lease.receive_count and (free_ms := compute_free_ms(queue, lease)) > now_ms:
            entry.state, entry.visible_ms = State.DELAYED, free_ms
            return entry
    elif queue.settings.is_fifo and is_backing_off(stored.sent_ms, stored.visible_ms):
        _back_off(entry, stored.visible_ms, now_ms)
        return entry
    delayed_until_ms = _delayed_until_ms(queue, stored.sent_ms, stored.visible_ms)
    if lease is None and delayed_until_ms > now_ms:
        entry.state, entry.visible_ms = State.DELAYED, delayed_until_ms
    elif lease is None and queue.settings.is_fifo:
        entry.visible_ms = delayed_until_ms  # The cache's clock, which may be behind, ends all delays of a group.
    return entry


def compute_free_ms(queue: Queue, lease: Lease) -> int:
    """Returns when a message with this last lease may be received again: at the end of the lease and its back-off."""
    backoff = queue.find_backoff(lease.hidden_until_ms)
    if not backoff or not lease.receive_count or to_state(queue, lease) is State.DELAYED:
        return lease.hidden_until_ms
    return lease.hidden_until_ms + backoff.compute_delay_ms(lease.receive_count, lease.receive_number)


def to_state(queue: Queue, lease: Lease) -> State:
    """Returns the state of a message while this lease lasts. A lease without a receive stands for a delay, and comes
    from `cqs.coherence.loading.deadlines`."""
    is_delayed = not lease.receive_number or (queue.pool is not None and not lease.first_receive_ms)
    return State.DELAYED if is_delayed else State.IN_FLIGHT


def _back_off(entry: Entry, until_ms: int, now_ms: int) -> None:
    """Gives an imported FIFO message the receive that began its back-off. A cache holds back the group of a delayed
    message that has been received, and does not apply the queue's delay to it."""
    entry.receive_count = entry.receive_number = 1
    entry.state, entry.visible_ms = State.DELAYED if until_ms > now_ms else State.READY, until_ms


def _delayed_until_ms(queue: Queue, sent_ms: int, visible_ms: int) -> int:
    """Returns when a message's delay ends, or 0 if it has none, even if its sender's clock has been set back since. On
    a FIFO queue the current delay also applies to messages sent before it was set (SQS); on a standard queue it does
    not."""
    if not queue.settings.is_fifo:
        return visible_ms
    delay_ms = queue.settings.delay_ms
    return sent_ms + delay_ms if delay_ms else 0


def to_leases(received: Sequence[Received]) -> list[Lease]:
    """Returns the lease of each receive."""
    return [
        Lease(one.address, one.hidden_until_ms, one.receive_count, one.first_receive_ms, one.receive_number)
        for one in received
    ]


def to_released_lease(received: Received) -> Lease:
    """Returns the lease to store when a receive is undone, so that after a cache loss it neither hides the message nor
    counts."""
    count = received.receive_count - 1
    return Lease(received.address, 0, count, received.first_receive_ms if count else 0, received.receive_number)


def to_requeued_lease(lease: Lease, is_counted: bool) -> Lease:
    """Returns the lease to store for a requeued message. In a pool, a lease without a first receive keeps its message
    delayed, not in flight."""
    count = max(0, lease.receive_count - (not is_counted))
    return Lease(lease.address, lease.hidden_until_ms, count, 0, lease.receive_number)


def to_changed_lease(entry: Entry, until_ms: int) -> Lease:
    """Returns the lease of a message in flight, with a new end."""
    return Lease(entry.address, until_ms, entry.receive_count, entry.first_receive_ms, entry.receive_number)
