"""Pauses and resumes a queue's deliveries.

A pause is part of the queue's definition, so it is durable and known to all nodes. Only `cqs.service.poll` obeys it:
the cache and the store go on as if no consumer asked. A timed pause needs no write to end.
"""

from __future__ import annotations

from msgspec.structs import replace

from cqs import limits
from cqs.errors import InvalidParameterValue, UnsupportedOperation
from cqs.features import PAUSES
from cqs.options.table import PAUSED
from cqs.queue import UNTIL_RESUMED, Queue
from cqs.service import tags
from cqs.service.engine import Engine
from cqs.service.queue_update import edit

SECONDS_MAX = limits.RETENTION_S_MAX


async def pause(engine: Engine, queue: Queue, seconds: int | None) -> Queue:
    """Stops deliveries for `seconds`, or until `resume` if that is None, and returns the changed queue. It replaces an
    earlier pause. Raises InvalidParameterValue, UnsupportedOperation, and as `edit`."""
    if engine.tuning.is_strict:
        raise UnsupportedOperation("A server that runs with --strict can't pause a queue, since Amazon SQS can't.")
    if seconds is not None and not 1 <= seconds <= SECONDS_MAX:
        raise InvalidParameterValue.of(seconds, "Seconds", f"A pause lasts from 1 to {SECONDS_MAX} seconds (14 days).")
    await engine.cluster.require(PAUSES)  # Also if the queue is paused already.
    until_ms = UNTIL_RESUMED if seconds is None else ((engine.clock.now_ms() + 999) // 1_000 + seconds) * 1_000

    def change(current: Queue) -> Queue:
        merged = {**current.tags, PAUSED.name: PAUSED.kind.write(until_ms)}
        tags.check_tags(queue.name, merged)
        return replace(current, tags=merged, paused_until_ms=until_ms)

    return await edit(engine, await engine.coherence.registry_sync.reread(queue), change)


async def resume(engine: Engine, queue: Queue) -> bool:
    """Ends the queue's pause, and returns whether it had one. Raises as `edit`."""
    queue = await engine.coherence.registry_sync.reread(queue)
    await tags.untag(engine, queue, [PAUSED.name])
    return queue.is_paused(engine.clock.now_ms())
