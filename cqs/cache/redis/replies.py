"""Redis replies, and the exceptions and messages for their errors."""

from __future__ import annotations

import asyncio

import hiredis

from cqs.errors import CacheUnavailable

Reply = bytes | int | list["Reply"] | None


class ConnectionLost(CacheUnavailable):
    """Raised when the connection was lost or given up before the answer came: the call may have taken effect."""


class Refused(CacheUnavailable):
    """Raised when one call is refused, although other calls may succeed."""


class NoRoom(Refused):
    """Raised when Redis has no memory for a call, or too many wait before it."""


class UnknownScript(Refused):
    """Raised when Redis answers NOSCRIPT: it was restarted, or its scripts were flushed."""


_UNFIT = ("LOADING", "READONLY", "MASTERDOWN", "MISCONF", "BUSY", "NOAUTH", "NOPERM", "CLUSTERDOWN")
"""Errors that make the server unusable at the moment, whatever the call."""


def settle(future: asyncio.Future[Reply], reply: object, server: str) -> None:
    """Completes the caller's future, unless it was dropped, with the reply or with the error it stands for."""
    if future.done():
        return
    if isinstance(reply, hiredis.ReplyError):
        text = str(reply)
        kind: type[CacheUnavailable] = CacheUnavailable if text.startswith(_UNFIT) else Refused
        if text.startswith("NOSCRIPT"):
            kind = UnknownScript
        elif "OOM command not allowed" in text:
            kind = NoRoom
        future.set_exception(kind(f"Redis {server}: {text}"))
    else:
        future.set_result(reply)  # type: ignore[arg-type]


def unasked(reply: object) -> str:
    """Returns why a connection ends whose server sent a reply that no command asked for. A server that refuses
    connections says so at once, before it reads anything (protected mode, `maxclients`)."""
    return str(reply) if isinstance(reply, hiredis.ReplyError) else "sent an invalid reply, unasked"


WRONG_LOGIN = "the user or password is wrong"
NO_LOGIN = "it requires a password and none is given"
NEEDLESS_LOGIN = "a password is given but the server has none"
PROTECTED = "it accepts connections from its own machine only (protected mode)"
NO_AUTH = "it does not accept the command AUTH"
TOO_LITTLE = "the user lacks permissions"
_FULL = "ERR max number of clients reached"
_WORDS = (
    ("without any password configured", NEEDLESS_LOGIN),
    ("WRONGPASS", WRONG_LOGIN),
    ("invalid password", WRONG_LOGIN),
    ("NOAUTH", NO_LOGIN),
    (_FULL, _FULL),
    ("DENIED Redis is running in protected mode", PROTECTED),
)


def in_words(error: Exception, server: object) -> str:
    """Translates Redis' error into our words, without the server's address, which the caller adds. Other texts are
    returned unchanged."""
    reason = str(error).removeprefix(f"Redis {server}: ")
    if reason.startswith("NOPERM"):
        return f"{TOO_LITTLE} ({reason})"
    return next((words for theirs, words in _WORDS if theirs in reason), reason)


def explain_login(error: Exception) -> str:
    """Returns why AUTH failed, in our words only."""
    return next((words for theirs, words in _WORDS if theirs in str(error)), NO_AUTH)
