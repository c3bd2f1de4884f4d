"""Posts the messages that wait in one webhook's queue, its backlog.

The sender is an ordinary consumer. It deletes a message only after the receiver has accepted it, or after it is in the
dead-letter queue or among the kept copies (the internal queue of undeliverable messages). So a crash may repeat a call,
but loses none. A message's receive count is its number of attempts.

A call holds memory and a socket until it is answered, so slow receivers would fill any budget that they shared with the
others. A node therefore has three budgets of memory, each shared fairly:

    failing   the calls to a receiver whose last call failed
    prompt    as many calls at once as a receiver has answered promptly in the last PROMPT_S, which keeps up its rate;
              and one more, unless its last call was slow
    slow      all other calls
"""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

import structlog
from msgspec.structs import replace

from cqs.auth.topics import REFUSED_ACCOUNT, may_call
from cqs.errors import Overloaded, QueueDoesNotExist, ReceiptHandleExpired
from cqs.model import limits
from cqs.model.identity import Mode
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.topic import WEBHOOK_ACCOUNT, Copy, CopyOutcome, Notification, Subscription
from cqs.service import counts, delete, queues, receive, tags, visibility
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.receive import Delivery, ReceiveRequest
from cqs.service.topics import copy_queues, kept
from cqs.service.topics.envelope import REPLAYED, Envelope
from cqs.service.topics.fan_out import FanOut
from cqs.service.topics.recipient import Recipient
from cqs.service.topics.registry import CompiledTopic
from cqs.service.webhooks import backlog, confirmation, passwords, policy, urls
from cqs.service.webhooks.backlog import FAILURE_TAG, Form, Heading
from cqs.util.aio import cancel_all
from cqs.util.failures import Work, isolate, report_progress
from cqs.util.fair_semaphore import FairSemaphore, Permit
from cqs.util.loops import DONE, STEP_S_MAX, Loop, Sleep

CALLS_MAX = 32
CALL_BYTES_MIN = 256 << 10
"""The least memory that a call is charged, which bounds a node's connections."""
PROMPT_BYTES, SLOW_BYTES, FAILING_BYTES = 192 << 20, 64 << 20, 64 << 20
PROMPT_S = 1.0
"""The longest time in which an answer counts as prompt."""
LEASE_MARGIN_MS = 15_000
AGE_DAYS_MAX = copy_queues.RETENTION_MS // 86_400_000 - 1
"""The age at which a message is given up without a call, so that it is set aside before it expires."""
WAIT_S, PAUSE_S, REPORT_S, CLEAN_UP_S = 20, 1, 10, 600
USER_AGENT = "Amazon Simple Notification Service Agent"
_log = structlog.get_logger("cqs.webhooks")
_REPORT = Work("webhook status", "The state of webhooks is not saved.")


class NoAnswer(Exception):
    """Raised when a call to a webhook gets no HTTP status. Its text says why, and has nothing of the URL but its
    host."""


Post = Callable[[str, Mapping[str, str], bytes], Awaitable[int]]
"""Takes a URL, headers and a body, and returns the response's status. Raises NoAnswer."""


@dataclass(eq=False)
class SenderContext:
    """Holds what the senders of a node share: the HTTP client, and the three budgets of memory. `post` ends within
    `timeout_ms`."""

    engine: Engine
    mode: Mode
    post: Post
    timeout_ms: int

    def __post_init__(self) -> None:
        self.prompt = FairSemaphore(PROMPT_BYTES, burst_s=3_600)
        self.slow = FairSemaphore(SLOW_BYTES, burst_s=3_600)
        self.failing = FairSemaphore(FAILING_BYTES, burst_s=3_600)


class _Target(NamedTuple):
    compiled: CompiledTopic
    subscription: Subscription
    password: str | None
    """The webhook's password, or None if the master key does not decrypt it."""


class _Outgoing(NamedTuple):
    """Holds a received message, ready to be posted. Its text is kept only as `body`, so that a call holds it once."""

    message: Message
    heading: Heading
    body: bytes
    handle: str
    attempt: int


def _prepare(delivery: Delivery) -> _Outgoing:
    message, heading = backlog.split_heading(delivery.message)
    assert heading is not None
    body, attempt = message.body.encode(), delivery.received.receive_count
    return _Outgoing(replace(message, body=""), heading, body, delivery.handle, attempt)


class _NonBlockingPermit(Permit):
    """Raises Overloaded where another permit would wait in line."""

    async def wait(self, size: int) -> None:
        raise Overloaded


class _WaitingPermit(Permit):
    """Waits in line for as long as other receivers are slow, which is no hang of this node."""

    async def wait(self, size: int) -> None:
        report_progress(math.inf)
        try:
            await super().wait(size)
        finally:
            report_progress()


class _Failure(NamedTuple):
    reason: str
    is_retryable: bool


class Sender:
    """Receives from one webhook's backlog, posts each message, and retries it by the delivery policy. Belongs to one
    event loop."""

    def __init__(self, context: SenderContext, queue: Queue) -> None:
        self._context, self._engine, self._queue = context, context.engine, queue
        self._calls: set[asyncio.Task[None]] = set()
        self._count_max = 1
        self._prompt_answers_s: deque[float] = deque(maxlen=CALLS_MAX)
        self._is_slow = False
        self._failure = queue.tags.get(FAILURE_TAG, "")
        self._reported_s = -math.inf
        self._cleaned_s = self._engine.clock.monotonic_s()
        self._is_stopped = False
        self._end_wait: Callable[[], None] | None = None

    def build_loop(self) -> Loop:
        """Returns a loop that posts messages as they arrive. It ends after `stop`, when the calls under way have
        ended."""
        return Loop(
            "webhook sender",
            "Webhooks are not posted.",
            self._take_turn,
            PAUSE_S,
            self._engine.clock,
            first_s=0,
            step_s_max=STEP_S_MAX + WAIT_S + self._context.timeout_ms / 1_000,
            subject=self._queue.name,
            is_urgent=True,
            on_stop=lambda: cancel_all(self._calls),
        )

    async def _take_turn(self) -> Sleep | None:
        if self._is_stopped:
            await asyncio.gather(*self._calls)
            return DONE
        try:
            return Sleep(await self._start_calls())
        except QueueDoesNotExist:
            if self._engine.registry.of_uid(self._queue.uid) is not None:
                raise
            return None  # It is about to be stopped.

    def stop(self) -> None:
        self._is_stopped = True
        if self._end_wait is not None:
            self._end_wait()

    def report(self) -> None:
        """Logs that calls fail or work again, and tells the other nodes; at most once in REPORT_S. Call it often."""
        engine, failure = self._engine, self._failure
        queue, now_s = engine.registry.get_newest(self._queue), engine.clock.monotonic_s()
        if failure == queue.tags.get(FAILURE_TAG, "") or now_s - self._reported_s < REPORT_S:
            return
        self._reported_s, topic = now_s, queue.tags["topic"]
        if failure:
            _log.warning("webhook_failing", topic=topic, subscription=queue.tags["subscription"], reason=failure)
        else:
            _log.info("webhook_recovered", topic=topic, subscription=queue.tags["subscription"])

        async def store() -> None:
            with suppress(QueueDoesNotExist):
                await (
                    tags.tag(engine, queue, {FAILURE_TAG: failure})
                    if failure
                    else tags.untag(engine, queue, [FAILURE_TAG])
                )

        engine.background.start_in_turn(_REPORT, f"report {queue.name}", store)

    async def _start_calls(self) -> float:
        """Waits for a message, or takes more of a backlog, and starts their calls. Returns how long to pause.

        Only a sender without calls waits in a budget's line. Another waits for its next answer, which may earn it a
        better budget."""
        while len(self._calls) >= CALLS_MAX:
            await asyncio.wait(self._calls, return_when=asyncio.FIRST_COMPLETED)
        engine, (budget, room) = self._engine, self._choose_budget()
        queue, began_s = engine.registry.get_newest(self._queue), engine.clock.monotonic_s()
        count_max, self._count_max = min(self._count_max, room), 1
        permit = (_NonBlockingPermit if self._calls or count_max > 1 else _WaitingPermit)(budget, queue.uid)
        try:
            deliveries = await self._receive(queue, permit, count_max)
            if not deliveries and count_max > 1:
                return 0
            if not deliveries:
                await self._clean_up(queue)
                return max(0, began_s + PAUSE_S - engine.clock.monotonic_s())  # A node that stops lets nobody wait.
            target = await self._find_or_release(queue, deliveries)
            if target is None:
                return WAIT_S
            for outgoing in map(_prepare, deliveries):
                own = Permit(budget, queue.uid)
                own.resize(max(CALL_BYTES_MIN, len(outgoing.body) + outgoing.message.weight))
                call = asyncio.create_task(self._deliver(queue, target, outgoing, own))
                self._calls.add(call)
                call.add_done_callback(self._calls.discard)
        except Overloaded:
            if count_max == 1 and self._calls and self._choose_budget()[0] is budget:
                await asyncio.wait(self._calls, return_when=asyncio.FIRST_COMPLETED)
            return 0
        finally:
            permit.resize(0)
        rate = policy.find_effective(target.compiled.topic, target.subscription).rate
        self._count_max = min(max(1, rate // 10), limits.BATCH_ENTRIES_MAX) if rate else limits.BATCH_ENTRIES_MAX
        return len(deliveries) / rate if rate else 0

    def _choose_budget(self) -> tuple[FairSemaphore, int]:
        """Returns the budget of the next calls, and how many may start in it."""
        context, count, since_s = self._context, len(self._calls), self._engine.clock.monotonic_s() - PROMPT_S
        earned = sum(answered_s >= since_s for answered_s in self._prompt_answers_s) + (not self._is_slow)
        if self._failure or count >= earned:
            return context.failing if self._failure else context.slow, CALLS_MAX - count
        return context.prompt, min(earned, CALLS_MAX) - count

    async def _receive(self, queue: Queue, permit: Permit, count_max: int) -> list[Delivery]:
        """Receives from the backlog. It waits only if it asks for one message: the budget may be full by the time that
        it comes."""

        def keep_end(end: Callable[[], None] | None) -> None:
            self._end_wait = end

        request = ReceiveRequest(
            count_max=count_max,
            visibility_ms=self._context.timeout_ms + LEASE_MARGIN_MS,
            wait_ms=WAIT_S * 1_000 if count_max == 1 else 0,
            receiver_id=WEBHOOK_ACCOUNT,
            account=queue.name,
            permit=permit,
        )
        return await receive.receive(self._engine, queue, request, lambda: not self._is_stopped, keep_end)

    async def _find_or_release(self, queue: Queue, deliveries: Sequence[Delivery]) -> _Target | None:
        """Reads the subscription after the receive, so that an Unsubscribe that was answered before it counts.
        Without its password the messages wait, and use up no attempts, until they are too old."""
        target = None
        try:
            target = await self._find_target()
            if target and target.password is None and not any(self._is_too_old(one.message) for one in deliveries):
                target, self._failure = None, passwords.LOCKED
        finally:
            if target is None:
                await receive.release(self._engine, queue, deliveries)
        return target

    async def _find_target(self) -> _Target | None:
        key, subscription_id = backlog.read_owner(self._queue)
        compiled = await self._engine.topics.find(key)
        subscription = compiled.topic.find_subscription(subscription_id) if compiled else None
        if not (compiled and subscription):
            return None
        return _Target(compiled, subscription, await passwords.read(self._engine.key_ring, subscription))

    def _is_too_old(self, message: Message) -> bool:
        return self._engine.clock.now_ms() - message.sent_ms > AGE_DAYS_MAX * 86_400_000

    async def _clean_up(self, queue: Queue) -> None:
        """Deletes the queue of an ended subscription only if it is empty: another data centre may have replicated the
        queue to here before the subscription."""
        engine = self._engine
        if engine.clock.monotonic_s() - self._cleaned_s >= CLEAN_UP_S:
            self._cleaned_s = engine.clock.monotonic_s()
            if await self._find_target() is None:
                held = await counts.count(engine, queue)
                if not held.ready + held.in_flight:
                    await queues.delete(engine, queue)

    async def _deliver(self, queue: Queue, target: _Target, outgoing: _Outgoing, permit: Permit) -> None:
        """Makes one attempt to post a message, and releases its permit. Never raises: after an error the message
        returns when its lease ends."""
        retry_s = 2 * (self._context.timeout_ms + LEASE_MARGIN_MS) / 1_000
        try:
            with isolate(f"{queue.name} (calls)", retry_s=retry_s):  # The next receive must not clear its failure.
                await self._attempt(queue, target, outgoing)
        finally:
            permit.resize(0)

    async def _attempt(self, queue: Queue, target: _Target, outgoing: _Outgoing) -> None:
        engine, topic, subscription = self._engine, target.compiled.topic, target.subscription
        is_copy, delay_s, began_s = outgoing.heading.form is not Form.CONFIRMATION, None, engine.clock.monotonic_s()
        is_due = is_copy or confirmation.is_due(subscription, outgoing.body)
        failure = await self._call(target, outgoing) if is_due else None
        if is_copy:
            self._is_slow = engine.clock.monotonic_s() - began_s > PROMPT_S
            if not (failure or self._is_slow):
                self._prompt_answers_s.append(engine.clock.monotonic_s())
        self._failure = failure.reason[: limits.TAG_VALUE_MAX] if failure else ""
        if failure and failure.is_retryable:
            delay_s = policy.find_effective(topic, subscription).find_delay_s(outgoing.attempt)
        if is_copy:
            if failure is None:
                copy = Copy(subscription, CopyOutcome.DELIVERED)
            elif delay_s is not None:
                copy = Copy(subscription, CopyOutcome.RETRIED, reason=failure.reason)
            else:
                copy = await self._give_up(target, outgoing, failure.reason)
            engine.listener.posted(topic, outgoing.heading.message_id, copy)
        if delay_s is None:
            await delete.delete(engine, queue, outgoing.handle)
        else:
            with suppress(ReceiptHandleExpired):
                await visibility.change(engine, queue, outgoing.handle, round(delay_s * 1_000))

    async def _call(self, target: _Target, outgoing: _Outgoing) -> _Failure | None:
        topic, subscription = target.compiled.topic, target.subscription
        message, heading = outgoing.message, outgoing.heading
        if not may_call(self._context.mode, topic, subscription):
            return _Failure(f"The subscription {REFUSED_ACCOUNT}.", is_retryable=False)
        if self._is_too_old(message):
            return _Failure(
                f"The message waited for more than {AGE_DAYS_MAX} days without being delivered to the receiver.",
                is_retryable=False,
            )
        if subscription.is_cancelled and heading.form is not Form.CONFIRMATION:
            return _Failure("The receiver has unsubscribed.", is_retryable=False)
        if target.password is None:
            return _Failure(passwords.LOCKED, is_retryable=True)
        url, headers = urls.split_login(subscription, target.password)
        kind = confirmation.read_type(outgoing.body) if heading.form is Form.CONFIRMATION else "Notification"
        is_first = kind == confirmation.SUBSCRIBED
        headers |= {
            "x-amz-sns-message-type": kind,
            "x-amz-sns-message-id": heading.message_id,
            "x-amz-sns-topic-arn": topic.arn,
            **({} if is_first else {"x-amz-sns-subscription-arn": topic.build_arn(subscription)}),
            **({"x-amz-sns-rawdelivery": "true"} if heading.form is Form.RAW else {}),
            **({"X-CQS-Replayed": "true"} if REPLAYED in message.attributes else {}),
            **({"X-Amzn-Trace-Id": message.trace_header} if message.trace_header else {}),
            "Content-Type": policy.find_effective(topic, subscription).content_type,
            "User-Agent": USER_AGENT,
        }
        try:
            status = await self._context.post(url, headers, outgoing.body)
        except NoAnswer as error:
            return _Failure(str(error), is_retryable=True)
        if 200 <= status < 300:
            return None
        hint = " Redirects are not followed." if 300 <= status < 400 else ""
        return _Failure(
            f"The receiver answered with status {status}.{hint}", is_retryable=status >= 500 or status == 429
        )

    async def _give_up(self, target: _Target, outgoing: _Outgoing, reason: str) -> Copy:
        """Sends an undeliverable copy to the dead-letter queue, or else to the kept copies. The dead letter is the
        request's body, which a raw subscription passes on unchanged."""
        engine, topic, subscription = self._engine, target.compiled.topic, target.subscription
        message, heading = replace(outgoing.message, body=outgoing.body.decode()), outgoing.heading
        content = Notification(message=message.body, attributes=message.attributes, trace_header=message.trace_header)
        envelope, mode = Envelope(notification=content), self._context.mode
        raw = Recipient(replace(subscription, attributes=subscription.attributes | {"RawMessageDelivery": "true"}))
        fan_out = FanOut(engine=engine, compiled=target.compiled, mode=mode, is_encrypted=message.is_encrypted)
        if await fan_out.dead_letter(raw, {envelope: reason}):
            given = MessageInput(message.body, message.attributes, trace_header=message.trace_header)
            given = heading.attach(replace(given, is_encrypted=message.is_encrypted))
            return (await kept.keep(engine, topic, subscription, [(given, reason)]))[0]
        if envelope.errors:
            raise envelope.errors[0]
        return envelope.copies[0]
