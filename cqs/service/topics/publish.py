"""Implements Publish. The fan-out sends a copy of the message to every matching queue, and to the internal queue of
every matching webhook. A publish is acknowledged when all copies are durable.

A FIFO topic first claims (reserves) the deduplication id in the store, but confirms the claim only after the fan-out.
So a repeat of a publish that broke off is no duplicate, and FIFO queues that have the message already ignore it:

    first attempt                     its repeat                        if the id counted from the claim
    ─────────────                     ──────────                        ────────────────────────────────
    claims, sends to A, dies
                                      claims: taken over                a duplicate: acknowledged,
                                      sends to A (ignored) and B        and B never gets it
                                      confirms
"""

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import NamedTuple, cast

from msgspec.structs import replace

from cqs.errors import CqsError, InvalidParameter, Overloaded, StoreBehind, after_a_write
from cqs.model import ids, limits
from cqs.model.identity import Mode
from cqs.model.invocation import Invocation
from cqs.model.topic import Notification, Published, Subscription
from cqs.service.engine import Engine
from cqs.service.topics import admission, envelope, notification_rules, retries
from cqs.service.topics.envelope import Envelope
from cqs.service.topics.fan_out import FanOut
from cqs.service.topics.registry import CompiledTopic
from cqs.store.interface import Claim, Wanted


class Origin(NamedTuple):
    """Describes where a publish comes from. `mode` decides into which queues it may go; `base_url` is the server's, as
    the publisher reaches it; `producer` chooses the shard in each queue."""

    mode: Mode
    base_url: str
    producer: str = ""
    invocation: Invocation | None = None


async def publish(
    engine: Engine, compiled: CompiledTopic, notifications: Sequence[Notification], origin: Origin
) -> list[Published]:
    """Checks messages, stores a copy for each matching subscription, and returns the results in order. Raises what
    `notification_rules.check_all` raises, InvalidParameter for too many bytes of copies, and Overloaded: then nothing
    was delivered. After ServiceUnavailable, StoreUnavailable or OutcomeUnknown some queues may have a copy."""
    attempt = partial(_attempt, engine, compiled, notifications, origin)
    try:
        return await (retries.run_in_turn(engine, origin.invocation, attempt) if origin.invocation else attempt())
    except StoreBehind as error:
        raise Overloaded from error


async def publish_all(
    engine: Engine, compiled: CompiledTopic, publishes: Sequence[tuple[Sequence[Notification], Origin]]
) -> Sequence[list[Published] | Exception]:
    """Serves a group of calls to one topic, and returns in order what `publish` returns or raises for each."""
    results = await asyncio.gather(*[publish(engine, compiled, *call) for call in publishes], return_exceptions=True)
    return cast("list[list[Published] | Exception]", results)


async def _attempt(
    engine: Engine, compiled: CompiledTopic, notifications: Sequence[Notification], origin: Origin
) -> list[Published]:
    notifications = notification_rules.check_all(compiled.topic, notifications)
    matches = await engine.topics.match(compiled, notifications)
    size = sum(map(_measure_copies, notifications, matches, strict=True))
    if size > limits.FAN_OUT_BYTES_MAX:
        raise InvalidParameter(
            "Message too long", f"its copies would have {size} bytes, and one call may make {limits.FAN_OUT_BYTES_MAX}"
        )
    engine.cluster.membership.check()
    if compiled.topic.is_fifo:
        published = await _publish_in_order(engine, compiled, notifications, matches, origin)
    elif origin.invocation and origin.invocation.is_repeat:
        return await _publish_again(engine, compiled, notifications, matches, origin)
    else:
        claims = [Claim(address, 0, True) for address in engine.addresses.take(len(notifications))]
        published = await _fan_out(engine, compiled, notifications, matches, claims, origin)
    engine.listener.published(compiled.topic, published)
    return published


def _measure_copies(notification: Notification, subscriptions: Sequence[Subscription]) -> int:
    """Returns the bytes of all copies. If there is a text for each protocol, the largest counts for every copy."""
    if notification.texts:
        texts = {notification.message, *notification.texts.values()}
        return max(_measure_copies(replace(notification, message=text, texts={}), subscriptions) for text in texts)
    wrapped = sum(not one.is_raw for one in subscriptions)
    raw_size = notification_rules.measure(notification) * (len(subscriptions) - wrapped)
    return raw_size + (envelope.measure(notification) * wrapped if wrapped else 0)


async def _publish_again(
    engine: Engine,
    compiled: CompiledTopic,
    notifications: Sequence[Notification],
    matches: Sequence[Sequence[Subscription]],
    origin: Origin,
) -> list[Published]:
    """Serves an SDK's retry on a standard topic. A message of which every copy was stored before does not count as
    published again."""
    topic, call, claims = compiled.topic, origin.invocation, []
    assert call is not None
    for number, own in enumerate(matches):
        address = await retries.find_address(engine, topic, call.for_entry(number), own)
        claims.append(Claim(address or engine.addresses.next(), 0, True))
    published, new = [], []
    for one in await _fan_out(engine, compiled, notifications, matches, claims, origin):
        if one.copies and all(copy.origin for copy in one.copies):
            published.append(replace(one, message_id=ids.text_of(one.copies[0].origin)))
            engine.listener.publish_replayed(topic, 1)
        else:
            published.append(one)
            new.append(one)
    if new:
        engine.listener.published(topic, new)
    return published


async def _publish_in_order(
    engine: Engine,
    compiled: CompiledTopic,
    notifications: Sequence[Notification],
    matches: Sequence[Sequence[Subscription]],
    origin: Origin,
) -> list[Published]:
    """Publishes to a FIFO topic, leaving out duplicates. A node publishes to a group one call at a time, so that all
    queues get its messages in the order of their sequence numbers. Calls that overlap on different nodes have no order:
    queues may differ in which comes first."""
    topic, store = compiled.topic, engine.store
    window, is_by_group = topic.as_queue(), topic.attributes.get("FifoThroughputScope") == "MessageGroup"
    async with compiled.admission.admit(), AsyncExitStack() as locks:
        admitted_s = engine.clock.monotonic_s()
        for group in sorted({one.group or "" for one in notifications}):
            await locks.enter_async_context(engine.topics.locks[topic.uid, group])
        if engine.clock.monotonic_s() - admitted_s > admission.GROUP_WAIT_S_MAX:
            raise StoreBehind(admission.BEHIND)
        wanted = [
            Wanted((one.group or "") if is_by_group else "", one.dedup_id or "", address)
            for one, address in zip(
                notifications, engine.addresses.take(len(notifications), store.partition_count), strict=True
            )
        ]
        claims = await store.claim(window, wanted, limits.DEDUP_WINDOW_MS)
        fresh = [claim.address for claim in claims if claim.is_new]
        try:
            published = await _fan_out(engine, compiled, notifications, matches, claims, origin)
            if fresh:
                with after_a_write(
                    "The message was delivered, but the deduplication id could not be recorded. Publishing "
                    "it again may cause a duplicate."
                ):
                    await store.confirm(window, fresh)
        except BaseException:
            with suppress(CqsError):  # The claims are then in doubt, and the repeat decides about them.
                await store.release(window, fresh)
            raise
    return published


async def _fan_out(
    engine: Engine,
    compiled: CompiledTopic,
    notifications: Sequence[Notification],
    matches: Sequence[Sequence[Subscription]],
    claims: Sequence[Claim],
    origin: Origin,
) -> list[Published]:
    """Delivers the messages whose claims are new."""
    topic, now_ms, call = compiled.topic, engine.clock.now_ms(), origin.invocation
    matches = [own if claim.is_new else () for own, claim in zip(matches, claims, strict=True)]
    envelopes = [
        Envelope(
            topic=topic,
            notification=one,
            message_id=ids.text_of(claim.address),
            sequence=claim.sequence,
            published_ms=now_ms,
            base_url=origin.base_url,
            invocation=call and replace(call.for_entry(number), origin=claim.address),
        )
        for number, (one, claim) in enumerate(zip(notifications, claims, strict=True))
    ]
    pairs = zip(envelopes, matches, strict=True)
    wrapped = dict.fromkeys(one.choose_version(each) for one, own in pairs for each in own if not each.is_raw)
    if wrapped and not topic.is_fifo:
        base_urls = origin.base_url, engine.tuning.certificate_base_url
        signatures = await engine.signing_keys.sign(topic, [one.members for one in wrapped], *base_urls)
        for one, signature in zip(wrapped, signatures, strict=True):
            one.signature = signature
    is_retry = call is not None and call.is_repeat
    fan_out = FanOut(engine=engine, compiled=compiled, mode=origin.mode, producer=origin.producer, is_retry=is_retry)
    if topic.is_fifo:
        fan_out.repeats_until_s = engine.clock.monotonic_s() + admission.REPEAT_S_MAX
    return [
        Published(
            notification=one.notification,
            message_id=one.message_id,
            sequence=one.sequence,
            is_duplicate=not claim.is_new,
            copies=tuple(copies),
        )
        for one, claim, copies in zip(envelopes, claims, await fan_out.run(envelopes, matches), strict=True)
    ]
