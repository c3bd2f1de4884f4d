"""Speeds up a server's start by importing later the parts that no simple SQS call needs: everything that uses aiohttp,
Jinja or Prometheus's client. They are imported in a thread, so the queues are served meanwhile.

A cluster node's probes wait for them, so a damaged installation halts a rolling update. One server is ready without
them. A pair, a node with several workers, and a server that could run out of files import everything first.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from importlib.util import find_spec
from typing import TYPE_CHECKING

from cqs.auth.oidc.source import Source, SourceFailed
from cqs.config import Config
from cqs.config.issuers import parse_entry
from cqs.errors import CannotStart, ConfigError
from cqs.server.runtime import wiring
from cqs.util.imports import import_all

if TYPE_CHECKING:
    from cqs.server.runtime.webhook_client import WebhookClient

_MODULES = "cqs.api.http.router", "cqs.server.runtime.mounts", "cqs.server.runtime.webhook_client"
_LIBRARIES = "aiohttp", "multidict", "yarl", "jinja2", "markupsafe", "prometheus_client", "cqs.admin.app"


def check_installed() -> None:
    """Raises CannotStart if a library of these parts is missing. Imports none of them."""
    if missing := [name for name in _LIBRARIES if find_spec(name) is None]:
        raise CannotStart(f"The installation lacks {', '.join(missing)}; install CQS again.")


def check_provider(config: Config) -> None:
    """Raises ConfigError if the CA file of the console's provider can't be used. Calls nobody."""
    if text := config.sign_in.console_oidc_issuer:
        try:
            Source(parse_entry(text), {}).check_files()
        except SourceFailed as error:
            raise ConfigError(f"console_oidc_issuer: {error}") from error


def import_parts(config: Config) -> None:
    """Imports the parts that the settings enable. Any thread may call it."""
    import_all(*_MODULES, *(["cqs.server.runtime.console_mount"] if config.monitoring.is_console else []))


class DeferredWebhookClient:
    """Posts through a `WebhookClient` that it builds at the first call, so that a start need not import aiohttp.
    Belongs to one event loop."""

    def __init__(self, config: Config) -> None:
        """Builds the client at once if `webhook_ca` is set, so that a bad file stops the start. Raises ConfigError."""
        self._config = config
        self._lock = asyncio.Lock()
        self._client: WebhookClient | None = None
        if config.notifications.webhook_ca:
            self._client = wiring.build_webhook_client(config)

    async def post(self, url: str, headers: Mapping[str, str], body: bytes) -> int:
        async with self._lock:
            if self._client is None:
                await asyncio.to_thread(import_parts, self._config)
                self._client = wiring.build_webhook_client(self._config)
        return await self._client.post(url, headers, body)

    async def close(self) -> None:
        if self._client is not None:
            await self._client.close()
