"""A soft timeout lets a job clean up."""

import asyncio
import sqlite3
import subprocess
import sys
import threading
import time
from contextlib import closing

import pytest

from cqs.consumer import App, SoftTimeout, get_current_job
from tests.consumer import harmful_jobs as jobs
from tests.consumer.helpers import read_reasons
from tests.consumer.worker_site import enqueue_added
from tests.consumer.worker_site import site as site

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


async def test_an_attempt_that_has_timed_out_does_not_get_it_late(app, client):
    released, ended, cleaned = threading.Event(), threading.Event(), []

    @app.task(retries=0, soft_timeout=0.1, timeout=0.3)
    def write():
        try:
            released.wait()
        except SoftTimeout:
            cleaned.append(True)
        finally:
            ended.set()

    await write.enqueue()
    assert await app.run_until_idle() == {"dead": 1}
    released.set()

    assert ended.wait(60) and not cleaned


INTERRUPTED = """
import logging, sqlite3
from cqs.consumer import PermanentError, SoftTimeout
file = logging.FileHandler("own")
logging.basicConfig(level="INFO", handlers=[file])

def log():
    while True:
        logging.info("busy")

def swallow():
    logging.info("%s", eval("type('', (), {'__str__': lambda _: time.sleep(600)})()"))
    record("went_on")

def replace():
    database = sqlite3.connect(":memory:")
    database.create_function("nap", 1, time.sleep)
    database.execute("SELECT nap(600)")

def lock():
    file.acquire()
    time.sleep(600)

@app.task(retries=1, backoff=0, soft_timeout=0.3)
def export(how: str):
    try:
        while how == "spin": pass
        globals()[how]()
    except SoftTimeout:
        record("cleaned")
        raise PermanentError(how)
"""


@slow
@pytest.mark.parametrize(
    ("ways", "mode"),
    [
        (["swallow", "replace"], "--concurrency=2"),
        pytest.param(["lock"] + ["log"] * 7, "--concurrency=16", marks=pytest.mark.extended),
        pytest.param(["lock", "log", "swallow", "replace", "spin"], "--processes=1", marks=pytest.mark.extended),
    ],
)
async def test_the_handler_gets_it_and_its_process_runs_no_other_job(site, client, ways, mode):
    site.add_code(INTERRUPTED)
    for how in ways:
        await enqueue_added("export", how=how)
    await jobs.healthy.with_options(priority=9).enqueue()

    assert site.run(mode) == 0

    assert sorted(read_reasons(client)) == sorted(f"PermanentError: {how}" for how in ways)
    assert len({*site.read("cleaned"), *site.read("healthy")}) == len(ways) + 1
    assert not site.read("went_on")
    assert "lock" not in ways or "process_hung" in site.log


@slow
@pytest.mark.extended
async def test_jobs_that_end_in_time_run_side_by_side_and_do_not_pay_for_a_childs_start(site, client):
    site.add_code("app.on_start(lambda: time.sleep(3))")
    site.add_code(
        "@app.task(retries=0, soft_timeout=2, timeout=2.5)\ndef quick(): record('quick')\n"
        "@app.task(retries=0, soft_timeout=100)\ndef meet():\n record('met')\n"
        " while open('events').read().count('met') < 3 or 'quick' not in open('events').read(): time.sleep(0.05)"
    )
    for task in ("meet", "meet", "meet", "quick"):
        await enqueue_added(task)

    assert site.run("--concurrency=4") == 0

    assert (len(set(site.read("met"))), len(site.read("quick")), read_reasons(client)) == (3, 1, [])
    assert len(site.read("on_start")) <= 5


@slow
@pytest.mark.extended
async def test_an_application_that_starts_only_once_still_runs_its_jobs(site):
    site.add_code("app.on_start(lambda: os.mkdir('once'))\n@app.task(soft_timeout=100)\ndef soft(): record('soft')")
    await enqueue_added("soft")

    assert site.run() == 0

    assert site.read("soft") == site.read("on_stop") and "soft_timeout_unsafe" in site.log


@slow
@pytest.mark.extended
async def test_an_application_whose_second_start_waits_for_the_first_still_runs_its_jobs(site):
    site.add_code(
        "import fcntl\nfrom cqs.consumer.execution import isolation\nisolation.START_S_MIN = 0\n"
        "lock = open('lock', 'w')\napp.on_start(lambda: fcntl.flock(lock, fcntl.LOCK_EX))\n"
        "@app.task(soft_timeout=100)\ndef soft(): record('soft')"
    )
    await enqueue_added("soft")

    assert site.run() == 0

    assert site.read("soft") == site.read("on_stop") != [] and "soft_timeout_unsafe" in site.log


STORED = """
import datetime, sqlalchemy
from cqs.consumer import SoftTimeout
from cqs.consumer.sqlalchemy import SQLAlchemyOutbox
engine, metadata = sqlalchemy.create_engine("sqlite:///results.db"), sqlalchemy.MetaData()
app = App(pool="jobs", outbox=SQLAlchemyOutbox(engine, metadata, keep_results=datetime.timedelta(days=1)))
metadata.create_all(engine)

@app.task(retries=0, soft_timeout=0.5)
def repeat(how: str):
    try:
        time.sleep(600 if how.startswith("late") else 0)
    except SoftTimeout:
        pass
    return how
"""


@slow
@pytest.mark.parametrize("mode", ["--concurrency=1", pytest.param("--processes=1", marks=pytest.mark.extended)])
async def test_a_child_returns_a_value_that_is_larger_than_its_sockets_buffer(site, client, mode):
    site.add_code(STORED)
    values = ["late" * 250_000, "soon" * 250_000]
    for value in values:
        await enqueue_added("repeat", how=value)

    assert site.run(mode) == 0

    assert read_reasons(client) == []
    with closing(sqlite3.connect(site.path / "results.db")) as database:
        stored = database.execute("SELECT status, value FROM cqs_results ORDER BY value").fetchall()
    assert stored == [("succeeded", f'"{value}"') for value in values]


@slow
@pytest.mark.extended
async def test_while_no_child_can_start_the_other_tasks_run(site):
    site.add_code("app.on_start(lambda: os.path.exists('broken') and 1 / 0)")
    site.add_code("@app.task(retries=0, soft_timeout=0.1)\ndef soft(): open('broken', 'w'); time.sleep(600)")
    await enqueue_added("soft")
    await enqueue_added("soft")
    await jobs.healthy.with_options(priority=9).enqueue()

    assert site.run("--concurrency=1") == 0

    assert site.read("healthy") and "process_failed" in site.log and '"given_back": 1' in site.log


def test_a_withdrawn_soft_timeout_leaves_the_interpreter_traceable():
    program = """if True:
        import sys, threading, time
        from cqs.consumer.execution.soft_timeout import SoftLimit
        limit = SoftLimit(0.5, False)
        def block():
            with limit:
                threading.Event().wait()
        threading.Thread(target=block, daemon=True).start()
        while not limit.has_raised:
            time.sleep(0.01)
        limit.withdraw()
        def trace(*_):
            return trace
        sys.settrace(trace)
        (lambda: None)()
    """

    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)


UNWOUND = """
import contextlib, os, sys, time
from cqs.consumer import SoftTimeout
from cqs.consumer.execution.soft_timeout import SoftLimit

exec('''
@contextlib.contextmanager
def library():
    try:
        yield
    finally:
        raise OSError("no rollback")
''')

@contextlib.contextmanager
def own():
    try:
        yield
    finally:
        raise KeyError

def nested():
    with library(), library():
        time.sleep(600)

@library()
def decorated():
    while True:
        pass

def translated():
    with own():
        time.sleep(600)

def failed_clean_up():
    try:
        time.sleep(600)
    except SoftTimeout:
        os.remove("/no/such/file")

def handle(run):
    try:
        run()
    except Exception as error:
        print(type(error).__name__)

for run in (nested, decorated, translated, failed_clean_up):
    with SoftLimit(0.2, False):
        handle(run)
    assert sys.gettrace() is sys.getprofile() is None
"""


@slow
def test_only_the_application_can_replace_it_on_its_way_up(tmp_path):
    (tmp_path / "program.py").write_text(UNWOUND)

    caught = subprocess.check_output([sys.executable, tmp_path / "program.py"], text=True, timeout=60)

    assert caught.split() == ["SoftTimeout", "SoftTimeout", "KeyError", "FileNotFoundError"]
