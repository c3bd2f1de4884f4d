"""Runs `cqs user` and `cqs key` without an access key, for an operator who has access to a server's data.

    the store can be opened          ─► `perform`, in the command's process
    a server holds the data folder   ─► `ask` ─► admin.sock in that folder ─► `perform`, in the server

Only the server's own system user, and root, may connect to the socket. It is no part of the HTTP server, so it works in
every `auth` mode, with `--strict`, without a trusted certificate, and while clients hold all connections. A request and
its response are one line of JSON each.
"""

import asyncio
import json
import os
import socket
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import structlog

from cqs.api.actions import identities
from cqs.api.operations import define, name_action
from cqs.auth.accounts import Accounts
from cqs.errors import CqsError, IdentityError, NoSuchIdentity, OutcomeUnknown, UnsupportedOperation
from cqs.service.access_check import Resources
from cqs.telemetry.changes.log import Actor, ChangeLog, Via
from cqs.util import system
from cqs.util.failures import report_failure

SOCKET_NAME = "admin.sock"
ANSWER_S_MAX = 60.0
_ACTS = {name_action(act): act for act in identities.ALL}
_ERRORS = {kind.__name__: kind for kind in (NoSuchIdentity, IdentityError)}
_log = structlog.get_logger("cqs.identities")


class Call(msgspec.Struct, frozen=True):
    """Asks for an action of `cqs.api.actions.identities`, with its members by their wire names. `who` is the system
    user. `sample` is a text encrypted with the command's first master key, if it has one, so that the server can check
    that it uses the same key."""

    who: str
    action: str
    members: dict[str, Any]
    sample: bytes = b""


async def perform(accounts: Accounts, change_log: ChangeLog, resources: Resources, call: Call) -> dict[str, Any]:
    """Runs an action as an administrator, records it in the change log, and returns the members of its result. Raises
    what the action raises."""
    act = _ACTS.get(call.action)
    if act is None:
        raise UnsupportedOperation(f"The running server does not know {call.action}: restart it with this version.")
    if act is identities.reseal_keys and call.sample and not accounts.cipher.is_current(call.sample):
        raise IdentityError(
            "The running server encrypts with another master key than the first one given here, so nothing was done. "
            "Restart it with the new master_key first."
        )
    work = act(
        identities.Administrator(accounts, accounts.home, resources), msgspec.convert(call.members, define(act).input)
    )
    result = await change_log.record(Actor(who=call.who, account=accounts.home, via=Via.COMMAND), call.action, work)
    return dict(msgspec.to_builtins(result) or {})


@asynccontextmanager
async def listen(folder: Path, accounts: Accounts, change_log: ChangeLog, resources: Resources) -> AsyncIterator[None]:
    """Serves the socket in the folder, whose lock this process must hold. Where no socket can be made, logs that."""
    path, server = folder / SOCKET_NAME, None
    try:
        server = await asyncio.start_unix_server(partial(_answer, accounts, change_log, resources), sock=_bind(path))
    except OSError as error:
        _log.warning("admin_socket_not_opened", path=str(path), reason=error.strerror or str(error))
    try:
        yield
    finally:
        if server is not None:
            server.close()
        with suppress(OSError):
            path.unlink()


def ask(folder: Path, call: Call) -> dict[str, Any] | None:
    """Has the server that holds the folder `perform` the call. Returns None if none listens there. Also raises
    OutcomeUnknown."""
    with socket.socket(socket.AF_UNIX) as link:
        link.settimeout(ANSWER_S_MAX)
        try:
            with _shorten(folder / SOCKET_NAME) as address:
                link.connect(address)
        except OSError:
            return None
        try:
            link.sendall(json.dumps(msgspec.to_builtins(call)).encode() + b"\n")
            with link.makefile("rb") as lines:
                kind, answer = json.loads(lines.readline())
        except (OSError, ValueError) as error:
            raise OutcomeUnknown(f"The server in {folder} did not answer; check whether it was done.") from error
    if kind:
        raise _ERRORS.get(kind, CqsError)(answer)
    return dict(answer)


def _bind(path: Path) -> socket.socket:
    """Binds a Unix socket that only its owner may use. Nobody can connect before it listens, so it is private from the
    start."""
    opened = socket.socket(socket.AF_UNIX)
    try:
        path.unlink(missing_ok=True)
        with _shorten(path) as address:
            opened.bind(address)
        path.chmod(0o600)
    except OSError:
        opened.close()
        raise
    return opened


@contextmanager
def _shorten(path: Path) -> Iterator[str]:
    """Yields an address for the socket: its path, or one through a temporary link if that is too long."""
    if len(os.fsencode(path)) <= system.SOCKET_PATH_BYTES_MAX:
        yield str(path)
        return
    with tempfile.TemporaryDirectory(prefix="cqs-link-") as temporary:
        link = Path(temporary, "data")
        link.symlink_to(path.parent)
        yield str(link / path.name)


async def _answer(
    accounts: Accounts,
    change_log: ChangeLog,
    resources: Resources,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    try:
        async with asyncio.timeout(ANSWER_S_MAX):
            line = await reader.readline()
        call = msgspec.convert(json.loads(line), Call)
        answer: tuple[str, object] = "", await perform(accounts, change_log, resources, call)
    except Exception as error:
        answer = type(error).__name__, report_failure(error)
    writer.write(json.dumps(answer).encode() + b"\n")
    writer.close()
