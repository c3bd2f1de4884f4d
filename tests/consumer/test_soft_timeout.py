"""A soft timeout lets a job clean up."""

import asyncio
import time

import pytest

from cqs.consumer import App, SoftTimeout, get_current_job
from tests.consumer.helpers import read_reasons

slow = pytest.mark.slow


@slow
@pytest.mark.parametrize("kind", ["async", "thread"])
async def test_a_job_cleans_up_and_then_fails_or_completes(app, client, kind):
    cleaned = []

    def plain(goes_on: bool):
        try:
            while True:
                time.sleep(0.01)
        except SoftTimeout:
            cleaned.append(get_current_job().is_cancelled)
            if not goes_on:
                raise

    async def waiting(goes_on: bool):
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            await asyncio.sleep(0.01)
            cleaned.append(get_current_job().is_cancelled)
            if not goes_on:
                raise

    task = app.task(retries=0, inline_retries=2, soft_timeout=0.5)(plain if kind == "thread" else waiting)
    await asyncio.gather(task.enqueue(True), task.enqueue(False))

    assert await app.run_until_idle() == {"completed": 1, "dead": 1}
    assert (cleaned, read_reasons(client)) == ([False, False], ["SoftTimeout: not done within 0.5 s"])


@slow
@pytest.mark.extended
async def test_the_limit_of_one_job_does_not_reach_the_next_in_its_thread(app):
    await app.task(name="quick", soft_timeout=1)(lambda: None).with_options(priority=0).enqueue()
    await app.task(name="long")(lambda: time.sleep(1.5)).with_options(priority=9).enqueue()

    assert await app.run_until_idle(concurrency=1) == {"completed": 2}


@slow
@pytest.mark.extended
async def test_the_timeout_ends_a_clean_up_that_hangs(app, client):
    @app.task(retries=0, soft_timeout=0.5, timeout=1)
    async def hang():
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.Event().wait()

    await hang.enqueue()

    assert await app.run_until_idle() == {"dead": 1}
    assert read_reasons(client) == ["TimeoutError: not done within 1 s"]


@pytest.mark.parametrize("value", [0, 5, "1", float("nan"), float("inf")])
def test_a_soft_timeout_must_come_before_the_timeout(value):
    with pytest.raises(ValueError, match="soft_timeout is"):
        App().task(soft_timeout=value, timeout=5)(lambda: None)
