"""What the resource trackers of a job's processes hold is removed, however these processes are ended."""

import os
import signal
import sys
from pathlib import Path

import pytest

from tests.consumer.test_harm import extended, is_running, site  # noqa: F401
from tests.support import launcher
from tests.support.needs import needs
from tests.support.waiting import until

# ruff: noqa: F811
pytestmark = [pytest.mark.slow, needs("unshare")]  # stands for Linux, which has /dev/shm

HOLD = """
from multiprocessing.shared_memory import SharedMemory

def hold(*_):
    kept.extend([SharedMemory(create=True, size=1), multiprocessing.get_context("spawn").Lock()])
    record("pid", subprocess.Popen(["sh", "-c", "trap '' TERM; exec sleep 600"]).pid)
    record("held", kept[-2].name)
    record("held", "sem." + kept[-1]._semlock.name[1:])
    time.sleep(600)

app.task(name="hold")(lambda: hold())
app.task(name="hold_briefly", timeout=5, retries=0)(lambda: hold())
"""


def start(site, *arguments, wrapper=()):
    with (site.path / "log").open("a") as log:
        command = [*wrapper, sys.executable, "-P", "-m", "cqs", *arguments]
        site.workers.append(launcher.launch(command, cwd=site.path, stdout=log, stderr=log))
    return site.workers[-1]


def list_left(site):
    return [path for name in site.read("held") if (path := Path("/dev/shm", name)).exists()]


@pytest.fixture
def holding(site):
    site.add_code(HOLD)
    yield site
    for path in list_left(site):
        path.unlink()
    for pid in filter(is_running, site.read("pid")):
        os.kill(int(pid), signal.SIGKILL)


async def wait_until_clean(site):
    await until(lambda: not list_left(site) and not any(map(is_running, site.read("pid"))))


@pytest.mark.parametrize(
    ("mode", "number"),
    [
        pytest.param("--concurrency=1", signal.SIGKILL, marks=extended),
        pytest.param("--concurrency=1", signal.SIGTERM, marks=extended),
        ("--processes=1", signal.SIGKILL),
        pytest.param("--processes=1", signal.SIGTERM, marks=extended),
    ],
)
async def test_at_the_end_of_a_worker(holding, app, mode, number):
    await app.task(name="hold")(lambda: None).enqueue()
    worker = holding.start(mode, "--grace=0")
    await until(lambda: len(list_left(holding)) == 2)

    worker.send_signal(number)

    await wait_until_clean(holding)


@extended
async def test_at_a_timeout(holding, app):
    await app.task(name="hold_briefly")(lambda: None).enqueue()
    worker = holding.start("--processes=1")
    await until(lambda: len(holding.read("held")) == 2)

    await wait_until_clean(holding)
    assert worker.poll() is None


@extended
async def test_at_the_timeout_of_a_function(holding, client):
    client.send_message(client.create_queue("orders"), "order")
    start(holding, "trigger", "orders", "myapp:hold", "--timeout=5")
    await until(lambda: len(holding.read("held")) == 2)

    await wait_until_clean(holding)


@extended
@pytest.mark.parametrize("command", [["trigger", "orders", "myapp:record"], ["work", "myapp", "--processes=1"]])
async def test_an_idle_process_removes_its_temporary_folders(site, client, command):
    site.add_code("import tempfile; folder = tempfile.TemporaryDirectory(prefix='scratch', dir='.')")
    site.add_code("app.on_start(lambda: record('Records'))")
    client.send_message(client.create_queue("orders"), "order")
    process = start(site, *command)
    await until(lambda: "Records" in (site.path / "events").read_text())
    assert list(site.path.glob("scratch*"))

    process.terminate()

    assert (process.wait(60), list(site.path.glob("scratch*"))) == (0, [])
