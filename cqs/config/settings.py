"""Declares all settings of a server, in sections. A field such as `is_in_memory` becomes the flag `--in-memory`, the
variable CQS_IN_MEMORY and the TOML key `in_memory`. A section's docstring is its title in the help."""

from dataclasses import dataclass, field
from enum import StrEnum

from cqs.config import values
from cqs.config.issuers import IssuerEntry, issuer_list
from cqs.config.schema import Schema, Setting, setting, settings_of
from cqs.config.sign_in import GRANTS, ISSUER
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
        "PostgreSQL database that stores everything, as a libpq connection string. The PG* environment variables "
        "supply any missing parts. Servers with the same database and schema form a pair: one is active, the other a "
        "standby.",
    )
    postgres_password_file: str = setting(
        "",
        values.path("file", "the path of a file"),
        "File that contains the password for PostgreSQL. CQS reads the file for each new connection.",
    )
    postgres_password_command: str = setting(
        "",
        values.command(),
        "Shell command that prints the password or token for PostgreSQL. CQS runs the command for each new "
        "connection, with PGHOST, PGPORT and PGUSER set.",
    )
    postgres_schema: str = setting(
        "cqs",
        values.text("schema", pattern=r"(?!pg_)[a-z_][a-z0-9_]{0,62}", expects="a name such as cqs"),
        "PostgreSQL schema that holds the tables. CQS creates the schema if it is missing.",
    )
    redis: tuple[str, ...] = setting(
        (),
        _REDIS,
        'Redis servers that hold the cache, from which receives are served. "spawn" starts a private Redis server. If'
        " empty, the cache is kept in this process.",
    )
    redis_list_version: int = setting(
        1,
        values.integer(1, 1_000_000_000),
        "Version number of the list in `redis`. A cluster stores its list of Redis servers, and a node that starts "
        "with a higher version replaces the stored list.",
    )
    redis_password: str = setting(
        "",
        values.text(is_secret=True),
        "Password of the Redis servers that `cqs redis add` adds. If empty, CQS uses the password of the first server "
        "in `redis`.",
    )
    redis_sentinel_user: str = setting(
        "", values.text("name"), "User name for Redis Sentinel, if the Sentinels have their own user."
    )
    redis_sentinel_password: str = setting(
        "",
        values.text(is_secret=True),
        "Password for Sentinels that ask for one. If empty, CQS uses the login of the Redis master.",
    )
    redis_ca: str = setting(
        "",
        values.path("file", "the path of a file"),
        "File of the certificate authorities (CA) to trust for TLS connections to Redis.",
    )
    redis_tls_cert: str = setting(
        "", values.path("file", "the path of a file"), "Client certificate chain for Redis (PEM file)."
    )
    redis_tls_key: str = setting(
        "", values.path("file", "the path of a file"), "Unencrypted private key of redis_tls_cert (PEM file)."
    )
    redis_memory: int = setting(
        512_000_000,
        values.size(0, 1_000_000_000_000),
        "Once a Redis server uses this much memory, or half of its maxmemory, CQS puts no more message bodies in it.",
    )
    cassandra: tuple[str, ...] = setting(
        (),
        _HOSTS,
        "Cassandra nodes that store the messages. If neither this setting nor `postgres` is set, CQS uses SQLite in "
        "data_dir.",
    )
    cassandra_port: int = setting(9042, values.integer(1, 65_535), "Port of the Cassandra nodes.")
    cassandra_keyspace: str = setting(
        "cqs", _KEYSPACE, "Keyspace that holds the tables. `cqs schema apply` creates the keyspace."
    )
    cassandra_datacenter: str = setting(
        "",
        values.text("name"),
        "Cassandra data centre that is local to this node. If empty, CQS uses the data centre of the first Cassandra "
        "node that it reaches.",
    )
    cassandra_writes: str = setting(
        "local",
        values.choice("local", "each"),
        "Which data centres must store a send or a delete before CQS acknowledges it. With local, a quorum in this "
        "node's data centre is enough. With each, every data centre needs a quorum.",
    )
    cassandra_user: str = setting("", values.text("name"), "User name for Cassandra.")
    cassandra_password: str = setting("", values.text(is_secret=True), "Password for Cassandra.")
    cassandra_tls: bool = setting(
        False, values.switch(), "Connect to Cassandra over TLS. Any other cassandra_tls setting also turns TLS on."
    )
    cassandra_tls_ca: str = setting(
        "",
        values.path("file", "the path of a file"),
        "CA file that verifies the certificates of the Cassandra nodes. If empty, CQS trusts the system's certificate "
        "authorities.",
    )
    cassandra_tls_name: str = setting(
        "",
        values.text("name", pattern=r"([\w-]{1,63}(\.[\w-]{1,63})*)?", expects="a host name"),
        "Host name that the certificate of every Cassandra node must contain. If empty, CQS expects the node's name "
        "as listed in `cassandra`, or else the node's address.",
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
        "Whether a separate process or a thread writes to SQLite. A thread is better on a machine with a single core.",
    )


@dataclass(frozen=True, slots=True)
class Clustering:
    """Cluster node"""

    node_name: str = setting(
        "",
        values.text("name", pattern=r"[A-Za-z0-9.:_-]{0,100}", expects="letters, digits and . : _ -"),
        "Name of this node, which must be unique in the cluster. With several workers, each worker appends its "
        "number. If empty, the name consists of the host name and the port.",
    )
    node_url: str = setting(
        "",
        values.base_url(),
        "URL at which other servers, the Python client cqs.client and links in the console reach this node. If empty, "
        "CQS uses public_url, or else the settings host and port. If host is 0.0.0.0 or ::, CQS uses the machine's "
        "name in its place.",
    )
    workers: int = setting(
        1,
        values.integer(1, 64),
        "Number of nodes to run on one port. Each node is a process with its own name and limits. Running more than "
        "one worker requires Redis and Cassandra.",
    )
    scale_out_after_ms: int = setting(
        60_000,
        values.duration(1_000, 600_000),
        "Period over which the autoscaler averages the load of a shard. If the average exceeds a limit, the queue "
        "gets more shards, or its producers move to other shards. Only the value on the cluster's leader is used.",
    )
    scale_in_after_ms: int = setting(
        300_000,
        values.duration(1_000, 3_600_000),
        "How long a queue's load must stay low before the autoscaler removes a shard. Low means that the other shards "
        "could carry the load at half their limits.",
    )


@dataclass(frozen=True, slots=True)
class Pairing:
    """Server of a pair"""

    pair_lease_ms: int = setting(
        4_000,
        values.duration(1_000, 60_000),
        "How long the active server may go without renewing its lease. A standby takes over one second later. CQS "
        "lengthens the lease while commits are slow.",
    )
    hold_timeout_ms: int = setting(
        20_000,
        values.duration(0, 600_000),
        "How long a call waits while no server of the pair is active. With 0, calls do not wait, and a standby "
        "answers with status 503 instead of forwarding them.",
    )
    is_disk_replicated: bool = setting(
        False,
        values.switch(),
        "Declare that your provider replicates PostgreSQL's disk synchronously, so that no synchronous replica is "
        "needed.",
    )
    database_capacity: int = setting(
        10_000_000_000,
        values.size(1_000_000, 10**15),
        "Space available for the database on PostgreSQL's disk, not counting the write-ahead log. Only an alert uses "
        "this value.",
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
        "Time allowed for a request's headers to arrive, counted from the request's first byte or from the opening of "
        "the connection.",
    )
    body_timeout_ms: int = setting(
        60_000,
        values.duration(100, _HOUR_MS),
        "Time allowed for a request's body to arrive. Also the longest that a client may pause while reading a "
        "response.",
    )
    body_max: int = setting(
        7_405_568,
        values.size(2_000, 1_000_000_000),
        "Maximum size of a request body. The default fits every legal message, even with each character escaped.",
    )
    request_memory: int = setting(
        256_000_000,
        values.size(0, 1_000_000_000_000),
        "Memory for all requests that are being received or served, not counting the first 16 kB of each connection. "
        "Must be at least body_max. When the memory runs out, the oldest request that is still arriving gets "
        "ServiceUnavailable.",
    )
    answer_memory: int = setting(
        256_000_000,
        values.size(0, 1_000_000_000_000),
        "Memory that holds received and peeked messages until clients have read them. A value below 64 MB counts as "
        "64 MB. When the memory runs short, receives wait, and clients that have stopped reading are disconnected.",
    )
    shed_after_ms: int = setting(
        5_000,
        values.duration(0, _HOUR_MS),
        "How long an overload may last before CQS rejects calls. A queue is overloaded for as long as at least one "
        "of its calls is waiting for memory. Once an overload has lasted this long, a call that has waited for one "
        "second gets RequestThrottled. A receive gets an empty response instead.",
    )
    header_max: int = setting(
        16_384, values.size(1_000, 1_000_000), "Maximum size of a request's first line and headers together."
    )
    header_fields_max: int = setting(64, values.integer(10, 1_000), "Maximum number of headers in a request.")
    request_rate: int = setting(
        0,
        values.integer(0, 1_000_000),
        "Maximum number of requests per second for each access key, or for each account if auth is open. Further "
        "requests get RequestThrottled. 0 means no limit.",
    )
    request_burst: int = setting(
        0,
        values.integer(0, 1_000_000),
        "Number of requests that request_rate allows in one burst. 0 means one second's worth of requests.",
    )
    polls_max: int = setting(
        10_000, values.integer(1, 1_000_000), "Maximum number of long polls that one account may have waiting."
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
        "Host names or addresses to listen on, separated by commas. The server's own URL uses the first entry. "
        "0.0.0.0 means all IPv4 addresses, and :: means all IPv6 addresses. On a machine without IPv6, ::1 and :: are "
        "skipped unless they come first.",
    )
    port: int = setting(
        9324, values.integer(0, 65_535), "Port to listen on. With 0, the server picks a free port and prints it."
    )
    is_open_to_network: bool = setting(
        False,
        values.switch(),
        "Allow listening on a non-loopback address while auth is open. Anyone who can reach the port may then do "
        "anything.",
    )
    public_url: str = setting(
        "",
        values.base_url(),
        "Base URL of the queue URLs that the server returns. If empty, queue URLs contain the host that the client "
        "called.",
    )
    is_forwarded_trusted: bool = setting(
        True,
        values.switch(),
        "Use the headers X-Forwarded-Proto, -Host and -Port from any sender to build queue URLs and links. This "
        "setting never affects authorization, which relies on trusted_proxies.",
    )
    origins: tuple[str, ...] = setting(
        _LOCAL_ORIGINS,
        values.origins(),
        "Origins of the web pages that may call the API (CORS). Requests with any other Origin header are refused, "
        "unless auth is not open and their signature covers that header. "
        "`:*` matches any port. If auth is open, CQS also checks the Host header of GET requests. To allow a name "
        "that CQS refuses there, add `http://NAME` to this list.",
    )
    tls_cert: str = setting(
        "",
        values.path("file", "the path of a PEM file"),
        "Certificate chain (PEM file). With a certificate, the server speaks only HTTPS. The file is reloaded on "
        "SIGHUP, and when its Kubernetes Secret is renewed.",
    )
    tls_key: str = setting(
        "", values.path("file", "the path of a PEM file"), "Unencrypted private key of tls_cert (PEM file)."
    )


@dataclass(frozen=True, slots=True)
class Storage:
    """Storage"""

    data_dir: str = setting(
        "~/.local/share/cqs",
        values.path("folder", "the path of a folder", is_needed=True),
        "Directory that holds the SQLite database, the event journal and the log of changes to queues, topics and "
        "users. CQS creates it if necessary.",
    )
    mark_config_map: str = setting(
        "",
        values.text("name", pattern=r"[a-z0-9.-]*", expects="the name of a ConfigMap"),
        "Kubernetes ConfigMap in which a pair or a cluster records which store it has used. A new pod can then refuse "
        "a store that has lost its data. The Helm chart sets this name. If empty, the record is kept only in "
        "data_dir.",
    )
    is_in_memory: bool = setting(False, values.switch(), "Keep everything in memory. Nothing survives a restart.")
    accept_data_loss: bool = setting(
        False,
        values.switch(),
        "Allow a store that can lose acknowledged messages, such as Cassandra that syncs its commit log periodically, "
        "PostgreSQL without fsync or with only asynchronous replicas, or SQLite on an unknown FUSE file system.",
    )
    is_testing: bool = setting(
        False,
        values.switch(),
        "Run an in-memory server for tests. POST /_cqs/reset empties the server, and POST /_cqs/advance?seconds=N "
        "moves its clock forward. The settings purge_wait and console are off unless you set them.",
    )
    body_memory: int = setting(
        256_000_000,
        values.size(0, 1_000_000_000_000),
        "Memory for caching message bodies. One queue may use at most two thirds of this memory. Bodies that do not "
        "fit are read from the store.",
    )
    cache_window: int = setting(
        120_000,
        values.integer(10, 1_000_000_000),
        "Maximum number of visible messages that the cache holds for each queue, or for each shard of a queue. "
        "Further messages wait in the store. The limit does not apply to pools or SQS fair queues.",
    )
    is_leases: bool = setting(
        True,
        values.switch(),
        "Record receives in the store, so that messages in flight stay hidden and keep their receive counts if the "
        "cache is lost.",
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
        "Region that appears in queue ARNs. If you do not set it and auth is open, a new queue gets the region of the "
        "client that creates it.",
    )
    account: str = setting(
        "000000000000",
        values.text(pattern=r"[0-9]{12}", expects="twelve digits"),
        "Account id for clients whose access key is not itself a twelve-digit account id.",
    )
    queues: tuple[str, ...] = setting(
        (),
        values.listed(QUEUE_NAME.pattern, 'names of queues such as "orders" or "payments.fifo"'),
        "Queues to create at startup, in addition to the queues that the configuration file declares.",
    )
    template_parameters: tuple[str, ...] = setting(
        (),
        values.listed(r".+", 'values such as "Stage=dev"'),
        "Parameters of the CloudFormation template in `--config`, such as `Stage=dev`.",
    )
    is_purge_wait: bool = setting(
        True, values.switch(), "Refuse to purge a queue twice within 60 seconds, as AWS does."
    )
    is_recreate_wait: bool = setting(
        False,
        values.switch(),
        "Refuse to create a queue within 60 seconds of deleting a queue with the same name, as AWS does.",
    )
    is_lenient_attributes: bool = setting(
        False,
        values.switch(),
        "Make CreateQueue log and ignore unknown attributes. Also accept, without a warning, the tags, policies and "
        "attributes of topics and subscriptions that work here but that AWS would refuse.",
    )
    is_auto_create: bool = setting(
        False,
        values.switch(),
        "Create a missing queue when a caller sends to it, receives from it, asks for its URL, or reads or sets its "
        "attributes. The caller must be allowed to create the queue. A name that ends in .fifo makes a FIFO queue "
        "with content-based deduplication. The `cqs` commands never create queues this way.",
    )
    retry_dedup: str = setting(
        "auto",
        values.choice("auto", "on", "off"),
        "Recognize an SDK's retry of a send, publish or receive, so that the call takes effect only once. auto means "
        "on, unless `strict` is set.",
    )
    is_strict: bool = setting(
        False,
        values.switch(),
        "Offer only the actions that AWS offers. This turns off `retry_dedup`, PeekMessages and the other extensions.",
    )


@dataclass(frozen=True, slots=True)
class Security:
    """Authentication and authorization"""

    auth: str = setting(
        "open",
        values.choice("open", "signed", "enforced"),
        "How requests are checked. With open, any credentials are accepted. With signed, a request must be signed "
        "(Signature Version 4) with an access key of this server. An access key can use only the queues of its own "
        "account, and a Deny in a queue's policy still applies. enforced is like signed, but the policy of a queue or "
        "topic can also admit other accounts.",
    )
    master_key: str = setting(
        "",
        values.text("keys", pattern=_MASTER_KEYS, expects="32 bytes in base64, or several such separated by commas",
                    is_secret=True),
        "Key that encrypts access keys and the server's other secrets. If you give several keys, the first key "
        "encrypts and any key can decrypt. If empty, CQS generates a key in data_dir. Servers that share a store need "
        "the same key.",
    )  # fmt: skip
    is_encrypt_messages: bool = setting(
        False,
        values.switch(),
        "Encrypt new messages in all queues, not only in queues that ask for encryption. If you lose the master key, "
        "you lose the messages. Once this setting has been on, the store always needs the master key. Encryption "
        "stays on until you set allow_plain_messages.",
    )
    is_allow_plain_messages: bool = setting(
        False,
        values.switch(),
        "End the encryption that encrypt_messages turned on. You must also turn encrypt_messages off.",
    )
    users_file: str = setting(
        "",
        values.path("file", "the path of a TOML file"),
        "TOML file that declares users and access keys. The file must be readable only by its owner. Edits take "
        "effect at startup, on SIGHUP, and when the file's Kubernetes Secret is renewed.",
    )
    oidc_issuers: tuple[IssuerEntry, ...] = setting(
        (),
        issuer_list(),
        "OpenID Connect issuers whose tokens can get temporary credentials of a role. Each is a URL, or `kubernetes` "
        "for the cluster in which the server runs. After a space, `keys=FILE` gives the issuer's public keys (JWKS or "
        "PEM), so that CQS never calls it. Or `ca=FILE` gives its certificate authority, and `token=FILE` a bearer "
        "token for it.",
    )
    trusted_proxies: tuple[Network, ...] = setting(
        (),
        values.networks(),
        "Proxies whose headers X-Forwarded-For, -Proto and -Host are trusted when CQS checks policy conditions and "
        "signatures.",
    )


@dataclass(frozen=True, slots=True)
class Notifications:
    """Topics and webhooks"""

    webhook_hosts: tuple[str, ...] = setting(
        (),
        values.hosts(),
        "Hosts that webhooks may call, given as names, `*.domain`, `*`, addresses or networks. A private address is "
        "allowed only if its network is listed. If empty, none are allowed, except that a server with open auth on a "
        "loopback address may call `localhost`.",
    )
    webhook_timeout_ms: int = setting(
        15_000,
        values.duration(100, 300_000),
        "Time allowed for connecting to a webhook's receiver and getting its response.",
    )
    webhook_ca: str = setting(
        "",
        values.path("file", "the path of a file"),
        "CA file to trust for HTTPS webhooks, in addition to the system's certificate authorities.",
    )
    signing_cert_base_url: str = setting(
        "",
        values.base_url(),
        "Base URL of the SigningCertURL in notifications, for SDKs that accept only an AWS host there. If empty, CQS "
        "uses the server's own URL.",
    )


@dataclass(frozen=True, slots=True)
class Logging:
    """Logging"""

    log_level: str = setting(
        "info",
        values.choice("debug", "info", "warning", "error"),
        "Lowest level that is logged. The level debug logs every request.",
    )
    log_format: str = setting(
        "auto",
        values.choice("auto", "json", "text"),
        "Format of the log. auto writes text to a terminal, and otherwise one JSON object per line.",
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
        "Bearer token that /metrics and /jmx require. If empty and auth is not open, only two system users on the "
        "server's machine may read these pages: prometheus and the user who runs the server.",
    )
    is_console: bool = setting(
        True,
        values.switch(),
        "Serve the web console at /ADMIN. Until a user has a password, the console is available only from this "
        "machine. After that, the console requires a login.",
    )
    traces: str = setting(
        "off",
        values.choice("off", "otlp"),
        "With otlp, the server sends OpenTelemetry traces to OTEL_EXPORTER_OTLP_ENDPOINT. This needs the optional "
        "dependency otel.",
    )
    reports_dir: str = setting(
        "",
        values.path("folder", "the path of a folder"),
        "Directory of the audit reports that the console shows. If empty, CQS uses the directory `reports` in "
        "data_dir.",
    )
    audit_url: str = setting(
        "",
        values.base_url(),
        "URL at which `cqs audit stream --metrics-port` listens. The console shows the verdict of that audit.",
    )
    queue_series: int = setting(
        500,
        values.integer(0, 100_000),
        "Maximum number of queues that get their own metric series. The same limit applies to topics. The remaining "
        "queues and topics are counted together under the name _other.",
    )
    queue_series_patterns: tuple[str, ...] = setting(
        (),
        values.name_patterns(),
        "Patterns of queue names, such as `orders-*`. Half of queue_series is reserved for the queues that match.",
    )


@dataclass(frozen=True, slots=True)
class SignIn:
    """Signing in to the console through an OpenID Connect provider"""

    console_oidc_issuer: str = setting(
        "",
        ISSUER,
        "Issuer URL of the OpenID Connect provider through which people sign in to the console. After a space, "
        "`ca=FILE` gives its certificate authority. With this setting, the console always requires a login.",
    )
    console_oidc_client_id: str = setting("", values.text("id"), "Client id of the console at that provider.")
    console_oidc_client_secret: str = setting(
        "", values.text(is_secret=True), "Client secret of the console at that provider. A public client has none."
    )
    console_oidc_roles: tuple[str, ...] = setting(
        (),
        GRANTS,
        "Roles of the provider's groups, such as `admins=administrator` or `shop=operator@111122223333`. A person "
        "gets the highest role of their groups, and no access without a listed group.",
    )
    console_oidc_claim: str = setting(
        "groups",
        values.text("claim", pattern=r"\S+", expects="a claim such as groups or realm_access.roles"),
        "Claim that lists a person's groups. Dots lead into a nested claim, as in `realm_access.roles`.",
    )


@dataclass(frozen=True, slots=True)
class Journaling:
    """Event journal"""

    journal: str = setting(
        "off",
        values.choice("off", "sampled", "full"),
        "Keep a journal of what happens to messages, for `cqs audit`. The journal covers every message (full) or a "
        "sample (see journal_sample).",
    )
    journal_dir: str = setting(
        "",
        values.path("folder", "the path of a folder"),
        "Directory of the journal. If empty, CQS uses the directory `journal` in data_dir. Required for a journal "
        "with in_memory.",
    )
    journal_url: str = setting(
        "",
        values.archive_url(),
        "S3 bucket or existing shared directory to which closed journal files are uploaded. A bucket needs the "
        "optional dependency s3 and the AWS_* environment variables.",
    )
    journal_node: str = setting(
        "",
        values.text("name", pattern=r"[A-Za-z0-9._-]{0,64}", expects="up to 64 letters, digits, dots and dashes"),
        "Name of this node in the journal. If empty, CQS uses the host name.",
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
        "Age at which a journal file is closed. If journal_url is set, the default is 30 seconds.",
    )
    journal_max: int = setting(
        10_000_000_000,
        values.size(0, 1_000_000_000_000_000),
        "Maximum disk space for closed journal files. Above this limit, the oldest files are deleted.",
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
    sign_in: SignIn = field(default_factory=SignIn)
    notifications: Notifications = field(default_factory=Notifications)
    bounds: Bounds = field(default_factory=Bounds)
    logging: Logging = field(default_factory=Logging)
    monitoring: Monitoring = field(default_factory=Monitoring)
    journaling: Journaling = field(default_factory=Journaling)


def settings(schema: type[Schema] = Config) -> list[Setting]:
    """All declared settings, in order."""
    return list(settings_of(schema))
