"""Keeps `Queue.is_single_delivery` in step with the tag `cqs:delivery`. In single delivery, a receive deletes its
messages before it returns them."""

from __future__ import annotations

from msgspec.structs import replace

from cqs.options.table import DELIVERY
from cqs.queue import Queue
from cqs.service.engine import Engine


def derive(engine: Engine, before: Queue | None, after: Queue) -> Queue:
    """Returns `after` in the mode that its tags now ask for. `before` is None for a new queue. Raises
    InvalidParameterValue; UnsupportedOperation if this deployment can't guarantee single delivery."""
    if engine.tuning.is_strict or after.tags.get(DELIVERY.name) == (before and before.tags.get(DELIVERY.name)):
        return after
    is_single = DELIVERY.parse(after.tags) is not None
    if is_single:
        engine.coherence.pop_path.check_possible()
    return replace(after, is_single_delivery=is_single)


async def apply(engine: Engine, before: Queue, after: Queue) -> None:
    """Waits until all nodes know of a saved change of the mode. Never raises."""
    if before.is_single_delivery != after.is_single_delivery:
        await engine.coherence.registry_sync.wait_until_synced()
