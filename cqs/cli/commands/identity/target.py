"""Chooses where `cqs user` and `cqs key` act: on a running server, or directly in its store. The first row that applies
wins:

    --endpoint                                  that server, with an administrator's access key
    data that the settings name, or that is     the store; or the server that holds it (`admin_socket`)
    in the default directory
    an endpoint in the environment              that server

The environment comes last, since it usually points a machine's clients at a server, with a key that manages nothing.
"""

import asyncio
import getpass
import logging
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Protocol
from urllib.parse import urlsplit

import click
import msgspec
import structlog

from cqs.auth.encryption import Cipher, parse_master_key
from cqs.cli.commands.endpoint import client_of
from cqs.cli.commands.options import load_settings
from cqs.client import CallFailed
from cqs.client.options import find_endpoint, split_endpoints
from cqs.config import Config
from cqs.config.data_dir import resolve_data_dir
from cqs.errors import CannotStart, CqsError, DataInUse, NoSuchIdentity
from cqs.server.runtime.sockets import local_url
from cqs.shapes.identities import AddKeyRequest, ListUsersRequest, ResealKeysRequest, carries_secret
from cqs.shapes.shape import Output, Shape
from cqs.telemetry.changes.log import FOLDER, ChangeLog
from cqs.util import files
from cqs.util.clock import SystemClock
from cqs.util.net import parse_address

_REFUSED = 403


class Target(Protocol):
    """Performs actions on users and keys, through a server or directly in its store."""

    def __call__[T](self, request: Shape, result: type[T]) -> T:
        """Performs the action that this request belongs to. Raises NoSuchIdentity, or another CqsError that says why
        not."""


def choose_target(endpoint: str | None, flags: Mapping[str, str | None], *, may_create: bool) -> Target:
    """Returns where a command acts, by the order above. `flags` are those that give settings. With `may_create`, a
    missing data directory is no error. Raises ConfigError, CannotStart, click.UsageError."""
    from cqs.cli.commands.default_store import warn_of_other_store
    from cqs.server.runtime.backends import build_backend

    if endpoint:
        if any(flags.values()):
            raise click.UsageError("--endpoint names a server; leave out --data-dir, --config and --master-key-file")
        return _Endpoint(endpoint)
    loaded = load_settings(flags)
    config, folder = loaded.config, resolve_data_dir(loaded.config.storage)
    backend = build_backend(config, SystemClock())
    is_elsewhere, is_present = backend.is_shared or not backend.is_durable, backend.has_data()
    is_named = is_elsewhere or any(flags.values()) or loaded.origins["data_dir"] != "default"
    endpoint = None if is_named else find_endpoint(os.environ)
    if endpoint and not is_present and (not may_create or _checks_signatures(_Endpoint(endpoint))):
        return _Endpoint(endpoint)
    if not warn_of_other_store(loaded, backend) and endpoint:
        click.echo(f"cqs: using the data in {folder}; for the server at {endpoint}, give --endpoint", err=True)
    if not (is_present or may_create):
        raise CannotStart(
            f"There is no data of a server in {folder}: give its data directory by --data-dir or CQS_DATA_DIR, or its "
            "URL by --endpoint, or create the first user with `cqs user add`."
        )
    return _Data(config)


@dataclass(frozen=True)
class _Endpoint:
    url: str

    def __call__[T](self, request: Shape, result: type[T]) -> T:
        with client_of(self.url) as client:
            if carries_secret(request) and not _is_private(self.url):
                raise CqsError(
                    f"{self.url} is plain HTTP, where others could read the secret, so nothing was sent. Use HTTPS, or "
                    "run the command on the server's machine, without --endpoint."
                )
            try:
                return msgspec.convert(client.call(_name_action(request), **msgspec.to_builtins(request)), result)
            except CallFailed as error:
                if error.is_not_found:
                    raise NoSuchIdentity(str(error)) from error
                if error.is_unknown_action:
                    raise error.hinted(
                        "the server runs with --strict; run the command on its machine, without --endpoint"
                    ) from error
                raise


def _checks_signatures(server: _Endpoint) -> bool:
    """Returns whether a server that checks signatures answers at the endpoint. If not, `cqs user add` is meant for a
    server that is yet to be started."""
    try:
        server(ListUsersRequest(), Output)
    except CallFailed as error:
        return error.status == _REFUSED
    return True


def _is_private(endpoints: str) -> bool:
    """Tells whether nobody else can read a call, whichever of these endpoints it fails over to."""
    return all(map(_is_private_url, split_endpoints(endpoints)))


def _is_private_url(url: str) -> bool:
    parts = urlsplit(url)
    address = parse_address(parts.hostname or "")
    return parts.scheme == "https" or parts.hostname == "localhost" or (address is not None and address.is_loopback)


@dataclass(frozen=True)
class _Data:
    config: Config

    def __call__[T](self, request: Shape, result: type[T]) -> T:
        return msgspec.convert(asyncio.run(self._perform(request)), result)

    async def _perform(self, request: Shape) -> dict[str, Any]:
        from cqs.server.runtime import admin_socket
        from cqs.server.runtime.backends import build_backend
        from cqs.server.runtime.identities import check_new_secret, open_accounts
        from cqs.service.access_check import read_backend

        config, clock, folder = self.config, SystemClock(), resolve_data_dir(self.config.storage)
        first_key = config.security.master_key.partition(",")[0]
        sample = Cipher([parse_master_key(first_key)]).encrypt(b"", "") if first_key else b""
        call = admin_socket.Call(_name_system_user(), _name_action(request), msgspec.to_builtins(request), sample)
        errors_only = structlog.make_filtering_bound_logger(logging.ERROR)
        log = structlog.wrap_logger(structlog.PrintLogger(sys.stderr), wrapper_class=errors_only)
        backend = build_backend(config, clock)
        had_data = backend.has_data()
        try:
            async with open_accounts(config, clock) as accounts, backend.borrow_changes() as table:
                if isinstance(request, AddKeyRequest | ResealKeysRequest):
                    await check_new_secret(backend, accounts)
                    if backend.is_shared and not first_key:
                        click.echo(
                            f"cqs: no master_key is given, so only a server with {folder} can use the key", err=True
                        )
                change_log = ChangeLog(folder / FOLDER, clock, log, table)
                return await admin_socket.perform(accounts, change_log, read_backend(backend, config), call)
        except DataInUse as error:
            answer = admin_socket.ask(folder, call)
            if answer is None:
                raise CannotStart(
                    f"a server (pid {error.owner}) uses {error.path}, but takes no commands: it is starting or "
                    "stopping. Try again, or change users and keys in its console (/ADMIN where it "
                    f"listens, {local_url(config.listening)} by these settings)"
                ) from error
            return answer
        finally:
            if not had_data and backend.has_data():
                click.echo(f"cqs: created a new store in {folder}; only a server with that data_dir uses it", err=True)
            try:
                files.give_to_owner(folder, *files.list_root_only(folder))
            except OSError as error:  # Not raised: a new key's secret must still be shown.
                click.echo(f"cqs: chown the files in {folder} to its owner, or the server fails: {error}", err=True)


def locate(target: Target) -> tuple[str, str]:
    """Returns the URL and the region of the target's server, as far as this machine can tell."""
    if isinstance(target, _Data):
        return local_url(target.config.listening), target.config.behaviour.region
    assert isinstance(target, _Endpoint)
    return split_endpoints(target.url)[0], os.environ.get("AWS_REGION") or Config().behaviour.region


def _name_action(request: Shape) -> str:
    return type(request).__name__.removesuffix("Request")


def _name_system_user() -> str:
    """Returns the system user's name for the change log. Under `sudo`, that is the user who called it."""
    with suppress(KeyError, OSError):  # A container's user may have no name.
        return os.environ.get("SUDO_USER") or getpass.getuser()
    return f"uid {os.getuid()}"
