"""Which of Cassandra's records make up a complete repair, what reading them costs, and who reads them."""

import math
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from cassandra.util import uuid_from_time

from cqs.config import Config
from cqs.config.settings import Backends, Storage
from cqs.errors import StoreUnavailable
from cqs.store.cassandra import Options, repair_history
from cqs.store.cassandra.backend import CassandraBackend
from cqs.store.cassandra.checks import assess_repair
from cqs.store.cassandra.purging import OPTION, TABLES
from cqs.store.cassandra.repair_history import PAGE_ROWS, read_status
from cqs.store.cassandra.repair_watch import READ_MS, STALE_MS, RepairWatch
from cqs.store.cassandra.statements import Row
from cqs.store.memory import MemoryStore
from cqs.store.repair_status import RepairStatus
from cqs.testing.clock import ManualClock

HOUR_MS = 3_600_000
NOW_MS = 500_000 * HOUR_MS
INCREMENTAL = {
    "dataCenters": "", "forceRepair": "false", "hosts": "", "incremental": "true", "jobThreads": "1",
    "optimiseStreams": "false", "parallelism": "parallel", "paxosOnly": "false", "previewKind": "NONE",
    "primaryRange": "true", "pullRepair": "false", "repairPaxos": "true", "sub_range_repair": "false", "trace": "false",
}  # fmt: skip
"""As Cassandra 5.0.6 records the manual's command."""
RING = ["(-100,0]", "(0,100]", "(100,-100]"]
LOWEST, HIGHEST = -(2**63), 2**63 - 1


class Records:
    """Answers the reader's queries, and counts the records that it returns."""

    def __init__(self, *, age_h: float = 1_000, **copies: str) -> None:
        self.replication = {"class": "NetworkTopologyStrategy", **(copies or {"dc1": "3", "dc2": "3"})}
        self.compactions = {table: {OPTION: "true"} for table in TABLES}
        self.created_ms = NOW_MS - round(age_h * HOUR_MS)
        self.sessions: dict[str, list[tuple[UUID, UUID | None]]] = {table: [] for table in TABLES}
        self.commands: dict[UUID, Row] = {}
        self.refusal = ""
        self.returned = 0

    def add(self, ago_h: float, ranges: list[str] | None, tables: Sequence[str] = TABLES, **options: str) -> UUID:
        at_s = NOW_MS / 1_000 - ago_h * 3_600
        command, started = uuid_from_time(at_s), datetime.fromtimestamp(at_s, UTC).replace(tzinfo=None)
        self.commands[command] = (command, started, INCREMENTAL | options, ranges)
        sessions = [(uuid_from_time(at_s + number / 1_000), command) for number in range(len(ranges or [""]))]
        for table in tables:
            self.sessions[table] += sessions
        return command

    async def ask(self, cql: str, values: Sequence[Any]) -> list[Row]:
        if "system_schema" in cql:
            return [(self.replication,)] if "replication" in cql else list(self.compactions.items())
        if "WRITETIME" in cql:
            return [(self.created_ms * 1_000,)]
        if self.refusal:
            raise StoreUnavailable(self.refusal)
        if "parent_repair_history" in cql:
            rows = [self.commands[one] for one in values if one in self.commands]
        else:
            _, table, before, limit = values
            rows = [row for row in self.sessions[table] if row[0].time < before.time]
            rows = sorted(rows, key=lambda row: -row[0].time)[:limit]
        self.returned += len(rows)
        return rows

    async def read(self) -> RepairStatus:
        return await read_status(self.ask, "cqs", NOW_MS)

    async def judge(self) -> tuple[str, float]:
        """The level, and the age in hours."""
        status = await self.read()
        return status.assess(NOW_MS), round(status.measure_age_s(NOW_MS) / 3_600, 2)


@pytest.mark.parametrize(("ago_h", "level"), [(3, "ok"), (47.9, "ok"), (48.1, "warning"), (300, "warning")])
async def test_a_repair_is_as_old_as_the_range_that_has_waited_longest(ago_h: float, level: str) -> None:
    records = Records()
    records.add(400, RING)
    records.add(ago_h, RING[:1])
    records.add(2, RING[1:])
    records.add(1, RING[1:2])

    assert await records.judge() == (level, ago_h)


@pytest.mark.parametrize(
    ("ranges", "options", "counts"),
    [
        (RING, {"incremental": "false"}, False),
        (RING, {"forceRepair": "true"}, False),
        (RING, {"paxosOnly": "true"}, False),
        (RING, {"hosts": "10.0.0.1,10.0.0.2"}, False),
        (RING, {"dataCenters": "dc1"}, False),
        (RING, {"dataCenters": "dc2,dc1"}, False),
        (None, {}, False),
        ([""], {}, False),
        (RING[:2], {}, False),
        (["(-100,0]", "(1,100]", "(100,-100]"], {}, False),
        (["(-100,-40]", "(-50,100]", "(100,-100]"], {}, True),
        ([f"({LOWEST},0]", f"(0,{HIGHEST}]"], {}, True),
        ([f"({LOWEST},0]", f"(0,{LOWEST}]"], {}, True),
        ([f"({LOWEST},0]", f"(0,{HIGHEST - 1}]"], {}, False),
        (["(7,7]"], {}, True),
    ],
)
async def test_only_incremental_repairs_of_all_replicas_and_tokens_count(
    ranges: list[str] | None, options: dict[str, str], counts: bool
) -> None:
    records = Records()
    records.add(50, RING)
    records.add(1, ranges, TABLES, **options)

    assert await records.judge() == (("ok", 1) if counts else ("warning", 50))


async def test_partial_records_and_those_from_the_future_prove_nothing() -> None:
    records = Records()
    records.add(-24, RING)
    del records.commands[records.add(1, RING)]
    without_start = records.add(2, RING)
    records.commands[without_start] = (without_start, None, None, RING)
    records.sessions["messages"].append((uuid_from_time(NOW_MS / 1_000), None))

    assert await records.judge() == ("warning", math.inf)


async def test_the_table_that_has_waited_longest_is_told() -> None:
    records = Records()
    records.add(1, RING, set(TABLES) - {"identities", "topics"})
    records.add(20, RING, ["identities"])
    assert ((await records.read()).table, await records.judge()) == ("topics", ("warning", math.inf))

    del records.compactions["topics"]

    assert ((await records.read()).table, await records.judge()) == ("identities", ("ok", 20))


async def test_a_table_that_purges_without_a_repair_is_an_error_however_recent_the_repair() -> None:
    records = Records()
    records.add(1, RING)
    records.compactions["queues"] = {}

    text = (await records.read()).describe(NOW_MS)

    assert await records.judge() == ("error", math.inf)
    assert text.startswith("Table queues can forget a delete") and "cqs schema apply" in text


@pytest.mark.parametrize(("age_h", "verdict"), [(1, ("ok", 1)), (47, ("ok", 47)), (49, ("warning", math.inf))])
async def test_a_new_keyspace_counts_from_its_creation_whatever_an_earlier_one_had(
    age_h: float, verdict: tuple[str, float]
) -> None:
    records = Records(age_h=age_h)
    records.add(age_h + 1, RING)

    assert await records.judge() == verdict
    assert "has had no complete repair" in (await records.read()).describe(NOW_MS)


async def test_one_copy_needs_no_repair_but_one_in_each_data_centre_does() -> None:
    assert await Records(dc1="1", dc2="0").judge() == ("ok", 0)
    assert await Records(dc1="1", dc2="1").judge() == ("warning", math.inf)


async def test_records_that_are_refused_are_a_warning_with_the_remedy() -> None:
    records = Records(age_h=1)
    records.refusal = "User cqs has no SELECT permission on <table system_distributed.repair_history>"

    status = await records.read()
    finding = assess_repair(status, Options(), NOW_MS)

    assert math.isnan(status.measure_age_s(NOW_MS))
    assert finding.level == "warning" and records.refusal in finding.text
    assert finding.to_do.startswith("GRANT SELECT ON KEYSPACE system_distributed")


def split_ring(count: int) -> list[str]:
    return [f"({low},{high}]" for low, high in pairwise([*range(count), 0])]


@pytest.mark.parametrize("is_one_left_out", [False, True])
async def test_a_month_of_rounds_costs_a_page_for_each_table(is_one_left_out: bool) -> None:
    records, ranges = Records(), split_ring(6 * 16)
    for ago_h in range(1, 720, 2):
        for node in range(is_one_left_out, 6):
            records.add(ago_h, ranges[node::6])

    assert await records.judge() == (("warning", math.inf) if is_one_left_out else ("ok", 1))
    assert records.returned < (2 if is_one_left_out else len(TABLES)) * PAGE_ROWS + 200


async def test_subranges_add_up_over_pages_and_too_many_are_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    records = Records()
    for number, subrange in enumerate(split_ring(2_500)):
        records.add(2 - number / 2_500, [subrange])
    assert await records.judge() == ("ok", 2)

    monkeypatch.setattr(repair_history, "PAGES_MAX", 2)

    assert "the newest 2,000 of table messages" in (await records.read()).problem


async def test_one_of_many_nodes_reads_for_all_and_a_reading_that_is_not_renewed_turns_unknown() -> None:
    clock = ManualClock()
    store, readers = MemoryStore(clock), []
    await store.open()

    async def read(node: int, now_ms: int) -> RepairStatus:
        readers.append(node)
        await watches[node - 1].refresh("dc1")  # Another node looks meanwhile.
        return RepairStatus(table="messages", since_ms=now_ms)

    watches = [RepairWatch(store, clock, partial(read, node)) for node in range(70)]
    await store.replace_checkpoint("incremental repairs of dc1", "", "damaged")
    assert watches[0].status.problem
    for alive in (watches, watches[1:]):
        for watch in alive:
            await watch.refresh("dc1")
        assert {watch.status.since_ms for watch in alive} == {clock.now_ms()}
        clock.advance_ms(READ_MS)
    clock.advance_ms(STALE_MS)

    assert readers == [0, 1]
    assert watches[1].status.assess(clock.now_ms()) == "warning"


def test_a_full_repair_before_a_recent_incremental_one_is_not_mentioned() -> None:
    assert "full" not in RepairStatus(table="messages", since_ms=NOW_MS, has_full=True).describe(NOW_MS)


def test_the_samples_of_tombstones_go_by_the_watched_repairs(tmp_path: Path) -> None:
    config = Config(storage=Storage(data_dir=str(tmp_path)), backends=Backends(cassandra=("127.0.0.1",)))
    backend = CassandraBackend(config, ManualClock())

    assert backend.store.tombstones.get_repair() == backend.report().repair


async def test_the_doctor_says_what_to_change_where_all_repairs_are_full() -> None:
    records = Records()
    assert "full" not in str(assess_repair(await records.read(), Options(), NOW_MS))
    records.add(1, RING, incremental="false")

    found = assess_repair(await records.read(), Options(), NOW_MS)

    assert found.level == "warning" and "full repairs do not count" in found.text
    assert "leave out --full" in found.to_do
