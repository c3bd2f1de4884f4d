"""The manual's recipe for a Spark cluster, from an installed wheel, on two standalone workers that lack CQS."""

import json
import os
import shlex
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import click
import pyspark
import pytest

from deploy.cluster.ports import free_ports
from tests import wheel
from tests.cassandra_server import to_flags
from tests.integration.process import ROOT, serving
from tests.integration.test_audit import write_journal
from tests.needs import needs
from tests.redis_server import RedisProcess
from tests.spark.replay import mixed
from tests.waiting import wait_until

pytestmark = [needs("java"), pytest.mark.extended, pytest.mark.timeout(900)]


class Cluster:
    def __init__(self, folder, stack):
        self.folder, self._stack, home = folder, stack, folder / "spark"
        wheel.install(wheel.build(ROOT, "wheel", folder), folder / "installed")
        home.mkdir()  # Workers write below SPARK_HOME.
        for name in ("bin", "jars", "python"):
            (home / name).symlink_to(Path(pyspark.__file__).with_name(name))
        # Without `site`, the dependencies are there, but not the link to this checkout.
        (python := folder / "python").write_text(
            f'#!/bin/sh\nPYTHONPATH="$PYTHONPATH:{Path(click.__file__).parents[1]}" exec {sys.executable} -S "$@"\n'
        )
        python.chmod(0o755)
        self.environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"} | {
            "SPARK_HOME": str(home),
            "PYSPARK_PYTHON": str(python),
            "SPARK_LOCAL_IP": "127.0.0.1",
            "JDK_JAVA_OPTIONS": "-XX:TieredStopAtLevel=1",
            "PATH": f"{folder}/installed/bin:{home}/bin:{os.environ['PATH']}",
        }
        (port,) = free_ports(["127.0.0.1"], 1)
        self.master = f"spark://127.0.0.1:{port}"
        self._start("master", "master.Master", "--port", str(port))
        for name in ("one", "two"):
            self._start(name, "worker.Worker", "--cores", "1", "--memory", "1g", self.master)
        wait_until(lambda: (folder / "master.log").read_text().count("Registering worker") == 2, 120)

    def _start(self, name, kind, *words):
        command = ["spark-class", f"org.apache.spark.deploy.{kind}", "--host", "127.0.0.1", "--webui-port", "0", *words]
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=self.environment, stdout=log, stderr=log)
        self._stack.enter_context(process)
        self._stack.callback(process.terminate)

    def run(self, *words):
        return subprocess.run(words, cwd=self.folder, env=self.environment, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with ExitStack() as stack:
        cluster = Cluster(tmp_path_factory.mktemp("cluster"), stack)
        write_journal(cluster.folder / "journal")
        assert "No module named" in cluster.run("./python", "-c", "import spark_jobs").stderr
        yield cluster


def test_the_line_that_bundle_prints_runs_an_audit(cluster):
    program, *rest = shlex.split(cluster.run("cqs", "audit", "bundle", "bundle").stdout)
    options = [f"--master={cluster.master}", "--conf=spark.ui.enabled=false", "--conf=spark.sql.shuffle.partitions=2"]

    done = cluster.run(program, *options, *rest, "batch", "journal", "--output", "audit", "--drained")

    assert done.returncode == 0, done.stdout[-2_000:] + done.stderr[-2_000:]
    assert "acknowledged 3 lost 0" in done.stdout


def test_an_output_that_the_workers_can_not_see_is_named(cluster):
    """Each process has its own /proc/self. The workers get this far only if the driver has sent them the code."""
    done = cluster.run("cqs", "audit", "batch", "journal", "--master", cluster.master, "--output", "/proc/self/cwd/out")

    assert (done.returncode, "can't see /proc/self/cwd/out" in done.stderr) == (2, True), done.stderr[-2_000:]


@needs("java", "mvn", "redis-server")
def test_a_recording_of_one_server_is_replayed_on_two_nodes_from_two_executors(cluster, keyspace, tmp_path):
    journal, folders = mixed.record(tmp_path), [tmp_path / name for name in "ab"]
    words = ["cqs", "audit", "replay", f"--recorded={journal}", f"--master={cluster.master}", "--output=replay"]
    with RedisProcess() as redis, ExitStack() as nodes:
        for folder in folders:
            own = f"--data-dir={folder}", f"--journal-node={folder.name}", "--journal=full", f"--redis={redis.url}"
            node = nodes.enter_context(serving(*to_flags(keyspace), *own))
            nodes.callback(node.stop)
            words += [f"--endpoint={node.endpoint}", f"--journal={folder}/journal"]
        done = cluster.run(*words)

    assert done.returncode == 0, done.stdout[-2_000:] + done.stderr[-2_000:]
    names = json.loads((cluster.folder / "replay/report.json").read_text())["performance"]["names"]
    assert mixed.count_events([folder / "journal" for folder in folders], names) == mixed.count_events([journal])
    assert len(list(cluster.folder.glob("replay/observations/*/*/part-*"))) == 2
