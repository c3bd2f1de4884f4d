"""`cqs work`: runs the jobs of an app until SIGTERM or Ctrl-C."""

import asyncio
import atexit
import faulthandler
import math
import os
import queue
import sys
import threading
import time
from collections.abc import Sequence

import click
import prometheus_client
import structlog
from click.core import ParameterSource

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.parameters import Seconds
from cqs.client.options import ZERO_HOP_VARIABLE, Settings
from cqs.consumer.consumer import CONCURRENCY, GRACE_S, LEASE_S, Consumer
from cqs.consumer.execution.isolation import IsolatingRunner
from cqs.consumer.execution.processes import Options, Processes
from cqs.consumer.execution.threads import Executor
from cqs.consumer.log import log_failure
from cqs.consumer.transport.keeper import Keeper
from cqs.consumer.worker import lifetime
from cqs.consumer.worker.loading import load_app, log_passed_over
from cqs.errors import CannotStart, ConfigError
from cqs.model.limits import VISIBILITY_S_MAX
from cqs.server.runtime.signals import SAME_SIGNAL_S, stop_signals

OVERTIME_S_MAX = 8
"""How long a stopping worker may take beyond its grace period, to report the last outcomes and run the stop hooks."""
_log = structlog.get_logger("cqs.consumer")


@click.command(context_settings={"show_default": True})
@click.argument("target", metavar="MODULE[:APP]")
@click.option(
    "-c",
    "--concurrency",
    type=click.IntRange(min=1),
    default=CONCURRENCY,
    help="Number of jobs that run at the same time.",
)
@click.option(
    "--processes",
    type=click.IntRange(min=1),
    help="Run jobs in this many child processes. Each process runs one job at a time.",
)
@click.option("--max-jobs", type=click.IntRange(min=1), help="Replace a child process after this many jobs.")
@click.option(
    "--max-memory",
    type=click.IntRange(min=1),
    metavar="MIB",
    help="Replace a child process that uses more than this many MiB of memory after a job.",
)
@click.option(
    "--pool",
    "pools",
    multiple=True,
    metavar="NAME|URL",
    help="Pool to work on instead of the app's pools; may be repeated.",
)
@click.option(
    "--endpoint",
    metavar="URL",
    help="URL of the server for pools that are given by name. For a pair, give both as URL,URL.",
)
@click.option(
    "--lease",
    type=Seconds(click.IntRange(1, VISIBILITY_S_MAX)),
    default=LEASE_S,
    help="How soon jobs run again if their worker dies.",
)
@click.option(
    "--grace",
    type=Seconds(click.IntRange(min=0)),
    default=GRACE_S,
    help="How long running jobs may continue after SIGTERM.",
)
@click.option(
    "--until-idle", is_flag=True, help="Exit when no job is running or ready. Jobs that a limit holds back are ready."
)
@click.option(
    "--no-zero-hop",
    is_flag=True,
    help="Send all calls to the endpoint, instead of directly to the nodes of its cluster.",
)
@click.option("--report", is_flag=True, help="Show this worker and its running jobs in `cqs workers` and the console.")
@click.option("--metrics-port", type=click.IntRange(0, 65_535), help="Serve Prometheus metrics on this port.")
@click.option("--metrics-host", default="127.0.0.1", help="Address on which to serve the metrics.")
def command(
    target: str,
    concurrency: int,
    processes: int | None,
    max_jobs: int | None,
    max_memory: int | None,
    pools: Sequence[str],
    endpoint: str | None,
    lease: int,
    grace: int,
    until_idle: bool,
    no_zero_hop: bool,
    report: bool,
    metrics_port: int | None,
    metrics_host: str,
) -> None:
    """Run the jobs of a cqs.consumer.App, such as myapp:app, which is imported from the current directory.

    On SIGTERM or Ctrl-C, the worker stops fetching jobs and gives back the jobs that have not started. Running jobs may
    finish within the grace period, and the worker then exits with 0. A second signal ends the worker at once.
    """
    if processes is None and (max_jobs or max_memory):
        raise click.UsageError("--max-jobs and --max-memory need --processes")
    if processes and click.get_current_context().get_parameter_source("concurrency") is not ParameterSource.DEFAULT:
        raise click.UsageError("give either --concurrency or --processes: a child process runs one job at a time")
    if metrics_port is None:
        warn_of_no_effect("without --metrics-port", "metrics_host")
    concurrency, directory = processes or concurrency, os.getcwd()
    if no_zero_hop:
        os.environ[ZERO_HOP_VARIABLE] = "false"  # Also for the clients with which jobs enqueue others.
    keeper = None if processes else Keeper(concurrency)
    if keeper:
        atexit.register(keeper.stop)  # runs after the application's functions
    began_s = time.monotonic()
    app = load_app(target, endpoint)
    try:
        consumer = app.build_consumer(pools=pools, endpoint=endpoint, concurrency=concurrency, lease=lease)
    except TypeError as error:
        raise ConfigError(str(error)) from error
    consumer.is_reporting = report
    if processes:
        limits = max_jobs or math.inf, (max_memory or math.inf) * 2**20
        consumer.runner = Processes(Options(directory, target, endpoint, processes, *limits))
    elif any(handler.is_interrupted_anywhere for handler in app.handlers.values()):
        children = Processes(Options(directory, target, endpoint, 1, math.inf, math.inf, count_max=concurrency))
        consumer.runner = IsolatingRunner(app.hooks, children, began_s)
    log = _log.bind(
        server=", ".join(dict.fromkeys(Settings(one.endpoint, {}).join_endpoints() for one in consumer.locations)),
        pools=[one.name for one in consumer.locations],
        tasks=sorted(app.handlers),
        periodic=sorted(name for name, handler in app.handlers.items() if handler.schedule),
    )
    log_passed_over()
    if metrics_port is not None:
        try:
            server, _ = prometheus_client.start_http_server(metrics_port, metrics_host, consumer.metrics.registry)
        except OSError as error:
            raise CannotStart(f"can't serve metrics on {metrics_host}:{metrics_port}: {error.strerror}") from error
        log.info("serving_metrics", host=metrics_host, port=server.server_port)
    if keeper:
        keeper.start(consumer.locations, lease)
        consumer.keeper = keeper
    worker = _Worker(consumer, grace, directory)
    log = log.bind(pid=os.getpid(), concurrency=concurrency, processes=processes or 0)
    log.info("worker_starting")
    consumer.on_started = lambda: log.info("worker_started")
    worker.run(until_idle)


class _Worker:
    """Stops the consumer at a signal, and starts the command anew if it is stuck. Signals are handled outside the event
    loop, which a handler may be blocking."""

    def __init__(self, consumer: Consumer, grace_s: int, directory: str) -> None:
        self._consumer = consumer
        self._grace_s = grace_s
        self._directory = directory
        self._signalled_s = math.inf
        self._is_stuck = False
        self._stopping: queue.SimpleQueue[None] = queue.SimpleQueue()  # unlike an Event, safe in a signal handler
        consumer.on_stuck, consumer.on_blocked = self._on_stuck, self._on_blocked
        lifetime.handle_signals(stop_signals(), self._on_signal)
        threading.Thread(target=self._stop_in_time, name="cqs-stop", daemon=True).start()
        faulthandler.enable(2)

    def run(self, until_idle: bool) -> None:
        async def consume() -> None:
            asyncio.get_running_loop().set_default_executor(Executor(self._on_stuck))
            await self._consumer.run(until_idle=until_idle)

        try:
            lifetime.run_to_end(consume())
        except BaseException as error:
            lifetime.limit_exit(2 if isinstance(error, ConfigError) else 1)
            raise
        _log.info("worker_stopped", **self._consumer.metrics.count_outcomes())
        self._restart_if_stuck()
        lifetime.limit_exit(0)

    def _on_signal(self, number: int, _frame: object) -> None:
        self._signalled_s = min(self._signalled_s, time.monotonic())
        if time.monotonic() - self._signalled_s > SAME_SIGNAL_S:
            lifetime.kill_children()
            os._exit(128 + number)
        self._stop()

    def _on_stuck(self) -> None:
        if not self._is_stuck:
            self._is_stuck = True
            log_failure("worker_stuck", reason="interrupted handlers do not return, so the worker starts anew")
            self._stop()

    def _on_blocked(self) -> None:
        """Ends the process when its event loop is stuck. Its jobs are not given back, so that one which does this to
        every worker ends as a dead letter."""
        lifetime.call_later(1, lambda: os._exit(1))  # the log may be what the loop waits for
        faulthandler.dump_traceback(2)
        log_failure("worker_stuck", reason="its event loop does not turn, so the worker exits; its stacks are above")
        lifetime.exit_now(1)

    def _stop(self) -> None:
        self._consumer.stop(self._grace_s)
        self._stopping.put(None)

    def _stop_in_time(self) -> None:
        self._stopping.get()
        time.sleep(self._grace_s + OVERTIME_S_MAX)
        _log.warning("worker_stop_forced", reason="a handler blocks the event loop, or a hook does not return")
        self._restart_if_stuck()
        lifetime.exit_now(0)

    def _restart_if_stuck(self) -> None:
        if self._is_stuck and self._signalled_s == math.inf:
            lifetime.kill_children()
            if self._consumer.keeper:
                self._consumer.keeper.stop()
            lifetime.flush_output()
            os.chdir(self._directory)
            os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
