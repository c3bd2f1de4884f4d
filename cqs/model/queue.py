"""A queue: its name, identity and settings. Immutable; a change creates a new value with the next version.

Two numbers distinguish queues of the same name. `uid` is drawn at creation and is part of every receipt handle, so a
handle of a deleted queue never works on its successor. `generation` counts purges. Together they form `storage_id`,
under which messages are stored and cached. A purge only switches the queue to the next storage id, in one small durable
write; what is stored under the old one is garbage to be removed later. (In Cassandra the new generation also starts
without any tombstones.)

A queue that is split into shards has a layout (`cqs.model.layout`), and one storage id for each shard. Below
`cqs.service`, a `Queue` stands for one shard: it is the same value with another `shard`. Its name and `uid` stay, so
waiting receives, events and metrics see one queue.
"""

from enum import StrEnum
from functools import cached_property, lru_cache
from sys import intern
from urllib.parse import unquote

import msgspec
from msgspec.structs import force_setattr

from cqs.model.flow import Backoff, Flow, PastBackoff
from cqs.model.layout import Layout, derive_uid
from cqs.model.pool import Pool

GENERATION_BITS = 15
EXPIRED_TAG, DEAD_LETTER = "cqs:expired", "dead-letter"
UNTIL_RESUMED = 1 << 52
"""The value of `paused_until_ms` for a pause that lasts until the queue is resumed."""
SHARED_MAX = 256
"""How many recent settings, and sets of tags, are kept to be shared."""
_SHARDS_SHARED_MAX = 4_096


class DedupScope(StrEnum):
    """Names the scope in which a deduplication id must be unique."""

    QUEUE = "queue"
    GROUP = "messageGroup"


class ThroughputLimit(StrEnum):
    """Lists the values of the attribute FifoThroughputLimit."""

    QUEUE = "perQueue"
    GROUP = "perMessageGroupId"


class RedrivePermission(StrEnum):
    """Tells whether all, none or only the listed queues may use a queue for their dead letters."""

    ALLOW_ALL = "allowAll"
    DENY_ALL = "denyAll"
    BY_QUEUE = "byQueue"


class QueueName(msgspec.Struct, frozen=True, order=True, cache_hash=True):
    """Identifies a queue by its account and name."""

    account: str
    name: str


class Redrive(msgspec.Struct, frozen=True):
    """Holds a RedrivePolicy, which names the dead-letter queue for messages that were received `receive_count_max`
    times."""

    target_arn: str
    receive_count_max: int


class RedriveAllow(msgspec.Struct, frozen=True):
    """Holds the RedriveAllowPolicy of a dead-letter queue, which says which queues may use it."""

    permission: RedrivePermission
    source_arns: tuple[str, ...] = ()

    def admits(self, source: QueueName) -> bool:
        if self.permission is RedrivePermission.BY_QUEUE:
            return source in map(name_of_arn, self.source_arns)
        return self.permission is RedrivePermission.ALLOW_ALL


class Settings(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """Holds the attributes that a user can set. Defaults are SQS's. Times in ms, sizes in bytes."""

    is_fifo: bool = False
    delay_ms: int = 0
    message_size_max: int = 1_048_576
    retention_ms: int = 345_600_000
    receive_wait_ms: int = 0
    visibility_ms: int = 30_000
    policy: str = ""
    redrive: Redrive | None = None
    redrive_allow: RedriveAllow | None = None
    kms_key_id: str = ""
    kms_reuse_s: int = 300
    is_sse_managed: bool = True
    is_sse_asked: bool = False
    """Whether a caller has set `is_sse_managed` to true. Its default is SQS's, and asks for nothing."""
    is_content_dedup: bool = False
    dedup_scope: DedupScope = DedupScope.QUEUE
    throughput_limit: ThroughputLimit = ThroughputLimit.QUEUE

    @cached_property
    def asks_for_encryption(self) -> bool:
        return self.is_sse_asked or bool(self.kms_key_id)


class Shard(msgspec.Struct, frozen=True, gc=False, cache_hash=True):
    """A shard is the part of a queue that lives on one cache server. Its messages are stored and cached under
    `storage_id`, which changes with each purge (a new generation)."""

    storage_id: int
    is_fifo: bool = False
    number: int = 0
    """The shard's number within its queue, from 0."""
    term: int = 0
    """A number that changes whenever the shard moves to another cache server, so that old data there is never used. It
    is set only in calls to a server (`cqs.model.sharding.server_list`)."""


class _Derived:
    """Holds what follows from the fields of a `Queue` and is needed for every call. These are not fields, so they are
    neither stored nor compared, and each new value of the queue computes its own."""

    __slots__ = ("_others", "cache_shard", "is_limited", "is_plain", "key", "pool_version", "shard_uid", "storage_id")

    key: QueueName
    storage_id: int
    """The 63-bit id under which this shard's messages are stored and cached."""
    shard_uid: int
    """Identifies the shard across purges."""
    cache_shard: Shard
    is_plain: bool
    """Whether it is a standard queue that is neither a pool nor sharded."""
    is_limited: bool
    """Whether it has a rate or a concurrency."""
    pool_version: int
    """The version of the pool's settings, or 0 if it is no pool."""
    _others: dict[int, Queue] | None
    """The values for its other shards. Only shard 0 keeps them, since a cycle of queues would never be freed."""


class Queue(_Derived, msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Describes a queue, without its messages, to every layer below the API. Equal parts are shared between queues:
    never change `tags`."""

    account: str
    name: str
    region: str
    uid: int
    generation: int = 0
    version: int = 0
    created_ms: int
    modified_ms: int
    purged_ms: int = 0
    settings: Settings = Settings()
    tags: dict[str, str] = {}
    pool: Pool | None = None
    """The pool's settings if the queue is a pool, whose tenants take turns; otherwise None."""
    layout: Layout | None = None
    """Which shards take sends and are read, or None if the queue never had more than one shard."""
    is_single_delivery: bool = False
    """Whether a receive deletes the messages that it returns."""
    paused_until_ms: int = 0
    """Receives get nothing before this time. It is derived from the tag `cqs:paused` and `untagged_until_ms`."""
    untagged_until_ms: int = 0
    """The end of a pause that does not depend on the tag."""
    flow: Flow | None = None
    """The flow controls that its tags have set, or None if it has none."""
    encryption_switched_ms: int = 0
    """When it last began or ceased to ask for encryption, or 0 if it never has since its creation."""
    past_backoffs: tuple[PastBackoff, ...] = ()
    """The back-offs that were replaced while a delay of theirs may still last, oldest first."""
    is_history: bool = False
    """Whether it holds a topic's history. Such a queue is only in the store, and in no registry or cache."""
    shard: int = 0
    """The shard that this value stands for; 0 in the registry and in the store."""

    def __post_init__(self) -> None:
        force_setattr(self, "account", intern(self.account))
        force_setattr(self, "region", intern(self.region))
        force_setattr(self, "settings", _share_settings(self.settings))
        force_setattr(self, "tags", _share_tags(*self.tags.items()))
        shard, flow = _share_shard(self.uid, self.generation, self.settings.is_fifo, self.shard), self.flow
        force_setattr(self, "key", QueueName(self.account, self.name))
        force_setattr(self, "storage_id", shard.storage_id)
        force_setattr(self, "shard_uid", derive_uid(self.uid, self.shard) if self.shard else self.uid)
        force_setattr(self, "cache_shard", shard)
        force_setattr(self, "is_plain", not shard.is_fifo and self.pool is None and self.layout is None)
        force_setattr(self, "is_limited", flow is not None and bool(flow.rate or flow.concurrency))
        force_setattr(self, "pool_version", 0 if self.pool is None else self.pool.version)
        force_setattr(self, "_others", {} if self.layout and not self.shard else None)

    def __copy__(self) -> Queue:
        return self

    @property
    def readable_count(self) -> int:
        return self.layout.readable if self.layout else 1

    @property
    def shard_count(self) -> int:
        """Counts all shards, including those that were emptied and retired."""
        return self.layout.extent if self.layout else 1

    def with_shard(self, number: int) -> Queue:
        """Returns this queue, standing for that shard; it need not be in the layout."""
        if number == self.shard:
            return self
        others = {} if self._others is None else self._others
        return others.get(number) or others.setdefault(number, msgspec.structs.replace(self, shard=number))

    def list_readable(self) -> list[Queue]:
        """Returns the shards that hold the queue's messages, in order."""
        return [self.with_shard(number) for number in range(self.readable_count)]

    def list_shards(self) -> list[Queue]:
        """Returns all its shards in order, also the retired ones."""
        return [self.with_shard(number) for number in range(self.shard_count)]

    def is_paused(self, now_ms: int) -> bool:
        """Returns whether an operator has stopped its deliveries."""
        return now_ms < self.paused_until_ms

    @property
    def resumes_ms(self) -> int | None:
        """Returns the time when its pause ends by itself; None if it has no timed pause."""
        return self.paused_until_ms if 0 < self.paused_until_ms < UNTIL_RESUMED else None

    def find_backoff(self, ended_ms: int) -> Backoff | None:
        """Returns the back-off that follows a lease which ends at this time."""
        for past in self.past_backoffs:
            if ended_ms <= past.until_ms:
                return past.backoff
        return self.flow.backoff if self.flow else None

    @property
    def dead_letters_expired(self) -> bool:
        """Returns whether its expired messages are moved to the dead-letter queue. The tag asks for that, and older
        versions keep it. A back-off implies it: its delays may outlast the retention before a failing message, or the
        FIFO group behind it, has been received often enough."""
        if self.flow and self.flow.backoff and self.settings.redrive and not self.is_own_dead_letter_queue:
            return True
        return self.tags.get(EXPIRED_TAG) == DEAD_LETTER

    @property
    def is_own_dead_letter_queue(self) -> bool:
        redrive = self.settings.redrive
        return redrive is not None and name_of_arn(redrive.target_arn) == self.key

    @property
    def archive_key(self) -> QueueName | None:
        """The name of the queue that keeps its deleted messages, if it has one."""
        return QueueName(self.account, self.flow.archive) if self.flow and self.flow.archive else None

    @property
    def arn(self) -> str:
        return f"arn:aws:sqs:{self.region}:{self.account}:{self.name}"


@lru_cache(SHARED_MAX)
def _share_settings(settings: Settings) -> Settings:
    return settings


@lru_cache(SHARED_MAX)
def _share_tags(*items: tuple[str, str]) -> dict[str, str]:
    return dict(items)


@lru_cache(_SHARDS_SHARED_MAX)
def _share_shard(uid: int, generation: int, is_fifo: bool, number: int) -> Shard:
    """A call looks its shard up in many dictionaries, which find the same object without comparing it."""
    return Shard(derive_storage_id(uid, generation, number), is_fifo, number)


def derive_storage_id(queue_uid: int, generation: int, shard: int = 0) -> int:
    """Returns the id under which a shard's messages are stored. Stored data bears it, so it must never change."""
    return (derive_uid(queue_uid, shard) if shard else queue_uid) << GENERATION_BITS | generation


def trim_url(url: str) -> str:
    """Returns a queue's URL without what a server ignores after the name: a slash, a query and a fragment."""
    return url.partition("#")[0].partition("?")[0].removesuffix("/")


def name_of_url(url: str) -> str:
    """Returns the name in a queue's URL, as a server reads it. A name is returned unchanged."""
    return unquote(trim_url(url).rpartition("/")[2])


def is_fifo_url(url: str) -> bool:
    """Returns whether a URL or name is that of a FIFO queue."""
    return name_of_url(url).endswith(".fifo")


def name_of_arn(arn: str) -> QueueName | None:
    """Returns the queue that an ARN `arn:aws:sqs:<region>:<account>:<name>` names; None if it is not a queue ARN."""
    parts = arn.split(":", 6)
    if len(parts) != 6 or parts[0] != "arn" or parts[2] != "sqs" or not parts[4] or not parts[5]:
        return None
    return QueueName(parts[4], parts[5])
