"""Creates the queues that the configuration declares, and applies the file's edits to those that exist, before the
server accepts requests (`cqs.server.runtime.applied_file`). Idempotent. What clients have set is otherwise left alone.
A new queue that the file uses for dead letters gets the longest retention, unless the file gives it one.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import cast

from cqs.api.attributes import parse_changes
from cqs.config import Config, Loaded
from cqs.config.queues import DeclaredQueue
from cqs.config.topics import DeclaredTopic
from cqs.errors import ConfigError, SqsError
from cqs.model.identity import Mode
from cqs.model.options.redrive import parse_redrive
from cqs.model.options.table import ARCHIVE, BY_FIELD
from cqs.model.queue import Queue, QueueName, Redrive, name_of_arn
from cqs.server.runtime.applied_file import TAG, AppliedFile, Entry, name_values
from cqs.service import dormant_tags, queues, tags
from cqs.service.dead_letter_retention import RETENTION_S, list_early_expiries
from cqs.service.engine import Engine
from cqs.util.plural import counted

WARNINGS_MAX = 10
_REDRIVE = "RedrivePolicy"
_INTERDEPENDENT = {"DeduplicationScope", "FifoThroughputLimit"}
"""Attributes that are valid only together, so an edit of one applies both."""


async def declare(
    engine: Engine,
    declared: Sequence[DeclaredQueue],
    home: str = "",
    topics: Sequence[DeclaredTopic] = (),
    file: AppliedFile | None = None,
) -> list[str]:
    """Creates or updates the declared queues, in order. Raises ConfigError, naming the queue and the reason. If `home`,
    the server's own account, is given, a refusal of another account's queue is returned as a text instead, since that
    account may have caused it. `topics` are the declared ones, whose subscriptions may name dead-letter queues."""
    refused, for_dead_letters = [], _list_dead_letter_queues(declared, topics)
    file = file or AppliedFile()
    for queue, is_whole in _put_archives_last(declared):
        key, changes = QueueName(queue.account, queue.name), None
        try:
            changes = _read_changes(queue)
            entry = await file.read_entry(engine, f"queue {key.account} {key.name}", _list_values(queue))
            if existing := engine.registry.get(key):
                stored = await _apply_edits(engine, existing, queue, entry)
            else:
                retention = {"retention_ms": RETENTION_S * 1_000} if key in for_dead_letters else {}
                stored = await _create(engine, key, queue, retention | changes)
            if is_whole and queue.is_in_file:
                await entry.record(stored.uid)
                file.warn_of_kept(f"queue {queue.name!r}", queue.origin, _list_differences(engine, stored, queue))
        except (SqsError, ConfigError) as error:
            text = f"queue {queue.name!r}: ({queue.origin}) {error}" if isinstance(error, SqsError) else str(error)
            if changes is None or home in ("", queue.account):
                raise ConfigError(text) from error
            refused.append(text)
    return list(dict.fromkeys(refused))


async def settle_tags(engine: Engine, loaded: Loaded[Config]) -> list[str]:
    """Settles the stored tags that are not in effect, and returns the warnings. Raises as `dormant_tags.settle`."""
    archives = {QueueName(one.account, one.name): one.tags.get(ARCHIVE.name) for one in loaded.queues}
    return await dormant_tags.settle(engine, archives, is_open=loaded.config.security.auth == Mode.OPEN)


def describe_early_expiries(stored: Iterable[Queue]) -> list[str]:
    """Returns the start's warnings about the queues, declared or not, whose dead letters expire early."""
    found = [str(one) for _, one in list_early_expiries(stored)]
    others = counted(len(found) - WARNINGS_MAX, "more queue")
    more = [f"the dead letters of {others} expire early; `cqs doctor` names each"]
    return found[:WARNINGS_MAX] + more if len(found) > WARNINGS_MAX else found


def _put_archives_last(declared: Sequence[DeclaredQueue]) -> list[tuple[DeclaredQueue, bool]]:
    """Returns the queues without their archives, and then again those that have one. By then each archive exists. With
    each comes whether it is the whole entry."""
    plain = [
        (replace(one, tags={k: v for k, v in one.tags.items() if k != ARCHIVE.name}), ARCHIVE.name not in one.tags)
        for one in declared
    ]
    return plain + [(one, True) for one in declared if ARCHIVE.name in one.tags]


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


def _list_values(declared: DeclaredQueue) -> dict[str, str]:
    redrive = {_REDRIVE: f"{declared.dead_letter} {declared.receive_count_max}"} if declared.dead_letter else {}
    return name_values({**declared.attributes, **redrive}, declared.tags)


async def _create(engine: Engine, key: QueueName, declared: DeclaredQueue, changes: dict[str, object]) -> Queue:
    if declared.dead_letter not in ("", key.name):
        changes = changes | {"redrive": _build_redrive(engine, key, declared)}
    queue = await queues.create(engine, key, changes, dict(declared.tags))
    if declared.dead_letter == key.name:
        return await queues.change_settings(engine, queue, {"redrive": _build_redrive(engine, key, declared)})
    return queue


async def _apply_edits(engine: Engine, queue: Queue, declared: DeclaredQueue, entry: Entry) -> Queue:
    """Gives an existing queue the edited values, and returns it. The first time, all values count as edited. But a
    client may have raised the retention before, so that is not shortened then."""
    edited = entry.list_edited(queue.uid)
    if edited & _INTERDEPENDENT:
        edited |= _INTERDEPENDENT
    changes = parse_changes({name: text for name, text in declared.attributes.items() if name in edited})
    if declared.dead_letter and _REDRIVE in edited:
        changes["redrive"] = _build_redrive(engine, queue.key, declared)
    if "retention_ms" in changes and not entry.is_known(queue.uid):
        changes["retention_ms"] = max(cast(int, changes["retention_ms"]), queue.settings.retention_ms)
    if changes:
        queue = await queues.change_settings(engine, queue, changes)
    if new := {key: value for key, value in declared.tags.items() if TAG + key in edited}:
        await tags.tag(engine, queue, new)
    return engine.registry.get_newest(queue)


def _list_differences(engine: Engine, queue: Queue, declared: DeclaredQueue) -> list[str]:
    """Returns the names of the declared values that the queue does not have."""
    wanted = parse_changes(declared.attributes)
    if declared.dead_letter:
        target = engine.registry.get(QueueName(queue.account, declared.dead_letter))
        wanted["redrive"] = Redrive(target.arn if target else "", declared.receive_count_max)
    names = [BY_FIELD[field].name for field, value in wanted.items() if getattr(queue.settings, field) != value]
    return names + [TAG + key for key, value in declared.tags.items() if queue.tags.get(key) != value]


def _build_redrive(engine: Engine, key: QueueName, declared: DeclaredQueue) -> Redrive:
    target = engine.registry.get(QueueName(key.account, declared.dead_letter))
    if target is None:
        raise ConfigError(
            f"queue {key.name!r}: dead_letter = {declared.dead_letter!r} ({declared.origin}) names no queue; declare it"
        )
    return Redrive(target.arn, declared.receive_count_max)
