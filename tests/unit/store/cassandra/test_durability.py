"""What the answers of a ring's nodes say about its durability, and how many copies a new keyspace gets."""

from unittest.mock import Mock

import pytest

from cqs.errors import StoreUnavailable
from cqs.store.cassandra import Options
from cqs.store.cassandra.durability import assess_nodes, read_risks
from cqs.store.cassandra.schema import choose_copies


def assess(*answers):
    by_address = {f"10.0.0.{number}": answer for number, answer in enumerate(answers, 1)}
    return list(assess_nodes(by_address, Options(user="cqs")))


def test_nodes_that_sync_first_or_do_not_answer_are_no_risk():
    unread = StoreUnavailable("Unable to perform authorization of permissions: timed out")

    assert assess([("batch",)], [("group",)], StoreUnavailable("no answer in time."), unread) == []


def test_all_periodic_nodes_are_one_risk():
    (risk,) = assess([("batch",)], *[[("periodic",)]] * 5)

    assert risk.problem.startswith("Cassandra at 10.0.0.2, 10.0.0.3, 10.0.0.4 and 2 more has commitlog_sync: periodic")


def test_a_setting_that_is_hidden_is_a_risk():
    denied, unreported = assess(StoreUnavailable("User cqs has no SELECT permission on <table settings>"), [])

    assert denied.remedy == "GRANT SELECT ON system_views.settings TO 'cqs'"
    assert unreported.problem == "Cassandra at 10.0.0.2 does not report its commitlog_sync"


@pytest.mark.parametrize(
    ("version", "mode", "is_risk"),
    [
        *((version, "direct", True) for version in ("5.0-rc2", "5.0.0", "5.0.4", "5.0.4-SNAPSHOT")),
        *((version, "direct", False) for version in ("5.0.5", "5.0.10", "5.0.41", "6.0")),
        ("5.0.2", "auto", True),
        ("5.0.2", "legacy", False),
        ("4.1.3", None, False),
    ],
)
async def test_direct_io_is_a_risk_in_the_versions_that_do_not_sync_it(version, mode, is_risk):
    async def ask_each(cql, *_):
        settings = [("commitlog_sync", "batch"), *([("commitlog_disk_access_mode", mode)] if mode else [])]
        answers = ([(version,)], [("5.0.9",)]) if "release_version" in cql else (settings, settings)
        return dict(zip(("10.0.0.1", "10.0.0.2"), answers, strict=True))

    risks = await read_risks(Mock(ask_each=ask_each, skips_commit_log=False), Options(), ["dc1"])

    problem = f"Cassandra at 10.0.0.1 has commitlog_disk_access_mode: {mode}"
    assert [risk.problem.partition(",")[0] for risk in risks] == [problem] * is_risk


def test_each_data_centre_gets_up_to_three_copies():
    assert choose_copies(["dc1"] * 5 + ["dc2"] * 2 + ["dc3"]) == {"dc1": 3, "dc2": 2, "dc3": 1}
