"""Finds the stored subscriptions that can't deliver in the configured mode, which need not be the running server's."""

from __future__ import annotations

from collections.abc import Iterator

from cqs.auth.topics import MISSING, SERVICE, find_problem
from cqs.doctor.finding import Finding, warning
from cqs.doctor.stored import Stored
from cqs.identity import Mode
from cqs.queue import Queue, QueueName, name_of_arn

_TO_ALLOW = {
    Mode.SIGNED: "only auth = enforced delivers to another account",
    Mode.ENFORCED: f"let the queue's policy allow SendMessage to {SERVICE}, for this topic and its account",
}


def check_subscriptions(stored: Stored, mode: Mode, now_ms: int) -> Iterator[Finding]:
    queues: dict[QueueName | None, Queue] = {queue.key: queue for queue in stored.queues}
    for topic in stored.topics:
        for one in topic.subscriptions:
            named = {
                one.dead_letter_arn: f"the dead-letter queue {one.dead_letter_arn} of {one.endpoint}",
                one.endpoint: f"the subscribed queue {one.endpoint}",
            }
            for arn in filter(None, named):
                if problem := find_problem(mode, topic, queues.get(name_of_arn(arn)), now_ms):
                    to_do = "create the queue" if problem == MISSING else _TO_ALLOW[mode]
                    yield warning(f"topic {topic.arn}", f"{named[arn]} {problem}", f"{to_do}; then `cqs topic redrive`")
