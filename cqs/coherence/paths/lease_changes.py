"""Moves the ends of leases for ChangeMessageVisibility (`cqs.service.visibility`), with the steps of
`cqs.coherence.paths.lease_path`."""

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from cqs.cache.interface import Outcome, Ticket
from cqs.coherence.paths.lease_path import LeasePath, QueuePurged
from cqs.coherence.shared import Mechanism
from cqs.errors import CqsError, OutcomeUnknown, ReceiptHandleExpired, ServiceUnavailable, StoreBehind
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt

_GONE = "Message does not exist or is not available for visibility timeout change"
_LOOKUPS_MAX = 3
"""How often the present lease is looked up, since it can be replaced between the lookup and the change."""


class Change(NamedTuple):
    """Asks that the message of a receipt handle become visible `timeout_ms` from now."""

    handle: str
    receipt: Receipt
    timeout_ms: int


class LeaseChanges(Mechanism):
    """Changes the leases of one shard. `is_local` says that the cache is in this process."""

    lease_path: LeasePath
    is_local: bool

    async def change_all(self, queue: Queue, changes: Sequence[Change], is_repeat: bool) -> list[CqsError | None]:
        """Makes the changes with one durable write. Returns the error of each, or None, and raises that of the write.
        `is_repeat` says that they are an SDK's retries."""
        now_ms = self.clock.now_ms()
        done: list[tuple[Receipt, int]] = []
        try:
            with self.lease_path.changing(queue, [one.receipt for one in changes], done):
                outcomes = await self._hide_all(queue, changes, now_ms, is_repeat)
                for one, outcome in zip(changes, outcomes, strict=True):
                    if isinstance(outcome, Receipt):
                        done.append((outcome, now_ms + one.timeout_ms))
                    elif not isinstance(outcome, CqsError | None):
                        raise outcome
                if done:
                    await self.lease_path.store_leases(queue, done)
        except QueuePurged as purged:
            return await self.change_all(purged.queue, changes, is_repeat)
        except StoreBehind as error:
            raise _doubt(error) from error
        return [_doubt(one) if isinstance(one, CqsError) else None for one in outcomes]

    async def _hide_all(
        self, queue: Queue, changes: Sequence[Change], now_ms: int, is_repeat: bool
    ) -> Sequence[Receipt | BaseException | None]:
        """Returns what `_hide` returns or raises for each change. A remote cache gets them all in one round trip."""
        hides = (self._hide(queue, one, now_ms + one.timeout_ms, is_repeat) for one in changes)
        if len(changes) > 1 and not self.is_local:
            return await asyncio.gather(*hides, return_exceptions=True)
        outcomes: list[Receipt | BaseException | None] = []
        for hide in hides:
            try:
                outcomes.append(await hide)
            except Exception as error:
                outcomes.append(error)
        return outcomes

    async def _hide(self, queue: Queue, change: Change, until_ms: int, is_repeat: bool) -> Receipt | None:
        """Begins the change of one lease, and returns its receipt, or None if nothing is left to do."""
        handle, receipt, timeout_ms = change
        lease_path, address = self.lease_path, receipt.address
        outcome = await lease_path.hide(queue, Ticket(address, receipt.receive_number), until_ms)
        if outcome is not Outcome.DONE and not timeout_ms and (is_repeat or receipt.received_ms < queue.purged_ms):
            return None
        if outcome is Outcome.STALE and queue.settings.is_fifo:
            raise ReceiptHandleExpired(handle)
        for _ in range(_LOOKUPS_MAX):
            if outcome is not Outcome.STALE or (ticket := await lease_path.find_lease(queue, address)) is None:
                break
            receipt = replace(receipt, receive_number=ticket.receive_number)
            outcome = await lease_path.hide(queue, ticket, until_ms)
        else:
            if outcome is Outcome.STALE and await lease_path.find_lease(queue, address) not in (None, ticket):
                raise ServiceUnavailable("The message was received again and again during this change. Try again.")
        if outcome is not Outcome.DONE:
            raise ReceiptHandleExpired(handle, _GONE)
        return receipt


def _doubt(error: CqsError) -> CqsError:
    """Replaces StoreBehind, which would tell the client that nothing has changed, although the cache has."""
    if isinstance(error, StoreBehind):
        return OutcomeUnknown(f"The change of visibility may not outlast a loss of the cache. {error}")
    return error
