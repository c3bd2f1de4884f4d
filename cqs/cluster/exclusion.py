"""Mutual exclusion of nodes that share no cache. Each would deliver what the other has deleted, so they are *rivals*,
and only one of them may serve a data centre. A cache is *private* if it is in a node's memory, or a Redis server that
the node has started.

A heartbeat is written before the others are read, so of two rivals that serve, at least one sees the other. Whoever
does *stands by*: it refuses calls, and only reads heartbeats until the rival has gone. Then it joins as at its start.

    node A                               store                    node B
    ──────                               ─────                    ──────
    heartbeat: no rival ───────────────► A serves                 starts: A serves, so B waits
    paused; its lease lapses             A's heartbeat expires    heartbeat: no rival; serves, deletes m
    wakes: no lease, refuses calls
    reads first: B serves; stands by     B leaves
    drops its cache, with m; serves

A node with a private cache serves only within LEASE_S from before its last heartbeat. That time is its lease. After a
lapse it can't tell whether a rival came and went, so it always joins anew. Nodes with shared Redis servers need no such
lease: their lease on the list of servers lapses too, and a rival changes that list (`cqs.cluster.server_lists`).

An outdated node (`cqs.model.features`) is a rival whatever its cache. This node refuses to start beside one, but one
may start later, and nothing in the store can refuse it without also refusing the last release.
"""

from collections.abc import Awaitable, Callable, Iterable

from cqs.cache.interface import QueueCache
from cqs.errors import CacheNotAsked
from cqs.model.features import BASELINE, explain_outdated
from cqs.store.coordination import Node
from cqs.telemetry.metrics.timed import wrapped
from cqs.util.clock import Clock
from cqs.util.disclosure import Refusal

LEASE_EXPIRED = f"{Refusal.INTERRUPTED} It serves again once it has reached the store and emptied its cache."


class Exclusion:
    """Keeps this node from serving while a node with another cache serves the same data, or may."""

    def __init__(self, clock: Clock, lease_s: float, is_private: bool) -> None:
        self._clock, self._lease_s, self.is_private = clock, lease_s, is_private
        self._began: tuple[float, int] | None = None
        self.rival = ""
        """The name of a rival that served at the last heartbeat; "" = none did."""
        self.is_rival_outdated = False
        self.may_refuse = is_private
        """Whether `refusal` has to be asked. Most nodes never have a reason to refuse, and a call tests only this."""
        self.store_refusal = self._standby = ""
        self._explain_lapse: Callable[[], str] = str

    @property
    def standby(self) -> str:
        """Why this node must join again before it serves, as a sentence; "" = it need not."""
        return self._standby

    @standby.setter
    def standby(self, reason: str) -> None:
        self._standby = reason
        self.may_refuse |= bool(reason)

    def follow_store(self, refusal: str) -> None:
        """Notes why the store is no longer the one that this node began with; "" = it is."""
        self.store_refusal = refusal
        self.may_refuse |= bool(refusal)

    def follow_term(self, explain_lapse: Callable[[], str]) -> None:
        """Lets a server of a pair serve only while its term lasts (`cqs.store.election`)."""
        self._explain_lapse, self.may_refuse = explain_lapse, True

    @property
    def is_leased(self) -> bool:
        """Whether the others still see this node's last heartbeat. The monotonic clock stands still while a machine is
        suspended, so the wall clock must agree."""
        if self._began is None:
            return False
        began_s, began_ms = self._began
        return max(self._clock.monotonic_s() - began_s, (self._clock.now_ms() - began_ms) / 1_000) < self._lease_s

    @property
    def refusal(self) -> str:
        """Why this node may not serve now, as a sentence; "" = it may."""
        reason = self._standby or self.store_refusal or self._explain_lapse()
        return reason or (LEASE_EXPIRED if self.is_private and not self.is_leased else "")

    def renew(self, began_s: float, began_ms: int) -> None:
        """Renews the lease from the start of a heartbeat that found no rival, given by both clocks."""
        self._began = began_s, began_ms

    def find_rival(self, me: Node, nodes: Iterable[Node]) -> bool:
        """Returns whether one of these is a rival that serves; this node then stands by, without a lease."""
        others = (node for node in nodes if node.is_open and node.incarnation != me.incarnation)
        rival = next((one for one in others if one.private_cache != me.private_cache or not one.knows(BASELINE)), None)
        self.rival, self.is_rival_outdated = (rival.name, not rival.knows(BASELINE)) if rival else ("", False)
        if self.rival:
            self._began = None
            self.standby = (
                f"{explain_outdated([self.rival])} This node then serves again."
                if self.is_rival_outdated
                else f"Node {self.rival} serves the same keyspace with another cache. This node serves again when that "
                "one has stopped. To run both, give them the same Redis servers."
            )
        return bool(self.rival)


def fence_private(cache: QueueCache, exclusion: Exclusion) -> QueueCache:
    """Wraps a private cache so that its calls raise CacheUnavailable while this node may not serve. Returns a shared
    cache as it is. Shards can always be dropped.

    Calls that were under way when the node was paused then end as on a node that is cut off from Redis. A send or a
    delete leaves a dirty mark, which warns the node that serves now, and background work finds nothing to do."""

    def fence(name: str, call: Callable[..., Awaitable[object]]) -> Callable[..., Awaitable[object]]:
        async def fenced(*args: object, **named: object) -> object:
            if refusal := exclusion.refusal:
                raise CacheNotAsked(refusal)
            return await call(*args, **named)

        return call if name == "drop" else fenced

    return wrapped(cache, QueueCache, fence) if exclusion.is_private else cache
