"""The form for a new queue: empty, or with what was entered and why it failed."""

from aiohttp import web

from cqs.errors import CqsError
from cqs.model.options.kinds import SWITCH
from cqs.model.queue import Settings
from cqs.service.encryption import report_settings

from ..context import RequestContext
from ..forms.parse import Form
from ..forms.queue import ENCRYPTIONS, PERMISSIONS, PLAIN, write_hint, write_settings
from ..snippets import ELLIPSIS, snippets

NAMES_MAX = 500
"""Number of queues suggested as dead-letter queues; any other can be entered."""


async def show(context: RequestContext) -> web.StreamResponse:
    context.viewer.check("CreateQueue")
    return _page(context, _write_defaults(context) | {"account": context.account}, name=context.query("name"), tags="")


async def retry(context: RequestContext, form: Form, error: CqsError) -> web.StreamResponse:
    """Shows the form again, as it was entered."""
    values = {field: form.text(field) for field in _write_defaults(context)}
    values["account"] = form.text("account", context.account)
    return _page(context, values, name=form.text("name"), tags=form.text("tags"), error=str(error), status=422)


def _write_defaults(context: RequestContext) -> dict[str, str]:
    return write_settings(report_settings(context.console.engine.tuning, Settings())) | {"is_pool": ""}


def _page(
    context: RequestContext, values: dict[str, str], *, name: str, tags: str, error: str = "", status: int = 200
) -> web.StreamResponse:
    return context.page(
        "new_queue.html",
        status=status,
        values=values,
        name=name,
        tags=tags,
        error=error,
        snippets=snippets(context, ("CreateQueue", {"QueueName": name or ELLIPSIS})),
        **form_parts(context),
    )


def form_parts(context: RequestContext) -> dict[str, object]:
    """Returns what the settings fields need besides their values."""
    queues = context.console.engine.registry.page(context.account, "", "", NAMES_MAX)
    return {
        "options": [(one, one.kind is SWITCH, write_hint(one)) for one in PLAIN],
        "encryptions": ENCRYPTIONS,
        "permissions": PERMISSIONS,
        "names": [queue.name for queue in queues],
    }
