"""People: those who have signed in through the provider. They are not stored users.

A person's name starts with `oidc:`, which no user's name can. The session's cookie names the grant that admitted the
person, and counts only while the settings have that grant. All that is stored are logouts, in the record of the
server's own account, until their cookies have expired. So a logout holds on every node, and after a restart.
"""

from msgspec.structs import replace

from cqs.auth.accounts import ENDED_SESSIONS_MAX, Accounts
from cqs.errors import IdentityError
from cqs.model.identity import EndedSession, Identities, Logouts

from .session import AGE_MS_MAX, Session

_TRIES_MAX = 10


def find_logouts(identities: Identities, person_id: str) -> Logouts:
    """Returns the person's logouts; an empty record if there are none."""
    found = (one for account in identities.accounts for one in account.logouts if one.person_id == person_id)
    return next(found, Logouts(person_id))


def is_logged_out(identities: Identities, session: Session) -> bool:
    """Returns whether this session of a person was ended."""
    logouts = find_logouts(identities, session.user_id)
    return session.user_sessions < logouts.sessions or any(one.sid == session.sid for one in logouts.ended)


async def log_out(accounts: Accounts, session: Session, *, is_everywhere: bool) -> None:
    """Ends the session permanently, or all sessions of its person. Raises IdentityError, StoreUnavailable,
    OutcomeUnknown."""
    for _ in range(_TRIES_MAX):
        identities, now_ms = await accounts.identities(), accounts.clock.now_ms()
        old = find_logouts(identities, session.user_id)
        ended = (*(one for one in old.ended if one.until_ms > now_ms), EndedSession(session.sid, session.end_ms))
        new = replace(old, until_ms=max(old.until_ms, session.end_ms, now_ms + AGE_MS_MAX), ended=ended)
        if is_everywhere or len(ended) > ENDED_SESSIONS_MAX:
            new = replace(new, sessions=max(old.sessions + 1, session.user_sessions + 1, now_ms), ended=())
        known = next((one for one in identities.accounts if one.account_id == accounts.home), None)
        home = replace(known, version=known.version + 1) if known else accounts.build_account(accounts.home)
        others = (one for one in home.logouts if one.person_id != new.person_id and one.until_ms > now_ms)
        if await accounts.save_all(identities.version, [replace(home, logouts=(*others, new))]):
            return
    raise IdentityError("Users are being changed by others: try again.")
