"""Inputs and outputs of SNS's actions."""

from __future__ import annotations

from typing import ClassVar

import msgspec

from cqs.shapes.shape import Shape


class SnsShape(Shape, frozen=True, kw_only=True):
    IS_FLATTENED: ClassVar[bool] = False


class Tag(SnsShape, frozen=True, kw_only=True):
    key: str
    value: str


class CreateTopicInput(SnsShape, frozen=True, kw_only=True):
    name: str
    attributes: dict[str, str] = {}
    tags: list[Tag] = []
    data_protection_policy: str = ""


class CreateTopicResponse(SnsShape, frozen=True, kw_only=True):
    topic_arn: str


class DeleteTopicInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str


class ListTopicsInput(SnsShape, frozen=True, kw_only=True):
    next_token: str = ""


class Topic(SnsShape, frozen=True, kw_only=True):
    topic_arn: str


class ListTopicsResponse(SnsShape, frozen=True, kw_only=True):
    topics: list[Topic]
    next_token: str = ""


class GetTopicAttributesInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str


class GetTopicAttributesResponse(SnsShape, frozen=True, kw_only=True):
    attributes: dict[str, str]


class SetTopicAttributesInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str
    attribute_name: str
    attribute_value: str = ""


class SubscribeInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str
    protocol: str
    endpoint: str = ""
    attributes: dict[str, str] = {}
    return_subscription_arn: bool = False


class SubscribeResponse(SnsShape, frozen=True, kw_only=True):
    subscription_arn: str


class ConfirmSubscriptionInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str
    token: str
    authenticate_on_unsubscribe: str = ""


class ConfirmSubscriptionResponse(SnsShape, frozen=True, kw_only=True):
    subscription_arn: str


class UnsubscribeInput(SnsShape, frozen=True, kw_only=True):
    subscription_arn: str


class Subscription(SnsShape, frozen=True, kw_only=True):
    subscription_arn: str
    owner: str
    protocol: str
    endpoint: str
    topic_arn: str


class ListSubscriptionsInput(SnsShape, frozen=True, kw_only=True):
    next_token: str = ""


class ListSubscriptionsByTopicInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str
    next_token: str = ""


class ListSubscriptionsResponse(SnsShape, frozen=True, kw_only=True):
    subscriptions: list[Subscription]
    next_token: str = ""


class GetSubscriptionAttributesInput(SnsShape, frozen=True, kw_only=True):
    subscription_arn: str


class GetSubscriptionAttributesResponse(SnsShape, frozen=True, kw_only=True):
    attributes: dict[str, str]


class SetSubscriptionAttributesInput(SnsShape, frozen=True, kw_only=True):
    subscription_arn: str
    attribute_name: str
    attribute_value: str = ""


class MessageAttributeValue(SnsShape, frozen=True, kw_only=True):
    data_type: str
    string_value: str | None = None
    binary_value: bytes | None = None


class PublishedMessage(SnsShape, frozen=True, kw_only=True):
    """What Publish and an entry of PublishBatch have in common."""

    message: str
    subject: str | None = None
    message_structure: str | None = None
    message_attributes: dict[str, MessageAttributeValue] = {}
    message_deduplication_id: str | None = None
    message_group_id: str | None = None


class PublishInput(PublishedMessage, frozen=True, kw_only=True):
    topic_arn: str | None = None
    target_arn: str | None = None
    phone_number: str = ""


class PublishResponse(SnsShape, frozen=True, kw_only=True):
    message_id: str
    sequence_number: str = ""


class PublishBatchRequestEntry(PublishedMessage, frozen=True, kw_only=True):
    id: str


class PublishBatchInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str
    publish_batch_request_entries: list[PublishBatchRequestEntry]


class PublishBatchResultEntry(SnsShape, frozen=True, kw_only=True):
    id: str
    message_id: str
    sequence_number: str = ""


class BatchResultErrorEntry(SnsShape, frozen=True, kw_only=True):
    id: str
    code: str
    message: str = ""
    sender_fault: bool


class PublishBatchResponse(SnsShape, frozen=True, kw_only=True):
    successful: list[PublishBatchResultEntry]
    failed: list[BatchResultErrorEntry]


class TagResourceRequest(SnsShape, frozen=True, kw_only=True):
    resource_arn: str
    tags: list[Tag]


class UntagResourceRequest(SnsShape, frozen=True, kw_only=True):
    resource_arn: str
    tag_keys: list[str]


class EmptyResponse(SnsShape, frozen=True, kw_only=True):
    """Its element must be there, unlike that of an action without output."""


class ListTagsForResourceRequest(SnsShape, frozen=True, kw_only=True):
    resource_arn: str


class ListTagsForResourceResponse(SnsShape, frozen=True, kw_only=True):
    tags: list[Tag]


class AddPermissionInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str
    label: str
    aws_account_id: list[str] = msgspec.field(name="AWSAccountId")
    action_name: list[str]


class RemovePermissionInput(SnsShape, frozen=True, kw_only=True):
    topic_arn: str
    label: str
