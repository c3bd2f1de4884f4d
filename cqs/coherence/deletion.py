"""Permanent deletion of messages from the store, for consumers and for retention alike."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from cqs.errors import OutcomeUnknown
from cqs.event_listener import EventListener
from cqs.queue import Queue
from cqs.store.interface import Store


async def delete_from_store(store: Store, listener: EventListener, queue: Queue, addresses: Sequence[int]) -> None:
    """As the store's `delete`. If the outcome is unknown, also because a stopping server cancelled the call, that is
    reported to the listener. Idempotent. Raises StoreUnavailable, OutcomeUnknown."""
    try:
        await store.delete(queue, addresses)
    except (OutcomeUnknown, asyncio.CancelledError):
        listener.doubtful(queue, addresses)
        raise
