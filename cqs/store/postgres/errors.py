"""Turns the driver's errors into the store's, with the reason and the remedy."""

import os
import re
import ssl

import asyncpg

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.store.damage import Damaged

DRIVER_ERRORS = (asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError, OSError, ValueError)
WAITING = "If it has a synchronous replica, check that this is running: commits wait for it."
_FENCED, _LOCKED, _DISK_FULL, _CORRUPTED = "CQ001", "55P03", "53100", "XX001"
_DENIED = "42501"
_SYSTEM_OBJECT = re.compile(r"(view|table|function) (pg_\w+)")
_ADVICE = {
    "28P01": "Correct the user or the password.",
    "28000": "Correct the user, or let it in (pg_hba.conf, sslmode).",
    "3D000": "Create the database, or correct its name in the setting postgres.",
    "25006": "The host is read-only: list the primary in the setting postgres, or promote a replica.",
    _DENIED: "The user must own the schema, or have CREATE on the database.",
    "53300": "Raise max_connections, or use PgBouncer.",
    _DISK_FULL: "The database's disk is full: free space there.",
    _LOCKED: f"Another transaction holds a lock; `cqs doctor` may name it. {WAITING}",
}


class Fenced(StoreUnavailable):
    """Raised when the database refuses a write because the server's term, its time as the active server, is over."""


class Locked(StoreUnavailable):
    """Raised when another transaction holds a table, or a row of the election."""


class DiskFull(StoreUnavailable):
    """Raised when the database's disk is full. Deletes may still work."""


_KINDS: dict[str, type[StoreUnavailable]] = {_FENCED: Fenced, _LOCKED: Locked, _DISK_FULL: DiskFull}


def describe(error: Exception) -> str:
    """Returns the reason and the remedy, as sentences. Leaves out the error's detail, which may quote a row."""
    if isinstance(error, asyncpg.PostgresError):
        return f"{str(error.args[0]).rstrip('.')}. {_advise(error)}".rstrip()
    if isinstance(error, TimeoutError):
        return "no answer in time."
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message.rstrip('.')}. Check sslmode and sslrootcert."
    if isinstance(error, ssl.SSLError):
        return f"TLS failed: {error}. Check sslmode and sslrootcert."
    if isinstance(error, ConnectionError) and error.errno:
        return f"{os.strerror(error.errno).lower()}."
    return " ".join(f"{line.rstrip('.')}." for line in str(error).splitlines())


def _advise(error: asyncpg.PostgresError) -> str:
    if error.sqlstate == _DENIED and (found := _SYSTEM_OBJECT.search(str(error.args[0]))):
        right = "EXECUTE ON FUNCTION" if found[1] == "function" else "SELECT ON"
        return f"GRANT {right} {found[2]} to the user."
    return _ADVICE.get(error.sqlstate, "")


def is_rolled_back(error: Exception) -> bool:
    """Returns whether the server has refused the statement, and the connection is sound. A pooler reports the loss of
    its own connection in class 08, and the driver in 08 too; 57 and 58 may strike in the midst of a commit."""
    return (
        isinstance(error, asyncpg.PostgresError)
        and getattr(error, "severity_en", None) == "ERROR"
        and error.sqlstate[:2] not in ("08", "57", "58", "XX")
    )


def translate(error: Exception, host: object, *, is_write: bool) -> StoreUnavailable | OutcomeUnknown:
    """Returns the store's error for the driver's: OutcomeUnknown if a write may have been committed."""
    text = f"PostgreSQL at {host}: {describe(error)}"
    if is_rolled_back(error):
        return _KINDS.get(getattr(error, "sqlstate", ""), StoreUnavailable)(text)
    if not is_write and getattr(error, "sqlstate", "") == _CORRUPTED:
        return Damaged(text)
    if is_write and isinstance(error, TimeoutError):
        text = f"{text} {WAITING}"
    return OutcomeUnknown(text) if is_write else StoreUnavailable(text)
