"""Forwards requests for the console and for SNS's signing certificate from a pair's standby to the active server."""

from collections.abc import Awaitable, Callable
from contextlib import aclosing

import msgspec
from aiohttp import hdrs, web

from cqs.api.errors import HttpError, to_wire_error
from cqs.api.forwarding.relay import Passed, Relay
from cqs.api.http.body import open_body
from cqs.api.http.exchange import Exchange, find_exchange
from cqs.api.http.limits import HttpLimits
from cqs.api.request import SLICE_BYTES, Reply
from cqs.errors import NotServing, ServiceUnavailable

HOLD_S = 2.0
"""How long a request waits for an active server. That covers a handover; after it, the user gets a page that says
why."""


def build_forwarding_app(
    relay: Relay | None, limits: HttpLimits, show_refusal: Callable[[web.Request], Awaitable[web.Response]]
) -> web.Application:
    """Builds an application that forwards every request of its mount to the active server. `show_refusal` answers while
    no server is found, or there is no relay."""

    async def serve(request: web.Request) -> web.StreamResponse:
        if relay is None or (exchange := find_exchange(request)) is None:
            return await show_refusal(request)
        body = open_body(request, limits)
        try:
            whole = msgspec.structs.replace(exchange.request, body=await body.read())
            reply = await relay.pass_on(whole, 0, outlasts_client=True, hold_s_max=HOLD_S)
        except NotServing:
            return await show_refusal(request)
        except (HttpError, ServiceUnavailable) as error:
            return web.Response(status=to_wire_error(error).status, text=str(error))
        finally:
            body.release()
        if isinstance(reply, Passed):  # This server has become active, and has the page now.
            return web.Response(status=307, headers={hdrs.LOCATION: _to_relative(request.raw_path)})
        return await _write_reply(request, exchange, reply)

    application = web.Application()
    application.router.add_route("*", "/{rest:.*}", serve)
    return application


async def _write_reply(request: web.Request, exchange: Exchange, reply: Reply) -> web.StreamResponse:
    """Returns the other server's reply as a response. A large one is written here, as fast as the client reads it."""
    headers = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in reply.headers]
    if len(reply.body) <= SLICE_BYTES:
        return web.Response(status=reply.status, headers=headers, body=reply.body)
    response = web.StreamResponse(status=reply.status, headers=headers)
    response.content_length = reply.length
    try:
        await response.prepare(request)
        async with aclosing(reply.slice()) as slices:
            async for part in slices:
                await response.write(part)
        await response.write_eof()
    except OSError:
        exchange.abort()
    finally:
        if reply.rest is not None:
            reply.rest.close()
    return response


def _to_relative(target: str) -> str:
    """Returns a relative URL for the same page, since a proxy may have removed a prefix."""
    path, mark, query = target.partition("?")
    return f"./{path.rpartition('/')[2]}{mark}{query}"
