"""Which nodes are alive. Each node writes a heartbeat every HEARTBEAT_MS and then reads the others'
(`cqs.cluster.roster`); a node without one for NODE_TTL_MS is dead.

A node whose store is unreachable keeps its last view: nobody can be served then anyway. The runs of a node, called
incarnations, are told apart by their start time (`Node.incarnation`).

Operators choose the names, and cloned machines may have the same one. A node does not see one of its own name among the
others, so it would start as if nobody were serving, and would treat the other's dirty marks (warnings that a cache is
wrong) as left by a dead node. So the older of the two stops accepting messages when it sees the newer one's heartbeats,
and the newer one reports that.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import msgspec

from cqs.cache.router import Router
from cqs.cluster.exclusion import LEASE_EXPIRED, Exclusion
from cqs.cluster.failover import filter_serving, find_unreaching
from cqs.cluster.roster import Roster
from cqs.cluster.server_lists import ServerLists
from cqs.errors import CqsError, Deposed, ServiceUnavailable, StoreUnavailable
from cqs.model.sharding.load import Report
from cqs.model.sharding.server_list import ServerState
from cqs.store.coordination import Coordination, Node, keep_newest
from cqs.util.clock import Clock

HEARTBEAT_MS = 1_000
NODE_TTL_MS = 5_000
LEASE_S = NODE_TTL_MS / 1_000 - 1
"""No other node takes this one for dead within this time from before a heartbeat."""
AHEAD_MS_MAX = 5_000
SKEW_MS_MAX = 2 * AHEAD_MS_MAX
"""The most that two acceptable clocks may differ by."""
CLOCK_CHECK_S, AGREED_MS = 5.0, 500
"""While this node's clock is within AGREED_MS of the store's, the store's clock is read only at this interval."""
MISSED_MAX = 3
"""Failed heartbeats in a row before this node checks whether anything of the store answers."""


class Membership:
    """Sends this node's heartbeats, and tracks which nodes are alive and whether this one may serve. Belongs to one
    event loop. `router` is None if the cache is in this process, or the node is standalone."""

    def __init__(self, coordination: Coordination, clock: Clock, me: Node, router: Router | None = None) -> None:
        self._coordination = coordination
        self._clock = clock
        self._lists = ServerLists(coordination, router) if router else None
        self._router = router
        self._has_left = False
        self._missed = 0
        self._store_time: tuple[int, float] | None = None
        """The store's time at the last read, and this node's monotonic time after it."""
        self.exclusion = Exclusion(clock, LEASE_S, bool(me.private_cache))
        self.roster = Roster(coordination)
        self.me = me
        self.nodes: Sequence[Node] = (me,)
        """The live nodes by name, including this one."""
        self.store_problem = ""
        """Why the last heartbeat failed; "" = it did not."""
        self.remote_problem = ""
        """Why the last reconciliation could not read from all data centres; "" = it could, or another node leads."""
        self.is_cut_off = False
        """Whether heartbeats have failed for a while, and no part of the store answers."""
        self.clocks = ClockSkew()
        """Clocks of the other nodes."""
        self._same_name: dict[str, int] = {}
        """The last heartbeats of other incarnations under this node's name."""
        self._alive: set[str] = set()
        """The incarnations in `_same_name` whose heartbeat has changed since it was first seen."""
        self.has_newer_duplicate = False
        """Whether another node was started later with this one's name, and is alive."""
        self.ahead_ms = 0
        """This node's clock offset from the store's if it is too large, else 0; < 0 = behind."""

    @property
    def others(self) -> list[Node]:
        return [node for node in self.nodes if node.name != self.me.name]

    @property
    def is_settled(self) -> bool:
        """Whether no change of the cache servers waits for the next heartbeats."""
        return self._lists is None or self._lists.is_settled

    async def send_heartbeat(self) -> None:
        """Announces this node, and reads the other nodes and the store's clock. While a rival (a node with another
        cache) serves, this node only reads (`cqs.cluster.exclusion`). Raises StoreUnavailable, OutcomeUnknown."""
        if self._has_left:
            return
        try:
            await self._exchange()
        except CqsError as error:
            self._missed += 1
            if self._router is not None:
                self._router.is_store_failing = True
            self.store_problem = str(error)
            self.is_cut_off = self._missed >= MISSED_MAX and not await self._coordination.is_reached()
            raise
        self._missed, self.store_problem, self.is_cut_off = 0, "", False

    async def _exchange(self) -> None:
        if self.exclusion.store_refusal:  # The nodes of a new keyspace would take this one for their peer.
            raise StoreUnavailable("This node sends no heartbeats to it.")
        store_ms = self.estimate_store_ms() or await self._check_clock()
        if not self.exclusion.is_leased and self._give_way(await self._coordination.nodes()):
            return
        if self._has_left:
            return
        lists, began_s = self._lists, self._clock.monotonic_s()
        self.me = msgspec.structs.replace(lists.describe(self.me) if lists else self.me, beat_ms=self._clock.now_ms())
        await self._coordination.beat(self.me, NODE_TTL_MS)
        if lists is not None:
            await lists.read()
        begin_ms = self._clock.now_ms()
        found = await self.roster.follow(self.me, store_ms, may_recall=self._is_steady)
        if self._give_way(found):
            await self._coordination.beat(self._describe_absence(), 1)
            return
        self.exclusion.renew(began_s, self.me.beat_ms)
        self._check_duplicate_names(
            [one for one in found if one.name == self.me.name and one.incarnation != self.me.incarnation]
        )
        nodes = self._set_nodes(found)
        if not self.roster.is_recalled:
            self.clocks.record([(node.name, node.beat_ms) for node in nodes], begin_ms, self._clock.now_ms())
        if lists is not None:
            await lists.follow(self.me, nodes, began_s + LEASE_S)

    @property
    def _is_steady(self) -> bool:
        """Whether the others have seen this node without a break, and it waits for nothing that their heartbeats will
        tell."""
        is_listed = self._router is None or self._router.list.revision == self.me.revision
        return self.exclusion.is_leased and not self._missed and is_listed and self.is_settled and not self._same_name

    def _give_way(self, found: Sequence[Node]) -> bool:
        """Stands by if a rival serves or may have served. Returns whether one serves now."""
        exclusion = self.exclusion
        if exclusion.find_rival(self.me, found):
            self._set_nodes(found)
            if self._router is not None:
                self._router.refusal = exclusion.standby
        elif self.me.is_open and exclusion.is_private and not exclusion.is_leased:
            exclusion.standby = LEASE_EXPIRED
        else:
            return False
        self.me = msgspec.structs.replace(self.me, is_open=False)
        return bool(exclusion.rival)

    def _describe_absence(self) -> Node:
        return msgspec.structs.replace(self.me, is_open=False, servers="", configuration="")

    async def refresh(self) -> None:
        """Reads the other nodes, for a caller that judges by them what was written after the last heartbeat. Raises
        StoreUnavailable."""
        self._set_nodes(await self.roster.read())

    def is_turn(self, period_s: float) -> bool:
        """Returns whether this node does a duty that comes every `period_s`, and that the nodes of a large cluster
        share."""
        return self.roster.is_turn(self.me.name, int(self._clock.now_ms() / 1_000 / period_s))

    def _set_nodes(self, found: Sequence[Node]) -> list[Node]:
        nodes = [node for node in keep_newest(found) if node.name != self.me.name]
        self.nodes = sorted([*nodes, self.me], key=lambda node: node.name)
        return nodes

    def _check_duplicate_names(self, found: Sequence[Node]) -> None:
        """Finds out whether another live node has this one's name. If the clock was set back, this node's earlier
        incarnation may look newer, but it sends no heartbeats."""
        before, self._same_name = self._same_name, {one.incarnation: one.beat_ms for one in found}
        alive = [
            one
            for one in found
            if one.incarnation in self._alive or before.get(one.incarnation, one.beat_ms) != one.beat_ms
        ]
        self._alive = {one.incarnation for one in alive}
        self.has_newer_duplicate = any(one.started_ms > self.me.started_ms for one in alive)

    def estimate_store_ms(self) -> int | None:
        """Returns the store's time, carried on by the monotonic clock, so a step of this node's own clock shows at
        once. Returns None if it must be read."""
        if self._store_time is None or self._missed or self.ahead_ms:
            return None
        read_ms, read_s = self._store_time
        age_s = self._clock.monotonic_s() - read_s
        store_ms = read_ms + round(age_s * 1_000)
        return store_ms if age_s < CLOCK_CHECK_S and abs(self._clock.now_ms() - store_ms) <= AGREED_MS else None

    async def _check_clock(self) -> int:
        """Returns the store's time."""
        before_ms = self._clock.now_ms()
        store_ms = await self._coordination.now_ms()
        after_ms, self._store_time = self._clock.now_ms(), (store_ms, self._clock.monotonic_s())
        unsure_ms = abs(after_ms - before_ms) // 2
        ahead_ms = (before_ms + after_ms) // 2 - store_ms
        self.ahead_ms = ahead_ms if abs(ahead_ms) - unsure_ms > AHEAD_MS_MAX else 0
        return store_ms

    def clock_problem(self) -> str:
        """Returns what is wrong with this node's clock, as a sentence; "" means nothing."""
        if not self.ahead_ms:
            return ""
        side = "ahead of" if self.ahead_ms > 0 else "behind"
        return (
            f"This node's clock is {abs(self.ahead_ms) / 1_000:.0f} s {side} the store's: it accepts no messages. "
            "Synchronize the clocks (chrony or ntpd)."
        )

    def name_problem(self) -> str:
        """Returns what is wrong with this node's name, as a sentence; "" means nothing."""
        if not self.has_newer_duplicate:
            return ""
        return (
            f"Another node is also named {self.me.name}, so this one accepts no messages. Give each its own node_name."
        )

    def name_trouble(self) -> str:
        """Describes a duplicate name like `name_problem`, but on the newer of the two nodes, which keeps serving."""
        if not self._alive or self.has_newer_duplicate:
            return ""
        return f"An older node is also named {self.me.name}, and accepts no messages. Give each its own node_name."

    def check(self) -> None:
        """Checks that this node may accept messages. Raises ServiceUnavailable on a node with a wrong clock, whose
        messages would be out of order and expire too early or too late, and on one with another's name, which the
        others take for dead. Raises Deposed while a node with another cache serves, or may."""
        if self.exclusion.may_refuse:
            self.check_serving()
        if self.ahead_ms or self.has_newer_duplicate:
            raise ServiceUnavailable(self.clock_problem() or self.name_problem())

    def check_serving(self) -> None:
        """Raises Deposed while a rival serves, or may."""
        if self.exclusion.may_refuse and (refusal := self.exclusion.refusal):
            raise Deposed(refusal)

    def start_serving(self) -> None:
        """Announces from the next heartbeat on that this node serves."""
        self.me = msgspec.structs.replace(self.me, is_open=True)

    def drain(self, is_draining: bool) -> None:
        """Announces from the next heartbeat on whether this node is drained."""
        self.me = msgspec.structs.replace(self.me, is_draining=is_draining)

    def report_load(self, load: Report) -> None:
        """Announces this load from the next heartbeat on."""
        self.me = msgspec.structs.replace(self.me, load=load)

    def report_saturation(self, is_saturated: bool) -> None:
        """Announces from the next heartbeat on whether the store limits this node."""
        self.me = msgspec.structs.replace(self.me, is_store_saturated=is_saturated)

    async def leave(self) -> None:
        """Ends this node's membership at once, so that the others need not wait for its heartbeats to expire. It sends
        no more. Raises StoreUnavailable, OutcomeUnknown."""
        self._has_left = True
        self.me = self._describe_absence()
        await self._coordination.beat(self.me, 1)

    def is_another_serving(self) -> bool:
        """Returns whether another node serves, and so maintains what is in the caches."""
        return any(node.is_open for node in self.others)

    def is_another_better_connected(self) -> bool:
        """Returns whether another serving node reaches all cache servers that this one does, and more."""
        return any(node.is_open and set(node.lost) < set(self.me.lost) for node in self.others)

    def should_shed_clients(self) -> bool:
        """Returns whether this node lacks a cache server that is in use, while at least half of the serving nodes reach
        them all and are not drained. So the nodes that shed their clients are never the majority."""
        if self._router is None or self.store_problem:
            return False
        used, serving = self._router.list.select(ServerState.IN), filter_serving(self.nodes)
        lacking = {node.name for server in used for node in find_unreaching(serving, server)}
        able = [node for node in serving if node.name not in lacking and not node.is_draining]
        return self.me.name in lacking and 2 * len(able) >= len(serving)

    def is_dead(self, incarnation: str) -> bool:
        """Returns whether this incarnation of a node is over."""
        return all(node.incarnation != incarnation for node in self.nodes)

    def is_partitioned_from(self, server: str) -> bool:
        """Returns whether this node can't reach the cache server while some other node can."""
        return self._router is not None and server in self._router.list_lost() and self.is_reached_by_others(server)

    def owns(self, server: str) -> bool:
        """Returns whether this node maintains the cache server: it is the first serving node, by name, that can reach
        it."""
        mine = self.me.servers
        able = [node.name for node in self.nodes if node.is_open and node.servers == mine and server not in node.lost]
        return able[:1] == [self.me.name]

    def is_reached_by_others(self, server: str) -> bool:
        """Returns whether some other node reaches this cache server."""
        return any(node.is_open and server not in node.lost for node in self.others)


@dataclass(frozen=True, slots=True)
class _Observation:
    stamp_ms: int
    missed_ms: int | None
    """The start of the last read that did not find it; None = it was there at the first read."""
    off_ms: int
    """The least that the clock is off; > 0 = ahead."""


class ClockSkew:
    """Works out from heartbeats how far the other nodes' clocks are off, at least. Times are milliseconds by this
    node's clock. A stamp is the time in a heartbeat, by its sender's clock.

    This node's reads bound when a heartbeat's time can have been taken:

        this node's reads    q: misses the previous one     p: finds the previous one     t: finds this one
                             ├──────────────────────────────┼─────────────────────────────┤
        the other node           writes the previous one ── takes the time ── writes this heartbeat

    The time was taken after read q and before read t. So a time later than t proves that the other clock is ahead, and
    one earlier than q that it is behind. Delays in writing or reading only widen the interval, and so prove less.
    """

    def __init__(self) -> None:
        self._last: dict[str, _Observation] = {}
        self._read_ms: int | None = None

    def record(self, stamps: Iterable[tuple[str, int]], begin_ms: int, end_ms: int) -> None:
        """Records the name and stamp of each other node, from a read that ran from `begin_ms` to `end_ms`."""
        last, self._last = self._last, {}
        for name, stamp_ms in stamps:
            known = last.get(name)
            if known is None or known.stamp_ms != stamp_ms:
                off_ms = _off_ms(known, stamp_ms, end_ms)
                known = _Observation(stamp_ms, self._read_ms, off_ms)
            self._last[name] = known
        self._read_ms = begin_ms

    def off_ms(self, name: str) -> int:
        """Returns the least that the node's clock differs from this one's, as proved by its last beat; > 0 = ahead, 0 =
        unknown."""
        known = self._last.get(name)
        return 0 if known is None else known.off_ms


def _off_ms(before: _Observation | None, stamp_ms: int, end_ms: int) -> int:
    if stamp_ms > end_ms:
        return stamp_ms - end_ms
    if before is None or before.missed_ms is None or stamp_ms < before.stamp_ms:
        return 0
    return min(0, stamp_ms - before.missed_ms)
