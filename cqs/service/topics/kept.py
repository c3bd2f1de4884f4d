"""Keeps the copies of published messages that neither a subscriber nor its dead-letter queue accepted, so that they can
be inspected and sent again.

They are messages of an ordinary standard queue, one for each subscription, created at its first refusal. So retention,
fill, journal and metrics need nothing new. Its account, KEPT_ACCOUNT, is no account id: no caller has it, and no queue
URL names it. An attribute of each copy says why it was refused.

The publisher was told that the copies are stored, so a subscriber that exists keeps all of them, as its queue would.

A subscription whose queue is missing is an orphan. It refuses every copy, and many may be forgotten at once. So the
orphans of an account divide ORPHANS_BYTES_MAX and ORPHANS_COUNT_MAX evenly, and none keeps more than COUNT_MAX.
One pool would be filled by the forgotten ones, and leave nothing for a queue that is gone for a minute. No copy is
removed when a share shrinks, so orphans that arise and fill up one after another hold more: 1 + 1/2 + 1/3 … times the
limit, which is four times for 30 of them, and about twelve times at most.

A queue does not track its total size. So an orphan's limit is on the number of copies, and is lower for a larger new
copy. The n-th copy has at most 1 / n of the share, which adds up to about six shares if the copies get ever smaller.
"""

from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256
from typing import cast

import structlog
from msgspec.structs import replace

from cqs.errors import CacheUnavailable, CqsError, QueueDoesNotExist, ServiceUnavailable
from cqs.model import limits
from cqs.model.message import Attribute, Message
from cqs.model.queue import Queue, QueueName
from cqs.model.topic import KEPT_ACCOUNT, Copy, CopyOutcome, Subscription, Topic, TopicName
from cqs.service import counts, queues, send
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput, size_of
from cqs.service.topics import copy_queues, topics
from cqs.service.topics.registry import KeptCount
from cqs.util.failures import isolate
from cqs.util.loops import Loop

DAY_MS = 86_400_000
COUNT_MAX, ORPHANS_COUNT_MAX, ORPHANS_BYTES_MAX = 10_000, 100_000, 128 << 20
COPY_BYTES_MAX = 7 * limits.MESSAGE_SIZE_MAX
"""More than any copy has: in an envelope, each byte of a message may take six."""
SUBSCRIBER_TAG = "subscriber"
"""The tag that names the subscribed queue, as ACCOUNT:NAME."""
RECOUNT_S = 5
"""How long a count of copies is reused. Meanwhile a node adds its own copies to it, but not those of other nodes."""
LOG_S, CLEAN_UP_S = 60, 600
REASON, REASON_MAX = "AWS.cqs.reason", 500
"""The name of the attribute that says why a copy was refused, and its longest value. No publisher may use a name with
this prefix."""
_log = structlog.get_logger("cqs.topics")


def name_queue(topic: Topic, subscription: Subscription) -> QueueName:
    """Returns the name of the queue for a subscription's kept copies. It is the same for a later subscription of that
    queue or URL. The topic's name is in it for those who read metrics."""
    endpoint = subscription.endpoint
    subscriber = endpoint.split(":")[-2:] if subscription.is_queue else [subscription.owner, endpoint]
    pair = ":".join([topic.account, topic.name, *subscriber])
    return QueueName(KEPT_ACCOUNT, f"{topic.name[:40].replace('.', '-')}-{sha256(pair.encode()).hexdigest()[:32]}")


async def find_or_create(engine: Engine, topic: Topic, subscription: Subscription) -> Queue:
    """Returns the queue for a subscription's kept copies, which is created at its first use. Raises as
    `queues.create`."""
    tags = {SUBSCRIBER_TAG: ":".join(subscription.endpoint.split(":")[-2:])} if subscription.is_queue else {}
    subscriber = engine.registry.of_arn(subscription.endpoint) if subscription.is_queue else None
    return await copy_queues.find_or_create(engine, topic, name_queue(topic, subscription), tags, subscriber)


async def keep(
    engine: Engine, topic: Topic, subscription: Subscription, refused: Sequence[tuple[MessageInput, str]]
) -> list[Copy]:
    """Stores copies, each given with its reason, durably and without the rules of a send, which they may have broken.
    Those of an orphan that find no room are dropped. Raises ServiceUnavailable, StoreUnavailable, OutcomeUnknown."""
    queue = await find_or_create(engine, topic, subscription)
    held, inputs = await estimate(engine, queue), {}
    orphans = max(1, _count_orphans(engine, topic.account)) if _is_orphan(engine, queue) else 0
    copies = [Copy(subscription, CopyOutcome.DROPPED, reason=reason) for _, reason in refused]
    for number, (given, reason) in enumerate(refused):
        size = size_of(given)
        if not orphans or _fits_share(held.count + 1, size, orphans):
            held.count += 1
            attribute = Attribute(REASON, "String", reason[:REASON_MAX].encode())
            inputs[number] = replace(given, attributes=(*given.attributes, attribute))
        elif engine.clock.monotonic_s() - held.logged_s >= LOG_S:
            held.logged_s = engine.clock.monotonic_s()
            facts = {"kept": held.count, "bytes": size, "missing_queues": orphans}
            _log.error("notification_dropped", topic=topic.name, queue=subscription.label, **facts)
    try:
        results = await send.send_batch(engine, queue, list(inputs.values()), topic.account, needs_check=False)
    except CqsError as error:
        held.count -= len(inputs)
        if isinstance(error, QueueDoesNotExist):
            raise ServiceUnavailable from error
        raise
    for number, sent in zip(inputs, cast("list[send.Sent]", results), strict=True):
        held.count -= bool(sent.origin)
        copies[number] = Copy(
            subscription, CopyOutcome.KEPT, queue, sent.message_id, copies[number].reason, sent.origin
        )
    return copies


def _fits_share(count: int, size: int, orphans: int) -> bool:
    """Returns whether one of that many orphans may keep `count` copies of `size` bytes."""
    return count <= min(COUNT_MAX, ORPHANS_COUNT_MAX // orphans) and count * size <= ORPHANS_BYTES_MAX // orphans


def _is_orphan(engine: Engine, holder: Queue) -> bool:
    """Returns whether this queue of kept copies is for a subscribed queue that does not exist."""
    account, _, name = holder.tags.get(SUBSCRIBER_TAG, "").partition(":")
    return bool(name) and not engine.registry.has(QueueName(account, name))


def _count_orphans(engine: Engine, account: str) -> int:
    """Counts the orphans of an account's topics. The count is reused for up to RECOUNT_S, unless a queue is created or
    deleted."""
    registry, counted = engine.registry, engine.topics.orphan_counts
    state = len(registry), registry.discard_count, engine.clock.monotonic_s() // RECOUNT_S
    if account not in counted or counted[account][0] != state:
        holders = [one for one in registry.of_account(KEPT_ACCOUNT) if one.tags.get("account") == account]
        counted[account] = state, sum(_is_orphan(engine, one) for one in holders)
    return counted[account][1]


async def estimate(engine: Engine, queue: Queue) -> KeptCount:
    """Estimates how many copies a subscription's queue has. While the cache is unavailable, the last count stays in
    use. Raises StoreUnavailable."""
    async with engine.topics.locks[queue.key]:
        held = engine.topics.kept_counts.setdefault(queue.storage_id, KeptCount())
        if engine.clock.monotonic_s() - held.counted_s >= RECOUNT_S:
            with suppress(CacheUnavailable):
                held.count = (await counts.count(engine, queue)).ready
            held.counted_s = engine.clock.monotonic_s()
    return held


def split_reason(message: Message) -> tuple[Message, str]:
    """Returns the copy as its queue would have got it, and why that refused it; "" for a message that is no kept
    copy."""
    reason = next((one.value.decode() for one in message.attributes if one.name == REASON), "")
    return replace(message, attributes=tuple(one for one in message.attributes if one.name != REASON)), reason


def build_loop(engine: Engine) -> Loop:
    """Returns a loop that cleans up while this node leads."""

    async def step() -> None:
        if engine.cluster.leadership.is_held:
            await clean_up(engine)

    return Loop("kept copies", "Kept copies may expire without a warning.", step, CLEAN_UP_S, engine.clock)


async def clean_up(engine: Engine) -> None:
    """Deletes the empty queues of subscriptions that have ended, and warns of copies in their last day."""
    for queue in engine.registry.of_account(KEPT_ACCOUNT):
        with isolate(queue.name):
            topic = await topics.find(engine, TopicName(queue.tags.get("account", ""), queue.tags.get("topic", "")))
            is_ended = topic is None or all(name_queue(topic, one) != queue.key for one in topic.subscriptions)
            held = await counts.count(engine, queue)
            if is_ended and not held.ready:
                await queues.delete(engine, queue)
            elif held.oldest_ms and engine.clock.now_ms() - held.oldest_ms > copy_queues.RETENTION_MS - DAY_MS:
                _log.warning("kept_copies_expiring", queue=queue.name, count=held.ready)
