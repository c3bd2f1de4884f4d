"""Logs each change of a queue where several data centres share the store, so that
`cqs.service.datacenters.reconciliation` can merge conflicting changes after a partition. An intent is the record of a
change that is about to be written.

    log the intent ──► write the queue ──► share it with all data centres ──► log the outcome ──► remove the intent

Every change is logged, since a node can't know beforehand whether the other data centre will hear of it. An intent
stays if its node dies, or does not learn the outcome.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from msgspec.structs import replace

from cqs.coherence.queues.cluster_registry import build_announcement
from cqs.errors import CqsError, OutcomeUnknown, StoreUnavailable
from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.store.global_store import GlobalStore, QueueChange

_ID_BITS = 60


async def write_logged(
    engine: Engine,
    before: Queue | None,
    after: Queue | None,
    write: Callable[[], Awaitable[bool]],
    *,
    is_destructive: bool = False,
) -> bool:
    """Runs `write`, and logs its intent and its outcome. `write` returns whether it has replaced `before` by `after`,
    and so does this function. Raises what `write` raises, and StoreUnavailable."""
    store = engine.cluster.global_store
    if store is None:
        return await write()
    intent = QueueChange(
        id=engine.rng.getrandbits(_ID_BITS),
        datacenter=engine.cluster.datacenter,
        at_ms=engine.clock.now_ms(),
        before=_drop_common_tenants(before, after),
        after=_drop_common_tenants(after, before),
        is_destructive=is_destructive,
        is_intent=True,
    )
    try:
        await _add_intent(store, intent)
        is_written = await write()
    except StoreUnavailable:
        with suppress(CqsError):
            await store.remove_change(intent)
        raise
    with suppress(CqsError):
        if is_written:
            is_shared = False
            with suppress(CqsError):
                is_shared = await share(store, intent.queues[0]) == after
            number = engine.rng.getrandbits(_ID_BITS)
            await store.add_change(replace(intent, id=number, is_intent=False, is_shared=is_shared))
        await store.remove_change(intent)
    return is_written


async def share(store: GlobalStore, queue: Queue) -> Queue | None:
    """Tells the nodes of all data centres to read the queue again, which they do within SYNC_MS. Returns the queue that
    has its name now, or None. Raises StoreUnavailable, OutcomeUnknown."""
    present = await store.find(queue.key)
    await store.announce(build_announcement(queue))
    return present


async def _add_intent(store: GlobalStore, intent: QueueChange) -> None:
    try:
        await store.add_change(intent)
    except OutcomeUnknown as error:
        raise StoreUnavailable(
            f"{intent.key.name} was not changed, because the store did not confirm the record of the change. Try again."
        ) from error


def _drop_common_tenants(queue: Queue | None, other: Queue | None) -> Queue | None:
    if not (queue and queue.pool and other and other.pool):
        return queue
    own = {name: limits for name, limits in queue.pool.tenants.items() if other.pool.tenants.get(name) != limits}
    return replace(queue, pool=replace(queue.pool, tenants=own))
