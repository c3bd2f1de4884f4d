"""Reads topics and their subscriptions for the viewer, the console's user. The API's access rules apply, to
administrators too. A viewer who sees all accounts acts as a user of the topic's account.

A copy is the message that one subscription gets of a publish. A kept copy could not be delivered, and waits in an
internal queue to be sent again.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from heapq import nsmallest
from itertools import islice
from typing import NamedTuple

from msgspec.structs import replace

from cqs.auth.topics import authorize, find_problem
from cqs.errors import AccessDenied, CacheUnavailable, CqsError, NotFound, QueueDoesNotExist
from cqs.model import limits
from cqs.model.identity import Caller, Mode
from cqs.model.queue import Queue, QueueName, name_of_arn
from cqs.model.topic import Subscription, Topic, TopicName
from cqs.service import counts
from cqs.service.history import upkeep
from cqs.service.topics import kept, problems, topics
from cqs.service.topics.recovery import Recovery
from cqs.service.topics.registry import CompiledTopic
from cqs.service.webhooks import backlog

from ..context import RequestContext
from ..forms.queue import may_own

READING = ("GetTopicAttributes", "ListSubscriptionsByTopic", "GetSubscriptionAttributes")
"""The permissions that a viewer needs for a topic's pages."""
_NAME_BYTES = 100


class Target(NamedTuple):
    """Describes a subscriber or its dead-letter queue. `queue` is None if there is none to link to, and `problem` says
    why it gets nothing."""

    label: str
    queue: Queue | None = None
    problem: str = ""


class Trouble(NamedTuple):
    """Describes a subscription that needs attention. `problem` says why it gets nothing; without one, it has kept
    copies."""

    topic: TopicName
    label: str
    problem: str


class DeadLetterSource(NamedTuple):
    """Names a subscription whose dead letters a queue gets. `label` is its subscriber's."""

    topic: TopicName
    subscription_id: str
    label: str


class _Troubled(NamedTuple):
    """Holds a trouble with what decides who may see it. `topic` lacks its subscriptions; `account` is the
    subscriber's, and `brief` is the problem without its details."""

    topic: Topic
    account: str
    is_webhook: bool
    trouble: Trouble
    brief: str


async def find_topic(context: RequestContext, *permissions: str) -> CompiledTopic:
    """Returns the topic in the path, if the viewer has these permissions on it. Raises NotFound, AccessDenied, and what
    the store raises."""
    key = TopicName(context.parts["account"], context.parts["topic"])
    is_possible = may_own(context.viewer, key.account) and limits.TOPIC_NAME.fullmatch(key.name)
    compiled = await context.console.engine.topics.find(key) if is_possible else None
    if compiled is None:
        raise NotFound
    _authorize(context, compiled.topic, permissions)
    return compiled


def _authorize(context: RequestContext, topic: Topic, permissions: Sequence[str]) -> None:
    for permission in permissions:
        context.viewer.check(permission)
        authorize(Mode(context.console.about.mode), build_caller(context, topic), permission, topic.arn, topic)


def may_read_topic(context: RequestContext, topic: Topic) -> bool:
    """Returns whether the viewer sees the topic's account, and has the permissions READING."""
    with suppress(AccessDenied):
        _authorize(context, topic, READING)
        return context.viewer.sees(topic.account)
    return False


def build_caller(context: RequestContext, topic: Topic) -> Caller:
    return replace(context.viewer.caller(topic.account), circumstances=context.circumstances)


def find_target(context: RequestContext, topic: Topic, arn: str) -> Target:
    """Describes the queue with this ARN as a target of the topic. It tells nothing about a queue of an account that the
    viewer may not see."""
    name = name_of_arn(arn)
    if name is None or not context.viewer.sees(name.account):
        return Target(arn)
    label = name.name if name.account == topic.account else f"{name.account}/{name.name}"
    queue = context.console.engine.registry.get(name)
    return Target(label, queue, find_problem(Mode(context.console.about.mode), topic, queue, context.now_ms))


def find_subscriber(context: RequestContext, topic: Topic, subscription: Subscription) -> Target:
    """Describes the subscription's endpoint and any problem with it, for a viewer with the permissions READING. A
    pause is no such problem."""
    if subscription.is_queue:
        return find_target(context, topic, subscription.endpoint)
    mode, registry = Mode(context.console.about.mode), context.console.engine.registry
    problem = problems.find_problem(mode, topic, subscription, registry.get, context.now_ms)
    return Target(subscription.endpoint, problem="" if problem == problems.PAUSED else problem)


def is_paused(subscription: Subscription) -> bool:
    """Returns whether the subscription's replay has ended at an ending point, so that it gets no new messages."""
    return subscription.replay is not None and not (subscription.replay.is_active or subscription.is_receiving)


async def read_history_size(context: RequestContext, topic: Topic) -> upkeep.Size:
    """Returns the size of the topic's history. A refresh may get a cached one. Raises StoreUnavailable."""
    read = partial(upkeep.read_size, context.console.engine, topic)
    return await context.console.result_cache.get(("history size", topic.uid), read, is_fresh=not context.is_refresh)


def build_recovery(context: RequestContext, topic: Topic, subscription: Subscription) -> Recovery:
    """Builds the `Recovery` that shows and redrives the subscription's undelivered copies. The viewer acts as a user of
    the subscriber's account. Raises AccessDenied if the viewer may not see that account."""
    account, console = subscription.subscriber_account, context.console
    if not context.viewer.sees(account):
        whose = f"{subscription.endpoint} is not a queue" if subscription.is_queue else "This is not a subscription"
        raise AccessDenied(f"{whose} of your account.")
    caller = replace(build_caller(context, topic), account=account)

    def authorize_queue(permission: str, queue: Queue) -> None:
        context.queue_named(queue.key, permission)

    return Recovery(console.engine, Mode(console.about.mode), caller, authorize_queue, topic, subscription)


async def count_kept(context: RequestContext, topic: Topic, subscription: Subscription) -> int:
    """Estimates the number of the subscription's kept copies. Returns 0 for a webhook of an account that the viewer
    does not see. Raises StoreUnavailable."""
    queue = context.console.engine.registry.get(kept.name_queue(topic, subscription))
    if queue is None or not (subscription.is_queue or context.viewer.sees(subscription.owner)):
        return 0
    return (await kept.estimate(context.console.engine, queue)).count


async def count_waiting(context: RequestContext, topic: Topic, subscription: Subscription) -> int:
    """Counts the copies that a webhook has yet to take; 0 without a cache. Raises StoreUnavailable."""
    queue = context.console.engine.registry.get(backlog.name_queue(topic, subscription))
    if queue is not None and not subscription.is_pending:
        with suppress(CacheUnavailable, QueueDoesNotExist):
            held = await counts.count(context.console.engine, queue)
            return held.ready + held.in_flight
    return 0


async def count_undelivered(context: RequestContext, topic: Topic, subscription: Subscription) -> int | None:
    """Counts the copies that ending the subscription gives up: a webhook's backlog, and the kept ones. Returns None
    without a cache. Raises StoreUnavailable."""
    engine, total = context.console.engine, 0
    keys = [kept.name_queue(topic, subscription)]
    if subscription.is_webhook and not subscription.is_pending:
        keys.append(backlog.name_queue(topic, subscription))
    try:
        for key in keys:
            with suppress(QueueDoesNotExist):
                if queue := await engine.coherence.registry_sync.read_current(key):
                    held = await counts.count(engine, queue)
                    total += held.ready + held.in_flight
    except CacheUnavailable:
        return None
    return total


async def list_troubled(context: RequestContext) -> list[Trouble]:
    """Returns the subscriptions of the viewed account's queues, webhooks and topics that can't deliver, or have kept
    copies; none if topics can't be read. All accounts share one cached result."""
    engine, mode = context.console.engine, Mode(context.console.about.mode)

    async def read() -> list[_Troubled]:
        found = []
        with suppress(CqsError):
            for topic in await topics.list_all(engine):
                bare = replace(topic, subscriptions=())
                for one in topic.subscriptions:
                    holder = engine.registry.get(kept.name_queue(topic, one))
                    depth = engine.metrics.depths.get(holder.uid) if holder else None
                    problem = problems.find_problem(mode, topic, one, engine.registry.get, context.now_ms)
                    if problem or (depth and depth.messages):
                        label = one.endpoint.rpartition(":")[2] if one.is_queue else one.endpoint
                        trouble = Trouble(topic.key, label, problem)
                        brief = problems.find_problem(
                            mode, topic, one, engine.registry.get, context.now_ms, is_brief=True
                        )
                        found.append(_Troubled(bare, one.subscriber_account, one.is_webhook, trouble, brief))
        return found

    def weigh(rows: list[_Troubled]) -> int:
        attributes = {one.topic.key: one.topic.attributes for one in rows}
        texts = [text for one in rows for text in (one.trouble.label, one.trouble.problem)]
        texts += [text for of_topic in attributes.values() for text in of_topic.values()]
        return 3 * _NAME_BYTES * len(rows) + sum(map(len, texts))

    found = await context.console.result_cache.get(
        "troubled subscriptions", read, is_fresh=not context.is_refresh, weigh=weigh
    )
    seen = (one for one in found if context.viewer.sees(one.account))
    return [_censor(context, one) for one in seen if context.account in (one.topic.account, one.account)]


def _censor(context: RequestContext, found: _Troubled) -> Trouble:
    """Returns the trouble without what the viewer may not see. A URL, and the failure that may name its host, are for
    those who may read the topic's subscriptions."""
    if not found.is_webhook or may_read_topic(context, found.topic):
        return found.trouble
    return Trouble(found.topic.key, "a webhook", found.brief)


async def list_feeding(context: RequestContext, queue: Queue) -> Sequence[TopicName]:
    """Returns the topics that the queue is subscribed to; none if they can't be read. That takes a read of all topics,
    so all queues share one cached result."""

    async def index() -> dict[QueueName | None, list[TopicName]]:
        by_queue: dict[QueueName | None, list[TopicName]] = {}
        try:
            found = await topics.list_all(context.console.engine)
        except CqsError:
            return {}
        for topic in found:
            for one in topic.subscriptions:
                if one.is_queue:
                    by_queue.setdefault(name_of_arn(one.endpoint), []).append(topic.key)
        return by_queue

    by_queue = await context.console.result_cache.get(
        "topics by queue", index, is_fresh=False, weigh=lambda found: _NAME_BYTES * sum(map(len, found.values()))
    )
    return [key for key in by_queue.get(queue.key, ()) if context.viewer.sees(key.account)]


def list_dead_letter_topics(context: RequestContext, queue: Queue, limit: int) -> list[TopicName]:
    """Returns the first topics, of those that the viewer sees, whose subscriptions' dead letters the queue gets."""
    found = context.console.engine.topics.dead_letter_queues.get_topics(queue.key)
    return nsmallest(limit, (key for key in found if context.viewer.sees(key.account)))


async def list_dead_letter_sources(context: RequestContext, queue: Queue, limit: int) -> list[DeadLetterSource]:
    """Returns the first subscriptions whose dead letters the queue gets. It leaves out the topics that can't be read,
    or not by the viewer."""
    found: list[DeadLetterSource] = []
    for key in list_dead_letter_topics(context, queue, limit):
        try:
            if (topic := await topics.find(context.console.engine, key)) is None:
                continue
            _authorize(context, topic, READING)
        except AccessDenied:
            continue
        except CqsError:
            break
        own = (one for one in topic.subscriptions if name_of_arn(one.dead_letter_arn) == queue.key)
        for one in islice(own, limit - len(found)):
            found.append(DeadLetterSource(key, one.id, find_subscriber(context, topic, one).label))
    return found
