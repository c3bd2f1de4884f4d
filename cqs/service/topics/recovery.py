"""Shows the messages that a subscription failed to deliver, and sends them to its queue or webhook again. They are
either in its dead-letter queue, or they are kept copies, which wait in an internal queue because no dead-letter queue
accepted them.

    peek a page ──► send, by the queue's rules and policy ──► delete what it took

They are sent rather than moved, since a move would skip the queue's rules. A crash between send and delete leaves both
messages, never none; a FIFO queue ignores the repeat, since the deduplication id is the id of the waiting copy. The
publisher's deduplication id would not do: it may have been used for several messages since.

Kept copies outlast their subscription, and are reached by subscribing the queue again. Sending dead letters also needs
ResendMessage and DeleteMessage on their queue.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from cqs.auth.restrictions import authorize_identity
from cqs.auth.topics import authorize_copies
from cqs.cache.interface import State
from cqs.coherence.paths.shard_router import split_by_shard
from cqs.errors import InvalidParameterValue, QueueFull, ServiceUnavailable, SqsError
from cqs.model import limits
from cqs.model.identity import Caller, Mode
from cqs.model.message import Attribute, Message
from cqs.model.queue import Queue, QueueName, Settings, name_of_arn
from cqs.model.topic import Subscription, Topic
from cqs.service import counts, matches, message_rules, peek, queues, send
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.peek import Peeked
from cqs.service.topics import kept, topics
from cqs.service.topics.fan_out import fit_groups
from cqs.service.topics.problems import find_problem
from cqs.service.webhooks import backlog
from cqs.service.webhooks.backlog import Form, Heading

_ENVELOPE_END = re.compile(r'Action=Unsubscribe&SubscriptionArn=[^"]+:([^":]+):([0-9a-f-]{36})"\n}\Z')
_END_MAX = 512
_HEADING = re.compile(rb"(envelope|raw) [\w-]{1,36}")
_WAS_WAITING = Attribute(kept.REASON, "String", b"it was waiting for its webhook when it was exported")
_ENVELOPE_START = re.compile(r'{\n  "Type" : "Notification",\n  "MessageId" : "([0-9a-f-]{36})"')


class KeptPage(NamedTuple):
    """Holds a page of kept copies, each with the reason for its refusal. `after` is the cursor of the next page, or
    None on the last."""

    total: int
    copies: list[tuple[Message, str]]
    after: int | None


class Redriven(NamedTuple):
    """Reports one page of a redrive. `refusals` has the reason for each copy that stays, and `after` is as in
    `KeptPage`. `skipped` counts the messages of a dead-letter queue that are not the subscription's."""

    sent: int
    refusals: list[str]
    after: int | None
    skipped: int = 0


@dataclass(frozen=True)
class Recovery:
    """Lets one caller see, resend or purge the undelivered copies of one subscription. `authorize` raises unless the
    caller has a permission on a queue: kept copies are guarded like the messages of the queue that they were meant for,
    and a webhook's are for its account. Methods raise AccessDenied, and what store and cache raise."""

    engine: Engine
    mode: Mode
    caller: Caller
    authorize: Callable[[str, Queue], object]
    topic: Topic
    subscription: Subscription

    async def find_problem(self) -> str:
        """Returns why the subscriber takes no copy now, or "" if it does."""
        return self._find_problem(await self._find_target("PeekKeptCopies", "GetQueueAttributes"))

    async def peek(self, after: int | None, count_max: int) -> KeptPage:
        """Returns a page of kept copies, the oldest first, or only their total if `count_max` is 0."""
        await self._find_target("PeekKeptCopies", "PeekMessages" if count_max else "GetQueueAttributes")
        source = await self._find_kept()
        total = (await counts.count(self.engine, source)).ready if source else 0
        if source is None or not count_max:
            return KeptPage(total, [], None)
        page = await peek.peek(self.engine, source, State.READY, after=after, count_max=count_max)
        copies = [kept.split_reason(backlog.split_heading(one.message)[0]) for one in page.found]
        return KeptPage(total, copies, page.after)

    async def list_holders(self) -> list[Queue | None]:
        """Returns the queues that an export reads: the webhook's backlog and the queue of kept copies, in the order in
        which a copy passes through them. None for one that does not exist."""
        await self._find_target("PeekKeptCopies", "PeekMessages")
        waiting = backlog.name_queue(self.topic, self.subscription)
        return [await self.engine.coherence.registry_sync.read_current(waiting), await self._find_kept()]

    async def open_kept(self) -> Queue:
        """Returns the queue of kept copies for an import, and creates it if need be."""
        await self._find_target("RedriveSubscription", "SendMessage")
        return await self._find_kept() or await kept.find_or_create(self.engine, self.topic, self.subscription)

    async def purge(self) -> None:
        """Deletes all kept copies. Also raises as `queues.purge`."""
        await self._find_target("PurgeKeptCopies", "PurgeQueue")
        if source := await self._find_kept():
            await queues.purge(self.engine, source)

    async def count_dead_letters(self) -> matches.Matches:
        """Counts the dead letters that `redrive` would send. Also raises InvalidParameterValue as it does."""
        source = await self._find_dead_letters(await self._find_target("RedriveSubscription", "SendMessage"))
        return await matches.count(self.engine, source, self._is_own)

    async def redrive(self, after: int | None, *, is_dead_letters: bool = False) -> Redriven:
        """Sends one page, the oldest first. Also raises InvalidParameterValue if the queue takes no copy at all, or the
        subscription's dead letters can't be told from others, and QueueFull, so that no copy overtakes one that did not
        fit. A webhook's copies only join its backlog."""
        engine, target = self.engine, await self._find_target("RedriveSubscription", "SendMessage")
        subscription = self.subscription
        if subscription.is_pending:
            problem = self._find_problem(target) or "is not confirmed"
            raise InvalidParameterValue(f"{subscription.label} {problem.removesuffix('.')}.")
        if subscription.is_queue and (problem := self._find_problem(target)):
            raise InvalidParameterValue(f"The queue {subscription.endpoint} {problem}.")
        source = await (self._find_dead_letters(target) if is_dead_letters else self._find_kept())
        if source is None:
            return Redriven(0, [], None)
        async with engine.topics.locks["redrive", source.uid], engine.coherence.transfer.movers:
            page = await peek.peek(engine, source, State.READY, after=after, count_max=peek.COUNT_MAX)
            own = [one for one in page.found if not is_dead_letters or self._is_own(one.message)]
            refusals = []
            for start in range(0, len(own), limits.BATCH_ENTRIES_MAX):
                refusals += await self._resend(source, target, own[start : start + limits.BATCH_ENTRIES_MAX])
        engine.topics.kept_counts.pop(source.storage_id, None)
        return Redriven(len(own) - len(refusals), refusals, page.after, len(page.found) - len(own))

    async def _resend(self, source: Queue, target: Queue | None, found: Sequence[Peeked]) -> list[str]:
        results = await self._send(target, [kept.split_reason(one.message)[0] for one in found])
        sent = [one for one, result in zip(found, results, strict=True) if not isinstance(result, SqsError)]
        for shard, indexes in split_by_shard(source, [one.shard for one in sent]):
            await self.engine.coherence.write_path.delete(shard, [sent[index].message.address for index in indexes])
        for result in results:
            if isinstance(result, ServiceUnavailable | QueueFull):
                raise result
        return [str(result) for result in results if isinstance(result, SqsError)]

    async def _send(self, target: Queue | None, messages: Sequence[Message]) -> Sequence[send.Sent | SqsError]:
        """Sends the messages to the target, or to the webhook's backlog if that is None."""
        if target is None:
            return (await backlog.add(self.engine, self.topic, self.subscription, list(map(_to_posted, messages))))[1]
        is_fifo = target.settings.is_fifo
        inputs = [
            MessageInput(
                one.body, one.attributes, None, one.trace_header, one.group, one.message_id if is_fifo else None
            )
            for one in messages
        ]
        return await send.send_batch(self.engine, target, fit_groups(self.topic, target, inputs), self.topic.account)

    def _find_problem(self, target: Queue | None) -> str:
        def get_queue(key: QueueName) -> Queue | None:
            return target if self.subscription.is_queue else self.engine.registry.get(key)

        return find_problem(self.mode, self.topic, self.subscription, get_queue, self.engine.clock.now_ms())

    def _is_own(self, letter: Message) -> bool:
        """Returns whether a dead letter belongs to this subscription. An envelope names its subscription. If that has
        ended, say for a new URL, the letter goes to the topic's only subscription with this dead-letter queue. Of a raw
        copy it is only known that a topic of this account sent it."""
        if letter.source_arn or letter.sender_id != self.topic.account:
            return False
        named = _ENVELOPE_END.search(letter.body[-_END_MAX:])
        if named is None:
            return self.subscription.is_raw
        if named[2] == self.subscription.id:
            return True
        if named[1] != self.topic.name or self.topic.find_subscription(named[2]) or self.subscription.is_raw:
            return False
        dead = name_of_arn(self.subscription.dead_letter_arn)
        sharing = [one.id for one in self.topic.subscriptions if name_of_arn(one.dead_letter_arn) == dead]
        return sharing == [self.subscription.id]

    async def _find_dead_letters(self, target: Queue | None) -> Queue:
        source = await self._read_queue(self.subscription.dead_letter_arn)
        if source is None or (target is not None and source.uid == target.uid):
            raise InvalidParameterValue("The subscription has no dead-letter queue, or that does not exist.")
        for permission in ("ResendMessage", "DeleteMessage"):
            self.authorize(permission, source)
        if self.subscription.is_raw and any(
            source.key in map(name_of_arn, one.queue_arns)
            for topic in await topics.list_all(self.engine)
            for one in topic.subscriptions
            if topic.account == self.topic.account and one.is_raw and one.id != self.subscription.id
        ):
            raise InvalidParameterValue(
                f"{source.name} gets raw copies of several subscriptions, which can't be told apart. "
                "Choose them with `cqs peek`, and send them with `cqs resend`."
            )
        return source

    async def _find_target(self, action: str, permission: str) -> Queue | None:
        authorize_copies(self.mode, self.caller, action, self.topic, self.subscription)
        target = await self._read_queue(self.subscription.endpoint) if self.subscription.is_queue else None
        if target is not None:
            self.authorize(permission, target)
        elif self.subscription.is_queue:
            authorize_identity(self.caller, permission, self.subscription.endpoint)
        return target

    async def _find_kept(self) -> Queue | None:
        return await self.engine.coherence.registry_sync.read_current(kept.name_queue(self.topic, self.subscription))

    async def _read_queue(self, arn: str) -> Queue | None:
        key = name_of_arn(arn)
        return None if key is None else await self.engine.coherence.registry_sync.read_current(key)


def is_copy(held: Message) -> bool:
    """Returns whether the message is the copy of a publish. A webhook's backlog may also hold a request to confirm the
    subscription."""
    heading = backlog.split_heading(held)[1]
    return heading is None or heading.form is not Form.CONFIRMATION


def to_kept(exported: MessageInput) -> MessageInput:
    """Returns an exported copy as it is kept: with a reason. Its body and attributes may break the rules of a send. The
    values that go into a webhook's headers are checked. Raises InvalidParameterValue, InvalidMessageContents."""
    message_rules.check(MessageInput("any", trace_header=exported.trace_header, group=exported.group), Settings())
    own = {one.name: one for one in exported.attributes if one.name in (backlog.HEADING, kept.REASON)}
    heading = own.get(backlog.HEADING)
    if any(one.is_binary for one in own.values()) or (heading and not _HEADING.fullmatch(heading.value)):
        raise InvalidParameterValue(f"The attributes {' and '.join(own)} must be as they were exported.")
    if not exported.body or message_rules.size_of(exported) > kept.COPY_BYTES_MAX:
        raise InvalidParameterValue(f"A copy must have 1 to {kept.COPY_BYTES_MAX} bytes.")
    return exported if kept.REASON in own else replace(exported, attributes=(*exported.attributes, _WAS_WAITING))


def _to_posted(copy: Message) -> MessageInput:
    """Turns a kept copy or a dead letter into a message for a webhook's backlog. A dead letter has no heading. An
    envelope tells the id of its publish; a raw copy goes on under its own."""
    message, heading = backlog.split_heading(copy)
    if heading is None:
        named = _ENVELOPE_END.search(message.body[-_END_MAX:]) and _ENVELOPE_START.match(message.body)
        heading = Heading(Form.ENVELOPE, named[1]) if named else Heading(Form.RAW, message.message_id)
    return heading.attach(MessageInput(message.body, message.attributes, trace_header=message.trace_header))
