"""A Redis that answers, but can't serve queues, is named with its reason wherever an operator looks."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis

from deploy.cluster.ports import free_ports
from deploy.cluster.redis_process import RedisProcess
from tests.integration.doctor_case import doctor
from tests.integration.process import serving
from tests.needs import needs
from tests.waiting import wait_until

pytestmark = [pytest.mark.slow, needs("redis-server")]


@contextmanager
def in_cluster_mode(_: Path) -> Iterator[str]:
    """With all slots, so that it takes any command of one key. Its bus takes port + 10,000."""
    (port,) = free_ports(["127.0.0.1"], 1, offset=10_000)
    with RedisProcess("--cluster-enabled", "yes", port=port) as process, redis.Redis("127.0.0.1", port) as admin:
        admin.execute_command("CLUSTER", "ADDSLOTS", *range(16_384))
        yield process.url


@contextmanager
def as_sentinel(folder: Path) -> Iterator[str]:
    path, config = folder / "sentinel.sock", folder / "sentinel.conf"
    config.write_text(f"port 0\nunixsocket {path}\ndir {folder}\n")
    with subprocess.Popen(["redis-server", config, "--sentinel"], stdout=subprocess.DEVNULL) as process:
        try:
            wait_until(path.exists)
            yield f"unix://{path}"
        finally:
            process.kill()


@contextmanager
def without_scripts(_: Path) -> Iterator[str]:
    with RedisProcess("--user", "default", "on", "nopass", "~*", "&*", "+@all", "-@scripting") as process:
        yield process.url


@pytest.mark.parametrize(
    ("start", "words"),
    [
        (in_cluster_mode, "it runs in cluster mode"),
        (as_sentinel, "it is a Sentinel"),
        (without_scripts, "the user lacks permissions"),
    ],
    ids=["cluster mode", "Sentinel", "no scripts"],
)
def test_doctor_ready_log_and_metrics_tell_why(tmp_path: Path, start, words: str) -> None:
    with start(tmp_path) as url:
        flags = ("--data-dir", str(tmp_path / "data"), "--redis", url)
        told = doctor(*flags)
        with serving(*flags) as server:
            ready, metrics = json.loads(server.get("/ready")[1]), server.get("/metrics")[1].splitlines()
            queue = server.call("CreateQueue", QueueName="orders")["QueueUrl"]
            server.call("SendMessage", QueueUrl=queue, MessageBody="served from the store")
            server.consume(queue, 1)

    ((level, text),) = told.about("redis")
    assert (told.code, level, text.startswith(words)) == (1, "error", True)
    (trouble,) = ready["troubles"]
    assert ready["status"] == "degraded" and words in trouble
    assert [line["reason"] for line in server.lines if line["event"] == "trouble"] == [trouble]
    assert "cqs_cache_servers_in_trouble 1.0" in metrics
    assert f'cqs_trouble{{reason="{trouble}"}} 1.0' in metrics
