"""The console as an aiohttp application, which the server mounts at /ADMIN.

    request ─► POST: Origin ─► admission ─► logged in? ─► role ─► page
                                                               └► POST: form, token ─► action ─► change log ─► 303
    every response: security headers, no caching, cookies

The form of a user without permission is not read. A GET changes nothing, and only the route table is served. An error
becomes an ordinary page and never shows a traceback.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import replace
from functools import partial

import structlog
from aiohttp import web

from cqs.errors import (
    AccessDenied,
    CacheUnavailable,
    CqsError,
    NoSuchIdentity,
    NotFound,
    OutcomeUnknown,
    QueueDoesNotExist,
    RequestThrottled,
    ResourceNotFound,
    ServiceUnavailable,
    StoreUnavailable,
)
from cqs.model.queue import QueueName
from cqs.telemetry.changes.notes import Change, collect
from cqs.util.fair_semaphore import Permit

from . import responses
from .actions import log_in
from .admission import admit
from .console import CONSOLE, Console
from .context import ActionResult, RequestContext
from .forms.edits import Conflict
from .forms.parse import BadInput, Form, Receive, TooLarge, read_form
from .forms.problems import reword
from .render.links import PREFIX
from .render.refusal import Refusal
from .routes import PROVIDER_ROUTES, ROUTES, Action, Page
from .security import headers
from .security.csrf import FIELD, HEADER, check_origin
from .security.forwarded import list_own_hosts

_log = structlog.get_logger("cqs.console")
_UNAVAILABLE = (StoreUnavailable, CacheUnavailable, OutcomeUnknown, ServiceUnavailable)
_COMPILING = web.AppKey("compiling", asyncio.Lock)
Reserve = Callable[[Hashable], Awaitable[Permit]]
"""A function that waits for enough memory to read a page of messages. Callers with the same key wait in one line. It
raises Overloaded."""


def make_application(console: Console, receive: Receive, reserve: Reserve) -> web.Application:
    """Builds the whole console; it expects paths that start with /ADMIN. `receive` reads the bodies of forms."""
    application = web.Application(middlewares=[_middleware], client_max_size=1)
    application[CONSOLE], application[_COMPILING] = console, asyncio.Lock()
    log_in.listen(console)
    application.on_shutdown.append(_shut_down)
    application.router.add_get(PREFIX, _to_root)
    application.router.add_get(PREFIX + "/static/{name:.+}", responses.static)
    for route in (*ROUTES, *(PROVIDER_ROUTES if console.provider else ())):
        if isinstance(route, Page):
            application.router.add_get(PREFIX + route.path, _page_handler(route, reserve))
        else:
            application.router.add_post(PREFIX + route.path, _action_handler(route, receive, reserve))
    return application


async def _shut_down(application: web.Application) -> None:
    await application[CONSOLE].pending_changes.end()
    await application[CONSOLE].health.end()
    await application[CONSOLE].remote_nodes.end()
    await application[CONSOLE].live_audit.end()


async def _to_root(request: web.Request) -> web.StreamResponse:
    """Redirects to the overview. The URL is relative to where the browser is, so that it also works behind a proxy that
    adds a path without saying so."""
    raise web.HTTPPermanentRedirect(PREFIX.removeprefix("/") + "/")


@web.middleware
async def _middleware(request: web.Request, handler: responses.Handler) -> web.StreamResponse:
    """Turns errors into pages, and adds the security headers to every response."""
    try:
        await _compile_templates(request.app)
        response = await handler(request)
    except web.HTTPException as error:
        response = await responses.http_error(request, error)
    except CqsError as error:
        response = await responses.failure(request, error, _http_status(error))
    except Exception:
        _log.exception("console_failed", path=request.path[:200])
        response = await responses.failure(
            request, CqsError("The console had an internal error. The server's log has the details."), 500
        )
    headers.secure(response)
    return response


async def _compile_templates(application: web.Application) -> None:
    """Compiles all templates in a thread at the first visit, so that no page blocks the event loop for that."""
    templates = application[CONSOLE].templates
    async with application[_COMPILING]:
        if not templates.is_compiled:
            await asyncio.to_thread(templates.compile_all)


def _http_status(error: CqsError) -> int:
    if isinstance(error, QueueDoesNotExist | ResourceNotFound | NoSuchIdentity | NotFound):
        return 404
    if isinstance(error, TooLarge):
        return 413
    if isinstance(error, AccessDenied):
        return 403
    if isinstance(error, RequestThrottled):
        return 429
    return 503 if isinstance(error, _UNAVAILABLE) else 400


def _page_handler(route: Page, reserve: Reserve) -> responses.Handler:
    async def handle(request: web.Request) -> web.StreamResponse:
        context = await admit(request.app[CONSOLE], request)
        response = _authorize(context, route.permission)
        if response is None:
            response = await _run_in_budget(context, route, reserve, partial(route.show, context))
        return responses.with_cookies(context, response)

    return handle


def _action_handler(route: Action, receive: Receive, reserve: Reserve) -> responses.Handler:
    async def handle(request: web.Request) -> web.StreamResponse:
        about = request.app[CONSOLE].about
        check_origin(request, list_own_hosts(request, about.proxies, about.public_url))
        context = await admit(request.app[CONSOLE], request)
        response = _authorize(context, route.needs)
        if response is None:
            upload = receive(request, route.bytes_max)
            try:
                form = await read_form(request, upload, route.bytes_max)
                run = partial(_check_token_and_run, context, route, form)
                response = await _run_in_budget(context, route, reserve, run)
            finally:
                upload.release()
        return responses.with_cookies(context, response)

    return handle


async def _run_in_budget(
    context: RequestContext, route: Page | Action, reserve: Reserve, run: Callable[[], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Runs the handler within the server's memory budget. That counts the messages which it reads, and then its
    response until the request's task has written that."""
    task = asyncio.current_task()
    if not route.reads_messages or task is None:
        return await run()
    permit = await reserve((context.viewer.account, PREFIX))
    task.add_done_callback(lambda _: permit.resize(0))
    response = await run()
    permit.resize(response.content_length or 0)
    return response


async def _check_token_and_run(context: RequestContext, route: Action, form: Form) -> web.StreamResponse:
    """Performs the form's action, if the form belongs to one of this session's pages."""
    token = form.text(FIELD) or context.request.headers.get(HEADER, "")
    if context.console.sessions.is_valid_token(context.session, token):
        return await _run_action(context, route, form)
    if route.retry is None:
        return responses.expired(context)
    return await _refuse(context, route, form, BadInput(responses.EXPIRED))


def _authorize(context: RequestContext, permission: str | None) -> web.StreamResponse | None:
    """Checks the user's permission, and returns None if the request may go on. Returns the way to the login page if
    nobody is logged in, and raises AccessDenied for a user without the permission."""
    if permission is None:
        return None
    if not context.is_logged_in:
        return responses.to_login(context)
    context.viewer.check(permission)
    return None


async def _run_action(context: RequestContext, route: Action, form: Form) -> web.StreamResponse:
    try:
        with collect() as noted:
            outcome = await route.act(context, form)
    except CqsError as error:
        if route.is_logged:
            cause = error.__cause__ if isinstance(error, BadInput) else error
            failed = [Change(_path_target(context), error=str(cause))] if isinstance(cause, CqsError) else []
            await responses.log(context, route.name, *noted, *failed)
        return await _refuse(context, route, form, error)
    if not isinstance(outcome, ActionResult):
        return outcome
    if route.is_logged:
        log_items = outcome.log_items or noted or [Change(outcome.target or _path_target(context), outcome.detail)]
        await responses.log(context, route.name, *log_items)
    path = responses.find_return_path(context, form, outcome.path)
    return responses.redirect_after(context, outcome._replace(path=path))


async def _refuse(context: RequestContext, route: Action, form: Form, error: CqsError) -> web.StreamResponse:
    """Shows the form again, with each problem beside its field."""
    problems = error.problems if isinstance(error, BadInput) else {}
    if route.retry is not None:
        refusal = Refusal(problems, address=responses.read_back_path(context, form))
        form = form.replace(error.fields) if isinstance(error, Conflict) else form
        return await route.retry(replace(context, refusal=refusal), form, reword(error))
    return responses.back(context, form, str(error), problems)


def _path_target(context: RequestContext) -> str:
    """Returns the queue, topic or user in the path, named as the change log names it for the API."""
    parts, engine = context.parts, context.console.engine
    if "queue" in parts:
        return context.find_arn(QueueName(parts["account"], parts["queue"]))
    if "topic" in parts:
        return f"arn:aws:sns:{engine.tuning.region}:{parts['account']}:{parts['topic']}"
    return context.path_user
