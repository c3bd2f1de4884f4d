"""Buffers leases if nobody waits for their write. They are written together after LEASE_SOON_MS. If a consumer deletes
its message within that time, the lease costs no write at all, since the delete removes it from the buffer."""

import asyncio
from collections.abc import Callable, Sequence

from cqs.store.interface import LEASE_SOON_MS, Lease

PENDING_MAX = 4_096


class LeaseBuffer:
    """Holds the newest lease of each message for a moment, so that a quick delete saves its write. Belongs to the event
    loop. `write` gets the leases when they are due."""

    def __init__(self, write: Callable[[list[Lease]], None]) -> None:
        self._write = write
        self._pending: dict[int, Lease] = {}
        self._timer: asyncio.TimerHandle | None = None

    def add(self, leases: Sequence[Lease]) -> None:
        """Buffers the leases until LEASE_SOON_MS have passed at most, or the buffer is full."""
        pending = self._pending
        for lease in leases:
            known = pending.setdefault(lease.address, lease)
            if known is not lease and known.receive_number <= lease.receive_number:
                pending[lease.address] = lease
        if len(pending) >= PENDING_MAX:
            self.flush()
        elif self._timer is None and pending:
            loop = asyncio.get_running_loop()
            # Behind the callbacks that are ready by then: in a busy loop the delete is often among them.
            self._timer = loop.call_later(LEASE_SOON_MS / 1000, loop.call_soon, self.flush)

    def discard(self, addresses: Sequence[int]) -> None:
        """Drops the buffered leases of messages that are being deleted."""
        if self._pending:
            for address in addresses:
                self._pending.pop(address, None)

    def overtake(self, leases: Sequence[Lease]) -> None:
        """Drops the buffered leases of messages whose new leases the caller is writing now. A buffered lease with a
        higher receive number stays."""
        for lease in leases:
            known = self._pending.get(lease.address)
            if known is not None and known.receive_number <= lease.receive_number:
                del self._pending[lease.address]

    def flush(self) -> None:
        """Passes all buffered leases to `write` now."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._pending:
            self._write(list(self._pending.values()))
            self._pending.clear()
