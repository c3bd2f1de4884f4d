"""Responses other than pages: static files, redirects with a flash message, error pages and cookies."""

from collections.abc import Awaitable, Callable, Mapping

from aiohttp import web
from yarl import URL

from cqs.errors import AccessDenied, CqsError
from cqs.telemetry.changes.log import Actor, Via
from cqs.telemetry.changes.notes import Change

from .admission import admit, describe_failure
from .console import CONSOLE
from .context import ActionResult, RequestContext
from .forms.parse import Form
from .render import return_paths
from .security.session import AGE_MS_MAX, COOKIE, FLASH_COOKIE, FLASH_MS_MAX, Flash

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
_YEAR = "public, max-age=31536000, immutable"
EXPIRED = "This page was out of date, so nothing was done. It has been refreshed: please try again."
_WORDS = {404: "There is no such page.", 405: "This page does not accept that method."}


async def static(request: web.Request) -> web.StreamResponse:
    """Serves a script, style or picture. Available to anybody who may see the login page."""
    asset = request.app[CONSOLE].assets.get(request.match_info["name"])
    if asset is None:
        raise web.HTTPNotFound
    is_packed = "gzip" in request.headers.get("Accept-Encoding", "")
    response = web.Response(body=asset.packed if is_packed else asset.plain)
    response.headers["Content-Type"] = asset.content_type
    response.headers["Cache-Control"] = _YEAR if request.query_string == asset.digest else "no-cache"
    response.headers["Vary"] = "Accept-Encoding"
    if is_packed:
        response.headers["Content-Encoding"] = "gzip"
    return response


def redirect(path: str) -> web.Response:
    """Returns a 303 response, which makes the browser GET this path."""
    return web.Response(status=303, headers={"Location": path})


def to_login(context: RequestContext) -> web.StreamResponse:
    """Sends the browser to the login page, which leads back here. A link from another site sends no cookie
    (SameSite=Strict), so such a request is repeated once from this page, which does send it."""
    request = context.request
    if context.is_refresh:
        return web.Response(status=401, headers={"HX-Refresh": "true"})
    if context.is_cross_site and request.method == "GET":
        return context.page("reload.html", address=context.here())
    goal = context.here() if request.method == "GET" else ""
    return redirect(context.links.to("/login", next=goal if goal != context.links.to("/") else ""))


def expired(context: RequestContext) -> web.StreamResponse:
    """Answers a form whose token does not belong to this session, and says that nothing was done."""
    return context.page("error.html", status=403, title="Out of date", text=EXPIRED)


def redirect_after(context: RequestContext, done: ActionResult) -> web.Response:
    """Redirects to the page after the action, which shows what was done."""
    key_id, secret = done.key
    flash = Flash(done.text, key_id=key_id, secret=secret, is_warning=done.is_warning)
    return _with_flash(context, redirect(done.path), flash)


def back(context: RequestContext, form: Form, text: str, problems: Mapping[str, str] | None = None) -> web.Response:
    """Redirects to the page with the form, which shows why nothing was done, and what was entered."""
    path = read_back_path(context, form)
    if context.links.is_ours(came_from := form.text(return_paths.FIELD)):
        path = str(URL(path).update_query({return_paths.FIELD: came_from}))
    flash = Flash(text, is_error=True, problems=dict(problems or {}), typed=form.list_short())
    return _with_flash(context, redirect(path), flash)


def read_back_path(context: RequestContext, form: Form) -> str:
    """Returns the page that a form says it is on, if that is one of ours."""
    wanted = form.text("back")
    return wanted if context.links.is_ours(wanted) else context.links.to("/")


def find_return_path(context: RequestContext, form: Form, *wanted: str) -> str:
    """Returns the URL of whichever of these pages the user came from, with its filter and order; else the first."""
    return return_paths.choose(wanted, filter(context.links.is_ours, map(form.text, ("back", return_paths.FIELD))))


async def log(context: RequestContext, action: str, *log_items: Change) -> None:
    """Writes to the change log, one line for each."""
    viewer = context.viewer
    actor = Actor(
        who=viewer.name, role=viewer.role.value, account=viewer.account, address=context.address, via=Via.CONSOLE
    )
    await context.console.change_log.write(actor, action, *log_items)


def with_cookies(context: RequestContext, response: web.StreamResponse) -> web.StreamResponse:
    """Renews the session cookie if it is new or was not renewed for a while, and clears a message that was shown.
    A request from another site that needs a login gets no cookie, which would replace the one that was withheld."""
    if response.prepared or (context.is_cross_site and not context.is_logged_in):
        return response
    sessions = context.console.sessions
    cookies = response.cookies
    if COOKIE not in cookies and not context.is_refresh:
        touched = sessions.touched(context.session)
        if touched is not context.session or sessions.read(context.request.cookies.get(COOKIE, "")) != context.session:
            set_cookie(context, response, COOKIE, sessions.write(touched), AGE_MS_MAX // 1_000)
    is_shown = context.flash is not None and response.status != 303 and not context.is_refresh
    if FLASH_COOKIE not in cookies and is_shown:
        set_cookie(context, response, FLASH_COOKIE, "", 0)
    return response


def set_cookie(
    context: RequestContext, response: web.StreamResponse, name: str, value: str, age_s: int, same_site: str = "Strict"
) -> None:
    """Sets a cookie that scripts can't read, and that by default requests from other sites do not carry."""
    path = context.links.base
    response.set_cookie(
        name, value, max_age=age_s, path=path, httponly=True, samesite=same_site, secure=context.is_secure
    )


async def http_error(request: web.Request, error: web.HTTPException) -> web.StreamResponse:
    """Renders aiohttp's own errors as console pages."""
    if error.status < 400:
        return to_redirect(error)
    return await failure(request, CqsError(_WORDS.get(error.status, error.reason)), error.status)


def to_redirect(error: web.HTTPException) -> web.Response:
    return web.Response(status=error.status, headers={"Location": error.headers.get("Location", "/")})


async def failure(request: web.Request, error: CqsError, status: int) -> web.StreamResponse:
    """Renders the error as a page; a bare one if the requester is unknown."""
    try:
        context = await admit(request.app[CONSOLE], request)
    except CqsError as refused:
        status = 403 if isinstance(refused, AccessDenied) else 503
        text = str(refused) if status == 403 else describe_failure(request.app[CONSOLE], request, refused)
        bare = request.app[CONSOLE].templates.page("error_plain.html", {"text": text})
        return web.Response(text=bare, status=status, content_type="text/html", charset="utf-8")
    if not context.is_logged_in and status != 403:
        return with_cookies(context, to_login(context))
    if not context.is_logged_in:
        bare = request.app[CONSOLE].templates.page("error_plain.html", {"text": str(error)})
        return web.Response(text=bare, status=status, content_type="text/html", charset="utf-8")
    title = {403: "Not allowed", 404: "Not found", 503: "Not available now"}.get(status, "Something went wrong")
    return with_cookies(context, context.page("error.html", status=status, title=title, text=str(error)))


def _with_flash(context: RequestContext, response: web.Response, flash: Flash) -> web.Response:
    cookie = context.console.sessions.write_flash(flash, context.session)
    set_cookie(context, response, FLASH_COOKIE, cookie, FLASH_MS_MAX // 1_000)
    return response
