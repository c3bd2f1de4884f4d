"""A backend: one kind of store, with everything that the rest of the program needs to know about it.

The server, the commands and the doctor ask the backend, and never which one it is. To add a store, give its folder a
subclass, and list that in `cqs.server.runtime.backends`.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import ClassVar, NamedTuple

from cqs.config import Config
from cqs.errors import CannotStart, CqsError
from cqs.model.features import BASELINE, Feature, explain_outdated
from cqs.model.identity import Identities
from cqs.model.queue import Queue
from cqs.model.sharding.server_list import ServerList
from cqs.model.topic import Topic
from cqs.store.coordination import Coordination, Node
from cqs.store.election import Election
from cqs.store.global_store import GlobalStore
from cqs.store.identity import IdentityStore, MemoryIdentities
from cqs.store.interface import Backups, ChangeTable, PairServer, Store, StoreReport
from cqs.store.memory import MemoryStore
from cqs.store.risk_watch import RiskWatch
from cqs.store.risks import Risk, refuse
from cqs.store.scans import StoreScans
from cqs.store.served import ServedMark
from cqs.util.clock import Clock
from cqs.util.finding import Finding
from cqs.util.loops import Loop

Gauge = Callable[[], float]
OUTDATED_WAIT_S = 7
"""How long a starting server waits for an outdated one to go: longer than a dead server counts as alive."""


class Catalogued(NamedTuple):
    """Holds what a starting server would find in its store."""

    queues: list[Queue]
    identities: Identities
    topics: Sequence[Topic] = ()
    servers: ServerList | None = None
    """A cluster's list of Redis servers."""


class Peers(NamedTuple):
    """Holds the means by which nodes that serve one store at the same time find each other. `datacenter` is "" if there
    is only one."""

    coordination: Coordination
    datacenter: str = ""
    remote_datacenters: Sequence[str] = ()
    global_store: GlobalStore | None = None
    watch_store: Callable[[Callable[[str], None]], None] = lambda _: None
    """Registers the function that is told why the store is no longer the one that this node began with, or ""."""


class Health(NamedTuple):
    """Describes a store's present problems, in sentences for an operator."""

    trouble: str = ""
    is_fatal: bool = False
    """Whether `trouble` stops all writes."""
    refusals: Sequence[str] = ()
    """A sentence for each database host that does not let this node in."""


class Gauges(NamedTuple):
    """Holds the quick functions that read a store's metrics. A field is None if the store has no such value."""

    size_bytes: Gauge | None = None
    database_bytes: Gauge | None = None
    database_capacity_bytes: Gauge | None = None
    disk_bytes: Gauge | None = None
    disk_free_bytes: Gauge | None = None
    backup_age_s: Gauge | None = None
    repair_age_s: Gauge | None = None


class Backend(ABC):
    """Gives the server, the commands and the doctor access to one kind of store. Construction opens nothing, and raises
    ConfigError for settings that can't be used."""

    name: ClassVar[str]
    """The store's name in metrics and pages."""
    title: ClassVar[str]
    """The store's name as it is written in a sentence."""
    is_durable: ClassVar[bool] = True
    is_shared: ClassVar[bool] = False
    """Several servers and commands can reach the data at once, so all need the same master key."""
    is_local: ClassVar[bool] = True
    """`store` serves one node, so one commit can hold the writes of many queues."""
    store: Store
    """The store itself, not opened yet. It can be opened once."""
    location: str
    """Where the data is, for display; "" = nowhere."""
    election: Election | None = None
    """The election that chooses the active server, if only one of several may serve at a time."""
    mark: ServedMark | None = None
    """The local file that reveals a vanished store. Only a durable store outside the data directory has one."""

    def __init__(self, config: Config, clock: Clock) -> None:
        self._config, self._clock = config, clock
        self.shared_clock: Clock | None = None
        """The clock that takes the place of the machine's on all servers, once the election is open."""

    def begin_term(self) -> Backend:
        """Returns the same backend with a new store for the term that was just won. A term is the time for which this
        server is the active one of a pair."""
        return self

    async def rehearse_term(self) -> Identities:
        """Tests that this standby could take over, without changing the store. Returns the users and keys that it read.
        Raises StoreUnavailable, OutcomeUnknown."""
        return (await self.read_catalog()).identities

    # For a server, once the store is open. Only coroutines make calls, and raise StoreUnavailable.

    @abstractmethod
    async def open_identities(self) -> IdentityStore: ...

    async def check_start(self) -> None:
        """Checks that a starting server may serve from the store. A pair calls it before its election instead, and
        never at a takeover. Raises CannotStart beside an outdated server and for a risk that is not accepted, and
        StoreUnavailable."""
        await self._refuse_outdated()
        refuse(await self._read_unaccepted_risks())

    async def _refuse_outdated(self) -> None:
        """Raises CannotStart if an outdated server is alive. Waits out the heartbeat of one that has just died."""
        looks = 0
        while names := await self._find_servers_without(BASELINE):
            if (looks := looks + 1) > OUTDATED_WAIT_S:
                raise CannotStart(explain_outdated(names))
            await asyncio.sleep(1)

    def build_risk_watch(self) -> RiskWatch:
        """Returns what notices the risks that arise while the server runs."""
        return RiskWatch(self._read_unaccepted_risks)

    async def _read_unaccepted_risks(self) -> Sequence[Risk]:
        return () if self._config.storage.accept_data_loss else await self._read_risks()

    async def _read_risks(self) -> Sequence[Risk]:
        """Returns the ways in which the store could lose a write that it has confirmed."""
        return ()

    def find_changes(self) -> ChangeTable | None:
        """Returns the change log that all servers share, or None if each has its own."""
        return None

    def find_peers(self) -> Peers | None:
        """Returns the means to coordinate with other nodes, or None if this node has the store to itself."""
        return None

    def build_scans(self) -> StoreScans:
        """Returns the special scans and reads that this kind of store offers."""
        return StoreScans()

    def report(self) -> StoreReport:
        """Describes the store's hosts, files or servers, as they are known now."""
        return StoreReport()

    def list_loops(self) -> Sequence[Loop]:
        """Returns the background loops that a server must run to keep `report` and the gauges current."""
        return ()

    def check_health(self) -> Health:
        return Health()

    def measure_saturation(self) -> float:
        """Returns the share of the last seconds, from 0 to 1, in which calls were held back because the store was busy.
        It is always 0 if the store has no scheduler."""
        return 0.0

    def poll_failure(self) -> bool:
        """Returns whether writes fail, or have failed since the last call. Only one caller may poll, since a call can
        clear the failure."""
        return self.check_health().is_fatal

    def build_gauges(self, observe_commit: Callable[[int, int, int], None]) -> Gauges:
        """Returns the store's gauges, and adds the observer to its group commit, if it has one."""
        return Gauges()

    # For a server as above, and for a command that has borrowed the identities.

    async def require(self, feature: Feature) -> None:
        """Makes sure that all servers of the store know a feature. Call it before the feature's first write. Raises
        UnsupportedOperation, and changes nothing, while a server is alive that lacks it; StoreUnavailable,
        OutcomeUnknown. Then raises the store's version, if the feature does. May be repeated, but is too slow for each
        message."""
        feature.refuse(await self._find_servers_without(feature))
        if feature.raises_version:
            await self._raise_version(feature.format)
            feature.refuse(await self._find_servers_without(feature))  # One may have started in between.

    async def _find_servers_without(self, feature: Feature) -> list[str]:
        return [one.name for one in await self._read_servers() if feature.name not in one.features]

    async def _read_servers(self) -> Sequence[Node | PairServer]:
        """Returns the live servers that share the store, in any data centre."""
        return ()

    @abstractmethod
    async def _raise_version(self, version: int) -> None:
        """Durably raises the store's version, unless it is higher already."""

    # For commands and the doctor, which leave the store closed. A server may be using the data.

    def is_unused(self) -> bool:
        """Returns whether it is certain that no server uses the data now."""
        return False

    def has_data(self) -> bool:
        """Returns whether the store may have data: False only if it is cheap to tell that it has never had any."""
        return True

    @asynccontextmanager
    async def borrow_identities(self) -> AsyncIterator[IdentityStore]:
        """Opens the accounts, users and keys for a command, and closes them afterwards. Raises ConfigError, DataInUse,
        StoreUnavailable."""
        await self.store.open()
        try:
            yield await self.open_identities()
        finally:
            await self.store.close()

    @asynccontextmanager
    async def borrow_changes(self) -> AsyncIterator[ChangeTable | None]:
        """Opens the shared change log for a command. Yields None if each server has its own."""
        yield None

    @asynccontextmanager
    async def borrow_store(self) -> AsyncIterator[Store]:
        """Yields a store from which a standby can read. Raises StoreUnavailable, OutcomeUnknown."""
        yield self.store

    async def read_key_samples(self) -> dict[str, bytes]:
        """Returns, by the name of each running server, something that its master key has encrypted. Raises
        StoreUnavailable."""
        return {}

    @abstractmethod
    def open_backups(self) -> Backups:
        """Returns what backs the store up and restores it. Raises CqsError, which says what to use, if the store is not
        backed up this way."""

    @abstractmethod
    async def read_catalog(self) -> Catalogued:
        """Reads the queues, identities and topics that a starting server would find. Changes nothing. Raises
        StoreUnavailable, also StoreLost."""

    def check_files(self) -> Sequence[Finding]:
        """Runs the doctor's checks of what the store keeps in the data folder."""
        return ()

    async def check_servers(self) -> Sequence[Finding]:
        """Runs the doctor's checks of the servers, or the file system, that the store relies on."""
        return ()


class MemoryBackend(Backend):
    """Provides a store that ends with the process, for `--in-memory`."""

    name = title = "memory"
    is_durable = False
    location = ""

    def __init__(self, config: Config, clock: Clock) -> None:
        super().__init__(config, clock)
        self.store = MemoryStore(clock)

    async def open_identities(self) -> IdentityStore:
        return MemoryIdentities()

    async def _raise_version(self, version: int) -> None:
        """Does nothing, since no other version will see this store."""

    def open_backups(self) -> Backups:
        raise CqsError("A server in memory has no store to back up or restore: use `cqs export` and `cqs import`.")

    async def read_catalog(self) -> Catalogued:
        return Catalogued([], Identities(version=0))
