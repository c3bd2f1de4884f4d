"""Connections to PostgreSQL's primary, which reconnect whenever they are lost, and a small pool of them.

No statement is ever cancelled. The driver's cancellation can hang, and PostgreSQL answers a commit that is cancelled
while it waits for its replica with success and a warning. So a call runs to its end even if its caller leaves, a
deadline closes the socket, and a warning makes the outcome unknown.

A role or a database can change any setting of a session. Those that decide on durability, warnings, locks and plans are
set by the functions themselves. The isolation and the timeouts apply before a function begins, so they are set here;
behind a pooler, where they can't be, they are checked.
"""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, NamedTuple, cast

import asyncpg

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.postgres import errors
from cqs.store.postgres.url import PORT, Database, Host
from cqs.util.aio import gather_all
from cqs.util.resolver import RESOLVER, connect_first

CALL_S = 10.0
SCAN_S = 3_600.0
"""The deadline of a scan. It is long because a scan passes over every deleted row that has not been vacuumed. If one
scan were given up, the next would be too."""
VERSION_MIN = 14
Rows = Sequence[Any]

_ARRAY_TYPES = "SELECT NULL::bigint[], NULL::bytea[], NULL::boolean[]"
_FACTS = """SELECT pg_backend_pid(), current_setting('transaction_read_only') = 'on',
    current_setting('default_transaction_isolation'), current_setting('server_encoding')"""
_LIFT_TIMEOUTS = """SELECT set_config(name, '0', false) FROM unnest(
    '{statement_timeout,transaction_timeout,idle_session_timeout,idle_in_transaction_session_timeout}'::text[]
) AS name WHERE current_setting(name, true) <> '0'"""
_JIT_OFF_FOR_CALL = "WHERE (SELECT set_config('jit', 'off', true)) IS NOT NULL"
"""Runs before the function. With an inherited planner setting, compiling a heartbeat can take longer than a lease."""
_FIND_TIMEOUT = """SELECT min(name) FROM unnest('{statement_timeout,transaction_timeout}'::text[]) AS name
    WHERE current_setting(name, true)::interval BETWEEN '1ms' AND '59s'"""
_NOTIFY = "DO $$ BEGIN PERFORM set_config('client_min_messages', 'notice', true); RAISE NOTICE 'cqs'; END $$"


class ReadOnly(StoreUnavailable):
    """Raised when the host is a replica, or does not take writes for another reason."""


class Session(NamedTuple):
    """Describes the database session behind a connection. `is_direct` says that no pooler shares the session. A pooler
    is recognized by announcing a process id of its own. `trouble` names an inherited setting that can't be changed, in
    a sentence."""

    is_direct: bool
    trouble: str = ""


async def connect(database: Database, host: Host) -> tuple[asyncpg.Connection, Session]:
    """Opens a connection to a host that can keep the tables. Raises StoreUnavailable."""
    driver = None
    try:
        driver = await open_driver(database, host)
        deadline = asyncio.get_running_loop().call_later(database.connect_s, driver.terminate)
        try:
            return driver, await _check_host(driver, host)
        finally:
            deadline.cancel()
    except BaseException as error:
        if driver is not None:
            driver.terminate()
        if isinstance(error, errors.DRIVER_ERRORS):
            text, stale = f"PostgreSQL at {host}: {errors.describe(error)}", RESOLVER.explain_stale(host.tcp_name)
            raise StoreUnavailable(f"{text} {stale}." if stale else text) from error
        raise


async def _check_host(driver: asyncpg.Connection, host: Host) -> Session:
    pid, is_read_only, isolation, encoding = await driver.fetchrow(_FACTS)
    is_direct, major = bool(pid == driver.get_server_pid()), driver.get_server_version().major
    if is_read_only:
        raise ReadOnly(f"PostgreSQL at {host} is read-only: list the primary too, or promote a replica.")
    if major < VERSION_MIN:
        raise StoreUnavailable(f"PostgreSQL at {host} has version {major}, and {VERSION_MIN} or newer is needed.")
    if encoding not in ("UTF8", "SQL_ASCII"):
        raise StoreUnavailable(f"PostgreSQL at {host}: the database has the encoding {encoding}; create one with UTF8.")
    if isolation != "read committed":
        change = "SET default_transaction_isolation = 'read committed'"
        if not is_direct:
            raise StoreUnavailable(f"PostgreSQL at {host} isolates as {isolation}: ALTER ROLE ... {change}.")
        await driver.execute(change)
    if not is_direct:
        return Session(False, await _check_pooler(driver, host))
    await driver.execute(f"SET jit = off; {_LIFT_TIMEOUTS}")
    await driver.fetch(_ARRAY_TYPES)  # What can fail should fail here, where a rehearsal sees it.
    return Session(True)


async def _check_pooler(driver: asyncpg.Connection, host: Host) -> str:
    """Checks that the pooler passes warnings on. Returns the session's trouble."""
    notices: list[object] = []
    driver.add_log_listener(note := lambda _, message: notices.append(message))
    await driver.execute(_NOTIFY)
    # The driver looks up a type at its first use, and turns JIT off for that. Outside a transaction, a pooler may
    # run the look-up in another session, where compiling it takes seconds.
    async with driver.transaction():
        await driver.fetch(_ARRAY_TYPES)
    driver.remove_log_listener(note)
    if not notices:
        raise StoreUnavailable(
            f"The pooler at {host} drops PostgreSQL's warnings, which alone tell that a commit was not replicated."
        )
    name = await driver.fetchval(_FIND_TIMEOUT)
    advice = f"A takeover can fail on large tables: ALTER ROLE ... SET {name} = 0."
    return f"Behind a pooler, the database's {name} can't be lifted. {advice}" if name else ""


class Connection:
    """Runs statements on the primary, and finds it again when the connection is lost. Belongs to one event loop. Calls
    take turns. They raise StoreUnavailable, and writes also OutcomeUnknown."""

    def __init__(self, database: Database, on_lost: Callable[[str], None] = lambda reason: None) -> None:
        """`on_lost` is told when an open connection has ended, and when none can be made."""
        self._database, self._on_lost = database, on_lost
        self._driver: asyncpg.Connection | None = None
        self._statements: dict[str, Any] | None = None
        """The prepared statements by their SQL. It is None if a pooler shares the session, since none can be prepared
        then."""
        self._lock = asyncio.Lock()
        self._tasks: set[asyncio.Task[Rows | Exception]] = set()
        self._warning = ""
        self._is_closed = False
        self.host = database.hosts[0]
        self.trouble = ""
        """A sentence about a harmful setting that the last session could not change, or ""."""

    @property
    def is_open(self) -> bool:
        return self._driver is not None and not self._driver.is_closed()

    async def open(self) -> None:
        """Connects now rather than at the next call."""
        if not self.is_open:
            await self.query("SELECT")

    async def call(self, function: str, *values: object, is_write: bool = False, timeout_s: float = CALL_S) -> Rows:
        """Runs a function of the schema."""
        return await self._shield(lambda driver: self._fetch(driver, function, values), is_write, timeout_s)

    async def write(self, function: str, *values: object, timeout_s: float) -> Rows:
        """Runs a function that writes, for a connection's only caller, who is never cancelled. While connected it needs
        no task, which would cost three iterations of a busy event loop."""
        if self._driver is None or self._driver.is_closed():  # Only a task lets `close` break off the connecting.
            return await self.call(function, *values, is_write=True, timeout_s=timeout_s)
        result = await self._run(lambda driver: self._fetch(driver, function, values), True, timeout_s)
        if isinstance(result, Exception):
            raise result
        return result

    async def query(self, sql: str, *values: object) -> Rows:
        """Runs a statement that only reads."""
        return await self._shield(lambda driver: driver.fetch(sql, *values), False, CALL_S)

    async def run_script(self, sql: str) -> None:
        """Runs statements as one transaction."""
        await self._shield(lambda driver: driver.execute(sql), True, CALL_S)

    async def close(self) -> None:
        """Breaks off the calls under way. Idempotent."""
        self._is_closed = True
        if self._driver is not None:
            self._driver.terminate()
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def _shield(self, run: Callable[[Any], Awaitable[Rows]], is_write: bool, timeout_s: float) -> Rows:
        task = asyncio.create_task(self._run(run, is_write, timeout_s))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        await asyncio.wait((task,))
        if task.cancelled():
            raise (OutcomeUnknown if is_write else StoreUnavailable)("The connection to PostgreSQL was closed.")
        if isinstance(result := task.result(), Exception):
            raise result
        return result

    async def _run(self, run: Callable[[Any], Awaitable[Rows]], is_write: bool, timeout_s: float) -> Rows | Exception:
        async with self._lock:
            try:
                driver = await self._reach()
            except StoreUnavailable as error:
                return error
            loop, self._warning = asyncio.get_running_loop(), ""
            deadline = loop.call_later(timeout_s, driver.terminate)
            try:
                rows = await run(driver)
            except errors.DRIVER_ERRORS as error:
                is_late = driver.is_closed() and loop.time() >= deadline.when() - 0.01
                failure = errors.translate(TimeoutError() if is_late else error, self.host, is_write=is_write)
                failure.__cause__ = error
                if type(failure) in (StoreUnavailable, OutcomeUnknown):  # The host may no longer be the primary.
                    driver.terminate()
                return failure
            finally:
                deadline.cancel()
            if self._warning and is_write:
                return OutcomeUnknown(f"PostgreSQL at {self.host}: {self._warning}. {errors.WAITING}")
            return rows

    async def _reach(self) -> asyncpg.Connection:
        if self._is_closed:
            raise StoreUnavailable("The connection to PostgreSQL was closed.")
        if self._driver is not None and not self._driver.is_closed():
            return self._driver
        hosts, problems = self._database.hosts, []
        for host in list(hosts):
            try:
                self._driver, (is_direct, self.trouble) = await connect(self._database, host)
            except StoreUnavailable as error:
                problems.append(str(error))
                continue
            hosts.sort(key=host.__ne__)
            self.host, self._statements = host, {} if is_direct else None
            self._driver.add_log_listener(self._note_warning)
            self._driver.add_termination_listener(self._note_end)
            return self._driver
        self._on_lost(" ".join(problems))
        raise StoreUnavailable(" ".join(problems))

    def _note_end(self, driver: object) -> None:
        if driver is self._driver and not self._is_closed:
            self._on_lost(f"PostgreSQL at {self.host}: a connection was lost.")

    def _note_warning(self, driver: object, message: asyncpg.PostgresLogMessage) -> None:
        """Records a warning that a commit was not replicated. It is recognized by its source file, since its text may
        be translated."""
        if getattr(message, "server_source_filename", "") == "syncrep.c" and message.severity_en == "WARNING":
            self._warning = message.message

    async def _fetch(self, driver: asyncpg.Connection, function: str, values: Sequence[object]) -> Rows:
        marks = ", ".join(f"${number + 1}" for number in range(len(values)))
        sql = f'SELECT * FROM "{self._database.schema}".{function}({marks})'
        if self._statements is None:
            return cast(Rows, await driver.fetch(f"{sql} {_JIT_OFF_FOR_CALL}", *values))
        if sql not in self._statements:
            self._statements[sql] = await driver.prepare(sql)
        return cast(Rows, await self._statements[sql].fetch(*values))


class Pool:
    """Spreads the calls that need no order over several connections. While another connection works, a lost one stays
    unused until `open` restores it."""

    def __init__(self, connections: Sequence[Connection]) -> None:
        self._all = connections
        self._scanning = asyncio.Semaphore(len(connections) - 1)
        self._lost: list[Connection] = []
        self._free: asyncio.Queue[Connection] = asyncio.Queue()
        for connection in self._all:
            self._free.put_nowait(connection)

    @property
    def is_open(self) -> bool:
        return any(one.is_open and one not in self._lost for one in self._all)

    async def open(self) -> None:
        """Makes all connections. Raises StoreUnavailable if any can't be made."""
        try:
            await gather_all(*(one.open() for one in self._all))
        finally:
            while self._lost:
                self._free.put_nowait(self._lost.pop())

    async def call(self, function: str, *values: object, is_write: bool = False, timeout_s: float = CALL_S) -> Rows:
        """Runs a function of the schema on the next free connection."""
        connection = await self._take()
        try:
            return await connection.call(function, *values, is_write=is_write, timeout_s=timeout_s)
        finally:
            self._free.put_nowait(connection)

    async def query(self, sql: str, *values: object) -> Rows:
        """Runs a statement that only reads, on the next free connection."""
        connection = await self._take()
        try:
            return await connection.query(sql, *values)
        finally:
            self._free.put_nowait(connection)

    async def _take(self) -> Connection:
        while not (connection := await self._free.get()).is_open and self.is_open:
            self._lost.append(connection)
        return connection

    async def scan(self, function: str, *values: object, is_write: bool = False) -> Rows:
        """Runs a function that may take very long. Scans always leave one connection to other calls, even if their
        callers are cancelled."""
        await self._scanning.acquire()
        task = asyncio.ensure_future(self.call(function, *values, is_write=is_write, timeout_s=SCAN_S))
        task.add_done_callback(self._end_scan)
        return await asyncio.shield(task)

    def _end_scan(self, task: asyncio.Future[Rows]) -> None:
        self._scanning.release()
        if not task.cancelled():
            task.exception()  # Its caller may have left.

    async def close(self) -> None:
        for connection in self._all:
            await connection.close()


class _DirectedLoop:
    """Acts as the running loop, but connects to these addresses. It stands in for libpq's `hostaddr`: the driver still
    has the host's name, for TLS, Kerberos and ~/.pgpass."""

    def __init__(self, addresses: Sequence[str]) -> None:
        self._loop = asyncio.get_running_loop()
        self.create_connection = partial(connect_first, addresses)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)


class Driver(asyncpg.Connection):  # type: ignore[misc]
    """Extends asyncpg's connection with access to its socket. The driver shows its socket only to the constructor of
    its `connection_class`."""

    def __init__(self, protocol: object, transport: asyncio.Transport, _: object, *others: Any, **named: Any) -> None:
        super().__init__(protocol, transport, asyncio.get_running_loop(), *others, **named)  # No _DirectedLoop.
        self.socket: socket.socket | None = transport.get_extra_info("socket")


async def open_driver(database: Database, host: Host) -> Driver:
    """Connects to one host, and sets the socket's options. Takes `connect_s` at most, once it has the address and the
    password. Raises the driver's errors, Unresolved, and StoreUnavailable if the password's file or command fails.

    It adds what asyncpg lacks: our own name resolution, passwords that change, and TCP keepalives.
    """
    RESOLVER.keep(one.tcp_name for one in database.hosts if one.tcp_name)
    loop = _DirectedLoop(await RESOLVER.resolve(host.tcp_name)) if host.tcp_name else None
    arguments = database.arguments
    if (source := database.password_source) is not None:
        port = host.port or int(os.environ.get("PGPORT") or PORT)  # As the driver chooses it.
        try:
            arguments = arguments | {"password": await source.read(host.name or "localhost", port)}
        except StoreUnavailable as error:
            raise StoreUnavailable(f"PostgreSQL at {host}: {error}") from None
    driver: Driver = await asyncpg.connect(
        host=host.name,
        port=host.port,
        loop=loop,
        timeout=database.connect_s,
        statement_cache_size=0,
        connection_class=Driver,
        **arguments,
    )
    try:
        if driver.socket is None:
            raise ConnectionError("it closed the connection")
        for option in database.socket_options if driver.socket.family != socket.AF_UNIX else ():
            driver.socket.setsockopt(*option)
    except BaseException:
        driver.terminate()
        raise
    return driver
