"""Limits how many receives of a node read from the store at once, so that they can't keep the cache out of use.

A take from the store costs dozens of statements, and one from the cache none. Without a limit, a store that is slow for
a moment stays slow for as long as consumers ask:

    the store is slow ──► heartbeats are late ──► the lease on the list of Redis servers ends
            ▲                                                         │
            └────────── every receive reads from the store ◄──────────┘

The heartbeat is therefore the signal of congestion. There is no limit until one is slow.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import contextmanager

from cqs.cluster.membership import LEASE_S
from cqs.sharding.shard import Shard

SLOW_S = LEASE_S / 8
"""A lease must last for two heartbeats, so this is a quarter of the time that one may take."""
GROWTH = 1.25


class TakeLimit:
    """Counts the takes from the store that are under way. A shard that has none is always admitted, so no queue stops.
    Belongs to one event loop."""

    def __init__(self) -> None:
        self._limit = math.inf
        self._total = 0
        self._by_shard: dict[Shard, int] = {}

    def record_heartbeat(self, took_s: float) -> None:
        """Admits half as many takes as are under way after a slow heartbeat, and a few more after any other."""
        self._limit = max(1, min(self._limit, self._total) / 2) if took_s > SLOW_S else self._limit * GROWTH

    def has_room(self, shard: Shard) -> bool:
        return self._total < self._limit or shard not in self._by_shard

    @contextmanager
    def taking(self, shard: Shard) -> Iterator[None]:
        """Counts a take while it is under way."""
        self._total += 1
        self._by_shard[shard] = self._by_shard.get(shard, 0) + 1
        try:
            yield
        finally:
            self._total -= 1
            if left := self._by_shard.pop(shard) - 1:
                self._by_shard[shard] = left
