"""All open connections of a process: their limits, their deadlines, and the responses buffered for them.

Responses that clients do not read are limited in bytes and in time:

    written ─► the kernel took all of it: nothing is buffered
            └► pause_writing ─► enter ─► … ─► resume_writing ─► leave
                                         │
                  each sweep: READ_MIN less than before? it is being read
                              else, after stalled_s_max:                       aborted
                              else, while more than bytes_max are buffered:    aborted, the longest stalled first
                              else, after BLOCKING_S_MAX, while receives wait
                              and a quarter of bytes_max is buffered:          aborted

A client that reads is never cut off, so a burst of large answers gets through; a client that has stopped reading holds
no memory that others need. At most one answer per connection is buffered: no further request is served until it is
read.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Protocol

from cqs.api.http.limits import HttpLimits
from cqs.api.http.scheme_log import SchemeLog
from cqs.util.loops import Loop

FULL = (
    b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n"
    b"Retry-After: 1\r\nx-amz-retry-after: 1000\r\n\r\n"
)
"""The response to a connection that is not admitted."""
IS_FORWARDED = "cqs.is_forwarded"
"""The key for `get_extra_info` that marks a connection from the other server of a pair."""
READ_MIN = 65_536
"""Bytes that a client must read between two sweeps to count as reading."""
STALLED_S_MIN = 1.0
"""Every client may stall for this long, however much is buffered."""
BLOCKING_S_MAX = 3.0
"""How long a client may stall while receives wait for the memory that unread responses hold."""
_POLL_S = 0.01


class Reader(Protocol):
    """Stands for a connection whose client has an answer to read."""

    def unread(self) -> int:
        """Counts the bytes buffered here."""

    def abort(self) -> None:
        """Aborts the connection and frees the bytes."""


class UnreadResponses:
    """Tracks buffered responses, and aborts the connections whose clients have stopped reading. Belongs to one event
    loop. `held`: bytes at the last sweep; `aborted_count`: connections aborted since the start."""

    def __init__(self, bytes_max: int, stalled_s_max: float, is_needed: Callable[[], bool] = bool) -> None:
        """`is_needed`: whether receives wait for memory."""
        self._is_needed = is_needed
        self._bytes_max = bytes_max
        self._stalled_s_max = stalled_s_max
        self._left: dict[Reader, tuple[int, float]] = {}
        self.held = 0
        self.aborted_count = 0

    def enter(self, reader: Reader, now_s: float) -> None:
        """Begins to watch a connection whose response is buffered."""
        self._left[reader] = (reader.unread(), now_s)

    def leave(self, reader: Reader) -> None:
        """Stops watching the connection. Idempotent."""
        self._left.pop(reader, None)

    def sweep(self, now_s: float) -> None:
        """Checks all buffered answers; called about every second."""
        self.held = 0
        for reader, (size, _) in self._left.items():
            left = reader.unread()
            if left <= size - READ_MIN:
                self._left[reader] = (left, now_s)
            self.held += left
        for reader, (_, since_s) in sorted(self._left.items(), key=lambda one: one[1][1]):
            stalled_s = now_s - since_s
            bytes_max = self._bytes_max // 4 if stalled_s >= BLOCKING_S_MAX and self._is_needed() else self._bytes_max
            if stalled_s > self._stalled_s_max or (self.held > bytes_max and stalled_s >= STALLED_S_MIN):
                self.held -= reader.unread()
                self._end(reader)

    async def drain(self, until_s: float) -> None:
        """Waits until the buffered answers are read, or until that time of the event loop, and aborts the rest."""
        while self._left and asyncio.get_running_loop().time() < until_s:  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
        self.abort()

    def abort(self) -> None:
        """Aborts all connections that have a buffered answer."""
        for reader in list(self._left):
            self._end(reader)

    def _end(self, reader: Reader) -> None:
        self.aborted_count += 1
        self.leave(reader)
        reader.abort()


SWEEPS_PER_DEADLINE = 4
SWEEP_S_MAX = 1.0


class OpenConnection(Protocol):
    """Stands for a client's connection, or for one that is in a pair's handshake. `address` is the client's."""

    address: str

    def unread(self) -> int:
        """Counts the bytes of its answer that its client has not read yet."""

    def abort(self) -> None:
        """Aborts it at once."""

    def sweep(self, now_s: float) -> None:
        """Checks its deadline; called about every second."""

    def end_forwarded_wait(self) -> None:
        """Has its request answered now, if that was forwarded and waits for messages."""


class Connections:
    """Tracks all open connections of a process: how many, from which addresses, and which have waited too long."""

    def __init__(self, limits: HttpLimits, is_memory_needed: Callable[[], bool] = bool) -> None:
        self._limits = limits
        self._open: set[OpenConnection] = set()
        self._by_address: Counter[str] = Counter()
        self.count_others: Callable[[], int] = int
        """How many connections to other servers are open."""
        self.scheme_log = SchemeLog()
        self.unread = UnreadResponses(limits.responses_bytes_max, limits.unread_s_max, is_memory_needed)

    def __len__(self) -> int:
        return len(self._open)

    def __iter__(self) -> Iterator[OpenConnection]:
        return iter(list(self._open))

    def can_admit(self, address: str, pending: int = 0, pending_from_address: int = 0) -> bool:
        """Returns whether one more connection is allowed, in addition to others that are being accepted and not counted
        yet."""
        limits = self._limits
        return (
            len(self._open) + pending < min(limits.connections_max, limits.files_max - self.count_others())
            and self._by_address[address] + pending_from_address < limits.connections_per_address_max
        )

    def admit(self, connection: OpenConnection) -> bool:
        """Counts the connection. False, without counting it, when there are too many."""
        address = connection.address
        if not self.can_admit(address):
            return False
        self._open.add(connection)
        self._by_address[address] += 1
        return True

    def leave(self, connection: OpenConnection) -> None:
        """Stops counting the connection. Idempotent."""
        self.unread.leave(connection)
        if connection not in self._open:
            return
        self._open.discard(connection)
        self._by_address[connection.address] -= 1
        if not self._by_address[connection.address]:
            del self._by_address[connection.address]

    def build_loop(self, on_sweep: Callable[[], None]) -> Loop:
        effect, now_s = "Idle and stalled connections are not closed.", asyncio.get_running_loop().time
        period_s = min(SWEEP_S_MAX, self._limits.header_s_max / SWEEPS_PER_DEADLINE)

        def step() -> None:
            on_sweep()
            self.sweep(now_s())

        return Loop("connection deadlines", effect, step, period_s)

    def sweep(self, now_s: float) -> None:
        """Lets every connection check its own deadline."""
        for connection in list(self._open):
            connection.sweep(now_s)
        self.unread.sweep(now_s)
