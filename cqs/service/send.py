"""Implements SendMessage, which checks a message against the rules of its queue and stores it.

    check ─► send_checked ─► wait for other attempts ─► length limit ─► route to shards ─► send_all ─► one commit

A message skips each step that does not concern it. An SDK's retry waits for its other attempts
(`cqs.coherence.retries`), and `cqs.service.length` has the limit. The API and the fan-out of a topic give the messages
of several queues to `send_all` at once, if these need none of the steps before it.

A FIFO send first claims its deduplication id in the store. The claim returns either a new sequence number, or the
earlier message with that id:

    sender A                          sender B, same id
    ────────                          ─────────────────
    claim: new, sequence 7
                                      claim: waits, since A's append is under way
    append fails, release             claim: taken over, new, sequence 8          (had A's append succeeded:
                                      append …                                     A's id and sequence, no append)

When a client disconnects, its send still completes. A send cancelled by a stopping server has an unknown outcome.
"""

from collections.abc import Awaitable, Sequence
from contextlib import suppress
from functools import lru_cache
from time import perf_counter_ns

import msgspec
import structlog

from cqs.coherence.paths.shard_router import call_by_shard
from cqs.errors import QueueDoesNotExist, SqsError
from cqs.model import digests, limits, numbers
from cqs.model.ids import texts_of
from cqs.model.invocation import Invocation
from cqs.model.jobs.job_id import read_job_id
from cqs.model.message import Message
from cqs.model.queue import DedupScope, Queue, Settings
from cqs.model.sharding.routing import find_shard
from cqs.service import message_rules
from cqs.service.engine import Engine
from cqs.service.length import limit
from cqs.service.length.sends import find_refusals
from cqs.service.message_rules import MessageInput
from cqs.service.pools import rules as pool_rules
from cqs.service.pools import send as pool_send
from cqs.store.interface import Wanted

Part = tuple[Queue, str, Sequence[MessageInput]]
"""A queue or one of its shards, a sender's id, and messages that have passed `check`."""


class Sent(msgspec.Struct, frozen=True, gc=False):
    """Holds what a sender is told of its message: the id, the digests and a FIFO sequence number. Fields that do not
    apply are "" or 0."""

    message_id: str
    md5_of_body: str
    md5_of_attributes: str = ""
    sequence: int = 0
    is_duplicate: bool = False
    """Whether a pool already had a message with the same deduplication key. `message_id` is then that message's."""
    job_id: str = ""
    """For a duplicate, the job id of the message that has the key."""
    origin: int = 0
    """For a retry that was answered from another attempt, the `Invocation.origin` of that one."""


async def send(engine: Engine, queue: Queue, given: MessageInput, sender_id: str, producer: str = "") -> Sent:
    """Checks one message and stores it durably. `producer` names the sending client, and chooses the shard. Raises the
    SqsError of the rule that the message violates; StoreUnavailable if nothing was stored; OutcomeUnknown if that is
    not known."""
    (sent,) = await send_checked(engine, queue, [check(engine, queue, given)], sender_id, producer)
    if isinstance(sent, SqsError):
        raise sent
    return sent


async def send_copy(engine: Engine, queue: Queue, given: MessageInput, sender_id: str, replaced: int) -> Sent:
    """Sends a copy of a message as `send` does, except that in a pool its key does not make it a duplicate. `replaced`
    is the address of a message whose key the copy takes over, or 0. Such a copy is exempt from the length limit."""
    message_rules.check_copy(given, queue.settings)
    if is_pool := queue.pool is not None and not engine.tuning.is_strict:
        given = _check_for_pool(engine, queue, given)
    if not is_pool or pool_rules.read_key(given.attributes) is None:
        (sent,) = await send_checked(engine, queue, [given], sender_id, "", may_overfill=bool(replaced))
        if isinstance(sent, SqsError):
            raise sent
        return sent
    with await limit.admit(engine, queue, 0 if replaced else 1) as room:
        if not (replaced or room):
            raise limit.refuse(engine, queue, 1)
        shard = queue.with_shard(find_shard(queue, "", given.group))
        addresses = engine.coherence.allocate(shard, 1)
        (message,) = _build_messages(queue.settings, [given], addresses, sender_id, engine.clock.now_ms())
        await pool_send.append_copy(engine, shard, message, replaced)
    return _build_results([message], addresses, [0])[0]


async def send_batch(
    engine: Engine,
    queue: Queue,
    inputs: Sequence[MessageInput],
    sender_id: str,
    producer: str = "",
    *,
    needs_check: bool = True,
    may_overfill: bool = False,
) -> list[Sent | SqsError]:
    """Sends several messages as `send` does, in one commit for each shard, and returns their results in order. A
    message that violates a rule fails alone. `needs_check` is False for a queue of the server's own, whose messages
    need not follow SQS's rules. With `may_overfill`, they are exempt from the queue's length limit."""
    results: list[Sent | SqsError | None] = []
    good: list[MessageInput] = []
    for given in inputs:
        try:
            good.append(check(engine, queue, given) if needs_check else given)
        except SqsError as error:
            results.append(error)
        else:
            results.append(None)
    sent = iter(await send_checked(engine, queue, good, sender_id, producer, may_overfill) if good else [])
    return [next(sent) if result is None else result for result in results]


def check(engine: Engine, queue: Queue, given: MessageInput, is_entry: bool = False) -> MessageInput:
    """Checks a message against the rules of its queue, and returns it as it is to be stored, with normalized numbers.
    Raises as `message_rules.check`."""
    message_rules.check(given, queue.settings, is_entry)
    for attribute in given.attributes:
        if attribute.data_type.startswith("Number"):
            given = msgspec.structs.replace(given, attributes=numbers.normalize_attributes(given.attributes))
            break
    return given if queue.pool is None or engine.tuning.is_strict else _check_for_pool(engine, queue, given)


def is_joinable(engine: Engine, queue: Queue, *, is_fifo: bool = False) -> bool:
    """Returns whether the queue's sends may share a commit with those of other standard queues, or of other FIFO
    queues: it is of that kind, neither a pool nor sharded, and in a local store."""
    return queue.settings.is_fifo == is_fifo and queue.pool is None and queue.layout is None and engine.tuning.is_local


def send_checked(
    engine: Engine,
    queue: Queue,
    inputs: Sequence[MessageInput],
    sender_id: str,
    producer: str,
    may_overfill: bool = False,
) -> Awaitable[Sequence[Sent | SqsError]]:
    """Stores messages that have passed `check`, in one commit for each shard, and returns their results in order. They
    must all be the same attempt at their calls. Raises as `send`."""
    is_bounded = queue.flow is not None and queue.flow.messages_max is not None and not may_overfill
    if is_bounded or queue.layout is not None or ((call := inputs[0].invocation) is not None and call.attempt > 1):
        return _send_with_steps(engine, queue, inputs, sender_id, producer, is_bounded)
    return send_all(engine, [(queue, sender_id, inputs)])


async def send_all(engine: Engine, parts: Sequence[Part], *, needs_digests: bool = True) -> Sequence[Sent | SqsError]:
    """Stores one part, or several whose queues are joinable, in one commit. Returns the results in order; only a pool's
    can be errors. Raises as `send`."""
    started_ns, now_ms, coherence = perf_counter_ns(), engine.clock.now_ms(), engine.coherence
    appends = []
    messages: list[Message] = []
    for queue, sender_id, inputs in parts:
        addresses = coherence.allocate(queue, len(inputs), now_ms)
        own = _build_messages(queue.settings, inputs, addresses, sender_id, now_ms)
        appends.append((queue, own))
        messages += own
    queue = parts[0][0]
    sent: Sequence[Sent | SqsError]
    if queue.settings.is_fifo:
        sent = await _append_in_order(engine, appends, messages)
    else:
        retries = coherence.retries
        retries.begin(appends)
        try:
            if (call := messages[0].invocation) is not None and call.attempt > 1:
                sent = await _append_retries(engine, queue, messages)
            elif queue.pool is not None and not engine.tuning.is_strict:
                sent = await _append_to_pool(engine, queue, messages)
            else:
                await coherence.append(appends)
                addresses = [message.address for message in messages]
                if needs_digests:
                    sent = _build_results(messages, addresses, [0] * len(messages))
                else:
                    sent = [Sent(message_id, "") for message_id in texts_of(addresses)]
        except BaseException:
            retries.fail(appends)
            raise
        finally:
            retries.end(appends)
    took_ns = perf_counter_ns() - started_ns
    for queue, _ in appends:
        engine.metrics.queues.in_use[queue.key].send_times.observe(took_ns)
    return sent


async def find_origin(engine: Engine, queue: Queue, invocation: Invocation) -> int:
    """Returns the `Sent.origin` that a retry with this invocation would get now. Stores nothing. Raises
    ServiceUnavailable if the queue has just been purged."""
    with suppress(QueueDoesNotExist):
        (earlier,) = await engine.coherence.retries.find_earlier(queue, [MessageInput("", invocation=invocation)])
        return earlier.origin if earlier else 0
    return 0


def get_delay_s_max(engine: Engine, queue: Queue) -> int:
    """Returns the longest DelaySeconds that the queue takes. A pool allows a delay of up to its retention period, less
    an hour."""
    if queue.pool is None or engine.tuning.is_strict:
        return limits.DELAY_S_MAX
    return max(limits.DELAY_S_MAX, (queue.settings.retention_ms - pool_rules.RETENTION_MARGIN_MS) // 1_000)


def _check_for_pool(engine: Engine, queue: Queue, given: MessageInput) -> MessageInput:
    """Checks the attributes that a pool reads, and returns the message, delayed until its `cqs.deliver-at` at least."""
    if not given.attributes:
        return given
    now_ms = engine.clock.now_ms()
    pool_rules.check_message(given.attributes, queue.settings.retention_ms, now_ms)
    at_ms = pool_rules.read_deliver_at(given.attributes)
    if at_ms in pool_rules.TIMES_IN_SECONDS:
        _warn_of_seconds(queue.arn, now_ms // 60_000)
    return msgspec.structs.replace(given, delay_ms=max(at_ms - now_ms, given.delay_ms or 0)) if at_ms else given


@lru_cache(maxsize=1_000)
def _warn_of_seconds(arn: str, minute: int) -> None:
    """Logs the warning, which `lru_cache` limits to one for each queue and minute."""
    structlog.get_logger("cqs.pools").warning("deliver_at_in_seconds", queue=arn, reason=pool_rules.SECONDS_WARNING)


async def _send_with_steps(
    engine: Engine, queue: Queue, inputs: Sequence[MessageInput], sender_id: str, producer: str, is_bounded: bool
) -> Sequence[Sent | SqsError]:
    retries, parts = engine.coherence.retries, [] if queue.settings.is_fifo else [(queue, inputs)]
    if parts and (call := inputs[0].invocation) is not None and call.is_repeat:
        await retries.wait_for_attempts(parts)
        if (current := engine.registry.of_uid(queue.uid)) is None:
            raise QueueDoesNotExist
        queue = current
    retries.begin(parts)
    try:
        return await (_route_fitting if is_bounded else _route)(engine, queue, inputs, sender_id, producer)
    finally:
        retries.end(parts)


async def _route_fitting(
    engine: Engine, queue: Queue, inputs: Sequence[MessageInput], sender_id: str, producer: str
) -> Sequence[Sent | SqsError]:
    """Stores the checked messages that the queue's length limit admits, and returns QueueFull for the others."""
    with await limit.admit(engine, queue, len(inputs)) as room:
        refusals = [None] * room if room == len(inputs) else await find_refusals(engine, queue, inputs, room)
        fitting = [given for given, refusal in zip(inputs, refusals, strict=True) if refusal is None]
        queue = engine.registry.of_uid(queue.uid) or queue  # It may have been purged or resharded during the count.
        sent = iter(await _route(engine, queue, fitting, sender_id, producer) if fitting else ())
    return [refusal or next(sent) for refusal in refusals]


def _route(
    engine: Engine, queue: Queue, inputs: Sequence[MessageInput], sender_id: str, producer: str
) -> Awaitable[Sequence[Sent | SqsError]]:
    """Chooses a shard for each checked message, and stores it there."""
    if queue.layout is None:
        return send_all(engine, [(queue, sender_id, inputs)])
    numbers = engine.coherence.route(queue, producer, [given.group for given in inputs])
    engine.meter.count_sends(queue, producer, numbers, map(message_rules.size_of, inputs))
    return call_by_shard(queue, numbers, inputs, lambda shard, own: send_all(engine, [(shard, sender_id, own)]))


async def _append_in_order(
    engine: Engine, appends: Sequence[tuple[Queue, Sequence[Message]]], messages: Sequence[Message]
) -> list[Sent]:
    """Stores FIFO messages, except duplicates, with their sequence numbers. `messages` are those of all appends."""
    parts = []
    for queue, own in appends:
        by_group = queue.settings.dedup_scope is DedupScope.GROUP
        requests = [Wanted((m.group or "") if by_group else "", m.dedup_id or "", m.address) for m in own]
        parts.append((queue, own, requests))
    claims = await engine.coherence.append_in_order(parts, limits.DEDUP_WINDOW_MS)
    return _build_results(messages, [claim.address for claim in claims], [claim.sequence for claim in claims])


async def _append_retries(engine: Engine, queue: Queue, messages: Sequence[Message]) -> list[Sent | SqsError]:
    """Stores the messages of retries, except those that another attempt has stored."""
    retries, of_pool = engine.coherence.retries, {}
    answered = await retries.withdraw_answered(queue, messages)
    fresh = [one for one in messages if one.address not in answered]
    try:
        if fresh and queue.pool is not None:
            results = await _append_to_pool(engine, queue, fresh)
            of_pool = {one.address: result for one, result in zip(fresh, results, strict=True)}
        elif fresh:
            await engine.coherence.append([(queue, fresh)])
    finally:
        found = [retries.withdrawn.pop(one.address, None) for one in messages]
    addresses = [(earlier or one).address for one, earlier in zip(messages, found, strict=True)]
    return [
        msgspec.structs.replace(sent, origin=earlier.origin) if earlier else of_pool.get(sent_as, sent)
        for sent_as, earlier, sent in zip(
            addresses, found, _build_results(messages, addresses, [0] * len(messages)), strict=True
        )
    ]


async def _append_to_pool(engine: Engine, queue: Queue, messages: Sequence[Message]) -> list[Sent | SqsError]:
    stored = await pool_send.append(engine, queue, messages)
    results = _build_results(messages, [message.address for message in messages], [0] * len(messages))
    return [
        one if isinstance(one, SqsError) else own if one.address == message.address else _as_duplicate(own, one)
        for one, message, own in zip(stored, messages, results, strict=True)
    ]


def _as_duplicate(sent: Sent, first: Message) -> Sent:
    return msgspec.structs.replace(sent, message_id=first.message_id, is_duplicate=True, job_id=read_job_id(first))


def _build_messages(
    settings: Settings, inputs: Sequence[MessageInput], addresses: Sequence[int], sender_id: str, now_ms: int
) -> list[Message]:
    messages: list[Message] = []
    is_fifo, is_encrypted = settings.is_fifo, settings.asks_for_encryption
    for given in inputs:
        delay_ms = settings.delay_ms if is_fifo or given.delay_ms is None else given.delay_ms
        visible_ms = now_ms + delay_ms if delay_ms else 0
        dedup_id = message_rules.dedup_id_of(given, settings) if is_fifo else None
        message = Message(
            addresses[len(messages)],
            given.body,
            now_ms,
            visible_ms,
            sender_id,
            given.attributes,
            given.trace_header,
            given.group,
            dedup_id,
            md5=given.md5 or digests.raw_of_body(given.body),
            invocation=given.invocation,
            is_encrypted=is_encrypted or given.is_encrypted,
        )
        messages.append(message)
    return messages


def _build_results(messages: Sequence[Message], addresses: Sequence[int], sequences: Sequence[int]) -> list[Sent]:
    """Builds the answer for the sender of each message. A FIFO message that is a duplicate is answered with the address
    and the sequence of the first."""
    message_ids, sequences_left = iter(texts_of(addresses)), iter(sequences)
    return [
        Sent(
            next(message_ids),
            message.md5.hex(),
            digests.of_attributes(message.attributes) if message.attributes else "",
            next(sequences_left),
        )
        for message in messages
    ]


__all__ = ["MessageInput", "Sent", "send", "send_all", "send_batch", "send_checked", "send_copy"]
