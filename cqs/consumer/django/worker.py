"""Does for a worker and its jobs what Django does for a web server and its requests."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

import django
from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.apps import apps
from django.conf import settings
from django.db import close_old_connections, connections, reset_queries
from django.utils.module_loading import autodiscover_modules

from cqs.consumer.app import App
from cqs.consumer.job import Job


def set_up() -> None:
    """Loads the settings and the installed apps, unless that is done."""
    if not apps.ready:
        django.setup()


def install(app: App) -> None:
    """Prepares the app for running jobs. If the Tasks framework uses CQS, that includes importing the `tasks` module of
    each installed app. Idempotent."""
    manage_connections(app)
    if any("app" in backend.get("OPTIONS", {}) for backend in getattr(settings, "TASKS", {}).values()):
        autodiscover_modules("tasks")


def manage_connections(app: App) -> None:
    """Gives each job, and all its middleware, database connections that work. Idempotent."""
    if _renew_connections not in app.hooks.around_run:
        app.hooks.around_run[:0] = [_renew_connections, _use_own_thread]


@contextmanager
def _renew_connections(_job: Job) -> Iterator[None]:
    """A kept connection is tried first: if the database has dropped it, that must not cost the job an attempt."""
    reset_queries()
    for connection in connections.all(initialized_only=True):
        if connection.connection is not None and not connection.is_usable():
            connection.close()
    try:
        yield
    finally:
        close_old_connections()


@asynccontextmanager
async def _use_own_thread(_job: Job) -> AsyncIterator[None]:
    """Otherwise the queries of all async jobs would wait for one thread, and share its connection."""
    async with ThreadSensitiveContext():
        try:
            yield
        finally:
            await sync_to_async(connections.close_all)()
