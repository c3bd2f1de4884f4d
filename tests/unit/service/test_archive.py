"""A queue with an archive keeps each deleted message there, once, and its deletes keep their guarantees."""

import asyncio

import pytest
from structlog.testing import capture_logs

from cqs.coherence.paths import archive as archive_path
from cqs.config.queues import DeclaredQueue
from cqs.errors import (
    InvalidParameterValue,
    OutcomeUnknown,
    ReceiptHandleExpired,
    StoreUnavailable,
    UnsupportedOperation,
)
from cqs.model.message import Attribute
from cqs.model.queue import QueueName
from cqs.server.runtime.declared_queues import declare
from cqs.service import archive_rules, by_id, queues, tags
from cqs.service.delete import delete, delete_all, delete_batch
from cqs.service.pools import leases
from cqs.service.receive import ReceiveRequest, receive
from cqs.service.send import MessageInput, send_batch
from tests.support.archives import lose_archive
from tests.support.cluster import Town
from tests.support.engine import ACCOUNT, make_bench

TAG = "cqs:archive"
both_types = pytest.mark.parametrize("suffix", ["", ".fifo"])


async def make_pair(bench, suffix="", more=None, **changes):
    kept = await bench.create(f"kept{suffix}")
    return await bench.create(f"orders{suffix}", {TAG: kept.name, **(more or {})}, **changes), kept


async def hold(bench, queue, *bodies):
    """Sends and receives the messages, and returns their receipt handles."""
    await bench.send(queue, *bodies)
    return [one.handle for one in await bench.receive(queue)]


async def list_stored(bench, queue):
    return [message.body for message in await bench.stored(queue)]


async def two_nodes(suffix=""):
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    orders, kept = await make_pair(a, suffix)
    await town.beat()
    return town, a, b, orders, kept


@both_types
async def test_an_archived_message_keeps_its_id_and_content_and_is_dated_by_its_delete(suffix):
    bench = await make_bench()
    orders, kept = await make_pair(bench, suffix)
    given = MessageInput("one", (Attribute("a", "String", b"b"),), group="g", dedup_id="d" if suffix else None)
    await send_batch(bench.engine, orders, [given], "sender")
    bench.clock.advance_ms(60_000)
    (taken,) = await bench.receive(orders)

    await delete(bench.engine, orders, taken.handle)

    (message,) = [one.message for one in await bench.receive(kept)]
    assert (message.message_id, message.body, message.attributes, message.group) == (
        *(taken.message.message_id, "one", given.attributes, "g"),
    )
    assert (message.sent_ms, message.source_arn) == (bench.clock.now_ms(), orders.arn)
    assert await bench.stored(orders) == []
    ends = [one[:2] for one in bench.listener.heard if one[0] in ("deleted", "moved", "archived", "doubtful")]
    assert ends == [("deleted", orders.name), ("archived", kept.name)]


async def test_addresses_follow_the_deletes_and_a_fifo_batch_keeps_its_groups_order():
    bench = await make_bench()
    for suffix, order in (("", "cba"), (".fifo", "abc")):
        orders, kept = await make_pair(bench, suffix)
        assert await delete_batch(bench.engine, orders, (await hold(bench, orders, *"abc"))[::-1]) == [None] * 3
        assert await list_stored(bench, kept) == await bench.drain(kept) == list(order)


@both_types
async def test_repeated_and_concurrent_deletes_archive_once(suffix):
    bench = await make_bench()
    orders, kept = await make_pair(bench, suffix)
    (handle,) = await hold(bench, orders, "one")
    bench.store.slow("describe", "read", "move")

    async def delete_after(turns):
        for _ in range(turns):
            await asyncio.sleep(0)
        assert await delete_batch(bench.engine, orders, [handle, handle]) == [None, None]

    await asyncio.gather(*map(delete_after, range(0, 40, 3)))
    await delete(bench.engine, orders, handle)

    assert await list_stored(bench, kept) == ["one"]


async def test_an_expired_fifo_handle_archives_nothing():
    bench = await make_bench()
    orders, kept = await make_pair(bench, ".fifo")
    (handle,) = await hold(bench, orders, "one")
    bench.clock.advance_ms(31_000)

    with pytest.raises(ReceiptHandleExpired):
        await delete(bench.engine, orders, handle)
    assert await bench.stored(kept) == []


async def test_shards_pools_and_operators_archive_too():
    bench = await make_bench()
    sharded, kept = await make_pair(bench, more={"cqs:shards": "3"})
    pool = await bench.create("pool", {TAG: "kept", "cqs:pool": "true"})
    for number in range(12):
        await bench.send(sharded, f"s{number}", producer=str(number))
    await bench.send(pool, "completed", "by id", "resent", group="tenant")
    (job,) = await bench.receive(pool, 1)
    ids = {one.body: one.message_id for one in await bench.stored(pool)}

    drained = await bench.drain(sharded)
    done = leases.Change(receipt=bench.engine.receipts.read(job.handle, pool.uid), kind=leases.Kind.COMPLETE)
    assert await leases.change(bench.engine, pool, [done]) == [leases.Result.DONE]
    assert await by_id.change(bench.engine, pool, [ids["by id"]], by_id.Change.DELETE, "operator") == []
    await by_id.resend(bench.engine, pool, pool, ids["resent"], by_id.Edits(), "operator", is_original_deleted=True)
    await queues.purge(bench.engine, pool)

    assert len(drained) == 12
    assert await list_stored(bench, kept) == [*drained, "completed", "by id"]


async def test_large_messages_are_moved_in_parts():
    bench = await make_bench()
    orders, kept = await make_pair(bench)
    handles = [handle for _ in range(20) for handle in await hold(bench, orders, "x" * 2**20)]

    await delete_batch(bench.engine, orders, handles)

    assert [len(one[2]) for one in bench.listener.heard if one[0] == "archived"] == [16, 4]
    assert len(await bench.stored(kept)) == 20


async def test_a_failed_move_deletes_nothing_and_spares_the_other_queues_of_its_commit():
    bench = await make_bench()
    orders, kept = await make_pair(bench)
    plain = await bench.create("plain")
    parts = [(queue, await hold(bench, queue, "one")) for queue in (orders, plain)]
    bench.store.fail("move", error := StoreUnavailable("disk full"))

    assert await delete_all(bench.engine, parts) == [error, [None]]
    assert [await list_stored(bench, queue) for queue in (orders, kept, plain)] == [["one"], [], []]


async def test_a_move_with_an_unknown_outcome_is_finished():
    bench = await make_bench()
    orders, kept = await make_pair(bench)
    (handle,) = await hold(bench, orders, "one")
    bench.store.fail("move", OutcomeUnknown("timeout"), is_done=True)

    await delete(bench.engine, orders, handle)

    assert await bench.drain(kept) == ["one"]


async def test_a_delete_does_not_wait_for_a_hung_store(monkeypatch):
    bench = await make_bench()
    orders, kept = await make_pair(bench)
    (handle,) = await hold(bench, orders, "one")
    move, is_back = bench.store.move, asyncio.Event()

    async def hang(*given):
        await is_back.wait()
        return await move(*given)

    with monkeypatch.context() as patch:
        patch.setattr(bench.store, "move", hang)
        patch.setattr(archive_path, "WAIT_S", 0)
        with pytest.raises(OutcomeUnknown, match="Delete the message again"):
            await delete(bench.engine, orders, handle)
    assert await list_stored(bench, orders) == ["one"]
    is_back.set()
    await delete(bench.engine, orders, handle)
    assert await list_stored(bench, kept) == ["one"]


async def test_a_missing_archive_stops_no_delete_and_is_logged_once():
    bench = await make_bench()
    orders, kept = await make_pair(bench)
    await lose_archive(bench, kept)
    assert "archive of orders" in archive_rules.describe_missing(bench.engine)
    await bench.send(orders, "one", "two")

    with capture_logs() as logs:
        assert await bench.drain(orders) == ["one", "two"]

    assert [one["event"] for one in logs] == ["archive_missing"]
    kept = await bench.create("kept")
    await delete_batch(bench.engine, orders, await hold(bench, orders, "three"))
    assert await list_stored(bench, kept) == ["three"]
    assert not archive_rules.describe_missing(bench.engine)


async def test_an_archive_can_be_deleted_only_when_no_queue_uses_it():
    bench = await make_bench()
    orders, kept = await make_pair(bench)
    other = await bench.create("other", {TAG: "kept"})

    with pytest.raises(UnsupportedOperation, match="kept is the archive of orders"):
        await queues.delete(bench.engine, kept)
    await delete_batch(bench.engine, orders, await hold(bench, orders, "one"))
    assert await list_stored(bench, kept) == ["one"]
    await tags.untag(bench.engine, orders, [TAG])
    with pytest.raises(UnsupportedOperation, match="kept is the archive of other"):
        await queues.delete(bench.engine, kept)
    await queues.delete(bench.engine, other)
    await queues.delete(bench.engine, kept)


async def test_another_node_knows_at_once_whether_an_archive_is_in_use():
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    kept = await a.create("kept", known_to=[b])

    orders = await town.wait_for(a.create("orders", {TAG: "kept"}))
    with pytest.raises(UnsupportedOperation, match="archive of orders"):
        await queues.delete(b.engine, kept)
    await queues.delete(a.engine, orders)
    await queues.delete(b.engine, kept)


@pytest.mark.parametrize("name", ["orders", "kept"])
async def test_a_node_that_has_missed_a_purge_still_archives(name):
    town, a, b, _, _ = await two_nodes()
    stale = b.engine.registry.find(QueueName(ACCOUNT, "orders"))
    await town.wait_for(queues.purge(a.engine, a.engine.registry.find(QueueName(ACCOUNT, name))), "a")
    orders, kept = (a.engine.registry.find(QueueName(ACCOUNT, one)) for one in ("orders", "kept"))
    (handle,) = await hold(a, orders, "one")

    await town.wait_for(delete(b.engine, stale, handle))

    assert (await a.stored(orders), await list_stored(a, kept)) == ([], ["one"])


@both_types
async def test_a_message_that_is_archived_without_the_cache_is_not_delivered_again(suffix):
    town, a, b, orders, kept = await two_nodes(suffix)
    (handle,) = await hold(a, orders, "one")
    town.cut("cache", "a", is_known=False)

    await town.wait_for(delete(a.engine, orders, handle))

    await town.pass_ms(31_000)
    assert await town.wait_for(b.receive(orders)) == []
    assert await list_stored(b, kept) == ["one"]


@pytest.mark.parametrize(
    ("name", "given", "reason"),
    [
        ("orders", {TAG: "nowhere"}, "does not exist"),
        ("orders", {TAG: "orders"}, "its own archive"),
        ("orders", {TAG: "other.fifo"}, "must both be FIFO"),
        ("older", {TAG: "orders"}, "would form a cycle"),
        ("orders", {"cqs:delivery": "single"}, "single delivery has no archive"),
        ("single", {TAG: "kept"}, "single delivery has no archive"),
    ],
)
async def test_an_unfit_archive_is_refused(name, given, reason):
    bench = await make_bench()
    for one, own in [("older", {}), ("kept", {TAG: "older"}), ("orders", {TAG: "kept"}), ("other.fifo", {})]:
        await bench.create(one, own)
    await bench.create("single", {"cqs:delivery": "single"})
    queue = bench.engine.registry.find(QueueName(ACCOUNT, name))

    with pytest.raises(InvalidParameterValue, match=reason):
        await tags.tag(bench.engine, queue, given)
    assert bench.engine.registry.find(queue.key) == queue


async def test_a_pop_is_refused():
    bench = await make_bench()
    orders, _ = await make_pair(bench)
    await bench.send(orders, "one")

    with pytest.raises(UnsupportedOperation, match="keeps no popped message"):
        await receive(bench.engine, orders, ReceiveRequest(1, wait_ms=0, is_pop=True), lambda: True)
    assert await bench.bodies(orders) == ["one"]


async def test_an_archive_may_be_declared_after_its_source_and_is_no_dead_letter_queue():
    bench = await make_bench()
    registry = bench.engine.registry
    declared = [DeclaredQueue("orders", "file", ACCOUNT, tags={TAG: "kept"}), DeclaredQueue("kept", "file", ACCOUNT)]
    for _ in range(2):
        await declare(bench.engine, declared)
    kept, orders = registry.of_account(ACCOUNT)

    assert (registry.list_origins(kept), registry.sources(kept, "", 1), orders.version) == ([orders], [], 1)
    await tags.untag(bench.engine, orders, [TAG])
    assert not registry.is_archive(kept.key)
