"""The streaming audit of a cluster whose nodes have no lasting disk, and whose journal reaches it through a bucket."""

import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from cqs import ids
from cqs.journal.archive import open_archive
from cqs.store.cassandra.addresses import split_address, write_timestamp
from tests.cassandra_server import free_ports, to_flags
from tests.contract.cassandra.home import ask
from tests.integration.process import ROOT, serving
from tests.integration.test_journal_upload import read_events, read_gauge
from tests.needs import needs
from tests.processes import children_of
from tests.redis_server import RedisProcess
from tests.s3_server import serve_s3
from tests.waiting import wait_until

pytestmark = [needs("java", "mvn", "redis-server"), pytest.mark.extended, pytest.mark.timeout(900)]

URL = "s3://journal/cluster"
DELAY_S = 20
OUTAGE_S = 25
"""Longer than the stream's delay."""
VERDICT_S_MAX = 420


class Cluster:
    """Nodes that begin with a new name and an empty disk, like the pods of a Deployment."""

    def __init__(self, flags, stack):
        self._flags, self._stack = flags, stack
        self._disks = {}
        self.nodes = {}
        self.deleted = 0

    def start(self, name, *flags):
        disk = self._disks[name] = self._stack.enter_context(tempfile.TemporaryDirectory())
        own = f"--node-name={name}", f"--journal-node={name}", f"--data-dir={disk}"
        self.nodes[name] = self._stack.enter_context(serving(*self._flags, *own, *flags))

    def stop(self, name):
        code, log = self.nodes.pop(name).stop()
        assert (code, "journal_not_uploaded" in log) == (0, False), log
        shutil.rmtree(self._disks[name])

    def kill(self, name):
        """With its recorder and its uploader, so that the end of its journal is lost."""
        node = self.nodes.pop(name)
        node.process.send_signal(signal.SIGSTOP)
        for pid in children_of(node.process.pid):
            os.kill(pid, signal.SIGKILL)
        node.stop(signal.SIGKILL)
        shutil.rmtree(self._disks[name])

    def wait_for_progress(self):
        wanted = self.deleted + 20
        wait_until(lambda: self.deleted >= wanted)

    @contextmanager
    def under_load(self, queue):
        """Each node deletes what the one before it has sent."""
        stopping = threading.Event()

        def work():
            while not stopping.wait(0.1):
                for node in list(self.nodes.values()):
                    try:
                        self.consume(node, queue)
                        node.call("SendMessage", QueueUrl=queue, MessageBody="load")
                    except HTTPError as refusal:
                        refusal.close()
                    except (OSError, HTTPException):
                        assert node not in self.nodes.values()

        with ThreadPoolExecutor(1) as pool:
            working = pool.submit(work)
            try:
                yield
            finally:
                stopping.set()
                working.result()

    def consume(self, node, queue):
        for message in node.call("ReceiveMessage", QueueUrl=queue, MaxNumberOfMessages=10).get("Messages", []):
            node.call("DeleteMessage", QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])
            self.deleted += 1


@contextmanager
def streaming(folder):
    """Runs the stream, and yields a function that reads its figures: None before the first ones."""
    (port,) = free_ports(["127.0.0.1"], 1)
    words = ["audit", "stream", URL, f"--output={folder}/audit", f"--delay-ms={DELAY_S}000", f"--metrics-port={port}"]

    def read_figures():
        assert process.poll() is None, (folder / "stream.log").read_text()[-3_000:]
        time.sleep(1)
        if not (folder / "audit/figures.json").exists():
            return None
        with urlopen(f"http://127.0.0.1:{port}/figures.json", timeout=60) as response:
            return json.load(response)

    command, env = [sys.executable, "-m", "cqs", *words], os.environ | {"JDK_JAVA_OPTIONS": "-XX:TieredStopAtLevel=1"}
    with (
        (folder / "stream.log").open("w") as log,
        subprocess.Popen(command, cwd=ROOT, env=env, stdout=log, stderr=log) as process,
    ):
        try:
            yield read_figures
        finally:
            process.terminate()


def list_gaps(figures):
    """The node of each gap, and whether the gap has an end."""
    return {(gap["node"], gap["until_ms"] is not None) for gap in figures["gaps"]}


def save_journal(folder):
    """For repeating the audit alone."""
    archive = open_archive(URL)
    for entry in archive.list_all():
        (folder / entry.key).parent.mkdir(parents=True, exist_ok=True)
        archive.fetch(entry.key, folder / entry.key)


def read_rows(keyspace):
    return asyncio.run(ask(keyspace, "SELECT queue_id, row, at, incarnation FROM messages"))


def remove_rows(keyspace, message_ids):
    keys = {tuple(row[2:]): row for row in read_rows(keyspace)}
    delete = "DELETE FROM messages USING TIMESTAMP %s WHERE queue_id = %s AND row = %s AND at = %s AND incarnation = %s"
    for address in map(ids.parse, message_ids):
        asyncio.run(ask(keyspace, delete, values=(write_timestamp(address) + 1, *keys[split_address(address)])))
    assert len(read_rows(keyspace)) == len(keys) - len(message_ids)


def cause_trouble(cluster, s3):
    """Replaces the nodes a and b by c and d, kills d, and takes the bucket away."""
    for old, new in ("a", "c"), ("b", "d"):
        cluster.wait_for_progress()
        cluster.stop(old)
        cluster.start(new)
    cluster.wait_for_progress()
    wait_until(lambda: any("/d." in entry.key for entry in open_archive(URL).list_all()))
    cluster.wait_for_progress()
    cluster.kill("d")
    with s3.paused():
        cluster.start("e", "--workers=2")
        cluster.wait_for_progress()
        wait_until(lambda: read_gauge(cluster.nodes["c"], "lag_seconds") > OUTAGE_S)
    wait_until(lambda: read_gauge(cluster.nodes["c"], "pending_bytes") == 0)
    cluster.wait_for_progress()


def test_after_restarts_a_kill_and_an_outage_just_the_removed_rows_are_lost(keyspace, tmp_path, monkeypatch):
    with serve_s3() as s3, RedisProcess() as redis, ExitStack() as stack:
        for name, value in s3.environment.items():
            monkeypatch.setenv(name, value)
        stack.callback(save_journal, tmp_path / "journal")
        journal = "--journal=full", f"--journal-url={URL}", "--journal-file-age=5s"
        cluster = Cluster([*to_flags(keyspace), f"--redis={redis.url}", *journal], stack)
        cluster.start("a")
        cluster.start("b")
        created = cluster.nodes["a"].call("CreateQueue", QueueName="orders", Attributes={"VisibilityTimeout": "10"})
        queue = created["QueueUrl"]
        read_figures = stack.enter_context(streaming(tmp_path))
        with cluster.under_load(queue):
            cause_trouble(cluster, s3)
        node = cluster.nodes["c"]
        wait_until(lambda: cluster.consume(node, queue) or not read_rows(keyspace))
        # Until the killed node is known to be dead, it might have deleted any message.
        wait_until(lambda: (now := read_figures()) and ("d", True) in list_gaps(now), VERDICT_S_MAX)

        removed = [node.call("SendMessage", QueueUrl=queue, MessageBody="removed")["MessageId"] for _ in range(5)]
        (tmp_path / "removed.json").write_text(json.dumps(removed))
        remove_rows(keyspace, removed)
        for _ in range(3):
            node.call("SendMessage", QueueUrl=queue, MessageBody="waiting")

        wait_until(
            lambda: (now := read_figures()) and {one["message_id"] for one in now["lost"]} >= set(removed),
            VERDICT_S_MAX,
        )
        figures = read_figures()
        cluster.stop("e")

    assert sorted(one["message_id"] for one in figures["lost"] if one["kind"] == "lost") == sorted(removed)
    assert (figures["verdict"]["state"], figures["totals"]["lost"], figures["waiting"]) == ("violated", 5, 3)
    assert list_gaps(figures) == {("d", True)}
    assert {one.node for one in read_events(tmp_path / "journal", "closed") if one.is_last} == {"a", "b", "e-1", "e-2"}
