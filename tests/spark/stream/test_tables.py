"""The published tables exist from the start, and their small files are merged."""

import re

import pytest

from spark_jobs.audit import Rules, audit
from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.common import files
from spark_jobs.stream.checkpoint import StateDirectory
from spark_jobs.stream.compaction import compact_hours
from spark_jobs.stream.tables import TABLES, TableChanges, name_partition, parse_closed_hour
from tests.spark.golden import Golden
from tests.spark.running import Running
from tests.spark.stream.servers import GUIDE

MERGED = ("events", "messages", "findings")


@pytest.fixture
def servers(spark, tmp_path, monkeypatch):
    return Running(spark, tmp_path, monkeypatch)


def run_guide(spark, output):
    queries = re.search(r"```sql\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1].replace("/var/lib/cqs-audit", str(output))
    return [spark.sql(one).collect() for one in queries.split(";")[:-1]]


def test_tables_have_their_columns_before_the_first_file_and_a_usual_batch_runs_nine_jobs(servers, spark):
    orders, stream, context = servers.queue("orders"), servers.open_stream(), spark.sparkContext
    assert run_guide(spark, servers.output) == [[], [], []]
    empty = {name: spark.read.parquet(str(servers.output / name)).columns[:-1] for name in TABLES}
    _, twice, *others = servers.send(orders, 20)
    servers.timeout(orders, twice)
    servers.consume(orders, *others)
    servers.wait(180)

    context.setLocalProperty("spark.jobGroup.id", group := str(servers.output))
    stream.catch_up()
    context.setLocalProperty("spark.jobGroup.id", None)

    assert 0 < len(context.statusTracker().getJobIdsForGroup(group)) <= 9
    for name in (*MERGED, "verdicts"):
        [hour] = (servers.output / name).glob("hour=2*")
        assert spark.read.parquet(str(hour)).columns == empty[name]


@pytest.mark.extended
def test_batch_audit_without_any_event_has_its_tables(spark, tmp_path):
    Golden(tmp_path / "journal", 1).close()

    audit(spark, [str(tmp_path / "journal")], str(tmp_path / "out"), Rules())

    assert run_guide(spark, tmp_path / "out") == [[], [], []]
    assert [spark.read.parquet(str(tmp_path / "out" / name)).count() for name in ("messages", "bad_lines")] == [0, 0]


@pytest.mark.extended
def test_past_hour_is_merged_through_crashes_and_corrections(servers, monkeypatch):
    orders, hour, sent = servers.queue("orders"), name_partition(servers.clock.now_ms()), []

    def list_files(table):
        return sorted(path.name for path in (servers.output / table / hour).glob("part-*"))

    def crash(*_):
        raise KeyboardInterrupt

    def move_some(source, target, move=files.move):
        crash() if f"/out/findings/{hour}" in target else move(source, target)

    for queue in (orders, servers.queue("payments.fifo"), orders):
        servers.timeout(queue, *(own := servers.send(queue, 1, "g")))
        sent += own
        servers.wait(180)
        servers.stream()
    servers.tick(HOUR_MS)
    servers.wait(180)
    servers.stream()
    assert min(len(list_files(table)) for table in MERGED) == 3

    servers.receive(orders, sent[2])  # The batch that merges replaces this message's files too.
    servers.wait(180)
    for failing in ((StateDirectory, "write_metadata", crash), (files, "move", move_some)):
        with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
            patch.setattr(*failing)
            servers.stream()
    servers.stream()

    assert [len(list_files(table)) for table in MERGED] == [1, 2, 2]
    for table in ("messages", "waits"):
        assert sorted(map(parse_closed_hour, list_files(table))) == ["2026-09-21-14", "2026-09-21-15"]

    servers.receive(orders, sent[0])
    servers.wait(180)
    assert servers.stream()[1].text.endswith(" 3 delivered again after a visibility timeout.")
    assert servers.read_answer()[1].violations == 2
    servers.check_against_batch()


@pytest.mark.extended
def test_merging_at_a_url_keeps_all_columns_is_bounded_and_passes_a_damaged_hour(
    spark, tmp_path, mounted, monkeypatch, capsys
):
    monkeypatch.setattr("spark_jobs.stream.compaction.MERGES_MAX", 1)
    folders = [tmp_path / "events" / name_partition(hour * HOUR_MS) for hour in range(4)]
    for folder in folders:
        for column in "ab":
            spark.sql(f"SELECT 1 AS {column}").write.parquet(str(folder), "append")
    (folders[0] / "part-00000-damaged.parquet").write_bytes(b"no Parquet")

    for is_done, counts in ((False, [3, 1, 2, 2]), (True, [3, 1, 1, 2])):
        tables = TableChanges(spark, mounted, f"{mounted}/new")
        assert compact_hours(tables, 3 * HOUR_MS, f"{mounted}/stage") == is_done
        tables.apply(0)
        assert [len(list(folder.glob("part-*"))) for folder in folders] == counts

    assert set(spark.read.parquet(str(folders[1])).select("a", "b").collect()) == {(1, None), (None, 1)}
    assert "events/hour=1970-01-01-00 were not merged" in capsys.readouterr().err
