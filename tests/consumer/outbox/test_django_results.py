"""Django's tasks with stored results: their values, their cancellation, and Django's pool of connections."""

import pytest

from tests.consumer.outbox.shop import extend
from tests.support.needs import needs

pytestmark = [
    pytest.mark.extended,
    needs("pg_ctlcluster"),
    pytest.mark.parametrize("engine", ["postgresql"], indirect=True),
]

HEAD = """
import asyncio, subprocess, sys, threading
import django
django.setup()
from django.db import connection, transaction
from django.utils.safestring import mark_safe
from bank import tasks
from bank.jobs import app
from bank.models import Note
from cqs.consumer.outbox import backlog
backlog.WAIT_S = 60
def work(*flags):
    command = [sys.executable, "-m", "cqs", "work", "bank.jobs:app", "--until-idle", *flags]
    subprocess.run(command, check=True, timeout=60)
"""


@pytest.fixture
def run(cqs_server, start, tmp_path, monkeypatch):
    monkeypatch.setenv("BANK_RESULTS", "1")

    def run(script, tasks="", settings=""):
        extend(tmp_path / "bank/settings.py", settings)
        extend(tmp_path / "bank/tasks.py", "\nsignals.task_finished.disconnect(note_result)\n" + tasks)
        extend(tmp_path / "script.py", HEAD + script)
        assert start("bank migrate").wait() == 0
        assert start("script").wait(120) == 0

    return run


def test_requests_that_hold_the_whole_pool_get_results_and_cancel(run):
    script = """
from concurrent.futures import ThreadPoolExecutor
together = threading.Barrier(4)
def request(number):
    Note.objects.count()
    together.wait()
    result = tasks.echo.enqueue(number)
    statuses = [tasks.echo.get_result(result.id).status, app.cancel_sync(result.id)]
    together.wait()
    connection.close()
    return statuses
assert list(ThreadPoolExecutor(4).map(request, range(4))) == [["READY", "cancelled"]] * 4
"""
    run(script, settings='DATABASES["default"] |= {"CONN_MAX_AGE": 0, "OPTIONS": {"pool": True}}')


def test_values_are_stored_as_django_stores_them(run):
    tasks = """
import collections, datetime
from django.template import Context, Engine

@task
def make(what):
    page = Engine().from_string("<b>{{ what }}</b>").render(Context({"what": what}))
    day = datetime.date(2026, 1, 2)
    return {"page": page, "mixed": {b"k": (b"caf\\xc3\\xa9", range(2), page, day), None: 1}, "binary": b"\\xff"}[what]
"""
    script = """
page, mixed, binary = results = [tasks.make.enqueue(mark_safe(what)) for what in ("page", "mixed", "binary")]
work("--processes", "1")
for result in results:
    result.refresh()
assert page.return_value == "<b>page</b>"
assert mixed.return_value == {"k": ["caf\\xe9", [0, 1], "<b>mixed</b>", "2026-01-02"], "null": 1}
assert (binary.status, binary.attempts, binary.errors[0].exception_class) == ("FAILED", 1, UnicodeDecodeError)
"""
    run(script, tasks)


def test_an_async_task_is_cancelled_and_may_block_or_have_middleware_that_queries(run):
    settings = """
for name in ("timeout", "soft_timeout"):
    TASKS[name] = TASKS["default"] | {"OPTIONS": {"app": "bank.jobs.app", "retries": 0, name: 3}}
"""
    tasks = """
import asyncio, pathlib, threading
from bank.jobs import app
together = threading.Barrier(2)

@app.around_run
def note_run(job):
    Note.objects.create(text="middleware")
    yield

signals.task_started.connect(lambda **_: Note.objects.create(text="signal"), weak=False)

@task
async def hang(name):
    try:
        await asyncio.Event().wait()
    except asyncio.CancelledError:
        pathlib.Path(name).touch()
        raise

@task
async def block():
    together.wait(30)
    await Note.objects.acreate(text="task")
"""
    script = """
import collections, os
results = [tasks.hang.using(backend=name).enqueue(name) for name in ("timeout", "soft_timeout")]
results += [tasks.block.enqueue(), tasks.block.enqueue()]
work()
for result in results:
    result.refresh()
assert os.path.exists("timeout") and os.path.exists("soft_timeout")
errors = [[one.exception_class.__name__ for one in result.errors] for result in results]
assert errors == [["TimeoutError"], ["SoftTimeout"], [], []], errors
assert collections.Counter(Note.objects.values_list("text", flat=True)) == {"middleware": 4, "signal": 4, "task": 2}
"""
    run(script, tasks, settings)
