"""The program of the child process that commits the server's writes to SQLite. `cqs.store.sqlite.writer_process` starts
it as `python -m cqs.store.sqlite.writing SOCKET FILE`. If it is started ahead, the file and the lock come over the
socket.

    SOCKET ──► jobs ──► Writer (BEGIN ─ rows ─ COMMIT) ──► results ──► SOCKET

It lives as long as the other end of the socket is open: when the server is gone, it finishes its current commit and
ends. The server handles signals. The child has inherited the data directory's lock, so no other server can start before
both are gone. Its first reply says that it is ready, or why it can't start.
"""

import os
import socket
import sqlite3
import sys
import traceback
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from cqs.errors import StoreUnavailable
from cqs.store.sqlite.errors import check_writable, translate_error
from cqs.store.sqlite.ipc import Reply, pack_reply, unpack_jobs
from cqs.store.sqlite.jobs import run_batch
from cqs.store.sqlite.schema import connect
from cqs.store.sqlite.writer import Writer
from cqs.util.frames import framed, take_frames

_READ_BYTES = 1 << 18


def serve(link: socket.socket, file: Path) -> None:
    """Commits each batch that arrives and sends its results back, until the other end closes."""
    try:
        check_writable(file)
        writer = Writer(connect(file), file)
    except (StoreUnavailable, sqlite3.Error) as error:
        _answer(
            link, Reply(0, False, "", [translate_error(error, file) if isinstance(error, sqlite3.Error) else error])
        )
        return
    _answer(link, _build_reply(writer, None))
    held = bytearray()
    while incoming := link.recv(_READ_BYTES):
        held += incoming
        for data in take_frames(held):
            results = run_batch(writer.run, unpack_jobs(data), traceback.print_exc)
            _answer(link, _build_reply(writer, results))


def _build_reply(writer: Writer, results: Sequence[object] | None) -> Reply:
    return Reply(writer.wal_pages, writer.is_reserve_spent, writer.failing, results, writer.is_delete_refused)


def _answer(link: socket.socket, reply: Reply) -> None:
    link.sendall(framed(pack_reply(reply)))


def _bind_quickly() -> None:
    """Registers adapters that change nothing, to speed up binding. For each bytes and None that it binds, sqlite3
    searches an adapter, which takes five times as long as binding when there is none. Adapters hold for a whole
    process, so only this one gets them."""
    for kind in (bytes, type(None)):
        sqlite3.register_adapter(kind, lambda value: value)


def _wait_for_file(link: socket.socket) -> str:
    """Returns the file's name, or "" if the server has ended first. The lock that comes with it stays open."""
    name, locks, _, _ = socket.recv_fds(link, _READ_BYTES, 1)
    return os.fsdecode(name) if locks else ""


def main() -> None:
    _bind_quickly()
    with socket.socket(fileno=int(sys.argv[1])) as link, suppress(ConnectionError):
        if file := sys.argv[2] if sys.argv[2:] else _wait_for_file(link):
            serve(link, Path(file))


if __name__ == "__main__":
    main()
