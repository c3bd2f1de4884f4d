"""Defines the `Engine`, which holds a node's components and is passed to every operation of the service.
`cqs.server.runtime.wiring` builds it."""

import random
from collections.abc import Callable
from dataclasses import dataclass, field

from cqs.auth.accounts import Accounts
from cqs.auth.key_ring import KeyRing
from cqs.cache.interface import QueueCache
from cqs.cache.long_poll import Waiters
from cqs.cache.wakeups import LocalWakeups, Wakeups
from cqs.cluster.cluster import Cluster, build_standalone
from cqs.cluster.exclusion import fence_private
from cqs.cluster.inquiries import Inquiries
from cqs.cluster.worker_rpc import SingleWorker, WorkerRpc
from cqs.coherence.build import Coherence
from cqs.coherence.registry import Registry
from cqs.coherence.shared import Shared
from cqs.model import limits
from cqs.model.identity import Mode
from cqs.model.ids import Addresses
from cqs.model.receipt import Receipts
from cqs.model.sharding.meter import LoadMeter
from cqs.model.sharding.policy import Periods
from cqs.service.length.tally import Tally, keep_tallies
from cqs.service.moves.table import MoveTable
from cqs.service.pools.rules import read_sequence
from cqs.service.topics.registry import TopicRegistry, VersionCheck
from cqs.service.topics.signing import SigningKeys
from cqs.store.interface import Store
from cqs.store.scans import StoreScans
from cqs.telemetry.audit.intent import IntentLog
from cqs.telemetry.changes.log import ChangeLog
from cqs.telemetry.event_listener import ConsumerListener, EventListener
from cqs.telemetry.metrics.node import NodeMetrics
from cqs.util.allowed_hosts import AllowedHosts
from cqs.util.clock import Clock
from cqs.util.tasks import Background


@dataclass(frozen=True, slots=True)
class Tuning:
    """Holds the service settings that do not belong to a queue."""

    mode: Mode = Mode.OPEN
    """What the server checks, which decides into which queues a replay may deliver."""
    region: str = "us-east-1"
    is_region_fixed: bool = True
    """Whether all queues are in `region`. If not, a new queue gets its client's region, and an ARN finds a queue by
    account and name alone."""
    is_purge_wait_on: bool = True
    """Whether a second PurgeQueue within 60 s is refused, as on AWS."""
    is_recreate_wait_on: bool = False
    """Whether creating a queue within 60 s of deleting one of the same name is refused, as on AWS. It is off by
    default, because tests do that."""
    is_lenient_attributes: bool = False
    """Whether CreateQueue ignores unknown attributes, as ElasticMQ and goaws do."""
    is_auto_create_on: bool = False
    """Whether the API creates a missing queue at its first use."""
    in_flight_max: int = limits.IN_FLIGHT_MAX
    window_size: int = limits.FIFO_LOOKAHEAD
    """How many ready messages of a shard the cache holds."""
    is_leases_on: bool = True
    """Whether standard receives store their leases (until when each message is hidden), without waiting for the write.
    FIFO receives always do, and wait."""
    is_strict: bool = False
    """Whether tags and message attributes whose names begin with `cqs` mean nothing, as on AWS."""
    is_encryption_feigned: bool = True
    """Whether a queue's attributes of encryption are only stored and reported, as tests of programs for AWS expect."""
    is_all_encrypted: bool = False
    """Whether the messages of all queues are encrypted, whatever their attributes say."""
    is_in_memory: bool = False
    """Whether the store ends with the process."""
    is_retry_dedup_on: bool = True
    """Whether a call that an SDK repeats takes effect once (`cqs.model.invocation`)."""
    is_local: bool = False
    """Whether only this node uses the store, and the cache is in this process."""
    scaling: Periods = field(default_factory=Periods)
    webhook_hosts: AllowedHosts = field(default_factory=AllowedHosts)
    certificate_base_url: str = ""
    """What SigningCertURL begins with. If it is empty, the server's URL is used."""


@dataclass(frozen=True, slots=True)
class Engine:
    """Holds the components that every operation works with, such as the store, the cache and the registry of queues.
    All of them belong to one event loop."""

    clock: Clock
    rng: random.Random
    addresses: Addresses
    cache: QueueCache
    store: Store
    registry: Registry
    waiters: Waiters
    receipts: Receipts
    listener: EventListener
    tuning: Tuning = Tuning()
    wakeups: Wakeups = field(default_factory=LocalWakeups)
    cluster: Cluster = field(default_factory=build_standalone)
    scans: StoreScans = field(default_factory=StoreScans)
    workers: WorkerRpc = field(default_factory=SingleWorker)
    """The other worker processes of this server."""
    background: Background = field(default_factory=Background)
    change_log: ChangeLog = field(default_factory=ChangeLog)
    accounts: Accounts | None = None
    """Manages users and keys. If it is None, they can't be managed through the API."""
    key_ring: KeyRing = field(default_factory=KeyRing)
    metrics: NodeMetrics = field(default_factory=NodeMetrics)
    """The node's metrics. Their listener receives events only if it is, or is part of, `listener`."""
    raw_store: Store | None = None
    """The store below the encryption of `cqs.coherence.sealing`, or None if that is `store` itself."""
    on_batch: Callable[[str, int, str], None] | None = None
    """Reports each SendMessageBatch to the journal. It gets the first message's id, the number of messages, and all
    ids, separated by spaces, if the batch may have duplicates."""
    consumers: ConsumerListener | None = None
    """Counts the calls of consumers for the journal, if that records them."""
    intent_log: IntentLog | None = None
    """Keeps an intent for each write that adds or ends messages. It is the journal, if there is one."""
    consumer_inquiries: Inquiries = field(init=False)
    """Asks the other nodes for their consumers."""
    meter: LoadMeter = field(init=False)
    tallies: Callable[[int], Tally] = field(init=False)
    moves: MoveTable = field(init=False, default_factory=MoveTable)
    topics: TopicRegistry = field(init=False)
    signing_keys: SigningKeys = field(init=False)
    coherence: Coherence = field(init=False)
    """Keeps the cache consistent with the store. It is built from the fields above, and a copy made by
    `dataclasses.replace` gets a new one."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "cache", fence_private(self.cache, self.cluster.membership.exclusion))
        object.__setattr__(self, "consumer_inquiries", Inquiries(self.cluster, self.background, "consumers"))
        shared = Shared(
            clock=self.clock,
            rng=self.rng,
            addresses=self.addresses,
            store=self.store,
            scans=self.scans,
            cache=self.cache,
            cluster=self.cluster,
            registry=self.registry,
            waiters=self.waiters,
            wakeups=self.wakeups,
            listener=self.listener,
            metrics=self.metrics,
            background=self.background,
            is_leases_on=self.tuning.is_leases_on,
        )
        coherence = Coherence(
            shared,
            raw_store=self.raw_store or self.store,
            intent_log=self.intent_log,
            on_queue_gone=lambda: self.moves.forget_orphans(self.registry, self.clock.now_ms()),
            read_pool_sequence=read_sequence,
            receipts=self.receipts,
            in_flight_max=self.tuning.in_flight_max,
            is_strict=self.tuning.is_strict,
            is_local=self.tuning.is_local,
            is_retry_dedup_on=self.tuning.is_retry_dedup_on,
            window_size=self.tuning.window_size,
        )
        object.__setattr__(self, "coherence", coherence)
        object.__setattr__(self, "meter", LoadMeter(self.clock))
        object.__setattr__(self, "tallies", keep_tallies())
        versions = None if self.cluster.is_standalone else VersionCheck(self.store)
        object.__setattr__(self, "topics", TopicRegistry(self.store, self.rng, versions))
        object.__setattr__(self, "signing_keys", SigningKeys(self.store, self.key_ring))
