"""A queue of several shards on real Redis servers: what its calls cost, who is woken, and what a failure moves."""

import asyncio
import random
from collections import Counter
from contextlib import ExitStack, contextmanager
from unittest import mock

import pytest
import redis
from msgspec.structs import replace

from cqs.cache.interface import TakeRequest
from cqs.cache.redis.cache import RedisCache
from cqs.cache.redis.scripts import NAMES, load
from cqs.cache.redis.server import RedisServer
from cqs.cache.routed import RoutedCache
from cqs.errors import CacheUnavailable
from cqs.model.sharding.server_list import ServerState
from cqs.model.sharding.shard import shard_of
from cqs.service import delete, revisibility, tags
from cqs.service.receive import ReceiveRequest, receive
from cqs.service.send import MessageInput, send_batch
from tests.support.cluster import Town
from tests.support.engine import PATIENCE_S, FailingCache, ended
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess
from tests.support.shards import HIGH_THROUGHPUT, key_on
from tests.support.waiting import until

pytestmark = needs("redis-server")


@pytest.fixture(scope="module")
def four():
    with ExitStack() as stack:
        yield [stack.enter_context(RedisProcess()) for _ in range(4)]


@pytest.fixture
def servers(four):
    for process in four:
        with redis.Redis(unix_socket_path=process.path) as admin:
            admin.flushall()
    return four


async def create(nodes, count, name="jobs", **settings):
    """All shards are filled, and no node has a hint."""
    queue = await nodes[0].create(name, known_to=nodes, tags={"cqs:shards": str(count)}, **settings)
    for shard in queue.list_readable():
        await nodes[0].engine.coherence.filler.fill_for_peek(shard)
    return queue


@contextmanager
def counting():
    """Lists the calls of the cache by name, and the scripts run as (server, name)."""
    calls, scripts, names = [], [], {load(name).sha: name for name in NAMES}

    def spy(owner, name, note):
        call = getattr(owner, name)
        return mock.patch.object(owner, name, lambda *args, **named: (note(*args), call(*args, **named))[1])

    with ExitStack() as stack:
        stack.enter_context(spy(RedisServer, "run", lambda at, one, *_: scripts.append((at.address, names[one.sha]))))
        for name in FailingCache.CALLS:
            owner = RoutedCache if hasattr(RoutedCache, name) else RedisCache
            stack.enter_context(spy(owner, name, lambda *_, name=name: calls.append(name)))
        yield calls, scripts


async def count(work):
    """The calls of the cache, and how many Redis commands they took."""
    with counting() as (calls, scripts):
        await work
    return calls, len(scripts)


async def test_concurrent_receives_share_no_message(servers):
    async with Town(servers[0]).running(2) as (a, b):
        queue = await create([a, b], 1)
        await send_batch(a.engine, queue, [MessageInput(body) for body in "abcde"], "sender")

        request = ReceiveRequest(2, wait_ms=0)
        answers = await asyncio.gather(*(receive(a.engine, queue, request, lambda: True) for _ in range(4)))

        assert ["".join(one.message.body for one in answer) for answer in answers] == ["ab", "cd", "e", ""]


@pytest.mark.parametrize("server_count", [1, 4])
@pytest.mark.parametrize("shards", [1, 4, 64])
async def test_a_send_makes_two_calls_at_worst_and_a_look_three(servers, shards, server_count):
    async with Town(*servers[:server_count]).running(2) as (a, b):
        queue, used = await create([a, b], shards), min(shards, server_count)
        first, last = key_on(0, shards), key_on(shards - 1, shards)

        assert await count(b.send(queue, "one", producer=first)) == (["state", "put"], 2)
        assert await count(b.send(queue, "two", producer=first)) == (["put"], 1)
        assert await count(b.receive(queue, 1)) == (["take"], 1)
        assert await count(b.receive(queue, 1)) == (["take"], 1)
        await a.send(queue, "three", producer=last)
        worst, empty = await count(b.receive(queue)), await count(b.receive(queue))

        assert worst == ((["take", "find_ready", "take"], 2 + used) if shards > 1 else (["take"], 1))
        assert empty == (["find_ready" if shards > 1 else "take"], used)
        assert (await a.cache.counts(shard_of(queue.with_shard(shards - 1)))).ready == 0


async def test_no_server_takes_over_35_percent_of_the_calls(servers):
    async with Town(*servers).running(2) as (a, b):
        queue, received = await create([a, b], 4), 0
        with counting() as (_, scripts):
            for start in range(0, 200, 20):
                await asyncio.gather(*(a.send(queue, "m", producer=f"p{start + n}") for n in range(20)))
                while found := await b.receive(queue, 1):
                    await delete.delete(b.engine, queue, found[0].handle)
                    received += 1

    shares = Counter(server for server, _ in scripts)
    assert (received, len(shares)) == (200, 4)
    assert max(shares.values()) <= 0.35 * len(scripts)


async def test_a_retried_receive_finds_its_attempt_on_any_server(servers):
    async with Town(*servers).running(2) as (a, b):
        queue = await create([a, b], 4, "jobs.fifo", **HIGH_THROUGHPUT)
        inputs = [MessageInput(str(n), group=key_on(n % 4, 4), dedup_id=str(n)) for n in range(4)]
        await send_batch(a.engine, queue, inputs, "sender")

        for attempt in "wxyz":
            request = ReceiveRequest(wait_ms=0, attempt_id=attempt)
            (one,), (again,) = [await receive(node.engine, queue, request, lambda: True) for node in (a, b)]
            assert one.handle == again.handle


async def test_a_long_poll_is_woken_by_a_send_to_any_shard_and_takes_with_one_call(servers):
    async with Town(*servers).running(2) as (a, b):
        queue = await create([a, b], 8)
        for shard in range(8):
            poll = await b.poll(queue)
            await until(b.engine.waiters.is_idle, PATIENCE_S, pause_s=0.001)

            with counting() as (calls, _):
                await a.send(queue, f"m{shard}", producer=key_on(shard, 8))
                assert await ended(poll) == [f"m{shard}"]
            assert (calls.count("take"), calls.count("find_ready")) == (1, 0)


@pytest.mark.parametrize("seed", range(2))
async def test_no_receive_sleeps_while_a_message_is_ready(servers, seed):
    rng = random.Random(seed)

    async def later(work):
        await asyncio.sleep(rng.choice([0, 0, 0.001, 0.002]))
        return await work

    async with Town(*servers).running(3) as nodes:
        queue = await create(nodes, 6)
        for _ in range(15):
            bodies = [str(n) for n in range(rng.randint(1, 5))]
            polls = [later(rng.choice(nodes).poll(queue)) for _ in bodies]
            sends = [later(rng.choice(nodes).send(queue, body, producer=str(rng.random()))) for body in bodies]

            started = await asyncio.gather(*polls, *sends)

            assert sorted(await ended(*started[: len(bodies)])) == bodies


async def test_a_receive_takes_from_the_shard_for_which_it_was_woken(servers):
    """The race is drawn in `cqs.cache.long_poll`."""
    async with Town(*servers).running(2) as (a, b):
        queue = await create([a, b], 2)
        first = await a.poll(queue)
        slow, may_look, may_take = b.server_of(queue.with_shard(1)).cache, asyncio.Event(), asyncio.Event()
        find_ready, take = slow.find_ready, a.cache.take
        slow.find_ready = lambda *args: hold(may_look, find_ready(*args))
        a.cache.take = lambda *args: hold(may_take, take(*args))
        second = asyncio.ensure_future(b.poll(queue))
        await until(lambda: b.engine.waiters.count(queue.uid), PATIENCE_S, pause_s=0.001)
        await b.cache.counts(shard_of(queue))
        a.engine.waiters.ready_shards.add(queue.with_shard(1))

        await a.send(queue, "m", producer=key_on(0, 2))
        await a.send(queue, "n", producer=key_on(1, 2))
        may_take.set()
        assert await ended(first) == ["m"]
        may_look.set()

        assert await ended(await second) == ["n"]


async def hold(event, work):
    await event.wait()
    return await work


async def test_an_unused_wake_up_is_passed_on_with_one_command(servers):
    async with Town(*servers).running(2) as (a, b):
        queue = await create([a, b], 64)
        leaving, staying = await a.poll(queue), await b.poll(queue)
        a.cache.take = mock.Mock(side_effect=lambda *_: asyncio.Event().wait())
        await a.send(queue, "one", producer=key_on(63, 64))
        await until(lambda: a.cache.take.called, PATIENCE_S, pause_s=0.001)

        with counting() as (_, scripts):
            leaving.cancel()
            assert await ended(staying) == ["one"]

    assert [name for _, name in scripts] == ["forward_wakeup", "take"]


@pytest.mark.parametrize("before", [1, 2])
async def test_receives_that_sleep_while_the_layout_grows_are_woken_by_the_new_shards(servers, before):
    async with Town(*servers).running(2) as (a, b):
        queue = await create([a, b], before)
        poll = await a.poll(queue)
        for shard in range(before, 4):
            await b.engine.coherence.filler.fill_for_peek(queue.with_shard(shard))
        await until(a.engine.waiters.is_idle, PATIENCE_S, pause_s=0.001)

        await tags.tag(a.engine, queue, {"cqs:shards": "4"})
        b.engine.registry.put(queue := a.engine.registry.get_newest(queue))
        await until(a.engine.waiters.is_idle, PATIENCE_S, pause_s=0.001)
        await b.send(queue, "one", producer=key_on(3, 4))

        assert await ended(poll) == ["one"]


async def test_delays_and_visibility_timeouts_end_on_every_shard(servers):
    async with Town(*servers).running(2) as (a, b):
        queue = await create([a, b], 8, delay_ms=5_000, visibility_ms=5_000)
        for shard in range(8):
            await a.send(queue, str(shard), producer=key_on(shard, 8))

        for _ in ("delay", "visibility timeout"):
            polls = [await b.poll(queue) for _ in range(8)]
            a.clock.advance_ms(5_000)
            await revisibility.step(a.engine)
            assert sorted(await ended(*polls)) == list("01234567")


async def test_a_dead_server_fails_over_only_its_shards_and_nothing_is_lost(servers):
    with RedisProcess() as doomed:
        async with Town(doomed, *servers[:3]).running(1) as (a,):
            queue, router = await create([a], 8), a.router
            shards, dead = list(map(shard_of, queue.list_readable())), router.list.servers[0]
            for shard in range(8):
                await a.send(queue, str(shard), producer=key_on(shard, 8))
            before = {shard: (router.locate(shard).name, await a.cache.state(shard)) for shard in shards}
            own = [shard for shard in shards if before[shard][0] == dead.name]
            nothing = TakeRequest(count_max=1, visibility_ms=1, retention_ms=1)
            received = await a.receive(queue)

            doomed.stop()
            assert set(own) <= set(await a.cache.find_ready(shards, nothing))
            router.use(router.list.revise([replace(dead, state=ServerState.OUT)]))
            for shard in own:
                with pytest.raises(CacheUnavailable, match="moving"):
                    await a.cache.state(shard)
            router.settle(router.list.revision)
            for shard in own:
                await a.engine.coherence.filler.fill_for_peek(queue.with_shard(shard.number))
            while found := await a.receive(queue):
                received += found

            after = {shard: (router.locate(shard).name, await a.cache.state(shard)) for shard in shards}
            assert [shard for shard in shards if after[shard] != before[shard]] == own
            assert (len(own), sorted(one.message.body for one in received)) == (2, list("01234567"))
