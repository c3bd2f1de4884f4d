"""A write whose outcome nobody saw is settled by a read of the store, once that outcome can no longer change."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from cqs.coherence.evidence import settling
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.events import Found, Write
from cqs.service import queues
from cqs.service.engine import Tuning
from cqs.service.moves import tasks
from cqs.store.damage import Damaged
from cqs.store.interface import LATE_MS_MAX
from cqs.store.scans import StoreScans
from cqs.telemetry.audit.intent import Intent
from tests.support.intents import make_guarded_bench, remove_rows
from tests.support.moves import step
from tests.unit.service.moves.dead_letters import one_pair

BOTH = pytest.mark.parametrize("is_done", [True, False])


async def settle(bench, after_ms=0):
    bench.clock.advance_ms(after_ms)
    await bench.engine.coherence.intents.settler.step()


async def make_orphan(write, name="orders", **parts):
    """Returns a node that has found a dead process's intent for two stored messages."""
    bench, log = await make_guarded_bench(**parts)
    await bench.send(queue := await bench.create(name), "a", "b")
    log.begin([Intent(write, queue, [one.address for one in await bench.stored(queue)], bench.clock.now_ms())])
    log.orphans = list(log.open)
    return bench, log, queue


@BOTH
@pytest.mark.parametrize(
    ("call", "write"), [("append", Write.ADD), ("delete", Write.DELETE), ("save", Write.PURGE), ("drop", Write.PURGE)]
)
async def test_a_write_counts_as_done_at_once_and_as_failed_only_later(call, write, is_done):
    bench, log = await make_guarded_bench()
    queue = await bench.create("orders")
    bench.store.fail(call, asyncio.CancelledError(), is_done=is_done)
    with pytest.raises(asyncio.CancelledError):
        await bench.send(queue, "one")
        await bench.drain(queue)
        await queues.purge(bench.engine, queue)
        await queues.delete(bench.engine, queue)
    assert [one[:2] for one in log.records] == [(write, Found.UNREAD)]

    await settle(bench)
    assert bool(log.list_outcomes()) == (not log.open) == is_done
    await settle(bench, LATE_MS_MAX)

    assert log.list_outcomes() == [(write, Found.STORED if is_done == (write is Write.ADD) else Found.ABSENT)]
    assert log.open == log.faults == []


@BOTH
async def test_a_move_is_settled_in_both_queues(is_done):
    bench, log = await make_guarded_bench()
    _, dead = await one_pair(bench, "one")
    bench.store.fail("move", asyncio.CancelledError(), is_done=is_done)
    with pytest.raises(asyncio.CancelledError):
        await step(bench.engine, await tasks.start(bench.engine, dead.arn, "", 0))

    await settle(bench, LATE_MS_MAX)

    here, there = (Found.ABSENT, Found.STORED) if is_done else (Found.STORED, Found.ABSENT)
    assert log.list_outcomes() == [(Write.MOVE, here), (Write.ADD, there)]


async def test_a_delete_that_lands_late_is_never_recorded_as_failed():
    bench, log, queue = await make_orphan(Write.DELETE)
    await settle(bench)
    late = await remove_rows(bench, queue, 1)
    await settle(bench, LATE_MS_MAX)

    (left,) = await bench.stored(queue)
    assert log.records == [(Write.DELETE, Found.STORED, [left.address]), (Write.DELETE, Found.ABSENT, late)]


@pytest.mark.parametrize(("answer", "outcomes"), [(set(), [(Write.DELETE, Found.ABSENT)]), (StoreUnavailable(""), [])])
async def test_a_delete_has_failed_only_if_no_replica_has_it(answer, outcomes):
    scans = StoreScans(filter_on_all_replicas=AsyncMock(side_effect=[answer]))
    bench, log, _ = await make_orphan(Write.DELETE, scans=scans)

    await settle(bench), await settle(bench, LATE_MS_MAX)

    assert (log.list_outcomes(), log.open) == (outcomes, [])


async def test_a_fifo_send_that_is_being_rolled_back_is_not_stored():
    scans = StoreScans(filter_confirmed=AsyncMock(return_value=set()))
    bench, log, _ = await make_orphan(Write.ADD, "orders.fifo", scans=scans)

    await settle(bench), await settle(bench, LATE_MS_MAX)

    assert log.list_outcomes() == [(Write.ADD, Found.ABSENT)]


async def test_a_local_store_settles_at_its_first_answer_after_an_outage():
    bench, log, _ = await make_orphan(Write.DELETE, tuning=Tuning(is_local=True))
    bench.store.fail("filter_stored", StoreUnavailable("away"), times=3)
    for _ in range(4):
        assert log.open and not log.records
        await settle(bench)

    assert (log.list_outcomes(), log.open) == ([(Write.DELETE, Found.STORED)], [])


async def test_an_intent_that_damage_hides_stays_unread():
    bench, log, _ = await make_orphan(Write.DELETE)
    bench.store.fail("filter_stored", Damaged("a page is damaged"))

    await settle(bench)

    assert log.records == log.open == []


async def test_a_long_outage_keeps_a_bounded_number_of_intents_open(monkeypatch):
    monkeypatch.setattr(settling, "WRITES_MAX", 2)
    bench, log = await make_guarded_bench()
    queue = await bench.create("orders")
    bench.store.fail("append", OutcomeUnknown("no answer"), times=5)
    for _ in range(5):
        with pytest.raises(OutcomeUnknown):
            await bench.send(queue, "one")

    assert (len(log.open), len(log.records)) == (2, 5)
