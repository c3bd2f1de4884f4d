"""The schema of the event journal, the log of what happened to each message.

The journal writes events as JSON, and Spark reads them: `Line`, one event, is the schema of both sides. An incarnation
is one run of a node's process. An event's position is (node, incarnation, number), and the numbers of one incarnation
have no gaps:

    opened │ sent │ received │ deleted │ … │ closed      one file
       1       2       3          4      …    500        the next one opens with 501

A line of text holds events of one kind as columns: the fields of `Head` once, all others as arrays with one value per
event, or with a single value that applies to all. That takes a third of the bytes and about half of the time.

    {"v":2,"node":"api-1","incarnation":"…","event":"deleted","number":[4,9],"at_ms":[…],"queue":["orders"],"address":[…]}

Fields that do not belong to an event are left out. A field's docstring that begins with names, such as "opened:",
describes the field in those events. Fields may be added; a changed meaning requires a new VERSION.
"""

from enum import StrEnum

import msgspec

from cqs.model.ids import pack, text_of
from cqs.model.pool import TenantLimits

VERSION = 2
RUN_ATTRIBUTE, SENDER_ATTRIBUTE, INDEX_ATTRIBUTE = "cqs.run", "cqs.sender", "cqs.index"
"""Message attributes in which a sender states its run, its own name, and the index of the message among its own."""
UNMATCHED, DUPLICATE = "unmatched", "duplicate"
"""Outcomes of a publish without copies: no subscription matched, or a FIFO topic knew its deduplication id."""
ARCHIVED = "archived"
"""The outcome of a move that a delete has made. That delete has its own event."""
NOTHING_COUNTED_MS = 1
"""The `counted_ms` of a server whose census has not yet covered all queues."""
STATED_MAX = 128
"""How many bytes of the attributes `cqs.run`, `cqs.sender` and `cqs.index` are kept. Without a limit, one sender could
fill the buffer, and every report."""
DEFINITION_REPEAT_MS = 300_000
"""The time after which the journal repeats the `Definition` of a queue that gets messages."""
SLOT_MS = 20
"""Calls of consumers that begin within one slot are counted together, which bounds their record."""
MESSAGE_ACTIONS = (
    *("SendMessage", "SendMessageBatch", "Publish", "PublishBatch", "ReceiveMessage", "PopMessages"),
    *("ChangeMessageVisibility", "ChangeMessageVisibilityBatch", "ChangeLeases", "DeleteMessage", "DeleteMessageBatch"),
)


class Definition(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds the settings of the queue `account/name`, as far as they differ from the defaults."""

    queue: str
    attributes: dict[str, str] = {}
    tags: dict[str, str] = {}
    tenants: dict[str, TenantLimits] = {}


class CallCounts(msgspec.Struct, frozen=True):
    """Counts a server's calls of one action since its last such record. Each of the `buckets` is an upper bound in ms
    and a number of calls."""

    action: str
    failed: int
    buckets: list[tuple[float, int]]


class ConsumerCalls(msgspec.Struct, frozen=True):
    """Counts equal calls that received, deleted or changed messages of the queue `account/name`. `size` is the number
    of entries, or the most messages that a receive asked for. Each of the `counts` is an offset in ms from `from_ms`,
    and the number of calls that began then."""

    queue: str
    action: str
    size: int
    wait_ms: int
    is_empty: bool
    from_ms: int
    counts: list[tuple[int, int]]


class EventName(StrEnum):
    """Names the kinds of event, as the journal spells them."""

    SENT = "sent"
    DEDUPLICATED = "deduplicated"
    DOUBTFUL = "doubtful"
    RECEIVED = "received"
    FROM_STORE = "from_store"
    RECEIVED_NOTHING = "received_nothing"
    GIVEN_BACK = "given_back"
    DELETED = "deleted"
    HIDDEN = "hidden"
    REVEALED = "revealed"
    EXPIRED = "expired"
    MOVED = "moved"
    PURGED = "purged"
    QUEUE_DELETED = "queue_deleted"
    QUEUE_DOUBTFUL = "queue_doubtful"
    PUBLISHED = "published"
    """An acknowledged publish: one event for each matching subscription, or a single one if it has no copies.
    Later, one for each attempt to post a copy to a webhook."""
    DROPPED_EVENTS = "dropped_events"
    PRUNED = "pruned"
    ALIVE = "alive"
    """A heartbeat, which says that all earlier events of this incarnation are written; an idle server sends it too. It
    also carries later additions such as `oldest_ms`, because released readers take an event of an unknown kind for a
    gap."""
    OPENED = "opened"
    CLOSED = "closed"


class Write(StrEnum):
    """Names what a write is to do, as the journal spells it."""

    ADD = "add"
    DELETE = "delete"
    MOVE = "move"
    EXPIRE = "expire"
    POP = "pop"
    PURGE = "purge"
    """Ends the queue's generation and all before it, by a purge or by deleting the queue. It has no addresses."""


class Found(StrEnum):
    """Names what a read of the store found of an intent's messages, or for a purge of the queue's generation."""

    UNREAD = ""
    STORED = "stored"
    ABSENT = "absent"


class Head(msgspec.Struct, frozen=True, gc=False, omit_defaults=True, kw_only=True):
    """Holds the fields that a line of text has once."""

    v: int
    node: str
    incarnation: str
    """A random id, which is new each time the node starts."""
    event: EventName
    file: int = 0
    """opened, closed: the file's number within the incarnation."""
    sampled: int = 0
    """opened: one message in this many is recorded."""
    checksum: int = 0
    """closed: sum of the CRC-32 of each line of text before this one, without its newline."""
    is_last: bool = False
    """closed: the incarnation ended in order, and no file follows. Without this, the loss of the last file would go
    unnoticed."""
    is_recovered: bool = False
    """closed: the server was killed, all of its events and open intents are written, and no file follows. It stands in
    place of `is_last`, so that a reader which knows no intents still allows for the kill."""
    predecessor: str = ""
    """opened, first file of an incarnation: the same node's most recent incarnation in the folder."""
    counts: dict[str, int] = {}
    """closed: number of events by kind, including `opened`."""


class Line(Head, frozen=True, gc=False, omit_defaults=True, kw_only=True):
    """Describes one event of the journal. Times are in ms since the epoch, by the node's clock unless stated
    otherwise."""

    number: int
    at_ms: int
    account: str = ""
    queue: str = ""
    uid: int = 0
    generation: int = 0
    """How often the queue had been purged. `uid` tells the queue from earlier queues of its name."""
    is_fifo: bool = False
    is_pool: bool = False
    is_single_delivery: bool = False
    shard: int = 0
    """Sequence numbers and receive numbers are comparable only within a shard."""
    address: str = ""
    """The message's address as text, which is its message id unless the message was moved; globally unique."""
    message_id: str = ""
    """alive: the first message of a SendMessageBatch of `batch_size`. published: the first of a PublishBatch."""
    batch_size: int = 0
    md5: str = ""
    """MD5 of the body; "" if the server encrypts messages."""
    bytes: int = 0
    attribute_bytes: int = 0
    """The size of the names, types and values of all attributes."""
    tenant: str = ""
    """MessageGroupId; in a pool that is the zone, whose tenant is the part before the first slash."""
    sequence: int = 0
    """The message's sequence number, on FIFO queues only."""
    sent_ms: int = 0
    visible_ms: int = 0
    begun_ms: int = 0
    """deleted, FIFO queues: when the delete began. The group's next message may be received before the delete is
    reported. doubtful, queue_doubtful: when the write began."""
    sender_id: str = ""
    run: str = ""
    sender: str = ""
    index: int = -1
    """`run`, `sender`, `index`: from the message attributes above. alive: `run` is the id of this server's run."""
    receiver_id: str = ""
    call: int = 0
    """The number of the first event among the messages that were received together. On a FIFO queue, it groups the
    messages of one receive."""
    receive_number: int = 0
    """The position in the order of receives, from a counter of the cache. In a `hidden` event, this and `received_ms`
    name the receive whose timeout changed."""
    receive_count: int = 0
    is_pop: bool = False
    """received: the receive has deleted the message. given_back: it has, and the message reached nobody."""
    received_ms: int = 0
    """The time of the receive, by the cache's clock, as is `hidden_until_ms`. received_nothing: the last time, by the
    node's clock."""
    hidden_until_ms: int = 0
    to_queue: str = ""
    to_uid: int = 0
    to_generation: int = 0
    to_shard: int = 0
    to_address: str = ""
    count: int = 0
    """received_nothing, revealed: how often. dropped_events: how many. pruned: files. closed: events before."""
    topic: str = ""
    """published: the topic's ARN."""
    publish_id: str = ""
    """The message id that the publisher got."""
    outcome: str = ""
    """A `cqs.model.topic.CopyOutcome`, UNMATCHED or DUPLICATE. If a queue took the copy, `queue` is that one and
    `address` the id that it answered with; otherwise `account` is the topic's, and `address` is `publish_id`. doubtful:
    what a read of the store has `Found` of the message at `at_ms`. queue_doubtful: the same of the queue in this
    generation. moved: ARCHIVED, or "" for any other move."""
    endpoint: str = ""
    reason: str = ""
    """The ARN of a subscribed queue that did not take the copy, and why. A webhook's host and id are always given."""
    oldest_ms: int = 0
    """alive: a message that was reported in this queue before this time, and whose address is older than it too, is no
    longer in the store. It is the time in the lowest address of all shards, or that of the read if that is earlier.
    In a line without a queue, it holds for all queues."""
    runs: str = ""
    """alive: what this server has learned of the runs of all servers (`cqs.telemetry.audit.runs`)."""
    definition: str = ""
    """alive: a `Definition` as JSON."""
    calls: str = ""
    """alive: a list of `CallCounts` as JSON."""
    faults: str = ""
    """alive: the faults that this server has seen since its last such event (`cqs.telemetry.audit.faults`)."""
    consumers: str = ""
    """alive: `ConsumerCalls` as JSON."""
    batch_ids: str = ""
    """alive: the ids of a batch that may have duplicates, separated by spaces."""
    intent: str = ""
    """doubtful: what the `Write` was to do; "" from a server that records none. A write that got its ordinary event in
    time has no such event. Any other has one, and another with its `outcome` if the store was read. A move also has the
    fields `to_*`, and its copy has an intent of its own."""
    missing: str = ""
    """alive: addresses, separated by spaces, that this server found gone from this shard without knowing of their end.
    Another server may have ended them."""
    census: str = ""
    """alive: what the store holds of this shard, as a `cqs.telemetry.audit.census.Census`."""
    counted_ms: int = 0
    """alive, without a queue: all queues have been counted. If a message left a queue's present generation before this
    time, an earlier census shows it gone. Only a later one may show a message that was stored over a minute late, or
    whose queue a node failed to mark as sent to (`cqs.node.census`). Queues that an inventory calls unreadable are left
    out."""
    invocation: int = 0
    attempt: int = 1
    """sent, and doubtful about a send: a hash that is the same in each of an SDK's attempts to send this message
    (`cqs.model.invocation`), and the number of the attempt."""
    is_replay: bool = False
    """deduplicated, received: a retry was answered with what another attempt had stored or taken.
    given_back: a retry has taken over this receive, and the times are the retry's."""
    other_copy: str = ""
    """deleted: no consumer did it. The message was discarded for this copy, which another attempt has stored.
    deduplicated: that copy's event, which names the discarded one."""
    store: str = ""
    """alive: the id of this server's store (`cqs.telemetry.audit.inventory.derive_store_id`)."""
    inventory: str = ""
    """alive: which queues that store has, as a `cqs.telemetry.audit.inventory.Inventory`. One precedes a server's first
    `counted_ms`."""


_SHARED = {field.name for field in msgspec.structs.fields(Head)}
COLUMNS = tuple(field.name for field in msgspec.structs.fields(Line) if field.name not in _SHARED)
"""The fields that are arrays in a line of text."""


def address_text(key: int, tail: int) -> str:
    """Returns the text form, as used in lines, of an address that a store keeps as these two numbers."""
    return text_of(pack(key, tail))
