"""From `enqueue` to each outcome, with the server's clock moved by hand."""

import asyncio
import functools
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from unittest.mock import Mock

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from structlog.testing import capture_logs

from cqs.client import CallFailed
from cqs.consumer import App, NotAPool, PermanentError, Snooze, get_current_job
from cqs.consumer.pools import locate
from cqs.consumer.transport.source import Source
from tests.consumer.helpers import count_messages, read_reasons, receive
from tests.support.waiting import until

pytestmark = pytest.mark.slow


@dataclass
class Order:
    tea: str
    due: date


@pytest.fixture
def seen():
    return []


@pytest.fixture
def note(app, seen):
    @app.task
    async def note(text: str):
        seen.append(text)

    return note


async def test_handlers_get_typed_arguments_and_their_job(app, client, seen):
    @app.task
    def brew(order: Order, *, cups: int = 2):
        job = get_current_job()
        seen.append((order, cups, job.id, job.tenant, job.attempt, threading.current_thread().name))

    order = Order("Assam", date(2030, 1, 2))
    job_id = await brew.with_options(zone="acme/ann").enqueue(order)

    assert await app.run_until_idle() == {"completed": 1}
    assert seen == [(order, 2, job_id, "acme", 1, "cqs-worker-0")]
    assert count_messages(client) == (0, 0, 0)


async def test_jobs_that_jobs_enqueue_run_too(app):
    @app.task
    async def count_down(number: int):
        if number:
            await count_down.enqueue(number - 1)

    await count_down.enqueue(5)

    assert await app.run_until_idle() == {"completed": 6}


async def test_an_async_function_behind_a_plain_decorator_runs(app, note, seen):
    app.task(name="wrapped")(functools.wraps(note._handler.function)(lambda text: note(text))).enqueue_sync("a")

    assert await app.run_until_idle() == {"completed": 1}
    assert seen == ["a"]


def test_threads_and_successive_loops_enqueue(app, note, seen):
    with ThreadPoolExecutor(8) as threads:
        ids = set(threads.map(note.enqueue_sync, map(str, range(40))))
    ids |= {asyncio.run(note.enqueue(str(number))) for number in (40, 41)}

    assert asyncio.run(app.run_until_idle()) == {"completed": 42}
    assert len(ids) == len(set(seen)) == 42


async def test_priorities_order_a_zone(app, note, seen):
    in_zone = note.with_options(zone="acme")
    for priority in (9, None, 0):
        await in_zone.with_options(priority=priority).enqueue(str(priority))

    await app.run_until_idle(concurrency=1)

    assert seen == ["0", "None", "9"]
    with pytest.raises(CallFailed, match=r"cqs\.priority"):
        await note.with_options(priority=10).enqueue("")


async def test_delays_follow_the_servers_clock(app, cqs_server, note):
    await note.with_options(at=datetime.now(UTC) + timedelta(days=2)).enqueue("")
    for delay_s in (2 * 86_400, 600, 7_200):
        if delay_s < 86_400:
            await note.with_options(delay=delay_s).enqueue("")
        cqs_server.advance(delay_s - 100)
        assert await app.run_until_idle() == {}
        cqs_server.advance(101)
        assert await app.run_until_idle() == {"completed": 1}

    with pytest.raises(CallFailed, match="DelaySeconds must be >= 0 and <= 1206000"):
        await note.with_options(delay=timedelta(days=14)).enqueue("")


async def test_keys_and_cancelling(app, note, seen):
    keyed = note.with_options(zone="acme", key="k")
    assert await keyed.enqueue("first") == await keyed.enqueue("second")
    job_id = await note.enqueue("by id")
    await keyed.with_options(zone="initech").enqueue("kept")

    assert await app.cancel(task=keyed, key="k") == app.cancel_sync(job_id) == "cancelled"
    assert await app.cancel(job_id) == "not_found"
    await app.run_until_idle()
    assert seen == ["kept"]
    with pytest.raises(ValueError, match="either"):
        await app.cancel()


async def test_a_failing_job_is_retried_in_line_then_later_and_then_dead(app, client, cqs_server, seen):
    @app.task(retries=2, inline_retries=1, backoff=1_000)
    async def fail():
        seen.append(get_current_job().attempt)
        raise OSError("no tea \x00")

    await fail.enqueue()
    for backoff_s in (1_000, 2_000):
        assert await app.run_until_idle() == {"retried": 1}
        cqs_server.advance(backoff_s / 2 - 100)
        assert await app.run_until_idle() == {}
        cqs_server.advance(backoff_s / 2 + 100)

    assert await app.run_until_idle() == {"dead": 1}
    assert seen == [1, 1, 2, 2, 3, 3]
    assert read_reasons(client) == ["OSError: no tea \ufffd"]


async def test_a_permanent_error_is_not_retried_and_is_kept_in_a_pool_made_by_create_queue(app, client, seen):
    @app.task(inline_retries=3)
    def fail():
        seen.append(1)
        raise PermanentError("no such user")

    client.create_queue("jobs", tags={"cqs:pool": "true"})
    await fail.enqueue()
    assert await app.run_until_idle() == {"dead": 1}

    assert (seen, count_messages(client)) == ([1], (0, 0, 0))
    assert read_reasons(client) == ["PermanentError: no such user"]


async def test_exiting_or_a_stray_cancellation_fails_only_the_job(app, client):
    @app.task(retries=0)
    def leave():
        sys.exit(3)

    @app.task(retries=0)
    async def cancelled():
        raise asyncio.CancelledError

    await asyncio.gather(leave.enqueue(), cancelled.enqueue())

    assert await app.run_until_idle() == {"dead": 2}
    assert read_reasons(client) == ["CancelledError", "SystemExit: 3"]


async def test_snoozing_is_no_attempt(app, cqs_server, seen):
    @app.task(retries=0)
    async def wait():
        seen.append(get_current_job().attempt)
        raise Snooze(600)

    await wait.enqueue()
    for _ in range(3):
        assert await app.run_until_idle() == {"snoozed": 1}
        cqs_server.advance(600)

    assert seen == [1, 1, 1]


async def test_at_the_time_limit_a_coroutine_is_cancelled_and_a_thread_is_told(app, client, seen):
    @app.task(retries=0, inline_retries=2, timeout=0.2)
    async def hang():
        try:
            await asyncio.Event().wait()
        finally:
            seen.append("cancelled")

    @app.task(retries=0, timeout=0.2)
    def spin():
        while not get_current_job().is_cancelled:
            threading.Event().wait(0.01)
        seen.append("told")

    await asyncio.gather(hang.enqueue(), spin.enqueue())

    assert await app.run_until_idle() == {"dead": 2}
    await until(lambda: sorted(seen) == ["cancelled", "told"])
    assert read_reasons(client) == ["TimeoutError: not done within 0.2 s"] * 2


async def test_messages_that_cannot_run_are_dead_with_the_reason_and_stop_nothing(app, client, note, seen):
    await note.enqueue("before")
    for body in ("tea", "[]", '{"task":"note"}', '{"task":"note","args":{"text":1}}', '{"task":"note","args":{"x":1}}'):
        client.send_message(client.queue_url("jobs"), body)
    await note.enqueue("after")

    assert await app.run_until_idle() == {"completed": 2, "dead": 4, "unknown": 1}
    assert sorted(seen) == ["after", "before"]
    advice = "enqueue it through a task, or subscribe with raw delivery"
    assert read_reasons(client) == [
        "the arguments do not fit note: `text` is missing",
        "the arguments do not fit note: `text`: Expected `str`, got `int`",
        f"the message is no job: Expected `object`, got `array`; {advice}",
        f"the message is no job: Input data was truncated; {advice}",
    ]


async def test_an_unknown_task_waits_for_a_worker_that_knows_it(app, cqs_server, seen):
    await app.task(name="new", retries=0)(lambda: seen.append(get_current_job().attempt)).enqueue()

    assert await App().run_until_idle() == {"unknown": 1}
    cqs_server.advance(30)
    assert await app.run_until_idle() == {"completed": 1}
    assert seen == [1]


async def test_a_job_whose_workers_keep_dying_is_dead(app, client, cqs_server):
    await app.task(name="crash", retries=0)(lambda: None).enqueue()
    for _ in range(11):
        assert len(receive(client)) == 1
        cqs_server.advance(31)

    assert await app.run_until_idle() == {"dead": 1}
    assert read_reasons(client) == ["delivered 11 times without an outcome; it may crash its workers"]


async def test_limits_on_concurrency(app):
    running, most = [], {"all": 0, "limited": 0}

    async def work(name: str):
        running.append(name)
        most.update(all=max(most["all"], len(running)), limited=max(most["limited"], running.count("limited")))
        await until(lambda: most["all"] >= 5)
        await asyncio.sleep(0.01)
        running.remove(name)

    limited, free = app.task(name="limited", concurrency=2)(work), app.task(name="free")(work)
    for task, name, count in ((limited, "limited", 2), (free, "free", 10), (limited, "limited", 10)):
        for _ in range(count):
            await task.enqueue(name)

    assert await app.run_until_idle(concurrency=5) == {"completed": 22}
    assert most == {"all": 5, "limited": 2}


async def test_a_queue_that_is_no_pool_is_refused(app, client, note):
    client.create_queue("jobs")

    for use in (note.enqueue("a"), app.run_until_idle()):
        with pytest.raises(NotAPool, match="the queue jobs is no pool; `cqs set jobs --tag cqs:pool=true`"):
            await use
    assert count_messages(client) == (0, 0, 0)


async def test_a_worker_refuses_a_pool_with_single_delivery_and_takes_no_job(app, client, note):
    client.create_queue("jobs", tags={"cqs:pool": "true", "cqs:delivery": "single"})
    await note.enqueue("a")

    with pytest.raises(NotAPool, match="has single delivery, but a worker needs leases"):
        await app.run_until_idle()
    assert count_messages(client) == (1, 0, 0)


async def test_a_running_worker_takes_no_job_once_its_pool_has_single_delivery(app, client, note):
    source = Source(locate("jobs", client.endpoint), 30, Mock(), is_retrying=False)
    async with source.client:
        assert await source.receive(1, 0) == []
        client.call("TagQueue", QueueUrl=client.queue_url("jobs"), Tags={"cqs:delivery": "single"})
        await note.enqueue("a")

        with pytest.raises(CallFailed, match="requires a lease"):
            await source.receive(1, 0)
    assert count_messages(client) == (1, 0, 0)


async def test_a_pool_that_has_gone_is_created_again(app, client, cqs_server, note, seen):
    note.enqueue_sync("before")
    cqs_server.reset()
    note.enqueue_sync("after")

    await app.run_until_idle()
    assert seen == ["after"]
    assert [url.rpartition("/")[2] for url in client.list_queues()] == ["jobs", "jobs-dead"]


async def test_a_handler_runs_in_the_senders_trace(app, seen):
    task = app.task(name="traced")(lambda: seen.append(trace.get_current_span().get_span_context().trace_id))
    with TracerProvider(shutdown_on_exit=False).get_tracer("test").start_as_current_span("request") as span:
        await task.enqueue()
        task.enqueue_sync()

    await app.run_until_idle()
    assert seen == [span.get_span_context().trace_id] * 2


async def test_a_failed_job_stays_until_its_dead_letter_queue_exists_again(app, client, cqs_server):
    @app.task()
    def fail():
        raise PermanentError("no such user")

    await fail.enqueue()
    client.call("DeleteQueue", QueueUrl=client.queue_url("jobs-dead"))
    with capture_logs() as logs:
        assert await app.run_until_idle() == {"kept": 1}
    assert count_messages(client) == (0, 0, 1)
    assert "dead_letter_queue_missing" in [one["event"] for one in logs]

    client.create_queue("jobs-dead")
    cqs_server.advance(300)
    await app.run_until_idle()

    assert read_reasons(client) == ["PermanentError: no such user"]


async def test_jobs_that_expire_while_paused_or_snoozing_are_dead_lettered(app, client, cqs_server):
    @app.task()
    def wait():
        raise Snooze(7_200)

    await wait.enqueue()
    client.call("SetTenant", QueueUrl=client.queue_url("jobs"), Tenant="paused", Paused=True)
    await wait.with_options(zone="paused").enqueue()
    cqs_server.advance(timedelta(days=13, hours=23))
    assert await app.run_until_idle() == {"snoozed": 1}

    cqs_server.advance(3_600)
    assert count_messages(client, "jobs-dead") == (1, 0, 0)
    cqs_server.advance(timedelta(days=13))

    assert (count_messages(client), read_reasons(client)) == ((0, 0, 0), ["the retention period ended"] * 2)


@pytest.mark.parametrize("tags", [{"cqs:rate": "20"}, {"cqs:tenant-rate": "20"}, {"cqs:concurrency": "1"}])
async def test_run_until_idle_waits_for_jobs_that_a_limit_holds_back(app, client, note, tags):
    for text in "abcdef":
        await note.enqueue(text)
    client.call("TagQueue", QueueUrl=client.queue_url("jobs"), Tags=tags)

    assert await app.run_until_idle() == {"completed": 6}
