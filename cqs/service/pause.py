"""Pauses and resumes a queue's deliveries.

A pause is part of the queue's definition, so it is durable and known to all nodes. Only `Coherence.poll` obeys it:
the cache and the store go on as if no consumer asked. A timed pause needs no write to end.

A queue can have two kinds of pause at once. `Queue.paused_until_ms` is the later of their two ends.

    tagged     The queue's owner sets the tag `cqs:paused`. Removing the tag ends this pause.
    untagged   `pause` sets `Queue.untagged_until_ms`. No change of tags ends this pause.

Both kinds end at their time, or by `resume`. `pause` sets no tag, since a tool that manages tags would remove it.
"""

import math
from typing import NamedTuple

from msgspec.structs import replace

from cqs.errors import InvalidParameterValue, UnsupportedOperation
from cqs.model import limits
from cqs.model.options.table import PAUSED
from cqs.model.queue import UNTIL_RESUMED, Queue
from cqs.service.engine import Engine
from cqs.service.queue_update import edit

SECONDS_MAX = limits.RETENTION_S_MAX


class Ends(NamedTuple):
    """Holds the times at which a queue's two kinds of pause end. 0 means that it has no pause of that kind."""

    tagged_ms: int
    untagged_ms: int


def find_ends(queue: Queue) -> Ends:
    """Returns the ends of the queue's pauses. A pause that outlasts its tag is untagged, even in a queue that an
    older release stored without `untagged_until_ms`."""
    tagged_ms = min(PAUSED.find(queue.tags) or 0, queue.paused_until_ms)
    outlasts_tag = queue.paused_until_ms > tagged_ms
    return Ends(tagged_ms, queue.paused_until_ms if outlasts_tag else queue.untagged_until_ms)


async def pause(engine: Engine, queue: Queue, seconds: int | None) -> Queue:
    """Stops deliveries for `seconds`, or until `resume` if that is None, and returns the changed queue. The new end
    replaces that of any earlier pause, so a tag with a later end is removed. Raises InvalidParameterValue,
    UnsupportedOperation, and what `edit` raises."""
    if engine.tuning.is_strict:
        raise UnsupportedOperation("A server that runs with --strict can't pause a queue, since Amazon SQS can't.")
    if seconds is not None and not 1 <= seconds <= SECONDS_MAX:
        raise InvalidParameterValue.of(seconds, "Seconds", f"A pause lasts from 1 to {SECONDS_MAX} seconds (14 days).")
    now_ms = engine.clock.now_ms()
    until_ms = UNTIL_RESUMED if seconds is None else (math.ceil(now_ms / 1_000) + seconds) * 1_000

    def change(current: Queue) -> Queue:
        tag_ends_later = (PAUSED.find(current.tags) or 0) > until_ms
        tags = _drop_tag(current) if tag_ends_later else current.tags
        return replace(current, tags=tags, paused_until_ms=until_ms, untagged_until_ms=until_ms)

    return await edit(engine, await engine.coherence.registry_sync.reread(queue), change)


async def resume(engine: Engine, queue: Queue) -> bool:
    """Ends both kinds of pause, and returns whether the queue was paused. It removes the tag, with one exception: if
    the queue has an untagged pause and its owner has set the tag to `false`, the tag stays. Raises what `edit`
    raises."""

    def change(current: Queue) -> Queue:
        has_untagged_pause = find_ends(current).untagged_ms != 0
        is_tag_false = PAUSED.find(current.tags) == 0
        tags = current.tags if has_untagged_pause and is_tag_false else _drop_tag(current)
        return replace(current, tags=tags, paused_until_ms=0, untagged_until_ms=0)

    queue = await engine.coherence.registry_sync.reread(queue)
    await edit(engine, queue, change)
    return queue.is_paused(engine.clock.now_ms())


def _drop_tag(queue: Queue) -> dict[str, str]:
    return {name: text for name, text in queue.tags.items() if name != PAUSED.name}
