"""What an HTTP server answers with: the dispatcher, its state of health, and the applications beside the API."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from cqs.api.dispatch import Dispatcher
from cqs.api.request import STANDBY, Reply

if TYPE_CHECKING:
    from aiohttp import web

Mounts = Mapping[str, "web.Application"]
"""Applications by path prefix; each serves everything below its prefix."""


async def _build_no_mounts() -> Mounts:
    return {}


@dataclass(frozen=True, slots=True)
class Site:
    """Holds what a server answers with: its dispatcher, its health and its mounted applications. The texts are
    sentences, and "" = there is no reason."""

    dispatcher: Dispatcher
    why_not_ready: Callable[[], str] = str
    """Why this server does not serve calls itself."""
    why_not_accepting: Callable[[], str] | None = None
    """Why calls should not be sent here. None = as `why_not_ready`."""
    troubles: Callable[[], Sequence[str]] = tuple
    """What calls are served without."""
    public_troubles: Callable[[], Sequence[str]] = tuple
    """The same, for strangers (`cqs.util.disclosure`)."""
    metrics_token: str = field(default="", repr=False)
    """A probe that has it gets the details."""
    build_mounts: Callable[[], Awaitable[Mounts]] = _build_no_mounts
    """Called once, after aiohttp has been imported."""
    facts: Mapping[str, str] = field(default_factory=dict)
    """They appear in /health."""
    front: str = ""
    """Where a browser at / or /admin is sent, relative to /."""
    disabled: Mapping[str, str] = field(default_factory=dict)
    """Why a route is off, by path prefix. A mount takes precedence."""
    is_shedding: Callable[[], bool] = bool
    """Whether even a successful call ends its connection."""
    on_stop: Callable[[], None] = lambda: None
    """Called when a stopping server takes no more requests, before it waits for the handlers that run."""

    def is_last(self, reply: Reply) -> bool:
        """Returns whether the connection ends with this reply, because the server can't serve. The client's next
        attempt then needs a new one, which a balancer of connections or DNS can lead to another server."""
        if reply.status != 503:
            return self.is_shedding()
        return STANDBY in reply.headers or bool(self.why_not_ready())
