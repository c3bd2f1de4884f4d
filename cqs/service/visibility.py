"""ChangeMessageVisibility. The receive number in the handle decides whether the lease is the caller's. An acknowledged
change is durable, so that a consumer's heartbeat survives a crash."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from cqs import limits
from cqs.cache.interface import Outcome, Ticket
from cqs.coherence.write_path import QueuePurged
from cqs.errors import InvalidParameterValue, OutcomeUnknown, ReceiptHandleIsInvalid, SqsError, StoreUnavailable
from cqs.queue import Queue
from cqs.receipt import Receipt
from cqs.service.engine import Engine

_GONE = "Message does not exist or is not available for visibility timeout change."
_EXPIRED = "The receipt handle has expired."


async def change(engine: Engine, queue: Queue, handle: str, timeout_ms: int) -> None:
    """Makes the message visible `timeout_ms` from now; 0 = at once. Raises ReceiptHandleIsInvalid,
    InvalidParameterValue (gone, stale handle, or over 12 h after the receive), QueueDoesNotExist, StoreUnavailable,
    OutcomeUnknown."""
    error = (await change_batch(engine, queue, [(handle, timeout_ms)]))[0]
    if error is not None:
        raise error


async def change_batch(engine: Engine, queue: Queue, changes: Sequence[tuple[str, int]]) -> list[SqsError | None]:
    """As `change`, with one durable write for all. Returns the error of each, or None."""
    now_ms = engine.clock.now_ms()
    errors: list[SqsError | None] = []
    done: list[tuple[Receipt, int]] = []
    try:
        for handle, timeout_ms in changes:
            try:
                receipt = await _hide(engine, queue, handle, now_ms, timeout_ms)
            except SqsError as error:
                errors.append(error)
            else:
                errors.append(None)
                done.append((receipt, now_ms + timeout_ms))
        if done:
            await engine.coherence.write_path.store_leases(queue, done)
    except QueuePurged as purged:
        return await change_batch(engine, purged.queue, changes)
    except (StoreUnavailable, OutcomeUnknown, asyncio.CancelledError):
        for receipt, _ in done:
            engine.listener.hidden(queue, receipt, now_ms)
        raise
    for receipt, until_ms in done:
        engine.listener.hidden(queue, receipt, until_ms)
    return errors


async def _hide(engine: Engine, queue: Queue, handle: str, now_ms: int, timeout_ms: int) -> Receipt:
    """Changes one lease, not durably yet, and returns the parsed handle."""
    receipt = engine.receipts.read(handle, queue.uid)
    if receipt is None:
        raise ReceiptHandleIsInvalid(handle)
    if timeout_ms and now_ms + timeout_ms > receipt.received_ms + limits.VISIBILITY_S_MAX * 1000:
        raise InvalidParameterValue.of(
            timeout_ms // 1000,
            "VisibilityTimeout",
            f"Total VisibilityTimeout for the message is beyond the limit [{limits.VISIBILITY_S_MAX} seconds]",
        )
    ticket = Ticket(receipt.address, receipt.receive_number)
    outcome = await engine.coherence.write_path.hide(queue, ticket, now_ms + timeout_ms)
    if outcome is not Outcome.DONE:
        is_expired = outcome is Outcome.STALE and queue.settings.is_fifo
        raise InvalidParameterValue.of(handle, "ReceiptHandle", _EXPIRED if is_expired else _GONE)
    if not timeout_ms:
        engine.waiters.wake(queue.uid, 1)
    return receipt
