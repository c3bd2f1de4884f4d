"""Routes the requests that the fast path does not serve.

    head rules ─┬► body within limits ─► dispatch ─► answer
                └► /health /ready /accepting, mounted paths: other applications

No handler is cancelled because its client disconnected: sends run to completion; receives stop waiting and take no
messages, and messages whose response could not be written go back to the queue.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import cast

import msgspec
from aiohttp import hdrs, web
from multidict import CIMultiDict

from cqs.api.dispatch import Dispatcher
from cqs.api.errors import BadRequest, HttpError
from cqs.api.http import localstack_probes
from cqs.api.http.body import Body
from cqs.api.http.connection import report_undelivered
from cqs.api.http.exchange import Exchange, build_server_options, find_exchange
from cqs.api.http.limits import METHODS, HttpLimits, find_violation
from cqs.api.http.memory_budget import MemoryBudget
from cqs.api.http.responses import ReplyWriter, announce_close
from cqs.api.protocol import other_services
from cqs.api.request import SLICE_BYTES, STANDBY, Reply, Request, index_headers

HEALTH_PATHS = frozenset({"/health", "/healthz"})
READY_PATHS = frozenset({"/ready", "/readyz"})
ACCEPTING_PATHS = frozenset({"/accepting"})
_PROBE_PATHS = HEALTH_PATHS | READY_PATHS | ACCEPTING_PATHS | localstack_probes.PATHS
_TO_ROOT = {"/": "", "/admin": "", "/admin/": "../"}
"""Where people look for the console, and the way from there to the root. Relative, as a proxy may add a prefix."""
_POLL_S = 0.01
_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"


@dataclass(frozen=True, slots=True)
class Site:
    """What a server answers with. The texts are sentences, and "" = there is no reason."""

    dispatcher: Dispatcher
    why_not_ready: Callable[[], str] = str
    """Why this server does not serve calls itself."""
    why_not_accepting: Callable[[], str] | None = None
    """Why calls should not be sent here. None = as `why_not_ready`."""
    troubles: Callable[[], Sequence[str]] = tuple
    """What calls are served without."""
    mounts: Mapping[str, web.Application] = field(default_factory=dict)
    """By path prefix; they serve everything below it."""
    facts: Mapping[str, str] = field(default_factory=dict)
    """They appear in /health."""
    front: str = ""
    """Where a browser at / or /admin is sent, relative to /."""
    is_shedding: Callable[[], bool] = bool
    """Whether even a successful call ends its connection."""
    on_stop: Callable[[], None] = lambda: None
    """Called when a stopping server takes no more requests, before it waits for the handlers that run."""


class Router:
    """Belongs to one event loop."""

    def __init__(self, site: Site, limits: HttpLimits, budget: MemoryBudget) -> None:
        self.site = site
        self._limits = limits
        self._budget = budget
        self._runners: dict[str, web.BaseRunner] = {}
        """By the prefix of their mount; "" is the API's."""
        self._writer = ReplyWriter()

    async def start(self) -> None:
        """Starts the mounted applications."""
        api = web.ServerRunner(web.Server(self._handle, **build_server_options(self._limits)))
        await api.setup()
        self._runners = {"": api, **await self._mount(self.site)}

    async def stop(self, stop_s_max: float) -> None:
        """Waits so long for the handlers that run, cancels the rest, and stops the applications. Idempotent."""
        self.site.on_stop()
        await _shut_down(list(self._runners.values()), stop_s_max)

    @asynccontextmanager
    async def serve_instead(self, site: Site, stop_s_max: float) -> AsyncIterator[None]:
        """Uses another site within the block. Leaving it takes effect at once, and then waits as `stop` does for the
        handlers of that site's mounts."""
        mounted, before = await self._mount(site), (self.site, self._runners)
        self.site, self._runners = site, {"": self._runners[""], **mounted}
        try:
            yield
        finally:
            self.site, self._runners = before
            await _shut_down(list(mounted.values()), stop_s_max)

    async def _mount(self, site: Site) -> dict[str, web.BaseRunner]:
        runners: dict[str, web.BaseRunner] = {}
        for prefix, application in site.mounts.items():
            application.on_response_prepare.append(_begin_response)
            runners[prefix] = web.AppRunner(application, **build_server_options(self._limits))
            await runners[prefix].setup()
        return runners

    def route(self, request: Request, is_http_11: bool) -> web.Server | HttpError:
        """The server for the request, or why its head is refused."""
        path = request.target.partition(b"?")[0].decode("utf-8", "surrogateescape")
        mount = self._find_mount(path)
        methods = None if mount or path in _PROBE_PATHS else METHODS
        if methods is None and other_services.find_service(request, index_headers(request.headers)) == "S3":
            return BadRequest(other_services.explain("S3"))  # A bucket may be named `health` or `metrics`.
        problem = find_violation(request.method, request.target, is_http_11, request.headers, self._limits, methods)
        return problem or cast(web.Server, self._runners[mount].server)

    def build_refusal(self, error: HttpError, request: Request) -> bytes:
        """A whole response, which announces the end of the connection."""
        reply = self.site.dispatcher.reject(error, request)
        body = b"" if request.method == b"HEAD" else reply.body
        closing = announce_close(Reply(reply.status, reply.headers, body))
        return self._writer.serialize(closing, asyncio.get_running_loop().time())

    def is_last(self, reply: Reply) -> bool:
        """Whether the connection ends with this reply, because the server can't serve. The client's next attempt then
        needs a new one, which a balancer of connections or DNS can lead to another server."""
        if reply.status != 503:
            return self.site.is_shedding()
        return STANDBY in reply.headers or bool(self.site.why_not_ready())

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answers any request that is not for a mounted application."""
        exchange = find_exchange(request)
        if exchange is None:
            return web.Response()  # Nobody is there to read it.
        path = request.raw_path.partition("?")[0]
        response: web.StreamResponse
        if path in _PROBE_PATHS and "Action" not in request.query:
            response = self._answer_probe(path)
        elif self.site.front and request.method == "GET" and request.raw_path in _TO_ROOT and _is_from_browser(request):
            response = web.Response(status=302, headers={hdrs.LOCATION: _TO_ROOT[path] + self.site.front})
        else:
            reply, is_refusal = await self._serve(request, exchange)
            if self.is_last(reply):
                return await write_reply(request, exchange, announce_close(reply), is_last=True)
            return await write_reply(request, exchange, reply, is_last=is_refusal)
        exchange.begin_response(response)
        return response

    def _answer_probe(self, path: str) -> web.Response:
        site = self.site
        if path in HEALTH_PATHS:
            return _health_response("", site.facts)
        if path in READY_PATHS:
            return _health_response(site.why_not_ready(), site.facts, site.troubles())
        if path in ACCEPTING_PATHS:
            return _health_response((site.why_not_accepting or site.why_not_ready)(), site.facts)
        return localstack_probes.answer_probe(path, is_ready=not site.why_not_ready())

    async def _serve(self, request: web.BaseRequest, exchange: Exchange) -> tuple[Reply, bool]:
        """The reply, and whether it refuses the body."""
        if request.headers.get(hdrs.EXPECT, "").lower() == "100-continue" and request.version >= (1, 1):
            exchange.write(_CONTINUE)
        body = Body(request.content, self._limits, self._budget)
        try:
            whole = msgspec.structs.replace(exchange.request, body=await body.read())
            return await self.site.dispatcher.dispatch(whole), False
        except HttpError as refused:
            return self.site.dispatcher.reject(refused, exchange.request), True
        finally:
            body.release()

    def _find_mount(self, path: str) -> str:
        """Its prefix, or "". A mount has the paths below its prefix, or those that match it if it has a `*`."""
        for prefix in self.site.mounts:
            if path == prefix or path.startswith(prefix + "/") or ("*" in prefix and fnmatchcase(path, prefix)):
                return prefix
        return ""


async def _shut_down(runners: Sequence[web.BaseRunner], stop_s_max: float) -> None:
    """aiohttp's own shutdown reads no more of a body, so it gets only the requests that are left after the wait."""
    servers, loop = [runner.server for runner in runners if runner.server is not None], asyncio.get_running_loop()
    until_s = loop.time() + stop_s_max
    while any(server.connections for server in servers) and loop.time() < until_s:  # noqa: ASYNC110
        await asyncio.sleep(_POLL_S)
    await asyncio.gather(*(server.shutdown(_POLL_S) for server in servers))
    for runner in reversed(runners):
        await runner.cleanup()


async def _begin_response(request: web.Request, response: web.StreamResponse) -> None:
    if (exchange := find_exchange(request)) is not None:
        exchange.begin_response(response)


async def write_reply(
    request: web.BaseRequest, exchange: Exchange, reply: Reply, *, is_last: bool
) -> web.StreamResponse:
    """Writes a large body in slices, and reports a reply that could not be delivered."""
    headers = CIMultiDict((name.decode("latin-1"), value.decode("latin-1")) for name, value in reply.headers)
    is_large = len(reply.body) > SLICE_BYTES and request.method != "HEAD"
    response = (
        web.StreamResponse(status=reply.status, headers=headers)
        if is_large
        else web.Response(status=reply.status, headers=headers, body=reply.body)
    )
    exchange.begin_response(response)
    if is_large:
        response.content_length = reply.length
    if is_last:
        response.force_close()
    if reply.undelivered is not None and not exchange.request.client.is_client_there():
        exchange.end()
    is_delivered = False
    try:
        await response.prepare(request)
        if is_large:
            async with aclosing(reply.slice()) as slices:
                async for part in slices:
                    await response.write(part)
        await response.write_eof()
        is_delivered = not exchange.is_closing()
    except OSError:
        exchange.abort()
    finally:
        if reply.rest is not None:
            reply.rest.close()
        if reply.undelivered is not None and not is_delivered:
            await asyncio.shield(asyncio.ensure_future(report_undelivered(reply.undelivered)))
    return response


def _is_from_browser(request: web.BaseRequest) -> bool:
    """Whether a browser sent it, rather than an SDK that calls an action by GET."""
    return "text/html" in request.headers.get(hdrs.ACCEPT, "")


def _health_response(problem: str, facts: Mapping[str, str], troubles: Sequence[str] = ()) -> web.Response:
    state: dict[str, object] = {"status": "unavailable", "reason": problem} if problem else {"status": "ok"}
    if troubles and not problem:
        state = {"status": "degraded", "troubles": list(troubles)}
    return web.json_response({**state, **facts}, status=503 if problem else 200)
