"""A recording of real clients is replayed: on CQS, behind a slow proxy, and on ElasticMQ."""

import gzip
import json
import shutil
import socket
import socketserver
import subprocess
import sys
import threading
import time
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime

import pytest

from benchmarks.peers import PEERS
from benchmarks.running import running
from cqs.client import Client
from spark_jobs import proof
from spark_jobs.replay.recording import Selection, read_recording, read_source
from spark_jobs.replay.resources import NO_TOPICS
from tests.integration.process import ROOT
from tests.sdk.server_process import ServerProcess
from tests.spark.replay import mixed
from tests.spark.sqs import Sqs
from tests.support.needs import needs

pytestmark = [pytest.mark.extended, pytest.mark.usefixtures("shared_session")]
COUNTS = {"sent": 152, "redeliveries": 14, "dead_letters": 7, "repeated_sends": 10, "publishes": 22}
READ_SCREEN = """
import json, shutil, sys
from playwright.sync_api import sync_playwright

with sync_playwright() as playwright:
    browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
    page = browser.new_page(viewport={"width": 1280, "height": 720})
    page.goto("file://" + sys.argv[1])
    page.screenshot(path=sys.argv[1] + ".png")
    found = page.locator("h1, .pace, #performance tr:has(.worse)").all()
    print(json.dumps([one.inner_text() for one in found if one.bounding_box()["y"] < 700]))
"""


@pytest.fixture(scope="module")
def journal(tmp_path_factory):
    return mixed.record(tmp_path_factory.mktemp("recorded"))


def replay(journal, output, *words):
    code = proof.main(["--recorded", str(journal), "--output", str(output), *words])
    figures = json.loads((output / "report.json").read_text())
    assert figures["verdict"]["state"] == "proven", figures["verdict"]
    return code, figures


def count(performance):
    return {name: performance[name] for name in COUNTS}


@contextmanager
def delaying(port):
    """A proxy that holds back each answer for 200 ms."""

    def copy(source, sink, delay_s):
        with suppress(OSError):
            while data := source.recv(1 << 20):
                time.sleep(delay_s)
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", port)) as server:
                threading.Thread(target=copy, args=(self.request, server, 0), daemon=True).start()
                copy(server, self.request, 0.2)

    class Proxy(socketserver.ThreadingTCPServer):
        request_queue_size, daemon_threads = 512, True

    with Proxy(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{proxy.server_address[1]}"
        proxy.shutdown()


@needs("chromium")
def test_the_second_journal_has_the_first_ones_counts_and_a_slow_proxy_shows(journal, tmp_path):
    assert not any(mixed.SECRET.encode() in gzip.decompress(path.read_bytes()) for path in journal.glob("*.gz"))

    code, figures = replay(journal, tmp_path / "first")

    answer = figures["performance"]
    assert (code, answer["notes"], count(answer["recorded"]), count(answer["run"])) == (0, [], COUNTS, COUNTS)
    assert mixed.count_events([tmp_path / "first/data/journal"], answer["names"]) == mixed.count_events([journal])
    assert set(answer["run"]["actions"]) == set(answer["recorded"]["actions"])
    assert {"orders", "payments.fifo", "jobs-dead"} < {row["queue"] for row in figures["tables"]["queues"]}

    (tmp_path / "data").mkdir()
    server = ServerProcess(tmp_path / "data")
    server.start()
    with delaying(server.port) as url, Client(server.url) as client:
        own = client.call("CreateQueue", QueueName="orders")["QueueUrl"]
        words = "--endpoint", url, "--compare", str(tmp_path / "first"), "--max-p99-ms", "199"
        code, figures = replay(journal, tmp_path / "slow", *words)
        assert client.call("ListQueues")["QueueUrls"] == [own]
        with closing(Sqs(server.url)) as sns:
            assert sns.call("ListTopics", {})["Topics"] == []
    server.stop()

    assert code == 4
    assert figures["performance"]["run"]["actions"]["SendMessage"]["p50_ms"] >= 200
    shown = json.loads(subprocess.check_output([sys.executable, "-c", READ_SCREEN, tmp_path / "slow/report.html"]))
    assert {"Proven", "The", "SendMessage", "DeleteMessage"} <= {text.split()[0] for text in shown}


@needs("java", "mvn")
def test_the_part_of_sqs_is_replayed_against_elasticmq(journal, tmp_path):
    with running(PEERS["elasticmq"]) as server:
        code, figures = replay(journal, tmp_path, "--endpoint", f"http://127.0.0.1:{server.port}")

    answer = figures["performance"]
    assert (code, count(answer["run"])) == (0, COUNTS | {"publishes": 0, "dead_letters": 5})
    assert answer["notes"] == ["The target did not take the settings of a pool, for 1 queue.", NO_TOPICS]


def test_a_key_that_may_only_create_send_receive_and_delete_still_replays(journal, tmp_path, monkeypatch):
    actions = "CreateQueue", "ListQueues", "DeleteQueue", "SendMessage", "ReceiveMessage", "DeleteMessage"
    allow = {"Effect": "Allow", "Action": [f"sqs:{one}" for one in actions], "Resource": "*"}
    (tmp_path / "policy").write_text(json.dumps({"Version": "2012-10-17", "Statement": [allow]}))
    for words in (f"user add ci --policy {tmp_path}/policy", "key add ci --id AKIACI --secret-stdin"):
        command = [sys.executable, "-m", "cqs", *words.split(), "--data-dir", tmp_path / "data"]
        subprocess.run(command, input=b"s" * 40, check=True)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKIACI")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "s" * 40)
    server = ServerProcess(tmp_path / "data", "--auth", "enforced")
    server.start()
    try:
        code, figures = replay(journal, tmp_path / "out", "--endpoint", server.url)
    finally:
        server.stop()

    answer = figures["performance"]
    assert (code, answer["run"]["errors"], answer["run"]["sent"]) == (0, 0, COUNTS["sent"])
    assert any("may not change visibility" in note for note in answer["notes"])


def test_a_part_is_chosen_from_a_journal_url(spark, journal, tmp_path):
    shutil.copytree(journal, tmp_path / f"bucket/{datetime.now(UTC):%Y-%m-%d/%H}")
    texts = [text for path in journal.glob("*.gz") for text in gzip.decompress(path.read_bytes()).splitlines()]
    lines = [line for text in texts for line in mixed.decode_events(text)]
    times = sorted(line.at_ms for line in lines if (line.event, line.queue) == ("sent", "payments.fifo"))
    part, stage = Selection(times[5], times[14], ["pay*.fifo"]), str(tmp_path / "stage")

    found = read_recording(read_source(spark, [str(tmp_path / "bucket")], part, stage), part, stage, "")

    assert (found.performance.sent, found.plan.topics) == (10, {})
    assert [(name[13:], one.receives_max) for name, one in found.plan.queues.items()] == [
        ("payments-dead.fifo", 0),
        ("payments.fifo", 2),
    ]


def test_a_released_journal_is_replayed_with_what_it_lacks(tmp_path):
    journal = ROOT / "tests/compat/streams/e94bc4af/journal"

    code, figures = replay(journal, tmp_path, "--speed", "0")

    answer = figures["performance"]
    assert (code, answer["run"]["sent"]) == (0, answer["recorded"]["sent"])
    assert "lacks batches" in answer["notes"][-1]
    assert "lacks batches" in (tmp_path / "report.html").read_text()
