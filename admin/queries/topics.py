"""Topics as the viewer may use them. The API's rules hold, in the server's mode and for administrators too; one who
sees all accounts acts as a user of the topic's."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from cqs import limits
from cqs.auth.topics import authorize, find_problem
from cqs.errors import AccessDenied, CqsError, NotFound
from cqs.identity import Caller, Mode
from cqs.queue import Queue, QueueName, name_of_arn
from cqs.service.topics import kept, topics
from cqs.service.topics.recovery import Recovery
from cqs.service.topics.registry import CompiledTopic
from cqs.topic import Subscription, Topic, TopicName

from ..context import RequestContext
from ..forms.queue import may_own

READING = ("GetTopicAttributes", "ListSubscriptionsByTopic", "GetSubscriptionAttributes")
"""What a topic's pages show."""
_NAME_BYTES = 100


class Target(NamedTuple):
    """A queue that a subscription names. `queue`: None if there is none to link to; `problem`: why it gets nothing."""

    label: str
    queue: Queue | None = None
    problem: str = ""


class Trouble(NamedTuple):
    """A subscription that needs attention. `problem` as in `Target`; without one, it has kept copies."""

    topic: TopicName
    queue: QueueName
    problem: str


async def find_topic(context: RequestContext, *permissions: str) -> CompiledTopic:
    """The topic in the path, if the viewer has these permissions on it. Raises NotFound, AccessDenied, and what the
    store raises."""
    key = TopicName(context.parts["account"], context.parts["topic"])
    is_possible = may_own(context.viewer, key.account) and limits.TOPIC_NAME.fullmatch(key.name)
    compiled = await context.console.engine.topics.find(key) if is_possible else None
    if compiled is None:
        raise NotFound
    topic = compiled.topic
    for permission in permissions:
        context.viewer.check(permission)
        authorize(Mode(context.console.about.mode), build_caller(context, topic), permission, topic.arn, topic)
    return compiled


def build_caller(context: RequestContext, topic: Topic) -> Caller:
    return replace(context.viewer.caller(topic.account), circumstances=context.circumstances)


def find_target(context: RequestContext, topic: Topic, arn: str) -> Target:
    """Tells nothing about a queue of an account that the viewer may not see."""
    name = name_of_arn(arn)
    if name is None or not context.viewer.sees(name.account):
        return Target(arn)
    label = name.name if name.account == topic.account else f"{name.account}/{name.name}"
    queue = context.console.engine.registry.get(name)
    return Target(label, queue, find_problem(Mode(context.console.about.mode), topic, queue, context.now_ms))


def build_recovery(context: RequestContext, topic: Topic, subscription: Subscription) -> Recovery:
    """The viewer acts as a user of the subscribed queue's account. Raises AccessDenied if they do not see that."""
    name, console = name_of_arn(subscription.endpoint), context.console
    if name is None or not context.viewer.sees(name.account):
        raise AccessDenied(f"{subscription.endpoint} is not a queue of your account.")
    caller = replace(build_caller(context, topic), account=name.account)

    def authorize_queue(permission: str, queue: Queue) -> None:
        context.queue_named(queue.key, permission)

    return Recovery(console.engine, Mode(console.about.mode), caller, authorize_queue, topic, subscription)


async def count_kept(context: RequestContext, topic: Topic, subscription: Subscription) -> int:
    """Raises StoreUnavailable."""
    queue = context.console.engine.registry.get(kept.name_queue(topic, subscription))
    return (await kept.estimate(context.console.engine, queue)).count if queue else 0


async def list_troubled(context: RequestContext) -> list[Trouble]:
    """The subscriptions of the viewed account's queues and topics that can't deliver, or have kept copies; none if
    topics can't be read. All accounts share one cached result."""
    engine, mode = context.console.engine, Mode(context.console.about.mode)

    async def read() -> list[Trouble]:
        found = []
        with suppress(CqsError):
            for topic in await topics.list_all(engine):
                for one in topic.subscriptions:
                    name, holder = name_of_arn(one.endpoint), engine.registry.get(kept.name_queue(topic, one))
                    depth = engine.metrics.depths.get(holder.uid) if holder else None
                    problem = find_problem(mode, topic, engine.registry.of_arn(one.endpoint), context.now_ms)
                    if name and (problem or (depth and depth.messages)):
                        found.append(Trouble(topic.key, name, problem))
        return found

    found = await context.console.result_cache.get(
        "troubled subscriptions", read, is_fresh=False, weigh=lambda rows: 3 * _NAME_BYTES * len(rows)
    )
    seen = (one for one in found if context.viewer.sees(one.queue.account))
    return [one for one in seen if context.account in (one.topic.account, one.queue.account)]


async def list_feeding(context: RequestContext, queue: Queue) -> Sequence[TopicName]:
    """The topics that the queue is subscribed to; none if they can't be read. That takes a read of all topics, so all
    queues share one cached result."""

    async def index() -> dict[QueueName | None, list[TopicName]]:
        by_queue: dict[QueueName | None, list[TopicName]] = {}
        try:
            found = await topics.list_all(context.console.engine)
        except CqsError:
            return {}
        for topic in found:
            for one in topic.subscriptions:
                by_queue.setdefault(name_of_arn(one.endpoint), []).append(topic.key)
        return by_queue

    by_queue = await context.console.result_cache.get(
        "topics by queue", index, is_fresh=False, weigh=lambda found: _NAME_BYTES * sum(map(len, found.values()))
    )
    return [key for key in by_queue.get(queue.key, ()) if context.viewer.sees(key.account)]
