"""Defines `App`, through which an application declares its tasks, cancels jobs and reads their results.

A task is a registered function, and a job is one call of it. A job's zone is its message group in the pool, and its
optional key prevents duplicates of its task in that zone. An outbox is a table in the application's database, where
jobs commit with the application's data before they are sent.
"""

import asyncio
import dataclasses
import inspect
import math
import os
import re
import warnings
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from typing import Any, cast

from cqs.client.options import find_endpoint
from cqs.consumer.consumer import CONCURRENCY, LEASE_S, Consumer
from cqs.consumer.definitions.handler import Handler
from cqs.consumer.definitions.hooks import Hooks, Outbox, Service
from cqs.consumer.definitions.registry import SHARED, Registry, import_all
from cqs.consumer.job import Failure, InvalidTask, Job, JobResult, PreparedJob
from cqs.consumer.keys import is_scoped_by_task, scope_job, scope_key
from cqs.consumer.periodic import Scheduler
from cqs.consumer.pools import Location, locate
from cqs.consumer.task import Task
from cqs.consumer.transport.producer import TIMEOUT_S, Action, Producer
from cqs.errors import ConfigError, CqsError
from cqs.model import ids


class App(Registry):
    """Holds an application's tasks and hooks, and connects them to the pool in which their jobs wait. `pool` is a name
    or a URL. Nothing is connected before the first use, so the endpoint and keys may come into the environment later,
    as in tests. An enqueue or a cancel fails after `enqueue_timeout` seconds. With an `outbox`, jobs can be enqueued in
    the application's transactions. Raises ConfigError if `pool` is not a valid name or URL of a standard queue.

    `name` marks the app's jobs in an outbox, so that only processes with the same name send them. Without a name, they
    are marked with the server's address."""

    def __init__(
        self,
        pool: str = "jobs",
        *,
        endpoint: str | Sequence[str] | None = None,
        enqueue_timeout: float = TIMEOUT_S,
        outbox: Outbox | None = None,
        name: str | None = None,
    ) -> None:
        endpoint = _join(endpoint)
        locate(pool, endpoint)
        if not 0 < enqueue_timeout < math.inf:
            raise ValueError(f"enqueue_timeout is {enqueue_timeout!r}; expected more than 0 seconds")
        if name is not None and not (isinstance(name, str) and re.fullmatch(r"[A-Za-z0-9_.-]{1,80}", name)):
            raise ValueError(f"name is {name!r}; expected 1 to 80 letters, digits, dots, hyphens or underscores")
        self.name = name
        self._pool = pool
        self._producer = Producer(endpoint, enqueue_timeout)
        self._handlers: dict[str, Handler] = {}
        self._schedulers: dict[str, Scheduler] = {}
        self.handlers: Mapping[str, Handler] = self._handlers
        self.hooks = Hooks(outbox=outbox)
        if outbox is not None:
            outbox.install(self)

    def discover(self, *modules: str) -> None:
        """Imports these modules, and all those below them, and takes the tasks that they declare with
        `shared_task`. Raises what an import raises, or ValueError for a task that another app has taken.

        It passes over inner folders without `__init__.py`, and tasks that a module only imports from elsewhere.
        """
        if not modules or not all(isinstance(module, str) for module in modules):
            raise ValueError(f"discover got {modules!r}; expected names of modules or packages, such as 'shop.tasks'")
        for module in modules:
            SHARED.hand_over(module, self._add)
            import_all(module)

    def _add(self, handler: Handler) -> None:
        if handler.producer not in (None, self._producer):
            raise InvalidTask(f"task {handler.name} belongs to another App, which has discovered it first")
        if self._handlers.setdefault(handler.name, handler) is not handler:
            raise InvalidTask(f"there are two tasks called {handler.name}; give one another with name=")
        handler.pool, handler.hooks, handler.producer = handler.pool or self._pool, self.hooks, self._producer
        if handler.schedule is not None:
            scheduler = Scheduler(self._handlers, self._producer, handler.pool)
            self.add_service(self._schedulers.setdefault(handler.pool, scheduler))

    def on_start[Hook: Callable[[], object]](self, hook: Hook) -> Hook:
        """Registers a function, plain or async, that each worker process calls before its first job."""
        self.hooks.on_start.append(hook)
        return hook

    def on_stop[Hook: Callable[[], object]](self, hook: Hook) -> Hook:
        """Registers a function, plain or async, that each worker process calls after its last job."""
        self.hooks.on_stop.append(hook)
        return hook

    def on_failure[FailureHook: Callable[[Job, Failure], object]](self, hook: FailureHook) -> FailureHook:
        """Registers a function, plain or async, that gets each `Job` that fails for good, and its `Failure`. It is
        called at least once, before the job becomes a dead letter, and has ten seconds.

        A hook that raises or takes longer is logged and not repeated. No hook runs for a job that the server removes,
        as when the pool's retention ends.
        """
        try:
            inspect.signature(hook).bind(None, None)
        except TypeError as error:
            raise TypeError(f"the hook {hook!r} must take a job and a failure") from error
        self.hooks.on_failure.append(hook)
        return hook

    def around_enqueue[AroundEnqueue: Callable[[PreparedJob], Iterator[None]]](
        self, middleware: AroundEnqueue
    ) -> AroundEnqueue:
        """Registers a generator that gets each job before it is sent, may change it, and yields once for the send.

        The first to be registered is the outermost, as with `around_run`. It is not called for periodic jobs.
        """
        if not inspect.isgeneratorfunction(inspect.unwrap(middleware)):
            raise TypeError(f"middleware {middleware!r} must be a plain function that yields once")
        self.hooks.around_enqueue.append(contextmanager(middleware))
        return middleware

    def around_run[AroundRun: Callable[[Job], Iterator[None] | AsyncIterator[None]]](
        self, middleware: AroundRun
    ) -> AroundRun:
        """Registers a generator that gets each job and yields once, for the call of its handler. It runs in the
        handler's thread and context; an async one runs around async handlers only."""
        function: Any = middleware
        if inspect.isasyncgenfunction(inspect.unwrap(function)):
            self.hooks.around_run.append(asynccontextmanager(function))
        elif inspect.isgeneratorfunction(inspect.unwrap(function)):
            self.hooks.around_run.append(contextmanager(function))
        else:
            raise TypeError(f"middleware {middleware!r} must yield once")
        return middleware

    def add_service(self, service: Service) -> None:
        """Makes each worker run this service in a background thread. Adding the same service again does nothing."""
        if service not in self.hooks.services:
            self.hooks.services.append(service)

    @property
    def endpoint(self) -> str | None:
        """The server of the pools that are given by name, or None for the default one."""
        return self._producer.endpoint or find_endpoint(os.environ)

    def use_endpoint(self, endpoint: str | Sequence[str]) -> None:
        """Sets the server on which the app looks for the pools that are given by name."""
        self._producer.endpoint = _join(endpoint)

    async def send(self, jobs: Sequence[PreparedJob], timeout: float | None = None) -> list[str | CqsError]:  # noqa: ASYNC109
        """Sends jobs in batches, bypassing middleware and outbox, and returns the id or the failure of each job.
        `timeout` applies to each call. A pool that does not answer is not called again for the remaining batches."""
        return await self._producer.send_all(self._scope_keys(jobs), timeout)

    def send_sync(self, jobs: Sequence[PreparedJob], timeout: float | None = None) -> list[str | CqsError]:
        """Sends jobs as `send` does, for code without an event loop."""
        return self._producer.send_all_sync(self._scope_keys(jobs), timeout)

    def _scope_keys(self, jobs: Sequence[PreparedJob]) -> list[PreparedJob]:
        return [scope_job(job, self._handlers.get(job.task)) for job in jobs]

    async def cancel(
        self,
        id: str | None = None,
        *,
        key: str | None = None,
        zone: str | None = None,
        pool: str | None = None,
        task: Task[..., Any] | str | None = None,
    ) -> str:
        """Removes a job that waits, given by its id, or by its task, key and zone. Returns "cancelled", "not_found",
        or "in_flight" if a worker has it and goes on. If the job came through the outbox, or has been copied into a new
        message, the server searches the pool for it, or only `zone` if that is given. The result "unknown" then means
        that the pool was too deep, and the job may still run. Raises NotAPool, CallFailed, or the error of the outbox's
        database.

        `task` is the job's task or its name, and also gives its pool. A key needs it, since tasks may use one key for
        different jobs. Without it, the call raises ValueError, unless some tasks have `key_scope="zone"`: it then looks
        among their keys, and warns if it finds no job.

        Pass `pool` if the job is not in the app's pool. A committed job that is still in the outbox is found only by
        its id.
        """
        if self._may_be_in_outbox(id) or self.hooks.results:
            return await asyncio.to_thread(self.cancel_sync, id, key=key, zone=zone, pool=pool, task=task)
        scope, zone, pool = self._resolve_task(task, key, zone, pool)
        outcome = await self._producer.call(pool, _build_cancel(id, key, scope, zone))
        if outcome == "not_found" and task is None:
            self._warn_of_task_keys(key)
        return outcome

    def cancel_sync(
        self,
        id: str | None = None,
        *,
        key: str | None = None,
        zone: str | None = None,
        pool: str | None = None,
        task: Task[..., Any] | str | None = None,
    ) -> str:
        """Removes a waiting job as `cancel` does, for code without an event loop."""
        scope, zone, pool = self._resolve_task(task, key, zone, pool)
        action = _build_cancel(id, key, scope, zone)

        def cancel_in_pool(known: str | None) -> str:
            return self._producer.call_sync(known or pool, action)

        results = self.hooks.results
        if id is not None and self._may_be_in_outbox(id):
            if results:
                results.add_unsent(id)
            outcome = cast("str", cast("Any", self.hooks.outbox).cancel(id, cancel_in_pool))
        else:
            outcome = cancel_in_pool(None)
        if results and outcome == "cancelled":
            results.record_cancelled(id, pool, zone, key, scope)
        if outcome == "not_found" and task is None:
            self._warn_of_task_keys(key)
        return outcome

    def _resolve_task(
        self, task: Task[..., Any] | str | None, key: str | None, zone: str | None, pool: str | None
    ) -> tuple[str | None, str | None, str]:
        """Returns the name that scopes the key, if any, and the zone and pool with which the task would enqueue. Raises
        ValueError for an unknown task, and for a key that needs one."""
        if task is None:
            if key is not None and self._handlers and all(map(is_scoped_by_task, self._handlers.values())):
                raise ValueError(f"each task has its own keys; say whose key {key!r} is with task=")
            return None, zone, pool or self._pool
        if isinstance(task, Task):
            zone, pool, task = zone or task._zone, pool or task._pool, task.name
        if (handler := self._handlers.get(task)) is None:
            raise ValueError(f"this App has no task called {task}")
        return task if is_scoped_by_task(handler) else None, zone, pool or handler.pool

    def _warn_of_task_keys(self, key: str | None) -> None:
        names = [name for name, handler in self._handlers.items() if is_scoped_by_task(handler)]
        if key is not None and names:
            text = f"cancel found no job, but did not search the keys of {', '.join(names)}; say which with task="
            warnings.warn(text, stacklevel=3)

    def _may_be_in_outbox(self, id: str | None) -> bool:
        """Returns whether to ask the outbox for the job. A job whose id is a message id never was in an outbox, and a
        custom outbox need not have `cancel`."""
        return isinstance(id, str) and ids.parse(id) is None and hasattr(self.hooks.outbox, "cancel")

    async def get_result(self, id: str) -> JobResult | None:
        """Returns the job's status and result, or None if the id is unknown or the result has expired. Raises
        ConfigError unless the outbox has `keep_results` and its table, TimeoutError after 15 seconds, or the errors of
        the database.

        A periodic job, or one from another program, has no status until it starts, and one that an operator deletes
        stays "waiting". If a worker dies just after a task has returned, the result is that of the second run, even if
        that does nothing because `complete` returns False.

        Results cost three writes for each job, and up to four connections in each process. A job waits up to a second
        for a write, which never fails it or counts towards its timeouts. Failed writes are retried from memory for a
        day, up to 128 MiB, and in a stopping worker for the rest of the grace period. Those that are given up are
        logged as `status_not_stored`. After such an outage, `errors` may lack the attempts of other workers.
        """
        return await asyncio.to_thread(self.get_result_sync, id)

    def get_result_sync(self, id: str) -> JobResult | None:
        """Returns a job's status and result as `get_result` does, for code without an event loop."""
        if self.hooks.results is None:
            raise ConfigError("this App keeps no results; give it an outbox with keep_results=timedelta(...)")
        return self.hooks.results.get(str(id))

    def build_consumer(
        self,
        *,
        pools: Sequence[str] = (),
        endpoint: str | Sequence[str] | None = None,
        concurrency: int = CONCURRENCY,
        lease: int = LEASE_S,
    ) -> Consumer:
        """Builds the consumer that runs this app's jobs, as `cqs work` does. Without `pools`, it serves the app's pool
        and those of its tasks.

        A consumer in your own program has no helper processes. It can't extend leases while C code holds the
        interpreter's lock, and raises soft timeouts in threads. If its event loop is stuck, it lets its leases expire
        and stops, but does not end the process.
        """
        return Consumer(self._handlers, self._locate(pools, _join(endpoint)), concurrency, lease, self.hooks)

    def _locate(self, pools: Sequence[str], endpoint: str | None = None) -> list[Location]:
        pools = pools or [self._pool, *(handler.pool for handler in self._handlers.values())]
        return list(dict.fromkeys(locate(pool, endpoint or self._producer.endpoint) for pool in pools))

    async def run_until_idle(self, *, pools: Sequence[str] = (), concurrency: int = CONCURRENCY) -> Counter[str]:
        """Runs jobs until none is running or ready, for tests. It waits for jobs that a rate or a concurrency limit
        holds back. Jobs that are paused or not yet due stay in the pool. Returns how often each outcome occurred, such
        as {"completed": 3, "retried": 1}. Raises NotAPool or CallFailed."""
        if self.hooks.outbox is None:
            return await _run_until_idle(self.build_consumer(pools=pools, concurrency=concurrency))
        # The pool can be idle while jobs that jobs have committed are in the outbox. A new consumer sends those first.
        hooks, locations = dataclasses.replace(self.hooks, on_start=[], on_stop=[]), self._locate(pools)
        total: Counter[str] = Counter()
        await self.hooks.start()
        try:
            while outcomes := await _run_until_idle(Consumer(self._handlers, locations, concurrency, LEASE_S, hooks)):
                total += outcomes
        finally:
            await self.hooks.stop()
        return total


async def _run_until_idle(consumer: Consumer) -> Counter[str]:
    await consumer.run(until_idle=True)
    return consumer.metrics.count_outcomes()


def _join(endpoint: str | Sequence[str] | None) -> str | None:
    return endpoint if endpoint is None or isinstance(endpoint, str) else ",".join(endpoint)


def _build_cancel(id: str | None, key: str | None, scope: str | None, zone: str | None) -> Action[str]:
    """Returns the call that cancels a job. A task's key is also looked for unscoped, as other senders may store it."""
    if (id is None) == (key is None):
        raise ValueError("give either the job's id or its key")
    if key is None:
        return lambda client, url: client.cancel_message(url, message_id=id, message_group_id=zone, search=True)
    if scope is None:
        return lambda client, url: client.cancel_message(url, key=str(key), message_group_id=zone)
    return lambda client, url: client.cancel_message(
        url, key=scope_key(scope, str(key)), message_group_id=zone, plain_key=str(key), task=scope
    )
