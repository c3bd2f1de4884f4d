"""Says which queue may be another's archive, who may choose it, and when it may be deleted."""

from collections.abc import Callable, Mapping, Sequence

from cqs.errors import InvalidParameterValue, UnsupportedOperation
from cqs.model.options.table import ARCHIVE, DELIVERY
from cqs.model.queue import Queue, QueueName
from cqs.service.engine import Engine


async def authorize_archive(
    engine: Engine, key: QueueName, tags: Mapping[str, str], authorize: Callable[[str, Queue], object]
) -> None:
    """Checks that the caller may give these tags to the queue, which need not exist. An archive gets the queue's
    messages, so choosing one takes the rights to receive them and to send them there. Raises what `authorize` does."""
    name = None if engine.tuning.is_strict else ARCHIVE.find(tags)
    if name is None:
        return
    for permission, one in (("ReceiveMessage", key), ("SendMessage", QueueName(key.account, name))):
        planned = Queue(
            account=one.account, name=one.name, region=engine.tuning.region, uid=0, created_ms=0, modified_ms=0
        )
        authorize(permission, await engine.coherence.registry_sync.read_current(one) or planned)


def check_delivery(queue: Queue) -> None:
    """Raises InvalidParameterValue if the queue has both an archive and single delivery."""
    if queue.is_single_delivery and (key := queue.archive_key):
        raise _invalid(key, f"A queue with single delivery has no archive. Remove {DELIVERY.name} or {ARCHIVE.name}.")


async def check_archive(engine: Engine, queue: Queue) -> None:
    """Checks that the queue's archive, if it has one, exists, is of the queue's type, and does not lead back to the
    queue. Raises InvalidParameterValue, StoreUnavailable."""
    if (key := queue.archive_key) is None:
        return
    if key == queue.key:
        raise _invalid(key, "A queue can't be its own archive.")
    archive = await engine.coherence.registry_sync.read_current(key)
    if archive is None:
        raise _invalid(key, f"The archive {key.name} does not exist in this account. Create it first.")
    if archive.settings.is_fifo != queue.settings.is_fifo:
        raise _invalid(key, "A queue and its archive must both be FIFO, or neither.")
    seen = {key}
    while archive is not None and (further := archive.archive_key) and further not in seen:
        if further == queue.key:
            raise _invalid(key, f"{queue.name} is the archive of {archive.name}, so the archives would form a cycle.")
        seen.add(further)
        archive = engine.registry.get(further)


async def check_unused(engine: Engine, archive: Queue) -> None:
    """Checks that no queue has this one as its archive, so that it may be deleted. A queue that is given the archive at
    this very moment can be missed. Raises UnsupportedOperation, StoreUnavailable."""
    for known in engine.registry.list_archive_sources(archive):
        source = await engine.coherence.registry_sync.read_current(known.key)  # Another node may just have deleted it.
        if source is not None and source.archive_key == archive.key:
            raise UnsupportedOperation(describe_use(archive, source))


def describe_use(archive: Queue, source: Queue) -> str:
    """Says why the archive can't be deleted."""
    return (
        f"{archive.name} is the archive of {source.name}. "
        f"First remove the tag {ARCHIVE.name} from {source.name}, or delete that queue."
    )


def order_for_deletion(queues: Sequence[Queue]) -> list[list[Queue]]:
    """Returns the queues in rounds, in which each archive comes after those of the queues that use it."""
    rounds, left = [], list(queues)
    while left:
        used = {queue.archive_key for queue in left}
        free = [queue for queue in left if queue.key not in used]
        rounds.append(free or left)
        left = [queue for queue in left if queue.key in used] if free else []
    return rounds


def describe_missing(engine: Engine) -> str:
    """Returns a sentence about a queue whose archive does not exist, or "" if there is none. Release 0.10.0 could
    delete an archive in use, and so can a data centre that is cut off."""
    broken = engine.registry.list_broken_archives()
    if not broken:
        return ""
    queue = broken[0]
    return (
        f"The archive of {queue.name} in account {queue.account} does not exist, so its deleted messages are not kept. "
        f"Create the archive, or remove the tag {ARCHIVE.name}."
    )


def _invalid(archive: QueueName, reason: str) -> InvalidParameterValue:
    return InvalidParameterValue.of(archive.name, ARCHIVE.name, reason)
