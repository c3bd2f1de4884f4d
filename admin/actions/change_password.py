"""Changes the viewer's own password. The current one is checked as in a login, so a stolen session can't guess it."""

from aiohttp import web

from cqs.telemetry.changes.notes import Change

from ..context import ActionResult, RequestContext
from ..forms.parse import BadInput, Form
from ..forms.problems import blame
from ..responses import log, redirect_after
from ..views.password import find_obstacle
from .log_in import begin_session, verify_password


async def act(context: RequestContext, form: Form) -> web.StreamResponse:
    """Sets the new password and ends all sessions of the user. This browser gets a new session. Raises BadInput,
    LockedOut, and what `Accounts.change_password` raises."""
    name, password = context.viewer.user, form.text("password")
    if obstacle := await find_obstacle(context):
        raise BadInput(obstacle)
    if password != form.text("repeated"):
        raise BadInput("The new password and its repetition differ.", "repeated")
    user = await verify_password(context, name, form.text("current"))
    if user is None:
        await log(context, "ChangePassword", Change(name, error="wrong password"))
        raise BadInput("The current password is wrong.", "current")
    accounts = await context.console.accounts.admit(context.viewer.account)
    with blame("password"):
        user = await accounts.change_password(user, password)
    await log(context, "ChangePassword", Change(name, "new password"))
    done = ActionResult("Your password was changed, and your other sessions have ended.", context.links.to("/"))
    return begin_session(context, user, redirect_after(context, done))
