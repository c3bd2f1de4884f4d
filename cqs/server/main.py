"""Runs a server: builds its parts from the settings, starts them in order and stops them in reverse order.

    bind the port ─ open the store (locks the data) ─ users ─ fill the cache ─ declared queues ─ accept ─ "serving"
                                                                                           │ SIGTERM, Ctrl-C
    exit 0 ─ close the store ─ end the loops ─ finish accepted requests ─ answer the pollers ─ refuse new ones

A server of a pair goes through that once for each term, which is a period as the active server, and stands by in
between. `cqs.server.runtime.backends` chooses the backends. Background work runs in `cqs.util.loops`.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import signal
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

import structlog
import uvloop

from cqs.api.admission import Admission
from cqs.api.http.server import HttpServer
from cqs.api.http.site import Mounts, Site
from cqs.auth.key_ring import KeyRing
from cqs.auth.oidc.issuers import Issuers
from cqs.cluster.worker_rpc import SocketRpc
from cqs.config import Config, Loaded
from cqs.config.data_dir import resolve_data_dir
from cqs.errors import CannotStart, ConfigError, CqsError, OutcomeUnknown, StoreUnavailable
from cqs.model.identity import Mode
from cqs.node import bootstrap, drain, heartbeat, statistics
from cqs.node import build as node_parts
from cqs.node.runs import RunRecorder
from cqs.node.workload import WorkloadRecorder
from cqs.server.runtime import (
    admin_socket,
    backends,
    declared_queues,
    declared_topics,
    declared_users,
    deferred,
    gc_tuning,
    logs,
    open_files,
    standby,
    wiring,
)
from cqs.server.runtime.applied_file import AppliedFile
from cqs.server.runtime.banner import Banner, announce
from cqs.server.runtime.disabled_routes import explain_disabled
from cqs.server.runtime.identities import AuthServices, build_configured_cipher, load_identities
from cqs.server.runtime.key_watch import KeyWatch, keep_encrypting
from cqs.server.runtime.readiness import Readiness
from cqs.server.runtime.sealing import open_sealing
from cqs.server.runtime.signals import Shutdown
from cqs.server.runtime.sockets import open_sockets
from cqs.server.runtime.supervisor import Supervisor, Worker, check_workers
from cqs.server.runtime.tls import Certificate, load_certificate
from cqs.service import archive_rules, revisibility
from cqs.service.access_check import read_engine
from cqs.service.datacenters import identities, reconciliation
from cqs.service.engine import Engine
from cqs.service.history import upkeep
from cqs.service.moves import runner as move_runner
from cqs.service.shards import autoscaler
from cqs.service.shards import drain as shard_drain
from cqs.service.topics import kept
from cqs.service.topics.secrets import SecretsCheck
from cqs.service.webhooks import assignment
from cqs.service.webhooks.sender import SenderContext
from cqs.store.backend import Backend
from cqs.store.election import Election, StandbyHealth
from cqs.store.risk_watch import RiskWatch
from cqs.telemetry.audit.inventory import derive_store_id
from cqs.telemetry.changes.copier import ChangeCopier
from cqs.telemetry.changes.log import FOLDER, Actor, Via
from cqs.telemetry.journal.journal import Journal
from cqs.telemetry.journal.uploader import Uploader
from cqs.telemetry.metrics.declarations import (
    CACHE_TROUBLE,
    CERTIFICATE_EXPIRY,
    STORE_LOST,
    STORE_TROUBLE,
    UNRESOLVED_NAMES,
)
from cqs.util.aio import wait_for_any
from cqs.util.clock import Clock, SystemClock
from cqs.util.disclosure import Refusal
from cqs.util.failures import Failures
from cqs.util.loops import Loop
from cqs.util.resolver import RESOLVER

if TYPE_CHECKING:
    from cqs.server.runtime.gateway import Gateway
    from cqs.server.tracing import Tracing

RETRY_S = 1.0
LOAD_DELAY_S = 1.0
"""How long after its start a server imports the modules that it deferred, unless a request needs them sooner. The delay
is short, so that a broken module stops the server while somebody is watching, and an upgrade of the files can't mix two
versions in one process."""
_NOT_APPLIED = "Declared queues or topics were not applied: "
_log = structlog.get_logger("cqs.server")


def run(loaded: Loaded[Config]) -> int:
    """Serves until told to stop; returns the exit code. Raises ConfigError, CannotStart, StoreUnavailable."""
    config = loaded.config
    certificate = prepare_process(loaded)
    if reload := build_reload(config, certificate):
        signal.signal(signal.SIGHUP, lambda number, frame: reload())
    sockets = open_sockets(config.listening, is_checked=config.security.auth != "open")
    try:
        if config.clustering.workers > 1:
            return _run_workers(loaded, sockets, certificate)
        return _run_one(loaded, sockets, certificate)
    finally:
        for opened in sockets:
            opened.close()


def prepare_process(loaded: Loaded[Config]) -> Certificate | None:
    """Sets up the log and the limit on open files, and loads the certificate. Raises ConfigError, CannotStart."""
    deferred.check_installed()
    config = loaded.config
    deferred.check_provider(config)
    logging = config.logging
    logs.set_up(logging.log_level, logging.log_format)
    for warning in loaded.warnings:
        _log.warning("check_settings", reason=warning)
    open_files.raise_limit()
    return load_certificate(config.listening)


def _run_one(
    loaded: Loaded[Config],
    sockets: Sequence[socket.socket],
    certificate: Certificate | None,
    worker: Worker | None = None,
) -> int:
    """Serves in this process, alone or as one of several workers."""
    if worker is not None:
        loaded = worker.settings(loaded)
        logs.set_up(loaded.config.logging.log_level, loaded.config.logging.log_format, worker=worker.number)

    is_announced = False

    def on_serving(_: Engine, banner: Banner) -> None:
        nonlocal is_announced
        if is_announced:
            return
        is_announced = True
        gc_tuning.freeze_survivors()
        if worker is None:
            announce(banner, loaded.config.logging.log_format)
        else:
            worker.report_ready(banner)

    async def serve_until_signal() -> int:
        stop = Shutdown(build_reload(loaded.config, certificate))
        return await serve(loaded, sockets, certificate, SystemClock(), stop, on_serving, worker)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(serve_until_signal())


def _run_workers(loaded: Loaded[Config], sockets: Sequence[socket.socket], certificate: Certificate | None) -> int:
    """Serves in several processes. A private Redis belongs to this process, and all workers use it."""
    config = loaded.config
    check_workers(config)
    deferred.import_parts(config)  # The workers share them.
    spawned = backends.start_private_redis(config)
    shared = backends.resolve_private_redis(loaded, spawned)

    def tick() -> None:
        if spawned is not None:
            spawned.restart_if_dead()
        if certificate is not None:
            certificate.reload_if_renewed()  # Workers that start later inherit it.

    supervisor = Supervisor(
        lambda worker: _run_one(shared, sockets, certificate, worker),
        config.clustering.workers,
        config.bounds.stop_timeout_ms / 1_000,
        lambda banner: announce(banner, config.logging.log_format, workers=config.clustering.workers),
        reload=build_reload(config, certificate),
        tick=tick,
    )
    try:
        code = supervisor.run()
    finally:
        if spawned is not None:
            spawned.stop()
    _log.info("stopped")
    return code


def build_loops(engine: Engine) -> list[Loop]:
    """Returns the engine's background loops."""
    return [
        *node_parts.build_heartbeat_loops(engine),
        revisibility.build_loop(engine),
        *revisibility.build_slow_loops(engine),
        move_runner.build_loop(engine),
        reconciliation.build_loop(engine),
        identities.build_loop(engine),
        shard_drain.build_loop(engine),
        kept.build_loop(engine),
        upkeep.build_loop(engine),
        autoscaler.build_loop(engine),
        *statistics.build_loops(engine, node_parts.build_failure_finder(engine)),
        *engine.coherence.build_loops(),
    ]


@dataclass(frozen=True, slots=True)
class _Process:
    """Holds the arguments of `serve`, and the journal's uploader."""

    loaded: Loaded[Config]
    sockets: Sequence[socket.socket]
    certificate: Certificate | None
    clock: Clock
    stop: Shutdown
    on_serving: Callable[[Engine, Banner], None]
    worker: Worker | None
    uploader: Uploader | None
    extend_site: Callable[[Site], Site]


@dataclass(slots=True)
class _Pair:
    """Holds what a server of a pair keeps from one term to the next."""

    election: Election
    gateway: Gateway
    changes: ChangeCopier
    issuers: Issuers
    """A standby fetches their keys too, so that it can take over while an issuer is down."""
    term_over: asyncio.Event = field(default_factory=asyncio.Event)
    is_starting: bool = True
    """Whether the server has not been a standby yet. Until then its operator is still watching, and a wrong setting may
    end it."""
    has_intents: bool = False
    """Whether the last term, of this process or a killed one, left intents open in the journal."""
    is_declared: bool = False
    refused: list[str] = field(default_factory=list)
    """Why declared queues or topics were not applied."""


@dataclass(frozen=True, slots=True)
class _Server:
    """Holds all parts of a server, once its data is open."""

    process: _Process
    pair: _Pair | None
    backend: Backend
    engine: Engine
    auth: AuthServices
    build_mounts: Callable[[], Awaitable[Mounts]]
    tracing: Tracing | None
    readiness: Readiness
    webhook_client: deferred.DeferredWebhookClient
    journal: Journal | None
    reloader: declared_users.Reloader
    admission: Admission
    secrets: SecretsCheck
    keys: KeyWatch
    runs: RunRecorder
    risks: RiskWatch

    def build_loops(self) -> list[Loop]:
        """Returns the loops that run while this server serves from its store."""
        config, engine, coherence = self.process.loaded.config, self.engine, self.engine.coherence
        mode, timeout_ms = Mode(config.security.auth), config.notifications.webhook_timeout_ms
        sending = SenderContext(engine, mode, self.webhook_client.post, timeout_ms)
        loops = [
            *build_loops(engine),
            *self.backend.list_loops(),
            self.risks.build_loop(),
            *(part.build_loop() for part in (self.readiness, self.reloader, self.keys, self.secrets, self.runs)),
            assignment.build_loop(sending, node_parts.build_assignment(engine.cluster)),
        ]
        if mode is not Mode.OPEN:
            loops += self.auth.credentials.build_loop(), self.auth.credentials.usage.build_loop()
            loops += [self.auth.issuers.build_loop()] if self.auth.issuers.all else []
        if self.journal is not None:
            loops.append(node_parts.build_oldest_recorder(engine, self.journal).build_loop())
            loops.append(node_parts.build_census_recorder(engine, self.journal).build_loop())
            loops.append(coherence.faults.build_loop(self.backend.poll_failure))
        if settler := coherence.intents.settler:
            loops.append(settler.build_loop())
        return loops


async def serve(
    loaded: Loaded[Config],
    sockets: Sequence[socket.socket],
    certificate: Certificate | None,
    clock: Clock,
    stop: Shutdown,
    on_serving: Callable[[Engine, Banner], None],
    worker: Worker | None = None,
    extend_site: Callable[[Site], Site] = lambda site: site,
) -> int:
    """Serves in the running event loop until `stop` is requested; returns the exit code. Queues go by `clock`, keys and
    signatures by the machine's, as clients do. `on_serving` is called once requests are accepted. Raises like `run`."""
    with Failures().collect():
        backend = backends.build_backend(loaded.config, clock)
        uploader = wiring.build_uploader(loaded.config, SystemClock())
        process = _Process(
            loaded, sockets, certificate, backend.shared_clock or clock, stop, on_serving, worker, uploader, extend_site
        )
        async with uploader or contextlib.nullcontext(), contextlib.AsyncExitStack() as stack:
            stack.callback(RESOLVER.build_loop().start().cancel)
            if certificate is not None:
                stack.callback(certificate.build_loop().start().cancel)
            if backend.election is None:
                code = await _serve_store(process, backend)
            else:
                code = await _serve_pair(process, backend, backend.election)
    _log.info("stopped")
    return code


async def _serve_pair(process: _Process, backend: Backend, election: Election) -> int:
    """Runs one server of a pair. It takes calls from when it has joined the election until shortly after its last
    term."""
    deferred.import_parts(process.loaded.config)  # A takeover must neither wait for them nor fail on them.
    from cqs.server.runtime.gateway import Gateway

    loaded, gateway = process.loaded, Gateway(process.loaded.config, backend, election, process.certificate)
    changes = ChangeCopier(resolve_data_dir(loaded.config.storage) / FOLDER, backend.borrow_changes)
    pair = _Pair(election, gateway, changes, Issuers(loaded.config.security.oidc_issuers, SystemClock()))

    async def join() -> None:
        port = process.sockets[0].getsockname()[1]
        pair.has_intents = await standby.join(loaded, backend, election, port, gateway.peer_key)

    async def announce_stop() -> None:
        await process.stop.requested.wait()
        gateway.announce_stop()

    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(election.close)
        if await process.stop.interrupts(join()):
            return 0
        await gateway.start(process.sockets)
        wiring.watch_uploader(gateway.engine.metrics, process.uploader)
        gateway.engine.metrics.watch(UNRESOLVED_NAMES, lambda: len(RESOLVER.list_failures()))
        stack.push_async_callback(gateway.stop)
        stack.callback(asyncio.create_task(announce_stop()).cancel)
        stack.callback(changes.build_loop().start().cancel)
        code = await _serve_terms(process, backend, pair)
        gateway.announce_stop()
        stack.callback(asyncio.create_task(election.win()).cancel)  # It only sees who does.
        await gateway.linger()
    return code


async def _serve_terms(process: _Process, backend: Backend, pair: _Pair) -> int:
    """Stands by and serves in turns, until told to stop."""
    stop, election, code = process.stop, pair.election, 0
    pair.is_starting = await election.try_win()
    while not code and not stop.requested.is_set():
        if not pair.is_starting and await stop.interrupts(_stand_by(process, backend, pair)):
            break
        try:
            code = await _serve_term(process, backend.begin_term(), pair)
        except CqsError as error:
            if pair.is_starting and not isinstance(error, StoreUnavailable | OutcomeUnknown):
                raise
            _log.warning("takeover_failed", reason=str(error))
            await election.resign(str(error))
            election.health = StandbyHealth(failure=str(error))  # It rehearses before it tries again.
            await stop.interrupts(asyncio.sleep(RETRY_S))
        pair.is_starting = False
        if not stop.requested.is_set():
            gc_tuning.collect_frozen()  # The term's engine and cache.
    return code


async def _stand_by(process: _Process, backend: Backend, pair: _Pair) -> None:
    """Runs as a standby until this server has won a term."""
    config, gateway, certificate = process.loaded.config, pair.gateway, process.certificate

    def find_trouble() -> str:
        keys = KeyWatch(process.loaded, KeyRing(master=build_configured_cipher(config)))
        parts = gateway.peers, pair.changes, certificate, process.uploader, keys
        return " ".join(part.trouble for part in parts if part is not None and part.trouble)

    banner = wiring.build_banner(gateway.engine, config, backend.location, process.sockets[0].getsockname()[1])
    process.on_serving(gateway.engine, replace(banner, role="standby"))
    _log.info("standing_by", reason=gateway.refuse())
    with contextlib.ExitStack() as stack:
        if pair.issuers.all and config.security.auth != Mode.OPEN:
            stack.callback(pair.issuers.build_loop().start().cancel)
        await standby.wait_for_term(config, backend, pair.election, find_trouble, has_intents=pair.has_intents)


async def _serve_term(process: _Process, backend: Backend, pair: _Pair) -> int:
    from cqs.server.runtime.gateway import HAND_OVER_S

    election = pair.election

    async def hold() -> None:
        try:
            await election.hold()
        finally:
            pair.term_over.set()

    async def resign_in_time() -> None:
        """Gives up the term soon after it should end, however long its other parts take to stop."""
        await wait_for_any(pair.term_over, process.stop.requested, election.hand_over_requested)
        if not pair.term_over.is_set():
            await asyncio.sleep(HAND_OVER_S)
            await backend.store.close()
        await election.resign()

    pair.term_over.clear()
    tasks = [asyncio.create_task(hold()), asyncio.create_task(resign_in_time())]
    try:
        return await _serve_store(process, backend, pair)
    finally:
        await election.resign()
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def _serve_store(process: _Process, backend: Backend, pair: _Pair | None = None) -> int:
    """Opens the store, serves from it, and closes it."""
    loaded, certificate, clock, stop, worker = (
        process.loaded,
        process.certificate,
        process.clock,
        process.stop,
        process.worker,
    )
    config, store, rng = loaded.config, backend.store, random.Random()
    webhook_client = deferred.DeferredWebhookClient(config)
    journal = wiring.build_journal(config, clock)
    tracing = wiring.build_tracing(config)
    cache = backends.CacheServers(config, clock, rng)
    rpc = None if worker is None else SocketRpc(worker.folder, worker.number)
    try:
        if pair is None:
            await store.open()
        elif await stop.interrupts(store.open()):  # It may take long.
            return 0
        if pair is None and (worker is None or worker.is_first):
            await backend.check_start()
        if backend.mark is not None:
            await asyncio.to_thread(backend.mark.confirm, await store.secret())
        await cache.start(store)
        await wiring.open_journal(journal, config, clock, rng)
        auth = await load_identities(config, backend, SystemClock(), pair.issuers if pair else None)
        loaded = keep_encrypting(loaded, auth.credentials.identities)
        config = loaded.config
        if journal is not None:
            journal.has_digests = not config.security.is_encrypt_messages
        sealing = await open_sealing(config, backend, auth.accounts)
        console_listeners = wiring.build_console_listeners(config, clock)
        engine = await wiring.engine_of(
            config,
            backend,
            cache,
            clock,
            rng,
            journal,
            console_listeners,
            tracing,
            rpc,
            auth.accounts,
            auth.key_ring,
            sealing,
        )
        if journal is not None:
            journal.store = derive_store_id(await store.secret())
        runs = node_parts.build_run_recorder(store, engine.cluster, journal, backends.describe_node(config)[0])
        await runs.begin()
        if journal is not None:
            journal.on_beat = WorkloadRecorder(engine, journal).record
            engine.coherence.faults.attach(journal.node, journal.record_faults)
        reloader = declared_users.Reloader(config, auth.accounts, engine, stop.reload_requested)
        if (worker is None or worker.is_first) and (pair is None or pair.is_starting):
            await reloader.start()
        else:  # As at SIGHUP, which it may have missed: a bad file must not keep it from replacing another.
            stop.reload_requested.set()
        wiring.watch_uploader(engine.metrics, process.uploader)
        engine.metrics.watch(CACHE_TROUBLE, cache.in_trouble)
        engine.metrics.watch(UNRESOLVED_NAMES, lambda: len(RESOLVER.list_failures()))
        engine.metrics.watch(STORE_LOST, lambda: len(engine.metrics.store_report().lost))
        engine.metrics.watch(STORE_TROUBLE, lambda: int(bool(engine.cluster.membership.store_problem)))
        if certificate is not None:
            engine.metrics.watch(CERTIFICATE_EXPIRY, lambda: certificate.expires_s)
        if pair is not None:
            pair.gateway.follow(engine)
        refused = pair.refused if pair else []
        is_interrupted = await stop.interrupts(_fill(engine, loaded, pair, refused, is_shared=backend.is_shared))
        store_title = "the store" if backend.is_local else backend.title
        readiness = Readiness(
            backend.check_health, cache, engine.cluster.membership, journal, engine.coherence.expiry, store_title
        )
        readiness.sources["store"] = wiring.watch_saturation(engine, backend).check
        risks = backend.build_risk_watch()
        readiness.sources["durability"] = lambda: risks.trouble
        readiness.sources["damage"] = engine.coherence.damaged.describe_trouble
        readiness.sources["change log"] = lambda: engine.change_log.trouble
        readiness.sources["journal memory"] = lambda: journal.recorder.spool_trouble if journal else ""
        readiness.sources["journal upload"] = lambda: process.uploader.trouble if process.uploader else ""
        readiness.sources["certificate"] = lambda: certificate.trouble if certificate else ""
        readiness.sources["configuration"] = lambda: _NOT_APPLIED + refused[0] if refused else ""
        readiness.sources["archives"] = partial(archive_rules.describe_missing, engine)
        secrets = SecretsCheck(engine)
        readiness.sources["sealed secrets"] = lambda: secrets.trouble
        keys = KeyWatch(loaded, auth.accounts.key_ring)
        auth.accounts.key_ring.find_master_problem = partial(keys.find_file_problem, must_be_first=True)
        readiness.sources["keys"] = lambda: keys.trouble
        readiness.sources["users file"] = lambda: reloader.trouble
        readiness.sources["access keys"] = lambda: auth.credentials.trouble if config.security.auth != Mode.OPEN else ""
        if pair is not None:
            readiness.sources["peers"] = lambda: pair.gateway.peers.trouble
            readiness.sources["shared change log"] = lambda: pair.changes.trouble
        engine.metrics.list_troubles = readiness.list_first_texts
        engine.metrics.list_public_troubles = readiness.list_public_texts
        admission = wiring.build_admission(config)
        secret = await store.secret()

        async def build_mounts() -> Mounts:
            await asyncio.to_thread(deferred.import_parts, config)
            from cqs.server.runtime import mounts

            return await mounts.build_mounts(
                engine, secret, auth.accounts, config, console_listeners, cache, lambda: readiness.troubles, admission
            )

        if rpc is not None:
            await rpc.start()
            await drain.join(engine)
        await readiness.check()
        server = _Server(
            process,
            pair,
            backend,
            engine,
            auth,
            build_mounts,
            tracing,
            readiness,
            webhook_client,
            journal,
            reloader,
            admission,
            secrets,
            keys,
            runs,
            risks,
        )
        async with _take_commands(config, backend, engine, auth):
            code = 0 if is_interrupted else await _run(server, stop)
        await engine.background.drain()
        if pair is not None and (settler := engine.coherence.intents.settler):
            pair.has_intents = not settler.is_done
        await runs.end()
        await auth.credentials.usage.save()
    finally:
        await webhook_client.close()
        if rpc is not None:
            rpc.close()
        if journal is not None:
            await journal.close()
        await store.close()
        await cache.close()
        if tracing is not None:
            await tracing.close()
    return code


def _take_commands(
    config: Config, backend: Backend, engine: Engine, auth: AuthServices
) -> contextlib.AbstractAsyncContextManager[None]:
    """Serves `cqs user` and `cqs key` where they can't open the store, because this server has it to itself."""
    if backend.is_shared or not backend.is_durable:
        return contextlib.nullcontext()
    resources = read_engine(engine, Mode(config.security.auth))
    return admin_socket.listen(resolve_data_dir(config.storage), auth.accounts, engine.change_log, resources)


async def _run(server: _Server, stop: Shutdown) -> int:
    """Serves while the loops run; returns 0, or 1 if serving itself failed."""
    try:
        async with asyncio.TaskGroup() as group:
            loops = [group.create_task(loop.run()) for loop in server.build_loops()]
            await _accept(server, stop)
            for loop in loops:
                loop.cancel()
    except ExceptionGroup as died:
        for error in died.exceptions:
            if isinstance(error, CannotStart):
                _log.critical("start_failed", reason=str(error), exc_info=error.__cause__)
            else:
                _log.critical("loop_died", exc_info=error)
        return 1
    return 0


async def _accept(server: _Server, stop: Shutdown) -> None:
    """Serves until told to stop, or until its term is over; then finishes accepted requests."""
    process, pair, engine = server.process, server.pair, server.engine
    config, role, gateway = process.loaded.config, "active" if pair else "", pair.gateway if pair else None
    site = Site(
        wiring.build_dispatcher(
            engine,
            server.auth.credentials,
            config,
            server.tracing,
            admission=server.admission,
            successor=gateway,
            issuers=server.auth.issuers,
        ),
        why_not_ready=lambda: _why_not_ready(server, stop),
        why_not_accepting=gateway.explain_not_accepting if gateway else None,
        troubles=lambda: server.readiness.troubles,
        public_troubles=server.readiness.list_public_texts,
        operators=wiring.find_operators(config),
        is_shedding=bool if engine.cluster.is_standalone else server.readiness.is_shedding,
        build_mounts=server.build_mounts,
        is_ready_before_loading=engine.cluster.is_standalone,  # A damaged installation must halt a rolling update.
        facts={"auth": config.security.auth} | ({"role": role} if role else {}),
        front=wiring.console_url(config, "").removeprefix("/"),
        disabled=explain_disabled(config),
    )
    site = process.extend_site(site)
    http = gateway.http if gateway else HttpServer(site, limits=wiring.build_http_limits(config))
    wiring.watch_http(engine, http)
    async with gateway.serve_term(site) if gateway else _listen(http, engine, process):
        banner = wiring.build_banner(engine, config, server.backend.location, process.sockets[0].getsockname()[1])
        process.on_serving(engine, replace(banner, role=role))
        if pair is None:
            await stop.interrupts(http.load(LOAD_DELAY_S))
            await stop.requested.wait()
        else:
            _log.info("active", takeovers=pair.election.takeovers)
            await wait_for_any(stop.requested, pair.term_over, pair.election.hand_over_requested)
        if stop.requested.is_set():
            _log.info("stopping", polls=len(engine.waiters), connections=len(http.connections))


@contextlib.asynccontextmanager
async def _listen(http: HttpServer, engine: Engine, process: _Process) -> AsyncIterator[None]:
    tls = None if process.certificate is None else process.certificate.context
    stop_s_max = process.loaded.config.bounds.stop_timeout_ms / 1_000
    is_shared = process.worker is not None
    # Workers ask each other's mounts, so those must be there. And an import fails if clients have used up the files.
    is_lazy = not is_shared and not open_files.can_run_out(process.loaded.config.bounds.connections_max)
    await http.start(process.sockets, stop_s_max=stop_s_max, tls=tls, is_shared=is_shared, is_lazy=is_lazy)
    try:
        yield
    finally:
        engine.waiters.end_all()
        await http.stop()
        with contextlib.suppress(CqsError):
            await heartbeat.leave(engine)
    http.check_loading()


def _why_not_ready(server: _Server, stop: Shutdown) -> str:
    if stop.requested.is_set():
        return Refusal.STOPPING.value
    if server.engine.waiters.is_draining:
        return Refusal.DRAINING.value
    return server.readiness.explain_refusal() or (server.pair.election.refusal if server.pair else "")


def build_reload(config: Config, certificate: Certificate | None) -> Callable[[], None] | None:
    """Returns what SIGHUP does at once; None if there is no file to reload, and it stops the server."""
    return partial(_reload, certificate) if certificate is not None or config.security.users_file else None


def _reload(certificate: Certificate | None) -> None:
    """Reloads the certificate on SIGHUP. If the files are unusable, logs that, and the server keeps the current
    certificate."""
    if certificate is not None:
        certificate.try_reload()


async def _fill(
    engine: Engine, loaded: Loaded[Config], pair: _Pair | None, refused: list[str], *, is_shared: bool
) -> None:
    """Fills the cache from the store, and applies the queues and topics that the configuration declares."""
    await bootstrap.start(engine)
    file = AppliedFile(loaded.changed_ms if is_shared else 0)
    if pair is None:
        async with heartbeat.keep_beating(engine):
            await _declare(engine, loaded, file, refused)
    elif not pair.is_declared:
        refused.clear()
        try:
            await _declare(engine, loaded, file, refused)
        except ConfigError as error:
            if pair.is_starting:
                raise
            refused.append(str(error))
        pair.is_declared = True


async def _declare(engine: Engine, loaded: Loaded[Config], file: AppliedFile, refused: list[str]) -> None:
    home = loaded.config.behaviour.account
    record = partial(engine.change_log.record, Actor(who="configuration", account=home, via=Via.CONFIG), "ApplyConfig")
    refused += await record(declared_queues.declare(engine, loaded.queues, home, loaded.topics, file))
    warnings = await record(declared_topics.declare(engine, loaded.topics, home, refused, file))
    warnings += await record(declared_queues.settle_tags(engine, loaded))
    for warning in (*refused, *file.warnings, *warnings, *declared_queues.describe_early_expiries(engine.registry)):
        _log.warning("check_settings", reason=warning)
