"""Changes to accounts, users and access keys, for `cqs user`, the console and the users file.

Every change is a compare-and-set: it reads the record, modifies it and writes it only if nobody else has changed it
since; after a lost race it starts over. When the call returns, the change is in force on this node (`Credentials` are
refreshed), and within seconds on the others. No change may remove the last administrator who can log in. Changes are
noted for the change log.
"""

import copy
import re
import secrets
from base64 import b32encode
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import msgspec

from cqs.auth.credentials import Credentials
from cqs.auth.encryption import Cipher, DecryptionFailed
from cqs.auth.key_ring import KeyRing
from cqs.auth.passwords import Passwords, check_hash, is_unicode
from cqs.auth.policy.identity import compose
from cqs.auth.policy.lint import check_user_policy
from cqs.errors import CqsError, IdentityError, NoSuchIdentity, RequestThrottled
from cqs.model.features import IDENTITY_POLICIES, TRUSTS, Feature, require_nothing
from cqs.model.identity import (
    ACCOUNT_ID,
    DEFAULT_ACCOUNT,
    DOT_SEGMENTS,
    KEY_ID,
    USER_NAME,
    AccessKey,
    Account,
    EndedSession,
    Identities,
    Role,
    Trust,
    User,
)
from cqs.model.trusts import check_count, check_slash, describe_trust, subtract, unite
from cqs.store.identity import IdentityStore, PartlySaved, Record
from cqs.telemetry.changes.notes import Change, compare, join, note_write
from cqs.util.clock import Clock
from cqs.util.locks import KeyedLocks
from cqs.util.token_bucket import TokenBuckets


def is_administrating(user: User) -> bool:
    """Returns whether the user can log in and manage others."""
    return user.role is Role.ADMINISTRATOR and user.is_enabled and bool(user.password_hash)


def is_console_locked(identities: Identities) -> bool:
    """Returns whether the console of an open server asks for a login, which it does once anybody has a password. A
    disabled user counts, or disabling it would let everybody in."""
    return any(user.password_hash for user in identities.users)


def check_not_last(identities: Identities, user: User, home: str) -> None:
    """Checks that another administrator is left. Call before a user loses its administrator rights. Raises
    IdentityError if then nobody could log in to manage users without access to the server's files, or nobody could
    manage the server's own account, `home`."""
    if not is_administrating(user):
        return
    others = [one for one in identities.users if is_administrating(one) and one.name != user.name]
    if not others or (user.account == home and all(one.account != home for one in others)):
        whose = f" of the server's own account ({home})" if others else ""
        raise IdentityError(f"{user.name!r} is the last administrator{whose} who can log in: make another one first.")


def check_restricted(policy: str, role: Role, password: str) -> None:
    """Raises IdentityError if a user with a policy could get around it."""
    if policy and role is Role.ADMINISTRATOR:
        raise IdentityError("An administrator can't have a policy, since it could remove it: use the role operator.")
    if policy and password:
        raise IdentityError(
            "A user can't have both a policy and a password, since the console shows the whole account: remove the "
            "password, or use two users."
        )


ENDED_SESSIONS_MAX = 64
"""Logged-out sessions remembered per user; one more ends all sessions of the user."""


def without_sessions(user: User, **changes: object) -> User:
    """Returns the user with these changes, logged out everywhere."""
    return msgspec.structs.replace(user, sessions=user.sessions + 1, ended=(), **changes)


def without_session(user: User, sid: str, until_ms: int, now_ms: int) -> User:
    """Returns the user logged out of one session, whose cookie is valid until `until_ms`. Idempotent."""
    if any(one.sid == sid for one in user.ended):
        return user
    kept = (*(one for one in user.ended if one.until_ms > now_ms), EndedSession(sid, until_ms))
    return without_sessions(user) if len(kept) > ENDED_SESSIONS_MAX else msgspec.structs.replace(user, ended=kept)


DELETION = re.compile(r"deleted, with its keys; id (?P<id>\w+), account (?P<account>\d+)")
"""Reads the detail that `describe_deletion` writes."""


def describe_deletion(user: User) -> Change:
    """Returns the change log's line for a deleted user. It is the last place that links the id to the name."""
    return Change(user.name, f"deleted, with its keys; id {user.user_id}, account {user.account}")


def describe_user(before: User | None, after: User) -> Change:
    """Returns what a write changes, for the change log; nothing if it only ends sessions."""
    old = {"account": before.account, "role": before.role} if before else {}
    parts = [*([] if before else ["created"]), *compare(old, {"account": after.account, "role": after.role})]
    if after.password_hash != (before.password_hash if before else ""):
        parts.append("new password" if after.password_hash else "no password")
    if after.policy != (before.policy if before else ""):
        parts.append(f"policy={after.policy}" if after.policy else "no policy")
    trusted = before.trusts if before else ()
    parts += [f"no longer trusts {describe_trust(one)}" for one in subtract(trusted, after.trusts)]
    parts += [f"trusts {describe_trust(one)}" for one in subtract(after.trusts, trusted)]
    if before and after.is_enabled != before.is_enabled:
        parts.append("enabled" if after.is_enabled else "disabled")
    return Change(after.name, join(parts))


def describe_key(key: AccessKey, detail: str) -> Change:
    """Describes a change of the key for the change log."""
    return Change(key.user, f"key {key.key_id}: {detail}")


KEYS_PER_USER_MAX = 10
USERS_PER_ACCOUNT_MAX = 5_000
"""As in IAM. After each change, every node reads all users."""
SECRET_LENGTH_MIN, SECRET_LENGTH_MAX = 1, 128
CHANGES_PER_S, CHANGES_AT_ONCE = 10, 100
"""The rate and burst of changes that are allowed to an account other than the server's own. All changes compete for one
version, so a flood would starve the rest."""
_TRIES_MAX = 10


class NewKey(msgspec.Struct, frozen=True):
    """Holds an access key with its secret in plain text, which is shown once."""

    key_id: str
    secret: str

    def __repr__(self) -> str:
        return f"NewKey({self.key_id!r})"


class Accounts:
    """Creates, changes and deletes accounts, users and access keys. All changes raise IdentityError (its text says
    why), StoreUnavailable or OutcomeUnknown."""

    def __init__(
        self,
        store: IdentityStore,
        cipher: Cipher,
        passwords: Passwords,
        clock: Clock,
        credentials: Credentials,
        home: str = DEFAULT_ACCOUNT,
        require: Callable[[Feature], Awaitable[None]] = require_nothing,
        issuers: Sequence[str] = (),
    ) -> None:
        """`home` is the server's own account, whose administrators manage all others. `require` checks that all servers
        can read a stored feature; a change that sets a policy or a trust calls it, and passes on its errors.
        `issuers` are those of the setting oidc_issuers."""
        self.issuers = issuers
        self._require = require
        self.home = home
        self._store = store
        self.cipher = cipher
        self.key_ring = KeyRing(store, cipher, require)
        self.passwords = passwords
        self.clock = clock
        self._credentials = credentials
        self._only = ""
        """If set, the users and keys of other accounts appear not to exist to a change."""
        self._pace, self._turns = TokenBuckets(CHANGES_PER_S, CHANGES_AT_ONCE), KeyedLocks()

    async def admit(self, account: str) -> Accounts:
        """Waits until the rate limit lets an administrator of this account make one change. Returns an `Accounts` that
        changes only what that administrator manages. Raises RequestThrottled if another change of the account is
        waiting already."""
        if account == self.home:
            return self
        if self._turns[account].locked():
            raise RequestThrottled
        async with self._turns[account]:
            while wait_ms := self._pace.take(account, self.clock.now_ms()):
                await self.clock.sleep(wait_ms / 1_000)
        confined = copy.copy(self)
        confined._only = account
        return confined

    async def identities(self) -> Identities:
        """Returns all accounts, users and keys, read from the store now."""
        return await self._store.identities()

    def get_cached_identities(self) -> Identities:
        """Returns all accounts, users and keys as of the last refresh."""
        return self._credentials.identities

    def get_key_owner(self, key_id: str) -> str:
        """Returns the name of the key's user as of the last refresh, also if it is disabled; "" if there is no such
        key."""
        return self._credentials.owners.get(key_id, "")

    async def read_key_usage(self) -> dict[str, int]:
        """Returns the time at which each access key last signed a call, by key id."""
        return await self._credentials.usage.read()

    async def check_policy(self, policy: str, account: str) -> list[str]:
        """Returns the warnings about the policy of a user in this account."""
        known = None if self._only else {self.home, *(one.account_id for one in (await self.identities()).accounts)}
        return check_user_policy(policy, account, known)

    def build_account(self, account_id: str, name: str = "") -> Account:
        """Returns a checked account, not stored yet."""
        if not ACCOUNT_ID.fullmatch(account_id):
            raise IdentityError(f"{account_id!r} is not an account id: it must be twelve digits.")
        return Account(account_id=account_id, name=name, created_ms=self.clock.now_ms())

    def build_user(self, name: str, account_id: str, role: Role, password_hash: str, policy: str = "") -> User:
        """Returns a checked user, not stored yet."""
        if not USER_NAME.fullmatch(name):
            raise IdentityError(f"{name!r} is not a valid user name: use 1 to 64 letters, digits and + = , . @ _ -")
        if name in DOT_SEGMENTS:
            raise IdentityError(f"{name!r} is not a valid user name, since it can't be part of a URL: choose another.")
        check_restricted(policy, role, password_hash)
        return User(
            name=name,
            account=self.build_account(account_id).account_id,
            role=role,
            user_id="AIDA" + _letters(17),
            password_hash=password_hash,
            policy=policy,
            created_ms=self.clock.now_ms(),
        )

    def build_key(self, name: str, key_id: str, secret: str) -> AccessKey:
        """Returns a checked key of this user, not stored yet."""
        if not KEY_ID.fullmatch(key_id):
            raise IdentityError(f"{key_id!r} is not a valid key id: use 1 to 128 letters, digits and underscores.")
        if not SECRET_LENGTH_MIN <= len(secret) <= SECRET_LENGTH_MAX:
            raise IdentityError(f"A secret must have {SECRET_LENGTH_MIN} to {SECRET_LENGTH_MAX} characters.")
        if not is_unicode(secret):
            raise IdentityError("A secret must be valid UTF-8.")
        sealed = self.cipher.encrypt(secret.encode(), key_id)
        return AccessKey(key_id=key_id, user=name, sealed=sealed, created_ms=self.clock.now_ms())

    def read_secret(self, key_id: str, sealed: bytes) -> str | None:
        """Returns the secret of an access key, or None if no master key decrypts it."""
        try:
            return self.cipher.decrypt(sealed, key_id).decode()
        except DecryptionFailed:
            return None

    async def save_all(self, version: int, records: Sequence[Record], changes: Sequence[Change] = ()) -> bool:
        """Writes the records if the identities still have this version, and returns whether it did. The caller has
        checked the records, and `changes` describe them."""
        if any(isinstance(one, User) and one.policy for one in records):
            await self._require(IDENTITY_POLICIES)
        if any(isinstance(one, User) and one.trusts for one in records):
            await self._require(TRUSTS)
        try:
            is_saved = await note_write(self._store.save_all(version, records), *changes)
        except PartlySaved:
            await self._credentials.refresh()
            raise
        await self._credentials.refresh()
        return is_saved

    async def add_account(self, account_id: str, name: str = "") -> Account:
        """Returns the account. Creates it if it does not exist; an existing one is not changed."""
        account = self.build_account(account_id, name)
        if await self._store.save_account(account):
            return account
        known = [one for one in (await self._store.identities()).accounts if one.account_id == account_id]
        return known[0] if known else account

    async def add_user(
        self,
        name: str,
        account_id: str,
        role: Role,
        password: str = "",
        password_hash: str = "",
        policy: str | None = None,
    ) -> User:
        """Creates a user, and its account if that does not exist. A user without a password can't log in."""
        kept = check_hash(password_hash) if password_hash else ""
        policy = "" if policy is None else compose([policy], {})
        user = self.build_user(
            name, account_id, role, await self.passwords.hash(password) if password else kept, policy
        )
        await self._credentials.refresh()
        identities = self._credentials.identities
        if sum(one.account == account_id for one in identities.users) >= USERS_PER_ACCOUNT_MAX:
            raise IdentityError(f"Account {account_id} has {USERS_PER_ACCOUNT_MAX} users already: delete one first.")
        if policy and all(one.name != name for one in identities.users):
            await self._require(IDENTITY_POLICIES)
        elif policy:
            raise IdentityError(f"There is a user {name!r} already.")
        if all(one.account_id != account_id for one in identities.accounts):
            await self.add_account(account_id)
        if not await note_write(self._store.save_user(user), describe_user(None, user)):
            raise IdentityError(f"There is a user {name!r} already.")
        await self._credentials.refresh()
        return user

    async def set_password(self, name: str, password: str) -> None:
        """Sets the user's console password, and ends its sessions. An empty `password` removes it: the user can't log
        in any more."""
        kept = await self.passwords.hash(password) if password else ""
        await self._change_user(name, lambda user: without_sessions(user, password_hash=kept))

    async def change_password(self, user: User, password: str) -> User:
        """Replaces the password of a user who has just given the current one, and ends its sessions. Returns the user
        as changed. A change of the user since that check wins, or the old password could undo a reset:

            the user          old password is right ──────────────────► change_password: refused
            an administrator                         set_password
        """
        kept = await self.passwords.hash(password)

        def change(present: User) -> User:
            if (present.user_id, present.sessions) != (user.user_id, user.sessions):
                raise IdentityError(f"{user.name!r} has been changed meanwhile: log in again.")
            return without_sessions(present, password_hash=kept)

        await self._change_user(user.name, change)
        return change(user)

    async def set_role(self, name: str, role: Role) -> None:
        await self._change_user(name, lambda user: without_sessions(user, role=role))

    async def set_policy(self, name: str, policy: str) -> None:
        """Sets the policy that restricts the user. An empty `policy` removes it: then only its role restricts the
        user."""
        kept = compose([policy], {}) if policy else ""
        await self._change_user(name, lambda user: msgspec.structs.replace(user, policy=kept))

    async def add_trust(self, name: str, trust: Trust) -> None:
        """Adds the subjects of a checked trust to those that the user trusts. Idempotent."""
        check_slash(trust.issuer, self.issuers)

        def change(user: User) -> User:
            check_count(trusts := unite(user.trusts, [trust]))
            return msgspec.structs.replace(user, trusts=trusts)

        await self._change_user(name, change)

    async def drop_trust(self, name: str, issuer: str, audience: str = "", subjects: Sequence[str] = ()) -> None:
        """Ends the user's trust in these subjects of the issuer. Without `subjects` that is all of them, and without
        `audience` for every audience. Raises NoSuchIdentity, and changes nothing, if one of them is not listed."""

        def change(user: User) -> User:
            chosen = [one for one in user.trusts if one.issuer == issuer and audience in ("", one.audience)]
            listed = {subject for one in chosen for subject in one.subjects}
            if not chosen or not listed.issuperset(subjects):
                has = "; ".join(map(describe_trust, user.trusts)) or "nobody"
                raise NoSuchIdentity(f"{name!r} has no such trust, so nothing was removed. It trusts {has}.")
            if subjects:
                chosen = [msgspec.structs.replace(one, subjects=tuple(listed.intersection(subjects))) for one in chosen]
            return msgspec.structs.replace(user, trusts=subtract(user.trusts, chosen))

        await self._change_user(name, change)

    async def set_user_enabled(self, name: str, is_enabled: bool) -> None:
        """Enables or disables the user, and ends its sessions. A disabled user can't log in, and none of its keys is
        accepted."""
        if is_enabled:
            await self._check_decryptable(lambda key: key.user == name and key.is_enabled)
        await self._change_user(name, lambda user: without_sessions(user, is_enabled=is_enabled))

    async def end_session(self, name: str, sid: str, until_ms: int) -> None:
        """Ends the console session permanently, on every node and across restarts. Idempotent."""
        now_ms = self.clock.now_ms()
        await self._change_user(name, lambda user: without_session(user, sid, until_ms, now_ms))

    async def end_sessions(self, name: str) -> None:
        """Ends all console sessions of the user."""
        await self._change_user(name, without_sessions)

    async def drop_user(self, name: str) -> None:
        """Removes the user and its keys."""
        identities = await self._store.identities()
        user = _find_user(identities, name, self._only)
        check_not_last(identities, user, self.home)
        if is_administrating(user):
            await self.set_user_enabled(name, False)
        if not await note_write(self._store.drop_user(name, user.account), describe_deletion(user)):
            raise NoSuchIdentity(f"There is no user {name!r}.")
        await self._credentials.refresh()

    async def user_with_password(self, name: str, password: str) -> User | None:
        """Returns the user, if it is enabled and the password is right, else None. An unknown name takes as long as a
        wrong password."""
        identities = await self._store.identities()
        known = [user for user in identities.users if user.name == name and user.is_enabled]
        user = known[0] if known else None
        if not await self.passwords.is_right(user.password_hash if user else "", password) or user is None:
            return None
        declared = identities.declarations.users.get(name)
        is_declared = declared is not None and declared.password_hash == user.password_hash
        if self.passwords.is_outdated(user.password_hash) and not is_declared:  # Or it would differ from the file's.
            with suppress(CqsError):
                await self._renew_hash(user, password)
        return user

    async def _renew_hash(self, user: User, password: str) -> None:
        """Hashes the same password with today's cost parameters. Does nothing if the password has been changed
        meanwhile."""
        kept = await self.passwords.hash(password)

        def change(present: User) -> User:
            is_same = present.password_hash == user.password_hash
            return msgspec.structs.replace(present, password_hash=kept) if is_same else present

        await self._change_user(user.name, change)

    async def add_key(self, name: str, key_id: str = "", secret: str = "") -> NewKey:
        """Creates an access key; an omitted id or secret is generated. The secret is never shown again."""
        identities = await self._store.identities()
        user = _find_user(identities, name, self._only)
        if sum(key.user == name for key in identities.keys) >= KEYS_PER_USER_MAX:
            raise IdentityError(f"{name!r} has {KEYS_PER_USER_MAX} access keys already: delete one first.")
        new = NewKey(key_id or "AKIA" + _letters(16), secret or secrets.token_urlsafe(30))
        key = self.build_key(name, new.key_id, new.secret)
        if not await note_write(self._store.save_key(key, user.account), describe_key(key, "created")):
            raise IdentityError(f"There is a key {new.key_id!r} already, or no user {name!r} any more.")
        await self._credentials.refresh()
        return new

    async def set_key_enabled(self, key_id: str, is_enabled: bool) -> None:
        if is_enabled:
            await self._check_decryptable(lambda key: key.key_id == key_id)
        detail = "enabled" if is_enabled else "disabled"
        await self._change_key(key_id, lambda key: msgspec.structs.replace(key, is_enabled=is_enabled), detail)

    async def drop_key(self, key_id: str) -> None:
        """Removes the key permanently."""
        key = _find_key(await self._store.identities(), key_id, self._only)
        if not await note_write(self._store.drop_key(key_id, self._only), describe_key(key, "deleted")):
            raise NoSuchIdentity(f"There is no access key {key_id!r}.")
        await self._credentials.refresh()

    async def reload(self) -> None:
        """Reads the users and all keys again, even if their version is the same."""
        await self._credentials.reload()
        self.key_ring.unwrap(self._credentials.identities)

    async def reencrypt(self) -> tuple[int, int, int]:
        """Re-encrypts under the first master key every secret that an older one encrypted, so that the older ones can
        be removed. Returns how many access keys, sealing keys and data keys those were. Changes nothing unless all can
        be decrypted, since a store that is half done needs both master keys."""
        await self._store.synchronize()  # Or it would write back a key that another data centre has revoked.
        await self.key_ring.check_rewrap()
        outdated = [key for key in (await self._store.identities()).keys if not self.cipher.is_current(key.sealed)]
        for key in outdated:
            self.cipher.decrypt(key.sealed, key.key_id)
        for key in outdated:
            await self._change_key(key.key_id, self._reencrypted, "resealed")
        await self._reencrypt_declarations()
        return len(outdated), *await self.key_ring.rewrap()

    async def _reencrypt_declarations(self) -> None:
        for _ in range(_TRIES_MAX):
            identities = await self._store.identities()
            keys = dict(identities.declarations.keys)
            for key_id, one in keys.items():
                if not self.cipher.is_current(one.sealed) and (secret := self.read_secret(key_id, one.sealed)):
                    keys[key_id] = msgspec.structs.replace(one, sealed=self.cipher.encrypt(secret.encode(), key_id))
            changed = msgspec.structs.replace(identities.declarations, keys=keys)
            if changed == identities.declarations or await self.save_all(identities.version, [changed]):
                return
        raise IdentityError("Access keys are being changed by others: try again.")

    def _reencrypted(self, key: AccessKey) -> AccessKey:
        secret = self.cipher.decrypt(key.sealed, key.key_id)
        return msgspec.structs.replace(key, sealed=self.cipher.encrypt(secret, key.key_id))

    async def _check_decryptable(self, is_enabling: Callable[[AccessKey], bool]) -> None:
        """Refuses to enable a key that can't be decrypted, except for the server's own account. Such a key keeps the
        server from starting, which no other account may cause."""
        for key in filter(is_enabling, (await self._store.identities()).keys if self._only else ()):
            if self.read_secret(key.key_id, key.sealed) is None:
                raise IdentityError(f"The secret of access key {key.key_id!r} can't be decrypted: delete the key.")

    async def _change_user(self, name: str, change: Callable[[User], User]) -> None:
        for _ in range(_TRIES_MAX):
            identities = await self._store.identities()
            user = _find_user(identities, name, self._only)
            changed = change(user)
            if not is_administrating(changed):
                check_not_last(identities, user, self.home)
            check_restricted(changed.policy, changed.role, changed.password_hash)
            if changed.policy and changed.policy != user.policy:
                await self._require(IDENTITY_POLICIES)
            if subtract(changed.trusts, user.trusts):
                await self._require(TRUSTS)
            write = self._store.save_user(msgspec.structs.replace(changed, version=user.version + 1))
            if await note_write(write, describe_user(user, changed)):
                await self._credentials.refresh()
                if is_administrating(user) and not is_administrating(changed):
                    await self._check_again(user)
                return
        raise IdentityError(f"{name!r} is being changed by others: try again.")

    async def _check_again(self, before: User) -> None:
        """Checks after a change that an administrator is still left. Two concurrent changes that each remove an
        administrator may each have seen the other's administrator. If nobody is left now, undoes this change and raises
        IdentityError."""
        try:
            check_not_last(await self._store.identities(), before, self.home)
        except IdentityError:
            was = {"role": before.role, "is_enabled": before.is_enabled, "password_hash": before.password_hash}
            await self._change_user(before.name, lambda user: msgspec.structs.replace(user, **was))
            raise

    async def _change_key(self, key_id: str, change: Callable[[AccessKey], AccessKey], detail: str) -> None:
        for _ in range(_TRIES_MAX):
            key = _find_key(await self._store.identities(), key_id, self._only)
            changed = change(key)
            write = self._store.save_key(msgspec.structs.replace(changed, version=key.version + 1), self._only)
            if await note_write(write, *([describe_key(key, detail)] if changed != key else [])):
                await self._credentials.refresh()
                return
        raise IdentityError(f"Access key {key_id!r} is being changed by others: try again.")


def _find_user(identities: Identities, name: str, account: str) -> User:
    for user in identities.users:
        if user.name == name and account in ("", user.account):
            return user
    raise NoSuchIdentity(f"There is no user {name!r}.")


def _find_key(identities: Identities, key_id: str, account: str) -> AccessKey:
    owners = {user.name for user in identities.users if account in ("", user.account)}
    for key in identities.keys:
        if key.key_id == key_id and (not account or key.user in owners):
            return key
    raise NoSuchIdentity(f"There is no access key {key_id!r}.")


def _letters(count: int) -> str:
    """Returns random capital letters and digits 2 to 7: five bits each."""
    return b32encode(secrets.token_bytes(count)).decode()[:count]
