"""Authorizes the call of a restricted user (a user with a policy of its own) before the action runs. It finds the
call's main queue or topic from the table of actions alone.

So an action that forgets its own check gives nothing away, and one whose resource can't be found here is refused. A
second queue or topic, such as a destination, is still for the action to check.
"""

from contextlib import suppress

from cqs.api.actions.sns.lookup import find_topic
from cqs.api.context import Context
from cqs.auth.restrictions import authorize_identity, refuse
from cqs.auth.topics import attach_subscriber
from cqs.errors import InvalidParameter, NotFound
from cqs.model.action_table import AWS_ACTIONS, UNRESTRICTED, Action, list_needed
from cqs.service.topics import rules, subscriptions, topics
from cqs.shapes import extensions, move_tasks, peers, queues, transfer
from cqs.shapes.shape import Shape
from cqs.shapes.topics import CreateTopicInput, SubscribeInput

_CHECKED_BY_ACTION = (
    queues.CreateQueueRequest,
    queues.GetQueueUrlRequest,
    move_tasks.StartMessageMoveTaskRequest,
    extensions.RedriveMessagesRequest,
    move_tasks.CancelMessageMoveTaskRequest,
    move_tasks.ListMessageMoveTasksRequest,
    peers.DescribeQueueRequest,
    transfer.ContinueImportRequest,
    transfer.ExportMessagesRequest,
    CreateTopicInput,
)
"""The requests that name their resource in a way of their own, so that their action must check it."""
_TOPIC_MEMBERS = ("topic_arn", "target_arn", "resource_arn")
_LISTS = {name: service for service, rows in AWS_ACTIONS.items() for name in rows if rows[name].resource == "account"}


async def authorize_request(context: Context, row: Action, request: Shape) -> None:
    """Checks that a restricted user may perform the action on the resource that the request names. Raises AccessDenied,
    and what `Context.queue` raises. That a topic is missing or its ARN malformed is left to the action to say."""
    caller, url = context.caller, getattr(request, "queue_url", None)
    topic_arn = next(filter(None, (getattr(request, name, None) for name in _TOPIC_MEMBERS)), None)
    if row.resource in ("queue", "account") and url:
        await context.queue(url)
    elif row.resource == "topic" and topic_arn is not None:
        if isinstance(request, SubscribeInput):
            endpoint = await subscriptions.resolve_endpoint(context.engine, request.endpoint)
            context.caller = attach_subscriber(caller, request.protocol, endpoint)
        with suppress(InvalidParameter, NotFound):
            await find_topic(context, topic_arn)
    elif row.resource == "subscription" and (arn := getattr(request, "subscription_arn", None)) is not None:
        with suppress(InvalidParameter):
            topic_arn, subscription_id = rules.parse_subscription_arn(arn)
            topic = await topics.find(context.engine, rules.parse_arn(topic_arn))
            found = topic.find_subscription(subscription_id) if topic else None
            if found and "sns:Subscribe" in list_needed(row.name):
                caller = attach_subscriber(caller, found.protocol, found.endpoint)
            authorize_identity(caller, row.name, topic.arn if topic else topic_arn)
    elif row.name in _LISTS:
        authorize_identity(caller, row.name, context.build_arn(_LISTS[row.name], "*"))
    elif not (row.name in UNRESTRICTED or isinstance(request, _CHECKED_BY_ACTION)):
        everything = context.build_arn("sqs", "*")
        raise refuse(caller, f"sqs:{row.name}", everything, "because no identity-based policy can allow it")
