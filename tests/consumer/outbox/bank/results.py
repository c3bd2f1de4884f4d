"""Enqueues through Django's Tasks framework, runs a worker with child processes, and checks the results."""

# ruff: noqa: E402
import subprocess
import sys
from unittest import TestCase

import django

django.setup()

from asgiref.sync import async_to_sync
from django.db import transaction

from bank.jobs import app, note, outbox
from bank.tasks import crash, echo, fail_once, return_no_json
from cqs.consumer.outbox import backlog

backlog.WAIT_S = 60
assert echo.get_backend().supports_get_result
with transaction.atomic():
    rolled_back = echo.enqueue("never")
    transaction.set_rollback(True)
with transaction.atomic():
    retried = fail_once.using(queue_name="acme").enqueue("a", b=None)
    retried.refresh()
    assert retried.status == "READY" and retried.attempts == 0
outbox._databases.finish(60)
outside, killed, odd, cancelled = echo.enqueue("hi"), crash.enqueue(), return_no_json.enqueue(), echo.enqueue("no")
assert app.cancel_sync(cancelled.id) == "cancelled"
for unknown in (rolled_back.id, note.enqueue_sync("no Django task")):
    with TestCase().assertRaises(Exception) as raised:
        echo.get_result(unknown)
    assert type(raised.exception).__name__ == "TaskResultDoesNotExist"

subprocess.run([sys.executable, "-m", "cqs", "work", "bank.jobs:app", "--processes", "1", "--until-idle"], check=True)

found = fail_once.get_result(retried.id)
assert (found.status, found.return_value, found.attempts) == ("SUCCESSFUL", "('a',) {'b': None} in acme", 2)
assert (found.args, found.kwargs, found.task.queue_name) == (["a"], {"b": None}, "acme")
assert [one.exception_class for one in found.errors] == [KeyError]
assert retried.enqueued_at == found.enqueued_at < found.started_at <= found.last_attempted_at <= found.finished_at
assert async_to_sync(echo.aget_result)(outside.id).return_value == "hi"
for result, error in ((killed, "ProcessDied"), (odd, "TypeError"), (cancelled, "CancelledError")):
    result.refresh()
    assert (result.status, result.errors[-1].exception_class.__name__) == ("FAILED", error)
