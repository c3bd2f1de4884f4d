"""Gives a pool that has no dead-letter queue one, when the first of its jobs fails for good.

The server does this itself, so it holds however the pool was made, and whatever its worker's key may do.
"""

from contextlib import suppress

import structlog
from msgspec.structs import replace

from cqs.errors import InvalidParameterValue, QueueDeletedRecently, QueueNameExists
from cqs.model.limits import REDRIVE_COUNT_MAX, RETENTION_S_MAX, TAGS_MAX
from cqs.model.pool import name_dead_letter_queue
from cqs.model.queue import DEAD_LETTER, EXPIRED_TAG, Queue, QueueName, Redrive
from cqs.service import queue_rules, queues
from cqs.service.engine import Engine
from cqs.service.inheritance import inherit_policy
from cqs.service.queue_update import edit

_log = structlog.get_logger("cqs.queues")


async def provide(engine: Engine, pool: Queue) -> Queue:
    """Makes NAME-dead the pool's dead-letter queue, unless it has a redrive policy by now, and returns the pool. The
    pool stays without a policy if that queue can't be created, or refuses the pool.

    Either way the pool gets the tag `cqs:expired`. With it, retention does not delete a failed job that has to stay in
    the pool. Idempotent. Raises as `queue_update.edit`.
    """
    target = await _find_or_create(engine, pool)

    def change(current: Queue) -> Queue:
        if current.settings.redrive is not None:
            return current
        if len(current.tags) < TAGS_MAX:
            current = replace(current, tags={**current.tags, EXPIRED_TAG: DEAD_LETTER})
        if target is None or target.key == current.key:
            return current
        settings = replace(current.settings, redrive=Redrive(target.arn, REDRIVE_COUNT_MAX))
        try:
            queue_rules.check_redrive(engine.registry, current.key, None, settings)
        except InvalidParameterValue:
            return current
        return replace(current, settings=settings, modified_ms=engine.clock.now_ms())

    changed = await edit(engine, pool, change)
    if redrive := changed.settings.redrive:
        _log.info("dead_letter_queue_set", queue=pool.name, account=pool.account, target=redrive.target_arn)
    return changed


async def _find_or_create(engine: Engine, pool: Queue) -> Queue | None:
    """Returns the queue NAME-dead. A new one keeps messages for 14 days, and guards them as the pool does: it has the
    same encryption and access policy."""
    key, settings = QueueName(pool.account, name_dead_letter_queue(pool.name)), pool.settings
    changes: dict[str, object] = {
        "retention_ms": RETENTION_S_MAX * 1_000,
        "kms_key_id": settings.kms_key_id,
        "policy": inherit_policy(settings.policy, pool.name, key.name),
    }
    if settings.is_sse_asked:
        changes["is_sse_managed"] = True
    with suppress(QueueNameExists, QueueDeletedRecently):
        return await queues.create(engine, key, changes, {}, pool.region)
    return await engine.coherence.registry_sync.read_current(key)
