"""Reads the file that declares users and keys.

    [[user]]
    name = "alice"
    account = "111122223333"
    role = "administrator"                      # administrator, operator or read_only
    password_hash = "$argon2id$v=19$m=65536…"   # or password = "…"; neither: no console
    keys = [{ id = "AKIA…", secret = "…" }]
    trust = [{ issuer = "https://…", audience = "cqs", subjects = ["system:serviceaccount:shop:billing"] }]
    send = ["orders-*"]                         # and the other short forms, or policy = '{"Statement": …}'
    full_access = true                          # in their place: all that the role allows

`cqs.auth.users_sync` applies it to the store.
"""

import asyncio
from collections import Counter
from pathlib import Path

import msgspec

from cqs.auth.policy.identity import NO_ACCESS, SHORT_FORMS, compose
from cqs.errors import ConfigError, UnreadableText
from cqs.model.identity import Role, Trust
from cqs.model.trusts import build_trust, check_count, unite
from cqs.util.private_file import is_private
from cqs.util.text import decode_text, read_bytes
from cqs.util.toml import parse_toml

BYTES_MAX = 256 << 20
"""It leaves room for 25,000 users with the longest policy."""


class DeclaredKey(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Declares an access key whose id and secret are given."""

    id: str
    secret: str


class DeclaredTrust(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Declares whose tokens get temporary credentials of a user."""

    issuer: str
    audience: str
    subjects: tuple[str, ...]


class DeclaredUser(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Declares a user and its keys."""

    name: str
    account: str = ""
    """The user's account id. For a new user, "" means the server's own account."""
    role: Role | None = None
    """Only a restricted user may leave it out, and is then an operator."""
    password: str = ""
    password_hash: str = ""
    keys: tuple[DeclaredKey, ...] = ()
    trust: tuple[DeclaredTrust, ...] = ()
    policy: str | tuple[str, ...] | None = None
    send: tuple[str, ...] | None = None
    receive: tuple[str, ...] | None = None
    create: tuple[str, ...] | None = None
    publish: tuple[str, ...] | None = None
    work: tuple[str, ...] | None = None
    full_access: bool = False

    @property
    def is_restricted(self) -> bool:
        """Returns whether the entry has a policy or a short form, even an empty one."""
        return any(getattr(self, name) is not None for name in ("policy", *SHORT_FORMS))

    @property
    def is_unrestricted(self) -> bool:
        """Returns whether the entry says that only its role restricts the user. A password and the administrator's role
        say so too, since neither can stand beside a policy."""
        return self.full_access or bool(self.password or self.password_hash) or self.role is Role.ADMINISTRATOR

    def build_trusts(self) -> tuple[Trust, ...]:
        """Returns its trusts in the stored form. Raises IdentityError."""
        trusts = unite(build_trust(one.issuer, one.audience, one.subjects) for one in self.trust)
        check_count(trusts)
        return trusts

    def compose_policy(self) -> str:
        """Returns the policy that its documents and short forms make. That is "" only for an unrestricted user, and
        NO_ACCESS if the entry allows nothing. Raises IdentityError."""
        if self.is_unrestricted and not self.is_restricted:
            return ""
        names = {form: getattr(self, form) or () for form in SHORT_FORMS}
        return compose([self.policy] if isinstance(self.policy, str) else self.policy or (), names) or NO_ACCESS


class Declared(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the parsed content of a users file."""

    user: tuple[DeclaredUser, ...] | None = None
    """None if the file is blank, as it is when a script has failed to fill it."""


class PolicyCache:
    """Keeps the policy of each entry, which takes milliseconds to compose, until the entry changes."""

    def __init__(self) -> None:
        self._known: dict[str, tuple[object, str]] = {}

    async def compose(self, user: DeclaredUser) -> str:
        """Returns `user.compose_policy()`, and lets other tasks run if it had to call that. Raises IdentityError."""
        given = user.policy, user.is_unrestricted, *(getattr(user, form) for form in SHORT_FORMS)
        known = self._known.get(user.name)
        if known is None or known[0] != given:
            known = self._known[user.name] = given, user.compose_policy()
            if known[1]:
                await asyncio.sleep(0)
        return known[1]

    def retain(self, declared: Declared) -> None:
        """Forgets the users that are not in this file."""
        self._known = {one.name: self._known[one.name] for one in declared.user or () if one.name in self._known}


def read_file(path: Path) -> Declared:
    """Reads and parses a users file. Raises ConfigError if the file can't be read, others may read it, or its content
    is wrong."""
    try:
        if not is_private(path):
            raise ConfigError(
                f"users_file: {path} holds secrets and others may read or change it; run `chmod 600 {path}`"
            )
        text = read_bytes(path, BYTES_MAX)
    except OSError as error:
        raise ConfigError(f"users_file: {path} can't be read: {error.strerror}") from error
    return read(text, f"users_file: {path}")


def read(text: bytes, origin: str) -> Declared:
    """Parses the text of such a file. Raises ConfigError."""
    try:
        declared = msgspec.convert(parse_toml(decode_text(text, origin)), Declared)
    except UnreadableText as error:
        raise ConfigError(str(error)) from error
    except msgspec.ValidationError as error:
        raise ConfigError(f"{origin}: {error}{_advise(str(error))}") from error
    except ValueError as error:
        raise ConfigError(f"{origin}: {error}") from error
    _check_unique(declared.user or (), origin)
    return Declared(()) if declared.user is None and text.strip() else declared


def _advise(mistake: str) -> str:
    """Returns what would be right, for a mistake as msgspec words it."""
    if mistake.endswith(".role`"):
        return f"; expected one of {', '.join(Role)}"
    if mistake.startswith("Expected `str`"):
        return "; put the value in quotes"
    if ".trust" in mistake:
        return '; write trust = [{ issuer = "https://…", audience = "cqs", subjects = ["…"] }]'
    if "unknown field" in mistake:
        table = DeclaredKey if ".keys[" in mistake else DeclaredUser if "$.user[" in mistake else Declared
        return f"; expected one of {', '.join(table.__struct_fields__)}"
    return "; write [[user]], in double brackets" if mistake.endswith("`$.user`") else ""


def _check_unique(users: tuple[DeclaredUser, ...], origin: str) -> None:
    names = [f"user {one.name!r}" for one in users]
    names += [f"access key {key.id!r}" for one in users for key in one.keys]
    for name, count in Counter(names).items():
        if count > 1:
            raise ConfigError(f"{origin}: {name}: it is declared twice.")
