"""Tells how far a search by time must read in a queue that has imported messages.

An imported message keeps the time of its arrival, but has a new address, by which stores and caches order and expire
it. So a search that ends before an import has to read on to that import's last address. The store has a checkpoint for
each such queue: a time that is later than the addresses of all its imported messages.
"""

from cqs.model import ids
from cqs.model.message_filter import Filter
from cqs.model.queue import Queue
from cqs.service.engine import Engine

AHEAD_MS = 10_000
"""How far the time is set ahead, so that few batches of an import have to write it."""


async def record_import(engine: Engine, queue: Queue, address: int) -> None:
    """Records that messages up to this address may have arrived earlier. Call it before they are stored. Raises
    StoreUnavailable, OutcomeUnknown."""
    name, at_ms = _name_checkpoint(queue), ids.ms_of(address)
    while int((text := await engine.store.read_checkpoint(name)) or 0) <= at_ms:
        if await engine.store.replace_checkpoint(name, text, str(at_ms + AHEAD_MS)):
            return


async def find_end(engine: Engine, queue: Queue, within: Filter) -> int:
    """Returns a number above the address of every message that may match. Raises StoreUnavailable."""
    if within.until_ms is None or within.any_id is not None:
        return within.end
    return max(within.end, ids.first_at(int(await engine.store.read_checkpoint(_name_checkpoint(queue)) or 0)))


def _name_checkpoint(queue: Queue) -> str:
    return f"imported {queue.uid}"
