"""Finds the stored subscriptions that can't deliver with the given settings, which need not be the running server's."""

from __future__ import annotations

from collections.abc import Iterator

from cqs.auth.topics import MISSING, SERVICE, find_problem, may_call
from cqs.errors import AccessDenied
from cqs.identity import Mode
from cqs.queue import Queue, QueueName, name_of_arn
from cqs.service.topics import problems
from cqs.service.webhooks import urls
from cqs.store.backend import Catalogued
from cqs.util.allowed_hosts import AllowedHosts
from cqs.util.finding import Finding, warning

_TO_ALLOW = {
    Mode.SIGNED: "only auth = enforced delivers to another account",
    Mode.ENFORCED: f"let the queue's policy allow SendMessage to {SERVICE}, for this topic and its account",
}


def check_subscriptions(stored: Catalogued, mode: Mode, now_ms: int) -> Iterator[Finding]:
    """Yields a warning for each subscribed queue or dead-letter queue that is missing or refuses its topic."""
    queues: dict[QueueName | None, Queue] = {queue.key: queue for queue in stored.queues}
    for topic in stored.topics:
        for one in topic.subscriptions:
            named = {
                one.dead_letter_arn: f"the dead-letter queue {one.dead_letter_arn} of {one.endpoint}",
                one.endpoint: f"the subscribed queue {one.endpoint}",
            }
            for arn in dict.fromkeys(one.queue_arns):
                if problem := find_problem(mode, topic, queues.get(name_of_arn(arn)), now_ms):
                    to_do = "create the queue" if problem == MISSING else _TO_ALLOW[mode]
                    yield warning(f"topic {topic.arn}", f"{named[arn]} {problem}", f"{to_do}; then `cqs topic redrive`")


def check_webhooks(stored: Catalogued, mode: Mode, hosts: AllowedHosts, now_ms: int) -> Iterator[Finding]:
    """Yields a warning for each webhook that fails, is unconfirmed or may not be called. It calls no receiver and looks
    up no name: a failure is the last one that a server has stored."""
    queues = {queue.key: queue for queue in stored.queues}
    webhooks = [(topic, one) for topic in stored.topics for one in topic.subscriptions if one.is_webhook]
    for topic, one in webhooks:
        problem = problems.find_problem(mode, topic, one, queues.get, now_ms)
        if not may_call(mode, topic, one):
            to_do = _TO_ALLOW[mode]
        elif one.is_cancelled:
            continue
        elif one.is_pending:
            to_do = "let the receiver visit the SubscribeURL; `cqs topic subscribe` asks it again"
        else:
            to_do = "repair the receiver; then `cqs topic redrive`"
        try:
            urls.check_host(hosts, one)
        except AccessDenied:
            problem, to_do = "has a host that the server may not call", "add it to the setting webhook_hosts"
        if problem:
            yield warning(f"topic {topic.arn}", f"the webhook {one.endpoint} {problem}", to_do)
