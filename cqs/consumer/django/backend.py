"""A backend for Django's Tasks framework, `django.tasks`.

Each Django task becomes a task of an `App` when it is defined. A worker never imports what a message names. If a caller
picks a backend with other options by `using(backend=...)`, the job goes to a second task of the app, called PATH@ALIAS.
"""

import asyncio
import dataclasses
import json
import math
import os
import socket
import string
import sys
import threading
import traceback
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from datetime import datetime, timedelta
from functools import partial
from inspect import iscoroutinefunction
from types import ModuleType
from typing import Any
from urllib.parse import quote, unquote

from asgiref.sync import async_to_sync
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.tasks import TaskContext, TaskResult, TaskResultStatus, signals, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import Task as BaseTask
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.utils import timezone
from django.utils.module_loading import import_string

from cqs.consumer.app import App
from cqs.consumer.completion import call_plainly
from cqs.consumer.definitions.handler import Handler
from cqs.consumer.execution.threads import Threads
from cqs.consumer.forks import ForkBoundary
from cqs.consumer.job import JobResult, Snooze, get_current_job
from cqs.consumer.task import Task
from cqs.model.limits import GROUP_OR_DEDUP_ID
from cqs.model.pool import PRIORITY_DEFAULT

_CHOICES = "cqs.django"
"""The name of the job's header that holds the options which the caller has changed with Django's `using`."""
_registered: dict[tuple[App, str], Task[..., object]] = {}
"""The registered tasks, by app and name. The table is global, because Django makes a backend for each thread."""
_defined: dict[tuple[App, str], Any] = {}
"""Django's tasks, by their dotted paths."""
_registering = threading.Lock()


class DjangoTask(BaseTask):
    """Extends Django's task so that a direct call is told apart from a job's run. When a job calls it as a function, it
    can't complete that job."""

    __slots__ = ()

    def call(self, /, *args: Any, **kwargs: Any) -> Any:
        return call_plainly(self.module_path, partial(super().call, *args, **kwargs))

    async def acall(self, /, *args: Any, **kwargs: Any) -> Any:
        return await call_plainly(self.module_path, partial(super().acall, *args, **kwargs))


class Backend(BaseTaskBackend):
    """Enqueues the tasks of Django's Tasks framework as jobs of an `App`. The option `app` is the dotted path of an
    `App`, `transaction` is that of `Task.with_options`, and the others are those of `App.task`. Django's queue name
    becomes the job's zone, which is its message group in the pool.

    For other options or another `pool`, add a second backend. A `soft_timeout` moves all plain tasks of its backend
    into child processes. An async task has its own thread and event loop, and async middleware does not run around it.

    A queue's name is percent-encoded, and may then have 128 characters. Priorities are mapped to ten steps. `run_after`
    must be within the pool's retention. Signals are sent for each attempt, and a job that waits for a retry is READY.
    Return values are converted as by Django's own backends, so bytes must be UTF-8.
    """

    task_class = DjangoTask
    supports_defer = supports_async_task = supports_priority = True

    @property
    def supports_get_result(self) -> bool:
        return self._load_app().hooks.results is not None

    def validate_task(self, task: Any) -> None:
        """Checks a Django task, and registers it with the app. Django's reference allows a timedelta as `run_after`,
        but its own check fails on one."""
        super().validate_task(_alter(task, run_after=None) if isinstance(task.run_after, timedelta) else task)
        self._register(task, task.module_path)

    def enqueue(self, task: Any, args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
        self.validate_task(task)
        if not GROUP_OR_DEDUP_ID.fullmatch(zone := quote(task.queue_name, safe=string.punctuation)):
            raise InvalidTask(f"queue_name is {task.queue_name!r}; expected 1 to 128 characters when percent-encoded")
        now, declared = timezone.now(), self._find_declared(task)
        if isinstance(task.run_after, timedelta):
            task = _alter(task, run_after=now + task.run_after)
        result, at = self._describe(task, args, kwargs, now), task.run_after
        sender = self._register(task, self._choose_name(declared)).with_options(
            pool=self.options.get("pool"),
            transaction=self.options.get("transaction"),
            zone=zone,
            priority=_convert_priority(task.priority),
            at=timezone.make_aware(at) if at and timezone.is_naive(at) else at,
            headers=_write_choices(task, declared),
        )
        job_id = sender.enqueue_sync(_normalize(result.args), _normalize(result.kwargs), result.enqueued_at)
        result = dataclasses.replace(result, id=job_id)
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> Any:
        """Returns a job's stored status as Django's `TaskResult`. A job that was cancelled, or whose return value could
        not be stored, has failed."""
        app = self._load_app()
        if app.hooks.results is None:
            raise NotImplementedError("results are not stored; give the App a DjangoOutbox(keep_results=...)")
        if (stored := app.get_result_sync(result_id)) is None:
            raise TaskResultDoesNotExist(result_id)
        path = stored.task.partition("@")[0]
        if (app, path) not in _defined:
            with suppress(ImportError):
                import_string(path)
        if (task := _defined.get((app, path))) is None:
            raise TaskResultDoesNotExist(f"{result_id} is a job of {stored.task}, which is no Django task")
        task = _alter(task, queue_name=unquote(stored.zone or task.queue_name), backend=self.alias)
        status, errors = _convert_status(stored)
        given = stored.arguments  # empty if the job has failed before anything else recorded it
        enqueued_at = datetime.fromisoformat(given["enqueued_at"]) if "enqueued_at" in given else timezone.now()
        result = dataclasses.replace(
            self._describe(task, given.get("args", []), given.get("kwargs", {}), enqueued_at),
            id=stored.id,
            status=status,
            started_at=_localize(stored.started_at),
            last_attempted_at=_localize(stored.attempted_at),
            finished_at=_localize(stored.finished_at),
            errors=errors,
            worker_ids=[""] * (stored.attempt - 1) + [stored.worker] if stored.started_at else [],
        )
        if status == TaskResultStatus.SUCCESSFUL:
            object.__setattr__(result, "_return_value", stored.value)
        return result

    def _load_app(self) -> App:
        path = self.options.get("app")
        if not isinstance(path, str) or not isinstance(app := import_string(path), App):
            raise ImproperlyConfigured(
                f"TASKS[{self.alias!r}]['OPTIONS']['app'] is {path!r}; expected the dotted path of a cqs.consumer.App"
            )
        return app

    def _find_declared(self, task: Any) -> Any:
        """Returns the task as it was before `using`."""
        found = getattr(sys.modules.get(task.func.__module__), task.func.__qualname__, None)
        if isinstance(found, BaseTask) and found.func is task.func:
            return found
        return _defined.get((self._load_app(), task.module_path), task)

    def _choose_name(self, declared: Any) -> str:
        """Returns the task's name for a message. It is the plain path, which older workers know too, if every worker
        runs that with this backend's options, and otherwise PATH@ALIAS."""
        if declared.backend == self.alias:
            return str(declared.module_path)
        backends = _list_backends(self._load_app())
        owners = [one for one in backends if one.alias == declared.backend] or backends
        per_job = {name: value for name, value in self.options.items() if name in ("app", "pool")}
        is_alike = all(
            _select_task_options(one.options | per_job) == _select_task_options(self.options) for one in owners
        )
        return str(declared.module_path) if is_alike else f"{declared.module_path}@{self.alias}"

    def _register(self, task: Any, name: str) -> Task[..., object]:
        app, options = self._load_app(), _select_task_options(self.options)

        def describe(args: list[Any], kwargs: dict[str, Any], enqueued_at: datetime) -> Any:
            chosen = _read_choices(self._find_declared(task), get_current_job().headers)
            return self._describe(chosen, args, kwargs, enqueued_at)

        def run(args: list[Any], kwargs: dict[str, Any], enqueued_at: datetime) -> object:
            return self._run(describe(args, kwargs, enqueued_at), BaseTask.call)

        async def run_async(args: list[Any], kwargs: dict[str, Any], enqueued_at: datetime) -> object:
            return await run_in_thread(app.handlers[name], partial(self._run, describe(args, kwargs, enqueued_at)))

        with _registering:
            if (app, name) not in _registered:
                is_async = iscoroutinefunction(task.func)
                _registered[app, name] = app.task(name=name, **options)(run_async if is_async else run)
                app.handlers[name].enters_middleware = is_async
                _defined.setdefault((app, task.module_path), task)
            return _registered[app, name]

    def _describe(self, task: Any, args: Sequence[object], kwargs: Mapping[str, object], enqueued_at: datetime) -> Any:
        return TaskResult(
            task=task,
            id="",
            status=TaskResultStatus.READY,
            enqueued_at=enqueued_at,
            started_at=None,
            last_attempted_at=None,
            finished_at=None,
            args=args,
            kwargs=kwargs,
            backend=task.backend,
            errors=[],
            worker_ids=[],
        )

    def _run(self, result: Any, call: Callable[..., object]) -> object:
        job, now = get_current_job(), timezone.now()
        workers = [""] * (job.attempt - 1) + [f"{socket.gethostname()}:{os.getpid()}"]  # Django counts attempts by them
        result = dataclasses.replace(
            result,
            id=job.id,
            status=TaskResultStatus.RUNNING,
            started_at=now,
            last_attempted_at=now,
            worker_ids=workers,
        )
        signals.task_started.send(type(self), task_result=result)
        context = [TaskContext(task_result=result)] if result.task.takes_context else []
        try:
            value = call(result.task, *context, *result.args, **result.kwargs)
        except Snooze:
            raise
        except BaseException as error:
            path = f"{type(error).__module__}.{type(error).__qualname__}"
            result.errors.append(TaskError(exception_class_path=path, traceback=traceback.format_exc()))
            self._finish(result, TaskResultStatus.FAILED, None)
            raise
        self._finish(result, TaskResultStatus.SUCCESSFUL, value)
        return _Returned(value)

    def _finish(self, result: Any, status: object, value: object) -> None:
        """Sets the result's final status, and sends the signal `task_finished`. A receiver that fails is logged; it
        does not repeat the job."""
        for name, member in (("status", status), ("finished_at", timezone.now()), ("_return_value", value)):
            object.__setattr__(result, name, member)  # frozen; the framework's own backends change it this way
        signals.task_finished.send_robust(type(self), task_result=result)


def register_all(app: App) -> None:
    """Lets a worker run each imported task for each backend of its app, since a caller may choose any by `using`."""
    modules = [one for one in list(sys.modules.values()) if type(one) is ModuleType]  # isinstance wakes lazy objects
    tasks = [one for module in modules for one in list(vars(module).values()) if issubclass(type(one), BaseTask)]
    for backend in _list_backends(app):
        for task in [*tasks, *_defined.values()]:
            backend._register(task, task.module_path)
            if backend._find_declared(task).backend != backend.alias:
                backend._register(task, f"{task.module_path}@{backend.alias}")


def _list_backends(app: App) -> list[Backend]:
    """Returns the configured backends that use this app. Imports no other app."""
    backends = []
    for alias, parameters in settings.TASKS.items():
        module, _, name = str(parameters.get("OPTIONS", {}).get("app")).rpartition(".")
        if getattr(sys.modules.get(module), name, None) is app:
            backends.append(task_backends[alias])
    return [one for one in backends if isinstance(one, Backend)]


def _alter(task: Any, **changes: object) -> Any:
    """Returns a changed copy of a Django task, as `using` does, but without validating it."""
    altered = object.__new__(type(task))
    for field in dataclasses.fields(task):
        object.__setattr__(altered, field.name, changes.get(field.name, getattr(task, field.name)))
    return altered


def _write_choices(task: Any, declared: Any) -> dict[str, str]:
    names = ("priority", "queue_name", "run_after", "backend")
    changed = {name: getattr(task, name) for name in names if getattr(task, name) != getattr(declared, name)}
    return {_CHOICES: json.dumps(changed, default=datetime.isoformat)} if changed else {}


def _read_choices(declared: Any, headers: Mapping[str, str]) -> Any:
    changed = json.loads(headers.get(_CHOICES, "{}"))
    if changed.get("run_after"):
        changed["run_after"] = datetime.fromisoformat(changed["run_after"])
    return _alter(declared, **changed) if changed else declared


def _convert_status(stored: JobResult) -> tuple[object, list[Any]]:
    """Returns a job's status and errors in Django's types. Django expects the class of an exception in each error, and
    an error for each job that has failed."""
    errors = [(one.exception or "cqs.consumer.PermanentError", one.traceback or one.reason) for one in stored.errors]
    if stored.status == "cancelled":
        errors.append(("concurrent.futures.CancelledError", "the job was cancelled"))
    unfinished = {"waiting": TaskResultStatus.READY, "running": TaskResultStatus.RUNNING}
    status = unfinished.get(stored.status, TaskResultStatus.FAILED)
    return (
        status if stored.value_json is None else TaskResultStatus.SUCCESSFUL,
        [TaskError(exception_class_path=path, traceback=text) for path, text in errors],
    )


def _localize(time: datetime | None) -> datetime | None:
    return time if time is None or settings.USE_TZ else timezone.make_naive(time)


def _convert_priority(priority: int) -> int:
    """Converts Django's priority, from 100 (first) to -100, into a pool's, from 0 (first) to 9. Only the default
    becomes the default."""
    return PRIORITY_DEFAULT + (-math.ceil(priority / 20) if priority > 0 else math.ceil(-priority / 25))


class _Returned:
    """Wraps a return value so that it is converted only when it is stored, like a model of Pydantic. An error in the
    conversion then can't fail the job."""

    def __init__(self, value: object) -> None:
        self._value = value

    def model_dump(self, mode: str) -> object:
        return _normalize(self._value)


def _normalize(value: object) -> Any:
    """Converts a value to the plain types of JSON, as Django's own backends do. Raises ValueError for bytes that are
    not UTF-8. Leaves other types that Django refuses, such as a datetime."""
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, str):
        return str.__str__(value)  # `str` leaves a SafeString as it is
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, int | float):
        return int(value) if isinstance(value, int) else float(value)
    if isinstance(value, Mapping):
        return {_normalize_key(key): _normalize(member) for key, member in value.items()}
    return [_normalize(member) for member in value] if isinstance(value, Sequence) else value


def _select_task_options(options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name not in ("app", "transaction")}


def _normalize_key(key: object) -> object:
    return json.dumps(key) if key is None or isinstance(key, bool) else _normalize(key)


async def run_in_thread(handler: Handler, run: Callable[[Callable[..., object]], object]) -> object:
    """Calls `run` within the plain middleware, with a function `call(task, *args, **kwargs)` for the Django task.
    Ends only when the thread does, also if it is cancelled.

    It runs an async task as Django's own backends do, and lets the worker cancel it:

        the worker's loop ── waits for ──► a thread: middleware, signals, queries ── waits for ──► the task's own loop
                └──────────────────────────────── passes a cancellation on ───────────────────────────────▲

    So middleware and receivers may query the database, and a task that blocks its loop stops no other job.
    """
    started: Future[asyncio.Task[Any]] = Future()
    value = None

    async def call(task: Any, /, *args: object, **kwargs: object) -> object:
        current = asyncio.current_task()
        assert current is not None
        started.set_result(current)
        awaitable: Awaitable[object] = task.func(*args, **kwargs)
        return await awaitable

    def work() -> None:
        nonlocal value
        with ExitStack() as stack:
            stack.callback(connections.close_all)
            handler.enter_plain_middleware(get_current_job(), stack)
            with ForkBoundary():
                value = run(async_to_sync(call))

    threads = Threads()
    returned = threads.start(work)
    threads.close()
    while not returned.done():
        try:
            await asyncio.shield(returned)
        except asyncio.CancelledError:
            started.add_done_callback(_cancel)
    if (error := returned.result()) is not None:
        raise error
    return value


def _cancel(started: Future[asyncio.Task[Any]]) -> None:
    with suppress(RuntimeError):  # its loop has ended
        started.result().get_loop().call_soon_threadsafe(started.result().cancel)
