"""The table `waits` and the percentiles of a journal with a stuck queue, in both kinds of audit."""

import re
from collections import Counter

import pytest
from msgspec.structs import replace

from cqs.model.ids import text_of
from spark_jobs.audit import Rules, audit
from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.checks.waits import WAITS
from spark_jobs.frames import read_table
from spark_jobs.stream.tables import TableChanges
from tests.spark.running import Running
from tests.spark.stream.servers import DELAY_MS, GUIDE, Servers

STUCK_MS = 668_000
EXAMPLE = re.search(r"```python\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1]


def test_reference_explains_every_column():
    section = (GUIDE.parents[1] / "reference/audit.md").read_text().partition("### The table `waits`")[2]

    assert re.findall(r"(?m)^\| `(\w+)` \|", section) == WAITS.names


def play(servers):
    """Returns the queue `stuck`, whose consumer stops after two messages, and the 20 messages that wait in it."""
    stuck, slow, purged = map(servers.queue, ("stuck", "slow", "purged"))
    servers.consume(stuck, *servers.send(stuck, 2))
    waiting, plain, held = servers.send(stuck, 20), *servers.send(slow, 2)
    for queue, message in ((stuck, waiting[0]), (slow, plain), (slow, held)):
        fields = "arn:aws:sns:r:1:news", f"of-{text_of(message.address)}", "delivered", "", "", 1, 0, "", ""
        servers.node._add_published(queue, text_of(message.address), fields)
    delayed = servers.message(slow)
    servers.node.sent(slow, [replace(delayed, visible_ms=delayed.sent_ms + 10 * STUCK_MS)])
    servers.send(purged, 1)
    servers.purge(purged)
    servers.tick(5_000)
    servers.consume(slow, plain)
    servers.receive(slow, held)
    return stuck, waiting


def check(spark, output, figures, capsys):
    capsys.readouterr()
    exec(EXAMPLE.replace("/var/lib/cqs-audit", str(output)), {})
    shown = re.findall(r"(?m)^\|\d+\| *(\w+)\| *(\d+)\| *(\d+)\| *\d+\| *(\d+)\|$", capsys.readouterr().out)
    rows = spark.read.parquet(str(output / "waits")).collect()

    assert [row[:3] for row in shown] == [("stuck", "22", "20"), ("slow", "2", "0")]
    waits = {"stuck": pytest.approx(STUCK_MS, abs=1_000), "slow": pytest.approx(5_000, abs=10)}
    assert {row[0]: int(row[3]) for row in shown} == waits
    assert {row["queue"]: row["p99"] for row in figures} == waits | {"purged": None}
    assert Counter((row.queue, row.status) for row in rows if row.wait_ms is None) == {
        ("slow", "waiting"): 1,
        ("purged", "purged"): 1,
    }
    assert sorted(row.status for row in rows if row.publish_id == f"of-{row.address}") == [
        *("deleted", "received", "waiting")
    ]
    assert not {"", -1} & {value for row in rows for value in row}
    assert not list(output.glob("waits/hour=19*"))


@pytest.mark.extended
def test_batch_audit_ranks_a_stuck_queue_as_the_slowest(spark, tmp_path, capsys):
    servers = Servers(spark, tmp_path)
    play(servers)
    servers.tick(STUCK_MS - 5_000)
    servers.close()

    found = audit(spark, [str(tmp_path / "journal")], str(tmp_path / "out"), Rules())

    (tmp_path / "out/report.json").touch()
    check(spark, tmp_path / "out", found.tables["queues"], capsys)


@pytest.mark.extended
@pytest.mark.parametrize("parked_from", [10, 10_000])
def test_stream_ages_the_messages_that_wait_and_keeps_one_row_for_each(
    spark, tmp_path, capsys, monkeypatch, parked_from
):
    monkeypatch.setattr("spark_jobs.stream.backlog.MESSAGES_A_FILE", parked_from)
    servers = Servers(spark, tmp_path)
    stuck, waiting = play(servers)
    servers.read(2 * DELAY_MS)

    figures = servers.read(STUCK_MS - 5_000 - 2 * DELAY_MS)

    check(spark, tmp_path / "out", figures["queues"], capsys)
    assert bool(list(tmp_path.glob("out/waits/*/*parked*"))) == (parked_from == 10)
    [row] = (row for row in figures["queues"] if row["queue"] == "stuck")
    assert row["latency_mean"] == pytest.approx(STUCK_MS * 20 / 22, abs=1_000)

    servers.consume(stuck, *waiting)
    servers.read(2 * DELAY_MS)
    servers.receive(stuck, waiting[0], is_from_store=True)  # Reopens a closed message.
    servers.read(2 * DELAY_MS)

    rows = read_table(spark, tmp_path / "out", "waits").where("queue = 'stuck'").collect()
    assert Counter((row.status, row.deliveries) for row in rows) == {("deleted", 1): 21, ("deleted", 2): 1}


@pytest.mark.extended
def test_idle_stream_renews_the_ages_and_only_closed_messages_expire(spark, tmp_path, monkeypatch):
    servers, ages = Running(spark, tmp_path, monkeypatch), []
    orders, stream = servers.queue("orders"), servers.open_stream()
    servers.consume(orders, servers.send(orders, 2)[0])
    for seconds in (300, 60, 300):
        servers.wait(seconds)
        stream.process(stream._list())
        servers.read_answer()
        ages.append(servers.figures["queues"][0]["latency_max"] / 1_000)

    TableChanges(spark, str(servers.output), "").expire(servers.clock.now_ms() + 2 * HOUR_MS)

    assert ages == pytest.approx([300, 300, 660], abs=31)
    assert servers.read_table("waits", "status wait_ms") == [("waiting", round(ages[-1] * 1_000))]
