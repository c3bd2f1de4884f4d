"""Batch and stream name the same losses by the censuses of one journal."""

import pytest

from cqs.audit.census import build_census, encode_census
from cqs.ids import first_at
from spark_jobs.audit import Rules, audit
from tests.spark.stream.servers import DELAY_MS, Servers, ids, listed

pytestmark = pytest.mark.extended


class Counted(Servers):
    def __init__(self, spark, folder):
        super().__init__(spark, folder)
        self._listed = set()

    def count(self, queue, stored):
        self.tick()
        now_ms = self.clock.now_ms()
        census = build_census(now_ms, 0, first_at(now_ms), [one.address for one in stored], self._listed)
        self._listed |= {minute.digest for minute in census.minutes}
        self.journals[0].record_census(queue, encode_census(census))


def test_losses_in_a_parked_backlog_and_a_late_file_are_those_of_a_batch(spark, in_parts, tmp_path, monkeypatch):
    monkeypatch.setattr("spark_jobs.stream.backlog.MESSAGES_A_FILE", 10)
    servers = Counted(spark, tmp_path)
    deep, small, late = map(servers.queue, ("deep", "small", "late"))
    waiting = []
    for _ in range(3):
        waiting += servers.send(deep, 10)
        servers.tick(60_000)
    servers.count(deep, waiting)

    def list_files():
        return set((tmp_path / "out" / "backlog").glob("*/*.parquet"))

    servers.read(2 * DELAY_MS)
    parked = list_files()
    servers.node.buffer.miss(1)
    servers.close()
    servers.open()
    servers.tick(DELAY_MS)
    servers.count(deep, waiting)
    unseen = servers.message(late)
    sent_ms = servers.clock.now_ms()
    servers.count(late, [])
    servers.tick(2 * DELAY_MS)
    oldest, *behind = servers.send(small, 4)
    servers.count(small, [oldest])
    gone_ms = servers.clock.now_ms()
    early = servers.read(DELAY_MS // 2)

    assert (early["lost"], list_files(), len(parked)) == ([], parked, 3)
    assert early["statement"]["until_ms"] < gone_ms

    servers.purge(small)
    servers.node.expired(small, [behind[0].address])
    servers.count(deep, waiting[:-2])
    other = Servers(spark, tmp_path / "other", seed=1)
    other.tick(sent_ms - other.clock.now_ms())
    other.node.sent(late, [unseen])
    other.close()
    for path in (tmp_path / "other" / "journal").glob("*.gz"):
        path.rename(tmp_path / "journal" / path.name)
    found = servers.read(2 * DELAY_MS)
    servers.close()
    whole = audit(spark, [str(tmp_path / "journal")], str(tmp_path / "batch"), Rules(has_all_nodes=True))

    lost = ids(*behind, *waiting[-2:], unseen)
    assert listed(found) == {row["address"] for row in whole.tables["findings"] if row["kind"] == "lost"} == lost
    for name, count in {"ended": 1, "open": 28, "lost": 6, "undecided": 0}.items():
        assert found["statement"][name] == getattr(whole.statement, name) == count
    assert len(parked & list_files()) == 2
