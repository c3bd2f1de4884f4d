"""Identities: accounts, which own queues, and their users with roles and access keys.

    Account 111122223333 ──┬── User alice (administrator) ──┬── AccessKey AKIA…   signs requests
                           │                                └── password          opens the console
                           └── User probe (read_only)     ──── AccessKey AKIA…

User names are unique in the whole cluster, since the console asks only for the name. A key's secret must be readable to
verify signatures, so it is stored encrypted (`cqs.auth.encryption`); a password is stored as an argon2id hash. Records
are immutable. `version` counts their changes and makes writes conditional, so that nobody overwrites a change unseen.
"""

import re
from collections.abc import Collection
from enum import StrEnum
from fnmatch import fnmatchcase
from functools import cached_property
from glob import escape
from typing import Any
from urllib.parse import quote

import msgspec

ACCOUNT_ID = re.compile(r"[0-9]{12}")
USER_NAME = re.compile(r"[A-Za-z0-9+=,.@_-]{1,64}")
DOT_SEGMENTS = (".", "..")
"""Names that can't be a segment of a URL's path. No new user gets one, but a store of 0.9.0 may have such a user."""
KEY_ID = re.compile(r"[A-Za-z0-9_]{1,128}")
DEFAULT_ACCOUNT = "000000000000"
TEMPORARY_PREFIX = "ASIA"
"""Begins the key id of temporary credentials."""


class Mode(StrEnum):
    """Selects what a server checks. OPEN checks nothing. SIGNED checks signatures, users' rights and each Deny of a
    queue or topic. With ENFORCED, an Allow of a queue or topic counts too."""

    OPEN = "open"
    SIGNED = "signed"
    ENFORCED = "enforced"


class Role(StrEnum):
    """Limits what a user may do in its own account and in the console."""

    ADMINISTRATOR = "administrator"
    """Everything, including users and keys."""
    OPERATOR = "operator"
    """Everything with queues and messages."""
    READ_ONLY = "read_only"
    """Reads only: changes neither queues nor what a consumer would receive."""


class EndedSession(msgspec.Struct, frozen=True):
    """Records a console session that was logged out. `until_ms` is when its cookie expires anyway."""

    sid: str
    until_ms: int


class Logouts(msgspec.Struct, frozen=True):
    """Records the ended console sessions of a person who signs in through a provider, and so is not a stored user."""

    person_id: str
    until_ms: int = 0
    """When the last of their cookies expires, and the record can be dropped."""
    sessions: int = 0
    """Sessions that began under a lower number are ended. It is at least the time at which it was raised, so it also
    grows after the record was dropped."""
    ended: tuple[EndedSession, ...] = ()


class Account(msgspec.Struct, frozen=True, kw_only=True):
    """An account owns queues, topics and users. `account_id` is twelve digits."""

    account_id: str
    name: str = ""
    created_ms: int
    version: int = 0
    logouts: tuple[Logouts, ...] = ()
    """Only the server's own account has any."""


class Trust(msgspec.Struct, frozen=True, kw_only=True):
    """Names the OpenID Connect tokens whose holders may act as a user. Such a user is what AWS calls a role."""

    issuer: str
    audience: str
    subjects: tuple[str, ...]
    """Patterns, in which `*` stands for any text. Only `*` alone admits every subject of the issuer."""

    def admits(self, issuer: str, audiences: Collection[str], subject: str) -> bool:
        """Returns whether a valid token with these claims is trusted."""
        if issuer != self.issuer or self.audience not in audiences:
            return False
        return any(fnmatchcase(subject, "*".join(map(escape, one.split("*")))) for one in self.subjects)


class User(msgspec.Struct, frozen=True, kw_only=True):
    """A user is a person or program that belongs to an account."""

    name: str
    account: str
    role: Role
    user_id: str
    """Unique and never reused: the SenderId of messages that the user sends."""
    password_hash: str = ""
    """An argon2id hash in the standard encoding; "" = can't log in."""
    is_enabled: bool = True
    created_ms: int
    version: int = 0
    sessions: int = 0
    """The session generation: console sessions started under another number are invalid."""
    ended: tuple[EndedSession, ...] = ()
    """Console sessions that were logged out."""
    policy: str = ""
    """The policy that restricts the user's keys (`cqs.auth.policy.identity`), or "" if only the role does. A user with
    a policy is no administrator and has no password."""
    trusts: tuple[Trust, ...] = ()
    """Whose tokens get temporary credentials of this user."""

    @property
    def arn(self) -> str:
        return f"arn:aws:iam::{self.account}:user/{self.name}"

    @property
    def role_arn(self) -> str:
        """Returns the ARN by which a workload asks for temporary credentials of this user."""
        return f"arn:aws:iam::{self.account}:role/{self.name}"

    def __repr__(self) -> str:
        return f"User({self.name!r}, {self.account!r}, {self.role.value!r}, version={self.version})"


class AccessKey(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the key with which a user signs requests."""

    key_id: str
    user: str
    sealed: bytes
    """The secret, encrypted; see `cqs.auth.encryption`."""
    is_enabled: bool = True
    created_ms: int
    version: int = 0


class Presence(StrEnum):
    """Tells whether a user or key is still in the users file."""

    LISTED = "listed"
    REMOVED = "removed"
    """The entry has left the file, and its user or key is yet to be disabled. Only 0.9.0 and earlier leave it so."""
    DISABLED = "disabled"
    """The entry has left the file, and its user or key was then disabled. If somebody enables that again, it stays
    enabled."""


class Declaration(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Holds what the users file last said about a user or key (`cqs.auth.users_sync`)."""

    presence: Presence = Presence.LISTED
    file_ms: int = 0
    """In a cluster, the time of the file that last changed it."""
    created_ms: int = 0
    """After the entry has left the file, the creation time of the user or key that it left in the store."""


class UserDeclaration(Declaration, frozen=True, kw_only=True, omit_defaults=True):
    """Holds a user's entry as the users file last had it."""

    account: str
    role: Role
    password_hash: str = ""
    """The password's argon2id hash, even if the file has the password in plain text."""
    policy: str = ""
    is_full_access: bool = False
    trusts: tuple[Trust, ...] = ()


class KeyDeclaration(Declaration, frozen=True, kw_only=True, omit_defaults=True):
    """Holds an access key's entry as the users file last had it."""

    user: str
    sealed: bytes
    """The secret, encrypted like that of the key."""


class Declarations(msgspec.Struct, frozen=True):
    """Holds what the users file last declared, by user name and by key id. It is a record of its own, so that it
    outlasts a deletion, and a version that does not know it can't drop it. Never change the dictionaries."""

    users: dict[str, UserDeclaration] = {}
    keys: dict[str, KeyDeclaration] = {}


class SealingKeys(msgspec.Struct, frozen=True):
    """Holds the keys that encrypt the server's own secrets, such as webhooks' passwords (`cqs.auth.key_ring`)."""

    wrapped: tuple[bytes, ...] = ()
    """The keys, each encrypted with a master key from the configuration."""


class RewrappedKeys(SealingKeys, frozen=True):
    """Holds sealing keys that were encrypted again. Saving them replaces as many stored keys; no other save removes a
    key."""


class DataKey(msgspec.Struct, frozen=True, kw_only=True):
    """A data key encrypts messages (`cqs.auth.key_ring`). `sealed` is the key, encrypted with the master key."""

    key_id: str
    sealed: bytes
    created_ms: int
    is_on_request: bool = False
    """Whether it was added for the queues that ask for encryption, by a server that does not encrypt all messages."""


class Identities(msgspec.Struct, frozen=True, kw_only=True):
    """Holds all accounts, users and keys, as of one moment."""

    version: int
    """Grows with every change to any record."""
    accounts: tuple[Account, ...] = ()
    users: tuple[User, ...] = ()
    keys: tuple[AccessKey, ...] = ()
    sealing_keys: SealingKeys = SealingKeys()
    declarations: Declarations = Declarations()
    data_keys: tuple[DataKey, ...] = ()


class Circumstances(msgspec.Struct, frozen=True, kw_only=True):
    """Describes when, from where and how a request was made: the input of policy conditions. None = not known."""

    now_ms: int = 0
    """The time of the request, rounded down to a second, the finest resolution of policies."""
    source_ip: str | None = None
    is_secure: bool = False
    """Whether the request came over TLS."""
    user_agent: str | None = None
    referer: str | None = None
    source_arn: str | None = None
    protocol: str | None = None
    endpoint: str | None = None
    """With `protocol`, the subscriber that the call is about."""


class Session(msgspec.Struct, frozen=True):
    """Describes temporary credentials (`cqs.auth.sessions`). Their holder has chosen `name`, so it proves nothing."""

    trust: bytes
    name: str
    expires_s: int


class Caller(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """Identifies who makes a request."""

    account: str
    user: str = ""
    user_id: str = ""
    role: Role = Role.OPERATOR
    key_id: str = ""
    secret_tag: int = 0
    """A hash of the key's secret, which shows when that has changed. It means nothing outside this process."""
    circumstances: Circumstances = Circumstances()
    """The facts that a policy's conditions test. They are set only where policies are evaluated."""
    service: str = ""
    """The name of a service that calls on its own behalf; it has no account."""
    policy: str = ""
    """The user's own policy, or "" if it has none."""
    subject: str = ""
    """With temporary credentials, the subject of the token for which they were issued."""
    session: Session | None = None

    @property
    def arn(self) -> str:
        if self.session is not None:
            return f"arn:aws:sts::{self.account}:assumed-role/{self.user}/{self.session.name}"
        return f"arn:aws:iam::{self.account}:user/{self.user}" if self.user else f"arn:aws:iam::{self.account}:root"

    @cached_property
    def sender_id(self) -> str:
        """Returns the SenderId of its messages: the user's id, as on AWS, or without a user the account. With temporary
        credentials, a colon and the percent-encoded subject follow, where AWS has the session's name."""
        if self.subject:
            return f"{self.user_id}:{quote(self.subject, ':/@|=+,')}"
        return self.user_id or self.account

    @cached_property
    def holder(self) -> str:
        """Returns the key id, or for temporary credentials a name that stays the same when they are renewed."""
        return self.sender_id if self.subject else self.key_id

    @property
    def unique_id(self) -> str:
        """Returns what AWS calls the UserId."""
        return self.sender_id if self.session is None else f"{self.user_id}:{self.session.name}"

    @property
    def principal_arns(self) -> tuple[str, ...]:
        """Returns the ARNs of who it is, whatever the session: a role has its user's as well as its own."""
        if self.session is None:
            return (self.arn,)
        return f"arn:aws:iam::{self.account}:role/{self.user}", f"arn:aws:iam::{self.account}:user/{self.user}"


class Credential(msgspec.Struct, frozen=True, kw_only=True):
    """Holds an access key ready for verifying signatures. Its repr shows no secret, so that it can't be logged."""

    key_id: str
    secret: bytes
    caller: Caller
    signing_keys: dict[bytes, dict[Any, Any]] = {}
    """The verifier's cache for temporary credentials, by service. They are too many to share that of access keys."""

    def __repr__(self) -> str:
        return f"Credential({self.key_id!r}, {self.caller.arn!r})"
