"""Finds the stored queues whose settings do not do what they seem to."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from cqs.config import Config, Loaded
from cqs.options.tag_names import describe_unknown_tags
from cqs.queue import Queue, name_of_arn
from cqs.util.finding import Finding, ok, warning

NAMED_MAX = 10


def check_queues(queues: Sequence[Queue]) -> Iterator[Finding]:
    """Yields a warning for each missing dead-letter queue, and each unknown tag that looks like one of ours."""
    names = {queue.key for queue in queues}
    for queue in queues:
        part, redrive = f"queue {queue.arn}", queue.settings.redrive
        if redrive is not None and name_of_arn(redrive.target_arn) not in names:
            text = f"its dead-letter queue {redrive.target_arn} does not exist, so failed messages are delivered again"
            yield warning(part, text, "create that queue, or change the RedrivePolicy")
        for text in describe_unknown_tags(queue.tags):
            yield warning(part, text, "remove it with `cqs set --untag`")


def check_encryption(loaded: Loaded[Config], queues: Sequence[Queue]) -> Iterator[Finding]:
    """Reports whether messages are encrypted, and warns of queues that ask for it in vain. SqsManagedSseEnabled is true
    by default, so it counts as a request only where a declaration states it."""
    if loaded.config.security.is_encrypt_messages:
        yield ok("encryption", "new messages are encrypted at rest")
        return
    asking = {queue.name for queue in queues if queue.settings.kms_key_id} | {
        one.name
        for one in loaded.queues
        if one.attributes.get("KmsMasterKeyId") or one.attributes.get("SqsManagedSseEnabled", "").lower() == "true"
    }
    if asking:
        text = f"it is off, but these queues ask for it: {_join(asking)}"
        yield warning("encryption", text, "set encrypt_messages, after reading docs/guides/security.md")
    elif reporting := {queue.name for queue in queues if queue.settings.is_sse_managed}:
        yield ok("encryption", f"it is off, also for the queues that report SqsManagedSseEnabled: {_join(reporting)}")


def _join(names: set[str]) -> str:
    rest = f" and {len(names) - NAMED_MAX:,} more" if len(names) > NAMED_MAX else ""
    return ", ".join(sorted(names)[:NAMED_MAX]) + rest
