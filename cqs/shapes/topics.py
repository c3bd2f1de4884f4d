"""Inputs and outputs of SNS's actions."""

from typing import ClassVar

import msgspec

from cqs.shapes.shape import Shape


class SnsShape(Shape, frozen=True, kw_only=True):
    """Serves as the base of SNS's shapes, whose lists and maps are not flattened."""

    IS_FLATTENED: ClassVar[bool] = False


class Tag(SnsShape, frozen=True, kw_only=True):
    """Holds one tag of a topic."""

    key: str
    value: str


class CreateTopicInput(SnsShape, frozen=True, kw_only=True):
    """Asks to create a topic in the caller's account."""

    name: str
    attributes: dict[str, str] = {}
    tags: list[Tag] = []
    data_protection_policy: str = ""


class CreateTopicResponse(SnsShape, frozen=True, kw_only=True):
    """Holds the ARN by which other calls name the topic."""

    topic_arn: str


class DeleteTopicInput(SnsShape, frozen=True, kw_only=True):
    """Asks to delete a topic with its subscriptions."""

    topic_arn: str


class ListTopicsInput(SnsShape, frozen=True, kw_only=True):
    """Asks for a page of the topics of the caller's account."""

    next_token: str = ""


class Topic(SnsShape, frozen=True, kw_only=True):
    """Names one topic in a list."""

    topic_arn: str


class ListTopicsResponse(SnsShape, frozen=True, kw_only=True):
    """Holds a page of topics, and the token for the next."""

    topics: list[Topic]
    next_token: str = ""


class GetTopicAttributesInput(SnsShape, frozen=True, kw_only=True):
    """Asks for a topic's settings and its counts of subscriptions."""

    topic_arn: str


class GetTopicAttributesResponse(SnsShape, frozen=True, kw_only=True):
    """Holds the attributes as texts, by name."""

    attributes: dict[str, str]


class SetTopicAttributesInput(SnsShape, frozen=True, kw_only=True):
    """Asks to change one attribute of a topic."""

    topic_arn: str
    attribute_name: str
    attribute_value: str = ""


class SubscribeInput(SnsShape, frozen=True, kw_only=True):
    """Asks to subscribe a queue, a webhook or an e-mail address to a topic."""

    topic_arn: str
    protocol: str
    endpoint: str = ""
    attributes: dict[str, str] = {}
    return_subscription_arn: bool = False


class SubscribeResponse(SnsShape, frozen=True, kw_only=True):
    """Holds the subscription's ARN, or "pending confirmation" in its place."""

    subscription_arn: str


class ConfirmSubscriptionInput(SnsShape, frozen=True, kw_only=True):
    """Asks to activate a webhook, with the token that was posted to it."""

    topic_arn: str
    token: str
    authenticate_on_unsubscribe: str = ""


class ConfirmSubscriptionResponse(SnsShape, frozen=True, kw_only=True):
    """Names the subscription that is now confirmed."""

    subscription_arn: str


class UnsubscribeInput(SnsShape, frozen=True, kw_only=True):
    """Asks to end a subscription."""

    subscription_arn: str


class Subscription(SnsShape, frozen=True, kw_only=True):
    """Describes one subscription in a list."""

    subscription_arn: str
    owner: str
    protocol: str
    endpoint: str
    topic_arn: str


class ListSubscriptionsInput(SnsShape, frozen=True, kw_only=True):
    """Asks for a page of the subscriptions that the caller's account has made."""

    next_token: str = ""


class ListSubscriptionsByTopicInput(SnsShape, frozen=True, kw_only=True):
    """Asks for a page of one topic's subscriptions, of any account."""

    topic_arn: str
    next_token: str = ""


class ListSubscriptionsResponse(SnsShape, frozen=True, kw_only=True):
    """Holds a page of subscriptions, and the token for the next."""

    subscriptions: list[Subscription]
    next_token: str = ""


class GetSubscriptionAttributesInput(SnsShape, frozen=True, kw_only=True):
    """Asks for a subscription's settings and whether it is confirmed."""

    subscription_arn: str


class GetSubscriptionAttributesResponse(SnsShape, frozen=True, kw_only=True):
    """Holds the attributes as texts, by name."""

    attributes: dict[str, str]


class SetSubscriptionAttributesInput(SnsShape, frozen=True, kw_only=True):
    """Asks to change one attribute of a subscription."""

    subscription_arn: str
    attribute_name: str
    attribute_value: str | None = None


class MessageAttributeValue(SnsShape, frozen=True, kw_only=True):
    """Holds the type of a message attribute, and its text or bytes."""

    data_type: str
    string_value: str | None = None
    binary_value: bytes | None = None


class PublishedMessage(SnsShape, frozen=True, kw_only=True):
    """Holds what Publish and an entry of PublishBatch have in common."""

    message: str
    subject: str | None = None
    message_structure: str | None = None
    message_attributes: dict[str, MessageAttributeValue] = {}
    message_deduplication_id: str | None = None
    message_group_id: str | None = None


class PublishInput(PublishedMessage, frozen=True, kw_only=True):
    """Asks to send one message to the matching subscribers of a topic."""

    topic_arn: str | None = None
    target_arn: str | None = None
    phone_number: str = ""


class PublishResponse(SnsShape, frozen=True, kw_only=True):
    """Acknowledges a message with its id, and on a FIFO topic its sequence number."""

    message_id: str
    sequence_number: str = ""


class PublishBatchRequestEntry(PublishedMessage, frozen=True, kw_only=True):
    """Holds one message of a batch, under an id that the caller chooses."""

    id: str


class PublishBatchInput(SnsShape, frozen=True, kw_only=True):
    """Asks to publish up to ten messages to one topic."""

    topic_arn: str
    publish_batch_request_entries: list[PublishBatchRequestEntry]


class PublishBatchResultEntry(SnsShape, frozen=True, kw_only=True):
    """Acknowledges a message with its id, and on a FIFO topic its sequence number."""

    id: str
    message_id: str
    sequence_number: str = ""


class BatchResultErrorEntry(SnsShape, frozen=True, kw_only=True):
    """Tells why one entry of a batch failed."""

    id: str
    code: str
    message: str = ""
    sender_fault: bool


class PublishBatchResponse(SnsShape, frozen=True, kw_only=True):
    """Lists the published entries, and those that were refused."""

    successful: list[PublishBatchResultEntry]
    failed: list[BatchResultErrorEntry]


class TagResourceRequest(SnsShape, frozen=True, kw_only=True):
    """Asks to add or replace tags of a topic."""

    resource_arn: str
    tags: list[Tag]


class UntagResourceRequest(SnsShape, frozen=True, kw_only=True):
    """Asks to remove a topic's tags with these keys."""

    resource_arn: str
    tag_keys: list[str]


class EmptyResponse(SnsShape, frozen=True, kw_only=True):
    """Stands for a result without members. Its element must be there, unlike that of an action without output."""


class ListTagsForResourceRequest(SnsShape, frozen=True, kw_only=True):
    """Asks for all tags of a topic."""

    resource_arn: str


class ListTagsForResourceResponse(SnsShape, frozen=True, kw_only=True):
    """Lists a topic's tags."""

    tags: list[Tag]


class AddPermissionInput(SnsShape, frozen=True, kw_only=True):
    """Asks to add a statement to a topic's policy that allows these accounts these actions."""

    topic_arn: str
    label: str
    aws_account_id: list[str] = msgspec.field(name="AWSAccountId")
    action_name: list[str]


class RemovePermissionInput(SnsShape, frozen=True, kw_only=True):
    """Asks to remove the statement with this label from a topic's policy."""

    topic_arn: str
    label: str
