"""Sends published messages to the queues of their matching subscriptions. What one subscription gets of a message is
called a copy. A copy that no queue accepts is kept in an internal queue, from which it can be sent again.

    queue takes it ──────────────────────────────────────────────► delivered
    queue is gone, or refuses ──► dead-letter queue takes it ────► dead-lettered
                                  there is none, or it refuses ──► kept; if its queue is gone, only within bounds
    a failure that may pass ─────────────────────────────────────► the publish fails; other queues keep their copies
    a webhook ───────────────────────────────────────────────────► queued (`cqs.service.webhooks`)

These are ordinary sends, so a queue may be of any kind. They start together in portions, and so share a commit where
they can. Copies are far larger than the request that the node has admitted, so it sends few large portions at a time.

A copy passes its queue's length limit. A refused one would only wait among the kept copies instead, and a failed
publish would let one full queue stop all other subscribers.

The copies that plain standard queues accept go to `joint_send` where it is available. All others are sent one queue at
a time, and only that path deals with refusals and retries.
"""

import asyncio
import math
from collections.abc import Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import lru_cache, partial
from hashlib import sha256

import structlog
from msgspec.structs import replace

from cqs.auth.topics import may_deliver
from cqs.errors import AccessDenied, OutcomeUnknown, QueueDoesNotExist, ServiceUnavailable, SqsError, StoreBehind
from cqs.model.identity import Mode
from cqs.model.queue import Queue, name_of_arn
from cqs.model.topic import Copy, CopyOutcome, Subscription, Topic
from cqs.service import send
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.topics import joint_send, kept
from cqs.service.topics.envelope import Envelope, identify_copy
from cqs.service.topics.registry import CompiledTopic
from cqs.service.webhooks import backlog
from cqs.service.webhooks.backlog import Form, Heading
from cqs.store.group_commit import JOBS_MAX

ATTEMPTS_MAX = 10
"""How often a refused message is sent again because its queue has changed meanwhile."""
PORTION_BYTES_MAX, SMALL_BYTES_MAX = 2 << 20, 64 << 10
"""The most bytes of copies that are sent together, and the size above which such a portion counts as large."""
_Part = tuple[Subscription, list[Envelope]]
_Joint = tuple[_Part, joint_send.Part]
_Copies = dict[str, list[Copy]]
"""Copies by the id of their subscription."""
_name_of_endpoint = lru_cache(maxsize=10_000)(name_of_arn)
_log = structlog.get_logger("cqs.topics")


@dataclass(eq=False, kw_only=True)
class FanOut:
    """Delivers the messages of one publish call to their subscribers. `producer` chooses the shard in each queue. A
    copy whose queue is behind is sent again until `repeats_until_s`, by the monotonic clock (see `admission`)."""

    engine: Engine
    compiled: CompiledTopic
    mode: Mode
    producer: str
    is_retry: bool = False
    is_encrypted: bool = False
    """Whether the messages come from a queue in which they were encrypted."""
    repeats_until_s: float = -math.inf
    _raw_inputs: dict[tuple[object, ...], list[MessageInput]] = field(default_factory=dict, init=False)
    """The checked raw copies. They differ only in their invocations, so they are built and checked once for all
    queues with the same settings."""
    _may_have_stored: bool = field(default=False, init=False)

    async def run(self, envelopes: Sequence[Envelope], matches: Sequence[Sequence[Subscription]]) -> list[list[Copy]]:
        """Sends each message to its matching subscriptions, and returns its copies. Raises ServiceUnavailable,
        StoreUnavailable or OutcomeUnknown, after all sends that were begun have ended; StoreBehind only if no copy was
        stored."""
        by_subscription: dict[str, _Part] = {}
        for envelope, subscriptions in zip(envelopes, matches, strict=True):
            for subscription in subscriptions:
                by_subscription.setdefault(subscription.id, (subscription, []))[1].append(envelope)
        copies: dict[Envelope, list[Copy]] = {envelope: [] for envelope in envelopes}
        for portion, size in _split(by_subscription.values()):
            async with self.engine.topics.large_portions if size > SMALL_BYTES_MAX else nullcontext():
                answers = await self._deliver_portion(portion, size)
            self._may_have_stored = True
            for subscription, own in portion:
                for envelope, copy in zip(own, answers[subscription.id], strict=True):
                    copies[envelope].append(copy)
        return list(copies.values())

    async def _deliver_portion(self, portion: Sequence[_Part], size: int) -> _Copies:
        """Sends the copies of one portion concurrently."""
        joint, apart = self._separate(portion)
        if not apart:
            return await self._deliver_jointly(joint, size)
        sends = [self._deliver_apart(*part) for part in apart]
        if joint:
            sends.append(self._deliver_jointly(joint, size))
        return self._merge(await asyncio.gather(*sends, return_exceptions=True))

    def _merge(self, answers: Sequence[_Copies | BaseException]) -> _Copies:
        """Returns the copies of concurrent sends, or raises the first error as `run` does."""
        copies: _Copies = {}
        for answer in answers:
            if isinstance(answer, StoreBehind) and (self._may_have_stored or len(set(map(type, answers))) > 1):
                raise OutcomeUnknown("Some of the queues are behind, so only the others have got a copy.") from answer
            if isinstance(answer, BaseException):
                raise answer
            copies |= answer
        return copies

    def _separate(self, portion: Sequence[_Part]) -> tuple[list[_Joint], Sequence[_Part]]:
        """Returns the parts that `joint_send` can take, and the others."""
        engine, topic, now_ms = self.engine, self.compiled.topic, self.engine.clock.now_ms()
        if self.is_retry or not joint_send.is_available(engine, topic):
            return [], portion
        joint: list[_Joint] = []
        apart: list[_Part] = []
        for subscription, envelopes in portion:
            key = None if subscription.is_webhook else _name_of_endpoint(subscription.endpoint)
            queue = None if key is None else engine.registry.get(key)
            if (
                queue is not None
                and queue.is_plain
                and may_deliver(self.mode, topic, queue, now_ms)
                and (inputs := self._build_checked(queue, subscription, envelopes))
            ):
                joint.append(((subscription, envelopes), (queue, inputs)))
            else:
                apart.append((subscription, envelopes))
        return joint, apart

    def _build_checked(self, queue: Queue, subscription: Subscription, envelopes: list[Envelope]) -> list[MessageInput]:
        """Returns the messages for a plain standard queue; none if it refuses one."""
        key = (queue.settings, *envelopes) if subscription.is_raw else None
        if key and (inputs := self._raw_inputs.get(key)):
            inputs = inputs.copy()
            for number, one in enumerate(envelopes):
                if one.invocation:
                    inputs[number] = replace(inputs[number], invocation=identify_copy(one.invocation, subscription))
            return inputs
        inputs = fit_groups(self.compiled.topic, queue, [one.build_input(subscription, None) for one in envelopes])
        try:
            inputs = [send.check(self.engine, queue, given) for given in inputs]
        except SqsError:
            return []
        if key:
            self._raw_inputs[key] = inputs
        return inputs

    async def _deliver_jointly(self, joint: Sequence[_Joint], size: int) -> _Copies:
        outcomes = await joint_send.send_jointly(self.engine, self.compiled.topic, [part for _, part in joint], size)
        copies: _Copies = {}
        gone: list[_Part] = []
        errors: list[BaseException] = []
        for ((subscription, envelopes), (queue, _)), outcome in zip(joint, outcomes, strict=True):
            if isinstance(outcome, list):
                own = copies[subscription.id] = []
                for message_id in outcome:
                    own.append(Copy(subscription, CopyOutcome.DELIVERED, queue, message_id))
            elif isinstance(outcome, QueueDoesNotExist):
                gone.append((subscription, envelopes))
            else:
                errors.append(outcome)
        if not (gone or errors):
            return copies
        answers = await asyncio.gather(*[self._deliver_apart(*part) for part in gone], return_exceptions=True)
        return self._merge([*errors, *answers, *([copies] if copies else [])])

    async def _deliver_apart(self, subscription: Subscription, envelopes: Sequence[Envelope]) -> _Copies:
        if subscription.is_webhook:
            return {subscription.id: await self._enqueue(subscription, envelopes)}
        results = await self._send(subscription.endpoint, subscription, envelopes)
        copies = [
            await self.dead_letter(subscription, envelope, str(result)) if isinstance(result, SqsError) else result
            for envelope, result in zip(envelopes, results, strict=True)
        ]
        left = [number for number, copy in enumerate(copies) if copy.queue is None]
        if left:
            inputs = self._keep_encryption(subscription, [envelopes[at].build_input(subscription, None) for at in left])
            refused = [(given, copies[number].reason) for given, number in zip(inputs, left, strict=True)]
            stored = await kept.keep(self.engine, self.compiled.topic, subscription, refused)
            for number, copy in zip(left, stored, strict=True):
                copies[number] = copy
        return {subscription.id: copies}

    def _keep_encryption(self, subscription: Subscription, refused: list[MessageInput]) -> list[MessageInput]:
        """Marks refused copies as encrypted if their topic or the subscribed queue asks for that."""
        queue = self.engine.registry.of_arn(subscription.endpoint) if subscription.is_queue else None
        if self.is_encrypted or self.compiled.topic.kms_key_id or (queue and queue.settings.asks_for_encryption):
            return [replace(one, is_encrypted=True) for one in refused]
        return refused

    async def _enqueue(self, webhook: Subscription, envelopes: Sequence[Envelope]) -> list[Copy]:
        form = Form.RAW if webhook.is_raw else Form.ENVELOPE
        inputs = [
            Heading(form, one.message_id).attach(one.choose_version(webhook).build_input(webhook, None))
            for one in envelopes
        ]
        queue, sent = await backlog.add(self.engine, self.compiled.topic, webhook, inputs)
        return [Copy(webhook, CopyOutcome.QUEUED, queue, one.message_id, origin=one.origin) for one in sent]

    async def dead_letter(self, subscription: Subscription, envelope: Envelope, reason: str) -> Copy:
        """Sends a refused copy to the subscription's dead-letter queue. The copy is DROPPED if no dead-letter queue
        takes it. Raises as `run`."""
        if subscription.id not in self.compiled.logged:
            self.compiled.logged.add(subscription.id)
            _log.warning("notification_refused", topic=envelope.topic.name, queue=subscription.label, reason=reason)
        (result,) = await self._send(subscription.dead_letter_arn, subscription, [envelope])
        if isinstance(result, SqsError):
            return Copy(subscription, CopyOutcome.DROPPED, reason=reason)
        return replace(result, outcome=CopyOutcome.DEAD_LETTERED, reason=reason)

    async def _send(self, arn: str, subscription: Subscription, envelopes: Sequence[Envelope]) -> list[Copy | SqsError]:
        """Sends copies to the queue with this ARN, and returns where each message is, or why it was refused. Only the
        store can tell that a queue is gone, or refuses: it may have been created or changed through another node a
        moment ago."""
        key, engine = name_of_arn(arn), self.engine
        queue = None if key is None else engine.registry.get(key)
        results = await self._send_to(queue, arn, subscription, envelopes)
        for _ in range(ATTEMPTS_MAX):
            refused = [number for number, result in enumerate(results) if isinstance(result, SqsError)]
            if key is None or not refused:
                return results
            known, queue = queue, await engine.coherence.registry_sync.read_current(key)
            if queue == known:
                return results
            repeated = await self._send_to(queue, arn, subscription, [envelopes[number] for number in refused])
            for number, result in zip(refused, repeated, strict=True):
                results[number] = result
        raise ServiceUnavailable

    async def _send_to(
        self, queue: Queue | None, arn: str, subscription: Subscription, envelopes: Sequence[Envelope]
    ) -> list[Copy | SqsError]:
        engine, topic = self.engine, self.compiled.topic
        if queue is None:
            return [QueueDoesNotExist()] * len(envelopes)
        if not may_deliver(self.mode, topic, queue, engine.clock.now_ms()):
            return [AccessDenied("The queue does not allow this topic to send to it.")] * len(envelopes)
        inputs = [one.build_input(subscription, _choose_dedup_id(queue, arn, subscription, one)) for one in envelopes]
        inputs = fit_groups(topic, queue, inputs)
        if arn != subscription.endpoint:
            inputs = self._keep_encryption(subscription, inputs)
        attempt = partial(send.send_batch, engine, queue, inputs, topic.account, self.producer, may_overfill=True)
        try:
            results = await self.compiled.admission.send(attempt, engine.clock, self.repeats_until_s)
        except QueueDoesNotExist as error:
            if engine.registry.get(queue.key) == queue:
                raise ServiceUnavailable from error
            return [error] * len(envelopes)
        self._may_have_stored = True
        for result in results:
            if isinstance(result, ServiceUnavailable):
                raise result
        return [
            one
            if isinstance(one, SqsError)
            else Copy(subscription, CopyOutcome.DELIVERED, queue, one.message_id, origin=one.origin)
            for one in results
        ]


def fit_groups(topic: Topic, queue: Queue, inputs: list[MessageInput]) -> list[MessageInput]:
    """Returns the messages without their groups where the queue would misread them. A FIFO topic's groups order
    messages. A plain standard queue would take them for tenants, so it gets none."""
    if topic.is_fifo and not queue.settings.is_fifo and queue.pool is None:
        return [replace(one, group=None) for one in inputs]
    return inputs


def _split(parts: Iterable[_Part]) -> Iterator[tuple[list[_Part], int]]:
    """Yields portions with their bytes. Only that of a single subscription may exceed PORTION_BYTES_MAX."""
    portion: list[_Part] = []
    sizes: dict[tuple[object, ...], int] = {}
    total = 0
    for subscription, envelopes in parts:
        form = subscription.protocol, subscription.is_raw, *envelopes
        size = sizes.get(form)
        if size is None:
            size = sizes[form] = sum(one.choose_version(subscription).measure_copy(subscription) for one in envelopes)
        if portion and (len(portion) == JOBS_MAX or total + size > PORTION_BYTES_MAX):
            yield portion, total
            portion, total = [], 0
        portion.append((subscription, envelopes))
        total += size
    if portion:
        yield portion, total


def _choose_dedup_id(queue: Queue, arn: str, subscription: Subscription, envelope: Envelope) -> str | None:
    """Returns the deduplication id of a copy. It is the publish's, so that a FIFO queue ignores a repeated publish. For
    a dead-letter queue it also depends on the subscription, since several may send it the same message."""
    dedup_id = envelope.notification.dedup_id
    if not queue.settings.is_fifo:
        return None
    return dedup_id if arn == subscription.endpoint else sha256(f"{subscription.id} {dedup_id}".encode()).hexdigest()
