"""The connection to a Cassandra cluster: discovery, plain CQL at start-up, and closing. Here the driver works in
threads of its own; `session` sends prepared requests from the event loop.

Each request uses one of the driver's execution profiles. These are the main five.

PLAIN is for reads and stamped writes: when a node has not answered in time, a second one is asked too
(`hedging`), so that a paused node costs half a second and not a timeout.

DECIDE is for conditional writes. They are sent once, and are serial within the data centre (LOCAL_SERIAL), because the
other one may be lost just when its queues must move here. The table `homes` numbers such moves, for the case that both
decide during a partition.

MESSAGES is for the writes of sends and deletes. It is like PLAIN or, with `is_each`, acknowledged by a quorum in every
data centre (EACH_QUORUM), so that no data centre misses any when the other is lost; while one is unreachable, such
writes are refused.

CATALOGUE is for the conditional writes of queues. It is like DECIDE, but serial across the data centres (SERIAL), since
a name that is created in both at once would be two queues; while too few replicas are alive, DECIDE is used instead,
unless `is_each`.

REPLICAS is for reads of data that only a minority of the replicas may have. All replicas must answer.

A silent node is sent a heartbeat after HEARTBEAT_S, and counts as down when it does not answer within as long again;
the driver's default of 30 s is too long. Until then, each request to it holds one of the connection's 32,768 stream ids
even if a second node has answered (`streams`).

The driver gets the hosts' addresses once, and learns of new ones only from a node that it still reaches. So when it
reaches none and a name has an address that it does not know, it is replaced by a new one.

Sockets get TCP_NODELAY, which the driver does not set. Otherwise a request may wait up to 40 ms for the server's
delayed ACK of the previous one.

Protocol version 4 is used, since it takes a fifth less client CPU than 5, whose frames repeat TCP's checksums.
"""

import asyncio
import logging
import socket
from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from concurrent import futures
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any

from cassandra import ConsistencyLevel, InvalidRequest, ReadTimeout, Unauthorized, WriteTimeout
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, Session
from cassandra.cluster import Session as DriverSession
from cassandra.connection import Connection
from cassandra.policies import (
    ExponentialReconnectionPolicy,
    FallthroughRetryPolicy,
    NoSpeculativeExecutionPolicy,
    RoundRobinPolicy,
)
from cassandra.query import SimpleStatement, dict_factory, tuple_factory

from cqs.errors import StoreUnavailable
from cqs.store.cassandra.driver.errors import reason_of_node, translate_error
from cqs.store.cassandra.driver.failure_detector import SuspectsLast
from cqs.store.cassandra.driver.hedging import Hedging
from cqs.store.cassandra.driver.names import find_certificate_name, resolve_hosts
from cqs.store.cassandra.driver.reactor import LoopConnection, build_connection_class, get_pools
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.statements import Kind
from cqs.store.group_commit import CLOSED
from cqs.store.interface import StoreHost

PLAIN = EXEC_PROFILE_DEFAULT
DECIDE = "decide"
MESSAGES = "messages"
CATALOGUE = "catalogue"
REPLICAS = "replicas"
EVERYWHERE = "everywhere"
"""The profile for a request that needs a quorum in every data centre."""
SERIAL_READ = "serial read"
"""The profile for a read that must see the conditional writes of all data centres."""
_ALL = "all"
PROTOCOL_VERSION = 4
RECONNECT_S_MIN, RECONNECT_S_MAX = 0.5, 4.0
HEARTBEAT_S = 5.0
RESOLVE_S = 2.0
WAITING_MAX = 8_000
"""Maximum number of outstanding requests. Abandoned ones hold streams too, up to `streams.STREAMS_MAX`."""


def make_cluster(
    options: Options,
    connections: type[Connection] | None = None,
    *,
    reaches_all: bool = False,
    suspects: Set[Any] = frozenset(),
    excluded: Set[Any] = frozenset(),
    hedging: Hedging | None = None,
) -> Cluster:
    """Returns the driver's cluster, not yet connected. `connections`: the class that serves its sockets; by default the
    driver's own thread. `reaches_all`: connects to every node, including those of other data centres that no profile
    uses. `suspects`: the hosts that are asked last, at any moment. `excluded`: those that are not asked."""
    profile = partial(_profile, options, suspects, excluded, hedging or Hedging())
    connect_s = options.connect_ms / 1_000
    every = {_ALL: ExecutionProfile(load_balancing_policy=RoundRobinPolicy())} if reaches_all else {}
    return Cluster(
        connection_class=connections,
        contact_points=list(options.hosts),
        port=options.port,
        protocol_version=PROTOCOL_VERSION,
        auth_provider=PlainTextAuthProvider(options.user, options.password) if options.user else None,
        ssl_context=options.tls,
        connect_timeout=connect_s,
        control_connection_timeout=connect_s,
        sockopts=[(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)],
        idle_heartbeat_interval=HEARTBEAT_S,
        idle_heartbeat_timeout=HEARTBEAT_S,
        reconnection_policy=ExponentialReconnectionPolicy(RECONNECT_S_MIN, RECONNECT_S_MAX, None),
        monitor_reporting_enabled=False,
        execution_profiles={
            PLAIN: profile(),
            DECIDE: profile(is_decision=True),
            MESSAGES: profile(is_each=options.is_each),
            CATALOGUE: profile(is_decision=True, is_each=options.is_each, is_everywhere=True),
            EVERYWHERE: profile(is_each=True),
            REPLICAS: profile(level=ConsistencyLevel.ALL),
            SERIAL_READ: profile(level=ConsistencyLevel.SERIAL),
            **every,
        },
    )


@contextmanager
def quiet_driver() -> Iterator[None]:
    """Silences the driver's log: its failures are raised, and reported by the caller."""
    log = logging.getLogger("cassandra")
    log.setLevel(logging.CRITICAL)
    try:
        yield
    finally:
        log.setLevel(logging.NOTSET)


def _profile(
    options: Options,
    suspects: Set[Any],
    excluded: Set[Any],
    hedging: Hedging,
    *,
    is_decision: bool = False,
    is_each: bool = False,
    is_everywhere: bool = False,
    level: int | None = None,
) -> ExecutionProfile:
    quorum = ConsistencyLevel.EACH_QUORUM if is_each else ConsistencyLevel.LOCAL_QUORUM
    serial = ConsistencyLevel.SERIAL if is_everywhere else ConsistencyLevel.LOCAL_SERIAL
    return ExecutionProfile(
        load_balancing_policy=SuspectsLast(options.datacenter, suspects, excluded),
        retry_policy=FallthroughRetryPolicy(),
        consistency_level=quorum if level is None else level,
        serial_consistency_level=serial if is_decision else None,
        request_timeout=options.request_ms / 1_000,
        row_factory=dict_factory if is_decision else tuple_factory,
        speculative_execution_policy=NoSpeculativeExecutionPolicy() if is_decision else hedging,
    )


def list_hosts(cluster: Cluster, refusals: Mapping[str, str]) -> tuple[StoreHost, ...]:
    """Returns the hosts that the driver knows, sorted by data centre and address. Queries no host: one of them notifies
    the driver of changes, and for hosts it has connections to, the driver knows by itself whether they answer. A host
    whose connection broke is not asked any more, but the driver calls it down only when one of its two threads has
    time, which may be after the outage."""
    sessions = tuple(cluster.sessions)
    found = [
        StoreHost(
            address=str(host.address),
            datacenter=host.datacenter or "",
            rack=host.rack or "",
            version=host.release_version or "",
            is_up=False if any(_is_down(session, host) for session in sessions) else host.is_up,
            refusal=refusals.get(host.address, ""),
        )
        for host in cluster.metadata.all_hosts()
    ]
    return tuple(sorted(found, key=lambda host: (host.datacenter, host.address)))


def is_half_down(session: Session, datacenter: str) -> bool:
    """Returns whether half of that data centre's hosts or more are down, as `list_hosts` would tell."""
    down = [_is_down(session, host) for host in session.cluster.metadata.all_hosts() if host.datacenter == datacenter]
    return 2 * sum(down) >= len(down) > 0


def _is_down(session: Session, host: Any) -> bool:
    pool = get_pools(session).get(host)
    return host.is_up is False or (pool is not None and pool.is_shutdown)


def _get_local(cluster: Cluster) -> str:
    return str(cluster.profile_manager.default.load_balancing_policy._child_policy.local_dc)


def _list_replicated(cluster: Cluster, keyspace: str) -> list[str]:
    """Returns the data centres that have hosts, and replicas of the keyspace; empty if it is not replicated by data
    centre."""
    found = cluster.metadata.keyspaces.get(keyspace)
    copies = getattr(found and found.replication_strategy, "dc_replication_factors", {})
    return sorted({host.datacenter for host in cluster.metadata.all_hosts() if copies.get(host.datacenter)})


PER_NODE_S = 10.0
"""The deadline of a query that goes to one chosen node."""


class ClusterConnection:
    """Connects the driver to a ring, runs unprepared CQL, and reconnects when all addresses have changed. Belongs to
    one event loop. Calls raise StoreUnavailable, never a driver's error. `reaches_all`: connects to the nodes of all
    data centres, and `connect` waits for each of them."""

    def __init__(self, options: Options, *, reaches_all: bool = False) -> None:
        self._options = options
        self._reaches_all = reaches_all
        self._place = options.place
        self._cluster: Cluster | None = None
        self._session: DriverSession | None = None
        self._loop: asyncio.AbstractEventLoop
        self._reactor: type[LoopConnection]
        self._suspects: set[Any] = set()
        self._excluded: set[Any] = set()
        self._hedging = Hedging()
        self._reconnecting: asyncio.Task[None] | None = None

    @property
    def datacenter(self) -> str:
        """The data centre whose replicas answer."""
        assert self._cluster is not None
        return self._options.datacenter or _get_local(self._cluster)

    async def connect(self) -> None:
        """Finds the cluster, without using a keyspace yet. Raises StoreUnavailable within about `connect_ms` a host."""
        self._loop = asyncio.get_running_loop()
        self._reactor = build_connection_class(self._loop, partial(find_certificate_name, self._options))
        with quiet_driver():
            session = await self._open(self._options)
            replicated = _list_replicated(session.cluster, self._options.keyspace)
            if not self._options.datacenter and len(replicated) == 1 and _get_local(session.cluster) not in replicated:
                await asyncio.to_thread(session.cluster.shutdown)  # The first contact point is in a wrong data centre.
                session = await self._open(replace(self._options, datacenter=replicated[0]))
            self._use(session)

    async def _open(self, options: Options) -> DriverSession:
        addresses, failures = await resolve_hosts(options)
        if not addresses:
            first = failures[options.hosts[0]]
            raise StoreUnavailable(f"Cassandra at {options.place_asked}: {first}.") from first
        cluster, found = None, replace(options, hosts=addresses)
        try:
            cluster = make_cluster(
                found,
                self._reactor,
                reaches_all=self._reaches_all,
                suspects=self._suspects,
                excluded=self._excluded,
                hedging=self._hedging,
            )
            session: DriverSession = await asyncio.to_thread(cluster.connect, None, self._reaches_all)
        except (Exception, asyncio.CancelledError) as error:
            if cluster is not None:
                await asyncio.to_thread(cluster.shutdown)
            if isinstance(error, asyncio.CancelledError):
                raise
            raise translate_error(error, Kind.READ, options.place_asked) from error
        session.default_fetch_size = None
        return session

    def _use(self, session: DriverSession) -> None:
        self._cluster, self._session = session.cluster, session

    def _list_pools(self) -> dict[Any, Any]:
        """Returns, by host of this data centre, the driver's pool; None if it has no open one. Empty when closed."""
        if self._cluster is None:
            return {}
        session, here = self._opened(), self.datacenter
        hosts = [host for host in self._cluster.metadata.all_hosts() if host.datacenter == here]
        return {host: None if _is_down(session, host) else get_pools(session).get(host) for host in hosts}

    def _reconnect_soon(self) -> None:
        """Starts looking for new addresses, after a request has found no node."""
        if self._cluster is not None and (self._reconnecting is None or self._reconnecting.done()):
            self._reconnecting = asyncio.create_task(self._reconnect())

    async def _reconnect(self) -> None:
        await asyncio.sleep(RESOLVE_S)
        (addresses, _), pools = await resolve_hosts(self._options), self._list_pools()
        new = set(addresses) - {host.address for host in pools}
        if not new or any(pools.values()):
            return
        with suppress(StoreUnavailable), quiet_driver():
            session = await self._open(replace(self._options, hosts=tuple(new), datacenter=self.datacenter))
            spare = session.cluster
            if not any(self._list_pools().values()):
                spare = self._opened().cluster
                session.cluster.timestamp_generator = spare.timestamp_generator
                self._use(session)
            await asyncio.to_thread(spare.shutdown)

    async def ask(self, cql: str, values: Sequence[object] = ()) -> list[tuple[Any, ...]]:
        """Runs CQL that is not prepared: for schema and start-up only. The next host is asked if one refuses it, or
        if its read times out: replicas drop the requests of a host whose clock is behind, as overdue. A write that
        times out, as the first on a cold node may, is repeated once, so it must be idempotent."""
        session = self._opened()
        query = SimpleStatement(cql, serial_consistency_level=ConsistencyLevel.LOCAL_SERIAL)
        execute = partial(session.execute, query, tuple(values) or None, 60.0)
        of_one_host = (InvalidRequest, Unauthorized, ReadTimeout) if len(self._list_pools()) > 1 else ()
        try:
            with suppress(WriteTimeout, *of_one_host):
                return list(await asyncio.to_thread(execute))
            return list(await asyncio.to_thread(execute))
        except Exception as error:
            raise translate_error(error, Kind.READ, self._place) from error

    async def ask_each(
        self, cql: str, datacenters: Collection[str] | None = None, timeout_s: float = PER_NODE_S
    ) -> dict[str, list[tuple[Any, ...]] | Exception]:
        """Runs the CQL on each known node of these data centres, by default of all. Returns by address its rows, or why
        it did not answer. Only a session that reaches all has connections outside its own data centre."""
        session = self._opened()
        if connecting := [one for one in session._initial_connect_futures if not one.done()]:
            await asyncio.to_thread(futures.wait, connecting, timeout_s)  # `connect` may have waited for one node only.

        async def one(host: Any) -> list[tuple[Any, ...]] | Exception:
            try:
                return list(await asyncio.to_thread(session.execute, cql, None, timeout_s, host=host))
            except Exception as error:
                return StoreUnavailable(reason_of_node(error))

        known = session.cluster.metadata.all_hosts()
        hosts = [host for host in known if datacenters is None or host.datacenter in datacenters]
        answers = await asyncio.gather(*(one(host) for host in hosts))
        return {str(host.address): answer for host, answer in zip(hosts, answers, strict=True)}

    def hosts(self) -> tuple[StoreHost, ...]:
        """Returns the hosts as the driver knows them now; queries no host. Empty when closed."""
        return list_hosts(self._cluster, self._describe_faults()) if self._cluster is not None else ()

    def _describe_faults(self) -> dict[str, str]:
        """Returns, by address, what is wrong with a host's configuration."""
        cluster, keyspace = self._opened().cluster, self._options.keyspace
        replicated = _list_replicated(cluster, keyspace)
        misplaced = {
            host.address: f"it is in the data centre {host.datacenter}, where keyspace {keyspace} has no replicas. "
            "Correct its data centre, or remove it from the setting cassandra."
            for host in cluster.metadata.all_hosts()
            if replicated and host.datacenter not in (None, *replicated) and host.endpoint in cluster.endpoints_resolved
        }
        return misplaced | {address: text for address, text in self._reactor.refusals.copy().items() if text}

    @property
    def skips_commit_log(self) -> bool:
        """Whether the keyspace exists with `durable_writes = false`, as the driver knows it now."""
        found = self._opened().cluster.metadata.keyspaces.get(self._options.keyspace)
        return found is not None and not found.durable_writes

    @property
    def is_half_down(self) -> bool:
        """Whether half of the hosts of this data centre or more are down, as the driver knows them now."""
        return self._cluster is not None and is_half_down(self._opened(), self.datacenter)

    async def close(self) -> None:
        """Shuts the driver down. Idempotent."""
        cluster, self._cluster, self._session = self._cluster, None, None
        if self._reconnecting is not None:
            self._reconnecting.cancel()
            await asyncio.gather(self._reconnecting, return_exceptions=True)
        if cluster is not None:
            await asyncio.to_thread(cluster.shutdown)

    def _opened(self) -> DriverSession:
        if self._session is None:
            raise StoreUnavailable(CLOSED)
        return self._session
