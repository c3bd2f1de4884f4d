"""The output directory of a streaming audit, the journal files that it has read, and those that came later.

    python -m tests.compat.stream_sample NAME

lets the working tree write streams/NAME. Never record one again, or edit its files.
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path
from unittest.mock import patch

from pyarrow import compute, parquet

from cqs.telemetry.journal.options import JournalOptions
from spark_jobs.common.session import start_session
from tests.compat.server import HERE
from tests.spark.golden import Golden
from tests.spark.streams import run
from tests.support.journal import JournalHere

STREAMS = HERE / "streams"
DELAY_MS = 60_000
PLACEHOLDER = "/SAMPLE"
"""Stands for the sample's directory, whose absolute path Spark stores."""


def copy_stream(name: str, directory: Path) -> dict:
    """Copies the sample with all its journal files, and returns the figures that its release gave for them."""
    shutil.copytree(STREAMS / name, directory, dirs_exist_ok=True)
    shutil.copytree(directory / "later", directory / "journal", dirs_exist_ok=True)
    replace_path(directory / "output", PLACEHOLDER, str(directory))
    return json.loads((directory / "expected.json").read_bytes())


def leave_out_ages(monkeypatch) -> None:
    """Makes the latencies those of delivered messages alone, as in the figures of releases up to 0.10.0."""
    for module in ("checks.figures", "stream.backlog"):
        monkeypatch.setattr(f"spark_jobs.{module}.measure_age", lambda *_: "bigint(NULL)")


def replace_path(output: Path, old: str, new: str) -> None:
    """Replaces the directory in the text files of a stream's output, and removes their checksums."""
    for path in list(output.rglob("*")):
        if path.suffix == ".crc":
            path.unlink()
        elif path.is_file() and path.suffix != ".parquet":
            path.write_text(path.read_text().replace(old, new))


def hide_path(output: Path, directory: str) -> None:
    """Puts PLACEHOLDER for the directory in the text files and tables of an output that has just been recorded."""
    replace_path(output, directory, PLACEHOLDER)
    for path in output.rglob("*.parquet"):
        table = parquet.ParquetFile(path).read()
        if "path" in table.column_names and any(directory in str(one) for one in table["path"]):
            paths = compute.replace_substring(table["path"], directory, PLACEHOLDER)
            parquet.write_table(table.set_column(table.schema.get_field_index("path"), "path", paths), path)


def _write_journals(directory: Path) -> None:
    """The first files end with messages that have settled, others that ended just now, and some still waiting."""
    golden = Golden(directory / "journal", seed=86)
    queues = [golden.queue("orders"), golden.queue("payments.fifo"), golden.pool("jobs")]
    sent = [golden.send(queue, 12, group, "shop") for queue, group in zip(queues, (None, "a", "acme"), strict=True)]
    for queue, messages in zip(queues, sent, strict=True):
        golden.timeout(queue, messages[0])
        golden.consume(queue, *messages[1:5])
    golden.corrupted(queues[0], *golden.send(queues[0], 1))
    golden.tick(20 * DELAY_MS)
    for queue, messages in zip(queues, sent, strict=True):
        golden.consume(queue, *messages[5:7])
        golden.receive(queue, messages[7])
    golden.close()
    golden.journals = [
        JournalHere(JournalOptions(directory / "later", f"node-{name}"), golden.clock, golden.rng) for name in "cd"
    ]
    for queue, messages in zip(queues, sent, strict=True):
        golden.delete(queue, messages[7])
        golden.consume(queue, *messages[8:11])
        golden.delete(queue, messages[1])  # Its steps are read back from the table of messages.
    golden.tick(20 * DELAY_MS)
    golden.consume(queues[0], *golden.send(queues[0], 1))
    golden.close()


def main(name: str) -> None:
    spark, target = start_session("sample", "local[2]", settings={"spark.sql.shuffle.partitions": "2"}), STREAMS / name
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        _write_journals(directory)
        with patch("spark_jobs.stream.backlog.MESSAGES_A_FILE", 5):  # so that the sample has a backlog
            run(spark, directory / "journal", output=directory / "output", delay_ms=DELAY_MS)
        shutil.copytree(directory, target, ignore=shutil.ignore_patterns("stage", "*.lock"))
        hide_path(target / "output", temporary)
        shutil.copytree(directory / "later", directory / "journal", dirs_exist_ok=True)
        figures = run(spark, directory / "journal", output=directory / "output", delay_ms=DELAY_MS)
    expected = {part: figures[part] for part in ("totals", "queues", "tenants", "runs", "waiting", "statement")}
    (target / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    main(sys.argv[1])
