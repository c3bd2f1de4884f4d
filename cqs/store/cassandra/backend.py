"""The backend of a cluster: a Cassandra keyspace that any number of nodes serve at once."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial

from cqs.config import Config
from cqs.config.data_dir import resolve_data_dir
from cqs.config.settings import Backends
from cqs.config.tls_files import build_cassandra_context
from cqs.errors import CqsError
from cqs.store.backend import Backend, Catalogued, Gauges, Health, Peers
from cqs.store.cassandra import checks, durability, probe, repair_history, schema, sentinels
from cqs.store.cassandra.coordination import CassandraCoordination
from cqs.store.cassandra.driver.connect import REPLICAS
from cqs.store.cassandra.global_store import CassandraGlobalStore
from cqs.store.cassandra.identity import CassandraIdentities
from cqs.store.cassandra.keyspace_watch import KeyspaceWatch
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.repair_watch import RepairWatch
from cqs.store.cassandra.store import CassandraStore
from cqs.store.coordination import Node, keep_newest
from cqs.store.identity import IdentityStore
from cqs.store.interface import Backups, StoreReport
from cqs.store.risks import Risk
from cqs.store.scans import StoreScans
from cqs.store.served import ServedMark
from cqs.util.clock import Clock
from cqs.util.finding import Finding
from cqs.util.loops import Loop


def build_options(wanted: Backends, *, accepts_data_loss: bool = False) -> Options:
    """Converts the settings to the options of a connection. Raises ConfigError."""
    return Options(
        hosts=wanted.cassandra,
        port=wanted.cassandra_port,
        keyspace=wanted.cassandra_keyspace,
        datacenter=wanted.cassandra_datacenter,
        is_each=wanted.cassandra_writes == "each",
        accepts_data_loss=accepts_data_loss,
        user=wanted.cassandra_user,
        password=wanted.cassandra_password,
        tls=build_cassandra_context(wanted),
        tls_name=wanted.cassandra_tls_name,
    )


class CassandraBackend(Backend):
    """Provides a cluster's store, identities and coordination from one keyspace, and watches its repairs."""

    name, title = "cassandra", "Cassandra"
    is_shared = True
    is_local = False
    store: CassandraStore
    mark: ServedMark

    def __init__(self, config: Config, clock: Clock) -> None:
        super().__init__(config, clock)
        self._options = build_options(config.backends, accepts_data_loss=config.storage.accept_data_loss)
        self.location = f"Cassandra at {', '.join(self._options.hosts)}"
        place = f"{self.location}, keyspace {self._options.keyspace}"
        self.mark = ServedMark(resolve_data_dir(config.storage), place, config.storage.mark_config_map)
        self.store = CassandraStore(self._options, clock)
        self._keyspace = KeyspaceWatch(self.store, self._options)
        ask = partial(repair_history.ask_one_replica, self.store.session)
        self._repairs = RepairWatch(self.store, clock, partial(repair_history.read_status, ask, self._options.keyspace))
        self.store.tombstones.get_repair = lambda: self._repairs.status

    async def open_identities(self) -> IdentityStore:
        return CassandraIdentities(self.store.session)

    async def check_start(self) -> None:
        await super().check_start()
        await sentinels.confirm(self.store.session, self._options)

    async def _read_risks(self) -> list[Risk]:
        session = self.store.session
        return await durability.read_risks(session, self._options, [session.datacenter])

    def find_peers(self) -> Peers:
        store = self.store
        coordination, watch = CassandraCoordination(store.session, self._clock), self._keyspace.subscribe
        home = store.session.datacenter if len(store.datacenters) > 1 else ""
        if not home:
            return Peers(coordination, watch_store=watch)
        remote = [one for one in store.datacenters if one != home]
        return Peers(coordination, home, remote, CassandraGlobalStore(store, self._clock), watch)

    async def _read_servers(self) -> list[Node]:
        peers = self.find_peers()
        everywhere = [await peers.coordination.nodes(name) for name in ("", *peers.remote_datacenters)]
        return [node for nodes in everywhere for node in keep_newest(nodes)]

    async def _raise_version(self, version: int) -> None:
        await schema.raise_version(self.store.session, version)

    def build_scans(self) -> StoreScans:
        takeovers, messages = self.store.takeovers, self.store.messages
        return StoreScans(
            self.store.deep_scan,
            filter_confirmed=takeovers.certain,
            read_underreplicated=takeovers.seek,
            incremental_scan=self.store.incremental_scan,
            filter_on_all_replicas=lambda queue, addresses: messages.existing(queue.storage_id, addresses, REPLICAS),
            scan_acknowledged=self.store.scanner.scan_acknowledged,
            quick_scan=self.store.quick_scan,
            recent_scan=self.store.recent_scan,
            exhaustive_scan=self.store.scanner.scan_exhaustively,
            find_leases=self.store.lease_rows.find,
            recheck_leases=self.store.lease_rows.recheck,
            measure_saturation=self.measure_saturation,
        )

    def report(self) -> StoreReport:
        return StoreReport(hosts=self.store.session.hosts(), repair=self._repairs.status)

    def list_loops(self) -> Sequence[Loop]:
        return [
            self._keyspace.build_loop(),
            self._repairs.build_loop(self.store.session.datacenter),
            self.store.rescans.build_loop(self.report),
        ]

    def build_gauges(self, observe_commit: Callable[[int, int, int], None]) -> Gauges:
        return Gauges(repair_age_s=lambda: self._repairs.status.measure_age_s(self._clock.now_ms()))

    def check_health(self) -> Health:
        hosts = self.report().hosts
        return Health(refusals=[f"Cassandra at {host.address}: {host.refusal}" for host in hosts if host.refusal])

    def measure_saturation(self) -> float:
        return self.store.session.scheduler.saturation.measure()

    def poll_failure(self) -> bool:
        return self.store.take_lease_failures() > 0

    @asynccontextmanager
    async def borrow_identities(self) -> AsyncIterator[IdentityStore]:
        async with super().borrow_identities() as identities:
            await sentinels.check(self.store.session, self._options)
            yield identities

    def open_backups(self) -> Backups:
        raise CqsError(
            "Cassandra is backed up by `nodetool snapshot` on each of its nodes: see Back up and Restore in "
            "docs/guides/cluster.md. `cqs export` and `cqs import` copy the queues of one account."
        )

    async def read_catalog(self) -> Catalogued:
        return Catalogued(*await probe.read_definitions(self._options, self._clock, self.mark))

    async def check_servers(self) -> list[Finding]:
        return await checks.check_cassandra(self._options, self._clock)
