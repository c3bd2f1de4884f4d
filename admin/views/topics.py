"""Shows the list of topics and the pages of a topic. A handler that takes `form` and `error` also shows a refused form
again, with the entered values and the reason."""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from aiohttp import web

from cqs.errors import CqsError
from cqs.model import ids
from cqs.model.topic import Subscription, Topic, TopicName, mask_password
from cqs.service.topics import topics
from cqs.service.webhooks import policy

from ..context import RequestContext
from ..forms.confirmed import write_confirmed
from ..forms.edits import keep_shown, write_shown
from ..forms.message import KINDS, typed_attributes
from ..forms.parse import Form
from ..queries.moves import find_latest_replay
from ..queries.topics import (
    READING,
    build_recovery,
    count_kept,
    count_undelivered,
    count_waiting,
    find_subscriber,
    find_target,
    find_topic,
    is_paused,
    read_history_size,
)
from ..render.paging import paged
from ..responses import redirect
from .new_queue import NAMES_MAX

PAGE_SIZE = 50
REPORTED_MAX = 200
_EMPTY = Form([])
_ROW_BYTES = 400


class Row(NamedTuple):
    """Holds what the list shows of a topic, so that the whole topic need not be cached."""

    key: TopicName
    is_fifo: bool
    subscription_count: int


async def show_all(context: RequestContext, form: Form = _EMPTY, error: CqsError | None = None) -> web.StreamResponse:
    """Lists the account's topics. Raises what the store raises."""
    engine = context.console.engine

    async def read() -> list[Row]:
        return [Row(one.key, one.is_fifo, len(one.subscriptions)) for one in await topics.list_all(engine)]

    everything = await context.console.result_cache.get(
        "topics", read, is_fresh=not context.is_refresh, weigh=lambda rows: _ROW_BYTES * len(rows)
    )
    text = context.query("q").strip()
    own = [row for row in everything if row.key.account == context.account and text.lower() in row.key.name.lower()]
    if not own and error is None and ids.read_time_ms(text.lower()):
        return redirect(context.links.to("/search", id=text))
    rows, pages = paged(own, context.number("page", 1, 1, len(own)), PAGE_SIZE)
    accounts = sorted(filter(context.viewer.sees, {context.account, *(row.key.account for row in everything)}))
    shown = [(row, engine.metrics.topics.get(row.key)) for row in rows]
    return _page(context, "topics.html", form, error, rows=shown, pages=pages, text=text, accounts=accounts)


async def show(context: RequestContext, form: Form = _EMPTY, error: CqsError | None = None) -> web.StreamResponse:
    """Shows the topic's figures, subscriptions and attributes. Like the other pages of a topic, it raises NotFound,
    AccessDenied, and the store's errors."""
    topic, engine = (await find_topic(context, *READING)).topic, context.console.engine
    by_queue = sorted(topic.subscriptions, key=lambda one: one.endpoint)
    rows, pages = paged(by_queue, context.number("page", 1, 1, len(by_queue)), PAGE_SIZE)
    names = [one.name for one in engine.registry.page(topic.account, "", "", NAMES_MAX)]
    stats = engine.metrics.topics.get(topic.key)
    kept = {one.id: await count_kept(context, topic, one) for one in rows}
    waiting = {one.id: await count_waiting(context, topic, one) for one in rows if one.is_webhook}
    values: dict[str, object] = {"kept": kept, "waiting": waiting, "subscriber": mask_password(form.text("queue"))}
    values["history_size"] = await read_history_size(context, topic)
    return _page(context, "topic.html", form, error, topic, rows=rows, pages=pages, stats=stats, names=names, **values)


async def show_subscription(
    context: RequestContext, form: Form = _EMPTY, error: CqsError | None = None
) -> web.StreamResponse:
    """Shows the subscription `id`, with its filter and a webhook's delivery policy to edit."""
    topic = (await find_topic(context, *READING)).topic
    subscription = topic.find_subscription(context.query("id"))
    now = write_fields(subscription) if subscription else {}
    hidden = keep_shown(form) if error else write_shown(now)
    form = form if error else Form(list(now.items()))
    values = {"subscription": subscription, "hidden": hidden, "policy": policy.find_effective(topic, subscription)}
    replay = await find_latest_replay(context, topic, subscription) if subscription and topic.history else None
    return _page(context, "subscription.html", form, error, topic, replay=replay, **values)


async def confirm_unsubscribe(
    context: RequestContext, form: Form = _EMPTY, error: CqsError | None = None
) -> web.StreamResponse:
    """Asks before the subscription `id` is ended, and shows how many copies would go with it."""
    topic = (await find_topic(context, *READING)).topic
    subscription = topic.find_subscription(context.query("id"))
    waiting = await count_undelivered(context, topic, subscription) if subscription else 0
    return _page(context, "confirm_unsubscribe.html", form, error, topic, subscription=subscription, waiting=waiting)


async def show_kept(context: RequestContext) -> web.StreamResponse:
    """Lists the kept copies of the subscription `id`: the messages that it could not deliver, and holds to send again.
    Errors of `Recovery` pass through."""
    topic = (await find_topic(context, *READING)).topic
    subscription, kept, dead, problem = topic.find_subscription(context.query("id")), None, None, ""
    confirmed: dict[str, object] = {}
    if subscription is not None:
        recovery = build_recovery(context, topic, subscription)
        confirmed = write_confirmed(await recovery.preview(is_dead_letters=False))
        kept = await recovery.peek(ids.parse(context.query("after")), PAGE_SIZE)
        if subscription.dead_letter_arn and context.may("RedriveSubscription"):
            try:
                if letters := await recovery.preview(is_dead_letters=True):
                    dead, confirmed = letters.matches, confirmed | write_confirmed(letters, "dead_")
            except CqsError as error:
                problem = str(error)
    after = ids.text_of(kept.after) if kept and kept.after else ""
    values = {"subscription": subscription, "kept": kept, "after": after, "dead": dead, "dead_problem": problem}
    return _page(context, "kept.html", _EMPTY, None, topic, confirmed=confirmed, **values)


async def show_publish(
    context: RequestContext,
    form: Form = _EMPTY,
    error: CqsError | None = None,
    *,
    matches: Sequence[Subscription] | None = None,
) -> web.StreamResponse:
    """Shows the form as it was entered; beside it, what became of the message, or whom it would reach."""
    topic = (await find_topic(context, *READING)).topic
    copies = context.console.published_copies.get((topic.uid, context.query("published")), [])
    values = {"copies": copies, "matches": matches, "reported_max": REPORTED_MAX}
    return _page(context, "publish.html", form, error, topic, attributes=typed_attributes(form), kinds=KINDS, **values)


async def confirm_delete(context: RequestContext) -> web.StreamResponse:
    """Shows what goes with the topic. The waiting copies of up to PAGE_SIZE webhooks are counted."""
    topic = (await find_topic(context, "DeleteTopic")).topic
    webhooks = [one for one in topic.subscriptions if one.is_webhook]
    waiting = sum([await count_waiting(context, topic, one) for one in webhooks[:PAGE_SIZE]])
    return context.page("confirm_delete_topic.html", topic=topic, waiting=waiting)


def write_fields(subscription: Subscription) -> dict[str, str]:
    """Returns the fields of the subscription's form, as a browser sends them back."""
    is_on_body = subscription.is_body_filtered and not subscription.has_leftover_scope
    scope = "MessageBody" if is_on_body else "MessageAttributes"
    fields = {"FilterPolicy": subscription.filter_policy, "FilterPolicyScope": scope}
    if subscription.is_webhook:
        fields[policy.ATTRIBUTE] = subscription.attributes.get(policy.ATTRIBUTE, "")
    return {name: text.replace("\r\n", "\n").replace("\r", "\n").strip() for name, text in fields.items()}


def _page(
    context: RequestContext,
    template: str,
    form: Form,
    error: CqsError | None,
    topic: Topic | None = None,
    **values: object,
) -> web.StreamResponse:
    if topic is not None:
        values |= {"topic": topic, "is_paused": is_paused, "find_target": partial(find_target, context, topic)}
        values["find_subscriber"] = partial(find_subscriber, context, topic)
    return context.page(template, status=422 if error else 200, form=form, error=str(error or ""), **values)
