"""A queue's own page, and the overview, say when it is stalled or loses messages."""

import pytest

from cqs.model.queue import Redrive
from cqs.service import queues
from tests.console.desk import Desk
from tests.support.engine import ACCOUNT
from tests.unit.node.watching import ask, make_takes_empty

pytestmark = pytest.mark.slow


async def find_pages(desk: Desk, words: str) -> list[str]:
    pages = {"overview": "/", "orders": f"/q/{ACCOUNT}/orders", "other": f"/q/{ACCOUNT}/other"}
    return [name for name, path in pages.items() if words in (await desk.get(path)).words]


async def test_stall_is_shown_until_the_queue_delivers(desk: Desk) -> None:
    queue, _ = await desk.bench.create("orders"), await desk.bench.create("other")
    await desk.bench.send(queue, "one")
    make_takes_empty(desk.bench)
    await ask(desk.bench, queue, rounds=5)

    assert await find_pages(desk, "orders is stalled: for 40 s its receives have returned no message") == [
        "overview",
        "orders",
    ]
    del desk.bench.cache.take
    await desk.bench.receive(queue)
    assert await find_pages(desk, "is stalled") == []


async def test_loss_to_retention_is_shown_for_an_hour_although_the_queue_is_empty(desk: Desk) -> None:
    queue, _ = await desk.bench.create("orders"), await desk.bench.create("other")
    for addresses in ([1, 2], [3]):
        desk.console.recent_events.expired(queue, addresses)
        desk.bench.clock.advance_ms(60_000)

    told = "orders has lost messages: in the last 2 min, 3 messages reached the end of its retention period"
    assert await find_pages(desk, told) == ["overview", "orders"]
    desk.bench.clock.advance_ms(3_540_000)
    assert await find_pages(desk, "has lost messages") == []


async def test_the_reports_of_workers_expire_without_an_alarm(desk: Desk) -> None:
    desk.console.recent_events.expired(await desk.bench.create("cqs-workers"), [1])

    assert "has lost messages" not in (await desk.get("/")).words


async def test_damaged_messages_are_shown_with_their_queue(desk: Desk) -> None:
    queue, _ = await desk.bench.create("orders"), await desk.bench.create("other")
    desk.bench.store.damage.record(queue.storage_id, 1)

    assert await find_pages(desk, "orders holds 1 damaged message") == ["overview", "orders"]


async def test_messages_about_to_expire_are_shown_whichever_node_deletes_them(desk: Desk) -> None:
    queue, _ = await desk.bench.create("orders", retention_ms=60_000), await desk.bench.create("other")
    await desk.bench.send(queue, "one")
    desk.bench.clock.advance_ms(59_000)

    assert "orders" in await find_pages(desk, "orders: its oldest message expires in 1 s")


async def test_a_deleted_dead_letter_queue_is_shown_on_the_page_of_its_source(desk: Desk) -> None:
    dead, _ = await desk.bench.create("dead"), await desk.bench.create("other")
    await desk.bench.create("orders", redrive=Redrive(target_arn=dead.arn, receive_count_max=3))
    assert await find_pages(desk, "dead-letter queue is gone") == []

    await queues.delete(desk.bench.engine, dead)

    assert await find_pages(desk, "orders: its dead-letter queue is gone") == ["overview", "orders"]
