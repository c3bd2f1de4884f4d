"""What a server of a pair does while it is not active.

It is the ordinary HTTP server on an empty engine that refuses every call. So clients get their 503 in their own
protocol, and /health, /ready, /metrics and the limits on connections work as ever.
"""

from __future__ import annotations

import hashlib
import html
import socket
from collections.abc import Callable, Sequence
from dataclasses import replace

import msgspec
import structlog
from aiohttp import hdrs, web

from cqs import __version__
from cqs.api.http.metrics_page import build_metrics_apps
from cqs.api.http.responses import SERVER
from cqs.api.http.server import HttpServer
from cqs.clock import SystemClock
from cqs.config import Config, Loaded
from cqs.errors import ConfigError
from cqs.identity import Mode
from cqs.metrics.declarations import ACTIVE, STANDBYS, STORE_TROUBLE, TAKEOVERS
from cqs.runtime import backends, declared_users, identities, mounts, wiring
from cqs.runtime.banner import Banner
from cqs.runtime.tls import Certificate
from cqs.service.engine import Engine
from cqs.store.backend import Backend
from cqs.store.election import Election, count_standbys
from cqs.store.interface import PairServer

_MODES: list[str] = list(Mode)
"""From the most open to the strictest."""
_STOP_S_MAX = 0.2
_TAKING_OVER = "This server is taking over."
_log = structlog.get_logger("cqs.server")


async def join(loaded: Loaded[Config], backend: Backend, election: Election) -> None:
    """Opens the election, and finds now whatever would keep this server from taking over at night. Raises ConfigError,
    CannotStart, StoreUnavailable."""
    config, clock = loaded.config, SystemClock()
    wiring.build_webhook_client(config)
    if (journal := wiring.build_journal(config, clock)) is not None:
        # Also ends the gap that a kill has left, which would void every audit until this server is next active.
        await journal.open()
        await journal.close()
    if (tracing := wiring.build_tracing(config)) is not None:
        await tracing.close()
    stored = (await backend.read_catalog()).identities
    identities.check_master_key(config, stored)
    await declared_users.apply(config, identities.copy_accounts(config, stored, clock), is_shared=True)
    (name, url), sample = backends.describe_node(config), identities.make_sample(config)
    await election.open(
        PairServer(name=name, url=url, version=__version__, key_sample=sample, settings=_list_settings(loaded))
    )
    for other in election.servers:
        identities.check_sample(config, other.key_sample, other.name)
        _check_settings(config, other)


def _list_settings(loaded: Loaded[Config]) -> dict[str, str]:
    declared = [replace(one, origin="") for one in loaded.queues], [replace(one, origin="") for one in loaded.topics]
    digest = hashlib.sha256(msgspec.json.encode(declared, enc_hook=dict, order="sorted")).hexdigest()[:12]
    config = loaded.config
    return {"auth": config.security.auth, "account": config.behaviour.account, "declared queues or topics": digest}


def _check_settings(config: Config, other: PairServer) -> None:
    """Other differences are only reported, since a change of settings reaches one server first."""
    auth, account = other.settings.get("auth"), other.settings.get("account", config.behaviour.account)
    to_do = "give both the same, or stop that one first"
    if auth in _MODES and _MODES.index(config.security.auth) < _MODES.index(auth):
        raise ConfigError(f"auth: the running server {other.name} has {auth}, which lets fewer clients in; {to_do}")
    if account != config.behaviour.account:
        raise ConfigError(f"account: the running server {other.name} has {account}; {to_do}")


def follow(engine: Engine, election: Election, refuse: Callable[[], str]) -> None:
    """Makes the engine serve only while `refuse` returns "", and report the election."""
    engine.cluster.membership.exclusion.fence = refuse
    engine.metrics.watch(ACTIVE, lambda: int(not refuse()))
    engine.metrics.watch(STANDBYS, lambda: count_standbys(election.servers) if election.is_store_reached else 0)
    engine.metrics.watch(TAKEOVERS, lambda: election.takeovers)
    engine.metrics.watch(STORE_TROUBLE, lambda: int(not election.is_store_reached))


class Standby:
    """Accepts from the sockets between `start` and `stop`, which are idempotent, and leaves them open."""

    def __init__(
        self,
        config: Config,
        backend: Backend,
        election: Election,
        sockets: Sequence[socket.socket],
        certificate: Certificate | None,
        on_serving: Callable[[Engine, Banner], None],
    ) -> None:
        self._config, self._location, self._name, self._election = config, backend.location, backend.name, election
        self._sockets, self._certificate, self._on_serving = sockets, certificate, on_serving
        self._http: HttpServer | None = None

    def _refuse(self) -> str:
        return self._election.refusal or _TAKING_OVER

    async def start(self) -> None:
        if self._http is not None:
            return
        config, clock = self._config, SystemClock()
        engine = await wiring.build_empty_engine(config, clock)
        follow(engine, self._election, self._refuse)
        engine.metrics.build = msgspec.structs.replace(engine.metrics.build, store=self._name)
        engine.metrics.is_leader = lambda: False
        pages = build_metrics_apps(engine, wiring.build_origins(config)) if config.monitoring.is_metrics else {}
        if console := mounts.console_url(config, ""):
            pages[console] = web.Application()
            pages[console].router.add_route("*", "/{rest:.*}", self._show_page)
        self._http = HttpServer(
            wiring.build_dispatcher(engine, identities.build_empty_credentials(clock), config),
            why_not_ready=self._refuse,
            mounts=pages,
            limits=wiring.build_http_limits(config),
            facts={"auth": config.security.auth, "role": "standby"},
            front=console.removeprefix("/"),
        )
        tls = None if self._certificate is None else self._certificate.context
        await self._http.start([one.dup() for one in self._sockets], stop_s_max=_STOP_S_MAX, tls=tls)
        banner = mounts.build_banner(engine, config, self._location, self._sockets[0].getsockname()[1])
        self._on_serving(engine, replace(banner, role="standby"))
        _log.info("standing_by", reason=self._refuse())

    async def stop(self) -> None:
        if self._http is not None:
            http, self._http = self._http, None
            await http.stop()

    async def _show_page(self, request: web.Request) -> web.Response:
        """In place of the console. It needs no login, since it tells little more than /ready."""
        urls = [one.url for one in self._election.servers if one.is_active and not one.is_me]
        links = [mounts.console_url(self._config, url) for url in urls if url.startswith(("http://", "https://"))]
        text = "".join(f'<p><a href="{html.escape(link)}">Open its console</a></p>' for link in links)
        return web.Response(
            status=503,
            text='<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">'
            f"<title>CQS standby</title><h1>CQS standby</h1><p>{html.escape(self._refuse())}</p>{text}</html>",
            content_type="text/html",
            headers={hdrs.SERVER: SERVER, hdrs.CACHE_CONTROL: "no-store", "Refresh": "5"},
        )
