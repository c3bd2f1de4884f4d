"""Starts, lists and cancels move tasks. Every redrive that a user starts is a move task. It moves messages of its
source in the background: back to their queues or subscribers, or to another queue. A source has one task at a time.

              start                     the chosen messages are moved
                └──► RUNNING ─────────────────────────────────────────────► COMPLETED
                        │  └────── some of them must stay ────────────────► FAILED
                 cancel ▼
                    CANCELLING ────── the current write is done ──────────► CANCELLED

Tasks are saved, so that they resume after a restart. Any node starts, lists and cancels them; the leader executes them
(`cqs.service.moves.runner`).

    node B                                    store                       leader
    ──────                                    ─────                       ──────
    start: save the task ═══════════════════► RUNNING
    announce "move task"  ──────────────────► announcement ─────────────► reads all tasks, executes it
    cancel: save CANCELLING ════════════════► CANCELLING (progress may overwrite it)
    announce "move task cancelled" ─────────► announcement ─────────────► marks it in its own table: it ends

    the task ends: save COMPLETED ═════════► COMPLETED
    cancel: save CANCELLING ════════════════► CANCELLING, for ever without the leader's reaction:
    announce "move task cancelled" ─────────► announcement ─────────────► it has ended here: save COMPLETED again

The last save of a leader that dies may be progress that overwrites CANCELLING; a node that received the cancel keeps
it. The leader's table has the newest progress of a task; other nodes read it from the store on request.
"""

import re
from collections.abc import Callable, Sequence
from contextlib import suppress

import msgspec

from cqs.cache.interface import Residency
from cqs.coherence.shared import LOAD_S_MAX
from cqs.errors import (
    NO_DEAD_LETTER_QUEUE,
    AccessDenied,
    InvalidParameterValue,
    ResourceNotFound,
    ServiceUnavailable,
)
from cqs.model import ids, limits
from cqs.model.features import SUBSCRIPTION_MOVES
from cqs.model.identity import ACCOUNT_ID
from cqs.model.message_filter import EVERYTHING, Filter
from cqs.model.queue import Queue, name_of_arn
from cqs.model.sharding.shard import shard_of
from cqs.model.topic import KEPT_ACCOUNT
from cqs.service import counts
from cqs.service.engine import Engine
from cqs.service.moves import handles
from cqs.service.moves.launch import CANCELLED, launch, refresh
from cqs.service.moves.scope import Confirmed, preview
from cqs.service.moves.table import ACTIVE
from cqs.service.topics.undelivered import Subscriber
from cqs.store.coordination import Announcement
from cqs.store.interface import MoveScope, MoveStatus, MoveTask
from cqs.telemetry.changes.notes import note

FILTER_BYTES_MAX = 4_096
"""The largest filter of a task, which is stored with it."""
POLL_S_MAX = 0.5
_QUEUE_ARN = re.compile(r"arn:[^:]*:sqs:(?P<region>[^:]*):[^:]*:[^:]*")


def list_permissions(
    engine: Engine, source: Queue, target_arn: str, origin: str | None = None
) -> list[tuple[str, Queue]]:
    """Returns the permissions that a caller needs for a task, and on which queues, as on AWS: those for moving the
    messages by hand. Without a target, messages go back where they came from; the queues that have `source` as their
    dead-letter queue or archive stand for those, or only the one named `origin` if the task selects its messages."""
    taking = [("ReceiveMessage", source), ("DeleteMessage", source)]
    named = engine.registry.of_arn(target_arn)
    origins = [one for one in engine.registry.list_origins(source) if origin in (None, one.name)]
    targets = [named] if target_arn else origins
    return taking + [("SendMessage", one) for one in targets if one is not None and one.account == source.account]


def limit_targets(
    engine: Engine, source: Queue, authorize: Callable[[str, Queue], object], *, is_restricted: bool = False
) -> frozenset[str] | None:
    """Returns the ARNs of the queues to which a task without a target may return messages, or None if the caller may
    send to every queue of the account. A message can come from a queue that does not use `source` any more, which
    `list_permissions` leaves out. `authorize` raises AccessDenied; `is_restricted` means that the caller has a
    policy."""
    if not is_restricted:
        with suppress(AccessDenied):
            for queue in engine.registry.of_account(source.account):
                if queue.settings.policy:
                    authorize("SendMessage", queue)
            return None
    return frozenset(one.arn for permission, one in list_permissions(engine, source, "") if permission == "SendMessage")


async def start(
    engine: Engine,
    source_arn: str,
    target_arn: str,
    rate_max: int,
    allowed_arns: frozenset[str] | None = None,
    wanted: Filter | None = None,
    *,
    confirmed: Confirmed | None = None,
    is_expiry_removed: bool = False,
    subscribers: Sequence[Subscriber] = (),
    is_of_subscription: bool = False,
) -> str:
    """Starts a task and returns its handle, durably. If `target_arn` is empty, each message returns to the queue it
    came from, or to the one of `subscribers` whose copy it is. `rate_max` is in messages per second, and 0 sets no
    limit. With `wanted`, the source may be any queue. The other keyword arguments are those of `MoveScope`.

    Raises ResourceNotFound if a queue does not exist, InvalidParameterValue (a bad ARN, rate or filter, no dead-letter
    queue, a task is already running), OverLimit, UnsupportedOperation while an older server runs, ServiceUnavailable
    while the cache is being filled, StoreUnavailable, OutcomeUnknown."""
    source = _source(engine, source_arn)
    if wanted is None and not (subscribers or engine.registry.list_origins(source)):
        raise InvalidParameterValue(f"{NO_DEAD_LETTER_QUEUE}.")
    if target_arn:
        await engine.coherence.registry_sync.load_by_arn(target_arn)
        check_target(engine, source, target_arn)
    if not 0 <= rate_max <= limits.MOVE_RATE_MAX:
        raise refuse_number("MaxNumberOfMessagesPerSecond", limits.MOVE_RATE_MAX)
    if len(msgspec.json.encode(wanted)) > FILTER_BYTES_MAX:
        raise InvalidParameterValue(f"The filters of a redrive may have {FILTER_BYTES_MAX:,} bytes in all.")
    is_plain = wanted is None and not subscribers and not engine.registry.list_archive_sources(source)
    wanted, arns = wanted or EVERYTHING, () if target_arn else tuple(one.arn for one in subscribers)
    if arns and not engine.cluster.is_standalone:  # An older standby that takes over moves none of the copies.
        await engine.cluster.require(SUBSCRIPTION_MOVES)
    await _fill(engine, source)
    if confirmed is None:
        await refresh(engine)
        confirmed = (await preview(engine, source, wanted, subscribers[0] if is_of_subscription else None)).confirm()
    scope = MoveScope(
        wanted,
        ids.text_of(confirmed.cutoff.end),
        confirmed.total,
        is_expiry_removed=is_expiry_removed,
        cutoff=str(confirmed.cutoff),
        subscription_arns=arns,
        is_of_subscription=is_of_subscription,
    )
    is_of_kept_copies = is_of_subscription and source.account == KEPT_ACCOUNT
    to_move = (confirmed.total or (await counts.count(engine, source)).in_flight) if is_plain else 0
    task = MoveTask(
        handle=handles.write(handles.draw_id(engine.rng), source_arn),
        source=source.key,
        source_arn=source_arn,
        source_uid=source.uid,
        target_arn=target_arn,
        allowed_arns=allowed_arns,
        rate_max=rate_max,
        to_move=to_move,
        scope=scope,
        owner=subscribers[0].subscription.subscriber_account if is_of_kept_copies else "",
        started_ms=engine.clock.now_ms(),
    )
    await launch(engine, task)
    if not is_of_subscription:
        note(source.arn, f"{'all' if wanted.is_empty else 'a selection'} to {target_arn or 'their sources'}")
    return task.handle


async def wait(engine: Engine, handle: str, wait_s: float) -> MoveTask:
    """Returns the task once it has ended, or as it is after `wait_s`. Raises ResourceNotFound, StoreUnavailable."""
    until_s, pause_s = engine.clock.monotonic_s() + wait_s, 0.01
    while True:
        if not (engine.cluster.leadership.is_held and engine.moves.get(handle)):
            await refresh(engine)
        if (task := engine.moves.get(handle)) is None:
            raise ResourceNotFound("Task does not exist.")
        if task.status not in ACTIVE or engine.clock.monotonic_s() >= until_s:
            return task
        await engine.clock.sleep(pause_s := min(2 * pause_s, POLL_S_MAX))


async def _fill(engine: Engine, source: Queue) -> None:
    """Loads the source's shards into the cache. Only then is their count complete."""
    for shard in source.list_readable():
        await engine.coherence.filler.fill(shard)
        if engine.cluster.election is not None:
            await engine.coherence.filler.fill_now(shard, LOAD_S_MAX)
        if (await engine.cache.state(shard_of(shard))).residency is not Residency.READY:
            raise ServiceUnavailable(f"The messages of {source.name} are still being counted. Try again in a moment.")


async def cancel(engine: Engine, handle: str) -> int:
    """Asks a task to stop. Returns how many messages the task has moved so far; a write in progress may still add to
    it. Idempotent while the task is ending. Raises InvalidParameterValue for an invalid handle or a task that has
    ended, ResourceNotFound if there is no such task, StoreUnavailable, OutcomeUnknown."""
    source_arn = handles.read_source_arn(handle)
    await refresh(engine)
    if (task := engine.moves.get(handle)) is None or task.replay is None:
        _source(engine, source_arn)
    if task is None:
        raise ResourceNotFound("Task does not exist.")
    if task.status not in ACTIVE:
        raise InvalidParameterValue("Only active tasks can be cancelled.")
    task = msgspec.structs.replace(task, status=MoveStatus.CANCELLING)
    engine.moves.put(task)
    await engine.store.save_move_task(task)
    note(task.source_arn, f"cancelled after {task.moved}" + ("" if task.total is None else f" of {task.total}"))
    await engine.cluster.announcements.publish(Announcement(CANCELLED, handle))
    return task.moved


async def listed(engine: Engine, source_arn: str, limit: int) -> list[MoveTask]:
    """Returns a source's tasks as `tasks_of` does, after reading what other nodes have changed. Also raises
    StoreUnavailable."""
    await refresh(engine)
    return tasks_of(engine, source_arn, limit)


def tasks_of(engine: Engine, source_arn: str, limit: int) -> list[MoveTask]:
    """Returns the newest tasks of a source queue, newest first, at most ten. Raises ResourceNotFound,
    InvalidParameterValue."""
    return engine.moves.of_source(_source(engine, source_arn).key, min(limit, limits.MOVE_TASKS_LISTED_MAX))


def _source(engine: Engine, arn: str) -> Queue:
    return _queue(engine, arn, "SourceArn")


def check_target(engine: Engine, source: Queue, arn: str) -> None:
    """Raises InvalidParameterValue or ResourceNotFound unless a task may move the source's messages to this ARN."""
    named = name_of_arn(arn)
    if named is not None and named.account != source.account and ACCOUNT_ID.fullmatch(named.account):
        raise InvalidParameterValue("The source queue and the destination queue must belong to the same account.")
    target = _queue(engine, arn, "DestinationArn")
    if target.key == source.key:
        raise InvalidParameterValue("Source queue arn and destination queue arn cannot be the same.")
    if target.settings.is_fifo != source.settings.is_fifo:
        raise InvalidParameterValue("The source queue and destination queue must be of the same queue type.")


def _queue(engine: Engine, arn: str, parameter: str) -> Queue:
    if (parts := _QUEUE_ARN.fullmatch(arn)) is None:
        raise InvalidParameterValue(
            f"You must use this format to specify the {parameter}: "
            "arn:<partition>:<service>:<region>:<account-id>:<resource-id>"
        )
    queue = engine.registry.of_arn(arn)
    if queue is None or (engine.tuning.is_region_fixed and parts["region"] and queue.arn != arn):
        raise missing(parameter)
    return queue


def refuse_number(parameter: str, value_max: int) -> InvalidParameterValue:
    """Returns the error for a number that is out of range."""
    return InvalidParameterValue(
        f"Value for parameter {parameter} is invalid. Reason: You must enter a number that's between 1 and {value_max}."
    )


def missing(parameter: str) -> ResourceNotFound:
    """Returns the error for an ARN that names no queue, or none that the caller may know about."""
    return ResourceNotFound(f"The resource that you specified for the {parameter} parameter doesn't exist.")
