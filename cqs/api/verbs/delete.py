"""Serves DeleteMessage and DeleteMessageBatch."""

from itertools import compress, islice
from operator import attrgetter, not_

from cqs.api.actions import parameters
from cqs.api.call import Call, Group, Outcome, Verb
from cqs.errors import SqsError
from cqs.model.queue import Queue
from cqs.service import delete
from cqs.shapes.batches import DeleteMessageBatchResult, DeleteMessageBatchResultEntry
from cqs.telemetry.metrics.consumers import Tally


def divide(queue: Queue, calls: list[Call]) -> list[Group[Queue]]:
    """Makes one group, which shares its commit if that is local and the queue has no shards."""
    return [Group(queue, calls, "deletes" if calls[0].engine.tuning.is_local and queue.layout is None else "")]


async def serve(groups: list[Group[Queue]]) -> list[Outcome]:
    """Deletes the messages of the calls' receipt handles. Raises as `cqs.service.delete.delete_all`."""
    engine, parts = groups[0].calls[0].engine, []
    for group in groups:
        is_batch = group.calls[0].action != "DeleteMessage"
        handles = _list_batch_handles(group) if is_batch else [call.given.receipt_handle for call in group.calls]
        if handles:
            parts.append((group.target, handles))
        if engine.consumers is not None:
            for call in group.calls:
                engine.consumers.count(group.target, call.action, len(call.given.entries) if is_batch else 1)
    results = iter(await delete.delete_all(engine, parts) if parts else ())
    outcomes: list[Outcome] = []
    take_holder = engine.metrics.consumers.by_handle.pop
    for group in groups:
        if not (calls := group.calls):
            continue
        result = next(results)
        if not isinstance(result, list):
            outcomes += [result] * len(calls)
        elif calls[0].action == "DeleteMessage":
            outcomes += result
            for call in calls if not any(result) else compress(calls, map(not_, result)):
                (take_holder(call.given.receipt_handle, None) or _find_deleter(call, group.target)).deleted += 1
        else:
            left = iter(result)
            for call in calls:
                errors = list(islice(left, len(call.given.entries)))
                outcomes.append(_to_batch_result(call, errors))
                for entry in compress(call.given.entries, map(not_, errors)):
                    (take_holder(entry.receipt_handle, None) or _find_deleter(call, group.target)).deleted += 1
    return outcomes


def _find_deleter(call: Call, queue: Queue) -> Tally:
    """Returns the tally for the delete of a message that this node is not known to have delivered."""
    tally: Tally = call.tally or call.find_tally(queue)
    call.tally = tally
    return tally


def _list_batch_handles(group: Group[Queue]) -> list[str]:
    for call in group.calls:
        try:
            parameters.check_entries(call.given)
        except SqsError as error:
            group.end(call, error)
    return [entry.receipt_handle for call in group.calls for entry in call.given.entries]


def _to_batch_result(call: Call, errors: list[SqsError | None]) -> DeleteMessageBatchResult:
    done, failed = parameters.split_entries([entry.id for entry in call.given.entries], errors)
    return DeleteMessageBatchResult(successful=[DeleteMessageBatchResultEntry(id=one) for one in done], failed=failed)


DELETE = Verb(attrgetter("given.queue_url"), divide, serve)
DELETE_BATCH = DELETE.for_batches()
