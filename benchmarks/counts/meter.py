"""Counts what the nodes of this process exchange with Cassandra and Redis.

               requests                       rows                                    bytes
    Cassandra  frames sent, pings included    returned, and one a statement written   both ways
    Redis      commands and scripts sent      elements of replies, and notifications  both ways

What a server does within a request, such as passing over tombstones or running the commands of a script, is not seen.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from typing import Any, NamedTuple
from unittest.mock import patch

from cqs.cache.redis import scripts
from cqs.cache.redis.call_counter import add_counter
from cqs.cache.redis.connection import Connection
from cqs.store.cassandra import statements
from cqs.store.cassandra.driver.reactor import LoopConnection
from cqs.store.cassandra.driver.session import Session

CASSANDRA, REDIS = STORES = "Cassandra", "Redis"
REQUESTS, ROWS, BYTES = UNITS = "requests", "rows", "bytes"
NODE: ContextVar[str] = ContextVar("node", default="")
"""The node to which the connections belong that are opened in this context."""
_STATEMENT: ContextVar[str] = ContextVar("statement", default="driver")
_OPTIONS = 5
_STATEMENTS = {one: name for name, one in vars(statements).items() if isinstance(one, statements.Statement)}
_SCRIPTS = {add_counter(scripts.load(name)).sha: name for name in scripts.NAMES}
_Call = Callable[..., Any]


class Key(NamedTuple):
    """`name`: of the statement, script or command."""

    node: str
    store: str
    unit: str
    name: str


class Meter:
    """`counts` only grows."""

    def __init__(self) -> None:
        self.counts: Counter[Key] = Counter()
        self._nodes: dict[object, str] = {}
        self._streams: dict[tuple[LoopConnection, int], str] = {}

    @contextmanager
    def attached(self) -> Iterator[None]:
        """Counts on the connections that are opened meanwhile."""
        wrappers: list[tuple[type, str, _Call]] = [
            (Session, "connect", self._connect),
            (Session, "read", self._read),
            (Session, "pages", self._read_pages),
            (Session, "write", self._write),
            (Session, "start_write", self._start_write),
            (Session, "decide", self._write),
            (LoopConnection, "push", self._push),
            (LoopConnection, "process_msg", self._take_frame),
            (Connection, "start", self._start),
            (Connection, "call", self._send),
            (Connection, "_is_published", self._hear),
        ]
        with ExitStack() as stack:
            for owner, name, wrapper in wrappers:
                stack.enter_context(patch.object(owner, name, _wrap(getattr(owner, name), wrapper)))
            yield

    def _add(self, link: object, store: str, name: str, **counts: int) -> None:
        for unit, count in counts.items():
            self.counts[Key(self._nodes.get(link, ""), store, unit, name)] += count

    async def _connect(self, call: _Call, session: Session) -> None:
        await call(session)
        self._nodes[session] = self._nodes[session._reactor] = NODE.get()

    async def _read(self, call: _Call, session: Session, statement: Any, *rest: Any, **named: Any) -> Any:
        _STATEMENT.set(name := _STATEMENTS[statement])
        rows = await call(session, statement, *rest, **named)
        self._add(session, CASSANDRA, name, rows=len(rows))
        return rows

    async def _read_pages(self, call: _Call, session: Session, statement: Any, *rest: Any, **named: Any) -> Any:
        _STATEMENT.set(name := _STATEMENTS[statement])
        async for rows in call(session, statement, *rest, **named):
            self._add(session, CASSANDRA, name, rows=len(rows))
            yield rows
            _STATEMENT.set(name)

    async def _write(self, call: _Call, session: Session, writes: Sequence[Any], *rest: Any, **named: Any) -> Any:
        return await self._start_write(call, session, writes, *rest, **named)

    def _start_write(self, call: _Call, session: Session, writes: Sequence[Any], *rest: Any, **named: Any) -> Any:
        _STATEMENT.set(name := _STATEMENTS[writes[0].statement])
        self._add(session, CASSANDRA, name, rows=len(writes))
        return call(session, writes, *rest, **named)

    def _push(self, call: _Call, link: LoopConnection, frame: bytes) -> None:
        name = self._streams[link, int.from_bytes(frame[2:4])] = "ping" if frame[4] == _OPTIONS else _STATEMENT.get()
        self._add(type(link), CASSANDRA, name, requests=1, bytes=len(frame))
        call(link, frame)

    def _take_frame(self, call: _Call, link: LoopConnection, header: Any, body: bytes) -> None:
        self._add(type(link), CASSANDRA, self._streams.pop((link, header.stream), "driver"), bytes=header.end_pos)
        call(link, header, body)

    def _start(self, call: _Call, link: Connection) -> Any:
        self._nodes[link] = NODE.get()
        return call(link)

    def _send(self, call: _Call, link: Connection, *command: Any, **named: Any) -> Any:
        reply, name = call(link, *command, **named), _name_command(command)

        def count_reply(done: asyncio.Future[object]) -> None:
            if not done.cancelled() and done.exception() is None:
                result = done.result()
                self._add(link, REDIS, name, rows=len(result) if isinstance(result, list) else 1, bytes=_weigh(result))

        self._add(link, REDIS, name, requests=1, bytes=len(link._out[-1]))
        reply.add_done_callback(count_reply)
        return reply

    def _hear(self, call: _Call, link: Connection, push: object) -> Any:
        if is_news := call(link, push):
            self._add(link, REDIS, "notification", rows=1, bytes=_weigh(push))
        return is_news


def _wrap(call: _Call, wrapper: _Call) -> _Call:
    return lambda *given, **named: wrapper(call, *given, **named)


def _name_command(command: Sequence[Any]) -> str:
    return _SCRIPTS.get(command[1], "script") if command[0] == b"EVALSHA" else str(command[0].decode())


def _weigh(reply: object) -> int:
    """Its bytes in Redis's protocol."""
    if isinstance(reply, list):
        return len(str(len(reply))) + 3 + sum(map(_weigh, reply))
    return len(str(len(reply))) + 5 + len(reply) if isinstance(reply, bytes) else len(str(reply)) + 3
