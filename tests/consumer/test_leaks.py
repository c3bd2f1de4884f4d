"""What the resource trackers of a job's processes hold is removed, however these processes are ended."""

import signal

import pytest

from tests.consumer.worker_site import extended, is_running, list_left, site, start  # noqa: F401
from tests.consumer.worker_site import holding as holding
from tests.support.needs import needs
from tests.support.waiting import until

# ruff: noqa: F811
pytestmark = [pytest.mark.slow, needs("unshare")]  # stands for Linux, which has /dev/shm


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
