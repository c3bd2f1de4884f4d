"""Sends published messages to the queues of their matching subscriptions.

    queue takes it ──────────────────────────────────────────────► delivered
    queue is gone, or refuses ──► dead-letter queue takes it ────► dead-lettered
                                  there is none, or it refuses ──► kept (`kept`); without room, dropped
    a failure that may pass ─────────────────────────────────────► the publish fails; other queues keep their copies
    a webhook ───────────────────────────────────────────────────► queued (`cqs.service.webhooks`)

These are ordinary sends, so a queue may be of any kind. They start together in portions, and so share a commit where
they can. Copies are far larger than the request that the node has admitted, so it sends few large portions at a time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from hashlib import sha256

import structlog
from msgspec.structs import replace

from cqs.auth.topics import may_deliver
from cqs.errors import AccessDenied, QueueDoesNotExist, ServiceUnavailable, SqsError
from cqs.identity import Mode
from cqs.queue import Queue, name_of_arn
from cqs.service import send
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.topics import kept
from cqs.service.topics.envelope import Envelope
from cqs.service.topics.registry import CompiledTopic
from cqs.service.webhooks import backlog
from cqs.service.webhooks.backlog import Form, Heading
from cqs.store.group_commit import JOBS_MAX
from cqs.topic import Copy, CopyOutcome, Subscription, Topic

ATTEMPTS_MAX = 10
"""How often a refused message is sent again because its queue has changed meanwhile."""
PORTION_BYTES_MAX, SMALL_BYTES_MAX = 2 << 20, 64 << 10
_Part = tuple[Subscription, list[Envelope]]
_log = structlog.get_logger("cqs.topics")


@dataclass(eq=False, kw_only=True)
class FanOut:
    """Of one call. `producer` chooses the shard in each queue."""

    engine: Engine
    compiled: CompiledTopic
    mode: Mode
    producer: str

    async def run(self, envelopes: Sequence[Envelope], matches: Sequence[Sequence[Subscription]]) -> list[list[Copy]]:
        """Returns the copies of each message. Raises ServiceUnavailable, StoreUnavailable or OutcomeUnknown, after all
        sends that were begun have ended."""
        by_subscription: dict[str, _Part] = {}
        for envelope, subscriptions in zip(envelopes, matches, strict=True):
            for subscription in subscriptions:
                by_subscription.setdefault(subscription.id, (subscription, []))[1].append(envelope)
        copies: dict[Envelope, list[Copy]] = {envelope: [] for envelope in envelopes}
        for portion, size in _split(by_subscription.values()):
            async with self.engine.topics.large_portions if size > SMALL_BYTES_MAX else nullcontext():
                answers = await asyncio.gather(*[self._deliver(*part) for part in portion], return_exceptions=True)
            for (_, own), answer in zip(portion, answers, strict=True):
                if isinstance(answer, BaseException):
                    raise answer
                for envelope, copy in zip(own, answer, strict=True):
                    copies[envelope].append(copy)
        return list(copies.values())

    async def _deliver(self, subscription: Subscription, envelopes: Sequence[Envelope]) -> list[Copy]:
        if subscription.is_webhook:
            return await self._enqueue(subscription, envelopes)
        results = await self._send(subscription.endpoint, subscription, envelopes)
        copies = [
            await self.dead_letter(subscription, envelope, str(result)) if isinstance(result, SqsError) else result
            for envelope, result in zip(envelopes, results, strict=True)
        ]
        left = [number for number, copy in enumerate(copies) if copy.queue is None]
        if left:
            refused = [(envelopes[number].build_input(subscription, None), copies[number].reason) for number in left]
            stored = await kept.keep(self.engine, self.compiled.topic, subscription, refused)
            for number, copy in zip(left, stored, strict=True):
                copies[number] = copy
        return copies

    async def _enqueue(self, webhook: Subscription, envelopes: Sequence[Envelope]) -> list[Copy]:
        form = Form.RAW if webhook.is_raw else Form.ENVELOPE
        inputs = [
            Heading(form, one.message_id).attach(one.choose_version(webhook).build_input(webhook, None))
            for one in envelopes
        ]
        queue, sent = await backlog.add(self.engine, self.compiled.topic, webhook, inputs)
        return [Copy(webhook, CopyOutcome.QUEUED, queue, one.message_id) for one in sent]

    async def dead_letter(self, subscription: Subscription, envelope: Envelope, reason: str) -> Copy:
        """The copy is DROPPED if no dead-letter queue takes it. Raises as `run`."""
        if subscription.id not in self.compiled.logged:
            self.compiled.logged.add(subscription.id)
            _log.warning("notification_refused", topic=envelope.topic.name, queue=subscription.endpoint, reason=reason)
        (result,) = await self._send(subscription.dead_letter_arn, subscription, [envelope])
        if isinstance(result, SqsError):
            return Copy(subscription, CopyOutcome.DROPPED, reason=reason)
        return Copy(subscription, CopyOutcome.DEAD_LETTERED, result.queue, result.message_id, reason)

    async def _send(self, arn: str, subscription: Subscription, envelopes: Sequence[Envelope]) -> list[Copy | SqsError]:
        """Returns where each message is, or why it was refused. Only the store can tell that a queue is gone, or
        refuses: it may have been created or changed through another node a moment ago."""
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
        try:
            results = await send.send_each(
                engine, queue, fit_groups(topic, queue, inputs), topic.account, self.producer
            )
        except QueueDoesNotExist as error:
            if engine.registry.get(queue.key) == queue:
                raise ServiceUnavailable from error
            return [error] * len(envelopes)
        for result in results:
            if isinstance(result, ServiceUnavailable):
                raise result
        return [
            one if isinstance(one, SqsError) else Copy(subscription, CopyOutcome.DELIVERED, queue, one.message_id)
            for one in results
        ]


def fit_groups(topic: Topic, queue: Queue, inputs: list[MessageInput]) -> list[MessageInput]:
    """A FIFO topic's groups order messages. A plain standard queue would take them for tenants, so it gets none."""
    if topic.is_fifo and not queue.settings.is_fifo and queue.pool is None:
        return [replace(one, group=None) for one in inputs]
    return inputs


def _split(parts: Iterable[_Part]) -> Iterator[tuple[list[_Part], int]]:
    """Yields portions with their bytes. Only that of a single subscription may exceed PORTION_BYTES_MAX."""
    portion: list[_Part] = []
    total = 0
    for subscription, envelopes in parts:
        size = sum(one.choose_version(subscription).measure_copy(subscription) for one in envelopes)
        if portion and (len(portion) == JOBS_MAX or total + size > PORTION_BYTES_MAX):
            yield portion, total
            portion, total = [], 0
        portion.append((subscription, envelopes))
        total += size
    if portion:
        yield portion, total


def _choose_dedup_id(queue: Queue, arn: str, subscription: Subscription, envelope: Envelope) -> str | None:
    """The topic's, so that a FIFO queue ignores a repeated publish. A dead-letter queue may get the same message from
    several subscriptions."""
    dedup_id = envelope.notification.dedup_id
    if not queue.settings.is_fifo:
        return None
    return dedup_id if arn == subscription.endpoint else sha256(f"{subscription.id} {dedup_id}".encode()).hexdigest()
