"""Builds the console's application for a server."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web

from cqs import __version__
from cqs.admin.app import make_application
from cqs.admin.console import About, Resources, make_console
from cqs.admin.forms.parse import BadInput, TooLarge
from cqs.admin.state.recent_events import RecentEvents
from cqs.api.admission import Admission
from cqs.api.errors import BadRequest, RequestEntityTooLarge, RequestShed, RequestTimeout
from cqs.api.http.body import open_body
from cqs.api.http.limits import DEFAULT_LIMITS
from cqs.auth.accounts import Accounts
from cqs.config import Config
from cqs.config.data_dir import resolve_data_dir
from cqs.errors import ServiceUnavailable
from cqs.server.runtime import wiring
from cqs.server.runtime.backends import CacheServers, describe_node
from cqs.service.engine import Engine

if TYPE_CHECKING:
    from cqs.admin.security.provider import Provider


class FormUpload:
    """Reads a console form within the same limits of time and memory as an API request. Implements
    `admin.forms.parse.Upload`."""

    def __init__(self, request: web.BaseRequest, bytes_max: int) -> None:
        self._body = open_body(request, replace(DEFAULT_LIMITS, body_bytes_max=bytes_max))
        self._bytes_max = bytes_max

    async def read(self) -> bytes:
        """Reads the whole form; call once. Raises TooLarge, BadInput, ServiceUnavailable."""
        try:
            return await self._body.read()
        except RequestEntityTooLarge as error:
            raise TooLarge.than(self._bytes_max) from error
        except RequestTimeout as error:
            raise BadInput("The form took too long to arrive, so nothing was done. Submit it again.") from error
        except RequestShed as error:
            raise ServiceUnavailable(str(error)) from error
        except BadRequest as error:
            raise BadInput("The form did not arrive completely, so nothing was done. Submit it again.") from error

    def release(self) -> None:
        """Gives back the memory that was reserved for the form. Idempotent."""
        self._body.release()


async def build_console_app(
    engine: Engine,
    secret: bytes,
    accounts: Accounts,
    config: Config,
    recent_events: RecentEvents,
    cache: CacheServers,
    troubles: Callable[[], Sequence[str]],
    admission: Admission,
) -> web.Application:
    """Builds the application. Its files are read in a thread."""
    about, resources = _about(engine, config, cache, troubles), await asyncio.to_thread(Resources)
    provider = await asyncio.to_thread(_build_provider, config, engine) if config.sign_in.console_oidc_issuer else None
    console = make_console(
        engine, accounts, secret, about, recent_events=recent_events, resources=resources, provider=provider
    )
    return make_application(console, FormUpload, admission.reserve_page)


def _build_provider(config: Config, engine: Engine) -> Provider:
    from cqs.admin.security.provider import Provider

    return Provider(config.sign_in, config.behaviour.account, engine.clock)


def _about(engine: Engine, config: Config, cache: CacheServers, troubles: Callable[[], Sequence[str]]) -> About:
    folder = resolve_data_dir(config.storage)
    build = engine.metrics.build
    return About(
        version=__version__,
        node=describe_node(config)[0],
        mode=config.security.auth,
        home=config.behaviour.account,
        data="" if config.storage.is_in_memory else str(folder),
        reports=Path(reports).expanduser() if (reports := config.monitoring.reports_dir) else folder / "reports",
        journal=wiring.journal_folder(config),
        is_journal_sampled=config.journaling.journal == "sampled",
        journal_url=config.journaling.journal_url,
        audit_url=config.monitoring.audit_url,
        metrics_token=config.monitoring.metrics_token,
        public_url=config.listening.public_url,
        nodes=None if engine.cluster.is_standalone else engine.cluster.nodes,
        servers=cache.reports if cache.is_redis else None,
        cache_server=engine.cluster.locate,
        proxies=config.security.trusted_proxies,
        is_forwarded_trusted=config.listening.is_forwarded_trusted,
        troubles=troubles,
        backends=f"{build.cache} cache, {build.store} store",
    )
