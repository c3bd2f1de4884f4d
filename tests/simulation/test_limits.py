"""Runs the seeds whose queues have a rate, a concurrency or a back-off, and shows that their checks find bugs."""

from dataclasses import replace

import pytest

from tests.simulation.plan import FIFO, LIMITED, POOL, STANDARD, Limits, Plan
from tests.simulation.seeds import BATCH, check
from tests.simulation.world import simulate

QUICK, EXTENDED_BATCHES = 3, 6
RATE, CONCURRENCY, BACKOFF = Limits(rate=2), Limits(concurrency=1), Limits(backoff_s=(3, 8))
CALM = Plan(queues=(STANDARD,), duration_s=8.0, pause_s=0.2, peek_share=0.3)
SHARDED = replace(CALM, queues=(FIFO,), shards=3)
FLUSHED = replace(CALM, faults=("flush_cache",) * 2, calls=(("take",),), lengths_s=(1.0,), gap_s=1.0)


@pytest.mark.parametrize("number", range(QUICK))
def test_a_seed_breaks_no_limit(number):
    check([LIMITED + number])


@pytest.mark.extended
@pytest.mark.parametrize("batch", range(EXTENDED_BATCHES))
def test_hundreds_of_seeds_break_no_limit(batch):
    check(range(LIMITED + batch * BATCH, LIMITED + (batch + 1) * BATCH))


@pytest.mark.slow
@pytest.mark.parametrize("limits", [Limits(rate=5), Limits(concurrency=3)], ids=["rate", "concurrency"])
@pytest.mark.parametrize("fault", ["flush_cache", "revert_cache"])
def test_a_limit_that_is_used_up_holds_while_the_cache_is_lost_again_and_again(fault, limits):
    outcome = simulate(0, replace(FLUSHED, faults=(fault, fault), pause_s=0.12, peek_share=0.0, limits=limits))

    assert not outcome.violations, outcome.explain()


def ignore_other_shards(queue, request, others):
    return request


PLANTED = {
    "a take ignores the slots": (
        "cqs.cache.pace.count_slots",
        lambda *_: 10,
        replace(CALM, queues=(POOL,), limits=RATE),
        "exceeded the rate",
    ),
    "each shard has the whole rate": (
        "cqs.coherence.paths.shared_limits._narrow",
        ignore_other_shards,
        replace(SHARDED, limits=RATE),
        "exceeded the rate",
    ),
    "each shard has the whole concurrency": (
        "cqs.coherence.paths.shared_limits._narrow",
        ignore_other_shards,
        replace(SHARDED, limits=CONCURRENCY),
        "exceeded the concurrency",
    ),
    "the cache does not back off": (
        "cqs.cache.memory.ledger.Ledger.back_off",
        lambda *_: False,
        replace(CALM, limits=BACKOFF),
        "delivered during its back-off",
    ),
    "a refill forgets the back-off": (
        "cqs.coherence.entries.compute_free_ms",
        lambda _, lease: lease.hidden_until_ms,
        replace(FLUSHED, limits=BACKOFF),
        "delivered during its back-off",
    ),
    "no slot ever comes": (
        "cqs.cache.pace.find_slot_us",
        lambda last_us, interval_us, now_ms: (now_ms + 5_000) * 1_000,
        replace(CALM, duration_s=1.0, limits=RATE),
        "not delivered in time",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(("target", "bug", "plan", "rule"), PLANTED.values(), ids=PLANTED)
def test_the_checks_find_a_planted_bug(monkeypatch, target, bug, plan, rule):
    assert not simulate(0, plan).violations
    monkeypatch.setattr(target, bug)

    assert any(rule in [one.rule for one in simulate(seed, plan).violations] for seed in range(5))
