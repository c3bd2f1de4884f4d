"""Logging in: attempts are counted, each login starts a new session, and the password is never logged or shown.

Each failed attempt is in the change log, except while logins are locked; otherwise a persistent attacker could push
everything else out of the log.
"""

import msgspec
from aiohttp import web

from cqs.errors import CqsError
from cqs.model.identity import User
from cqs.telemetry.changes.log import Actor, Via
from cqs.telemetry.changes.notes import Change

from ..console import Console
from ..context import RequestContext
from ..forms.parse import Form
from ..render.formats import duration
from ..responses import redirect, set_cookie
from ..security.session import AGE_MS_MAX, COOKIE
from ..views import login
from .log_out import end_session

_WRONG = "The user name or password is wrong."
_NAME_MAX = 100
_who = msgspec.json.Decoder(tuple[str, str])
_TRIED, _FORGIVEN = "tried", "forgiven"
"""Messages between a node's workers, so that the number of workers does not multiply the attempts."""


class LockedOut(CqsError):
    """Raised instead of checking a password after too many attempts. `wait_s` is the rest of the lockout."""

    def __init__(self, wait_ms: int) -> None:
        self.wait_s = -(-wait_ms // 1_000)
        super().__init__(f"Too many attempts. Please wait {duration(self.wait_s * 1_000)}.")


async def act(context: RequestContext, form: Form) -> web.StreamResponse:
    """Checks the password, starts a new session and redirects to the requested page. Otherwise it shows the form again,
    with the status 401, or 429 after too many attempts."""
    name, goal = form.word("user")[:_NAME_MAX], login.resolve_next_path(context, form.text("next"))
    try:
        user = await verify_password(context, name, form.text("password"))
    except LockedOut as error:
        response = login.form(context, next_path=goal, user=name, error=str(error), status=429)
        response.headers["Retry-After"] = str(error.wait_s)
        return response
    if user is None:
        await _log(context, name, "wrong user or password")
        return login.form(context, next_path=goal, user=name, error=_WRONG, status=401)
    await end_session(context)
    await _log(context, user.name, "", user.role.value, user.account)
    return begin_session(context, user, redirect(goal))


async def verify_password(context: RequestContext, name: str, password: str) -> User | None:
    """Returns the user if the password is right. Otherwise the attempt counts towards a lockout. Raises LockedOut,
    StoreUnavailable."""
    console, address = context.console, context.address
    if wait_ms := console.throttle.begin(name, address):
        raise LockedOut(wait_ms)
    attempt = msgspec.json.encode((name, address)).decode()
    await console.engine.workers.ask(_TRIED, attempt)
    user = await console.accounts.user_with_password(name, password)
    if user is not None:
        console.throttle.forgive(name, address)
        await console.engine.workers.ask(_FORGIVEN, attempt)
    return user


def begin_session(context: RequestContext, user: User, response: web.Response) -> web.Response:
    """Returns the response with the cookie of a new session of the user."""
    sessions = context.console.sessions
    set_cookie(context, response, COOKIE, sessions.write(sessions.begin(user)), AGE_MS_MAX // 1_000)
    return response


def listen(console: Console) -> None:
    """Counts attempts at the other workers of the node."""
    throttle = console.throttle

    async def tried(who: str) -> bytes:
        throttle.begin(*_who.decode(who))
        return b""

    async def forgiven(who: str) -> bytes:
        throttle.forgive(*_who.decode(who))
        return b""

    console.engine.workers.answer(_TRIED, tried)
    console.engine.workers.answer(_FORGIVEN, forgiven)


async def _log(context: RequestContext, name: str, error: str, role: str = "", account: str = "") -> None:
    actor = Actor(who=name or "?", role=role, account=account, address=context.address, via=Via.CONSOLE)
    await context.console.change_log.write(actor, "LogIn", Change(error=error))
