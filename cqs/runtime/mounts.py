"""What is served beside the API, by path prefix: metrics, the console, and the certificate of topics."""

from __future__ import annotations

import asyncio
import platform
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from aiohttp import web

from cqs import __version__
from cqs.admin.app import make_application
from cqs.admin.console import About, Resources, make_console
from cqs.admin.forms.message import FORM_BYTES_MAX as FORM_BYTES_MAX
from cqs.admin.forms.parse import BadInput, TooLarge
from cqs.admin.render.links import PREFIX
from cqs.admin.state.recent_events import RecentEvents
from cqs.api.admission import Admission
from cqs.api.errors import BadRequest, RequestEntityTooLarge, RequestShed, RequestTimeout
from cqs.api.http.body import open_body
from cqs.api.http.certificate_page import build_certificate_apps
from cqs.api.http.limits import DEFAULT_LIMITS
from cqs.api.http.metrics_page import build_metrics_apps
from cqs.api.http.site import Mounts
from cqs.auth.accounts import Accounts
from cqs.config import Config
from cqs.config.data_dir import resolve_data_dir
from cqs.errors import ServiceUnavailable
from cqs.runtime import wiring
from cqs.runtime.backends import CacheServers
from cqs.service.engine import Engine


class FormUpload:
    """A console form that is being received, read like an API request. Implements `admin.forms.parse.Upload`."""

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
        """Idempotent."""
        self._body.release()


def build_metrics_mounts(engine: Engine, config: Config) -> dict[str, web.Application]:
    wanted = config.monitoring
    return build_metrics_apps(engine, wiring.build_origins(config), wanted.metrics_token) if wanted.is_metrics else {}


async def build_mounts(
    engine: Engine,
    secret: bytes,
    accounts: Accounts,
    config: Config,
    lately: list[RecentEvents],
    cache: CacheServers,
    troubles: Callable[[], Sequence[str]] = tuple,
    admission: Admission | None = None,
) -> Mounts:
    """The applications that the settings enable; `troubles`: what the server does without, as sentences.
    `secret` is the store's."""
    mounts = build_metrics_mounts(engine, config)
    mounts |= build_certificate_apps(engine.signing_keys, engine.tuning.certificate_base_url)
    if lately:
        about, resources = _about(engine, config, cache, troubles), await asyncio.to_thread(Resources)
        console = make_console(engine, accounts, secret, about, recent_events=lately[0], resources=resources)
        mounts[PREFIX] = make_application(console, FormUpload, (admission or Admission()).reserve_page)
    return mounts


def _about(engine: Engine, config: Config, cache: CacheServers, troubles: Callable[[], Sequence[str]]) -> About:
    folder = resolve_data_dir(config.storage)
    build = engine.metrics.build
    return About(
        version=__version__,
        node=platform.node(),
        mode=config.security.auth,
        home=config.behaviour.account,
        data="" if config.storage.is_in_memory else str(folder),
        reports=Path(reports).expanduser() if (reports := config.monitoring.reports_dir) else folder / "reports",
        journal=wiring.journal_folder(config),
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
