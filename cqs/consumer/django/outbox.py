"""Jobs in Django's transactions."""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from asgiref.sync import sync_to_async
from django.db import DEFAULT_DB_ALIAS, Error, connections
from django.db.transaction import TransactionManagementError

from cqs.consumer.app import App
from cqs.consumer.django.worker import manage_connections
from cqs.consumer.job import PreparedJob, get_current_job
from cqs.consumer.outbox.relay import KEEP_COMPLETED, Relay
from cqs.consumer.outbox.sender import Sender
from cqs.consumer.outbox.tables import Rows, Tables


class DjangoOutbox:
    """For `App(outbox=...)`. Takes the jobs that are enqueued in a transaction of the database `using`, and with
    `transaction=True` also those outside one."""

    def __init__(self, using: str = DEFAULT_DB_ALIAS, *, keep_completed: timedelta = KEEP_COMPLETED) -> None:
        self._using = using
        self._relay = Relay(_Database(using), keep_completed)
        self._sender = Sender(self._relay)

    def install(self, app: App) -> None:
        self._relay.install(app)
        manage_connections(app, may_keep=False)

    def add(self, job: PreparedJob, transaction: object | None) -> str | None:
        if transaction is not None and transaction is not True:
            raise TypeError(f"transaction is {transaction!r}; with Django, expected True or False")
        connection = connections[self._using]
        if transaction is None and not _is_in_transaction(connection):
            return None
        job_id = _open(connection).add(job)
        # Django announces no manual commit. In a database in memory, a second connection makes the first one fail.
        is_manual = _is_in_transaction(connection) and not connection.in_atomic_block
        if not is_manual and not (connection.vendor == "sqlite" and connection.is_in_memory_db()):
            connection.on_commit(self._sender.wake)
        return job_id

    async def add_async(self, job: PreparedJob, transaction: object | None) -> str | None:
        return await sync_to_async(self.add)(job, transaction)

    def complete(self) -> bool:
        """Records the current job in the current transaction. False: an earlier run has committed, so do nothing.
        Raises LookupError outside a job, and TransactionManagementError outside a transaction."""
        connection = connections[self._using]
        if not _is_in_transaction(connection):
            raise TransactionManagementError(f"call complete() inside transaction.atomic(using={self._using!r})")
        return _open(connection).complete(get_current_job().id)


class _Database:
    remedy = 'add "cqs.consumer.django" to INSTALLED_APPS, and run `manage.py migrate`'

    def __init__(self, using: str) -> None:
        self._using = using

    def open(self) -> Tables:
        return Tables(self._execute, connections[self._using].vendor)

    def close(self) -> None:
        connections[self._using].close()

    def _execute(self, statement: str, parameters: Mapping[str, object]) -> Rows:
        connection = connections[self._using]
        try:
            if not connection.get_autocommit():
                connection.set_autocommit(True)
            return _execute(connection, statement, parameters)
        except Error:
            connection.close()
            raise
        finally:
            connection.queries_log.clear()


def _is_in_transaction(connection: Any) -> bool:
    """Does not connect."""
    is_open = connection.connection is not None
    commits_each = connection.get_autocommit() if is_open else connection.settings_dict["AUTOCOMMIT"]
    return connection.in_atomic_block or not commits_each


def _open(connection: Any) -> Tables:
    return Tables(functools.partial(_execute, connection), connection.vendor)


def _execute(connection: Any, statement: str, parameters: Mapping[str, object]) -> Rows:
    with connection.cursor() as cursor:
        cursor.execute(re.sub(r":(\w+)", r"%(\1)s", statement), parameters or None)
        return cursor.fetchall() if cursor.description else ()
