"""Changes and deletions of queues by one node take effect on all others; an unreadable record stops no node."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from cqs.cache.interface import Residency
from cqs.cluster.leadership import LEASE_MS
from cqs.coherence.queues.cluster_registry import LOOKUPS_BURST, SYNC_MS
from cqs.errors import (
    CacheUnavailable,
    OutcomeUnknown,
    QueueDoesNotExist,
    ServiceUnavailable,
    StoreUnavailable,
)
from cqs.model.limits import PURGE_WAIT_MS
from cqs.model.queue import Queue, QueueName, Redrive
from cqs.model.sharding.shard import shard_of
from cqs.node import heartbeat
from cqs.service import queues, tags
from cqs.service.engine import Engine
from cqs.service.receive import ReceiveRequest, receive
from cqs.service.send import MessageInput, send_batch
from cqs.store.interface import Unreadable
from tests.support.cluster import PLACE, Town, two_nodes, waits_for_marks
from tests.support.engine import ACCOUNT, make_bench, sleeping
from tests.support.waiting import yield_until

ORDERS = QueueName(ACCOUNT, "orders")


async def test_a_queue_works_through_another_node_at_once() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    await a.create("orders")

    found = await b.engine.coherence.registry_sync.find(ORDERS)
    await b.send(found, "one")

    assert await a.bodies(found) == ["one"]


async def test_looking_up_unknown_names_is_bounded_and_news_still_come() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    for number in range(LOOKUPS_BURST):
        with pytest.raises(QueueDoesNotExist):
            await b.engine.coherence.registry_sync.find(QueueName(ACCOUNT, f"none-{number}"))
    await a.create("orders")
    town.store.fail("find", StoreUnavailable("asked too often"))

    with pytest.raises(QueueDoesNotExist):
        await b.engine.coherence.registry_sync.find(ORDERS)
    with pytest.raises(StoreUnavailable):
        await town.beat("b")
    await town.beat("b")
    assert await b.engine.coherence.registry_sync.find(ORDERS)


async def test_a_node_that_is_alone_never_asks_the_store_for_a_name() -> None:
    bench = await make_bench()
    bench.store.fail("find", StoreUnavailable("asked"))

    with pytest.raises(QueueDoesNotExist):
        await bench.engine.coherence.registry_sync.find(ORDERS)


async def test_changes_tags_and_deletion_are_heard_at_the_next_beat() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    await town.beat()

    changed = await queues.change_settings(a.engine, queue, {"visibility_ms": 5_000})
    await tags.tag(a.engine, changed, {"team": "blue"})
    await town.beat()

    known = b.engine.registry.find(ORDERS)
    assert (known.settings.visibility_ms, known.tags) == (5_000, {"team": "blue"})
    await queues.delete(a.engine, known)
    await town.beat()
    assert b.engine.registry.get(ORDERS) is None


async def test_what_a_node_knows_already_it_does_not_read_again() -> None:
    town = Town()
    a = await town.node("a")
    await a.create("orders")
    town.store.fail("find", StoreUnavailable("read again"))

    await town.beat()

    assert a.engine.registry.get(ORDERS) is not None


async def test_deletion_ends_the_long_polls_of_other_nodes() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    await town.beat()
    poll = asyncio.create_task(receive(b.engine, queue, ReceiveRequest(wait_ms=20_000), lambda: True))
    await yield_until(lambda: b.engine.waiters.count(queue.uid) == 1)

    await queues.delete(a.engine, queue)
    await town.beat()

    with pytest.raises(QueueDoesNotExist):
        await poll


async def test_a_send_to_what_another_node_purged_is_refused_and_works_when_repeated() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    await town.beat()
    await queues.purge(a.engine, queue)

    with pytest.raises(ServiceUnavailable):
        await b.send(queue, "one")
    await b.send(b.engine.registry.find(ORDERS), "one")

    assert await a.bodies(a.engine.registry.find(ORDERS)) == ["one"]


async def test_a_send_to_what_another_node_purged_is_refused_too_while_this_node_begins_to_fill_it() -> None:
    town, a, b, queue = await two_nodes()
    await queues.purge(a.engine, queue)
    await town.cache.begin_fill(shard_of(queue), queue.settings.retention_ms)

    with pytest.raises(ServiceUnavailable):
        await b.send(queue, "lost")


async def test_a_receive_does_not_revive_the_shard_that_another_node_purged() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    await town.beat()
    await queues.purge(a.engine, queue)

    await b.receive(queue)
    await b.engine.background.drain()

    assert (await town.cache.state(shard_of(queue))).residency is Residency.ABSENT
    assert b.engine.registry.find(ORDERS).generation == 1


@pytest.mark.parametrize("call", [queues.purge, queues.delete])
async def test_what_another_node_purged_or_deleted_is_not_received_though_the_store_still_has_it(
    call: Callable[[Engine, Queue], Awaitable[None]], monkeypatch: pytest.MonkeyPatch
) -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    monkeypatch.setattr(town.store, "_forget", lambda _: None)
    queue = await a.create("orders")
    await town.beat()
    await a.send(queue, "one")

    await call(a.engine, queue)

    assert await b.receive(queue) == []


async def test_a_send_to_what_another_node_deleted_is_refused() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    await town.beat()
    await queues.delete(a.engine, queue)

    with pytest.raises(QueueDoesNotExist):
        await b.send(queue, "one")


async def test_a_dead_letter_queue_of_another_node_is_known_at_once() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    dead = await a.create("dead")

    queue = await b.create("orders", redrive=Redrive(dead.arn, 3))

    assert queue.settings.redrive == Redrive(dead.arn, 3)


async def test_news_that_could_not_be_told_are_told_at_the_next_beat(monkeypatch: pytest.MonkeyPatch) -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    with monkeypatch.context() as patch:

        async def away(_: object) -> None:
            raise StoreUnavailable("away")

        patch.setattr(a.engine.cluster.coordination, "announce", away)
        await a.create("orders")
    await town.beat("a", "b")

    assert b.engine.registry.get(ORDERS) is not None
    assert a.engine.cluster.announcements.outbox == []


async def test_a_node_that_was_away_too_long_reads_everything(monkeypatch: pytest.MonkeyPatch) -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    gone = await a.create("gone")
    await town.beat()
    await queues.delete(a.engine, gone)
    await a.create("orders")

    await b.engine.coherence.registry_sync.reload()

    assert [queue.name for queue in b.engine.registry] == ["orders"]


async def test_create_does_not_answer_with_a_queue_that_another_node_has_just_deleted() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    await queues.delete(a.engine, await b.create("orders"))

    made = await b.create("orders")
    await town.beat()

    await a.send(made, "one")
    assert await b.bodies(b.engine.registry.find(ORDERS)) == ["one"]


@pytest.mark.parametrize(("call", "change"), [("save", queues.purge), ("drop", queues.delete)])
async def test_a_change_of_which_nothing_can_be_learnt_is_looked_at_by_all_nodes(
    call: str, change: Callable[[Engine, Queue], Awaitable[None]]
) -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    await town.beat()
    town.store.fail(call, OutcomeUnknown("lost answer"), is_done=True)
    town.store.fail("find", StoreUnavailable("away"), after=int(change is queues.purge))

    with pytest.raises(OutcomeUnknown):
        await change(a.engine, queue)
    await town.beat()

    assert a.engine.registry.get(ORDERS) == b.engine.registry.get(ORDERS) == await town.store.find(ORDERS)


async def test_delete_with_a_lost_answer_takes_no_more_messages() -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    bench.store.fail("drop", OutcomeUnknown("lost answer"), is_done=True)

    await queues.delete(bench.engine, queue)

    assert bench.engine.registry.get(queue.key) is None


async def test_delete_that_did_not_happen_is_told_as_unknown_and_the_queue_stays() -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    bench.store.fail("drop", OutcomeUnknown("lost call"))

    with pytest.raises(OutcomeUnknown):
        await queues.delete(bench.engine, queue)

    assert await bench.bodies(queue) == ["one"]


@pytest.mark.parametrize("end", [queues.delete, queues.purge])
async def test_calls_that_hold_a_queue_of_before_leave_no_shard_behind(
    end: Callable[[Engine, Queue], Awaitable[None]],
) -> None:
    bench = await make_bench()
    queue = await bench.create("orders")
    await bench.send(queue, "one")
    await end(bench.engine, queue)

    await bench.receive(queue)
    await bench.send(queue, "late")
    await bench.engine.background.drain()

    assert (await bench.cache.state(shard_of(queue))).residency is Residency.ABSENT


async def test_a_stored_message_is_never_told_as_not_written() -> None:
    town, a, b, queue = await two_nodes()
    await town.cache.drop(shard_of(queue))
    town.store.fail("find", StoreUnavailable("away"))

    with pytest.raises(OutcomeUnknown):
        await b.send(queue, "one")

    assert [message.body for message in await a.stored(queue)] == ["one"]


async def test_a_batch_that_is_stored_in_part_is_never_told_as_not_written(monkeypatch: pytest.MonkeyPatch) -> None:
    waits_for_marks(monkeypatch)
    town, a, b, queue = await two_nodes("orders.fifo")
    drafts = [MessageInput(body, group="g", dedup_id=body) for body in ("one", "two")]
    await send_batch(a.engine, queue, drafts[:1], "sender")
    town.store.fail("read", StoreUnavailable("away"))
    town.store.fail("describe", StoreUnavailable("away"))

    with pytest.raises(OutcomeUnknown):
        await send_batch(b.engine, queue, drafts, "sender")

    assert [message.body for message in await a.stored(queue)] == ["one", "two"]


async def test_send_past_the_cache_to_a_queue_that_another_node_has_just_purged_is_not_acknowledged() -> None:
    town, a, b, queue = await two_nodes()
    await queues.purge(a.engine, queue)
    town.cut(PLACE, "b", is_known=False)

    with pytest.raises(ServiceUnavailable, match="purged"):
        await b.send(queue, "new")
    await b.send(b.engine.registry.find(queue.key), "again")

    assert [message.body for message in await a.stored(a.engine.registry.find(queue.key))] == ["again"]


@pytest.mark.parametrize("failed_drops", [2, 3])
async def test_message_deleted_during_a_purge_that_could_not_drop_the_shard_does_not_return(failed_drops: int) -> None:
    town, a, b, queue = await two_nodes()
    town.cache.fail("drop", CacheUnavailable("lost"), times=failed_drops)
    again = []

    async def beat(_: int) -> None:
        await town.beat()

    async def delete_meanwhile(_: int) -> None:
        await b.send(queue, "one")
        (delivery,) = await b.receive(queue, visibility_ms=0)
        purged = a.engine.registry.find(ORDERS)
        await sleeping(a.engine, beat, a.engine.coherence.write_path.delete(purged, [delivery.received.address]))
        again.append(await b.bodies(queue))

    await sleeping(a.engine, delete_meanwhile, queues.purge(a.engine, queue))

    assert again == [[]]


async def test_purge_that_could_not_drop_the_shard_returns_when_all_nodes_have_heard_of_it() -> None:
    town, a, b, queue = await two_nodes()
    town.cache.fail("drop", CacheUnavailable("lost"), times=2)
    waited: list[int] = []

    async def pause(duration_ms: int) -> None:
        waited.append(duration_ms)
        await town.beat()

    await sleeping(a.engine, pause, queues.purge(a.engine, queue))
    await b.send(b.engine.registry.find(queue.key), "new")

    assert waited == [SYNC_MS]
    assert [message.body for message in await a.stored(a.engine.registry.find(queue.key))] == ["new"]


async def test_a_node_that_was_stopped_acknowledges_nothing_behind_a_purge_that_could_not_drop_the_shard() -> None:
    town, a, b, queue = await two_nodes()
    town.cache.fail("drop", CacheUnavailable("lost"), times=2)

    await town.wait_for(queues.purge(a.engine, queue), "a", is_working=False)
    with pytest.raises(ServiceUnavailable, match="purged"):
        await b.send(queue, "lost")
    await b.send(b.engine.registry.find(queue.key), "again")

    assert [message.body for message in await a.stored(a.engine.registry.find(queue.key))] == ["again"]


async def test_a_node_that_was_stopped_delivers_nothing_from_a_shard_that_a_purge_could_not_drop(monkeypatch):
    async def find_all(_, addresses):
        """As Cassandra, which keeps the rows of a purged queue for a while."""
        return set(addresses)

    town, a, b, queue = await two_nodes()
    monkeypatch.setattr(town.store, "filter_stored", find_all)
    await a.send(queue, "purged")
    town.cache.fail("drop", CacheUnavailable("lost"), times=2)

    await town.wait_for(queues.purge(a.engine, queue), "a", is_working=False)

    assert await b.bodies(queue) == []


async def test_news_of_it_stops_neither_other_news_nor_the_rest_of_the_beat() -> None:
    town, a, b, queue = await two_nodes()
    other = await a.create("other")
    await queues.change_settings(a.engine, queue, {"visibility_ms": 5_000})
    town.store.fail("find", Unreadable("The definition of Queue can't be read."), after=1)

    await heartbeat.step(b.engine)

    assert b.engine.registry.find(other.key) == other
    assert b.engine.registry.find(queue.key) == queue
    assert not b.engine.cluster.announcements.inbox


async def test_a_node_that_hears_of_it_goes_on_to_lead() -> None:
    town, a, b, queue = await two_nodes()
    town.store.fail("find", Unreadable("The definition of Queue can't be read."), times=1_000)
    await a.engine.coherence.registry_sync.announce_in_doubt(queue)

    for _ in range(3):
        town.clock.advance_ms(LEASE_MS)
        await heartbeat.step(b.engine)

    assert b.engine.cluster.leadership.is_held


@pytest.mark.parametrize("is_gone", [False, True])
async def test_a_node_that_was_away_keeps_what_it_knows_of_it_and_forgets_what_is_gone(
    monkeypatch: pytest.MonkeyPatch, is_gone: bool
) -> None:
    town, _, b, queue = await two_nodes()
    if is_gone:
        await town.store.drop(queue, town.clock.now_ms())
    else:
        town.store.fail("find", Unreadable("The definition of Queue can't be read."))
    monkeypatch.setattr(town.store, "queues", _none)

    await b.engine.coherence.registry_sync.reload()

    assert b.engine.registry.get(queue.key) == (None if is_gone else queue)


async def _none() -> list[Queue]:
    return []


async def test_a_node_that_has_missed_a_purge_does_not_take_it_for_its_own() -> None:
    town, a, b, queue = await two_nodes()
    await queues.purge(a.engine, queue)
    await a.send(a.engine.registry.find(ORDERS), "sent in between")
    town.clock.advance_ms(PURGE_WAIT_MS)

    await queues.purge(b.engine, queue)

    assert await a.stored(await town.store.find(ORDERS)) == []


@pytest.mark.parametrize(("call", "change"), [("save", queues.purge), ("drop", queues.delete)])
async def test_a_change_whose_node_dies_before_it_can_announce_it_reaches_the_others(
    call: str, change: Callable[[Engine, Queue], Awaitable[None]]
) -> None:
    town, a, b, queue = await two_nodes()
    town.store.fail(call, asyncio.CancelledError(), is_done=True)
    with pytest.raises(asyncio.CancelledError):
        await change(a.engine, queue)

    await town.kill("a")

    assert b.engine.registry.get(ORDERS) == await town.store.find(ORDERS) != queue


async def test_a_retry_is_no_duplicate_of_a_send_to_a_purged_generation() -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders.fifo", is_content_dedup=True)
    await town.beat()
    await queues.purge(a.engine, queue)

    for _ in range(2):
        with pytest.raises(ServiceUnavailable, match="purged"):
            await b.send_same(queue, "one")


async def test_a_slow_read_does_not_pass_a_deleted_queue_off_as_current(monkeypatch: pytest.MonkeyPatch) -> None:
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    await queues.delete(a.engine, queue)
    find = town.store.find

    async def find_beside_a_slow_read(key: QueueName) -> Queue | None:
        b.engine.registry.put(queue)
        return await find(key)

    monkeypatch.setattr(town.store, "find", find_beside_a_slow_read)

    assert await b.engine.coherence.registry_sync.read_current(queue.key) is None


async def test_creating_a_queue_that_only_another_node_knows_needs_no_conditional_write():
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    queue = await a.create("orders")
    town.store.fail("create", StoreUnavailable("The data centres are parted."))

    assert await b.create("orders") == queue
