"""Checks, adds and removes a queue's tags, which are up to 50 names and values. Most mean nothing to the server. The
`cqs:` tags of `cqs.model.options.table` configure the queue, unless the server runs with `--strict`."""

from collections.abc import Mapping, Sequence

import msgspec
import structlog

from cqs.errors import InvalidParameterValue
from cqs.model import limits
from cqs.model.options.table import AUTOSCALER_TAGS, TAGS
from cqs.model.options.tag_names import describe_unknown_tags, describe_unused_tags, find_unused_tags
from cqs.model.queue import Queue
from cqs.service import flow_update
from cqs.service.engine import Engine
from cqs.service.queue_update import edit

RESERVED_PREFIX = "aws:"
_log = structlog.get_logger("cqs.queues")


def check_tags(queue_name: str, tags: Mapping[str, str]) -> None:
    """Raises InvalidParameterValue for too many tags, or for the first one that SQS would reject."""
    if len(tags) > limits.TAGS_MAX:
        hint = f"It would have {len(tags)}, and can have at most {limits.TAGS_MAX}."
        raise InvalidParameterValue(f"Too many tags added for queue {queue_name}.").hinted(hint)
    for key, value in tags.items():
        _check_key_length(key)
        if key.startswith(RESERVED_PREFIX):
            hint = f"The prefix {RESERVED_PREFIX} of {key} is reserved."
            raise InvalidParameterValue("Caller is an end user and not allowed to mutate system tags").hinted(hint)
        if key.lower().startswith(RESERVED_PREFIX):
            text = f'Invalid System Tag: {key} must be prefixed with "{RESERVED_PREFIX}" in lowercase.'
            raise InvalidParameterValue(text).hinted("That prefix is reserved, in any case.")
        if len(value) > limits.TAG_VALUE_MAX:
            text = f"Tag values must be between 0 and {limits.TAG_VALUE_MAX} characters in length."
            raise InvalidParameterValue(text).hinted(f"That of {key} has {len(value)}.")
        if limits.BAD_CHARACTER.search(key) or limits.BAD_CHARACTER.search(value):
            raise InvalidParameterValue("One or more parameters are invalid. Reason: Invalid characters in a tag.")


def _check_key_length(key: str) -> None:
    if not 1 <= len(key) <= limits.TAG_KEY_MAX:
        raise InvalidParameterValue(f"Tag keys must be between 1 and {limits.TAG_KEY_MAX} characters in length.")


def check_new_tags(engine: Engine, queue_name: str, tags: Mapping[str, str]) -> None:
    """Checks tags as `check_tags` does, and the values of our own tags unless the server is strict."""
    check_tags(queue_name, tags)
    if not engine.tuning.is_strict:
        check_own_tags(tags)


def check_own_tags(tags: Mapping[str, str]) -> None:
    """Raises InvalidParameterValue for an invalid value of one of our own tags. Those of the autoscaler are checked
    when they change (`cqs.service.shards.rules.check_limits`)."""
    for name, option in TAGS.items():
        if name not in AUTOSCALER_TAGS:
            option.parse(tags)


def check_effect(engine: Engine, queue_name: str, before: Mapping[str, str], after: Mapping[str, str]) -> None:
    """Raises InvalidParameterValue for a new or changed `cqs:` tag that would have no effect on the queue, unless the
    server is strict. An invalid value is named first."""
    for key, reason in ({} if engine.tuning.is_strict else find_unused_tags(queue_name, after)).items():
        if before.get(key) != after[key]:
            if key in TAGS:
                TAGS[key].parse(after)
            raise _invalid(key, "TagKey", f"T{reason[1:]}{'' if reason.endswith('?') else '.'}")


def log_unused_tags(engine: Engine, queue: Queue, tags: Mapping[str, str]) -> None:
    """Logs which of the given tags resemble ours and, if one is ours, which tags no longer fit the queue."""
    ours = {key: value for key, value in queue.tags.items() if key in TAGS} if TAGS.keys() & tags else {}
    warnings = describe_unknown_tags(tags) + describe_unused_tags(queue.name, ours)
    if warnings and not engine.tuning.is_strict:
        _log.warning("tags_unknown", queue=queue.name, account=queue.account, warnings=warnings)


async def tag(engine: Engine, queue: Queue, tags: dict[str, str]) -> None:
    """Adds tags, replacing those with the same key. All or none. Raises as `check_new_tags` (the limit includes the
    queue's existing tags), `check_effect`, QueueDoesNotExist, StoreUnavailable, OutcomeUnknown."""
    check_new_tags(engine, queue.name, tags)

    def change(current: Queue) -> Queue:
        merged = {**current.tags, **tags}
        check_tags(queue.name, merged)
        check_effect(engine, queue.name, current.tags, merged)
        return flow_update.apply(engine, msgspec.structs.replace(current, tags=merged), tags)

    log_unused_tags(engine, await edit(engine, queue, change), tags)


async def untag(engine: Engine, queue: Queue, keys: Sequence[str]) -> None:
    """Removes the tags with these keys; unknown keys are ignored. Raises InvalidParameterValue for a key of an
    impossible length, QueueDoesNotExist, StoreUnavailable, OutcomeUnknown."""
    for key in keys:
        _check_key_length(key)
    gone = frozenset(keys)

    def change(current: Queue) -> Queue:
        return msgspec.structs.replace(current, tags={k: v for k, v in current.tags.items() if k not in gone})

    await edit(engine, queue, change)


def _invalid(value: str, parameter: str, reason: str) -> InvalidParameterValue:
    return InvalidParameterValue.of(value[: limits.TAG_VALUE_MAX], parameter, reason)
