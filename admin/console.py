"""The console's components, assembled into one value that every handler uses."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web
from cachetools import LRUCache

from cqs.auth.accounts import Accounts
from cqs.cache.interface import ServerReport
from cqs.model.sharding.shard import Shard
from cqs.model.topic import Copy
from cqs.service.engine import Engine
from cqs.store.coordination import Node
from cqs.telemetry.changes.log import ChangeLog
from cqs.util.net import Network

from .render.assets import Assets
from .render.templates import Templates
from .security.session import Sessions
from .security.throttle import Throttle
from .state.journal_search import JournalSearches
from .state.live_audit import NOT_ANSWERED, LiveAudit, fetch_live_audit
from .state.pending import PendingChanges
from .state.probes import HealthProbe, Probe, RemoteNodesProbe
from .state.recent_events import RecentEvents
from .state.relay import Relay
from .state.result_cache import ResultCache
from .state.user_names import KnownUsers

if TYPE_CHECKING:
    from .security.provider import Provider

Servers = Callable[[], Awaitable[Mapping[str, ServerReport]]]
Nodes = Callable[[], Awaitable[Sequence[Node]]]


@dataclass(frozen=True, slots=True)
class About:
    """Holds what the pages show about the server. `mode` is open, signed or enforced; `data` is the data directory, ""
    for memory."""

    version: str = ""
    node: str = ""
    """The name by which other servers know this node."""
    mode: str = "open"
    home: str = "000000000000"
    """The server's own account."""
    data: str = ""
    reports: Path | None = None
    """Directory of audit reports."""
    journal: Path | None = None
    """The directory of the event journal, or None if the journal is off."""
    is_journal_sampled: bool = False
    public_url: str = ""
    is_forwarded_trusted: bool = True
    proxies: tuple[Network, ...] = ()
    """Proxies whose X-Forwarded-* headers are trusted."""
    backends: str = ""
    servers: Servers | None = None
    """Fetches each cache server's report, by the server's name. It is None without cache servers."""
    cache_server: Callable[[Shard], str] = lambda shard: ""
    """The name of the cache server that holds a shard."""
    troubles: Callable[[], Sequence[str]] = tuple
    """The server's current degradations, as the sentences that /ready reports."""
    nodes: Nodes | None = None
    """Fetches the list of living nodes. It is None if this node is the only one."""
    journal_url: str = ""
    audit_url: str = ""
    """The URL of the streaming audit, which is asked with `metrics_token`, or "" if there is none."""
    metrics_token: str = field(default="", repr=False)

    @property
    def is_open(self) -> bool:
        return self.mode == "open"


@dataclass(frozen=True, slots=True)
class Console:
    """Holds the engine and the state that all of the console's handlers share. It belongs to one event loop."""

    engine: Engine
    accounts: Accounts
    about: About
    sessions: Sessions
    throttle: Throttle
    change_log: ChangeLog
    recent_events: RecentEvents
    pending_changes: PendingChanges
    relay: Relay
    health: HealthProbe
    remote_nodes: RemoteNodesProbe
    live_audit: Probe[LiveAudit]
    result_cache: ResultCache
    published_copies: LRUCache[tuple[int, str], list[Copy]]
    """What became of the messages that were last published here, by the topic's uid and the message's id."""
    searches: JournalSearches
    known_users: KnownUsers
    assets: Assets
    templates: Templates
    provider: Provider | None = None
    """The OpenID Connect provider through which people may sign in."""


PUBLISHED_MAX = 20
NUMBERS_MAX = 10**14
"""Changes are numbered from a random start below this, so that a number has no meaning for another worker or
node, which may get the next request."""
CONSOLE = web.AppKey("console", Console)


@dataclass(frozen=True, slots=True)
class Resources:
    """Holds the static files and the templates, which are read once and can serve several consoles."""

    assets: Assets = field(default_factory=Assets)
    templates: Templates = field(default_factory=Templates)


def make_console(
    engine: Engine,
    accounts: Accounts,
    secret: bytes,
    about: About,
    *,
    recent_events: RecentEvents | None = None,
    resources: Resources | None = None,
    pending_changes: PendingChanges | None = None,
    change_log: ChangeLog | None = None,
    provider: Provider | None = None,
) -> Console:
    """Assembles a console for the engine. `secret` is the cluster's, so that every node can read every cookie.
    `recent_events` must be one of the engine's event listeners; otherwise it receives no events."""
    resources = resources or Resources()
    pending_changes = pending_changes or PendingChanges(engine.clock, first=engine.rng.randrange(NUMBERS_MAX))
    return Console(
        engine=engine,
        accounts=accounts,
        about=about,
        sessions=Sessions(secret, engine.clock, engine.key_ring.master),
        throttle=Throttle(engine.clock),
        change_log=change_log or engine.change_log,
        recent_events=recent_events or RecentEvents(engine.clock),
        pending_changes=pending_changes,
        relay=Relay(engine, pending_changes),
        health=HealthProbe(engine),
        remote_nodes=RemoteNodesProbe(engine),
        live_audit=Probe(partial(fetch_live_audit, about.audit_url, about.metrics_token), engine.clock, NOT_ANSWERED),
        result_cache=ResultCache(),
        published_copies=LRUCache(PUBLISHED_MAX),
        searches=JournalSearches(),
        known_users=KnownUsers(),
        assets=resources.assets,
        templates=resources.templates,
        provider=provider,
    )
