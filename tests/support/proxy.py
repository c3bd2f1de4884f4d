"""A proxy in front of Redis, a database or a node, which fails where the test says.

client ──► proxy ──► server

cut, mend            bytes in both directions are held back, as if packets were lost
hold, release        only answers are held back
disconnect           all connections are closed
lose_request         the next request never arrives, and its connection is closed
lose_answer          the same for the next answer: its request took effect
doomed               the same for the answer to the next request that contains these bytes
drop_share           the same for any chunk of bytes in either direction, with this probability
answer_delay_s       each chunk of answers is held back for this long
bytes_per_s          requests and answers share a slow link
"""

import asyncio
import contextlib
import random
import ssl
from dataclasses import dataclass
from typing import Self

_CHUNK = 1 << 16
_SLACK_S = 0.02


@dataclass(frozen=True)
class End:
    """A Unix socket, or a TCP host and port."""

    path: str = ""
    host: str = ""
    port: int = 0

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self.path:
            return await asyncio.open_unix_connection(self.path)
        return await asyncio.open_connection(self.host, self.port)


class Proxy:
    """Listens at `near` (port 0: any free port) and forwards to `far`, from `start` to `stop` or in `async with`."""

    def __init__(
        self,
        near: End,
        far: End,
        rng: random.Random | None = None,
        tls: ssl.SSLContext | None = None,
        bytes_per_s: float = 0,
    ) -> None:
        self.near = near
        self.drop_share = self.answer_delay_s = 0.0
        self.doomed = b""
        self.dropped = self.requests = 0
        """Chunks that were lost, and chunks that came from clients."""
        self.bytes = self.response_bytes = 0
        """In both directions, and of answers alone."""
        self._far, self._rng, self._tls, self._bytes_per_s = far, rng or random.Random(0), tls, bytes_per_s
        self._free_s = 0.0
        self._server: asyncio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._writers: set[asyncio.StreamWriter] = set()
        self._is_losing = {"request": False, "answer": False}
        self._is_open = {"request": asyncio.Event(), "answer": asyncio.Event()}
        self.mend()

    @classmethod
    def before(cls, path: str, tls: ssl.SSLContext | None = None, bytes_per_s: float = 0) -> Self:
        """For a server on a Unix socket. It listens on a socket beside that or, with `tls`, on 127.0.0.1."""
        near = End(host="127.0.0.1") if tls else End(path=f"{path}.proxy")
        return cls(near, End(path=path), tls=tls, bytes_per_s=bytes_per_s)

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    async def start(self) -> None:
        if self.near.path:
            self._server = await asyncio.start_unix_server(self._serve, self.near.path, ssl=self._tls)
        else:
            self._server = await asyncio.start_server(self._serve, self.near.host, self.near.port, ssl=self._tls)
            self.near = End(host=self.near.host, port=self._server.sockets[0].getsockname()[1])

    async def stop(self) -> None:
        """Stops listening and closes all connections. Idempotent."""
        if self._server is not None:
            self._server.close()
            self._server = None
        self.disconnect()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def cut(self) -> None:
        """From now on nothing gets through; connections stay open."""
        for is_open in self._is_open.values():
            is_open.clear()

    def mend(self) -> None:
        for is_open in self._is_open.values():
            is_open.set()

    def hold(self) -> None:
        self._is_open["answer"].clear()

    def release(self) -> None:
        self._is_open["answer"].set()

    def disconnect(self) -> None:
        for writer in self._writers:
            writer.transport.abort()
        for task in self._tasks:
            task.cancel()

    def lose_request(self) -> None:
        self._is_losing["request"] = True

    def lose_answer(self) -> None:
        self._is_losing["answer"] = True

    def lead_to(self, far: End) -> None:
        """From now on another server is reached by this address. Closes the connections to the one before."""
        self._far = far
        self.disconnect()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError, asyncio.CancelledError):
            self._writers.add(writer)
            stack.callback(self._writers.discard, writer)
            stack.callback(writer.transport.abort)
            if self._server is None:
                return
            far_reader, far_writer = await self._far.connect()
            stack.callback(far_writer.transport.abort)
            is_doomed = asyncio.Event()
            pumps = [
                asyncio.ensure_future(self._pump("request", reader, far_writer, is_doomed)),
                asyncio.ensure_future(self._pump("answer", far_reader, writer, is_doomed)),
            ]
            try:
                await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for pump in pumps:
                    pump.cancel()
                await asyncio.gather(*pumps, return_exceptions=True)

    async def _pump(
        self, kind: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_doomed: asyncio.Event
    ) -> None:
        while chunk := await reader.read(_CHUNK):
            await self._wait_for_turn(len(chunk))
            if kind == "answer" and self.answer_delay_s:
                await asyncio.sleep(self.answer_delay_s)
            await self._is_open[kind].wait()
            is_lost, self._is_losing[kind] = self._is_losing[kind], False
            if kind == "answer":
                self.response_bytes += len(chunk)
                is_lost |= is_doomed.is_set()
            else:
                self.requests += 1
                if self.doomed and self.doomed in chunk:
                    self.doomed = b""
                    is_doomed.set()
            if is_lost or (self.drop_share and self._rng.random() < self.drop_share):
                self.dropped += 1
                return
            writer.write(chunk)
            await writer.drain()

    async def _wait_for_turn(self, size: int) -> None:
        """The link may fall _SLACK_S behind, so that timers that fire late cost no capacity."""
        self.bytes += size
        if not self._bytes_per_s:
            return
        now_s = asyncio.get_running_loop().time()
        self._free_s = max(self._free_s, now_s - _SLACK_S) + size / self._bytes_per_s
        if self._free_s > now_s:
            await asyncio.sleep(self._free_s - now_s)
