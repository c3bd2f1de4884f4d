"""Reads the queues, topics and messages of a server, and writes them as an export. It changes nothing there.

An export also has the histories of topics, and the undelivered copies: the published messages that the server still
holds for a subscription.
"""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha256
from http import HTTPStatus
from typing import BinaryIO

from msgspec import UNSET
from msgspec.structs import replace

from cqs.cli.transfer import Notify
from cqs.cli.transfer.copying import to_exported
from cqs.cli.transfer.export_format import (
    ContentLine,
    CopyLine,
    End,
    EntryLine,
    Header,
    Line,
    MessageLine,
    QueueLine,
    TopicLine,
    choose_version,
    encode_line,
    identify,
    normalize,
)
from cqs.cli.transfer.listing import Lister
from cqs.cli.transfer.pool_calls import read_own_limits
from cqs.cli.transfer.topic_calls import Listed, describe_topic, is_without_topics, list_subscriptions, list_topics
from cqs.client import CallFailed, Client
from cqs.client.pauses import ask_for_pauses, list_told_pauses
from cqs.errors import CqsError
from cqs.model.history import BEGINNING
from cqs.model.options.table import ARCHIVE
from cqs.model.topic import EMAIL_PROTOCOLS, WEBHOOK_PROTOCOLS, is_masked, redact_url
from cqs.util.plural import counted
from cqs.util.text import BYTES_MAX


class AmbiguousQueue(CqsError):
    """Raised when two queues have one name, which an export can't tell apart."""


class Incomplete(CqsError):
    """Raised when an export would lack messages or accounts."""


@dataclass(frozen=True, slots=True)
class ExportPlan:
    """Lists what an export will hold. `queues` are by URL. `undelivered` maps the ARN of each subscription that holds
    copies to its topic's name and its endpoint."""

    queues: dict[str, QueueLine]
    topics: list[TopicLine]
    undelivered: dict[str, tuple[str, str]]
    has_messages: bool


@dataclass(frozen=True, slots=True)
class Exporter:
    """Exports one account of a server: `plan` reads its definitions, and `write` writes them with the messages. Methods
    raise CallFailed. If something can't be exported, they raise Incomplete, or with `may_lack` only warn."""

    client: Client
    warn: Notify
    may_lack: bool = False

    def plan(self, queues: Sequence[str], *, has_messages: bool, has_passwords: bool) -> ExportPlan:
        """Reads the definitions of the named queues, or of all queues and topics if none is named. With
        `has_passwords`, the URLs of webhooks keep their passwords. Also raises AmbiguousQueue."""
        client = self.client
        described = _describe_all(client, [client.queue_url(queue) for queue in queues] or self._list_queues())
        topics = [] if queues else _describe_topics(client, self.warn, has_passwords=has_passwords)
        with _explaining_other_servers():
            topics = [self._plan_history(one) if has_messages else one for one in topics]
            undelivered = {
                one.arn: (topic.name, one.endpoint)
                for topic in (topics if has_messages else ())
                for one in list_subscriptions(client, topic.arn)
                if one.arn and self._has_copies(topic, one)
            }
        return ExportPlan(described, topics, undelivered, has_messages)

    def write(self, plan: ExportPlan, file: BinaryIO, show: Notify) -> End:
        """Writes the planned definitions and their messages to the file. Returns the last line, which has the counts.
        After a CqsError or an OSError, the file lacks that line."""
        counts: Counter[type] = Counter()
        digest, checksum = sha256(), sha256()

        def add(*lines: Line) -> None:
            for text in map(encode_line, lines):
                if len(text) > BYTES_MAX:
                    self.warn(f"`cqs import` will refuse a line of over {BYTES_MAX >> 20} MiB: {text[:100].decode()}…")
                file.write(text)
                checksum.update(normalize(text))

        has_pauses = any(one.pause for one in plan.queues.values())
        version = choose_version(plan.topics, has_copies=bool(plan.undelivered), has_pauses=has_pauses)
        for queue in plan.queues.values():
            if queue.is_paused:
                self.warn(f"{queue.name} is paused, and an import will create it paused")
        add(Header(version), *plan.queues.values(), *plan.topics)
        with _explaining_other_servers():
            for line in self._list_messages(plan) if plan.has_messages else ():
                add(line)
                counts[type(line)] += 1
                digest.update(identify(line.message))
                show(f"exporting: {counted(counts.total(), 'message')}")
        end = End(len(plan.queues), counts[MessageLine], len(plan.topics), counts[CopyLine], counts[EntryLine])
        file.write(
            encode_line(replace(end, digest=digest.hexdigest() if counts else "", checksum=checksum.hexdigest()))
        )
        return end

    def list_other_accounts(self) -> list[str] | None:
        """Returns the accounts whose queues and topics an export lacks, or None if the server does not tell."""
        accounts: list[str] | None = self.client.call("ListQueues", MaxResults=1, OtherAccounts=True).get(
            "OtherAccounts"
        )
        return accounts

    def _list_queues(self) -> list[str]:
        try:
            return self.client.list_queues(Complete=True)
        except CallFailed as error:
            if not error.code.endswith("UnsupportedOperation"):
                raise
            self._build_lister("the list of queues").lack(str(error).removesuffix("."))
        return self.client.list_queues()

    def _list_messages(self, plan: ExportPlan) -> Iterator[ContentLine]:
        """Yields the messages of all queues, the undelivered copies and the histories. Dead-letter queues and archives
        come after their sources, so a message that moves there meanwhile is in one of them."""
        attributes = (queue.attributes.get("RedrivePolicy", "{}") for queue in plan.queues.values())
        dead = {json.loads(policy).get("deadLetterTargetArn") for policy in attributes}
        archives = {ARCHIVE.find(queue.tags) for queue in plan.queues.values()}
        for url, queue in sorted(plan.queues.items(), key=lambda item: (item[1].name in archives, item[1].arn in dead)):
            for message in self._build_lister(f"queue {queue.name}").list_queue(url, is_pool=queue.is_pool):
                yield MessageLine(queue.name, to_exported(message, is_pool=queue.is_pool))
        for arn, (topic, endpoint) in plan.undelivered.items():
            for message in self._build_lister(f"topic {topic}, {redact_url(endpoint)}").list_stored(
                SubscriptionArn=arn
            ):
                yield CopyLine(topic, endpoint, message)
        for line in (one for one in plan.topics if one.has_entries):
            for message in self._build_lister(f"topic {line.name}").list_stored(TopicArn=line.arn):
                yield EntryLine(line.name, message)

    def _plan_history(self, topic: TopicLine) -> TopicLine:
        """Returns the topic with `has_entries`, if it has a history that the caller may read."""
        if BEGINNING not in topic.attributes:
            return topic
        try:
            self.client.call("ExportMessages", TopicArn=topic.arn, LocalOnly=self.may_lack)
        except CallFailed as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            self._build_lister(f"topic {topic.name}").lack(f"its history is left out: {str(error).removesuffix('.')}")
            return topic
        return replace(topic, has_entries=True)

    def _has_copies(self, topic: TopicLine, subscription: Listed) -> bool:
        where = f"topic {topic.name}, {redact_url(subscription.endpoint)}"
        try:
            return any(True for _ in self._build_lister(where).list_stored(SubscriptionArn=subscription.arn))
        except CallFailed as error:
            if error.status == HTTPStatus.FORBIDDEN:
                self.warn(f"{where}: its undelivered copies are not exported: {error}")
            elif not (error.is_unknown_action or error.is_not_found):
                raise
            return False

    def _build_lister(self, where: str) -> Lister:
        def lack(reason: str) -> None:
            if not self.may_lack:
                raise Incomplete(f"{where}: {reason}. --allow-incomplete exports the rest.")
            self.warn(f"{where}: {reason}")

        return Lister(self.client, lack, is_local=self.may_lack)


@contextmanager
def _explaining_other_servers() -> Iterator[None]:
    """Adds advice to the error of a server that can't list messages. Each kind of server refuses that in its own
    way."""
    try:
        yield
    except CallFailed as error:
        is_bare = not error.code and error.status in (HTTPStatus.NOT_FOUND, HTTPStatus.INTERNAL_SERVER_ERROR)
        is_unknown = error.code.endswith("InvalidAction") or error.status == HTTPStatus.NOT_IMPLEMENTED
        if not (error.is_unknown_action or is_unknown or is_bare):
            raise
        raise error.hinted(
            "messages need a CQS without --strict; --no-messages leaves them out, and `cqs migrate` moves them from "
            "any SQS server"
        ) from error


def _describe_topics(client: Client, warn: Notify, *, has_passwords: bool) -> list[TopicLine]:
    try:
        arns = list_topics(client)
    except CallFailed as error:
        if not is_without_topics(error):
            raise
        warn(f"no topics are exported: {error}")
        return []
    return [_keep_importable(describe_topic(client, arn, has_passwords=has_passwords), warn) for arn in arns.values()]


def _keep_importable(topic: TopicLine, warn: Notify) -> TopicLine:
    """Returns the topic without the subscriptions that CQS can't take. Keeps e-mail addresses, which are never
    confirmed. Warns of each subscriber that an import will not subscribe."""
    subscriptions = []
    for one in topic.subscriptions:
        if not (one.is_queue or one.protocol in (*WEBHOOK_PROTOCOLS, *EMAIL_PROTOCOLS)):
            reason = f"CQS does not deliver by {one.protocol}"
            warn(f"topic {topic.name}: the subscription of {redact_url(one.endpoint)} is left out: {reason}")
            continue
        if one.pending_confirmation and one.protocol in WEBHOOK_PROTOCOLS:
            warn(f"topic {topic.name}: {redact_url(one.endpoint)} is not confirmed, and not exported")
            continue
        if is_masked(one.endpoint):
            warn(
                f"topic {topic.name}: {redact_url(one.endpoint)} lacks its password, which only its owner's --file gets"
            )
        subscriptions.append(replace(one, pending_confirmation=UNSET))
    return replace(topic, subscriptions=subscriptions)


def _describe_all(client: Client, urls: Sequence[str]) -> dict[str, QueueLine]:
    """Reads the queues' definitions, and returns them by URL; a queue that is named twice comes once."""
    by_name: dict[str, tuple[str, QueueLine]] = {}
    for url in urls:
        queue = _describe(client, url)
        if by_name.setdefault(queue.name, (url, queue))[1].arn != queue.arn:
            raise AmbiguousQueue(f"two accounts have a queue {queue.name}; export them one by one")
    return dict(by_name.values())


def _describe(client: Client, url: str) -> QueueLine:
    answer = client.call("GetQueueAttributes", **ask_for_pauses(url, ["All"]))
    pause = next((one for one in list_told_pauses(answer) if one.untagged), UNSET)
    attributes = answer["Attributes"]
    arn = attributes.pop("QueueArn")
    settable = {
        name: value
        for name, value in attributes.items()
        if not name.startswith("Approximate") and not name.endswith("Timestamp")
    }
    tags = client.call("ListQueueTags", QueueUrl=url).get("Tags", {})
    tenants = read_own_limits(client, url) if "cqs:pool" in tags else {}
    return QueueLine(arn.rpartition(":")[2], arn, settable, tags, tenants or UNSET, pause)
