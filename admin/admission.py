"""Decides who the user is and whether the request is admitted, before any handler runs.

Does the server check keys, has it a provider, or does any user have a password?
  no    from this machine, by a local host name, through no proxy ──► an anonymous administrator, and a banner
        from anywhere else ──► 403, which says how to set a password
  yes   the session's user exists, is enabled, and is unchanged since the login ──► that user
        the session's person has not logged out, and their grant is still in the settings ──► that person
        otherwise ──► not logged in: only the login page
"""

from aiohttp import web

from cqs.auth.accounts import is_console_locked
from cqs.errors import AccessDenied, CqsError
from cqs.model.identity import Identities, Role
from cqs.util.disclosure import UNAVAILABLE, is_from_here

from .console import Console
from .context import RequestContext
from .security.csrf import is_from_this_machine
from .security.people import is_logged_out
from .security.roles import Viewer, local_viewer, make_named_viewer, make_viewer
from .security.session import COOKIE, FLASH_COOKIE, Session

NOT_HERE = (
    "The console is available only on this machine, as localhost or 127.0.0.1, until a user has a password. "
    "Set one there under Users, or with `cqs user add`. A container counts as another machine: run "
    "`docker exec -it CONTAINER cqs user add NAME --role administrator --password`."
)


async def admit(console: Console, request: web.Request) -> RequestContext:
    """Identifies the user, and returns the request's context; `is_logged_in` is False when a login is required. Raises
    AccessDenied when the console may not be used from the client's address, StoreUnavailable."""
    identities = await console.accounts.identities()
    is_locked = not console.about.is_open or console.provider is not None or is_console_locked(identities)
    if not is_locked and not is_from_this_machine(request):
        raise AccessDenied(NOT_HERE)
    session = console.sessions.read(request.cookies.get(COOKIE, ""))
    viewer = _find_viewer(console, session, identities)
    if session is None or (session.user and viewer is None):
        session = console.sessions.begin()
    return RequestContext(
        request=request,
        parts=request.match_info,
        console=console,
        session=session,
        viewer=viewer or _make_anonymous(console.about.home, is_locked=is_locked),
        is_locked=is_locked,
        is_logged_in=viewer is not None or not is_locked,
        flash=console.sessions.read_flash(request.cookies.get(FLASH_COOKIE, ""), session),
    )


def describe_failure(console: Console, request: web.BaseRequest, error: CqsError) -> str:
    """Returns the text of the server's own failure, without details for a stranger. The store may be what has failed,
    so the session is checked against the users that were last read."""
    session = console.sessions.read(request.cookies.get(COOKIE, ""))
    viewer = _find_viewer(console, session, console.accounts.get_cached_identities())
    return str(error) if viewer is not None or (console.about.is_open and is_from_here(request)) else UNAVAILABLE


def _find_viewer(console: Console, session: Session | None, identities: Identities) -> Viewer | None:
    """Returns who is logged in with the session, if anybody is."""
    if session is None or not session.user:
        return None
    if session.grant:
        grant = console.provider.grants.get(session.grant) if console.provider else None
        if grant is None or is_logged_out(identities, session):
            return None
        return make_named_viewer(session.user, session.user_id, grant, console.about.home)
    user = next((one for one in identities.users if one.name == session.user), None)
    if user is None or not user.is_enabled or not session.is_of(user):
        return None
    return make_viewer(user, console.about.home) if user.password_hash and not user.policy else None


def _make_anonymous(home: str, *, is_locked: bool) -> Viewer:
    return Viewer(account=home, role=Role.READ_ONLY) if is_locked else local_viewer(home)
