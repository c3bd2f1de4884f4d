"""Sends the messages of a group of publishes to their recipients. What one recipient gets of a message is called a
copy. A copy that no queue accepts is kept in an internal queue, from which it can be sent again.

    queue takes it ──────────────────────────────────────────────► delivered
    queue is gone, or refuses ──► dead-letter queue takes it ────► dead-lettered
                                  there is none, or it refuses ──► kept; if its queue is gone, only within bounds
    a failure that may pass ─────────────────────────────────────► its call fails; other queues keep their copies
    a webhook ───────────────────────────────────────────────────► queued (`cqs.service.webhooks`)

These are ordinary sends, one for each queue, so a queue may be of any kind. They start together in portions, and share
a commit where they can. Copies are far larger than the requests that the node has admitted, so it sends few large
portions at a time.

A copy passes its queue's length limit. A refused one would only wait among the kept copies instead, and a failed
publish would let one full queue stop all other subscribers.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha256

import msgspec
import structlog
from msgspec.structs import replace

from cqs.auth.topics import may_deliver
from cqs.errors import QueueDoesNotExist, ServiceUnavailable, SqsError
from cqs.model.identity import Mode
from cqs.model.queue import Queue, QueueName, Settings, name_of_arn
from cqs.model.topic import Copy, CopyOutcome, Subscription, Topic
from cqs.service import send
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput, size_of
from cqs.service.topics import admission, kept
from cqs.service.topics.envelope import Envelope
from cqs.service.topics.notification_rules import QUEUED_SIZE_MAX
from cqs.service.topics.recipient import Recipient
from cqs.service.topics.registry import CompiledTopic
from cqs.service.webhooks import backlog
from cqs.service.webhooks.backlog import Form, Heading
from cqs.store.group_commit import JOBS_MAX
from cqs.util.aio import gather_all, run_eagerly

ATTEMPTS_MAX = 10
"""How often a refused message is sent again because its queue has changed meanwhile."""
PORTION_BYTES_MAX, SMALL_BYTES_MAX = 2 << 20, 64 << 10
"""The most bytes of copies that are sent together, and the bytes for each call above which they count as large."""
_DENIED = "The queue does not allow this topic to send to it."
_Part = tuple[Recipient, list[Envelope]]
_Reasons = dict[Envelope, str]
_Work = Coroutine[object, None, None]
_log = structlog.get_logger("cqs.topics")


class _Offer(msgspec.Struct):
    """Holds a recipient's copies for the queue of one name, and why that has refused some. If it is the dead-letter
    queue, `reasons` says why the subscriber refused them."""

    recipient: Recipient
    name: QueueName | None
    envelopes: list[Envelope]
    reasons: _Reasons = {}
    queue: Queue | None = None
    refused: _Reasons = {}


_Batch = tuple[_Offer, Queue, dict[Envelope, MessageInput]]
"""Checked copies of an offer, which are stored together."""


@dataclass(eq=False, slots=True)
class FanOut:
    """Delivers published messages, and adds each outcome to the `copies` or the `errors` of its envelope. The errors
    are ServiceUnavailable, StoreUnavailable and OutcomeUnknown. A FIFO topic sends a copy again for a while if its
    queue is behind (see `admission`)."""

    engine: Engine
    compiled: CompiledTopic
    mode: Mode
    is_retry: bool = False
    is_encrypted: bool = False
    """Whether the messages come from a queue in which they were encrypted."""
    _repeats_until_s: float = field(default=0, init=False)
    _accepted: dict[tuple[Settings, bool], set[Envelope]] = field(default_factory=dict, init=False)
    """The messages that plain queues with certain settings take, raw or not, so that each is checked once."""

    async def run(self, envelopes: Sequence[Envelope], call_count: int) -> None:
        """Sends the messages of that many calls. A call that has failed takes no part in later portions."""
        if self.compiled.is_fifo:
            self._repeats_until_s = self.engine.clock.monotonic_s() + admission.REPEAT_S_MAX
        parts: dict[Recipient, list[Envelope]] = defaultdict(list)
        for envelope in envelopes:
            versions = {protocol: envelope.with_text(text) for protocol, text in envelope.notification.texts.items()}
            for recipient in envelope.recipients:
                parts[recipient].append(versions.get(recipient.subscription.protocol, envelope))
        if wrapped := {one: None for recipient, own in parts.items() if not recipient.is_raw for one in own}:
            await self._wrap(wrapped)
        for portion, size in _split(parts.items()):
            async with self.engine.topics.large_portions if size > SMALL_BYTES_MAX * call_count else nullcontext():
                offers, writes = [], []
                for recipient, own in portion:
                    own = [one for one in own if not one.errors]
                    if own and recipient.is_webhook:
                        writes.append(self._enqueue(recipient, own))
                    elif own:
                        offers.append(_Offer(recipient, recipient.queue_name, own))
                await _run_together([*self._plan_writes(offers), *writes])
                if refusing := [self._divert(offer) for offer in offers if offer.refused]:
                    await _run_together(refusing)

    async def dead_letter(self, recipient: Recipient, reasons: _Reasons) -> _Reasons:
        """Sends refused copies to the recipient's dead-letter queue, and returns those that it refuses too. Raises
        ServiceUnavailable, StoreUnavailable."""
        subscription, logged = recipient.subscription, self.compiled.logged
        if subscription.id not in logged:
            logged.add(subscription.id)
            facts = {"queue": subscription.label, "reason": next(iter(reasons.values()))}
            _log.warning("notification_refused", topic=self.compiled.topic.name, **facts)
        offer = _Offer(recipient, name_of_arn(subscription.dead_letter_arn), list(reasons), reasons)
        await _run_together(self._plan_writes([offer]))
        return {one: reasons[one] for one in await self._confirm_refusals(offer)}

    async def _wrap(self, envelopes: Iterable[Envelope]) -> None:
        """Encodes the JSON envelopes, which a standard topic signs."""
        engine, topic, stand_in_url = self.engine, self.compiled.topic, self.engine.tuning.certificate_base_url
        for base_url, own in _group_by(envelopes, "base_url").items():
            members = [one.list_members(topic.arn) for one in own]
            if not self.compiled.is_fifo:
                try:
                    signed = await engine.signing_keys.sign(topic, members, base_url, stand_in_url)
                except Exception as error:
                    _fail(own, error)
                    continue
                members = [each | signature for each, signature in zip(members, signed, strict=True)]
            for envelope, each in zip(own, members, strict=True):
                envelope.wrap(each)

    def _plan_writes(self, offers: Iterable[_Offer]) -> list[_Work]:
        """Notes the refusals that this node can tell, and returns the writes of the other copies."""
        engine, topic, now_ms = self.engine, self.compiled.topic, self.engine.clock.now_ms()
        shared: list[_Batch] = []
        commits = [shared]
        for offer in offers:
            queue = offer.queue = engine.registry.get(offer.name) if offer.name else None
            if queue is None or not may_deliver(self.mode, topic, queue, now_ms):
                offer.refused = dict.fromkeys(offer.envelopes, _DENIED if queue else str(QueueDoesNotExist()))
                continue
            for own in _group_by(offer.envelopes, "producer").values() if queue.layout else [offer.envelopes]:
                if not (inputs := self._build_checked(offer, queue, own)):
                    continue
                if send.is_joinable(engine, queue) and not self.is_retry:
                    shared.append((offer, queue, inputs))
                else:
                    commits.append([(offer, queue, inputs)])
        return [self._write(batches) for batches in commits if batches]

    def _build_checked(self, offer: _Offer, queue: Queue, envelopes: list[Envelope]) -> dict[Envelope, MessageInput]:
        """Returns the copies that follow the queue's rules, and notes the others as refused."""
        recipient, settings = offer.recipient, queue.settings
        built = [one.build_input(recipient, _choose_id(offer, one) if settings.is_fifo else None) for one in envelopes]
        if self.compiled.is_fifo:
            built = fit_groups(self.compiled.topic, queue, built)
        if offer.reasons:
            built = self._keep_encryption(recipient.subscription, built)
        inputs = dict(zip(envelopes, built, strict=True))
        accepted = self._accepted.setdefault((settings, recipient.is_raw), set()) if queue.is_plain else set()
        for envelope in envelopes:
            if envelope not in accepted:
                try:
                    inputs[envelope] = check_for_queue(self.engine, queue, inputs[envelope])
                    accepted.add(envelope)
                except SqsError as error:
                    offer.refused[envelope] = str(error)
                    del inputs[envelope]
        return inputs

    async def _write(self, batches: Sequence[_Batch]) -> None:
        """Stores one batch, or several whose queues are joinable, and notes what became of each copy."""
        engine, sender_id, (offer, queue, inputs) = self.engine, self.compiled.topic.account, batches[0]
        attempt: Callable[[], Awaitable[Sequence[send.Sent | Exception]]]
        if queue.is_plain and not self.is_retry:
            parts = [(queue, sender_id, list(inputs.values())) for _, queue, inputs in batches]
            attempt = partial(send.send_all, engine, parts, needs_digests=False)
        else:
            given, producer = list(inputs.values()), next(iter(inputs)).producer
            attempt = partial(
                send.send_batch, engine, queue, given, sender_id, producer, needs_check=False, may_overfill=True
            )
        if self.compiled.is_fifo:
            attempt = partial(self.compiled.admission.send, attempt, engine.clock, self._repeats_until_s)
        try:
            results = iter(await attempt())
        except Exception as error:
            for offer, queue, inputs in batches:
                if isinstance(error, QueueDoesNotExist) and engine.registry.get(queue.key) != queue:
                    offer.refused |= dict.fromkeys(inputs, str(error))
                else:
                    _fail(inputs, ServiceUnavailable() if isinstance(error, QueueDoesNotExist) else error)
            return
        for offer, queue, inputs in batches:
            subscription, reasons = offer.recipient.subscription, offer.reasons
            outcome = CopyOutcome.DEAD_LETTERED if reasons else CopyOutcome.DELIVERED
            for one, result in zip(inputs, results, strict=False):
                if isinstance(result, send.Sent):
                    reason = reasons[one] if reasons else ""
                    one.copies.append(Copy(subscription, outcome, queue, result.message_id, reason, result.origin))
                elif isinstance(result, SqsError) and not isinstance(result, ServiceUnavailable):
                    offer.refused[one] = str(result)
                else:
                    one.errors.append(result)

    async def _enqueue(self, recipient: Recipient, envelopes: Sequence[Envelope]) -> None:
        webhook, form = recipient.subscription, Form.RAW if recipient.is_raw else Form.ENVELOPE
        inputs = [Heading(form, one.message_id).attach(one.build_input(recipient)) for one in envelopes]
        try:
            queue, results = await backlog.add(self.engine, self.compiled.topic, webhook, inputs)
            for one, sent in zip(envelopes, results, strict=True):
                one.copies.append(Copy(webhook, CopyOutcome.QUEUED, queue, sent.message_id, origin=sent.origin))
        except Exception as error:
            _fail(envelopes, error)

    async def _divert(self, offer: _Offer) -> None:
        """Sends the copies that a subscriber refuses to its dead-letter queue, or else keeps them."""
        recipient, subscription, left = offer.recipient, offer.recipient.subscription, offer.refused
        try:
            if (left := await self._confirm_refusals(offer)) and (left := await self.dead_letter(recipient, left)):
                inputs = self._keep_encryption(subscription, [one.build_input(recipient) for one in left])
                refused = list(zip(inputs, left.values(), strict=True))
                copies = await kept.keep(self.engine, self.compiled.topic, subscription, refused)
                for one, copy in zip(left, copies, strict=True):
                    one.copies.append(copy)
        except Exception as error:
            _fail(left, error)

    async def _confirm_refusals(self, offer: _Offer) -> _Reasons:
        """Returns, in order, the copies that the queue refuses as it is now, and sends it the others. Only the store
        can tell that a queue is gone, or refuses: another node may have created or changed it a moment ago."""
        for _ in range(ATTEMPTS_MAX):
            refused = {one: offer.refused[one] for one in offer.envelopes if one in offer.refused}
            if not (refused and offer.name):
                return refused
            if await self.engine.coherence.registry_sync.read_current(offer.name) == offer.queue:
                return refused
            offer = _Offer(offer.recipient, offer.name, list(refused), offer.reasons)
            await _run_together(self._plan_writes([offer]))
        raise ServiceUnavailable

    def _keep_encryption(self, subscription: Subscription, refused: list[MessageInput]) -> list[MessageInput]:
        """Marks refused copies as encrypted if their topic or the subscribed queue asks for that."""
        queue = self.engine.registry.of_arn(subscription.endpoint) if subscription.is_queue else None
        if self.is_encrypted or self.compiled.topic.kms_key_id or (queue and queue.settings.asks_for_encryption):
            return [replace(one, is_encrypted=True) for one in refused]
        return refused


def check_for_queue(engine: Engine, queue: Queue, given: MessageInput) -> MessageInput:
    """Checks a copy as `send.check` does. As on AWS, the queue's MaximumMessageSize does not apply."""
    if size_of(given) > queue.settings.message_size_max:
        queue = replace(queue, settings=replace(queue.settings, message_size_max=QUEUED_SIZE_MAX))
    return send.check(engine, queue, given)


def fit_groups(topic: Topic, queue: Queue, inputs: list[MessageInput]) -> list[MessageInput]:
    """Returns the messages without their groups where the queue would misread them. A FIFO topic's groups order
    messages. A plain standard queue would take them for tenants, so it gets none."""
    if topic.is_fifo and not queue.settings.is_fifo and queue.pool is None:
        return [replace(one, group=None) for one in inputs]
    return inputs


def _split(parts: Iterable[_Part]) -> Iterator[tuple[list[_Part], int]]:
    """Yields portions with their bytes. Only that of a single recipient may exceed PORTION_BYTES_MAX."""
    portion: list[_Part] = []
    total = 0
    for recipient, envelopes in parts:
        size = sum([one.raw_size if recipient.is_raw else one.wrapped_size for one in envelopes])
        if portion and (len(portion) == JOBS_MAX or total + size > PORTION_BYTES_MAX):
            yield portion, total
            portion, total = [], 0
        portion.append((recipient, envelopes))
        total += size
    if portion:
        yield portion, total


def _choose_id(offer: _Offer, envelope: Envelope) -> str | None:
    """Returns the deduplication id of a copy. It is the publish's, so that a FIFO queue ignores a repeated publish. For
    a dead-letter queue it also depends on the subscription, since several may send it the same message."""
    dedup_id = envelope.notification.dedup_id
    return sha256(f"{offer.recipient.subscription.id} {dedup_id}".encode()).hexdigest() if offer.reasons else dedup_id


def _group_by(envelopes: Iterable[Envelope], name: str) -> dict[str, list[Envelope]]:
    """Returns the envelopes by the value of their field of this name."""
    groups = defaultdict(list)
    for one in envelopes:
        groups[getattr(one, name)].append(one)
    return groups


def _fail(envelopes: Iterable[Envelope], error: Exception) -> None:
    for one in envelopes:
        one.errors.append(error)


def _run_together(works: Sequence[_Work]) -> Awaitable[None]:
    """Starts the works in this step, while the queues that they hold are current."""
    loop = asyncio.get_running_loop()
    return works[0] if len(works) == 1 else gather_all(*[run_eagerly(work, loop) for work in works])
