"""The driver's sockets, served by our own event loop.

The driver's reactors are threads of their own. Each request would then cost a hand-over in either direction, both with
a wait for the GIL, and timers would wake that thread as well. In the loop there is none of this: requests made in one
iteration of the loop are written at its end by one system call, and answers are delivered where they are awaited.

    loop              execute_async ─ push ─┐ execute_async ─ push ─┐ iteration ends: send ═► node ══► recv ─► answers
    driver's threads  connect, prepare … ─ push ─ call_soon_threadsafe ─┘

Connecting and TLS handshakes stay in the driver's threads, which may wait for the loop. The loop never waits for them.
"""

import asyncio
import re
import ssl
import threading
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, ClassVar

from cassandra import AuthenticationFailed
from cassandra.cluster import NoConnectionsAvailable
from cassandra.connection import Connection, ConnectionBusy, ConnectionException, ConnectionShutdown, EndPoint
from cassandra.protocol import ResultMessage

from cqs.store.cassandra.driver.streams import CheckedConnection

READ_BYTES = 1 << 16
WRITE_BYTES = 1 << 18
"""Bytes joined for one system call, unless one request is longer: with a backlog for a slow node, each call would
otherwise copy what it can't send."""
_AGAIN = (BlockingIOError, InterruptedError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
_TLS_ERROR = re.compile(r"(?:^|\] |Last error: )([^\[\]]+) \(_ssl\.c")
_PASSWORDS_UNREAD = "Unable to perform authentication"


class LoopTimer:
    """Calls back in the loop, unless cancelled before. May be made and cancelled in any thread."""

    def __init__(self, reactor: type[LoopConnection], seconds: float, callback: Callable[[], object]) -> None:
        self._callback: Callable[[], object] | None = callback
        self._reactor = reactor
        self._handle: asyncio.TimerHandle | None = None
        if reactor.is_in_loop():
            self._start(seconds)
        else:
            reactor.soon(self._start, seconds)

    def _start(self, seconds: float) -> None:
        if self._callback is not None:
            self._handle = self._reactor.loop.call_later(seconds, self._ring)

    def _ring(self) -> None:
        callback, self._callback = self._callback, None
        if callback is not None:
            callback()

    def cancel(self) -> None:
        """Prevents the callback. Idempotent."""
        self._callback = None
        handle, self._handle = self._handle, None
        if handle is not None and self._reactor.is_in_loop():
            handle.cancel()


class LoopConnection(CheckedConnection):
    """Serves, in the event loop, one socket to one node. `build_connection_class` makes the class for a loop."""

    loop: ClassVar[asyncio.AbstractEventLoop]
    thread: ClassVar[int]
    was_accepted: ClassVar[bool] = False
    """A node has accepted the password before."""
    certificate_name: ClassVar[Callable[[str], str]]
    """Returns the name that the certificate of the node at an IP address must have."""
    refusals: ClassVar[dict[str, str]]
    """By address: why the last attempt to connect failed, if a password or a certificate is the reason."""

    is_closed: bool
    heard: asyncio.Future[bool] | None = None
    """The future of a ping, which becomes True when the next bytes arrive."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        """Connects; returns before the node has answered. Raises OSError; ConnectionShutdown: its loop is closed."""
        super().__init__(*args, **kwargs)
        self._unsent: deque[bytes] = deque()
        self._is_flushing = False
        self._is_full = False
        self._connect_socket()
        self._socket.setblocking(False)
        self._number = self._socket.fileno()
        if not self.soon(self._attach):
            self._socket.close()
            raise ConnectionShutdown(f"The event loop that was to serve {self.endpoint} is closed")
        self._send_options_message()

    @classmethod
    def factory(cls, endpoint: EndPoint, timeout: float, *args: Any, **kwargs: Any) -> Connection:
        """Connects. The driver never again tries a host that once refused the password. But a node also does that while
        it can't read the passwords, since too few replicas are alive, or until somebody corrects the password. So only
        the first connection raises AuthenticationFailed; later ones raise ConnectionException, and are tried again."""
        if kwargs.get("ssl_context") is not None:
            kwargs["ssl_options"] = {"server_hostname": cls.certificate_name(endpoint.address)}
        try:
            connection = super().factory(endpoint, timeout, *args, **kwargs)
        except Exception as error:
            cls.refusals[endpoint.address] = _describe_refusal(error)
            if cls.was_accepted and isinstance(error, AuthenticationFailed):
                raise ConnectionException(str(error), endpoint) from error
            raise
        cls.refusals.pop(endpoint.address, None)
        cls.was_accepted = True
        return connection

    @classmethod
    def is_in_loop(cls) -> bool:
        """Returns whether the caller runs in the loop's thread."""
        return threading.get_ident() == cls.thread

    @classmethod
    def soon(cls, call: Callable[..., object], *args: object) -> bool:
        """Runs the call in the loop; may be called from any thread. False, without running it, when the loop is closed:
        nobody waits for it then."""
        try:
            cls.loop.call_soon_threadsafe(call, *args)
        except RuntimeError:
            return False
        return True

    @classmethod
    def tell[T](cls, outcome: T | Exception, waiter: asyncio.Future[T]) -> None:
        """Completes the future from any thread: the loop's, where answers arrive, or the driver's, which gives requests
        up."""
        if cls.is_in_loop():
            settle(waiter, outcome)
        else:
            cls.soon(settle, waiter, outcome)

    @classmethod
    def create_timer(cls, timeout: float, callback: Callable[[], object]) -> LoopTimer:
        """Starts a timer in the event loop, for the driver."""
        return LoopTimer(cls, timeout, callback)

    def push(self, data: bytes) -> None:
        """Writes at the end of this loop iteration, in the order of the calls. May be called from any thread."""
        with self.lock:
            self._unsent.append(data)
            if self._is_flushing:
                return
            self._is_flushing = True
        if threading.get_ident() == self.thread:
            self.loop.call_soon(self._flush)
        else:
            self.soon(self._flush)

    def close(self) -> None:
        """Closes the socket. Callers that wait for an answer get ConnectionShutdown. May be called from any thread.
        Idempotent."""
        with self.lock:
            if self.is_closed:
                return
            self.is_closed = True
        if not self.soon(self._detach):
            self._socket.close()
        if not self.is_defunct:
            self.error_all_requests(ConnectionShutdown(f"Connection to {self.endpoint} was closed"))
            self.connected_event.set()

    def _attach(self) -> None:
        if not self.is_closed:
            self.loop.add_reader(self._number, self._readable)

    def _detach(self) -> None:
        self.loop.remove_reader(self._number)
        self.loop.remove_writer(self._number)
        self._socket.close()

    def _readable(self) -> None:
        try:
            data = self._socket.recv(READ_BYTES)
            self._iobuf.write(data)
            while data and self.ssl_context is not None and self._socket.pending():
                self._iobuf.write(self._socket.recv(READ_BYTES))
        except _AGAIN:
            return
        except OSError as error:
            self.defunct(error)
            return
        if data:
            self.msg_received = True  # For the driver's heartbeat: a part of an answer is a sign of life too.
            if self.heard is not None:
                settle(self.heard, True)
                self.heard = None
            self.process_io_buffer()
        else:
            self.close()

    def _flush(self) -> None:
        with self.lock:
            data = self._unsent.popleft() if len(self._unsent) == 1 else self._pop_joined()
        try:
            sent = 0 if self.is_closed else self._socket.send(data)
        except _AGAIN:
            sent = 0
        except OSError as error:
            self.defunct(error)
            return
        with self.lock:
            if sent < len(data):
                self._unsent.appendleft(data[sent:])
            self._is_flushing = bool(self._unsent)
        was_full, self._is_full = self._is_full, self._is_flushing and not self.is_closed
        if self._is_full and not was_full:
            self.loop.add_writer(self._number, self._flush)
        elif was_full and not self._is_full:
            self.loop.remove_writer(self._number)

    def _pop_joined(self) -> bytes:
        pieces, size = [], 0
        while self._unsent and size < WRITE_BYTES:
            pieces.append(self._unsent.popleft())
            size += len(pieces[-1])
        return b"".join(pieces)


def build_connection_class(
    loop: asyncio.AbstractEventLoop, certificate_name: Callable[[str], str] = str
) -> type[LoopConnection]:
    """Returns the class of connections that the running loop serves. Must be called in its thread."""
    own = {"loop": loop, "thread": threading.get_ident(), "certificate_name": certificate_name, "refusals": {}}
    return type("LoopConnection", (LoopConnection,), own)


def _describe_refusal(error: Exception) -> str:
    """Returns why a node refused the password or TLS, or "" for any other error. Of a TLS error the driver keeps only
    the text."""
    if isinstance(error, AuthenticationFailed):
        return "" if _PASSWORDS_UNREAD in str(error) else "user or password is wrong."
    found = _TLS_ERROR.search(str(error))
    return f"TLS failed: {found[1].rstrip('. ')}." if found else ""


def get_pools(session: Any) -> Mapping[Any, Any]:
    """Returns the pools of the driver's session by host, which is a private attribute."""
    pools: Mapping[Any, Any] = session._pools
    return pools


def send_over(pool: Any, request: Any, answered: Callable[[object], None]) -> bool:
    """Sends over the connection of one of the driver's pools, without waiting for a stream. False: nothing was sent.
    Otherwise the stream is held until `answered` is called with the node's answer or the connection's error: in the
    loop, or in a thread of the driver that closes the connection."""
    try:
        connection, stream = pool.borrow_connection(timeout=0)
    except ConnectionException, NoConnectionsAvailable:
        return False

    def release(answer: object) -> None:
        if isinstance(answer, ResultMessage) and not connection.orphaned_threshold_reached:
            with connection.lock:  # The pool would also wake threads that wait for a stream. None do (STREAMS_MAX).
                connection.in_flight -= 1
        else:
            pool.return_connection(connection)  # By one that is broken, the driver learns to replace it.
        answered(answer)

    try:
        connection.send_msg(request, stream, release)
    except ConnectionException, ConnectionBusy:
        pool.return_connection(connection)
        return False
    return True


def settle[T](waiter: asyncio.Future[T], outcome: T | Exception) -> None:
    """Completes the future, if its caller still waits. Must be called in the loop."""
    if waiter.done():
        return
    if isinstance(outcome, Exception):
        waiter.set_exception(outcome)
    else:
        waiter.set_result(outcome)
