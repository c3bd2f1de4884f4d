"""The login page."""

from aiohttp import web

from cqs.auth.accounts import is_administrating
from cqs.errors import CqsError

from ..admission import describe_failure
from ..context import RequestContext
from ..forms.parse import BadInput, Form
from ..responses import redirect, to_login

_AUTH_PATHS = ("/login", "/login/provider", "/login/callback", "/log-out", "/log-out-everywhere")


async def show(context: RequestContext) -> web.StreamResponse:
    """Shows the login form, or redirects a user who needs no login."""
    goal = resolve_next_path(context, context.query("next"))
    if context.is_logged_in:
        return redirect(goal)
    return to_login(context) if context.is_cross_site else form(context, next_path=goal)


async def retry(context: RequestContext, entered: Form, error: CqsError) -> web.StreamResponse:
    """Shows the form again if it was out of date or the server failed. It still leads to the requested page."""
    goal, user = resolve_next_path(context, entered.text("next")), entered.word("user")
    if isinstance(error, BadInput):
        return form(context, next_path=goal, user=user, error=str(error), status=403)
    text = describe_failure(context.console, context.request, error)
    return form(context, next_path=goal, user=user, error=text, status=503)


def form(
    context: RequestContext, *, next_path: str, user: str = "", error: str = "", status: int = 200
) -> web.StreamResponse:
    """Renders the form, with what was entered before, except for the password. While no administrator can log in, it
    says how to create one, unless there is a provider."""
    users, home = context.console.accounts.get_cached_identities().users, context.console.about.home
    is_first = not context.console.provider and not any(is_administrating(one) and one.account == home for one in users)
    return context.page(
        "login.html", status=status, next=next_path, user=user, error=error, is_first=is_first, is_refused=False
    )


def resolve_next_path(context: RequestContext, wanted: str) -> str:
    """Returns where to go after the login: one of our pages, or the overview."""
    auth_paths = [context.links.path(path) for path in _AUTH_PATHS]
    is_fine = context.links.is_ours(wanted) and wanted.partition("?")[0] not in auth_paths
    return wanted if is_fine else context.links.to("/")
