"""Queues: creating, finding, listing, configuring, purging and deleting them.

Inconsistent casing in AWS's API: CreateQueue takes `tags`, ListDeadLetterSourceQueues returns `queueUrls`.
"""

from collections.abc import Mapping
from typing import ClassVar

import msgspec

from cqs.shapes.shape import Int32, Output, Shape

AttributeValue = str | int | bool | None
"""A string in SQS's model. The JavaScript SDK sends whatever it is given, and SQS accepts that."""


class CreateQueueRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to create a queue in the caller's account, unless an equal one exists."""

    QUERY_NAMES: ClassVar[Mapping[str, str]] = {"Attributes": "Attribute", "tags": "Tag"}

    queue_name: str | None = None
    attributes: dict[str, AttributeValue] | None = None
    tags: dict[str, str] | None = msgspec.field(default=None, name="tags")


class CreateQueueResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the URL by which other calls name the queue."""

    queue_url: str


class GetQueueUrlRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to find a queue by name, by default in the caller's account."""

    queue_name: str
    queue_owner_aws_account_id: str | None = msgspec.field(default=None, name="QueueOwnerAWSAccountId")


class GetQueueUrlResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the URL by which other calls name the queue."""

    queue_url: str


class ListQueuesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for a page of the queues of the caller's account."""

    queue_name_prefix: str | None = None
    next_token: str | None = None
    max_results: Int32 | None = None


class ListQueuesResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds a page of queue URLs, and the token for the next."""

    QUERY_NAMES: ClassVar[Mapping[str, str]] = {"QueueUrls": "QueueUrl"}

    queue_urls: list[str] = []
    next_token: str = ""


class ListDeadLetterSourceQueuesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for the queues whose redrive policy names this one."""

    queue_url: str
    next_token: str | None = None
    max_results: Int32 | None = None


class ListDeadLetterSourceQueuesResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds a page of queue URLs, and the token for the next."""

    QUERY_NAMES: ClassVar[Mapping[str, str]] = {"queueUrls": "QueueUrl"}

    queue_urls: list[str] = msgspec.field(default=[], name="queueUrls")
    """Required by the model, but AWS leaves it out if it is empty."""
    next_token: str = ""


class GetQueueAttributesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for a queue's settings and message counts, by name or as `All`."""

    QUERY_NAMES: ClassVar[Mapping[str, str]] = {"AttributeNames": "AttributeName"}

    queue_url: str
    attribute_names: list[str] | None = None


class GetQueueAttributesResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the requested attributes as texts, without those that are not set."""

    QUERY_NAMES: ClassVar[Mapping[str, str]] = {"Attributes": "Attribute"}

    attributes: dict[str, str] = {}


class SetQueueAttributesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to change the given settings of a queue, and to keep the others."""

    QUERY_NAMES: ClassVar[Mapping[str, str]] = {"Attributes": "Attribute"}

    queue_url: str
    attributes: dict[str, AttributeValue]


class PurgeQueueRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to delete all messages of a queue."""

    queue_url: str


class DeleteQueueRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to delete a queue with its messages."""

    queue_url: str
