"""An engine on in-memory backends, a manual clock and a seeded random generator, for tests of the service.

bench = await make_bench()
queue = await bench.create("orders", visibility_ms=5_000)
await bench.send(queue, "one", "two")
bench.clock.advance_ms(5_000)
bench = await bench.restart()                              the cache is lost, the store is not
bench.store.fail("append", StoreUnavailable("disk full"))  the next append raises this
"""

import asyncio
import inspect
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any
from unittest import mock

from cqs.cache.interface import Counts
from cqs.cache.long_poll import Waiters
from cqs.cache.memory.cache import MemoryCache
from cqs.cache.wakeups import LocalWakeups, Wakeups
from cqs.cluster.cluster import Cluster, build_standalone
from cqs.coherence.datacenters.home_cache import HomeCache
from cqs.coherence.queues.local_waiters import LocalWaiters
from cqs.coherence.registry import Registry
from cqs.errors import CacheUnavailable
from cqs.model.ids import Addresses
from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.model.receipt import Receipts
from cqs.model.sharding.shard import shard_of
from cqs.node import bootstrap
from cqs.service import counts, queues
from cqs.service.delete import delete
from cqs.service.engine import Engine, Tuning
from cqs.service.receive import Delivery, ReceiveRequest, receive
from cqs.service.send import MessageInput, send_batch
from cqs.store.memory import MemoryStore
from cqs.store.scans import StoreScans
from cqs.telemetry.audit.intent import IntentLog
from cqs.testing.clock import ManualClock
from tests.support.cache_servers import WatchedCache
from tests.support.listener import RecordingListener

ACCOUNT = "000000000000"
PATIENCE_S = 90
"""A timeout that only a broken test reaches."""
WAIT_MS = 600_000
BODY_BUDGET_BYTES = 1_000_000


class Failing:
    """Makes the next calls of a backend's method fail, or makes otherwise atomic calls yield to other tasks."""

    def slow(self, *names: str) -> None:
        """Calls of these methods yield to other tasks before and after their work."""
        for name in names:
            setattr(self, name, _slowly(getattr(self, name)))

    def fail(self, name: str, error: BaseException, *, times: int = 1, is_done: bool = False, after: int = 0) -> None:
        """`after` calls of `name` succeed, then the next `times` calls raise `error`; with `is_done`, they do their
        work first."""
        call: Callable[..., Awaitable[object]] = getattr(self, name)
        left, good = times, after

        async def failing(*args: object, **named: object) -> object:
            nonlocal left, good
            if good or not left:
                good -= min(good, 1)
                return await call(*args, **named)
            left -= 1
            if is_done:
                await call(*args, **named)
            raise error

        setattr(self, name, failing)


def _slowly(call: Callable[..., Any]) -> Callable[..., object]:
    if inspect.isasyncgenfunction(call):

        async def scan_slowly(*args: object, **named: object) -> AsyncIterator[object]:
            await asyncio.sleep(0)
            async for page in call(*args, **named):
                await asyncio.sleep(0)
                yield page

        return scan_slowly

    async def slow(*args: object, **named: object) -> object:
        await asyncio.sleep(0)
        result = await call(*args, **named)
        await asyncio.sleep(0)
        return result

    return slow


async def _out_of_reach(*_: object, **__: object) -> object:
    raise CacheUnavailable("cut off by the test")


class FailingStore(Failing, MemoryStore):
    pass


class FailingCache(Failing, MemoryCache):
    """`cut` makes it unreachable, with its contents, until `mend`."""

    CALLS = ("state", "begin_fill", "fill", "put", "take", "hide", "fence", "give_back", "remove", "reveal", "redelay",
              "peek", "browse", "lookup", "counts", "survey", "drop", "vesting", "next_vesting_ms", "configure",
              "vesting_wait_ms", "reserve_keys", "postpone", "list_backlogs", "scan_zones", "find_ready",
              "begin_top_up", "filter_removed", "register_pop", "forget_takes", "adopt", "record_sends",
              "find_bodiless", "add_contents", "lock", "take_chosen")  # fmt: skip

    def cut(self) -> None:
        for name in self.CALLS:
            setattr(self, name, _out_of_reach)

    def mend(self) -> None:
        for name in self.CALLS:
            delattr(self, name)


@dataclass(frozen=True, slots=True)
class Bench:
    """An engine, and the parts that a test controls and inspects."""

    engine: Engine
    clock: ManualClock
    cache: FailingCache | WatchedCache
    store: FailingStore
    listener: RecordingListener
    seed: int

    @property
    def router(self):
        return self.engine.cluster.router

    def server_of(self, queue: Queue):
        return self.router.locate(shard_of(queue)).server

    async def create(
        self, name: str, tags: dict[str, str] | None = None, *, known_to: Iterable[Bench] = (), **changes: object
    ) -> Queue:
        """Creates a queue with these settings; a FIFO queue if the name ends in `.fifo`. `known_to`: nodes that know
        it without a heartbeat."""
        fifo: dict[str, object] = {"is_fifo": True} if name.endswith(".fifo") else {}
        queue = await queues.create(self.engine, QueueName(ACCOUNT, name), fifo | changes, tags or {})
        for node in known_to:
            node.engine.registry.put(queue)
        return queue

    async def activate(self, queue: Queue) -> Queue:
        """Gives an idle queue its shard, as its first send would."""
        await self.engine.coherence.idle.activate(queue)
        return queue

    def slow(self) -> None:
        """From now on the steps that create, change, fill and drop a queue yield to other tasks."""
        self.store.slow("create", "save", "drop", "append", "find")
        self.cache.slow("begin_fill", "fill", "put", "drop")

    async def send(self, queue: Queue, *bodies: str, group: str | None = None, producer: str = "") -> None:
        """Sends the bodies one by one, in this order."""
        for body in bodies:
            await self.send_batch(queue, body, group=group, producer=producer)

    async def send_batch(self, queue: Queue, *bodies: str, group: str | None = None, producer: str = "") -> None:
        """On a FIFO queue the bodies go to `group` (or "g"), each with a new deduplication id."""
        is_fifo, drafts = queue.settings.is_fifo, []
        for body in bodies:
            dedup_id = str(self.engine.rng.getrandbits(64)) if is_fifo else None
            drafts.append(MessageInput(body, group=group or "g" if is_fifo else group, dedup_id=dedup_id))
        await send_batch(self.engine, queue, drafts, "sender", producer)

    async def send_same(self, queue: Queue, body: str) -> None:
        """Sends to a FIFO queue with content-based deduplication."""
        await send_batch(self.engine, queue, [MessageInput(body, group="g")], "sender")

    async def receive(self, queue: Queue, count_max: int = 10, visibility_ms: int | None = None) -> list[Delivery]:
        """One short poll."""
        request = ReceiveRequest(count_max, visibility_ms, wait_ms=0)
        return await receive(self.engine, queue, request, lambda: True)

    async def bodies(self, queue: Queue) -> list[str]:
        """Receives up to ten messages, which are then in flight, and returns their bodies."""
        return [delivery.message.body for delivery in await self.receive(queue)]

    async def drain(self, queue: Queue) -> list[str]:
        """Receives and deletes until the queue is empty. Returns the bodies."""
        bodies: list[str] = []
        while deliveries := await self.receive(queue):
            for delivery in deliveries:
                bodies.append(delivery.message.body)
                await delete(self.engine, queue, delivery.handle)
        return bodies

    async def repair(self) -> None:
        """Repeats this node's unconfirmed cache updates until the cache confirms them. A server does this in a
        background loop."""
        async with asyncio.timeout(PATIENCE_S):
            while len(self.engine.coherence.dirty):
                await self.engine.coherence.repair.step()
                await asyncio.sleep(0)

    async def poll(self, queue: Queue) -> asyncio.Task[list[Delivery]]:
        """Starts a receive of one message that waits, and returns once it has looked for messages, or need not.
        Only for a node on Redis."""
        looked = self.cache.looked = asyncio.Event()
        request = ReceiveRequest(1, wait_ms=WAIT_MS)
        task = asyncio.create_task(receive(self.engine, queue, request, lambda: True))
        await asyncio.sleep(0)
        waiters = self.engine.waiters
        if not (waiters.is_idle() and waiters.is_known_empty(queue.uid, self.engine.clock.monotonic_s())):
            await asyncio.wait((task, asyncio.ensure_future(looked.wait())), return_when=asyncio.FIRST_COMPLETED)
        return task

    async def counts(self, queue: Queue) -> Counts:
        return await counts.count(self.engine, queue)

    async def stored(self, queue: Queue) -> list[Message]:
        """Returns all messages of the queue in the store."""
        messages = []
        for shard in queue.list_shards():
            addresses = [stored.address async for page in self.store.scan(shard) for stored in page]
            messages += await self.store.read(shard, addresses)
        return messages

    async def restart(self) -> Bench:
        """Returns a new engine on the same store and clock, with an empty cache that is filled as at a server's
        start."""
        return await make_bench(
            tuning=self.engine.tuning,
            store=self.store,
            clock=self.clock,
            seed=self.seed + 1,
            listener=self.listener,
            intent_log=self.engine.intent_log,
        )


async def ended(*polls: asyncio.Task[list[Delivery]]) -> list[str]:
    """Waits until all of these receives have ended and returns the bodies they got."""
    async with asyncio.timeout(PATIENCE_S):
        return [delivery.message.body for found in await asyncio.gather(*polls) for delivery in found]


async def first_of(*polls: asyncio.Task[list[Delivery]]) -> list[asyncio.Task[list[Delivery]]]:
    """Waits until one of these receives has ended and returns the others."""
    done, left = await asyncio.wait(polls, timeout=PATIENCE_S, return_when=asyncio.FIRST_COMPLETED)
    assert done
    return [poll for poll in polls if poll in left]


def before_scans(store, step):
    """Awaits `step()` at the beginning of each scan. Returns a list that gets the size of each scanned page."""
    scan, sizes = store.scan, []

    async def scanning(*arguments, **options):
        await step()
        async for page in scan(*arguments, **options):
            sizes.append(len(page))
            yield page

    store.scan = scanning
    return sizes


async def no_pause(_):
    """A pause in which nothing happens and no time passes."""


async def sleeping(engine, pause, work):
    """Awaits `work`, and calls `pause(ms)` instead of each sleep on the engine's clock. A pause may cancel the work by
    raising CancelledError."""

    async def sleep(duration_s):
        try:
            await pause(round(duration_s * 1_000))
        except asyncio.CancelledError:
            running.cancel()
            raise

    with mock.patch.object(engine.clock, "sleep", sleep):
        running = asyncio.ensure_future(work)
        return await running


async def run_loop(engine, name):
    """Runs the core's loop of this name."""
    (loop,) = [loop for loop in engine.coherence.build_loops() if loop.name == name]
    await loop.run()


async def make_bench(
    *,
    tuning: Tuning | None = None,
    store: FailingStore | None = None,
    clock: ManualClock | None = None,
    seed: int = 1,
    listener: RecordingListener | None = None,
    body_budget_bytes: int = BODY_BUDGET_BYTES,
    cache: FailingCache | WatchedCache | None = None,
    link: object = None,
    cluster: Cluster | None = None,
    scans: StoreScans | None = None,
    wakeups: Wakeups | None = None,
    is_started: bool = True,
    intent_log: IntentLog | None = None,
) -> Bench:
    """Builds an engine and, if `is_started`, fills its cache from the store. `cluster`: makes it one of several nodes
    that share a store and a cache. `link`: what the engine calls in place of `cache`."""
    clock = clock or ManualClock()
    rng = random.Random(seed)
    store = store or FailingStore(clock)
    cache = cache or FailingCache(clock, rng, body_budget_bytes)
    listener = listener or RecordingListener()
    link = link or cache
    await store.open()
    engine = Engine(
        clock=clock,
        rng=rng,
        addresses=Addresses(clock, rng),
        cache=link if cluster is None or cluster.homes is None else HomeCache(link, cluster.homes),
        store=store,
        registry=Registry(),
        waiters=Waiters(),
        receipts=Receipts(await store.secret()),
        listener=listener,
        intent_log=intent_log,
        tuning=tuning or Tuning(),
        cluster=cluster or build_standalone(clock),
        scans=scans or StoreScans(),
        wakeups=wakeups or LocalWakeups(),
    )
    if wakeups:
        wakeups.attach(LocalWaiters(engine.registry, engine.waiters))
    if is_started:
        await bootstrap.start(engine)
    return Bench(engine, clock, cache, store, listener, seed)


async def make_engine(**parts: object) -> Engine:
    """Like `make_bench`, but returns only the engine."""
    return (await make_bench(**parts)).engine  # type: ignore[arg-type]


def spy_on_commits(store, name):
    """A mock that gets the parts of each commit of a memory store, by "append" or "delete", alone or joined."""
    write = getattr(store, name)

    async def commit(parts):
        for part in parts:
            await write(*part)

    spy = mock.AsyncMock(wraps=commit)
    setattr(store, f"{name}_all", spy)
    setattr(store, name, lambda *part: spy([part]))
    return spy
