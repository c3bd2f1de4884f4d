"""Serves StartMessageMoveTask, CancelMessageMoveTask, ListMessageMoveTasks, and the extension RedriveMessages."""

import re
from functools import partial

from cqs.api.actions.extensions import parse_filter
from cqs.api.actions.sns.kept import build_recovery, find_recovery
from cqs.api.context import Context
from cqs.api.peer_names import translate_arn
from cqs.api.request import is_from_command
from cqs.errors import QueueDoesNotExist
from cqs.model import limits
from cqs.model.message_filter import Filter
from cqs.model.queue import Queue
from cqs.service.history import access
from cqs.service.moves import handles
from cqs.service.moves import tasks as move_tasks
from cqs.service.moves.failures import NO_QUEUE, NO_SOURCE
from cqs.service.topics.recovery import list_subscribers
from cqs.shapes.extensions import RedriveMessagesRequest, RedriveMessagesResult
from cqs.shapes.move_tasks import (
    CancelMessageMoveTaskRequest,
    CancelMessageMoveTaskResult,
    ListMessageMoveTasksRequest,
    ListMessageMoveTasksResult,
    ListMessageMoveTasksResultEntry,
    StartMessageMoveTaskRequest,
    StartMessageMoveTaskResult,
)
from cqs.store.interface import MoveStatus, MoveTask

_SUBSCRIPTION_ARN = re.compile(r"arn:[^:]*:sns(:[^:]*){3}:")
"""Matches the source of a replay, which is listed and cancelled like any other task."""


class _FullResult(ListMessageMoveTasksResult, frozen=True, kw_only=True, gc=False, omit_defaults=False):
    """Has its list even if that is empty, which the commands of earlier releases need."""


async def start_message_move_task(context: Context, request: StartMessageMoveTaskRequest) -> StartMessageMoveTaskResult:
    """Starts moving the messages of a dead-letter queue in the background. Also requires the permissions for what the
    task does (`move_tasks.list_permissions`). As on AWS, the dead letters of subscriptions do not go back, unless the
    caller is `cqs redrive`."""
    return StartMessageMoveTaskResult(task_handle=await _start(context, request, None))


async def redrive_messages(context: Context, request: RedriveMessagesRequest) -> RedriveMessagesResult:
    """Starts a move task for the matching messages. It is an action of its own, since a server that does not know the
    filters must refuse the call: as members of StartMessageMoveTask, it would ignore them and move everything."""
    wanted = parse_filter(request)
    handle = await _start(context, request, wanted)
    total = task.total if (task := context.engine.moves.get(handle)) else None
    return RedriveMessagesResult(task_handle=handle, approximate_number_of_messages_to_move=total)


async def _start(
    context: Context, request: StartMessageMoveTaskRequest | RedriveMessagesRequest, wanted: Filter | None
) -> str:
    source_arn = translate_arn(context, request.source_arn)
    source, target_arn = await _authorize(context, source_arn), translate_arn(context, request.destination_arn or "")
    await context.engine.coherence.registry_sync.load_by_arn(target_arn)
    origin = wanted.source if wanted else None
    needed = move_tasks.list_permissions(context.engine, source, target_arn, origin) if source else []
    for permission, queue in needed:
        context.authorize(permission, queue)
    allowed = None
    if source and not target_arn:
        is_restricted = bool(context.caller.policy)
        allowed = move_tasks.limit_targets(context.engine, source, context.authorize, is_restricted=is_restricted)
    rate = read_rate(request.max_number_of_messages_per_second)
    subscribers = []
    if source and (wanted is not None or is_from_command(context.head)) and not context.engine.tuning.is_strict:
        subscribers = await list_subscribers(
            context.engine, source, None if target_arn else partial(build_recovery, context)
        )
    return await move_tasks.start(
        context.engine, source_arn, target_arn, rate, allowed, wanted, subscribers=subscribers
    )


async def cancel_message_move_task(
    context: Context, request: CancelMessageMoveTaskRequest
) -> CancelMessageMoveTaskResult:
    source_arn = handles.read_source_arn(request.task_handle)
    if _SUBSCRIPTION_ARN.match(source_arn):
        access.authorize_tasks(await find_recovery(context, source_arn), context.action)
    else:
        await _authorize(context, source_arn)
    moved = await move_tasks.cancel(context.engine, request.task_handle)
    return CancelMessageMoveTaskResult(approximate_number_of_messages_moved=moved)


async def list_message_move_tasks(context: Context, request: ListMessageMoveTasksRequest) -> ListMessageMoveTasksResult:
    source_arn = translate_arn(context, request.source_arn)
    recovery = await find_recovery(context, source_arn) if _SUBSCRIPTION_ARN.match(source_arn) else None
    await _authorize(context, source_arn)
    count_max = _within("MaxResults", request.max_results, limits.MOVE_TASKS_LISTED_MAX, absent=1)
    if recovery:
        tasks = await access.list_replays(recovery, count_max)
    else:
        tasks = await move_tasks.listed(context.engine, source_arn, count_max)
    is_command = is_from_command(context.head)
    result = _FullResult if is_command else ListMessageMoveTasksResult
    return result(results=[_entry(task, is_command) for task in tasks])


async def _authorize(context: Context, source_arn: str) -> Queue | None:
    """Returns the queue of the ARN, after checking the caller's access to it. None if the ARN names none; the service
    refuses that. A queue that the caller may not know about is refused in the same way."""
    await context.engine.coherence.registry_sync.load_by_arn(source_arn)
    queue = context.engine.registry.of_arn(source_arn)
    if queue is None:
        return None
    try:
        context.authorize(context.action, queue)
    except QueueDoesNotExist as error:
        raise move_tasks.missing("SourceArn") from error
    return queue


def read_rate(value: int | None) -> int:
    """Returns the messages per second of a task, or 0 for no limit. Raises InvalidParameterValue."""
    return _within("MaxNumberOfMessagesPerSecond", value, limits.MOVE_RATE_MAX, absent=0)


def _within(parameter: str, value: int | None, value_max: int, *, absent: int) -> int:
    if value is None:
        return absent
    if not 1 <= value <= value_max:
        raise move_tasks.refuse_number(parameter, value_max)
    return value


def _entry(task: MoveTask, is_explained: bool) -> ListMessageMoveTasksResultEntry:
    """Describes a task. Programs compare SQS's own failure codes, so only with `is_explained` does text follow them."""
    code = task.failure.partition(":")[0]
    failure = code if code in (NO_QUEUE, NO_SOURCE) and not is_explained else task.failure
    return ListMessageMoveTasksResultEntry(
        task_handle=task.handle if task.status is MoveStatus.RUNNING else None,
        status=task.status.value,
        source_arn=task.source_arn,
        destination_arn=task.target_arn or None,
        max_number_of_messages_per_second=task.rate_max or None,
        approximate_number_of_messages_moved=task.moved,
        approximate_number_of_messages_to_move=task.to_move or task.total,
        failure_reason=failure or None,
        started_timestamp=task.started_ms,
    )
