"""This node's view of its cluster in one value: the members, its leases, and what the backends tell about themselves. A
lease here is the right, for a limited time, to do a job that only one node may do.

A server with a store of its own is standalone: it is always the leader, no other node changes a queue, and no work
between nodes is done.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from cqs.cache.router import Router
from cqs.cluster.announcements import Announcements
from cqs.cluster.failover import Failover
from cqs.cluster.homes import Homes
from cqs.cluster.leadership import Leadership
from cqs.cluster.membership import SKEW_MS_MAX, Membership
from cqs.cluster.view import ViewVersion
from cqs.model.features import NAMES, Feature
from cqs.model.sharding.shard import Shard
from cqs.store.coordination import Coordination, MemoryCluster, MemoryCoordination, Node, keep_newest
from cqs.store.election import Election
from cqs.store.global_store import GlobalStore
from cqs.util.clock import Clock, SystemClock

_LEADER, _BOOTSTRAP, _MAINTENANCE = "cluster", "opening", "caches"
"""Names of leases in the store; nodes of other versions use them."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """Bundles what a node needs to work with others: membership, leases, announcements and cache servers. Belongs to
    one event loop."""

    clock: Clock
    coordination: Coordination
    membership: Membership
    announcements: Announcements
    leadership: Leadership
    bootstrap: Leadership
    """The lease of the node that refills the caches when no other node is serving."""
    maintenance: Leadership
    """The lease of the node that maintains the caches of its data centre."""
    is_standalone: bool = False
    skew_ms: int = 0
    """How far the clock of a node that serves at the same time may differ from this one's."""
    view: ViewVersion | None = None
    """The version of the list of nodes that clients are told, if there is such a list."""
    homes: Homes | None = None
    """Tracks which data centre serves each shard. It is None if the store has one data centre."""
    remote_datacenters: Sequence[str] = ()
    global_store: GlobalStore | None = None
    router: Router | None = None
    """Finds each shard's cache server. It is None if the cache is in this process."""
    failover: Failover | None = None
    """Takes failed cache servers out of the stored list. It is None if there is no such list."""
    election: Election | None = None
    """Decides which server of a pair is active. It is None outside a pair."""

    @property
    def name(self) -> str:
        return self.membership.me.name

    @property
    def datacenter(self) -> str:
        """This node's data centre; "" = the store has only one."""
        return self.homes.datacenter if self.homes is not None else ""

    @property
    def is_server_list_expired(self) -> bool:
        """Whether this node's lease on the list of cache servers has ended, so that a shard may have moved without its
        knowledge."""
        return self.router is not None and not self.router.is_leased

    async def wait_for_server_list(self) -> None:
        """Waits some seconds at most while `is_server_list_expired`. A slow store delays the heartbeat along with the
        caller's own work there, which the cache would then refuse."""
        if self.router is not None:
            await self.router.wait_for_lease()

    def locate(self, shard: Shard) -> str:
        """Returns the name of the cache server that holds a shard; "" means this process."""
        return "" if self.router is None else self.router.locate(shard).name

    def is_out_of_reach(self, shard: Shard) -> bool:
        """Returns whether no node reaches the shard's cache server, as far as this node knows."""
        server = self.locate(shard)
        is_lost = self.router is not None and server in self.router.list_lost()
        return is_lost and not self.membership.is_reached_by_others(server)

    def low_on_memory(self) -> Sequence[str]:
        """Returns the cache servers that have little or no memory left."""
        return () if self.router is None else self.router.list_short()

    async def nodes(self) -> Sequence[Node]:
        """Returns the live nodes, with times and loads as of the last heartbeat or later. Raises StoreUnavailable."""
        if self.membership.roster.is_recalled and not self.membership.store_problem:
            await self.membership.refresh()
        return self.membership.nodes

    async def read_remote_nodes(self) -> dict[str, Sequence[Node]]:
        """Returns the live nodes of each other data centre, as far as replicated to here. Raises StoreUnavailable."""
        return {name: keep_newest(await self.coordination.nodes(name)) for name in self.remote_datacenters}

    async def require(self, feature: Feature) -> None:
        """Raises UnsupportedOperation while a node is alive, in any data centre, that lacks the feature;
        StoreUnavailable."""
        assert not feature.raises_version, "that takes `Backend.require`"
        if self.is_standalone:
            servers = self.election.servers if self.election is not None else ()
            feature.refuse(server.name for server in servers if feature.name not in server.features)
        else:
            await self.membership.refresh()
            everywhere = [self.membership.others, *(await self.read_remote_nodes()).values()]
            feature.refuse(node.name for nodes in everywhere for node in nodes if not node.knows(feature))

    async def leave(self) -> None:
        """Gives up the leases and the membership of this node, which is stopping. Raises StoreUnavailable,
        OutcomeUnknown."""
        if not self.is_standalone:
            await self.leadership.resign()
            await self.maintenance.resign()
            await self.membership.leave()


def build_standalone(
    clock: Clock | None = None, router: Router | None = None, election: Election | None = None
) -> Cluster:
    """Builds the cluster of a node that has no peers."""
    clock = clock or SystemClock()
    coordination = MemoryCoordination(MemoryCluster(clock))
    me = Node(name="alone", started_ms=clock.now_ms(), beat_ms=clock.now_ms(), is_open=True)
    leadership = Leadership(coordination, clock, _LEADER, me.name).hold_forever()
    return Cluster(
        clock,
        coordination,
        Membership(coordination, clock, me),
        Announcements(coordination, has_peers=False),
        leadership=leadership,
        bootstrap=Leadership(coordination, clock, _BOOTSTRAP, me.name),
        maintenance=leadership,
        is_standalone=True,
        router=router,
        election=election,
    )


def build_clustered(
    coordination: Coordination,
    clock: Clock,
    me: Node,
    nonce: str,
    *,
    datacenter: str = "",
    remote_datacenters: Sequence[str] = (),
    global_store: GlobalStore | None = None,
    router: Router | None = None,
) -> Cluster:
    """Builds the cluster of a node with peers. `nonce` distinguishes it from its earlier incarnations. `datacenter` is
    this node's; "" = there is only one."""
    holder = f"{datacenter} {me.name} {nonce}".strip()
    leadership = Leadership(coordination, clock, _LEADER, holder)
    local = Leadership(coordination, clock, f"{_MAINTENANCE} {datacenter}", holder)
    membership = Membership(coordination, clock, msgspec.structs.replace(me, features=NAMES), router)
    return Cluster(
        clock,
        coordination,
        membership,
        Announcements(coordination),
        leadership=leadership,
        bootstrap=Leadership(coordination, clock, f"{_BOOTSTRAP} {datacenter}".strip(), holder),
        maintenance=local if datacenter else leadership,
        skew_ms=SKEW_MS_MAX,
        view=ViewVersion(membership),
        homes=Homes(coordination, clock, datacenter, me.name) if datacenter else None,
        remote_datacenters=remote_datacenters,
        global_store=global_store,
        router=router,
        failover=Failover(coordination, clock, router) if router else None,
    )
