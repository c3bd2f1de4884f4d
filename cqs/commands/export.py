"""`cqs export`: writes queues, topics and messages as JSON lines."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

import click
from msgspec import UNSET
from msgspec.structs import replace

from cqs.client import CallFailed, Client
from cqs.commands.copying import peek_all
from cqs.commands.export_format import (
    End,
    Header,
    MessageLine,
    QueueLine,
    TopicLine,
    choose_version,
    encode_line,
)
from cqs.commands.import_queues import warn
from cqs.commands.pools import read_own_limits
from cqs.commands.progress import showing_progress
from cqs.commands.server_command import Session, retrying_command
from cqs.commands.topic_calls import describe_topic, is_without_topics, list_subscriptions, list_topics
from cqs.errors import CqsError
from cqs.topic import WEBHOOK_PROTOCOLS, is_masked
from cqs.util import files, system
from cqs.util.plural import counted


@retrying_command
@click.argument("queues", metavar="[QUEUE]...", nargs=-1)
@click.option("-f", "--file", "path", default="-", metavar="FILE", help="Where to write. [default: standard output]")
@click.option("--no-messages", is_flag=True, help="Only queues and topics; this works with any SQS server.")
def command(session: Session, queues: Sequence[str], path: str, no_messages: bool) -> None:
    """Write all queues and topics, or the named queues, and their messages as JSON lines, for `cqs import`.

    Nothing is received or changed. Delayed messages and those in flight are included. For an exact copy, stop senders
    and receivers first. FILE is replaced only by a complete export. The passwords of webhooks are written only to a
    regular FILE, which only you can read.
    """
    client = session.client
    urls = [client.queue_url(queue) for queue in queues] or client.list_queues()
    described = _describe_all(client, urls)
    topics = [] if queues else _describe_topics(client, has_passwords=_is_regular(path))
    for topic in () if no_messages else topics:
        _warn_of_kept_copies(client, topic)
    count = 0
    with _writing(path) as file, showing_progress() as show:

        def count_one() -> None:
            nonlocal count
            count += 1
            show(f"exporting: {counted(count, 'message')}")

        file.write(encode_line(Header(choose_version(topics))))
        file.writelines(map(encode_line, described.values()))
        file.writelines(map(encode_line, topics))
        for url, queue in () if no_messages else described.items():
            try:
                file.writelines(encode_line(MessageLine(queue.name, one)) for one in peek_all(client, url, count_one))
            except CallFailed as error:
                if not error.is_unknown_action:
                    raise
                raise error.hinted("messages need a CQS without --strict; --no-messages leaves them out") from error
        end = End(len(described), count, len(topics))
        file.write(encode_line(end))
    if path != "-" and session.is_json:
        session.show_json(end.to_counts())
    else:
        click.echo(f"exported {end.describe()}", err=True)


def _describe_topics(client: Client, *, has_passwords: bool) -> list[TopicLine]:
    try:
        arns = list_topics(client)
    except CallFailed as error:
        if not is_without_topics(error):
            raise
        warn(f"no topics are exported: {error}")
        return []
    return [_leave_out_pending(describe_topic(client, arn, has_passwords=has_passwords)) for arn in arns.values()]


def _leave_out_pending(topic: TopicLine) -> TopicLine:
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


def _warn_of_kept_copies(client: Client, topic: TopicLine) -> None:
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
            raise click.UsageError(f"two accounts have a queue {queue.name}; export them one by one")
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


def _is_regular(name: str) -> bool:
    """Whether the export will be a regular file."""
    return name != "-" and (os.path.isfile(name) or not os.path.exists(name))


@contextmanager
def _writing(name: str) -> Iterator[BinaryIO]:
    """A regular file is written as NAME.partial, which only its owner can read, and renamed when it is on disk."""
    if name == "-":
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
    elif not _is_regular(name):
        with open(name, "wb") as file:
            yield file
    else:
        path = Path(name).resolve()
        partial = path.with_name(f"{path.name}.partial")
        with open(partial, "ab", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            # The other export may also have renamed the file since it was opened here.
            if not files.lock(file.fileno()) or not os.path.samestat(os.fstat(file.fileno()), partial.stat()):
                raise CqsError(f"another export is writing {path}")
            file.truncate(0)
            yield file
            file.flush()
            system.sync(file.fileno())
            partial.replace(path)
