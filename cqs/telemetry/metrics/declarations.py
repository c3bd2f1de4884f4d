"""Every metric, declared once: `/metrics`, docs/reference/metrics.md, the dashboard and the alerts use only these
names.

Names follow Prometheus: prefix `cqs_`, base units, `_total` for counters. The help includes CloudWatch's name where
there is one. A metric with the labels `account` and `queue` has a series for each of a limited number of queues and
one, `_other`, for all others (`cqs.telemetry.metrics.queues`); likewise with `topic`.
"""

from enum import StrEnum

import msgspec

QUEUE_LABELS = ("account", "queue")
TENANT_LABELS = (*QUEUE_LABELS, "tenant")
TOPIC_LABELS = ("account", "topic")


class Kind(StrEnum):
    COUNTER = "counter"
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


class Scope(StrEnum):
    """What a metric covers."""

    NODE = "node"
    """The metric describes this process. Sum it over the nodes."""
    SHARED = "shared"
    """The metric describes state that all nodes share. Only one node exports it, so that sums over nodes are right. For
    the metrics of queues, that is one node in each data centre."""


class Metric(msgspec.Struct, frozen=True, kw_only=True):
    """One metric. `name` is the name in a scrape, including `_total`; `word` is CloudWatch's name, "" = none; `bounds`
    are the upper bounds of a histogram's buckets in the base unit."""

    name: str
    kind: Kind
    help: str
    labels: tuple[str, ...] = ()
    word: str = ""
    scope: Scope = Scope.NODE
    bounds: tuple[float, ...] = ()

    @property
    def documentation(self) -> str:
        return f"{self.help} CloudWatch: {self.word}." if self.word else self.help


ALL: list[Metric] = []
"""All metrics, in the order of declaration."""


def _declare(name: str, kind: Kind, help_text: str, *, labels: tuple[str, ...] = (), word: str = "",
             scope: Scope = Scope.NODE, bounds: tuple[float, ...] = ()) -> Metric:  # fmt: skip
    metric = Metric(name=name, kind=kind, help=help_text, labels=labels, word=word, scope=scope, bounds=bounds)
    ALL.append(metric)
    return metric


def _of_queue(name: str, help_text: str, word: str = "") -> Metric:
    return _declare(f"cqs_{name}_total", Kind.COUNTER, help_text, labels=QUEUE_LABELS, word=word)


def _of_topic(name: str, help_text: str, *labels: str, word: str = "") -> Metric:
    return _declare(f"cqs_topic_{name}_total", Kind.COUNTER, help_text, labels=(*TOPIC_LABELS, *labels), word=word)


def _depth(name: str, help_text: str, word: str = "", *, labels: tuple[str, ...] = QUEUE_LABELS) -> Metric:
    return _declare(f"cqs_{name}", Kind.GAUGE, help_text, labels=labels, word=word, scope=Scope.SHARED)


def _seconds(name: str, help_text: str, *labels: str, bounds: tuple[float, ...]) -> Metric:
    return _declare(f"cqs_{name}_seconds", Kind.HISTOGRAM, help_text, labels=labels, bounds=bounds)


QUEUE_COUNTERS: dict[str, Metric] = {
    "sent": _of_queue("messages_sent", "Messages sent.", "NumberOfMessagesSent"),
    "received": _of_queue(
        "messages_received",
        "Messages delivered to receivers. Each delivery of a message counts.",
        "NumberOfMessagesReceived",
    ),
    "redelivered": _of_queue("messages_redelivered", "Deliveries of messages that this queue had delivered before."),
    "deleted": _of_queue("messages_deleted", "Messages deleted by receivers.", "NumberOfMessagesDeleted"),
    "empty_receives": _of_queue(
        "empty_receives", "Receives that returned no message, including long polls.", "NumberOfEmptyReceives"
    ),
    "deduplicated": _of_queue(
        "messages_deduplicated",
        "Sends that repeated an earlier deduplication id (only FIFO queues).",
        "NumberOfDeduplicatedSentMessages",
    ),
    "refused": _of_queue(
        "messages_refused", "Messages refused because the queue had reached its `cqs:max-messages` limit."
    ),
    "from_store": _of_queue(
        "messages_from_store", "Messages received from the store because the cache was unavailable."
    ),
    "bodies_from_store": _of_queue(
        "bodies_from_store", "Messages received from the cache whose body had to be read from the store."
    ),
    "given_back": _of_queue(
        "messages_given_back",
        "Messages made visible again because the receiver had disconnected. Their receive count does not rise.",
    ),
    "hidden": _of_queue("visibility_changes", "Visibility timeouts changed by receivers."),
    "revealed": _of_queue(
        "messages_revealed", "Messages that became visible because a visibility timeout or a delay ended."
    ),
    "expired": _of_queue("messages_expired", "Messages deleted at the end of their retention period."),
    "dead_lettered": _of_queue("messages_dead_lettered", "Messages moved from this queue to its dead-letter queue."),
    "redriven": _of_queue("messages_redriven", "Messages moved from this queue by message move tasks."),
    "arrived": _of_queue("messages_arrived", "Messages that were moved to this queue rather than sent to it."),
    "purges": _of_queue("purges", "Purges of the queue."),
}
"""The counters of a queue, by the field of `QueueStats` that feeds them."""

TOPIC_COUNTERS: dict[str, Metric] = {
    "published": _of_topic(
        "messages_published", "Messages published, not counting duplicates.", word="NumberOfMessagesPublished"
    ),
    "deduplicated": _of_topic("messages_deduplicated", "Publishes that repeated an earlier deduplication id."),
    "unmatched": _of_topic("messages_unmatched", "Published messages that matched no subscription."),
}
"""The counters of a topic, by the field of `TopicStats` that feeds them."""
TOPIC_COPIES = _of_topic(
    "copies",
    "Copies of published messages for matching subscriptions. The outcome is `delivered` or, for a refused copy, "
    "`dead_lettered`, `kept` or `dropped`. A webhook's copy counts once as `queued`, then as `retried` for each "
    "retry, and once more with its final outcome.",
    "outcome",
)
TOPIC_KEPT = _declare(
    "cqs_topic_kept_copies",
    Kind.GAUGE,
    "Refused copies that are kept until they are sent to their subscription again (only topics that have some).",
    labels=TOPIC_LABELS,
    scope=Scope.SHARED,
)
TOPIC_HISTORY = (
    _depth("topic_history_messages", "Messages in the topic's history, counted once a minute.", labels=TOPIC_LABELS),
    _depth("topic_history_bytes", "Size of the messages in the topic's history.", labels=TOPIC_LABELS),
)

MESSAGE_SIZE = _declare(
    "cqs_message_size_bytes", Kind.HISTOGRAM, "Size of sent messages, including attributes.", labels=QUEUE_LABELS,
    word="SentMessageSize", bounds=tuple(float(1 << bits) for bits in range(10, 21, 2)),
)  # fmt: skip
MESSAGE_TIME_BOUNDS = (0.01, 0.05, 0.25, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0, 3_600.0, 14_400.0, 86_400.0)
MESSAGE_WAIT = _seconds(
    "message_wait",
    "Time from a message's send to its first receive, not counting a delivery delay. In a dead-letter queue, the "
    "time counts from the message's arrival.",
    *QUEUE_LABELS,
    bounds=MESSAGE_TIME_BOUNDS,
)
MESSAGE_PROCESSING = _seconds(
    "message_processing",
    "Time from a message's receive to its delete with the same receipt handle. Receives that also delete (pops) are "
    "not counted.",
    *QUEUE_LABELS,
    bounds=MESSAGE_TIME_BOUNDS,
)

QUEUE_VISIBLE = _depth("messages_visible", "Messages available for receiving.", "ApproximateNumberOfMessagesVisible")
QUEUE_IN_FLIGHT = _depth(
    "messages_in_flight",
    "Messages in flight: received, hidden and not deleted.",
    "ApproximateNumberOfMessagesNotVisible",
)
QUEUE_DELAYED = _depth(
    "messages_delayed", "Delayed messages that are not available yet.", "ApproximateNumberOfMessagesDelayed"
)
QUEUE_OLDEST = _depth(
    "oldest_message_age_seconds",
    "Age of the oldest visible or in-flight message, however often it was received. The value is 0 if there is no "
    "such message.",
    "ApproximateAgeOfOldestMessage",
)
QUEUE_RETENTION = _depth("retention_seconds", "Retention period of the queue.")
QUEUE_GROUPS = _depth(
    "groups_in_flight",
    "Message groups with messages in flight (only FIFO queues).",
    "ApproximateNumberOfGroupsWithInflightMessages",
)
QUEUE_NOISY = _depth(
    "noisy_groups",
    "Tenants (message groups) that use more than their share (only standard queues).",
    "ApproximateNumberOfNoisyGroups",
)
POOL_TENANTS = _depth("pool_ready_tenants", "Tenants that are waiting for their turn (only pools).")
POOL_ZONES = _depth(
    "pool_ready_zones", "Zones that are waiting for their turn, including the zones of paused tenants (only pools)."
)
POOL_PAUSED = _depth("pool_paused_tenants", "Paused tenants of a pool.")
TENANT_VISIBLE = _depth(
    "pool_tenant_messages_visible",
    "Visible messages of each of a pool's ten largest tenants, counted about every 15 seconds. Only a scrape that "
    "is local or presents metrics_token gets this metric.",
    labels=TENANT_LABELS,
)
TENANT_OLDEST = _depth(
    "pool_tenant_oldest_message_age_seconds",
    "Longest time that a message has been visible, for each of a pool's ten largest tenants. For a tenant with "
    "more than 16 zones, the value is a lower bound.",
    labels=TENANT_LABELS,
)
POOL_RANKED = _depth(
    "pool_tenant_ranking_complete",
    "1 if the list of a pool's ten largest tenants is certain. 0 if the tenants are too many to count at once, or "
    "can't be listed.",
)
SHARD_GAUGES: dict[str, Metric] = {
    "wanted": _depth(
        "shards_wanted", "Shards that the load needs, even if cqs:shards allows fewer (only sharded queues)."
    ),
    "writable": _depth("shards_writable", "Shards that accept sends (only sharded queues)."),
    "readable": _depth(
        "shards_readable",
        "Shards that serve receives, including those that no longer accept sends (only sharded queues).",
    ),
    "is_at_cap": _depth(
        "shards_at_cap", "1 if the load needs more shards than cqs:shards allows (only sharded queues)."
    ),
    "needs_servers": _depth("shards_need_servers", "1 if the load needs more shards than there are Redis servers."),
}
"""The gauges of a sharded queue, by the field of `Scale` that feeds them."""
QUEUE_DEAD_LETTER = _depth(
    "dead_letter_queue", "1 if the queue is the dead-letter queue of another queue or of a subscription."
)
QUEUE_ARCHIVE = _depth("archive_queue", "1 if the queue is the archive of another queue and gets no dead letters.")
QUEUE_PAUSED = _depth(
    "queue_paused",
    "1 while the queue is paused. If queue_series is used up, 20 more paused queues still get this series.",
)
QUEUE_HELD_BACK = _depth(
    "queue_held_back",
    "1 while a limit holds the queue back (only limits that are set). The label `limit` is rate, concurrency, backoff "
    "or max-messages. While an outage of the cache stops CQS from counting the rate or concurrency, the label is "
    "`cache`.",
    labels=(*QUEUE_LABELS, "limit"),
)
QUEUE_STALLED = _declare(
    "cqs_stalled_seconds",
    Kind.GAUGE,
    "How long the queue has held a deliverable message while its receives got nothing from this node (only stalled "
    "queues).",
    labels=QUEUE_LABELS,
)
QUEUE_UNPOLLED = _declare(
    "cqs_unpolled_seconds",
    Kind.GAUGE,
    "For how long messages have waited while nobody polls, once that is 3 minutes (only queues that have had a "
    "consumer). If queue_series is used up, 20 more queues still get this series.",
    labels=QUEUE_LABELS,
)
QUEUE_NOT_DELETING = _declare(
    "cqs_consumers_not_deleting",
    Kind.GAUGE,
    "Consumers that have received messages for 3 minutes and deleted none (only queues that have any). If queue_series "
    "is used up, 20 more queues still get this series.",
    labels=QUEUE_LABELS,
)
QUEUE_FAILING = _declare(
    "cqs_messages_failing",
    Kind.GAUGE,
    "Messages or FIFO groups that are redelivered again and again (only queues that have any). Each node watches a "
    "limited sample of messages. If queue_series is used up, 20 more queues still get this series.",
    labels=QUEUE_LABELS,
)
QUEUE_DAMAGED = _declare(
    "cqs_messages_damaged",
    Kind.GAUGE,
    "Stored messages that this node has found damaged and set aside (only queues that have any).",
    labels=QUEUE_LABELS,
)
QUEUES = _declare("cqs_queues", Kind.GAUGE, "Number of queues.", scope=Scope.SHARED)
MOVE_TASKS = _declare("cqs_move_tasks", Kind.GAUGE, "Unfinished message move tasks.", scope=Scope.SHARED)
STORE_SIZE = _declare(
    "cqs_store_size_bytes", Kind.GAUGE, "Size of the SQLite files, or of the tables in PostgreSQL.", scope=Scope.SHARED
)
DATABASE_SIZE = _declare(
    "cqs_database_size_bytes",
    Kind.GAUGE,
    "Size of the whole database, without its write-ahead log (only with PostgreSQL).",
    scope=Scope.SHARED,
)
DATABASE_CAPACITY = _declare(
    "cqs_database_capacity_bytes",
    Kind.GAUGE,
    "Value of the setting database_capacity (only with PostgreSQL).",
    scope=Scope.SHARED,
)
DISK_SIZE = _declare(
    "cqs_disk_size_bytes", Kind.GAUGE, "Size of the file system that holds the SQLite files.", scope=Scope.SHARED
)
DISK_FREE = _declare(
    "cqs_disk_free_bytes",
    Kind.GAUGE,
    "Space that the server may still use on the file system that holds the SQLite files.",
    scope=Scope.SHARED,
)
BACKUP_AGE = _declare(
    "cqs_backup_age_seconds",
    Kind.GAUGE,
    "Age of the last complete backup made by cqs backup. The value is infinite if there is no backup (only with "
    "SQLite).",
    scope=Scope.SHARED,
)
REPAIR_AGE = _declare(
    "cqs_repair_age_seconds",
    Kind.GAUGE,
    "Age of Cassandra's last complete incremental repair. If there was none, the value is the keyspace's age, or "
    "infinite once that exceeds two days. The value is NaN if the age is unknown, and 0 if the keyspace has one "
    "replica.",
    scope=Scope.SHARED,
)
CERTIFICATE_EXPIRY = _declare(
    "cqs_certificate_expiry_timestamp_seconds",
    Kind.GAUGE,
    "Unix time at which the TLS certificate for new connections expires.",
)
UNRESOLVED_NAMES = _declare(
    "cqs_unresolved_names",
    Kind.GAUGE,
    "Host names whose last DNS lookup failed. They name databases, Redis servers or the other server of a pair.",
)
JOURNAL_MISSING = _declare(
    "cqs_journal_missing_events_total",
    Kind.COUNTER,
    "Events that are missing from this node's event journal. If any are missing, `cqs audit` gives the verdict "
    "`unproven`.",
)
JOURNAL_UPLOAD_LAG = _declare(
    "cqs_journal_upload_lag_seconds",
    Kind.GAUGE,
    "How long the oldest closed journal file has waited for its upload.",
)
JOURNAL_UPLOAD_PENDING = _declare(
    "cqs_journal_upload_pending_bytes",
    Kind.GAUGE,
    "Size of the closed journal files that are waiting to be uploaded. All workers of a server report the same value.",
)

_CALL_BOUNDS = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 20.0)
_CACHE_BOUNDS = (0.00001, 0.000025, 0.0001, 0.00025, 0.001, 0.0025, 0.01, 0.05, 0.25, 1.0)
_STORE_BOUNDS = (0.0001, 0.00025, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0)
REQUESTS = _declare(
    "cqs_requests_total",
    Kind.COUNTER,
    "API calls by action and error code. The code `ok` means success. The action `none` means that the request named "
    "no known action.",
    labels=("action", "code"),
)
RETRIES = _declare(
    "cqs_retries_recognized_total",
    Kind.COUNTER,
    "Messages in SDK retries that CQS answered with the first attempt's result. Each message of a batch counts. The "
    "copies of a retried publish count under the action SendMessage. Retried sends to FIFO queues are not counted.",
    labels=("action",),
)
REQUEST_SECONDS = _seconds(
    "request_duration",
    "Time from reading a request until its response is ready, including the wait of a long poll.",
    "action",
    bounds=_CALL_BOUNDS,
)  # fmt: skip
CACHE_SECONDS = _seconds("cache_duration", "Duration of successful calls to the cache.", "call", bounds=_CACHE_BOUNDS)
CACHE_ERRORS = _declare("cqs_cache_errors_total", Kind.COUNTER, "Failed calls to the cache.", labels=("call",))
STORE_SECONDS = _seconds(
    "store_duration",
    "Duration of successful calls to the store, including the wait for the commit. Concurrent requests may share "
        "one call.",
    "call",
    bounds=_STORE_BOUNDS,
)  # fmt: skip
STORE_ERRORS = _declare("cqs_store_errors_total", Kind.COUNTER, "Failed calls to the store.", labels=("call",))
STORE_SATURATION = _declare(
    "cqs_store_saturation_ratio",
    Kind.GAUGE,
    "Share of roughly the last 5 seconds in which calls had to wait for Cassandra. The value is 0 with other "
    "stores, during an outage, and while the node's own event loop is running late.",
)
COMMIT_JOBS = _declare(
    "cqs_commit_jobs", Kind.HISTOGRAM, "Number of writes in one commit (not with Cassandra).",
    bounds=(1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0),
)  # fmt: skip
COMMIT_WAIT = _seconds(
    "commit_wait",
    "How long the first write of a commit waited for the commit to start (not with Cassandra).",
    bounds=_STORE_BOUNDS,
)
COMMIT_SECONDS = _seconds(
    "commit_duration", "Duration of commits, including the disk sync (not with Cassandra).", bounds=_STORE_BOUNDS
)

FILL_SECONDS = _seconds(
    "fill_duration",
    "Time to fill the cache with the messages of one queue.",
    bounds=(0.001, 0.01, 0.1, 0.5, 1.0, 5.0, 20.0, 60.0),
)
DUE_LAG = _seconds(
    "due_lag", "How late messages become visible after their delay or visibility timeout has ended.",
    bounds=(0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0),
)  # fmt: skip
SWEEP_FOUND = _declare(
    "cqs_sweep_found_messages_total",
    Kind.COUNTER,
    "Messages that this node's sweeps found in the store but not in the cache, and restored. The value should be 0.",
)
TROUBLE = _declare(
    "cqs_trouble",
    Kind.GAUGE,
    "1 for each problem that /ready lists. The label `reason` is the problem's description from when it began.",
    labels=("reason",),
)
DIRTY = _declare("cqs_dirty_shards", Kind.GAUGE, "Queues that are served from the store until their cache is repaired.")
MARKED = _declare(
    "cqs_marked_shards",
    Kind.GAUGE,
    "Queues whose cache some node has marked as outdated, so that receives check the store.",
)
STORE_TROUBLE = _declare(
    "cqs_store_out_of_reach",
    Kind.GAUGE,
    "1 while this node's heartbeats do not reach Cassandra or PostgreSQL.",
)
ACTIVE = _declare("cqs_active", Kind.GAUGE, "1 on the active server of a pair, 0 on a standby.")
STANDBYS = _declare("cqs_standby_servers", Kind.GAUGE, "Standby servers of a pair that could take over.")
SYNCHRONOUS_REPLICA = _declare(
    "cqs_synchronous_replica",
    Kind.GAUGE,
    "1 while commits wait for a synchronous replica, or if disk_replicated is set (only with PostgreSQL).",
)
CALLS_HELD = _declare("cqs_calls_held", Kind.GAUGE, "Calls that wait because no server of the pair is active.")
CALLS_FORWARDED = _declare(
    "cqs_calls_forwarded_total", Kind.COUNTER, "Calls that were passed on to a pair's active server."
)
TAKEOVERS = _declare(
    "cqs_takeovers_total",
    Kind.COUNTER,
    "Number of times that any server has become active. All servers report the same value (only with PostgreSQL).",
)
STORE_LOST = _declare(
    "cqs_store_hosts_lost",
    Kind.GAUGE,
    "Cassandra hosts, in any data centre, that this node's driver considers unreachable.",
)
CACHE_SERVERS = _declare(
    "cqs_cache_servers",
    Kind.GAUGE,
    "Redis servers of this node's data centre. The state is `in` for a server in use, and `out` for a server whose "
    "queues have moved to other Redis servers.",
    labels=("state",),
)
CACHE_MEMORY = _declare(
    "cqs_cache_memory_ratio",
    Kind.GAUGE,
    "Share of its maxmemory that a Redis server uses. Without maxmemory, the share of its machine's memory. Evictable "
    "keys count as free. The value is 0 while the server is not connected.",
    labels=("server",),
)
CACHE_TROUBLE = _declare(
    "cqs_cache_servers_in_trouble",
    Kind.GAUGE,
    "Redis servers that are unreachable, misconfigured, full or slow, and have not been taken out of use.",
)

WAITERS = _declare("cqs_waiting_receives", Kind.GAUGE, "Long polls waiting for messages.")
CONNECTIONS = _declare("cqs_connections", Kind.GAUGE, "Open client connections.")
REQUEST_BYTES = _declare(
    "cqs_request_bytes",
    Kind.GAUGE,
    "Bytes of requests being received or served, not counting the first 16 kB of each connection.",
)
CROWDED_OUT = _declare(
    "cqs_requests_crowded_out_total",
    Kind.COUNTER,
    "Requests rejected because the setting request_memory was exceeded. The value should be 0.",
)
CALLS_WAITING = _declare("cqs_waiting_calls", Kind.GAUGE, "Calls that wait to begin because the node is at capacity.")
CALLS_SHED = _declare(
    "cqs_calls_shed_total",
    Kind.COUNTER,
    "Calls refused with status 429, and receives answered without messages, because of overload. The value should "
    "be 0.",
)
CALLS_PIPELINED = _declare(
    "cqs_calls_pipelined_total",
    Kind.COUNTER,
    "Successful sends, receives, deletes, changes of visibility and publishes. Those that arrive together are served "
    "as one group.",
)
PIPELINE_FAILURES = _declare(
    "cqs_pipeline_failures_total",
    Kind.COUNTER,
    "Unexpected errors that failed a group of calls. The value should be 0.",
)
UNREAD_BYTES = _declare("cqs_unread_answer_bytes", Kind.GAUGE, "Bytes of responses that clients have not read yet.")
CUT_OFF = _declare(
    "cqs_unread_answers_cut_off_total",
    Kind.COUNTER,
    "Clients disconnected because they did not read their responses. The value should be 0.",
)
HIT_RATIO = _declare(
    "cqs_cache_hit_ratio",
    Kind.GAUGE,
    "Share of received messages that the cache served in the last ten minutes, from 0 to 1.",
)
LOOP_LAG = _seconds(
    "event_loop_lag", "How late the event loop runs a timer.",
    bounds=(0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0),
)  # fmt: skip
WORKERS = _declare(
    "cqs_workers",
    Kind.GAUGE,
    "Number of worker processes. A scrape omits workers that do not respond within 3 seconds.",
)
QUEUE_SERIES = _declare("cqs_queue_series", Kind.GAUGE, "Queues that have their own metric series.")
NODES = _declare(
    "cqs_nodes", Kind.GAUGE, "Nodes of this data centre that are sending heartbeats. Each worker counts as a node."
)
LEADER = _declare("cqs_leader", Kind.GAUGE, "1 if this node is the leader.")
COUNTERS_START = _declare(
    "cqs_counters_start_timestamp_seconds",
    Kind.GAUGE,
    "Unix time at which the counters began at 0. They are reset when the server starts, and in a pair at each "
    "takeover.",
)
BUILD_INFO = _declare(
    "cqs_build_info",
    Kind.GAUGE,
    "Always 1. The labels name the versions and backends.",
    labels=("version", "python", "store", "cache"),
)
