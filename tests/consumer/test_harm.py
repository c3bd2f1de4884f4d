"""One job can't harm another, in real `cqs work` processes with and without children."""

import asyncio
import json
import os
import signal
import socket
from collections import Counter
from urllib.request import urlopen

import pytest

from tests.consumer import harmful_jobs as jobs
from tests.consumer.helpers import count_messages, read_reasons
from tests.consumer.worker_site import extended, is_running
from tests.consumer.worker_site import site as site
from tests.support.waiting import until

pytestmark = pytest.mark.slow
both = pytest.mark.parametrize("mode", ["--concurrency=3", pytest.param("--processes=2", marks=extended)])


async def enqueue(task, count):
    await asyncio.gather(*(task.enqueue() for _ in range(count)))


@both
async def test_what_a_job_sets_raises_or_forks_stays_its_own(site, client, mode):
    site.add_code("import logging; logging.basicConfig(handlers=[logging.StreamHandler(), logging.FileHandler('own')])")
    for task in (jobs.interrupt, jobs.exit_in_task, jobs.terminate_child):
        await task.enqueue()
    await enqueue(jobs.log_in, 30)

    assert site.run(mode) == 0

    assert site.read("user") == ["nobody"] * 30
    assert site.read("exit_code") == ["-15"]
    assert read_reasons(client) == ["KeyboardInterrupt", "SystemExit: 3"]
    assert site.log.count("job_failed") == site.log.count('"event": "job_failed"') == 2
    assert (site.path / "own").read_text().count("job_failed") == 2


@both
async def test_a_forked_process_exits_where_it_leaves_the_applications_code(site, mode):
    site.add_code("app.on_stop(fork)\n@app.around_run\ndef note(job):\n yield\n record('ran', job.id)")
    ids = [await jobs.fork_in_thread.enqueue()]
    for ending in ("return", "exit", "quit", "raise"):
        ids += [await jobs.fork.enqueue(ending), await jobs.fork_async.enqueue(ending)]

    assert site.run(mode) == 0

    hooks = len(site.read("on_stop"))
    assert Counter(site.read("forked")) == {"return:0": 3 + hooks, "exit:3": 2, "quit:0": 2, "raise:1": 2}
    assert sorted(site.read("ran")) == sorted(ids)
    assert site.log.count("OSError: in a fork") == 2


@extended
async def test_a_job_that_crashes_its_workers_dies_alone(site, client, cqs_server):
    await jobs.segfault.with_options(zone="culprit").enqueue()
    for number in range(5):
        await jobs.healthy.with_options(zone=f"t{number}").enqueue(0.3)

    for _ in range(11):
        assert site.run() == -signal.SIGSEGV
        cqs_server.advance(60)
    assert site.run() == 0

    assert len(site.read("healthy")) >= 5
    assert count_messages(client) == (0, 0, 0)
    assert read_reasons(client) == ["delivered 11 times without an outcome; it may crash its workers"]


async def test_a_job_that_crashes_a_child_dies_alone(site, client):
    await jobs.healthy.enqueue(0.5)
    await jobs.segfault.enqueue()
    await enqueue(jobs.healthy, 4)

    assert site.run("--processes=2") == 0

    assert len(site.read("healthy")) == 5
    (reason,) = read_reasons(client)
    assert reason.startswith("ProcessDied: signal 11 (Segmentation fault")


@extended
async def test_a_child_that_is_killed_at_its_first_start_is_replaced(site):
    site.add_code("import cqs.consumer.execution.processes; cqs.consumer.execution.processes.RESTART_S = 0")
    site.add_code("app.on_start(lambda: open('events').read().count('on_start') == 1 and os.kill(os.getpid(), 9))")
    await jobs.healthy.enqueue()

    assert site.run("--processes=1") == 0
    assert site.read("healthy") == site.read("on_start")[1:] != []


@extended
async def test_unlimited_retries_do_not_cover_crashes(site, client):
    site.add_code("import cqs.consumer.outcomes as o; o.COUNTED_ATTEMPTS_MAX = o.SUSPECT_CRASHES = 1")
    await jobs.always_exit.enqueue()

    site.start("--processes=1")

    await until(lambda: count_messages(client) == (0, 0, 0))
    assert read_reasons(client) == ["ProcessDied: exit code 7"]


@both
async def test_jobs_that_hang_give_up_their_workers(site, client, mode):
    await enqueue(jobs.hang, 3)
    await jobs.healthy.with_options(priority=9).enqueue()
    site.start(mode)

    await until(lambda: site.read("healthy") and count_messages(client) == (0, 0, 0))

    assert read_reasons(client) == ["TimeoutError: not done within 0.5 s"] * 3
    assert sum(map(is_running, site.read("on_start"))) <= 2


@extended
@pytest.mark.parametrize(("task", "count"), [(jobs.hang, 60), (jobs.hang_in_executor, 130), (jobs.hang_at_limit, 2)])
async def test_a_worker_whose_threads_are_stuck_starts_anew(site, client, task, count):
    site.add_code("import cqs.consumer.worker.workers; cqs.consumer.worker.workers.STUCK_S = 0.1")
    await enqueue(task, count)
    worker = site.start("--concurrency=25", "--grace=1")

    await until(lambda: len(site.read("on_start")) >= 2 and count_messages(client, "jobs-dead")[0] == count)

    assert set(site.read("on_start")) == {str(worker.pid)}


@both
async def test_nothing_that_a_job_starts_holds_or_outlives_the_worker(site, client, mode):
    site.add_code("import atexit; atexit.register(record, 'atexit')")
    await jobs.start_much.enqueue()
    worker = site.start(mode, "--grace=0")
    await until(lambda: site.read("pid"))

    worker.terminate()

    assert worker.wait(60) == 0
    assert str(worker.pid) in site.read("atexit")
    await until(lambda: not any(map(is_running, site.read("pid"))) and count_messages(client) == (1, 0, 0))


@extended
async def test_a_blocked_event_loop_does_not_hold_the_worker(site, client):
    await jobs.block_loop.enqueue()
    worker = site.start("--grace=0", "--lease=600")
    await until(lambda: site.read("pid"))

    worker.terminate()

    assert (worker.wait(60), count_messages(client)) == (0, (1, 0, 0))


@both
async def test_a_task_at_its_limit_holds_up_no_other_in_its_zone(site, mode):
    """Jobs that have waited too long are never given back here, so only skipping reaches the last one."""
    site.add_code("import cqs.consumer.worker.manager; cqs.consumer.worker.manager.WAIT_S = 600")
    await enqueue(jobs.limited, 1_000)
    await jobs.healthy.enqueue()
    site.start(mode)

    await until(lambda: site.read("healthy"))


@extended
async def test_children_and_theirs_die_with_a_killed_parent(site):
    await jobs.hold_interpreter.enqueue()
    worker = site.start("--processes=2")
    await until(lambda: len(site.read("pid")) == 2)

    worker.kill()

    await until(lambda: not any(map(is_running, site.read("pid") + site.read("on_start"))))


@extended
async def test_children_are_replaced_after_jobs_memory_or_death_and_share_one_metrics_port(site):
    await jobs.grow.enqueue()
    await enqueue(jobs.healthy, 4)
    worker = site.start("--processes=1", "--max-jobs=3", "--max-memory=200", "--metrics-port=0")

    def has_completed(count):
        with urlopen(f"http://127.0.0.1:{json.loads(site.log.splitlines()[0])['port']}/metrics") as response:
            return f'{{outcome="completed",task="healthy"}} {count}.0' in response.read().decode()

    await until(lambda: site.read("healthy") and has_completed(4))
    os.kill(int(site.read("healthy")[-1]), signal.SIGKILL)
    await jobs.healthy.enqueue()
    await until(lambda: has_completed(5))
    worker.terminate()

    assert worker.wait(60) == 0
    grown, tired, killed, last = site.read("on_start")
    assert Counter(site.read("healthy")) == {tired: 3, killed: 1, last: 1}
    assert site.read("on_stop") == [grown, tired, last]


@both
async def test_the_log_says_what_is_served_and_the_endpoint_holds_for_jobs(site, client, mode):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        env = os.environ | {"AWS_ENDPOINT_URL_SQS": f"http://127.0.0.1:{closed.getsockname()[1]}"}
        await jobs.enqueue_another.enqueue()
        assert site.run(mode, "--endpoint", client.endpoint, "--pool=jobs", "--pool=new", env=env) == 0

    first, *others = (json.loads(line) for line in site.log.splitlines() if line != "enqueuing")
    assert (first["server"], first["pools"]) == (client.endpoint, ["jobs", "new"])
    assert first["tasks"] == sorted(jobs.app.handlers)
    assert [one["event"] for one in others] == ["worker_started", "pool_created", "worker_stopped"]
    assert len(site.read("healthy")) == site.log.count("enqueuing") == 1


@extended
@pytest.mark.parametrize(
    ("code", "arguments", "status", "text"),
    [
        ("app.task(name='nightly', cron='61 * * * *')(lambda: None)", [], 2, "cqs: task nightly: cron is '61 * * * *'"),
        ("app.on_start(lambda: 1 / 0)", ["--processes=2"], 1, "cqs: a child process ended while it was starting"),
        ("os.getpgrp() == os.getpid() and 1 / 0", ["--processes=1"], 1, "it was starting, with exit code 1"),
        ("app.on_start(segfault)", ["--processes=1"], 1, "ended while it was starting, with signal 11"),
        ("", ["--processes=2", "-c2"], 2, "either --concurrency or --processes"),
        ("", ["--max-jobs=2"], 2, "need --processes"),
    ],
)
def test_a_worker_that_cannot_start_says_why(site, code, arguments, status, text):
    site.add_code(code)

    assert site.run(*arguments) == status
    assert text in site.log.splitlines()[-1]


@extended
def test_a_worker_whose_service_cannot_start_does_not_say_that_it_has_started(site):
    site.add_code("from unittest.mock import Mock; from cqs.errors import ConfigError")
    site.add_code("app.add_service(Mock(start=Mock(side_effect=ConfigError('the table is missing'))))")

    assert site.run() == 2
    assert "the table is missing" in site.log and "worker_started" not in site.log


@extended
@both
async def test_django_is_set_up_before_the_app_is_imported(site, mode):
    (site.path / "settings.py").write_text("INSTALLED_APPS = ['django.contrib.contenttypes']")
    site.add_code("import django.contrib.contenttypes.models")
    await jobs.healthy.enqueue()

    assert site.run(mode, env=os.environ | {"DJANGO_SETTINGS_MODULE": "settings"}) == 0
    assert len(site.read("healthy")) == 1


@extended
async def test_a_soft_timeout_ends_a_blocking_call_in_a_child(site, client):
    site.add_code(
        "@app.task(retries=0, soft_timeout=1)\ndef nap():\n try: time.sleep(600)\n finally: record('cleaned')"
    )
    await jobs.log_in.enqueue()
    client.send_message(client.queue_url("jobs"), '{"task": "nap"}')
    await jobs.healthy.enqueue()

    assert site.run("--processes=1") == 0

    assert site.read("cleaned") + site.read("healthy") == site.read("on_start") == site.read("on_stop")
    assert (site.read("user"), read_reasons(client)) == (["nobody"], ["SoftTimeout: not done within 1 s"])


@extended
async def test_the_failure_hook_hears_of_killed_children_and_may_crash_its_own(site, client):
    site.add_code("app.on_failure(lambda job, failure: record('failed', job.task) or os._exit(1))")
    site.add_code("app.handlers['hang'].retries = 0")
    for task in (jobs.segfault, jobs.hang, jobs.healthy):
        await task.enqueue()

    site.start("--processes=1")

    await until(lambda: count_messages(client) == (0, 0, 0))
    assert sorted(site.read("failed")) == ["hang", "segfault"]
    assert [reason[:11] for reason in read_reasons(client)] == ["ProcessDied", "TimeoutErro"]
    assert len(site.read("healthy")) == 1


@extended
async def test_a_failure_hook_that_crashes_workers_is_skipped_in_the_end(site, client, cqs_server):
    site.add_code("import cqs.consumer.worker.manager as m; m.CRASHES_MAX, m.HOOK_CRASHES_MAX = 0, 1")
    site.add_code("app.on_failure(lambda job, failure: record('failed') or os._exit(7))")
    await jobs.interrupt.enqueue()

    for status in (7, 7, 0):
        assert site.run() == status
        cqs_server.advance(60)

    assert len(site.read("failed")) == 2 and len(read_reasons(client)) == 1
