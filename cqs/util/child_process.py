"""Runs a child process of the server, for work that must not hold the interpreter lock of the event loop. The two
exchange frames, which are byte strings prefixed with their length.

    event loop  ── frames ──►  python -m MODULE SOCKET ARGUMENT …
                ◄─ frames ──

The child lives as long as this end of the socket is open. When the server is gone, for whatever reason, the child reads
EOF, finishes its work and exits. The server handles signals to the process group; the child starts and stays with them
blocked.

A child that is started ahead has only SOCKET in its command. Its first message has the arguments, separated by NUL, and
the descriptors.
"""

import asyncio
import os
import signal
import site
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import cqs
from cqs.util.frames import FrameLink

_SEND_BUFFER_BYTES = 4 << 20
_started_ahead: dict[str, tuple[subprocess.Popen[bytes], socket.socket]] = {}


def build_environment() -> dict[str, str]:
    """Returns the environment in which a child imports this very `cqs`. site-packages stays behind the standard
    library, which an old backport installed there would otherwise hide."""
    root = str(Path(cqs.__file__).parents[1])
    if root in (*site.getsitepackages(), site.getusersitepackages()):
        return dict(os.environ)
    return os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, [root, os.environ.get("PYTHONPATH")]))}


@contextmanager
def starting_ahead(module: str) -> Iterator[None]:
    """Starts the module now, for the first `Child` of it within the block, so that both processes do their imports at
    the same time. A process that no `Child` took is killed at the end. Do not fork within the block."""
    with suppress(OSError):  # `Child` tries again, and reports it.
        _started_ahead[module] = _start(module, (), ())
    try:
        yield
    finally:
        if (unused := _started_ahead.pop(module, None)) is not None:
            _discard(*unused)


def _start(
    module: str, arguments: Sequence[str], pass_fds: Sequence[int]
) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Returns the new process, and this end of its socket. Raises OSError."""
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    with suppress(OSError):  # macOS refuses a size beyond its limit
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER_BYTES)
    held = signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGINT, signal.SIGTERM, signal.SIGHUP))
    try:
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", module, str(theirs.fileno()), *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            pass_fds=(theirs.fileno(), *pass_fds),
            env=build_environment(),
        )
    except OSError:
        ours.close()
        raise
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, held)
        theirs.close()
    return process, ours


def _discard(process: subprocess.Popen[bytes], link: socket.socket) -> None:
    link.close()
    process.kill()
    process.wait()


class Child(FrameLink):
    """Runs a Python module as a child process, and exchanges frames with it over a socket. Belongs to the running event
    loop."""

    def __init__(
        self,
        module: str,
        arguments: Sequence[str],
        *,
        on_frame: Callable[[bytes], None],
        ended: Callable[[int], None],
        drained: Callable[[], None] = lambda: None,
        pass_fds: Sequence[int] = (),
    ) -> None:
        """Starts the child. `ended` is called once with its exit code, unless it was closed. Raises OSError."""
        self._ended = ended
        if (ahead := _started_ahead.pop(module, None)) is None:
            self._process, link = _start(module, arguments, pass_fds)
        else:
            self._process, link = ahead
            try:
                socket.send_fds(link, [b"\0".join(map(os.fsencode, arguments))], pass_fds)
            except OSError:  # It died, or can't get the descriptors.
                _discard(*ahead)
                self._process, link = _start(module, arguments, pass_fds)
        super().__init__(asyncio.get_running_loop(), link, on_frame, drained, self._on_end)

    @property
    def pid(self) -> int:
        return self._process.pid

    async def close(self, wait_s_max: float) -> None:
        """Closes the socket and waits for the child to exit; kills it after `wait_s_max`. Raises
        subprocess.TimeoutExpired if even that fails."""
        self.close_socket()
        try:
            await asyncio.to_thread(self._process.wait, wait_s_max)
        except subprocess.TimeoutExpired:
            self._process.kill()
            await asyncio.to_thread(self._process.wait, wait_s_max)

    def kill(self) -> None:
        """Kills the child; `ended` is called soon after."""
        self._process.kill()

    def _on_end(self) -> None:
        self._process.kill()
        self._ended(self._process.wait())
