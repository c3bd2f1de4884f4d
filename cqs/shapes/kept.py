"""Input and output of the extension actions on failing subscribers and the copies that they have refused
(docs/reference/extensions.md)."""

from cqs.shapes.messages import MessageAttributeValue
from cqs.shapes.shape import Int32, Output, Shape


class PeekKeptCopiesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for a page of the copies that a subscriber has refused."""

    subscription_arn: str
    max_results: Int32 | None = None
    next_token: str | None = None


class KeptCopy(Output, frozen=True, kw_only=True, gc=False):
    """Describes a copy that a subscriber has refused, and why."""

    message_id: str
    refused_at: int
    reason: str
    body: str
    message_group_id: str = ""
    message_attributes: dict[str, MessageAttributeValue] = {}


class PeekKeptCopiesResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds a page of refused copies. `kept` counts all. `problem`: why the queue takes no copy now."""

    kept: int
    problem: str
    copies: list[KeptCopy]
    next_token: str = ""


class RedriveSubscriptionRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to deliver a subscription's kept copies, or its dead letters, again."""

    subscription_arn: str
    dead_letters: bool = False
    next_token: str | None = None


class RedriveSubscriptionResult(Output, frozen=True, kw_only=True, gc=False):
    """Counts the copies sent since the last call. The last result also counts those that stay, and gives the reason of
    the first one."""

    sent: int
    refused: int
    skipped: int = 0
    reason: str = ""
    next_token: str = ""


class PurgeKeptCopiesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to delete the copies that a subscriber has refused."""

    subscription_arn: str


class ListWebhooksRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for the state of a topic's webhooks, including pending ones."""

    topic_arn: str
    next_token: str | None = None


class Webhook(Output, frozen=True, kw_only=True, gc=False):
    """Describes a webhook's state. `endpoint` has no password, and `problem` says why it takes no copy now."""

    endpoint: str
    pending_confirmation: bool
    problem: str


class ListWebhooksResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds a page of the webhooks that the caller may see."""

    webhooks: list[Webhook]
    next_token: str = ""
