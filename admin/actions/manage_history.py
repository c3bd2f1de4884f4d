"""Switches a topic's history on and off, and replays it. A FIFO topic's history is set by its ArchivePolicy, and a
standard topic's by a tag. Functions raise BadInput, and what `find_topic` and `cqs.service.topics` raise."""

import json

from cqs.errors import NotFound
from cqs.model.history import ARCHIVE_POLICY, DAY_MS, HISTORY_TAG
from cqs.model.topic import Topic
from cqs.service.history import access
from cqs.service.topics import topics

from ..context import ActionResult, RequestContext
from ..forms.history import read_retention_ms, read_span, write_period
from ..forms.parse import BadInput, Form
from ..forms.problems import blame
from ..queries.topics import build_recovery, find_topic
from ..render.formats import duration
from ..views.redrive import describe_pauses
from .redrive import explain_running


async def keep(context: RequestContext, form: Form) -> ActionResult:
    """Begins a history, or changes its retention. The user must have agreed to what a shorter one deletes."""
    topic, engine = await _find_to_change(context, "TagResource"), context.console.engine
    if engine.tuning.is_strict and not topic.is_fifo:
        raise BadInput("This server is strict, so only FIFO topics keep a history, as on AWS.")
    retention_ms = read_retention_ms(form, is_fifo=topic.is_fifo)
    if topic.history and retention_ms < topic.history.retention_ms and not form.is_on("is_deleting"):
        raise BadInput("A shorter retention deletes the older messages. Tick the box to agree.", "is_deleting")
    with blame("retention"):
        if topic.is_fifo:
            policy = json.dumps({"MessageRetentionPeriod": str(retention_ms // DAY_MS)})
            await topics.set_attributes(engine, topic, {ARCHIVE_POLICY: policy})
        else:
            await topics.tag(engine, topic, {HISTORY_TAG: write_period(retention_ms)})
    return ActionResult(f"The topic keeps its messages for {duration(retention_ms)}.", context.links.topic(topic))


async def end(context: RequestContext, form: Form) -> ActionResult:
    """Switches the history off, which deletes it, if the user has typed the topic's name."""
    topic, engine = await _find_to_change(context, "UntagResource"), context.console.engine
    if topic.history is None:
        raise BadInput("The topic keeps no history.")
    form.check_typed(topic.name)
    if topic.is_fifo:
        await topics.set_attributes(engine, topic, {ARCHIVE_POLICY: "{}"})
    else:
        await topics.untag(engine, topic, [HISTORY_TAG])
    return ActionResult("The history was switched off and deleted.", context.links.topic(topic))


async def replay(context: RequestContext, form: Form) -> ActionResult:
    """Starts to replay a range of time to the subscription `id`."""
    topic = (await find_topic(context, "GetSubscriptionAttributes")).topic
    if (subscription := topic.find_subscription(context.query("id"))) is None:
        raise NotFound("Subscription")
    recovery, span = build_recovery(context, topic, subscription), read_span(form, context.now_ms)
    with explain_running("this subscription", "replay"):
        handle = await access.start(recovery, span)
    pauses = describe_pauses(context, None, [context.console.engine.registry.of_arn(subscription.endpoint)])
    return ActionResult(" ".join(["The replay has started.", *pauses]), context.links.to("/moves/task", handle=handle))


async def _find_to_change(context: RequestContext, tag_permission: str) -> Topic:
    """Returns the topic, if the viewer may make the call of the API that sets its history."""
    topic = (await find_topic(context, "SetTopicAttributes")).topic
    return topic if topic.is_fifo else (await find_topic(context, tag_permission)).topic
