"""Builds the chosen backends: the store for messages, and the cache for their hot state.

    store    memory (--in-memory) │ Cassandra (--cassandra) │ PostgreSQL (--postgres) │ SQLite
    cache    Redis (--redis, or --redis spawn for a private one) │ memory

Nodes on one Cassandra keyspace form a cluster, and need Redis to share the hot state. Any other node works alone, as
does the active server of a pair on PostgreSQL.
"""

from __future__ import annotations

import os
import random
import socket
from collections.abc import Callable
from dataclasses import replace
from hashlib import blake2b
from importlib import import_module
from typing import TYPE_CHECKING, NamedTuple, cast

import structlog

from cqs import __version__
from cqs.cache.interface import QueueCache, ServerReport
from cqs.cache.memory.cache import MemoryCache
from cqs.cache.redis import check_client
from cqs.cache.routed import RoutedCache, RoutedWakeups
from cqs.cache.router import Router
from cqs.cache.wakeups import LocalWakeups, Wakeups
from cqs.cluster.cluster import Cluster, build_clustered, build_standalone
from cqs.config import Config, Loaded
from cqs.config.settings import Backends
from cqs.errors import CannotStart, ConfigError, CqsError
from cqs.model.sharding.server_list import build_configured
from cqs.server.runtime.redis_process import PrivateRedis, is_private
from cqs.server.runtime.sockets import advertised_url
from cqs.store.backend import Backend
from cqs.store.coordination import Node
from cqs.store.interface import Store
from cqs.util.clock import Clock
from cqs.util.extras import format_install_command

if TYPE_CHECKING:
    from cqs.cache.redis.connector import RedisConnector

_log = structlog.get_logger("cqs.backends")
_SPAWN = "spawn"


class _Entry(NamedTuple):
    setting: str
    is_given: Callable[[Config], object]
    module: str
    backend: str
    lack: str = ""
    """What an ImportError means. The setting is also the name of the optional dependency."""


_STORES = (
    _Entry("in_memory", lambda config: config.storage.is_in_memory, "cqs.store.backend", "MemoryBackend"),
    _Entry(
        "cassandra",
        lambda config: config.backends.cassandra,
        "cqs.store.cassandra.backend",
        "CassandraBackend",
        "the Cassandra driver is not installed",
    ),
    _Entry(
        "postgres",
        lambda config: config.backends.postgres,
        "cqs.store.postgres.backend",
        "PostgresBackend",
        "the PostgreSQL driver is not installed",
    ),
)
_DEFAULT = _Entry("data_dir", lambda config: True, "cqs.store.sqlite.backend", "SqliteBackend")


class CacheServers:
    """Holds the cache, and everything that must be started and stopped with it."""

    def __init__(self, config: Config, clock: Clock, rng: random.Random) -> None:
        """Builds the cache; call it in the event loop. Starts a private Redis if configured. Raises ConfigError,
        CannotStart."""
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

    async def start(self, store: Store) -> None:
        """Connects to the Redis servers, if there are any. A server that is unreachable or unfit is retried in the
        background; its queues are served from the store meanwhile."""
        if self.router is None:
            return
        connector = cast("RedisConnector", self.router.connector)
        connector.installation = blake2b(await store.secret(), digest_size=8, person=b"redis").hexdigest().encode()
        await self.router.start()
        for server, report in (await self.reports()).items():
            for problem in report.problems:
                _log.warning("redis_not_in_order", server=server, problem=problem)

    def in_trouble(self) -> int:
        """Returns how many Redis servers can't serve their queues, or only in part."""
        return self.router.count_troubled() if self.router is not None else 0

    async def reports(self) -> dict[str, ServerReport]:
        """Returns the status of each Redis server, by its address."""
        return await self.router.read_reports() if self.router is not None else {}

    async def close(self) -> None:
        """Closes the connections, and stops a private Redis. Idempotent."""
        if self.router is not None:
            await self.router.close()
        if self.spawned is not None:
            self.spawned.stop()


def start_private_redis(config: Config) -> PrivateRedis | None:
    """Starts a private Redis for the parent of workers, if one is configured. Raises CannotStart."""
    return PrivateRedis() if _SPAWN in config.backends.redis else None


def resolve_private_redis(loaded: Loaded[Config], spawned: PrivateRedis | None) -> Loaded[Config]:
    """Returns the settings with the address of the running private Redis in place of "spawn"."""
    wanted = replace(loaded.config.backends, redis=tuple(_resolve_urls(loaded.config.backends, spawned)))
    return replace(loaded, config=replace(loaded.config, backends=wanted))


def find_backend(config: Config) -> type[Backend]:
    """Imports the backend that the settings choose. Raises CannotStart if its driver is not installed."""
    entry = next((one for one in _STORES if one.is_given(config)), _DEFAULT)
    try:
        found: type[Backend] = getattr(import_module(entry.module), entry.backend)
    except ImportError as error:
        if not entry.lack:
            raise
        raise CannotStart(f"{entry.lack}: {format_install_command(entry.setting)}") from error
    return found


def build_backend(config: Config, clock: Clock) -> Backend:
    """Builds the backend of the store that the settings choose, without opening it. Raises as `find_backend`, and
    ConfigError."""
    first, *others = [one.setting for one in _STORES if one.is_given(config)] or [""]
    if others:
        what = "keeps messages in memory" if config.storage.is_in_memory else "stores the messages"
        raise ConfigError(f"{first}: {what}, but {others[0]} is also given; choose one")
    for name in ("postgres_password_file", "postgres_password_command"):
        if getattr(config.backends, name) and not config.backends.postgres:
            raise ConfigError(f"{name}: postgres is not given; name the database, or leave this out")
    return find_backend(config)(config, clock)


def describe_node(config: Config) -> tuple[str, str]:
    """Returns the name and the URL by which other servers know this one."""
    listening, clustering = config.listening, config.clustering
    name = clustering.node_name or f"{socket.gethostname()}:{listening.port or os.getpid()}"
    return name, clustering.node_url or listening.public_url or advertised_url(listening)


def cluster_of(config: Config, backend: Backend, cache: CacheServers, clock: Clock, rng: random.Random) -> Cluster:
    """Builds the cluster of this node and its peers, which share its store; a node with its own store is alone."""
    peers = backend.find_peers()
    if peers is None:
        return build_standalone(clock, cache.router, backend.election)
    (name, url), now_ms = describe_node(config), clock.now_ms()
    nonce, urls = f"{rng.getrandbits(64):x}", _resolve_urls(config.backends, cache.spawned)
    me = Node(
        name=name,
        url=url,
        started_ms=now_ms,
        beat_ms=now_ms,
        version=__version__,
        private_cache=next(filter(is_private, urls), "") if urls else f"memory {nonce}",
    )
    cluster = build_clustered(
        peers.coordination,
        clock,
        me,
        nonce,
        datacenter=peers.datacenter,
        remote_datacenters=peers.remote_datacenters,
        global_store=peers.global_store,
        router=cache.router,
    )
    peers.watch_store(cluster.membership.exclusion.follow_store)
    return cluster


def _resolve_urls(wanted: Backends, spawned: PrivateRedis | None) -> list[str]:
    return [spawned.url if one == _SPAWN and spawned is not None else one for one in wanted.redis]


def build_connector(
    wanted: Backends, spawned: PrivateRedis | None, rng: random.Random, *, is_open: bool = False
) -> RedisConnector:
    """Builds what connects to the Redis servers, with their passwords and certificates. Raises CannotStart if the
    client is not installed, ConfigError."""
    check_client()
    from cqs.cache.redis.connector import RedisConnector
    from cqs.config.tls_files import find_redis_certificate

    return RedisConnector(
        _resolve_urls(wanted, spawned),
        rng,
        password=wanted.redis_password,
        ca_file=wanted.redis_ca,
        budget_bytes=wanted.redis_memory,
        is_open=is_open,
        sentinel_user=wanted.redis_sentinel_user,
        sentinel_password=wanted.redis_sentinel_password,
        load_certificate=find_redis_certificate(wanted),
    )


def _build_router(config: Config, spawned: PrivateRedis | None, clock: Clock, rng: random.Random) -> Router:
    connector = build_connector(config.backends, spawned, rng, is_open=config.security.auth == "open")
    return Router(connector, clock, build_configured(config.backends.redis_list_version, connector.urls))
