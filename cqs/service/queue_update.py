"""Changes a queue: builds the next version, saves it if no other node was faster, updates the registry.

    settings (version 3 → 4)             tags (version 3 → 4)
    ────────────────────────             ────────────────────
    save: 3 is still there, done
                                         save: 3 is no longer there, refused
    registry.put(4)                      find: 4; apply the change to it; save: done
                                         registry.put(5)

So each change is a function of the newest queue, called again after a lost race, and no change is ever lost.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial

import msgspec

from cqs.errors import OutcomeUnknown, QueueDoesNotExist, ServiceUnavailable, StoreUnavailable
from cqs.events import Write
from cqs.model.features import list_used
from cqs.model.options.table import DELIVERY, PAUSED
from cqs.model.queue import Queue
from cqs.service import archive_rules, flow_update
from cqs.service.datacenters.change_log import write_logged
from cqs.service.descriptions import describe_queue
from cqs.service.engine import Engine
from cqs.service.pools import update as pool_update
from cqs.service.shards import layout_update
from cqs.telemetry.changes.notes import note_write

RACES_MAX = 100
"""How often a change is tried while other changes come first. More lost races would mean that the store refuses for
another reason."""


def check_version(queue: Queue, version: int | None) -> None:
    """Raises ServiceUnavailable if the queue no longer has the version on which a change was based. None accepts any
    version."""
    if version is not None and queue.version != version:
        raise ServiceUnavailable(
            "Somebody else has changed this queue meanwhile. Reload the page and make your change again."
        )


async def edit(engine: Engine, queue: Queue, change: Callable[[Queue], Queue]) -> Queue:
    """Applies `change` to the newest version of the queue. Returns the result, which is durable and in the registry; if
    `change` returns its argument, nothing is written. Raises what `change` raises; QueueDoesNotExist if the queue is
    gone or another one has its name; StoreUnavailable, OutcomeUnknown."""
    engine.cluster.membership.check()
    current, peers = engine.registry.get(queue.key), engine.coherence.peers
    for _ in range(RACES_MAX):
        if current is None or current.uid != queue.uid:
            await engine.coherence.registry_sync.forget(queue)
            raise QueueDoesNotExist
        changed = await derive(engine, current, change(current))
        if changed == current:
            return current
        saved = msgspec.structs.replace(changed, version=current.version + 1)
        await layout_update.prepare(engine, current, saved)
        is_purge = saved.generation != current.generation
        if peers:
            await (peers.announce_retiring if is_purge else peers.announce_changing)(current)
        if await _write(engine, current, saved, partial(_save, engine, saved), is_destructive=is_purge):
            engine.registry.put(saved)
            if is_purge:
                # From now on a delete here looks only in the new generation. Without this, a node that has yet to
                # hear of the purge would deliver the same message again from the old one.
                await engine.coherence.registry_sync.drop_cached(msgspec.structs.replace(current, layout=saved.layout))
            if saved.readable_count > current.readable_count:  # Receives must register on the new shards.
                engine.waiters.wake_all(saved.uid)
            if peers:
                await peers.announce_changed(saved)
            await pool_update.apply(engine, current, saved)
            if is_flow_new := (current.paused_until_ms, current.flow) != (saved.paused_until_ms, saved.flow):
                engine.waiters.wake_all(saved.uid)
            if peers and (is_flow_new or _list_urgent(current) != _list_urgent(saved)):
                await peers.wait_until_synced()
            return saved
        current = await engine.store.find(queue.key)
    raise ServiceUnavailable


def _list_urgent(queue: Queue) -> tuple[object, ...]:
    """Returns the settings that every node must obey once their change is answered."""
    return queue.settings.asks_for_encryption, queue.is_single_delivery, queue.settings.redrive_allow


async def derive(engine: Engine, before: Queue | None, after: Queue, *, is_merge: bool = False) -> Queue:
    """Returns `after` with the pause, delivery mode, flow controls, pool and shards that its tags ask for. `before` is
    None for a new queue. In a merge of data centres' changes, a new archive may be unknown here as yet. Raises
    InvalidParameterValue, UnsupportedOperation, StoreUnavailable."""
    after = _derive_delivery(engine, before, _derive_pause(engine, before, after))
    if before is not None and before.settings.asks_for_encryption != after.settings.asks_for_encryption:
        after = msgspec.structs.replace(after, encryption_switched_ms=engine.clock.now_ms())
    after = flow_update.derive(engine, before, after)
    archive_rules.check_delivery(after)
    if after.is_single_delivery and not (before and before.is_single_delivery):
        engine.coherence.pop_path.check_possible(after)
    if not is_merge and after.archive_key != (before and before.archive_key):
        await archive_rules.check_archive(engine, after)
    after = layout_update.derive(engine, before, pool_update.derive(engine, before, after))
    for feature in list_used(after):
        if before is None or feature not in list_used(before):
            await engine.cluster.require(feature)
    return after


def _derive_pause(engine: Engine, before: Queue | None, after: Queue) -> Queue:
    """Pauses the queue until the later end of its tag and its untagged pause. A strict server begins no pause, but can
    end one."""
    is_tag_new = after.tags.get(PAUSED.name) != (before and before.tags.get(PAUSED.name))
    if is_tag_new or (before is not None and after.untagged_until_ms != before.untagged_until_ms):
        read = PAUSED.parse if is_tag_new else PAUSED.find
        tagged_ms = 0 if engine.tuning.is_strict else read(after.tags) or 0
        after = msgspec.structs.replace(after, paused_until_ms=max(tagged_ms, after.untagged_until_ms))
    return after


def _derive_delivery(engine: Engine, before: Queue | None, after: Queue) -> Queue:
    """Switches single delivery, in which a receive deletes its messages before it returns them."""
    if engine.tuning.is_strict or after.tags.get(DELIVERY.name) == (before and before.tags.get(DELIVERY.name)):
        return after
    return msgspec.structs.replace(after, is_single_delivery=DELIVERY.parse(after.tags) is not None)


async def create(engine: Engine, queue: Queue) -> Queue:
    """Stores a new queue unless its name is taken, and returns the queue that has the name now. Resolves an unknown
    outcome as `_save` does, or the queue could appear unexpectedly at the next start. Raises StoreUnavailable,
    OutcomeUnknown."""
    present: Queue | None = None

    async def write() -> bool:
        nonlocal present
        try:
            present = await engine.store.create(queue)
        except OutcomeUnknown:
            present = await _read_back(engine, queue)
            if present is None:
                raise
        return present.uid == queue.uid

    await _write(engine, None, queue, write)
    assert present is not None
    return present


async def drop(engine: Engine, queue: Queue) -> bool:
    """Deletes the queue from the store, and returns whether it was there. Resolves an unknown outcome as `_save` does:
    a deleted queue left in the registry would accept messages that are gone after the next start. Raises
    StoreUnavailable, OutcomeUnknown."""
    newest = engine.registry.get_newest(queue)
    if peers := engine.coherence.peers:
        await peers.announce_retiring(newest, is_deletion=True)
    return await _write(engine, newest, None, partial(_drop, engine, queue), is_destructive=True)


async def _write(
    engine: Engine,
    before: Queue | None,
    after: Queue | None,
    write: Callable[[], Awaitable[bool]],
    *,
    is_destructive: bool = False,
) -> bool:
    """Runs a write of a queue through `write_logged`, and notes it for the change log."""
    change = describe_queue(before, after)
    return await note_write(write_logged(engine, before, after, write, is_destructive=is_destructive), change)


async def _drop(engine: Engine, queue: Queue) -> bool:
    try:
        return await engine.store.drop(queue, engine.clock.now_ms())
    except OutcomeUnknown:
        present = await _read_back(engine, queue)
        if present is not None and present.uid == queue.uid:
            raise
        return True


@contextmanager
def reporting_in_doubt(engine: Engine, queue: Queue) -> Iterator[None]:
    """Surrounds a purge or deletion, and its event, with an intent. Any error may come after the write, so the intent
    is then settled. If the outcome is unknown, also because a stopping server cancelled it, the listener is told."""
    intents = engine.coherence.intents
    opened = intents.begin(Write.PURGE, [(queue, ())])
    try:
        yield
    except BaseException as error:
        intents.doubt(opened)
        if isinstance(error, OutcomeUnknown | asyncio.CancelledError):
            engine.listener.queue_doubtful(queue)
        raise
    intents.end(opened)


async def _save(engine: Engine, queue: Queue) -> bool:
    """Stores the queue's next version, and returns False if another change came first. If the outcome is unknown, reads
    the queue back: a registry that has missed a purge would send new messages to the purged generation of the queue,
    which nobody reads."""
    try:
        return await engine.store.save(queue)
    except OutcomeUnknown:
        newest = await _read_back(engine, queue)
        if newest is not None:
            engine.registry.put(newest)
        if newest != queue:
            raise
        return True


async def _read_back(engine: Engine, queue: Queue) -> Queue | None:
    """Reads the queue after an unknown outcome. If it can't be read now, all nodes re-read it later."""
    try:
        return await engine.store.find(queue.key)
    except StoreUnavailable as error:
        if peers := engine.coherence.peers:
            await peers.announce_in_doubt(queue)
        raise OutcomeUnknown(f"Whether {queue.name} was changed is not known: {error}") from error
