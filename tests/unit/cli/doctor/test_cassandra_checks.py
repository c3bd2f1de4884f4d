"""What the doctor concludes about a Cassandra cluster: a node that does not answer hides no findings on the others."""

from dataclasses import replace

import pytest
from cassandra import AuthenticationFailed, OperationTimedOut, ReadTimeout
from cassandra.cluster import NoHostAvailable

from cqs.store.cassandra import Options
from cqs.store.cassandra.checks import assess_cluster
from cqs.store.cassandra.driver.errors import describe_error
from cqs.store.cassandra.probe import NodeProbe, ProbeResult
from cqs.store.risks import Risk
from cqs.util.finding import Finding

NODES = [NodeProbe(f"10.0.0.{number}", "", "dc1", "5.0.6") for number in (1, 2, 3)]
COPIES = {"class": "org.apache.cassandra.locator.NetworkTopologyStrategy", "dc1": "3"}
UNREAD = "Cassandra at 10.0.0.1:9042: 2 replicas are needed and 1 are alive."


def found(look: ProbeResult, datacenter: str = "dc1") -> list[Finding]:
    return assess_cluster("cassandra", Options(datacenter=datacenter), look)


def silent(count: int) -> list[NodeProbe]:
    """Returns nodes, of which the last ones do not answer."""
    gone = [NodeProbe(node.address, "there is no connection to it.", "dc1") for node in NODES[3 - count :]]
    return [*NODES[: 3 - count], *gone]


def test_all_in_order() -> None:
    (one,) = found(ProbeResult(NODES, COPIES))

    assert (one.level, one.text) == ("ok", "Cassandra 5.0.6, 3 nodes, keyspace cqs in order")


def test_a_risk_is_an_error_only_where_this_node_would_not_start() -> None:
    risks = {name: [Risk(f"{name} is periodic", "change it")] for name in ("dc1", "dc2", "analytics")}
    nodes = [*NODES, *(replace(node, datacenter="dc2") for node in NODES)]

    told = found(ProbeResult(nodes, {**COPIES, "dc2": "3"}, risks=risks))

    assert [(one.level, one.text) for one in told] == [("error", "dc1 is periodic"), ("warning", "dc2 is periodic")]


def test_a_node_older_than_4_1_is_an_error() -> None:
    (one,) = found(
        ProbeResult([NODES[0], replace(NODES[1], version="4.1.10"), replace(NODES[2], version="4.0.19")], COPIES)
    )

    assert (one.level, one.part) == ("error", "cassandra 10.0.0.3")
    assert one.text == "Cassandra 4.0.19 is too old: CQS needs 4.1 or newer"


def test_a_silent_node_does_not_hide_that_the_rest_is_in_order() -> None:
    node, cluster = found(ProbeResult(silent(1), COPIES))

    assert (node.level, node.part) == ("warning", "cassandra 10.0.0.3")
    assert (cluster.level, cluster.text) == ("ok", "Cassandra 5.0.6, 2 of 3 nodes answer, keyspace cqs in order")


@pytest.mark.parametrize(
    ("copies", "words"),
    [({"dc1": "4"}, "4 copies are wanted, but there are 3 nodes"), ({"dc2": "3"}, "has no copies in dc1")],
)
def test_a_silent_node_does_not_hide_copies_that_are_wrong(copies: dict[str, str], words: str) -> None:
    texts = [
        one.text for one in found(ProbeResult(silent(1), {"class": COPIES["class"], **copies})) if one.level == "error"
    ]

    assert any(words in text for text in texts), texts


def test_a_data_centre_whose_nodes_are_silent_is_still_one() -> None:
    away = replace(NODES[2], datacenter="dc2", problem="there is no connection to it.")

    told = found(ProbeResult([*NODES[:2], away], {**COPIES, "dc1": "2", "dc2": "1"}), "dc2")

    assert not [one for one in told if one.level == "error"]


@pytest.mark.parametrize(
    ("nodes", "unread", "words"),
    [
        (silent(2), UNREAD, "start the nodes that do not answer"),
        (NODES, UNREAD, "check that most of the nodes that hold the keyspace are up"),
        (NODES, "User eve has no SELECT permission on <table cqs.meta>", "GRANT"),
    ],
)
def test_a_schema_that_cannot_be_read_is_not_said_to_be_wrong(nodes: list[NodeProbe], unread: str, words: str) -> None:
    (one,) = [one for one in found(ProbeResult(nodes, COPIES, unread=unread)) if one.level == "error"]

    assert one.text == unread
    assert one.to_do.startswith(words)
    assert "schema apply" not in one.to_do


def test_a_wrong_schema_is_told_with_the_command_that_makes_it() -> None:
    (one,) = found(ProbeResult(NODES, COPIES, schema_problem="no schema in keyspace cqs"))

    assert one.to_do.startswith("cqs schema apply")


def test_a_keyspace_of_an_earlier_version_is_told_with_what_it_lacks() -> None:
    (one,) = found(ProbeResult(NODES, COPIES, outstanding=["ALTER TABLE a WITH gc_grace_seconds = 60"]))

    assert (one.level, one.to_do) == ("warning", "cqs schema apply")
    assert "ALTER TABLE a " in one.text


def test_a_missing_table_for_topics_is_only_a_warning() -> None:
    (one,) = found(ProbeResult(NODES, COPIES, has_topics=False))

    assert one.level == "warning"
    assert "no table for topics: queues are served" in one.text
    assert one.to_do.startswith("cqs schema apply")


def test_replicas_that_are_late_are_told_in_words() -> None:
    late = ReadTimeout("Error from server: code=1200", required_responses=2, received_responses=1)

    assert describe_error(late) == "2 replicas are needed and 1 answered in time."


def test_node_that_refuses_the_password_is_not_said_to_be_silent() -> None:
    refused = {"10.0.0.1:9042": AuthenticationFailed("Bad credentials")}
    mixed = {**refused, "10.0.0.2:9042": OperationTimedOut()}

    assert describe_error(NoHostAvailable("none", refused)) == "user or password is wrong."
    assert (
        describe_error(NoHostAvailable("none", mixed))
        == "no node can be used (no answer in time.; user or password is wrong.)."
    )


def test_the_warning_about_tombstones_names_each_cause_with_its_count() -> None:
    one, _ = found(ProbeResult([replace(node, tombstones_max=100_000) for node in NODES], COPIES))

    for cause in ("16,666 FIFO sends", "25,000 receives", "10,000,000 deletes"):
        assert cause in one.text
