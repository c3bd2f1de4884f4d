"""A store with a capacity, which nodes reach as they reach Cassandra. Only plans with a `store_rate` use it.

    a call ──► one request for each row ──► WriteBatcher ──► Session ──► StoreServer ──► StoreLink ──► replica
                                            └── the product's, with ──┘  in order of     delays and
                                            its scheduler, window,       arrival         faults
                                            retries and breaker

A call is sent as statements of the kind that the Cassandra store would use, so that the session schedules it alike. In
place of its values, a statement carries the call's effect on the replica. A write that times out still takes effect.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from cassandra import OperationTimedOut

from cqs.errors import CqsError
from cqs.model import ids
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.driver.errors import translate_error
from cqs.store.cassandra.driver.scheduler import Line
from cqs.store.cassandra.driver.session import Session, _Answer
from cqs.store.cassandra.leases import MINUTE_MS
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.statements import Kind, Write
from cqs.store.cassandra.write_batcher import WriteBatcher, together
from tests.simulation.keyspace import Keyspace
from tests.simulation.store import CONDITIONAL, READS, STORE, SimulatedStore, StoreLink
from tests.support.cassandra_driver import start_task

STATEMENT_COST, CONDITIONAL_COST = 0.02, 4.0
"""In requests: each further statement of a batch, and the rounds of Paxos."""
_SEARCHES = ("read", "filter_stored", "describe", "leases", "find_leases")
"""The calls that read each row of their addresses."""
_STATEMENTS = {
    **dict.fromkeys(_SEARCHES, cql.FIND_STORED),
    "recheck_leases": cql.FIND_LEASES,
    "scan": cql.SCAN_MESSAGES, "list_rows": cql.OCCUPIED_PARTITIONS,
    "filter_confirmed": cql.FIND_CONFIRMATIONS, "mark_active": cql.MARK_ACTIVE, "beat": cql.BEAT,
    "nodes": cql.READ_NODES, "dirty_marks": cql.READ_DIRTY, "mark_dirty": cql.MARK_DIRTY, "repaired": cql.CLEAN,
    "read_announcements": cql.READ_NEWS, "read_server_list": cql.READ_META, "now_ms": cql.PROBE,
    "is_reached": cql.PROBE, "append": cql.INSERT_MESSAGE, "delete": cql.DELETE_MESSAGE, "lease": cql.INSERT_LEASE,
}  # fmt: skip


class StoreServer:
    """Serves `rate` requests a second, in the order of their arrival, also those for which nobody waits any more."""

    def __init__(self, rate: float, start: Callable) -> None:
        self.rate = rate
        self.limits: list[float] = []
        """The lower rates of the faults that hold now."""
        self.timeouts = 0
        self._start = start
        self._waiting: deque[tuple[float, asyncio.Event]] = deque()

    async def serve(self, cost: float) -> None:
        """Returns when a request of this cost has been served."""
        self._waiting.append((cost, served := asyncio.Event()))
        if len(self._waiting) == 1:
            self._start(self._work())
        await served.wait()

    async def _work(self) -> None:
        owed_s = 0.0
        while self._waiting:
            cost, served = self._waiting[0]
            owed_s += cost / min([self.rate, *self.limits])
            if whole_s := int(owed_s * 1_000) / 1_000:  # The loop counts whole milliseconds.
                await asyncio.sleep(whole_s)
                owed_s -= whole_s
            self._waiting.popleft()
            served.set()


@dataclass(eq=False, repr=False)
class _Effect:
    name: str
    args: tuple
    work: Callable
    result: object = None
    is_applied: bool = False

    def apply(self):
        """A write that is sent again changes nothing, as in Cassandra."""
        if self.name in READS or not self.is_applied:
            self.result, self.is_applied = self.work(), True
        return self.result


class _Session(Session):
    """Has a `StoreServer` in place of the driver."""

    def __init__(self, link: StoreLink, server: StoreServer, node: str) -> None:
        super().__init__(Options(hosts=(STORE,)), asyncio.get_running_loop().time)
        self._session = self._link = link
        self._server, self._node = server, node

    def _bound(self, statement, values):
        return [Write(statement, values)]

    def _joined(self, writes, *, is_idempotent):
        return writes

    def _build_write(self, writes, tried):
        return writes

    async def close(self) -> None:
        await self._breaker.close()

    async def _once(self, query, kind, profile, timeout_s, paging_state=None, *, was_sent=False, **_):
        """A plain write outlives its timeout and its node. A conditional one takes effect before it fails, or never."""
        keyspace = self._link.keyspace
        request = keyspace.start(self._request(query, kind))
        await asyncio.wait((request,), timeout=timeout_s)
        if request.done():
            if error := request.result():
                raise _in_doubt(kind) if was_sent else error
            return _Answer([{"[applied]": True}], None)
        if kind is not Kind.WRITE:
            request.cancel()
        self._server.timeouts += 1
        keyspace.network.touch(self._node)
        keyspace.network.trace.add(self._node, "store timeout", [one.name for one in _list_effects(query)])
        raise _in_doubt(kind) from OperationTimedOut()

    async def _request(self, query: Sequence[Write], kind: Kind) -> CqsError | None:
        """A batch has one fate, that of its first call."""
        cost = CONDITIONAL_COST if kind is Kind.DECIDE else 1
        await self._server.serve(cost + STATEMENT_COST * (len(query) - 1))
        if not (effects := _list_effects(query)):
            return None
        first, *others = effects

        def apply_all():
            for one in others:
                self._link.apply(one.name, one.args, one.apply)
            return first.apply()

        try:
            await StoreLink.call(self._link, first.name, first.args, apply_all)
        except CqsError as error:
            return error
        return None


def _in_doubt(kind: Kind) -> CqsError:
    return translate_error(OperationTimedOut(), kind, STORE)


def _list_effects(query: Sequence[Write]) -> list[_Effect]:
    return list(dict.fromkeys(one.values[-1] for one in query if isinstance(one.values[-1], _Effect)))


class ScheduledLink(StoreLink):
    """Create it in the node's process."""

    def __init__(self, keyspace: Keyspace, datacenter: str, node: str, server: StoreServer) -> None:
        super().__init__(keyspace, datacenter, node)
        self.session = _Session(self, server, node)
        self.batcher = WriteBatcher(self._start_batch, self.session.scheduler, asyncio.get_running_loop().time)

    async def call(self, name: str, args: tuple, work):
        effect = _Effect(name, args, work)
        if name in ("append", "delete", "lease", "claim"):
            await self._join_batch(effect)
        elif name in READS:
            await self._read(effect)
        elif name in CONDITIONAL:
            await self.session.decide([Write(cql.KEEP_META, (effect,))])
        else:
            queue = args[0] if name == "mark_active" else 0
            await self.session.write([Write(_STATEMENTS.get(name, cql.ANNOUNCE), (0, queue, effect))])
        return effect.result

    async def _join_batch(self, effect: _Effect) -> None:
        """Claims have a batcher of their own in the product, which forms its batches by the same rule."""
        if effect.name == "lease":
            items, storage_id = effect.args
            line, partition = Line.DELETES, (storage_id, "minute", _find_minute(items[0]))
        else:
            queue, items = effect.args
            if effect.name == "claim":
                line, partition = Line.CLAIMS, (queue.storage_id, "claims")
            else:
                appends = Line.CLAIMED if queue.settings.is_fifo else Line.SENDS
                line = appends if effect.name == "append" else Line.DELETES
                partition = (queue.storage_id, _find_row(items[0]))
        write = Write(_STATEMENTS.get(effect.name, cql.TAKE_CLAIM), (effect,))
        await self.batcher.write(line, partition, [write] * max(1, len(items)))

    def _start_batch(self, writes: Sequence[Write], since_s: float, done) -> None:
        if writes[0].statement.kind is Kind.DECIDE:
            start_task(self.session.decide(writes), done)
        else:
            self.session.start_write(writes, since_s, done)

    async def _read(self, effect: _Effect) -> None:
        """Of a call's requests, the last has the effect. Leases take two more: their minutes, and one of those."""
        statement, queue, rows, count = _STATEMENTS.get(effect.name, cql.FIND_QUEUE), 0, (), 1
        if statement in cql.SCHEDULED:
            queue = effect.args[0].storage_id
        if effect.name in _SEARCHES:
            count = len(set(map(ids.partition_of, effect.args[1]))) + 2 * effect.name.endswith("leases")
        elif effect.name == "list_rows":
            rows = range(self.replica.partition_count)
        read = partial(self.session.read, statement)
        await asyncio.gather(*[read((queue, rows)) for _ in range(count - 1)], read((queue, rows or (0,), effect)))


class ScheduledStore(SimulatedStore):
    """Writes each partition by itself, so a call may succeed in part."""

    async def close(self) -> None:
        await super().close()
        await self._link.batcher.rest()
        await self._link.session.close()

    async def _write_messages(self, name: str, queue, items) -> None:
        write = super()._write_messages
        await together(write(name, queue, some) for some in _split(items, _find_row))

    async def _write_leases(self, storage_id: int, leases) -> None:
        write = super()._write_leases
        await together(write(storage_id, some) for some in _split(leases, _find_minute))


def _find_row(message_or_address) -> int:
    return ids.partition_of(getattr(message_or_address, "address", message_or_address))


def _find_minute(lease) -> int:
    return lease.hidden_until_ms // MINUTE_MS


def _split(items: Sequence, find_partition: Callable) -> list[list]:
    parts: dict[int, list] = {}
    for one in items:
        parts.setdefault(find_partition(one), []).append(one)
    return list(parts.values())
