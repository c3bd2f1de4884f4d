"""Routes the requests that aiohttp has parsed.

    head rules ─┬► body within limits ─► dispatch ─► answer
                └► /health /ready, mounted paths: other applications

aiohttp's error pages and cancellation of handlers are off or replaced. No handler is cancelled because its client
disconnected: sends run to completion; receives stop waiting and take no messages, and messages whose response could not
be written go back to the queue.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from fnmatch import fnmatchcase

import msgspec
from aiohttp import StreamReader, hdrs, web
from aiohttp.abc import AbstractStreamWriter
from aiohttp.http_parser import RawRequestMessage
from multidict import CIMultiDict

from cqs.api.dispatch import Dispatcher
from cqs.api.errors import BadRequest, HttpError, RequestShed
from cqs.api.http import localstack_probes
from cqs.api.http.body import Body
from cqs.api.http.connection import ApiResponse, Connection
from cqs.api.http.limits import METHODS, HttpLimits, find_violation
from cqs.api.http.memory_budget import MemoryBudget
from cqs.api.http.responses import SERVER
from cqs.api.request import Reply, Request

HEALTH_PATHS = frozenset({"/health", "/healthz"})
READY_PATHS = frozenset({"/ready", "/readyz"})
_PROBE_PATHS = HEALTH_PATHS | READY_PATHS | localstack_probes.PATHS
_TO_ROOT = {"/": "", "/admin": "", "/admin/": "../"}
"""Where people look for the console, and the way from there to the root. Relative, as a proxy may add a prefix."""
_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
_HTTP_10 = (1, 0)
_HTTP_11 = (1, 1)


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
        self._mounts = {prefix: web.AppRunner(application) for prefix, application in mounts.items()}
        self._facts = dict(facts)
        self._front = front

    async def start(self) -> None:
        """Starts the mounted applications."""
        for mount in self._mounts.values():
            await mount.setup()

    async def stop(self) -> None:
        """Stops them. Idempotent."""
        for mount in self._mounts.values():
            await mount.cleanup()

    def make_request(
        self,
        message: RawRequestMessage,
        payload: StreamReader,
        protocol: web.RequestHandler,
        writer: AbstractStreamWriter,
        task: asyncio.Task[None],
    ) -> web.BaseRequest:
        """The request object that the application serving it expects."""
        if isinstance(protocol, Connection):
            protocol.begin()
        mount = self._find_mount(message.path)
        if mount is not None and mount.server is not None:
            return mount.server.request_factory(message, payload, protocol, writer, task)
        return web.BaseRequest(message, payload, protocol, writer, task, asyncio.get_running_loop())

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answers any request."""
        if request.version < _HTTP_10:
            return self.reject_malformed(BadRequest("Only HTTP/1.1 and HTTP/1.0 are spoken here."))
        if isinstance(request.protocol, Connection) and request.protocol.is_shed:
            return self._reject(RequestShed(), _to_request(request))
        mount = self._find_mount(request.raw_path) if self._mounts else None
        path = request.raw_path.partition("?")[0]
        methods = METHODS if mount is None and path not in _PROBE_PATHS else None
        raw = _to_request(request)
        problem = find_violation(
            raw.method, raw.target, request.version >= _HTTP_11, raw.headers, self._limits, methods
        )
        if problem is not None:
            return self._reject(problem, raw)
        if mount is not None and mount.server is not None:
            try:
                return await mount.server.request_handler(request)
            except web.HTTPException as error:
                error.headers.setdefault(hdrs.SERVER, SERVER)
                raise
        if path in _PROBE_PATHS and "Action" not in request.query:
            return self._answer_probe(path)
        if self._front and request.method == "GET" and request.raw_path in _TO_ROOT and _is_from_browser(request):
            return web.Response(status=302, headers={hdrs.LOCATION: _TO_ROOT[path] + self._front, hdrs.SERVER: SERVER})
        return await self._serve(request, raw)

    def _answer_probe(self, path: str) -> web.Response:
        if path in HEALTH_PATHS:
            return _health_response("", self._facts)
        if path in READY_PATHS:
            return _health_response(self._why_not_ready(), self._facts, self._troubles())
        return localstack_probes.answer_probe(path, is_ready=not self._why_not_ready())

    async def _serve(self, request: web.BaseRequest, raw: Request) -> ApiResponse:
        if request.headers.get(hdrs.EXPECT, "").lower() == "100-continue" and request.transport is not None:
            request.transport.write(_CONTINUE)
        body = Body(request.content, self._limits, self._budget)
        try:
            raw = msgspec.structs.replace(raw, body=await body.read())
            return _to_response(await self._dispatcher.dispatch(raw))
        except HttpError as rejected:
            return self._reject(rejected, raw)
        finally:
            body.release()

    def _reject(self, error: HttpError, request: Request) -> ApiResponse:
        """Closes the connection: it is unknown where the next request would begin."""
        response = _to_response(self._dispatcher.reject(error, request))
        response.force_close()
        return response

    def reject_malformed(self, error: HttpError) -> ApiResponse:
        """The answer to what was not understood as a request."""
        return self._reject(error, Request(b"GET", b"/", []))

    def _find_mount(self, path: str) -> web.AppRunner | None:
        """A mount has the paths below its prefix, or those that match it if it has a `*`."""
        for prefix, mount in self._mounts.items():
            if "*" in prefix and fnmatchcase(path.partition("?")[0], prefix):
                return mount
            if path.startswith(prefix) and path[len(prefix) : len(prefix) + 1] in ("", "/", "?"):
                return mount
        return None


def _to_request(request: web.BaseRequest) -> Request:
    """The request, before its body is read."""
    connection = request.protocol
    assert isinstance(connection, Connection)
    return Request(
        request.method.encode(),
        request.raw_path.encode("utf-8", "surrogateescape"),
        list(request.raw_headers),
        b"",
        connection.address,
        connection,
        is_secure=connection.is_secure,
    )


def _to_response(reply: Reply) -> ApiResponse:
    headers = CIMultiDict((name.decode("latin-1"), value.decode("latin-1")) for name, value in reply.headers)
    headers[hdrs.SERVER] = SERVER
    response = ApiResponse(body=reply.body, status=reply.status, headers=headers)
    response.undelivered = reply.undelivered
    return response


def _is_from_browser(request: web.BaseRequest) -> bool:
    """Whether a browser sent it, rather than an SDK that calls an action by GET."""
    return "text/html" in request.headers.get(hdrs.ACCEPT, "")


def _health_response(problem: str, facts: dict[str, str], troubles: Sequence[str] = ()) -> web.Response:
    state: dict[str, object] = {"status": "unavailable", "reason": problem} if problem else {"status": "ok"}
    if troubles and not problem:
        state = {"status": "degraded", "troubles": list(troubles)}
    return web.json_response(state | facts, status=503 if problem else 200, headers={hdrs.SERVER: SERVER})
