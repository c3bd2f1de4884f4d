"""The table of replicated queues, and that its contestants on PostgreSQL run."""

import pytest

from benchmarks.replicated.__main__ import run_rounds, summarize
from benchmarks.replicated.contestants import CONTESTANTS, Deployments, Window
from tests.support.needs import needs


def test_ratios_are_paired_by_round_and_fifo_is_compared_with_fifo():
    rates = {"pair": (10, 40, 90), "sqlite": (20, 10, 30), "pair-fifo": (8, 8, 8), "cluster-fifo": (2, 2, 2)}

    rows = summarize({name: [Window(rate, rate, {}) for rate in some] for name, some in rates.items()})

    assert [(row["messages/s"], row["pair ÷ this"], row["this ÷ sqlite"]) for row in rows] == [
        (40, "", "3.00"),
        (20, "3.00", ""),
        (8, "", ""),
        (2, "4.00", ""),
    ]


@pytest.mark.extended
@needs("go", "pg_ctlcluster", "/usr/sbin/haproxy")
def test_the_contestants_on_postgresql_move_messages():
    with Deployments(0) as deployments:
        contestants = {name: CONTESTANTS[name](deployments) for name in ("pair-fifo", "pair-1ms", "pgmq")}
        windows = run_rounds(contestants, 1, 1.0)

    assert all(window.messages_per_s > 0 and window.cpu_us["store"] > 0 for (window,) in windows.values())
