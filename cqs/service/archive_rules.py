"""Says which queue may be another's archive, and who may choose it."""

from collections.abc import Callable, Mapping

from cqs.errors import InvalidParameterValue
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


def _invalid(archive: QueueName, reason: str) -> InvalidParameterValue:
    return InvalidParameterValue.of(archive.name, ARCHIVE.name, reason)
