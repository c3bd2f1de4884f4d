"""The actions on subscriptions. A subscription belongs to the account that made it; the topic's account may also read
and end it."""

from collections.abc import Iterable, Mapping
from contextlib import suppress

from cqs.api.actions.sns.lookup import check_faults, find_topic, take_page
from cqs.api.auth.access import read_key
from cqs.api.context import Context
from cqs.api.request import is_from_command
from cqs.auth.restrictions import is_allowed
from cqs.auth.topics import attach_subscriber, authorize, authorize_endpoint, authorize_role, check_not_denied
from cqs.errors import AccessDenied, InvalidParameter, MissingAuthenticationToken, NotFound
from cqs.model.history import REPLAY_POLICY, REPLAY_STATUS
from cqs.model.identity import Mode, Role
from cqs.model.topic import Subscription, Topic
from cqs.service.history import access, replays
from cqs.service.history.rules import restore_replay
from cqs.service.topics import portability, rules, subscriptions, topics
from cqs.service.webhooks import confirmation, passwords, policy
from cqs.shapes import topics as shapes


async def subscribe(context: Context, request: shapes.SubscribeInput) -> shapes.SubscribeResponse:
    if context.access.mode is not Mode.OPEN:
        endpoint = await subscriptions.resolve_endpoint(context.engine, request.endpoint)
        context.add_circumstances()
        context.caller = attach_subscriber(context.caller, request.protocol, endpoint)
    topic = (await find_topic(context, request.topic_arn)).topic
    attributes = dict(request.attributes)
    status = attributes.pop(REPLAY_STATUS, "") if REPLAY_POLICY in attributes and is_from_command(context.head) else ""
    imported = attributes.pop(REPLAY_POLICY) if status else "{}"
    new = subscriptions.draft(context.engine, topic, context.caller, request.endpoint, attributes, request.protocol)
    new = restore_replay(topic, new, imported, status)
    await _authorize_queues(context, new)
    if attributes:
        with rules.blame_attributes():
            _check(context, topic, new, attributes, subscriptions.find_same(context.engine.key_ring, topic, new))
    subscription = await subscriptions.subscribe(context.engine, topic, new)
    await confirmation.request(context.engine, topic, subscription, context.base_urls.of(context.head))
    returns_arn = request.return_subscription_arn or not subscription.is_pending
    return shapes.SubscribeResponse(
        subscription_arn=topic.build_arn(subscription) if returns_arn else "pending confirmation"
    )


async def confirm_subscription(
    context: Context, request: shapes.ConfirmSubscriptionInput
) -> shapes.ConfirmSubscriptionResponse:
    """Confirms a pending webhook by its token. The token is all the permission that it takes, so the caller may be
    anonymous. Only in open mode is it told that a topic does not exist. AuthenticateOnUnsubscribe needs a signature:
    without one, a POST is refused, and a GET confirms without that option."""
    is_asked = request.authenticate_on_unsubscribe == "true"
    if is_asked and not context.caller.account and context.request.method != b"GET":
        raise MissingAuthenticationToken().hinted("AuthenticateOnUnsubscribe needs a signature.")
    topic = await topics.find(context.engine, rules.parse_arn(request.topic_arn))
    if topic is None:
        raise NotFound if context.access.mode is Mode.OPEN else InvalidParameter(confirmation.BAD_TOKEN)
    is_authenticated = is_asked and not _is_visit(context)
    subscription = await confirmation.confirm(context.engine, topic, request.token, is_authenticated=is_authenticated)
    return shapes.ConfirmSubscriptionResponse(subscription_arn=topic.build_arn(subscription))


async def unsubscribe(context: Context, request: shapes.UnsubscribeInput) -> None:
    """Ends a subscription, and succeeds if it is gone already. Only in open mode does a visit to an UnsubscribeURL get
    here."""
    with suppress(NotFound):
        topic, subscription = await _find(context, request.subscription_arn, may_be_cancelled=not _is_visit(context))
        if subscription.is_pending and not subscription.is_cancelled:
            check_faults(context, topic.name, features=[portability.PENDING])
        if not (_is_visit(context) and subscription.is_webhook) or subscription.is_pending:
            await subscriptions.unsubscribe(context.engine, topic, subscription.id)
        elif subscription.is_authenticated:
            raise AccessDenied("This subscription can be ended only by a signed request.")
        else:
            await confirmation.cancel(context.engine, topic, subscription, context.base_urls.of(context.head))


async def list_subscriptions(
    context: Context, request: shapes.ListSubscriptionsInput
) -> shapes.ListSubscriptionsResponse:
    authorize_role(context.access.mode, context.caller, context.action)
    everything = ((topic, one) for topic in await topics.list_all(context.engine) for one in topic.subscriptions)
    own = ((topic, one) for topic, one in everything if one.owner == context.caller.account)
    return _list(own, request.next_token, ends_empty=True)


async def list_subscriptions_by_topic(
    context: Context, request: shapes.ListSubscriptionsByTopicInput
) -> shapes.ListSubscriptionsResponse:
    topic = (await find_topic(context, request.topic_arn)).topic
    return _list(((topic, one) for one in topic.subscriptions), request.next_token)


async def get_subscription_attributes(
    context: Context, request: shapes.GetSubscriptionAttributesInput
) -> shapes.GetSubscriptionAttributesResponse:
    """Returns the attributes of a subscription, with their defaults. A webhook's password is only for those who could
    have set it."""
    (topic, subscription), caller = await _find(context, request.subscription_arn), context.caller
    is_owner = caller.account == subscription.owner and caller.role is not Role.READ_ONLY
    caller = attach_subscriber(caller, subscription.protocol, subscription.endpoint)
    is_owner = is_owner and is_allowed(caller, "Subscribe", topic.arn)
    password = await passwords.read(context.engine.key_ring, subscription) if is_owner else None
    attributes = {
        "RawMessageDelivery": "false",
        "FilterPolicyScope": "MessageAttributes",
        **subscription.attributes,
        **policy.describe_subscription(topic, subscription),
        "SubscriptionArn": topic.build_arn(subscription),
        "TopicArn": topic.arn,
        "Owner": subscription.owner,
        "SubscriptionPrincipal": subscription.principal,
        "Protocol": subscription.protocol,
        "Endpoint": subscription.reveal_endpoint(password),
        "PendingConfirmation": str(subscription.is_pending).lower(),
        "ConfirmationWasAuthenticated": str(subscription.is_authenticated).lower(),
    }
    if REPLAY_POLICY in attributes:
        attributes[REPLAY_STATUS] = replays.describe_status(subscription)
    if not subscription.filter_policy:
        del attributes["FilterPolicyScope"]
    return shapes.GetSubscriptionAttributesResponse(attributes=attributes)


async def set_subscription_attributes(context: Context, request: shapes.SetSubscriptionAttributesInput) -> None:
    topic, subscription = await _find(context, request.subscription_arn)
    changes = {request.attribute_name: request.attribute_value or ""}
    changed = rules.change_subscription(topic, subscription, changes)
    await _authorize_queues(context, changed)
    if REPLAY_POLICY in changes and REPLAY_POLICY in changed.attributes:
        access.authorize_reading(context.access.mode, context.caller, topic, subscription)
    if request.attribute_value is not None:
        _check(context, topic, changed, changes, subscription)
    await subscriptions.set_attributes(context.engine, topic, subscription.id, changes)


def _check(
    context: Context, topic: Topic, new: Subscription, changes: Mapping[str, str], stored: Subscription | None
) -> None:
    faults = portability.list_subscription_faults(new.protocol, changes, stored)
    check_faults(context, topic.name, faults, portability.list_subscription_features(changes, stored))


def _is_visit(context: Context) -> bool:
    """Returns whether it is an unsigned GET, as of a URL from a message."""
    return not context.caller.account or (
        context.request.method == b"GET" and not read_key(context.request, context.head)
    )


async def _find(context: Context, arn: str, *, may_be_cancelled: bool = False) -> tuple[Topic, Subscription]:
    """Returns the topic and the subscription of the ARN, after checking the caller's access. Raises as `find_topic`.
    Any account is told that a subscription is gone, so that its owner can repeat an Unsubscribe from another account's
    topic; the answer is the same whether or not the topic exists."""
    topic_arn, subscription_id = rules.parse_subscription_arn(arn)
    authorize_role(context.access.mode, context.caller, context.action, arn)
    topic = await topics.find(context.engine, rules.parse_arn(topic_arn))
    subscription = topic.find_subscription(subscription_id) if topic else None
    if topic is None or subscription is None or (subscription.is_cancelled and not may_be_cancelled):
        raise NotFound("Subscription")
    context.add_circumstances()
    if subscription.owner != context.caller.account:
        authorize(context.access.mode, context.caller, context.action, topic_arn, topic)
    elif context.access.mode is not Mode.OPEN and context.caller.account == topic.account:
        check_not_denied(context.caller, context.action, topic)  # Another account can always leave the topic.
    return topic, subscription


async def _authorize_queues(context: Context, subscription: Subscription) -> None:
    """Checks that the caller may use the queues that the subscription names. A restricted user may lead messages only
    to where it may send them."""
    for arn in subscription.queue_arns:
        authorize_endpoint(context.access.mode, context.caller, context.action, arn)
        await context.authorize_named("SendMessage", arn)


def _list(
    found: Iterable[tuple[Topic, Subscription]], token: str, *, ends_empty: bool = False
) -> shapes.ListSubscriptionsResponse:
    by_arn = {topic.build_arn(one): (topic, one) for topic, one in found if not one.is_cancelled}
    page, token = take_page(by_arn, token, ends_empty=ends_empty)
    listed = [
        shapes.Subscription(
            subscription_arn="PendingConfirmation" if one.is_pending else topic.build_arn(one),
            owner=one.owner,
            protocol=one.protocol,
            endpoint=one.endpoint,
            topic_arn=topic.arn,
        )
        for topic, one in page
    ]
    return shapes.ListSubscriptionsResponse(subscriptions=listed, next_token=token)
