"""Runs the seeds. Each change of the code gives a seed another run, so a bug that one finds gets a test of its own."""

import os
import subprocess
import sys
from collections import Counter

import pytest

from tests.simulation.seeds import BATCH, check
from tests.simulation.world import simulate

QUICK, SLOW, EXTENDED_BATCHES = 6, 100, 38


@pytest.mark.parametrize("number", range(QUICK))
def test_a_seed_breaks_no_promise(number):
    check([number])


@pytest.mark.slow
@pytest.mark.parametrize("first", [QUICK, pytest.param(QUICK + BATCH, marks=pytest.mark.extended)])
def test_a_hundred_seeds_break_no_promise(first):
    check(range(first, first + BATCH))


@pytest.mark.extended
@pytest.mark.parametrize("batch", range(EXTENDED_BATCHES))
def test_thousands_of_seeds_break_no_promise(batch):
    check(range(QUICK + SLOW + batch * BATCH, QUICK + SLOW + (batch + 1) * BATCH))


@pytest.mark.slow
def test_the_nodes_serve_calls_together_in_groups():
    shared, seeds = Counter(), iter(range(SLOW))
    while shared.keys() != {"SendMessageBatch", "ReceiveMessage", "DeleteMessage"}:
        seed = next(seeds, None)
        assert seed is not None, shared
        shared += simulate(seed).world.shared_calls


def compute_digests(seeds):
    return [simulate(seed).world.trace.compute_digest() for seed in seeds]


def test_a_seed_gives_the_same_trace_every_time_and_another_seed_another():
    first, other, again = compute_digests([0, 1, 0])

    assert first == again != other


@pytest.mark.extended
@pytest.mark.parametrize("hash_seed", ["1", "2"])
def test_a_seed_gives_the_same_trace_in_another_process(hash_seed):
    program = "from tests.simulation.test_seeds import compute_digests; print(*compute_digests(range(12)))"
    environment = os.environ | {"PYTHONHASHSEED": hash_seed}

    printed = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, check=True).stdout

    assert printed.decode().split() == compute_digests(range(12))
