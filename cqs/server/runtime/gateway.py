"""Keeps one HTTP server running on each server of a pair, so that no change of role closes a connection.

In a pair, one server is active and the other stands by. A term is the time for which a server is active, and has its
own engine, which serves the queues. The relay forwards calls to the active server, or holds them until there is one.

    outside a term    an empty engine refuses every call, and the relay takes it (`cqs.api.forwarding`)
    during a term     the term's engine serves; the relay takes what it refuses, as when its lease has lapsed

So a call that nobody can serve gets its 503 in its own protocol, and /health, /ready, /metrics and the limits on
connections work as ever.
"""

import asyncio
import html
import secrets
import socket
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import msgspec
from aiohttp import hdrs, web

from cqs.admin.forms.message import FORM_BYTES_MAX
from cqs.api.dispatch import Dispatcher
from cqs.api.forwarding.handshake import Host, Purpose
from cqs.api.forwarding.pages import build_forwarding_app
from cqs.api.forwarding.partition import PartitionWatch
from cqs.api.forwarding.peers import Peers
from cqs.api.forwarding.relay import Dispatch, Passed, Relay
from cqs.api.http.certificate_page import MOUNTS as CERTIFICATE_MOUNTS
from cqs.api.http.responses import SERVER
from cqs.api.http.server import HttpServer
from cqs.api.http.site import Mounts, Site
from cqs.api.request import STANDBY, Reply, Request
from cqs.config import Config
from cqs.errors import NotServing
from cqs.server.runtime import identities, mounts, standby, wiring
from cqs.server.runtime.disabled_routes import explain_disabled
from cqs.server.runtime.tls import Certificate
from cqs.service.engine import Engine
from cqs.store.backend import Backend
from cqs.store.election import Election, count_standbys
from cqs.telemetry.metrics.declarations import (
    ACTIVE,
    CALLS_FORWARDED,
    CALLS_HELD,
    CERTIFICATE_EXPIRY,
    STANDBYS,
    STORE_TROUBLE,
    SYNCHRONOUS_REPLICA,
    TAKEOVERS,
)
from cqs.util.aio import cancel_all
from cqs.util.clock import SystemClock
from cqs.util.disclosure import SEE_LOG, Refusal, redact_refusal
from cqs.util.failures import find_failures
from cqs.util.loops import Loop

HAND_OVER_S = 1.0
"""How long a term that ends waits for its requests in progress."""
LINGER_S = 2.0
"""How long a stopping server goes on passing calls on, so that load balancers learn of it before it closes its port."""
POLL_S, WATCH_S = 0.01, 0.25


class Gateway:
    """Keeps the port of a pair's server open in either role, and holds or forwards the calls that it can't serve
    itself. It implements `Successor`. Belongs to one event loop."""

    engine: Engine
    """The empty engine, which refuses calls outside a term. This and `http` exist from `start` on."""
    http: HttpServer

    def __init__(self, config: Config, backend: Backend, election: Election, certificate: Certificate | None) -> None:
        self._config, self._backend, self._election, self._certificate = config, backend, election, certificate
        self._hold_s, self._limits = config.pairing.hold_timeout_ms / 1_000, wiring.build_http_limits(config)
        master = identities.build_configured_cipher(config)
        self.peers = Peers(election, SystemClock(), certificate is not None, self._limits.idle_s_max, master)
        self._relay = Relay(self.peers, SystemClock(), self._find_local, self._hold_s, self._limits)
        self._dispatcher: Dispatcher | None = None
        """The dispatcher of the term, while it takes new calls."""
        self._partition = PartitionWatch(election, self.peers, SystemClock())
        self._loops: list[asyncio.Task[None]] = []
        self._served_s = 0.0
        """The last time at which some server could serve calls. At first, it is this server's start."""
        self._stopping_since_s: float | None = None
        self.peer_key = secrets.token_bytes(32) if self._hold_s else b""
        """The secret by which the other servers authenticate to this one. It is empty if forwarding is off."""

    async def start(self, sockets: Sequence[socket.socket]) -> None:
        """Begins to serve HTTP on the sockets as a standby, and to look for the other servers."""
        config, clock, certificate = self._config, SystemClock(), self._certificate
        engine = self.engine = await wiring.build_empty_engine(config, clock)
        self.follow(engine)
        engine.metrics.build = msgspec.structs.replace(engine.metrics.build, store=self._backend.name)
        engine.metrics.is_leader = lambda: False
        if certificate is not None:
            engine.metrics.watch(CERTIFICATE_EXPIRY, lambda: certificate.expires_s)
        credentials = identities.build_empty_credentials(clock)
        list_troubles = partial(standby.list_failing_work, find_failures(), self._election)
        self._operators = wiring.find_operators(config)
        site = Site(
            wiring.build_dispatcher(engine, credentials, config, successor=self),
            why_not_ready=self.refuse,
            why_not_accepting=self.explain_not_accepting,
            troubles=list_troubles,
            public_troubles=lambda: [f"Problem with: background work. {SEE_LOG}"] if list_troubles() else [],
            operators=self._operators,
            build_mounts=self._build_mounts,
            facts={"auth": config.security.auth, "role": "standby"},
            front=wiring.console_url(config, "").removeprefix("/"),
            disabled=explain_disabled(config),
        )
        host = Host(self.peer_key, lambda: certificate.fingerprint if certificate else b"", self._is_serving)
        self.http = HttpServer(site, limits=self._limits, host=host if self.peer_key else None)
        self.http.connections.count_others = self.peers.count_connections
        wiring.watch_http(engine, self.http)
        tls = None if certificate is None else certificate.context
        await self.http.start(sockets, stop_s_max=config.bounds.stop_timeout_ms / 1_000, tls=tls)
        self._served_s = time.monotonic()
        if self.peer_key:
            effect = "The pair does not notice when clients reach only its standby."
            watch = Loop("partition watch", effect, self._watch, WATCH_S, first_s=0)
            self._loops = [self.peers.build_loop().start(), watch.start()]

    def _watch(self) -> None:
        if self._can_place_call():
            self._served_s = time.monotonic()
        self._partition.check(is_serving=self._is_serving(), is_holding=self._relay.held_count > 0)

    async def _build_mounts(self) -> Mounts:
        config = self._config
        own = mounts.build_metrics_mounts(self.engine, config)
        limits = replace(self._limits, body_bytes_max=max(self._limits.body_bytes_max, FORM_BYTES_MAX))
        prefixes = filter(None, (wiring.console_url(config, ""), *CERTIFICATE_MOUNTS))
        relay = self._relay if self.peer_key else None
        return own | {prefix: build_forwarding_app(relay, limits, self._show_refusal) for prefix in prefixes}

    def follow(self, engine: Engine) -> None:
        """Makes the engine serve only while the election allows it, and report the election and the relay."""
        election, watch = self._election, engine.metrics.watch
        engine.cluster.membership.exclusion.follow_term(election.watch_term())
        watch(ACTIVE, lambda: int(self._is_serving()))
        watch(STANDBYS, lambda: count_standbys(election.servers) if election.is_store_reached else 0)
        watch(TAKEOVERS, lambda: election.takeovers)
        watch(STORE_TROUBLE, lambda: int(not election.is_store_reached))
        watch(SYNCHRONOUS_REPLICA, lambda: int(not self._backend.report().is_unreplicated))
        watch(CALLS_HELD, lambda: self._relay.held_count)
        watch(CALLS_FORWARDED, lambda: self._relay.forwarded_count)

    @asynccontextmanager
    async def serve_term(self, site: Site) -> AsyncIterator[None]:
        """Sends new calls to the site within the block. Leaving it waits up to HAND_OVER_S for those in progress."""
        async with self.http.serve_instead(site, HAND_OVER_S):
            self._dispatcher = site.dispatcher
            try:
                yield
            finally:
                self._dispatcher, until_s = None, time.monotonic() + HAND_OVER_S
                site.dispatcher.engine.waiters.end_all()
        while self.http.busy_count > self._relay.away_count and time.monotonic() < until_s:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)

    def announce_stop(self) -> None:
        """Tells load balancers and the other servers that this one is stopping. Idempotent."""
        self._stopping_since_s = self._stopping_since_s or time.monotonic()
        self._election.is_leaving = True

    async def linger(self) -> None:
        """Keeps forwarding calls for LINGER_S, and until none is held, as long as another server is reachable. Call it
        after `announce_stop`."""
        assert self._stopping_since_s is not None
        if self.peer_key and self._election.is_store_reached:
            await self._election.try_win()  # It wins no more, but may see a server that has just joined.
            self.peers.follow_election()
        stop_s_max = self._config.bounds.stop_timeout_ms / 1_000
        while self.peers.is_any_reached and (passed_s := time.monotonic() - self._stopping_since_s) < stop_s_max:
            if passed_s >= LINGER_S and not self._relay.held_count:
                return
            await asyncio.sleep(POLL_S)

    async def stop(self) -> None:
        """Refuses the calls that are held, and waits for those that were forwarded."""
        self._relay.is_holding = False
        self.peers.purpose = Purpose.END_WAITS
        self.peers.search()
        try:
            await self.http.stop()
        finally:
            await cancel_all(self._loops)

    def refuse(self) -> str:
        """Returns why the empty engine serves nothing."""
        return self._election.refusal or Refusal.CHANGING.value

    def explain_refusal(self, dispatcher: Dispatcher) -> str:
        """Returns why this dispatcher may not serve a call now, or "" if it may."""
        self._partition.is_called = True  # Every call asks this, and nothing else does.
        return self._election.refusal if dispatcher is self._dispatcher else self.refuse()

    async def pass_on(self, request: Request, refusal: str, waited_s: float, outlasts_client: bool) -> Reply:
        """Hands a refused call to the relay, and returns the reply. Raises NotServing if no server takes it."""
        if not self.peer_key:
            raise NotServing(refusal)
        try:
            passed = await self._relay.pass_on(request, waited_s, outlasts_client)
        except NotServing as error:
            raise NotServing(f"{self._election.refusal or refusal} {error}".rstrip()) from error
        return await passed.dispatch(passed.request) if isinstance(passed, Passed) else passed

    def explain_not_accepting(self) -> str:
        """Returns why a call would be better off at another server, or "" if it would not. While no server is active,
        this one can hold a call as well as any other."""
        if self._stopping_since_s is not None:
            return Refusal.STOPPING.value
        if self._can_place_call():
            return ""
        is_overdue = time.monotonic() - self._served_s >= self._hold_s
        return self.peers.explain_cut_off() or (self.refuse() if is_overdue else "")

    def _can_place_call(self) -> bool:
        return self._is_serving() or self.peers.find_serving() is not None or self.peers.is_term_offered

    def _is_serving(self) -> bool:
        return self._dispatcher is not None and not self._election.refusal

    def _find_local(self) -> Dispatch | None:
        return self._dispatcher.dispatch if self._dispatcher is not None and self._is_serving() else None

    async def _show_refusal(self, request: web.Request) -> web.Response:
        """Builds the page that a standby shows in place of the console. Nobody can log in here, so it has details for
        those who get them from /ready."""
        urls = [one.url for one in self._election.servers if one.is_active and not one.is_me]
        links = [wiring.console_url(self._config, url) for url in urls if url.startswith(("http://", "https://"))]
        text = "".join(f'<p><a href="{html.escape(link)}">Open its console</a></p>' for link in links if link)
        reason = f"{self.refuse()} {self.peers.explain_cut_off()}".rstrip()
        if not await self._operators.recognize(request):
            reason, text = redact_refusal(reason), ""
        name, value = map(bytes.decode, STANDBY)
        response = web.Response(
            status=503,
            text='<!doctype html><html lang="en"><meta name="viewport" content="width=device-width">'
            f"<title>CQS standby</title><h1>CQS standby</h1><p>{html.escape(reason)}</p>{text}</html>",
            content_type="text/html",
            headers={hdrs.SERVER: SERVER, hdrs.CACHE_CONTROL: "no-store", "Refresh": "5", name: value},
        )
        response.force_close()
        return response
