"""Defines a site, which is all that an HTTP server serves: the API's dispatcher, the state of health, and applications
beside the API, such as the console."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from cqs.api.dispatch import Dispatcher
from cqs.api.request import STANDBY, Reply
from cqs.util.operators import Operators

if TYPE_CHECKING:
    from aiohttp import web

Mounts = Mapping[str, "web.Application"]
"""Applications by path prefix; each serves everything below its prefix."""


async def _build_no_mounts() -> Mounts:
    return {}


@dataclass(frozen=True, slots=True)
class Site:
    """Holds what a server answers with: its dispatcher, its health and its mounted applications. Each `why_` function
    returns a sentence, or "" if all is well."""

    dispatcher: Dispatcher
    why_not_ready: Callable[[], str] = str
    """Why this server does not serve calls itself."""
    why_not_accepting: Callable[[], str] | None = None
    """Why calls should not be sent here. If it is None, `why_not_ready` is used."""
    troubles: Callable[[], Sequence[str]] = tuple
    """Lists the problems despite which the server still serves calls."""
    public_troubles: Callable[[], Sequence[str]] = tuple
    """Lists those problems without the details that only operators may see (`cqs.util.disclosure`)."""
    operators: Operators = field(default_factory=Operators)
    """Who gets those details from a health probe."""
    build_mounts: Callable[[], Awaitable[Mounts]] = _build_no_mounts
    """Builds the mounted applications. It is called once, after aiohttp has been imported."""
    is_ready_before_loading: bool = False
    """Whether health probes are answered before aiohttp and the mounted applications are loaded."""
    facts: Mapping[str, str] = field(default_factory=dict)
    """Further members of the answer to /health."""
    front: str = ""
    """Where a browser at / or /admin is sent, relative to /."""
    disabled: Mapping[str, str] = field(default_factory=dict)
    """Why a route is off, by path prefix. A mount takes precedence."""
    is_shedding: Callable[[], bool] = bool
    """Whether even a successful call ends its connection. It is called for nearly every reply."""
    on_stop: Callable[[], None] = lambda: None
    """Called when a stopping server takes no more requests, before it waits for the handlers that run."""

    def cannot_serve(self, refusal: Reply) -> bool:
        """Returns whether a reply with the status 503 ends its connection, because the server can't serve. The client's
        next attempt then needs a new one, which a balancer of connections or DNS can lead to another server."""
        return STANDBY in refusal.more or bool(self.why_not_ready())
