"""Marks the calls that a client can do without, such as one that only serves a warning. The server authorizes them as
any other, but does not take it for a fault if the caller may not make them (`cqs.api.error_replies`)."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

HEADER = "X-CQS-Optional: true\r\n"
_HEADERS = ContextVar("optional_headers", default="")


@contextmanager
def optional_calls() -> Iterator[None]:
    """Marks each call in this block as optional. One that fails still raises CallFailed."""
    before = _HEADERS.set(HEADER)
    try:
        yield
    finally:
        _HEADERS.reset(before)


def get_headers() -> str:
    """Returns the header line that marks the current call, or "" if it is not optional."""
    return _HEADERS.get()
