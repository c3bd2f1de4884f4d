"""`cqs work`, a producer and the commands, given both servers of a pair and no load balancer."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager
from urllib.parse import urlsplit

import psycopg
import pytest

from cqs.client import CallFailed, Client
from cqs.consumer import App
from tests.integration.pair import postgres, run, settings, start  # noqa: F401 (fixtures)
from tests.integration.process import serving
from tests.support.needs import needs
from tests.support.waiting import wait_until

# ruff: noqa: F811
pytestmark = [needs("pg_ctlcluster"), pytest.mark.slow]
JOBS = """
import os, time
from cqs.consumer import App, get_current_job

app = App()

@app.task(name="note")
def note(number: int) -> None:
    with open("ran", "a") as ran:
        ran.write(f"{number} {get_current_job().id}\\n")
    while number < 0 and not os.path.exists("released"):
        time.sleep(0.05)
"""


@contextmanager
def working(folder, endpoint):
    (folder / "jobs.py").write_text(JOBS)
    (folder / "ran").touch()
    words = [sys.executable, "-m", "cqs", "work", "jobs:app"]
    with (
        (folder / "log").open("w") as log,
        subprocess.Popen(
            words, cwd=folder, env=os.environ | {"CQS_ENDPOINT": endpoint}, stdout=log, stderr=log
        ) as worker,
    ):
        try:
            yield worker
        finally:
            worker.kill()


def declare_task(endpoints):
    @App(endpoint=endpoints).task(name="note")
    def note(number: int) -> None: ...

    return note


def read_runs(folder):
    return [tuple(line.split()) for line in (folder / "ran").read_text().splitlines()]


def test_every_job_runs_through_a_handover_and_a_kill(start, settings, tmp_path):
    first, second = start("first"), start("second")
    endpoint = f"{second.endpoint},{first.endpoint}"
    note, sent, in_doubt = declare_task(endpoint.split(",")), set(), []

    def produce(numbers):
        for number in numbers:
            try:
                sent.add((str(number), note.enqueue_sync(number)))
            except CallFailed as error:
                in_doubt.append(error.is_in_doubt)

    with working(tmp_path, endpoint) as worker:
        produce(range(20))
        wait_until(lambda: read_runs(tmp_path))
        first.process.terminate()
        produce(range(20, 60))
        first.process.wait(60)
        produce(range(60, 80))
        with serving("--node-name", "first", port=urlsplit(first.endpoint).port, **settings):
            second.stop(signal.SIGKILL)
            produce(range(80, 100))
            wait_until(lambda: sent <= set(read_runs(tmp_path)))
            assert "jobs-dead" in run({}, "ls", "--endpoint", endpoint)[1]
            worker.terminate()
            assert worker.wait(60) == 0

    messages = set(read_runs(tmp_path))
    assert in_doubt in ([], [True]), "only the send that crosses the stop may fail"
    assert {str(number) for number in range(60, 100)} <= dict(sent).keys()
    assert len(messages) == len(dict(messages)), "one send made two messages"


@pytest.mark.extended
def test_a_running_job_keeps_its_lease_when_the_active_server_hangs(start, settings, tmp_path):
    first, second = start("first"), start("second")
    endpoint = f"{first.endpoint},{second.endpoint}"
    note = declare_task(endpoint)
    note.enqueue_sync(-1)

    with working(tmp_path, endpoint), Client(endpoint) as client:
        wait_until(lambda: read_runs(tmp_path))
        url = client.queue_url("jobs")
        with psycopg.connect(settings["CQS_POSTGRES"], autocommit=True) as database:
            wait_until(lambda: database.execute("SELECT 1 FROM cqs.messages WHERE receive_count > 0").fetchall())
        first.process.send_signal(signal.SIGSTOP)
        assert run({}, "create", "other", "--endpoint", endpoint)[0] == 0
        note.enqueue_sync(1)
        wait_until(lambda: len(read_runs(tmp_path)) == 2)
        assert client.receive_message(url, wait_time_seconds=20) == []
        (tmp_path / "released").touch()
        wait_until(lambda: client.get_queue_attributes(url)["ApproximateNumberOfMessagesNotVisible"] == "0")

    assert [number for number, _ in read_runs(tmp_path)] == ["-1", "1"]
    assert "lease_lost" not in (tmp_path / "log").read_text()
