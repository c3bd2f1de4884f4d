"""Serves PeekKeptCopies, RedriveSubscription, PurgeKeptCopies and ListWebhooks. A kept copy is a published message that
neither its subscriber nor a dead-letter queue took; CQS keeps it so that it can be sent again.

These are CQS's own actions, so they use SQS's protocol and errors. They raise ResourceNotFound, and the errors of
`Recovery`.
"""

from contextlib import suppress

from msgspec.structs import replace

from cqs.api.actions.extensions import parse_token
from cqs.api.actions.message_attributes import to_wire
from cqs.api.actions.sns.lookup import find_topic, take_page, word_as_sqs
from cqs.api.context import Context
from cqs.errors import (
    AccessDenied,
    InvalidParameter,
    InvalidParameterValue,
    OverLimit,
    ResourceNotFound,
    UnsupportedOperation,
)
from cqs.model import ids
from cqs.model.topic import Subscription, Topic
from cqs.service.descriptions import name_subscription
from cqs.service.moves import tasks as move_tasks
from cqs.service.moves.failures import FULL, explain_failure
from cqs.service.moves.table import ACTIVE
from cqs.service.peek import COUNT_DEFAULT
from cqs.service.topics import rules, topics
from cqs.service.topics.recovery import Recovery
from cqs.shapes import kept as shapes
from cqs.store.interface import MoveStatus
from cqs.telemetry.changes.notes import note
from cqs.util.plural import counted

WAIT_S = 5.0


async def peek_kept_copies(context: Context, request: shapes.PeekKeptCopiesRequest) -> shapes.PeekKeptCopiesResult:
    recovery = await find_recovery(context, request.subscription_arn)
    count_max = COUNT_DEFAULT if request.max_results is None else request.max_results
    page = await recovery.peek(parse_token(request.next_token), count_max)
    copies = [
        shapes.KeptCopy(
            message_id=message.message_id,
            refused_at=message.sent_ms,
            reason=reason,
            body=message.body,
            message_group_id=message.group or "",
            message_attributes=to_wire(message.attributes),
        )
        for message, reason in page.copies
    ]
    return shapes.PeekKeptCopiesResult(
        kept=page.total, problem=await recovery.find_problem(), copies=copies, next_token=write_token(page.after)
    )


async def redrive_subscription(
    context: Context, request: shapes.RedriveSubscriptionRequest
) -> shapes.RedriveSubscriptionResult:
    """Starts the subscription's move task, or follows the one that the token names, for up to WAIT_S. Also raises
    OverLimit if the subscribed queue is full, and UnsupportedOperation if the task has stopped for another reason."""
    recovery = await find_recovery(context, request.subscription_arn)
    reported, _, handle = (request.next_token or "0").partition(":")
    if request.next_token:
        await recovery.authorize_redrive()
        if not (handle and reported.isascii() and reported.isdecimal() and len(reported) < 20):
            raise InvalidParameterValue("Invalid NextToken value.")
    elif handle := await recovery.redrive(is_dead_letters=request.dead_letters) or "":
        which = "dead letters" if request.dead_letters else "kept copies"
        note(recovery.topic.arn, f"{name_subscription(recovery.subscription)}: {which}")
    else:
        return shapes.RedriveSubscriptionResult(sent=0, refused=0)
    task = await move_tasks.wait(context.engine, handle, WAIT_S)
    if task.scope is None or task.scope.subscription_arns != (recovery.subscriber.arn,):
        raise ResourceNotFound("Task does not exist.")
    sent = max(0, task.moved - int(reported))
    if task.status in ACTIVE:
        return shapes.RedriveSubscriptionResult(sent=sent, refused=0, next_token=f"{int(reported) + sent}:{handle}")
    reason = explain_failure(task) or "Somebody has cancelled it."
    if task.failure.startswith(FULL):
        raise OverLimit(reason)
    if task.status is not MoveStatus.COMPLETED and not (task.failure and task.stayed):
        raise UnsupportedOperation(f"The redrive has stopped after {counted(task.moved, 'copy', 'copies')}. {reason}")
    return shapes.RedriveSubscriptionResult(
        sent=sent, refused=task.stayed, skipped=task.skipped, reason=reason if task.stayed else ""
    )


async def purge_kept_copies(context: Context, request: shapes.PurgeKeptCopiesRequest) -> None:
    recovery = await find_recovery(context, request.subscription_arn)
    await recovery.purge()
    note(recovery.topic.arn, f"{name_subscription(recovery.subscription)}: kept copies purged")


async def list_webhooks(context: Context, request: shapes.ListWebhooksRequest) -> shapes.ListWebhooksResult:
    """Lists the topic's webhooks that the caller may inspect, each with its delivery problem, if any. PeekKeptCopies
    tells that problem too, but needs an ARN, which SNS does not list for a pending subscription."""
    with word_as_sqs():
        topic = (await find_topic(replace(context, action="ListSubscriptionsByTopic"), request.topic_arn)).topic
        by_arn = {topic.build_arn(one): one for one in topic.subscriptions if one.is_webhook and not one.is_cancelled}
        page, token = take_page(by_arn, request.next_token or "")
    webhooks = []
    for one in page:
        with suppress(AccessDenied):
            problem = await build_recovery(context, topic, one).find_problem()
            webhooks.append(shapes.Webhook(endpoint=one.endpoint, pending_confirmation=one.is_pending, problem=problem))
    return shapes.ListWebhooksResult(webhooks=webhooks, next_token=token)


async def find_recovery(context: Context, arn: str) -> Recovery:
    """Returns the object that reads, resends and purges the kept copies of the subscription with this ARN."""
    try:
        topic_arn, subscription_id = rules.parse_subscription_arn(arn)
        topic = await topics.find(context.engine, rules.parse_arn(topic_arn))
    except InvalidParameter as error:
        raise InvalidParameterValue.of(arn[:100], "SubscriptionArn", "It is no ARN of a subscription.") from error
    subscription = topic.find_subscription(subscription_id) if topic else None
    if topic is None or subscription is None:
        raise ResourceNotFound("Subscription does not exist.")
    return build_recovery(context, topic, subscription)


def build_recovery(context: Context, topic: Topic, subscription: Subscription) -> Recovery:
    """Returns the object through which the caller reaches the subscription's undelivered copies."""
    context.add_circumstances()
    return Recovery(context.engine, context.access.mode, context.caller, context.authorize, topic, subscription)


def write_token(after: int | None) -> str:
    return "" if after is None else ids.text_of(after)
