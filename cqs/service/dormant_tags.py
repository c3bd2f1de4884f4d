"""Settles dormant tags when a server starts. A `cqs:` tag is dormant if a strict server, or a release that did not know
it, has stored it as a plain tag. It now takes effect, or else is set aside under another key, with a warning.

An archive gets all of a queue's messages, and nobody has checked the rights of whoever set a dormant `cqs:archive`. So
on a server that checks keys, that tag takes effect only if the configuration file has it too.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial
from itertools import chain

from msgspec.structs import replace

from cqs.errors import CqsError, InvalidParameterValue, QueueDoesNotExist, UnsupportedOperation
from cqs.model.history import HISTORY_TAG
from cqs.model.options.table import ARCHIVE, DELIVERY, FLOW_TAGS, PAUSED, POOL, POOL_TAGS, SHARDS, TAGS
from cqs.model.options.tag_names import SET_ASIDE, list_own_keys, set_aside
from cqs.model.queue import Queue, QueueName
from cqs.model.topic import Topic
from cqs.service.engine import Engine
from cqs.service.queue_update import RACES_MAX, derive, edit
from cqs.service.topics import topics
from cqs.util.aio import run_concurrently

QUEUES_AT_ONCE = 64
"""In a cluster, each change waits for the other nodes."""
_UNCHECKED = "Nobody has checked that whoever set it may read the queue's messages."


async def settle(engine: Engine, declared_archives: Mapping[QueueName, str | None], *, is_open: bool) -> list[str]:
    """Settles the dormant tags of all queues and topics, and returns a warning for each. `is_open` says that the
    server checks no keys. Idempotent. Raises StoreUnavailable, OutcomeUnknown."""
    if engine.tuning.is_strict:
        return []
    found = [queue for queue in engine.registry if list_dormant(queue)]
    calls = [
        partial(_settle_queue, engine, queue, declared_archives.get(queue.key), is_open=is_open) for queue in found
    ]
    warnings = list(chain.from_iterable(await run_concurrently(calls, QUEUES_AT_ONCE)))
    with suppress(CqsError):  # No message depends on these.
        for topic in await topics.list_all(engine):
            if keys := _list_ignored(topic):
                await topics.edit(engine, topic, _set_aside_all)
                warnings += [f"topic {topic.arn}: {_describe_set_aside(key, 'A topic ignores it.')}" for key in keys]
    return warnings


def list_dormant(queue: Queue) -> list[str]:
    """Returns the keys of the queue's dormant tags, those with an invalid value first."""
    values = {key: TAGS[key].find(queue.tags) for key in queue.tags if key in TAGS}
    if not values:
        return []
    in_effect = {one.name: getattr(queue.flow, one.field, None) for one in FLOW_TAGS}
    in_effect |= {DELIVERY.name: "single" if queue.is_single_delivery else None}
    in_effect |= {POOL.name: "true" if queue.pool else "false"}
    if queue.pool and values.get(POOL.name) == "true":
        in_effect |= {one.name: getattr(queue.pool, one.field) for one in POOL_TAGS}
    dormant = [key for key, value in values.items() if value is None]
    dormant += [key for key, value in in_effect.items() if values.get(key) not in (None, value)]
    if (values.get(PAUSED.name) or 0) > queue.paused_until_ms:
        dormant.append(PAUSED.name)
    if bounds := values.get(SHARDS.name):
        low, high = bounds
        if not (low <= queue.layout.writable <= high if queue.layout else high == 1):
            dormant.append(SHARDS.name)
    return dormant


async def _settle_queue(engine: Engine, queue: Queue, declared_archive: str | None, *, is_open: bool) -> list[str]:
    warnings = []
    is_trusted = is_open or queue.tags.get(ARCHIVE.name) == declared_archive
    invalid = [key for key in list_dormant(queue) if TAGS[key].find(queue.tags) is None]
    try:
        if invalid:
            queue = await _set_aside(engine, queue, invalid)
            warnings += [_describe_set_aside(key, f"It must be {TAGS[key].kind.allowed}.") for key in invalid]
        for key in list_dormant(queue):
            problem = _UNCHECKED if key == ARCHIVE.name and not is_trusted else await _activate(engine, queue, key)
            if problem:
                await _set_aside(engine, queue, [key])
            warnings.append(_describe_set_aside(key, problem) if problem else f"the stored tag {key} takes effect")
    except (InvalidParameterValue, UnsupportedOperation) as error:
        warnings.append(f"a stored tag has no effect yet: {error}")
    except QueueDoesNotExist:
        return []
    return [f"queue {queue.arn}: {text}" for text in warnings]


async def _activate(engine: Engine, queue: Queue, key: str) -> str:
    """Gives a tag the effect that setting it would have. Returns why the queue can't have it, or "" on success."""
    for _ in range(RACES_MAX):
        queue = await engine.coherence.registry_sync.reread(queue)
        if key not in list_dormant(queue):
            return ""
        untagged = replace(queue, tags={name: text for name, text in queue.tags.items() if name != key})
        try:
            await edit(engine, queue, partial(_replace_same, queue, await derive(engine, untagged, queue)))
        except InvalidParameterValue as error:
            return str(error)
    raise UnsupportedOperation(f"{queue.name} keeps changing.")


def _replace_same(read: Queue, planned: Queue, current: Queue) -> Queue:
    return planned if current.version == read.version else current


async def _set_aside(engine: Engine, queue: Queue, keys: Collection[str]) -> Queue:
    def change(current: Queue) -> Queue:
        return replace(current, tags=set_aside(current.tags, [key for key in list_dormant(current) if key in keys]))

    return await edit(engine, queue, change)


def _list_ignored(topic: Topic) -> list[str]:
    is_history_tagged = topic.history and not topic.is_fifo
    return [key for key in list_own_keys(topic.tags) if not (key == HISTORY_TAG and is_history_tagged)]


def _set_aside_all(topic: Topic) -> Topic:
    return replace(topic, tags=set_aside(topic.tags, _list_ignored(topic)))


def _describe_set_aside(key: str, reason: str) -> str:
    return f"the stored tag {key!r} can't take effect, and is renamed to begin with {SET_ASIDE!r}. {reason}"
