"""A send that is repeated through another node of a cluster takes effect once, and is never lost."""

import asyncio
import random
from contextlib import suppress
from types import SimpleNamespace
from unittest import mock

import pytest

from cqs.cache.memory.sends import SendRecords
from cqs.coherence.paths import read_ahead
from cqs.coherence.retention.expiry import REASON
from cqs.coherence.retries.replaced_copies import ENDED_MS, GONE_MS
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.dead_letter_reason import Failure
from cqs.model.invocation import WINDOW_MS, Invocation
from cqs.model.message import Attribute
from cqs.model.sharding.shard import shard_of
from cqs.service import queues
from cqs.service.receive import ReceiveRequest, receive
from cqs.service.send import MessageInput, send, send_batch
from tests.support.cluster import Town
from tests.support.engine import BODY_BUDGET_BYTES, no_pause, sleeping

KEY = b"k" * 16


@pytest.fixture(params=[{}, {"cqs:pool": "true"}, {"cqs:shards": "4"}], ids=["standard", "pool", "shards"])
async def site(request):
    town = Town("x", "y")
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders", request.param)
    await town.pass_ms(3_000)
    for node in (a, b, a, b):
        for producer in "123":
            await node.send(queue, "warm", producer=producer)
        await town.pass_ms(1_000)
    assert len(await b.drain(queue)) == 12
    return SimpleNamespace(town=town, a=a, b=b, queue=queue)


async def attempt(site, number, body="m", **options):
    """Odd attempts go through node a, even ones through b, each as another producer."""
    site.town.clock.advance_ms(5)
    given = MessageInput(body, invocation=Invocation(KEY, number, number), **options)
    return await send((site.a if number % 2 else site.b).engine, site.queue, given, "sender", str(number))


async def stall(site, number, **options):
    """Starts an attempt that stops after its write to the store. Returns a function that lets it end."""
    append, stored, resumed = site.town.store.append, asyncio.Event(), asyncio.Event()

    async def slow(*args):
        await append(*args)
        stored.set()
        await resumed.wait()

    with mock.patch.object(site.town.store, "append", slow):
        task = asyncio.create_task(attempt(site, number, **options))
        await stored.wait()

    def resume():
        resumed.set()
        return task

    return resume


async def leave_orphan(site, **options):
    """Leaves what a node leaves that is killed between the store and the cache."""
    with mock.patch.object(site.a.engine.coherence.updates, "put", side_effect=EOFError), pytest.raises(EOFError):
        await attempt(site, 1, **options)


def forget(site, names):
    for name in names:
        site.town.servers[name]._sends = SendRecords(BODY_BUDGET_BYTES)


async def refill(site):
    for shard in site.queue.list_shards():
        await site.b.engine.cache.drop(shard_of(shard))
        site.b.engine.coherence.filler.start(shard)
    await site.b.engine.background.drain()


async def count_delivered(site):
    count = sum([len(await site.b.drain(site.queue)) for _ in range(4)])
    assert not await site.b.stored(site.queue)
    return count


async def test_retry_after_the_delete_gets_the_first_id_without_the_store(site):
    first = await attempt(site, 1)
    assert await count_delivered(site) == 1
    for name in ("append", "read", "describe"):
        site.town.store.fail(name, AssertionError())
    second = await attempt(site, 2)
    assert (second.message_id, second.md5_of_body, second.origin) == (first.message_id, first.md5_of_body, 1)


@pytest.mark.parametrize("size", [1, 100_000])
async def test_first_attempt_and_its_receive_make_no_further_call(site, size):
    for server in site.town.servers.values():
        server.fail("record_sends", AssertionError())
    await attempt(site, 1, "m" * size)
    assert await count_delivered(site) == 1


async def test_retry_of_a_batch_stores_only_what_is_missing(site):
    first, second = ([MessageInput("m", invocation=Invocation(KEY, n).for_entry(i)) for i in range(3)] for n in (1, 2))
    (stored,) = await send_batch(site.a.engine, site.queue, first[1:2], "sender")
    assert (await send_batch(site.b.engine, site.queue, second, "sender"))[1] == stored
    assert await count_delivered(site) == 3


async def test_slow_first_attempt_is_discarded(site):
    resume = await stall(site, 1)
    second = await attempt(site, 2)
    assert await site.b.drain(site.queue) == ["m"]
    await resume()
    assert (await attempt(site, 3)).message_id == second.message_id
    assert await count_delivered(site) == 0


@pytest.mark.parametrize("order", [1, -1])
async def test_first_attempt_may_begin_while_its_retry_is_under_way(site, order):
    for resume in [await stall(site, 2), await stall(site, 1)][::order]:
        site.town.clock.advance_ms(1)
        await resume()
    assert await count_delivered(site) == 1


@pytest.mark.parametrize("failures", [0, 1])
async def test_retry_withdraws_its_copy_if_the_first_ends_meanwhile(site, failures):
    first, second = await stall(site, 1), await stall(site, 2)
    site.town.store.fail("delete", StoreUnavailable("down"), times=failures)
    assert (await first()).message_id == (await second()).message_id
    await refill(site)
    assert await count_delivered(site) == 1


@pytest.mark.parametrize(("lost", "count"), [("", 1), ("x", 1), ("y", 1), ("xy", 2)])
async def test_orphan_that_a_fill_finds_is_discarded_while_any_server_remembers(site, lost, count):
    await leave_orphan(site)
    await attempt(site, 2)
    forget(site, lost)
    await refill(site)
    assert await count_delivered(site) == count


async def test_orphan_that_the_sweep_finds_is_not_popped(site):
    await leave_orphan(site)
    await attempt(site, 2)
    assert await site.b.drain(site.queue) == ["m"]
    await sleeping(site.a.engine, no_pause, site.a.engine.coherence.sweep.run_pass())
    assert not await receive(site.b.engine, site.queue, ReceiveRequest(10, wait_ms=0, is_pop=True), lambda: True)
    assert not await site.b.stored(site.queue)


async def test_delayed_orphan_is_searched_for_as_soon_as_its_node_has_gone(site):
    search = site.b.engine.coherence.replaced_copies
    await site.town.pass_ms(GONE_MS)
    await leave_orphan(site, delay_ms=900_000)
    second = await attempt(site, 2, delay_ms=900_000)
    await search.step()
    await site.town.kill("a")
    await search.step()
    assert [one.message_id for one in await site.b.stored(site.queue)] == [second.message_id]


@pytest.mark.parametrize("is_recorded", [False, True], ids=["at admission", "by the store"])
async def test_retry_after_a_refusal_costs_the_store_only_its_write(site, is_recorded):
    await site.town.pass_ms(GONE_MS)
    if is_recorded:
        site.town.store.fail("append", StoreUnavailable("behind"))
        with pytest.raises(StoreUnavailable):
            await attempt(site, 1)
    await attempt(site, 2)
    site.town.clock.advance_ms(ENDED_MS)
    with mock.patch.object(site.b.engine.coherence.replaced_copies, "store") as store:
        assert await site.b.engine.coherence.replaced_copies.step()
    assert not store.mock_calls


@pytest.mark.parametrize("first", ["slow", "in doubt"])
async def test_replaced_copy_does_not_outlast_its_record_in_a_backlog(site, first):
    await site.town.pass_ms(GONE_MS)
    if first == "slow":
        resume = await stall(site, 1)
        second = await attempt(site, 2)
        await resume()
    else:
        site.town.store.fail("append", OutcomeUnknown("timeout"), is_done=True)
        with pytest.raises(OutcomeUnknown):
            await attempt(site, 1)
        second = await attempt(site, 2)
    await site.town.pass_ms(ENDED_MS)
    await site.b.engine.coherence.replaced_copies.step()
    forget(site, "xy")
    assert [one.message_id for one in await site.b.stored(site.queue)] == [second.message_id]
    assert await count_delivered(site) == 1


async def test_orphan_that_expires_unseen_is_no_second_dead_letter(site):
    dead = await site.b.create("dead")
    await leave_orphan(site)
    second = await attempt(site, 2)
    for shard in site.queue.list_shards():
        addresses = [one.address async for page in site.town.store.scan(shard) for one in page]
        await site.b.engine.coherence.dead_letters.move_stored(shard, dead, dict.fromkeys(addresses, Failure(REASON)))
    assert [one.message_id for one in await site.b.stored(dead)] == [second.message_id]
    assert not await site.b.stored(site.queue)


@pytest.mark.parametrize("site", [{"cqs:pool": "true"}], indirect=True)
@pytest.mark.parametrize("is_put", [True, False])
async def test_retry_with_a_key_is_not_stored_if_the_first_is_consumed_while_it_asks_for_the_key(site, is_put):
    keyed, pools = {"attributes": (Attribute("cqs.key", "String", b"k"),)}, site.b.engine.coherence.pools
    reserve = pools.reserve_keys

    async def consume_and_reserve(*args):
        pools.reserve_keys = reserve
        await (resume() if is_put else refill(site))
        assert await site.b.drain(site.queue) == ["m"]
        return await reserve(*args)

    resume = await (stall(site, 1, **keyed) if is_put else leave_orphan(site, **keyed))
    pools.reserve_keys = consume_and_reserve
    assert (await attempt(site, 2, **keyed)).origin == 1
    assert await count_delivered(site) == 0
    await send(site.b.engine, site.queue, MessageInput("next", **keyed), "sender")
    assert await site.b.drain(site.queue) == ["next"]


async def test_orphan_that_was_delivered_answers_the_retry(site):
    await leave_orphan(site)
    await refill(site)
    assert await count_delivered(site) == 1
    await attempt(site, 2)
    assert await count_delivered(site) == 0


async def test_orphan_is_discarded_in_fallback(site):
    await leave_orphan(site)
    await attempt(site, 2)
    with mock.patch.object(site.b.engine.coherence.filler, "start"):
        for shard in site.queue.list_shards():
            await site.b.engine.cache.drop(shard_of(shard))
        assert await count_delivered(site) == 1


@pytest.mark.parametrize("server", "xy")
async def test_retry_is_recognized_while_a_server_is_down(site, server):
    site.town.servers[server].cut()
    first = await site.town.wait_for(attempt(site, 1), is_working=False)
    assert (await attempt(site, 2)).message_id == first.message_id


async def test_orphan_stays_if_the_retry_fails(site):
    await leave_orphan(site)
    site.town.store.fail("append", StoreUnavailable("down"))
    with pytest.raises(StoreUnavailable):
        await attempt(site, 2)
    await refill(site)
    assert await count_delivered(site) == 1


@pytest.mark.parametrize("is_done", [False, True])
async def test_retry_of_a_write_in_doubt_is_delivered_once(site, is_done):
    site.town.store.fail("append", OutcomeUnknown("timeout"), is_done=is_done)
    with pytest.raises(OutcomeUnknown):
        await attempt(site, 1)
    await attempt(site, 2)
    await site.a.repair()
    assert await count_delivered(site) == 1


@pytest.mark.parametrize("first", ["slow", "in doubt and delivered", "in doubt"])
async def test_retry_in_doubt_yields_to_a_first_attempt_that_is_stored_meanwhile(site, first):
    store, delivered = site.town.store, 0
    if first == "slow":
        resume = await stall(site, 1)
    else:
        store.fail("append", OutcomeUnknown("timeout"), is_done=True)
        with pytest.raises(OutcomeUnknown):
            await attempt(site, 1)
    append = store.append

    async def time_out(*args):
        nonlocal delivered
        if first == "slow":
            await resume()
        elif first == "in doubt and delivered":
            await site.a.repair()
            delivered = await count_delivered(site)
        await append(*args)
        raise OutcomeUnknown("timeout")

    with mock.patch.object(store, "append", time_out), pytest.raises(OutcomeUnknown):
        await attempt(site, 2)
    await attempt(site, 3)
    await site.a.repair()
    await site.b.repair()
    assert delivered + await sleeping(site.b.engine, no_pause, count_delivered(site)) == 1


@pytest.mark.parametrize("order", [1, -1], ids=["earlier first", "later first"])
@pytest.mark.parametrize("applied", [(True, True), (True, False), (False, True)])
@pytest.mark.parametrize("numbers", [(1, 2), (2, 3)])
async def test_attempts_that_all_end_in_doubt_are_delivered_once(site, numbers, applied, order):
    for number, is_done in zip(numbers, applied, strict=True):
        site.town.store.fail("append", OutcomeUnknown("timeout"), is_done=is_done)
        with pytest.raises(OutcomeUnknown):
            await attempt(site, number)
    delivered = []
    for number in numbers[::order]:
        await (site.a if number % 2 else site.b).repair()
        for _ in range(4):
            delivered += await sleeping(site.b.engine, no_pause, site.b.drain(site.queue))
    assert delivered == ["m"] and not await site.b.stored(site.queue)


@pytest.mark.parametrize("numbers", [(1, 1, 2), (2, 1), (2, 2), (2, 1, 3), (1,) * 20 + (2,)])
async def test_calls_with_a_constant_id_are_all_delivered(site, numbers):
    for number in numbers:
        await attempt(site, number)
    await refill(site)
    assert await count_delivered(site) == len(numbers)


async def test_retry_of_a_failed_call_is_not_answered_from_an_earlier_call(site):
    await attempt(site, 1)
    site.town.store.fail("append", StoreUnavailable("down"))
    with pytest.raises(StoreUnavailable):
        await attempt(site, 1)
    await attempt(site, 2)
    assert await count_delivered(site) == 2


async def test_retry_after_the_window_is_stored(site):
    await attempt(site, 1)
    site.town.clock.advance_ms(WINDOW_MS)
    await site.town.pass_ms(3_000)
    await attempt(site, 2)
    assert len(await site.b.stored(site.queue)) == 2


async def test_retry_is_not_answered_with_a_message_that_expires(site):
    site.queue = await site.a.create("brief", site.queue.tags, known_to=[site.b], retention_ms=60_000)
    await attempt(site, 1)
    site.town.clock.advance_ms(56_000)
    await site.town.pass_ms(3_000)
    second = await attempt(site, 2)
    await site.town.pass_ms(2_000)
    assert (await attempt(site, 3)).message_id == second.message_id
    assert await site.b.drain(site.queue) == ["m"]


async def test_retry_after_a_purge_is_stored(site):
    await attempt(site, 1)
    await site.town.wait_for(queues.purge(site.a.engine, site.queue))
    site.queue = site.b.engine.registry.of_uid(site.queue.uid)
    await attempt(site, 2)
    assert await count_delivered(site) == 1


@pytest.mark.parametrize("doubt_share", [0, 0.6])
@pytest.mark.parametrize("is_forgetful", [False, True])
async def test_any_interleaving_keeps_one_copy(site, is_forgetful, doubt_share):
    """Three attempts race with receives. One copy stays, and more only if records are lost. Unless writes end in doubt,
    it is the one that the last attempt names."""
    rng, store = random.Random(1), site.town.store

    async def pause(_=0, most=12):
        for _ in range(rng.randrange(most)):
            await asyncio.sleep(0)
        if is_forgetful and rng.random() < 0.1:
            forget(site, rng.choice("xy"))

    def delay(call, most):
        async def delayed(*args):
            await pause(most=most)
            result = await call(*args)
            await pause(most=most)
            return result

        return delayed

    async def append_in_doubt(*args):
        await append(*args)
        if doubt_share and rng.random() < doubt_share:
            raise OutcomeUnknown("timeout")

    async def try_attempt(number):
        with suppress(OutcomeUnknown):
            return (await attempt(site, number)).message_id

    append, store.append, store.delete = delay(store.append, 50), append_in_doubt, delay(store.delete, 50)
    for server in site.town.servers.values():
        server.record_sends, server.put = delay(server.record_sends, 12), delay(server.put, 12)

    async def read_all():
        for shard in site.queue.list_shards():
            addresses = [one.address async for page in store.scan(shard) for one in page]
            await site.b.engine.coherence.retries.filter_needed(shard, [], await store.read(shard, addresses))

    async def race():
        tasks = []
        for number in (1, 2, 3):
            tasks.append(asyncio.create_task(try_attempt(number)))
            for _ in range(5):
                await asyncio.sleep(0)
        await asyncio.gather(*tasks, delay(read_all, 150)())
        await read_all()
        return tasks[-1].result()

    for _ in range(15 if is_forgetful else 60):
        forget(site, "xy")
        answered = await sleeping(site.b.engine, pause, race())
        stored = [one.message_id for one in await site.b.stored(site.queue)]
        assert stored and (is_forgetful or (len(stored) == 1 if doubt_share else stored == [answered]))
        for node in (site.a, site.b) if doubt_share else ():
            await sleeping(node.engine, pause, node.repair())
        await sleeping(site.b.engine, pause, count_delivered(site))


@pytest.mark.parametrize("age_ms", [0, WINDOW_MS + 1_000])
async def test_reading_ahead_leaves_a_replaced_copy_to_its_receive(site, age_ms):
    await leave_orphan(site)
    await attempt(site, 2)
    await site.town.pass_ms(age_ms)
    await refill(site)
    with mock.patch.object(read_ahead, "GAP", 0):
        for shard in site.queue.list_shards():
            await site.b.engine.coherence.read_path.read_ahead._run_round(shard)
    assert await count_delivered(site) == 1


async def test_retry_is_answered_with_a_copy_that_was_read_ahead(site):
    await leave_orphan(site)
    await refill(site)
    with mock.patch.object(read_ahead, "GAP", 0):
        for shard in site.queue.list_shards():
            await site.b.engine.coherence.read_path.read_ahead._run_round(shard)
    await attempt(site, 2)
    assert await count_delivered(site) == 1


async def test_retries_that_one_node_reads_together_do_not_wait_for_themselves(site):
    """A node that was held up finds all attempts at a call in its sockets."""
    pauses = []

    async def pause(seconds):
        pauses.append(seconds)
        for _ in range(50):
            await asyncio.sleep(0)

    async def race():
        inputs = [MessageInput("m", invocation=Invocation(KEY, number)) for number in (2, 3)]
        return await asyncio.gather(*(send(site.b.engine, site.queue, given, "sender", "1") for given in inputs))

    second, third = await sleeping(site.b.engine, pause, race())
    assert [one.message_id for one in await site.b.stored(site.queue)] == [second.message_id] == [third.message_id]
    assert len(pauses) <= 1
