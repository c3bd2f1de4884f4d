"""While a node is behind, a receive waits and is answered empty. With Redis, it reserves memory after its take."""

from contextlib import nullcontext
from unittest import mock

import pytest

from cqs.api.admission import Admission
from cqs.api.patience import PAUSE_S_MAX, PAUSE_S_MIN
from cqs.errors import OutcomeUnknown, StoreBehind, StoreUnavailable
from cqs.model.limits import MESSAGE_SIZE_MAX
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import Unreadable
from cqs.util.fair_semaphore import FairSemaphore
from tests.protocol.executor_site import Site, list_codes
from tests.protocol.stalling import stall
from tests.protocol.world import headers_of
from tests.support.cluster import two_nodes
from tests.support.waiting import eventually, yield_a_while

COMMAND = (b"X-CQS-Auto-Create", b"false")


@pytest.fixture
async def site(monkeypatch):
    """A node of a cluster, which sheds only when a test says so, and searches the store for any number of queues."""
    monkeypatch.setattr(FairSemaphore, "_keep_ticking", lambda _: None)
    made = Site()
    made.town, made.node, _, made.queue = await two_nodes()
    searches = made.node.engine.coherence.read_path.without_cache.searches
    monkeypatch.setattr(searches, "admit", lambda *_, **__: nullcontext(True))
    admission = Admission(answers_bytes_max=0, burst_s=0)
    made.answers = admission.answers
    yield made.serve(made.node, admission=admission)
    assert made.answers.free == made.answers.capacity


async def send_without_cached_bodies(site, queue, count):
    await site.node.send(queue, *map(str, range(count)))
    await site.town.cache.drop(shard_of(queue))
    await site.node.engine.coherence.filler.fill(queue)


@pytest.mark.parametrize("error", [StoreBehind, StoreUnavailable])
@pytest.mark.parametrize("wait_s", [0, 3])
@pytest.mark.parametrize("count", [1, 2], ids=["alone", "in a group"])
async def test_a_receive_waits_out_its_time_without_a_busy_loop(site, count, wait_s, error):
    clock, read_path = site.town.clock, site.node.engine.coherence.read_path
    began_s = clock.monotonic_s()

    with mock.patch.object(read_path, "take", side_effect=error("behind")) as take:
        calls = [site.offer("ReceiveMessage", "orders", WaitTimeSeconds=wait_s) for _ in range(count)]
        assert await list_codes(calls) == [""] * count

    assert all(not one.bodies and "behind" in headers_of(one.reply)["x-cqs-hint"] for one in calls)
    assert max(wait_s, PAUSE_S_MIN) <= clock.monotonic_s() - began_s <= count * (wait_s + PAUSE_S_MAX)
    assert take.call_count <= count * (2 + wait_s / PAUSE_S_MIN)
    assert site.dispatcher.admission.shed_count == count


async def test_a_long_poll_delivers_once_the_store_has_caught_up(site):
    await send_without_cached_bodies(site, site.queue, 1)
    site.town.store.fail("read", StoreBehind("behind"), times=2)

    call = site.offer("ReceiveMessage", "orders", WaitTimeSeconds=20, MessageSystemAttributeNames=["All"])
    await eventually(lambda: call.reply)

    assert [one["Attributes"]["ApproximateReceiveCount"] for one in call.output["Messages"]] == ["1"]
    assert site.dispatcher.admission.shed_count == 0


async def test_a_stopping_node_answers_after_one_pause(site):
    site.node.engine.waiters.end_all()

    with mock.patch.object(site.node.engine.coherence.read_path, "take", side_effect=StoreBehind("behind")) as take:
        assert await list_codes([site.offer("ReceiveMessage", "orders", WaitTimeSeconds=20)]) == [""]

    assert take.call_count == 1


@pytest.mark.parametrize(
    ("action", "headers", "error", "is_cut_off", "code"),
    [
        ("ReceiveMessage", [COMMAND], StoreBehind, False, "RequestThrottled"),
        ("ReceiveMessage", [], StoreUnavailable, True, "ServiceUnavailable"),
        ("PopMessages", [], OutcomeUnknown, False, "ServiceUnavailable"),
        ("ReceiveMessage", [], Unreadable, False, "ServiceUnavailable"),
    ],
    ids=["a command", "a node without its store", "a pop in doubt", "a damaged record"],
)
async def test_the_error_stays_where_an_empty_answer_would_mislead(site, action, headers, error, is_cut_off, code):
    site.node.engine.cluster.membership.is_cut_off = is_cut_off

    with mock.patch.object(site.node.engine.coherence.read_path, "take", side_effect=error("no")):
        assert await list_codes([site.offer(action, "orders", *headers)]) == [code]


@pytest.mark.parametrize("step", ["cache.take", "search"])
async def test_polls_that_wait_for_redis_or_search_the_store_hold_no_memory(site, step):
    slow = [await site.node.create(f"slow{number}") for number in range(20)]
    await site.node.send(site.queue, "tea")
    ids = {queue.storage_id for queue in slow}
    if step == "cache.take":
        opened, waiting = stall(site.town.cache, "take", lambda shard: shard.storage_id in ids)
    else:
        opened, waiting = stall(site.node.engine.coherence.read_path.without_cache.fallback, "_fill_page")
        for queue in slow:
            await site.town.cache.drop(shard_of(queue))
    polls = [site.offer("ReceiveMessage", queue.name, MaxNumberOfMessages=10) for queue in slow]
    await eventually(lambda: len(waiting) == len(slow))

    assert site.answers.free == site.answers.capacity
    await list_codes([healthy := site.offer("ReceiveMessage", "orders", MaxNumberOfMessages=10)])
    assert healthy.bodies == ["tea"]
    opened.set()
    assert await list_codes(polls) == [""] * len(slow)


@pytest.mark.parametrize(
    ("action", "is_cached"), [("ReceiveMessage", True), ("PopMessages", True), ("ReceiveMessage", False)]
)
async def test_bodies_are_read_only_while_the_largest_would_fit(site, action, is_cached):
    queues = [await site.node.create(f"large{number}") for number in range(9)]
    for queue in queues:
        await send_without_cached_bodies(site, queue, 10)
        if not is_cached:
            await site.town.cache.drop(shard_of(queue))
    await site.node.send(site.queue, "small")
    opened, reads = stall(site.town.store, "read")
    fitting = site.answers.capacity // (10 * MESSAGE_SIZE_MAX)

    with mock.patch.object(site.node.engine.coherence.filler, "start"):
        polls = [site.offer(action, queue.name, MaxNumberOfMessages=10) for queue in queues]
        await eventually(lambda: len(reads) + site.answers.waiting_count == len(queues))
        assert len(reads) == fitting
        await list_codes([small := site.offer("ReceiveMessage", "orders")])
        site.answers.tick()
        await yield_a_while()
        opened.set()
        await eventually(lambda: all(one.reply for one in polls))

    assert small.bodies == ["small"]
    assert sorted(len(one.bodies) for one in polls) == [0] * (len(queues) - fitting) + [10] * fitting
    for queue, poll in zip(queues, polls, strict=True):
        if not poll.bodies:
            assert [one.received.receive_count for one in await site.node.receive(queue, 10)] == [1] * 10
