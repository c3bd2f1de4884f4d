"""What is served beside the API, by path prefix: metrics, the console, and the certificate of topics."""

from __future__ import annotations

import platform
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from aiohttp import web

from cqs import __version__
from cqs.admin.app import make_application
from cqs.admin.console import About, make_console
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
from cqs.auth.accounts import Accounts
from cqs.clock import Clock
from cqs.config import Config
from cqs.config.data_dir import resolve_data_dir
from cqs.errors import ServiceUnavailable
from cqs.node import statistics
from cqs.runtime import wiring
from cqs.runtime.backends import CacheServers
from cqs.runtime.banner import Banner
from cqs.runtime.sockets import is_local, local_url
from cqs.service.engine import Engine
from cqs.store.interface import Store

Mounts = Mapping[str, web.Application]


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


def build_console_listeners(config: Config, clock: Clock) -> list[RecentEvents]:
    """The event listener that feeds the console's recent history; none without a console."""
    return [RecentEvents(clock)] if config.monitoring.is_console else []


def console_url(config: Config, endpoint: str) -> str:
    """The console's URL for a server at this endpoint; "" if it is off."""
    return endpoint + PREFIX if config.monitoring.is_console else ""


def build_banner(engine: Engine, config: Config, location: str, port: int) -> Banner:
    """The startup facts of a server on this port."""
    endpoint = local_url(config.listening, port)
    # A certificate has the public name, but rarely the local address.
    public_url = config.listening.public_url.rstrip("/") if endpoint.startswith("https:") else ""
    return Banner(
        endpoint=endpoint,
        data=location,
        auth=config.security.auth,
        region=config.behaviour.region,
        account=config.behaviour.account,
        queue_count=statistics.compute_totals(engine).queues,
        console=console_url(config, public_url or endpoint),
        is_local=is_local(config.listening),
        public_url=public_url,
    )


def build_metrics_mounts(engine: Engine, config: Config) -> dict[str, web.Application]:
    wanted = config.monitoring
    return build_metrics_apps(engine, wiring.build_origins(config), wanted.metrics_token) if wanted.is_metrics else {}


async def build_mounts(
    engine: Engine,
    store: Store,
    accounts: Accounts,
    config: Config,
    lately: list[RecentEvents],
    cache: CacheServers,
    troubles: Callable[[], Sequence[str]] = tuple,
    admission: Admission | None = None,
) -> Mounts:
    """The applications that the settings enable; `troubles`: what the server does without, as sentences. Raises
    StoreUnavailable."""
    mounts = build_metrics_mounts(engine, config)
    mounts |= build_certificate_apps(engine.signing_keys, engine.tuning.certificate_base_url)
    if lately:
        console = make_console(
            engine, accounts, await store.secret(), _about(engine, config, cache, troubles), recent_events=lately[0]
        )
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
