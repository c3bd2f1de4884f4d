"""Applies the users file, in which an operator declares users and access keys, to the store. The console and commands
change those too, so this is a three-way merge with what the file said last time (`Declarations`).

    file, against last time    store
    ───────────────────────    ─────
    an entry is new            it is created. If it exists, it stays as it is, since the console may have changed it;
                               but no console changes a secret, so a key that is older than the file gets the file's
                               A policy or a lower role is applied in any case
    a value was edited         gets that value; a deleted user is created again, a deleted key only with a new secret
    an entry is unchanged      keeps what the console or a command did, also a deletion
    an entry is gone           it is disabled, once. The file never enables anything

Trusts are merged subject by subject, like keys: an edit adds and removes only the subjects that it adds and removes. An
entry that is gone takes its subjects along.

Taking a line out never grants anything. An entry that has lost its last permission may do nothing, and one that has
lost its role or account is refused if the default would give it more.

Whatever still differs afterwards is reported. The whole file is checked before any write, so a bad file changes
nothing. Writes are conditional, so of several nodes with the same file only one applies an entry.

Names and key ids are unique on the whole server, and any account's administrator may take a free one. So an entry is
about a record only in the entry's own account. Where another account has the name, that one entry is refused and the
rest is applied: only a mistake of the file, or of the server's own account, raises.

The nodes of a cluster get a new file one after another. So an entry remembers the time of the file that last changed
it, and an older file leaves it alone:

    node A                           store                  node B
    file of 10:05, new secret ═════► new secret, 10:05
                                                    ◄────── restarts with the file of 09:00: reports it, undoes nothing
"""

import math
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from cqs.auth.accounts import (
    KEYS_PER_USER_MAX,
    Accounts,
    check_not_last,
    check_restricted,
    describe_key,
    describe_user,
    is_administrating,
    without_sessions,
)
from cqs.auth.passwords import check_hash
from cqs.auth.policy.identity import NO_ACCESS
from cqs.auth.users_file import Declared, DeclaredKey, DeclaredUser, PolicyCache
from cqs.errors import ConfigError, IdentityError, StoreUnavailable, UnsupportedOperation
from cqs.model.identity import (
    AccessKey,
    Declaration,
    Declarations,
    Identities,
    KeyDeclaration,
    Presence,
    Role,
    User,
    UserDeclaration,
)
from cqs.model.trusts import KUBERNETES, check_slash, subtract, unite
from cqs.store.identity import PartlySaved, Record, is_user_of
from cqs.telemetry.changes.notes import Change

CLOCK_SKEW_MS_MAX = 60_000
"""How far in the future a file's remembered time may lie. A later time came from a wrong clock, and holds up no
edit."""
_TRIES_MAX = 10
_MAKE_EQUAL = "edit the file, or change the user in the console or with `cqs user`"
_SAY_WHAT = (
    'it does not say what the user may do. Name that, as in send = ["orders"], or write its role and '
    "full_access = true."
)


@dataclass(frozen=True, slots=True)
class UsersFile:
    """Describes a file to apply. `origin` names it in errors; `changed_ms` is when it last changed on this machine.
    `is_shared` means that other nodes apply their files to the same store."""

    declared: Declared
    origin: str
    changed_ms: int = 0
    is_shared: bool = False


class Difference(NamedTuple):
    """Describes where file and store disagree, and what to do about it. `is_refusal`: an entry can't be applied."""

    text: str
    to_do: str
    is_refusal: bool = False


class Contended(StoreUnavailable):
    """Raised when a file was not applied, because others kept changing users or keys."""


async def apply(accounts: Accounts, file: UsersFile, policies: PolicyCache | None = None) -> list[Difference]:
    """Merges the file into the store, and returns what still differs. It writes each entry whole or not at all, and may
    be repeated. Pass the same `policies` each time. Raises ConfigError, StoreUnavailable, OutcomeUnknown."""
    policies = policies or PolicyCache()
    policies.retain(file.declared)
    hashes: dict[tuple[str, str], str] = {}
    tries, fewest = 0, math.inf
    while tries < _TRIES_MAX:
        stored = await accounts.identities()
        merge = _Merge(accounts, file, stored, hashes)
        await merge.run(policies)
        records = merge.list_records()
        tries = 1 if len(records) < fewest else tries + 1  # A large file may be applied in steps, by any node.
        fewest = min(fewest, len(records))
        try:
            is_saved = not records or await accounts.save_all(stored.version, records, merge.changes)
        except PartlySaved:
            continue
        except UnsupportedOperation as error:
            raise ConfigError(f"{file.origin}: {error}") from error
        if is_saved:
            await merge.compare_passwords()
            return merge.differences
    raise Contended("The users file was not applied, because others kept changing users or keys. Try again.")


def is_password_declared(stored: Identities, name: str, account: str, home: str) -> bool:
    """Returns whether the users file gives this user a password. `home` is the server's own account."""
    last = stored.declarations.users.get(name)
    return last is not None and _is_listed(last) and bool(last.password_hash) and (last.account or home) == account


class _Merge:
    """Merges one file with one state of the store, without writing. `hashes` keeps the slow password hashes between
    tries, so that a retry does not lose every race with other changes."""

    def __init__(
        self, accounts: Accounts, file: UsersFile, stored: Identities, hashes: dict[tuple[str, str], str]
    ) -> None:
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
        self._hashes = hashes
        self._reset: set[str] = set()
        self._other_passwords: list[tuple[DeclaredUser, User]] = []

    async def run(self, policies: PolicyCache) -> None:
        """Merges every entry, then handles those that have left the file. Raises ConfigError."""
        users, place = self._file.declared.user or (), self._file.origin
        try:
            if self._file.declared.user is None and any(map(_is_listed, self._declared_users.values())):
                raise IdentityError("it is empty; to disable all of its users, write `user = []`")
            for one in users:
                place = f"{self._file.origin}: user {one.name!r}"
                await self._merge_user(one, await policies.compose(one))
            for one in users:
                place = f"{self._file.origin}: user {one.name!r}"
                for key in one.keys:
                    self._merge_key(one, key)
                self._check_keys(one)
            place = self._file.origin
            self._check_administrators()
            for name in sorted(self._declared_users.keys() - {one.name for one in users}):
                self._remove_user(name)
            for key_id in sorted(self._declared_keys.keys() - {key.id for one in users for key in one.keys}):
                self._remove_key(key_id)
            before, after = self._stored.users, self._users.values()
            if any(map(is_administrating, before)) and not any(map(is_administrating, after)):
                self._differ("no administrator can log in to the console any more", "declare one with a password")
        except IdentityError as error:
            raise ConfigError(f"{place}: {error}") from error

    async def compare_passwords(self) -> None:
        """Adds a difference for each user whose stored password is not the file's."""
        for one, user in self._other_passwords:
            if not (one.password and await self._accounts.passwords.is_right(user.password_hash, one.password)):
                self._differ(f"the password of user {one.name} is not as the file says", _MAKE_EQUAL)

    def list_records(self) -> list[Record]:
        """Returns the records that have changed, and must be written."""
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

    async def _merge_user(self, one: DeclaredUser, policy: str) -> None:
        last, user = self._declared_users.get(one.name), self._users.get(one.name)
        account = self._accounts.build_account(one.account or self._accounts.home).account_id
        known = one.name, last.password_hash if last else ""
        if known not in self._hashes:
            self._hashes[known] = await self._hash(one, last, user)
        now = UserDeclaration(
            account=one.account,
            role=one.role or Role.OPERATOR,
            password_hash=self._hashes[known],
            policy=policy,
            is_full_access=one.full_access,
            trusts=one.build_trusts(),
        )
        check_restricted(now.policy, now.role, now.password_hash)
        is_edited = last is None or replace(last, file_ms=0) != now
        if is_edited and self._is_outdated(f"user {one.name}", last):
            return
        for trust in subtract(now.trusts, last.trusts if last else ()):
            check_slash(trust.issuer, self._accounts.issuers)
        self._check_omissions(one, last if last and _is_listed(last) else None)
        if user and user.account != account and not (last and _is_about(last, user) and self._is_in(last, user.name)):
            self._differ(
                f"user {one.name} is not applied, because account {user.account} has that name",
                f'choose another name; or, if that user is meant, write account = "{user.account}"',
                is_refusal=True,
            )
            return
        if is_edited:
            self._declared_users[one.name] = replace(now, file_ms=self._file_ms)
            if user is None:
                user = self._accounts.build_user(one.name, account, now.role, now.password_hash, now.policy)
                self._put_user(replace(user, trusts=now.trusts))
            elif last is not None and _is_about(last, user):
                self._edit_user(user, last, now)
            else:
                higher = min(user.role, now.role, key=list(Role).index)
                self._edit_user(user, replace(now, policy="", role=higher, trusts=()), now)
        self._compare_user(one, now)

    def _check_omissions(self, one: DeclaredUser, last: UserDeclaration | None) -> None:
        """Raises IdentityError if the entry leaves open what the user may do, or would gain by a line that has gone."""
        if one.full_access and one.is_restricted:
            raise IdentityError("it has both full_access and permissions that restrict it: take one of them out.")
        if not (one.is_restricted or one.is_unrestricted or (last and _is_explicit(last))):
            raise IdentityError(_SAY_WHAT)
        if one.role is None and (one.is_unrestricted or (last and last.role is Role.READ_ONLY)):
            raise IdentityError('it does not name its role: write role = "read_only", "operator" or "administrator".')
        if not one.account and last and last.account not in ("", self._accounts.home):
            raise IdentityError(
                f'it does not name its account any more: write account = "{last.account}", or, to move the user into '
                f'the server\'s own, account = "{self._accounts.home}".'
            )

    async def _hash(self, one: DeclaredUser, *known: UserDeclaration | User | None) -> str:
        """Returns a known hash of the file's password if there is one, so that equal passwords compare equal."""
        if not one.password:
            return one.password_hash and check_hash(one.password_hash)
        for text in dict.fromkeys(each.password_hash for each in known if each and each.password_hash):
            if await self._accounts.passwords.is_right(text, one.password):
                return text
        return await self._accounts.passwords.hash(one.password)

    def _edit_user(self, user: User, last: UserDeclaration, now: UserDeclaration) -> None:
        account = now.account or self._accounts.home
        is_reset = user.account not in (account, self._accounts.home)  # The account that it leaves keeps no way in.
        edited = replace(
            user,
            account=account,
            role=now.role if is_reset or now.role != last.role else user.role,
            password_hash=(now if is_reset or now.password_hash != last.password_hash else user).password_hash,
        )
        if is_reset or now.policy != last.policy:
            edited = replace(edited, policy=now.policy)
        if edited.policy:  # A restriction wins over what would get around it, wherever either came from.
            role = next(one for one in (edited.role, now.role, user.role) if one is not Role.ADMINISTRATOR)
            edited = replace(edited, role=role, password_hash="")
        before = last.trusts if _is_listed(last) else ()
        kept = subtract(user.trusts, subtract(before, now.trusts))
        edited = replace(edited, trusts=now.trusts if is_reset else unite(kept, subtract(now.trusts, before)))
        if is_reset:
            self._reset.add(user.name)
        if edited != user:
            self._put_user(without_sessions(edited, version=user.version + 1))

    def _compare_user(self, one: DeclaredUser, now: UserDeclaration) -> None:
        what, user = f"user {one.name}", self._users.get(one.name)
        if user is None:
            self._differ(f"{what} was deleted, but is still in the file", "remove it, or edit it to create it again")
            return
        if not user.is_enabled:
            self._differ(f"{what} is disabled, but still in the file", "remove it from the file, or enable it")
        if user.role != now.role:
            self._differ(f"{what} has the role {user.role}, but the file says {now.role}", _MAKE_EQUAL)
        if user.policy != now.policy:
            self._differ(f"the policy of {what} is not as the file says", _MAKE_EQUAL)
        elif user.policy == NO_ACCESS and not one.is_restricted:
            self._differ(f"{what} may do nothing, since its entry has no permission", "give it one, or remove it")
        for issuer in sorted({trust.issuer for trust in now.trusts}.difference(self._accounts.issuers)):
            if KUBERNETES not in self._accounts.issuers:  # Or it may be the cluster's, which only a call can tell.
                self._differ(f"the trust of {what} in {issuer} has no effect", "add it to the setting oidc_issuers")
        if user.trusts != now.trusts:
            self._differ(f"the trusts of {what} are not as the file says", _MAKE_EQUAL)
        if user.password_hash != now.password_hash:
            self._other_passwords.append((one, user))

    def _merge_key(self, entry: DeclaredUser, one: DeclaredKey) -> None:
        owner, last, key = entry.name, self._declared_keys.get(one.id), self._keys.get(one.id)
        new = self._accounts.build_key(owner, one.id, one.secret)  # First: a mistake is one whatever the store has.
        secret = self._accounts.read_secret(one.id, key.sealed) if key else None
        if key is not None and secret is None:
            return  # This node lacks the master key, which is reported at its start, and must not replace it.
        last_secret = self._accounts.read_secret(one.id, last.sealed) if last else None
        is_known = bool(key and last and last_secret and _is_about(last, key) and self._is_declared_key(last, key))
        if owner in self._users and not self._is_in(entry, owner) and not (is_known and key and key.user == owner):
            return  # Reported with the user. A key that the file gave it earlier can still be rotated.
        if last is None or (last.presence, last.user, last_secret) != (Presence.LISTED, owner, one.secret):
            if self._is_outdated(f"access key {one.id}", last):
                return
            if owner not in self._users:
                return  # Reported with the user. The edit is applied when the user is back.
            if (
                key is not None
                and key.user != owner
                and not (is_known and (one.secret != last_secret or one.secret == secret))
            ):
                to_do = "choose another id, or delete that key"
                self._differ(f"access key {one.id} is not applied, because {key.user} has it", to_do, is_refusal=True)
                return
            self._declared_keys[one.id] = KeyDeclaration(user=owner, sealed=new.sealed, file_ms=self._file_ms)
            if key is None:
                if one.secret != last_secret:
                    self._put_key(new, "created")
            elif is_known:
                self._edit_key(key, new, is_new_secret=one.secret not in (secret, last_secret))
            else:
                is_older = key.created_ms <= self._file.changed_ms
                self._edit_key(key, new, is_new_secret=is_older and one.secret != secret)
        self._compare_key(owner, one)

    def _edit_key(self, key: AccessKey, new: AccessKey, *, is_new_secret: bool) -> None:
        edited, details = key, []
        if is_new_secret:
            edited = replace(edited, sealed=new.sealed)
            details.append("new secret")
        if key.user != new.user:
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
            self._differ(f"{what} belongs to {key.user}, but the file says {owner}", "give it a new secret or id")
            return
        if not key.is_enabled:
            self._differ(f"{what} is disabled, but still in the file", "remove it from the file, or enable it")
        if self._accounts.read_secret(one.id, key.sealed) != one.secret:
            self._differ(f"the secret of {what} is not the file's", "write the one in use, or a new one, into the file")

    def _check_keys(self, one: DeclaredUser) -> None:
        """Disables the undeclared keys of a user that the file took out of another account, and checks the limit on
        keys. Keys that the file does not declare never count against that."""
        if one.name in self._reset:
            for key in [key for key in self._keys.values() if key.user == one.name and key.is_enabled]:
                if DeclaredKey(key.key_id, self._accounts.read_secret(key.key_id, key.sealed) or "") not in one.keys:
                    self._put_key(replace(key, is_enabled=False, version=key.version + 1), "disabled")
        declared_before = self._stored.declarations.keys
        if len(one.keys) > KEYS_PER_USER_MAX and any(key.id not in declared_before for key in one.keys):
            raise IdentityError(f"it has more than {KEYS_PER_USER_MAX} access keys: take one out.")

    def _is_in(self, entry: DeclaredUser | UserDeclaration, name: str) -> bool:
        """Returns whether there is such a user in the entry's account."""
        return is_user_of(entry.account or self._accounts.home, self._users.get(name))

    def _is_declared_key(self, last: KeyDeclaration, key: AccessKey) -> bool:
        """Returns whether the stored key is the one that the file declared. It is False for a key that another account
        has made under this id."""
        secrets = {self._accounts.read_secret(key.key_id, one.sealed) for one in (last, key)}
        return self._is_in(self._declared_users[last.user], key.user) or (len(secrets) == 1 and None not in secrets)

    def _remove_user(self, name: str) -> None:
        """Handles a user that has left the file. A user of that name in another account counts as the declared user
        only if it has the file's password."""
        last, user = self._declared_users[name], self._users.get(name)
        if not (self._is_in(last, name) or (user and user.password_hash and user.password_hash == last.password_hash)):
            user = None
        self._declared_users[name], disabled = self._remove(f"user {name}", last, user)
        if user is not None and _is_listed(last) and not _is_listed(self._declared_users[name]):
            trusts = subtract(user.trusts, last.trusts)
            if trusts != user.trusts:
                disabled = replace(disabled or user, trusts=trusts, version=user.version + 1)
        if disabled is not None:
            self._put_user(without_sessions(disabled))

    def _remove_key(self, key_id: str) -> None:
        last, key = self._declared_keys[key_id], self._keys.get(key_id)
        key = key if key and self._is_declared_key(last, key) else None
        self._declared_keys[key_id], key = self._remove(f"access key {key_id}", last, key)
        if key is not None:
            self._put_key(key, "disabled")

    def _remove[D: Declaration, R: (User, AccessKey)](self, what: str, last: D, record: R | None) -> tuple[D, R | None]:
        """Handles an entry that has left the file. Returns what to remember, and its disabled record if that is to be
        written."""
        if _is_listed(last):
            if self._is_outdated(what, last):
                return last, None
            created_ms = record.created_ms if record else 0
            last = replace(last, presence=Presence.REMOVED, file_ms=self._file_ms, created_ms=created_ms)
        if record is None or not _is_about(last, record):
            return last, None
        if last.presence is Presence.REMOVED:
            disabled = replace(record, is_enabled=False, version=record.version + 1) if record.is_enabled else None
            return replace(last, presence=Presence.DISABLED), disabled
        if record.is_enabled:
            self._differ(f"{what} has left the file, but is still enabled", "disable or delete it")
        return last, None

    def _is_outdated(self, what: str, last: Declaration | None) -> bool:
        """Returns whether a newer file has changed the entry; reports that."""
        latest_ms = self._accounts.clock.now_ms() + CLOCK_SKEW_MS_MAX
        if last is None or not self._file.changed_ms < last.file_ms <= latest_ms:
            return False
        self._differ(
            f"{what} was changed by a newer users file, so this one is not applied to it",
            "give this node the newer file; or, to apply this one, `touch` it and reload",
        )
        return True

    def _check_administrators(self) -> None:
        """Raises IdentityError if an edit demotes the last administrator. A removal is never refused, since the
        password or a key may have leaked."""
        result = replace(self._stored, users=tuple(self._users.values()))
        for before in filter(is_administrating, self._stored.users):
            after = self._users[before.name]
            if before.account == self._accounts.home and not (
                is_administrating(after) and after.account == before.account
            ):
                check_not_last(result, before, self._accounts.home)

    def _put_user(self, user: User) -> None:
        self.changes.append(describe_user(self._users.get(user.name), user))
        self._users[user.name] = user

    def _put_key(self, key: AccessKey, detail: str) -> None:
        self.changes.append(describe_key(key, detail))
        self._keys[key.key_id] = key

    def _differ(self, text: str, to_do: str, *, is_refusal: bool = False) -> None:
        self.differences.append(Difference(text, to_do, is_refusal))


def _is_listed(last: Declaration) -> bool:
    return last.presence is Presence.LISTED


def _is_explicit(last: UserDeclaration) -> bool:
    """Returns whether the entry said what its user may do. One that 0.9.0 has applied need not have."""
    return bool(last.policy or last.password_hash or last.is_full_access) or last.role is Role.ADMINISTRATOR


def _is_about(last: Declaration, record: User | AccessKey) -> bool:
    """Returns whether the declaration is about this record. It is False for a record that was given the name after the
    entry had left the file."""
    return _is_listed(last) or last.created_ms == record.created_ms
