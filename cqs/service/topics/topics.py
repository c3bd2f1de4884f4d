"""Creates, changes, tags, deletes and lists topics.

Functions raise what `cqs.service.topics.rules` raises, StoreUnavailable and OutcomeUnknown; those that take a topic
also NotFound. Changes are durable, and count on every node, when they return.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from msgspec.structs import replace

from cqs.errors import CqsError, InvalidParameter, InvalidState, NotFound
from cqs.model.features import HISTORIES
from cqs.model.history import ARCHIVE_POLICY, HISTORY_TAG
from cqs.model.layout import UID_BITS
from cqs.model.options.tag_names import list_own_keys
from cqs.model.topic import Topic, TopicName
from cqs.service.engine import Engine
from cqs.service.history import replays, upkeep
from cqs.service.history import rules as history_rules
from cqs.service.topics import rules
from cqs.service.webhooks import backlog


async def create(
    engine: Engine, key: TopicName, attributes: Mapping[str, str], tags: Mapping[str, str], client_region: str = ""
) -> Topic:
    """Returns the new topic, or the existing one of that name if it has the given attributes and tags, among others.
    `client_region` goes into a new topic's ARN, unless the server has a fixed region."""
    with rules.blame_attributes():
        is_fifo = rules.read_is_fifo(attributes)
    rules.check_name(key.name, is_fifo=is_fifo)
    rules.check_tags(tags)
    blank = Topic(
        account=key.account,
        name=key.name,
        region=client_region if client_region and not engine.tuning.is_region_fixed else engine.tuning.region,
        uid=engine.rng.getrandbits(UID_BITS),
        created_ms=engine.clock.now_ms(),
        attributes={"FifoTopic": "true"} if is_fifo else {},
        tags=dict(tags),
    )

    def change(existing: Topic | None) -> Topic:
        with rules.blame_attributes():
            wanted = rules.change_topic(existing or blank, attributes)
        if existing is None:
            _check_effect(engine, {}, tags)
            return _derive(engine, None, wanted)
        if not rules.is_same(wanted.attributes, existing.attributes):
            raise InvalidParameter("Attributes Reason: Topic already exists with different attributes")
        if not tags.items() <= existing.tags.items():
            raise InvalidParameter("Tags Reason: Topic already exists with different tags")
        return existing

    return await _store(engine, key, change)


async def find(engine: Engine, key: TopicName) -> Topic | None:
    compiled = await engine.topics.find(key)
    return compiled.topic if compiled else None


async def list_all(engine: Engine) -> list[Topic]:
    """Returns the topics of all accounts, sorted by account and name."""
    return sorted(await engine.store.list_topics(), key=lambda topic: topic.key)


async def edit(engine: Engine, topic: Topic, change: Callable[[Topic], Topic]) -> Topic:
    """Stores and returns what `change` makes of the topic as it is now. `change` may be called again, and may raise."""

    def change_same(current: Topic | None) -> Topic:
        if current is None or current.uid != topic.uid:
            raise NotFound
        changed = _derive(engine, current, change(current))
        is_switched = bool(changed.kms_key_id) != bool(current.kms_key_id)
        return replace(changed, encryption_switched_ms=engine.clock.now_ms()) if is_switched else changed

    changed = await _store(engine, topic.key, change_same)
    with suppress(CqsError):  # The change is stored, and the leader starts what is missing.
        await replays.start_missing(engine, changed)
    return changed


def _derive(engine: Engine, old: Topic | None, new: Topic) -> Topic:
    """Returns the changed topic with the history and the replays that it asks for."""
    now_ms = engine.clock.now_ms()
    new = history_rules.derive_history(old, new, now_ms, is_strict=engine.tuning.is_strict)
    return history_rules.derive_replays(old, new, now_ms, engine.rng) if old else new


class _NewHistory(Exception):
    """Interrupts a change that begins a history, until all servers are known to support that."""


async def _store(engine: Engine, key: TopicName, change: Callable[[Topic | None], Topic]) -> Topic:
    """Stores and returns what `change` makes of the topic. Also raises UnsupportedOperation for a new history while an
    older server runs, whose publishes would not add to it."""

    def change_unless_new(current: Topic | None) -> Topic:
        if (changed := change(current)).history and not (current and current.history):
            raise _NewHistory
        return changed

    try:
        stored = await engine.topics.edit(key, change_unless_new)
    except _NewHistory:
        await engine.cluster.require(HISTORIES)
        stored = await engine.topics.edit(key, change)
    assert stored is not None
    return stored


async def set_attributes(engine: Engine, topic: Topic, changes: Mapping[str, str]) -> Topic:
    """Changes a topic's attributes, all or none. An empty value removes an attribute."""
    return await edit(engine, topic, lambda current: rules.change_topic(current, changes))


async def tag(engine: Engine, topic: Topic, tags: Mapping[str, str]) -> None:
    """Adds tags, replacing those with the same key."""

    def change(current: Topic) -> Topic:
        merged = {**current.tags, **tags}
        rules.check_tags(merged)
        _check_effect(engine, current.tags, tags)
        return replace(current, tags=merged)

    await edit(engine, topic, change)


async def untag(engine: Engine, topic: Topic, keys: Collection[str]) -> None:
    """Removes the tags with these keys. Unknown keys are ignored."""
    await edit(engine, topic, lambda now: replace(now, tags={k: v for k, v in now.tags.items() if k not in keys}))


async def delete(engine: Engine, topic: Topic) -> None:
    """Deletes the topic with its subscriptions; their queues stay, but what still waits for a webhook is discarded.
    Idempotent. Raises InvalidState while the topic keeps a history."""

    def change(current: Topic | None) -> Topic | None:
        if current is None or current.uid != topic.uid:
            return current
        if current.history:
            cure = f"Set its {ARCHIVE_POLICY} to {{}}" if current.is_fifo else f"Remove its tag {HISTORY_TAG}"
            raise InvalidState("Cannot delete a topic with an ArchivePolicy").hinted(
                f"The topic keeps a history. {cure} first, which deletes the history."
            )
        return None

    await engine.topics.edit(topic.key, change)
    backlog.discard(engine, topic, topic.subscriptions)
    with suppress(CqsError):  # The topic is gone, and the leader discards what is left.
        if history := await engine.store.find(topic.as_history().key):
            await upkeep.discard(engine, history)


def _check_effect(engine: Engine, stored: Mapping[str, str], tags: Mapping[str, str]) -> None:
    """Refuses a new or changed `cqs:` tag that only queues have, unless the server is strict."""
    for key in [] if engine.tuning.is_strict else list_own_keys(tags):
        if stored.get(key) != tags[key] and key != HISTORY_TAG:
            raise InvalidParameter(f"Tags Reason: The tag {key!r} has no effect on a topic", "Set it on the queues.")
