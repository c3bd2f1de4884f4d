"""Leases as written to the store, built from cache data."""

from __future__ import annotations

from collections.abc import Sequence

from cqs.cache.interface import Entry, Received
from cqs.store.interface import Lease


def of_received(received: Sequence[Received]) -> list[Lease]:
    """The lease of each receive."""
    return [
        Lease(one.address, one.hidden_until_ms, one.receive_count, one.first_receive_ms, one.receive_number)
        for one in received
    ]


def undone(received: Received) -> Lease:
    """The lease to store when a receive is given back, so that after a cache loss it neither hides the message nor
    counts."""
    count = received.receive_count - 1
    return Lease(received.address, 0, count, received.first_receive_ms if count else 0, received.receive_number)


def of_entry(entry: Entry, until_ms: int) -> Lease:
    """The lease of a message in flight with a new end."""
    return Lease(entry.address, until_ms, entry.receive_count, entry.first_receive_ms, entry.receive_number)
