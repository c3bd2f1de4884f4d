"""Input and output of ListConsumers (docs/reference/extensions.md)."""

from cqs.shapes.shape import Output, Shape


class ListConsumersRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks who has polled a queue lately, and optionally who last received one of its messages."""

    queue_url: str
    message_id: str | None = None


class ConsumerName(Output, frozen=True, kw_only=True, gc=False):
    """Identifies a consumer. A part that is unknown, or that the caller may not see, is empty."""

    user: str
    address: str
    sdk: str
    application: str


class ConsumerDescription(ConsumerName, frozen=True, kw_only=True, gc=False):
    """Describes what a consumer does. The rates count messages."""

    receives_per_minute: float
    deletes_per_minute: float
    never_deletes: bool
    last_poll: int | None = None
    held: int | None = None


class LastReceive(ConsumerName, frozen=True, kw_only=True, gc=False):
    """Says who last received a message, and when."""

    at: int


class ListConsumersResult(Output, frozen=True, kw_only=True, gc=False):
    """Lists the consumers of a queue on all nodes that have answered."""

    consumers: list[ConsumerDescription]
    unpolled: bool
    silent_nodes: int
    last_receive: LastReceive | None = None
