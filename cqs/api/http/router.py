"""Serves the pages with aiohttp: the health probes, the redirect to the console, and the applications that are mounted
at a path prefix, such as the console."""

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from fnmatch import fnmatchcase
from typing import Any

from aiohttp import hdrs, web
from aiohttp.abc import AbstractAccessLogger

from cqs.api.http.exchange import find_exchange
from cqs.api.http.framing import RequestHead
from cqs.api.http.limits import HttpLimits
from cqs.api.http.paths import has_action_in_query, is_from_browser
from cqs.api.http.probes import PROBE_PATHS, answer_request
from cqs.api.http.site import Site

_TO_ROOT = {"/": "", "/admin": "", "/admin/": "../"}
"""Where people look for the console, and the way from there to the root. Relative, as a proxy may add a prefix."""
_POLL_S = 0.01


class Router:
    """Chooses the aiohttp server for each page. Belongs to one event loop."""

    def __init__(self, site: Site, limits: HttpLimits) -> None:
        self.site = site
        self._limits = limits
        self._runners: dict[str, web.BaseRunner] = {}
        """The applications' runners, by path prefix; the probes and the redirect have ""."""

    async def start(self) -> None:
        """Starts the mounted applications."""
        own = web.ServerRunner(web.Server(self._handle, **_build_server_options(self._limits)))
        await own.setup()
        self._runners = {"": own, **await self._mount(self.site)}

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

    def find_server(self, head: RequestHead) -> web.Server | None:
        """Returns the server of the page that the request asks for, or None if it is for the API."""
        path = head.path
        mount = self._find_mount(path)
        is_probe = path in PROBE_PATHS and not has_action_in_query(head)
        is_redirect = self.site.front and head.target.decode("latin-1") in _TO_ROOT and is_from_browser(head)
        return self._runners[mount].server if mount or is_probe or is_redirect else None

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answers a probe, or sends a browser to the console."""
        exchange, path = find_exchange(request), request.raw_path.partition("?")[0]
        if exchange is None:
            return web.Response()  # Nobody is there to read it.
        if path in PROBE_PATHS:
            status, state = await answer_request(self.site, path, request)
            response = web.json_response(state, status=status)
        else:
            response = web.Response(status=302, headers={hdrs.LOCATION: _TO_ROOT[path] + self.site.front})
        exchange.begin_response(response)
        return response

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
