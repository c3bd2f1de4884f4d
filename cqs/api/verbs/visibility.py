"""Serves ChangeMessageVisibility and ChangeMessageVisibilityBatch."""

from itertools import islice
from operator import attrgetter
from typing import cast

from cqs.api.actions import parameters
from cqs.api.call import Call, Group, Outcome, Verb
from cqs.api.invocations import read_attempt
from cqs.errors import CqsError, MissingParameter, SqsError
from cqs.model.queue import Queue
from cqs.service import visibility
from cqs.shapes.batches import (
    BatchResultErrorEntry,
    ChangeMessageVisibilityBatchResult,
    ChangeMessageVisibilityBatchResultEntry,
)

type _Batch = tuple[list[str], list[BatchResultErrorEntry]]
"""The ids of a batch's valid entries, and the entries that have failed."""


def divide(queue: Queue, calls: list[Call]) -> list[Group[Queue]]:
    """Makes one group, apart from the retries. On a sharded queue each call is a group, since shards fail apart."""
    if calls[0].engine.tuning.is_retry_dedup_on:
        for call in calls:
            call.call_id, call.attempt = read_attempt(call.request, call.head)
    if queue.layout is not None:
        return [Group(queue, [call]) for call in calls]
    firsts, retries = [one for one in calls if one.attempt == 1], [one for one in calls if one.attempt > 1]
    return [Group(queue, own) for own in (firsts, retries) if own]


async def serve(groups: list[Group[Queue]]) -> list[Outcome]:
    """Sets for how long from now the messages stay hidden. Raises as `cqs.service.visibility.change_all`."""
    (group,) = groups
    first, batches = group.calls[0], []
    changes: list[tuple[str, int]] = []
    engine, is_batch = first.engine, first.action != "ChangeMessageVisibility"
    for call in group.calls:
        try:
            if is_batch:
                batches.append(_read_batch(call, changes))
            else:
                changes.append((call.given.receipt_handle, parameters.visibility_ms(call.given.visibility_timeout)))
        except SqsError as error:
            group.end(call, error)
            continue
        if engine.consumers is not None:
            engine.consumers.count(group.target, call.action, len(call.given.entries) if is_batch else 1)
    errors = await visibility.change_all(engine, group.target, changes, first.attempt > 1) if changes else []
    if not is_batch:
        return list(errors)
    left = iter(errors)
    return [_to_batch_result(batch, list(islice(left, len(batch[0])))) for batch in batches]


def _read_batch(call: Call, changes: list[tuple[str, int]]) -> _Batch:
    """Adds the valid entries to `changes`. Raises what fails the whole call."""
    parameters.check_entries(call.given)
    ids, failed = [], []
    for entry in call.given.entries:
        try:
            if entry.visibility_timeout is None:
                raise MissingParameter.named("VisibilityTimeout")
            changes.append((entry.receipt_handle, parameters.visibility_ms(entry.visibility_timeout)))
            ids.append(entry.id)
        except SqsError as error:
            failed.append(parameters.failed_entry(entry.id, error))
    return ids, failed


def _to_batch_result(batch: _Batch, errors: list[CqsError | None]) -> Outcome:
    if failure := visibility.find_failure(errors):
        return failure
    done, refused = parameters.split_entries(batch[0], cast("list[SqsError | None]", errors))
    successful = [ChangeMessageVisibilityBatchResultEntry(id=one) for one in done]
    return ChangeMessageVisibilityBatchResult(successful=successful, failed=batch[1] + refused)


CHANGE = Verb(attrgetter("given.queue_url"), divide, serve)
CHANGE_BATCH = CHANGE.for_batches()
