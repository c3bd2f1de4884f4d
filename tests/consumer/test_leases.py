"""A running consumer: its leases, and its turns between pools and servers."""

import asyncio
import socket
import time

import pytest

from cqs.client import CallFailed, Client
from cqs.consumer import App, get_current_job
from tests.consumer.helpers import consuming, count_messages, receive
from tests.support.waiting import until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("kind", ["thread", "blocked loop"])
async def test_a_blocking_job_far_longer_than_its_lease_is_delivered_once(app, cqs_server, kind):
    stolen = []

    def block():
        with Client() as rival:
            url = rival.queue_url("jobs")
            stolen.extend(rival.receive_message(url, wait_time_seconds=5))

    async def block_loop():
        block()

    await app.task(block if kind == "thread" else block_loop).enqueue()
    async with consuming(app, lease=2, concurrency=1) as outcomes:
        await until(outcomes)

    assert (stolen, outcomes()) == ([], {"completed": 1})


async def test_a_lost_lease_cancels_the_handler_and_leaves_the_job_to_its_new_holder(app, client, cqs_server):
    events = []

    @app.task
    async def hang():
        events.append("started")
        try:
            await asyncio.Event().wait()
        finally:
            events.append(get_current_job().is_cancelled)

    await hang.enqueue()
    async with consuming(app, lease=3, concurrency=1) as outcomes:
        await until(lambda: events)
        await until(lambda: cqs_server.advance(3) or receive(client))
        await until(lambda: len(events) == 2)

    assert (events, outcomes()) == (["started", True], {"lost": 1})
    assert count_messages(client) == (0, 1, 0)


async def test_a_task_at_its_limit_gives_jobs_back_and_holds_up_no_other(app):
    released, attempts = asyncio.Event(), []

    @app.task(concurrency=1)
    async def limited():
        attempts.append(get_current_job().attempt)
        await released.wait()

    @app.task
    async def release():
        released.set()

    for task in (limited, limited, limited, limited, release):
        await task.enqueue()
    async with consuming(app, concurrency=2) as outcomes:
        await until(lambda: outcomes()["completed"] == 5)

    assert attempts == [1, 1, 1, 1]
    assert outcomes()["given_back"] >= 2


async def test_busy_workers_fetch_nothing_and_stopping_gives_their_jobs_back(app, client, cqs_server):
    started = []

    @app.task
    async def hang():
        started.append(1)
        await asyncio.Event().wait()

    await asyncio.gather(*(hang.enqueue() for _ in range(20)))
    async with consuming(app, concurrency=3) as outcomes:
        await until(lambda: len(started) == 3)
        assert count_messages(client) == (17, 3, 0)

    assert outcomes() == {"given_back": 3}
    cqs_server.advance(0.1)
    assert count_messages(client) == (20, 0, 0)


async def test_pools_take_turns(app):
    order = []

    @app.task
    def note(pool: str):
        order.append(pool)
        time.sleep(0.02)

    for pool in "ab":
        await asyncio.gather(*(note.with_options(pool=pool).enqueue(pool) for _ in range(15)))

    assert await app.run_until_idle(pools=["a", "b"], concurrency=1) == {"completed": 30}
    assert 5 <= order[:15].count("a") <= 10


async def test_a_server_that_is_down_or_hangs_holds_up_nobody(app):
    task = app.task(name="nothing")(lambda: None)
    await asyncio.gather(*(task.enqueue() for _ in range(50)))
    with socket.create_server(("127.0.0.1", 0)) as hanging, socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        dead = [f"http://127.0.0.1:{one.getsockname()[1]}/jobs" for one in (down, hanging)]
        async with consuming(app, pools=[*dead, "jobs"], concurrency=1) as outcomes:
            await until(lambda: outcomes()["completed"] == 50)

        with pytest.raises(CallFailed, match="no answer"):
            await App(pool=dead[0]).run_until_idle()


async def test_a_consumer_outlives_its_connections_and_its_pool(app, cqs_server):
    task = app.task(name="nothing")(lambda: None)
    async with consuming(app) as outcomes:
        for count in (1, 2):
            await task.enqueue()
            await until(lambda count=count: outcomes()["completed"] == count)
            cqs_server.reset()
