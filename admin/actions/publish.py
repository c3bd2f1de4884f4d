"""Publishes a message, or only finds the subscriptions that it would reach. Both raise BadInput, and what the API would
raise."""

from collections import Counter

from aiohttp import web
from msgspec.structs import replace

from cqs.model.identity import Mode
from cqs.model.topic import CopyOutcome, Notification, Published, Topic
from cqs.service.topics import notification_rules
from cqs.service.topics.publish import Origin, publish

from ..context import ActionResult, RequestContext
from ..forms.message import make_dedup_id, read_attributes, read_ids
from ..forms.parse import BadInput, Form
from ..forms.problems import Problems
from ..queries.topics import READING, find_topic
from ..render.formats import counted
from ..views.topics import REPORTED_MAX, show_publish

_GOOD = (CopyOutcome.QUEUED, CopyOutcome.DELIVERED)
_OTHER_OUTCOMES = {
    CopyOutcome.QUEUED: "queued for webhooks",
    CopyOutcome.DEAD_LETTERED: "dead-lettered",
    CopyOutcome.KEPT: "kept",
    CopyOutcome.DROPPED: "dropped",
}


async def act(context: RequestContext, form: Form) -> ActionResult:
    """Publishes the form's message, and says what became of its copies. Their list is too long for a cookie, so this
    process keeps it for the next page, the failures first. A duplicate is an error."""
    compiled = await find_topic(context, "Publish", *READING)
    topic, origin = compiled.topic, Origin(Mode(context.console.about.mode), context.endpoint)
    (published,) = await publish(context.console.engine, compiled, [_read(form, topic)], origin)
    if published.is_duplicate:
        text = f"A duplicate of {published.message_id}: nothing was delivered again. Enter a new deduplication id."
        raise BadInput(text, "dedup_id")
    copies = sorted(published.copies, key=lambda one: (one.outcome in _GOOD, one.outcome is CopyOutcome.DELIVERED))
    context.console.published_copies[topic.uid, published.message_id] = copies[: REPORTED_MAX + 1]
    path = context.links.topic(topic, "publish", published=published.message_id)
    is_warning = not copies or copies[0].outcome not in _GOOD
    return ActionResult(_describe(published), path, topic.arn, published.message_id, is_warning=is_warning)


async def match(context: RequestContext, form: Form) -> web.StreamResponse:
    """Shows the subscriptions that the message would reach, without publishing it. It needs no group, since filters
    don't see that."""
    compiled = await find_topic(context, *READING)
    given = _read(form.replace({"group": form.word("group") or "any"}), compiled.topic)
    checked = notification_rules.check_all(compiled.topic, [given])
    (matches,) = await context.console.engine.topics.match(compiled, checked)
    return await show_publish(context, form, matches=[one.subscription for one in matches])


def _read(form: Form, topic: Topic) -> Notification:
    """Reads the message. It gets a new deduplication id if it has none and the topic needs one."""
    with Problems() as problems:
        attributes = read_attributes(form, problems)
        group, dedup_id = read_ids(form, problems, is_fifo=topic.is_fifo)
        if topic.is_fifo and topic.attributes.get("ContentBasedDeduplication") != "true":
            dedup_id = dedup_id or make_dedup_id()
        subject = form.word("subject") or None
        if subject and not notification_rules.SUBJECT.fullmatch(subject):
            problems.add("subject", notification_rules.SUBJECT_RULE)
        given = Notification(message=form.text("body"), subject=subject, attributes=attributes)
        if not given.message:
            problems.add("body", "Enter the message.")
        elif notification_rules.measure(given) > topic.message_size_max:
            problems.add("body", f"A message has at most {topic.message_size_max:,} bytes, attributes included.")
    return replace(given, group=group, dedup_id=dedup_id)


def _describe(published: Published) -> str:
    if not published.copies:
        return f"Published as {published.message_id}. It matched no subscription."
    counts = Counter(one.outcome for one in published.copies)
    parts = [f"{counts[CopyOutcome.DELIVERED]:,} of {counted(len(published.copies), 'copy', 'copies')} delivered"]
    parts += [f"{counts[outcome]:,} {words}" for outcome, words in _OTHER_OUTCOMES.items() if counts[outcome]]
    return f"Published as {published.message_id}. {', '.join(parts)}."
