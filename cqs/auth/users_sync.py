"""Applies a users file to the store, by a three-way merge with what the file said last time (`Declarations`).

    file, against last time    store
    ───────────────────────    ─────
    an entry is new            it is created. If it exists, it stays as it is, since the console may have changed it;
                               but no console changes a secret, so a key that is older than the file gets the file's
    a value was edited         gets that value; a deleted user is created again, a deleted key only with a new secret
    an entry is unchanged      keeps what the console or a command did, also a deletion
    an entry is gone           it stays, or is disabled once. The file never enables anything

Whatever still differs afterwards is reported. All writes are one conditional write, so a bad file changes nothing, and
of several nodes with the same file one applies it.

The nodes of a cluster get a new file one after another. So an entry remembers the time of the file that last changed
it, and an older file leaves it alone:

    node A                           store                  node B
    file of 10:05, new secret ═════► new secret, 10:05
                                                    ◄────── restarts with the file of 09:00: reports it, undoes nothing
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple, TypeVar

from msgspec.structs import replace

from cqs.auth.accounts import (
    KEYS_PER_USER_MAX,
    Accounts,
    check_not_last,
    describe_key,
    describe_user,
    is_administrating,
    without_sessions,
)
from cqs.auth.passwords import check_hash
from cqs.auth.users_file import Declared, DeclaredKey, DeclaredUser
from cqs.changes.notes import Change
from cqs.errors import ConfigError, IdentityError, StoreUnavailable
from cqs.identity import (
    AccessKey,
    Declaration,
    Declarations,
    Identities,
    KeyDeclaration,
    Presence,
    User,
    UserDeclaration,
)
from cqs.store.identity import Record

CLOCK_SKEW_MS_MAX = 60_000
"""A remembered time that is further in the future came from a wrong clock, and holds up no edit."""
_TRIES_MAX = 10
_MAKE_EQUAL = "edit the file, or change the user in the console or with `cqs user`"
D = TypeVar("D", bound=Declaration)
R = TypeVar("R", User, AccessKey)


@dataclass(frozen=True, slots=True)
class UsersFile:
    """A file to apply. `origin` names it in errors; `changed_ms` is when it last changed on this machine. `is_shared`:
    other nodes apply theirs to the same store. `is_disabling`: what has left it is disabled."""

    declared: Declared
    origin: str
    changed_ms: int = 0
    is_shared: bool = False
    is_disabling: bool = False


class Difference(NamedTuple):
    """Where file and store disagree, and what to do about it."""

    text: str
    to_do: str


async def apply(accounts: Accounts, file: UsersFile) -> list[Difference]:
    """All or nothing; may be repeated. Raises ConfigError, StoreUnavailable, OutcomeUnknown."""
    for _ in range(_TRIES_MAX):
        stored = await accounts.identities()
        merge = _Merge(accounts, file, stored)
        await merge.run()
        records = merge.list_records()
        if not records or await accounts.save_all(stored.version, records, merge.changes):
            return merge.differences
    raise StoreUnavailable("The users file was not applied, because others kept changing users or keys. Try again.")


class _Merge:
    """Works out, without writing, what one file makes of one state of the store."""

    def __init__(self, accounts: Accounts, file: UsersFile, stored: Identities) -> None:
        self.changes: list[Change] = []
        self.differences: list[Difference] = []
        self._accounts = accounts
        self._file = file
        self._file_ms = file.changed_ms if file.is_shared else 0
        self._stored = stored
        self._users = {user.name: user for user in stored.users}
        self._keys = {key.key_id: key for key in stored.keys}
        self._declared_users = dict(stored.declarations.users)
        self._declared_keys = dict(stored.declarations.keys)

    async def run(self) -> None:
        """Raises ConfigError."""
        users, place = self._file.declared.user, self._file.origin
        try:
            for one in users:
                place = f"{self._file.origin}: user {one.name!r}"
                await self._merge_user(one)
                for key in one.keys:
                    self._merge_key(one.name, key)
            place = self._file.origin
            for name in sorted(self._declared_users.keys() - {one.name for one in users}):
                self._remove_user(name)
            for key_id in sorted(self._declared_keys.keys() - {key.id for one in users for key in one.keys}):
                self._remove_key(key_id)
            self._check_result()
        except IdentityError as error:
            raise ConfigError(f"{place}: {error}") from error

    def list_records(self) -> list[Record]:
        """Those to write."""
        stored = self._stored
        before = {*stored.users, *stored.keys}
        users = [user for user in self._users.values() if user not in before]
        accounts = {user.account for user in users} - {one.account_id for one in stored.accounts}
        declarations = Declarations(self._declared_users, self._declared_keys)
        return [
            *map(self._accounts.build_account, sorted(accounts)),
            *users,
            *(key for key in self._keys.values() if key not in before),
            *([declarations] if declarations != stored.declarations else []),
        ]

    async def _merge_user(self, one: DeclaredUser) -> None:
        last, user = self._declared_users.get(one.name), self._users.get(one.name)
        now = UserDeclaration(account=one.account, role=one.role, password_hash=await self._hash(one, last, user))
        if last is None or replace(last, file_ms=0) != now:
            if self._is_outdated(f"user {one.name}", last):
                return
            self._declared_users[one.name] = replace(now, file_ms=self._file_ms)
            account = one.account or self._accounts.home
            if user is None:
                self._put_user(self._accounts.build_user(one.name, account, one.role, now.password_hash))
            elif last is not None and _is_about(last, user):
                self._edit_user(user, last, now)
        await self._compare_user(one, now.password_hash)

    async def _hash(self, one: DeclaredUser, *known: UserDeclaration | User | None) -> str:
        """A known hash of the file's password if there is one, so that equal passwords compare equal."""
        if not one.password:
            return one.password_hash and check_hash(one.password_hash)
        for text in dict.fromkeys(each.password_hash for each in known if each and each.password_hash):
            if await self._accounts.passwords.is_right(text, one.password):
                return text
        return await self._accounts.passwords.hash(one.password)

    def _edit_user(self, user: User, last: UserDeclaration, now: UserDeclaration) -> None:
        home = self._accounts.home
        is_moved = now.account != last.account and user.account == (last.account or home)
        edited = replace(
            user,
            account=self._accounts.build_account(now.account or home).account_id if is_moved else user.account,
            role=user.role if now.role == last.role else now.role,
            password_hash=user.password_hash if now.password_hash == last.password_hash else now.password_hash,
        )
        if edited != user:
            self._put_user(without_sessions(edited, version=user.version + 1))

    async def _compare_user(self, one: DeclaredUser, password_hash: str) -> None:
        what, user = f"user {one.name}", self._users.get(one.name)
        if user is None:
            self._differ(f"{what} was deleted, but is still in the file", "remove it, or edit it to create it again")
            return
        if one.account and user.account != one.account:
            raise IdentityError(f"it belongs to account {user.account}, not {one.account}.")
        if not user.is_enabled:
            self._differ(f"{what} is disabled, but still in the file", "remove it from the file, or enable it")
        if user.role != one.role:
            self._differ(f"{what} has the role {user.role}, but the file says {one.role}", _MAKE_EQUAL)
        if user.password_hash != password_hash and not (
            one.password and await self._accounts.passwords.is_right(user.password_hash, one.password)
        ):
            self._differ(f"the password of {what} is not as the file says", _MAKE_EQUAL)

    def _merge_key(self, owner: str, one: DeclaredKey) -> None:
        last, key = self._declared_keys.get(one.id), self._keys.get(one.id)
        secret = self._accounts.read_secret(one.id, key.sealed) if key else None
        if key is not None and secret is None:
            return  # This node lacks the master key, which is reported at its start, and must not replace it.
        last_secret = self._accounts.read_secret(one.id, last.sealed) if last else None
        if last is None or (last.presence, last.user, last_secret) != (Presence.LISTED, owner, one.secret):
            if self._is_outdated(f"access key {one.id}", last):
                return
            if owner not in self._users:
                return  # Reported with the user. The edit is applied when the user is back.
            new = self._accounts.build_key(owner, one.id, one.secret)
            self._declared_keys[one.id] = KeyDeclaration(user=owner, sealed=new.sealed, file_ms=self._file_ms)
            if key is None:
                if one.secret != last_secret:
                    self._put_key(new, "created")
            elif last is not None and last_secret is not None and _is_about(last, key):
                self._edit_key(key, new, last, is_new_secret=one.secret not in (secret, last_secret))
            else:
                is_older = key.created_ms <= self._file.changed_ms
                self._edit_key(key, new, None, is_new_secret=is_older and one.secret != secret)
        self._compare_key(owner, one)

    def _edit_key(self, key: AccessKey, new: AccessKey, last: KeyDeclaration | None, *, is_new_secret: bool) -> None:
        edited, details = key, []
        if is_new_secret:
            edited = replace(edited, sealed=new.sealed)
            details.append("new secret")
        if last is not None and last.user == key.user != new.user:
            edited = replace(edited, user=new.user)
            details.append(f"moved from {key.user}")
        if details:
            self._put_key(replace(edited, version=key.version + 1), ", ".join(details))

    def _compare_key(self, owner: str, one: DeclaredKey) -> None:
        what, key = f"access key {one.id}", self._keys.get(one.id)
        if key is None:
            self._differ(f"{what} was deleted, but is still in the file", "remove it, or give it a new secret")
            return
        if key.user != owner:
            raise IdentityError(f"access key {one.id!r} is {key.user!r}'s.")
        if not key.is_enabled:
            self._differ(f"{what} is disabled, but still in the file", "remove it from the file, or enable it")
        if self._accounts.read_secret(one.id, key.sealed) != one.secret:
            self._differ(f"the secret of {what} is not the file's", "write the one in use, or a new one, into the file")

    def _remove_user(self, name: str) -> None:
        self._declared_users[name], user = self._remove(f"user {name}", self._declared_users[name], self._users, name)
        if user is not None:
            self._put_user(without_sessions(user))

    def _remove_key(self, key_id: str) -> None:
        last = self._declared_keys[key_id]
        self._declared_keys[key_id], key = self._remove(f"access key {key_id}", last, self._keys, key_id)
        if key is not None:
            self._put_key(key, "disabled")

    def _remove(self, what: str, last: D, records: Mapping[str, R], name: str) -> tuple[D, R | None]:
        """For an entry that is not in the file: what to remember, and its disabled record if that is to be written."""
        record = records.get(name)
        if last.presence is Presence.LISTED:
            if self._is_outdated(what, last):
                return last, None
            created_ms = record.created_ms if record else 0
            last = replace(last, presence=Presence.REMOVED, file_ms=self._file_ms, created_ms=created_ms)
        if record is None or not _is_about(last, record):
            return last, None
        if self._file.is_disabling and last.presence is Presence.REMOVED:
            disabled = replace(record, is_enabled=False, version=record.version + 1) if record.is_enabled else None
            return replace(last, presence=Presence.DISABLED), disabled
        if record.is_enabled:
            option = "" if self._file.is_disabling else ', or set users_file_removed = "disable"'
            self._differ(f"{what} has left the file, but is still enabled", f"disable or delete it{option}")
        return last, None

    def _is_outdated(self, what: str, last: Declaration | None) -> bool:
        """Whether a newer file has changed the entry; reports that."""
        latest_ms = self._accounts.clock.now_ms() + CLOCK_SKEW_MS_MAX
        if last is None or not self._file.changed_ms < last.file_ms <= latest_ms:
            return False
        self._differ(
            f"{what} was changed by a newer users file, so this one is not applied to it",
            "give this node the newer file; or, to apply this one, `touch` it and reload",
        )
        return True

    def _check_result(self) -> None:
        result = replace(self._stored, users=tuple(self._users.values()))
        for before in filter(is_administrating, self._stored.users):
            after = self._users[before.name]
            if not is_administrating(after) or after.account != before.account:
                check_not_last(result, before, self._accounts.home)
        for name, count in Counter(key.user for key in self._keys.values()).items():
            if count > KEYS_PER_USER_MAX and count > sum(key.user == name for key in self._stored.keys):
                raise IdentityError(f"{name!r} would have more than {KEYS_PER_USER_MAX} access keys: delete one first.")

    def _put_user(self, user: User) -> None:
        self.changes.append(describe_user(self._users.get(user.name), user))
        self._users[user.name] = user

    def _put_key(self, key: AccessKey, detail: str) -> None:
        self.changes.append(describe_key(key, detail))
        self._keys[key.key_id] = key

    def _differ(self, text: str, to_do: str) -> None:
        self.differences.append(Difference(text, to_do))


def _is_about(last: Declaration, record: User | AccessKey) -> bool:
    """False for a record that was given the name after the entry had left the file."""
    return last.presence is Presence.LISTED or last.created_ms == record.created_ms
