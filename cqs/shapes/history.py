"""Input and output of the extension actions on a topic's history (docs/reference/extensions.md)."""

from cqs.shapes.extensions import Time
from cqs.shapes.messages import MessageAttributeValue
from cqs.shapes.shape import Int32, Output, Shape


class DescribeHistoryRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for the retention and the size of a topic's history."""

    topic_arn: str


class DescribeHistoryResult(Output, frozen=True, kw_only=True, gc=False):
    """Describes a topic's history. `retention_period` is in seconds, and is 0 if the topic keeps none."""

    retention_period: int
    approximate_number_of_messages: int
    approximate_number_of_bytes: int


class PeekHistoryRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for a page of the messages in a topic's history that match all filters."""

    topic_arn: str
    contains_text: str | None = None
    message_id: str | None = None
    message_group_id: str | None = None
    attribute_name: str | None = None
    attribute_value: str | None = None
    since: Time | None = None
    until: Time | None = None
    max_results: Int32 | None = None
    next_token: str | None = None


class PublishedMessage(Output, frozen=True, kw_only=True, gc=False):
    """Describes a message as it was published."""

    message_id: str
    published_at: int
    body: str
    subject: str | None = None
    message_group_id: str | None = None
    message_attributes: dict[str, MessageAttributeValue] = {}


class PeekHistoryResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the matches among `scanned` messages. With a NextToken there may be more, even if none has matched yet."""

    messages: list[PublishedMessage]
    scanned: int
    next_token: str = ""


class ReplayHistoryRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to send a subscriber the messages of a range of time, or only to count them."""

    subscription_arn: str
    since: Time
    until: Time | None = None
    max_number_of_messages_per_second: Int32 | None = None
    dry_run: bool = False


class ReplayHistoryResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the handle of the move task. A dry run tells instead how many of `scanned` messages pass the subscription's
    filter, and whether it has examined all."""

    task_handle: str | None = None
    matches: int | None = None
    scanned: int | None = None
    complete: bool | None = None
