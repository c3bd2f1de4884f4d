"""The simulation bites: it notices the absence of each step of the protocols."""

import pkgutil

import pytest

from tests.simulation.steps import STEPS
from tests.simulation.world import simulate


@pytest.mark.parametrize("name", STEPS)
def test_step_names_code_that_exists_and_replaces_it(name):
    target = f"cqs.{STEPS[name].target}"
    real = pkgutil.resolve_name(target)

    with STEPS[name].switched_off():
        assert pkgutil.resolve_name(target) is not real


@pytest.mark.extended
@pytest.mark.parametrize("name", STEPS)
def test_some_seed_fails_without_the_step(name):
    outcome = STEPS[name].find_failure()

    assert outcome is not None
    assert simulate(outcome.seed, STEPS[name].plan).violations == []


@pytest.mark.slow
def test_a_failure_tells_its_seed_and_the_last_steps_of_its_message():
    outcome = STEPS["stored leases"].find_failure()
    (body,) = outcome.violations[0].bodies[:1]

    text = outcome.explain()

    assert f"make simulate SEED={outcome.seed}" in text
    assert any("received" in line and f"<{body}>" in line for line in text.splitlines())
