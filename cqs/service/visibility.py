"""Implements ChangeMessageVisibility, which moves the end of a lease. An acknowledged change is durable, so that a
consumer's heartbeat survives a crash.

On a standard queue any receipt handle of the message changes its present lease, even an old one (as on SQS). On a FIFO
queue only the handle of the current lease may.

The retry of a change to 0 succeeds without effect if its lease is over. Its first attempt may have ended that lease,
and the next one is another consumer's.

A queue's back-off follows the end of every lease, also a change to 0: most consumers use that to report a failure.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

import msgspec

from cqs.cache.interface import Outcome, Ticket
from cqs.coherence.paths.lease_path import QueuePurged
from cqs.coherence.paths.shard_router import call_by_shard
from cqs.errors import (
    CqsError,
    InvalidParameterValue,
    OutcomeUnknown,
    ReceiptHandleExpired,
    ReceiptHandleIsInvalid,
    ServiceUnavailable,
    SqsError,
    StoreBehind,
    StoreUnavailable,
)
from cqs.model import limits
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.service.engine import Engine

_GONE = "Message does not exist or is not available for visibility timeout change"
_LOOKUPS_MAX = 3
"""How often the present lease is looked up, since it can be replaced between the lookup and the change."""


class _Change(NamedTuple):
    handle: str
    receipt: Receipt | None
    timeout_ms: int
    is_repeat: bool


async def change(engine: Engine, queue: Queue, handle: str, timeout_ms: int, is_repeat: bool = False) -> None:
    """Makes the message visible `timeout_ms` from now, or at once for 0. Raises ReceiptHandleIsInvalid,
    ReceiptHandleExpired (gone; FIFO: the lease is over), InvalidParameterValue (over 12 h after the receive),
    QueueDoesNotExist, StoreUnavailable, OutcomeUnknown."""
    (error,) = await change_all(engine, queue, [(handle, timeout_ms)], is_repeat)
    if error is not None:
        raise error


def find_failure(errors: Sequence[CqsError | None]) -> CqsError | None:
    """Returns the first of these errors that is the store's, and so fails a whole batch."""
    return next((one for one in errors if one is not None and not isinstance(one, SqsError)), None)


async def change_all(
    engine: Engine, queue: Queue, changes: Sequence[tuple[str, int]], is_repeat: bool = False
) -> list[CqsError | None]:
    """Changes several timeouts as `change` does, with one durable write for each shard. Returns the error of each, or
    None, and raises that of the write. `is_repeat` says that they are an SDK's retries."""
    receipts = [engine.receipts.read(handle, queue.uid) for handle, _ in changes]
    numbers = await engine.coherence.router.locate(queue, receipts)
    wanted = [_Change(handle, receipt, ms, is_repeat) for receipt, (handle, ms) in zip(receipts, changes, strict=True)]
    return await call_by_shard(queue, numbers, wanted, partial(_change_in_shard, engine))


async def _change_in_shard(engine: Engine, queue: Queue, changes: Sequence[_Change]) -> list[CqsError | None]:
    now_ms = engine.clock.now_ms()
    done: list[tuple[Receipt, int]] = []
    try:
        with reporting_changes(engine, queue, [one.receipt for one in changes if one.receipt], done):
            outcomes = await _hide_all(engine, queue, changes, now_ms)
            for one, outcome in zip(changes, outcomes, strict=True):
                if isinstance(outcome, Receipt):
                    done.append((outcome, now_ms + one.timeout_ms))
                elif not isinstance(outcome, CqsError | None):
                    raise outcome
            if done:
                await engine.coherence.lease_path.store_leases(queue, done)
    except QueuePurged as purged:
        return await _change_in_shard(engine, purged.queue, changes)
    except StoreBehind as error:
        raise _doubt(error) from error
    return [_doubt(one) if isinstance(one, CqsError) else None for one in outcomes]


def _doubt(error: CqsError) -> CqsError:
    """Replaces StoreBehind, which would tell the client that nothing has changed, although the cache has."""
    if isinstance(error, StoreBehind):
        return OutcomeUnknown(f"The change of visibility may not outlast a loss of the cache. {error}")
    return error


@contextmanager
def reporting_changes(
    engine: Engine, queue: Queue, asked: Sequence[Receipt], changes: Sequence[tuple[Receipt, int]]
) -> Iterator[None]:
    """Reports changed leases to the event listener after the block has stored them. The block may change those that are
    `asked` for, and adds each that it did to `changes`, with its new end in ms. If they can't be stored, or this
    process is killed, their messages may return at any time, and the journal says that."""
    now_ms = engine.clock.now_ms()
    with engine.coherence.lease_path.changing(queue, asked):
        try:
            yield
        except StoreUnavailable, OutcomeUnknown, asyncio.CancelledError:
            for receipt, _ in changes:
                engine.listener.hidden(queue, receipt, now_ms)
            raise
        for receipt, until_ms in changes:
            engine.listener.hidden(queue, receipt, until_ms)


async def _hide_all(
    engine: Engine, queue: Queue, changes: Sequence[_Change], now_ms: int
) -> Sequence[Receipt | BaseException | None]:
    """Returns what `_hide` returns or raises for each change. A remote cache gets them all in one round trip."""
    hides = (_hide(engine, queue, one, now_ms + one.timeout_ms) for one in changes)
    if len(changes) > 1 and not engine.tuning.is_local:
        return await asyncio.gather(*hides, return_exceptions=True)
    outcomes: list[Receipt | BaseException | None] = []
    for hide in hides:
        try:
            outcomes.append(await hide)
        except Exception as error:
            outcomes.append(error)
    return outcomes


async def _hide(engine: Engine, queue: Queue, change: _Change, until_ms: int) -> Receipt | None:
    """Begins the change of one lease, and returns its receipt, or None if nothing is left to do."""
    handle, receipt, timeout_ms, is_repeat = change
    if receipt is None:
        raise ReceiptHandleIsInvalid(handle)
    if timeout_ms and until_ms > receipt.received_ms + limits.VISIBILITY_S_MAX * 1000:
        raise InvalidParameterValue.of(
            timeout_ms // 1000,
            "VisibilityTimeout",
            f"Total VisibilityTimeout for the message is beyond the limit [{limits.VISIBILITY_S_MAX} seconds]",
        )
    lease_path, address = engine.coherence.lease_path, receipt.address
    outcome = await lease_path.hide(queue, Ticket(address, receipt.receive_number), until_ms)
    if outcome is not Outcome.DONE and is_repeat and not timeout_ms:
        return None
    if outcome is Outcome.STALE and queue.settings.is_fifo:
        raise ReceiptHandleExpired(handle)
    for _ in range(_LOOKUPS_MAX):
        if outcome is not Outcome.STALE or (ticket := await lease_path.find_lease(queue, address)) is None:
            break
        receipt = msgspec.structs.replace(receipt, receive_number=ticket.receive_number)
        outcome = await lease_path.hide(queue, ticket, until_ms)
    else:
        if outcome is Outcome.STALE and await lease_path.find_lease(queue, address) not in (None, ticket):
            raise ServiceUnavailable("The message was received again and again during this change. Try again.")
    if outcome is not Outcome.DONE:
        raise ReceiptHandleExpired(handle, _GONE)
    return receipt
