"""Archived messages and dead letters are described truly, found anywhere in their queue, and never stranded."""

import pytest

from cqs.node import statistics
from cqs.service import queues, tags
from tests.console.dead_letter_helpers import DEAD, bodies, move_ended
from tests.console.forms import read_form
from tests.console.message_helpers import ORDERS, ids
from tests.support.engine import ACCOUNT
from tests.unit.service.moves.dead_letters import bury, one_pair, source_of

pytestmark = pytest.mark.slow
KEPT = f"/q/{ACCOUNT}/kept"


@pytest.fixture
async def orders(desk):
    """Has two deleted messages in its archive `kept`."""
    await desk.bench.create("kept")
    queue = await desk.bench.create("orders", {"cqs:archive": "kept"})
    for body in ("one", "two"):
        await desk.bench.send(queue, body)
    await desk.bench.drain(queue)
    await sample(desk)
    return queue


async def sample(desk):
    await statistics.survey(desk.bench.engine, list(desk.bench.engine.registry))


async def confirm(desk, path, asked):
    await desk.post(f"{path}/redrive", read_form(asked, 'id="redrive"'))
    return await move_ended(desk)


async def test_an_archive_has_its_own_tab_and_is_no_backlog(desk, orders):
    assert f'{KEPT}/archive?from=orders">Archive</a>' in (await desk.get(f"{ORDERS}/settings")).text
    page = await desk.get(f"{KEPT}/archive?from=orders")
    assert 'aria-current="page">Archive</a>' in page.text
    assert page.words.count("It was deleted from orders.") == 2

    overview = (await desk.get("/")).words
    assert "Ready 0 In flight 0 Delayed 0 Oldest message – Archived 2" in overview
    assert "Fullest queues" not in overview


async def test_a_former_archive_is_listed_and_redriven(desk, orders):
    await tags.untag(desk.bench.engine, orders, ["cqs:archive"])

    assert "formerly orders" in (await desk.get("/dead-letters")).words
    assert "may have been processed and deleted" in (await desk.get(f"{KEPT}/dead-letters")).words
    await confirm(desk, KEPT, await desk.post(f"{KEPT}/redrive", preview="all"))

    assert await bodies(desk, "orders") == ["one", "two"]
    await sample(desk)
    assert "formerly" not in (await desk.get("/dead-letters")).words


async def test_the_letters_of_a_deleted_queue_are_listed_and_moved_elsewhere(desk):
    orders, _ = await one_pair(desk.bench, "a", "b")
    await desk.bench.create("elsewhere")
    await queues.delete(desk.bench.engine, orders)
    await sample(desk)

    assert "formerly orders" in (await desk.get("/dead-letters")).words
    assert len(ids(await desk.get(f"{DEAD}/dead-letters"))) == 2
    asked = await desk.post(f"{DEAD}/redrive", preview="all")
    assert "0 messages will be moved" in asked.words and "2 messages will stay" in asked.words
    assert 'id="redrive"' not in asked.text
    await confirm(desk, DEAD, await desk.post(f"{DEAD}/redrive", read_form(asked, 'id="retarget"'), target="elsewhere"))

    assert await bodies(desk, "elsewhere") == ["a", "b"]


async def test_the_confirmation_foresees_what_stays_and_refuses_a_wrong_target(desk):
    orders, dead = await one_pair(desk.bench, "first", suffix=".fifo")
    await desk.bench.create("plain")
    await desk.bench.send(dead, "direct", group="stuck")
    await bury(desk.bench, orders, "behind", group="stuck")
    path = f"{DEAD}.fifo"
    await desk.get("/queues")

    refused = await desk.post(f"{path}/redrive", preview="all", target="plain")
    assert "same queue type" in refused.words and "will be moved" not in refused.words
    asked = await desk.post(f"{path}/redrive", preview="all")
    assert "1 message will be moved" in asked.words and "2 messages will stay" in asked.words

    task = await confirm(desk, path, asked)
    assert (task.moved, task.stayed) == (1, 2)


@pytest.mark.parametrize(("rounds", "shown"), [(10, 3), (2, 0)])
async def test_a_search_reads_on_and_always_offers_to_redrive_its_matches(desk, monkeypatch, rounds, shown):
    monkeypatch.setattr("cqs.admin.views.dead_letters.SCANNED_MAX", 4)
    monkeypatch.setattr("cqs.admin.views.dead_letters.ROUNDS_MAX", rounds)
    _, dead = await one_pair(desk.bench, *"abcdefghi")
    await bury(desk.bench, await source_of(desk.bench, "late", dead), *"xyz")

    page = await desk.get(f"{DEAD}/dead-letters?from=late")

    assert len(ids(page)) == shown and "Redrive all that match" in page.words
    assert ("The search stopped early" in page.words) == (not shown)
    assert (await confirm(desk, DEAD, await desk.get(f"{DEAD}/redrive?from=late"))).moved == 3
