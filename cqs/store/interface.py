"""The contract of the durable store: messages (add and remove only), FIFO claims, leases, and the catalogue.

A message is stored under its address, a time-ordered number that is also its id. A claim reserves a deduplication id
for one message during the deduplication window. A lease records a receive. The catalogue holds the definitions of
queues. A storage id names one shard of a queue between two purges. A store may spread that shard over several
partitions.

Every backend passes the suite in `tests/contract/store`. The effects of calls that returned survive `kill -9` at
any instant. Every call raises `StoreUnavailable` when nothing was done, or `OutcomeUnknown` when a write may or may not
have happened; never a driver's error. All writes are idempotent by address, so a retry is always safe.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Sequence
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

import msgspec

from cqs.errors import CqsError, StoreUnavailable
from cqs.model import ids
from cqs.model.identity import Identities
from cqs.model.message import Message
from cqs.model.message_filter import Filter
from cqs.model.queue import Queue, QueueName
from cqs.model.topic import Topic, TopicName
from cqs.store.damage import Damage
from cqs.store.identity import Record
from cqs.store.repair_status import RepairStatus

if TYPE_CHECKING:  # The process that writes to SQLite starts sooner without asyncio.
    from cqs.store.recent_sends import RecentSends


class Unreadable(StoreUnavailable):
    """Raised when the record asked for is damaged, or of another version: it stays so until an operator acts."""


class TargetGone(CqsError):
    """Raised when the queue that messages were moved to was purged or deleted meanwhile. What is in its source stays
    there."""

    def __init__(self, queue: str) -> None:
        super().__init__(f"{queue} was purged or deleted while messages were moved to it.")


def check_target(present: Queue | None, target: Queue) -> None:
    """Raises TargetGone unless the queue that has the target's name now is the target, in the same generation."""
    if present is None or (present.uid, present.generation) != (target.uid, target.generation):
        raise TargetGone(target.name)


class Lease(msgspec.Struct, frozen=True, gc=False):
    """A lease is a receive, stored so that its visibility timeout and count survive the loss of the cache."""

    address: int
    hidden_until_ms: int
    receive_count: int
    first_receive_ms: int
    receive_number: int
    handed_us: int = 0
    """When the store was given this lease; used by the store only, and not returned by reads. Of leases with the same
    number the latest counts, however late it is written."""


class Stored(msgspec.Struct, frozen=True, gc=False):
    """Describes a message as `scan` returns it: without its body. `lease` is its last one, even if expired."""

    address: int
    sent_ms: int
    visible_ms: int
    group: str | None
    sequence: int
    lease: Lease | None

    @classmethod
    def from_message(cls, message: Message, lease: Lease | None = None) -> Stored:
        return cls(message.address, message.sent_ms, message.visible_ms, message.group, message.sequence, lease)


class Wanted(msgspec.Struct, frozen=True):
    """Holds a send's request to be the first with its deduplication id. `scope` is "" or, per group, the group id."""

    scope: str
    dedup_id: str
    address: int


class Claim(msgspec.Struct, frozen=True):
    """Holds the answer of the deduplication window. `is_new`: the request was granted and `sequence` is the message's
    own; otherwise address and sequence are those of the message sent first."""

    address: int
    sequence: int
    is_new: bool


class Move(msgspec.Struct, frozen=True):
    """Describes the move of one message: `old_address` leaves its queue, and `message` arrives in the other one."""

    old_address: int
    message: Message


class MessageStore(Protocol):
    """Stores messages durably, with their leases and deduplication claims. A delete wins over an append of the same
    address, whatever their order.

    The calls that end in `_all` serve several queues, which succeed or fail together. That needs a local store, which
    serves one node. Any other takes exactly one part, and raises ValueError for more."""

    async def append(self, queue: Queue, messages: Sequence[Message]) -> None:
        """Stores the messages, and confirms their claims in the same commit. They are durable when it returns."""

    async def claim(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int) -> list[Claim]:
        """Grants one address and sequence per (scope, deduplication id) for `window_ms` from the first send. Sequences
        grow in the order of the claims, within the queue and across restarts; a claim with dedup_id "" only requests a
        sequence. Waits for a claim whose append is under way elsewhere: if confirmed it is the answer, if released it
        is taken over. Repeats within one call get the answer of the first, without waiting. In a
        store that several nodes share, the time in a sequence is never before that in its message's address."""

    async def confirm(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Confirms new claims as `append` would, without storing messages: those of a topic. Durable when it
        returns."""

    async def release(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Gives up new claims whose append failed. Unknown or confirmed ones are left alone."""

    async def delete(self, queue: Queue, addresses: Sequence[int]) -> None:
        """Deletes the messages, and returns once that is durable. Unknown addresses are ignored."""

    async def append_all(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> None:
        """Stores messages of several queues in one commit, as `append` does. The queues are all standard or all
        FIFO."""

    async def claim_all(self, parts: Sequence[tuple[Queue, Sequence[Wanted]]], window_ms: int) -> list[list[Claim]]:
        """Claims deduplication ids in several queues, as `claim` does in one. It holds no id while it waits for
        another, so parts may repeat a queue and its ids."""

    async def delete_all(self, parts: Sequence[tuple[Queue, Sequence[int]]]) -> None:
        """Deletes messages of several queues in one commit, as `delete` does."""

    async def move(self, source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        """Moves messages to another queue. Writes to the target first, then deletes from the source; both in one commit
        where the store can. Where the store can tell, a message whose old address is gone already is not moved, so that
        a delete wins over a move. Returns the messages that are now in the target: only those may be put into its
        cache. Raises TargetGone if the target has been purged or deleted since it was looked up."""

    async def read(self, queue: Queue, addresses: Sequence[int]) -> list[Message]:
        """Returns the messages that exist, in the requested order; damaged ones (checksum) are left out, logged and
        recorded in `damage`. Each may have 1 MiB, so callers ask for READ_AT_ONCE at most, or for a few times as many
        after those were small."""

    async def describe(self, queue: Queue, addresses: Sequence[int]) -> list[Stored]:
        """Returns the messages that exist, in the requested order, without contents and leases."""

    async def filter_stored(self, queue: Queue, addresses: Sequence[int]) -> set[int]:
        """Returns the addresses whose messages exist, found without reading their contents."""

    def scan(
        self, queue: Queue, start: int = 0, end: int = ids.END, *, has_leases: bool = True
    ) -> AsyncGenerator[list[Stored]]:
        """Yields the messages with start ≤ address < end, in pages and in address order. It reads only a bounded number
        ahead, so the caller may stop at any page. Unless `has_leases`, leases may be left out. A store may
        pass over expired messages, and those that were replicated late."""

    def scan_oldest(self, starts: Sequence[tuple[Queue, int]]) -> AsyncIterator[tuple[int, int]]:
        """Yields the uid and the lowest address of each of the queues that holds messages, in any shard, expired or
        not. Each queue comes with an address below which the caller knows of no message. A store that several nodes
        share also finds those below it that were stored more than LATE_MS_MAX after the time in their address."""

    async def lease(self, queue: Queue, leases: Sequence[Lease]) -> None:
        """Stores leases; durable when it returns (callers of standard receives do not wait). A later receive number
        replaces an earlier one; a lease of a deleted message does no harm."""

    def lease_soon(self, queue: Queue, leases: Sequence[Lease]) -> None:
        """Stores leases in the background: they are durable after LEASE_SOON_MS and one commit. Never raises and never
        blocks; failures are counted and logged, and at worst cause a duplicate after a crash. Belongs to the event
        loop's thread."""

    async def leases(self, queue: Queue, addresses: Sequence[int]) -> list[Lease | None]:
        """Returns the last lease of each message, even if expired; None if never received, or deleted. Includes all
        leases for which `lease` has returned; those passed to `lease_soon` may be missing."""

    @property
    def damage(self) -> Damage:
        """The record of the damaged messages that reads have met."""

    @property
    def partition_count(self) -> int:
        """The number of partitions over which a shard's messages are spread: 100 by default in Cassandra, otherwise
        1."""

    @property
    def reads_confirm(self) -> bool:
        """Whether a message found by `read` is as durable as one for which `append` has returned. False where appends
        must reach every data centre, since reads ask only this one."""

    @property
    def recent_sends(self) -> RecentSends | None:
        """The log of the calls that stored recent messages. A store that several nodes write has none."""


LEASE_SOON_MS = 15
"""How long `lease_soon` may buffer a lease before writing it."""
LATE_MS_MAX = 30_000
"""A message is late if it is stored more than this long after the time in its address."""
READ_AT_ONCE = 16
ADDRESS_TAKEN = "is in use by another message"
"""What SQLite's OutcomeUnknown says of an appended message whose key another row has. It stores the other messages."""


class MoveStatus(StrEnum):
    """Names the states of a move task, as SQS reports them."""

    RUNNING = "RUNNING"
    COMPLETED = "COMPLETED"
    CANCELLING = "CANCELLING"
    CANCELLED = "CANCELLED"
    FAILED = "FAILED"


class MoveScope(msgspec.Struct, frozen=True):
    """Limits a move task to the messages that match a filter, and whose addresses are below `end_id`."""

    filter: Filter
    end_id: str
    count: int | None
    """How many matched when the task began; None if there were too many messages to count."""
    count_max: int | None = None
    """The most messages to move."""
    is_expiry_removed: bool = False
    """Whether a job that goes to a pool loses an expiry that has passed, so that it runs."""
    cutoff: str = ""
    """The text of a `Cutoff`, which is more exact than `end_id`."""
    subscription_arns: tuple[str, ...] = ()
    """The subscriptions to which the task returns their undelivered copies."""
    is_of_subscription: bool = False
    """Whether the task moves only the copies of its one subscription."""


class ReplayScope(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Makes a move task a replay: it copies the messages of a range of time from a topic's history to a subscription.
    Without `until_ms` and `cutoff`, it goes on until the subscription has caught up."""

    subscription_arn: str
    since_ms: int
    until_ms: int | None = None
    """The first time that is not replayed."""
    cutoff: str = ""
    """The text of a `Cutoff`, if the range ends at the task's start."""
    replay_id: str = ""
    """`Replay.id`, if a ReplayPolicy has asked for the task."""
    count: int | None = None
    """How many messages the range had when the task began, filtered or not; None if there were too many to count."""
    start_id: str = ""
    """The address from which the search goes on; "" until the task has begun."""
    last_sequence: int = 0
    last_id: str = ""
    """This and `last_sequence` are the place of the last message that was handled."""


class MoveTask(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the request and the progress of a StartMessageMoveTask. If `target_arn` is "", each message returns to its
    own source."""

    handle: str
    source: QueueName
    source_arn: str
    source_uid: int = 0
    """The uid of the source queue, which tells it from a later queue of the same name. 0 matches any queue."""
    target_arn: str = ""
    allowed_arns: frozenset[str] | None = None
    """The only queues that the task may send to, if a restricted user started it."""
    rate_max: int = 0
    """Messages per second; 0 = as fast as possible."""
    status: MoveStatus = MoveStatus.RUNNING
    moved: int = 0
    to_move: int = 0
    """How many messages the task moves if it has no scope, or if a version that does not know scopes runs it."""
    scope: MoveScope | None = None
    expiries_removed: int = 0
    stayed: int = 0
    """How many chosen messages could not be moved. It is set when the task ends, like `skipped`."""
    skipped: int = 0
    """How many messages the task has examined that were not chosen."""
    failure: str = ""
    started_ms: int
    owner: str = ""
    """The account that sees the task, if the source is one of the server's own queues."""
    replay: ReplayScope | None = None
    """What a replay copies. Its `source_arn` is the subscription's, and `skipped` counts what the filter left out."""

    @property
    def account(self) -> str:
        return self.owner or self.source.account

    @property
    def total(self) -> int | None:
        """How many messages the task expects to move, if that is known."""
        if self.replay:
            return self.replay.count
        return self.to_move if self.scope is None else self.scope.count


class Catalog(Protocol):
    """Stores queues, move tasks, checkpoints and the cluster's secret. They are few and small, so conditional writes
    are fine here."""

    async def secret(self) -> bytes:
        """Returns 32 random bytes, generated once for the whole cluster: the key of receipt handles."""

    async def queues(self) -> list[Queue]:
        """Returns all queues, except those whose definitions can't be read."""

    async def list_names(self) -> list[QueueName]:
        """Returns the names of all queues, also those whose definitions can't be read."""

    async def find(self, key: QueueName) -> Queue | None:
        """Returns the current state of one queue."""

    async def create(self, queue: Queue) -> Queue:
        """Creates the queue, unless one with that name exists: then returns that one and changes nothing."""

    async def save(self, queue: Queue) -> bool:
        """Replaces the queue with this name and uid and the preceding version; False when there is no such queue any
        more."""

    async def drop(self, queue: Queue, now_ms: int) -> bool:
        """Deletes the queue with this uid and everything in it, and records when; False when it is gone already."""

    async def dropped_ms(self, key: QueueName) -> int:
        """Returns when a queue with this name was last deleted; 0 if never, or more than an hour ago."""

    async def move_tasks(self) -> list[MoveTask]:
        """Returns all tasks, newest first, including finished ones (at most MOVE_TASKS_KEPT per source). Those of a
        deleted queue may stay for a while."""

    async def save_move_task(self, task: MoveTask) -> None:
        """Adds or replaces the task with this handle."""

    async def read_checkpoint(self, name: str) -> str:
        """Returns a short text that records the progress of long work, such as an import; "" if there is none."""

    async def replace_checkpoint(self, name: str, old: str, new: str) -> bool:
        """Creates (`old` is ""), changes or deletes (`new` is "") a checkpoint. Returns False if its text is not `old`.
        `old` and `new` must differ."""


MOVE_TASKS_KEPT = 10
REPLAY_KEPT_MS = 14 * 86_400_000
"""For how long after its start a replay that has ended is listed."""
DROPPED_KEPT_MS = 3_600_000


class TopicCatalog(Protocol):
    """Stores topics with their subscriptions durably. Raises UnsupportedOperation where the schema has no table for
    them."""

    async def list_topics(self) -> list[Topic]:
        """Returns the topics of all accounts, in no order."""

    async def read_topic(self, key: TopicName) -> Topic | None:
        """Returns the topic with its subscriptions as of one moment, or None if there is no such topic."""

    async def read_topic_version(self, key: TopicName) -> int:
        """Returns the topic's version by one small read, or 0 if there is no such topic."""

    async def replace_topic(self, old: Topic | None, new: Topic | None) -> bool:
        """Creates (`old` is None), changes or deletes (`new` is None) a topic, all or nothing. False if the store does
        not have `old`'s version. Writes only the subscriptions that differ."""

    async def keep_signing_key(self, offered: str) -> str:
        """Returns the cluster's key for signing notifications: the first that was ever offered. "" only reads it, and
        is returned if there is none."""

    async def replace_signing_key(self, old: str, new: str) -> bool:
        """Replaces the key for signing notifications. Returns False if the stored one is not `old`. Neither is ""."""


class BackupContents(msgspec.Struct, frozen=True, kw_only=True):
    """Describes what a backup was found to hold. `damaged` counts the messages and queues that can't be read."""

    queues: int
    messages: int
    damaged: int
    identities: Identities
    fault: str = ""
    """What was wrong with the file that it was copied from. More may be missing or changed then than `damaged` says."""
    is_unsealed: bool = False
    """The file that was restored has no checksum of the whole."""
    damaged_identities: int = 0
    """The records of users and keys that can't be read."""
    replaced: Identities | None = None
    """The users and keys of the earlier backup that this one replaces."""


MessageCheck = Callable[[Identities], Callable[[int, Message], bool]]
"""Takes the keys in a backup, and returns a function that tells whether a message of a storage id can be decrypted."""


class Backups(Protocol):
    """Writes and restores copies of a whole store, each in one file. Calls block, and raise CqsError or OSError.
    `check` is called before anything is replaced, and raises to prevent that."""

    def write(self, file: Path, check: Callable[[BackupContents], None], messages: MessageCheck) -> BackupContents:
        """Replaces the file, atomically, by a verified copy of one moment. A server may be using the store."""

    def restore(
        self,
        file: Path,
        check: Callable[[BackupContents], None],
        messages: MessageCheck,
        revise: Callable[[Identities], Sequence[Record]],
        *,
        may_replace: bool,
    ) -> tuple[BackupContents, Path | None]:
        """Verifies the file and makes it the store, atomically. Also returns where the data is that it replaced.
        Refuses a store that is in use, and unless `may_replace` one that exists. `revise` returns records that are
        stored in place of the backup's."""

    def read_last_ms(self) -> int:
        """Returns when the last complete backup began; 0 if there is none. Quick, and never raises."""


class ClockState(NamedTuple):
    """Holds a standalone node's time, how far that may be ahead, and the time right after its last jump ahead."""

    now_ms: int
    ahead_ms: int = 0
    jumped_ms: int = 0


class Store(MessageStore, Catalog, TopicCatalog, Protocol):
    """Combines messages, the catalogue and topics into the one store that a server opens and closes."""

    async def open(self) -> None:
        """Prepares to serve. Raises StoreUnavailable with the reason and the remedy."""

    async def close(self) -> None:
        """Completes accepted work. Idempotent."""

    async def read_clock(self) -> ClockState:
        """Returns the clock's state as a node that had the store to itself last saved it. `now_ms` is 0 if nothing is
        known."""

    async def save_clock(self, state: ClockState) -> None:
        """Stores the clock's state for the next run's `read_clock`."""

    async def list_nonempty(self) -> Collection[int] | None:
        """Returns the storage ids that may have messages, or None if the store can't tell cheaply. It serves the start
        of a node that has the store to itself."""

    async def highest_address(self) -> int:
        """Returns an address that no stored message exceeds, and that new ones must exceed; 0 if there is none."""


class StoreHost(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a host of a Cassandra cluster, as this node's driver knows it."""

    address: str
    datacenter: str = ""
    rack: str = ""
    version: str = ""
    """The Cassandra release the host runs."""
    is_up: bool | None = None
    """Whether the host can be reached; None = this node talks only to other hosts and has no information about it
    yet."""
    refusal: str = ""
    """Why the last attempt to connect failed, if a password or a certificate is the reason."""


class StoreFile(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a file of an embedded store."""

    path: str
    size_bytes: int


class PairServer(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a server that takes part in an election (`cqs.store.election`)."""

    name: str
    url: str = ""
    version: str = ""
    features: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    """URLs at which the other servers may reach it."""
    peer_key: bytes = b""
    """The secret that lets another server forward calls to this one. It is random for each process, and empty if the
    server takes no forwarded calls."""
    key_sample: bytes = b""
    """An empty text, encrypted with the server's master key, so that others can check theirs. It is empty if the server
    was given no key."""
    settings: dict[str, str] = {}
    """The settings that should be the same on all servers, as values or digests."""
    trouble: str = ""
    """What it knows to be wrong with itself, as a sentence."""
    is_fit: bool = True
    """It could take over; if it is active, it can serve."""
    rehearsed_ms: int = 0
    """When the server last began to rehearse a takeover."""
    is_idle: bool = False
    """It is active but gets no calls, and would hand over to a server that is wanted."""
    is_wanted: bool = False
    """It gets calls, and can't reach the active server, which is idle."""
    is_active: bool = False
    is_me: bool = False


class ChangeTable(Protocol):
    """Stores the change log of all servers, as lines of JSON."""

    async def add(self, lines: Sequence[tuple[int, str]]) -> None:
        """Adds lines to the log, each with its time (ms). Leaves out those that it has; the oldest make room."""

    def scan(self) -> AsyncIterator[list[str]]:
        """Yields the lines in pages, the newest first."""


class StoreReport(msgspec.Struct, frozen=True, kw_only=True):
    """Describes where a store's data is: its hosts, files or servers. If all are empty, it is in this process's
    memory."""

    hosts: tuple[StoreHost, ...] = ()
    files: tuple[StoreFile, ...] = ()
    servers: tuple[PairServer, ...] = ()
    is_unreplicated: bool = False
    """A failover of the database could lose acknowledged writes."""
    repair: RepairStatus | None = None
    """The status of the last repair of the replicas; None if this kind of store is not repaired."""

    @property
    def lost(self) -> list[StoreHost]:
        """Hosts that can't be reached."""
        return [host for host in self.hosts if host.is_up is False]


Key = tuple[int, str, str]
"""Identifies a deduplication window by storage id, scope and deduplication id. A purge changes the storage id, and so
ends all windows, as in SQS."""


class Held(msgspec.Struct, frozen=True, gc=False):
    """Describes a deduplication window: the message of the first send, and when repeats stop counting as duplicates."""

    address: int
    sequence: int
    expires_ms: int


class Expired(NamedTuple):
    """Lists expired deduplication windows by the addresses of their messages. `sequences` has, by uid, the last
    sequence number of each of their queues that still exists. The store must remember these numbers."""

    addresses: list[int]
    sequences: dict[int, int]
