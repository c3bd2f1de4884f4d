"""Implements DeleteMessage, which is acknowledged when no node can deliver the message any more. The handle of a pop (a
receive that has already deleted its messages) does nothing. A queue that has an archive moves the message there.

On a standard queue any receipt handle of the message deletes it, even an old one (as on SQS). On a FIFO queue only the
handle of the current lease may. The lease is first fenced, that is, extended, so that it can't expire and the message
go to another consumer while the delete is on its way to the store:

    consumer A                     clock                     consumer B            without the fence
    ──────────                     ─────                     ──────────
    delete: lease is valid
                                   A's timeout
                                                             receives the message
    store.delete … acknowledged                              … still works on it
"""

from collections.abc import Awaitable, Sequence
from functools import partial
from time import perf_counter_ns

from cqs.cache.interface import Outcome, Ticket
from cqs.coherence.paths.shard_router import call_by_shard
from cqs.errors import (
    CqsError,
    MissingParameter,
    QueueDoesNotExist,
    ReceiptHandleExpired,
    ReceiptHandleIsInvalid,
    SqsError,
)
from cqs.model.queue import Queue
from cqs.model.receipt import BASE64, POPPED, Receipt
from cqs.service.engine import Engine

FENCE_MS = 10_000
"""The least time that a FIFO lease still lasts once its delete has begun."""
_Part = tuple[Queue, Sequence[str], Sequence[Receipt | None]]
"""A queue or one of its shards, handles, and their receipts. An invalid handle has None for a receipt."""
Errors = list[SqsError | None]
"""The error for each handle, or None if its message was deleted."""


async def delete(engine: Engine, queue: Queue, handle: str) -> None:
    """Deletes the message that a receipt handle names. It is idempotent: deleting a message that is already gone
    succeeds. Raises ReceiptHandleIsInvalid for a handle that was not issued for this queue, ReceiptHandleExpired
    (FIFO), QueueDoesNotExist, StoreUnavailable, OutcomeUnknown."""
    error = (await delete_batch(engine, queue, [handle]))[0]
    if error is not None:
        raise error


async def delete_batch(engine: Engine, queue: Queue, handles: Sequence[str]) -> Errors:
    """Deletes several messages as `delete` does, in one commit for each shard. Returns the error for each handle, or
    None if it was deleted."""
    return _unwrap(await delete_all(engine, [(queue, handles)]))


def delete_all(engine: Engine, parts: Sequence[tuple[Queue, Sequence[str]]]) -> Awaitable[list[Errors | CqsError]]:
    """Deletes the messages of each queue's handles. Several queues need a store and a cache of one node, and may have
    no shards; they share one commit, unless one has an archive. Returns for each queue the errors of its handles, or
    the one that fails them all. Raises StoreUnavailable, OutcomeUnknown."""
    read = engine.receipts.read
    decoded = [(queue, handles, [read(handle, queue.uid) for handle in handles]) for queue, handles in parts]
    queue, handles, receipts = decoded[0]
    if len(decoded) == 1 and any([one is not None and one.queue_uid != queue.uid for one in receipts]):
        return _route(engine, queue, handles, receipts)
    return _delete_parts(engine, decoded)


def refuse_handle(engine: Engine, handle: str) -> ReceiptHandleIsInvalid:
    """Returns the error for a handle that was not issued for the queue of its call."""
    if not handle:
        missing = MissingParameter.named("ReceiptHandle")
        return ReceiptHandleIsInvalid(missing.text, missing)
    if not BASE64.fullmatch(handle):
        return ReceiptHandleIsInvalid("The input receipt handle is invalid.")
    if (receipt := engine.receipts.verify(handle)) is None:
        return ReceiptHandleIsInvalid(f'The input receipt handle "{handle}" is not a valid receipt handle.')
    gone = QueueDoesNotExist().hinted("The receipt handle is from a queue that has been deleted.")
    text = f'The receipt handle "{handle}" is not valid for this queue.'
    return ReceiptHandleIsInvalid(text, None if engine.registry.has_shard(receipt.queue_uid) else gone)


async def _delete_parts(engine: Engine, parts: Sequence[_Part]) -> list[Errors | CqsError]:
    started_ns = perf_counter_ns()
    results: list[Errors | CqsError] = []
    writes: list[tuple[Queue, list[int]]] = []
    accepted: list[tuple[int, list[Receipt]]] = []
    write = engine.coherence.delete
    for queue, handles, receipts in parts:
        errors: Errors = [None] * len(handles)
        if not all(receipts):
            errors = [None if one else refuse_handle(engine, handles[index]) for index, one in enumerate(receipts)]
        leased = [one for one in receipts if one is not None and one.receive_number != POPPED]
        if queue.settings.is_fifo and leased:
            try:
                expired = await _fence(engine, queue, leased)
            except CqsError as error:
                results.append(error)
                continue
            for index, one in enumerate(receipts if expired else ()):
                if one in expired:
                    errors[index] = ReceiptHandleExpired(handles[index])
                    leased.remove(one)
        if leased:
            writes.append((queue, [one.address for one in leased]))
            accepted.append((len(results), leased))
            if queue.flow is not None and queue.flow.archive:
                write = engine.coherence.delete_to_archive
        results.append(errors)
    if not writes:
        return results
    currents = await write(writes)
    took_ns, now_ms = perf_counter_ns() - started_ns, engine.clock.now_ms()
    for index, (number, leased) in enumerate(accepted):
        (queue, handles, receipts), current = parts[number], currents[index]
        if not isinstance(current, Queue):
            results[number] = current
        elif current is not queue and current.storage_id != queue.storage_id:  # purged meanwhile
            (results[number],) = await _delete_parts(engine, [(current, handles, receipts)])
        else:
            stats = engine.metrics.queues.in_use[queue.key]
            stats.delete_times.observe(took_ns)
            stats.processing.observe_all([now_ms - one.received_ms for one in leased])
    return results


async def _fence(engine: Engine, queue: Queue, leased: Sequence[Receipt]) -> set[Receipt]:
    """Makes FIFO leases last for at least FENCE_MS, and returns the receipts whose lease is already over."""
    tickets = [Ticket(one.address, one.receive_number) for one in leased]
    outcomes = await engine.coherence.fence(queue, tickets, FENCE_MS)
    return {leased[index] for index, outcome in enumerate(outcomes) if outcome is Outcome.STALE}


async def _route(
    engine: Engine, queue: Queue, handles: Sequence[str], receipts: Sequence[Receipt | None]
) -> list[Errors | CqsError]:
    """Deletes each message in the shard that its handle names."""
    numbers = await engine.coherence.locate(queue, receipts)
    pairs = list(zip(handles, receipts, strict=True))
    return [await call_by_shard(queue, numbers, pairs, partial(_delete_in_shard, engine))]


async def _delete_in_shard(engine: Engine, shard: Queue, pairs: Sequence[tuple[str, Receipt | None]]) -> Errors:
    part = shard, [handle for handle, _ in pairs], [receipt for _, receipt in pairs]
    return _unwrap(await _delete_parts(engine, [part]))


def _unwrap(results: Sequence[Errors | CqsError]) -> Errors:
    """Returns the errors of the only part, or raises what failed it as a whole."""
    (errors,) = results
    if isinstance(errors, CqsError):
        raise errors
    return errors
