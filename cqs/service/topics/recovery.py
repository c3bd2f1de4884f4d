"""Shows the messages that a subscription failed to deliver, and starts the move task that sends them to its queue or
webhook again. They are either in its dead-letter queue, or they are kept copies, which wait in an internal queue
because no dead-letter queue accepted them.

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
from cqs.errors import AccessDenied, InvalidParameterValue, QueueDoesNotExist
from cqs.model.identity import Caller, Mode
from cqs.model.message import Attribute, Message
from cqs.model.message_filter import EVERYTHING
from cqs.model.queue import Queue, QueueName, Settings, name_of_arn
from cqs.model.topic import Subscription, Topic
from cqs.service import counts, message_rules, peek, queues
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.moves import scope
from cqs.service.moves import tasks as move_tasks
from cqs.service.topics import kept, topics
from cqs.service.topics.problems import PAUSED, find_problem
from cqs.service.topics.undelivered import Subscriber
from cqs.service.webhooks import backlog
from cqs.service.webhooks.backlog import Form

SUBSCRIBERS_MAX = 1_000
"""The most subscriptions to which one redrive returns dead letters. Their ARNs are stored with its task."""
_HEADING = re.compile(rb"(envelope|raw) [\w-]{1,36}")
_WAS_WAITING = Attribute(kept.REASON, "String", b"it was waiting for its webhook when it was exported")


class KeptPage(NamedTuple):
    """Holds a page of kept copies, each with the reason for its refusal. `after` is the cursor of the next page, or
    None on the last."""

    total: int
    copies: list[tuple[Message, str]]
    after: int | None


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

    @property
    def subscriber(self) -> Subscriber:
        return Subscriber(self.topic, self.subscription)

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
        await self.authorize_redrive()
        return await self._find_kept() or await kept.find_or_create(self.engine, self.topic, self.subscription)

    async def purge(self) -> None:
        """Deletes all kept copies. Also raises as `queues.purge`."""
        await self._find_target("PurgeKeptCopies", "PurgeQueue")
        if source := await self._find_kept():
            await queues.purge(self.engine, source)

    async def preview(self, *, is_dead_letters: bool) -> scope.Preview | None:
        """Counts what `redrive` would send; None if no copy was ever kept. Also raises InvalidParameterValue if the
        subscription's dead letters can't be told from others."""
        if is_dead_letters:
            target = await self.authorize_redrive()
            source = await self.find_dead_letters(target, await topics.list_all(self.engine))
            return await scope.preview(self.engine, source, EVERYTHING, self.subscriber)
        await self._find_target("PeekKeptCopies", "GetQueueAttributes")
        holder = await self._find_kept()
        return await scope.preview(self.engine, holder, EVERYTHING) if holder else None

    async def redrive(self, *, is_dead_letters: bool = False, confirmed: scope.Confirmed | None = None) -> str | None:
        """Starts the move task, and returns its handle; None if no copy was ever kept. A webhook's copies only join its
        backlog. Also raises as `check_redrive`, `preview` and `move_tasks.start`."""
        engine, target = self.engine, await self.check_redrive()
        if is_dead_letters:
            source = await self.find_dead_letters(target, await topics.list_all(engine))
        elif (holder := await self._find_kept()) is not None:
            source = holder
            confirmed = confirmed or (await scope.preview(engine, source, EVERYTHING)).confirm()
        else:
            return None
        return await move_tasks.start(
            engine,
            source.arn,
            "",
            0,
            frozenset(),
            confirmed=confirmed,
            subscribers=[self.subscriber],
            is_of_subscription=True,
        )

    async def authorize_redrive(self) -> Queue | None:
        """Checks that the caller may send the subscriber its copies, and returns the subscribed queue, if any."""
        return await self._find_target("RedriveSubscription", "SendMessage")

    async def check_redrive(self) -> Queue | None:
        """Returns the subscribed queue, or None for a webhook. Also raises InvalidParameterValue if the subscriber
        takes no copy at all."""
        target, subscription = await self.authorize_redrive(), self.subscription
        if subscription.is_pending:
            problem = self._find_problem(target) or "is not confirmed"
            raise InvalidParameterValue(f"{subscription.label} {problem.removesuffix('.')}.")
        if subscription.is_queue and (problem := self._find_problem(target)) not in ("", PAUSED):
            raise InvalidParameterValue(f"The queue {subscription.endpoint} {problem}.")
        return target

    def _find_problem(self, target: Queue | None) -> str:
        def get_queue(key: QueueName) -> Queue | None:
            return target if self.subscription.is_queue else self.engine.registry.get(key)

        return find_problem(self.mode, self.topic, self.subscription, get_queue, self.engine.clock.now_ms())

    async def find_dead_letters(self, target: Queue | None, all_topics: Sequence[Topic]) -> Queue:
        """Returns the dead-letter queue, if the caller may redrive from it to `target`. Raises as `preview`."""
        source = await self._read_queue(self.subscription.dead_letter_arn)
        if source is None or (target is not None and source.uid == target.uid):
            raise InvalidParameterValue("The subscription has no dead-letter queue, or that does not exist.")
        for permission in ("ResendMessage", "DeleteMessage"):
            self.authorize(permission, source)
        if self.subscription.is_raw and any(
            source.key in map(name_of_arn, one.queue_arns)
            for topic in all_topics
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


async def list_subscribers(
    engine: Engine, source: Queue, build: Callable[[Topic, Subscription], Recovery] | None
) -> list[Subscriber]:
    """Returns the subscriptions whose dead letters in `source` the caller may redrive now. If there are none, and no
    queue uses `source` either, it raises why the first one is left out. Without `build`, it checks nothing, for a
    redrive that names its destination. Raises StoreUnavailable."""
    all_topics = await topics.list_all(engine)
    found: list[Subscriber] = []
    refusal: Exception | None = None
    for topic in all_topics:
        for one in topic.subscriptions:
            is_own = source.account in (one.owner, topic.account) and name_of_arn(one.dead_letter_arn) == source.key
            if is_own and len(found) < SUBSCRIBERS_MAX:
                try:
                    if recovery := build and build(topic, one):
                        await recovery.find_dead_letters(await recovery.check_redrive(), all_topics)
                    found.append(Subscriber(topic, one))
                except (AccessDenied, InvalidParameterValue, QueueDoesNotExist) as error:
                    refusal = refusal or error
    if refusal and not (found or engine.registry.list_origins(source)):
        raise refusal
    return found


def is_copy(held: Message) -> bool:
    """Returns whether the message is the copy of a publish. A webhook's backlog may also hold a request to confirm the
    subscription."""
    heading = backlog.split_heading(held)[1]
    return heading is None or heading.form is not Form.CONFIRMATION


def to_kept(exported: MessageInput) -> MessageInput:
    """Returns an exported copy as it is kept: with a reason. Its body and attributes may break the rules of a send. The
    values that go into a webhook's headers are checked. Raises InvalidParameterValue."""
    message_rules.check(MessageInput("any", trace_header=exported.trace_header, group=exported.group), Settings())
    own = {one.name: one for one in exported.attributes if one.name in (backlog.HEADING, kept.REASON)}
    heading = own.get(backlog.HEADING)
    if any(one.is_binary for one in own.values()) or (heading and not _HEADING.fullmatch(heading.value)):
        raise InvalidParameterValue(f"The attributes {' and '.join(own)} must be as they were exported.")
    if not exported.body or message_rules.size_of(exported) > kept.COPY_BYTES_MAX:
        raise InvalidParameterValue(f"A copy must have 1 to {kept.COPY_BYTES_MAX} bytes.")
    return exported if kept.REASON in own else replace(exported, attributes=(*exported.attributes, _WAS_WAITING))
