"""Runs whose clients lose answers and retry, and the faults that the checks must find in them."""

from dataclasses import replace

import pytest

from cqs.api.invocations import identify_messages
from tests.simulation.plan import FIFO, POOL, STANDARD, Plan
from tests.simulation.world import simulate

LOSSY = Plan(queues=(STANDARD,), duration_s=8.0, pause_s=0.2, store_ms=(1, 5, 20), lost_share=0.3)
KILLS = replace(LOSSY, faults=("kill_node",) * 2, calls=(("append",), ("put",)), lengths_s=(0.3,), gap_s=1.0)


def find_rules(plan, seed=0):
    return {violation.rule for violation in simulate(seed, plan).violations}


@pytest.mark.parametrize("plan", [LOSSY, KILLS])
def test_retries_take_effect_twice_only_with_the_setting_off(plan):
    assert find_rules(plan) == set()
    assert find_rules(replace(plan, is_retry_dedup_on=False)) == {"stored again by a retry", "withheld from a retry"}


@pytest.mark.extended
@pytest.mark.parametrize("queue", [STANDARD, FIFO, POOL])
@pytest.mark.parametrize("seed", range(10))
def test_retries_take_effect_once_through_kills_of_nodes(queue, seed):
    outcome = simulate(seed, replace(KILLS, queues=(queue,)))

    assert not outcome.violations, outcome.explain()


def test_a_node_that_takes_equal_calls_for_retries_loses_messages(monkeypatch):
    numbers = iter(range(10**6))
    monkeypatch.setattr(
        "cqs.api.verbs.send.identify_messages", lambda *call: identify_messages(*call[:-1], 2 + next(numbers) % 250)
    )

    assert "lost among equal sends" in find_rules(LOSSY)
