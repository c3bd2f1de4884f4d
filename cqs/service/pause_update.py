"""Keeps `Queue.paused_until_ms` in step with the tag `cqs:paused`."""

from __future__ import annotations

from msgspec.structs import replace

from cqs.features import PAUSES
from cqs.options.table import PAUSED
from cqs.queue import Queue
from cqs.service.engine import Engine


async def derive(engine: Engine, before: Queue | None, after: Queue) -> Queue:
    """Returns `after` with the pause that its tags now ask for. A strict server begins none, but can end one. Raises
    InvalidParameterValue; UnsupportedOperation while an older node runs, which would go on delivering."""
    if after.tags.get(PAUSED.name) != (before and before.tags.get(PAUSED.name)):
        after = replace(after, paused_until_ms=0 if engine.tuning.is_strict else PAUSED.parse(after.tags) or 0)
    if after.paused_until_ms and before is not None and after.paused_until_ms != before.paused_until_ms:
        await engine.cluster.require(PAUSES)
    return after


async def apply(engine: Engine, before: Queue, after: Queue) -> None:
    """Wakes the waiting receives after a change of the pause was saved, and returns once all nodes know of it."""
    if before.paused_until_ms != after.paused_until_ms:
        engine.waiters.wake_all(after.uid)
        await engine.coherence.registry_sync.wait_until_synced()
