"""Creates and deletes topics, and changes their subscriptions. Functions raise BadInput, and what `find_topic` and
`cqs.service.topics` raise."""

import json
from collections.abc import Iterator, Mapping, Sequence

from cqs.auth.topics import attach_subscriber, authorize, authorize_endpoint
from cqs.errors import AccessDenied, NotFound
from cqs.model.history import REPLAY_POLICY
from cqs.model.identity import Mode
from cqs.model.queue import QueueName, name_of_arn
from cqs.model.topic import SQS, Subscription, Topic, TopicName, is_masked
from cqs.service import permissions
from cqs.service.descriptions import name_subscription
from cqs.service.queue_rules import FIFO_SUFFIX
from cqs.service.topics import rules, subscriptions, topics
from cqs.service.topics.envelope import format_time
from cqs.service.webhooks import confirmation, passwords, urls
from cqs.telemetry.changes.notes import Change
from cqs.util.json_syntax import find_mistake

from ..context import ActionResult, RequestContext
from ..forms.confirmed import read_confirmed
from ..forms.edits import find_edits, read_shown
from ..forms.history import read_period_ms
from ..forms.parse import BadInput, Form
from ..forms.problems import Problems, blame
from ..forms.queue import may_own, to_arn
from ..queries.topics import build_caller, build_recovery, count_undelivered, find_target, find_topic, is_paused
from ..render.formats import counted
from ..views.redrive import describe_pauses
from ..views.topics import write_fields
from .redrive import explain_running
from .undo import schedule
from .warnings import warn

_FILTER = ("FilterPolicy", "FilterPolicyScope")
_ATTRIBUTES_OF_FIELD = {
    "dead_letter": ("RedrivePolicy",),
    "FilterPolicy": _FILTER,
    "DeliveryPolicy": ("DeliveryPolicy",),
}


async def create(context: RequestContext, form: Form) -> ActionResult:
    """Creates a topic in the account being viewed; an existing topic of that name is an error."""
    name, engine = form.word("name"), context.console.engine
    if form.is_on("is_fifo") and not name.endswith(FIFO_SUFFIX):
        name += FIFO_SUFFIX
    key = TopicName(context.account, name)
    ticks = {"FifoTopic": "is_fifo", "ContentBasedDeduplication": "is_content_dedup"}
    if not may_own(context.viewer, key.account):
        raise BadInput("Account: enter the twelve digits of an account that you may use.")
    with Problems() as problems:
        with problems.check("name"):
            rules.check_name(name, is_fifo=form.is_on("is_fifo"))
            if await topics.find(engine, key) is not None:
                raise BadInput(f"A topic named {name!r} already exists.")
        if form.is_on("is_content_dedup") and not form.is_on("is_fifo"):
            problems.add("is_content_dedup", "Only a FIFO topic deduplicates. Tick FIFO too, or clear this box.")
    topic = await topics.create(engine, key, {one: "true" for one, tick in ticks.items() if form.is_on(tick)}, {})
    return ActionResult(f"Topic {name} was created.", context.links.topic(topic))


async def delete(context: RequestContext, form: Form) -> ActionResult:
    """Deletes the topic after the undo delay, if the user has typed its name. It uses the user's permissions at that
    time, and spares a new topic of the same name."""
    topic = (await find_topic(context, "DeleteTopic")).topic
    if topic.history:
        raise BadInput("The topic was not deleted, because it keeps a history. Switch the history off first.")
    form.check_typed(topic.name)
    path, pending_changes = context.links.to("/topics"), context.console.pending_changes

    async def work() -> Sequence[Change]:
        if (await find_topic(await context.reauthorize(), "DeleteTopic")).topic.uid != topic.uid:
            raise NotFound
        await topics.delete(context.console.engine, topic)
        return [Change(topic.arn, "deleted")]

    what, done = f"Topic {topic.name}", f"Topic {topic.name} was deleted."
    if not pending_changes.is_on:
        return ActionResult(done, path, log_items=await work())
    log_items = schedule(
        context, "DeleteTopic", what, "deleted", topic.account, [Change(topic.arn)], work, lambda _: done
    )
    text = f"{what} will be deleted in {counted(pending_changes.wait_s, 'second')}."
    return ActionResult(text, path, log_items=log_items)


async def subscribe(context: RequestContext, form: Form) -> ActionResult:
    """Subscribes a queue or a webhook to the topic. The field `queue` may have a webhook's URL. A subscriber that is
    subscribed already is an error, unless `is_allowing` asks to let the topic into the policies of its queues."""
    topic, engine = (await find_topic(context)).topic, context.console.engine
    new = await _draft(context, form, topic)
    _authorize_queues(context, topic, "Subscribe", new)
    names = filter(None, map(name_of_arn, new.queue_arns)) if form.is_on("is_allowing") else ()
    allowing = [context.queue_named(name, "SetQueueAttributes") for name in names]
    await engine.key_ring.refresh()
    existing = subscriptions.find_same(engine.key_ring, topic, new)
    if existing and not (existing.is_cancelled or allowing or passwords.get(engine.key_ring, existing) is None):
        raise BadInput(f"This {_name_kind(new)} is subscribed already.", "queue")
    with blame("queue"):
        stored = await subscriptions.subscribe(engine, topic, new)
    for queue in allowing:
        await permissions.allow_topic(engine, queue, topic.arn)
    await confirmation.request(engine, topic, stored, context.endpoint)
    text = f"The {_name_kind(stored)} was subscribed."
    if stored.is_pending:
        text = "The webhook is pending until its receiver confirms."
    if form.word("last"):
        text += f" It {'then ' if stored.is_pending else ''}gets the messages of the last {form.word('last')} too."
    result = ActionResult(text, context.links.topic(topic), target=topic.arn)
    return warn(result, list(_list_warnings(context, topic, stored)))


async def ask_again(context: RequestContext, form: Form) -> ActionResult:
    """Repeats the request to confirm the pending webhook `id`, as its owner could by Subscribe."""
    topic, subscription = await _find_subscription(context)
    await _authorize_subscriber(context, topic, subscription.protocol, subscription.endpoint)
    if not context.viewer.sees(subscription.owner):
        raise AccessDenied("This is not a subscription of your account.")
    if not (subscription.is_webhook and subscription.is_pending):
        raise BadInput("Only a pending webhook can be asked to confirm.")
    urls.check_host(context.console.engine.tuning.webhook_hosts, subscription)
    await confirmation.request(context.console.engine, topic, subscription, context.endpoint)
    text = "The receiver is asked again to confirm."
    return ActionResult(text, context.links.topic(topic), target=topic.arn, detail=name_subscription(subscription))


async def set_filter(context: RequestContext, form: Form) -> ActionResult:
    """Saves the edits to the filter of the subscription `id`, and to a webhook's delivery policy."""
    topic, subscription = await _find_subscription(context, "SetSubscriptionAttributes")
    _authorize_queues(context, topic, "SetSubscriptionAttributes", subscription)
    now = {name: text for name, text in write_fields(subscription).items() if name in _FILTER or form.has(name)}
    entered, what = {name: form.word(name) for name in now}, "subscription" if subscription.is_webhook else "filter"
    changes = {name: entered[name] for name in find_edits(read_shown(form, now), entered, now, f"this {what}")}
    if changes.get("FilterPolicy") and not subscription.filter_policy:
        changes["FilterPolicyScope"] = entered["FilterPolicyScope"]
    with Problems() as problems:
        _check_attributes(form, problems, topic, subscription, changes)
    await subscriptions.set_attributes(context.console.engine, topic, subscription.id, changes)
    text = f"The {what} was saved." if changes else "Nothing had changed."
    return ActionResult(text, context.links.topic(topic), target=topic.arn)


async def resume(context: RequestContext, form: Form) -> ActionResult:
    """Removes the ReplayPolicy whose ending point has paused the subscription `id`."""
    topic, subscription = await _find_subscription(context, "SetSubscriptionAttributes")
    _authorize_queues(context, topic, "SetSubscriptionAttributes", subscription)
    if not is_paused(subscription):
        raise BadInput("The subscription is not paused.")
    await subscriptions.set_attributes(context.console.engine, topic, subscription.id, {REPLAY_POLICY: "{}"})
    return ActionResult("The subscriber gets new messages again.", context.links.topic(topic), target=topic.arn)


async def unsubscribe(context: RequestContext, form: Form) -> ActionResult:
    """Ends the subscription `id`. While copies wait for it, the user must have agreed to give them up. The change log
    keeps its attributes."""
    topic, subscription = await _find_subscription(context, "Unsubscribe")
    if not form.is_on("is_giving_up") and await count_undelivered(context, topic, subscription) != 0:
        text = "Copies wait for this subscriber. Have them delivered first, or tick the box to give them up."
        raise BadInput(text, "is_giving_up")
    await subscriptions.unsubscribe(context.console.engine, topic, subscription.id)
    text = f"The {_name_kind(subscription)} was unsubscribed."
    return ActionResult(text, context.links.topic(topic), target=topic.arn)


async def redrive(context: RequestContext, form: Form) -> ActionResult:
    """Starts a move task for the kept copies of the subscription `id`, which are the messages that it could not
    deliver. If the URL has `source=dead-letters`, the task is for its dead letters instead."""
    topic, subscription = await _find_subscription(context, "GetSubscriptionAttributes")
    if subscription.is_pending:
        raise BadInput("The subscription is not confirmed.")
    is_dead, find_queue = context.query("source") == "dead-letters", context.console.engine.registry.of_arn
    recovery, confirmed = build_recovery(context, topic, subscription), read_confirmed(form, "dead_" if is_dead else "")
    with explain_running("these messages"):
        handle = await recovery.redrive(is_dead_letters=is_dead, confirmed=confirmed)
    if handle is None:
        raise BadInput("No copies are kept for this subscriber.")
    source = find_queue(subscription.dead_letter_arn) if is_dead else None
    text = " ".join(["The move has started.", *describe_pauses(context, source, [find_queue(subscription.endpoint)])])
    detail = f"{name_subscription(subscription)}: {'dead letters' if is_dead else 'kept copies'}"
    return ActionResult(text, context.links.to("/moves/task", handle=handle), target=topic.arn, detail=detail)


async def _draft(context: RequestContext, form: Form, topic: Topic) -> Subscription:
    """Returns the subscription that the form describes, not stored yet."""
    attributes = {name: form.word(name) for name in _FILTER if form.word("FilterPolicy")}
    if form.is_on("is_raw"):
        attributes["RawMessageDelivery"] = "true"
    if policy := form.word("DeliveryPolicy"):
        attributes["DeliveryPolicy"] = policy
    caller = build_caller(context, topic)
    blank = Subscription(id="", owner=caller.account, principal=caller.arn, endpoint="")
    with Problems() as problems:
        with problems.check("queue"):
            endpoint, protocol = _read_subscriber(context, topic, form.word("queue"))
            await _authorize_subscriber(context, topic, protocol, endpoint)
            blank = subscriptions.draft(context.console.engine, topic, caller, endpoint, {}, protocol)
            if policy and protocol == SQS:
                problems.add("DeliveryPolicy", "Only a webhook has a delivery policy.")
        if name := form.word("dead_letter"):
            with problems.check("dead_letter"):
                attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": _build_arn(context, topic, name)})
        if form.word("FilterPolicyScope") == "MessageBody" and not form.word("FilterPolicy"):
            problems.add("FilterPolicy", "Enter the filter that is to apply to the body, or choose the attributes.")
        if form.word("last"):
            with problems.check("last"):
                attributes[REPLAY_POLICY] = _write_replay_policy(context, topic, form)
        _check_attributes(form, problems, topic, blank, attributes)
    return rules.change_subscription(topic, blank, attributes)


def _write_replay_policy(context: RequestContext, topic: Topic, form: Form) -> str:
    """Returns the ReplayPolicy that gives a new subscriber the time in the field `last`."""
    if topic.history is None:
        raise BadInput("The topic keeps no history, so it has no earlier messages to give.")
    since_ms = max(0, context.now_ms - read_period_ms(form, "last"))
    return json.dumps({"PointType": "Timestamp", "StartingPoint": format_time(since_ms)})


async def _authorize_subscriber(context: RequestContext, topic: Topic, protocol: str, endpoint: str) -> None:
    context.viewer.check("Subscribe")
    endpoint = await subscriptions.resolve_endpoint(context.console.engine, endpoint)
    caller = attach_subscriber(build_caller(context, topic), protocol, endpoint)
    authorize(Mode(context.console.about.mode), caller, "Subscribe", topic.arn, topic)


async def _find_subscription(context: RequestContext, *permissions: str) -> tuple[Topic, Subscription]:
    topic = (await find_topic(context, *permissions)).topic
    subscription = topic.find_subscription(context.query("id"))
    if subscription is None:
        raise NotFound("Subscription")
    return topic, subscription


def _read_subscriber(context: RequestContext, topic: Topic, text: str) -> tuple[str, str]:
    """Returns the endpoint and the protocol of the subscriber that the user entered."""
    scheme, separator, _ = text.partition("://")
    if is_masked(text):
        raise BadInput("Type the URL's password in place of the asterisks.")
    if "@" in text and not separator:
        raise BadInput("A webhook's URL begins with http:// or https://. For e-mail, use `cqs topic subscribe`.")
    return (text, scheme) if separator else (_build_arn(context, topic, text), SQS)


def _list_warnings(context: RequestContext, topic: Topic, subscription: Subscription) -> Iterator[str]:
    """Yields a warning for each of the subscription's queues that would get nothing."""
    for arn in subscription.queue_arns:
        if (target := find_target(context, topic, arn)).problem:
            kind = "queue" if arn == subscription.endpoint else "dead-letter queue"
            cure = "it is created" if target.queue is None else "its policy allows the topic to send"
            yield f"the {kind} {target.label} {target.problem}, so it gets no messages until {cure}"


def _name_kind(subscription: Subscription) -> str:
    return "queue" if subscription.is_queue else "webhook" if subscription.is_webhook else "address"


def _check_attributes(
    form: Form, problems: Problems, topic: Topic, subscription: Subscription, changes: Mapping[str, str]
) -> None:
    """Checks the changes field by field. It names the position of a mistake in JSON, which the service's errors leave
    out as AWS's do."""
    for field, names in _ATTRIBUTES_OF_FIELD.items():
        with problems.check(field):
            if changes.get(field) and (mistake := find_mistake(form.text(field).rstrip())):
                raise BadInput(f"This is not valid JSON: {mistake}.")
            rules.change_subscription(topic, subscription, {name: changes[name] for name in names if name in changes})


def _build_arn(context: RequestContext, topic: Topic, text: str) -> str:
    """Builds a queue's ARN from an ARN, or the name of a queue in the topic's account. The queue need not exist."""
    if text.startswith("arn:"):
        return text
    queue = context.console.engine.registry.get(QueueName(topic.account, text))
    return queue.arn if queue else to_arn(text, QueueName(topic.account, text), topic.region)


def _authorize_queues(context: RequestContext, topic: Topic, action: str, subscription: Subscription) -> None:
    """Authorizes the action on the subscription's queues as the API does. Even in open mode, the viewer must see their
    accounts."""
    for arn in subscription.queue_arns:
        authorize_endpoint(Mode(context.console.about.mode), build_caller(context, topic), action, arn)
        name = name_of_arn(arn)
        if name is None or not context.viewer.sees(name.account):
            raise AccessDenied(f"{arn} is not a queue of your account.")
