"""A worker whose event loop is stuck ends, and one whose handler may block it does not."""

import asyncio
import signal
import time
from unittest.mock import Mock

import pytest

from cqs.consumer.worker import watchdog
from tests.consumer import harmful_jobs as jobs
from tests.consumer.worker_site import enqueue_added
from tests.consumer.worker_site import site as site

pytestmark = [pytest.mark.slow, pytest.mark.extended]
IMPATIENT = "from cqs.consumer.worker import watchdog as w; w.BLOCKED_S, w.UNMOVED_S = 1, 3"


@pytest.mark.parametrize(
    "code",
    [
        "@app.task\nasync def job(): threading.Event().wait()",
        "w.UNMOVED_S = 600\n@app.task(timeout=1)\nasync def job():\n while True: pass",
        "import logging; logging.basicConfig(handlers=[file := logging.FileHandler('own')])\n"
        "@app.task\ndef job(): file.acquire(); raise OSError",
    ],
)
async def test_a_stuck_worker_exits_and_its_job_is_delivered_again(site, client, code):
    site.add_code(f"{IMPATIENT}\n{code}")
    await enqueue_added("job")

    assert site.start("--lease=1").wait(180) == 1

    assert "worker_stuck" in site.log and "most recent call first" in site.log
    (message,) = client.call(
        "ReceiveMessage", QueueUrl=client.queue_url("jobs"), WaitTimeSeconds=20, AttributeNames=["All"]
    ).get("Messages", [])
    assert message["Attributes"]["ApproximateReceiveCount"] == "2"


async def test_a_handler_may_block_the_loop_within_its_timeout_or_while_it_moves_on(site):
    site.add_code(IMPATIENT)
    site.add_code("@app.task(timeout=100)\nasync def within(): time.sleep(6)")
    site.add_code("@app.task\nasync def moving():\n time.sleep(2)\n time.sleep(2)\n time.sleep(2)")
    for task in ("within", "moving"):
        await enqueue_added(task)

    assert site.run("--concurrency=1") == 0
    assert '"completed": 2' in site.log


async def test_a_worker_that_holds_the_interpreters_lock_past_its_timeout_is_ended(site):
    site.add_code("import cqs.consumer.transport.keeper as k; k.HUNG_S = 1")
    site.add_code("app.handlers['hold_interpreter'].timeout = 1; resource.setrlimit(resource.RLIMIT_CORE, (0, 0))")
    await jobs.hold_interpreter.enqueue()

    assert site.start("--lease=1").wait(180) == -signal.SIGABRT
    assert "in hold_interpreter" in site.log


async def test_a_consumer_in_a_program_lets_its_leases_run_out(app, client, monkeypatch):
    monkeypatch.setattr(watchdog, "BLOCKED_S", 1)
    others = []

    @app.task(timeout=0.5)
    async def block():
        while not others:
            others.extend(
                client.call(
                    "ReceiveMessage", QueueUrl=client.queue_url("jobs"), WaitTimeSeconds=1, AttributeNames=["All"]
                ).get("Messages", [])
            )
            time.sleep(0.1)  # noqa: ASYNC251

    await block.enqueue()

    with pytest.raises(RuntimeError, match="event loop was stuck"):
        await asyncio.wait_for(app.build_consumer(lease=1).run(), 120)
    assert others[0]["Attributes"]["ApproximateReceiveCount"] == "2"


async def test_the_time_that_a_handler_was_allowed_to_block_does_not_count_once_it_has_ended():
    lease = Mock(failed=None, started_s=time.monotonic(), handler=Mock(is_async=True, timeout=1_000))
    allowed, tick, on_blocked = 2 * watchdog.BLOCKED_S, Mock(side_effect=[False] * 1_000), Mock()
    watcher = watchdog.Watchdog(lambda: [lease] if tick.call_count <= allowed else [], on_blocked)
    watcher._stopped.wait = tick

    watcher._watch()  # On the loop, which therefore never turns.

    on_blocked.assert_called_once()
    assert tick.call_count == allowed + 1 + watchdog.BLOCKED_S + 1
