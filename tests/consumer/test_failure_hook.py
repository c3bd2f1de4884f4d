"""The hook that hears of jobs that have failed for good."""

import asyncio
import threading

import pytest

from cqs.consumer import PermanentError
from cqs.consumer.worker import manager, workers
from tests.consumer.helpers import consuming, count_messages, read_reasons, receive
from tests.support.waiting import until

pytestmark = pytest.mark.slow


async def test_the_hook_hears_of_the_last_failure_while_the_job_is_still_leased(app, client):
    heard = []

    @app.on_failure
    def note(job, failure):
        heard.append((job.id, job.attempt, failure.outcome, failure.reason, failure.arguments, count_messages(client)))
        heard.append("1 / 0" in failure.traceback)

    @app.task(retries=1, backoff=0)
    def divide(numbers: list[int]):
        return numbers.pop() + 1 / 0

    id = await divide.enqueue([4])
    async with consuming(app) as outcomes:
        await until(lambda: outcomes()["dead"])

    assert heard == [(id, 2, "dead", "ZeroDivisionError: division by zero", {"numbers": [4]}, (0, 1, 0)), True]
    assert outcomes() == {"retried": 1, "dead": 1}


async def test_the_hook_hears_of_jobs_that_expire_hang_do_not_fit_or_crash_workers(app, client, cqs_server):
    heard, released = {}, threading.Event()

    @app.on_failure
    async def note(job, failure):
        heard[job.task] = (failure.outcome, failure.reason[:12])

    await app.task(name="crash", retries=0)(lambda: None).enqueue()
    for _ in range(1 + manager.CRASHES_MAX):
        await until(lambda: receive(client))
        cqs_server.advance(60)
    await app.task(name="hang", retries=0, timeout=0.05, concurrency=1)(lambda: released.wait()).enqueue()
    await app.task(name="late", expires=0.001)(lambda: None).enqueue()
    app.task(name="unfit")(lambda needed: None)
    client.send_message(client.queue_url("jobs"), '{"task": "unfit"}')
    await asyncio.sleep(0.01)
    async with consuming(app) as outcomes:
        await until(lambda: outcomes()["dead"] + outcomes()["expired"] == 4)
        released.set()

    assert heard == {
        "crash": ("dead", "delivered 11"),
        "hang": ("dead", "TimeoutError"),
        "late": ("expired", "expired befo"),
        "unfit": ("dead", "the argument"),
    }


async def test_hooks_that_fail_or_hang_hold_up_neither_jobs_nor_other_hooks(app, client, monkeypatch):
    monkeypatch.setattr(workers, "HOOK_S_MAX", 0.1)
    heard = []

    @app.on_failure
    async def hang(job, failure):
        await asyncio.Event().wait()

    @app.on_failure
    async def leave(job, failure):
        heard.append(job.id)
        raise SystemExit

    @app.task
    def fail():
        raise PermanentError("no")

    ids = [await fail.enqueue() for _ in range(2)]

    assert await app.run_until_idle(concurrency=1) == {"dead": 2}
    assert (sorted(heard), read_reasons(client)) == (sorted(ids), ["PermanentError: no"] * 2)


@pytest.mark.parametrize(("grace", "outcome"), [(60, "dead"), (0, "given_back")])
async def test_a_stopping_worker_runs_the_hook_or_gives_the_job_back(app, grace, outcome):
    consumer = app.build_consumer()

    @app.on_failure
    async def note(job, failure):
        await asyncio.sleep(0 if grace else 600)

    @app.task(retries=0)
    async def fail():
        consumer.stop(grace)
        raise OSError

    await fail.enqueue()
    await consumer.run()

    assert set(consumer.metrics.count_outcomes()) == {outcome}  # a receive that is under way may get it back


def test_a_hook_must_take_a_job_and_a_failure(app):
    with pytest.raises(TypeError, match="a job and a failure"):
        app.on_failure(lambda job: None)
