"""The table of a queue's options, with one row for each SQS attribute and each `cqs:` tag. The API, the console's form,
the commands, the reader of templates and docs/reference/queue-options.md derive from it. Rules between options are
functions in `cqs.service`."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import Any

from cqs.errors import InvalidAttributeValue, InvalidParameterValue
from cqs.model import limits
from cqs.model.flow import BACKOFF_MS_MAX, BACKOFF_MS_MIN, RATE_MAX, RATE_MIN, Backoff
from cqs.model.layout import SHARDS_MAX
from cqs.model.options.kinds import JSON, SECONDS, SWITCH, Kind, choice, duration, number, quota, threshold, words
from cqs.model.options.pause_end import read_pause_end, write_pause_end
from cqs.model.options.redrive import parse_redrive, parse_redrive_allow, write_redrive, write_redrive_allow
from cqs.model.queue import DEAD_LETTER, EXPIRED_TAG, DedupScope, ThroughputLimit
from cqs.util.duration import parse_duration_ms

KMS_KEY_MAX, QUOTA_MAX = 2_048, 1_000_000
HINT_AUTO, HINT_MAX = 0, 1_000


class Fits(StrEnum):
    """Names the queues on which an option has an effect. An attribute fits ALL or FIFO, and is refused elsewhere."""

    ALL = "all"
    FIFO = "FIFO"
    STANDARD = "standard"
    POOLS = "pools"
    AUTOSCALED = "autoscaled"


@dataclass(frozen=True)
class Option:
    """Describes one option of a queue. `field` names the field that holds its value: in `Settings` for an attribute, in
    `Pool` for a pool's tag, in `Flow` for a flow control, and in `Sla` for a tag of the autoscaler. It is "" for a tag
    that code reads through this row."""

    name: str
    field: str
    kind: Kind
    fits: Fits
    help: str


@dataclass(frozen=True)
class QueueAttribute(Option):
    """Describes an option that is set as one of SQS's queue attributes."""

    label: str
    """What the console calls it."""

    def parse(self, text: str) -> Any:
        """Converts the attribute's text to the value of its field. Raises InvalidAttributeValue or, for a document,
        InvalidParameterValue."""
        if (value := self.kind.read(text)) is None and self.kind.allowed != JSON:
            reason = self.kind.refusal.format(name=self.name) or f"Must be {self.kind.allowed}."
            if self.kind.labels:
                raise InvalidAttributeValue.with_reason(self.name, "not a supported value.").hinted(reason)
            raise InvalidAttributeValue.of(self.name, reason)
        return value

    def suits(self, *, is_fifo: bool) -> bool:
        return is_fifo or self.fits is not Fits.FIFO


class Tag(Option):
    """Describes an option of CQS's own, which is set as a `cqs:` tag so that any SDK can set it."""

    def find(self, tags: Mapping[str, str]) -> Any:
        """Returns this tag's parsed value, or None if it is missing or invalid. A strict or an older server may have
        stored an invalid value."""
        return self.kind.read(tags[self.name]) if self.name in tags else None

    def parse(self, tags: Mapping[str, str]) -> Any:
        """Returns this tag's parsed value, or None if it is missing. Raises InvalidParameterValue."""
        if (value := self.find(tags)) is None and self.name in tags:
            reason = self.kind.refusal.format(name=self.name) or f"{self.name} is {self.kind.allowed}."
            raise InvalidParameterValue.of(tags[self.name][: limits.TAG_VALUE_MAX], "TagValue", reason)
        return value


def _read_key(text: str) -> str | None:
    return None if len(text) > KMS_KEY_MAX or limits.BAD_CHARACTER.search(text) else text


def _read_shards(text: str) -> tuple[int, int] | None:
    found = re.fullmatch("([1-9][0-9]?)(?:-([1-9][0-9]?))?", text)
    low, high = (int(found[1]), int(found[2] or found[1])) if found else (0, 0)
    return (low, high) if 1 <= low <= high <= SHARDS_MAX else None


def _read_rate(text: str) -> float | None:
    is_number = re.fullmatch(r"[0-9]*\.?[0-9]+", text)
    return float(text) if is_number and RATE_MIN <= float(text) <= RATE_MAX else None


def _read_backoff(text: str) -> Backoff | None:
    """Reads a range, or one duration for a fixed delay. In a range, each end needs its unit: `1-5m` is ambiguous."""
    ends = text.split("-")
    try:
        low_ms, high_ms = parse_duration_ms(ends[0]), parse_duration_ms(ends[-1])
    except ValueError:
        return None
    is_clear = len(ends) <= 2 and not any(end.strip()[-1].isdigit() for end in ends)
    return Backoff(low_ms, high_ms) if is_clear and BACKOFF_MS_MIN <= low_ms <= high_ms <= BACKOFF_MS_MAX else None


def _read_queue_name(text: str) -> str | None:
    return text if limits.QUEUE_NAME.fullmatch(text) else None


_BACKOFF_RULE = "a delay such as 30s or a rising range such as 10s-15m, with units, between 1s and 12h"
_HINT = threshold(HINT_MAX, "messages")
_KEY_RULE = f"at most {KMS_KEY_MAX} characters that XML 1.0 allows"
_ENCRYPTS = "[Encrypts the queue's messages](../guides/security.md#encrypt-messages)"
# fmt: off
ATTRIBUTES = {one.name: one for one in (
    QueueAttribute("VisibilityTimeout", "visibility_ms", duration(0, limits.VISIBILITY_S_MAX), Fits.ALL,
                   "How long a received message stays hidden from other receives.", "Visibility timeout"),
    QueueAttribute("MaximumMessageSize", "message_size_max",
                   number(limits.MESSAGE_SIZE_SETTING_MIN, limits.MESSAGE_SIZE_MAX, "bytes"), Fits.ALL,
                   "Maximum size of a message, counting its body and its attributes.", "Maximum message size"),
    QueueAttribute("MessageRetentionPeriod", "retention_ms",
                   duration(limits.RETENTION_S_MIN, limits.RETENTION_S_MAX), Fits.ALL,
                   "How long the queue keeps a message before deleting it.", "Retention"),
    QueueAttribute("DelaySeconds", "delay_ms", duration(0, limits.DELAY_S_MAX), Fits.ALL,
                   "How long a new message waits before it can be received.", "Delivery delay"),
    QueueAttribute("ReceiveMessageWaitTimeSeconds", "receive_wait_ms", duration(0, limits.WAIT_S_MAX),
                   Fits.ALL, "How long a receive waits for a message by default.", "Receive wait time"),
    QueueAttribute("Policy", "policy", Kind("a policy, or empty to remove it", str), Fits.ALL,
                   "Who may use the queue, besides the account that owns it.", "Access policy"),
    QueueAttribute("RedrivePolicy", "redrive", Kind(JSON, partial(parse_redrive, "RedrivePolicy"), write_redrive),
                   Fits.ALL,
                   "The dead-letter queue, and the number of receives after which a message moves there.",
                   "Dead-letter queue"),
    QueueAttribute("RedriveAllowPolicy", "redrive_allow",
                   Kind(JSON, partial(parse_redrive_allow, "RedriveAllowPolicy"), write_redrive_allow),
                   Fits.ALL, "Which queues may use this queue as their dead-letter queue.", "Queues that may use it"),
    QueueAttribute("KmsMasterKeyId", "kms_key_id", Kind(_KEY_RULE, _read_key, refusal=f"Must have {_KEY_RULE}."),
                   Fits.ALL,
                   f"{_ENCRYPTS} with the server's master key, unless the setting `auth` is `open`. CQS never calls "
                   "AWS KMS.",
                   "KMS key id"),
    QueueAttribute("KmsDataKeyReusePeriodSeconds", "kms_reuse_s",
                   number(limits.KMS_REUSE_S_MIN, limits.KMS_REUSE_S_MAX, SECONDS), Fits.ALL,
                   "CQS reports this value to clients, but does not use it.", "Key reuse"),
    QueueAttribute("SqsManagedSseEnabled", "is_sse_managed", SWITCH, Fits.ALL,
                   f"{_ENCRYPTS}. If the setting `auth` is `open`, this attribute has no effect. Otherwise its default "
                   "is false, unless the setting `encrypt_messages` is on.",
                   "Managed encryption"),
    QueueAttribute("FifoQueue", "is_fifo", SWITCH, Fits.FIFO,
                   "Makes the queue a FIFO queue. A queue's type can't be changed later.", "FIFO"),
    QueueAttribute("ContentBasedDeduplication", "is_content_dedup", SWITCH, Fits.FIFO,
                   "Deduplicates messages by their bodies. Without this option, each send needs a deduplication id.",
                   "Content-based deduplication"),
    QueueAttribute("DeduplicationScope", "dedup_scope",
                   choice({DedupScope.QUEUE: "Queue", DedupScope.GROUP: "Message group"}), Fits.FIFO,
                   "Whether a deduplication id must be unique in the whole queue or in its message group.",
                   "Deduplication scope"),
    QueueAttribute("FifoThroughputLimit", "throughput_limit",
                   choice({ThroughputLimit.QUEUE: "Queue", ThroughputLimit.GROUP: "Message group"}), Fits.FIFO,
                   "The value perMessageGroupId (high throughput mode) requires deduplication per message group.",
                   "Throughput limit per"),
)}
FLOW_TAGS = (
    RATE := Tag("cqs:rate", "rate", Kind(f"a number of deliveries a second from {RATE_MIN} to {RATE_MAX}", _read_rate),
                Fits.ALL, "[Limits the delivery rate](../guides/flow-control.md#limit-the-rate) of the whole queue."),
    CONCURRENCY := Tag("cqs:concurrency", "concurrency", threshold(QUOTA_MAX, "messages"), Fits.ALL,
                       "[Limits the number of messages in flight](../guides/flow-control.md#limit-the-concurrency)."),
    BACKOFF := Tag("cqs:backoff", "backoff", Kind(_BACKOFF_RULE, _read_backoff),
                   Fits.ALL,
                   "[Delays the next delivery](../guides/flow-control.md#back-off) after a visibility timeout ends."),
    MAX_MESSAGES := Tag("cqs:max-messages", "messages_max", threshold(1_000_000_000, "messages"), Fits.ALL,
                        "[Refuses sends](../guides/flow-control.md#bound-the-length) while the queue holds this "
                        "many messages."),
    ARCHIVE := Tag("cqs:archive", "archive", Kind("the name of another queue, not its URL or ARN", _read_queue_name),
                   Fits.ALL,
                   "The queue that [keeps deleted messages](../guides/flow-control.md#keep-deleted-messages)."),
)
_TAGS = (
    *FLOW_TAGS,
    PAUSED := Tag("cqs:paused", "", Kind("true, false, or an end time such as 2030-01-31T08:00:00Z", read_pause_end,
                  write_pause_end), Fits.ALL, "[Stops deliveries](../guides/operations.md#pause-a-queue)."),
    POOL := Tag("cqs:pool", "", words("true", "false"), Fits.STANDARD,
                "Makes the queue a [pool](../guides/pools.md)."),
    Tag("cqs:dequeue-max", "dequeue_max", quota(1, 10, "messages"), Fits.POOLS,
        "Number of messages that a zone delivers in one turn."),
    Tag("cqs:zone-concurrency", "zone_concurrency", quota(0, QUOTA_MAX, "messages"), Fits.POOLS,
        "Maximum number of messages in flight for each zone. 0 means no limit."),
    Tag("cqs:tenant-concurrency", "tenant_concurrency", quota(0, QUOTA_MAX, "messages"), Fits.POOLS,
        "Maximum number of messages in flight for each tenant. 0 means no limit."),
    Tag("cqs:tenant-rate", "tenant_rate", quota(0, QUOTA_MAX, "deliveries a second"), Fits.POOLS,
        "Maximum delivery rate for each tenant. 0 means no limit."),
    DELIVERY := Tag("cqs:delivery", "",
                    words("single", advice="Without the tag, messages are delivered at least once."), Fits.ALL,
                    "Makes every receive a [pop](extensions.md#popmessages), which deletes messages before "
                    "returning them."),
    SHARDS := Tag("cqs:shards", "",
                  Kind(f"a count from 1 to {SHARDS_MAX}, or a range such as 1-{SHARDS_MAX}", _read_shards), Fits.ALL,
                  "The number of [shards](../guides/shards.md). A range makes a standard queue *autoscaled*."),
    AUTOSCALE := Tag("cqs:autoscale", "", words("dry-run", "on"), Fits.AUTOSCALED,
                     "With dry-run, the autoscaler records its decisions but does not carry them out."),
    Tag("cqs:shard-rate", "rate", threshold(10_000_000, "messages a second"), Fits.AUTOSCALED,
        "Highest send rate that one shard should carry."),
    Tag("cqs:shard-bandwidth", "bandwidth", threshold(100_000_000_000, "bytes a second"), Fits.AUTOSCALED,
        "Highest data rate that one shard should carry."),
    Tag("cqs:shard-latency", "latency_ms", threshold(20_000, "milliseconds"), Fits.AUTOSCALED,
        "Highest mean time that one shard should take to hand a message to a waiting receive."),
    Tag("cqs:shard-clients", "clients", threshold(1_000_000, "producers and listeners"), Fits.AUTOSCALED,
        "Most clients that one shard should serve. A listener is a waiting long poll."),
    Tag(EXPIRED_TAG, "", words(DEAD_LETTER), Fits.ALL,
        "Expired messages [move to the dead-letter queue](extensions.md#dead-lettering-expired-messages)."),
    HINT := Tag("cqs:consistency-hint", "", Kind(f"a whole number from 1 to {HINT_MAX}, or auto",
                lambda text: HINT_AUTO if text == "auto" else _HINT.read(text)), Fits.STANDARD,
                "While Redis is unavailable, receives pick at random among this many of the oldest messages, which "
                "[reduces duplicates](extensions.md#consistency-hint)."),
)
# fmt: on
TAGS = {one.name: one for one in _TAGS}
BY_FIELD = {one.field: one for one in ATTRIBUTES.values()}
FIFO_SWITCHES = [name for name, one in ATTRIBUTES.items() if one.fits is Fits.FIFO and one.kind is SWITCH]
"""The boolean attributes of FIFO queues. On a standard queue, SQS calls them unknown even if they are false."""
POOL_TAGS = [one for one in TAGS.values() if one.fits is Fits.POOLS]
AUTOSCALER_TAGS = {name: one for name, one in TAGS.items() if one.fits is Fits.AUTOSCALED}
