"""Starts replays. A replay is a move task that copies entries of a topic's history to one subscription
(`cqs.service.history.replayer`), so it is listed, paced, cancelled and resumed like any other.

The replay of a ReplayPolicy is first stored with its subscription, and its task is derived from that. If the node dies
in between, the leader's upkeep starts the task.

Functions raise StoreUnavailable and OutcomeUnknown.
"""

from msgspec.structs import replace

from cqs.errors import InvalidParameter, InvalidParameterValue
from cqs.model import limits
from cqs.model.features import HISTORIES
from cqs.model.history import Stage
from cqs.model.queue import QueueName
from cqs.model.topic import HISTORY_ACCOUNT, Subscription, Topic
from cqs.service import matches
from cqs.service.engine import Engine
from cqs.service.history import rules
from cqs.service.history.rules import Span
from cqs.service.moves import handles, launch
from cqs.store.interface import MoveTask, ReplayScope

_STATUSES = {Stage.COMPLETED: "Completed", Stage.FAILED: "Failed"}


def name_source(topic: Topic, subscription: Subscription) -> QueueName:
    """Returns the name under which a subscription's replays are listed. No queue has it."""
    return QueueName(HISTORY_ACCOUNT, f"{topic.name[:40]}-{subscription.id}")


def describe_status(subscription: Subscription) -> str:
    """Returns the ReplayStatus of a subscription that has a ReplayPolicy."""
    return _STATUSES.get(subscription.replay.stage, "In progress") if subscription.replay else "Pending"


async def start_missing(engine: Engine, topic: Topic) -> None:
    """Starts the task of each active replay of the topic's subscriptions that has none."""
    for one in topic.subscriptions if topic.replays else ():
        if one.replay and one.replay.is_active:
            handle = handles.write(one.replay.id, topic.build_arn(one))
            if engine.moves.get(handle) is None:
                await launch.refresh(engine)
            if engine.moves.get(handle) is None:
                task = await _build_task(engine, topic, one, rules.read_span(one), handle, one.replay.id)
                async with launch.lock_source(engine, task):
                    await launch.refresh(engine)
                    if engine.moves.get(handle) is None:
                        await launch.save_new(engine, task)
                await launch.announce(engine, task)


async def start(engine: Engine, topic: Topic, subscription: Subscription, span: Span) -> str:
    """Starts to replay a range of time to a subscription, which goes on getting new messages. Returns the task's
    handle. Also raises InvalidParameter, InvalidParameterValue if the subscription has an active replay, OverLimit and
    UnsupportedOperation."""
    rules.check_replay(topic, span)
    if subscription.is_pending:
        raise InvalidParameter(f"SubscriptionArn Reason: {subscription.label} is not confirmed")
    check_span(engine, span)
    await engine.cluster.require(HISTORIES)
    handle = handles.write(handles.draw_id(engine.rng), topic.build_arn(subscription))
    task = await _build_task(engine, topic, subscription, span, handle, "")
    await launch.launch(engine, task)
    return handle


def check_span(engine: Engine, span: Span) -> None:
    """Raises InvalidParameterValue for a rate or a range of time that no replay can have."""
    until_ms = 1 << 62 if span.until_ms is None else span.until_ms - 1
    if not 0 <= span.rate <= limits.MOVE_RATE_MAX:
        raise InvalidParameterValue(f"The rate must be from 1 to {limits.MOVE_RATE_MAX} messages a second.")
    if span.since_ms > engine.clock.now_ms() + rules.START_AHEAD_MS_MAX or span.since_ms > until_ms:
        raise InvalidParameterValue(
            'The time "since" is in the future or not before the time "until", so nothing can match.'
        )


async def _build_task(
    engine: Engine, topic: Topic, subscription: Subscription, span: Span, handle: str, replay_id: str
) -> MoveTask:
    arn = topic.build_arn(subscription)
    scope = ReplayScope(subscription_arn=arn, since_ms=span.since_ms, until_ms=span.until_ms, replay_id=replay_id)
    if span.until_ms is None and not (replay_id and topic.is_fifo):
        scope = replace(scope, cutoff=str(await matches.take_cutoff(engine, topic.as_history())))
    return MoveTask(
        handle=handle,
        source=name_source(topic, subscription),
        source_arn=arn,
        rate_max=span.rate,
        started_ms=engine.clock.now_ms(),
        owner=subscription.subscriber_account,
        replay=scope,
    )
