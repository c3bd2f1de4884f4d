"""`spark_jobs.frames`, in a session with a user's settings."""

import os
import re
import shutil
import subprocess
import sys
import venv
from collections import Counter
from datetime import UTC, datetime, timedelta

import pytest
from pyarrow import parquet

from spark_jobs import bundle, frames
from spark_jobs.common import files
from spark_jobs.common.parquet import write_table
from spark_jobs.frames import JobError, read_events, read_table
from spark_jobs.stream import snapshot
from spark_jobs.stream.checkpoint import StateDirectory, StateMetadata
from spark_jobs.stream.tables import SCHEMAS, TableChanges
from tests.compat.audit_sample import AUDITS
from tests.compat.stream_sample import STREAMS
from tests.spark.stream.servers import GUIDE
from tests.support.needs import needs
from tests.versions.environments import find_floor

SAMPLE = AUDITS / "25d5db66"
HOUR = "hour=2026-09-21-14"
EXAMPLE = re.search(r"```python\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1]
OUTPUTS = [*sorted(AUDITS.glob("*/batch")), *sorted(AUDITS.glob("*/stream")), *sorted(STREAMS.glob("*/output"))]


@pytest.fixture
def own(spark):
    """A session that must keep its settings."""
    session = spark.newSession()
    session.conf.set("spark.sql.ansi.enabled", "true")
    session.conf.set("spark.sql.session.timeZone", "Asia/Kolkata")
    session.conf.set("spark.sql.files.ignoreCorruptFiles", "true")
    session.conf.set("spark.sql.constraintPropagation.enabled", "true")
    before = session.sql("SET").collect()
    yield session
    assert session.sql("SET").collect() == before


def read_stored(table, *columns):
    """Reads a table that nothing changes, without Spark."""
    parts = [parquet.ParquetFile(path).read(list(columns)) for path in table.rglob("part-*.parquet")]
    return Counter(tuple(row[name] for name in columns) for part in parts for row in part.to_pylist())


def count(rows, *columns):
    return Counter(map(tuple, rows.select(*columns).collect()))


class Changing:
    """A copy of a stream's output, whose messages are replaced as a batch does it."""

    def __init__(self, folder):
        self.output, self._number = shutil.copytree(SAMPLE / "stream", folder / "out [1]"), 0
        self.expected = read_stored(self.output / "messages", "address")
        self.commit()()

    def commit(self):
        """Completes a state that has the rows of the largest file in two new ones. Returns what publishes it."""
        self._number += 1
        state = StateDirectory(None, str(self.output), self._number)
        old = max(
            (self.output / "messages" / HOUR).glob("part-*"), key=lambda path: parquet.read_metadata(path).num_rows
        )
        rows = parquet.ParquetFile(old).read()
        tables = TableChanges(None, state.output, f"{state.folder}/new", [f"messages/{HOUR}/{old.name}"])
        for part in (rows.slice(0, 1), rows.slice(1)):
            write_table(f"{tables.new}/messages/{HOUR}", part)
        state.write_metadata(StateMetadata(replaced=tables.replaced))

        def apply():
            tables.apply(1_790_000_000_000)
            files.remove(f"{self.output}/states/{state.number - 1}")

        return apply

    def read_snapshot(self):
        urls = snapshot.list_snapshot(None, str(self.output), "messages")
        parts = [parquet.ParquetFile(url.removeprefix("file:")).read(["address"]) for url in urls]
        return Counter((address,) for part in parts for address in part["address"].to_pylist())


def test_snapshot_has_each_row_once_wherever_a_batch_stops(tmp_path, monkeypatch):
    stream, seen = Changing(tmp_path), []
    apply = stream.commit()

    def look_before(call):
        return lambda *paths: (seen.append(stream.read_snapshot()), call(*paths))

    monkeypatch.setattr(files, "move", look_before(files.move))
    monkeypatch.setattr(files, "remove", look_before(files.remove))
    apply()

    assert stream.expected and seen == [stream.expected] * 5


@pytest.mark.parametrize("listing", [0, 1])
@pytest.mark.parametrize("is_committed", [False, True])
def test_snapshot_has_each_row_once_if_a_batch_ends_during_the_listing(tmp_path, monkeypatch, listing, is_committed):
    stream, list_files = Changing(tmp_path), files.list_files
    changes = [*[lambda: None] * listing, stream.commit() if is_committed else lambda: stream.commit()()]

    def change_and_list(*arguments):
        if changes:
            changes.pop(0)()
        return list_files(*arguments)

    monkeypatch.setattr(files, "list_files", change_and_list)

    assert stream.read_snapshot() == stream.expected and not changes


@pytest.mark.extended
def test_table_has_each_row_once_while_and_after_the_stream_replaces_files(own, tmp_path, mounted, monkeypatch):
    """Files go before Spark has listed them, before it reads them, and after it has read them."""
    stream, calls = Changing(tmp_path), Counter()
    stream.output = stream.output.rename(tmp_path / "out")

    def change_at(name, numbers, call):
        def changing(*arguments, **options):
            calls[name] += 1
            if calls[name] in numbers:
                stream.commit()()
            return call(*arguments, **options)

        return changing

    with monkeypatch.context() as patch:
        patch.setattr(frames, "_make_reader", change_at("listing", [1], frames._make_reader))
        patch.setattr(frames, "_copy", change_at("reading", [1], frames._copy))
        patch.setattr(frames, "list_snapshot", change_at("checking", [5], frames.list_snapshot))
        rows = read_table(own, stream.output, "messages")
    stream.commit()  # The stream crashes before it has published the batch.
    of_crashed = read_table(own, f"{mounted}/out", "messages")
    shutil.rmtree(stream.output)

    assert calls["reading"] >= 2 and calls["checking"] >= 5
    assert count(rows, "address") == count(of_crashed, "address") == stream.expected


@pytest.mark.extended
@pytest.mark.parametrize("output", OUTPUTS, ids=lambda path: "-".join(path.parts[-3:]))
def test_tables_of_every_release_are_read(own, output):
    for name, schema in SCHEMAS.items():
        if not (output / name).exists() and name not in ("lost", "bad_lines"):
            with pytest.raises(JobError, match=r"(wrote|has) no table"):
                read_table(own, output, name)
        elif (output / name).exists() or (name == "bad_lines" and (output / "events").exists()):
            column, rows = "path" if name == "bad_lines" else "queue", read_table(own, output, name)
            assert Counter((row[column],) for row in rows.collect()) == read_stored(output / name, column)
            assert set(rows.columns) >= set(schema.names) - {"steps"}


@pytest.mark.extended
def test_journal_has_the_events_of_the_audit_once_and_a_period_selects_them(own, tmp_path):
    journal, key = shutil.copytree(SAMPLE / "journal", tmp_path / "journal [1]"), ("node", "number", "event", "at_ms")
    shutil.copy(next(journal.glob("*.gz")), journal / "copy.jsonl.gz")
    (journal / "damaged.jsonl").write_text("no JSON\n")
    expected = read_stored(SAMPLE / "batch/events", *key)
    times = sorted(at_ms for *_, at_ms in expected)
    since_ms, until_ms = times[len(times) // 3], times[-len(times) // 3]
    since, until = (datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms) for ms in (since_ms, until_ms))

    with pytest.warns(UserWarning, match="Damaged lines .*damaged.jsonl"):
        events = read_events(own, journal)
    shutil.rmtree(journal)
    parts = [read_table(own, SAMPLE / name, "events", since=since, until=until) for name in ("batch", "stream")]
    parts.append(read_events(own, SAMPLE / "journal", since=since, until=until))

    assert count(events, *key) == expected and events.columns == SCHEMAS["events"].names
    within = Counter(row for row in expected if since_ms <= row[-1] < until_ms)
    assert within and [count(part, *key) for part in parts] == [within] * 3
    assert read_table(own, SAMPLE / "stream", "findings", since=until + timedelta(days=1)).count() == 0


@pytest.mark.extended
def test_wrong_input_is_refused(own, tmp_path):
    stream, batch = (shutil.copytree(SAMPLE / name, tmp_path / name) for name in ("stream", "batch"))
    assert count(read_table(own, batch, "queues"), "queue") == read_stored(batch / "queues", "queue")
    (batch / "report.json").unlink()
    next((stream / "findings" / HOUR).glob("part-*")).write_bytes(b"no Parquet at all")

    for error, text, call in (
        (JobError, "still running", lambda: read_table(own, batch, "events")),
        (JobError, "no table 'queues', only", lambda: read_table(own, stream, "queues")),
        (JobError, "has no table 'events'", lambda: read_table(own, tmp_path / "absent", "events")),
        (JobError, "is not a directory", lambda: read_events(own, tmp_path / "absent")),
        (
            ValueError,
            "time zone",
            lambda: read_table(own, stream, "events", since=datetime.fromisoformat("2026-01-01")),
        ),
        (ValueError, "apply only", lambda: read_table(own, stream, "lost", since=datetime.now(UTC))),
        (Exception, "(?i)not a Parquet file|footer", lambda: read_table(own, stream, "findings")),
    ):
        with pytest.raises(error, match=text):
            call()


@pytest.mark.extended
@needs("java")
@pytest.mark.timeout(300)
def test_example_of_the_guide_runs_from_the_bundle(tmp_path):
    bundle.main([str(tmp_path)], "bundle")
    more = (
        "import spark_jobs.frames as frames\n"
        f"print(frames.__file__, frames.read_events(spark, '{SAMPLE}/journal').count())\n"
    )
    (tmp_path / "waits.py").write_text(EXAMPLE.replace("/var/lib/cqs-audit", str(AUDITS / "waits-1/stream")) + more)
    environment = os.environ | {"PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    environment |= {"JDK_JAVA_OPTIONS": "-XX:TieredStopAtLevel=1"}
    environment.pop("SPARK_HOME", None)
    submit = os.path.join(os.path.dirname(sys.modules["pyspark"].__file__), "bin/spark-submit")
    words = submit, "--master=local[1]", "--py-files=cqs_audit.zip", "waits.py"

    done = subprocess.run(words, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout[-2_000:] + done.stderr[-2_000:]
    assert "|111111111111|orders|6|0|1|1|" in done.stdout.replace(" ", "")
    events = read_stored(SAMPLE / "batch/events", "number").total()
    assert f"cqs_audit.zip/spark_jobs/frames.py {events}\n" in done.stdout


@pytest.mark.extended
@needs("java")
@pytest.mark.timeout(300)
def test_events_are_read_by_the_python_of_an_environment_that_is_not_activated(tmp_path):
    """The PATH's `python3` has no packages. It is used only after the user has chosen it."""
    venv.create(tmp_path / "bare")
    script = f"""
import os
from pyspark.sql import SparkSession
from spark_jobs.frames import JobError, read_events

spark = SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false").getOrCreate()
print(read_events(spark, "{SAMPLE}/journal").count(), spark.sparkContext.pythonExec)
os.environ["PYSPARK_PYTHON"] = "python3"
try:
    read_events(spark, "{SAMPLE}/journal")
except JobError as error:
    print(error)
"""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYSPARK_", "PYTHONPATH"))}
    environment |= {"PATH": f"{tmp_path}/bare/bin:{os.environ['PATH']}", "SPARK_LOCAL_IP": "127.0.0.1"}
    environment |= {"JDK_JAVA_OPTIONS": "-XX:TieredStopAtLevel=1"}

    done = subprocess.run([sys.executable, "-c", script], env=environment, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stderr[-3_000:]
    read, refused = done.stdout.splitlines()
    assert read == f"{read_stored(SAMPLE / 'batch/events', 'number').total()} python3"
    assert "No module named" in refused and "set PYSPARK_PYTHON" in refused


def test_bundle_lists_the_floor_of_pyarrow_and_replaces_the_list_of_any_release(tmp_path, monkeypatch):
    monkeypatch.setattr(bundle, "write_archive", lambda path: None)
    assert bundle.main([str(tmp_path)], "bundle") == bundle.main([str(tmp_path)], "bundle") == 0
    (tmp_path / "requirements.txt").write_text("msgspec\nnumpy\npandas\npyarrow\nhttptools\nuvloop\n")

    assert bundle.main([str(tmp_path)], "bundle") == 0
    assert f"pyarrow>={find_floor('pyarrow')}" in (tmp_path / "requirements.txt").read_text().split()
