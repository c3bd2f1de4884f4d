"""Reads the queues, topics and messages of a server, and writes them as an export. It changes nothing there."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import BinaryIO

from msgspec import UNSET
from msgspec.structs import replace

from cqs.client import CallFailed, Client
from cqs.errors import CqsError
from cqs.topic import WEBHOOK_PROTOCOLS, is_masked
from cqs.transfer import Notify
from cqs.transfer.copying import peek_all
from cqs.transfer.export_format import (
    End,
    Header,
    MessageLine,
    QueueLine,
    TopicLine,
    choose_version,
    encode_line,
)
from cqs.transfer.pool_calls import read_own_limits
from cqs.transfer.topic_calls import describe_topic, is_without_topics, list_subscriptions, list_topics
from cqs.util.plural import counted


class AmbiguousQueue(CqsError):
    """Two queues have one name, which an export can't tell apart."""


@dataclass(frozen=True, slots=True)
class ExportPlan:
    """What an export will hold. `queues` are by URL."""

    queues: dict[str, QueueLine]
    topics: list[TopicLine]
    has_messages: bool


def plan_export(
    client: Client, queues: Sequence[str], warn: Notify, *, has_messages: bool, has_passwords: bool
) -> ExportPlan:
    """Reads the definitions of the named queues, or of all queues and topics if none is named. `has_passwords` includes
    those of webhooks. Raises CallFailed, AmbiguousQueue."""
    described = _describe_all(client, [client.queue_url(queue) for queue in queues] or client.list_queues())
    topics = [] if queues else _describe_topics(client, warn, has_passwords=has_passwords)
    for topic in topics if has_messages else ():
        _warn_of_kept_copies(client, topic, warn)
    return ExportPlan(described, topics, has_messages)


def write_export(client: Client, plan: ExportPlan, file: BinaryIO, show: Notify) -> End:
    """Returns the last line, which has the counts. After a CqsError or an OSError, the file lacks that line."""
    count = 0

    def count_one() -> None:
        nonlocal count
        count += 1
        show(f"exporting: {counted(count, 'message')}")

    file.write(encode_line(Header(choose_version(plan.topics))))
    file.writelines(map(encode_line, plan.queues.values()))
    file.writelines(map(encode_line, plan.topics))
    for url, queue in plan.queues.items() if plan.has_messages else ():
        try:
            file.writelines(encode_line(MessageLine(queue.name, one)) for one in peek_all(client, url, count_one))
        except CallFailed as error:
            if not error.is_unknown_action:
                raise
            raise error.hinted("messages need a CQS without --strict; --no-messages leaves them out") from error
    end = End(len(plan.queues), count, len(plan.topics))
    file.write(encode_line(end))
    return end


def _describe_topics(client: Client, warn: Notify, *, has_passwords: bool) -> list[TopicLine]:
    try:
        arns = list_topics(client)
    except CallFailed as error:
        if not is_without_topics(error):
            raise
        warn(f"no topics are exported: {error}")
        return []
    return [_leave_out_pending(describe_topic(client, arn, has_passwords=has_passwords), warn) for arn in arns.values()]


def _leave_out_pending(topic: TopicLine, warn: Notify) -> TopicLine:
    """Keeps e-mail addresses, which are never confirmed. Warns of each webhook that an import will not subscribe."""
    subscriptions = []
    for one in topic.subscriptions:
        if one.pending_confirmation and one.protocol in WEBHOOK_PROTOCOLS:
            warn(f"topic {topic.name}: {one.endpoint} is not confirmed, and not exported")
            continue
        if is_masked(one.endpoint):
            warn(f"topic {topic.name}: {one.endpoint} lacks its password, which only its owner's --file gets")
        subscriptions.append(replace(one, pending_confirmation=UNSET))
    return replace(topic, subscriptions=subscriptions)


def _warn_of_kept_copies(client: Client, topic: TopicLine, warn: Notify) -> None:
    for queue, _, subscription in (one for one in list_subscriptions(client, topic.arn) if one.arn):
        with suppress(CallFailed):  # An older server, or another account's queue.
            if kept := client.call("PeekKeptCopies", SubscriptionArn=subscription, MaxResults=0).get("Kept"):
                warn(
                    f"{counted(kept, 'message')} that {queue} refused: not exported; see `cqs topic kept {topic.name}`"
                )


def _describe_all(client: Client, urls: Sequence[str]) -> dict[str, QueueLine]:
    """By URL; a queue that is named twice comes once."""
    by_name: dict[str, tuple[str, QueueLine]] = {}
    for url in urls:
        queue = _describe(client, url)
        if by_name.setdefault(queue.name, (url, queue))[1].arn != queue.arn:
            raise AmbiguousQueue(f"two accounts have a queue {queue.name}; export them one by one")
    return dict(by_name.values())


def _describe(client: Client, url: str) -> QueueLine:
    attributes = client.call("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])["Attributes"]
    arn = attributes.pop("QueueArn")
    settable = {
        name: value
        for name, value in attributes.items()
        if not name.startswith("Approximate") and not name.endswith("Timestamp")
    }
    tags = client.call("ListQueueTags", QueueUrl=url).get("Tags", {})
    tenants = read_own_limits(client, url) if "cqs:pool" in tags else {}
    return QueueLine(arn.rpartition(":")[2], arn, settable, tags, tenants or UNSET)
