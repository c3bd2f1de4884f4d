"""The tags of shards and their limits, and which queues may have them. Violations raise InvalidParameterValue."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from cqs import limits
from cqs.errors import InvalidParameterValue
from cqs.layout import SHARDS_MAX
from cqs.queue import DedupScope, Queue, ThroughputLimit
from cqs.sharding.routing import is_routed_by_group
from cqs.sharding.sla import Sla

SHARDS_TAG = "cqs:shards"
AUTOSCALE_TAG, DRY_RUN, ON = "cqs:autoscale", "dry-run", "on"
LIMIT_TAGS = {
    "cqs:shard-rate": ("rate", "messages a second", 10_000_000),
    "cqs:shard-bandwidth": ("bandwidth", "bytes a second", 100_000_000_000),
    "cqs:shard-latency": ("latency_ms", "milliseconds", 20_000),
    "cqs:shard-clients": ("clients", "producers and listeners", 1_000_000),
}
"""The field of `Sla`, the unit and the highest value of each."""
_NUMBER = re.compile(r"[1-9][0-9]{0,11}")
_RANGE = re.compile(r"([1-9][0-9]?)(?:-([1-9][0-9]?))?")


class ShardRange(NamedTuple):
    """How many shards may take sends; a fixed count if both are equal."""

    low: int = 1
    high: int = 1

    def clamp(self, count: int) -> int:
        return min(max(count, self.low), self.high)


def parse_range(tags: Mapping[str, str]) -> ShardRange:
    value = tags.get(SHARDS_TAG)
    if value is None:
        return ShardRange()
    found = _RANGE.fullmatch(value)
    if found is None or not int(found[1]) <= int(found[2] or found[1]) <= SHARDS_MAX:
        raise _invalid(value, f"{SHARDS_TAG} is a count from 1 to {SHARDS_MAX}, or a range such as 1-{SHARDS_MAX}.")
    return ShardRange(int(found[1]), int(found[2] or found[1]))


def check_limits(before: Mapping[str, str], after: Mapping[str, str]) -> None:
    """Checks only tags that have changed: an old queue may have had these names as plain tags."""
    for tag, value in after.items():
        if value == before.get(tag):
            continue
        if tag == AUTOSCALE_TAG and value not in (DRY_RUN, ON):
            raise _invalid(value, f"{tag} is {DRY_RUN} or {ON}.")
        if tag in LIMIT_TAGS and not _read_limit(after, tag):
            _, unit, highest = LIMIT_TAGS[tag]
            raise _invalid(value, f"{tag} is a whole number of {unit} from 1 to {highest}.")


def read_sla(queue: Queue) -> Sla:
    """Never raises: an invalid limit counts as not set, and an invalid range as the present count."""
    try:
        low, high = parse_range(queue.tags)
    except InvalidParameterValue:
        low = high = queue.layout.writable if queue.layout else 1
    given = {field: limit for tag, (field, _, _) in LIMIT_TAGS.items() if (limit := _read_limit(queue.tags, tag))}
    return Sla(low=low, high=high, is_dry_run=queue.tags.get(AUTOSCALE_TAG) == DRY_RUN, **given)


def _read_limit(tags: Mapping[str, str], tag: str) -> int:
    """0 = not set, or invalid."""
    value = tags.get(tag, "")
    return int(value) if _NUMBER.fullmatch(value) and int(value) <= LIMIT_TAGS[tag][2] else 0


def check_change(before: Queue | None, after: Queue, wanted: ShardRange) -> None:
    """For a queue whose tag has changed, or that has just become a pool. `before` is None for a new queue."""
    if not is_routed_by_group(after):
        return
    value = after.tags.get(SHARDS_TAG, "1")
    kind, unit = ("a pool", "tenant") if after.pool else ("a FIFO queue", "message group")
    reason = f"The number of shards of {kind} is chosen when it is created, since each {unit} must stay on one shard."
    if wanted.low != wanted.high:
        raise _invalid(value, f"{reason} Give a count, not a range.")
    if before is not None and before.shard_count > 1 and not is_routed_by_group(before):
        raise _invalid("true", f"A queue that has had shards can't become a pool. {reason} Create a new queue.")
    if before is not None and wanted.low != before.shard_count:
        raise _invalid(value, f"{reason} Create a new queue.")


def check_settings(queue: Queue) -> None:
    """Each shard of a FIFO queue deduplicates only its own groups."""
    settings = queue.settings
    is_by_group = settings.dedup_scope is DedupScope.GROUP and settings.throughput_limit is ThroughputLimit.GROUP
    if settings.is_fifo and queue.layout is not None and not is_by_group:
        raise _invalid(
            str(queue.layout.extent),
            "A FIFO queue with several shards needs high throughput mode: DeduplicationScope messageGroup and "
            "FifoThroughputLimit perMessageGroupId.",
        )


def _invalid(value: str, reason: str) -> InvalidParameterValue:
    return InvalidParameterValue.of(value[: limits.TAG_VALUE_MAX], "TagValue", reason)
