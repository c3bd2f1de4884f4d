"""Creates the topics and subscriptions that the configuration declares, and applies the file's edits to those that
exist, before the server accepts requests (`cqs.server.runtime.applied_file`). What clients have set is otherwise left
alone.

Each step is idempotent and one conditional write, so nodes that start together with the same file make one topic and
one subscription of each queue or URL, and a start that changes nothing writes nothing.
"""

import json
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import sha256

from msgspec.structs import replace

from cqs.config.topics import DeclaredSubscription, DeclaredTopic
from cqs.errors import ConfigError, NotFound, SqsError
from cqs.model.filters import mistakes
from cqs.model.history import ARCHIVE_POLICY, REPLAY_POLICY
from cqs.model.identity import Caller
from cqs.model.queue import QueueName
from cqs.model.topic import SQS, Subscription, Topic, TopicName, infer_attributes
from cqs.server.runtime.applied_file import TAG, AppliedFile, name_values
from cqs.service.engine import Engine
from cqs.service.topics import portability, rules, subscriptions, topics
from cqs.service.webhooks import passwords

_FILTER = {"FilterPolicy", "FilterPolicyScope"}
"""A filter is applied together with its scope, since it means something else with the other one."""


async def declare(
    engine: Engine,
    declared: Sequence[DeclaredTopic],
    home: str = "",
    refused: list[str] | None = None,
    file: AppliedFile | None = None,
) -> list[str]:
    """Creates or updates the declared topics and subscriptions, whose queues must exist. Raises ConfigError, naming the
    topic, the subscription and the reason; for each optional subscription that is refused, returns such a text instead.
    It also returns a warning for each tag or policy that SNS would refuse.
    If an account other than `home`, the server's own, owns the topic or one of its subscriptions, and so may be the
    cause, the text is added to `refused`, if that is given."""
    warnings, file = [], file or AppliedFile()

    async def refuse(wanted: DeclaredTopic, error: ConfigError) -> None:
        topic = await topics.find(engine, TopicName(wanted.account, wanted.name))
        if refused is None or {wanted.account, *(one.owner for one in (topic.subscriptions if topic else ()))} == {
            home
        }:
            raise error
        refused.append(str(error))

    for wanted in declared:
        try:
            with _blaming(f"topic {wanted.name!r}", wanted.origin):
                topic = await _declare_topic(engine, file, wanted)
        except ConfigError as error:
            await refuse(wanted, error)
            continue
        if not engine.tuning.is_lenient_attributes:
            unportable = portability.describe(portability.list_topic_faults(wanted.attributes, wanted.tags))
            warnings += [f"config: topic {wanted.name!r}: ({wanted.origin}) {text}" for text in unportable]
        for subscription in wanted.subscriptions:
            try:
                place = f"topic {wanted.name!r}, subscription {subscription.label!r}"
                with _blaming(place, wanted.origin):
                    kept = await _declare_subscription(engine, file, topic, subscription)
                file.warn_of_kept(place, wanted.origin, kept)
            except ConfigError as error:
                if subscription.is_optional:
                    warnings.append(f"config: ignored: {error}")
                else:
                    await refuse(wanted, error)
    return warnings


async def _declare_topic(engine: Engine, file: AppliedFile, wanted: DeclaredTopic) -> Topic:
    key = TopicName(wanted.account, wanted.name)
    entry = await file.read_entry(
        engine, f"topic {key.account} {key.name}", name_values(wanted.attributes, wanted.tags)
    )
    topic = await topics.find(engine, key)
    if topic is None:
        topic = await topics.create(engine, key, {**infer_attributes(key.name), **wanted.attributes}, wanted.tags)
    else:
        edited, history = entry.list_edited(topic.uid), topic.history
        is_off = ARCHIVE_POLICY not in rules.change_topic(topic, wanted.attributes).attributes
        if history and is_off and not entry.is_known(topic.uid):  # Only an edit of the file deletes a history.
            edited.discard(ARCHIVE_POLICY)
        await topics.tag(engine, topic, {name: text for name, text in wanted.tags.items() if TAG + name in edited})
        topic = await topics.set_attributes(engine, topic, _select(wanted.attributes, edited))
        if history and (topic.history.retention_ms if topic.history else 0) < history.retention_ms:
            what = "shortens its history, so older messages are deleted" if topic.history else "deletes its history"
            file.warnings.append(f"config: topic {wanted.name!r}: ({wanted.origin}) the file {what}")
    await entry.record(topic.uid)
    kept = _list_differences(topic.attributes, rules.change_topic(topic, wanted.attributes).attributes)
    kept += [TAG + name for name, text in wanted.tags.items() if topic.tags.get(name) != text]
    file.warn_of_kept(f"topic {wanted.name!r}", wanted.origin, kept)
    return topic


async def _declare_subscription(
    engine: Engine, file: AppliedFile, topic: Topic, wanted: DeclaredSubscription
) -> list[str]:
    """Subscribes or updates a declared subscriber. Returns the names of the attributes that differ from the file's."""
    endpoint, attributes = wanted.url or _find_arn(engine, topic, wanted.queue), dict(wanted.attributes)
    if wanted.dead_letter:
        attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": _find_arn(engine, topic, wanted.dead_letter)})
    elif wanted.dead_letter is not None:
        attributes["RedrivePolicy"] = ""
    protocol = wanted.url.partition(":")[0] or SQS
    # A client may have ended the history since the ReplayPolicy was applied, and that must not stop a start.
    possible = attributes if topic.history else _select(attributes, attributes.keys() - {REPLAY_POLICY})
    drafted = subscriptions.draft(engine, topic, Caller(account=topic.account), endpoint, possible, protocol)
    subscriber = wanted.queue or sha256(drafted.endpoint.encode()).hexdigest()  # A URL may be a secret.
    entry = await file.read_entry(engine, f"subscription {topic.account} {topic.name} {subscriber}", attributes)
    if wanted.url:
        stored = await _declare_webhook(engine, topic, drafted)
    else:
        stored = subscriptions.find_by_queue(topic, endpoint) or await subscriptions.subscribe(engine, topic, drafted)
    edited = entry.list_edited(stored.id)
    if REPLAY_POLICY in possible and REPLAY_POLICY not in _list_differences(stored.attributes, drafted.attributes):
        edited.discard(REPLAY_POLICY)  # In another layout, it would start the replay again.
    if changes := _select(attributes, edited | _FILTER if edited & _FILTER else edited):
        await subscriptions.set_attributes(engine, topic, stored.id, changes)
    await entry.record(stored.id)
    unedited = possible.keys() - changes.keys()
    return [name for name in _list_differences(stored.attributes, drafted.attributes) if name in unedited]


async def _declare_webhook(engine: Engine, topic: Topic, drafted: Subscription) -> Subscription:
    """Subscribes a declared webhook, and returns it. It needs no confirmation, even if a client has subscribed it. A
    new password replaces the old one, or the receiver would get each message twice."""
    new = await passwords.seal(engine.key_ring, replace(drafted, is_pending=False, is_authenticated=True))
    alike = (one for one in topic.subscriptions if (one.owner, one.endpoint) == (new.owner, new.endpoint))
    existing = subscriptions.find_same(engine.key_ring, topic, new) or next(alike, None)
    stored = existing or await subscriptions.subscribe(engine, topic, new)

    def change(current: Topic) -> Topic:
        found = current.find_subscription(stored.id)
        if found is None:
            raise NotFound("Subscription")
        if passwords.get(engine.key_ring, found) != drafted.password:
            found = passwords.copy(new, found)
        return current.with_subscription(replace(found, is_pending=False, is_cancelled=False, is_authenticated=True))

    await topics.edit(engine, topic, change)
    return stored


def _select(attributes: Mapping[str, str], names: Container[str]) -> dict[str, str]:
    return {name: text for name, text in attributes.items() if name in names}


def _list_differences(stored: Mapping[str, str], wanted: Mapping[str, str]) -> list[str]:
    names = {**stored, **wanted}
    return [name for name in names if not rules.is_same(_select(stored, [name]), _select(wanted, [name]))]


def _find_arn(engine: Engine, topic: Topic, name: str) -> str:
    queue = engine.registry.get(QueueName(topic.account, name))
    if queue is None:
        raise ConfigError(f"there is no queue {name!r}; declare it")
    return queue.arn


@contextmanager
def _blaming(place: str, origin: str) -> Iterator[None]:
    try:
        yield
    except (SqsError, ConfigError) as error:
        raise ConfigError(f"{place}: ({origin}) {str(error).partition(mistakes.PLACE)[0]}") from error
