"""The shipped repair job on two Cassandra nodes, after a late write of a row whose delete one of them has discarded.

Two tables go through the same. The second gets only an incremental repair, and shows that this brings the row back.
"""

import os
import time
from pathlib import Path

import pytest

from cqs.store.cassandra.purging import OPTION
from deploy.cluster.ring import Node, Ring
from tests.drills.maintenance import TUNING, connect, wait_until_up
from tests.support.needs import needs
from tests.support.waiting import wait_until

TABLES = BY_JOB, BY_HAND = "by_job", "by_hand"
FULL = "a full repair goes first"


def has_row(node: Node, table: str) -> bool:
    """Reads this one replica."""
    with connect(node) as session:
        return bool(list(session.execute(f"SELECT id FROM {table}")))


def discard_tombstones(node: Node) -> bool:
    """Returns whether none is left. The first compaction may only move the files to the repaired ones."""
    node.run_nodetool("compact", "cqs")
    return not list(node.folder.glob("data/cqs/*/*-Data.db"))


@pytest.mark.extended
@pytest.mark.timeout(600)
@needs("java", "mvn")
def test_a_late_repair_job_brings_no_deleted_row_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with Ring(["dc1"] * 2, TUNING) as ring:
        nodes = forgetful, late = ring.nodes
        ring.administer("CREATE KEYSPACE cqs WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 2}")
        for table in TABLES:
            ring.administer(
                f"CREATE TABLE cqs.{table} (id int PRIMARY KEY) WITH gc_grace_seconds = 2"
                f" AND compaction = {{'class': 'SizeTieredCompactionStrategy', '{OPTION}': 'true'}}",
                f"DELETE FROM cqs.{table} USING TIMESTAMP 2 WHERE id = 1",
            )
        forgetful.run_nodetool("repair", "cqs")
        wait_until(lambda: discard_tombstones(forgetful), 120)

        forgetful.stop()
        with connect(late) as session:
            for table in TABLES:
                session.execute(f"INSERT INTO {table} (id) VALUES (1) USING TIMESTAMP 1")
        forgetful.launch(TUNING)
        forgetful.wait()
        wait_until_up(nodes)

        forgetful.run_nodetool("repair", "cqs", BY_HAND)
        assert [has_row(forgetful, table) for table in TABLES] == [False, True]

        with monkeypatch.context() as later:
            (tmp_path / "date").write_text(f"#!/bin/sh\necho {time.time() + 4 * 3_600:.0f}\n")
            (tmp_path / "date").chmod(0o700)
            later.setenv("PATH", str(tmp_path), prepend=os.pathsep)
            assert [FULL in node.repair("cqs") for node in nodes] == [True, True]

        assert [has_row(node, BY_JOB) for node in nodes] == [False, False]
        assert FULL not in late.repair("cqs")
