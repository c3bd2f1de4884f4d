"""Creates the queues that the configuration declares, or updates them to match it, before the server accepts requests.
Idempotent. Attributes and tags that the file does not mention are left alone, so that clients may set them.
A new queue that the file uses for dead letters gets the longest retention, unless the file gives it one.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

from cqs.api.attributes import parse_changes
from cqs.config.queues import DeclaredQueue
from cqs.config.topics import DeclaredTopic
from cqs.errors import ConfigError, SqsError
from cqs.model.options.redrive import parse_redrive
from cqs.model.options.table import ARCHIVE
from cqs.model.queue import Queue, QueueName, Redrive, name_of_arn
from cqs.service import queues, tags
from cqs.service.dead_letter_retention import RETENTION_S, list_early_expiries
from cqs.service.engine import Engine
from cqs.util.plural import counted

WARNINGS_MAX = 10


async def declare(
    engine: Engine, declared: Sequence[DeclaredQueue], home: str = "", topics: Sequence[DeclaredTopic] = ()
) -> list[str]:
    """Creates or updates the declared queues, in order. Raises ConfigError, naming the queue and the reason. If `home`,
    the server's own account, is given, a refusal of another account's queue is returned as a text instead, since that
    account may have caused it. `topics` are the declared ones, whose subscriptions may name dead-letter queues."""
    refused, for_dead_letters = [], _list_dead_letter_queues(declared, topics)
    for queue in _put_archives_last(declared):
        key, changes = QueueName(queue.account, queue.name), None
        try:
            changes = _read_changes(queue)
            if key in for_dead_letters and not engine.registry.has(key):
                changes.setdefault("retention_ms", RETENTION_S * 1_000)
            await _declare(engine, key, queue, changes)
        except (SqsError, ConfigError) as error:
            text = f"queue {queue.name!r}: ({queue.origin}) {error}" if isinstance(error, SqsError) else str(error)
            if changes is None or home in ("", queue.account):
                raise ConfigError(text) from error
            refused.append(text)
    return list(dict.fromkeys(refused))


def describe_early_expiries(stored: Iterable[Queue]) -> list[str]:
    """Returns the start's warnings about the queues, declared or not, whose dead letters expire early."""
    found = [str(one) for _, one in list_early_expiries(stored)]
    others = counted(len(found) - WARNINGS_MAX, "more queue")
    more = [f"the dead letters of {others} expire early; `cqs doctor` names each"]
    return found[:WARNINGS_MAX] + more if len(found) > WARNINGS_MAX else found


def _put_archives_last(declared: Sequence[DeclaredQueue]) -> list[DeclaredQueue]:
    """Returns the queues without their archives, and then again those that have one. By then each archive exists."""
    plain = [replace(one, tags={k: v for k, v in one.tags.items() if k != ARCHIVE.name}) for one in declared]
    return plain + [one for one in declared if ARCHIVE.name in one.tags]


def _list_dead_letter_queues(
    declared: Sequence[DeclaredQueue], topics: Sequence[DeclaredTopic]
) -> set[QueueName | None]:
    """Returns the queues that get the dead letters of another declared queue, or of a declared subscription."""
    found: set[QueueName | None] = {
        QueueName(topic.account, one.dead_letter) for topic in topics for one in topic.subscriptions if one.dead_letter
    }
    for queue in declared:
        named: QueueName | None = QueueName(queue.account, queue.dead_letter)
        with suppress(SqsError):  # `declare` reports it.
            if redrive := parse_redrive("RedrivePolicy", queue.attributes.get("RedrivePolicy", "")):
                named = name_of_arn(redrive.target_arn)
        if named != QueueName(queue.account, queue.name):
            found.add(named)
    return found


def _read_changes(declared: DeclaredQueue) -> dict[str, object]:
    changes = parse_changes(declared.attributes)
    if declared.name.endswith(".fifo"):
        changes.setdefault("is_fifo", True)
    if declared.dead_letter and "redrive" in changes:
        raise ConfigError(
            f"queue {declared.name!r}: ({declared.origin}) has both dead_letter and RedrivePolicy; keep one of them"
        )
    return changes


async def _declare(engine: Engine, key: QueueName, declared: DeclaredQueue, changes: dict[str, object]) -> None:
    if declared.dead_letter:
        if declared.dead_letter == key.name and not engine.registry.has(key):
            await queues.create(engine, key, changes, dict(declared.tags))
        changes["redrive"] = Redrive(_dead_letter_queue(engine, key, declared).arn, declared.receive_count_max)
    existing = engine.registry.get(key)
    if existing is None:
        await queues.create(engine, key, changes, dict(declared.tags))
        return
    await queues.change_settings(engine, existing, changes)
    missing = {name: value for name, value in declared.tags.items() if existing.tags.get(name) != value}
    if missing:
        await tags.tag(engine, engine.registry.find(key), missing)


def _dead_letter_queue(engine: Engine, key: QueueName, declared: DeclaredQueue) -> Queue:
    target = engine.registry.get(QueueName(key.account, declared.dead_letter))
    if target is None:
        raise ConfigError(
            f"queue {key.name!r}: dead_letter = {declared.dead_letter!r} ({declared.origin}) names no queue; declare it"
        )
    return target
