"""Real `cqs work` processes."""

import asyncio
import json
import random
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.consumer import jobs
from tests.consumer.helpers import count_messages
from tests.support import launcher
from tests.support.waiting import until

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[2]


@pytest.fixture
def start(cqs_server, tmp_path):
    (tmp_path / "myapp.py").write_text(Path(jobs.__file__).read_text())
    (tmp_path / "events").touch()
    started = []

    def start(*arguments):
        command = [sys.executable, "-P", "-m", "cqs", "work", *arguments]
        started.append(launcher.launch(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True))
        return started[-1]

    yield start
    for process in started:
        with process:
            process.kill()


@pytest.fixture
def read(tmp_path):
    def read(event, pid=None):
        """The numbers of the jobs with this event."""
        rows = [line.split() for line in (tmp_path / "events").read_text().split("\n")[:-1]]
        return [int(number) for kind, number, by in rows if kind == event and pid in (None, int(by))]

    return read


def peek_numbers(client):
    """The jobs that the pool still has. A lease may begin or end meanwhile, so the ready ones are read twice."""
    url, numbers = client.queue_url("jobs"), set()
    for state in ("ready", "in_flight", "delayed", "ready"):
        page = {"NextToken": None}
        while "NextToken" in page:
            page = client.call("PeekMessages", QueueUrl=url, State=state, MaxResults=100, NextToken=page["NextToken"])
            numbers |= {json.loads(one["Body"])["args"]["number"] for one in page.get("Messages", [])}
    return numbers


async def test_workers_killed_at_random_do_every_job_and_repeat_only_unacknowledged_ones(
    start, read, client, pytestconfig
):
    dice, everything = random.Random(pytestconfig.getoption("seed") or 0), set(range(1_000))
    await asyncio.gather(*(jobs.brief.with_options(zone=f"t{one % 7}/{one}").enqueue(one) for one in everything))
    unacknowledged, kills = everything, 0

    while unacknowledged and kills < 8:
        before = len(read("started"))
        workers = [start("myapp:app", "--concurrency", "4", "--lease", "2") for _ in range(2)]
        for worker in workers:
            goal = len(read("started")) + dice.randint(1, 40)
            await until(lambda goal=goal: len(read("started")) >= goal or count_messages(client) == (0, 0, 0))
            worker.kill()
            worker.wait()
            kills += 1
        assert set(read("started")[before:]) <= unacknowledged
        unacknowledged = peek_numbers(client)
        assert everything - unacknowledged <= set(read("done"))

    last = start("myapp:app")
    await until(lambda: count_messages(client) == (0, 0, 0))
    last.terminate()

    assert last.wait() == 0
    assert set(read("done")) == everything
    assert set(read("started", last.pid)) <= unacknowledged
    assert max(Counter(read("started", last.pid)).values(), default=1) == 1
    assert len(everything) < len(read("started")) < 1.5 * len(everything)
    assert count_messages(client, "jobs-dead") == (0, 0, 0)


async def test_sigterm_lets_jobs_finish_within_the_grace_period_and_gives_back_the_rest(start, read, client, tmp_path):
    for number in range(5):
        await jobs.wait_for_file.enqueue(number)
    worker = start("myapp", "--concurrency", "2", "--grace", "5s")
    await until(lambda: len(read("started")) == 2)

    worker.send_signal(signal.SIGTERM)
    await until(lambda: "worker_stopping" in worker.stderr.readline())
    (tmp_path / "go-0").touch()

    assert worker.wait() == 0
    assert (sorted(read("started")), read("done")) == ([0, 1], [0])
    assert count_messages(client) == (4, 0, 0)


def test_metrics(start, cqs_server):
    worker = start("myapp:app", "--metrics-port", "0")
    url = f"http://127.0.0.1:{json.loads(worker.stderr.readline())['port']}/metrics"
    jobs.brief.enqueue_sync(1)

    def scrape():
        with urlopen(url) as response:
            return response.read().decode().splitlines()

    asyncio.run(until(lambda: 'cqs_worker_jobs_total{outcome="completed",task="brief"} 1.0' in scrape()))
    asyncio.run(until(lambda: "cqs_worker_running 0.0" in scrape()))
    assert {'cqs_worker_job_seconds_count{task="brief"} 1.0', "cqs_worker_waiting 0.0"} <= set(scrape())
    assert "# TYPE cqs_worker_failed_calls_total counter" in scrape()


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (["nowhere:app"], "there is no module nowhere"),
        (["myapp.py"], "expected a module and its App"),
        (["myapp:brief"], "has no cqs.consumer.App called brief"),
        (["myapp", "--pool", "plain"], "the queue plain is no pool"),
    ],
)
def test_wrong_usage(start, client, arguments, text):
    client.create_queue("plain")
    worker = start(*arguments)

    assert text in worker.communicate()[1].splitlines()[-1]
    assert worker.returncode == 2


def test_in_the_example_the_small_tenant_overtakes_the_big_one():
    command = [sys.executable, ROOT / "examples" / "fair_jobs.py"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)

    assert (done.stdout.splitlines()[-1], done.stderr) == ("small was done after 6 of 3,003 jobs", "")
