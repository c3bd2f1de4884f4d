"""Logging out: this session, or all sessions of the user."""

from aiohttp import web

from cqs.telemetry.changes.notes import Change

from ..context import RequestContext
from ..forms.parse import Form
from ..responses import log, redirect, set_cookie
from ..security import people
from ..security.session import AGE_MS_MAX, COOKIE


async def here(context: RequestContext, form: Form) -> web.StreamResponse:
    """Ends this session permanently. Raises IdentityError, StoreUnavailable, OutcomeUnknown."""
    await end_session(context)
    await log(context, "LogOut", Change())
    return _leave(context)


async def everywhere(context: RequestContext, form: Form) -> web.StreamResponse:
    """Ends all sessions of the user. Raises IdentityError, StoreUnavailable, OutcomeUnknown."""
    if context.session.grant:
        await people.log_out(context.console.accounts, context.session, is_everywhere=True)
    elif context.viewer.user:
        await context.console.accounts.end_sessions(context.viewer.user)
    await log(context, "LogOutEverywhere", Change())
    return _leave(context)


async def end_session(context: RequestContext) -> None:
    """Ends the request's session, if somebody is logged in with it. Raises as `here` does."""
    if context.session.grant:
        await people.log_out(context.console.accounts, context.session, is_everywhere=False)
    elif context.viewer.user:
        await context.console.accounts.end_session(context.viewer.user, context.session.sid, context.session.end_ms)


def _leave(context: RequestContext) -> web.StreamResponse:
    sessions = context.console.sessions
    response = redirect(context.links.to("/login"))
    set_cookie(context, response, COOKIE, sessions.write(sessions.begin()), AGE_MS_MAX // 1_000)
    return response
