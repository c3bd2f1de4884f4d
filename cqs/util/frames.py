"""Framing between the server and its child processes: the length of the data, then the data. Both ends run the same
program on the same Python, so nothing is versioned or checked."""

from __future__ import annotations

import socket
import struct
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # A child starts sooner without asyncio.
    from asyncio import AbstractEventLoop

READ_BYTES = 1 << 16
"""The size of one read. From 128 KiB on, glibc may map memory for each read, which makes it five times as dear."""
_LENGTH = struct.Struct("<Q")
HEAD_BYTES = _LENGTH.size


def framed(data: bytes) -> bytes:
    """Returns the data as one frame."""
    return _LENGTH.pack(len(data)) + data


def take_frames(held: bytearray) -> list[bytes]:
    """Removes the complete frames at the start of `held` and returns their data."""
    taken: list[bytes] = []
    start, end = 0, len(held)
    while end - start >= _LENGTH.size:
        (size,) = _LENGTH.unpack_from(held, start)
        begins = start + _LENGTH.size
        if end - begins < size:
            break
        start = begins + size
        taken.append(bytes(held[begins:start]))
    del held[:start]
    return taken


class FrameLink:
    """Exchanges frames over a non-blocking socket. Belongs to one event loop."""

    def __init__(
        self,
        loop: AbstractEventLoop,
        link: socket.socket,
        on_frame: Callable[[bytes], None],
        drained: Callable[[], None],
        closed: Callable[[], None],
    ) -> None:
        """`on_frame` is called with the data of each received frame, `drained` when the frames that had to wait have
        been written, and `closed` when the other end has closed."""
        self._loop, self._link = loop, link
        self._on_frame, self._drained, self._closed = on_frame, drained, closed
        self._in = bytearray()
        self._out: deque[memoryview] = deque()
        loop.add_reader(link.fileno(), self._receive)

    @property
    def is_behind(self) -> bool:
        """Whether some sent data still waits for room in the socket."""
        return bool(self._out)

    def send(self, data: bytes) -> None:
        """Sends the data as one frame. What the socket does not take at once is written later, without another copy:
        once a part of a frame is on its way, the rest can't fail for lack of memory, and the next frame can't be taken
        for it. Data sent to a closed socket is lost."""
        self.send_in_place(bytearray(HEAD_BYTES) + data)

    def send_in_place(self, buffer: bytearray) -> None:
        """Sends what follows the first HEAD_BYTES of the buffer as `send` does. Leave the buffer alone until the other
        end has the frame, or has closed."""
        _LENGTH.pack_into(buffer, 0, len(buffer) - HEAD_BYTES)
        frame = memoryview(buffer)
        if self._out:
            self._out.append(frame)
            return
        try:
            sent = self._link.send(frame)
        except BlockingIOError:
            sent = 0
        except OSError:
            return  # the reader sees the end of the stream
        if sent < len(frame):
            self._out.append(frame[sent:])
            self._loop.add_writer(self._link.fileno(), self._send_more)

    def close_socket(self) -> None:
        self._loop.remove_reader(self._link.fileno())
        self._loop.remove_writer(self._link.fileno())
        self._link.close()
        self._in.clear()
        self._out.clear()

    def _send_more(self) -> None:
        try:
            left = self._out[0][self._link.send(self._out[0]) :]
            if left:
                self._out[0] = left
            else:
                self._out.popleft()
        except BlockingIOError:
            return
        except OSError:
            self._out.clear()
        if not self._out:
            self._loop.remove_writer(self._link.fileno())
            self._drained()

    def _receive(self) -> None:
        try:
            data = self._link.recv(READ_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self.close_socket()
            self._closed()
            return
        self._in += data
        for frame in take_frames(self._in):
            self._on_frame(frame)
