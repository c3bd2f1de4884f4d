"""Decides when a request is also sent to a second node (hedged), because the first has not answered.

That helps if one node is slow. If all are, it doubles their work and keeps them slow. So the delay grows while even the
quickest of the recent writes takes a good part of it.
"""

from collections import deque
from typing import Any

from cassandra.policies import ConstantSpeculativeExecutionPolicy, SpeculativeExecutionPolicy

HEDGE_S = 0.5
MARGIN = 3
"""The delay is at least this many times the latency."""
SAMPLES = 4


class Hedging(SpeculativeExecutionPolicy):  # type: ignore[misc]
    """The driver's policy for speculative executions."""

    def __init__(self) -> None:
        self.latencies_s = deque([0.0], SAMPLES)
        """How long the last small writes took. The session appends to it."""

    @property
    def factor(self) -> float:
        """How many times its usual length the delay has. Any thread may read it."""
        return max(1.0, MARGIN * min(self.latencies_s.copy()) / HEDGE_S)

    def new_plan(self, keyspace: str, statement: object) -> Any:
        return ConstantSpeculativeExecutionPolicy(HEDGE_S * self.factor, 1).new_plan(keyspace, statement)
