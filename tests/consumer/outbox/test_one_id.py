"""What `complete` and `cancel` make of a job's id."""

import asyncio
import threading
from datetime import timedelta

import pytest

from cqs.consumer import get_current_job
from tests.consumer.helpers import consuming, count_messages, receive
from tests.consumer.outbox.shop import shop  # noqa: F401
from tests.support.waiting import until

# ruff: noqa: F811
pytestmark = pytest.mark.slow
on_sqlite = pytest.mark.parametrize("engine", ["sqlite"], indirect=True)


def complete(shop):
    with shop.engine.begin() as connection:
        return shop.outbox.complete(connection)


@on_sqlite
async def test_a_job_that_died_after_its_commit_does_nothing_when_an_operator_retries_it(shop, client):
    @shop.app.task(retries=0)
    def charge():
        shop.seen.append(complete(shop))
        assert len(shop.seen) == 2

    job_id = await charge.enqueue()
    assert await shop.app.run_until_idle() == {"dead": 1}
    client.call("ResendMessage", QueueUrl="jobs-dead", MessageId=job_id, DestinationQueueUrl="jobs")

    assert (await shop.app.run_until_idle(), shop.seen) == ({"completed": 1}, [True, False])


@on_sqlite
async def test_a_failure_hook_can_not_complete_its_job(shop):
    refused = []

    @shop.app.on_failure
    def refund(job, failure):
        with pytest.raises(LookupError, match="a failure hook can't complete"):
            complete(shop)
        refused.append(job.id)

    job_id = await shop.app.task(name="charge", retries=0)(lambda: 1 / 0).enqueue()

    assert (await shop.app.run_until_idle(), refused) == ({"dead": 1}, [job_id])


@on_sqlite
async def test_a_task_that_a_job_calls_as_a_function_can_not_complete_that_job(shop):
    book = shop.app.task(name="book")(lambda: complete(shop))

    @shop.app.task
    async def book_async():
        await asyncio.to_thread(complete, shop)

    @shop.app.task(retries=0)
    async def book_all():
        with pytest.raises(LookupError, match="book was called as a plain function"):
            book()
        with pytest.raises(LookupError, match="book_async was called as a plain function"):
            await asyncio.gather(book_async())
        shop.seen.append(complete(shop))

    await book_all.enqueue()

    assert (await shop.app.run_until_idle(), shop.seen) == ({"completed": 1}, [True])


@on_sqlite
async def test_a_second_completion_in_one_call_is_logged_but_not_that_of_an_inline_retry(shop, caplog):
    @shop.app.task(inline_retries=1)
    def book_twice():
        shop.seen.extend([complete(shop), complete(shop)])
        assert len(shop.seen) == 4

    await book_twice.enqueue()

    assert (await shop.app.run_until_idle(), shop.seen) == ({"completed": 1}, [True, False, False, False])
    assert caplog.text.count("complete_repeated") == 1


@on_sqlite
async def test_a_worker_that_has_lost_its_lease_can_not_complete(shop, client, cqs_server, sql):
    jobs, is_lost = [], threading.Event()

    @shop.app.task
    def late():
        jobs.append(get_current_job())
        is_lost.wait(60)
        try:
            shop.seen.append(complete(shop))
        except RuntimeError as error:
            shop.seen.append(type(error).__name__)

    await late.enqueue()
    async with consuming(shop.app, lease=1, concurrency=1):
        await until(lambda: jobs)
        await until(lambda: cqs_server.advance(3) or receive(client))
        await until(lambda: jobs[0].is_cancelled)
        is_lost.set()
        await until(lambda: shop.seen)

    assert (shop.seen[0], sql("SELECT id FROM cqs_completed")) == ("LeaseLost", [])


@pytest.mark.parametrize(
    ("options", "is_relayed"),
    [({}, False), ({}, True), ({"zone": "acme", "key": "k"}, True), ({"delay": timedelta(days=20)}, True)],
)
async def test_a_job_is_cancelled_by_its_id_in_the_table_and_in_the_pool(shop, sql, client, options, is_relayed):
    (job_id,), (kept,) = shop.leave("cancelled", **options), shop.leave("kept")
    if is_relayed:
        shop.drain()

    assert [await shop.app.cancel(job_id), shop.app.cancel_sync(job_id)] == ["cancelled", "not_found"]
    await shop.app.run_until_idle()
    assert (shop.seen, sql("SELECT id FROM cqs_outbox"), count_messages(client)) == (["kept"], [], (0, 0, 0))
    assert await shop.app.cancel(kept) == "not_found"


@on_sqlite
async def test_the_copy_that_a_dead_relay_has_sent_is_cancelled_with_its_row(shop, sql, client):
    (job_id,) = shop.leave("cancelled", pool="other", zone="acme")
    sql("CREATE TABLE kept AS SELECT * FROM cqs_outbox")
    shop.drain()
    sql("INSERT INTO cqs_outbox SELECT * FROM kept")
    sql("UPDATE cqs_outbox SET attempts = 1")

    assert await shop.app.cancel(job_id) == "cancelled"
    assert (sql("SELECT id FROM cqs_outbox"), count_messages(client, "other")) == ([], (0, 0, 0))


@on_sqlite
async def test_a_cancel_waits_for_the_relay_that_is_sending_the_row(shop, client, monkeypatch):
    (job_id,), send = shop.leave("cancelled"), shop.app.send_sync
    is_claimed, is_awaited = threading.Event(), threading.Event()
    shop.app.send_sync = lambda *args: (is_claimed.set(), is_awaited.wait(60), send(*args))[-1]
    monkeypatch.setattr("cqs.consumer.outbox.cancel.sleep", lambda _: is_awaited.set())

    relaying = asyncio.create_task(asyncio.to_thread(shop.drain))
    await until(is_claimed.is_set)

    assert await shop.app.cancel(job_id) == "cancelled"
    await relaying
    assert count_messages(client) == (0, 0, 0)
