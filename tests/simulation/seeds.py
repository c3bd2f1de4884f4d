"""Runs seeds for a test."""

import pytest

from tests.simulation.world import simulate

BATCH = 50


def check(seeds):
    """Runs all, so that one failure hides no other."""
    deliveries, failures = 0, []
    for seed in seeds:
        outcome = simulate(seed)
        if outcome.violations:
            failures.append(outcome.explain())
        deliveries += len(outcome.world.history.deliveries)
    if failures:
        pytest.fail("\n\n".join(failures), pytrace=False)
    assert deliveries
