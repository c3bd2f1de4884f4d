"""Implements Publish, for a group of calls to one topic. The fan-out sends a copy of each message to every matching
queue, and to the internal queue of every matching webhook. A call is acknowledged when all its copies are durable.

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
from collections.abc import Awaitable, Sequence
from contextlib import AsyncExitStack, suppress
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cqs.errors import CqsError, InvalidParameter, OutcomeUnknown, Overloaded, SqsError, StoreBehind, after_a_write
from cqs.model import ids, limits
from cqs.model.identity import Mode
from cqs.model.invocation import Invocation
from cqs.model.topic import Notification, Published
from cqs.service.engine import Engine
from cqs.service.topics import admission, envelope, notification_rules, retries
from cqs.service.topics.envelope import Envelope
from cqs.service.topics.fan_out import FanOut
from cqs.service.topics.recipient import Recipient
from cqs.service.topics.registry import CompiledTopic
from cqs.store.interface import Claim, Wanted
from cqs.util import steps
from cqs.util.aio import gather_all, run_eagerly

HOLD_S_MAX = 1.0
"""How long a call whose filters are costly may delay the answers to the cheap calls of its group."""
_Matches = Sequence[Sequence[Recipient]]


class Origin(NamedTuple):
    """Describes where a publish comes from. `mode` decides into which queues it may go; `base_url` is the server's, as
    the publisher reaches it; `producer` chooses the shard in each queue."""

    mode: Mode
    base_url: str
    producer: str = ""
    invocation: Invocation | None = None


class _Call(msgspec.Struct, eq=False):
    """Holds one call of a group while it is served. `matches` has the recipients of each message."""

    notifications: Sequence[Notification]
    origin: Origin
    matches: _Matches = ()
    published: list[Published] = []
    errors: list[Exception] = []

    def choose_error(self) -> Exception:
        """Returns the error with which the call fails. Overloaded promises that nothing was stored."""
        first = self.errors[0]
        if not isinstance(first, StoreBehind):
            return first
        error: Exception = Overloaded()
        if any(one.copies for one in self.published) or not all(isinstance(one, StoreBehind) for one in self.errors):
            error = OutcomeUnknown("Some of the queues are behind, so only the others have got a copy.")
        error.__cause__ = first
        return error


async def publish(
    engine: Engine, compiled: CompiledTopic, notifications: Sequence[Notification], origin: Origin
) -> list[Published]:
    """Serves one call as `publish_all` does, and raises its error."""
    (result,) = await publish_all(engine, compiled, [(notifications, origin)])
    if isinstance(result, Exception):
        raise result
    return result


async def publish_all(
    engine: Engine, compiled: CompiledTopic, publishes: Sequence[tuple[Sequence[Notification], Origin]]
) -> Sequence[list[Published] | Exception]:
    """Checks the messages of calls that have one mode, stores a copy for each matching subscription, and returns the
    results or the error of each call. An SDK's retry and a call to a FIFO topic must be alone in their group.

    Nothing of a call was delivered after an error of `notification_rules.check_all`, InvalidParameter for too many
    bytes of copies, or Overloaded. After ServiceUnavailable, StoreUnavailable or OutcomeUnknown some queues may have a
    copy."""
    calls, everyone = [_Call(*one) for one in publishes], compiled.matcher.everyone
    for call in calls:
        try:
            call.notifications = notification_rules.check_all(compiled.topic, call.notifications)
            call.matches = [everyone or ()] * len(call.notifications)
        except SqsError as error:
            call.errors.append(error)
    with retries.Attempts(engine, [origin.invocation for _, origin in publishes if origin.invocation]) as attempts:
        assert len(calls) == 1 or not (attempts.is_retry or compiled.is_fifo)
        if attempts.earlier:
            await attempts.earlier.wait()
        await (_filter_and_serve if everyone is None else _serve)(engine, compiled, calls)
    return [call.choose_error() if call.errors else call.published for call in calls]


async def _filter_and_serve(engine: Engine, compiled: CompiledTopic, calls: Sequence[_Call]) -> None:
    """Serves the calls that are matched at once, and each costly one when it is matched. A group is answered as a
    whole, so a costly call among others has a time limit. An SDK's retry of it comes alone, and has none."""
    loop, costly = asyncio.get_running_loop(), {}
    for call in calls:
        if not call.errors:
            matching = run_eagerly(engine.topics.match(compiled, call.notifications), loop)
            if matching.done() and not matching.exception():
                call.matches = matching.result()
            else:
                costly[call] = matching
    cheap = [call for call in calls if call not in costly]
    limit_s = HOLD_S_MAX if cheap else steps.WAIT_S_MAX if len(calls) > 1 else None

    async def serve_later(call: _Call, matching: Awaitable[_Matches]) -> None:
        try:
            call.matches = await asyncio.wait_for(matching, limit_s)
        except Exception as error:
            call.errors.append(Overloaded() if isinstance(error, TimeoutError) else error)
        await _serve(engine, compiled, [call])

    serving = _serve(engine, compiled, cheap)
    await (gather_all(serving, *map(serve_later, costly, costly.values(), strict=True)) if costly else serving)


async def _serve(engine: Engine, compiled: CompiledTopic, calls: Sequence[_Call]) -> None:
    """Publishes the matched messages of the calls that have not failed."""
    if compiled.copy_bytes_max > limits.FAN_OUT_BYTES_MAX:
        for call in calls:
            _check_size(call)
    if not (calls := [call for call in calls if not call.errors]):
        return
    first = calls[0]
    try:
        engine.cluster.membership.check()
        if compiled.is_fifo:
            await _publish_in_order(engine, compiled, first)
        elif first.origin.invocation and first.origin.invocation.is_repeat:
            return await _publish_again(engine, compiled, first, first.origin.invocation)
        else:
            addresses = engine.addresses.take(sum([len(call.notifications) for call in calls]))
            await _fan_out(engine, compiled, calls, [Claim(address, 0, True) for address in addresses])
    except CqsError as error:
        for call in calls:
            call.errors.append(error)
    for call in calls:
        if not call.errors:
            engine.listener.published(compiled.topic, call.published)


def _check_size(call: _Call) -> None:
    size = 0 if call.errors else sum(map(_measure_copies, call.notifications, call.matches, strict=True))
    if size > limits.FAN_OUT_BYTES_MAX:
        reason = f"its copies would have {size} bytes, and one call may make {limits.FAN_OUT_BYTES_MAX}"
        call.errors.append(InvalidParameter("Message too long", reason))


def _measure_copies(notification: Notification, recipients: Sequence[Recipient]) -> int:
    """Returns the bytes of all copies. If there is a text for each protocol, the largest counts for every copy."""
    if notification.texts:
        texts = {notification.message, *notification.texts.values()}
        return max(_measure_copies(replace(notification, message=text, texts={}), recipients) for text in texts)
    wrapped = len([one for one in recipients if not one.is_raw])
    raw_size = notification_rules.measure(notification) * (len(recipients) - wrapped)
    return raw_size + (envelope.measure(notification) * wrapped if wrapped else 0)


async def _publish_again(engine: Engine, compiled: CompiledTopic, call: _Call, invocation: Invocation) -> None:
    """Serves an SDK's retry on a standard topic. A message of which every copy was stored before does not count as
    published again."""
    topic, claims, new = compiled.topic, [], []
    for number, own in enumerate(call.matches):
        address = await retries.find_address(engine, topic, invocation.for_entry(number), own)
        claims.append(Claim(address or engine.addresses.next(), 0, True))
    await _fan_out(engine, compiled, [call], claims)
    for number, one in enumerate(() if call.errors else call.published):
        if one.copies and all(copy.origin for copy in one.copies):
            call.published[number] = replace(one, message_id=ids.text_of(one.copies[0].origin))
            engine.listener.publish_replayed(topic, 1)
        else:
            new.append(one)
    if new:
        engine.listener.published(topic, new)


async def _publish_in_order(engine: Engine, compiled: CompiledTopic, call: _Call) -> None:
    """Publishes to a FIFO topic, leaving out duplicates. A node publishes to a message group one call at a time, so
    that all queues get its messages in the order of their sequence numbers. Calls that overlap on different nodes have
    no order: queues may differ in which comes first."""
    topic, store, notifications = compiled.topic, engine.store, call.notifications
    window, is_by_group = topic.as_queue(), topic.attributes.get("FifoThroughputScope") == "MessageGroup"
    async with compiled.admission.admit(), AsyncExitStack() as locks:
        admitted_s = engine.clock.monotonic_s()
        for group in sorted({one.group or "" for one in notifications}):
            await locks.enter_async_context(engine.topics.locks[topic.uid, group])
        if engine.clock.monotonic_s() - admitted_s > admission.GROUP_WAIT_S_MAX:
            raise StoreBehind(admission.BEHIND)
        addresses = engine.addresses.take(len(notifications), store.partition_count)
        wanted = [
            Wanted((one.group or "") if is_by_group else "", one.dedup_id or "", address)
            for one, address in zip(notifications, addresses, strict=True)
        ]
        claims = await store.claim(window, wanted, limits.DEDUP_WINDOW_MS)
        unconfirmed = [claim.address for claim in claims if claim.is_new]
        try:
            await _fan_out(engine, compiled, [call], claims, engine.clock.monotonic_s() + admission.REPEAT_S_MAX)
            if unconfirmed and not call.errors:
                with after_a_write(
                    "The message was delivered, but the deduplication id could not be recorded. Publishing "
                    "it again may cause a duplicate."
                ):
                    await store.confirm(window, unconfirmed)
                unconfirmed = []
        finally:
            if unconfirmed:
                with suppress(CqsError):  # The claims are then in doubt, and the repeat decides about them.
                    await store.release(window, unconfirmed)


async def _fan_out(
    engine: Engine,
    compiled: CompiledTopic,
    calls: Sequence[_Call],
    claims: Sequence[Claim],
    repeats_until_s: float | None = None,
) -> None:
    """Delivers the messages whose claims are new, and notes the outcomes in their calls. `claims` has one for each
    message of each call."""
    entries = [(call, number) for call in calls for number in range(len(call.notifications))]
    message_ids, envelopes = ids.texts_of([claim.address for claim in claims]), []
    for (call, number), claim, message_id in zip(entries, claims, message_ids, strict=True):
        notification, (_, base_url, producer, invocation) = call.notifications[number], call.origin
        one = Envelope(
            notification=notification,
            recipients=call.matches[number] if claim.is_new else (),
            message_id=message_id,
            sequence=claim.sequence,
            base_url=base_url,
            producer=producer,
            invocation=invocation and replace(invocation.for_entry(number), origin=claim.address),
            errors=call.errors,
            raw_size=notification_rules.measure(notification),
        )
        envelopes.append(one)
    mode, _, _, invocation = calls[0].origin
    is_retry = invocation is not None and invocation.is_repeat
    fan_out = FanOut(engine=engine, compiled=compiled, mode=mode, is_retry=is_retry, repeats_until_s=repeats_until_s)
    await fan_out.run(envelopes, len(calls))
    for (call, _), claim, one in zip(entries, claims, envelopes, strict=True):
        published = Published(
            notification=one.notification,
            message_id=one.message_id,
            sequence=one.sequence,
            is_duplicate=not claim.is_new,
            copies=tuple(one.copies),
        )
        call.published.append(published)
