"""Declares all settings of a server, in sections. A field such as `is_in_memory` becomes the flag `--in-memory`, the
variable CQS_IN_MEMORY and the TOML key `in_memory`. A section's docstring is its title in the help."""

from dataclasses import dataclass, field
from enum import StrEnum

from cqs.config import values
from cqs.config.schema import Schema, Setting, setting, settings_of
from cqs.model.limits import QUEUE_NAME
from cqs.util.net import Network

_REDIS = values.addresses(
    r"spawn|(rediss?(\+sentinel)?|unix)://\S+", 'addresses such as "redis://127.0.0.1:6379", or "spawn"'
)
_HOSTS = values.listed(
    r"[A-Za-z0-9._-]{1,253}|[0-9A-Fa-f.]*:[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*",
    "host names or addresses, without a port (that is cassandra_port)",
)
_KEYSPACE = values.text("keyspace", pattern=r"[a-z][a-z0-9_]{0,47}", expects="a name such as cqs")


@dataclass(frozen=True, slots=True)
class Backends:
    """Backends: PostgreSQL, Redis, Cassandra and SQLite"""

    postgres: str = setting(
        "",
        values.connection_string(),
        "PostgreSQL that stores everything, as a connection string of libpq; the PG* variables supply what it lacks."
        " Servers with the same database and schema form a pair.",
    )
    postgres_password_file: str = setting(
        "",
        values.path("file", "the path of a file"),
        "File with the password for PostgreSQL; read for each new connection.",
    )
    postgres_password_command: str = setting(
        "",
        values.command(),
        "Shell command that prints the password or token for PostgreSQL; run for each new connection, with PGHOST, "
        "PGPORT and PGUSER set.",
    )
    postgres_schema: str = setting(
        "cqs",
        values.text("schema", pattern=r"(?!pg_)[a-z_][a-z0-9_]{0,62}", expects="a name such as cqs"),
        "Schema of the tables; created if missing.",
    )
    redis: tuple[str, ...] = setting(
        (),
        _REDIS,
        'Redis servers for the cache; "spawn" starts a private one. Empty: the cache is in this process.',
    )
    redis_list_version: int = setting(
        1,
        values.integer(1, 1_000_000_000),
        "Version of `redis`. A cluster stores its list of Redis servers; a node with a higher version replaces it.",
    )
    redis_password: str = setting(
        "",
        values.text(is_secret=True),
        "Password of the Redis servers that `cqs redis add` adds. Empty: that of the first server in `redis`.",
    )
    redis_sentinel_user: str = setting("", values.text("name"), "User name for Sentinels that have their own.")
    redis_sentinel_password: str = setting(
        "", values.text(is_secret=True), "Password of Sentinels that ask for one. Empty: the login of their master."
    )
    redis_ca: str = setting("", values.path("file", "the path of a file"), "CA file for TLS to Redis.")
    redis_tls_cert: str = setting(
        "", values.path("file", "the path of a file"), "Client certificate chain for Redis (PEM file)."
    )
    redis_tls_key: str = setting(
        "", values.path("file", "the path of a file"), "Unencrypted private key of redis_tls_cert (PEM file)."
    )
    redis_memory: int = setting(
        512_000_000,
        values.size(0, 1_000_000_000_000),
        "Memory use above which a Redis server is given no more message bodies; at most half of its maxmemory.",
    )
    cassandra: tuple[str, ...] = setting(
        (), _HOSTS, "Cassandra nodes that store the messages. Empty: postgres, or else SQLite in data_dir, stores them."
    )
    cassandra_port: int = setting(9042, values.integer(1, 65_535), "Port of the Cassandra nodes.")
    cassandra_keyspace: str = setting("cqs", _KEYSPACE, "Keyspace; `cqs schema apply` creates it.")
    cassandra_datacenter: str = setting(
        "", values.text("name"), "Local data centre. Empty: that of the first node reached."
    )
    cassandra_writes: str = setting(
        "local",
        values.choice("local", "each"),
        "Data centres that must have stored a send or delete before it is acknowledged.",
    )
    cassandra_user: str = setting("", values.text("name"), "User name for Cassandra.")
    cassandra_password: str = setting("", values.text(is_secret=True), "Password for Cassandra.")
    cassandra_tls: bool = setting(
        False, values.switch(), "Use TLS to Cassandra. Any other cassandra_tls setting turns it on too."
    )
    cassandra_tls_ca: str = setting(
        "",
        values.path("file", "the path of a file"),
        "CA file for the certificates of the Cassandra nodes. Empty: the system's authorities.",
    )
    cassandra_tls_name: str = setting(
        "",
        values.text("name", pattern=r"([\w-]{1,63}(\.[\w-]{1,63})*)?", expects="a host name"),
        "Host name in the certificate of every Cassandra node. Empty: its name in `cassandra`, or else its address.",
    )
    cassandra_tls_cert: str = setting(
        "", values.path("file", "the path of a file"), "Client certificate chain for Cassandra (PEM file)."
    )
    cassandra_tls_key: str = setting(
        "", values.path("file", "the path of a file"), "Unencrypted private key of cassandra_tls_cert (PEM file)."
    )
    sqlite_writer: str = setting(
        "process",
        values.choice("process", "thread"),
        "Where SQLite is written; thread is better on a single core.",
    )


@dataclass(frozen=True, slots=True)
class Clustering:
    """Cluster node"""

    node_name: str = setting(
        "",
        values.text("name", pattern=r"[A-Za-z0-9.:_-]{0,100}", expects="letters, digits and . : _ -"),
        "Name of this node, unique in the cluster; each of several workers appends its number. Empty: the host name "
        "and the port.",
    )
    node_url: str = setting(
        "",
        values.base_url(),
        "URL at which other servers, cqs.client and links in the console reach this node. "
        "Empty: public_url, or else host and port, with the machine's name in place of 0.0.0.0 or ::.",
    )
    workers: int = setting(
        1,
        values.integer(1, 64),
        "Number of nodes to run on one port. Each is a process with its own name and limits. More than one needs Redis "
        "and Cassandra.",
    )
    scale_out_after_ms: int = setting(
        60_000,
        values.duration(1_000, 600_000),
        "A queue gets more shards, or its producers move, when a shard's mean load over this time exceeds a limit. "
        "Only the leader's setting is used.",
    )
    scale_in_after_ms: int = setting(
        300_000,
        values.duration(1_000, 3_600_000),
        "A queue gives up a shard when the others could have carried its load at half their limits for this long.",
    )


@dataclass(frozen=True, slots=True)
class Pairing:
    """Server of a pair"""

    pair_lease_ms: int = setting(
        4_000,
        values.duration(1_000, 60_000),
        "How long the active server may be silent; a standby takes over a second later. Slow commits lengthen it.",
    )
    hold_timeout_ms: int = setting(
        20_000,
        values.duration(0, 600_000),
        "How long a call is held while no server is active. 0: none is held or passed on, and a standby answers 503.",
    )
    is_disk_replicated: bool = setting(
        False,
        values.switch(),
        "The provider replicates PostgreSQL's disk synchronously, so no synchronous replica is needed.",
    )
    database_capacity: int = setting(
        10_000_000_000,
        values.size(1_000_000, 10**15),
        "Room for the database on PostgreSQL's disk, without the write-ahead log. Only an alert uses it.",
    )


_MINUTE_MS = 60_000
_HOUR_MS = 3_600_000


@dataclass(frozen=True, slots=True)
class Bounds:
    """Limits"""

    connections_max: int = setting(10_000, values.integer(1, 1_000_000), "Maximum number of open connections.")
    connections_per_address_max: int = setting(
        10_000, values.integer(1, 1_000_000), "Maximum number of open connections from one address."
    )
    header_timeout_ms: int = setting(
        10_000,
        values.duration(100, _HOUR_MS),
        "Time for a request's headers to arrive, counted from its first byte or from the connect.",
    )
    body_timeout_ms: int = setting(
        60_000,
        values.duration(100, _HOUR_MS),
        "Time for a request's body to arrive; also how long a client may go without reading any of its response.",
    )
    body_max: int = setting(
        6_356_992,
        values.size(2_000, 1_000_000_000),
        "Maximum size of a request body. The default fits every legal message, even with each character escaped.",
    )
    request_memory: int = setting(
        256_000_000,
        values.size(0, 1_000_000_000_000),
        "Memory for all requests being received or served, beyond 16 kB per connection; at least body_max. Above it, "
        "the request that has been arriving for longest gets ServiceUnavailable.",
    )
    answer_memory: int = setting(
        256_000_000,
        values.size(0, 1_000_000_000_000),
        "Memory for the messages of receives and peeks, until clients have read them; at least 64MB are used. When it "
        "is short, receives wait, and clients that have stopped reading are disconnected.",
    )
    shed_after_ms: int = setting(
        5_000,
        values.duration(0, _HOUR_MS),
        "How long a burst may last. Once a queue's calls have had to wait for this long without a break, those that "
        "have waited for a second get RequestThrottled, or an empty answer if they are receives.",
    )
    header_max: int = setting(
        16_384, values.size(1_000, 1_000_000), "Maximum size of a request's first line and headers together."
    )
    header_fields_max: int = setting(64, values.integer(10, 1_000), "Maximum number of headers in a request.")
    request_rate: int = setting(
        0,
        values.integer(0, 1_000_000),
        "Maximum requests per second of one access key (auth = open: of one account); others get RequestThrottled. "
        "0: no limit.",
    )
    request_burst: int = setting(
        0, values.integer(0, 1_000_000), "Size of the burst that request_rate allows. 0: the requests of one second."
    )
    polls_max: int = setting(
        10_000, values.integer(1, 1_000_000), "Maximum number of waiting long polls of one account."
    )
    keep_alive_ms: int = setting(
        75_000, values.duration(0, 24 * _HOUR_MS), "How long an idle connection is kept open between requests."
    )
    stop_timeout_ms: int = setting(
        10_000, values.duration(0, 10 * _MINUTE_MS), "How long a stopping server waits for requests in progress."
    )


_LOCAL_ORIGINS = ("http://localhost:*", "http://127.0.0.1:*", "http://[::1]:*")
_MASTER_KEYS = r"([A-Za-z0-9+/]{43}=(\s*,\s*[A-Za-z0-9+/]{43}=)*)?"


@dataclass(frozen=True, slots=True)
class Listening:
    """Network"""

    host: str = setting(
        "127.0.0.1,::1",
        values.text("host", pattern=r"[^\s,]+(,[^\s,]+)*", expects="host names or addresses, with commas between"),
        "Where to listen: names or addresses, with commas between. The server's own URL has the first. 0.0.0.0 means "
        "all IPv4 addresses, :: all IPv6 addresses. Without IPv6, a later ::1 or :: is left out.",
    )
    port: int = setting(9324, values.integer(0, 65_535), "Port to listen on; 0 picks a free one and prints it.")
    is_open_to_network: bool = setting(
        False,
        values.switch(),
        "Allow host to be a non-loopback address while auth is open: anyone who reaches the port may then do anything.",
    )
    public_url: str = setting(
        "", values.base_url(), "Base of the queue URLs that are returned. Empty: the host that the client used."
    )
    is_forwarded_trusted: bool = setting(
        True,
        values.switch(),
        "Use X-Forwarded-Proto, -Host and -Port from any sender when building queue URLs and links. Never affects "
        "authorization; for that, see trusted_proxies.",
    )
    origins: tuple[str, ...] = setting(
        _LOCAL_ORIGINS,
        values.origins(),
        "Origins of web pages that may call the API (CORS); requests with any other Origin are refused. `:*` matches "
        "any port. An open server also answers a GET for these hosts.",
    )
    tls_cert: str = setting(
        "",
        values.path("file", "the path of a PEM file"),
        "Certificate chain (PEM file); enables HTTPS only. Reloaded on SIGHUP, or when its Secret is renewed.",
    )
    tls_key: str = setting("", values.path("file", "the path of a PEM file"), "Unencrypted private key (PEM file).")


@dataclass(frozen=True, slots=True)
class Storage:
    """Storage"""

    data_dir: str = setting(
        "~/.local/share/cqs",
        values.path("folder", "the path of a folder", is_needed=True),
        "Directory of the SQLite database, the journal and the log of changes; created if missing.",
    )
    mark_config_map: str = setting(
        "",
        values.text("name", pattern=r"[a-z0-9.-]*", expects="the name of a ConfigMap"),
        "Kubernetes ConfigMap in which a pair or a cluster notes which store it has served, so that a new pod refuses "
        "a lost store. The Helm chart sets it. Empty: only data_dir has that note.",
    )
    is_in_memory: bool = setting(False, values.switch(), "Keep everything in memory; nothing survives a restart.")
    accept_data_loss: bool = setting(
        False,
        values.switch(),
        "Serve from a store that can lose acknowledged messages: Cassandra that syncs periodically, PostgreSQL with "
        "only asynchronous replicas, or SQLite in a folder of a virtual machine's host.",
    )
    is_testing: bool = setting(
        False,
        values.switch(),
        "Run a server for tests, in memory: POST /_cqs/reset empties it, and POST /_cqs/advance?seconds=N moves its "
        "clock. purge_wait and console are off unless set.",
    )
    body_memory: int = setting(
        256_000_000,
        values.size(0, 1_000_000_000_000),
        "Memory for message bodies, of which one queue takes two thirds at most; the others are read from the store "
        "when they are received.",
    )
    cache_window: int = setting(
        120_000,
        values.integer(10, 1_000_000_000),
        "Visible messages of a queue, or of each of its shards, that the cache holds. The others wait in the store. "
        "Pools and fair queues are exempt.",
    )
    is_leases: bool = setting(
        True,
        values.switch(),
        "Store receives durably, so that messages in flight stay hidden, and counted, when the cache is lost.",
    )


class Unset(StrEnum):
    """Marks defaults that behave differently from the same value given by the user. Compare them with `is`."""

    REGION = "us-east-1"


@dataclass(frozen=True, slots=True)
class Behaviour:
    """AWS behaviour"""

    region: str = setting(
        Unset.REGION,
        values.text(pattern=r"[a-z0-9-]{1,32}", expects='a region such as "us-east-1"'),
        "Region in queue ARNs. If it is not set and auth is open, a new queue gets the region of its client.",
    )
    account: str = setting(
        "000000000000",
        values.text(pattern=r"[0-9]{12}", expects="twelve digits"),
        "Account of clients whose access key is not itself a twelve-digit account id.",
    )
    queues: tuple[str, ...] = setting(
        (),
        values.listed(QUEUE_NAME.pattern, 'names of queues such as "orders" or "payments.fifo"'),
        "Queues to create at startup, besides those that the file declares.",
    )
    template_parameters: tuple[str, ...] = setting(
        (),
        values.listed(r".+", 'values such as "Stage=dev"'),
        "Parameters of the CloudFormation template that `--config` names.",
    )
    is_purge_wait: bool = setting(True, values.switch(), "Refuse to purge a queue twice within 60 s, as AWS does.")
    is_recreate_wait: bool = setting(
        False, values.switch(), "Refuse to create a queue within 60 s of deleting one with the same name, as AWS does."
    )
    is_lenient_attributes: bool = setting(
        False,
        values.switch(),
        "Let CreateQueue ignore and log unknown attributes, and accept without a warning the topic tags and policies "
        "that AWS refuses.",
    )
    is_auto_create: bool = setting(
        False,
        values.switch(),
        "Create a missing queue when a caller who may create it sends, receives, asks for its URL, or reads or sets "
        "its attributes. A name that ends in .fifo makes a FIFO queue with content-based deduplication. The `cqs` "
        "commands create none this way.",
    )
    retry_dedup: str = setting(
        "auto",
        values.choice("auto", "on", "off"),
        "Let a send, publish or receive that an SDK retries take effect once. auto means on; `strict` turns it off.",
    )
    is_strict: bool = setting(
        False,
        values.switch(),
        "Offer only AWS's actions; `retry_dedup`, PeekMessages and the other extensions are disabled.",
    )


@dataclass(frozen=True, slots=True)
class Security:
    """Authentication and authorization"""

    auth: str = setting(
        "open",
        values.choice("open", "signed", "enforced"),
        "open: any credentials are accepted. signed: requests must be signed (Signature Version 4) with an access key "
        "of this server, reach only the queues of its account, and obey any Deny in their policies. enforced: as "
        "signed, and the policy of a queue or topic can also admit other accounts.",
    )
    master_key: str = setting(
        "",
        values.text("keys", pattern=_MASTER_KEYS, expects="32 bytes in base64, or several such separated by commas",
                    is_secret=True),
        "Encrypts access keys and the server's other secrets. With several, the first encrypts and any decrypts. "
        "Empty: generated in data_dir. Servers that share a store need the same.",
    )  # fmt: skip
    is_encrypt_messages: bool = setting(
        False,
        values.switch(),
        "Encrypt the new messages of all queues, and not only of those that ask for it. If the master key is lost, "
        "the messages are gone. Once it has been on, it stays on, and the store needs that key.",
    )
    is_allow_plain_messages: bool = setting(
        False,
        values.switch(),
        "Stop encrypting all queues in a store that has had encrypt_messages on. Turn that setting off too.",
    )
    users_file: str = setting(
        "",
        values.path("file", "the path of a TOML file"),
        "TOML file of users and access keys; edits take effect at startup, on SIGHUP, and when its Secret is renewed. "
        "Must be readable by its owner "
        "only.",
    )
    trusted_proxies: tuple[Network, ...] = setting(
        (),
        values.networks(),
        "Proxies whose X-Forwarded-For, -Proto and -Host are trusted for policy conditions and signatures.",
    )


@dataclass(frozen=True, slots=True)
class Notifications:
    """Topics and webhooks"""

    webhook_hosts: tuple[str, ...] = setting(
        (),
        values.hosts(),
        "Hosts that webhooks may call: names, `*.domain`, `*`, addresses and networks. A private address needs its "
        "network listed. Empty: none, or `localhost` if auth is open and host is loopback.",
    )
    webhook_timeout_ms: int = setting(
        15_000, values.duration(100, 300_000), "Time for a webhook's receiver to be reached and to answer."
    )
    webhook_ca: str = setting(
        "", values.path("file", "the path of a file"), "CA file for HTTPS webhooks, beside the system's authorities."
    )
    signing_cert_base_url: str = setting(
        "",
        values.base_url(),
        "What SigningCertURL begins with, for SDKs that demand a host of AWS. Empty: the server's own URL.",
    )


@dataclass(frozen=True, slots=True)
class Logging:
    """Logging"""

    log_level: str = setting(
        "info", values.choice("debug", "info", "warning", "error"), "Minimum level to log; debug logs every request."
    )
    log_format: str = setting(
        "auto", values.choice("auto", "json", "text"), "auto: text on a terminal, otherwise one JSON object per line."
    )


@dataclass(frozen=True, slots=True)
class Monitoring:
    """Monitoring"""

    is_metrics: bool = setting(True, values.switch(), "Serve /metrics and /jmx.")
    metrics_token: str = setting(
        "",
        values.text(
            "token", pattern=r"[A-Za-z0-9._~+/=-]*", expects="letters, digits and . _ ~ + / = -", is_secret=True
        ),
        "Bearer token that /metrics and /jmx require. Empty: a server that checks keys shows them only on its own "
        "machine, to its own user and the user prometheus.",
    )
    is_console: bool = setting(
        True,
        values.switch(),
        "Serve the console at /ADMIN: from this machine only until a user has a password, then with a login.",
    )
    traces: str = setting(
        "off",
        values.choice("off", "otlp"),
        "otlp: send OpenTelemetry traces to OTEL_EXPORTER_OTLP_ENDPOINT; needs the optional dependency otel.",
    )
    reports_dir: str = setting(
        "",
        values.path("folder", "the path of a folder"),
        "Directory of the audit reports that the console shows. Empty: reports in data_dir.",
    )
    audit_url: str = setting(
        "",
        values.base_url(),
        "URL of the port that `cqs audit stream --metrics-port` serves; the console shows its verdict.",
    )
    queue_series: int = setting(
        500,
        values.integer(0, 100_000),
        "Maximum number of queues, and of topics, with their own metrics; the others are counted under _other.",
    )
    queue_series_patterns: tuple[str, ...] = setting(
        (), values.name_patterns(), "Names of queues for which half of queue_series is reserved."
    )


@dataclass(frozen=True, slots=True)
class Journaling:
    """Event journal"""

    journal: str = setting(
        "off",
        values.choice("off", "sampled", "full"),
        "Record what happens to messages, for audits and replays.",
    )
    journal_dir: str = setting(
        "",
        values.path("folder", "the path of a folder"),
        "Directory of the journal. Empty: journal in data_dir. in_memory needs it.",
    )
    journal_url: str = setting(
        "",
        values.archive_url(),
        "Bucket or existing shared directory to which closed journal files are uploaded. A bucket needs the optional"
        " dependency s3, and the AWS_* variables.",
    )
    journal_node: str = setting(
        "",
        values.text("name", pattern=r"[A-Za-z0-9._-]{0,64}", expects="up to 64 letters, digits, dots and dashes"),
        "Name of this node in the journal. Empty: the host name.",
    )
    journal_sample: int = setting(
        100, values.integer(1, 1_000_000), "With journal = sampled, one message in this many is recorded."
    )
    journal_file_max: int = setting(
        64_000_000, values.size(10_000, 1_000_000_000), "Size at which a journal file is closed."
    )
    journal_file_age_ms: int = setting(
        600_000,
        values.duration(1_000, 24 * _HOUR_MS),
        "Age at which a journal file is closed. With journal_url, the default is 30s.",
    )
    journal_max: int = setting(
        10_000_000_000,
        values.size(0, 1_000_000_000_000_000),
        "Maximum disk space of closed journal files; beyond it the oldest are deleted.",
    )


@dataclass(frozen=True, slots=True)
class Config:
    """All settings, resolved."""

    listening: Listening = field(default_factory=Listening)
    storage: Storage = field(default_factory=Storage)
    backends: Backends = field(default_factory=Backends)
    clustering: Clustering = field(default_factory=Clustering)
    pairing: Pairing = field(default_factory=Pairing)
    behaviour: Behaviour = field(default_factory=Behaviour)
    security: Security = field(default_factory=Security)
    notifications: Notifications = field(default_factory=Notifications)
    bounds: Bounds = field(default_factory=Bounds)
    logging: Logging = field(default_factory=Logging)
    monitoring: Monitoring = field(default_factory=Monitoring)
    journaling: Journaling = field(default_factory=Journaling)


def settings(schema: type[Schema] = Config) -> list[Setting]:
    """All declared settings, in order."""
    return list(settings_of(schema))
