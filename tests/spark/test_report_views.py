"""The report as an analyst reads it: findings first, every figure with its view, and the workload."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from spark_jobs.checks.findings import Kind
from spark_jobs.checks.reconcile import Reconciled
from spark_jobs.report.comparison import NoFigures, read_figures
from spark_jobs.report.findings import MEANINGS, judge_kind
from spark_jobs.report.page import write_report
from spark_jobs.views import Differences, Load, Views
from spark_jobs.workload import cqs_table
from tests.spark.reports import HOSTILE, Tags, example, summary, view, words

LOAD = Load(cqs_table(50).scaled(2_000), 30_000, ["http://a"], 2_000, 5.0, 2_010, 6.0)


def write(result, folder, **more):
    page = Path(write_report(result, str(folder), title="t", command="c", **more)).read_text()
    return page, json.loads((folder / "report.json").read_text())


def cards(page):
    return {kind: words(body) for kind, body in re.findall("<article.*?<h3>(.*?)</h3>(.*?)</article>", page)}


def test_every_kind_has_its_meaning():
    assert set(MEANINGS) == set(Kind)


def test_one_loss_stands_before_two_hundred_duplicates_and_both_have_examples(tmp_path):
    page, figures = write(view({"duplicate": 200, "not received": 1, "not due yet": 2, "fifo order": 3}), tmp_path)

    shown = cards(page)
    assert re.findall("<h2>(.*?)</h2>", page)[0] == "Findings"
    assert list(shown) == ["not received", "fifo order", "not due yet", "duplicate"]
    assert (
        ". violation 1 in the journal. Receivers emptied the queues, so these are lost. sent" in shown["not received"]
    )
    assert shown["not received"].endswith("2026-09-21 22:40:00.250 UTC q s0-1#0")
    assert "no violation 200 in the journal. Why: timeout ran out (1)." in shown["duplicate"]
    assert "The list shows only 5 of these 200. All are in findings/" in shown["duplicate"]
    assert shown["duplicate"].count("s0-1#") == 5
    assert figures["tables"]["findings"][0]["kind"] == "not received"


@pytest.mark.parametrize(
    ("kind", "how", "severity"),
    [
        ("not received", {}, "violation"),
        ("not received", {"is_drained": False}, "undecided"),
        ("not received", {"has_gap": True}, "undecided"),
        ("not received", {"is_drained": False, "store": Reconciled(stored=2)}, "no violation"),
        ("not due yet", {"store": Reconciled(stored=2)}, "no violation"),
        ("fifo order", {"has_gap": True}, "undecided"),
        ("corrupted", {"has_gap": True}, "violation"),
    ],
)
def test_finding_is_a_violation_only_if_the_verdict_takes_it_for_one(kind, how, severity):
    assert judge_kind(view({kind: 2}, **how), Kind(kind)).value == severity


def test_each_view_has_its_column_and_the_top_of_the_figures_is_of_one(tmp_path):
    clients = view({"not received": 5, "duplicate": 7}, acknowledged=145, deleted=140)

    page, figures = write(Views(clients, view(acknowledged=150, deleted=150)), tmp_path)

    shown = summary(page)
    assert "<h1>violated</h1>" in page
    assert re.findall('scope="col">(.*?)<', page) == ["journal", "clients"]
    assert (shown["verdict"], shown["lost"], shown["deleted"]) == (["proven", "violated"], ["0", "5"], ["150", "140"])
    assert "All are in clients/findings/" in cards(page)["duplicate"]
    assert all(f"{name} As the clients saw it." in words(page) for name in ("Latency", "Over time", "Queues"))
    assert (figures["view"], figures["totals"]["deleted"], figures["totals"]["loss_rate"]) == ("clients", 140, 5 / 145)
    assert [one["verdict"]["lost"] for one in figures["views"].values()] == [0, 5]


def test_difference_between_two_proven_views_is_a_violation(tmp_path):
    differences = Differences((HOSTILE,), [example("views differ", 17) | {"detail": HOSTILE}])

    page, figures = write(Views(view({"duplicate": 7}), view(), differences), tmp_path, load=LOAD)

    tags = Tags()
    tags.feed(page)
    assert not tags.open
    assert "script" not in tags.names
    assert list(cards(page)) == ["views differ", "duplicate"]
    assert cards(page)["views differ"].endswith(f"s0-1#17 {HOSTILE}")
    assert (figures["verdict"]["state"], figures["differences"]["reasons"]) == ("violated", [HOSTILE])


def test_server_without_a_journal_is_reported_without_a_word_of_one(tmp_path):
    kinds = ["duplicate", "not received", "not due yet", "corrupted", "unexpected", "resurrected", "fifo order"]

    page, _ = write(Views(view(dict.fromkeys(kinds, 30))), tmp_path, load=LOAD, jepsen={"attempts": 1})

    assert not re.findall("journal|store", words(page))
    assert "in the order most favourable to the server" in page


@pytest.mark.parametrize("uncut", [0, 30_000])
def test_workload_is_told_with_the_rate_achieved_and_whether_it_was_cut(tmp_path, uncut):
    page, figures = write(Views(view()), tmp_path, load=replace(LOAD, uncut=uncut))

    assert "queues 10 standard clients 2 senders and 2 receivers per queue messages 2,000," in words(page)
    assert "each of 1,000 bytes" in page
    assert "rate asked for 500 messages/s" in words(page)
    assert "sends acknowledged 2,000 in 5 s: 400 messages/s" in words(page)
    assert ("cut to 2,000 of 30,000 messages by --messages; 0 plays all" in page) is bool(uncut)
    assert (figures["load"]["uncut"], figures["load"]["workload"]["queues"]) == (uncut, 10)


def test_replay_that_took_no_time_has_no_rate(tmp_path):
    page, _ = write(Views(view()), tmp_path, load=Load(None, 0, ["http://a"], 1, 0.0, 0, 0.0))

    assert "sends acknowledged 1 deliveries 0 " in words(page)


@pytest.mark.parametrize("is_old", [False, True])
def test_view_is_compared_only_with_the_same_view(tmp_path, is_old):
    _, figures = write(Views(view({"not received": 5}), view()) if not is_old else view(), tmp_path)
    if is_old:
        (tmp_path / "report.json").write_text(json.dumps({name: figures[name] for name in ("totals", "verdict")}))

    page, _ = write(Views(view({"not received": 2}), view()), tmp_path, before=read_figures(str(tmp_path)))

    journal, _, clients = words(page.partition("Against an earlier run")[2]).partition("As the clients saw it")
    assert "lost 0 0 0" in journal
    assert ("That run has no such figures" if is_old else "lost 5 2 -3") in clients


@pytest.mark.parametrize("views", [7, {"clients": {}}, {"clients": {"totals": {}, "verdict": {}}}])
def test_damaged_views_are_not_compared_with(tmp_path, views):
    _, figures = write(view(), tmp_path)
    (tmp_path / "report.json").write_text(json.dumps(figures | {"views": views}))

    with pytest.raises(NoFigures):
        read_figures(str(tmp_path))
