"""Creates the topics of an export and their subscriptions, in the caller's account and region.

Topics come before the queues, whose policies name them; subscriptions come after the queues, which they name.
"""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from msgspec.structs import replace

from cqs.cli.transfer import Notify
from cqs.cli.transfer.export_format import QueueLine, SubscriptionEntry, TopicLine
from cqs.cli.transfer.import_queues import Target, blaming, mark_unfinished, rewrite_arns
from cqs.cli.transfer.topic_calls import (
    create_topic,
    describe_topic,
    is_without_topics,
    list_subscriptions,
    list_topics,
    read_tags,
)
from cqs.cli.transfer.unused_tags import set_aside_unused
from cqs.client import CallFailed, Client
from cqs.client.optional import optional_calls
from cqs.model.history import BEGINNING, HISTORY_TAG, REPLAY_POLICY, REPLAY_STATUS
from cqs.model.identity import ACCOUNT_ID
from cqs.model.options.tag_names import UNFINISHED, list_own_keys
from cqs.model.topic import SQS, WEBHOOK_PROTOCOLS, is_masked, mask_password, redact_url
from cqs.util.plural import counted

_VALUE = re.compile(r'"[^"]*"|[0-9]+')
_TOPIC_ACCOUNT = re.compile(r":sns:[\w*?-]*:([0-9]{12}):")
_SOURCE_ACCOUNTS = re.compile(r'"aws:Source(?:Owner|Account)"\s*:\s*(?:\[[^\]]*|"[0-9]+"|[0-9]+)', re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class TopicTarget:
    """Pairs a topic of the export with its ARN on the server."""

    number: int
    line: TopicLine
    arn: str
    is_new: bool


def create_topics(client: Client, lines: Mapping[int, TopicLine], warn: Notify) -> dict[str, TopicTarget]:
    """Creates the topics that the server lacks. Takes the topics by their line numbers and returns them by name. An
    existing topic is not changed. If the server has no SNS, it warns and returns none. Raises BadLine."""
    if not lines:
        return {}
    with blaming(min(lines)):
        try:
            existing = list_topics(client)
        except CallFailed as error:
            if not is_without_topics(error):
                raise
            warn(f"{counted(len(lines), 'topic is', 'topics are')} not imported: {error}")
            return {}
    topics: dict[str, TopicTarget] = {}
    for number, written in lines.items():
        line = drop_unknown_members(written, warn)
        plain = {name: value for name, value in line.settable.items() if name != "Policy"}
        with blaming(number):
            if arn := existing.get(line.name):
                tags = read_tags(client, arn)
            else:
                has_tag = BEGINNING in line.attributes and not line.name.endswith(".fifo")
                unused = [key for key in list_own_keys(line.tags) if not (has_tag and key == HISTORY_TAG)]
                tags = set_aside_unused(line.name, line.tags, unused, warn)
                tags = mark_unfinished(tags, has_more_steps="Policy" in line.attributes)
                arn = create_topic(client, line.name, plain, tags)
        topics[line.name] = TopicTarget(number, line, arn, line.name not in existing or UNFINISHED in tags)
    for topic in topics.values():
        if topic.is_new and (policy := _translate_policy(topic, topics)):
            with blaming(topic.number):
                client.call_sns("SetTopicAttributes", TopicArn=topic.arn, AttributeName="Policy", AttributeValue=policy)
                client.call_sns("UntagResource", ResourceArn=topic.arn, TagKeys=[UNFINISHED])
    return topics


def translate_queue(queue: QueueLine, topics: Mapping[str, TopicTarget]) -> QueueLine:
    """Returns the queue, with a policy that names the imported topics and their account."""
    if not topics or "Policy" not in queue.attributes:
        return queue
    first = next(iter(topics.values()))
    policy = _rewrite_policy(queue.attributes["Policy"], first, topics)
    return replace(queue, attributes=queue.attributes | {"Policy": policy})


def subscribe_queues(
    client: Client, topics: Mapping[str, TopicTarget], queues: Mapping[str, Target], warn: Notify
) -> None:
    """Adds the subscriptions that are missing. Warns of each subscription that the caller may not make, and of each
    existing topic that differs from the export. Raises BadLine."""
    for topic in topics.values():
        with blaming(topic.number):
            found = describe_topic(client, topic.arn)
            wanted = topic.line.settable | {"Policy": _translate_policy(topic, topics)}
            different = [name for name, value in wanted.items() if value and found.attributes.get(name) != value]
            different += [f"tag {name}" for name, value in topic.line.tags.items() if found.tags.get(name) != value]
            different += _subscribe_missing(client, topic, found, queues, warn)
        if different and not topic.is_new:
            warn(f"topic {found.name} exists and keeps its settings; the export has another {', '.join(different)}")


def warn_of_refusals(
    client: Client, topics: Mapping[str, TopicTarget], queues: Mapping[str, Target], warn: Notify
) -> None:
    """Warns of each subscription that the server says can't deliver. Also warns of each queue policy that still names
    the old account's topics, because the export has no topics. Raises BadLine."""
    for queue in queues.values():
        policy = queue.line.attributes.get("Policy", "")
        sources = " ".join(_SOURCE_ACCOUNTS.findall(policy) + _TOPIC_ACCOUNT.findall(policy))
        for old in ACCOUNT_ID.findall(queue.line.arn)[:1]:
            if queue.is_new and old in sources and f":{old}:" not in queue.arn:
                warn(f"the policy of {queue.line.name} still names topics of the account {old}")
    for topic in topics.values():
        with blaming(topic.number):
            subscriptions = list_subscriptions(client, topic.arn)
        for endpoint, _, arn in (one for one in subscriptions if one.arn):
            with suppress(CallFailed), optional_calls():
                if problem := client.call("PeekKeptCopies", SubscriptionArn=arn, MaxResults=0)["Problem"]:
                    warn(f"topic {topic.line.name} can't deliver: {redact_url(endpoint)} {problem}")


def find_subscription(client: Client, topic: TopicTarget, endpoint: str, queues: Mapping[str, Target]) -> str:
    """Returns the ARN of the subscription that was imported for this endpoint, or an empty string if there is none.
    Only Subscribe tells the ARN of a pending webhook, which is thus asked to confirm once more. Raises CallFailed."""
    for one in (one for one in topic.line.subscriptions if mask_password(one.endpoint) == endpoint):
        wanted = _identify(replace(one, endpoint=rewrite_arns(one.endpoint, "sqs", topic.line.arn, topic.arn, queues)))
        for listed in list_subscriptions(client, topic.arn):
            if _identify(SubscriptionEntry(listed.endpoint, {}, listed.protocol)) != wanted:
                continue
            if listed.arn or is_masked(one.endpoint):
                return listed.arn
            again = {"Protocol": listed.protocol, "Endpoint": one.endpoint, "ReturnSubscriptionArn": "true"}
            return str(client.call_sns("Subscribe", TopicArn=topic.arn, **again)["SubscriptionArn"])
    return ""


def drop_unknown_members(line: TopicLine, warn: Notify) -> TopicLine:
    """Returns the topic without unknown members in its DeliveryPolicy and its subscriptions' RedrivePolicy. Version
    0.3.0 stored and exported members of these two policies that had no effect, and are refused today."""

    def keep(attributes: dict[str, str], name: str, member: str) -> dict[str, str]:
        try:
            policy = json.loads(attributes.get(name, "{}"))
        except ValueError, RecursionError:
            return attributes  # The server says what is wrong with it.
        unknown = sorted(policy.keys() - {member}) if isinstance(policy, dict) else []
        if not unknown:
            return attributes
        warn(f"topic {line.name}: a {name} is imported without {', '.join(unknown)}, which had no effect")
        return attributes | {name: json.dumps({member: policy[member]}) if member in policy else ""}

    subscriptions = [
        replace(one, attributes=keep(one.attributes, "RedrivePolicy", "deadLetterTargetArn"))
        for one in line.subscriptions
    ]
    return replace(line, attributes=keep(line.attributes, "DeliveryPolicy", "http"), subscriptions=subscriptions)


def _subscribe_missing(
    client: Client, topic: TopicTarget, found: TopicLine, queues: Mapping[str, Target], warn: Notify
) -> list[str]:
    """Creates the subscriptions that the topic lacks, and returns the names of those that exist with other
    attributes."""

    def translate(text: str) -> str:
        return rewrite_arns(text, "sqs", topic.line.arn, topic.arn, queues)

    existing = {_identify(one): one for one in found.subscriptions}
    different = []
    for one in topic.line.subscriptions:
        attributes = {
            name: translate(text) if name == "RedrivePolicy" else text for name, text in one.attributes.items()
        }
        if REPLAY_POLICY in attributes:
            attributes.setdefault(REPLAY_STATUS, "Pending")
        wanted = replace(one, endpoint=translate(one.endpoint) if one.is_queue else one.endpoint, attributes=attributes)
        same = existing.get(_identify(wanted))
        if same is None:
            _subscribe(client, topic, wanted, warn)
        elif not same.pending_confirmation and same.attributes | {REPLAY_STATUS: ""} != attributes | {
            REPLAY_STATUS: ""
        }:
            shown = same.endpoint.rpartition(":")[2] if one.is_queue else redact_url(same.endpoint)
            different.append(f"subscription of {shown}")
    return different


def _subscribe(client: Client, topic: TopicTarget, wanted: SubscriptionEntry, warn: Notify) -> None:
    """Creates one subscription. Warns if the caller may not subscribe a queue, and of any lasting refusal of another
    subscriber."""
    shown, protocol = redact_url(wanted.endpoint), wanted.protocol or SQS
    lacking = f"topic {topic.line.name} gets no subscription of {shown}"
    if is_masked(wanted.endpoint):
        warn(f"{lacking}: the export lacks its password")
        return
    try:
        client.call_sns(
            "Subscribe", TopicArn=topic.arn, Protocol=protocol, Endpoint=wanted.endpoint, Attributes=wanted.attributes
        )
    except CallFailed as error:
        if not (error.code == "AuthorizationError" if wanted.is_queue else error.status and not error.is_transient):
            raise
        warn(f"{lacking}: {error}")
        return
    if protocol in WEBHOOK_PROTOCOLS:
        warn(f"topic {topic.line.name}: {shown} is asked to confirm, and gets nothing until it does")


def _translate_policy(topic: TopicTarget, topics: Mapping[str, TopicTarget]) -> str:
    """Returns the topic's policy, rewritten for the new account. SNS's default statement allows everything to the
    SourceOwner, which must not stay the old account."""
    return _rewrite_policy(topic.line.attributes.get("Policy", ""), topic, topics)


def _rewrite_policy(policy: str, topic: TopicTarget, topics: Mapping[str, TopicTarget]) -> str:
    def rewrite(value: re.Match[str]) -> str:
        is_old = value[0].strip('"') in ACCOUNT_ID.findall(topic.line.arn)[:1]
        return f'"{topic.arn.split(":")[4]}"' if is_old else value[0]

    policy = rewrite_arns(policy, "sns", topic.line.arn, topic.arn, topics)
    return _SOURCE_ACCOUNTS.sub(lambda condition: _VALUE.sub(rewrite, condition[0]), policy)


def _identify(subscription: SubscriptionEntry) -> tuple[str, str]:
    """Returns the key by which subscriptions are compared. A queue is the same in any region, and a webhook with any
    password."""
    if subscription.is_queue:
        return SQS, subscription.endpoint.split(":", 4)[-1]
    return str(subscription.protocol), mask_password(subscription.endpoint)
