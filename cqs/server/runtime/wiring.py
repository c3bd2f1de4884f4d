"""Builds the parts of a server from the settings: journal, metrics, tracing, engine and dispatcher. The store and the
cache are chosen in `cqs.server.runtime.backends`."""

from __future__ import annotations

import os
import platform
import random
import socket
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from cqs import __version__
from cqs.admin.render.links import PREFIX
from cqs.admin.state.recent_events import RecentEvents
from cqs.api.admission import Admission
from cqs.api.auth.authenticator import Proxies, build_access
from cqs.api.auth.cors import Origins, Unsigned
from cqs.api.dispatch import Dispatcher, RateLimiter, Successor
from cqs.api.http.limits import HttpLimits
from cqs.api.http.server import HttpServer
from cqs.api.request import RequestIds
from cqs.api.urls import BaseUrls
from cqs.auth.accounts import Accounts
from cqs.auth.credentials import Credentials
from cqs.auth.key_ring import KeyRing
from cqs.auth.oidc.issuers import Issuers
from cqs.cache.interface import QueueCache
from cqs.cache.long_poll import Waiters
from cqs.cluster.cluster import Cluster
from cqs.cluster.worker_rpc import SingleWorker, WorkerRpc
from cqs.coherence.datacenters.home_cache import HomeCache
from cqs.coherence.queues.local_waiters import LocalWaiters
from cqs.coherence.registry import Registry
from cqs.coherence.sealing import Sealing
from cqs.config import Config
from cqs.config.data_dir import resolve_data_dir
from cqs.config.settings import Backends, Unset
from cqs.config.values import with_home
from cqs.errors import CannotStart, ConfigError
from cqs.model.identity import Mode
from cqs.model.ids import Addresses
from cqs.model.receipt import Receipts
from cqs.model.sharding.policy import Periods
from cqs.node import statistics
from cqs.node.saturation import SaturationWatch
from cqs.server.runtime import backends
from cqs.server.runtime.backends import CacheServers
from cqs.server.runtime.banner import Banner
from cqs.server.runtime.open_files import cap_connections, count_spare
from cqs.server.runtime.sockets import is_local, list_own_urls, local_url
from cqs.service.engine import Engine, Tuning
from cqs.store.backend import Backend
from cqs.store.interface import Store
from cqs.telemetry.changes.log import FOLDER, ChangeLog
from cqs.telemetry.event_listener import EventListener
from cqs.telemetry.journal import recovery
from cqs.telemetry.journal.archive import open_archive
from cqs.telemetry.journal.journal import Journal
from cqs.telemetry.journal.options import JournalOptions
from cqs.telemetry.journal.uploader import Uploader
from cqs.telemetry.metrics.declarations import (
    BACKUP_AGE,
    CALLS_PIPELINED,
    CALLS_SHED,
    CALLS_WAITING,
    CONNECTIONS,
    CROWDED_OUT,
    CUT_OFF,
    DATABASE_CAPACITY,
    DATABASE_SIZE,
    DISK_FREE,
    DISK_SIZE,
    JOURNAL_MISSING,
    JOURNAL_UPLOAD_LAG,
    JOURNAL_UPLOAD_PENDING,
    PIPELINE_FAILURES,
    REPAIR_AGE,
    REQUEST_BYTES,
    STORE_SATURATION,
    STORE_SIZE,
    UNREAD_BYTES,
)
from cqs.telemetry.metrics.node import Build, NodeMetrics
from cqs.telemetry.metrics.timed import timed
from cqs.util.allowed_hosts import LOCALHOST, AllowedHosts
from cqs.util.clock import Clock, SystemClock
from cqs.util.extras import format_install_command
from cqs.util.operators import Operators, build_operators

if TYPE_CHECKING:
    from cqs.server.runtime.webhook_client import WebhookClient
    from cqs.server.tracing import Tracing


_log = structlog.get_logger("cqs.journal")


def journal_folder(config: Config) -> Path | None:
    """Returns the journal's folder; None if it is off."""
    return None if config.journaling.journal == "off" else _journal_options(config).folder


def build_journal(config: Config, clock: Clock) -> Journal | None:
    """Builds the journal, not opened yet; None if it is off. Raises ConfigError."""
    if config.journaling.journal == "off":
        return None
    if config.storage.is_in_memory and not config.journaling.journal_dir:
        raise ConfigError("journal: a server in memory has no data directory to keep it in; give journal_dir")
    return Journal(_journal_options(config), clock)


def build_uploader(config: Config, clock: Clock) -> Uploader | None:
    """Builds the journal's uploader, not started yet; None without journal_url. Makes no request: a server starts while
    the archive is away. Raises ConfigError."""
    wanted = config.journaling
    if not (url := wanted.journal_url):
        return None
    if build_journal(config, clock) is None:
        raise ConfigError("journal_url: the journal is off, so there is nothing to upload; set journal to full")
    if wanted.journal_max < wanted.journal_file_max:
        raise ConfigError("journal_max: files could be deleted before their upload; give at least journal_file_max")
    try:
        open_archive(url)
    except OSError as error:
        raise ConfigError(f"journal_url: {error}") from error
    return Uploader(_journal_options(config).folder, url, clock)


def watch_uploader(metrics: NodeMetrics, uploader: Uploader | None) -> None:
    """Adds the uploader's gauges, if there is one."""
    if uploader is not None:
        metrics.watch(JOURNAL_UPLOAD_LAG, lambda: uploader.lag_s)
        metrics.watch(JOURNAL_UPLOAD_PENDING, lambda: uploader.backlog.size)


def check_journal(config: Config) -> None:
    """Raises CannotStart if the journal is on and could not begin a file. Leaves none."""
    if (folder := journal_folder(config)) is not None:
        try:
            folder.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryFile(dir=folder, buffering=0) as file:
                file.write(b"\n")
        except OSError as error:
            raise CannotStart(f"The journal in {folder} can't be written: {error.strerror}.") from error


async def open_journal(journal: Journal | None, config: Config, clock: Clock, rng: random.Random) -> None:
    """Opens the journal. If it is off, marks a gap in any journal that the folder has, so that its readers know that
    events are missing. It marks none if this server is in memory, since the folder is then another server's. Raises
    CannotStart."""
    if journal is not None:
        await journal.open()
        return
    if config.storage.is_in_memory:
        return
    rules = _journal_options(config)
    try:
        recovery.leave_unended(rules, clock, rng)
    except OSError as error:
        _log.warning("journal_not_marked", folder=str(rules.folder), reason=error.strerror or str(error))


def _journal_options(config: Config) -> JournalOptions:
    wanted = config.journaling
    folder = (
        with_home(wanted.journal_dir).absolute() if wanted.journal_dir else resolve_data_dir(config.storage) / "journal"
    )
    return JournalOptions(
        folder=folder,
        node=wanted.journal_node or socket.gethostname(),
        sample_every=wanted.journal_sample if wanted.journal == "sampled" else 1,
        file_bytes_max=wanted.journal_file_max,
        file_age_ms=wanted.journal_file_age_ms,
        disk_bytes_max=wanted.journal_max,
    )


def build_metrics(config: Config, clock: Clock, backend: Backend) -> NodeMetrics:
    """Builds the node's metrics, all zero, with those of the open store."""
    wanted = config.monitoring
    metrics = NodeMetrics(
        places=wanted.queue_series,
        patterns=wanted.queue_series_patterns,
        build=Build(
            version=__version__,
            python=platform.python_version(),
            store=backend.name,
            cache="redis" if config.backends.redis else "memory",
        ),
        started_ms=clock.now_ms(),
    )
    gauges = backend.build_gauges(metrics.commits.record)
    for metric, read in (
        (STORE_SIZE, gauges.size_bytes),
        (DATABASE_SIZE, gauges.database_bytes),
        (DATABASE_CAPACITY, gauges.database_capacity_bytes),
        (DISK_SIZE, gauges.disk_bytes),
        (DISK_FREE, gauges.disk_free_bytes),
        (BACKUP_AGE, gauges.backup_age_s),
        (REPAIR_AGE, gauges.repair_age_s),
    ):
        if read is not None:
            metrics.watch(metric, read)
    metrics.store_report = backend.report
    return metrics


def watch_saturation(engine: Engine, backend: Backend) -> SaturationWatch:
    """Builds the watch of the store's saturation, and adds its gauge."""
    metrics = engine.metrics
    watch = SaturationWatch(backend.measure_saturation, metrics.loop_lag, engine.cluster.membership, engine.clock)
    metrics.watch(STORE_SATURATION, watch.measure)
    return watch


def build_tracing(config: Config) -> Tracing | None:
    """Builds the tracing, exported as the environment says; None if it is off. Raises CannotStart if OpenTelemetry is
    not installed."""
    if config.monitoring.traces == "off":
        return None
    try:
        from cqs.server.tracing import Tracing, build_provider
    except ImportError as error:
        raise CannotStart(f"OpenTelemetry is not installed: {format_install_command('otel')}") from error
    try:
        return Tracing(build_provider())
    except ValueError as error:
        raise ConfigError(f"traces: a variable OTEL_* of the environment can't be used: {error}") from error


async def engine_of(
    config: Config,
    backend: Backend,
    servers: CacheServers,
    clock: Clock,
    rng: random.Random,
    journal: Journal | None,
    listeners: Sequence[EventListener] = (),
    tracing: Tracing | None = None,
    workers: WorkerRpc | None = None,
    accounts: Accounts | None = None,
    key_ring: KeyRing | None = None,
    sealing: Sealing | None = None,
) -> Engine:
    """Builds the engine over an open store and cache; calls to both are timed. `listeners` are added to those of
    metrics and journal. With `tracing`, calls to both are also spans."""
    registry, waiters = Registry(), Waiters(config.bounds.polls_max)
    servers.wakeups.attach(LocalWaiters(registry, waiters))
    cluster = backends.cluster_of(config, backend, servers, clock, rng)
    metrics = _build_node_metrics(config, clock, backend, journal, cluster)
    cache, store = servers.cache, backend.store
    if tracing is not None:
        cache, store = tracing.cache(cache), tracing.store(store)
        listeners = [*listeners, tracing.listener]
    cache, tuning = timed(cache, QueueCache, metrics.cache), _build_tuning(config, backend)
    raw_store = timed(store, Store, metrics.store)
    if sealing is not None and cluster.global_store is not None:
        cluster = replace(cluster, global_store=sealing.wrap_global_store(cluster.global_store, raw_store))
    if sealing is not None and servers.is_redis:
        cache = sealing.wrap_cache(cache, registry)
    folder = resolve_data_dir(config.storage) / FOLDER if backend.is_durable else None
    metrics.listener.forward_to(*([] if journal is None else [journal]), *listeners, intent_log=journal)
    return Engine(
        clock=clock,
        rng=rng,
        addresses=Addresses(clock, rng),
        cache=cache if cluster.homes is None else HomeCache(cache, cluster.homes),
        store=raw_store if sealing is None else sealing.wrap_store(raw_store, cluster.global_store),
        raw_store=raw_store,
        wakeups=servers.wakeups,
        registry=registry,
        waiters=waiters,
        receipts=Receipts(await store.secret()),
        listener=metrics.listener,
        intent_log=journal,
        metrics=metrics,
        cluster=cluster,
        scans=backend.build_scans(),
        workers=workers or SingleWorker(),
        change_log=ChangeLog(folder, clock, table=backend.find_changes()),
        accounts=accounts,
        key_ring=key_ring or KeyRing(),
        tuning=tuning,
        on_batch=journal.record_batch if journal else None,
        consumers=journal.consumers if journal else None,
    )


async def build_empty_engine(config: Config, clock: Clock) -> Engine:
    """Builds an engine with these settings, but on an empty store and cache in memory."""
    config = replace(config, storage=replace(config.storage, is_in_memory=True), backends=Backends())
    backend, rng = backends.build_backend(config, clock), random.Random()
    await backend.store.open()
    return await engine_of(config, backend, CacheServers(config, clock, rng), clock, rng, None)


def _build_node_metrics(
    config: Config, clock: Clock, backend: Backend, journal: Journal | None, cluster: Cluster
) -> NodeMetrics:
    metrics = build_metrics(config, clock, backend)
    if journal is not None:
        metrics.watch(JOURNAL_MISSING, lambda: journal.dropped)
    metrics.is_leader = lambda: cluster.leadership.is_held
    return metrics


def is_retry_dedup_on(config: Config) -> bool:
    """Returns whether the server recognizes the retries of SDKs."""
    return not config.behaviour.is_strict and config.behaviour.retry_dedup != "off"


def _build_tuning(config: Config, backend: Backend) -> Tuning:
    behaviour = config.behaviour
    return Tuning(
        mode=Mode(config.security.auth),
        region=str(behaviour.region),
        is_region_fixed=behaviour.region is not Unset.REGION or config.security.auth != Mode.OPEN,
        is_purge_wait_on=behaviour.is_purge_wait,
        is_recreate_wait_on=behaviour.is_recreate_wait,
        is_lenient_attributes=behaviour.is_lenient_attributes,
        is_auto_create_on=behaviour.is_auto_create,
        window_size=config.storage.cache_window,
        is_leases_on=config.storage.is_leases,
        is_strict=behaviour.is_strict,
        is_encryption_feigned=config.security.auth == Mode.OPEN,
        is_all_encrypted=config.security.is_encrypt_messages,
        is_in_memory=not backend.is_durable,
        is_retry_dedup_on=is_retry_dedup_on(config),
        is_local=backend.is_local and not config.backends.redis,
        scaling=Periods(config.clustering.scale_out_after_ms, config.clustering.scale_in_after_ms),
        webhook_hosts=build_webhook_hosts(config),
        certificate_base_url=config.notifications.signing_cert_base_url,
    )


def build_webhook_hosts(config: Config) -> AllowedHosts:
    """Returns the hosts that webhooks may have. For an open server on loopback the default is loopback, since whoever
    reaches it can call the rest of loopback anyway."""
    listed = config.notifications.webhook_hosts
    is_for_loopback = not listed and config.security.auth == Mode.OPEN and is_local(config.listening)
    return AllowedHosts([LOCALHOST] if is_for_loopback else listed)


def build_webhook_client(config: Config) -> WebhookClient:
    """Builds the client for webhooks, which imports aiohttp. Raises ConfigError."""
    from cqs.server.runtime.webhook_client import WebhookClient

    wanted = config.notifications
    ca_file = str(with_home(wanted.webhook_ca)) if wanted.webhook_ca else ""
    return WebhookClient(build_webhook_hosts(config), wanted.webhook_timeout_ms, ca_file)


def find_operators(config: Config) -> Operators:
    return build_operators(config.monitoring.metrics_token, is_open=config.security.auth == Mode.OPEN)


def build_origins(config: Config) -> Origins:
    """Returns the web origins that may call the server."""
    listening, unsigned = config.listening, Unsigned.NOWHERE
    if config.security.auth == "open":
        unsigned = Unsigned.ANYWHERE if listening.is_open_to_network else Unsigned.LOOPBACK
    own_urls = list_own_urls(listening, os.environ) if unsigned is Unsigned.ANYWHERE else []
    return Origins(listening.origins, unsigned, [listening.public_url, config.clustering.node_url, *own_urls])


def build_admission(config: Config) -> Admission:
    """Builds the admission control, which bounds the memory of requests and answers."""
    bounds = config.bounds
    return Admission(bounds.request_memory, bounds.answer_memory, bounds.shed_after_ms / 1_000)


def build_dispatcher(
    engine: Engine,
    credentials: Credentials,
    config: Config,
    tracing: Tracing | None = None,
    *,
    admission: Admission | None = None,
    successor: Successor | None = None,
    issuers: Issuers | None = None,
) -> Dispatcher:
    """Builds the dispatcher of API calls, with the configured authentication and limits. Clients sign by the real time,
    also where a test moves the engine's clock."""
    listening, security, bounds = config.listening, config.security, config.bounds
    access = build_access(
        Mode(security.auth),
        credentials,
        SystemClock() if engine.cluster.election is None else engine.clock,
        default_account=config.behaviour.account,
        proxies=security.trusted_proxies,
        issuers=issuers,
        is_verbose=config.logging.log_level == "debug",
    )
    admission = admission or build_admission(config)
    engine.metrics.watch(CALLS_WAITING, lambda: admission.waiting_count)
    engine.metrics.watch(CALLS_SHED, lambda: admission.shed_count)
    make: Callable[..., Dispatcher] = Dispatcher if tracing is None else tracing.dispatcher
    dispatcher = make(
        engine,
        access,
        RequestIds(engine.rng),
        origins=build_origins(config),
        base_urls=BaseUrls(
            listening.public_url,
            is_forwarded_trusted=listening.is_forwarded_trusted,
            scheme="https" if listening.tls_cert else "http",
        ),
        proxies=Proxies(security.trusted_proxies),
        admission=admission,
        catch_up=credentials.catch_up,
        rate_limiter=RateLimiter(engine.clock, bounds.request_rate, bounds.request_burst)
        if bounds.request_rate
        else None,
        is_logging_requests=config.logging.log_level == "debug",
        is_strict=config.behaviour.is_strict,
        successor=successor,
    )
    engine.metrics.watch(CALLS_PIPELINED, lambda: dispatcher.executor.grouped_count)
    engine.metrics.watch(PIPELINE_FAILURES, lambda: dispatcher.executor.failure_count)
    return dispatcher


def watch_http(engine: Engine, http: HttpServer) -> None:
    """Adds the metrics of the HTTP server's connections and memory."""
    engine.metrics.watch(CONNECTIONS, lambda: len(http.connections))
    engine.metrics.watch(REQUEST_BYTES, lambda: http.budget.held)
    engine.metrics.watch(CROWDED_OUT, lambda: http.budget.shed_count)
    engine.metrics.watch(UNREAD_BYTES, lambda: http.connections.unread.held)
    engine.metrics.watch(CUT_OFF, lambda: http.connections.unread.aborted_count)


def build_http_limits(config: Config) -> HttpLimits:
    """Returns the limits per client, within what the machine allows."""
    bounds = config.bounds
    return HttpLimits(
        body_bytes_max=bounds.body_max,
        headers_max=bounds.header_fields_max,
        header_bytes_max=bounds.header_max,
        header_s_max=bounds.header_timeout_ms / 1_000,
        body_s_max=bounds.body_timeout_ms / 1_000,
        idle_s_max=bounds.keep_alive_ms / 1_000,
        requests_bytes_max=max(bounds.request_memory, bounds.body_max),
        responses_bytes_max=bounds.answer_memory,
        unread_s_max=bounds.body_timeout_ms / 1_000,
        connections_max=cap_connections(bounds.connections_max),
        files_max=count_spare(),
        connections_per_address_max=bounds.connections_per_address_max,
    )


def build_console_listeners(config: Config, clock: Clock) -> list[RecentEvents]:
    """Builds the event listener that feeds the console's recent history; none without a console."""
    return [RecentEvents(clock)] if config.monitoring.is_console else []


def console_url(config: Config, endpoint: str) -> str:
    """Returns the console's URL for a server at this endpoint; "" if it is off."""
    return endpoint + PREFIX if config.monitoring.is_console else ""


def build_banner(engine: Engine, config: Config, location: str, port: int) -> Banner:
    """Returns the startup facts of a server on this port."""
    endpoint = local_url(config.listening, port)
    # A certificate has the public name, but rarely the local address.
    public_url = config.listening.public_url.rstrip("/") if endpoint.startswith("https:") else ""
    return Banner(
        endpoint=endpoint,
        data=location,
        auth=config.security.auth,
        region=config.behaviour.region,
        account=config.behaviour.account,
        queue_count=statistics.compute_totals(engine).queues,
        console=console_url(config, public_url or endpoint),
        is_local=is_local(config.listening),
        public_url=public_url,
    )
