"""Forwards a call that this server of a pair can't serve to the active server, and holds the call while no server is
active.

    refused, without effect ──► this server serves again? ──► its dispatcher
              ▲                 another one serves? ────────► forwarded ─┬► its answer
              │                 else held, for hold_s in all             ├► no answer: 503, since it may have acted
              └──────────────────────────────────────────────────────────┴─ refused there too

A forwarded call is never passed on again: it is refused, and held by the server that its client called.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import NamedTuple

import msgspec

from cqs.api.forwarding.handshake import Origin
from cqs.api.forwarding.link import Link, Upstream
from cqs.api.forwarding.peers import Peers
from cqs.api.http.limits import HttpLimits
from cqs.api.request import HELD, SLICE_BYTES, Client, Reply, Request, index_headers, read_held_ms
from cqs.errors import NotServing, ServiceUnavailable
from cqs.util.clock import Clock

TICK_S = 0.025
HELD_SHARE = 0.5
"""The share of the connections, and of the memory for requests, that held calls may use. The rest is left to health
checks and refusals."""
FORWARDED_SHARE = 0.4
"""The limit on forwarded calls, as a share of the file descriptors for connections. A forwarded call takes two."""
NOTED_MS_MIN = 100
"""The shortest wait that is noted in a forwarded request's HELD header."""
_FULL = "It has too many calls that wait for another server."
_IN_DOUBT = "The active server did not answer, and the call may have had its effect. Try again."
Dispatch = Callable[[Request], Awaitable[Reply]]


class Passed(NamedTuple):
    """Hands a held request back to this server's dispatcher, which serves by now."""

    dispatch: Dispatch
    request: Request


class Relay:
    """Forwards calls to the active server, and holds them while there is none. Belongs to one event loop."""

    def __init__(
        self, peers: Peers, clock: Clock, find_local: Callable[[], Dispatch | None], hold_s: float, limits: HttpLimits
    ) -> None:
        """`find_local` returns this server's dispatcher while that serves."""
        self._peers, self._clock, self._find_local, self._hold_s = peers, clock, find_local, hold_s
        self._count_max = limits.connections_max * HELD_SHARE
        self._bytes_max = limits.requests_bytes_max * HELD_SHARE
        self._away_max = limits.files_max * FORWARDED_SHARE
        self._held: dict[asyncio.Event, tuple[float, float]] = {}
        """The start and deadline of each held call's wait, by the event that wakes it, in order of arrival."""
        self._held_bytes = 0
        self._timer: asyncio.TimerHandle | None = None
        self.is_holding = True
        self.away_count = self.forwarded_count = 0
        """`away_count` counts the calls that are held or with another server now. `forwarded_count` counts those that
        another server has answered since the start."""

    @property
    def held_count(self) -> int:
        return len(self._held)

    async def pass_on(
        self, request: Request, waited_s: float, outlasts_client: bool, hold_s_max: float = math.inf
    ) -> Reply | Passed:
        """Forwards a call and returns the other server's answer, or `Passed` if this server has become active.
        `waited_s` is how long the call has been with this server. With `outlasts_client`, a call that can be forwarded
        at once goes on if its client closes, as that may be a half-close. Raises NotServing if the call has had no
        effect, ServiceUnavailable if that is unknown."""
        held_s = read_held_ms(request.head or index_headers(request.headers)) / 1_000
        began_s = self._clock.monotonic_s() - waited_s - held_s
        until_s = began_s + waited_s + min(self._hold_s, hold_s_max)
        is_direct = outlasts_client and not request.client.is_forwarded and not self._find_local()
        at_once = self._peers.find_serving() if is_direct else None
        self.away_count += 1
        try:
            while True:
                server = at_once or await self._find_server(request, until_s)
                marked = _mark_held(request, round((self._clock.monotonic_s() - began_s) * 1_000))
                if not isinstance(server, Link):
                    return Passed(server, marked)
                if self.away_count > self._away_max:
                    raise NotServing(_FULL)
                if (reply := await self._forward(server, marked, at_once is not None)) is not None:
                    self.forwarded_count += 1
                    return reply
                if self._clock.monotonic_s() >= until_s:
                    raise NotServing("")
                at_once = None
        finally:
            self.away_count -= 1

    async def _find_server(self, request: Request, until_s: float) -> Dispatch | Link:
        """Waits for a server that serves, which may be this one. Raises NotServing if there is none in time, or the
        client has gone: it may have repeated its call."""
        client, size, since_s = request.client, len(request.body), self._clock.monotonic_s()
        while client.is_client_there() and not client.is_forwarded:
            if server := self._find_local() or self._peers.find_serving():
                return server
            if len(self._held) >= self._count_max or self._held_bytes + size > self._bytes_max:
                raise NotServing(_FULL)
            if self._is_hopeless(since_s, until_s):
                break
            woken = asyncio.Event()
            self._held[woken], self._held_bytes = (since_s, until_s), self._held_bytes + size
            client.when_gone(woken.set)
            if self._timer is None:
                self._tick()
            try:
                await woken.wait()
            finally:
                client.when_gone(None)
                del self._held[woken]
                self._held_bytes -= size
        raise NotServing(self._peers.explain_cut_off())

    def _is_hopeless(self, since_s: float, until_s: float) -> bool:
        return not self.is_holding or self._clock.monotonic_s() >= until_s or bool(self._peers.explain_cut_off(since_s))

    def _tick(self) -> None:
        """Wakes the held calls that have a server now, or must give up. One timer serves all held calls."""
        self._timer = asyncio.get_running_loop().call_later(TICK_S, self._tick) if self._held else None
        is_over = self._find_local() or self._peers.find_serving() or not self.is_holding
        if self._held and not is_over:
            self._peers.search()
        now_s, is_cut_off = self._clock.monotonic_s(), self._peers.explain_cut_off()
        for woken, (since_s, until_s) in self._held.items():
            if is_over or now_s >= until_s or (is_cut_off and self._is_hopeless(since_s, until_s)):
                woken.set()

    async def _forward(self, link: Link, request: Request, outlasts_client: bool) -> Reply | None:
        """Sends the request over the link, and returns the reply, or None if the call has had no effect there. A large
        answer is left with the other server until the client reads it, so that this server needs no memory for it, and
        the other learns if it is lost. Raises ServiceUnavailable."""
        client = request.client
        if (upstream := await link.acquire(Origin(request.peer, request.is_secure))) is None:
            return None
        rest, body, is_kept = _Rest(link, upstream, client), b"", False
        try:
            if not outlasts_client:
                if not client.is_client_there():
                    return None
                client.when_gone(upstream.abort)
            await upstream.ask(request)
            while len(body) <= SLICE_BYTES or upstream.length is None:
                if not (part := await upstream.read()):
                    break
                body += part
            else:
                is_kept = True
                return Reply(upstream.status, body, more=tuple(upstream.headers), rest=rest)
        except OSError as error:
            self._peers.search()
            raise ServiceUnavailable(_IN_DOUBT) from error
        finally:
            if not is_kept:
                rest.close()
        if upstream.is_refusal:
            link.is_serving = False
            return None
        return Reply(upstream.status, body, more=tuple(upstream.headers))


class _Rest:
    """Streams the rest of a large reply from the other server (`cqs.api.request.Rest`)."""

    def __init__(self, link: Link, upstream: Upstream, client: Client) -> None:
        self._link, self._upstream, self._client = link, upstream, client
        self.read = upstream.read

    @property
    def length(self) -> int:
        return self._upstream.length or 0

    def close(self) -> None:
        self._client.when_gone(None)
        self._link.release(self._upstream)


def _mark_held(request: Request, held_ms: int) -> Request:
    if held_ms < NOTED_MS_MIN:
        return request
    value = b"%d" % held_ms
    headers = [*(one for one in request.headers if one[0].lower() != HELD), (HELD, value)] if request.headers else []
    head = request.head and {**request.head, HELD: value}
    return msgspec.structs.replace(request, headers=headers, head=head)
