"""Signing in through the provider, by the authorization code flow. No node remembers a flow, so any can finish it.

    login page ─► /login/provider ─► the provider ─► /login/callback ─► the page that was wanted
                  sets the flow's cookie             checks it, and sets the session's cookie

The way there is a link, since the policy `form-action 'self'` would stop a form's redirect. The way back starts on
another site. So the flow's cookie is SameSite=Lax, and the last step is a page that reloads: after a redirect, the
browser would withhold the session's cookie.
"""

import hmac
from urllib.parse import urlsplit

from aiohttp import web

from cqs.errors import AccessDenied, CqsError, ServiceUnavailable
from cqs.telemetry.changes.log import Actor, Via
from cqs.telemetry.changes.notes import Change

from ..context import RequestContext
from ..responses import redirect, set_cookie
from ..security.csrf import is_own_url
from ..security.forwarded import list_own_hosts
from ..security.people import find_logouts
from ..security.session import AGE_MS_MAX, COOKIE, FLOW_COOKIE, FLOW_MS_MAX, Flow
from ..views import login

CALLBACK = "/login/callback"
_GOAL_LENGTH_MAX = 1_000
"""A longer return address is dropped, so that the flow fits into its cookie."""
_STALE = (
    "This sign-in was not started in this browser, is finished already, or took more than 10 minutes. Please try again."
)


async def start(context: RequestContext) -> web.StreamResponse:
    """Sends the browser to the provider, or shows the login form with the reason why it can't."""
    goal, provider = login.resolve_next_path(context, context.query("next")), context.console.provider
    if context.is_logged_in or provider is None:
        return redirect(goal)
    kept = goal if len(goal.encode()) <= _GOAL_LENGTH_MAX else ""
    flow = context.console.sessions.begin_flow(_find_origin(context) + context.links.path(CALLBACK), kept)
    try:
        response = redirect(await provider.build_url(flow))
    except ServiceUnavailable as error:
        return login.form(context, next_path=goal, error=str(error), status=503)
    cookie = context.console.sessions.write_flow(flow)
    set_cookie(context, response, FLOW_COOKIE, cookie, FLOW_MS_MAX // 1_000, same_site="Lax")
    return response


async def finish(context: RequestContext) -> web.StreamResponse:
    """Starts a session for the person whom the provider vouches for, or shows why not."""
    flow = context.console.sessions.read_flow(context.request.cookies.get(FLOW_COOKIE, ""))
    if flow is None or not hmac.compare_digest(flow.state.encode(), context.query("state").encode("utf-8", "replace")):
        return _refuse(context, "", AccessDenied(_STALE))
    try:
        response = await _admit(context, flow)
    except (AccessDenied, ServiceUnavailable) as error:
        response = _refuse(context, flow.goal, error)
    set_cookie(context, response, FLOW_COOKIE, "", 0, same_site="Lax")
    return response


async def _admit(context: RequestContext, flow: Flow) -> web.Response:
    console = context.console
    assert console.provider is not None
    person = await console.provider.identify(flow, context.request.query)
    grant = console.provider.grants.get(person.grant)
    role, account = (grant.role.value, grant.account) if grant else ("", "")
    actor = Actor(who=person.name, role=role, account=account, address=context.address, via=Via.CONSOLE)
    await console.change_log.write(actor, "LogIn", Change("", person.detail, error="" if grant else "no mapped group"))
    if grant is None:
        raise AccessDenied(
            f"You have signed in as {person.name}, but none of your groups has access to this console. Ask an "
            "administrator, who finds your groups under Changes."
        )
    logouts = find_logouts(await console.accounts.identities(), person.person_id)
    session = console.sessions.begin_for(person.name, person.person_id, logouts.sessions, person.grant)
    response = context.page("reload.html", address=login.resolve_next_path(context, flow.goal))
    set_cookie(context, response, COOKIE, console.sessions.write(session), AGE_MS_MAX // 1_000)
    return response


def _refuse(context: RequestContext, goal: str, error: CqsError) -> web.Response:
    status = 403 if isinstance(error, AccessDenied) else 503
    return context.page("login.html", status=status, next=goal, error=str(error), is_first=False, is_refused=True)


def _find_origin(context: RequestContext) -> str:
    """Returns the scheme and host at which the browser sees the console, since only there will it send the flow's
    cookie. The login page's own address tells that even behind a proxy."""
    about, page = context.console.about, context.request.headers.get("Referer", "")
    is_ours = is_own_url(page, list_own_hosts(context.request, about.proxies, about.public_url))
    return "{}://{}".format(*urlsplit(page if is_ours else context.endpoint))
