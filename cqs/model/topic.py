"""A topic with its subscriptions, and what became of a message published to it. Immutable.

Attributes are kept as the texts that were set, since clients read them back and compare; `cqs.service.topics.rules` has
checked them. A publish is a send to a queue for every matching subscription. A topic holds no messages, unless it keeps
a history (`cqs.model.history`).
"""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from enum import StrEnum
from itertools import compress
from operator import attrgetter, is_not

import msgspec

from cqs.model import limits
from cqs.model.history import DAY_MS, RETENTION_DAYS_MAX, History, Replay
from cqs.model.message import Attribute
from cqs.model.queue import GENERATION_BITS, Queue, Settings, name_of_arn

KEPT_ACCOUNT = "kept"
"""The account of the internal queues that keep the messages which a subscriber refused (`cqs.service.topics.kept`)."""
WEBHOOK_ACCOUNT = "webhooks"
"""The account of the internal queues in which messages wait to be posted to webhooks
(`cqs.service.webhooks.backlog`)."""
HISTORY_ACCOUNT = "history"
"""The account of the internal queues that hold the histories of topics (`cqs.service.history.entries`)."""
INTERNAL_ACCOUNTS = (KEPT_ACCOUNT, WEBHOOK_ACCOUNT, HISTORY_ACCOUNT)
SQS, WEBHOOK_PROTOCOLS, EMAIL_PROTOCOLS = "sqs", ("http", "https"), ("email", "email-json")
MASK = "****"
DELETED_S = 60
"""For how long SubscriptionsDeleted counts an ended subscription. On SNS, that is less than 90 seconds."""
_PASSWORD = re.compile(r"\A((?:[^/]*//)?[^:/?#]*:)(?:[^/?#]+|(?!@|[0-9]*[/?#]|[0-9a-fA-F:.]*\]).+)@", re.DOTALL)
"""Matches a URL up to the end of its password. The second alternative is for a password with an unescaped /, ? or #,
which is neither a port nor part of IPv6."""


class TopicName(msgspec.Struct, frozen=True, order=True):
    """Identifies a topic by its account and name."""

    account: str
    name: str


class Subscription(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Connects a topic to a queue, a webhook or an e-mail address. Never change `attributes`."""

    id: str
    """A UUID, the last part of its ARN."""
    owner: str
    """The account that subscribed."""
    principal: str
    """The ARN of the user who subscribed."""
    endpoint: str
    """The ARN of a queue, which need not exist; a URL, with MASK for its password; or an e-mail address."""
    attributes: dict[str, str] = {}
    protocol: str = SQS
    password: str = ""
    """A webhook's password, as it stood in the URL. Like `token`, it is never logged."""
    sealed_password: bytes = b""
    """The encrypted password, which is stored in place of `password` (`cqs.service.webhooks.passwords`)."""
    token: str = ""
    """The secret with which a webhook confirms the subscription."""
    is_pending: bool = False
    """Whether the subscription awaits confirmation, and so gets no messages. An e-mail address is never confirmed."""
    is_cancelled: bool = False
    """Whether the webhook's UnsubscribeURL was visited. It is pending, and kept only so that its token can restore
    it."""
    is_authenticated: bool = True
    """Whether the subscription needed no confirmation, or was confirmed by a signed call with
    AuthenticateOnUnsubscribe."""
    is_scope_early: bool = False
    """Whether FilterPolicyScope was set to MessageBody for a filter policy that is yet to be set."""
    replay: Replay | None = None
    """The state of the replay of its ReplayPolicy, once that has begun."""

    @property
    def is_receiving(self) -> bool:
        """Whether publishes give it their copies: it is confirmed, and neither catches up nor has an ending point."""
        return not self.is_pending and (self.replay is None or self.replay.joined_ms > 0)

    @property
    def is_queue(self) -> bool:
        return self.protocol == SQS

    @property
    def is_webhook(self) -> bool:
        return self.protocol in WEBHOOK_PROTOCOLS

    @property
    def subscriber_account(self) -> str:
        """The account of the subscribed queue, or else of the subscription's owner."""
        name = name_of_arn(self.endpoint) if self.is_queue else None
        return name.account if name else self.owner

    @property
    def queue_arns(self) -> list[str]:
        """Returns the ARNs of the queues that it names."""
        return [arn for arn in (self.endpoint if self.is_queue else "", self.dead_letter_arn) if arn]

    @property
    def label(self) -> str:
        """Returns what logs and errors call the subscriber. A webhook's id tells it from others of its host."""
        return f"{redact_url(self.endpoint)} ({self.id})" if self.is_webhook else self.endpoint

    def reveal_endpoint(self, password: str | None) -> str:
        """Returns the endpoint with its password, if that is known."""
        return self.endpoint.replace(f":{MASK}@", f":{password}@", 1) if password else self.endpoint

    @property
    def is_raw(self) -> bool:
        return self.attributes.get("RawMessageDelivery") == "true"

    @property
    def filter_policy(self) -> str:
        """Returns the text of its filter, or "" if it gets every message."""
        return self.attributes.get("FilterPolicy", "")

    @property
    def is_body_filtered(self) -> bool:
        return self.attributes.get("FilterPolicyScope") == "MessageBody"

    @property
    def has_leftover_scope(self) -> bool:
        """Tells whether an older version has stored the scope MessageBody without a filter."""
        return self.is_body_filtered and not (self.filter_policy or self.is_scope_early)

    @property
    def redrive_policy(self) -> str:
        """Returns the text of its RedrivePolicy, or "" if it has no dead-letter queue."""
        return self.attributes.get("RedrivePolicy", "")

    @property
    def dead_letter_arn(self) -> str:
        """Returns the ARN of the queue that gets what the endpoint does not take; "" = none."""
        policy = self.redrive_policy
        return str(msgspec.json.decode(policy)["deadLetterTargetArn"]) if policy else ""


class Topic(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a topic with all its subscriptions. Never change `attributes` or `tags`."""

    account: str
    name: str
    region: str
    uid: int
    version: int = 0
    """A random number that changes with the topic or any of its subscriptions; never 0 in the store."""
    created_ms: int
    attributes: dict[str, str] = {}
    tags: dict[str, str] = {}
    subscriptions: tuple[Subscription, ...] = ()
    """The subscriptions, sorted by id."""
    encryption_switched_ms: int = 0
    """When it last got or lost its KMS key, or 0 if it never has since its creation."""
    history: History | None = None
    """For how long it keeps its messages, or None if it keeps none."""
    unsubscribes: dict[int, int] = {}
    """How many subscriptions were ended lately, by the Unix time (s) of their end."""

    @property
    def key(self) -> TopicName:
        return TopicName(self.account, self.name)

    @property
    def arn(self) -> str:
        return f"arn:aws:sns:{self.region}:{self.account}:{self.name}"

    @property
    def is_fifo(self) -> bool:
        return self.attributes.get("FifoTopic") == "true"

    @property
    def message_size_max(self) -> int:
        return int(self.attributes.get("MaximumMessageSize", limits.TOPIC_MESSAGE_SIZE_DEFAULT))

    @property
    def kms_key_id(self) -> str:
        return self.attributes.get("KmsMasterKeyId", "")

    @property
    def storage_id(self) -> int:
        """Returns the id under which the deduplication ids of a FIFO topic are stored."""
        return self.uid << GENERATION_BITS

    def as_queue(self) -> Queue:
        """Returns a stand-in for the topic, with which the store deduplicates its publishes: a FIFO queue that never
        has a message."""
        return Queue(
            account=self.account,
            name=self.name,
            region=self.region,
            uid=self.uid,
            created_ms=self.created_ms,
            modified_ms=self.created_ms,
            settings=Settings(is_fifo=True, kms_key_id=self.kms_key_id),
            encryption_switched_ms=self.encryption_switched_ms,
        )

    def as_history(self) -> Queue:
        """Returns the internal queue that holds the topic's history. It has the longest retention, whatever the topic's
        is, since only `cqs.service.history.upkeep` removes its messages."""
        retention_ms = RETENTION_DAYS_MAX * DAY_MS
        return msgspec.structs.replace(
            self.as_queue(),
            account=HISTORY_ACCOUNT,
            name=f"{self.name[:40].replace('.', '-')}-{self.uid:x}",
            settings=Settings(is_fifo=self.is_fifo, kms_key_id=self.kms_key_id, retention_ms=retention_ms),
            tags={"account": self.account, "topic": self.name},
            is_history=True,
        )

    @property
    def replays(self) -> list[Replay]:
        """The replays of its subscriptions."""
        return list(filter(None, map(attrgetter("replay"), self.subscriptions)))

    @property
    def last_joined_ms(self) -> int:
        """The highest `Replay.joined_ms` of its subscriptions, or 0."""
        return max((one.joined_ms for one in self.replays), default=0)

    def list_unsubscribes(self, now_ms: int) -> dict[int, int]:
        """Returns those of `unsubscribes` that SubscriptionsDeleted still counts."""
        return {at_s: count for at_s, count in self.unsubscribes.items() if now_ms // 1_000 - at_s < DELETED_S}

    def find_subscription(self, subscription_id: str) -> Subscription | None:
        start, end = self._locate(subscription_id)
        return self.subscriptions[start] if start < end else None

    def with_subscription(self, subscription: Subscription) -> Topic:
        """Returns the topic with this subscription added, or in place of the one with its id."""
        return self._splice(subscription.id, subscription)

    def without_subscription(self, subscription_id: str) -> Topic:
        return self._splice(subscription_id)

    def build_arn(self, subscription: Subscription) -> str:
        return f"{self.arn}:{subscription.id}"

    def _locate(self, subscription_id: str) -> tuple[int, int]:
        """Returns the subscription's slice of `subscriptions`, which is empty if there is none."""
        ordered, key = self.subscriptions, attrgetter("id")
        return bisect_left(ordered, subscription_id, key=key), bisect_right(ordered, subscription_id, key=key)

    def _splice(self, subscription_id: str, *new: Subscription) -> Topic:
        start, end = self._locate(subscription_id)
        return msgspec.structs.replace(self, subscriptions=self.subscriptions[:start] + new + self.subscriptions[end:])


class Notification(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Holds a message to be published."""

    message: str
    subject: str | None = None
    structure: str | None = None
    """MessageStructure: with "json", `message` is an object with a text for each protocol."""
    attributes: tuple[Attribute, ...] = ()
    group: str | None = None
    dedup_id: str | None = None
    trace_header: str | None = None
    texts: dict[str, str] = {}
    """Once it is checked: the texts for the protocols of webhooks, where they differ from `message`."""


class CopyOutcome(StrEnum):
    """Names what became of one subscriber's copy of a published message. A webhook's copy is first QUEUED. Then it has
    one more outcome for each call: RETRIED, or a final one."""

    DELIVERED = "delivered"
    DEAD_LETTERED = "dead_lettered"
    KEPT = "kept"
    DROPPED = "dropped"
    QUEUED = "queued"
    RETRIED = "retried"


class Copy(msgspec.Struct, frozen=True, gc=False):
    """Records what became of a published message for one matching subscription. If a queue took it, `queue` has it as
    `message_id`. `reason`: why the subscriber did not take it."""

    subscription: Subscription
    outcome: CopyOutcome
    queue: Queue | None = None
    message_id: str = ""
    reason: str = ""
    origin: int = 0
    """If another attempt at the call had stored this copy, the address of the publish that it names."""


class Published(msgspec.Struct, frozen=True, gc=False):
    """Records an acknowledged publish. A duplicate has the id and the sequence of the first, and no copies."""

    notification: Notification
    message_id: str
    sequence: int = 0
    """The sequence number on a FIFO topic, or 0 on a standard topic."""
    is_duplicate: bool = False
    copies: tuple[Copy, ...] = ()


def compare_subscriptions(old: Topic | None, new: Topic) -> dict[str, tuple[Subscription | None, Subscription | None]]:
    """Returns the subscriptions that differ, by id, as they were and as they are. The objects that both topics share at
    their start and end are not read, so this is cheap if `new` was made from `old` by one change."""
    before, after = old.subscriptions if old else (), new.subscriptions
    shortest = min(len(before), len(after))
    head = _count_shared(before, after, shortest)
    tail = _count_shared(reversed(before), reversed(after), shortest - head)
    was, now = ({one.id: one for one in each[head : len(each) - tail]} for each in (before, after))
    return {key: (was.get(key), now.get(key)) for key in was | now if was.get(key) != now.get(key)}


def _count_shared(one: Iterable[object], other: Iterable[object], most: int) -> int:
    return next(compress(range(most), map(is_not, one, other, strict=False)), most)


def mask_password(url: str) -> str:
    """Returns the URL with MASK in place of its password. The URL need not be valid or have a scheme; other text
    stays."""
    return _PASSWORD.sub(rf"\g<1>{MASK}@", url)


def redact_url(url: str) -> str:
    """Returns only the scheme, host and port of a webhook's URL, for logs and errors: its user, path or query is often
    its secret. The URL need not be valid; text without `://` only loses its password."""
    scheme, separator, rest = mask_password(url).partition("://")
    return scheme + separator + re.split("[/?#]", rest, maxsplit=1)[0].rpartition("@")[2]


def is_masked(url: str) -> bool:
    """Returns whether it has MASK in place of a password."""
    found = _PASSWORD.match(url)
    return found is not None and found[0] == f"{found[1]}{MASK}@"


def infer_attributes(name: str) -> dict[str, str]:
    """Returns the attributes that a topic's name implies in commands and configuration files. CreateTopic infers
    none."""
    return {"FifoTopic": "true"} if name.endswith(".fifo") else {}
