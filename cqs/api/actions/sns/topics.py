"""The actions on a topic itself. They raise what `lookup.find_topic` and `cqs.service.topics.topics` raise."""

from contextlib import suppress

from cqs.api.actions.sns.lookup import check_faults, find_topic, take_page
from cqs.api.context import Context
from cqs.api.errors import ValidationError
from cqs.auth.restrictions import authorize_adding, authorize_identity, authorize_policy, authorize_removing
from cqs.auth.topics import authorize, authorize_role
from cqs.errors import AccessDenied, InvalidParameter, InvalidSnsAttributeName, NotFound, ResourceNotFound
from cqs.model import limits
from cqs.model.history import HISTORY_TAG
from cqs.model.options.tag_names import UNFINISHED
from cqs.model.topic import Topic, TopicName
from cqs.service.topics import permissions, portability, rules, topics
from cqs.service.topics.envelope import format_time
from cqs.service.webhooks import policy
from cqs.shapes import topics as shapes

RESOURCE_ARN_MAX = 1_011
_AT_MOST, _AT_LEAST = (f"Member must have length {side} than or equal to {{}}" for side in ("less", "greater"))


async def create_topic(context: Context, request: shapes.CreateTopicInput) -> shapes.CreateTopicResponse:
    authorize_role(context.access.mode, context.caller, context.action)
    key = TopicName(context.caller.account, request.name)
    attributes = {"DataProtectionPolicy": request.data_protection_policy, **request.attributes}
    existing = await topics.find(context.engine, key)
    if context.caller.policy:
        arn = existing.arn if existing else context.build_arn("sns", key.name)
        authorize_identity(context.caller, context.action, arn)
        if request.tags:
            authorize_identity(context.caller, "TagResource", arn)
        if existing is None:
            authorize_policy(context.caller, arn, "", attributes.get("Policy", ""))
    tags = _parse_tags(request.tags)
    if existing is None and not _is_exempt(context, tags):
        check_faults(context, key.name, portability.list_tag_faults(tags, {}))
        faults = portability.list_policy_faults(attributes.get("Policy", ""), "")
        with rules.blame_attributes():
            check_faults(context, key.name, faults, portability.list_topic_features(attributes, None))
    topic = await topics.create(context.engine, key, attributes, tags, context.read_region())
    return shapes.CreateTopicResponse(topic_arn=topic.arn)


async def delete_topic(context: Context, request: shapes.DeleteTopicInput) -> None:
    with suppress(NotFound):
        await topics.delete(context.engine, (await find_topic(context, request.topic_arn)).topic)


async def list_topics(context: Context, request: shapes.ListTopicsInput) -> shapes.ListTopicsResponse:
    authorize_role(context.access.mode, context.caller, context.action)
    own = [topic.arn for topic in await topics.list_all(context.engine) if topic.account == context.caller.account]
    page, token = take_page({arn: shapes.Topic(topic_arn=arn) for arn in own}, request.next_token)
    return shapes.ListTopicsResponse(topics=page, next_token=token)


async def get_topic_attributes(
    context: Context, request: shapes.GetTopicAttributesInput
) -> shapes.GetTopicAttributesResponse:
    topic = (await find_topic(context, request.topic_arn)).topic
    pending = sum(one.is_pending for one in topic.subscriptions)
    cancelled = sum(one.is_cancelled for one in topic.subscriptions)
    attributes = {
        "DisplayName": "",
        **({"ContentBasedDeduplication": "false"} if topic.is_fifo else {}),
        **topic.attributes,
        "TopicArn": topic.arn,
        "Owner": topic.account,
        "Policy": permissions.read_policy(topic),
        **policy.describe_topic(topic),
        "SubscriptionsConfirmed": str(len(topic.subscriptions) - pending),
        "SubscriptionsPending": str(pending - cancelled),
        "SubscriptionsDeleted": str(cancelled + sum(topic.list_unsubscribes(context.engine.clock.now_ms()).values())),
    }
    if topic.history:
        attributes["BeginningArchiveTime"] = format_time(topic.history.find_beginning_ms(context.engine.clock.now_ms()))
    return shapes.GetTopicAttributesResponse(attributes=attributes)


async def set_topic_attributes(context: Context, request: shapes.SetTopicAttributesInput) -> None:
    topic = (await find_topic(context, request.topic_arn)).topic
    if request.attribute_name == "FifoTopic":
        if topic.is_fifo:
            raise InvalidParameter("FifoTopic: Modifying topic type is not supported")
        raise InvalidSnsAttributeName("FifoTopic", rules.FIFO_RULE)
    if request.attribute_name == "Policy":
        authorize_policy(context.caller, topic.arn, permissions.read_policy(topic), request.attribute_value)
        if not _is_exempt(context, topic.tags):
            faults = portability.list_policy_faults(request.attribute_value, permissions.read_policy(topic))
            check_faults(context, topic.name, faults)
    changes = {request.attribute_name: request.attribute_value}
    check_faults(context, topic.name, features=portability.list_topic_features(changes, topic))
    await topics.set_attributes(context.engine, topic, changes)


async def tag_resource(context: Context, request: shapes.TagResourceRequest) -> shapes.EmptyResponse:
    tags, topic = _parse_tags(request.tags), await _find_resource(context, request.resource_arn)
    if HISTORY_TAG in tags and tags[HISTORY_TAG] != topic.tags.get(HISTORY_TAG):
        _authorize_history(context, topic)
    check_faults(context, topic.name, portability.list_tag_faults(tags, topic.tags))
    await topics.tag(context.engine, topic, tags)
    return shapes.EmptyResponse()


async def untag_resource(context: Context, request: shapes.UntagResourceRequest) -> shapes.EmptyResponse:
    if not all(1 <= len(key) <= limits.TAG_KEY_MAX for key in request.tag_keys):
        rule = f"Member must satisfy constraint: [{_AT_MOST.format(limits.TAG_KEY_MAX)}, {_AT_LEAST.format(1)}]"
        raise _build_violation(f"[{', '.join(request.tag_keys)}]", "tagKeys", rule)
    topic = await _find_resource(context, request.resource_arn)
    if HISTORY_TAG in request.tag_keys:
        _authorize_history(context, topic)
    await topics.untag(context.engine, topic, set(request.tag_keys))
    return shapes.EmptyResponse()


async def list_tags_for_resource(
    context: Context, request: shapes.ListTagsForResourceRequest
) -> shapes.ListTagsForResourceResponse:
    tags = (await _find_resource(context, request.resource_arn)).tags
    return shapes.ListTagsForResourceResponse(tags=[shapes.Tag(key=key, value=value) for key, value in tags.items()])


async def add_permission(context: Context, request: shapes.AddPermissionInput) -> None:
    topic = (await find_topic(context, request.topic_arn)).topic
    authorize_adding(context.caller, topic.arn, request.action_name)
    await permissions.add(context.engine, topic, request.label, request.aws_account_id, request.action_name)


async def remove_permission(context: Context, request: shapes.RemovePermissionInput) -> None:
    topic = (await find_topic(context, request.topic_arn)).topic
    authorize_removing(context.caller, topic.arn, permissions.read_policy(topic), request.label)
    await permissions.remove(context.engine, topic, request.label)


async def _find_resource(context: Context, arn: str) -> Topic:
    _check_length(arn, "resourceArn", 0, RESOURCE_ARN_MAX)
    try:
        return (await find_topic(context, arn, "ResourceArn")).topic
    except NotFound as error:
        raise ResourceNotFound("Resource does not exist") from error


def _authorize_history(context: Context, topic: Topic) -> None:
    """Checks that the caller may change the tag of the history, which is a setting and can delete messages."""
    try:
        authorize(context.access.mode, context.caller, "SetTopicAttributes", topic.arn, topic)
    except AccessDenied as error:
        error.hinted(f"The tag {HISTORY_TAG} is a setting of the topic.")
        raise


def _check_length(value: str, member: str, low: int, high: int) -> None:
    if not low <= len(value) <= high:
        raise _build_violation(value, member, _AT_LEAST.format(low) if len(value) < low else _AT_MOST.format(high))


def _build_violation(value: str, member: str, rule: str) -> ValidationError:
    return ValidationError(
        f"1 validation error detected: Value '{value}' at '{member}' failed to satisfy constraint: {rule}"
    )


def _is_exempt(context: Context, tags: dict[str, str]) -> bool:
    """Returns whether a topic with these tags is being imported into a strict server, which takes it as it is."""
    return context.engine.tuning.is_strict and UNFINISHED in tags


def _parse_tags(tags: list[shapes.Tag]) -> dict[str, str]:
    for number, tag in enumerate(tags, 1):
        _check_length(tag.key, f"tags.{number}.member.key", 1, limits.TAG_KEY_MAX)
        _check_length(tag.value, f"tags.{number}.member.value", 0, limits.TAG_VALUE_MAX)
    parsed = {tag.key: tag.value for tag in tags}
    if len(parsed) < len(tags):
        raise InvalidParameter("Duplicated keys are not allowed.")
    return parsed
