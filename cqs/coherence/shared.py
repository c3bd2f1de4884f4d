"""What all mechanisms of this package work with."""

import random
from dataclasses import dataclass, field
from typing import dataclass_transform

from cqs.cache.interface import QueueCache
from cqs.cache.long_poll import Waiters
from cqs.cache.wakeups import Wakeups
from cqs.cluster.cluster import Cluster
from cqs.coherence.registry import Registry
from cqs.model.ids import Addresses
from cqs.store.interface import Store
from cqs.store.scans import StoreScans
from cqs.telemetry.event_listener import EventListener
from cqs.telemetry.metrics.node import NodeMetrics
from cqs.util.clock import Clock
from cqs.util.tasks import Background

LOAD_S_MAX, LOAD_POLL_S = 20.0, 0.01
"""How long a call on a pair waits for a backlog to be loaded, and how often it looks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shared:
    """Holds the components of a node that lie below the mechanisms."""

    clock: Clock
    rng: random.Random
    addresses: Addresses
    store: Store
    scans: StoreScans
    cache: QueueCache
    cluster: Cluster
    registry: Registry
    waiters: Waiters
    wakeups: Wakeups
    listener: EventListener
    metrics: NodeMetrics
    background: Background
    is_leases_on: bool
    """Whether the leases of standard queues are stored, too."""


@dataclass_transform(eq_default=False, kw_only_default=True, field_specifiers=(field,))
@dataclass(eq=False)
class Mechanism:
    """The base of each mechanism. A subclass is a dataclass, whose own fields name the mechanisms that it uses, and are
    keyword-only. The common components are also attributes, so that a call pays for one lookup."""

    shared: Shared

    def __init_subclass__(cls) -> None:
        dataclass(cls, eq=False, kw_only=True)

    def __post_init__(self) -> None:
        shared = self.shared
        self.clock, self.store, self.scans, self.cache = shared.clock, shared.store, shared.scans, shared.cache
        self.cluster, self.registry, self.waiters = shared.cluster, shared.registry, shared.waiters
        self.exclusion = shared.cluster.membership.exclusion
        self.listener, self.metrics, self.background = shared.listener, shared.metrics, shared.background
