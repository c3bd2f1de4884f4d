"""The first attempt of a write of messages or leases: packed here, and sent over one of the driver's connections.

Nearly all requests are such writes, and nearly all succeed at once. For each, the driver would build a bound statement,
a query plan and a future with locks, a third of the process's time (docs/speed.md). So only success is handled here:

    write ──► a live replica ──► written                                      DONE
                │    ├─────────► refused before it wrote (no quorum …)        UNSENT ─┐
                │    └─────────► any other error, or no answer in time        SENT ───┼─► the driver tries, as it does
                └── none, or the write is large or does not fit its columns   UNSENT ─┘   for every other statement

These writes are idempotent by their stamps, so an attempt that was given up may still arrive. The driver asks the first
replica, and this attempt goes to the last: when one is slow, the driver's attempt is the speculative one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from enum import Enum
from functools import partial
from typing import Any

from cassandra.cluster import NoConnectionsAvailable
from cassandra.connection import ConnectionBusy, ConnectionException
from cassandra.protocol import ErrorMessage, PreparedQueryNotFound, ResultMessage

from cqs.store.cassandra import statements
from cqs.store.cassandra.exchange import Write
from cqs.store.cassandra.failures import was_never_sent
from cqs.store.cassandra.packing import Packer, Request, Unpackable, request_of
from cqs.store.cassandra.reactor import LoopConnection, settle
from cqs.store.cassandra.statements import Statement

BYTES_MAX = 256 << 10
"""Beyond this the bytes cost more than the driver, and sending them twice to a slow node would slow it further."""


class Attempt(Enum):
    """What became of an attempt. SENT: it may or may not take effect."""

    DONE = "done"
    SENT = "sent"
    UNSENT = "unsent"


class Express:
    """Belongs to the event loop of `reactor`."""

    def __init__(
        self, session: Any, reactor: type[LoopConnection], prepared: Mapping[Statement, Any], keyspace: str, here: str
    ) -> None:
        """`session`: the driver's, connected. `here`: the data centre whose nodes are asked."""
        self._session = session
        self._reactor = reactor
        self._packers = {statement: Packer(prepared[statement]) for statement in statements.FREQUENT}
        self._keyspace = keyspace
        self._here = here
        self.waiting = 0
        """Attempts in progress."""

    async def write(self, writes: Sequence[Write], profile: str, wait_s: float) -> Attempt:
        """Tries writes to one partition, at the consistency of the driver's `profile`. Ends within `wait_s`."""
        cluster = self._session.cluster
        consistency, now_us = cluster.profile_manager.profiles[profile].consistency_level, cluster.timestamp_generator()
        try:
            packed = [(self._packers[statement], values) for statement, values in writes]
            request = request_of(packed, consistency, now_us)
            partition_key = packed[0][0].partition_key(packed[0][1])
        except (KeyError, *Unpackable):
            return Attempt.UNSENT
        pool = self._pool_of(partition_key)
        waiter: asyncio.Future[Attempt] = self._reactor.loop.create_future()
        if pool is None or len(request.body) > BYTES_MAX or not self._send(pool, request, waiter):
            return Attempt.UNSENT
        timer = self._reactor.loop.call_later(wait_s, settle, waiter, Attempt.SENT)
        self.waiting += 1
        try:
            return await waiter
        finally:
            self.waiting -= 1
            timer.cancel()

    def _pool_of(self, partition_key: bytes) -> Any:
        """The driver's pool of the partition's last live replica here; None if there is none."""
        for host in reversed(self._session.cluster.metadata.get_replicas(self._keyspace, partition_key)):
            pool = self._session._pools.get(host)
            if pool is not None and not pool.is_shutdown and host.is_up and host.datacenter == self._here:
                return pool
        return None

    def _send(self, pool: Any, request: Request, waiter: asyncio.Future[Attempt]) -> bool:
        """False: nothing was sent. The stream is held until the node answers or the connection ends."""
        try:
            connection, stream = pool.borrow_connection(timeout=0)
        except (ConnectionException, NoConnectionsAvailable):
            return False
        try:
            connection.send_msg(request, stream, partial(self._answered, pool, connection, waiter))
        except (ConnectionException, ConnectionBusy):
            pool.return_connection(connection)
            return False
        return True

    def _answered(self, pool: Any, connection: Any, waiter: asyncio.Future[Attempt], answer: object) -> None:
        """Called in the loop, or in a thread of the driver that closes the connection. By a returned connection that is
        broken, the driver learns to replace it."""
        pool.return_connection(connection)
        self._reactor.tell(attempt_of(answer), waiter)


def attempt_of(answer: object) -> Attempt:
    """What a node's answer, or the error of its connection, says about a write."""
    if isinstance(answer, ResultMessage):
        return Attempt.DONE
    is_refused = isinstance(answer, PreparedQueryNotFound) or (
        isinstance(answer, ErrorMessage) and was_never_sent(answer.to_exception())
    )
    return Attempt.UNSENT if is_refused else Attempt.SENT
