"""Issues and recognizes temporary credentials, with which the holder of a trusted token acts as a role.

    key id          ASIA, and 16 random characters
    session token   AES-SIV of: trust 12 │ expiry 5 │ session name, space, subject │ padding      bound to the key id
    secret          a keyed digest of the session token

Nothing is stored. The keys derive from the store's secret and each master key, so any node opens a token, also during a
rotation. A token names its trust by a digest of the user's id, the issuer and the audience, which is looked up in the
current identities. So a new user of the same name inherits nothing. Tokens are short, since every call hashes one.
"""

import binascii
import os
from base64 import b32encode, b64encode
from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from hashlib import blake2b
from typing import NamedTuple

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from cqs.auth.encryption import Cipher
from cqs.auth.oidc.claims import Claims, explain_distrust, quote
from cqs.errors import ExpiredToken, InvalidClientTokenId, InvalidIdentityToken, RoleRefused
from cqs.model.identity import TEMPORARY_PREFIX, Caller, Credential, Session, Trust, User
from cqs.util.clock import Clock

OPENED_MAX = 32_768
"""How many sessions a process keeps open. A workload has two for a while after each renewal."""
SUBJECT_BYTES_MAX = 255
_TAG_BYTES, _HEAD_BYTES = 12, 17
_NOT_TEMPORARY = "An access key has no session token: sign without one."
_ENDED = "The role is disabled or deleted, or no longer trusts the subject of these credentials."

type Roles = Mapping[bytes, tuple[User, list[Trust]]]
"""The enabled users with their trusts in one issuer and audience, by the digest that a session token has of them."""


def index_roles(users: Iterable[User]) -> Roles:
    roles: dict[bytes, tuple[User, list[Trust]]] = {}
    for user in users:
        for trust in user.trusts if user.is_enabled else ():
            roles.setdefault(_digest_trust(user, trust), (user, []))[1].append(trust)
    return roles


def find_role(users: Iterable[User], role_arn: str) -> User | None:
    """Returns the user whose role has this ARN, whether or not it is enabled and has a trust."""
    return next((user for user in users if user.role_arn == role_arn), None)


class Issued(NamedTuple):
    """Holds new temporary credentials, and the audience for which the role has trusted the token."""

    credential: Credential
    token: str
    expires_s: int
    audience: str


class _Opened(msgspec.Struct):
    """Holds a decrypted session token. `credential` is as `roles` allowed it."""

    token: bytes
    expires_ms: int
    credential: Credential
    roles: Roles


class Sessions:
    """Issues temporary credentials, and keeps those that calls have used. Belongs to one event loop; performs no I/O.
    All methods raise what `get_roles` raises."""

    def __init__(self, get_roles: Callable[[], Roles], cipher: Cipher, store_secret: bytes, clock: Clock) -> None:
        self._get_roles, self._clock = get_roles, clock
        self._keys = [
            (AESSIV(blake2b(store_secret, key=one).digest()), blake2b(store_secret, key=one, person=b"secret").digest())
            for one in cipher.derive(b"temporary credentials")
        ]
        self._opened: OrderedDict[str, _Opened] = OrderedDict()

    def issue(self, role_arn: str, claims: Claims, name: str, duration_s: int, token_bytes_min: int = 0) -> Issued:
        """Returns credentials of the role for a verified token. `name` is the session's, and has no space. Raises
        InvalidIdentityToken for an unusable subject, and RoleRefused."""
        subject, roles = claims.subject, self._get_roles()
        if not (subject.isprintable() and 0 < len(subject.encode()) <= SUBJECT_BYTES_MAX):
            raise InvalidIdentityToken(f"The subject is not 1 to {SUBJECT_BYTES_MAX} bytes of printable text.")
        user = find_role((user for user, _ in roles.values()), role_arn)
        if user is None:
            raise RoleRefused(f"No enabled user with a trust has this ARN. The token's subject is {quote(subject)}.")
        trust = next((one for one in user.trusts if not explain_distrust([one], claims)), None)
        if trust is None:
            raise RoleRefused(explain_distrust(user.trusts, claims))
        session = Session(_digest_trust(user, trust), name, self._clock.now_ms() // 1_000 + duration_s)
        plain = session.trust + session.expires_s.to_bytes(_HEAD_BYTES - _TAG_BYTES) + f"{name} {subject}".encode()
        key_id, (aes, key) = TEMPORARY_PREFIX + b32encode(os.urandom(10)).decode(), self._keys[0]
        token = b64encode(aes.encrypt(plain.ljust(token_bytes_min * 3 // 4, b"\0"), [key_id.encode()]))
        caller = _build_caller(roles, key_id, session, subject)
        credential = _build_credential(caller, _derive_secret(token, key))
        return Issued(credential, token.decode(), session.expires_s, trust.audience)

    def find(self, key_id: str, token: bytes, now_ms: int) -> Credential:
        """Returns the credentials with this key id and session token. Raises ExpiredToken, and InvalidClientTokenId if
        they were not issued here or their role no longer admits them."""
        roles, opened = self._get_roles(), self._opened.get(key_id)
        if opened is None or opened.token != token:  # Timing may reveal a token, but never its secret.
            opened = self._open(key_id, token, roles, now_ms)
        if now_ms >= opened.expires_ms:
            raise ExpiredToken
        if opened.roles is not roles:
            old = opened.credential
            if (caller := self.renew(old.caller)) != old.caller:
                opened.credential = _build_credential(caller, old.secret)
            opened.roles = roles
        return opened.credential

    def renew(self, caller: Caller) -> Caller:
        """Returns the caller of a session as of now, even if that has expired meanwhile. Raises InvalidClientTokenId if
        its role no longer admits it."""
        roles, opened = self._get_roles(), self._opened.get(caller.key_id)
        if opened is not None and opened.roles is roles:
            return opened.credential.caller
        assert caller.session is not None
        return _build_caller(roles, caller.key_id, caller.session, caller.subject)

    def _open(self, key_id: str, token: bytes, roles: Roles, now_ms: int) -> _Opened:
        """Decrypts a token, and keeps it in place of the oldest ones that have expired or are too many."""
        plain, secret = self._decrypt(key_id, token)
        name, _, subject = plain[_HEAD_BYTES:].rstrip(b"\0").decode().partition(" ")
        session = Session(plain[:_TAG_BYTES], name, int.from_bytes(plain[_TAG_BYTES:_HEAD_BYTES]))
        if now_ms >= session.expires_s * 1_000:
            raise ExpiredToken
        credential = _build_credential(_build_caller(roles, key_id, session, subject), secret)
        kept = self._opened
        while kept and (len(kept) >= OPENED_MAX or next(iter(kept.values())).expires_ms <= now_ms):
            kept.popitem(last=False)
        opened = kept[key_id] = _Opened(token, session.expires_s * 1_000, credential, roles)
        return opened

    def _decrypt(self, key_id: str, token: bytes) -> tuple[bytes, bytes]:
        """Returns what the token holds, and its secret. Raises InvalidClientTokenId."""
        if not key_id.startswith(TEMPORARY_PREFIX):
            raise InvalidClientTokenId().hinted(_NOT_TEMPORARY)
        for aes, key in self._keys:
            with suppress(InvalidTag, ValueError):
                if b64encode(sealed := binascii.a2b_base64(token)) == token:
                    return aes.decrypt(sealed, [key_id.encode()]), _derive_secret(token, key)
        raise InvalidClientTokenId().hinted("This server has not issued this session token for this key id.")


def _digest_trust(user: User, trust: Trust) -> bytes:
    return blake2b(msgspec.json.encode((user.user_id, trust.issuer, trust.audience)), digest_size=_TAG_BYTES).digest()


def _derive_secret(token: bytes, key: bytes) -> bytes:
    return b64encode(blake2b(token, key=key, digest_size=30).digest())


def _build_caller(roles: Roles, key_id: str, session: Session, subject: str) -> Caller:
    """Raises InvalidClientTokenId unless the session's role admits its subject."""
    user, trusts = roles.get(session.trust, (None, []))
    if user is None or not any(one.admits(one.issuer, (one.audience,), subject) for one in trusts):
        raise InvalidClientTokenId().hinted(_ENDED)
    return Caller(
        account=user.account,
        user=user.name,
        user_id=user.user_id,
        role=user.role,
        key_id=key_id,
        policy=user.policy,
        subject=subject,
        session=session,
    )


def _build_credential(caller: Caller, secret: bytes) -> Credential:
    return Credential(key_id=caller.key_id, secret=secret, caller=caller, signing_keys=defaultdict(dict))
