"""Caches access keys in memory, so that looking one up never blocks. A cache older than STALE_MS_MAX is not trusted.

    store     version 7 ──────── key disabled: version 8
    node A    checks each second ─────┴─► reads all again: the key stops working here
    node B    can't reach the store ──────────── STALE_MS_MAX ──► rejects all calls (503) until it can

So a disabled key stops working on every node within STALE_MS_MAX, even on one that is cut off. A node that makes a
change itself refreshes at once. After a pause of the whole process (a laptop's sleep) the keys are outdated, too,
though the store answers: then the first requests wait for the next refresh instead of being rejected (`catch_up`).
The same holds for the roles of temporary credentials.
"""

import asyncio
import contextlib

import structlog

from cqs.auth.encryption import Cipher, DecryptionFailed
from cqs.auth.key_usage import KeyUsage
from cqs.auth.sessions import Roles, Sessions, index_roles
from cqs.errors import CqsError, ServiceUnavailable
from cqs.model.identity import AccessKey, Caller, Credential, Identities, User
from cqs.store.identity import IdentityStore
from cqs.util.clock import Clock
from cqs.util.loops import Loop

REFRESH_MS = 1_000
STALE_MS_MAX = 5_000
CATCH_UP_S_MAX = 2.0

_UNDECRYPTABLE = (
    "The master key does not decrypt access key {} ({} in all), whose calls fail. Add the master key that encrypted "
    "it, or delete it."
)
_log = structlog.get_logger("cqs.credentials")


def usable_keys(identities: Identities) -> dict[str, tuple[AccessKey, User]]:
    """Returns the keys that are enabled and belong to an enabled user, by id."""
    users = {user.name: user for user in identities.users if user.is_enabled}
    return {key.key_id: (key, users[key.user]) for key in identities.keys if key.is_enabled and key.user in users}


def find_undecryptable(identities: Identities, cipher: Cipher) -> list[str]:
    """Returns the ids of usable keys whose secret no configured master key decrypts. Reported at startup rather than at
    the first call."""
    return [key_id for key_id, (key, _) in usable_keys(identities).items() if not _is_decryptable(key, cipher)]


def _is_decryptable(key: AccessKey, cipher: Cipher) -> bool:
    try:
        cipher.decrypt(key.sealed, key.key_id)
    except DecryptionFailed:
        return False
    return True


class KeysOutdated(ServiceUnavailable):
    """Raised when the access keys were last read too long ago to trust them."""

    def __init__(self) -> None:
        super().__init__("Access keys can't be checked now: the store does not answer. Try again.")


class Credentials:
    """Keeps all access keys in memory, and refreshes them from the store every second. Belongs to one event loop."""

    def __init__(
        self,
        store: IdentityStore,
        cipher: Cipher,
        clock: Clock,
        *,
        store_secret: bytes = b"",
        stale_ms_max: int = STALE_MS_MAX,
    ) -> None:
        self._store = store
        self._cipher = cipher
        self._clock = clock
        self._stale_ms_max = stale_ms_max
        self._lock = asyncio.Lock()
        self.identities = Identities(version=-1)
        """All accounts, users and keys, as of the last refresh."""
        self.owners: dict[str, str] = {}
        """The user's name by the id of each key, usable or not."""
        self.usage = KeyUsage(store, self._read_key_ids)
        self.sessions = Sessions(self._get_roles, cipher, store_secret, clock)
        self._roles: Roles = {}
        self._refreshed_ms: int | None = None
        self._poll_started_ms = 0
        self._has_failed = False
        """The last poll failed."""
        self._keys: dict[str, tuple[AccessKey, User]] = {}
        self._decrypted: dict[str, Credential] = {}
        self._undecryptable: set[str] = set()
        self.trouble = ""
        """A warning about keys that can't be decrypted, or "" if there are none."""

    def find(self, key_id: str) -> Credential | None:
        """Returns the key, or None if it is unknown, disabled or belongs to a disabled user. Raises KeysOutdated if the
        last refresh is too old, ServiceUnavailable if the key's secret can't be decrypted."""
        if self._is_outdated():
            raise KeysOutdated
        found = self._decrypted.get(key_id)
        if found is not None:
            return found
        known = self._keys.get(key_id)
        if known is None:
            return None
        found = self._decrypted[key_id] = self._decrypt(*known)
        return found

    async def refresh(self) -> None:
        """Checks for changes, and reads everything again if there are any. Raises what the store raises."""
        async with self._lock:
            await self._poll()

    async def reload(self) -> None:
        """Reads everything again, even if the version is the same. Raises what the store raises."""
        known = self.identities
        stored = await self._store.identities()  # Without the lock, so that it can't make the keys outdated.
        if self.identities is known and stored != known:
            self._apply(stored)

    async def catch_up(self) -> None:
        """Waits until the keys have been read again, for a call that found them outdated. It waits at most
        CATCH_UP_S_MAX, and not at all if the store has failed or has been silent for longer than REFRESH_MS. Raises
        nothing."""
        is_hanging = self._lock.locked() and self._clock.now_ms() - self._poll_started_ms > REFRESH_MS
        if not (self._has_failed or is_hanging):
            with contextlib.suppress(CqsError, TimeoutError):
                await asyncio.wait_for(self._poll_if_outdated(), CATCH_UP_S_MAX)

    def build_loop(self) -> Loop:
        effect = "Signed calls are refused."
        return Loop("access keys", effect, self.refresh, REFRESH_MS / 1_000, event="access_keys_unknown")

    def _get_roles(self) -> Roles:
        if self._is_outdated():
            raise KeysOutdated
        return self._roles

    async def _read_key_ids(self) -> set[str]:
        await self.refresh()
        return set(self.owners)

    def _is_outdated(self) -> bool:
        return self._refreshed_ms is None or abs(self._clock.now_ms() - self._refreshed_ms) > self._stale_ms_max

    async def _poll_if_outdated(self) -> None:
        async with self._lock:
            if self._is_outdated() and not self._has_failed:
                await self._poll()

    async def _poll(self) -> None:
        """Reads the identities if their version has changed. Call it with the lock held."""
        started_ms = self._poll_started_ms = self._clock.now_ms()
        try:
            if await self._store.identities_version() != self.identities.version:
                started_ms = self._clock.now_ms()
                self._apply(await self._store.identities())
        except CqsError:
            self._has_failed = True
            raise
        self._refreshed_ms, self._has_failed = started_ms, False

    def _apply(self, identities: Identities) -> None:
        keys = usable_keys(identities)
        same = {key_id for key_id, one in keys.items() if self._keys.get(key_id) == one}
        self._decrypted = {key_id: one for key_id, one in self._decrypted.items() if key_id in same}
        self._keys = keys
        if (roles := index_roles(identities.users)) != self._roles:
            self._roles = roles
        self.identities = identities
        self.owners = {key.key_id: key.user for key in identities.keys}
        wrong = {key_id for key_id in keys.keys() - same if not _is_decryptable(keys[key_id][0], self._cipher)}
        wrong = self._undecryptable = wrong | (self._undecryptable & same)
        self.trouble = _UNDECRYPTABLE.format(min(wrong), len(wrong)) if wrong else ""

    def _decrypt(self, key: AccessKey, user: User) -> Credential:
        try:
            secret = self._cipher.decrypt(key.sealed, key.key_id)
        except DecryptionFailed as error:
            _log.error("access_key_undecryptable", key_id=key.key_id, reason=str(error))
            raise ServiceUnavailable(
                "This server can't decrypt the secret of this access key. Its operator should check the "
                "setting master_key."
            ) from error
        caller = Caller(
            account=user.account,
            user=user.name,
            user_id=user.user_id,
            role=user.role,
            key_id=key.key_id,
            secret_tag=hash(secret),
            policy=user.policy,
        )
        return Credential(key_id=key.key_id, secret=secret, caller=caller)
