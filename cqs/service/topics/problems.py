"""Explains why a subscription gets no copies of published messages now, for the console, the commands and `cqs doctor`.
It does no I/O."""

from collections.abc import Callable

from cqs.auth import topics as access
from cqs.model.identity import Mode
from cqs.model.queue import Queue, QueueName, name_of_arn
from cqs.model.topic import Subscription, Topic
from cqs.service.history.rules import read_span
from cqs.service.webhooks import backlog

PAUSED = "is paused by the EndingPoint of its ReplayPolicy"


def find_problem(
    mode: Mode,
    topic: Topic,
    subscription: Subscription,
    get_queue: Callable[[QueueName], Queue | None],
    now_ms: int,
    *,
    is_brief: bool = False,
) -> str:
    """Returns why a subscription gets no copies, in words that follow its endpoint in a sentence. Returns "" if it gets
    them, or is an e-mail address, which is not meant to. `is_brief` leaves out a webhook's failure, which may name
    its host."""
    if subscription.is_queue:
        name = name_of_arn(subscription.endpoint)
        return access.find_problem(mode, topic, get_queue(name) if name else None, now_ms) or _find_pause(subscription)
    if not subscription.is_webhook:
        return ""
    if not access.may_call(mode, topic, subscription):
        return access.REFUSED_ACCOUNT
    queue = get_queue(backlog.name_queue(topic, subscription))
    failure = queue.tags.get(backlog.FAILURE_TAG, "") if queue else ""
    if subscription.is_cancelled:
        return "was unsubscribed by a visit to its UnsubscribeURL"
    problem = "is not confirmed" if subscription.is_pending else "fails" if failure else _find_pause(subscription)
    return f"{problem}: {failure}" if failure and not is_brief else problem


def _find_pause(subscription: Subscription) -> str:
    return PAUSED if subscription.replay and read_span(subscription).until_ms else ""
