"""The process of a `cqs.testing.Server`: `python -m cqs.testing.serving SOCKET`.

A reset stops the server and builds a new one on the same listening sockets, so that no state can survive it, and a
client that connects meanwhile waits in the backlog.
"""

from __future__ import annotations

import asyncio
import contextlib
import difflib
import json
import socket
import sys
from collections.abc import Mapping, Sequence
from typing import Any

import uvloop

from cqs.clock import SystemClock
from cqs.config import Config, Loaded, load
from cqs.config.settings import settings
from cqs.errors import ConfigError, CqsError
from cqs.runtime import logs, open_files
from cqs.runtime.banner import Banner
from cqs.runtime.signals import Shutdown
from cqs.runtime.sockets import open_sockets
from cqs.runtime.tls import load_certificate
from cqs.server import serve
from cqs.service import revisibility
from cqs.service.engine import Engine
from cqs.sharding.shard import shard_of

_FIXED: dict[str, object] = {"in_memory": True, "data_dir": None, "redis": [], "cassandra": [], "workers": 1}
"""Other backends would keep their contents through a reset, and have clocks of their own."""
_DEFAULTS = {"host": "127.0.0.1", "port": 0, "public_url": "", "console": False, "stop_timeout": "250ms"}
"""These take precedence over a file, which may be written for a deployment. A reset would build the console again,
and wait up to `stop_timeout` for a connection without a request."""


class _ShiftedClock(SystemClock):
    """The machine's clock, ahead by `shift_ms`."""

    shift_ms = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.shift_ms

    def monotonic_s(self) -> float:
        return super().monotonic_s() + self.shift_ms / 1_000


class _Parent:
    """The link to the `Server`, which describes the protocol."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._number = 0

    async def read(self) -> tuple[str, Any]:
        """The next command and its argument; "stop" once the parent is gone."""
        with contextlib.suppress(ConnectionError):
            if line := await self._reader.readline():
                self._number, command, argument = json.loads(line)
                return command, argument
        return "stop", None

    def answer(self, result: object = None, error: str = "") -> None:
        self._writer.write(json.dumps([self._number, error, result]).encode() + b"\n")


async def _main(link: socket.socket) -> None:
    reader, writer = await asyncio.open_connection(sock=link, limit=sys.maxsize)
    parent = _Parent(reader, writer)
    try:
        command, keywords = await parent.read()
        if command == "start":
            await _serve_until_stopped(parent, _load(keywords))
    except CqsError as error:
        parent.answer(str(error), type(error).__name__)
    finally:
        writer.close()
        with contextlib.suppress(ConnectionError):
            await writer.wait_closed()


def _load(keywords: Mapping[str, Any]) -> Loaded[Config]:
    """Raises ConfigError."""
    given = {name: value for name, value in keywords.items() if value is not None}
    file = given.pop("config", None)
    known = [one.name for one in settings()] + [f"{one.name}_file" for one in settings() if one.kind.is_secret]
    for name, value in given.items():
        if name not in known:
            hint = "".join(f" did you mean {one}?" for one in difflib.get_close_matches(name, known, n=1))
            raise ConfigError(f"{name}: no such setting;{hint} `cqs config` lists all")
        if value != _FIXED.get(name, value):
            raise ConfigError(f"{name}: a test server is one process in memory; for other backends, run `cqs serve`")
    return load(_DEFAULTS | given | _FIXED, {}, file)


async def _serve_until_stopped(parent: _Parent, loaded: Loaded[Config]) -> None:
    config = loaded.config
    logs.set_up(config.logging.log_level, config.logging.log_format)
    open_files.raise_limit()
    sockets = open_sockets(config.listening, is_checked=config.security.auth != "open")
    try:
        while await _serve_until_reset(parent, loaded, sockets):
            pass
    finally:
        for opened in sockets:
            opened.close()


async def _serve_until_reset(parent: _Parent, loaded: Loaded[Config], sockets: Sequence[socket.socket]) -> bool:
    """Runs a new server, and answers the command that asked for it. True if it ended for a reset."""
    clock, stop = _ShiftedClock(), Shutdown()
    started: asyncio.Future[tuple[Engine, Banner]] = asyncio.Future()

    async def obey() -> bool:
        try:
            engine, banner = await started
            parent.answer(_build_environ(banner))
            while True:
                command, seconds = await parent.read()
                if command != "advance":
                    return command == "reset"
                clock.shift_ms += round(seconds * 1_000)
                await _catch_up(engine)
                parent.answer()
        finally:
            stop.requested.set()

    certificate = load_certificate(loaded.config.listening)
    obeying = asyncio.create_task(obey())
    with contextlib.ExitStack() as stack:
        stack.callback(obeying.cancel)
        copies = [stack.enter_context(one.dup()) for one in sockets]  # a server closes those that it was given
        await serve(loaded, copies, certificate, clock, stop, lambda *parts: started.set_result(parts))
        return obeying.done() and obeying.result()


async def _catch_up(engine: Engine) -> None:
    """Does now what timers would do later. Waiting receives sleep by the event loop's clock, so all are woken to read
    the engine's."""
    for queue in engine.registry.list_shards():
        while await revisibility.reveal(engine, shard_of(queue)):
            pass
    await engine.coherence.expiry.check()
    await engine.coherence.expiry.remove_pending()
    waiters = engine.waiters
    for uid in waiters.queues():
        waiters.wake_all(uid)
    while not waiters.is_idle():  # noqa: ASYNC110 (in memory, a look takes a few turns of the loop)
        await asyncio.sleep(0)


def _build_environ(banner: Banner) -> dict[str, str]:
    environ = {
        "AWS_ENDPOINT_URL_SQS": banner.endpoint,
        "AWS_ENDPOINT_URL_SNS": banner.endpoint,
        "AWS_REGION": banner.region,
        "AWS_DEFAULT_REGION": banner.region,
    }
    if banner.auth == "open":
        environ["AWS_ACCESS_KEY_ID"], environ["AWS_SECRET_ACCESS_KEY"] = banner.key
    return environ


if __name__ == "__main__":
    uvloop.run(_main(socket.socket(fileno=int(sys.argv[1]))))
