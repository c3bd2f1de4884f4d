"""Implements ChangeLeases, by which a pool's worker extends, completes, requeues or dead-letters its messages.

Unlike SQS's actions, each change is fenced: it is refused once the message has been received again. A lease that has
run out still counts while nobody else has one.

A lease is extended before it is ended, so that no other worker gets the message while the store is written.
"""

from collections.abc import Sequence
from contextlib import suppress
from enum import Enum, StrEnum
from functools import partial

import msgspec
import structlog
from msgspec.structs import replace

from cqs.cache.interface import Outcome, Ticket
from cqs.coherence.paths.lease_path import QueuePurged
from cqs.coherence.paths.shard_router import call_by_shard
from cqs.errors import InvalidParameterValue, QueueDeletedRecently, QueueDoesNotExist, QueueNameExists, SqsError
from cqs.model.dead_letter_reason import Failure
from cqs.model.limits import REDRIVE_COUNT_MAX, RETENTION_S_MAX, TAGS_MAX
from cqs.model.pool import name_dead_letter_queue
from cqs.model.queue import DEAD_LETTER, EXPIRED_TAG, Queue, QueueName, Redrive
from cqs.model.receipt import Receipt
from cqs.service import queue_rules, queues
from cqs.service.delete import FENCE_MS
from cqs.service.engine import Engine
from cqs.service.inheritance import inherit_policy
from cqs.service.pools.rules import require_pool
from cqs.service.queue_update import edit
from cqs.store.interface import TargetGone
from cqs.util.aio import run_concurrently

_AT_ONCE = 100
_log = structlog.get_logger("cqs.queues")


class Kind(StrEnum):
    """Names what a worker does with a message that it has leased."""

    EXTEND = "extend"
    COMPLETE = "complete"
    REQUEUE = "requeue"
    DEAD_LETTER = "dead-letter"


class Result(Enum):
    """Tells a worker whether its change of a lease took effect."""

    DONE = "done"
    LOST = "lost"
    """The lease is somebody else's, or the message is gone."""


class Change(msgspec.Struct, frozen=True, kw_only=True):
    """Describes one change of a lease. `for_ms` is how long, from now, an extended lease lasts or a requeued message
    waits."""

    receipt: Receipt
    kind: Kind
    for_ms: int = 0
    is_counted: bool = True
    failure: Failure | None = None

    @property
    def ticket(self) -> Ticket:
        return Ticket(self.receipt.address, self.receipt.receive_number)


async def change(engine: Engine, queue: Queue, changes: Sequence[Change]) -> Sequence[Result | SqsError]:
    """Applies a worker's changes of leases durably, and returns the result of each. Completing a message that is gone
    succeeds. A failed call may be partly done, and can be repeated; if only some shards fail, only their changes fail.
    Raises UnsupportedOperation, QueueDoesNotExist, StoreUnavailable, OutcomeUnknown."""
    require_pool(queue)
    if queue.layout is None:
        return await _change(engine, queue, changes)
    numbers = await engine.coherence.locate(queue, [one.receipt for one in changes])
    return await call_by_shard(queue, numbers, changes, partial(_change, engine))


async def _change(engine: Engine, queue: Queue, changes: Sequence[Change]) -> list[Result | SqsError]:
    results: dict[Change, Result | SqsError] = {}
    try:
        for kind, act in _ACTS.items():
            if some := list(dict.fromkeys(one for one in changes if one.kind is kind)):
                results.update(zip(some, await act(engine, queue, some), strict=True))
    except QueuePurged as purged:
        return await _change(engine, purged.queue, changes)
    return [results[one] for one in changes]


async def _extend(engine: Engine, queue: Queue, changes: Sequence[Change]) -> list[Result]:
    lease_path, now_ms = engine.coherence.lease_path, engine.clock.now_ms()
    hides = [partial(lease_path.hide, queue, one.ticket, now_ms + one.for_ms) for one in changes]
    done: list[tuple[Receipt, int]] = []
    with engine.coherence.lease_path.changing(queue, [one.receipt for one in changes], done):
        outcomes = await run_concurrently(hides, _AT_ONCE)
        done += [(one.receipt, now_ms + one.for_ms) for one in _filter_done(changes, outcomes)]
        await lease_path.store_leases(queue, done)
    return list(map(_to_result, outcomes))


async def _complete(engine: Engine, queue: Queue, changes: Sequence[Change]) -> list[Result]:
    outcomes = [Outcome.DONE if one is Outcome.GONE else one for one in await _fence(engine, queue, changes)]
    if addresses := [one.receipt.address for one in _filter_done(changes, outcomes)]:
        current = await engine.coherence.archive.delete(queue, addresses)
        if current.storage_id != queue.storage_id:
            raise QueuePurged(current)
    return list(map(_to_result, outcomes))


async def _requeue(engine: Engine, queue: Queue, changes: Sequence[Change]) -> list[Result]:
    async def requeue(one: Change, outcome: Outcome) -> Result:
        if outcome is Outcome.DONE:
            until_ms = engine.clock.now_ms() + one.for_ms
            done = [(one.receipt, until_ms)]
            with engine.coherence.lease_path.changing(queue, [one.receipt], done):
                outcome = await engine.coherence.pools.requeue(queue, one.ticket, until_ms, one.is_counted)
                if outcome is not Outcome.DONE:
                    done.clear()
        return _to_result(outcome)

    fenced = zip(changes, await _fence(engine, queue, changes), strict=True)
    return await run_concurrently([partial(requeue, one, outcome) for one, outcome in fenced], _AT_ONCE)


async def _dead_letter(engine: Engine, queue: Queue, changes: Sequence[Change]) -> Sequence[Result | SqsError]:
    """Moves leased messages to the dead-letter queue, which a pool without a redrive policy is given first. If there is
    no such queue, the changes fail, and the messages stay leased."""
    registry_sync = engine.coherence.registry_sync
    newest = queue if engine.registry.dead_letter_queue(queue) else await registry_sync.reread(queue)
    extensions = [msgspec.structs.replace(one, for_ms=FENCE_MS) for one in changes]
    if newest.settings.redrive is None and Result.DONE in await _extend(engine, queue, extensions):
        newest = await provide_dead_letter_queue(engine, newest)
    if redrive := newest.settings.redrive:
        await registry_sync.load_by_arn(redrive.target_arn)
    results = await _extend(engine, queue, extensions)
    if target := engine.registry.dead_letter_queue(newest):
        failures = {
            one.receipt.address: one.failure or Failure()
            for one, r in zip(changes, results, strict=True)
            if r is Result.DONE
        }
        with suppress(QueueDoesNotExist, TargetGone):
            await engine.coherence.dead_letters.move_stored(queue, target, failures)
            return results
    missing = QueueDoesNotExist(
        f"The dead-letter queue {redrive.target_arn} is missing or does not admit this pool, so the message stays in "
        "its queue. Create the dead-letter queue, or change the RedrivePolicy or the RedriveAllowPolicy."
        if redrive
        else f"{name_dead_letter_queue(queue.name)} can't be the dead-letter queue of {queue.name}, so the message "
        "stays in its queue. Give the pool a RedrivePolicy."
    )
    return [missing if one is Result.DONE else one for one in results]


async def _fence(engine: Engine, queue: Queue, changes: Sequence[Change]) -> list[Outcome]:
    """Makes the leases last for FENCE_MS, also those that have run out and are still the newest."""
    lease_path = engine.coherence.lease_path
    outcomes = await lease_path.fence(queue, [one.ticket for one in changes], FENCE_MS)
    until_ms = engine.clock.now_ms() + FENCE_MS
    return [
        outcome if outcome is Outcome.DONE else await lease_path.hide(queue, one.ticket, until_ms)
        for one, outcome in zip(changes, outcomes, strict=True)
    ]


def _filter_done(changes: Sequence[Change], outcomes: Sequence[Outcome]) -> list[Change]:
    return [one for one, outcome in zip(changes, outcomes, strict=True) if outcome is Outcome.DONE]


def _to_result(outcome: Outcome) -> Result:
    return Result.DONE if outcome is Outcome.DONE else Result.LOST


_ACTS = {Kind.EXTEND: _extend, Kind.COMPLETE: _complete, Kind.REQUEUE: _requeue, Kind.DEAD_LETTER: _dead_letter}


async def provide_dead_letter_queue(engine: Engine, pool: Queue) -> Queue:
    """Makes NAME-dead the pool's dead-letter queue, unless it has a redrive policy by now, and returns the pool. The
    pool stays without a policy if that queue can't be created, or refuses the pool.

    Either way the pool gets the tag `cqs:expired`. With it, retention does not delete a failed job that has to stay in
    the pool. Idempotent. Raises as `queue_update.edit`.

    The server does this itself when the first job fails for good, so it holds however the pool was made, and whatever
    its worker's key may do.
    """
    target = await _find_or_create(engine, pool)

    def change(current: Queue) -> Queue:
        if current.settings.redrive is not None:
            return current
        if len(current.tags) < TAGS_MAX:
            current = replace(current, tags={**current.tags, EXPIRED_TAG: DEAD_LETTER})
        if target is None or target.key == current.key:
            return current
        settings = replace(current.settings, redrive=Redrive(target.arn, REDRIVE_COUNT_MAX))
        try:
            queue_rules.check_redrive(engine.registry, current.key, None, settings)
        except InvalidParameterValue:
            return current
        return replace(current, settings=settings, modified_ms=engine.clock.now_ms())

    changed = await edit(engine, pool, change)
    if redrive := changed.settings.redrive:
        _log.info("dead_letter_queue_set", queue=pool.name, account=pool.account, target=redrive.target_arn)
    return changed


async def _find_or_create(engine: Engine, pool: Queue) -> Queue | None:
    """Returns the queue NAME-dead. A new one keeps messages for 14 days, and guards them as the pool does: it has the
    same encryption and access policy."""
    key, settings = QueueName(pool.account, name_dead_letter_queue(pool.name)), pool.settings
    changes: dict[str, object] = {
        "retention_ms": RETENTION_S_MAX * 1_000,
        "kms_key_id": settings.kms_key_id,
        "policy": inherit_policy(settings.policy, pool.name, key.name),
    }
    if settings.is_sse_asked:
        changes["is_sse_managed"] = True
    with suppress(QueueNameExists, QueueDeletedRecently):
        return await queues.create(engine, key, changes, {}, pool.region)
    return await engine.coherence.registry_sync.read_current(key)
