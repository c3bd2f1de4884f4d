"""What two servers with a `journal_url` store, and the streaming audit that follows them, stopped after three batches.

    python -m tests.compat.upload_sample NAME

lets the working tree write uploads/NAME. Never record one again, or edit its files.

    archive/    the uploaded files that the stream has listed. It could not copy one, in an hour that it no longer lists
    output/     the stream's offset, watermark, states and backlog
    later/      the files that were uploaded afterwards, one into the hour before the latest that the stream had read
    journal/    the servers' own directory at their stop: their last files are not marked as uploaded
    runs.json   the record of runs in the store, by the name of its checkpoint: only node-a has noted its stop
"""

import asyncio
import json
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any
from unittest.mock import patch

from pyspark.sql import SparkSession

from cqs.cluster.cluster import build_clustered
from cqs.node.runs import ClusterRunRecorder
from cqs.store.coordination import MemoryCluster, MemoryCoordination, Node
from cqs.store.memory import MemoryStore
from cqs.telemetry.journal.archive import HOUR_MS, open_archive
from cqs.telemetry.journal.options import JournalOptions
from cqs.telemetry.journal.uploading import upload_pending
from spark_jobs import streaming
from spark_jobs.checks.verdict import EXIT_CODES
from spark_jobs.common.session import SMALL, start_session
from tests.compat.stream_sample import PLACEHOLDER, hide_path, replace_path
from tests.spark.golden import Golden
from tests.support.journal import JournalHere

UPLOADS = Path(__file__).parent / "uploads"
_FILE_AGE_MS = 30_000
_DATACENTERS = ("dc1", "dc2")
_FIGURES = ("totals", "queues", "tenants", "runs", "waiting", "watermark_ms", "read_until_ms", "bad_lines", "gaps")


def copy_uploads(name: str, directory: Path) -> dict[str, Any]:
    """Copies the sample, and returns the figures that its release gave once it had read the later files too."""
    shutil.copytree(UPLOADS / name, directory, dirs_exist_ok=True)
    replace_path(directory / "output", PLACEHOLDER, str(directory))
    return json.loads((directory / "expected.json").read_bytes())


def run_stream(spark: SparkSession, directory: Path) -> dict[str, Any]:
    """Runs the command on the sample's archive until it has read all files, and returns its figures."""
    with patch.object(streaming, "start_session", return_value=spark), patch.object(streaming, "stop_session"):
        code = streaming.main([str(directory / "archive"), "--once", f"--output={directory / 'output'}"])
    has_unreadable = any(path.is_dir() for path in (directory / "archive").rglob("*.gz"))
    assert code in EXIT_CODES.values() or has_unreadable, "the stream failed: see its standard error"
    return json.loads((directory / "output" / "figures.json").read_bytes())


class _Servers(Golden):
    """Two nodes, each in a data centre of its own, that record their runs and upload their files."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        super().__init__(directory / "journal", seed=60)
        self.store, shared, self.recorders = MemoryStore(self.clock), MemoryCluster(self.clock), []
        for journal, here, remote in zip(self.journals, _DATACENTERS, reversed(_DATACENTERS), strict=True):
            name, coordination = journal.node, MemoryCoordination(shared, here)
            me = Node(name=name, started_ms=self.clock.now_ms(), beat_ms=0)
            cluster = build_clustered(coordination, self.clock, me, name, datacenter=here, remote_datacenters=[remote])
            self.recorders.append(ClusterRunRecorder(self.store, cluster, journal, name))

    def open(self) -> None:
        folder = self._directory / "journal"
        options = [JournalOptions(folder, f"node-{name}", file_age_ms=_FILE_AGE_MS) for name in "ab"]
        self.journals = [JournalHere(one, self.clock, self.rng) for one in options]

    def upload(self, target: str) -> None:
        """Finishes the current files, and uploads them to that directory of the sample."""
        self.flush()
        self.tick(_FILE_AGE_MS)
        self.flush()
        (root := self._directory / target).mkdir(exist_ok=True)
        list(upload_pending(self._directory / "journal", open_archive(str(root)), self.clock))

    def tick_until(self, before_hour_ms: int) -> None:
        """Moves the clock to this long before the next full hour."""
        self.tick(HOUR_MS - self.clock.now_ms() % HOUR_MS - before_hour_ms)


async def _write(spark: SparkSession, directory: Path) -> None:
    """The stream stops with messages that have settled, others that ended just now, and some still waiting."""
    servers = _Servers(directory)
    await servers.store.open()
    for recorder in servers.recorders:
        await recorder.begin()
    queues = [servers.queue("orders"), servers.queue("payments.fifo"), servers.pool("jobs")]
    sent = [servers.send(queue, 12, group, "shop") for queue, group in zip(queues, (None, "a", "acme"), strict=True)]

    def consume(first: int, end: int) -> None:
        for queue, messages in zip(queues, sent, strict=True):
            servers.consume(queue, *messages[first:end])

    for queue, messages in zip(queues, sent, strict=True):
        servers.timeout(queue, messages[0])
    servers.corrupted(queues[0], *servers.send(queues[0], 1))
    servers.upload("archive")
    servers.journals[1].sent(queues[0], [servers.message(queues[0])])
    servers.upload("archive")
    unreadable = max((directory / "archive").rglob("node-b.*"))
    content = unreadable.read_bytes()
    unreadable.unlink()
    unreadable.mkdir()
    consume(1, 3)
    servers.upload("archive")
    run_stream(spark, directory)

    servers.tick(HOUR_MS)
    consume(3, 5)
    servers.upload("archive")
    run_stream(spark, directory)

    servers.tick_until(_FILE_AGE_MS + 1_000)
    consume(5, 6)
    servers.upload("archive")
    slow = max((directory / "archive").rglob("node-b.*"))
    (held := directory / "later" / slow.relative_to(directory / "archive")).parent.mkdir(parents=True)
    slow.rename(held)
    consume(6, 7)
    for queue, messages in zip(queues, sent, strict=True):
        servers.receive(queue, messages[7])
    servers.upload("archive")
    run_stream(spark, directory)
    unreadable.rmdir()
    unreadable.write_bytes(content)

    for queue, messages in zip(queues, sent, strict=True):
        servers.delete(queue, messages[7])
    consume(8, 11)
    servers.upload("later")
    servers.tick(HOUR_MS)
    servers.consume(queues[0], *servers.send(queues[0], 1))
    servers.upload("later")
    await servers.recorders[0].end()
    servers.close()
    runs = {name: await servers.store.read_checkpoint(name) for name in (f"runs of {one}" for one in _DATACENTERS)}
    (directory / "runs.json").write_text(json.dumps(runs, indent=1) + "\n")


def main(name: str) -> None:
    spark, target = start_session("sample", "local[2]", settings=SMALL), UPLOADS / name
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        with (
            patch("spark_jobs.stream.backlog.MESSAGES_A_FILE", 5),  # so that the sample has a backlog
        ):
            asyncio.run(_write(spark, directory))
        shutil.copytree(directory, target, ignore=shutil.ignore_patterns("stage", "*.lock"))
        hide_path(target / "output", temporary)
        shutil.copytree(directory / "later", directory / "archive", dirs_exist_ok=True)
        figures = run_stream(spark, directory)
    (target / "expected.json").write_text(json.dumps({part: figures[part] for part in _FIGURES}, indent=1) + "\n")


if __name__ == "__main__":
    main(sys.argv[1])
