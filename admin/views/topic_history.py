"""Shows the pages of a topic's history: its search, one message, its settings, and the confirmation of a replay.
Handlers raise NotFound, AccessDenied, and the store's errors."""

from dataclasses import replace
from datetime import UTC

from aiohttp import web

from cqs.errors import CqsError, NotFound
from cqs.model import ids
from cqs.model.identity import Mode
from cqs.model.limits import MOVE_RATE_MAX
from cqs.model.message import Message
from cqs.model.message_filter import EVERYTHING, Filter
from cqs.model.topic import Topic
from cqs.service.history import access
from cqs.service.history.access import HistoryPage
from cqs.util.moment import write_moment

from ..context import RequestContext
from ..exports import attachment
from ..forms.filter import parse_filter, read_wanted_id
from ..forms.history import SEARCH_FIELDS, read_span, write_period
from ..forms.parse import BadInput, Form
from ..forms.problems import blame
from ..queries.topics import READING, build_caller, build_recovery, find_subscriber, find_topic
from ..render.bodies import KINDS, attribute_text, format_body
from ..render.refusal import Refusal
from .messages import ROWS_PER_STEP, read_cursor

SEARCH_S_MAX = 0.5
"""For how long one request goes on with a search that has found nothing."""
_EMPTY = Form([])


async def search(context: RequestContext) -> web.StreamResponse:
    """Lists a page of the messages that match the URL's filter, the oldest first."""
    topic = (await find_topic(context, "Subscribe")).topic
    asked, clock = {name: context.query(name) for name in SEARCH_FIELDS}, context.console.engine.clock
    values = {"topic": topic, "asked": asked, "wanted_id": read_wanted_id(context), "is_still": True}
    try:
        wanted = parse_filter(asked, context.now_ms)
    except BadInput as error:
        return _refuse(context, "topic_history.html", error, **values)
    page, until_s = HistoryPage([], 0, read_cursor(context)), clock.monotonic_s() + SEARCH_S_MAX
    while topic.history:
        step = await _search(context, topic, wanted, page.after, ROWS_PER_STEP)
        page = step._replace(scanned=page.scanned + step.scanned)
        if page.found or page.after is None or clock.monotonic_s() >= until_s:
            break
    return context.page("topic_history.html", status=200, page=page, error="", **values)


async def show_message(context: RequestContext) -> web.StreamResponse:
    """Shows the body and the attributes of the message in the path."""
    topic = (await find_topic(context, "Subscribe")).topic
    message, subject = await _find_message(context, topic)
    return context.page(
        "topic_history_message.html",
        topic=topic,
        message=message,
        subject=subject,
        body=format_body(message.body, context.query("view")) if message else None,
        attributes=[(one, attribute_text(one)) for one in message.attributes] if message else [],
        kinds=KINDS,
        is_still=True,
    )


async def download_body(context: RequestContext) -> web.StreamResponse:
    """Returns the unchanged body of the message in the path, as an attachment."""
    topic = (await find_topic(context, "Subscribe")).topic
    message, _ = await _find_message(context, topic)
    if message is None:
        raise NotFound("The message")
    name = f"{topic.name}-{message.message_id}.txt"
    return attachment(message.body.encode("utf-8", "surrogatepass"), name, "application/octet-stream")


async def show_settings(
    context: RequestContext, form: Form = _EMPTY, error: CqsError | None = None
) -> web.StreamResponse:
    """Shows the form that begins a history, or changes its retention."""
    topic = (await find_topic(context, *READING)).topic
    retention = form.text("retention", write_period(topic.history.retention_ms) if topic.history else "7d")
    values = {"topic": topic, "form": form, "error": str(error or ""), "retention": retention}
    return context.page("topic_history_settings.html", status=422 if error else 200, **values)


async def confirm_end(context: RequestContext) -> web.StreamResponse:
    """Asks before the history is switched off, which deletes it."""
    return context.page("confirm_end_history.html", topic=(await find_topic(context, *READING)).topic)


async def confirm_replay(
    context: RequestContext, form: Form | None = None, error: CqsError | None = None
) -> web.StreamResponse:
    """Asks for a range of time to replay to the subscription `id`. Once the URL has one and lacks `edit`, it counts the
    messages and offers to replay exactly that range, however much later the user agrees."""
    topic = (await find_topic(context, *READING, "Subscribe")).topic
    subscription = topic.find_subscription(context.query("id"))
    asked = {name: form.text(name) if form else context.query(name) for name in ("since", "until", "rate")}
    values: dict[str, object] = {"topic": topic, "subscription": subscription, "asked": asked, "matches": None}
    values |= {"rate_max": MOVE_RATE_MAX, "is_still": True}
    if subscription and topic.history:
        recovery = build_recovery(context, topic, subscription)
        values["subscriber"] = find_subscriber(context, topic, subscription)
        if error is None and "since" in context.request.query and not context.query("edit"):
            try:
                span = read_span(Form(list(asked.items())), context.now_ms)
                until_ms = min(span.until_ms or context.now_ms + 1, context.now_ms + 1)
                with blame(""):
                    matches = await access.preview(recovery, span := span._replace(until_ms=until_ms))
            except BadInput as refused:
                return _refuse(context, "confirm_replay.html", refused, **values)
            times = {"since": write_moment(span.since_ms, UTC), "until": write_moment(until_ms, UTC)}
            values |= {"matches": matches, "span": span, "confirmed": {**times, "rate": span.rate or ""}}
    return context.page("confirm_replay.html", status=422 if error else 200, error=str(error or ""), **values)


def _refuse(context: RequestContext, template: str, error: BadInput, **values: object) -> web.StreamResponse:
    """Shows the page with each problem of its URL beside its field."""
    return replace(context, refusal=Refusal(error.problems)).page(template, status=400, error=str(error), **values)


async def _search(
    context: RequestContext, topic: Topic, wanted: Filter, after: int | None, count_max: int
) -> HistoryPage:
    engine, mode, caller = context.console.engine, Mode(context.console.about.mode), build_caller(context, topic)
    return await access.search(engine, mode, caller, topic, wanted, after=after, count_max=count_max)


async def _find_message(context: RequestContext, topic: Topic) -> tuple[Message | None, str | None]:
    """Returns the message whose id is in the path, and its subject. The message is None if the history lacks it."""
    if topic.history and (address := ids.parse(context.parts["message"].lower())):
        page = await _search(context, topic, EVERYTHING, address - 1, 1)
        if page.found and page.found[0][0].address == address:
            return page.found[0]
    return None, None
