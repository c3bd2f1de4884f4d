"""A move task with a scope moves exactly its matches, in their order, and ends."""

from unittest.mock import AsyncMock

import msgspec
import pytest

from cqs.cache.interface import State
from cqs.coherence import sequence_order
from cqs.errors import StoreUnavailable
from cqs.model.message import Attribute
from cqs.model.message_filter import Filter
from cqs.service import peek
from cqs.service.engine import Tuning
from cqs.service.moves import tasks
from cqs.service.moves.runner import Mover
from cqs.service.tags import tag
from cqs.store.interface import Move, MoveStatus
from tests.support.archives import MINUTE_MS, archive_all, list_bodies, make_archived, put_away
from tests.support.engine import make_bench
from tests.support.moves import finish
from tests.support.shards import HIGH_THROUGHPUT
from tests.support.waiting import yield_until
from tests.unit.service.moves.dead_letters import carry_out, newest, running

both_types = pytest.mark.parametrize("name", ["billing", "billing.fifo"])


@pytest.fixture
async def bench():
    return await make_bench(tuning=Tuning(window_size=20), body_budget_bytes=0)


async def start(bench, archive, rate=0, **conditions):
    return await tasks.start(bench.engine, archive.arn, "", rate, wanted=Filter(**conditions))


@pytest.mark.parametrize(
    ("name", "tags"),
    [("billing", {}), ("billing.fifo", {}), ("billing", {"cqs:pool": "true"}), ("billing", {"cqs:shards": "3"})],
)
async def test_a_range_of_times_goes_back_with_its_groups_and_in_its_order(bench, name, tags):
    billing, archive = await make_archived(bench, name, **tags)
    await put_away(bench, billing, "a0", "b0")
    since_ms = bench.clock.now_ms()
    await put_away(bench, billing, "a1", "b1", "a2")
    await put_away(bench, billing, "a3")

    await start(bench, archive, since_ms=since_ms, until_ms=since_ms + MINUTE_MS)
    await carry_out(bench)

    task = newest(bench, archive)
    assert (task.status, task.moved, task.total) == (MoveStatus.COMPLETED, 3, 3)
    back, _ = await peek.collect(bench.engine, billing, [State.READY])
    assert [(one.message.body, one.message.group) for one in back] == [("a1", "a"), ("b1", "b"), ("a2", "a")]
    assert [body for body in await bench.drain(billing) if body[0] == "a"] == ["a1", "a2"]
    assert (await list_bodies(bench, archive))[:3] == ["a0", "b0", "a3"]


@both_types
async def test_matches_beyond_the_window_are_found_without_reading_the_others(bench, name, monkeypatch):
    billing, archive = await make_archived(bench, name)
    await put_away(bench, billing, *(f"a-early{n}" for n in range(60)))
    since_ms, wanted = bench.clock.now_ms(), [f"a{n}" for n in range(27)]
    await put_away(bench, billing, *wanted)
    await put_away(bench, billing, *(f"a-late{n}" for n in range(60)))
    within = Filter(since_ms=since_ms, until_ms=since_ms + MINUTE_MS)
    monkeypatch.setattr(bench.store, "read", read := AsyncMock(wraps=bench.store.read))

    page = await peek.peek(bench.engine, archive, State.READY, count_max=100, wanted=within, is_browsing=True)
    await tasks.start(bench.engine, archive.arn, "", 0, wanted=within)
    await carry_out(bench)

    addresses = [one for call in read.call_args_list if call.args[0].uid == archive.uid for one in call.args[1]]
    assert len(set(addresses)) == 27
    assert ([one.message.body for one in page.found], page.scanned, page.after) == (wanted, 27, None)
    assert await list_bodies(bench, billing) == wanted


@pytest.mark.parametrize(
    "conditions", [{"source": "billing"}, {"text": "RED"}, {"attribute": "k", "attribute_value": "v"}]
)
async def test_a_shared_archive_is_selected_by_source_text_or_attribute(bench, conditions):
    billing, archive = await make_archived(bench)
    other = await bench.create("other", {"cqs:archive": archive.name})
    await put_away(bench, other, "blue")
    await put_away(bench, billing, "red", attributes=(Attribute("k", "String", b"v"),))

    await start(bench, archive, **conditions)
    await carry_out(bench)

    assert [await list_bodies(bench, one) for one in (billing, other, archive)] == [["red"], [], ["blue"]]


@both_types
async def test_a_whole_archive_is_replayed_once_although_its_messages_come_back(bench, name):
    billing, archive = await make_archived(bench, name)
    await put_away(bench, billing, "a1", "a2", "b1")
    handle, replayed = await tasks.start(bench.engine, archive.arn, "", 1), []

    for _ in range(4):  # Each step begins anew, as after a restart.
        await Mover(bench.engine, handle).step()
        replayed += await list_bodies(bench, billing)
        await archive_all(bench, billing)
    await finish(bench.engine, handle)

    assert (replayed, newest(bench, archive).status) == (["a1", "a2", "b1"], MoveStatus.COMPLETED)
    assert newest(bench, archive).moved == 3


@pytest.mark.parametrize("waiting_max", [2, 20_000])
async def test_a_fifo_archive_is_replayed_by_sequence_if_the_addresses_disagree(bench, monkeypatch, waiting_max):
    monkeypatch.setattr(sequence_order, "WAITING_MAX", waiting_max)
    billing, archive = await make_archived(bench, "billing.fifo")
    bodies = [f"a{n}" for n in range(5)]
    await bench.send(billing, *bodies, group="a")
    addresses = reversed(bench.engine.addresses.take(len(bodies)))
    for one, address in zip(await bench.stored(billing), addresses, strict=True):
        moved = msgspec.structs.replace(one, address=address, source_arn=billing.arn)
        await bench.engine.coherence.transfer.move(billing, archive, [Move(one.address, moved)])

    await start(bench, archive)
    await carry_out(bench)

    assert await list_bodies(bench, billing) == bodies


@pytest.mark.parametrize(("text", "moved", "status"), [("x", ["bx"], "FAILED"), ("2", ["ax2"], "COMPLETED")])
async def test_only_a_match_in_flight_holds_back_its_group(bench, text, moved, status):
    billing, archive = await make_archived(bench, "billing.fifo")
    await put_away(bench, billing, "ax1", "ax2", "bx")
    await bench.receive(archive, 1)

    await start(bench, archive, text=text)
    await carry_out(bench)

    assert (await list_bodies(bench, billing), newest(bench, archive).status) == (moved, status)


async def test_a_step_that_fails_loses_no_match(bench):
    billing, archive = await make_archived(bench)
    await put_away(bench, billing, "a1", "a2")
    await start(bench, archive, text="a")
    bench.store.fail("move", StoreUnavailable())

    async with running(bench):
        await yield_until(lambda: bench.clock.advance_ms(100) or not bench.engine.moves.active())

    assert await list_bodies(bench, billing) == ["a1", "a2"]


async def test_a_task_that_was_stored_without_a_scope_moves_what_was_ready_at_its_start(bench):
    billing, archive = await make_archived(bench)
    await put_away(bench, billing, "a1", "b1")
    handle = await start(bench, archive)
    bench.engine.moves.put(msgspec.structs.replace(newest(bench, archive), scope=None, to_move=2))
    await put_away(bench, billing, "later")

    task = await finish(bench.engine, handle)

    assert (await list_bodies(bench, billing), task.status) == (["a1", "b1"], MoveStatus.COMPLETED)


async def test_a_replay_needs_the_right_to_send_to_the_queues_that_it_selects(bench):
    billing, archive = await make_archived(bench)
    other = await bench.create("other", {"cqs:archive": archive.name})

    assert tasks.list_permissions(bench.engine, archive, "")[2:] == [("SendMessage", billing), ("SendMessage", other)]
    assert tasks.list_permissions(bench.engine, archive, "", "other")[2:] == [("SendMessage", other)]


@both_types
async def test_the_shards_of_an_archive_are_replayed_in_one_order(bench, name):
    settings = HIGH_THROUGHPUT if name.endswith(".fifo") else {}
    archive = await bench.create(name.replace("billing", "archive"), {"cqs:shards": "3"}, **settings)
    billing = await bench.create(name, {"cqs:archive": archive.name})
    bodies = [f"{group}{n}" for n in range(2) for group in "abcdef"]
    for body in bodies:
        await put_away(bench, billing, body)
    assert len(archive.list_readable()) == 3

    await start(bench, archive)
    await carry_out(bench)

    assert (await list_bodies(bench, billing), newest(bench, archive).moved) == (bodies, len(bodies))


async def test_a_pool_gets_back_every_message_that_had_one_key(bench):
    billing, archive = await make_archived(bench, **{"cqs:pool": "true"})
    for body in ("a1", "a2"):
        await put_away(bench, billing, body, attributes=(Attribute("cqs.key", "String", b"k"),))

    await start(bench, archive)
    await carry_out(bench)

    assert await bench.drain(billing) == ["a1", "a2"]


@both_types
async def test_a_replay_ignores_the_archives_limits_and_goes_on_in_order_after_a_full_queue(bench, name):
    billing, archive = await make_archived(bench, name, **{"cqs:max-messages": "2"})
    await tag(bench.engine, archive, {"cqs:rate": "0.1", "cqs:concurrency": "1", "cqs:max-messages": "1"})
    for body in ("a1", "a2", "a3"):
        await put_away(bench, billing, body)
    until_ms, results = bench.clock.now_ms(), []

    for _ in range(2):
        await start(bench, archive, until_ms=until_ms)
        await carry_out(bench)
        results.append((newest(bench, archive).status, await list_bodies(bench, billing)))
        await archive_all(bench, billing)

    assert results == [(MoveStatus.FAILED, ["a1", "a2"]), (MoveStatus.COMPLETED, ["a3"])]
