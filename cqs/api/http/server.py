"""The API's HTTP server: accepts connections, holds what they share, and ends them.

socket ─► acceptor ─► Connection ─┬► a call of the API ─► the dispatcher
                                  └► a page ─► Router ─► aiohttp

aiohttp, the router and the mounted applications take a third of a start, so a server may load them after it. Only the
requests that may need them wait for that; a health probe need not (`cqs.api.http.probes`).
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import socket
import ssl
from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING

from cqs.api.forwarding.handshake import Greeter, Host
from cqs.api.http.acceptors import Acceptor, TlsAcceptor
from cqs.api.http.connection import Connection
from cqs.api.http.connections import Connections
from cqs.api.http.limits import DEFAULT_LIMITS, HttpLimits
from cqs.api.http.memory_budget import MemoryBudget
from cqs.api.http.responses import ReplyWriter
from cqs.api.http.site import Site
from cqs.errors import CannotStart
from cqs.util.imports import import_all

if TYPE_CHECKING:
    from cqs.api.http.router import Router

PATIENCE_S = 1.0
"""How long a stopping server waits for a head that has begun, and for the first request of a connection."""
_POLL_S = 0.01


class HttpServer:
    """Serves the API on sockets that are already listening. Belongs to the event loop in which it is made."""

    def __init__(self, site: Site, *, limits: HttpLimits = DEFAULT_LIMITS, host: Host | None = None) -> None:
        """With `host`, the other server of a pair may forward requests to this one."""
        self.site = site
        self.limits = limits
        self.host = host
        self.connections = Connections(limits, lambda: self.site.dispatcher.admission.answers.waiting_count > 0)
        self.budget = MemoryBudget(limits.requests_bytes_max)
        self.writer = ReplyWriter()
        self.router: Router | None = None
        self.is_stopping = False
        self._sweeping: asyncio.Task[None] | None = None
        self._listening: list[Acceptor] = []
        self._stop_s_max = 0.0
        self._loading: asyncio.Task[None] | None = None
        self._is_loading = asyncio.Event()

    def _list_clients(self) -> list[Connection]:
        return [one for one in self.connections if isinstance(one, Connection)]

    @property
    def busy_count(self) -> int:
        """Returns how many requests are being served."""
        return sum(one.is_busy for one in self._list_clients())

    async def start(
        self,
        sockets: Sequence[socket.socket],
        *,
        stop_s_max: float = 10.0,
        tls: ssl.SSLContext | None = None,
        is_shared: bool = False,
        is_lazy: bool = False,
    ) -> None:
        """Starts accepting connections; with `tls`, only over TLS. `is_shared`: other processes accept from the same
        sockets. `stop_s_max`: how long `stop` waits for accepted requests. With `is_lazy`, the caller must call `load`
        afterwards; otherwise this calls it first."""
        self._stop_s_max = stop_s_max
        if not is_lazy:
            await self.load()
        factory = functools.partial(Connection, self)
        for listening in sockets:
            if tls is not None:
                acceptor = TlsAcceptor(listening, factory, tls, self.connections, self.limits, is_shared=is_shared)
                self._listening.append(acceptor)
            elif is_shared:
                self._listening.append(Acceptor(listening, factory))
            else:
                self._listening.append(Acceptor(listening, factory, pause_s=0.0))
        self._sweeping = self.connections.build_loop(self.writer.forget_date).start()

    async def load(self, delay_s: float = 0.0) -> None:
        """Loads aiohttp and the mounted applications when a request needs them, or else after `delay_s`. Raises
        CannotStart. Once the loading has begun, a cancellation does not end it."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._is_loading.wait(), delay_s)
        await asyncio.shield(self.begin_loading())

    def check_loading(self) -> None:
        """Raises CannotStart if the loading has failed, as it may while the server stops."""
        if self._loading is not None and self._loading.done():
            self._loading.result()

    def begin_loading(self) -> asyncio.Task[None]:
        """Returns the task that loads the router. When it ends, the connections that wait for it are resumed."""
        if self._loading is None:
            self._loading = asyncio.create_task(self._load_router())
            self._loading.add_done_callback(self._resume_clients)
            self._is_loading.set()
        return self._loading

    def _resume_clients(self, _: object) -> None:
        for connection in self._list_clients():
            connection.resume()

    async def _load_router(self) -> None:
        try:
            await asyncio.to_thread(import_all, "cqs.api.http.router")
            from cqs.api.http.router import Router

            router = Router(self.site, self.limits)
            await router.start()
        except Exception as error:
            raise CannotStart(f"A part of CQS can't be loaded ({error!r}); install it again.") from error
        self.router = router

    @contextlib.asynccontextmanager
    async def serve_instead(self, site: Site, stop_s_max: float) -> AsyncIterator[None]:
        """Serves another site within the block, and then waits up to `stop_s_max` for that site's mounted applications.
        Connections stay open, and calls in progress end at the site where they began."""
        assert self.router is not None
        before = self.site
        async with self.router.serve_instead(site, stop_s_max):
            self.site = site
            try:
                yield
            finally:
                self.site = before

    async def stop(self) -> None:
        """Stops accepting, answers what was accepted, closes; aborts connections still unread by then. Idempotent."""
        loop, unread = asyncio.get_running_loop(), self.connections.unread
        until_s, aborting = loop.time() + self._stop_s_max, loop.call_later(self._stop_s_max, unread.abort)
        if self._sweeping is not None:
            self._sweeping.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._sweeping
            self._sweeping = None
        for listening in self._listening:
            listening.close()
        await asyncio.gather(*(acceptor.settle() for acceptor in self._listening))
        self._listening.clear()
        await self._stop_calls(until_s)
        if self._loading is not None:
            await asyncio.wait([self._loading])
        for connection in self.connections:
            if isinstance(connection, Greeter):
                connection.abort()
        self.site.on_stop()
        if self.router is not None:
            await self.router.stop(self._stop_s_max)
        await unread.drain(until_s)
        aborting.cancel()

    async def _stop_calls(self, until_s: float) -> None:
        """Has each connection close after its request, and waits for all but those that serve a page. Cancels the calls
        that are left at `until_s`."""
        self.is_stopping, loop = True, asyncio.get_running_loop()
        for connection in self._list_clients():
            connection.stop(is_patient=True)
            loop.call_later(PATIENCE_S, connection.stop)
        while any(map(_is_awaited, self.connections)) and loop.time() < until_s:  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
        for connection in filter(_is_awaited, self._list_clients()):
            connection.cancel()


def _is_awaited(connection: object) -> bool:
    return isinstance(connection, Connection) and not connection.is_serving_page
