"""Keeps `Queue.is_single_delivery` in step with the tag `cqs:delivery`."""

from __future__ import annotations

from msgspec.structs import replace

from cqs.options.table import DELIVERY
from cqs.queue import Queue
from cqs.service.engine import Engine


def derive(engine: Engine, before: Queue | None, after: Queue) -> Queue:
    """Returns `after` in the mode that its tags now ask for. `before` is None for a new queue. Raises
    InvalidParameterValue; UnsupportedOperation where the promise can't be kept."""
    if engine.tuning.is_strict or after.tags.get(DELIVERY.name) == (before and before.tags.get(DELIVERY.name)):
        return after
    is_single = DELIVERY.parse(after.tags) is not None
    if is_single:
        engine.coherence.pop_path.check_possible()
    return replace(after, is_single_delivery=is_single)


async def apply(engine: Engine, before: Queue, after: Queue) -> None:
    """After a change of the mode was saved, returns once all nodes know. Never raises."""
    if before.is_single_delivery != after.is_single_delivery:
        await engine.coherence.registry_sync.wait_until_synced(is_dropped=False)
