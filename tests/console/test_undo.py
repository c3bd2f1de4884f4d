"""Irreversible changes are delayed for a moment, and can be cancelled until then."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from cqs.admin.state.pending import DONE_SHOWN_MS, FAILED_SHOWN_MS, RESTORE_WINDOW_MS, UNDO_DELAY_MS, PendingChanges
from cqs.model.identity import Role
from cqs.model.queue import QueueName
from cqs.service import queues
from cqs.service.topics import topics
from tests.console.desk import Desk, make_desk
from tests.console.message_helpers import there
from tests.console.notices import finish, list_notices
from tests.console.topic_helpers import make_topic
from tests.support.engine import ACCOUNT, make_bench
from tests.support.waiting import yield_until

pytestmark = pytest.mark.slow

ORDERS = QueueName(ACCOUNT, "orders")


@pytest.fixture
def over() -> asyncio.Event:
    """An event; when it is set, the time to undo is over."""
    return asyncio.Event()


@pytest.fixture
async def patient(over: asyncio.Event) -> AsyncIterator[Desk]:
    """A console with an undo delay, and the queue `orders` with two messages."""
    bench = await make_bench()

    async def pause(wait_s: float) -> None:
        assert wait_s in (UNDO_DELAY_MS / 1_000, RESTORE_WINDOW_MS / 1_000)
        await over.wait()

    desk = await make_desk(bench=bench, pending_changes=PendingChanges(bench.clock, pause=pause))
    await bench.send(await bench.create("orders"), "one", "two")
    yield desk
    await desk.client.close()


async def ready(desk: Desk) -> int:
    queue = desk.bench.engine.registry.of_arn(f"arn:aws:sqs:us-east-1:{ACCOUNT}:orders")
    assert queue is not None
    return (await desk.bench.counts(queue)).ready


async def purge(desk: Desk) -> str:
    return (await desk.post("/queues/purge", chosen="orders", typed="orders")).words


async def test_a_purge_is_done_when_the_time_is_over(patient: Desk, over: asyncio.Event) -> None:
    words = await purge(patient)

    assert "orders will be purged in 10 seconds." in words
    assert "Undo" in words
    assert await ready(patient) == 2
    over.set()
    await yield_until(lambda: patient.bench.engine.registry.page(ACCOUNT, "", "", 1)[0].generation == 1)
    assert await ready(patient) == 0
    assert "Undo" not in (await patient.get("/")).words


async def test_a_topic_is_deleted_when_the_time_is_over_unless_it_was_replaced(
    patient: Desk, over: asyncio.Event
) -> None:
    engine = patient.bench.engine
    old = [await make_topic(engine, name, {}) for name in ("deleted", "replaced")]
    for topic in old:
        assert "Undo" in (await patient.post(f"/t/{ACCOUNT}/{topic.name}/delete", typed=topic.name)).words
    assert await topics.list_all(engine) == old
    await topics.delete(engine, old[1])
    new = await make_topic(engine, "replaced", {})

    over.set()
    assert await finish(patient) == ["done", "failed"]

    assert await topics.list_all(engine) == [new]
    assert "Topic does not exist" in (await patient.get("/")).words


async def test_a_purge_that_was_called_off_is_never_done(patient: Desk, over: asyncio.Event) -> None:
    await purge(patient)

    words = (await patient.post("/undo/1")).words
    over.set()
    await finish(patient)

    assert "Cancelled: nothing was done." in words
    assert await ready(patient) == 2
    assert "Too late" in (await patient.post("/undo/1")).words


@pytest.mark.parametrize("what", ["purge", "delete"])
async def test_what_waits_is_not_done_to_a_namesake_made_meanwhile(
    patient: Desk, over: asyncio.Event, what: str
) -> None:
    await patient.post(f"/queues/{what}", chosen="orders", typed="orders")
    engine = patient.bench.engine
    await queues.delete(engine, engine.registry.find(ORDERS))
    await patient.bench.send(await patient.bench.create("orders"), "another")

    over.set()
    assert await finish(patient) == ["failed"]

    assert await ready(patient) == 1


@pytest.mark.parametrize("role", [None, Role.READ_ONLY])
@pytest.mark.parametrize("what", ["purge", "delete", "messages"])
async def test_what_waits_is_not_done_for_a_user_who_may_not_any_more(
    patient: Desk, over: asyncio.Event, what: str, role: Role | None
) -> None:
    await patient.add_user("root", Role.ADMINISTRATOR)
    await patient.add_user("bob", Role.OPERATOR)
    await patient.log_in("bob")
    if what == "messages":
        letters = await there(patient, patient.bench.engine.registry.find(ORDERS))
        await patient.post(f"/q/{ACCOUNT}/orders/messages/chosen", do="delete", chosen=letters[0].message.message_id)
    else:
        await patient.post(f"/queues/{what}", chosen="orders", typed="orders")
    if role is None:
        await patient.accounts.set_user_enabled("bob", False)
    else:
        await patient.accounts.set_role("bob", role)

    over.set()
    assert await finish(patient) == ["failed"]

    assert await ready(patient) == 2


@pytest.mark.parametrize(("way_out", "left"), [("/log-out-everywhere", 2), ("/log-out", 0)])
async def test_what_waits_ends_with_all_sessions_of_its_user_but_not_with_one(
    patient: Desk, over: asyncio.Event, way_out: str, left: int
) -> None:
    await patient.add_user("root", Role.ADMINISTRATOR)
    await patient.log_in("root")
    await purge(patient)
    await patient.post(way_out)

    over.set()
    await finish(patient)

    assert await ready(patient) == left


async def test_what_waits_is_shown_in_the_account_of_its_queue(patient: Desk) -> None:
    await queues.create(patient.bench.engine, QueueName("111122223333", "theirs"), {}, {})

    await patient.post("/queues/purge", chosen="theirs", typed="theirs", account="111122223333")

    assert [one.text for one in list_notices(patient, "111122223333")] == ["theirs will be purged"]
    assert not list_notices(patient)
    assert ":111122223333:theirs" in (await patient.get("/changes")).words


async def test_deleting_a_queue_can_be_called_off(patient: Desk) -> None:
    await patient.post("/queues/delete", chosen="orders", typed="orders")

    await patient.post("/undo/1")

    assert await ready(patient) == 2


async def test_deleting_messages_can_be_called_off_or_is_done(patient: Desk, over: asyncio.Event) -> None:
    page = await patient.get(f"/q/{ACCOUNT}/orders/messages")
    one = page.text.partition('id="m-')[2][:36]
    await patient.post(f"/q/{ACCOUNT}/orders/messages/chosen", {"do": "delete", "chosen": one})
    await patient.post("/undo/1")

    words = (await patient.post(f"/q/{ACCOUNT}/orders/messages/chosen", {"do": "delete", "chosen": one})).words
    over.set()
    await finish(patient)
    await patient.console.pending_changes.end()

    assert "1 message of orders will be deleted in 10 seconds" in words
    assert await ready(patient) == 1


async def test_what_fails_later_is_told_for_a_while(patient: Desk, over: asyncio.Event) -> None:
    await purge(patient)
    await queues.purge(patient.bench.engine, patient.bench.engine.registry.find(ORDERS))
    over.set()
    assert await finish(patient) == ["failed"]

    assert "Not done. orders will be purged: Nothing was done. Not purged" in (await patient.get("/")).words
    patient.bench.clock.advance_ms(UNDO_DELAY_MS + FAILED_SHOWN_MS + 1)
    assert "Not done." not in (await patient.get("/")).words


async def test_what_was_done_is_told_for_a_while(patient: Desk, over: asyncio.Event) -> None:
    await purge(patient)
    assert "data-unfinished" in (await patient.get("/notices", HX_Request="true")).text
    over.set()
    await finish(patient)

    assert (await patient.get("/notices", HX_Request="true")).words == "Done. orders purged."
    patient.bench.clock.advance_ms(DONE_SHOWN_MS)
    assert "Done." not in (await patient.get("/")).words


@pytest.mark.parametrize("is_first_done", [False, True])
async def test_a_second_purge_within_a_minute_is_refused_at_once(
    patient: Desk, over: asyncio.Event, is_first_done: bool
) -> None:
    rule = "Only one PurgeQueue operation on orders is allowed every 60 seconds."
    await patient.bench.create("mails")
    await purge(patient)
    if is_first_done:
        over.set()
        await finish(patient)
        over.clear()

    assert rule in (await patient.get("/queues/sure?do=purge&chosen=orders")).words
    alone = await purge(patient)
    together = (await patient.post("/queues/purge", {"chosen": ["orders", "mails"]}, typed="purge 2 queues")).words

    assert "Nothing was done. Not purged: orders:" in alone
    assert rule in alone
    assert "in 10 seconds" not in alone
    assert "mails will be purged in 10 seconds. Not purged: orders:" in together
    assert [one.text for one in list_notices(patient)] == ["orders will be purged", "mails will be purged"]


async def test_a_purge_that_was_called_off_does_not_hold_up_the_next(patient: Desk) -> None:
    await purge(patient)
    await patient.post("/undo/1")

    assert "orders will be purged in 10 seconds." in await purge(patient)


async def test_a_server_that_ends_does_nothing_that_still_waits(patient: Desk) -> None:
    await purge(patient)

    await patient.console.pending_changes.end()

    assert await ready(patient) == 2


async def test_nobody_calls_off_what_is_none_of_his_business(patient: Desk) -> None:
    await patient.add_user("alice", Role.ADMINISTRATOR)
    await patient.add_user("reader", Role.READ_ONLY)
    await patient.add_user("stranger", Role.ADMINISTRATOR, "111122223333")
    await patient.log_in("alice")
    await purge(patient)
    for name in ("reader", "stranger"):
        await patient.log_in(name)
        page = await patient.post("/undo/1")
        assert page.status == 403 or "Too late" in page.words
        assert "Undo" not in (await patient.get("/")).words

    assert len(list_notices(patient)) == 1
