"""Finds the queues that hold dead letters or archived messages, and says why each message has arrived."""

from contextlib import suppress

from cqs.cache.interface import State
from cqs.errors import CacheUnavailable, QueueDoesNotExist, StoreUnavailable
from cqs.model.letter_kind import read_error
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.node.dead_letter_queues import is_dead_letter_queue
from cqs.service.engine import Engine
from cqs.service.peek import browse

from ..render.formats import excerpt, times

PROBED_MAX, PROBED_OF_EACH = 100, 5
"""How many messages are read to find former sources: of one queue, and of each queue of an account."""
QUEUES_PROBED_MAX, PROBE_S_MAX = 100, 0.5
_REASON_MAX = 160


def is_archive(engine: Engine, queue: Queue) -> bool:
    """Returns whether the queue keeps deleted messages, and gets no dead letters."""
    return engine.registry.is_archive(queue.key) and not is_dead_letter_queue(engine, queue)


async def find_former_sources(engine: Engine, queue: Queue, count: int = PROBED_MAX) -> list[str]:
    """Returns the ARNs of the queues from which the first ready messages came, if no queue has this one as its
    dead-letter queue or archive any more. Only the messages record that. Raises CacheUnavailable, StoreUnavailable."""
    if engine.registry.list_origins(queue):
        return []
    page = await browse(engine, queue, State.READY, count)
    return sorted({one.message.source_arn for one in page.found if one.message.source_arn})


async def find_leftovers(engine: Engine, account: str) -> dict[int, list[str]]:
    """Returns, by uid, the former sources of the account's queues that have any. It reads only the queues with the
    oldest messages, within this module's limits, and skips those that can't be read."""
    held = [one for one in engine.metrics.depths.held() if one.name.account == account and one.counts.ready]
    held = [one for one in held if not engine.registry.is_archive(one.name)]
    held.sort(key=lambda one: one.counts.oldest_ms or 0)
    queues = [one for depth in held if (one := engine.registry.get(depth.name))]
    found, until_s = {}, engine.clock.monotonic_s() + PROBE_S_MAX
    for queue in [one for one in queues if not is_dead_letter_queue(engine, one)][:QUEUES_PROBED_MAX]:
        with suppress(CacheUnavailable, StoreUnavailable, QueueDoesNotExist):
            if arns := await find_former_sources(engine, queue, PROBED_OF_EACH):
                found[queue.uid] = arns
        if engine.clock.monotonic_s() >= until_s:
            break
    return found


def explain(engine: Engine, queue: Queue, message: Message) -> str:
    """Says why a message is in a dead-letter queue or an archive. A message does not record whether a delete has moved
    it, so that is told by the settings of its source, and left open if they can't tell."""
    source = engine.registry.of_arn(message.source_arn or "")
    name = (message.source_arn or "").rpartition(":")[2]
    is_kept = source is not None and source.archive_key == queue.key
    target = source and engine.registry.dead_letter_queue(source)
    is_dead = target is not None and target.key == queue.key
    if is_kept and not is_dead:
        return f"It was deleted from {name}."
    if reported := read_error(message):
        return excerpt(reported, _REASON_MAX)
    if not name:
        return "It was sent directly to this queue."
    if message.earlier_receives:
        return f"Received {times(message.earlier_receives)} before it left {name}."
    if is_dead and not is_kept:
        return f"It left {name} without being received."
    return f"It came from {name}, where it may have been processed and deleted."
