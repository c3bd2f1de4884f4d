"""Permanent deletion of messages from the store, for consumers and for retention alike."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import cast

from cqs.audit.intent import Intent
from cqs.coherence.intents import Intents
from cqs.errors import OutcomeUnknown
from cqs.event_listener import EventListener
from cqs.events import Write
from cqs.queue import Queue
from cqs.store.interface import LocalStore, Store


async def delete_from_store(
    store: Store, listener: EventListener, intents: Intents, write: Write, parts: Sequence[tuple[Queue, Sequence[int]]]
) -> Sequence[Intent]:
    """Deletes messages from the store in one call; several parts need a `LocalStore`. If the outcome is unknown, also
    because a stopping server cancelled the call, that is reported to the listener. Idempotent. Raises StoreUnavailable,
    OutcomeUnknown. Returns the open intents, which the caller ends once it has reported the event."""
    opened = intents.begin(write, parts)
    try:
        await (store.delete(*parts[0]) if len(parts) == 1 else cast(LocalStore, store).delete_all(parts))
    except BaseException as error:
        intents.fail(opened, error)
        if isinstance(error, OutcomeUnknown | asyncio.CancelledError):
            for queue, addresses in parts:
                listener.doubtful(queue, addresses)
        raise
    return opened
