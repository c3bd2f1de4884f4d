"""Builds the web applications that are served beside the API, by path prefix: metrics, the console, and the certificate
of topics."""

from collections.abc import Callable, Sequence

from aiohttp import web

from cqs.admin.render.links import PREFIX
from cqs.admin.state.recent_events import RecentEvents
from cqs.api.admission import Admission
from cqs.api.http.certificate_page import build_certificate_apps
from cqs.api.http.metrics_page import build_metrics_apps
from cqs.api.http.site import Mounts
from cqs.auth.accounts import Accounts
from cqs.config import Config
from cqs.server.runtime import wiring
from cqs.server.runtime.backends import CacheServers
from cqs.service.engine import Engine


def build_metrics_mounts(engine: Engine, config: Config) -> dict[str, web.Application]:
    if not config.monitoring.is_metrics:
        return {}
    return build_metrics_apps(engine, wiring.build_origins(config), wiring.find_operators(config))


async def build_mounts(
    engine: Engine,
    secret: bytes,
    accounts: Accounts,
    config: Config,
    console_listeners: list[RecentEvents],
    cache: CacheServers,
    troubles: Callable[[], Sequence[str]] = tuple,
    admission: Admission | None = None,
) -> Mounts:
    """Builds the applications that the settings enable. `secret` is the store's; `troubles` returns the server's
    current problems, as sentences."""
    mounts = build_metrics_mounts(engine, config)
    mounts |= build_certificate_apps(engine.signing_keys, engine.tuning.certificate_base_url)
    if console_listeners:
        from cqs.server.runtime.console_mount import build_console_app

        mounts[PREFIX] = await build_console_app(
            engine, secret, accounts, config, console_listeners[0], cache, troubles, admission or Admission()
        )
    return mounts
