"""Tombstones for scans to meet, and a scanner on a fake session."""

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from typing import Any, cast

from cqs.model.queue import Queue
from cqs.store.cassandra import CassandraStore
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import at_of_ms
from cqs.store.cassandra.chores import Chores
from cqs.store.cassandra.clock import EarlierClock
from cqs.store.cassandra.deep_scan import DeepScans
from cqs.store.cassandra.driver.connect import PLAIN
from cqs.store.cassandra.driver.errors import TooMuchToRead
from cqs.store.cassandra.driver.scheduler import Scheduler
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.known_gaps import KnownGaps
from cqs.store.cassandra.late_arrivals import LateArrivals
from cqs.store.cassandra.merge import Reader
from cqs.store.cassandra.messages import Messages
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.rescans import Rescans
from cqs.store.cassandra.scan import Scanner
from cqs.store.cassandra.statements import Statement
from cqs.store.cassandra.stored_gaps import OF_ALL_SCANS, OF_DEEP_SCANS, StoredGaps
from cqs.store.cassandra.tombstones import Tombstones
from cqs.store.cassandra.write_batcher import WriteBatcher
from cqs.testing.clock import ManualClock
from tests.contract.store.home import Maker, addresses_of
from tests.support.cassandra_driver import start_task

TOMBSTONES = 5_000
"""More than twice the tombstone failure threshold of the test's node."""
PARTITIONS = 100


async def fill_with_tombstones(store: CassandraStore, queue: Queue, make: Maker, clock: ManualClock) -> None:
    """Creates TOMBSTONES tombstones of messages that were sent within a few seconds."""
    for _ in range(10):
        messages = make.messages(TOMBSTONES // 10)
        await store.append(queue, messages)
        await store.delete(queue, addresses_of(messages))
        clock.advance_ms(300)
    await store.swept()


class Cassandra:
    """A fake session with messages by row, sent at these times (ms). `late`: addresses in a row below its mark."""

    datacenter = "dc1"

    def __init__(self, messages: dict[int, list[int]], late: Sequence[tuple[int, int]] = ()) -> None:
        self.messages = {row: sorted(map(at_of_ms, times)) for row, times in messages.items()}
        self.late = [(row, at_of_ms(ms), 0) for row, ms in late]
        self.asked: Counter[Statement] = Counter()
        self.unreadable: set[int] = set()
        self.started_at = 0
        """Where the last query for occupied rows began."""
        self.probed = 0
        """How many rows all such queries have asked."""
        self.now = datetime(2100, 1, 1)
        self.scheduler = Scheduler()

    async def read(self, statement: Statement, values: Sequence[Any], profile: str = PLAIN) -> list[tuple[Any, ...]]:
        self.asked[statement] += 1
        if statement is cql.READ_NOW:
            return [(self.now,)]
        if statement is cql.OCCUPIED_PARTITIONS:
            _, rows, start_at, end_at = values
            self.started_at, self.probed = start_at, self.probed + len(rows)
            if self.unreadable.intersection(rows):
                raise TooMuchToRead("tombstones")
            found = {row: [at for at in self.messages.get(row, ()) if start_at <= at < end_at] for row in rows}
            return [(row, ats[0], None) for row, ats in found.items() if ats]
        if statement is cql.SCAN_MESSAGES:
            _, row, at, _, before, limit = values
            found = [one for one in self.messages.get(row, ()) if at < one < before]
            return [(one, 0, None, None, None, None) for one in found[:limit]]
        if statement is cql.FIND_STORED_AT:
            return [(at, 0, None, None, None, None) for at in values[2] if at in self.messages.get(values[1], ())]
        if statement is cql.FIND_STORED:
            _, row, places = values
            return [
                (at, 0, None, None, None, None) for at, tail in places if not tail and at in self.messages.get(row, ())
            ]
        return []

    async def all(self, statement: Statement, values: Sequence[Any] = ()) -> list[tuple[Any, ...]]:
        return self.late if statement is cql.READ_LATE else []

    async def write(self, writes: Sequence[Any]) -> None:
        self.asked.update(write.statement for write in writes)

    def start_write(self, writes, since_s, done) -> None:
        start_task(self.write(writes), done)


def make_scanner(cassandra: Cassandra, clock: ManualClock) -> Scanner:
    session = cast(Session, cassandra)
    time, tombstones = EarlierClock(session, clock), Tombstones(session, clock, Options())
    late = LateArrivals(session, clock, time, chores := Chores())
    messages = Messages(session, WriteBatcher(session.start_write, session.scheduler), late, clock)
    known = KnownGaps(StoredGaps(session, PARTITIONS, OF_ALL_SCANS), clock, time)
    deep = DeepScans(StoredGaps(session, PARTITIONS, OF_DEEP_SCANS), time, tombstones, Rescans(clock))
    reader = Reader(session, tombstones, clock, mean_sizes=messages.bodies.means)
    return Scanner(reader, messages, late, known, deep, chores, PARTITIONS)


async def read_mark(scanner: Scanner, queue: Queue, partition: int = 0) -> int:
    return (await scanner.known.load(queue)).get_mark(partition)
