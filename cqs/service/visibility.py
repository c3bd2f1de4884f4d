"""Implements ChangeMessageVisibility, which moves the end of a lease. An acknowledged change is durable, so that a
consumer's heartbeat survives a crash.

On a standard queue any receipt handle of the message changes its present lease, even an old one (as on SQS). On a FIFO
queue only the handle of the current lease may.

The retry of a change to 0 succeeds without effect if its lease is over. Its first attempt may have ended that lease,
and the next one is another consumer's. A change to 0 of a purged message succeeds too, as on SQS.

A queue's back-off follows the end of every lease, also a change to 0: most consumers use that to report a failure.
"""

from collections.abc import Sequence
from functools import partial

from cqs.coherence.paths.lease_changes import Change
from cqs.coherence.paths.shard_router import call_by_shard
from cqs.errors import CqsError, InvalidParameterValue, SqsError
from cqs.model import limits
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.service.delete import refuse_handle
from cqs.service.engine import Engine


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
    numbers, now_ms = await engine.coherence.locate(queue, receipts), engine.clock.now_ms()
    checked = [_check(engine, *change, receipt, now_ms) for change, receipt in zip(changes, receipts, strict=True)]
    return await call_by_shard(queue, numbers, checked, partial(_change_in_shard, engine, is_repeat))


def _check(engine: Engine, handle: str, timeout_ms: int, receipt: Receipt | None, now_ms: int) -> Change | SqsError:
    """Returns the change, or the error of the rule that it violates."""
    if receipt is None:
        return refuse_handle(engine, handle)
    if timeout_ms and now_ms + timeout_ms > receipt.received_ms + limits.VISIBILITY_S_MAX * 1000:
        return InvalidParameterValue.of(
            timeout_ms // 1000,
            "VisibilityTimeout",
            f"Total VisibilityTimeout for the message is beyond the limit [{limits.VISIBILITY_S_MAX} seconds].",
        )
    return Change(handle, receipt, timeout_ms)


async def _change_in_shard(
    engine: Engine, is_repeat: bool, shard: Queue, checked: Sequence[Change | SqsError]
) -> list[CqsError | None]:
    changes = [one for one in checked if isinstance(one, Change)]
    errors = iter(await engine.coherence.change_leases(shard, changes, is_repeat) if changes else ())
    return [next(errors) if isinstance(one, Change) else one for one in checked]
