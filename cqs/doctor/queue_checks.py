"""Finds the stored queues whose settings do not do what they seem to."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from cqs.queue import Queue, name_of_arn
from cqs.tag_names import describe_unknown_tags
from cqs.util.finding import Finding, warning


def check_queues(queues: Sequence[Queue]) -> Iterator[Finding]:
    names = {queue.key for queue in queues}
    for queue in queues:
        part, redrive = f"queue {queue.arn}", queue.settings.redrive
        if redrive is not None and name_of_arn(redrive.target_arn) not in names:
            text = f"its dead-letter queue {redrive.target_arn} does not exist, so failed messages are delivered again"
            yield warning(part, text, "create that queue, or change the RedrivePolicy")
        for text in describe_unknown_tags(queue.tags):
            yield warning(part, text, "remove it with `cqs set --untag`")
