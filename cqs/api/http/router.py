"""Routes each request that aiohttp serves to the API, to a health probe, or to an application that is mounted at a path
prefix, such as the console.

    head rules ─┬► body within limits ─► dispatch ─► answer
                └► /health /ready /accepting, mounted paths: other applications

No handler is cancelled because its client disconnected: sends run to completion; receives stop waiting and take no
messages, and messages whose response could not be written go back to the queue.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing, asynccontextmanager
from fnmatch import fnmatchcase
from typing import Any, cast

import msgspec
from aiohttp import hdrs, web
from aiohttp.abc import AbstractAccessLogger
from multidict import CIMultiDict

from cqs.api.errors import BadRequest, HttpError
from cqs.api.http.body import Body
from cqs.api.http.connection import report_undelivered
from cqs.api.http.exchange import Exchange, find_exchange
from cqs.api.http.limits import METHODS, HttpLimits, find_violation
from cqs.api.http.memory_budget import MemoryBudget
from cqs.api.http.probes import PROBE_PATHS, answer_request
from cqs.api.http.responses import ReplyWriter, announce_close
from cqs.api.http.site import Site
from cqs.api.protocol import other_services
from cqs.api.request import SLICE_BYTES, Reply, Request, index_headers

_TO_ROOT = {"/": "", "/admin": "", "/admin/": "../"}
"""Where people look for the console, and the way from there to the root. Relative, as a proxy may add a prefix."""
_POLL_S = 0.01
_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"


class Router:
    """Chooses the aiohttp server for each request, and answers those of the API. Belongs to one event loop."""

    def __init__(self, site: Site, limits: HttpLimits, budget: MemoryBudget) -> None:
        self.site = site
        self._limits = limits
        self._budget = budget
        self._runners: dict[str, web.BaseRunner] = {}
        """The applications' runners, by path prefix; the API has ""."""
        self._writer = ReplyWriter()

    async def start(self) -> None:
        """Starts the mounted applications."""
        api = web.ServerRunner(web.Server(self._handle, **_build_server_options(self._limits)))
        await api.setup()
        self._runners = {"": api, **await self._mount(self.site)}

    async def stop(self, stop_s_max: float) -> None:
        """Waits this long for the handlers that run, cancels the rest, and stops the applications. Idempotent."""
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
        for prefix, application in (await site.build_mounts()).items():
            application.on_response_prepare.append(_begin_response)
            runners[prefix] = web.AppRunner(application, **_build_server_options(self._limits))
            await runners[prefix].setup()
        return runners

    def route(self, request: Request, is_http_11: bool) -> web.Server | HttpError:
        """Returns the server for the request, or why its head is refused."""
        path = request.target.partition(b"?")[0].decode("utf-8", "surrogateescape")
        mount = self._find_mount(path)
        methods = None if mount or path in PROBE_PATHS else METHODS
        if methods is None and other_services.find_service(request, index_headers(request.headers)) == "S3":
            return BadRequest(other_services.explain("S3"))  # A bucket may be named `health` or `metrics`.
        problem = find_violation(request.method, request.target, is_http_11, request.headers, self._limits, methods)
        return problem or cast(web.Server, self._runners[mount].server)

    def build_refusal(self, error: HttpError, request: Request) -> bytes:
        """Returns a whole response, which announces the end of the connection."""
        reply = self.site.dispatcher.reject(error, request)
        body = b"" if request.method == b"HEAD" else reply.body
        closing = announce_close(Reply(reply.status, reply.headers, body))
        return self._writer.serialize(closing, asyncio.get_running_loop().time())

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answers any request that is not for a mounted application."""
        exchange = find_exchange(request)
        if exchange is None:
            return web.Response()  # Nobody is there to read it.
        path = request.raw_path.partition("?")[0]
        response: web.StreamResponse
        if path in PROBE_PATHS and "Action" not in request.query:
            status, state = await answer_request(self.site, path, request)
            response = web.json_response(state, status=status)
        elif self.site.front and request.method == "GET" and request.raw_path in _TO_ROOT and _is_from_browser(request):
            response = web.Response(status=302, headers={hdrs.LOCATION: _TO_ROOT[path] + self.site.front})
        else:
            reply, is_refusal = await self._serve(request, exchange)
            if self.site.is_last(reply):
                return await write_reply(request, exchange, announce_close(reply), is_last=True)
            return await write_reply(request, exchange, reply, is_last=is_refusal)
        exchange.begin_response(response)
        return response

    async def _serve(self, request: web.BaseRequest, exchange: Exchange) -> tuple[Reply, bool]:
        """Returns the reply, and whether it refuses the body."""
        if request.headers.get(hdrs.EXPECT, "").lower() == "100-continue" and request.version >= (1, 1):
            exchange.write(_CONTINUE)
        body = Body(request.content, self._limits, self._budget)
        try:
            whole = msgspec.structs.replace(exchange.request, body=await body.read())
            if reason := self._explain_disabled(request, whole.body):
                return Reply(404, [(b"Content-Type", b"text/plain; charset=utf-8")], f"{reason}\n".encode()), False
            return await self.site.dispatcher.dispatch(whole), False
        except HttpError as refused:
            return self.site.dispatcher.reject(refused, exchange.request), True
        finally:
            body.release()

    def _explain_disabled(self, request: web.BaseRequest, body: bytes) -> str:
        """Returns why the request's route is off, or "". A call of the API is let through, since its path may be that
        of a queue named `metrics`."""
        path = "/admin" if request.raw_path == "/" and _is_from_browser(request) else request.path
        for prefix, reason in self.site.disabled.items():
            if f"{path}/".startswith(f"{prefix}/"):
                is_call = "X-Amz-Target" in request.headers or "Action" in request.query or b"Action=" in body
                return "" if is_call else reason
        return ""

    def _find_mount(self, path: str) -> str:
        """Returns the prefix of the mount that serves the path, or "". A mount has the paths below its prefix, or those
        that match it if it has a `*`."""
        for prefix in filter(None, self._runners):
            if path == prefix or path.startswith(prefix + "/") or ("*" in prefix and fnmatchcase(path, prefix)):
                return prefix
        return ""


async def _shut_down(runners: Sequence[web.BaseRunner], stop_s_max: float) -> None:
    """Waits up to `stop_s_max` for running requests, then stops the applications. aiohttp's own shutdown reads no more
    of a body, so it gets only the requests that are left after the wait."""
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
    """Returns whether a browser sent it, rather than an SDK that calls an action by GET."""
    return "text/html" in request.headers.get(hdrs.ACCEPT, "")


class _EndOfResponse(AbstractAccessLogger):
    """Ends an exchange after its response. aiohttp calls its access logger when it has written a response."""

    def log(self, request: web.BaseRequest, response: web.StreamResponse, time: float) -> None:
        if (exchange := find_exchange(request)) is not None:
            exchange.end(is_kept=bool(response.keep_alive))


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """Filters out log records about input that aiohttp's parser refuses: scanners send plenty of it. The error's
    traceback is dropped, since it would keep that input in a cycle."""
    error = record.exc_info[1] if record.exc_info else None
    if error is None or type(error).__module__ != "aiohttp.http_exceptions":
        return True
    error.__traceback__ = None
    return False


_log = logging.getLogger("cqs.http.handlers")
_log.addFilter(_is_worth_logging)


def _build_server_options(limits: HttpLimits) -> dict[str, Any]:
    """Returns the arguments that a `web.Server` or `web.AppRunner` needs to serve exchanges. aiohttp's limits on fields
    are beyond ours, and its lingering and decompression are off."""
    beyond = 2 * limits.header_bytes_max + 4_096
    return {
        "access_log_class": _EndOfResponse,
        "logger": _log,
        "keepalive_timeout": limits.idle_s_max,
        "tcp_keepalive": False,
        "max_line_size": beyond,
        "max_field_size": beyond,
        "max_headers": beyond,
        "lingering_time": 0,
        "auto_decompress": False,
    }
