"""`cqs backup` as a process, beside a server under load."""

import json
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.integration.process import serving
from tests.support import launcher

pytestmark = pytest.mark.slow
CQS = [sys.executable, "-m", "cqs"]


def run(*words, before=()):
    return launcher.run([*before, *CQS, *map(str, words)], capture_output=True, text=True, timeout=120)


def read_age(server):
    return float(re.search(r"^cqs_backup_age_seconds (.*)$", server.get("/metrics")[1], re.MULTILINE)[1])


def test_backups_under_load_survive_a_kill_and_a_failing_disk_and_hold_all_that_was_acknowledged(tmp_path):
    file, partial = tmp_path / "cqs.db", tmp_path / "cqs.db.partial"
    back_up, sent, is_over = ["backup", str(file), "--data-dir", str(tmp_path / "data")], [], threading.Event()
    with serving("--data-dir", str(tmp_path / "data")) as server, ThreadPoolExecutor() as threads:
        ballast, orders = (server.call("CreateQueue", QueueName=name)["QueueUrl"] for name in ("ballast", "orders"))
        for _ in range(20):
            server.call("SendMessage", QueueUrl=ballast, MessageBody="x" * 1_000_000)

        def send():
            while not is_over.is_set() and len(sent) < 50_000:
                sent.append(server.call("SendMessage", QueueUrl=orders, MessageBody="x")["MessageId"])

        sending = threads.submit(send)
        try:
            assert read_age(server) == float("inf")
            assert run(*back_up).returncode == 0
            first = file.read_bytes()
            assert 0 <= read_age(server) < 300

            failed = run(*back_up, before=["sh", "-c", 'ulimit -f 2000; exec "$@"', "-"])
            assert (failed.returncode, "can't be copied" in failed.stderr) == (1, True), failed.stderr
            assert file.read_bytes() == first and not list(tmp_path.glob("*.partial*"))

            with subprocess.Popen([*CQS, *back_up], stdout=subprocess.DEVNULL) as killed:
                while killed.poll() is None and not partial.exists():
                    is_over.wait(0.001)
                killed.kill()
            assert file.read_bytes() == first or not partial.exists()

            acknowledged = set(sent)
            assert run(*back_up).returncode == 0
        finally:
            is_over.set()
        sending.result()

    assert sorted(one.name for one in tmp_path.iterdir()) == ["cqs.db", "data"]
    assert run("restore", file, "--data-dir", tmp_path / "new").returncode == 0
    with serving("--data-dir", str(tmp_path / "new")) as restored:
        lines = map(json.loads, run("export", "orders", "--endpoint", restored.endpoint).stdout.splitlines())
        assert set() < acknowledged <= {line["Message"]["MessageId"] for line in lines if "Message" in line}
