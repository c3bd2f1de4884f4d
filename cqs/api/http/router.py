"""Routes the requests that the fast path does not serve.

    head rules ─┬► body within limits ─► dispatch ─► answer
                └► /health /ready, mounted paths: other applications

No handler is cancelled because its client disconnected: sends run to completion; receives stop waiting and take no
messages, and messages whose response could not be written go back to the queue.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase

import msgspec
from aiohttp import hdrs, web
from multidict import CIMultiDict

from cqs.api.dispatch import Dispatcher
from cqs.api.errors import HttpError
from cqs.api.http import localstack_probes
from cqs.api.http.body import Body
from cqs.api.http.connection import report_undelivered
from cqs.api.http.exchange import Exchange, build_server_options, find_exchange
from cqs.api.http.limits import METHODS, HttpLimits, find_violation
from cqs.api.http.memory_budget import MemoryBudget
from cqs.api.http.responses import ReplyWriter
from cqs.api.request import SLICE_BYTES, Reply, Request

HEALTH_PATHS = frozenset({"/health", "/healthz"})
READY_PATHS = frozenset({"/ready", "/readyz"})
_PROBE_PATHS = HEALTH_PATHS | READY_PATHS | localstack_probes.PATHS
_TO_ROOT = {"/": "", "/admin": "", "/admin/": "../"}
"""Where people look for the console, and the way from there to the root. Relative, as a proxy may add a prefix."""
_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"


class Router:
    """Belongs to one event loop."""

    def __init__(
        self,
        dispatcher: Dispatcher,
        limits: HttpLimits,
        budget: MemoryBudget,
        *,
        why_not_ready: Callable[[], str],
        troubles: Callable[[], Sequence[str]],
        mounts: Mapping[str, web.Application],
        facts: Mapping[str, str],
        front: str,
    ) -> None:
        """As for `HttpServer`."""
        self._dispatcher = dispatcher
        self._limits = limits
        self._budget = budget
        self._why_not_ready = why_not_ready
        self._troubles = troubles
        self._applications = mounts
        self._runners: list[web.BaseRunner] = []
        self._servers: dict[str, web.Server] = {}
        """By the prefix of their mount; "" is the API's."""
        self._writer = ReplyWriter()
        self._facts = dict(facts)
        self._front = front

    async def start(self) -> None:
        """Starts the mounted applications."""
        options = build_server_options(self._limits)
        await self._set_up("", web.ServerRunner(web.Server(self._handle, **options)))
        for prefix, application in self._applications.items():
            application.on_response_prepare.append(_begin_response)
            await self._set_up(prefix, web.AppRunner(application, **options))

    async def _set_up(self, prefix: str, runner: web.BaseRunner) -> None:
        await runner.setup()
        assert runner.server is not None
        self._runners.append(runner)
        self._servers[prefix] = runner.server

    async def stop(self, stop_s_max: float) -> None:
        """Waits so long for the handlers that run, cancels the rest, and stops the applications. Idempotent."""
        await asyncio.sleep(0)  # The handler of a request that has just arrived has not begun.
        await asyncio.gather(*(server.shutdown(stop_s_max) for server in self._servers.values()))
        while self._runners:
            await self._runners.pop().cleanup()

    def route(self, request: Request, is_http_11: bool) -> web.Server | HttpError:
        """The server for the request, or why its head is refused."""
        path = request.target.partition(b"?")[0].decode("utf-8", "surrogateescape")
        mount = self._find_mount(path)
        methods = None if mount or path in _PROBE_PATHS else METHODS
        problem = find_violation(request.method, request.target, is_http_11, request.headers, self._limits, methods)
        return self._servers[mount] if problem is None else problem

    def build_refusal(self, error: HttpError, request: Request) -> bytes:
        """A whole response, which announces the end of the connection."""
        reply = self._dispatcher.reject(error, request)
        body = b"" if request.method == b"HEAD" else reply.body
        closing = Reply(reply.status, [*reply.headers, (b"Connection", b"close")], body)
        return self._writer.serialize(closing, asyncio.get_running_loop().time())

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answers any request that is not for a mounted application."""
        exchange = find_exchange(request)
        if exchange is None:
            return web.Response()  # Nobody is there to read it.
        path = request.raw_path.partition("?")[0]
        response: web.StreamResponse
        if path in _PROBE_PATHS and "Action" not in request.query:
            response = self._answer_probe(path)
        elif self._front and request.method == "GET" and request.raw_path in _TO_ROOT and _is_from_browser(request):
            response = web.Response(status=302, headers={hdrs.LOCATION: _TO_ROOT[path] + self._front})
        else:
            reply, is_refusal = await self._serve(request, exchange)
            return await _write_reply(request, exchange, reply, is_last=is_refusal)
        exchange.begin_response(response)
        return response

    def _answer_probe(self, path: str) -> web.Response:
        if path in HEALTH_PATHS:
            return _health_response("", self._facts)
        if path in READY_PATHS:
            return _health_response(self._why_not_ready(), self._facts, self._troubles())
        return localstack_probes.answer_probe(path, is_ready=not self._why_not_ready())

    async def _serve(self, request: web.BaseRequest, exchange: Exchange) -> tuple[Reply, bool]:
        """The reply, and whether it refuses the body."""
        if request.headers.get(hdrs.EXPECT, "").lower() == "100-continue":
            exchange.write(_CONTINUE)
        body = Body(request.content, self._limits, self._budget)
        try:
            whole = msgspec.structs.replace(exchange.request, body=await body.read())
            return await self._dispatcher.dispatch(whole), False
        except HttpError as refused:
            return self._dispatcher.reject(refused, exchange.request), True
        finally:
            body.release()

    def _find_mount(self, path: str) -> str:
        """Its prefix, or "". A mount has the paths below its prefix, or those that match it if it has a `*`."""
        for prefix in self._applications:
            if path == prefix or path.startswith(prefix + "/") or ("*" in prefix and fnmatchcase(path, prefix)):
                return prefix
        return ""


async def _begin_response(request: web.Request, response: web.StreamResponse) -> None:
    if (exchange := find_exchange(request)) is not None:
        exchange.begin_response(response)


async def _write_reply(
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
        response.content_length = len(reply.body)
    if is_last:
        response.force_close()
    is_delivered = False
    try:
        with suppress(ConnectionError):
            await response.prepare(request)
            for start in range(0, len(reply.body), SLICE_BYTES) if is_large else ():
                if start:
                    await asyncio.sleep(0)  # TLS learns of a failed write in the next iteration.
                await response.write(reply.body[start : start + SLICE_BYTES])
            await response.write_eof()
            is_delivered = not exchange.is_closing()
    finally:
        if reply.undelivered is not None and not is_delivered:
            await asyncio.shield(asyncio.ensure_future(report_undelivered(reply.undelivered)))
    return response


def _is_from_browser(request: web.BaseRequest) -> bool:
    """Whether a browser sent it, rather than an SDK that calls an action by GET."""
    return "text/html" in request.headers.get(hdrs.ACCEPT, "")


def _health_response(problem: str, facts: dict[str, str], troubles: Sequence[str] = ()) -> web.Response:
    state: dict[str, object] = {"status": "unavailable", "reason": problem} if problem else {"status": "ok"}
    if troubles and not problem:
        state = {"status": "degraded", "troubles": list(troubles)}
    return web.json_response(state | facts, status=503 if problem else 200)
