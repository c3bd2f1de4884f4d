"""Creates, changes, purges, deletes and lists queues.

The registry is a node's table of queues in memory. A generation counts a queue's purges. Messages are stored and cached
under a storage id that includes it, so a purge only switches to the next generation.

A queue's part of the cache, its shard, is ready before the queue becomes visible, so no send comes too early:

    create   cache shard ready, empty ──► store.create ══► registry.put        (a race lost: the shard is dropped again)
    purge    new shard ready, empty ──► store.save(generation + 1) ══► registry.put ──► old shard dropped
    delete   store.drop ══► registry.discard, waiting receives end ──► shard dropped

A purge may overlap with sends. A send uses the queue as it was when the send began:

    send A (generation 3)             purge                                 send B
    ─────────────────────             ─────                                 ──────
    append to generation 3
                                      save generation 4 ══ purged
    put to shard 3: garbage, or       registry.put(4)                       begins: finds generation 4,
      nothing when dropped            drop shard 3                          append and put to it: kept
    answered: sent, and purged        answered

Messages acknowledged before the purge began are gone after it, and messages sent after the purge was answered stay;
concurrent ones may do either, as on SQS. Deduplication is recorded under the storage id, so a purged queue remembers no
deduplication ids.

In a cluster, a purge waits until no node acknowledges sends to the old generation
(`cqs.coherence.queues.cluster_registry`). A deletion mostly leaves that wait to whoever uses the name again, so that
tearing down many queues is quick:

    node A                  store                       node C                      node B
    ──────                  ─────                       ──────                      ──────
    deletes, responds ════► the time; no queue                                      still sends to the old queue
                            deleted lately ───────────► a create: announces, waits  learns of it, or loses its lease
                            the new queue ◄════════════ stores it only now, since other calls then find it
"""

import asyncio
from base64 import urlsafe_b64decode, urlsafe_b64encode

import msgspec

from cqs.auth.policy.normal_form import is_equivalent
from cqs.coherence.queues.cluster_registry import SYNC_MS
from cqs.errors import (
    CqsError,
    InvalidParameterValue,
    PurgeQueueInProgress,
    QueueDeletedRecently,
    QueueDoesNotExist,
    QueueNameExists,
    ServiceUnavailable,
    UnsupportedOperation,
    after_a_write,
)
from cqs.model import limits
from cqs.model.layout import UID_BITS
from cqs.model.options.table import BY_FIELD
from cqs.model.queue import GENERATION_BITS, Queue, QueueName, Settings, name_of_arn
from cqs.model.sharding.shard import shard_of
from cqs.model.topic import KEPT_ACCOUNT
from cqs.service import archive_rules, queue_rules, queue_update, revisibility
from cqs.service.encryption import report_settings, with_encryption
from cqs.service.engine import Engine
from cqs.service.queue_update import check_version, drop, edit, reporting_in_doubt
from cqs.service.tags import check_effect, check_new_tags, log_unused_tags

GENERATION_MAX = (1 << GENERATION_BITS) - 1


async def create(
    engine: Engine,
    key: QueueName,
    changes: dict[str, object],
    tags: dict[str, str],
    client_region: str = "",
    *,
    are_tags_compared: bool = False,
) -> Queue:
    """Returns the new queue, or the existing one of that name if it has all the given attributes and, if they are
    compared, tags. `client_region` goes into a new queue's ARN unless the server has a fixed region. Raises
    QueueNameExists, QueueDeletedRecently, what `queue_rules` and `check_new_tags` raise, StoreUnavailable,
    OutcomeUnknown."""
    is_fifo = changes.get("is_fifo") is True
    queue_rules.check_name(key.name, is_fifo=is_fifo)
    queue_rules.check_type(changes, is_fifo=is_fifo)
    check_new_tags(engine, key.name, tags)
    implied, compared = with_encryption(changes), tags if are_tags_compared else {}
    existing = await engine.coherence.registry_sync.read_current(key)
    if existing is not None:
        return await _adopt(engine, existing, changes, compared)
    check_effect(engine, key.name, {}, tags)
    settings = msgspec.structs.replace(Settings(), **implied)
    queue_rules.check_throughput(settings)
    region = client_region if client_region and not engine.tuning.is_region_fixed else engine.tuning.region
    await check_dead_letter_queue(engine, key, region, settings)
    await _check_wait(engine, key)
    engine.cluster.membership.check()
    queue = await queue_update.derive(engine, None, _new_queue(engine, key, region, settings, tags))
    peers = engine.coherence.peers
    dropped_ms = await peers.retire_deleted(queue) if peers else 0
    created = await _create_ready(engine, queue)
    if peers:
        with after_a_write(f"{key.name} was created, but other nodes may not know of it yet."):
            await peers.retire_deleted(created, dropped_ms)
        if created.archive_key and await peers.has_peers():
            await peers.wait_until_synced()  # Or another node could still delete the archive.
    log_unused_tags(engine, created, tags)
    return created if created.uid == queue.uid else await _adopt(engine, created, changes, compared)


async def check_dead_letter_queue(engine: Engine, key: QueueName, region: str, settings: Settings) -> None:
    """Checks that the queue of this name may use the dead-letter queue in these settings. Raises as
    `queue_rules.check_redrive`, and StoreUnavailable."""
    await _load_dead_letter_queue(engine, settings)
    _check_redrive(engine, key, region, settings)


async def change_settings(
    engine: Engine, queue: Queue, changes: dict[str, object], version: int | None = None
) -> Queue:
    """Changes a queue's settings, and returns the changed queue. The settings apply from now on, also to stored
    messages (retention, redrive, a FIFO queue's delay). All or none. Raises as `create`, QueueDoesNotExist, and
    ServiceUnavailable if the queue no longer has this version."""
    queue_rules.check_type(changes, is_fifo=queue.settings.is_fifo)
    implied = with_encryption(changes)
    await _load_dead_letter_queue(engine, msgspec.structs.replace(queue.settings, **implied))

    def change(current: Queue) -> Queue:
        check_version(current, version)
        settings = msgspec.structs.replace(current.settings, **implied)
        if settings == current.settings:
            return current
        queue_rules.check_throughput(settings)
        if "redrive" in changes:
            _check_redrive(engine, current.key, current.region, settings)
        return msgspec.structs.replace(current, settings=settings, modified_ms=engine.clock.now_ms())

    changed = await edit(engine, queue, change)
    await revisibility.settle(engine, changed, changes)
    return changed


async def put_back(engine: Engine, before: Queue, after: Queue) -> Queue:
    """Restores the settings and tags of `before`, durably. All or none. Raises ServiceUnavailable if the queue no
    longer has those of `after`, QueueDoesNotExist, StoreUnavailable, OutcomeUnknown."""

    def change(current: Queue) -> Queue:
        if (current.settings, current.tags) != (after.settings, after.tags):
            raise ServiceUnavailable("The queue's settings or tags were changed again, so the change was not undone.")
        now_ms = engine.clock.now_ms()
        return msgspec.structs.replace(current, settings=before.settings, tags=before.tags, modified_ms=now_ms)

    changed = await edit(engine, before, change)
    await revisibility.settle(engine, changed, Settings.__struct_fields__)
    return changed


async def delete(engine: Engine, queue: Queue) -> None:
    """Deletes the queue and all its messages permanently; waiting receives end. What is sent later to a new queue of
    its name is kept. Raises UnsupportedOperation if it is another queue's archive, QueueDoesNotExist if it is already
    gone, StoreUnavailable, OutcomeUnknown."""
    await archive_rules.check_unused(engine, queue)
    with reporting_in_doubt(engine, engine.registry.get_newest(queue)):
        was_there = await drop(engine, queue)
        gone = engine.registry.get_newest(queue)
        engine.wakeups.end(shard_of(gone), queue.uid)
        await engine.coherence.registry_sync.forget(gone)
        if was_there and (peers := engine.coherence.peers):
            await peers.announce_gone(queue)
            with after_a_write(f"{queue.name} was deleted, but other nodes may not know of it yet."):
                if await peers.has_peers() and await _must_deletion_wait(engine, queue):
                    await peers.retire_earlier(queue, is_gone=True)
        engine.listener.queue_deleted(queue)
    if not was_there:
        raise QueueDoesNotExist


async def purge(engine: Engine, queue: Queue) -> None:
    """Empties the queue by beginning a new generation of it. When it returns, all messages sent before this call are
    gone; messages sent later are kept. Raises PurgeQueueInProgress within 60 s of the last purge (if that rule is on),
    and as `delete`."""
    before = await engine.coherence.registry_sync.reread(queue)  # A purge that this node missed would pass for its own.
    check_purge(engine, before)
    await engine.coherence.filler.create_empty(_next_generation(engine, before))

    def change(current: Queue) -> Queue:
        if current.generation != before.generation:
            check_purge(engine, current)
            return current
        return _next_generation(engine, current)

    with reporting_in_doubt(engine, before):
        after = await edit(engine, before, change)
        await engine.coherence.registry_sync.drop_cached(msgspec.structs.replace(before, layout=after.layout))
        engine.waiters.wake_all(after.uid)
        if peers := engine.coherence.peers:
            with after_a_write(f"{queue.name} was purged, but other nodes may not know of it yet."):
                await peers.retire_earlier(after)
        engine.listener.purged(after)


def page(engine: Engine, account: str, prefix: str, token: str, limit: int | None) -> tuple[list[Queue], str]:
    """Returns the queues whose names start with `prefix`, in order, and the token of the next page, "" if there is
    none. Without a limit: at most 1,000, and no token (SQS). Raises InvalidParameterValue for an invalid token."""
    after = read_page_token(token, prefix)
    found = engine.registry.page(account, prefix, after, (limit or limits.LIST_RESULTS_MAX) + 1)
    return _to_page(found, limit, prefix)


def dead_letter_sources(engine: Engine, queue: Queue, token: str, limit: int | None) -> tuple[list[Queue], str]:
    """Returns the queues that have this one as their dead-letter queue; paginated like `page`."""
    found = engine.registry.sources(queue, read_page_token(token), (limit or limits.LIST_RESULTS_MAX) + 1)
    return _to_page(found, limit)


def write_page_token(name: str, prefix: str = "") -> str:
    """Returns the NextToken of a listing: how much of the last name shown is the prefix, and that name. So queues
    created or deleted between two pages make no other queue appear twice or be skipped."""
    return urlsafe_b64encode(f"{len(prefix)}/{name}".encode()).decode()


def read_page_token(token: str, prefix: str = "") -> str:
    """Returns the name that was given to `write_page_token` with this prefix, "" for ""; raises InvalidParameterValue
    for any other text."""
    if not token:
        return ""
    try:
        length, _, name = urlsafe_b64decode(token.encode()).decode().partition("/")
        its_prefix = name[: int(length)]
    except ValueError:
        name = its_prefix = ""
    if not limits.QUEUE_NAME.fullmatch(name) or write_page_token(name, its_prefix) != token:
        hint = "It must be the NextToken of an earlier response, unchanged."
        raise InvalidParameterValue("Invalid or expired next token.").hinted(hint)
    if its_prefix != prefix:
        raise InvalidParameterValue(
            "Invalid NextToken value. If you are passing in NextToken, you must not change the other request "
            "parameters."
        )
    return name


def _to_page(found: list[Queue], limit: int | None, prefix: str = "") -> tuple[list[Queue], str]:
    shown = found[: limit or limits.LIST_RESULTS_MAX]
    is_more = limit is not None and len(found) > limit
    return shown, write_page_token(shown[-1].name, prefix) if is_more else ""


async def _load_dead_letter_queue(engine: Engine, settings: Settings) -> None:
    """Loads a dead-letter queue that was just created through another node."""
    if settings.redrive is not None:
        await engine.coherence.registry_sync.load_by_arn(settings.redrive.target_arn)


def _check_redrive(engine: Engine, key: QueueName, region: str, settings: Settings) -> None:
    queue_rules.check_redrive(engine.registry, key, region if engine.tuning.is_region_fixed else None, settings)


def _new_queue(engine: Engine, key: QueueName, region: str, settings: Settings, tags: dict[str, str]) -> Queue:
    now_ms = engine.clock.now_ms()
    return Queue(
        account=key.account,
        name=key.name,
        region=region,
        uid=draw_uid(engine),
        created_ms=now_ms,
        modified_ms=now_ms,
        settings=settings,
        tags=dict(tags),
    )


def draw_uid(engine: Engine) -> int:
    """Returns a random uid that no known queue has. It tells a queue from earlier queues of the same name."""
    uids = iter(lambda: engine.rng.getrandbits(UID_BITS), None)
    return next(uid for uid in uids if not engine.registry.has_uid(uid))


async def _create_ready(engine: Engine, queue: Queue) -> Queue:
    """Prepares the cache for a new queue, and stores it. Returns the queue as the store has it now: this one, or the
    one of a concurrent create that was faster."""
    await engine.coherence.filler.create_empty(queue)
    try:
        created = await queue_update.create(engine, queue)
    except CqsError:
        await engine.coherence.registry_sync.drop_cached(queue)
        raise
    if created.uid != queue.uid:
        await engine.coherence.registry_sync.drop_cached(queue)
    engine.registry.put(created)
    if peers := engine.coherence.peers:
        await peers.announce_changed(created)
    return created


async def _must_deletion_wait(engine: Engine, queue: Queue) -> bool:
    """Returns whether a later message may be meant to survive, although no create has waited. A send may create its
    queue; another data centre may lack the time of the deletion; and a topic keeps the copies for a queue that is
    gone."""
    if engine.tuning.is_auto_create_on or queue.account == KEPT_ACCOUNT or engine.cluster.homes is not None:
        return True
    try:
        return await asyncio.wait_for(_is_subscribed(engine, queue), SYNC_MS / 1_000)
    except CqsError, TimeoutError:
        return True


async def _is_subscribed(engine: Engine, queue: Queue) -> bool:
    subscriptions = (one for topic in await engine.store.list_topics() for one in topic.subscriptions)
    return any(name_of_arn(arn) == queue.key for one in subscriptions for arn in (one.endpoint, one.dead_letter_arn))


async def _adopt(engine: Engine, existing: Queue, changes: dict[str, object], tags: dict[str, str]) -> Queue:
    """Returns the existing queue for a create of its name. Raises QueueNameExists if an attribute or a tag differs. A
    create that asks for SQS's default encryption succeeds on AWS, so here it turns the encryption on."""
    is_asking = bool(changes.get("is_sse_managed")) and existing.settings.is_sse_managed
    settings = existing.settings if is_asking else report_settings(engine.tuning, existing.settings)
    for field, value in changes.items():
        present = getattr(settings, field)
        if present != value and not (field == "policy" and is_equivalent(present, str(value))):
            raise QueueNameExists(BY_FIELD[field].name)
    if other := [key for key, value in tags.items() if existing.tags.get(key) != value]:
        raise QueueNameExists().hinted(f"The tag {other[0]} differs. TagQueue changes the tags of an existing queue.")
    return await change_settings(engine, existing, {"is_sse_managed": True}) if is_asking else existing


async def _check_wait(engine: Engine, key: QueueName) -> None:
    if not engine.tuning.is_recreate_wait_on:
        return
    dropped_ms = await engine.store.dropped_ms(key)
    if dropped_ms and 0 <= engine.clock.now_ms() - dropped_ms < limits.RECREATE_WAIT_MS:
        raise QueueDeletedRecently


def check_purge(engine: Engine, queue: Queue) -> None:
    """Raises PurgeQueueInProgress or UnsupportedOperation if the queue can't be purged now."""
    is_waiting = 0 <= engine.clock.now_ms() - queue.purged_ms < limits.PURGE_WAIT_MS
    if engine.tuning.is_purge_wait_on and is_waiting:
        raise PurgeQueueInProgress(queue.name)
    if queue.generation == GENERATION_MAX:
        raise UnsupportedOperation(f"{queue.name} was purged {GENERATION_MAX} times. Delete it and create it again.")


def _next_generation(engine: Engine, queue: Queue) -> Queue:
    return msgspec.structs.replace(queue, generation=queue.generation + 1, purged_ms=engine.clock.now_ms())
