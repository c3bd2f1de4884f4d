"""A slow store gets no more work: calls that need the same check share one request, and no check is left out."""

import asyncio
from unittest import mock

import pytest

from cqs.coherence.queues.cluster_registry import SYNC_MS
from cqs.coherence.state.dirty_marks import FRESH_S
from cqs.errors import StoreUnavailable
from cqs.service.delete import delete
from tests.support.cluster import PLACE, two_nodes, waits_for_marks
from tests.support.waiting import yield_a_while, yield_until

CALLS = 20
FRESH_MS = round(FRESH_S * 1_000)


def slow_down(backend, name):
    """Returns a mock that counts the calls of the method. Their answers come when all other tasks have had to wait."""
    call = getattr(backend, name)

    async def answer_late(*arguments):
        answer = await call(*arguments)
        await yield_a_while()
        return answer

    setattr(backend, name, spy := mock.AsyncMock(side_effect=answer_late))
    return spy


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
async def test_receives_share_one_read_of_late_marks_and_then_trust_the_cache(name):
    town, a, _, queue = await two_nodes(name)
    for number in range(CALLS):
        await a.send(queue, "one", group=str(number))
    town.clock.advance_ms(FRESH_MS)
    marks = slow_down(a.engine.cluster.coordination, "dirty_marks")
    checks = [slow_down(town.store, name) for name in ("filter_stored", "leases")]

    received = await asyncio.gather(*(a.receive(queue, 1) for _ in range(CALLS)))

    assert list(map(len, received)) == [1] * CALLS
    assert [spy.call_count for spy in (marks, *checks)] == [1, 0, 0]


@pytest.mark.parametrize("is_readable", [True, False])
async def test_a_shard_that_was_marked_while_the_marks_were_late_is_checked(monkeypatch, is_readable):
    waits_for_marks(monkeypatch)
    town, a, b, queue = await two_nodes()
    await a.send(queue, "deleted", "kept")
    (one,) = await a.receive(queue, 1, visibility_ms=0)
    town.cut(PLACE, "a")
    await delete(a.engine, queue, one.handle)
    town.clock.advance_ms(FRESH_MS)
    if not is_readable:
        monkeypatch.setattr(b.engine.cluster.coordination, "dirty_marks", mock.AsyncMock(side_effect=StoreUnavailable))

    assert await b.bodies(queue) == ["kept"]


async def test_sends_share_the_reads_of_their_queue_while_the_announcements_are_late():
    town, a, _, queue = await two_nodes()
    await a.send(queue, "first")
    town.clock.advance_ms(SYNC_MS)
    reads = slow_down(town.store, "find")

    await asyncio.gather(*(a.send(queue, "one") for _ in range(CALLS)))

    assert 1 <= reads.call_count <= 2, "the first send's, and one for all that came during it"
    assert len(await a.stored(queue)) == CALLS + 1


async def test_receives_share_the_reads_of_their_queue_while_the_announcements_are_late():
    town, a, _, queue = await two_nodes()
    await a.send(queue, *["one"] * (CALLS + 1))
    town.clock.advance_ms(SYNC_MS)
    reads, checks = slow_down(town.store, "find"), slow_down(town.store, "filter_stored")

    received = await asyncio.gather(*(a.receive(queue, 1) for _ in range(CALLS)))
    received.append(await a.receive(queue, 1))

    assert list(map(len, received)) == [1] * (CALLS + 1)
    assert 1 <= reads.call_count <= 2 and not checks.called


async def test_a_read_of_a_queue_is_not_shared_with_a_call_that_came_after_it_began():
    town, a, _, queue = await two_nodes()
    sync, reads = a.engine.coherence.registry_sync, slow_down(town.store, "find")
    early = asyncio.create_task(sync.is_current(queue))
    await yield_until(lambda: reads.called)

    await town.store.drop(queue, town.clock.now_ms())

    assert [await sync.is_current(queue), await early] == [False, True]


async def test_the_first_sends_to_a_queue_share_one_activity_mark():
    _, a, _, queue = await two_nodes()
    writes = slow_down(a.engine.cluster.coordination, "mark_active")

    await asyncio.gather(*(a.send(queue, "one") for _ in range(CALLS)))

    assert writes.call_count == 1
