"""Implements Publish, for a group of calls to one topic. The fan-out sends a copy of each message to every matching
queue, and to the internal queue of every matching webhook. A call is acknowledged when all its copies are durable,
and then its entries in the topic's history, if there is one.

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
from typing import NamedTuple, cast

import msgspec
from msgspec.structs import replace

from cqs.errors import CqsError, InvalidParameter, OutcomeUnknown, Overloaded, SqsError, StoreBehind, after_a_write
from cqs.model import ids, limits
from cqs.model.identity import Mode
from cqs.model.invocation import Invocation
from cqs.model.message import Message
from cqs.model.topic import Notification, Published
from cqs.service.engine import Engine
from cqs.service.history import catch_up, entries
from cqs.service.topics import admission, envelope, notification_rules, retries
from cqs.service.topics.envelope import Envelope
from cqs.service.topics.fan_out import FanOut
from cqs.service.topics.recipient import Recipient
from cqs.service.topics.registry import CompiledTopic
from cqs.store.interface import Claim, Wanted
from cqs.util.aio import run_eagerly

type Result = list[Published | InvalidParameter] | Exception
"""What became of each message of a call, or why the whole call has failed."""
_UNCONFIRMED = (
    "The message was delivered, but the deduplication id could not be recorded. Publishing it again may cause a "
    "duplicate."
)


class Origin(NamedTuple):
    """Describes where a publish comes from. `mode` decides into which queues it may go; `base_url` is the server's, as
    the publisher reaches it; `producer` chooses the shard in each queue. Only in a batch may a message fail alone."""

    mode: Mode
    base_url: str
    producer: str = ""
    invocation: Invocation | None = None
    is_batch: bool = False


class _Call(msgspec.Struct, eq=False):
    """Holds one call of a group while it is served."""

    origin: Origin
    is_retry: bool
    envelopes: list[Envelope] = []
    published: list[Published] = []
    refused: dict[int, InvalidParameter] = {}
    """The errors of a batch's entries that fail alone, by their positions."""
    errors: list[Exception] = []

    def conclude(self) -> Result:
        """Returns the call's results, or the error with which it fails. Overloaded promises that nothing was stored."""
        if not self.errors:
            results: list[Published | InvalidParameter] = [*self.published]
            for number, refusal in self.refused.items():
                results.insert(number, refusal)
            return results
        first = self.errors[0]
        if not isinstance(first, StoreBehind):
            return first
        error: Exception = Overloaded()
        if any(one.copies for one in self.envelopes) or not all(isinstance(one, StoreBehind) for one in self.errors):
            error = OutcomeUnknown("Some of the queues are behind, so only the others have got a copy.")
        error.__cause__ = first
        return error


async def publish(
    engine: Engine, compiled: CompiledTopic, notifications: Sequence[Notification], origin: Origin
) -> list[Published]:
    """Serves one call that is no batch as `publish_all` does, and raises its error."""
    (result,) = await publish_all(engine, compiled, [(notifications, origin)])
    result = await result if isinstance(result, asyncio.Task) else result
    if isinstance(result, Exception):
        raise result
    return cast("list[Published]", result)


async def publish_all(
    engine: Engine, compiled: CompiledTopic, publishes: Sequence[tuple[Sequence[Notification], Origin]]
) -> Sequence[Result | asyncio.Task[Result]]:
    """Checks the messages of calls that have one mode, stores a copy for each matching subscription, and returns the
    results or the error of each call. An SDK's retry and a call to a FIFO topic must be alone in their group. A call
    whose filters are costly holds up no others: it goes on in a task, which is returned in place of its result.

    Nothing of a call was delivered after an error of `notification_rules`, InvalidParameter for too many
    bytes of copies, or Overloaded. After ServiceUnavailable, StoreUnavailable or OutcomeUnknown some queues may have a
    copy."""
    calls = [_prepare(compiled, notifications, origin) for notifications, origin in publishes]
    assert len(calls) == 1 or not (compiled.is_fifo or any([call.is_retry for call in calls]))
    keys = [origin.invocation.key for _, origin in publishes if origin.invocation]
    with retries.mark_attempts(engine, keys) as earlier:
        if earlier and calls[0].is_retry:
            await earlier.wait()
        later = {} if compiled.matcher.everyone is not None else _match_all(engine, compiled, calls)
        await _serve(engine, compiled, [call for call in calls if call not in later])
    return [later.get(call) or call.conclude() for call in calls]


def _prepare(compiled: CompiledTopic, notifications: Sequence[Notification], origin: Origin) -> _Call:
    """Returns the call with an envelope for each valid message, or with the error of a rule that it violates. A message
    is identified by its position in the request, whichever others are refused."""
    (_, base_url, producer, invocation, is_batch), everyone = origin, compiled.matcher.everyone or ()
    call = _Call(origin, invocation is not None and invocation.is_repeat)
    check = notification_rules.check_batch if is_batch else notification_rules.check_all
    try:
        for number, one in enumerate(check(compiled.topic, notifications)):
            if isinstance(one, InvalidParameter):
                call.refused[number] = one
                continue
            entry, size = invocation and invocation.for_entry(number), notification_rules.measure(one)
            call.envelopes.append(Envelope(one, everyone, base_url, producer, entry, call.errors, size))
    except SqsError as error:
        call.errors.append(error)
    return call


def _match_all(engine: Engine, compiled: CompiledTopic, calls: Sequence[_Call]) -> dict[_Call, asyncio.Task[Result]]:
    """Finds the recipients of the calls that are matched at once. Returns a task that serves each of the others."""
    loop = asyncio.get_running_loop()

    async def serve_later(call: _Call, matching: Awaitable[None]) -> Result:
        with retries.mark_attempts(engine, [call.origin.invocation.key] if call.origin.invocation else []):
            await matching
            await _serve(engine, compiled, [call])
        return call.conclude()

    tasks = {call: run_eagerly(_match(engine, compiled, call), loop) for call in calls}
    return {call: run_eagerly(serve_later(call, task), loop) for call, task in tasks.items() if not task.done()}


async def _match(engine: Engine, compiled: CompiledTopic, call: _Call) -> None:
    try:
        matches = await engine.topics.match(compiled, [one.notification for one in call.envelopes])
        for one, recipients in zip(call.envelopes, matches, strict=True):
            one.recipients = recipients
    except Exception as error:
        call.errors.append(error)


async def _serve(engine: Engine, compiled: CompiledTopic, calls: Sequence[_Call]) -> None:
    """Publishes the matched messages of the calls that have not failed."""
    if compiled.copy_bytes_max > limits.FAN_OUT_BYTES_MAX:
        for call in calls:
            _check_size(call)
    if not (calls := [call for call in calls if call.envelopes and not call.errors]):
        return
    envelopes = [one for call in calls for one in call.envelopes]
    try:
        engine.cluster.membership.check()
        if compiled.history:
            await entries.create_queue(engine, compiled)
        if compiled.is_fifo:
            await _publish_in_order(engine, compiled, calls[0])
        else:
            addresses = engine.addresses.take(len(envelopes), engine.store.partition_count, compiled.topic.uid)
            for number, one in enumerate(envelopes if calls[0].is_retry else ()):
                addresses[number] = await retries.find_address(engine, compiled.topic, one) or addresses[number]
            await _fan_out(engine, compiled, calls, [Claim(address, 0, True) for address in addresses])
            if compiled.history and (stored := _build_entries(compiled, envelopes, addresses)):
                await entries.append(engine, compiled.history, stored, is_retry=calls[0].is_retry)
                await catch_up.complete(engine, compiled, stored, ())
    except CqsError as error:
        for call in calls:
            call.errors.append(error)
    for call in calls:
        if not call.errors:
            _report(engine, compiled, call)


def _report(engine: Engine, compiled: CompiledTopic, call: _Call) -> None:
    """Notes the results of a call that has succeeded, and tells the listener. On a standard topic, a message of which
    an earlier attempt has stored every copy does not count as published again."""
    new = []
    for one in call.envelopes:
        result = Published(one.notification, one.message_id, one.sequence, one.is_duplicate, tuple(one.copies))
        if call.is_retry and not compiled.is_fifo and one.copies and all(copy.origin for copy in one.copies):
            result = replace(result, message_id=ids.text_of(one.copies[0].origin))
            engine.listener.publish_replayed(compiled.topic, 1)
        else:
            new.append(result)
        call.published.append(result)
    if new:
        engine.listener.published(compiled.topic, new)


def _check_size(call: _Call) -> None:
    size = sum([_measure_copies(one.notification, one.recipients) for one in call.envelopes])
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


async def _publish_in_order(engine: Engine, compiled: CompiledTopic, call: _Call) -> None:
    """Publishes to a FIFO topic, leaving out duplicates. A node publishes to a message group one call at a time, so
    that all queues get its messages in the order of their sequence numbers. Calls that overlap on different nodes have
    no order: queues may differ in which comes first."""
    topic, store, notifications = compiled.topic, engine.store, [one.notification for one in call.envelopes]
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
            await _fan_out(engine, compiled, [call], claims)
            if call.errors:
                return
            if compiled.history:
                await _record_in_order(engine, compiled, call.envelopes, claims, unconfirmed)
            elif unconfirmed:
                with after_a_write(_UNCONFIRMED):
                    await store.confirm(window, unconfirmed)
                unconfirmed.clear()
        finally:
            if unconfirmed:
                with suppress(CqsError):  # The claims are then in doubt, and the repeat decides about them.
                    await store.release(window, unconfirmed)


async def _record_in_order(
    engine: Engine,
    compiled: CompiledTopic,
    envelopes: Sequence[Envelope],
    claims: Sequence[Claim],
    unconfirmed: list[int],
) -> None:
    """Stores the entries of a FIFO publish, which confirms their claims. It empties `unconfirmed` unless the entries
    are known not to be stored: the repeat of a released claim would add a second entry."""
    assert compiled.history is not None
    stored, addresses = _build_entries(compiled, envelopes, [claim.address for claim in claims]), unconfirmed.copy()
    try:
        if stored:
            await entries.append(engine, compiled.history, stored)
    except OutcomeUnknown:
        unconfirmed.clear()
        with suppress(CqsError):
            if not await engine.store.filter_stored(compiled.history, addresses):
                unconfirmed += addresses
        raise
    unconfirmed.clear()
    duplicates = {claim.address for claim in claims}.difference(addresses)
    await catch_up.complete(engine, compiled, stored, sorted(duplicates))


def _build_entries(compiled: CompiledTopic, envelopes: Sequence[Envelope], addresses: Sequence[int]) -> list[Message]:
    """Returns the history's entries for the messages whose copies are all stored."""
    pairs = zip(envelopes, addresses, strict=True)
    new = [(one, address) for one, address in pairs if not (one.errors or one.is_duplicate)]
    return [entries.build(compiled.topic, one, address, compiled.joined_ms) for one, address in new]


def _fan_out(
    engine: Engine, compiled: CompiledTopic, calls: Sequence[_Call], claims: Sequence[Claim]
) -> Awaitable[None]:
    """Gives each message of the calls the identity of its claim, and delivers those whose claims are new."""
    envelopes = [one for call in calls for one in call.envelopes]
    for one, claim, text in zip(envelopes, claims, ids.texts_of([claim.address for claim in claims]), strict=True):
        one.message_id, one.sequence, one.is_duplicate = text, claim.sequence, not claim.is_new
        one.sent_ms = ids.ms_of(claim.address)
        one.invocation = one.invocation and replace(one.invocation, origin=claim.address)
    fan_out = FanOut(engine, compiled, calls[0].origin.mode, is_retry=calls[0].is_retry)
    return fan_out.run([one for one in envelopes if not one.is_duplicate], len(calls))
