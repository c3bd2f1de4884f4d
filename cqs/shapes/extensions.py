"""Input and output of the extension actions: JSON protocol only, not part of AWS's API (docs/reference/extensions.md).
Times are Unix times in milliseconds."""

from typing import Annotated

import msgspec

from cqs.shapes.batches import BatchResultErrorEntry
from cqs.shapes.messages import MessageAttributeValue
from cqs.shapes.queues import ListQueuesRequest, ListQueuesResult
from cqs.shapes.shape import Int32, Output, Shape

_Count = Annotated[int, msgspec.Meta(ge=0, lt=2**31)]
Time = Annotated[int, msgspec.Meta(ge=0, lt=2**48)]


class PopMessagesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to receive and delete messages in one step. The result is that of ReceiveMessage."""

    queue_url: str
    message_system_attribute_names: list[str] | None = None
    message_attribute_names: list[str] | None = None
    max_number_of_messages: Int32 | None = None
    wait_time_seconds: Int32 | None = None


class MessageSelection(Shape, frozen=True, kw_only=True, gc=False):
    """Holds the filters of PeekMessages and RedriveMessages. A message must match all."""

    contains_text: str | None = None
    message_id: str | None = None
    message_group_id: str | None = None
    tenant: str | None = None
    attribute_name: str | None = None
    attribute_value: str | None = None
    source_queue_name: str | None = None
    since: Time | None = None
    until: Time | None = None


class PeekMessagesRequest(MessageSelection, frozen=True, kw_only=True, gc=False):
    """Asks for a page of the matching messages without receiving them."""

    queue_url: str
    state: str = "ready"
    max_results: Int32 | None = None
    next_token: str | None = None
    scan_limit: Int32 | None = None


class RedriveMessagesRequest(MessageSelection, frozen=True, kw_only=True, gc=False):
    """Asks for what StartMessageMoveTask does, with only the matching messages."""

    source_arn: str
    destination_arn: str | None = None
    max_number_of_messages_per_second: Int32 | None = None


class RedriveMessagesResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the handle of the move task, and the number of matches unless there were too many messages to count."""

    task_handle: str
    approximate_number_of_messages_to_move: int | None = None


class PeekedMessage(Output, frozen=True, kw_only=True, gc=False):
    """Describes a message as stored. `address` identifies it in GetMessage and ResendMessage, even after a move, when
    `message_id` is still that of its first queue; `visible_at` is when a delayed or in-flight message becomes visible,
    0 = it is visible. `arrived_at` is set if it arrived before the time in its address, as an imported message has.
    Only an export tells whether it is `encrypted`."""

    message_id: str
    address: str
    state: str
    visible_at: int = 0
    md5_of_body: str = msgspec.field(name="MD5OfBody")
    body: str
    size: int
    attributes: dict[str, str] = {}
    message_attributes: dict[str, MessageAttributeValue] = {}
    md5_of_message_attributes: str = msgspec.field(default="", name="MD5OfMessageAttributes")
    arrived_at: int = 0
    encrypted: bool | None = None


class PeekMessagesResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds a page of matching messages. `scanned` messages were examined. With a NextToken there may be more, even if
    no message has matched yet. The last three members repeat the request's."""

    messages: list[PeekedMessage]
    scanned: int
    next_token: str = ""
    source_queue_name: str | None = None
    since: int | None = None
    until: int | None = None


class GetMessageRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for one message, by its id or address, without receiving it."""

    queue_url: str
    message_id: str


class GetMessageResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the message that was found."""

    message: PeekedMessage


class ResendMessageRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to send a copy of a stored message, with any edits. Omitted members keep their values. MessageAttributes
    replaces all attributes."""

    queue_url: str
    message_id: str
    destination_queue_url: str | None = None
    delete_original: bool = False
    message_body: str | None = None
    message_attributes: dict[str, MessageAttributeValue] | None = None
    delay_seconds: Int32 | None = None
    message_group_id: str | None = None
    message_deduplication_id: str | None = None


class ResendMessageResult(Output, frozen=True, kw_only=True, gc=False):
    """Acknowledges the copy, and tells whether the original was deleted."""

    message_id: str
    md5_of_message_body: str = msgspec.field(name="MD5OfMessageBody")
    sequence_number: str = ""
    original_deleted: bool
    duplicate: bool = False
    expiry_removed: bool = False


class ChangeMessagesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to change messages by id, without receipt handles. `change`: delete, reveal, hide or hasten; hide requires
    `visibility_timeout`, in seconds from now."""

    queue_url: str
    message_ids: list[str]
    change: str
    visibility_timeout: Int32 | None = None


class ChangeMessagesResult(Output, frozen=True, kw_only=True, gc=False):
    """Counts the changed messages, and names the others. `missed` messages were gone or in another state, except the
    `uncertain` ones, whose search stopped early."""

    changed: int
    missed: list[str] = []
    uncertain: list[str] = []


class ImportEntry(Shape, frozen=True, kw_only=True, gc=False, omit_defaults=True):
    """Holds a message with its past. `visible_at` is when its delay ends; 0 means that it has none. Only an entry of a
    topic's history has the last two members."""

    message_body: str
    message_attributes: dict[str, MessageAttributeValue] = {}
    message_group_id: str | None = None
    message_deduplication_id: str | None = None
    trace_header: str | None = None
    visible_at: Time = 0
    receive_count: _Count = 0
    first_receive_timestamp: Time = 0
    dead_letter_queue_source_arn: str | None = None
    expired: bool = False
    arrived_at: Time = 0
    encrypted: bool = False
    published_id: str = ""
    published_sequence: Annotated[str, msgspec.Meta(pattern=r"\A[0-9]{0,20}\Z")] = ""


class ImportMessagesRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to store messages in order, with their delays and receive counts."""

    queue_url: str
    entries: list[ImportEntry]


class ImportMessagesResult(Output, frozen=True, kw_only=True, gc=False):
    """Tells how far an import got. `message_ids` are those of the first entries, which are stored. `failed` says why
    the next one is not; its id is its index."""

    message_ids: list[str]
    failed: BatchResultErrorEntry | None = None


class DrainNodeRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks the node that is called to prepare for a stop. `draining` false puts the node back into service."""

    draining: bool = True


class DrainNodeResult(Output, frozen=True, kw_only=True, gc=False):
    """Tells what the drain did. `answered_receives` were waiting; `workers` are the node's processes that were drained.
    On a pair, `active_server` and `active_url` name the active one, and `draining` says whether that hands over now."""

    draining: bool
    answered_receives: int
    workers: int
    active_server: str = ""
    active_url: str = ""


class HealthCheckRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks whether the parts of the server respond."""


class HealthCheckResult(Output, frozen=True, kw_only=True, gc=False):
    """Confirms that the server is healthy, and gives its version. `in_memory` tells whether a restart loses its
    messages, and is None from a server that does not say."""

    status: str
    version: str
    in_memory: bool | None = None


class GetNodeStatisticsRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks for the figures of the node that is called, or of one queue. `chart_range` (5m, 10m, 1h, 6h, 1d, 7d)
    requests a chart; with a queue URL, of that queue."""

    queue_url: str | None = None
    chart_range: str | None = None


class ActionStatistics(Output, frozen=True, kw_only=True, gc=False):
    """Counts and times the calls of one action since the node started. Seconds are upper bounds of histogram
    buckets."""

    calls: int
    failures: dict[str, int] = {}
    median_seconds: float
    p99_seconds: float


class QueueStatistics(Output, frozen=True, kw_only=True, gc=False):
    """Holds counts over the last ten minutes, and the current number of messages."""

    sent: int
    received: int
    deleted: int
    empty_receives: int
    cache_hit_ratio: float
    visible: int
    in_flight: int
    delayed: int
    oldest_message_age: float
    waiting_receives: int


class Chart(Output, frozen=True, kw_only=True, gc=False):
    """Holds time series. Point i is the period that starts at `start` + i * `period` (Unix time and length in seconds);
    its values are in the order of `fields`, null = not sampled."""

    fields: list[str]
    start: int
    period: int
    points: list[list[float | None]]


class StoreHost(Output, frozen=True, kw_only=True, gc=False):
    """Describes a Cassandra host, as the node's driver sees it. `up` null = the node does not connect to this host and
    has not been notified of its state yet."""

    address: str
    data_center: str
    rack: str
    version: str
    up: bool | None


class StoreFile(Output, frozen=True, kw_only=True, gc=False):
    """Describes a file of the embedded store."""

    path: str
    size_bytes: int


class PairServer(Output, frozen=True, kw_only=True, gc=False):
    """Describes a server of a pair; one that is not active stands by."""

    name: str
    url: str
    version: str
    active: bool


class StorePlaces(Output, frozen=True, kw_only=True, gc=False):
    """Tells where the data is stored, or which servers share it; all are empty for an in-memory store."""

    hosts: list[StoreHost]
    files: list[StoreFile]
    servers: list[PairServer] = []


class Home(Output, frozen=True, kw_only=True, gc=False):
    """Tells which data centre serves the queue, and since when; empty = none yet."""

    data_center: str = ""
    since: int = 0


class GetNodeStatisticsResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the figures of one node. `totals` cover the queue if one is requested, else the node. Where the store has
    several data centres, `data_center` is this node's, and `home` is the queue's."""

    version: str
    data_center: str = ""
    home: Home | None = None
    started_timestamp: int
    queues: int
    paused_queues: int = 0
    connections: int
    totals: QueueStatistics
    actions: dict[str, ActionStatistics] = {}
    store: StorePlaces | None = None
    chart: Chart | None = None


class ListQueuesExtendedRequest(ListQueuesRequest, frozen=True, kw_only=True, gc=False):
    """Adds CQS's own members to the input of AWS's ListQueues."""

    containing_messages_only: bool = False
    complete: bool = False
    other_accounts: bool = False


class ListQueuesExtendedResult(ListQueuesResult, frozen=True, kw_only=True, gc=False):
    """Adds to a page of queues the other accounts that have a queue or topic."""

    other_accounts: list[str] | None = None
    """It is absent unless the caller asked, and may know."""
