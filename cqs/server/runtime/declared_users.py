"""Applies the users file, which declares users and their access keys, to the store. This happens before the server
accepts requests, at each SIGHUP, and when Kubernetes renews the file's mounted Secret. `cqs.auth.users_sync` decides
what to change."""

import asyncio
import math
from dataclasses import dataclass, field

import structlog

from cqs.auth import users_file, users_sync
from cqs.auth.accounts import Accounts
from cqs.auth.users_file import PolicyCache
from cqs.auth.users_sync import Contended, Difference, UsersFile
from cqs.config import Config
from cqs.config.values import with_home
from cqs.errors import ConfigError, CqsError
from cqs.server.runtime.backends import find_backend
from cqs.server.runtime.mounted_files import POLL_S, MountedFiles
from cqs.service.engine import Engine
from cqs.telemetry.changes.log import Actor, Via
from cqs.telemetry.changes.notes import Change
from cqs.util.aio import wait_for_any
from cqs.util.failures import report_progress
from cqs.util.files import read_change_time
from cqs.util.loops import DONE, Loop, Sleep

RETRY_S = 5.0
APPLY_S_MAX = 600.0
"""How long a reload may take before it counts as hanging. Each new password takes a slow hash."""
_ACTION = "ApplyUsersFile"
_NOT_APPLIED = "An entry of the users file is not applied. The log and `cqs doctor` say which, and why."
"""The trouble that /ready shows. It names no user or key, since anybody may read /ready."""
_log = structlog.get_logger("cqs.identities")


async def apply(
    config: Config, accounts: Accounts, *, is_shared: bool = False, policies: PolicyCache | None = None
) -> list[Difference]:
    """Applies the users file, if there is one, and returns what still differs from it. `is_shared` says that other
    nodes have the same store. Raises as `users_sync.apply`."""
    security = config.security
    if not security.users_file:
        return []
    path = with_home(security.users_file)
    changed_ms = read_change_time(path)  # First, or a file that is replaced now would pass for newer.
    declared = await asyncio.to_thread(users_file.read_file, path)
    file = UsersFile(declared, f"users_file: {path}", changed_ms, is_shared)
    return await users_sync.apply(accounts, file, policies)


@dataclass
class Reloader:
    """Reloads the file, if there is one, whenever that is `requested` or its Secret is renewed. `trouble` says what is
    not in effect."""

    config: Config
    accounts: Accounts
    engine: Engine
    requested: asyncio.Event
    trouble: str = ""
    _mounted: MountedFiles = field(init=False)
    _policies: PolicyCache = field(init=False, default_factory=PolicyCache)

    def __post_init__(self) -> None:
        name = self.config.security.users_file
        self._mounted = MountedFiles(with_home(name)) if name else MountedFiles()

    async def start(self) -> None:
        """Applies the file, or leaves that to the loop if others keep changing users. Raises as `apply`."""
        try:
            await self._declare()
        except Contended:
            self.requested.set()

    def build_loop(self) -> Loop:
        return Loop("users file", "Edits of the users file are not applied.", self._reload, 0, step_s_max=APPLY_S_MAX)

    async def _reload(self) -> Sleep | None:
        """Waits until the file is due, and applies it. A bad file is reported and changes nothing; any other failure
        is tried again."""
        if not self.config.security.users_file:
            return DONE
        await self._wait_for_change()
        try:
            await self._declare()
        except CqsError as error:
            self.trouble = f"The users file was not reloaded, so its edits are not in effect: {error}"
            _log.error("users_file_not_reloaded", reason=str(error))
            if not isinstance(error, ConfigError):
                self.requested.set()
                return Sleep(RETRY_S)
            await self.engine.change_log.write(_build_actor(self.accounts), _ACTION, Change(error=str(error)))
        except Exception:
            self.requested.set()
            raise
        else:
            _log.info("users_file_reloaded")
        return None

    async def _wait_for_change(self) -> None:
        report_progress(math.inf)
        while not (self._mounted.poll() or self.requested.is_set()):
            await wait_for_any(self.requested, wait_s=POLL_S if self._mounted else None)
        self.requested.clear()
        report_progress()

    async def _declare(self) -> None:
        """Applies the file, and logs what it changes and what still differs."""
        applying = apply(
            self.config, self.accounts, is_shared=find_backend(self.config).is_shared, policies=self._policies
        )
        differences = await self.engine.change_log.record(_build_actor(self.accounts), _ACTION, applying)
        for one in differences:
            _log.warning("users_file_differs", reason=one.text, hint=one.to_do)
        self.trouble = _NOT_APPLIED if any(one.is_refusal for one in differences) else ""
        if self.config.security.auth == "open":
            return
        stored = await self.accounts.identities()
        if not (stored.keys or any(user.trusts for user in stored.users)):
            _log.warning("no_access_keys", hint="no request can be signed: run `cqs user add` and `cqs key add`")


def _build_actor(accounts: Accounts) -> Actor:
    return Actor(who="users file", account=accounts.home, via=Via.USERS_FILE)
