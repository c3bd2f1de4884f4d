"""Reconciles queues after a network partition between data centres, so that no change of a queue loses a message.

Messages are stored under their queue's generation, which counts its purges. If the two sides disagree on it, some
messages are orphaned: they are stored where no receive looks.

    dc1                          dc2                        the leader, once both answer
    ───                          ───                        ────────────────────────────
    purges: generation 4
    sends m to generation 4      tags: still generation 3
                                 sends n to generation 3
    the store keeps the later write, and nobody reads m     merges both changes: generation 4, with the tag
                                                            waits until no node sends to generation 3
                                                            moves n, which is newer than the purge, to generation 4

Messages are moved in the same way if both sides created a queue of the same name. A queue that one side deleted is
created again if the other has changed it since, or holds messages that were sent since.

Each step can be repeated. A name's changes stay in the log (`cqs.service.datacenters.change_log`) until nothing is left
to do.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

import structlog
from msgspec.structs import replace

from cqs.coherence.queues.cluster_registry import SYNC_MS
from cqs.coherence.sequence_order import Batch, sort_by_sequence
from cqs.errors import (
    InvalidAttributeValue,
    InvalidParameterValue,
    ServiceUnavailable,
    StoreUnavailable,
    UnsupportedOperation,
)
from cqs.model import ids
from cqs.model.queue import Queue, QueueName
from cqs.service import queue_rules, queue_update
from cqs.service.datacenters import queue_merge
from cqs.service.datacenters.change_log import share, write_logged
from cqs.service.engine import Engine
from cqs.service.queues import draw_uid
from cqs.store.global_store import GlobalStore, QueueChange
from cqs.store.interface import READ_AT_ONCE, Stored
from cqs.telemetry.audit.faults import PARTITION
from cqs.util.aio import run_concurrently
from cqs.util.failures import isolate, report_progress
from cqs.util.loops import DONE, Loop, Sleep

PAUSE_S = 3.0
NAMES_AT_ONCE = 4
UNDER_WAY_MS = 20_000
"""How long a change that is logged without an outcome counts as still in progress, and is left alone."""
_log = structlog.get_logger("cqs.reconciliation")


def build_loop(engine: Engine) -> Loop:
    """Returns a loop that reconciles while this node leads. It ends if there is only one data centre."""

    async def take_turn() -> Sleep | None:
        if (store := engine.cluster.global_store) is None:
            return DONE
        if engine.cluster.leadership.is_held:
            await step(engine, store)
        else:
            engine.cluster.membership.remote_problem = ""
        return None

    effect = "Changes that several data centres made to a queue are not merged."
    return Loop("reconciliation", effect, take_turn, PAUSE_S, engine.clock)


async def step(engine: Engine, store: GlobalStore) -> None:
    """Runs one round: merges the definitions of changed queues, and then moves their orphaned messages. Raises
    StoreUnavailable while a data centre is unreachable."""
    began_ms, membership = engine.clock.now_ms(), engine.cluster.membership
    try:
        log = await _read_log(store)
    except StoreUnavailable as error:
        if not membership.store_problem:
            membership.remote_problem = str(error)
            engine.coherence.faults.note(PARTITION, "", began_ms)
        raise
    membership.remote_problem = ""
    names = [_Name(engine, store, changes) for changes in log.values()]
    names = await _run_each([one for one in names if not one.is_changing], _Name.merge)
    if names:
        await engine.clock.sleep(SYNC_MS / 1_000)
        log = await _read_log(store)
        await _run_each([one for one in names if one.is_current(log)], _Name.finish)


async def _read_log(store: GlobalStore, key: QueueName | None = None) -> dict[QueueName, list[QueueChange]]:
    log = defaultdict(list)
    for change in sorted(await store.list_changes(key), key=lambda one: (one.at_ms, one.id)):
        log[change.key].append(change)
    return log


async def _run_each(names: Sequence[_Name], work: Callable[[_Name], Awaitable[None]]) -> list[_Name]:
    """Runs the work for each name, reports the failures, and returns the names for which it succeeded."""
    done = []

    async def attempt(name: _Name) -> None:
        with isolate(f"{name.key.account}/{name.key.name} ({work.__name__})", "reconciliation_postponed"):
            await work(name)
            done.append(name)

    await run_concurrently([partial(attempt, name) for name in names], NAMES_AT_ONCE)
    return done


@dataclass(eq=False)
class _Name:
    """Reconciles the logged changes of one queue name, for one round. Coroutines raise CqsError."""

    engine: Engine
    store: GlobalStore
    changes: list[QueueChange]
    present: Queue | None = None

    def __post_init__(self) -> None:
        self.key = self.changes[0].key
        self._unshared = [one for one in self.changes if not one.is_shared]

    @property
    def is_changing(self) -> bool:
        now_ms = self.engine.clock.now_ms()
        return any(one.is_intent and abs(now_ms - one.at_ms) < UNDER_WAY_MS for one in self.changes)

    async def merge(self) -> None:
        """Gives all nodes one definition, with a version above any that they know. A queue that one side deleted gets
        a new uid, since its home and last sequence are gone, and the announcement of that may still arrive."""
        if not self._unshared:
            return
        self.present = present = await share(self.store, self.changes[0].queues[0])
        if present is None:
            return
        merged = present
        if queue_merge.has_conflict(self.changes):
            merged = queue_merge.merge_storage(await self._merge_definition(present), self.changes)
            if queue_merge.is_deleted(present, self.changes):
                await self._replace(self._renew(merged))
                return
        versions = [one.version for one in queue_merge.list_versions(self.changes, present.uid)]
        has_version_conflict = any(
            one.version >= present.version for one in queue_merge.list_versions(self._unshared, present.uid)
        )
        if merged != present or has_version_conflict:
            version = max([present.version, *versions]) + 1
            await self._replace(
                replace(merged, version=version, pool=merged.pool and replace(merged.pool, version=version + 1))
            )

    async def _merge_definition(self, present: Queue) -> Queue:
        merged = queue_merge.merge_definition(present, self.changes)
        try:
            queue_rules.check_throughput(merged.settings)
            return await queue_update.derive(self.engine, present, merged, is_merge=True)
        except (InvalidAttributeValue, InvalidParameterValue, UnsupportedOperation) as error:
            _log.error("changes_not_merged", queue=present.name, reason=str(error))
            return replace(present, settings=replace(present.settings, retention_ms=merged.settings.retention_ms))

    def _renew(self, deleted: Queue) -> Queue:
        return replace(deleted, uid=draw_uid(self.engine), generation=0, created_ms=self.engine.clock.now_ms())

    async def _replace(self, new: Queue) -> None:
        """Stores the merged definition for all data centres. Raises ServiceUnavailable if the log has grown since it
        was read: the merge could undo a change that it does not know."""
        old, write = self.present, partial(self.store.replace, self.present, new)
        is_known = self.changes == (await _read_log(self.store, self.key))[self.key]
        if not (is_known and await write_logged(self.engine, old, new, write)):
            raise ServiceUnavailable("The queue was changed again meanwhile.")
        self.present = await share(self.store, new)
        self.changes = (await _read_log(self.store, self.key))[self.key]
        if old is None or old.uid != new.uid:
            _log.warning("deleted_queue_restored", queue=new.name, reason="another data centre went on using it")

    def is_current(self, log: dict[QueueName, list[QueueChange]]) -> bool:
        """Returns whether the merge still covers the log: no change is under way, and none that needs a merge has been
        made since."""
        return self._unshared == [one for one in log[self.key] if not one.is_shared]

    async def finish(self) -> None:
        """Moves the messages that nobody reads. If there are none, removes the changes from the log."""
        count = 0
        for orphan, start in queue_merge.list_orphans(self.present, self.changes) if self._unshared else ():
            count += await self._move_all(orphan, start)
        if count:
            _log.warning("messages_reconciled", queue=self.key.name, count=count)
            return
        for change in self.changes:
            await self.store.remove_change(change)

    async def _move_all(self, orphan: Queue, start: int) -> int:
        count, batches, transfer = 0, self._scan(orphan, start), self.engine.coherence.transfer
        async for found, _ in sort_by_sequence(batches) if orphan.settings.is_fifo else batches:
            for first in range(0, len(found), READ_AT_ONCE):
                if not self.engine.cluster.leadership.is_held:
                    raise ServiceUnavailable("Another node has become the leader.")
                async with transfer.movers:
                    addresses = [one.address for one in found[first : first + READ_AT_ONCE]]
                    if messages := await self.store.read(orphan, addresses):
                        target = await self._find_target()
                        await transfer.move(orphan, target, [transfer.plan(target, one) for one in messages])
                        count += len(messages)
                report_progress()
        return count

    async def _scan(self, orphan: Queue, start: int) -> AsyncIterator[Batch[Stored]]:
        async for page in self.store.scan(orphan, start):
            report_progress()
            yield Batch(page, page[-1].address + 1)
        yield Batch([], ids.END)

    async def _find_target(self) -> Queue:
        if self.present is None:
            last = max(self.changes, key=lambda one: (one.after is None, one.at_ms)).queues[-1]
            await self._replace(
                self._renew(queue_merge.merge_storage(await self._merge_definition(last), self.changes))
            )
        if self.present is None or not await self.engine.coherence.registry_sync.is_current(self.present):
            raise ServiceUnavailable("The queue was purged or deleted meanwhile.")
        return self.present
