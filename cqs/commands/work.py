"""`cqs work`: runs the jobs of an app until SIGTERM or Ctrl-C."""

from __future__ import annotations

import importlib
import logging
import math
import os
import signal
import sys
import time
from collections.abc import Sequence

import click
import prometheus_client
import structlog

from cqs.client.options import ZERO_HOP_VARIABLE
from cqs.commands.parameters import Seconds
from cqs.consumer import App
from cqs.consumer.consumer import CONCURRENCY, GRACE_S, LEASE_S, Consumer, new_event_loop
from cqs.errors import CannotStart, ConfigError
from cqs.limits import VISIBILITY_S_MAX
from cqs.runtime.signals import SAME_SIGNAL_S, stop_signals

_log = structlog.get_logger("cqs.consumer")


@click.command(context_settings={"show_default": True})
@click.argument("target", metavar="MODULE[:APP]")
@click.option("-c", "--concurrency", type=click.IntRange(min=1), default=CONCURRENCY, help="Jobs that run at once.")
@click.option("--pool", "pools", multiple=True, metavar="NAME|URL", help="Instead of the app's pools; may be repeated.")
@click.option("--endpoint", metavar="URL", help="The server of pools that are given by name.")
@click.option(
    "--lease",
    type=Seconds(click.IntRange(1, VISIBILITY_S_MAX)),
    default=LEASE_S,
    help="How soon the jobs of a worker that died run again.",
)
@click.option(
    "--grace", type=Seconds(click.IntRange(min=0)), default=GRACE_S, help="How long jobs may go on after SIGTERM."
)
@click.option("--until-idle", is_flag=True, help="Exit when no job is running or ready.")
@click.option("--no-zero-hop", is_flag=True, help="Call only the endpoint, not the nodes of its cluster.")
@click.option("--metrics-port", type=click.IntRange(0, 65_535), help="Serve Prometheus metrics on this port.")
@click.option("--metrics-host", default="127.0.0.1", help="And on this address.")
def command(
    target: str,
    concurrency: int,
    pools: Sequence[str],
    endpoint: str | None,
    lease: int,
    grace: int,
    until_idle: bool,
    no_zero_hop: bool,
    metrics_port: int | None,
    metrics_host: str,
) -> None:
    """Run the jobs of a cqs.consumer.App, such as myapp:app, imported from the current directory.

    On SIGTERM or Ctrl-C the worker fetches no more, gives back the jobs that have not started, lets the others finish
    within the grace period, and exits with 0; a second signal ends it at once.
    """
    _set_up_log()
    if no_zero_hop:
        os.environ[ZERO_HOP_VARIABLE] = "false"  # Also for the clients with which jobs enqueue others.
    app = _import_app(target)
    if endpoint:
        app.use_endpoint(endpoint)
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    try:
        consumer = app.build_consumer(pools=pools, endpoint=endpoint, concurrency=concurrency, lease=lease)
    except TypeError as error:
        raise ConfigError(str(error)) from error
    if metrics_port is not None:
        try:
            server, _ = prometheus_client.start_http_server(metrics_port, metrics_host, consumer.metrics.registry)
        except OSError as error:
            raise CannotStart(f"can't serve metrics on {metrics_host}:{metrics_port}: {error.strerror}") from error
        _log.info("serving_metrics", host=metrics_host, port=server.server_port)
    _stop_on_signals(consumer, grace)
    _log.info("worker_started", pid=os.getpid(), concurrency=concurrency)
    loop = new_event_loop()  # never closed: that would wait for handlers that ignore their cancellation
    loop.run_until_complete(consumer.run(until_idle=until_idle))
    _log.info("worker_stopped", **consumer.metrics.count_outcomes())


def _stop_on_signals(consumer: Consumer, grace_s: int) -> None:
    """As the server's `Shutdown`, but not through the event loop, which a handler may be blocking."""
    first_s = math.inf

    def on_signal(number: int, _frame: object) -> None:
        nonlocal first_s
        first_s = min(first_s, time.monotonic())
        if time.monotonic() - first_s > SAME_SIGNAL_S:
            os._exit(128 + number)
        consumer.stop(grace_s)

    for number in stop_signals():
        signal.signal(number, on_signal)


def _import_app(target: str) -> App:
    """An error inside the module keeps its traceback."""
    name, _, attribute = target.partition(":")
    if not all(part.isidentifier() for part in name.split(".")) or name.endswith(".py"):
        raise ConfigError(f"{target!r} can't be used; expected a module and its App, such as myapp.jobs:app")
    sys.path.insert(0, os.getcwd())
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        raise ConfigError(f"there is no module {name} in the current directory or among the installed ones") from error
    app = getattr(module, attribute or "app", None)
    if not isinstance(app, App):
        raise ConfigError(f"the module {name} has no cqs.consumer.App called {attribute or 'app'}")
    return app


def _set_up_log() -> None:
    """Text on a terminal, else JSON lines. Unlike the server's log, it shows exceptions whole: they are the
    application's own. The application may configure structlog otherwise when it is imported."""
    as_text = structlog.dev.ConsoleRenderer(
        colors="NO_COLOR" not in os.environ, exception_formatter=structlog.dev.plain_traceback
    )
    as_json: list[structlog.typing.Processor] = [
        structlog.processors.format_exc_info,
        structlog.processors.JSONRenderer(),
    ]
    structlog.configure(
        processors=[
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso"),
            *([as_text] if sys.stderr.isatty() else as_json),
        ],
        logger_factory=structlog.WriteLoggerFactory(sys.stderr),
    )
