"""Sessions: an encrypted cookie that any node of a cluster can read, because its key is derived from the cluster's
secret and its master key. So reading the store is not enough to forge one.

    login            a new session ID, so that a cookie planted before the login is worthless
    each request     idle too long, too old, user changed, logged out ──► not logged in
    a user's click   older than TOUCH_MS ──► the same ID, seen now   (an automatic refresh does not count)

The cookie itself grants nothing: the user is looked up in the store on each request. The session must have begun under
the user's current session counter, which is raised by a changed password or role, by disabling the user and by "log out
everywhere". It must belong to that very user, by ID: a new user with the name of a deleted one is somebody else. And it
must not be among the logged-out sessions, which the user's record lists for as long as their cookies would last. So a
session that has ended has ended on every node at once, and stays ended after a restart. `people` does the same for
those who sign in through the provider.
"""

import binascii
import hashlib
import hmac
import secrets
from base64 import urlsafe_b64decode, urlsafe_b64encode

import msgspec

from cqs.auth.encryption import Cipher, DecryptionFailed
from cqs.model.identity import User
from cqs.util.clock import Clock

COOKIE, FLASH_COOKIE, FLOW_COOKIE = "cqs_console", "cqs_flash", "cqs_sign_in"
FLOW_MS_MAX = 10 * 60_000
IDLE_MS_MAX = 30 * 60_000
AGE_MS_MAX = 12 * 3_600_000
TOUCH_MS = FLASH_MS_MAX = 60_000
COOKIE_LENGTH_MAX = 3_800
"""Browsers drop a cookie of more than 4,096 bytes, including its name and attributes."""


class Session(msgspec.Struct, frozen=True):
    """Holds the content of a session cookie. `user` is "" until somebody has logged in."""

    sid: str
    issued_ms: int
    seen_ms: int
    user: str = ""
    user_id: str = ""
    user_sessions: int = 0
    """The user's session counter at the login."""
    grant: str = ""
    """For a person from the provider, the key of the grant that admitted them."""

    @property
    def end_ms(self) -> int:
        """When its cookie expires in any case."""
        return self.issued_ms + AGE_MS_MAX

    def is_of(self, user: User) -> bool:
        """Returns whether the user, as it is now, is still logged in with this session."""
        began = self.user, self.user_id, self.user_sessions
        return began == (user.name, user.user_id, user.sessions) and all(one.sid != self.sid for one in user.ended)


class Flash(msgspec.Struct, frozen=True):
    """Holds a message that the next page shows once. It travels in an encrypted cookie, so it may contain a secret."""

    text: str
    is_error: bool = False
    key_id: str = ""
    secret: str = ""
    """The secret of a new access key: shown with the message, and never again."""
    at_ms: int = 0
    sid: str = ""
    """When it was created, and in which session."""
    is_warning: bool = False
    problems: dict[str, str] = {}
    typed: dict[str, str] = {}
    """The errors and the values of a refused form, by field. They are left out if the cookie has no room."""


class Flow(msgspec.Struct, frozen=True):
    """Holds a sign-in while the browser is at the provider. `verifier` is PKCE's, and `goal` the wanted page."""

    state: str
    nonce: str
    verifier: str
    redirect_uri: str
    goal: str
    at_ms: int


class Sessions:
    """Creates and reads sessions. Belongs to one event loop."""

    def __init__(self, secret: bytes, clock: Clock, master: Cipher | None = None) -> None:
        """Derives the keys of cookies and CSRF tokens. The cookies' key depends on `secret`, and on the `master` key if
        there is one."""
        self._clock = clock
        public = _derive_key(secret, b"cookies")
        self._cipher = Cipher(master.derive(b"cookies " + public) if master else [public])
        self._csrf_key = _derive_key(secret, b"csrf")

    def begin(self, user: User | None = None) -> Session:
        """Starts a session for the user, or an anonymous one."""
        return self.begin_for(user.name, user.user_id, user.sessions) if user else self.begin_for("", "", 0)

    def begin_for(self, name: str, user_id: str, sessions: int, grant: str = "") -> Session:
        """Starts a session for a user or, with a grant, for a person from the provider."""
        now_ms = self._clock.now_ms()
        return Session(secrets.token_urlsafe(18), now_ms, now_ms, name, user_id, sessions, grant)

    def write(self, session: Session) -> str:
        """Encrypts the session as the value of its cookie."""
        return _encrypt(self._cipher, session, COOKIE)

    def read(self, cookie: str) -> Session | None:
        """Returns the session of a cookie; None if the cookie is invalid, too old, or idle too long. `Session.is_of`
        tells whether its user was logged out. An anonymous session grants nothing, so it lasts as long as its cookie,
        and a login page that was left open still works."""
        session = _decrypt(self._cipher, cookie, COOKIE, Session)
        if session is None or not session.user:
            return session
        now_ms = self._clock.now_ms()
        is_alive = now_ms < session.end_ms and now_ms - session.seen_ms < IDLE_MS_MAX
        return session if is_alive else None

    def touched(self, session: Session) -> Session:
        """Returns the session, marked as seen now if it was last written a while ago."""
        now_ms = self._clock.now_ms()
        if now_ms - session.seen_ms < TOUCH_MS:
            return session
        return msgspec.structs.replace(session, seen_ms=now_ms)

    def token(self, session: Session) -> str:
        """Returns the CSRF token of the session's forms, which no other site can know."""
        return hmac.new(self._csrf_key, session.sid.encode(), hashlib.sha256).hexdigest()

    def is_valid_token(self, session: Session, token: str) -> bool:
        return hmac.compare_digest(self.token(session).encode(), token.encode("utf-8", "replace"))

    def begin_flow(self, redirect_uri: str, goal: str) -> Flow:
        """Starts a sign-in through the provider."""
        state, nonce, verifier = (secrets.token_urlsafe(32) for _ in range(3))
        return Flow(state, nonce, verifier, redirect_uri, goal, self._clock.now_ms())

    def write_flow(self, flow: Flow) -> str:
        """Encrypts the flow as the value of its cookie."""
        return _encrypt(self._cipher, flow, FLOW_COOKIE)

    def read_flow(self, cookie: str) -> Flow | None:
        """Returns the flow of a cookie; None if the cookie is invalid or too old."""
        flow = _decrypt(self._cipher, cookie, FLOW_COOKIE, Flow)
        return flow if flow is not None and self._clock.now_ms() - flow.at_ms < FLOW_MS_MAX else None

    def write_flash(self, flash: Flash, session: Session) -> str:
        """Returns the cookie's value, for the session's next page; a text too long for a cookie is truncated."""
        flash = msgspec.structs.replace(flash, at_ms=self._clock.now_ms(), sid=session.sid)
        cookie = _encrypt(self._cipher, flash, FLASH_COOKIE)
        while len(cookie) > COOKIE_LENGTH_MAX:
            text = flash.text if flash.problems or flash.typed else flash.text[: len(flash.text) // 2] + "…"
            flash = msgspec.structs.replace(flash, text=text, problems={}, typed={})
            cookie = _encrypt(self._cipher, flash, FLASH_COOKIE)
        return cookie

    def read_flash(self, cookie: str, session: Session) -> Flash | None:
        """Returns the message in the cookie; None if it is invalid or too old, or holds a secret that another session
        created. Its age is checked here because a browser drops the cookie in time, but somebody who copied it does
        not."""
        flash = _decrypt(self._cipher, cookie, FLASH_COOKIE, Flash)
        if flash is None or self._clock.now_ms() - flash.at_ms >= FLASH_MS_MAX:
            return None
        return None if flash.secret and flash.sid != session.sid else flash


def _derive_key(secret: bytes, purpose: bytes) -> bytes:
    return hashlib.blake2b(b"console: " + purpose, key=secret, digest_size=32).digest()


def _encrypt(cipher: Cipher, value: Session | Flash | Flow, owner: str) -> str:
    return urlsafe_b64encode(cipher.encrypt(msgspec.json.encode(value), owner)).decode()


def _decrypt[T](cipher: Cipher, cookie: str, owner: str, kind: type[T]) -> T | None:
    if not cookie or len(cookie) > COOKIE_LENGTH_MAX:
        return None
    try:
        return msgspec.json.decode(cipher.decrypt(urlsafe_b64decode(cookie.encode()), owner), type=kind)
    except DecryptionFailed, binascii.Error, ValueError:
        return None
