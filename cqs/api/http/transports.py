"""Helpers for the end of a connection, which the event loops' transports lack."""

import asyncio
import select
from collections.abc import Callable
from functools import partial

_HANG_UP = getattr(select, "POLLRDHUP", select.POLLHUP)


def watch_hang_up(transport: asyncio.BaseTransport) -> Callable[[], object]:
    """Returns a function that asks the kernel whether the peer has closed. Call that only while the transport is open.
    The event loop tells too late:

        client                  server                                  without asking
        ──────                  ──────                                  ──────────────
        sends a receive         is stalled
        gives up, and closes    reads the receive                       hides messages; the write succeeds
                                reads the end, an iteration later
    """
    poller, connection = select.poll(), transport.get_extra_info("socket")
    if connection is not None and not transport.is_closing():
        poller.register(connection.fileno(), _HANG_UP)
    return partial(poller.poll, 0)


def close_if_written(transport: asyncio.Transport) -> None:
    """Closes the transport if all its output is written. If bytes are still buffered, pauses the protocol instead,
    which calls this again when it is resumed. Until then the limits for unread responses apply; uvloop could not abort
    a transport that is closing."""
    if transport.is_closing():
        return
    if transport.get_write_buffer_size():
        transport.set_write_buffer_limits(0)
    else:
        transport.close()
