"""Suspects, expiry, unlimited retries, and what a failure leaves behind."""

import asyncio
import json

import pytest
from structlog.testing import capture_logs

from cqs.consumer import App, get_current_job
from tests.consumer.helpers import consuming, count_messages, read_reasons, receive
from tests.support.waiting import until

pytestmark = pytest.mark.slow


def crash(client, cqs_server, times):
    for _ in range(times):
        assert receive(client)
        cqs_server.advance(31)


@pytest.mark.parametrize(("crashes", "leased"), [(2, [3, 2, 1]), (6, [1, 1, 1])])
async def test_suspects_run_alone_and_at_last_hold_the_only_lease(app, client, cqs_server, crashes, leased):
    seen = []
    task = app.task(name="look", retries=0)(lambda: seen.append(count_messages(client)[1]))
    await asyncio.gather(*(task.enqueue() for _ in range(3)))
    crash(client, cqs_server, crashes)

    assert (await app.run_until_idle())["completed"] == 3
    assert seen == leased


async def test_neither_one_crash_nor_retries_make_a_suspect(app, client, cqs_server):
    await app.task(name="fail", backoff=600)(lambda: 1 / 0).enqueue()
    crash(client, cqs_server, 1)
    with capture_logs() as logs:
        for _ in range(5):
            await app.run_until_idle()
            cqs_server.advance(3_600)

    assert [one["event"] for one in logs] == ["job_failed"] * 5


async def test_unlimited_retries_pass_the_pools_receive_count(app, client, cqs_server):
    attempts = []

    @app.task(retries=None, backoff=0)
    async def fail():
        attempts.append(get_current_job().attempt)
        assert len(attempts) == 40

    await fail.enqueue()
    url = client.queue_url("jobs")
    policy = json.loads(client.get_queue_attributes(url)["RedrivePolicy"]) | {"maxReceiveCount": 31}
    client.call("SetQueueAttributes", QueueUrl=url, Attributes={"RedrivePolicy": json.dumps(policy)})

    with capture_logs():
        async with consuming(app) as outcomes:
            await until(lambda: cqs_server.advance(0.01) or outcomes()["completed"])
    assert attempts == [*range(1, 21), *[20] * 20]


async def test_a_job_with_unlimited_retries_dies_of_crashes(app, client, cqs_server):
    await app.task(name="crash", retries=None)(lambda: None).enqueue()
    crash(client, cqs_server, 30)

    assert await app.run_until_idle() == {"dead": 1}


async def test_an_expired_job_does_not_run(app, client):
    await app.task(name="late", expires=0.01)(lambda: 1 / 0).enqueue()
    await app.task(name="in_time", expires=600)(lambda: None).enqueue()
    await asyncio.sleep(0.02)

    assert await app.run_until_idle() == {"expired": 1, "completed": 1}
    assert read_reasons(client) == ["expired before it could start"]


async def test_a_new_argument_waits_for_a_new_worker(app, cqs_server):
    old = App()
    old.task(name="brew")(lambda: None)
    await app.task(name="brew", retries=0)(lambda cups: None).enqueue(2)

    assert await old.run_until_idle() == {"unknown": 1}
    cqs_server.advance(30)
    assert await app.run_until_idle() == {"completed": 1}


async def test_a_failure_reaches_logging_and_the_dead_letter(app, client, caplog):
    error = OSError("no tea")

    @app.task(retries=1, backoff=0)
    def brew():
        raise error from ValueError("é" * 20_000)

    await brew.enqueue()
    with capture_logs():
        async with consuming(app) as outcomes:
            await until(lambda: outcomes()["dead"])

    records = [one for one in caplog.records if one.exc_info]
    assert [(one.exc_info[1], one.cqs["outcome"]) for one in records] == [(error, "retried"), (error, "dead")]
    attributes = receive(client, "jobs-dead")[0]["MessageAttributes"]
    assert attributes["cqs.attempt"]["StringValue"] == "2"
    assert ", in brew\n" in attributes["cqs.traceback"]["StringValue"]
