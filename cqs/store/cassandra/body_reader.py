"""Reads messages with their bodies from Cassandra by address, in queries of bounded size.

A message's size is not known before it is read, so it is estimated from the last answers for its queue. The estimate
begins at the size of the first messages that this node stores in the queue, or else at the largest size. It rises at
once when this node stores or reads larger messages, and falls slowly with smaller answers. A query is sized when its
turn comes, so if other nodes suddenly store larger messages, only the queries already in flight are too large: half a
window of messages, and one query.

If a queue's last answer had large messages, its reads take turns with large writes, in the scheduler's line for both.

The estimate never falls below ESTIMATE_MIN. That bounds memory, but says nothing about Cassandra's work: sixteen small
bodies would fill a congested window, and a node would read one query at a time. So a query takes two turns:

    in a window that never shrinks, weighed by the estimate ──► in the session's window, where a small query weighs 1
"""

import asyncio
import math
import time
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial

from cqs.model.limits import MESSAGE_SIZE_MAX
from cqs.store.cassandra.addresses import by_partition, join_address, split_address
from cqs.store.cassandra.driver.congestion import WINDOW_MAX, CongestionWindow
from cqs.store.cassandra.driver.connect import PLAIN
from cqs.store.cassandra.driver.scheduler import UNIT_BYTES, Line, Scheduler, Turn, weigh_bytes
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.statements import READ_MESSAGES, Row, count_bytes

QUERY_BYTES_MAX = MESSAGE_SIZE_MAX
QUERY_BODIES_MAX = 16
QUERIES_AT_ONCE = 16
"""The maximum number of concurrent queries of one call."""
ESTIMATE_MIN = UNIT_BYTES
DECAY = 0.9
"""The factor by which the estimated size falls with each message that is smaller."""
WAIT_S_MAX = 5.0
QUEUES_MAX = 20_000


class BodyReader:
    """Reads message bodies in queries that are weighed by their estimated size. Belongs to one event loop."""

    def __init__(self, session: Session, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._session = session
        self._schedulers = defaultdict[str, Scheduler](lambda: Scheduler(CongestionWindow(WINDOW_MAX), now_s))
        """Bound the bytes in flight, for each of the driver's execution profiles. The rare reads of all replicas wait
        for a node that hangs, and must not hold up the others. They take no turn of the session."""
        self.estimates: OrderedDict[int, int] = OrderedDict()
        """The size that is assumed for the messages of each queue."""
        self.means: dict[int, int] = {}
        """The mean size of the messages in each queue's last answer."""

    def expect(self, storage_id: int, size: int) -> None:
        """Records that messages with a mean of `size` bytes are being stored. That begins or raises the estimate, and
        never lowers it. Bodies are seldom read until the cache is lost, and then many queues would each begin with the
        heaviest queries."""
        if size > self.estimates.get(storage_id, -1):
            self._record(storage_id, size, size)

    async def read(self, storage_id: int, addresses: Sequence[int], profile: str) -> dict[int, Row]:
        """Returns the columns of the messages that exist, by address. Raises StoreUnavailable, at once if the queue's
        reads are behind. After an error no further query is sent."""
        if not addresses:
            return {}
        self._schedulers[profile].check(self._choose_line(storage_id), (storage_id, "bodies"))
        if profile == PLAIN:
            self._session.scheduler.check(self._choose_line(storage_id), (storage_id, "bodies"))
        since_s, found = self._now_s(), dict[int, Row]()
        parts = [
            (partition, some[start : start + QUERY_BODIES_MAX])
            for partition, some in by_partition(set(addresses)).items()
            for start in range(0, len(some), QUERY_BODIES_MAX)
        ]

        async def read_parts() -> None:
            while parts:
                found.update(await self._read_part(storage_id, *parts.pop(), profile, since_s))

        readers = [asyncio.create_task(read_parts()) for _ in parts[:QUERIES_AT_ONCE]]
        try:
            await asyncio.gather(*readers)
        finally:
            for reader in readers:
                reader.cancel()
        return found

    async def _read_part(
        self, storage_id: int, partition: int, unread: list[int], profile: str, since_s: float
    ) -> dict[int, Row]:
        found: list[Row] = []
        while unread:
            with ExitStack() as turns:
                count = await self._wait_for_turns(turns, storage_id, len(unread), profile, since_s)
                if not count:
                    continue
                values = (storage_id, partition, [split_address(address) for address in unread[:count]])
                query = asyncio.create_task(self._session.read(READ_MESSAGES, values, profile))
                query.add_done_callback(partial(self._finish, storage_id, turns.pop_all()))
            found += await asyncio.shield(query)  # Its bytes are in flight even if the caller has gone.
            unread = unread[count:]
        return {join_address(partition, columns[0], columns[1]): columns for columns in found}

    async def _wait_for_turns(self, turns: ExitStack, storage_id: int, count: int, profile: str, since_s: float) -> int:
        """Adds a query's turns to `turns`, and returns how many of `count` messages it may read. That is none if an
        answer has changed the queue's line meanwhile."""
        line, wait_s = self._choose_line(storage_id), self._now_s() - since_s + WAIT_S_MAX

        async def wait(scheduler: Scheduler, weigh: Callable[[int, int], int]) -> Turn:
            weigh_query = partial(weigh, storage_id, count)
            turn = await scheduler.wait_for_turn(line, (storage_id, "bodies"), since_s, wait_s, weigh_query)
            return turns.enter_context(turn)

        room = await wait(self._schedulers[profile], self._weigh_memory)
        if profile == PLAIN and line is self._choose_line(storage_id):
            await wait(self._session.scheduler, self._weigh_work)
        if line is not self._choose_line(storage_id):
            return 0
        return max(1, room.weight * UNIT_BYTES // self._get_estimate(storage_id))

    def _choose_line(self, storage_id: int) -> Line:
        return Line.LARGE if self.means.get(storage_id, 0) > ESTIMATE_MIN else Line.READS

    def _get_estimate(self, storage_id: int) -> int:
        return self.estimates.get(storage_id, QUERY_BYTES_MAX)

    def _weigh_memory(self, storage_id: int, count: int) -> int:
        return math.ceil(min(QUERY_BYTES_MAX, count * self._get_estimate(storage_id)) / UNIT_BYTES)

    def _weigh_work(self, storage_id: int, count: int) -> int:
        if self._get_estimate(storage_id) > ESTIMATE_MIN:
            return self._weigh_memory(storage_id, count)
        return weigh_bytes(count * self.means[storage_id])

    def _finish(self, storage_id: int, turns: ExitStack, query: asyncio.Task[list[Row]]) -> None:
        if not query.cancelled() and query.exception() is None and (rows := query.result()):
            decayed = int(self._get_estimate(storage_id) * DECAY ** len(rows))
            mean = sum(map(count_bytes, rows)) // len(rows)
            self._record(storage_id, max(decayed, mean), mean)
        turns.close()

    def _record(self, storage_id: int, estimate: int, mean: int) -> None:
        self.estimates[storage_id], self.means[storage_id] = max(ESTIMATE_MIN, estimate), mean
        self.estimates.move_to_end(storage_id)
        if len(self.estimates) > QUEUES_MAX:
            del self.means[self.estimates.popitem(last=False)[0]]
