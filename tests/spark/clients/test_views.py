"""The verdicts of the clients' view, and of both views together."""

import pytest

from spark_jobs.audit import Audit
from spark_jobs.checks.findings import Totals
from spark_jobs.checks.verdict import State, Verdict, decide_clients_verdict
from spark_jobs.journal.integrity import Integrity
from spark_jobs.views import Differences, Views

PROVEN, VIOLATED, UNPROVEN = State


def view(state, lost):
    return Audit(Totals(), Verdict(state, lost, (state.value,)), Integrity(), {})


@pytest.mark.parametrize(
    ("found", "is_drained", "state", "lost"),
    [
        ({}, True, PROVEN, 0),
        ({"sent again": 3}, True, PROVEN, 0),
        ({"not received": 2, "corrupted": 1}, True, VIOLATED, 3),
        ({"not received": 2}, False, UNPROVEN, None),
        ({"not due yet": 2}, True, UNPROVEN, None),
        ({"fifo order": 1}, True, VIOLATED, 0),
        ({"fifo order": 1, "not due yet": 2}, True, VIOLATED, None),
    ],
)
def test_the_clients_verdict_tells_a_loss_only_if_it_is_certain(found, is_drained, state, lost):
    verdict = decide_clients_verdict(Totals(acknowledged=9, found=found), is_drained=is_drained)

    assert (verdict.state, verdict.lost) == (state, lost)


@pytest.mark.parametrize(
    ("journal", "clients", "leading", "state"),
    [
        (PROVEN, PROVEN, "journal", PROVEN),
        (PROVEN, UNPROVEN, "journal", PROVEN),
        (UNPROVEN, PROVEN, "journal", UNPROVEN),
        (PROVEN, VIOLATED, "clients", VIOLATED),
        (UNPROVEN, VIOLATED, "clients", VIOLATED),
        (VIOLATED, PROVEN, "journal", VIOLATED),
    ],
)
def test_a_violation_in_either_view_counts_with_the_figures_of_that_view(journal, clients, leading, state):
    views = Views(view(clients, 5), view(journal, 0))

    assert (views.leading, views.verdict.state, views.verdict.lost) == (leading, state, 5 * (leading == "clients"))
    assert views.verdict.reasons == (f"journal: {journal}", f"clients: {clients}")


def test_views_that_differ_are_a_violation_though_each_is_proven():
    views = Views(view(PROVEN, 0), view(PROVEN, 0), Differences(("one more",)))

    assert (views.leading, views.verdict.state) == ("clients", VIOLATED)
    assert views.verdict.reasons[0] == "the views differ: one more"
