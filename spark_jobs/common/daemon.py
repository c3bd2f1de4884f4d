"""Spark's daemon of Python workers, changed so that a dismissed worker ends as a success.

Spark dismisses a worker that has been idle for a minute by closing its socket. PySpark takes the end of the stream for
a task that has failed, and sends the exception to the JVM. TCP accepts that one write, but a Unix socket does not:

    JVM                         worker
    ───                         ──────
                                has begun to read the next task
    closes the socket ────────► EOFError
                                writes the error to the socket: BrokenPipeError, which it prints

So a worker here begins a task only once its first byte has come. A socket that closes during a task is still an error.
"""

import socket

from pyspark import daemon

_run_task = daemon.worker
_NO_FURTHER_TASK = 1
"""Any result but 0 makes the daemon end the worker, with the exit code 0."""


def await_task(connection: socket.socket, authenticated: bool) -> int:
    """Runs the next task, unless the JVM closes the socket first."""
    return _run_task(connection, authenticated) if connection.recv(1, socket.MSG_PEEK) else _NO_FURTHER_TASK


if __name__ == "__main__":
    daemon.worker = await_task  # type: ignore[assignment]
    daemon.manager()
