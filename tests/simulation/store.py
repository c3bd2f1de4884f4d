"""A node's side of the stand-in for Cassandra: a `Store` and a `Coordination` whose every call crosses the network.

A call that is not written out here is passed to the memory backend's method of that name: a read if it is in READS, and
otherwise a write that is repeated in the other data centres.
"""

import asyncio
from functools import partial

from cqs.errors import OutcomeUnknown, StoreUnavailable, after_a_write
from cqs.model import ids
from cqs.store.cassandra.dedup.window import APPEND_MS_MAX
from cqs.store.cassandra.lease_buffers import LeaseBuffers
from cqs.store.cassandra.leases import MINUTE_MS, RIVAL_MS
from cqs.store.damage import Damage
from cqs.store.interface import check_target
from cqs.store.memory import SCAN_PAGE
from cqs.util.clock import Clock
from tests.simulation.keyspace import Keyspace, Replica
from tests.simulation.network import Fate, finish

STORE = "store"
PARTITIONS = ("dirty_marks", "read_announcements", "beat")
"""The calls whose partition a fault may cut a node off from."""
TIMEOUT_S, TORN_S_MAX, POLL_S = 2.0, 8.0, 0.1
READS = {
    "read", "filter_stored", "list_rows", "scan", "leases", "filter_confirmed", "secret", "queues", "find",
    "dropped_ms", "move_tasks", "now_ms", "is_reached", "nodes", "home", "dirty_marks", "read_announcements",
    "highest_address", "read_server_list", "activity_marks", "home_everywhere", "describe", "list_changes",
    "read_digest", "find_leases", "recheck_leases",
}  # fmt: skip
CONDITIONAL = {"claim", "release", "create", "save", "drop", "lead", "resign", "take_home", "replace_server_list"}
"""These take effect before they fail, or never."""


class StoreLink:
    def __init__(self, keyspace: Keyspace, datacenter: str, node: str) -> None:
        self.keyspace = keyspace
        self.replica = keyspace.replicas[datacenter]
        self.write = partial(keyspace.write, self.replica)
        self._node = node

    async def call(self, name: str, args: tuple, work):
        """Runs `work()` at the replica, if the request arrives."""
        network, node = self.keyspace.network, self._node
        rng = network.rng
        network.calls[STORE, name] += 1
        fate = network.draw_fate(network.store_weather, node, name)
        delay_s = rng.random() * TIMEOUT_S if fate is Fate.SLOW else rng.choice(network.store_ms) / 1_000
        is_answer_late = rng.random() < 0.5
        if not is_answer_late:
            await asyncio.sleep(delay_s)
        if network.traps:
            await network.spring_traps(node, name, is_after=False)
        if (node, STORE) in network.cuts or (node, name) in network.cuts:
            network.touch(node)
            fate = rng.choice((Fate.REFUSED, Fate.LOST))
        if fate in (Fate.FINE, Fate.SLOW, Fate.UNANSWERED):
            result = self.apply(name, args, work)
            if network.traps:
                await network.spring_traps(node, name, is_after=True)
            if is_answer_late:
                await asyncio.sleep(delay_s)
            if fate is not Fate.UNANSWERED:
                return result
        network.trace.add(node, f"store.{name}", args, fate)
        if fate is Fate.TORN and name not in READS and name not in CONDITIONAL:
            self.keyspace.start(self._apply_late(rng.random() * TORN_S_MAX, name, args, work))
        if fate is not Fate.REFUSED:
            await asyncio.sleep(rng.random() * TIMEOUT_S)
        raise (StoreUnavailable if fate is Fate.REFUSED or name in READS else OutcomeUnknown)(f"{name}: {fate.value}")

    def apply(self, name: str, args: tuple, work):
        """Runs `work()`, and traces it."""
        result = work()
        self.keyspace.network.trace.add(self._node, f"store.{name}", args, result)
        return result

    async def _apply_late(self, delay_s: float, name: str, args: tuple, work) -> None:
        await asyncio.sleep(delay_s)
        self.apply(f"{name} (torn)", args, work)


class SimulatedStore:
    recent_sends = None

    def __init__(self, link: StoreLink, clock: Clock) -> None:
        self._link, self._replica, self._clock = link, link.replica, clock
        self.partition_count = link.replica.partition_count
        self.reads_confirm = not link.keyspace.is_each
        self._is_open = False
        self._buffers = LeaseBuffers(self._write_leases, clock)
        self.damage = Damage()
        self._claimed: dict[int, tuple] = {}
        """The queue and time of each new claim whose message is not stored yet."""
        self._waiting = asyncio.Lock()
        self._minutes: set[int] = set()
        """Those that had leases at the last `find_leases`."""

    def poll_failure(self) -> bool:
        count, self._buffers.failures = self._buffers.failures, 0
        return count > 0

    def __getattr__(self, name: str):
        method, link = getattr(Replica, name), self._link

        def call(*args):
            if name in READS:
                return self._call(name, args, lambda: finish(method(link.replica, *args)))
            return self._call(name, args, lambda: link.write(method, *args))

        setattr(self, name, call)
        return call

    async def _call(self, name: str, args: tuple, work):
        if not self._is_open:
            raise StoreUnavailable("closed")
        return await self._link.call(name, args, work)

    async def _write_messages(self, name: str, *args) -> None:
        keyspace = self._link.keyspace

        def write() -> Fate | None:
            self._link.write(getattr(Replica, name), *args)
            return Fate.TORN if keyspace.is_each and keyspace.is_parted else None

        if await self._call(name, args, write):
            await asyncio.sleep(TIMEOUT_S)
            raise OutcomeUnknown(f"{name}: only one data centre has it")
        if keyspace.is_each:
            await asyncio.sleep((keyspace.lag_ms[1] + 1) / 1_000)

    async def open(self) -> None:
        self._is_open = True

    async def close(self) -> None:
        await self._buffers.close()
        releases = [self.release(queue, [address]) for address, (queue, _) in self._claimed.items() if self._is_open]
        await asyncio.gather(*releases, return_exceptions=True)
        self._is_open = False

    async def append(self, queue, messages) -> None:
        addresses = [one.address for one in messages]
        self._link.keyspace.network.trace.names |= {one.address: f"<{one.body}>" for one in messages}
        oldest_ms = self._clock.now_ms() - APPEND_MS_MAX
        if any(self._claimed[address][1] < oldest_ms for address in addresses if address in self._claimed):
            raise StoreUnavailable("The message waited too long to be stored.")
        await self._write_messages("append", queue, messages)
        if not self._replica.fenced.isdisjoint(addresses):
            raise OutcomeUnknown("The claim was taken over.")
        for address in addresses:
            self._claimed.pop(address, None)

    async def claim(self, queue, wanted, window_ms):
        decide = partial(self._replica.decide_claims, queue, wanted, window_ms, self._clock, self._link.write)
        asked_ms = self._clock.now_ms()
        claims = await self._call("claim", (queue, wanted), decide)
        if claims is None:
            async with self._waiting:
                while claims is None:
                    await asyncio.sleep(POLL_S)
                    asked_ms = self._clock.now_ms()
                    claims = await self._call("claim", (queue, wanted), decide)
        for request, claim in zip(wanted, claims, strict=True):
            if claim.is_new and request.dedup_id:
                self._claimed[claim.address] = queue, asked_ms
        return claims

    async def release(self, queue, addresses) -> None:
        ours = [address for address in addresses if self._claimed.pop(address, None)]
        unconfirmed = partial(self._replica.filter_unconfirmed, ours)
        await self._call("release", (queue, ours), lambda: self._link.write(Replica.fence, queue, unconfirmed()))

    async def filter_confirmed(self, queue, addresses) -> set[int]:
        fenced = self._replica.fenced
        return set(await self._call("filter_confirmed", (queue,), lambda: sorted(set(addresses) - fenced)))

    async def delete(self, queue, addresses) -> None:
        self._buffers.discard(queue.storage_id, addresses)
        await self._write_messages("delete", queue, addresses)

    async def move(self, source, target, moves):
        there = {one.address for one in await self.read(source, [move.old_address for move in moves])}
        leaving = [move for move in moves if move.old_address in there]
        if leaving:
            await self.append(target, [move.message for move in leaving])
        with after_a_write("The first step of this write was done, but the rest was not confirmed."):
            arrived = await self.read(target, [move.message.address for move in moves])
            check_target(await self.find(target.key), target)
            if leaving:
                await self.delete(source, [move.old_address for move in leaving])
        return arrived

    async def scan(self, queue, start=0, end=ids.END, *, has_leases=True):
        """Reads the leases first, and then row by row."""
        leases, found = {}, []
        await self._call("scan", (queue,), lambda: leases.update(self._replica.copy_leases()))
        for row in await self.list_rows(queue):
            found += await self._call("scan", (queue, row), partial(self._replica.read_row, queue, row, leases))
        found = sorted((one for one in found if start <= one.address < end), key=lambda one: one.address)
        for first in range(0, len(found), SCAN_PAGE):
            yield found[first : first + SCAN_PAGE]

    async def find_leases(self, queue, addresses):
        def find():
            self._minutes = self._replica.list_minutes()
            return self._replica.find_leases(queue, addresses)

        return await self._call("find_leases", (queue, addresses), find)

    async def recheck_leases(self, queue, leases):
        """Misses ended leases, and those of other minutes than the known ones and the leases' own."""
        minutes = {minute for minute in self._minutes if minute >= self._clock.now_ms() // MINUTE_MS}
        minutes |= {(one.hidden_until_ms + ms) // MINUTE_MS for one in leases for ms in (-RIVAL_MS, 0, RIVAL_MS)}
        addresses, find = [one.address for one in leases], self._replica.find_in_minutes
        return await self._call("recheck_leases", (queue, addresses), lambda: [find(one, minutes) for one in addresses])

    async def lease(self, queue, leases) -> None:
        await self._buffers.write(queue.storage_id, leases)

    def lease_soon(self, queue, leases) -> None:
        self._buffers.add(queue.storage_id, leases)

    async def _write_leases(self, storage_id: int, leases) -> None:
        await self._call("lease", (leases, storage_id), lambda: self._link.write(Replica.lease, None, leases))

    async def create(self, queue):
        return await self._define("create", queue)

    async def save(self, queue):
        return await self._define("save", queue)

    async def drop(self, queue, now_ms):
        return await self._define("drop", queue, now_ms)

    async def _define(self, name: str, *args):
        """All data centres decide together; while they are parted each decides alone, if its writes may."""
        keyspace, replica, key = self._link.keyspace, self._replica, args[0].key

        def decide():
            if keyspace.is_each or not keyspace.is_parted:
                keyspace.repair(Replica.repair_queue, key)
            before, result = finish(replica.find(key)), finish(getattr(replica, name)(*args))
            if (after := finish(replica.find(key))) != before:
                keyspace.define(replica, key, after)
            return result

        return await self._call(name, args, decide)


class SimulatedGlobalStore:
    def __init__(self, link: StoreLink) -> None:
        self._link, self._replica, self._keyspace = link, link.replica, link.keyspace

    async def add_change(self, change) -> None:
        await self._link.call("add_change", (), lambda: self._link.write(Replica.put_change, change.id, change))

    async def remove_change(self, change) -> None:
        await self._link.call("remove_change", (), lambda: self._link.write(Replica.put_change, change.id, None))

    async def list_changes(self, key=None):
        await self._repair("list_changes", Replica.repair_changes)
        return [one for one in self._replica.changes.values() if one and key in (None, one.key)]

    async def find(self, key):
        await self._repair("find", Replica.repair_queue, key)
        return await self._replica.find(key)

    async def replace(self, old, new) -> bool:
        def decide():
            self._keyspace.repair(Replica.repair_queue, new.key)
            if is_same := finish(self._replica.find(new.key)) == old:
                self._keyspace.define(self._replica, new.key, new)
            return is_same

        return await self._link.call("save", (new,), decide)

    async def announce(self, news) -> None:
        await self._repair("announce", lambda replica, _, news: replica.cluster.news.append(news), news)

    async def scan(self, queue, start, end=ids.END):
        await self._repair("scan", Replica.repair_messages, queue)
        async for page in self._replica.scan(queue, start, end):
            yield page

    async def read(self, queue, addresses):
        await self._repair("read", Replica.repair_messages, queue)
        return await self._replica.read(queue, addresses)

    async def _repair(self, name: str, copy, *args) -> None:
        await self._link.call(name, args, lambda: self._keyspace.repair(copy, *args))


class SimulatedCoordination:
    def __init__(self, link: StoreLink) -> None:
        self._link = link
        self._heard = 0

    def __getattr__(self, name: str):
        link = self._link

        def call(*args):
            whole = link.replica.datacenter, name, *args
            if name in READS:
                return link.call(name, args, lambda: finish(link.replica.coordinate(*whole)))
            return link.call(name, args, lambda: link.write(Replica.coordinate, *whole))

        setattr(self, name, call)
        return call

    async def is_reached(self) -> bool:
        try:
            return await self._link.call("is_reached", (), lambda: True)
        except StoreUnavailable:
            return False

    async def read_announcements(self):
        news, start = self._link.replica.cluster.news, self._heard
        found = await self._link.call("read_announcements", (), lambda: news[start:])
        self._heard = start + len(found)
        return found

    async def home_everywhere(self, queue_uid, shard):
        keyspace = self._link.keyspace

        def read():
            if keyspace.is_parted:
                raise StoreUnavailable("The data centres are parted.")
            homes = [replica.cluster.homes.get((queue_uid, shard)) for replica in keyspace.replicas.values()]
            return max(filter(None, homes), key=lambda home: (home.taken_ms, home.datacenter), default=None)

        return await self._link.call("home_everywhere", (queue_uid, shard), read)

    async def lead(self, name, holder, ttl_ms):
        def to_change(_):
            return Replica.put_leader, name, *self._link.replica.cluster.leaders[name]

        return await self._decide("lead", (name, holder, ttl_ms), to_change)

    async def take_home(self, queue_uid, shard, known):
        return await self._decide("take_home", (queue_uid, shard, known), lambda home: (Replica.put_home, home))

    async def _decide(self, name: str, args: tuple, to_change):
        """A conditional write. If it succeeds, the other data centres get its effect."""
        replica = self._link.replica

        def decide():
            if result := finish(replica.coordinate(replica.datacenter, name, *args)):
                self._link.keyspace.replicate(replica, *to_change(result))
            return result

        return await self._link.call(name, args, decide)
