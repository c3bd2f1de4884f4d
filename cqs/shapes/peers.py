"""The inputs and outputs of the routes that other local servers have: LocalStack's peek and ElasticMQ's statistics."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from cqs.shapes.messages import Message
from cqs.shapes.shape import Output, Shape


class ListMessagesRequest(Shape, frozen=True, kw_only=True, gc=False):
    queue_url: str
    show_invisible: bool = False
    show_delayed: bool = False


class ListMessagesResult(Output, frozen=True, kw_only=True, gc=False):
    """As ReceiveMessageResult. `is_truncated`: a limit ended the list; None = it is complete."""

    QUERY_NAMES: ClassVar[Mapping[str, str]] = {"Messages": "Message"}

    messages: list[Message] = []
    is_truncated: bool | None = None


class QueueStatistics(Shape, frozen=True, kw_only=True, gc=False, rename="camel"):
    approximate_number_of_visible_messages: int
    approximate_number_of_invisible_messages: int
    approximate_number_of_messages_delayed: int


class CountedQueue(Shape, frozen=True, kw_only=True, gc=False, rename="camel"):
    name: str
    statistics: QueueStatistics


class CountQueuesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """It has no members."""


class CountQueuesResult(Shape, frozen=True, kw_only=True, gc=False):
    """Only `queues` is the body of the answer."""

    queues: list[CountedQueue]
    is_truncated: bool


class DescribeQueueRequest(Shape, frozen=True, kw_only=True, gc=False):
    name: str


class DescribeQueueResult(Shape, frozen=True, kw_only=True, gc=False, rename="camel"):
    name: str
    attributes: dict[str, str]
