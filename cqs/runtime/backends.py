"""Builds the chosen backends: the store for messages, and the cache for their hot state.

    store    memory (--in-memory) │ Cassandra (--cassandra) │ SQLite
    cache    Redis (--redis, or --redis spawn for a private one) │ memory

A node on Cassandra is one of those that share the keyspace, and needs Redis to share the hot state with them. Any other
node is standalone.
"""

from __future__ import annotations

import os
import random
import socket
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from cqs import __version__
from cqs.cache.interface import QueueCache, ServerReport
from cqs.cache.memory.cache import MemoryCache
from cqs.cache.redis import check_client
from cqs.cache.routed import RoutedCache, RoutedWakeups
from cqs.cache.router import Router
from cqs.cache.wakeups import LocalWakeups, Wakeups
from cqs.clock import Clock
from cqs.cluster.cluster import Cluster, build_clustered, build_standalone
from cqs.config import Config, Loaded
from cqs.config.settings import Backends, Storage
from cqs.config.values import with_home
from cqs.errors import CannotStart, ConfigError, CqsError
from cqs.runtime.redis_process import PrivateRedis, is_private
from cqs.runtime.sockets import advertised_url
from cqs.runtime.tls import build_cassandra_context
from cqs.sharding.server_list import build_configured
from cqs.store.coordination import Node
from cqs.store.interface import Store, StoreReport
from cqs.store.memory import MemoryStore
from cqs.store.scans import StoreScans
from cqs.store.sqlite.data_dir import list_files
from cqs.store.sqlite.schema import FILE_NAME
from cqs.store.sqlite.store import SqliteStore

if TYPE_CHECKING:
    from cqs.cache.redis.connector import RedisConnector
    from cqs.store.cassandra import Options

_log = structlog.get_logger("cqs.backends")
_SPAWN = "spawn"


class CacheServers:
    """The cache, and everything that must be started and stopped with it."""

    def __init__(self, config: Config, clock: Clock, rng: random.Random) -> None:
        """Call in the event loop. Starts a private Redis if configured. Raises ConfigError, CannotStart."""
        wanted = config.backends
        self.spawned = PrivateRedis().watched() if _SPAWN in wanted.redis else None
        self.is_redis = bool(wanted.redis)
        try:
            self.router = _build_router(config, self.spawned, clock, rng) if wanted.redis else None
        except CqsError:
            if self.spawned is not None:
                self.spawned.stop()
            raise
        self.wakeups: Wakeups = RoutedWakeups(self.router) if self.router else LocalWakeups()
        self.cache: QueueCache = (
            RoutedCache(self.router) if self.router else MemoryCache(clock, rng, config.storage.body_memory)
        )

    async def start(self) -> None:
        """Connects. An unreachable server is retried in the background; its queues are served from the store
        meanwhile."""
        if self.router is not None:
            await self.router.start()
        for server, report in (await self.reports()).items():
            for problem in report.problems:
                _log.warning("redis_not_in_order", server=server, problem=problem)

    def in_trouble(self) -> int:
        """How many Redis servers can't serve their queues, or only in part."""
        return self.router.count_troubled() if self.router is not None else 0

    async def reports(self) -> dict[str, ServerReport]:
        """The status of each Redis server, by its address."""
        return await self.router.read_reports() if self.router is not None else {}

    async def close(self) -> None:
        """Idempotent."""
        if self.router is not None:
            await self.router.close()
        if self.spawned is not None:
            self.spawned.stop()


def start_private_redis(config: Config) -> PrivateRedis | None:
    """The private Redis, started, if configured. For the parent of workers. Raises CannotStart."""
    return PrivateRedis() if _SPAWN in config.backends.redis else None


def resolve_private_redis(loaded: Loaded[Config], spawned: PrivateRedis | None) -> Loaded[Config]:
    """The settings with the address of the running private Redis in place of "spawn"."""
    wanted = replace(loaded.config.backends, redis=tuple(_resolve_urls(loaded.config.backends, spawned)))
    return replace(loaded, config=replace(loaded.config, backends=wanted))


def build_store(config: Config, clock: Clock) -> Store:
    """The store, not opened yet. Raises CannotStart if its driver is not installed, ConfigError if two are
    configured."""
    if config.storage.is_in_memory:
        if config.backends.cassandra:
            raise ConfigError("in_memory: keeps messages in memory, but cassandra is also given; choose one")
        return MemoryStore(clock)
    if config.backends.cassandra:
        options = cassandra_options(config.backends)
        from cqs.store.cassandra import CassandraStore

        return CassandraStore(options, clock)
    has_writer_process = config.backends.sqlite_writer == "process"
    return SqliteStore(resolve_data_dir(config.storage), clock, has_writer_process=has_writer_process)


def cluster_of(config: Config, store: Store, cache: CacheServers, clock: Clock, rng: random.Random) -> Cluster:
    """This node and its peers, which share its store; a node with its own store is alone."""
    if not config.backends.cassandra:
        return build_standalone(clock, cache.router)
    from cqs.store.cassandra import CassandraStore
    from cqs.store.cassandra.coordination import CassandraCoordination
    from cqs.store.cassandra.global_store import CassandraGlobalStore

    assert isinstance(store, CassandraStore)
    listening, clustering, now_ms = config.listening, config.clustering, clock.now_ms()
    home = store.session.datacenter if len(store.datacenters) > 1 else ""
    nonce, urls = f"{rng.getrandbits(64):x}", _resolve_urls(config.backends, cache.spawned)
    me = Node(
        name=clustering.node_name or f"{socket.gethostname()}:{listening.port or os.getpid()}",
        url=clustering.node_url or listening.public_url or advertised_url(listening),
        started_ms=now_ms,
        beat_ms=now_ms,
        version=__version__,
        private_cache=next(filter(is_private, urls), "") if urls else f"memory {nonce}",
    )
    return build_clustered(
        CassandraCoordination(store.session, clock),
        clock,
        me,
        nonce,
        datacenter=home,
        remote_datacenters=[one for one in store.datacenters if home and one != home],
        global_store=CassandraGlobalStore(store, clock) if home else None,
        router=cache.router,
    )


def build_scans(config: Config, store: Store) -> StoreScans:
    """The additional scans that the store needs; only Cassandra has any."""
    if not config.backends.cassandra:
        return StoreScans()
    from cqs.store.cassandra import CassandraStore

    assert isinstance(store, CassandraStore)
    return StoreScans(
        deep_scan=store.deep_scan, filter_confirmed=store.takeovers.certain, read_underreplicated=store.takeovers.seek
    )


def store_report(config: Config, store: Store) -> StoreReport:
    """Where the data of an open store is, as currently known; makes no calls."""
    if config.storage.is_in_memory:
        return StoreReport()
    if not config.backends.cassandra:
        return StoreReport(files=list_files(resolve_data_dir(config.storage) / FILE_NAME))
    from cqs.store.cassandra import CassandraStore

    assert isinstance(store, CassandraStore)
    return StoreReport(hosts=store.session.hosts())


def store_name(config: Config) -> str:
    """The store's name in metrics and pages."""
    if config.storage.is_in_memory:
        return "memory"
    return "cassandra" if config.backends.cassandra else "sqlite"


def describe_data_location(config: Config) -> str:
    """Where the data is, for display; "" = nowhere."""
    if config.storage.is_in_memory:
        return ""
    hosts = config.backends.cassandra
    return f"Cassandra at {', '.join(hosts)}" if hosts else str(resolve_data_dir(config.storage))


def resolve_data_dir(storage: Storage) -> Path:
    """The data folder. Raises ConfigError if it is in a home and this user has none."""
    try:
        return with_home(storage.data_dir).absolute()
    except ValueError as error:
        raise ConfigError(f"data_dir: {storage.data_dir}: {error} Name another folder") from error


def cassandra_options(wanted: Backends) -> Options:
    """The connection options for the cluster. Raises CannotStart if its driver is not installed, ConfigError."""
    try:
        from cqs.store.cassandra import Options
    except ImportError as error:
        raise CannotStart("the Cassandra driver is not installed: pip install 'cqs-server[cassandra]'") from error
    return Options(
        hosts=wanted.cassandra,
        port=wanted.cassandra_port,
        keyspace=wanted.cassandra_keyspace,
        datacenter=wanted.cassandra_datacenter,
        is_each=wanted.cassandra_writes == "each",
        user=wanted.cassandra_user,
        password=wanted.cassandra_password,
        tls=build_cassandra_context(wanted),
        tls_name=wanted.cassandra_tls_name,
    )


def _resolve_urls(wanted: Backends, spawned: PrivateRedis | None) -> list[str]:
    return [spawned.url if one == _SPAWN and spawned is not None else one for one in wanted.redis]


def build_connector(
    wanted: Backends, spawned: PrivateRedis | None, rng: random.Random, *, is_open: bool = False
) -> RedisConnector:
    """Raises CannotStart if the client is not installed, ConfigError."""
    check_client()
    from cqs.cache.redis.connector import RedisConnector

    return RedisConnector(
        _resolve_urls(wanted, spawned),
        rng,
        password=wanted.redis_password,
        ca_file=wanted.redis_ca,
        budget_bytes=wanted.redis_memory,
        is_open=is_open,
    )


def _build_router(config: Config, spawned: PrivateRedis | None, clock: Clock, rng: random.Random) -> Router:
    connector = build_connector(config.backends, spawned, rng, is_open=config.security.auth == "open")
    return Router(connector, clock, build_configured(config.backends.redis_list_version, connector.urls))
