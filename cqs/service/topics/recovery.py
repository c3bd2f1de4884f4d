"""Shows a subscription's kept copies, and sends them, or its dead letters, to its queue again.

    peek a page ──► send, by the queue's rules and policy ──► delete what it took

A move would skip those rules. A crash between send and delete leaves both messages, never none; a FIFO queue ignores
the repeat, since the deduplication id is the id of the waiting copy. The publisher's would not do: it may have been
used for several messages since.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cqs import limits
from cqs.auth.topics import authorize_copies, find_problem
from cqs.cache.interface import State
from cqs.coherence.shard_router import split_by_shard
from cqs.errors import InvalidParameterValue, ServiceUnavailable, SqsError
from cqs.identity import Caller, Mode
from cqs.message import Message
from cqs.queue import Queue, name_of_arn
from cqs.service import counts, peek, queues, send
from cqs.service.engine import Engine
from cqs.service.message_rules import MessageInput
from cqs.service.peek import Peeked
from cqs.service.topics import kept, topics
from cqs.topic import Subscription, Topic

_ENVELOPE_END = re.compile(r'Action=Unsubscribe&SubscriptionArn=[^"]+:([0-9a-f-]{36})"\n}\Z')
_END_MAX = 512


class KeptPage(NamedTuple):
    """`copies`: with their reasons. `after` continues it; None = there are no more."""

    total: int
    copies: list[tuple[Message, str]]
    after: int | None


class Redriven(NamedTuple):
    """`refusals`: the reason for each copy that stays. `after` as in `KeptPage`."""

    sent: int
    refusals: list[str]
    after: int | None


@dataclass(frozen=True)
class Recovery:
    """One caller's work on one subscription. `authorize` raises unless the caller has a permission on a queue: kept
    copies are guarded like the messages of the queue that they were meant for. Methods raise AccessDenied, and what
    store and cache raise."""

    engine: Engine
    mode: Mode
    caller: Caller
    authorize: Callable[[str, Queue], object]
    topic: Topic
    subscription: Subscription

    async def find_problem(self) -> str:
        """Why the subscribed queue takes no copy now; "" = it does."""
        target = await self._find_target("PeekKeptCopies", "GetQueueAttributes")
        return find_problem(self.mode, self.topic, target, self.engine.clock.now_ms())

    async def peek(self, after: int | None, count_max: int) -> KeptPage:
        """The oldest first; only the total if `count_max` is 0."""
        await self._find_target("PeekKeptCopies", "PeekMessages" if count_max else "GetQueueAttributes")
        source = await self._find_kept()
        total = (await counts.count(self.engine, source)).ready if source else 0
        if source is None or not count_max:
            return KeptPage(total, [], None)
        page = await peek.peek(self.engine, source, State.READY, after=after, count_max=count_max)
        return KeptPage(total, [kept.split_reason(one.message) for one in page.found], page.after)

    async def purge(self) -> None:
        """Deletes all kept copies. Also raises as `queues.purge`."""
        await self._find_target("PurgeKeptCopies", "PurgeQueue")
        if source := await self._find_kept():
            await queues.purge(self.engine, source)

    async def redrive(self, after: int | None, *, is_dead_letters: bool = False) -> Redriven:
        """Sends one page, the oldest first. Also raises InvalidParameterValue if the queue takes no copy at all, or the
        subscription's dead letters can't be told from others."""
        engine, target = self.engine, await self._find_target("RedriveSubscription", "SendMessage")
        problem = find_problem(self.mode, self.topic, target, engine.clock.now_ms())
        if target is None or problem:
            raise InvalidParameterValue(f"The queue {self.subscription.endpoint} {problem}.")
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
        return Redriven(len(own) - len(refusals), refusals, page.after)

    async def _resend(self, source: Queue, target: Queue, found: Sequence[Peeked]) -> list[str]:
        messages, is_fifo = [kept.split_reason(one.message)[0] for one in found], target.settings.is_fifo
        inputs = [
            MessageInput(
                one.body, one.attributes, None, one.trace_header, one.group, one.message_id if is_fifo else None
            )
            for one in messages
        ]
        results = await send.send_each(self.engine, target, inputs, self.topic.account)
        sent = [one for one, result in zip(found, results, strict=True) if not isinstance(result, SqsError)]
        for shard, indexes in split_by_shard(source, [one.shard for one in sent]):
            await self.engine.coherence.write_path.delete(shard, [sent[index].message.address for index in indexes])
        for result in results:
            if isinstance(result, ServiceUnavailable):
                raise result
        return [str(result) for result in results if isinstance(result, SqsError)]

    def _is_own(self, letter: Message) -> bool:
        """An envelope names its subscription. Of a raw copy it is only known that a topic of this account sent it."""
        if letter.source_arn or letter.sender_id != self.topic.account:
            return False
        named = _ENVELOPE_END.search(letter.body[-_END_MAX:])
        return named[1] == self.subscription.id if named else self.subscription.is_raw

    async def _find_dead_letters(self, target: Queue) -> Queue:
        source = await self._read_queue(self.subscription.dead_letter_arn)
        if source is None or source.uid == target.uid:
            raise InvalidParameterValue("The subscription has no dead-letter queue, or that does not exist.")
        for permission in ("ResendMessage", "DeleteMessage"):
            self.authorize(permission, source)
        if self.subscription.is_raw and any(
            source.key in (name_of_arn(one.endpoint), name_of_arn(one.dead_letter_arn))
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
        target = await self._read_queue(self.subscription.endpoint)
        if target is not None:
            self.authorize(permission, target)
        return target

    async def _find_kept(self) -> Queue | None:
        return await self.engine.coherence.registry_sync.read_current(kept.name_queue(self.topic, self.subscription))

    async def _read_queue(self, arn: str) -> Queue | None:
        key = name_of_arn(arn)
        return None if key is None else await self.engine.coherence.registry_sync.read_current(key)
