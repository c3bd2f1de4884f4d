"""In a cluster the executor joins the calls of a queue, and each queue waits and fails by itself."""

import asyncio
from unittest import mock

import pytest

from cqs.errors import StoreBehind, StoreUnavailable
from cqs.store.interface import Wanted
from tests.protocol.executor_site import Site, list_codes
from tests.protocol.world import headers_of
from tests.support.cluster import two_nodes
from tests.support.waiting import yield_until


async def prepare_calls(site, node, queue):
    """Returns what offers two sends, two receives and two deletes."""
    for body in "abcd":
        await node.send(queue, body)
    held = [site.offer("ReceiveMessage", queue.name) for _ in range(2)]
    await list_codes(held)
    handles = [one.output["Messages"][0]["ReceiptHandle"] for one in held]
    return lambda *headers: [
        *(site.send(queue.name, "x", *headers) for _ in handles),
        *(site.offer("ReceiveMessage", queue.name, *headers) for _ in handles),
        *(site.offer("DeleteMessage", queue.name, *headers, ReceiptHandle=one) for one in handles),
    ]


@pytest.mark.parametrize("step", ["store.append", "store.delete", "cache.put", "cache.take", "cache.remove"])
async def test_a_queue_that_hangs_or_fails_affects_no_other(step):
    town, node, _, slow = await two_nodes()
    site, resumed = Site().serve(node), asyncio.Event()
    offers = [await prepare_calls(site, node, queue) for queue in (slow, await node.create("other"))]
    part, method = step.split(".")
    original = getattr(getattr(town, part), method)

    async def hang(target, *rest, **named):
        if target.storage_id == slow.storage_id:
            await resumed.wait()
            if part == "store":
                raise StoreUnavailable("timed out")
        return await original(target, *rest, **named)

    with mock.patch.object(getattr(town, part), method, hang):
        stuck, others = (offer() for offer in offers)

        assert await list_codes(others) == [""] * 6
        assert sum(one.reply is None for one in stuck) == 2
        resumed.set()
        assert list(filter(None, await list_codes(stuck))) == ["ServiceUnavailable"] * 2 * (part == "store")
    admission = site.dispatcher.admission
    assert (admission.calls.free, admission.answers.free) == (admission.calls.capacity, admission.answers.capacity)


async def test_a_client_that_asks_is_told_the_version_of_the_view():
    _, node, _, queue = await two_nodes()
    site, asking = Site().serve(node), (b"X-CQS-View", b"?")
    calls = (await prepare_calls(site, node, queue))(asking)
    dispatched, silent = site.offer("ListQueueTags", queue.name, asking), site.send(queue.name)

    await list_codes([*calls, dispatched, silent])

    assert {headers_of(one.reply)["x-cqs-view"] for one in calls} == {headers_of(dispatched.reply)["x-cqs-view"]}
    assert "x-cqs-view" not in headers_of(silent.reply)


async def test_without_the_cache_each_receive_takes_from_the_store_by_itself():
    town, node, _, queue = await two_nodes()
    site = Site().serve(node)
    await list_codes([site.send(queue.name, body) for body in "ab"])
    await town.lose_cache(queue)
    receives = [site.offer("ReceiveMessage", queue.name) for _ in range(2)]

    await list_codes(receives)

    assert sorted(one.bodies for one in receives) == [["a"], ["b"]]


async def test_a_lone_receive_asks_the_cache_of_an_empty_queue_once():
    town, node, _, queue = await two_nodes()

    with mock.patch.object(town.cache, "take", wraps=town.cache.take) as take:
        assert await list_codes([Site().serve(node).offer("ReceiveMessage", queue.name)]) == [""]

    assert take.call_count == 1


async def test_a_fifo_send_that_waits_for_its_id_holds_up_no_other():
    town, node, other, queue = await two_nodes("q.fifo", is_fifo=True)
    site, address = Site().serve(node), other.engine.addresses.next()
    await town.store.claim(queue, [Wanted("", "a", address)], 60_000)
    retry, *rest = (site.send(queue.name, one, MessageGroupId=one, MessageDeduplicationId=one) for one in "abc")

    await yield_until(lambda: all(one.reply for one in rest))

    assert retry.reply is None
    await town.store.release(queue, [address])
    assert await list_codes([retry, *rest]) == [""] * 3


async def test_concurrent_fifo_calls_share_their_requests_and_never_a_group():
    town, node, _, queue = await two_nodes("q.fifo", is_fifo=True, is_content_dedup=True)
    site = Site().serve(node)
    await list_codes([site.send(queue.name, "a1", MessageGroupId="a")])
    with mock.patch.object(town.cache, "put", wraps=town.cache.put) as put:
        await list_codes([site.send(queue.name, one, MessageGroupId=one[0]) for one in ("a2", "b1", "b2", "c1")])
    with mock.patch.object(town.store, "lease", wraps=town.store.lease) as lease:
        await list_codes(receives := [site.offer("ReceiveMessage", queue.name) for _ in range(4)])

    assert [one.bodies for one in receives] == [["a1"], ["b1"], ["c1"], []]
    assert (put.call_count, lease.call_count) == (1, 1)


async def test_a_message_that_is_taken_again_within_a_poll_is_delivered_once_with_its_last_lease():
    town, node, _, queue = await two_nodes("q.fifo", is_fifo=True, is_content_dedup=True)
    site, take, takes = Site().serve(node), town.cache.take, []
    await list_codes([site.send(queue.name, "a", MessageGroupId="a")])

    async def lose_the_first_lease(shard, request):
        takes.append(await take(shard, request))
        if len(takes) == 1:
            await town.cache.give_back(shard, [one.ticket for one in takes[0].received])
        return takes[-1]

    with mock.patch.object(town.cache, "take", lose_the_first_lease):
        await list_codes(receives := [site.offer("ReceiveMessage", queue.name) for _ in range(2)])

    assert [one.bodies for one in receives] == [[], ["a"]]
    handle = receives[1].output["Messages"][0]["ReceiptHandle"]
    assert await list_codes([site.offer("DeleteMessage", queue.name, ReceiptHandle=handle)]) == [""]


@pytest.mark.parametrize(("step", "refused"), [("append", slice(0, 2)), ("delete", slice(4, 6))])
async def test_sends_and_deletes_that_the_store_refuses_are_throttled_without_effect(step, refused):
    town, node, _, queue = await two_nodes()
    offer = await prepare_calls(Site().serve(node), node, queue)
    town.store.fail(step, StoreBehind("behind"))

    codes = await list_codes(offer())

    assert codes[refused] == list(filter(None, codes)) == ["RequestThrottled"] * 2
    assert "".join(one.body for one in await node.stored(queue)) == {"append": "cd", "delete": "abcdxx"}[step]
