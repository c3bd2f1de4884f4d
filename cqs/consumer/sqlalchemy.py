"""Jobs in SQLAlchemy's transactions, blocking or async."""

from __future__ import annotations

import asyncio
import functools
import threading
import weakref
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Any, TypeVar

import sqlalchemy as sa
from sqlalchemy.orm import Session, scoped_session
from sqlalchemy.pool import SingletonThreadPool, StaticPool

from cqs.consumer.app import App
from cqs.consumer.job import PreparedJob, get_current_job
from cqs.consumer.outbox.relay import KEEP_COMPLETED, Relay
from cqs.consumer.outbox.sender import Sender
from cqs.consumer.outbox.tables import COMPLETED, OUTBOX, Rows, Tables
from cqs.errors import ConfigError

if TYPE_CHECKING:  # it needs greenlet, which a blocking application may lack
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession, async_scoped_session

__all__ = ["SQLAlchemyOutbox", "define_tables"]
_T = TypeVar("_T")
_parse = functools.lru_cache(512)(sa.text)


def define_tables(metadata: sa.MetaData) -> tuple[sa.Table, sa.Table]:
    """Adds `cqs_outbox` and `cqs_completed`, so that Alembic and `create_all` see them. Idempotent."""
    outbox = sa.Table(
        OUTBOX,
        metadata,
        sa.Column("id", sa.Text, primary_key=True),
        sa.Column("pool", sa.Text, nullable=False),
        sa.Column("job", sa.Text, nullable=False),
        sa.Column("since_ms", sa.BigInteger, nullable=False),
        sa.Column("next_ms", sa.BigInteger, nullable=False),
        sa.Column("attempts", sa.Integer, nullable=False),
        sa.Column("error", sa.Text, nullable=False),
        sa.Index("cqs_outbox_next", "pool", "next_ms"),
        sa.Index("cqs_outbox_since", "since_ms"),
        keep_existing=True,
    )
    completed = sa.Table(
        COMPLETED,
        metadata,
        sa.Column("id", sa.Text, primary_key=True),
        sa.Column("at_ms", sa.BigInteger, nullable=False),
        sa.Index("cqs_completed_at", "at_ms"),
        keep_existing=True,
    )
    return outbox, completed


class SQLAlchemyOutbox:
    """For `App(outbox=...)`. Takes the jobs whose `transaction` is a session or connection on the database of `engine`,
    and adds its tables to `metadata`. Raises ConfigError for a database that can't be used."""

    def __init__(
        self, engine: sa.Engine | AsyncEngine, metadata: sa.MetaData, *, keep_completed: timedelta = KEEP_COMPLETED
    ) -> None:
        if isinstance(engine.pool, StaticPool | SingletonThreadPool):
            raise ConfigError("an outbox needs a connection of its own: use no StaticPool, and keep SQLite in a file")
        self._names = [engine.dialect.identifier_preparer.format_table(table) for table in define_tables(metadata)]
        self._relay = Relay(_Database(engine, self._names), keep_completed)
        self._sender = Sender(self._relay)
        self._watched: weakref.WeakSet[sa.Connection] = weakref.WeakSet()

    def install(self, app: App) -> None:
        self._relay.install(app)

    def add(self, job: PreparedJob, transaction: object | None) -> str | None:
        if transaction is None:
            return None
        connection = _get_connection(transaction)
        if connection not in self._watched:
            self._watched.add(connection)
            sa.event.listen(connection, "commit", lambda _: self._sender.wake())
        return self._open(connection).add(job)

    async def add_async(self, job: PreparedJob, transaction: object | None) -> str | None:
        return None if transaction is None else await _run_sync(transaction, functools.partial(self.add, job))

    def complete(self, transaction: Session | scoped_session[Any] | sa.Connection) -> bool:
        """Records the current job in this transaction. False: an earlier run has committed, so do nothing. Raises
        LookupError outside a job, and ValueError for a connection that commits each statement."""
        connection = _get_connection(transaction)
        if (
            connection.get_execution_options().get("isolation_level") == "AUTOCOMMIT"
            or getattr(connection.connection.dbapi_connection, "autocommit", False) is True
        ):
            raise ValueError("complete() needs a transaction, but the connection's isolation level is AUTOCOMMIT")
        return self._open(connection).complete(get_current_job().id)

    async def complete_async(self, transaction: AsyncSession | async_scoped_session[Any] | AsyncConnection) -> bool:
        """As `complete`."""
        return await _run_sync(transaction, self.complete)

    def _open(self, connection: sa.Connection) -> Tables:
        return Tables(functools.partial(_execute, connection), connection.dialect.name, *self._names)


class _Database(threading.local):
    """Async connections belong to an event loop, so each thread gets a loop, and a copy of the engine's pool."""

    remedy = "create it with Alembic or metadata.create_all()"

    def __init__(self, engine: sa.Engine | AsyncEngine, names: list[str]) -> None:
        self._engine = engine
        self._tables = Tables(self._execute, engine.dialect.name, *names)
        self._own: tuple[asyncio.Runner, AsyncEngine] | None = None

    def open(self) -> Tables:
        return self._tables

    def close(self) -> None:
        if self._own is not None:
            (runner, engine), self._own = self._own, None
            with runner:
                runner.run(engine.dispose())

    def _execute(self, statement: str, parameters: Mapping[str, object]) -> Rows:
        if isinstance(self._engine, sa.Engine):
            return _commit(self._engine, statement, parameters)
        if self._own is None:
            from sqlalchemy.ext.asyncio import create_async_engine

            copy = create_async_engine(self._engine.url, pool=self._engine.pool.recreate())
            self._own = asyncio.Runner(loop_factory=asyncio.new_event_loop), copy
        runner, engine = self._own
        return runner.run(_commit_async(engine, statement, parameters))


def _commit(engine: sa.Engine, statement: str, parameters: Mapping[str, object]) -> Rows:
    with engine.begin() as connection:
        return _execute(connection, statement, parameters)


async def _commit_async(engine: AsyncEngine, statement: str, parameters: Mapping[str, object]) -> Rows:
    async with engine.begin() as connection:
        return await connection.run_sync(_execute, statement, parameters)


def _execute(connection: sa.Connection, statement: str, parameters: Mapping[str, object]) -> Rows:
    result = connection.execute(_parse(statement), parameters)
    return result.all() if result.returns_rows else ()


def _get_connection(transaction: object) -> sa.Connection:
    if isinstance(transaction, Session | scoped_session):
        return transaction.connection()
    if isinstance(transaction, sa.Connection):
        return transaction
    raise TypeError(
        f"transaction is of type {type(transaction).__name__}; expected a Session or Connection "
        "(async ones go with `enqueue` and `complete_async`)"
    )


async def _run_sync(transaction: object, function: Callable[[Any], _T]) -> _T:
    """A blocking session blocks the loop here, as it does in its owner's other statements."""
    if not isinstance(transaction, Session | scoped_session | sa.Connection):
        from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session

        if isinstance(transaction, async_scoped_session):
            transaction = transaction()
        if isinstance(transaction, AsyncSession | AsyncConnection):
            return await transaction.run_sync(function)
    return function(transaction)
