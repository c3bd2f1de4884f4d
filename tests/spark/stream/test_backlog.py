"""A batch leaves alone the files of waiting messages that it does not touch, and judges them all the same."""

import pytest

from tests.spark.stream.servers import DELAY_MS, Servers, ids, listed


@pytest.mark.extended
def test_parked_messages_are_counted_consumed_purged_lost_and_overtaken(spark, tmp_path, monkeypatch):
    monkeypatch.setattr("spark_jobs.stream.backlog.MESSAGES_A_FILE", 10)
    servers = Servers(spark, tmp_path)
    queues = deep, purged, lossy, fifo = [servers.queue(name) for name in ("deep", "purged", "lossy", "payments.fifo")]
    waiting, _, lost, ordered = ([servers.send(queue, 1, "g")[0] for _ in range(50)] for queue in queues)

    def list_files():
        return set((tmp_path / "out" / "backlog").glob("*/*.parquet"))

    parked = servers.read(2 * DELAY_MS)
    first = list_files()

    assert (parked["waiting"], parked["totals"]["acknowledged"]) == (200, 200)
    assert (servers.list_open(), len(first)) == (set(), 20)

    servers.consume(deep, *waiting[:3])
    servers.purge(purged)
    servers.record(lossy, lost[2])
    servers.consume(fifo, ordered[30])
    touched = servers.read(2 * DELAY_MS)

    names = ("acknowledged", "deleted", "ended_otherwise", "waiting", "fifo_order", "late")
    assert [touched["totals"][name] for name in names] == [200, 4, 50, 144, 1, 0]
    assert listed(touched) == ids(*lost[:2])
    assert spark.read.parquet(str(tmp_path / "out" / "backlog" / "1")).count() == 7 + 8 + 9

    for message in (ordered[1], ordered[0], *ordered[2:30], *ordered[31:]):
        servers.consume(fifo, message)
    later = servers.read(2 * DELAY_MS)

    assert [later["totals"][name] for name in names] == [200, 53, 50, 95, 2, 0]
    assert [(row["tenant"], row["acknowledged"]) for row in later["tenants"]] == [("g", 200)]
    assert len(first & list_files()) == 8
