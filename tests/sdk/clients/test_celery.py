"""Celery with kombu's SQS transport: two workers, 200 tasks, one whose ETA is after the visibility timeout, and a
restart of the server."""

import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.sdk.clients.celery_workers import _HERE, LATE, TASKS, workers
from tests.sdk.interpreters import celery_python
from tests.sdk.server_process import ServerProcess
from tests.support.waiting import wait_until

pytestmark = pytest.mark.extended

COUNT = 200
ETA_S = 5
LATE_VISIBILITY_S = 2
DONE_S_MAX = 90
DOWN_S = 2
"""Long enough for each worker to try a receive."""


def in_queues(sqs: Any) -> int:
    names = [f"ApproximateNumberOfMessages{kind}" for kind in ("", "NotVisible", "Delayed")]
    total = 0
    for queue in (TASKS, LATE):
        url = sqs.get_queue_url(QueueName=queue)["QueueUrl"]
        told = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)["Attributes"]
        total += sum(int(told[name]) for name in names)
    return total


def test_two_workers_share_the_tasks_run_each_once_and_the_late_one_not_too_early(
    server: ServerProcess, json_client: Callable[..., Any], tmp_path: Path
) -> None:
    python, runs, sqs = celery_python(), tmp_path / "runs", json_client()
    runs.touch()
    sqs.create_queue(QueueName=LATE, Attributes={"VisibilityTimeout": str(LATE_VISIBILITY_S)})
    environment = os.environ | {"CQS_TEST_BROKER": f"127.0.0.1:{server.port}", "CQS_TEST_RUNS": str(runs)}

    def read_logs() -> str:
        return "\n".join(path.read_text()[-2_000:] for path in tmp_path.glob("*.log"))

    with workers(python, environment, tmp_path):
        wait_until(lambda: all("ready." in path.read_text() for path in tmp_path.glob("*.log")), DONE_S_MAX, read_logs)
        command = [str(python), "celery_app.py", str(COUNT), str(ETA_S)]
        produced = subprocess.run(command, cwd=_HERE, env=environment, capture_output=True, text=True, timeout=90)
        assert produced.returncode == 0, produced.stderr
        wait_until(lambda: is_done(runs) and not in_queues(sqs), DONE_S_MAX, read_logs, pause_s=0.2)
        left = in_queues(sqs)
    logs = read_logs()
    counted = Counter(line for line in lines(runs) if line.startswith("count"))
    assert counted == Counter(f"count {number}" for number in range(COUNT)), logs
    assert len({line for line in lines(runs) if line.startswith("worker")}) == 2, logs
    late_s = [float(line.split()[1]) for line in lines(runs) if line.startswith("late")]
    assert late_s and min(late_s) >= -0.05, logs
    assert left == 0, logs


class StoppedPolling(Exception):
    """Raised when a worker has logged the error after which kombu 5.7.0 receives no more."""


def test_the_recommended_release_goes_on_after_a_restart_of_the_server(tmp_path: Path) -> None:
    run_tasks_around_a_restart(celery_python(), "prefork", tmp_path)


def test_the_newest_release_goes_on_with_gevent(tmp_path: Path) -> None:
    run_tasks_around_a_restart(Path(sys.executable), "gevent", tmp_path)


def test_the_newest_release_still_has_the_bug_of_which_the_guide_to_clients_warns(tmp_path: Path) -> None:
    with pytest.raises(StoppedPolling):
        run_tasks_around_a_restart(Path(sys.executable), "prefork", tmp_path)


def run_tasks_around_a_restart(python: Path, pool: str, tmp_path: Path) -> None:
    server, runs, logs = ServerProcess(tmp_path / "data"), tmp_path / "runs", tmp_path / "workers"
    runs.touch()
    logs.mkdir()
    environment = os.environ | {"CQS_TEST_BROKER": f"127.0.0.1:{server.port}", "CQS_TEST_RUNS": str(runs)}

    def read_logs() -> str:
        return "\n".join(path.read_text() for path in logs.iterdir())

    def has_run(number: int) -> bool:
        if "'list' object has no attribute 'get'" in read_logs():
            raise StoppedPolling
        return f"count {number}" in lines(runs)

    def run_tasks(count: int) -> None:
        subprocess.run([python, "celery_app.py", str(count), "0"], cwd=_HERE, env=environment, check=True, timeout=90)
        wait_until(lambda: has_run(count - 1), DONE_S_MAX, read_logs)

    server.start()
    try:
        with workers(python, environment, logs, pool):
            wait_until(lambda: read_logs().count("ready.") == 2, DONE_S_MAX, read_logs)
            run_tasks(1)
            server.stop()
            time.sleep(DOWN_S)
            server.start()
            run_tasks(2)
    finally:
        server.stop()


def lines(runs: Path) -> list[str]:
    return runs.read_text().splitlines()


def is_done(runs: Path) -> bool:
    ran = lines(runs)
    return len(ran) > 2 * COUNT and any(line.startswith("late") for line in ran)
