"""The page on which users of any role change their own password."""

from aiohttp import web

from cqs.auth.passwords import PASSWORD_LENGTH_MAX, PASSWORD_LENGTH_MIN
from cqs.auth.users_sync import is_password_declared
from cqs.errors import CqsError

from ..context import RequestContext
from ..forms.parse import Form


async def show(context: RequestContext) -> web.StreamResponse:
    return await _page(context)


async def retry(context: RequestContext, form: Form, error: CqsError) -> web.StreamResponse:
    """Shows the form again, with the reason and without any password."""
    return await _page(context, str(error), 422)


async def find_obstacle(context: RequestContext) -> str:
    """Returns why the viewer can't change a password here, or "" if they can. Raises StoreUnavailable."""
    viewer, accounts = context.viewer, context.console.accounts
    if context.session.grant:
        return "You have signed in through your provider, so you have no password here. Change it at the provider."
    if not viewer.user:
        return "Nobody has a password yet. Add a user with a password under Users and keys."
    if is_password_declared(await accounts.identities(), viewer.user, viewer.account, accounts.home):
        return (
            "Your password is declared in the server's users file (the setting users_file). Change it in that file, "
            "or ask the person who runs the server."
        )
    return ""


async def _page(context: RequestContext, error: str = "", status: int = 200) -> web.StreamResponse:
    return context.page(
        "password.html",
        status=status,
        error=error,
        obstacle=await find_obstacle(context),
        length_min=PASSWORD_LENGTH_MIN,
        length_max=PASSWORD_LENGTH_MAX,
    )
