"""The program of the child process that commits the server's writes to SQLite. `cqs.store.sqlite.writer_process` starts
it as `python -m cqs.store.sqlite.writing SOCKET FILE`. If it is started ahead, the file and the lock come over the
socket.

    SOCKET ──► jobs ──► Writer (BEGIN ─ rows ─ COMMIT) ──► results ──► SOCKET

    a batch    msgpack of [job, …]. A job is one of
                   ("append", [(storage id, [fields of a message, …]), …], [claim, …], recent sends)
                   ("delete", [address, …])    ("leases", [fields of a lease, …])    ("other", pickle)
    a reply    pickle of ([result, …], WAL pages, why it fails, is the reserve spent, is a delete refused)

The frequent jobs are flat tuples, since msgpack packs those in a fraction of the time that `pickle` takes.

It lives as long as the other end of the socket is open: when the server is gone, it finishes its current commit and
ends. The server handles signals. The child has inherited the data directory's lock, so no other server can start before
both are gone. Its first reply says that it is ready, or why it can't start.
"""

import os
import pickle
import socket
import sqlite3
import sys
import traceback
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from cqs.errors import StoreUnavailable
from cqs.model.message import Attribute, Message
from cqs.store.interface import Held, Lease
from cqs.store.sqlite.errors import check_writable, translate_error
from cqs.store.sqlite.jobs import Append, Delete, Job, Leases, run_batch
from cqs.store.sqlite.schema import connect
from cqs.store.sqlite.writer import Writer
from cqs.util.frames import READ_BYTES, framed, take_frames


def serve(link: socket.socket, file: Path) -> None:
    """Commits each batch that arrives and sends its results back, until the other end closes."""
    try:
        check_writable(file)
        writer = Writer(connect(file), file)
    except (StoreUnavailable, sqlite3.Error) as error:
        trouble = translate_error(error, file) if isinstance(error, sqlite3.Error) else error
        link.sendall(framed(pickle.dumps(([trouble], 0, "", False, False))))
        return
    _reply(link, writer, [])
    held = bytearray()
    while incoming := link.recv(READ_BYTES):
        held += incoming
        for data in take_frames(held):
            jobs = list(map(_restore_job, msgspec.msgpack.decode(data)))
            _reply(link, writer, run_batch(writer.run, jobs, traceback.print_exc))


def _reply(link: socket.socket, writer: Writer, results: Sequence[object]) -> None:
    reply = results, writer.wal_pages, writer.failing, writer.is_reserve_spent, writer.is_delete_refused
    link.sendall(framed(pickle.dumps(reply)))


def _restore_job(flat: list[Any]) -> Job:
    if flat[0] == "append":
        parts = [(storage_id, [_restore_message(*one) for one in messages]) for storage_id, messages in flat[1]]
        claims = [(tuple(key), Held(int.from_bytes(address), *rest)) for key, address, *rest in flat[2]]
        return Append(parts, claims, flat[3] and tuple(flat[3]))
    if flat[0] == "delete":
        return Delete(list(map(int.from_bytes, flat[1])))
    if flat[0] == "leases":
        return Leases([Lease(int.from_bytes(address), *rest) for address, *rest in flat[1]])
    job: Job = pickle.loads(flat[1])
    return job


def _restore_message(
    address: bytes, body: str | bytes, sent_ms: int, visible_ms: int, sender_id: str, attributes: list[Any], *rest: Any
) -> Message:
    restored = tuple([Attribute(**one) for one in attributes])
    text = body.decode() if isinstance(body, bytes) else body
    return Message(int.from_bytes(address), text, sent_ms, visible_ms, sender_id, restored, *rest)


def _bind_quickly() -> None:
    """Registers adapters that change nothing, to speed up binding. For each bytes and None that it binds, sqlite3
    searches an adapter, which takes five times as long as binding when there is none. Adapters hold for a whole
    process, so only this one gets them."""
    for kind in (bytes, type(None)):
        sqlite3.register_adapter(kind, lambda value: value)


def _wait_for_file(link: socket.socket) -> str:
    """Returns the file's name, or "" if the server has ended first. The lock that comes with it stays open."""
    name, locks, _, _ = socket.recv_fds(link, READ_BYTES, 1)
    return os.fsdecode(name) if locks else ""


def main() -> None:
    _bind_quickly()
    with socket.socket(fileno=int(sys.argv[1])) as link, suppress(ConnectionError):
        if file := sys.argv[2] if sys.argv[2:] else _wait_for_file(link):
            serve(link, Path(file))


if __name__ == "__main__":
    main()
